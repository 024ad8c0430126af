//! Compatibility with released builds.

mod released;
mod upgrade;
