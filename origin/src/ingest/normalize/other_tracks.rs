//! Video tracks of a push besides the first: an encoder's own renditions.
//!
//! In: video messages that carry them (Enhanced RTMP multitrack). Out: configurations and pictures in the same clean form
//! as those of the first track, each with its track's id. What is wrong with one of them costs that one alone, and is no
//! reason to end the push.

use std::collections::BTreeMap;

use media::flv::{multitrack, video};

use super::health::Fault;
use super::video::Video;
use super::{Arrival, Event};
use crate::ingest::IngestMessage as Message;

/// Tracks of one push; further ones are ignored.
const MAX_TRACKS: usize = multitrack::MAX_TRACKS;

/// Reads the other video tracks of one push.
#[derive(Debug, Default)]
pub struct OtherTracks {
    tracks: BTreeMap<u8, Video>,
    events: Vec<Event>,
}

impl OtherTracks {
    /// Reads what the message has of other tracks. Returns whether it has nothing else.
    pub fn take(&mut self, at: Arrival, message: &Message, out: &mut Vec<(u8, Event)>) -> bool {
        let Message::Video { timestamp_ms, payload } = message else { return false };
        let Ok(Some(found)) = multitrack::split(payload) else { return false };
        for (id, body) in &found.others {
            if self.tracks.len() >= MAX_TRACKS && !self.tracks.contains_key(id) {
                out.push((*id, Event::Ignored("too many tracks".into())));
                continue;
            }
            let track = self.tracks.entry(*id).or_insert_with(|| Video::new(true));
            let read = video::parse(body).map_err(Fault::from);
            let taken = read.and_then(|body| track.take(at, *timestamp_ms, body, &mut self.events));
            if let Err(fault) = taken {
                self.events.push(Event::Ignored(fault.to_string().into()));
            }
            out.extend(self.events.drain(..).map(|event| (*id, event)));
        }
        !found.has_first && !found.others.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use media::flv::TagKind;
    use media::flv::reader::Reader;

    use super::*;

    const AT: Arrival = Arrival { now_ms: 0, message_number: 0 };

    /// Configuration and first picture of the test card, as bodies of messages.
    fn card() -> [Bytes; 2] {
        let mut reader = Reader::new();
        reader.push(include_bytes!("../../../../crates/node/assets/testcard.flv"));
        let tags = std::iter::from_fn(|| reader.next_tag().unwrap());
        let bodies: Vec<_> =
            tags.filter(|tag| tag.kind == TagKind::Video).take(2).map(|tag| tag.body).collect();
        bodies.try_into().unwrap()
    }

    fn message(head: &[u8], body: &[u8]) -> Message {
        let payload = Bytes::from([head, body].concat());
        Message::Video { timestamp_ms: 40, payload }
    }

    #[test]
    fn tracks_are_read_apart() {
        let (mut tracks, mut out) = (OtherTracks::default(), Vec::new());
        let [header, picture] = card();
        assert!(!tracks.take(AT, &message(&header, b""), &mut out));
        assert!(out.is_empty(), "the first track is not for it");
        for id in [1, 2] {
            let head = |kind: &[u8]| [kind, b"avc1", &[id]].concat();
            assert!(tracks.take(AT, &message(&head(b"\x96\x00"), &header[5..]), &mut out));
            // The first picture waits for the message after it.
            for _ in 0..2 {
                let again = message(&head(b"\x96\x03"), &picture[5..]);
                assert!(tracks.take(AT, &again, &mut out));
            }
        }
        let ids = |wanted: fn(&Event) -> bool| -> Vec<u8> {
            out.iter().filter(|(_, event)| wanted(event)).map(|(id, _)| *id).collect()
        };
        assert_eq!(ids(|event| matches!(event, Event::Track { .. })), [1, 2]);
        let is_key = |event: &Event| matches!(event, Event::Sample(sample) if sample.key);
        assert_eq!(ids(is_key), [1, 1, 2, 2]);
    }

    #[test]
    fn broken_track_costs_itself_alone() {
        let (mut tracks, mut out) = (OtherTracks::default(), Vec::new());
        assert!(tracks.take(AT, &message(b"\x96\x00avc1\x01", b"\x01"), &mut out));
        assert!(matches!(out[..], [(1, Event::Ignored(_))]), "{out:?}");
        assert!(!tracks.take(AT, &message(b"\x96\x10avc1\x01\xff\xff\xff", b""), &mut out));
    }
}
