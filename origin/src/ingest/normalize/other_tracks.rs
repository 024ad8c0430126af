//! Video tracks of a push besides the first: an encoder's own renditions.
//!
//! Out: configurations and frames in the same clean form as those of the main track. A fault costs its own track alone
//! and never ends the push.

use std::collections::BTreeMap;

use media::manifest::RENDER_VERSION;
use media::packet::Packet;
use media::track::TrackId;

use super::video::Video;
use super::{Arrival, Event, usable};

/// Tracks of one push besides the main ones; further ones are ignored.
pub const MAX_OTHER_TRACKS: usize = 16;

/// Reads the further video tracks of one push.
#[derive(Debug, Default)]
pub struct OtherTracks(BTreeMap<u8, Video>);

impl OtherTracks {
    /// Reads the next packet of such a track and appends the results to `out`.
    pub fn take(&mut self, at: Arrival, packet: Packet, out: &mut Vec<Event>) {
        let Some((TrackId::Video, id)) = packet.track() else {
            return out.push(Event::Ignored("an additional audio track".into()));
        };
        if self.0.len() >= MAX_OTHER_TRACKS && !self.0.contains_key(&id) {
            return out.push(Event::Ignored("too many tracks".into()));
        }
        let track = self.0.entry(id).or_insert_with(|| Video::new(true));
        let packet = usable(packet, RENDER_VERSION, out);
        if let Err(fault) = packet.and_then(|p| p.map_or(Ok(()), |p| track.take(at, p, out))) {
            out.push(Event::Ignored(fault.to_string().into()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::card_packets;
    use super::*;

    const AT: Arrival = Arrival { now_ms: 0, message_number: 0 };

    /// The test card's video packet `index`, on track `id`.
    fn packet(index: usize, id: u8) -> Packet {
        let is_video = |packet: &Packet| packet.track() == Some((TrackId::Video, 0));
        let mut packet = card_packets().into_iter().filter(is_video).nth(index).unwrap();
        if let Packet::Config { track, .. } | Packet::Frame { track, .. } = &mut packet {
            *track = id;
        }
        packet
    }

    fn take(tracks: &mut OtherTracks, packet: Packet) -> Vec<Event> {
        let mut out = Vec::new();
        tracks.take(AT, packet, &mut out);
        out
    }

    #[test]
    fn tracks_are_read_apart() {
        let mut tracks = OtherTracks::default();
        assert!(matches!(take(&mut tracks, packet(0, 1))[..], [Event::Track { .. }]));
        for id in [1, 2] {
            assert!(take(&mut tracks, packet(1, id)).is_empty(), "the first frame is held");
        }
        let samples = take(&mut tracks, packet(2, 1));
        assert!(matches!(&samples[..], [Event::Sample(first), Event::Sample(_)] if first.key));
        let unconfigured = take(&mut tracks, packet(2, 2));
        assert!(
            matches!(unconfigured[..], [Event::VideoExpected(_), Event::Ignored(_)]),
            "{unconfigured:?}"
        );
    }

    #[test]
    fn tracks_are_limited() {
        let mut tracks = OtherTracks::default();
        let read = (1..=20).flat_map(|id| take(&mut tracks, packet(0, id)));
        assert_eq!(read.filter(|event| matches!(event, Event::Track { .. })).count(), 16);
    }
}
