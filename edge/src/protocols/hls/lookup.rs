//! Lookup of parts and segments: what a room has of a requested file, and why it may lack it.
//!
//! In: a room's feed and a name. Out: the parts to send, or whether to wait for them, and for what: another edge may
//! be ahead of this one, and a viewer may come from there. Every path that answers requests asks here.

use std::sync::Arc;

use media::feed::{Feed, Lookup, Part};
use media::manifest::{Epoch, Manifest, Msn, PartNumber, SegmentMeta, Status};
use media::playlist::reload::{self, ADVANCE_SEGMENT_LIMIT};

use super::sendfile::FileName;

/// State of a requested file.
#[derive(Debug, Clone)]
pub(crate) enum File {
    /// Its parts, in order.
    Ready(Vec<Arc<Part>>),
    /// It is not here.
    Absent(Absent),
}

/// Reasons why a file is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absent {
    /// Its bytes are to come: this segment's.
    Pending(Msn),
    /// It is the next part, as hinted.
    Next,
    /// It may be listed by an edge that is ahead of this one.
    Ahead,
    /// It never was, or is no more.
    Gone,
}

/// Looks for a file in `feed`.
pub(crate) fn file(feed: &Feed, name: FileName) -> File {
    // Older than the look at the bytes: what is published in between is ahead of it, never gone.
    let manifest = feed.manifest();
    let absent = match name {
        FileName::Part(epoch, number) => match feed.part(epoch, number) {
            Lookup::Ready(part) => return File::Ready(vec![part]),
            Lookup::Pending => coming(&feed.announced(), |segment| {
                let parts = segment.open.first_part..segment.next_part();
                segment.open.epoch == epoch && parts.contains(&number)
            }),
            Lookup::Unknown => part(&manifest, epoch, number),
        },
        FileName::Segment(epoch, msn) => match feed.segment(epoch, msn) {
            Lookup::Ready(parts) => return File::Ready(parts),
            Lookup::Pending => Absent::Pending(msn),
            Lookup::Unknown => segment(&manifest, epoch, msn),
        },
    };
    File::Absent(absent)
}

/// The segment of the manifest whose bytes are to come.
fn coming(said: &Manifest, has_file: impl Fn(&SegmentMeta) -> bool) -> Absent {
    let segment = said.segments().iter().find(|segment| has_file(segment));
    segment.map_or(Absent::Gone, |segment| Absent::Pending(segment.open.msn))
}

/// The reason why a part that no manifest has named is absent.
fn part(manifest: &Manifest, epoch: Epoch, number: PartNumber) -> Absent {
    if manifest.status() == Status::Ended {
        return Absent::Gone;
    }
    let header = manifest.header();
    let next = manifest.next_part().unwrap_or_default();
    if epoch > header.epoch {
        return Absent::Ahead; // another edge has met the new home already
    }
    let open = manifest.last().filter(|s| s.duration.is_none());
    if epoch != open.map_or(header.epoch, |s| s.open.epoch) || number < next {
        return Absent::Gone;
    }
    let limit = header.constants.map_or(3, |c| reload::advance_part_limit(&c));
    match number.0 - next.0 {
        0 => Absent::Next,
        ahead if ahead <= limit => Absent::Ahead,
        _ => Absent::Gone,
    }
}

/// The state of a segment that this edge does not know as complete.
fn segment(manifest: &Manifest, epoch: Epoch, msn: Msn) -> Absent {
    if manifest.status() == Status::Ended {
        return Absent::Gone;
    }
    let header = manifest.header();
    let open = manifest.last().filter(|s| s.duration.is_none());
    let known = epoch == header.epoch || open.is_some_and(|s| s.open.epoch == epoch);
    let last = manifest.segments().iter().rev().find(|s| s.duration.is_some());
    let last = last.map_or(manifest.window().first.0, |s| s.open.msn.0);
    let ahead = msn.0 > last && msn.0 - last <= ADVANCE_SEGMENT_LIMIT;
    if epoch > header.epoch || (known && ahead) { Absent::Ahead } else { Absent::Gone }
}
