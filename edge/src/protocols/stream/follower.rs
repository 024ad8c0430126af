//! Chooses the parts of a feed that continue the pushed stream. Pure: time is an argument.
//!
//! In: each published manifest. Out: chunks for its new parts. After a gap, a part is sent only once decoding can start
//! again. A part whose bytes are lost is a gap, and so is one that a new home has replaced.

use std::ops::Range;
use std::sync::Arc;

use media::feed::Part;
use media::manifest::{Config, Epoch, Manifest, PartNumber, SegmentMeta};
use media::track::{TrackId, Tracks};
use tokio::time::Instant;

use super::message::{self, Init};
use crate::metrics::Close;
use crate::protocols::push::chunk::{Chunk, Preamble};

/// Media before the newest part with which a broadcast begins, for viewers that continue from another edge.
const BACKLOG_MS: u64 = 4_000;
/// Distance between two parts that is rounding, and no gap.
const ROUNDING_MS: u64 = 50;
/// Time by which a new part may lie in the past before the timeline counts as restarted.
const MAX_REWIND_MS: u64 = 10_000;
/// Ticks of a part's duration in a millisecond.
const TICKS_PER_MS: u64 = 90;

#[derive(Debug)]
pub(super) struct Follower {
    rendition: String,
    tracks: Tracks,
    /// The number after that of the last part that was sent, and its end.
    last: Option<(PartNumber, u64)>,
    /// The whole configuration of that part, and what viewers have of it.
    preamble: Option<(Arc<Config>, Arc<Preamble>)>,
    sequence: u64,
    offset: u64,
}

/// A part as the manifest lists it.
struct Listed<'a> {
    segment: &'a SegmentMeta,
    number: PartNumber,
    is_key: bool,
    span: Range<u64>,
}

impl Follower {
    pub(super) fn new(rendition: String, tracks: Tracks) -> Self {
        Self { rendition, tracks, last: None, preamble: None, sequence: 0, offset: 0 }
    }

    /// The chunks that follow those returned before.
    ///
    /// # Errors
    /// The reason why viewers cannot continue.
    pub(super) fn advance(
        &mut self,
        manifest: &Manifest,
        look_up: impl Fn(Epoch, PartNumber) -> Option<Arc<Part>>,
        now: Instant,
        unix_ms: u64,
    ) -> Result<Vec<Chunk>, Close> {
        let first = self.last.map_or_else(|| first_part(manifest, self.tracks), |(next, _)| next);
        let segments =
            manifest.segments().iter().skip_while(|segment| segment.next_part() <= first);
        let parts = segments.flat_map(|segment| listed(segment, self.tracks));
        let mut chunks = Vec::new();
        for listed in Vec::from_iter(parts.filter(|part| part.number >= first)) {
            let (start_ms, end_ms) = (listed.span.start, self.last.map(|(_, end_ms)| end_ms));
            if end_ms.is_some_and(|end_ms| start_ms + MAX_REWIND_MS < end_ms) {
                return Err(Close::Changed);
            }
            let follows = self.last.is_some_and(|(next, end_ms)| {
                next == listed.number && end_ms.abs_diff(start_ms) <= ROUNDING_MS
            });
            if (listed.is_key || follows && self.knows(&listed.segment.config))
                && let Some(part) = look_up(listed.segment.open.epoch, listed.number)
            {
                chunks.push(self.chunk(&listed, &part, now, unix_ms).map_err(|error| {
                    tracing::error!(%error, "stream cannot be written as fMP4");
                    Close::Failed
                })?);
            }
        }
        Ok(chunks)
    }

    fn knows(&self, config: &Config) -> bool {
        self.preamble.as_ref().is_some_and(|(known, _)| known.tracks == config.tracks)
    }

    fn chunk(
        &mut self,
        listed: &Listed<'_>,
        part: &Part,
        now: Instant,
        unix_ms: u64,
    ) -> Result<Chunk, media::Error> {
        let preamble = match &self.preamble {
            Some((_, preamble)) if self.knows(&part.config) => Arc::clone(preamble),
            before => {
                let generation = before.as_ref().map_or(0, |(_, preamble)| preamble.generation + 1);
                let config = part.config.select(self.tracks);
                let headers = Box::new(Init::new(&self.rendition, &config)?);
                let preamble = Arc::new(Preamble { generation, config, headers });
                self.preamble = Some((Arc::clone(&part.config), Arc::clone(&preamble)));
                preamble
            }
        };
        let Listed { segment, number, is_key, span } = listed;
        let date_ms = segment.open.pdt_ms + (span.start - start_ticks(segment) / TICKS_PER_MS);
        let messages = message::part(part, self.tracks, span, *is_key, date_ms, unix_ms)?;
        let chunk =
            Chunk::new(self.sequence, self.offset, *is_key, span.clone(), preamble, now, messages);
        (self.sequence, self.offset) = (self.sequence + 1, self.offset + chunk.len() as u64);
        self.last = Some((number.next(), span.end));
        Ok(chunk)
    }
}

/// The part with which a broadcast begins: the last key part before the backlog, else the oldest.
fn first_part(manifest: &Manifest, tracks: Tracks) -> PartNumber {
    let segments = manifest.segments().iter().rev();
    let mut newest_first = segments
        .flat_map(|segment| Vec::from_iter(listed(segment, tracks)).into_iter().rev())
        .peekable();
    let head_ms = newest_first.peek().map_or(0, |part| part.span.end);
    let first = newest_first.find(|part| part.is_key && part.span.start + BACKLOG_MS <= head_ms);
    first.map(|part| part.number).unwrap_or_default()
}

fn listed(segment: &SegmentMeta, tracks: Tracks) -> impl Iterator<Item = Listed<'_>> {
    segment.parts.iter().scan(start_ticks(segment), move |ticks, part| {
        let start = std::mem::replace(ticks, *ticks + u64::from(part.duration));
        let is_key = part.independent || tracks == Tracks::Audio;
        Some(Listed {
            segment,
            number: part.part,
            is_key,
            span: start / TICKS_PER_MS..*ticks / TICKS_PER_MS,
        })
    })
}

/// The start of a segment on the clock of its parts' durations.
fn start_ticks(segment: &SegmentMeta) -> u64 {
    let start = |id| {
        let (ticks, track) = (segment.open.start.get(id)?, segment.config.track(id)?);
        u64::try_from((u128::from(ticks) * 90_000).checked_div(track.timescale.into())?).ok()
    };
    start(TrackId::Video).or_else(|| start(TrackId::Audio)).unwrap_or(0)
}
