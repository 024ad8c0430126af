//! One conversion to Opus: a room's audio frames to a transcoder, and packets back, both on the room's timeline.
//!
//! Output is timed by counting samples, so a job takes only frames without gaps. Dropping it ends its process.

mod ogg;

use bytes::Bytes;
use media::codec::opus::{SAMPLE_RATE, samples};
use media::fmp4;
use media::frame::Frame;
use media::manifest::{Config, PartNumber, TrackTimes};
use media::track::{Params, Track};
use tokio::time::Instant;
use wire::version::V0_2;
use wire::{Peer, Receiver, RoomId, Sender, StreamKind};

use crate::Error;
use crate::audio::{MAX_BUFFERED_FRAMES, PATIENCE};
use crate::exchange::{TIMEOUT, accepted, read_output, write_input};

const KBPS: u32 = 96;

/// A conversion that a transcoder has accepted.
#[derive(Debug)]
pub struct OpusJob {
    /// The source's audio track alone.
    config: Config,
    sender: Sender,
    receiver: Receiver,
    /// Decode time of the first frame, and of the one that must come next.
    input: Option<(u64, u64)>,
    frames: u64,
    /// Frames sent since the last output.
    buffered: u32,
    deadline: Option<Instant>,
    output: ogg::Reader,
    /// Samples of all output so far.
    samples: u64,
}

/// The process of an [`OpusJob`] that has no source yet.
#[derive(Debug)]
pub struct OpusProcess(Sender, Receiver);

impl OpusProcess {
    /// Has a transcoder start one.
    ///
    /// # Errors
    /// If the transcoder refuses.
    pub async fn open(peer: &Peer, room: &RoomId) -> Result<Self, Error> {
        if peer.version() < V0_2 {
            return Err(Error::Outdated);
        }
        let (mut sender, mut receiver) = peer.open_bi(StreamKind::EncodeOpus).await?;
        sender.set_timeout(TIMEOUT);
        let job = wire::transcode::AudioJob { room: room.clone(), is_flv: false, kbps: KBPS };
        sender.write_message(&job).await?;
        accepted(&mut receiver).await?;
        Ok(Self(sender, receiver))
    }

    /// Begins the conversion of `source`.
    ///
    /// # Errors
    /// If the transcoder does not take it.
    pub async fn convert(self, source: Track) -> Result<OpusJob, Error> {
        let (Self(mut sender, receiver), config) = (self, Config { id: 1, tracks: vec![source] });
        sender.carry_source();
        sender.write_frame(fmp4::init(&config)?).await?;
        Ok(OpusJob {
            config,
            sender,
            receiver,
            input: None,
            frames: 0,
            buffered: 0,
            deadline: None,
            output: ogg::Reader::default(),
            samples: 0,
        })
    }
}

impl OpusJob {
    /// Whether `frame` of `track` continues its input. Otherwise a new job must take over.
    #[must_use]
    pub fn is_continued_by(&self, track: &Track, frame: &Frame) -> bool {
        let is_next = |(_, next): (u64, u64)| frame.dts.abs_diff(next) <= 2 * self.frame_samples();
        self.config.tracks[0] == *track && self.input.is_none_or(is_next)
    }

    /// Sends the next frame.
    ///
    /// # Errors
    /// If the transcoder does not take it.
    pub async fn send(&mut self, frame: &Frame) -> Result<(), Error> {
        let (first, next) = self.input.unwrap_or((frame.dts, frame.dts));
        let (dts, length) = (next - first, self.frame_samples());
        self.input = Some((first, next + length));
        self.frames += 1;
        self.buffered += 1;
        if self.buffered == MAX_BUFFERED_FRAMES {
            self.deadline = Some(Instant::now() + PATIENCE);
        }
        let at = |ticks| TrackTimes { video: None, audio: Some(ticks) };
        let (number, frames) = (PartNumber(self.frames), [Frame { dts, ..frame.clone() }]);
        let fragment = fmp4::part(&self.config, number, at(dts), at(dts + length), &frames)?;
        write_input(&mut self.sender, fragment).await
    }

    /// The next packet, with its time in samples at 48 kHz. Cancel-safe.
    ///
    /// # Errors
    /// If the transcoder fails or hangs.
    pub async fn next(&mut self) -> Result<(u64, Bytes), Error> {
        loop {
            if let (Some(packet), Some((first, _))) = (self.output.next_packet()?, self.input) {
                (self.buffered, self.deadline) = (0, None);
                let timescale = u64::from(self.config.tracks[0].timescale.max(1));
                let time = first * u64::from(SAMPLE_RATE) / timescale + self.samples;
                self.samples += u64::from(samples(&packet)?);
                return Ok((time.saturating_sub(self.output.pre_skip().into()), packet));
            }
            self.output.push(&read_output(&mut self.receiver, self.deadline).await?);
        }
    }

    fn frame_samples(&self) -> u64 {
        match self.config.tracks[0].params {
            Params::Audio { frame_samples, .. } => frame_samples.into(),
            Params::Video { .. } => 0,
        }
    }
}
