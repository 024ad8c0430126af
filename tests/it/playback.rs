//! Playback with real players and proxies.

mod changes;
mod codecs;
mod load;
mod pages;
mod players;
mod proxies;
mod renditions;
mod smoke;
mod steering;
mod transcoding;
mod withdrawals;
