//! Playback with real players and proxies.

mod load;
mod players;
mod proxies;
mod renditions;
mod smoke;
mod steering;
mod transcoding;
mod withdrawals;
