//! A room at its home: 30 frames a second, a key frame and a segment every two seconds, parts of 200 ms.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use media::codec::Codec;
use media::feed::{Feed, Limits};
use media::frame::Frame;
use media::manifest::{
    Config, Constants, Entry, Epoch, Header, Msn, PartEnd, PartNumber, SegmentClose, SegmentOpen,
    TrackTimes, WindowStart,
};
use media::track::{Params, Track, TrackId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use wire::Region;
use wire::audience::Audience;

const FRAME_TICKS: u64 = 3_000;
const PART_FRAMES: u64 = 6;
const SEGMENT_FRAMES: u64 = 60;
const WINDOW_SEGMENTS: u64 = 15;
/// Size of a key frame, in other frames.
const KEY_WEIGHT: u64 = 8;

pub(crate) struct Room {
    feed: Feed,
    opus: replication::OpusChannel,
    began: Instant,
    subscribers: AtomicU64,
    closed: CancellationToken,
}

impl Room {
    pub(crate) fn start(kbit: u64) -> Arc<Self> {
        let header = Header {
            epoch: Epoch(1),
            generation: 1,
            render_version: 1,
            constants: Some(Constants { target_duration_s: 2, part_target_ms: 210 }),
            bandwidth_bps: kbit * 1000,
            average_bandwidth_bps: kbit * 1000,
            frame_rate_milli: Some(30_000),
        };
        let video = Track {
            id: TrackId::Video,
            codec: Codec::Avc,
            timescale: 90_000,
            config: Bytes::from_static(&[1]),
            params: Params::Video { width: 16, height: 16 },
        };
        let feed = Feed::new(header, Limits::default());
        feed.apply(vec![Entry::Config(Config { id: 1, tracks: vec![video] })]).unwrap();
        let (began, closed) = (Instant::now(), CancellationToken::new());
        let (opus, subscribers) = Default::default();
        let room = Arc::new(Self { feed, opus, began, subscribers, closed });
        tokio::spawn(Arc::clone(&room).publish(kbit));
        room
    }

    /// Time at which the frame with this timestamp was published.
    pub(crate) fn published_at(&self, dts: u64) -> Instant {
        self.began + Duration::from_secs(dts) / 90_000
    }

    async fn publish(self: Arc<Self>, kbit: u64) {
        let size = usize::try_from(kbit * 250 / (SEGMENT_FRAMES - 1 + KEY_WEIGHT)).unwrap();
        let key_frame = Bytes::from(vec![0; size * KEY_WEIGHT as usize]);
        for number in 0..u64::MAX {
            let dts = number * FRAME_TICKS;
            sleep_until(self.published_at(dts)).await;
            if number % PART_FRAMES == 0 {
                self.feed.apply(entries_before(number)).unwrap();
            }
            let key = number % SEGMENT_FRAMES == 0;
            let payload = if key { key_frame.clone() } else { key_frame.slice(..size) };
            let frame = Frame { track: TrackId::Video, dts, cts: 0, key, payload };
            self.feed.push_next(Msn(number / SEGMENT_FRAMES), frame).unwrap();
        }
    }
}

/// The entries between frame `number`, which begins a part, and the one before it.
fn entries_before(number: u64) -> Vec<Entry> {
    let at = TrackTimes { video: Some(number * FRAME_TICKS), audio: None };
    let mut entries = Vec::new();
    if let Some(last) = number.checked_sub(1) {
        let (msn, frames_end) = (Msn(last / SEGMENT_FRAMES), last % SEGMENT_FRAMES + 1);
        entries.push(Entry::Part(PartEnd {
            msn,
            part: PartNumber(last / PART_FRAMES),
            frames_end: frames_end as u32,
            duration: (PART_FRAMES * FRAME_TICKS) as u32,
            independent: frames_end == PART_FRAMES,
            end: at,
        }));
        if frames_end == SEGMENT_FRAMES {
            let duration = (SEGMENT_FRAMES * FRAME_TICKS) as u32;
            let first = Msn(msn.0.saturating_sub(WINDOW_SEGMENTS));
            entries.push(Entry::Close(SegmentClose { msn, duration }));
            entries.push(Entry::Window(WindowStart { first, discontinuity_sequence: 0 }));
        }
    }
    if number.is_multiple_of(SEGMENT_FRAMES) {
        entries.push(Entry::Open(SegmentOpen {
            msn: Msn(number / SEGMENT_FRAMES),
            epoch: Epoch(1),
            config: 1,
            discontinuity: false,
            pdt_ms: number * FRAME_TICKS / 90,
            start: at,
            first_part: PartNumber(number / PART_FRAMES),
        }));
    }
    entries
}

impl replication::Source for Room {
    fn feed(&self) -> &Feed {
        &self.feed
    }

    fn opus(&self) -> &replication::OpusChannel {
        &self.opus
    }

    fn epoch(&self) -> wire::Epoch {
        wire::Epoch(1)
    }

    fn subscribers(&self) -> &AtomicU64 {
        &self.subscribers
    }

    fn subscriber_id(&self) -> u64 {
        0
    }

    fn set_audience(&self, _: u64, _: Option<Audience>) {}

    fn closed(&self) -> &CancellationToken {
        &self.closed
    }

    fn serving(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn beats(&self) -> Option<watch::Receiver<replication::Beat>> {
        None
    }

    fn moves(&self) -> watch::Receiver<Option<wire::replica::Move>> {
        watch::channel(None).1
    }

    fn sent(&self, _: usize) {}

    fn admit(&self, _: &Region) -> Box<dyn Send> {
        Box::new(())
    }
}
