//! Continuation of a rendition at a new home.
//!
//! In: the rendition's manifest from a donor, and the source's after its takeover. Out: the rendition's past, sealed,
//! and its **backlog**: the parts by which it was behind the source. They are followed like new parts once their bytes
//! have arrived, so the rendition loses no frame.

use std::sync::Arc;

use super::{Follower, MAX_LATE_PARTS, Picture};
use crate::feed::Feed;
use crate::frame::Frame;
use crate::manifest::{
    Entry, Header, Manifest, PartNumber, SegmentClose, SegmentMeta, SegmentOpen, SegmentSeal,
    TrackMark,
};
use crate::rendition::recut::Recut;
use crate::rendition::{Event, SourcePart};
use crate::segmenter::{Output, longest_segment};
use crate::track::TrackId;

/// Parts by which a rendition may be behind, and by which the past may be old: 8 s of the usual ones.
const MAX_BACKLOG_PARTS: u64 = 40;

/// Milliseconds by which a timestamp that is derived from a later one may be too early.
const DERIVED_STAMP_MS: u32 = 2;

/// The source's parts that the rendition has yet to follow.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The source's segments from the rendition's last one on.
    segments: Vec<Arc<SegmentMeta>>,
    first_part: PartNumber,
    /// The source's last video message.
    mark: Option<TrackMark>,
    /// Whether the push that the earlier home had continues.
    pub(super) is_same_push: bool,
}

impl Follower {
    /// Continues from `past`, the rendition's manifest under the home whose stream `source` has taken over `age_ms`
    /// after its last part. Without effect if the two do not fit.
    pub(in crate::rendition) fn resume(&mut self, past: &Manifest, source: &Manifest, age_ms: u64) {
        let Some((sealed, constants)) = sealed(past, source).zip(source.header().constants) else {
            return;
        };
        let Some(last) = sealed.last() else { return };
        let (first_part, msn) = (last.next_part(), last.open.msn);
        let behind = source.next_part().map_or(0, |next| next.0.saturating_sub(first_part.0));
        let Some(of_source) = source.segment(msn).filter(|_| behind <= MAX_BACKLOG_PARTS) else {
            return;
        };
        let track = last.config.track(TrackId::Video);
        let is_listed = track == self.track.as_ref() && !self.is_silent;
        if is_listed || track != of_source.config.track(TrackId::Video) {
            (self.picture, self.track) = (Picture::Own, track.cloned());
        }
        (self.first, self.has_constants, self.is_over) = (Some(sealed.window().first), true, true);
        self.config = sealed.config().map(|config| (**config).clone());
        self.renditions = Some(Entry::Renditions(source.renditions().clone()));
        // The push is repeated at once from where the past ends, and a transcoder has yet to start.
        let repeated = age_ms / u64::from(constants.part_target_ms.max(1));
        self.patience = 2 * MAX_LATE_PARTS + (behind + repeated.min(MAX_BACKLOG_PARTS)) as usize;
        let segments = source.segments().iter().filter(|segment| segment.open.msn >= msn);
        let (segments, mark) = (segments.cloned().collect(), source.mark().and_then(|it| it.video));
        self.backlog = Some(Backlog { segments, first_part, mark, is_same_push: false });
        self.out.extend(sealed.dump().into_iter().map(Output::Entry));
    }

    /// Follows the backlog once the source has continued, and `source` and `own`, the feeds of source and rendition,
    /// have the bytes of the past. If those do not come, the rendition's playlist begins anew.
    pub(in crate::rendition) fn recall(&mut self, source: &Feed, own: &Feed) {
        let is_ended = matches!(self.events.back(), Some(Event::Entry(Entry::End)));
        let Some(backlog) = self.backlog.as_ref().filter(|_| self.late_parts > 0 || is_ended)
        else {
            return;
        };
        let found = backlog.events(source).zip(last_group(own));
        let Some((((recut, events), (key, last)), is_same_push)) =
            found.zip(Some(backlog.is_same_push))
        else {
            if self.is_over || self.late_parts > self.patience {
                (self.backlog, self.first, self.picture) = (None, None, Picture::Source);
                self.say(Entry::Resumed);
            }
            return;
        };
        if self.picture == Picture::Own {
            (self.last_key, self.key_cts) = (Some(key.payload), key.cts);
            // A key frame at the end may be a held one, which the track's next frames do not refer to.
            self.continued = Some(last).filter(|last| is_same_push && !last.key);
        }
        let later = std::mem::take(&mut self.events);
        (self.backlog, self.recut, self.late_parts) = (None, Some(recut), 0);
        events.into_iter().chain(later).for_each(|event| self.enqueue(event));
    }
}

impl Backlog {
    /// Its events, and what fits them behind the rendition's last segment; none while `source` lacks their frames.
    fn events(&self, source: &Feed) -> Option<(Recut, Vec<Event>)> {
        let first = self.segments.first()?;
        let Header { epoch, constants, .. } = *source.announced().header();
        let target_s = constants?.target_duration_s;
        let mut position = None;
        let mut events = Vec::new();
        for segment in &self.segments {
            let (open, config) = (segment.open, Arc::clone(&segment.config));
            if open.msn > first.open.msn {
                // The earlier home may have given its names other contents.
                let open = SegmentOpen { epoch, ..open };
                events.push(Event::Open { open, config, discontinuities: 0 });
            }
            let frames = source.segment_frames(open.msn, 0)?.frames;
            let mut from = 0;
            for (index, end) in segment.parts.iter().enumerate() {
                let range = std::mem::replace(&mut from, end.frames_end as usize)..from;
                if end.part >= self.first_part {
                    position.get_or_insert_with(|| segment.part_start(index));
                    let frames: Arc<[Frame]> = frames.get(range)?.into();
                    events.push(Event::Part(SourcePart {
                        end: *end,
                        last: self.last(&frames),
                        frames,
                    }));
                }
            }
            let close = SegmentClose { msn: open.msn, duration: segment.duration? };
            events.push(Event::Entry(Entry::Close(close)));
        }
        let config = Arc::clone(&first.config);
        Some((Recut::new(longest_segment(target_s), config, position.unwrap_or_default()), events))
    }

    /// The publisher's timestamp of the last video frame of a part.
    fn last(&self, frames: &[Frame]) -> Option<TrackMark> {
        let mark = self.mark.filter(|_| self.is_same_push)?;
        let dts = frames.iter().rfind(|frame| frame.track == TrackId::Video)?.dts;
        let earlier_ms = (mark.dts.saturating_sub(dts) / 90) as u32;
        let slack_ms = DERIVED_STAMP_MS.min(earlier_ms);
        Some(TrackMark { stamp_ms: mark.stamp_ms.wrapping_sub(earlier_ms - slack_ms), dts, ..mark })
    }
}

/// The newest key frame of `feed`, and its last video frame; none while bytes up to that are missing.
fn last_group(feed: &Feed) -> Option<(Frame, Frame)> {
    let mut last = None;
    for segment in feed.announced().segments().iter().rev() {
        let frames = feed.segment_frames(segment.open.msn, 0)?.frames;
        let frames = frames.get(..segment.frames() as usize)?;
        for frame in frames.iter().rev().filter(|frame| frame.track == TrackId::Video) {
            let last = last.get_or_insert_with(|| frame.clone());
            if frame.key {
                return Some((frame.clone(), last.clone()));
            }
        }
    }
    None
}

/// `past` under the header of `source`, without what lies beyond the end of `source`, its last segment complete.
fn sealed(past: &Manifest, source: &Manifest) -> Option<Manifest> {
    let (end, newest) = (source.next_part()?, source.last()?.open.msn);
    let frame_rate_milli = past.header().frame_rate_milli;
    let mut sealed = Manifest::new(Header { frame_rate_milli, ..source.header().clone() });
    let is_kept = |segment: &&Arc<SegmentMeta>| {
        segment.open.msn <= newest && segment.parts.first().is_some_and(|part| part.part < end)
    };
    let last = past.segments().iter().rfind(is_kept).filter(|_| past.is_playable())?;
    let msn = last.open.msn;
    for entry in past.dump() {
        match entry {
            Entry::Open(open) if open.msn > msn => break,
            Entry::Header(_) | Entry::Renditions(_) => {}
            entry => drop(sealed.apply(&entry).ok()?),
        }
    }
    if last.duration.is_none() || last.next_part() > end {
        let next_part = last.next_part().min(end);
        let parts = last.parts.iter().filter(|part| part.part < next_part);
        let (duration, epoch) = (parts.map(|part| part.duration).sum(), source.header().epoch);
        sealed.apply(&Entry::Seal(SegmentSeal { msn, epoch, duration, next_part })).ok()?;
    }
    sealed.apply(&Entry::Renditions(source.renditions().clone())).ok()?;
    sealed.apply(&Entry::Grace).ok()?;
    Some(sealed)
}
