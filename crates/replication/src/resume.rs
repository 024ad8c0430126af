//! Positions of subscribers in a stream, by which a new subscription goes on where the last one ended.
//!
//! In: a feed. Out: the [`Resume`] that its owner reports, and, at the sender, the frames that are still wanted.

use media::feed::Feed;
use media::manifest::SegmentOpen;
use wire::Epoch;
use wire::replica::{BytePosition, Resume};

/// Position of `feed`, whose last part came `age_ms` ago, as one of `subscribers`. None while no segment was opened.
#[must_use]
pub fn position(feed: &Feed, age_ms: u64, subscribers: u32) -> Option<Resume> {
    let (msn, frames) = feed.resume_point()?;
    let (announced, head) = (feed.announced(), feed.continuable().head());
    let epoch = announced.header().epoch;
    let opened = announced.segment(msn).map_or(epoch, |segment| segment.open.epoch);
    Some(Resume {
        epoch: Epoch(epoch.0),
        msn: head.msn.0,
        parts: head.parts,
        age_ms,
        bytes: BytePosition { epoch: Epoch(opened.0), msn: msn.0, frames },
        subscribers,
    })
}

/// First frame of a segment that a subscriber lacks; none if it has the whole segment.
#[must_use]
pub fn first_frame(resume: Option<&Resume>, segment: &SegmentOpen) -> Option<u32> {
    // Segments of an epoch that the subscriber has not heard of are new to it, whatever their number.
    let known = resume.filter(|resume| segment.epoch.0 <= resume.epoch.0);
    let Some(have) = known.map(|resume| resume.bytes) else { return Some(0) };
    if segment.msn.0 < have.msn {
        None
    } else if segment.msn.0 == have.msn && segment.epoch.0 == have.epoch.0 {
        Some(have.frames)
    } else {
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use media::manifest::{Msn, PartNumber, TrackTimes};

    use super::*;

    #[test]
    fn sends_what_a_subscriber_lacks() {
        let bytes = BytePosition { epoch: Epoch(5), msn: 10, frames: 3 };
        let (msn, parts, age_ms, subscribers) = (11, 1, 0, 1);
        let resume = Resume { epoch: Epoch(7), msn, parts, age_ms, bytes, subscribers };
        let cases = [
            (5, 9, None, "complete"),
            (5, 10, Some(3), "the rest"),
            (7, 10, Some(0), "opened again by a later home"),
            (7, 11, Some(0), "not begun"),
            (8, 9, Some(0), "of an epoch that is not known"),
        ];
        for (epoch, msn, expected, what) in cases {
            let segment = SegmentOpen {
                msn: Msn(msn),
                epoch: media::manifest::Epoch(epoch),
                config: 1,
                discontinuity: false,
                pdt_ms: 0,
                start: TrackTimes { video: None, audio: None },
                first_part: PartNumber(0),
            };
            assert_eq!(first_frame(Some(&resume), &segment), expected, "{what}");
            assert_eq!(first_frame(None, &segment), Some(0), "{what}, without a position");
        }
    }
}
