//! Lookup of parts and segments: what a room has of a requested file, and why it may lack it.
//!
//! In: a room's feed and a name. Out: the parts to send, or whether to wait for them, and for what: another edge may
//! be ahead of this one, and a viewer may come from there. Every path that answers requests asks here.

use std::sync::Arc;

use media::feed::{Feed, Lookup, Part};
use media::manifest::{Epoch, Manifest, Msn, PartNumber, SegmentMeta, Status};
use media::playlist::reload::{self, ADVANCE_SEGMENT_LIMIT};

/// The name of a part or segment in its room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileName {
    Part(Epoch, PartNumber),
    Segment(Epoch, Msn),
}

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
    let open = manifest.last().filter(|s| s.duration.is_none());
    if epoch != open.map_or(header.epoch, |s| s.open.epoch) || number < next {
        return if is_of_later_home(manifest, epoch) { Absent::Ahead } else { Absent::Gone };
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
    if is_of_later_home(manifest, epoch) || (known && ahead) { Absent::Ahead } else { Absent::Gone }
}

/// Whether no segment of this epoch or a later one has arrived. The header is no evidence: a new home sends it first,
/// and replaces the previous home's last segments only when it opens its own.
fn is_of_later_home(manifest: &Manifest, epoch: Epoch) -> bool {
    epoch > manifest.last().map_or(manifest.header().epoch, |newest| newest.name_epoch())
}

#[cfg(test)]
mod tests {
    use media::manifest::{
        Config, Entry, Header, PartEnd, RENDER_VERSION, SegmentClose, SegmentOpen, TrackTimes,
    };

    use super::*;

    fn header(epoch: u64) -> Header {
        Header {
            epoch: Epoch(epoch),
            generation: 0,
            render_version: RENDER_VERSION,
            constants: None,
            bandwidth_bps: 0,
            average_bandwidth_bps: 0,
            frame_rate_milli: None,
        }
    }

    /// Segment `number` consists of part `number`.
    fn segment_entries(epoch: u64, number: u64) -> [Entry; 3] {
        let (msn, part, duration) = (Msn(number), PartNumber(number), 90_000);
        let times = TrackTimes::default();
        [
            Entry::Open(SegmentOpen {
                msn,
                epoch: Epoch(epoch),
                config: 1,
                discontinuity: false,
                pdt_ms: 0,
                start: times,
                first_part: part,
            }),
            Entry::Part(PartEnd {
                msn,
                part,
                frames_end: 1,
                duration,
                independent: true,
                end: times,
            }),
            Entry::Close(SegmentClose { msn, duration }),
        ]
    }

    #[test]
    fn first_files_of_a_new_home_are_awaited() {
        // The previous home got this far with segment 1, which the new home does not know.
        for known in 1..=3 {
            let mut manifest = Manifest::new(header(5));
            let config = Entry::Config(Config { id: 1, tracks: Vec::new() });
            let previous = [&[config][..], &segment_entries(5, 0), &segment_entries(5, 1)[..known]];
            for entry in previous.concat().iter().chain([&Entry::Header(header(7))]) {
                manifest.apply(entry).unwrap();
            }
            assert_eq!(part(&manifest, Epoch(7), PartNumber(1)), Absent::Ahead, "{known}");
            assert_eq!(segment(&manifest, Epoch(7), Msn(1)), Absent::Ahead, "{known}");
            assert_eq!(part(&manifest, Epoch(4), PartNumber(1)), Absent::Gone, "{known}");

            manifest.apply(&segment_entries(7, 1)[0]).unwrap();
            assert_eq!(part(&manifest, Epoch(7), PartNumber(1)), Absent::Next, "{known}");
            assert_eq!(part(&manifest, Epoch(7), PartNumber(0)), Absent::Gone, "{known}");
            assert_eq!(segment(&manifest, Epoch(7), Msn(0)), Absent::Gone, "{known}");
        }
    }
}
