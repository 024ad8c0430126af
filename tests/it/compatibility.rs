//! Compatibility with released builds. `tests/released/README.md` describes the fixtures.

mod documented;
mod programs;
mod released;
mod transcript;
mod upgrade;

use std::path::{Path, PathBuf};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(name)
}
