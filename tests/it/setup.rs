//! Production set-up: `init`, `join`, `doctor`, certificates and secrets, and the procedures of the manual.

mod acme;
mod configurations;
mod health;
mod joining;
mod machine;
mod manual;
mod pebble;
mod privileges;
mod renewal;
mod scaling;
mod settings;
