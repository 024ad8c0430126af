//! One rendition at a room's home: the source's video to an [`Encoder`], and its pictures back.
//!
//! Reads the feed as a viewer does, so a transcoder cannot hold up the source. Dropping the job ends its process.

use media::feed::{self, Cursor, Feed, Read};
use media::rendition::{Transcoded, timeline_stamp};
use media::segmenter::Sample;
use media::track::{Track, TrackId};
use wire::Peer;
use wire::version::V0_2;

use crate::input::Input;
use crate::{Encoded, Encoder, Error, Start};

/// Frames that are sent before the output is read again.
const READ_FRAMES: usize = 16;

/// A job that a transcoder has accepted.
#[derive(Debug)]
pub struct Job {
    feed: Feed,
    cursor: Option<Cursor>,
    input: Input,
    encoder: Encoder,
    change: Option<Change>,
}

/// The source has changed its video track.
#[derive(Debug)]
struct Change {
    track: Option<Track>,
    /// The first segment of that track.
    start: Start,
}

impl Job {
    /// Offers a job for the track `source` of `feed` to a transcoder. It begins at `start`; without one, or on a
    /// transcoder of an earlier release, with the next key frame.
    ///
    /// # Errors
    /// If the transcoder does not accept it.
    pub async fn open(
        peer: &Peer,
        job: &wire::transcode::Job,
        feed: Feed,
        source: Track,
        start: Option<Start>,
    ) -> Result<Self, Error> {
        let start = start.filter(|_| peer.version() >= V0_2);
        let preroll_frames = start.map_or(0, |start| start.preroll_frames);
        let encoder = Encoder::open(peer, job, source, preroll_frames).await?;
        let cursor = start.map(|start| start.cursor);
        Ok(Self { feed, cursor, input: Input::default(), encoder, change: None })
    }

    /// The decode time at which another job continues this one's output; none before it has any.
    #[must_use]
    pub fn position(&self) -> Option<u64> {
        self.encoder.position()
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
        while self.change.is_none() {
            if let Some(output) = self.encoder.received()? {
                return Ok(Some(transcoded(output)));
            }
            self.cursor = self.cursor.or_else(|| self.feed.cursor(feed::Start::NextKey));
            match self.cursor.as_mut().map(|cursor| self.feed.read(cursor, READ_FRAMES)) {
                Some(Read::Frames(frames)) => {
                    for timed in frames.into_iter().filter(|t| t.frame.track == TrackId::Video) {
                        let track = timed.config.track(TrackId::Video);
                        if track != Some(self.encoder.source()) {
                            self.encoder.finish();
                            let cursor = Cursor::at(timed.msn, 0);
                            let start = Start { cursor, preroll_frames: 0 };
                            self.change = Some(Change { track: track.cloned(), start });
                            break;
                        }
                        if self.input.takes(&timed.frame) {
                            self.encoder.send(timed.frame).await?;
                        }
                    }
                    activity.mark_changed();
                }
                None | Some(Read::Waiting) => {}
                // A new home may lack the last bytes of the one before it.
                Some(Read::Stalled) if !self.encoder.has_input() => self.cursor = None,
                Some(Read::Stalled | Read::Behind) => return Err(Error::Behind),
                Some(Read::Ended) => return Ok(None),
            }
            tokio::select! {
                biased;
                output = self.encoder.next() => return Ok(output?.map(transcoded)),
                _ = activity.changed() => {}
            }
        }
        Ok(self.encoder.next().await?.map(transcoded))
    }
}

fn transcoded(output: Encoded) -> Transcoded {
    match output {
        Encoded::Track(track) => Transcoded::Track(track),
        Encoded::Picture(frame) => Transcoded::Sample(Sample {
            track: TrackId::Video,
            timestamp_ms: timeline_stamp(frame.dts),
            cts_ms: frame.cts / 90,
            key: frame.key,
            payload: frame.payload,
            message_number: 0,
        }),
    }
}
