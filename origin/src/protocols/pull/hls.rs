//! Plays live HLS: the best variant and its audio, on one continuous timeline and in real time.
//!
//! A task for each playlist ([`loader`]) fetches segments ahead. This file merges and paces their frames.

mod loader;
mod segments;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use media::packet::Packet;
use media::playlist::remote::Playlist;
use media::track::TrackId;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

pub(super) use self::loader::Played;
use self::loader::{Loaded, Loader, MAX_PLAYLIST_BYTES};
use super::PACE;
use super::failure::Failure;
use super::http::{Body, Client};

/// Segments before the end of a playlist at which playback starts (RFC 8216, 6.3.3).
const START_SEGMENTS: usize = 3;
/// Lateness from which playback continues where it stalled, instead of catching up.
const MAX_LATENESS: Duration = Duration::from_secs(1);
/// Longest wait for a frame; a later timestamp is a jump.
const MAX_WAIT: Duration = Duration::from_secs(8);
/// Error of a segment's start that is no jump. Old playlists have whole seconds.
const TOLERANCE_US: u64 = 900_000;
/// The same for one of two playlists at its start and after missing segments, where it keeps the clock of the other.
const MAX_SKEW_US: u64 = 120_000_000;

pub(super) struct Player {
    /// The variant first.
    lanes: Vec<Lane>,
    /// The latest offset that a lane has chosen. The other one adopts it, which keeps audio in sync across jumps.
    offset_us: Option<i64>,
    /// A moment, and the media time that is due then.
    anchor: Option<(Instant, i64)>,
}

/// The frames of one playlist.
struct Lane {
    loaded: mpsc::Receiver<Result<Loaded, Failure>>,
    packets: VecDeque<Packet>,
    /// The kind of track that the other lane supplies.
    ignored: Option<TrackId>,
    /// What is added to its timestamps, and where its next segment should start.
    position_us: Option<(i64, i64)>,
    _loader: AbortOnDropHandle<()>,
}

impl Player {
    pub(super) async fn open(
        client: Client,
        mut body: Body,
        played: &Played,
    ) -> Result<Self, Failure> {
        let playlist = Playlist::parse(&body.read_to_end(MAX_PLAYLIST_BYTES).await?)?;
        let (uri, audio) = match playlist {
            Playlist::Variant { uri, audio } => (segments::resolve(&body.url, &uri)?, audio),
            Playlist::Media(_) => (body.url.clone(), None),
        };
        let client = Arc::new(client);
        let loader = Loader::new(&client, uri, START_SEGMENTS, played.clone());
        let mut lanes = vec![Lane::new(loader, audio.as_ref().map(|_| TrackId::Audio))];
        if let Some(audio) = audio {
            // It starts earlier, so that it covers the first video.
            let url = segments::resolve(&body.url, &audio)?;
            let loader = Loader::new(&client, url, START_SEGMENTS + 1, Played::default());
            lanes.push(Lane::new(loader, Some(TrackId::Video)));
        }
        Ok(Self { lanes, offset_us: None, anchor: None })
    }

    pub(super) async fn read(&mut self, out: &mut Vec<Packet>) -> Result<(), Failure> {
        for lane in &mut self.lanes {
            while lane.packets.is_empty() {
                let loaded = lane.loaded.recv().await.ok_or(Failure::Closed)??;
                lane.take(loaded, &mut self.offset_us);
            }
        }
        let next_us = |lane: &Lane| lane.packets.front().map(Packet::time_us);
        let first_us = self.lanes.iter().map(next_us).min().flatten().flatten();
        if let Some(first_us) = first_us {
            sleep_until(self.due(first_us)).await;
        }
        let until_us = first_us.map(|first_us| first_us + PACE.as_micros() as i64);
        while let Some(lane) = self.lanes.iter_mut().min_by_key(|lane| next_us(lane))
            && let Some(packet) = lane.packets.pop_front_if(|it| it.time_us() <= until_us)
        {
            out.push(packet);
        }
        Ok(())
    }

    fn due(&mut self, time_us: i64) -> Instant {
        let now = Instant::now();
        let due = |(at, anchor_us): (Instant, i64)| {
            at + Duration::from_micros((time_us - anchor_us).max(0).cast_unsigned())
        };
        self.anchor.take_if(|it| due(*it) + MAX_LATENESS < now || due(*it) > now + MAX_WAIT);
        due(*self.anchor.get_or_insert((now, time_us)))
    }
}

impl Lane {
    fn new(loader: Loader, ignored: Option<TrackId>) -> Self {
        let (sender, loaded) = mpsc::channel(1);
        let task = AbortOnDropHandle::new(tokio::spawn(loader.run(sender)));
        Self { loaded, packets: VecDeque::new(), ignored, position_us: None, _loader: task }
    }

    /// Places a segment on the timeline, which starts at 0.
    fn take(
        &mut self,
        Loaded { mut packets, duration, is_discontinuous, follows_gap }: Loaded,
        shared_us: &mut Option<i64>,
    ) {
        packets.retain(|packet| packet.track().is_none_or(|(kind, _)| Some(kind) != self.ignored));
        let (own_us, expected_us) = self.position_us.unzip();
        if let Some(start_us) = super::start_us(&packets) {
            let exact_us = expected_us.unwrap_or(0) - start_us;
            let keeps_gap = follows_gap && self.ignored.is_some();
            let tolerance_us = if keeps_gap { MAX_SKEW_US } else { TOLERANCE_US };
            let continues =
                |it: &i64| !is_discontinuous && *it >= exact_us - TOLERANCE_US.cast_signed();
            let known = [shared_us.filter(|it| Some(*it) != own_us), own_us.filter(continues)];
            let offset_us =
                known.into_iter().flatten().find(|it| it.abs_diff(exact_us) <= tolerance_us);
            let offset_us = offset_us.unwrap_or_else(|| *shared_us.insert(exact_us));
            packets.iter_mut().for_each(|packet| packet.shift(offset_us));
            self.position_us =
                Some((offset_us, start_us + offset_us + duration.as_micros() as i64));
        }
        // Audio may begin before the video.
        if follows_gap && self.ignored == Some(TrackId::Video) {
            let from_us = expected_us.map_or(0, |it| it - PACE.as_micros() as i64);
            packets.retain(|packet| packet.time_us().is_none_or(|time_us| time_us >= from_us));
        }
        self.packets = packets.into();
    }
}

#[cfg(test)]
mod tests {
    use media::codec::Codec;
    use media::packet::Timing;

    use super::*;

    /// The times in seconds that segments of 6 s get. Each is a track, its own time, and whether it follows a gap.
    fn placed(is_split: bool, segments: &[(Codec, u32, bool)]) -> Vec<Option<i64>> {
        let mut lanes = [TrackId::Video, TrackId::Audio].map(|ignored| Lane {
            loaded: mpsc::channel(1).1,
            packets: VecDeque::new(),
            ignored: is_split.then_some(ignored),
            position_us: None,
            _loader: AbortOnDropHandle::new(tokio::spawn(async {})),
        });
        let mut shared_us = None;
        let place = |&(codec, time_s, follows_gap): &(Codec, u32, bool)| {
            let timing = Timing::from_ms(time_s * 1000, 0);
            let packets =
                vec![Packet::Frame { track: 0, codec, timing, key: true, data: "x".into() }];
            let (duration, lane) =
                (Duration::from_secs(6), &mut lanes[usize::from(codec.is_video())]);
            let loaded = Loaded { packets, duration, is_discontinuous: false, follows_gap };
            lane.take(loaded, &mut shared_us);
            Some(lane.packets.front()?.time_us()? / 1_000_000)
        };
        segments.iter().map(place).collect()
    }

    #[tokio::test]
    async fn separate_audio_stays_in_sync_across_missing_segments_and_restarts() {
        use Codec::{Aac, Avc};
        let start = [(Avc, 60, true), (Aac, 60, true)];
        let after = |more: &[_]| placed(true, &[&start, more].concat()).split_off(2);
        for (whole, lacking) in [(Avc, Aac), (Aac, Avc)] {
            let segments = [(whole, 66, false), (lacking, 72, true), (whole, 72, false)];
            assert_eq!(after(&segments), [6, 12, 12].map(Some));
        }
        let restart = [(Avc, 6, true), (Aac, 0, true), (Aac, 6, false)];
        assert_eq!(after(&restart), [Some(6), None, Some(6)]);
        assert_eq!(placed(false, &[(Avc, 60, true), (Avc, 72, true)]), [0, 6].map(Some));
    }
}
