//! Chooses the parts of a feed that continue the pushed stream. Pure: time is an argument.
//!
//! In: each published manifest. Out: chunks for its new parts. After a gap, a part is sent only once decoding can start
//! again. A part whose bytes are lost is a gap, and so is one that a new home has replaced.

use std::ops::Range;
use std::sync::Arc;

use media::feed::Part;
use media::manifest::{Config, Epoch, Manifest, Msn, PartNumber, SegmentMeta};
use media::track::{TrackId, Tracks};
use tokio::time::Instant;

use super::message::{self, Init};
use crate::metrics::Close;
use crate::protocols::push::chunk::{Chunk, Preamble};

/// Media before the newest part with which a broadcast begins, for viewers that continue from another edge.
const BACKLOG_MS: u64 = 4_000;
/// Distance between the parts of two homes that is rounding, and no gap.
const ROUNDING_MS: u64 = 50;
/// Time by which a new part may lie in the past before the timeline counts as restarted.
const MAX_REWIND_MS: u64 = 10_000;
/// Ticks of a part's duration in a millisecond.
const TICKS_PER_MS: u64 = 90;

#[derive(Debug)]
pub(super) struct Follower {
    rendition: String,
    tracks: Tracks,
    last: Option<Sent>,
    /// The whole configuration of that part, and what viewers have of it.
    preamble: Option<(Arc<Config>, Arc<Preamble>)>,
    sequence: u64,
    offset: u64,
}

/// The last part that was sent.
#[derive(Debug, Clone, Copy)]
struct Sent {
    epoch: Epoch,
    msn: Msn,
    next: PartNumber,
    end_ms: u64,
}

impl Sent {
    /// Whether a home without the past has begun its own numbers, as for the next broadcast.
    fn is_unknown_to(self, manifest: &Manifest) -> bool {
        let oldest = manifest.segments().front().map(|segment| segment.open);
        oldest.is_some_and(|it| {
            it.epoch > self.epoch && it.msn > self.msn && it.first_part < self.next
        })
    }

    /// Whether no frame is missing before `part`. A new home may have cut the part before it differently.
    fn is_followed_by(self, part: &Listed<'_>) -> bool {
        self.next == part.number
            && (self.epoch == part.segment.open.epoch
                || self.end_ms.abs_diff(part.span.start) <= ROUNDING_MS)
    }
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
        if self.last.is_some_and(|last| last.is_unknown_to(manifest)) {
            return Err(Close::Changed);
        }
        let first = self.last.map_or_else(|| first_part(manifest, self.tracks), |last| last.next);
        let segments =
            manifest.segments().iter().skip_while(|segment| segment.next_part() <= first);
        let parts = segments.flat_map(|segment| listed(segment, self.tracks));
        let mut chunks = Vec::new();
        for mut listed in Vec::from_iter(parts.filter(|part| part.number >= first)) {
            if self.last.is_some_and(|last| listed.span.start + MAX_REWIND_MS < last.end_ms) {
                return Err(Close::Changed);
            }
            let follows = self.last.is_some_and(|last| last.is_followed_by(&listed));
            let Some(part) = look_up(listed.segment.open.epoch, listed.number) else { continue };
            listed.is_key &= self.tracks == Tracks::Audio || !has_leading_frames(&part);
            // A home that stops has to guess the duration of its last frame.
            let is_near = |last: &Sent| last.end_ms.abs_diff(listed.span.start) <= ROUNDING_MS;
            if let Some(last) = self.last.filter(|last| follows && !listed.is_key && is_near(last))
            {
                listed.span.start = last.end_ms.min(listed.span.end);
            }
            if listed.is_key || follows && self.knows(&listed.segment.config) {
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
        let date_ms =
            (segment.open.pdt_ms + span.start).saturating_sub(start_ticks(segment) / TICKS_PER_MS);
        let messages = message::part(part, self.tracks, span, *is_key, date_ms, unix_ms)?;
        let chunk =
            Chunk::new(self.sequence, self.offset, *is_key, span.clone(), preamble, now, messages);
        (self.sequence, self.offset) = (self.sequence + 1, self.offset + chunk.len() as u64);
        let (epoch, msn) = (segment.open.epoch, segment.open.msn);
        self.last = Some(Sent { epoch, msn, next: number.next(), end_ms: span.end });
        Ok(chunk)
    }
}

/// Whether its video begins with frames that need an earlier part. HLS calls a part independent that has a keyframe
/// anywhere, as after a move or with keyframes closer than `hls.segment`.
fn has_leading_frames(part: &Part) -> bool {
    part.frames.iter().find(|frame| frame.track == TrackId::Video).is_some_and(|frame| !frame.key)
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
    // The last duration of a home that hands over includes audio that is ahead. The next home starts where video ended.
    let end = segment.duration.and(segment.parts.last()).and_then(|last| last.end.video);
    let end = end.and_then(|end| ticks(segment, TrackId::Video, end)).unwrap_or(u64::MAX);
    segment.parts.iter().scan(start_ticks(segment), move |ticks, part| {
        let start = std::mem::replace(ticks, *ticks + u64::from(part.duration));
        // The next home's durations count from the end that was guessed.
        let is_rounded = end.abs_diff(*ticks) <= ROUNDING_MS * TICKS_PER_MS;
        let is_last = segment.next_part() == part.part.next();
        let end = if is_last && is_rounded { end.max(start) } else { end.clamp(start, *ticks) };
        let is_key = part.independent || tracks == Tracks::Audio;
        Some(Listed {
            segment,
            number: part.part,
            is_key,
            span: start / TICKS_PER_MS..end / TICKS_PER_MS,
        })
    })
}

/// The start of a segment on the clock of its parts' durations.
fn start_ticks(segment: &SegmentMeta) -> u64 {
    let start = |id| ticks(segment, id, segment.open.start.get(id)?);
    start(TrackId::Video).or_else(|| start(TrackId::Audio)).unwrap_or(0)
}

/// A time of a track on that clock.
fn ticks(segment: &SegmentMeta, id: TrackId, time: u64) -> Option<u64> {
    let timescale = segment.config.track(id)?.timescale;
    u64::try_from((u128::from(time) * 90_000).checked_div(timescale.into())?).ok()
}

#[cfg(test)]
mod tests;
