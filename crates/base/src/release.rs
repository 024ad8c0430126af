//! The releases of Tidewater, and the one whose behaviour a running node keeps.
//!
//! Where the programs of two releases expect contradictory behaviour, code compares [`Compat::get`] with the release
//! that changed it. `docs/operate/upgrading.md` lists those differences.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use serde::{Deserialize, Serialize};

/// A release, without its patch number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Release {
    /// 0.1, in both of its builds.
    #[serde(rename = "0.1")]
    V0_1,
    /// 0.2. It is the strictest, so it applies while the cluster's release is unknown.
    #[default]
    #[serde(rename = "0.2")]
    V0_2,
    /// 0.3.
    #[serde(rename = "0.3")]
    V0_3,
}

impl Release {
    /// The release of this build.
    pub const CURRENT: Self = Self::V0_3;
    const ALL: [Self; 3] = [Self::V0_1, Self::V0_2, Self::V0_3];
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0.{}", *self as u8 + 1)
    }
}

/// The value of `compat.release` that is in force; clones share it.
#[derive(Debug, Clone)]
pub struct Compat(Arc<AtomicU8>);

impl Compat {
    /// With its first value.
    #[must_use]
    pub fn new(release: Release) -> Self {
        Self(Arc::new(AtomicU8::new(release as u8)))
    }

    /// The release whose behaviour applies now.
    #[must_use]
    pub fn get(&self) -> Release {
        Release::ALL[usize::from(self.0.load(Ordering::Relaxed))]
    }

    /// Changes it for all clones.
    pub fn set(&self, release: Release) {
        self.0.store(release as u8, Ordering::Relaxed);
    }
}

impl Default for Compat {
    fn default() -> Self {
        Self::new(Release::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn current_release_is_that_of_the_build() {
        let (release, _patch) = env!("CARGO_PKG_VERSION").rsplit_once('.').unwrap();
        assert_eq!(Compat::new(Release::CURRENT).get().to_string(), release);
    }
}
