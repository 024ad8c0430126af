//! Production set-up: `init`, `join`, `doctor`, certificates and secrets, and the procedures of the manual.

mod acme;
mod configurations;
mod joining;
mod machine;
mod manual;
mod pebble;
mod renewal;
