//! One rendition at a room's home: the source's video to a transcoder, and its pictures back.
//!
//! Reads the feed as a viewer does, so a transcoder cannot hold up the source. Dropping the job ends its process.

use std::time::Duration;

use media::codec::avc;
use media::codec::nal::NalCodec;
use media::feed::{self, Cursor, Feed, Read};
use media::flv::reader::{Reader, Tag};
use media::flv::{Body, TagKind, video};
use media::fmp4;
use media::frame::Frame;
use media::manifest::{Config, PartNumber, TrackTimes};
use media::rendition::{Transcoded, timeline_stamp};
use media::segmenter::Sample;
use media::track::{Track, TrackId};
use tokio::time::Instant;
use wire::transcode::{self as message, Preroll, Scan};
use wire::version::{V0_2, V0_3};
use wire::{Peer, Receiver, Sender, StreamKind};

use crate::exchange::{TIMEOUT, accepted, read_output, write_input};
use crate::input::Input;
use crate::pending::Pending;
use crate::{Error, Start};

/// Time for the last frames of a track that has changed. The rendition's next segment waits meanwhile.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(600);

/// Frames that are sent before the output is read again.
const READ_FRAMES: usize = 16;

/// Ticks added to presentation times for ffmpeg, which would shift them by itself after a negative offset.
const PTS_SHIFT: u32 = 90_000;

/// A job that a transcoder has accepted.
#[derive(Debug)]
pub struct Job {
    feed: Feed,
    cursor: Option<Cursor>,
    /// The source's video track alone.
    config: Config,
    /// Nominal length of a frame.
    frame_ticks: u64,
    sender: Sender,
    receiver: Receiver,
    /// Decode time of the first frame, which is 0 for ffmpeg.
    start: Option<u64>,
    input: Input,
    frames: u64,
    pending: Pending,
    /// Decode time of the last picture of the output.
    returned_dts: Option<u64>,
    output: Reader,
    change: Option<Change>,
}

/// The source has changed its video track.
#[derive(Debug)]
struct Change {
    track: Option<Track>,
    /// The first segment of that track.
    start: Start,
    flushed_by: Instant,
}

impl Job {
    /// Offers a job for the track `source` of `feed` to a transcoder. It begins at `start`; without one, or on a
    /// transcoder of an earlier release, with the next key frame.
    ///
    /// # Errors
    /// If the transcoder does not accept it.
    pub async fn open(
        peer: &Peer,
        job: &message::Job,
        feed: Feed,
        source: Track,
        start: Option<Start>,
    ) -> Result<Self, Error> {
        let (mut sender, mut receiver) = peer.open_bi(StreamKind::Transcode).await?;
        sender.set_timeout(TIMEOUT);
        sender.write_message(job).await?;
        let start = start.filter(|_| peer.version() >= V0_2);
        if peer.version() >= V0_2 {
            let frames = start.map_or(0, |start| start.preroll_frames);
            sender.write_message(&Preroll { frames }).await?;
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
            feed,
            cursor: start.map(|start| start.cursor),
            config,
            frame_ticks: 90_000_000 / u64::from(job.frame_rate_milli.max(1)),
            sender,
            receiver,
            start: None,
            input: Input::default(),
            frames: 0,
            pending: Pending::default(),
            returned_dts: None,
            output: Reader::new(),
            change: None,
        })
    }

    /// The decode time at which another job continues this one's output; none before it has any.
    #[must_use]
    pub fn position(&self) -> Option<u64> {
        let returned = self.returned_dts?;
        Some(self.pending.next_dts().unwrap_or(returned + self.frame_ticks))
    }

    /// The start of the next job, if this one has ended because the source changed to the track `next`.
    #[must_use]
    pub fn successor(&self, next: &Track) -> Option<Start> {
        let change = self.change.as_ref()?;
        (change.track.as_ref() == Some(next)).then_some(change.start)
    }

    /// Feeds the transcoder until it has output; none when the source has ended or changed its track. Not cancel-safe.
    ///
    /// # Errors
    /// If the transcoder fails or falls behind.
    pub async fn next(&mut self) -> Result<Option<Transcoded>, Error> {
        let mut activity = self.feed.activity();
        'output: loop {
            while let Some(tag) = self.output.next_tag()? {
                if let Some(output) = self.read(&tag)? {
                    return Ok(Some(output));
                }
            }
            if let Some(Change { flushed_by, .. }) = self.change {
                match read_output(&mut self.receiver, Some(flushed_by)).await {
                    Ok(bytes) => {
                        self.output.push(&bytes);
                        continue;
                    }
                    Err(_) => return Ok(None),
                }
            }
            self.cursor = self.cursor.or_else(|| self.feed.cursor(feed::Start::NextKey));
            match self.cursor.as_mut().map(|cursor| self.feed.read(cursor, READ_FRAMES)) {
                Some(Read::Frames(frames)) => {
                    for timed in frames.into_iter().filter(|t| t.frame.track == TrackId::Video) {
                        let track = timed.config.track(TrackId::Video);
                        if track != self.config.tracks.first() {
                            self.sender.finish();
                            self.change = Some(Change {
                                track: track.cloned(),
                                start: Start {
                                    cursor: Cursor::at(timed.msn, 0),
                                    preroll_frames: 0,
                                },
                                flushed_by: Instant::now() + FLUSH_TIMEOUT,
                            });
                            continue 'output;
                        }
                        self.send(timed.frame).await?;
                    }
                    activity.mark_changed();
                }
                None | Some(Read::Waiting) => {}
                // A new home may lack the last bytes of the one before it.
                Some(Read::Stalled) if self.start.is_none() => self.cursor = None,
                Some(Read::Stalled | Read::Behind) => return Err(Error::Behind),
                Some(Read::Ended) => return Ok(None),
            }
            let deadline = self.pending.deadline();
            tokio::select! {
                biased;
                read = read_output(&mut self.receiver, deadline) => self.output.push(&read?),
                _ = activity.changed() => {}
            }
        }
    }

    async fn send(&mut self, frame: Frame) -> Result<(), Error> {
        if !self.input.takes(&frame) {
            return Ok(());
        }
        let start = *self.start.get_or_insert(frame.dts);
        let pts = frame.dts.saturating_add_signed(frame.cts.into());
        let codec = self.config.tracks.first().and_then(|track| NalCodec::of(track.codec));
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

    fn read(&mut self, tag: &Tag) -> Result<Option<Transcoded>, Error> {
        if tag.kind != TagKind::Video {
            return Ok(None);
        }
        Ok(match video::parse(&tag.body)? {
            Body::SequenceHeader { config, .. } => {
                Some(Transcoded::Track(avc::parse(&config)?.track()))
            }
            Body::Frame { payload, .. } => {
                let shown = self.start.unwrap_or(0) + u64::from(tag.timestamp_ms) * 90;
                let shown = shown.saturating_sub(PTS_SHIFT.into());
                let Some((dts, pts, cues)) = self.pending.returned(shown) else { return Ok(None) };
                self.returned_dts = Some(dts);
                Some(Transcoded::Sample(Sample {
                    track: TrackId::Video,
                    timestamp_ms: timeline_stamp(dts),
                    cts_ms: (pts.wrapping_sub(dts).cast_signed() / 90) as i32,
                    key: avc::is_key(&payload)?,
                    payload: NalCodec::Avc.with_cues(payload, &cues),
                    message_number: 0,
                }))
            }
            _ => None,
        })
    }
}
