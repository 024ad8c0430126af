//! One conversion of audio: the frames of a push to a transcoder, and AAC back, both with the publisher's timestamps.
//!
//! Dropping the job ends its process.

mod clock;
mod format;

use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use media::codec::Codec;
use media::flv::reader::Reader;
use media::flv::{Body, TagKind, audio};
use media::fmp4;
use media::frame::Frame;
use media::manifest::{Config, PartNumber, TrackTimes};
use media::track::{Track, TrackId};
use tokio::time::Instant;
use wire::transcode::{self as message};
use wire::version::V0_2;
use wire::{Peer, Receiver, RoomId, Sender, StreamKind};

use self::clock::Clock;
pub use self::format::AudioFormat;
use crate::Error;
use crate::exchange::{TIMEOUT, accepted, read_output, write_input};

/// Frames that ffmpeg may keep without any output.
pub(crate) const MAX_BUFFERED_FRAMES: u32 = 25;

/// Time in which it must then have some.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);

/// Header of an FLV file with audio alone (FLV, E.2).
const FLV_HEADER: &[u8] = b"FLV\x01\x04\0\0\0\x09\0\0\0\0";

/// Duration declared for each frame in MP4: the longest of Opus, so that no demuxer trims one.
const DECLARED_MS: u64 = 120;

/// A conversion that a transcoder has accepted.
#[derive(Debug)]
pub struct AudioJob {
    /// The source's audio track alone.
    config: Config,
    sender: Sender,
    receiver: Receiver,
    clock: Clock,
    frames: u64,
    /// Frames sent since the last output.
    buffered: u32,
    deadline: Option<Instant>,
    output: Reader,
}

impl AudioJob {
    /// The `AudioSpecificConfig` of all output: AAC-LC in stereo at 48 kHz.
    pub const CONFIG: &[u8] = &[0x11, 0x90];

    /// Offers the conversion of `source` to a transcoder. Of MP3 and G.711 only the codec is read.
    ///
    /// # Errors
    /// If the transcoder does not accept it.
    pub async fn open(peer: &Peer, room: &RoomId, source: Track) -> Result<Self, Error> {
        if peer.version() < V0_2 {
            return Err(Error::Outdated);
        }
        let is_flv = flv_flags(source.codec).is_some();
        let kbps = if matches!(source.codec, Codec::Alaw | Codec::Mulaw) { 64 } else { 128 };
        let (mut sender, mut receiver) = peer.open_bi(StreamKind::ConvertAudio).await?;
        sender.set_timeout(TIMEOUT);
        sender.write_message(&message::AudioJob { room: room.clone(), is_flv, kbps }).await?;
        accepted(&mut receiver).await?;
        let config = Config { id: 1, tracks: vec![source] };
        sender.carry_source();
        sender.write_frame(if is_flv { FLV_HEADER.into() } else { fmp4::init(&config)? }).await?;
        let (clock, output) = (Clock::default(), Reader::new());
        Ok(Self { config, sender, receiver, clock, frames: 0, buffered: 0, deadline: None, output })
    }

    /// The track that it converts.
    #[must_use]
    pub fn source(&self) -> &Track {
        &self.config.tracks[0]
    }

    /// Sends a frame of the source.
    ///
    /// # Errors
    /// If the transcoder does not take it.
    pub async fn send(&mut self, timestamp_ms: u32, payload: Bytes) -> Result<(), Error> {
        let time_ms = self.clock.time_of(timestamp_ms);
        self.frames += 1;
        self.buffered += 1;
        if self.buffered == MAX_BUFFERED_FRAMES {
            self.deadline = Some(Instant::now() + PATIENCE);
        }
        let bytes = match flv_flags(self.source().codec) {
            Some(flags) => flv_tag(flags, time_ms, &payload),
            None => self.fragment(time_ms, payload)?,
        };
        write_input(&mut self.sender, bytes).await
    }

    /// Whether its clock is near the end of FLV's timestamps, after three weeks. A new job must then take over.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.clock.is_exhausted()
    }

    fn fragment(&self, time_ms: u32, payload: Bytes) -> Result<Bytes, media::Error> {
        let ticks = |ms| ms * u64::from(self.source().timescale) / 1000;
        let dts = ticks(u64::from(time_ms));
        let at = |ticks| TrackTimes { video: None, audio: Some(ticks) };
        let frame = Frame { track: TrackId::Audio, dts, cts: 0, key: true, payload };
        let (number, end) = (PartNumber(self.frames), at(dts + ticks(DECLARED_MS)));
        fmp4::part(&self.config, number, at(dts), end, &[frame])
    }

    /// The next AAC frame with its timestamp. Cancel-safe.
    ///
    /// # Errors
    /// If the transcoder fails or hangs.
    pub async fn next(&mut self) -> Result<(u32, Bytes), Error> {
        loop {
            while let Some(tag) = self.output.next_tag()? {
                if tag.kind == TagKind::Audio
                    && let Body::Frame { payload, .. } = audio::parse(&tag.body)?
                    && let Some(timestamp_ms) = self.clock.timestamp_of(tag.timestamp_ms)
                {
                    (self.buffered, self.deadline) = (0, None);
                    return Ok((timestamp_ms, payload));
                }
            }
            self.output.push(&read_output(&mut self.receiver, self.deadline).await?);
        }
    }
}

/// The first byte of a tag's body, for the codecs that travel as FLV (FLV, E.4.2.1).
fn flv_flags(codec: Codec) -> Option<u8> {
    match codec {
        Codec::Mp3 => Some(0x2f),
        Codec::Alaw => Some(0x72),
        Codec::Mulaw => Some(0x82),
        _ => None,
    }
}

/// An audio tag (FLV, E.4.1).
fn flv_tag(flags: u8, time_ms: u32, payload: &[u8]) -> Bytes {
    let size = 1 + payload.len() as u32;
    let mut tag = Vec::with_capacity(16 + payload.len());
    tag.put_u32(8 << 24 | size);
    // The highest byte of the timestamp comes last.
    tag.put_u32(time_ms.rotate_left(8));
    tag.put_slice(&[0, 0, 0, flags]);
    tag.put_slice(payload);
    tag.put_u32(11 + size);
    tag.into()
}
