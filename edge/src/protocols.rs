//! Playback protocols. Each admits its viewers through [`crate::session`] and keeps what they share in the room.

pub mod flv;
pub(crate) mod hls;
pub(crate) mod push;
pub(crate) mod rtmp;
pub(crate) mod srt;
pub(crate) mod stream;
pub(crate) mod webrtc;
