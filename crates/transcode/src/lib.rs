//! Renditions made by ffmpeg.
//!
//! ```text
//!  home: feed ─▶ job ── fMP4 ──▶ worker ─▶ ffmpeg (sandbox)
//!   rendition ◀─ job ◀── FLV ─── worker ◀────┘
//! ```
//!
//! A [`Job`] runs at a room's home and a [`Worker`] on a node with the role `transcode`; there is one job and one
//! process for each rendition. Which rooms are transcoded, and where, is not decided here. An [`AudioJob`]
//! runs where a push arrives, and has its audio converted to AAC by the same workers; an [`OpusJob`] runs at the home,
//! for WebRTC viewers. An [`Encoder`] carries the video of a [`Job`], or that of a push which is converted.

mod audio;
mod encoder;
mod error;
mod exchange;
mod ffmpeg;
mod input;
mod job;
mod ladder;
mod opus;
mod pending;
pub mod sandbox;
mod start;
mod worker;

pub use audio::{AudioFormat, AudioJob};
pub use encoder::{Encoded, Encoder};
pub use error::Error;
pub use ffmpeg::Ffmpeg;
pub use job::Job;
pub use ladder::Rung;
pub use opus::{OpusJob, OpusProcess};
pub use start::{Incomplete, Start};
pub use worker::Worker;
