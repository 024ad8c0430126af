//! Converts a room's audio to Opus, once for all edges, while any has WebRTC viewers.
//!
//! In: the room's feed. Out: packets and a status for its [`replication::OpusChannel`].

mod standby;

use std::sync::Arc;
use std::time::Duration;

use media::Warning;
use media::feed::{Cursor, Feed, Read, Start};
use media::frame::Frame;
use media::track::{Track, TrackId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use transcode::OpusProcess;
use wire::webrtc::Opus;
use wire::{NodeId, RoomId};

pub(crate) use self::standby::Standby;
use crate::ingest::conversion::{Converters, MAX_PAUSE};
use crate::room::Room;
use crate::transcoders::{self, Failure};

/// Interval of checks for a transcoder while there is none.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between the starts of two jobs, whatever the stream does.
const MIN_JOB_TIME: Duration = Duration::from_millis(500);

/// Runs as long as the room.
pub(super) async fn follow(converters: &Converters, standby: &Standby, room: &Room) {
    let (channel, mut original) = (&room.opus().channel, room.opus().has_original());
    let mut listeners = channel.listeners();
    loop {
        let (is_wanted, has_original) = (*listeners.borrow() > 0, *original.borrow());
        channel.set_status(has_original.then_some(Opus::Available));
        // The senders live as long as the room.
        let changed = async {
            tokio::select! {
                _ = listeners.wait_for(|count| (*count > 0) != is_wanted) => {}
                _ = original.wait_for(|now| *now != has_original) => {}
            }
        };
        if !is_wanted || has_original {
            changed.await;
            continue;
        }
        tokio::select! {
            () = changed => {}
            // Boxed: most rooms never need it.
            () = Box::pin(keep_converting(converters, standby, room)) => return,
        }
    }
}

async fn keep_converting(converters: &Converters, standby: &Standby, room: &Room) {
    let (mut last, mut pause) = (None, Duration::ZERO);
    loop {
        if !converters.serve_webrtc().await {
            let why =
                "converting it to Opus needs a transcoder, or webrtc.convert_audio and ffmpeg";
            // Nobody misses the silence that stands in for absent audio.
            let is_silent = room.facts().warnings.contains(&Warning::NoSound);
            room.opus().channel.set_status(Some(if is_silent {
                Opus::Available
            } else {
                Opus::Unavailable(why.to_owned())
            }));
            sleep(CHECK_INTERVAL).await;
            continue;
        }
        let started = Instant::now();
        let Err(failure) = convert(converters, standby, room, &mut last).await else {
            sleep(MIN_JOB_TIME.saturating_sub(started.elapsed())).await;
            continue;
        };
        converters.failures.inc();
        warn!(room = %room.id(), reason = %failure, "conversion to Opus failed");
        room.opus().channel.set_status(Some(Opus::Unavailable(format!(
            "its conversion to Opus failed: {failure}"
        ))));
        pause = match started.elapsed() < MAX_PAUSE {
            true => (pause * 2).clamp(MIN_JOB_TIME, MAX_PAUSE),
            false => Duration::ZERO,
        };
        transcoders::back_off(&converters.client, pause).await;
    }
}

/// Runs one job, until the audio has a gap or another configuration. `last` is the transcoder of the previous one.
async fn convert(
    converters: &Converters,
    standby: &Standby,
    room: &Room,
    last: &mut Option<NodeId>,
) -> Result<(), Failure> {
    let config = room.feed().announced().config().cloned();
    let known = config.and_then(|config| config.track(TrackId::Audio).cloned());
    let track = match known {
        Some(track) => track,
        None => Audio::new(room.feed()).next().await.0,
    };
    let prepared = standby.take(room.id()).await;
    let from_standby = prepared.is_some();
    let (node, process) = match prepared {
        Some(prepared) => prepared,
        None => open(converters, room.id(), last.as_ref()).await?,
    };
    let node = last.insert(node);
    let failed = |error| Failure::Job(node.clone(), error);
    let mut job = process.convert(track).await.map_err(failed)?;
    info!(room = %room.id(), transcoder = %node, from_standby, "conversion to Opus started");
    room.opus().channel.set_status(Some(Opus::Available));
    let (mut audio, mut left) =
        (Audio::new(room.feed()), std::pin::pin!(transcoders::left(&converters.client, node)));
    loop {
        tokio::select! {
            biased;
            packet = job.next() => {
                let (time, data) = packet.map_err(failed)?;
                room.opus().channel.publish(Opus::Packet { time, data });
            }
            (track, frame) = audio.next() => match job.is_continued_by(&track, &frame) {
                true => job.send(&frame).await.map_err(failed)?,
                false => return Ok(()),
            },
            () = &mut left => return Err(Failure::Left(node.clone())),
        }
    }
}

async fn open(
    converters: &Converters,
    room: &RoomId,
    last: Option<&NodeId>,
) -> Result<(NodeId, OpusProcess), Failure> {
    let open = |peer: Arc<_>| async move { OpusProcess::open(&peer, room).await };
    converters.offer(room, true, last, open).await
}

/// The audio frames that enter a feed from now on.
struct Audio<'a> {
    feed: &'a Feed,
    cursor: Option<Cursor>,
    activity: watch::Receiver<u64>,
}

impl<'a> Audio<'a> {
    fn new(feed: &'a Feed) -> Self {
        Self { feed, cursor: feed.cursor(Start::NextKey), activity: feed.activity() }
    }

    /// Cancel-safe.
    async fn next(&mut self) -> (Track, Frame) {
        loop {
            self.cursor = self.cursor.or_else(|| self.feed.cursor(Start::NextKey));
            match self.cursor.as_mut().map(|cursor| self.feed.read(cursor, 1)) {
                Some(Read::Frames(frames)) => {
                    let mut audio =
                        frames.into_iter().filter(|timed| timed.frame.track == TrackId::Audio);
                    if let Some(found) = audio
                        .find_map(|it| Some((it.config.track(TrackId::Audio)?.clone(), it.frame)))
                    {
                        return found;
                    }
                    continue;
                }
                Some(Read::Behind | Read::Stalled) => self.cursor = None,
                Some(Read::Waiting | Read::Ended) | None => {}
            }
            // The room keeps the feed, and so the sender.
            let _ = self.activity.changed().await;
        }
    }
}
