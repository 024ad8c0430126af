//! Messages between a room's home and a transcoder about one rendition.
//!
//! The home opens a bidirectional stream (`StreamKind::Transcode`), sends a [`Job`] and reads a [`Reply`]. Once
//! accepted it sends frames with the source's video as fragmented MP4, and receives the rendition as FLV. The end of
//! the stream is the end of the job.
//!
//! An ingest has audio converted in the same way, with `StreamKind::ConvertAudio` and an [`AudioJob`].
//! With `StreamKind::EncodeOpus`, the result is Opus in Ogg.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::RoomId;

/// Longest frame in either direction: the largest picture and its boxes.
pub const MAX_FRAME_BYTES: usize = 9 << 20;

/// A rendition to make. Only its numbers reach the encoder's command line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The room, for logs.
    pub room: RoomId,
    /// Width in pixels, even.
    pub width: u16,
    /// Height in pixels, even.
    pub height: u16,
    /// Highest bit rate.
    pub kbps: u32,
    /// Frames of the source per 1000 seconds.
    pub frame_rate_milli: u32,
}

/// The start of a job within a group of pictures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preroll {
    /// Frames that are decoded but not encoded.
    pub frames: u32,
}

/// Properties of the source, which follow the [`Preroll`] since 0.3.0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// Whether pictures may consist of two fields. Deinterlacing delays by a frame, so other sources go without.
    pub is_interlaced: bool,
}

/// An audio track to convert to AAC-LC or Opus, in stereo at 48 kHz.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AudioJob {
    /// The room, for logs.
    pub room: RoomId,
    /// Whether the track is sent as FLV, and not as fragmented MP4.
    pub is_flv: bool,
    /// Bit rate of the result.
    pub kbps: u32,
}

/// Messages of the transcoder. Variants are encoded by position: append only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The encoder has started.
    Accepted,
    /// The next bytes of its output.
    Output(Bytes),
    /// The job is refused or has failed, for this reason.
    Failed(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_bytes() {
        let room = RoomId::parse("a/b").unwrap();
        let job = Job { room, width: 4, height: 2, kbps: 300, frame_rate_milli: 9 };
        assert_eq!(postcard::to_vec(&job).unwrap(), b"\x03a/b\x04\x02\xac\x02\x09");
        let job = AudioJob { room: job.room, is_flv: true, kbps: 64 };
        assert_eq!(postcard::to_vec(&job).unwrap(), b"\x03a/b\x01\x40");
        let replies = [Reply::Accepted, Reply::Output("x".into()), Reply::Failed("y".into())];
        assert_eq!(postcard::to_vec(&replies).unwrap(), b"\x00\x01\x01x\x02\x01y");
    }
}
