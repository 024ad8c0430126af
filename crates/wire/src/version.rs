//! The wire version of each release.
//!
//! All changes before the next release share [`CURRENT`]. Code that depends on what a peer knows compares its version
//! with one of these constants; `docs/reference/wire.md` lists what each release added.

use std::ops::RangeInclusive;

/// The first build of 0.1.0, ee0f98a.
pub const FIRST: u16 = 2;
/// Release 0.1.0.
pub const V0_1: u16 = 3;
/// Release 0.2.0.
pub const V0_2: u16 = 11;
/// Release 0.3.0. From here on, the control version and the upgrade level are the same number.
pub const V0_3: u16 = 12;
/// This build.
pub const CURRENT: u16 = V0_3;

/// Versions of development builds, each with a part of the messages of 0.2.0. They are refused.
pub(crate) const UNRELEASED: RangeInclusive<u16> = V0_1 + 1..=V0_2 - 1;
