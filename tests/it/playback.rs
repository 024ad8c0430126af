//! Playback with real players and proxies.

mod audio;
mod changes;
mod codecs;
mod continuity;
mod listings;
mod load;
mod pages;
mod players;
pub(crate) mod proxies;
mod pushed;
mod real_size;
mod renditions;
mod smoke;
mod steering;
pub(crate) mod transcoding;
mod withdrawals;
