//! The video of one ffmpeg process: frames to a transcoder, and its pictures back on the frames' timeline.
//!
//! Dropping the encoder ends its process.

use std::time::Duration;

use media::codec::avc;
use media::codec::nal::NalCodec;
use media::flv::reader::{Reader, Tag};
use media::flv::{Body, TagKind, video};
use media::fmp4;
use media::frame::Frame;
use media::manifest::{Config, PartNumber, TrackTimes};
use media::track::{Track, TrackId};
use tokio::time::Instant;
use wire::transcode::{Job, Preroll, Scan};
use wire::version::{V0_2, V0_3};
use wire::{Peer, Receiver, Sender, StreamKind};

use crate::Error;
use crate::exchange::{TIMEOUT, accepted, read_output, write_input};
use crate::pending::Pending;

/// Time for the last pictures after the end of the input. What follows them waits meanwhile.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(600);

/// Ticks added to presentation times for ffmpeg, which would shift them by itself after a negative offset.
const PTS_SHIFT: u32 = 90_000;

/// Output of an [`Encoder`].
#[derive(Debug)]
pub enum Encoded {
    /// The H.264 track of the pictures that follow.
    Track(Track),
    /// The next picture in presentation order, with the decode time of a frame that was sent.
    Picture(Frame),
}

/// A video job that a transcoder has accepted.
#[derive(Debug)]
pub struct Encoder {
    /// The source's video track alone.
    config: Config,
    /// Nominal length of a frame.
    frame_ticks: u64,
    sender: Sender,
    receiver: Receiver,
    /// Decode time of the first frame, which is 0 for ffmpeg.
    start: Option<u64>,
    frames: u64,
    pending: Pending,
    /// Decode time of the last picture of the output.
    returned_dts: Option<u64>,
    output: Reader,
    /// Set once the input has ended.
    flushed_by: Option<Instant>,
}

impl Encoder {
    /// Offers a job for the track `source` to a transcoder, which decodes `preroll_frames` without encoding them.
    ///
    /// # Errors
    /// If the transcoder does not accept it.
    pub async fn open(
        peer: &Peer,
        job: &Job,
        source: Track,
        preroll_frames: u32,
    ) -> Result<Self, Error> {
        let (mut sender, mut receiver) = peer.open_bi(StreamKind::Transcode).await?;
        sender.set_timeout(TIMEOUT);
        sender.write_message(job).await?;
        if peer.version() >= V0_2 {
            sender.write_message(&Preroll { frames: preroll_frames }).await?;
        }
        if peer.version() >= V0_3 {
            let config = NalCodec::of(source.codec).and_then(|it| it.parse(&source.config).ok());
            let is_interlaced = config.is_some_and(|config| config.is_interlaced);
            sender.write_message(&Scan { is_interlaced }).await?;
        }
        accepted(&mut receiver).await?;
        let config = Config { id: 1, tracks: vec![source] };
        sender.carry_source();
        sender.write_frame(fmp4::init(&config)?).await?;
        Ok(Self {
            config,
            frame_ticks: 90_000_000 / u64::from(job.frame_rate_milli.max(1)),
            sender,
            receiver,
            start: None,
            frames: 0,
            pending: Pending::default(),
            returned_dts: None,
            output: Reader::new(),
            flushed_by: None,
        })
    }

    /// The track of its input.
    #[must_use]
    pub fn source(&self) -> &Track {
        &self.config.tracks[0]
    }

    /// Nominal length of a frame.
    #[must_use]
    pub fn frame_ticks(&self) -> u64 {
        self.frame_ticks
    }

    pub(crate) fn has_input(&self) -> bool {
        self.start.is_some()
    }

    /// The decode time of the next picture; none before there is any.
    pub(crate) fn position(&self) -> Option<u64> {
        let returned = self.returned_dts?;
        Some(self.pending.next_dts().unwrap_or(returned + self.frame_ticks))
    }

    /// Sends the next frame. The first is a key frame, and decode times increase.
    ///
    /// # Errors
    /// If the transcoder does not take it in time.
    pub async fn send(&mut self, frame: Frame) -> Result<(), Error> {
        let start = *self.start.get_or_insert(frame.dts);
        let pts = frame.dts.saturating_add_signed(frame.cts.into());
        let codec = NalCodec::of(self.source().codec);
        let cues = codec.map(|codec| codec.cues(&frame.payload)).unwrap_or_default();
        self.pending.sent(Instant::now(), frame.dts, pts, cues);
        self.frames += 1;
        let dts = frame.dts.saturating_sub(start);
        let mut frame = Frame { dts, cts: frame.cts.saturating_add_unsigned(PTS_SHIFT), ..frame };
        if let Some(codec) = codec.filter(|_| frame.key) {
            frame.payload = codec.with_immediate_recovery(frame.payload);
        }
        let at = |ticks| TrackTimes { video: Some(ticks), audio: None };
        let (number, end) = (PartNumber(self.frames), at(dts + self.frame_ticks));
        let fragment = fmp4::part(&self.config, number, at(dts), end, &[frame])?;
        write_input(&mut self.sender, fragment).await
    }

    /// Ends the input, upon which the decoder returns the pictures that it still holds.
    pub fn finish(&mut self) {
        self.sender.finish();
        self.flushed_by = Some(Instant::now() + FLUSH_TIMEOUT);
    }

    /// The next output; none after the last of a finished input. Cancel-safe.
    ///
    /// # Errors
    /// If the transcoder fails or falls behind.
    pub async fn next(&mut self) -> Result<Option<Encoded>, Error> {
        loop {
            if let Some(output) = self.received()? {
                return Ok(Some(output));
            }
            let deadline = self.flushed_by.or_else(|| self.pending.deadline());
            match read_output(&mut self.receiver, deadline).await {
                Ok(bytes) => self.output.push(&bytes),
                Err(_) if self.flushed_by.is_some() => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }

    /// The next output, if it has been read from the transcoder already.
    pub(crate) fn received(&mut self) -> Result<Option<Encoded>, Error> {
        while let Some(tag) = self.output.next_tag()? {
            if let Some(output) = self.read(&tag)? {
                return Ok(Some(output));
            }
        }
        Ok(None)
    }

    fn read(&mut self, tag: &Tag) -> Result<Option<Encoded>, Error> {
        if tag.kind != TagKind::Video {
            return Ok(None);
        }
        Ok(match video::parse(&tag.body)? {
            Body::SequenceHeader { config, .. } => {
                Some(Encoded::Track(avc::parse(&config)?.track()))
            }
            Body::Frame { payload, .. } => {
                let shown = self.start.unwrap_or(0) + u64::from(tag.timestamp_ms) * 90;
                let shown = shown.saturating_sub(PTS_SHIFT.into());
                let Some((dts, pts, cues)) = self.pending.returned(shown) else { return Ok(None) };
                self.returned_dts = Some(dts);
                // The options of x264 would announce key frames without an interval.
                let payload = NalCodec::Avc.without_user_data(&payload);
                Some(Encoded::Picture(Frame {
                    track: TrackId::Video,
                    dts,
                    cts: pts.wrapping_sub(dts).cast_signed() as i32,
                    key: avc::is_key(&payload)?,
                    payload: NalCodec::Avc.with_cues(payload, &cues),
                }))
            }
            _ => None,
        })
    }
}
