//! Thumbnails of live streams, made at their home: the newest key frame as JPEG.
//!
//! A picture is made on demand, at most once in an interval. Publishers' bytes are decoded only in a child process
//! ([`decoder`]), which is replaced when it fails. Both directions of its pipes carry a 32-bit length, then the bytes.

pub mod decoder;

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use hooks::{Event, Hooks, Kind};
use media::codec::Codec;
use media::codec::nal::nal_units;
use media::feed::Feed;
use media::manifest::Status;
use media::track::TrackId;
use meter::Meter as _;
use mp4_atom::{Atom as _, Avcc};
use prometheus::{IntCounterVec, Registry};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::sync::Mutex;
use tokio::time::{MissedTickBehavior, timeout};
use wire::RoomId;

use crate::cache::{Cache, Keep};
use crate::{Error, Result};

/// The subcommand by which the running program becomes the decoder.
pub const COMMAND: &str = "decode-thumbnails";
/// Size of a cache of thumbnails.
pub const CACHE_BYTES: usize = 32 << 20;
/// Time limit for one picture; then the decoder is killed.
const DECODE_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest answer of the decoder; after a larger one it is killed.
const MAX_JPEG_BYTES: u32 = 1 << 20;
/// Webhooks under way at once; further rooms wait.
const MAX_HOOKS: usize = 16;

/// The thumbnails of the rooms at home on a node.
#[derive(Debug)]
pub struct Thumbnails {
    interval: Duration,
    /// By room and broadcast; empty for a frame that cannot be decoded.
    pictures: Cache<(RoomId, u64), Bytes>,
    child: Mutex<Option<Child>>,
    made: IntCounterVec,
}

impl Thumbnails {
    /// The decoder starts with the first picture.
    ///
    /// # Errors
    /// If the metric is registered already.
    pub fn new(interval: Duration, registry: &Registry) -> prometheus::Result<Arc<Self>> {
        let made = registry.counters(
            "tidewater_thumbnails_total",
            "Keyframes submitted to the thumbnail decoder, by outcome",
            &["outcome"],
        )?;
        Ok(Arc::new(Self {
            interval,
            pictures: Cache::new(CACHE_BYTES),
            child: Mutex::default(),
            made,
        }))
    }

    /// The thumbnail of a stream; none if it is over, or has no H.264 picture that can be decoded now.
    pub async fn get(self: &Arc<Self>, room: &RoomId, feed: Feed) -> Option<Bytes> {
        let manifest =
            Some(feed.manifest()).filter(|manifest| manifest.status() != Status::Ended)?;
        let (this, owned) = (Arc::clone(self), room.clone());
        let load = async move {
            let jpeg = this.make(&owned, &feed).await.ok_or(Error::NotFound)?;
            Ok((jpeg.clone(), Keep { bytes: jpeg.len(), ttl: this.interval }))
        };
        let jpeg = self.pictures.get((room.clone(), manifest.header().generation), load).await;
        jpeg.ok().filter(|jpeg| !jpeg.is_empty())
    }

    /// Sends `on_snapshot` for each live stream in each interval, until it is dropped.
    pub async fn report(self: Arc<Self>, hooks: Hooks, feeds: impl Fn() -> Vec<(RoomId, Feed)>) {
        let mut ticks = tokio::time::interval(self.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (this, hooks) = (&self, &hooks);
        let report = |(room, feed): (RoomId, Feed)| async move {
            if feed.manifest().status() == Status::Live
                && let Some(jpeg) = this.make(&room, &feed).await
            {
                let event = Event::new(Kind::Snapshot, room.app(), room.name());
                hooks.send_once(Event { image: BASE64_STANDARD.encode(jpeg), ..event }).await;
            }
        };
        loop {
            ticks.tick().await;
            let feeds = feeds();
            stream::iter(feeds).for_each_concurrent(MAX_HOOKS, report).await;
        }
    }

    /// None without a key frame; empty if it cannot be decoded.
    async fn make(&self, room: &RoomId, feed: &Feed) -> Option<Bytes> {
        let mut slot = self.child.lock().await;
        let (track, frame) = newest_key_frame(feed)?;
        let Some(frame) = annex_b(&track, &frame) else { return Some(Bytes::new()) };
        let decoded = timeout(DECODE_TIMEOUT, decode(&mut slot, &frame)).await;
        let jpeg = decoded.map_err(Error::unavailable).flatten().unwrap_or_else(|error| {
            tracing::warn!(%room, %error, "thumbnail decoder failed");
            Bytes::new()
        });
        self.made.with_label_values(&[if jpeg.is_empty() { "failed" } else { "ok" }]).inc();
        Some(jpeg)
    }
}

/// The child returns to `slot` only after a complete exchange.
async fn decode(slot: &mut Option<Child>, frame: &[u8]) -> Result<Bytes> {
    let mut child = slot.take().map_or_else(spawn, Ok)?;
    let (input, output) = child.stdin.as_mut().zip(child.stdout.as_mut()).expect("both are piped");
    input.write_u32(frame.len() as u32).await?;
    input.write_all(frame).await?;
    let len = output.read_u32().await?;
    if len > MAX_JPEG_BYTES {
        return Err(Error::Limit("size of a thumbnail"));
    }
    let mut jpeg = vec![0; len as usize];
    output.read_exact(&mut jpeg).await?;
    *slot = Some(child);
    Ok(jpeg.into())
}

fn spawn() -> std::io::Result<Child> {
    // This path stays valid when an upgrade replaces the file.
    Command::new("/proc/self/exe")
        .arg0("tidewater")
        .arg(COMMAND)
        .env_clear()
        // The allocator's default reserve is over the decoder's memory limit.
        .env("MIMALLOC_ARENA_RESERVE", "32MiB")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
}

fn newest_key_frame(feed: &Feed) -> Option<(media::track::Track, Bytes)> {
    feed.manifest().segments().iter().rev().find_map(|segment| {
        let frames = feed.segment_frames(segment.open.msn, 0)?.frames;
        let frame = frames.into_iter().rfind(|frame| frame.track == TrackId::Video && frame.key)?;
        Some((segment.config.track(TrackId::Video)?.clone(), frame.payload))
    })
}

/// An H.264 frame behind its parameter sets, with start codes (ISO/IEC 14496-10, annex B).
fn annex_b(track: &media::track::Track, frame: &[u8]) -> Option<Vec<u8>> {
    if track.codec != Codec::Avc {
        return None;
    }
    let record = Avcc::decode_body(&mut &track.config[..]).ok()?;
    let sets = record.sequence_parameter_sets.iter().chain(&record.picture_parameter_sets);
    let units = sets.map(Vec::as_slice).chain(nal_units(frame, 4).map_while(|unit| unit.ok()));
    Some(units.flat_map(|unit| [&[0, 0, 0, 1][..], unit]).collect::<Vec<_>>().concat())
}
