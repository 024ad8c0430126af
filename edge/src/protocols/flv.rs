//! FLV for viewers over HTTP, WebSocket and RTMP, and MPEG-TS over HTTP: one chunk per room and flush, which [`super::push`] delivers.
//!
//! In: frames, read from the room's feed by one cursor. Out: chunks of tags. The rules are pure ([`chunker`],
//! [`adaptive`]); this file is the task around them: it waits for frames and decides when to flush.

mod adaptive;
mod chunker;
mod headers;
pub(crate) mod http;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use media::codec::Codec;
use media::feed::{Cursor as FeedCursor, Feed, Read, Start, Timed};
use media::flv::writer::TagForm;
use media::manifest::{Config, Manifest};
use media::track::{TrackId, Tracks};
use tokio::time::Instant;

use super::push::cursor::Cursor;
use super::push::switch::Switcher;
use super::push::{Format, Framing, Outlet, Producer, PushContext, ViewerGuard};
use crate::metrics::Close;
use crate::query::Query;
use crate::room::registry::Rooms;
use crate::room::{Room, Viewing};
use crate::session::{AUTO, ViewError, ViewerSession};
use chunker::{Broken, Chunker, Container};

/// Flush interval while few watch: about what one frame takes.
pub const MIN_FLUSH: Duration = Duration::from_millis(20);
/// FLV viewers per CPU up to which nothing is gained by waiting.
pub const RELAXED_VIEWERS: usize = 100;
/// FLV viewers per CPU from which chunks collect for `http.flv_max_flush`.
pub const CROWDED_VIEWERS: usize = 1000;

/// Time for which the feed's cursor waits for an older incomplete segment before it jumps to a later key frame.
const STALL_PATIENCE: Duration = Duration::from_millis(500);
/// The same while the segment's rest is on its way. A full link may delay a room for this long without suspending it.
const OVERTAKEN_PATIENCE: Duration = Duration::from_secs(3);
/// Sleep of the task while nothing is due.
const IDLE_SLEEP: Duration = Duration::from_secs(60);
/// Frames read at a time, so that a long GOP does not hold the feed's lock.
const READ_FRAMES: usize = 256;

#[derive(Debug)]
struct Flv(TagForm);

#[derive(Debug)]
struct Ts;

/// FLV for players that read H.265 in this form.
fn format(form: TagForm) -> &'static dyn Format {
    match form {
        TagForm::FourCc => &Flv(TagForm::FourCc),
        TagForm::HevcAsCodec12 => &Flv(TagForm::HevcAsCodec12),
    }
}

/// The broadcast with which a viewer begins, and its switcher if the edge chooses its rendition.
#[derive(Debug)]
pub(crate) struct Prepared(ViewerGuard, Option<Switcher>);

impl Prepared {
    /// The length of the cached GOP.
    pub(crate) fn cached_ms(&self) -> Option<u64> {
        let ring = self.0.ring();
        let (key, last) = (ring.get(ring.newest_key()?)?, ring.chunks().next_back()?);
        Some(last.span.end.saturating_sub(key.span.start))
    }
}

/// Waits until `room` can be served as the query asks. None if it must be opened again.
pub(crate) async fn prepare(
    rooms: &Arc<Rooms>,
    push: &Arc<PushContext>,
    room: Viewing,
    form: TagForm,
    query: Query<'_>,
) -> Result<Option<Prepared>, ViewError> {
    if query.get("q") != Some(AUTO) {
        return Ok(push.prepare(room, format(form)).await?.map(|guard| Prepared(guard, None)));
    }
    let bps = query.number("bps").map_err(ViewError::Invalid)?;
    let first = |manifest: &Manifest| adaptive::first(manifest, bps);
    let opened = Switcher::open(rooms, push, room, format(form), first).await?;
    Ok(opened.map(|(switcher, guard)| Prepared(guard, Some(switcher))))
}

/// [`prepare`] for MPEG-TS.
pub(crate) async fn prepare_ts(
    push: &Arc<PushContext>,
    room: Viewing,
) -> Result<Option<Prepared>, ViewError> {
    let config = room.feed().announced().config().map(|config| config.select(room.tracks()));
    if let Some(Err(error)) = config.map(|config| media::ts::check(&config)) {
        return Err(ViewError::Unplayable(format!("{error}; publish H.264 or H.265 with AAC")));
    }
    Ok(push.prepare(room, &Ts).await?.map(|guard| Prepared(guard, None)))
}

/// The output of a viewer that starts now, as the query of its URL asks.
pub(crate) fn outlet(
    (mut session, Prepared(guard, switcher)): (ViewerSession, Prepared),
    query: Query<'_>,
    framing: Framing,
    head: Bytes,
) -> Outlet {
    let now = Instant::now();
    let cursor = Cursor::join(&guard.ring(), query.get("gop") != Some("0"), now);
    let Some(switcher) = switcher else {
        return Outlet::new(guard, framing, cursor, head, session);
    };
    session.move_to(guard.room());
    Outlet::new(guard, framing, cursor, head, session)
        .with_pilot(adaptive::Autopilot::new(now), switcher)
}

impl Format for Flv {
    fn name(&self) -> &'static str {
        "FLV"
    }

    fn slot(&self, room: &Room) -> usize {
        self.form_for(room.feed()) as usize
    }

    fn may_repeat(&self) -> bool {
        false
    }

    fn produce(&self, producer: Producer, slot: usize) -> BoxFuture<'static, Close> {
        let form = if slot == self.0 as usize { self.0 } else { TagForm::FourCc };
        Box::pin(FlvMuxTask { producer, form: form.into() }.run())
    }
}

impl Format for Ts {
    fn name(&self) -> &'static str {
        "MPEG-TS"
    }

    fn slot(&self, _: &Room) -> usize {
        3
    }

    fn may_repeat(&self) -> bool {
        false
    }

    fn produce(&self, producer: Producer, _: usize) -> BoxFuture<'static, Close> {
        Box::pin(FlvMuxTask { producer, form: Container::Ts }.run())
    }
}

impl Flv {
    /// The forms differ only for H.265, which a room without a configuration may turn out to have.
    fn form_for(&self, feed: &Feed) -> TagForm {
        let manifest = feed.announced();
        let video = manifest.config().map(|config| config.track(TrackId::Video));
        let may_be_hevc =
            video.is_none_or(|video| video.is_some_and(|video| video.codec == Codec::Hevc));
        if may_be_hevc { self.0 } else { TagForm::FourCc }
    }
}

/// Time for which a chunk may collect frames, by the number of viewers on this node.
fn flush_interval(context: &PushContext) -> Duration {
    let viewers = context.viewers.load(Ordering::Relaxed) / context.cpus;
    let over = viewers.saturating_sub(RELAXED_VIEWERS).min(CROWDED_VIEWERS - RELAXED_VIEWERS);
    let share = over as f64 / (CROWDED_VIEWERS - RELAXED_VIEWERS) as f64;
    MIN_FLUSH + context.max_flush.saturating_sub(MIN_FLUSH).mul_f64(share)
}

/// Time to wait for the rest of the segment at `cursor`. After a change of home it comes from a donor through the new
/// home, which takes several round trips.
fn patience(feed: &Feed, cursor: &FeedCursor) -> Duration {
    let [own, next] = [cursor.msn, cursor.msn.next()].map(|msn| feed.segment_frames(msn, u32::MAX));
    let is_overtaken = next.is_some() && own.is_some_and(|own| !own.is_abandoned);
    if is_overtaken { OVERTAKEN_PATIENCE } else { STALL_PATIENCE }
}

/// Turns the feed's frames into chunks.
struct FlvMuxTask {
    producer: Producer,
    form: Container,
}

/// State of the maker between two wake-ups.
struct MuxState {
    chunker: Chunker,
    cursor: Option<FeedCursor>,
    /// Time at which the open chunk is sent.
    flush_at: Option<Instant>,
    last_flush: Instant,
    stalled_since: Option<Instant>,
    /// The newest configuration, and what the viewers have of it.
    selected: Option<(Arc<Config>, Arc<Config>)>,
}

impl MuxState {
    /// The frame as it is shown with `tracks` alone, if it is.
    fn select(&mut self, tracks: Tracks, timed: Timed) -> Option<Timed> {
        if tracks == Tracks::All {
            return Some(timed);
        }
        let known = self.selected.take().filter(|(whole, _)| Arc::ptr_eq(whole, &timed.config));
        let (_, config) = self.selected.insert(known.unwrap_or_else(|| {
            let selected = timed.config.select(tracks);
            (Arc::clone(&timed.config), selected)
        }));
        let config = Arc::clone(config);
        (timed.frame.track == TrackId::Audio).then_some(Timed { config, ..timed })
    }
}

impl FlvMuxTask {
    fn initial_state(&self) -> MuxState {
        MuxState {
            chunker: Chunker::new(self.form),
            cursor: None,
            flush_at: None,
            last_flush: Instant::now() - self.producer.context.max_flush.max(MIN_FLUSH),
            stalled_since: None,
            selected: None,
        }
    }

    async fn run(self) -> Close {
        let mut activity = self.producer.feed.activity();
        let mut state = self.initial_state();
        // Postponing a timer is much cheaper than registering one.
        let mut timer = std::pin::pin!(tokio::time::sleep(IDLE_SLEEP));
        loop {
            activity.mark_unchanged();
            if let Some(why) = self.take(&mut state) {
                return why;
            }
            let stall = state.stalled_since.zip(state.cursor);
            let stall = stall.map(|(since, cursor)| since + patience(&self.producer.feed, &cursor));
            let wake = [state.flush_at, stall].into_iter().flatten().min();
            timer.as_mut().reset(wake.unwrap_or_else(|| Instant::now() + IDLE_SLEEP));
            tokio::select! {
                changed = activity.changed() => {
                    if changed.is_err() {
                        return Close::Failed;
                    }
                }
                () = &mut timer => {}
            }
        }
    }

    /// Takes what the feed has and flushes what is due. Returns why it is over, if it is.
    fn take(&self, state: &mut MuxState) -> Option<Close> {
        let end = loop {
            if state.cursor.is_none() {
                state.cursor = self.producer.feed.cursor(Start::LatestKey);
            }
            let now = Instant::now();
            let Some(cursor) = &mut state.cursor else { break None };
            let jump = match self.producer.feed.read(cursor, READ_FRAMES) {
                Read::Frames(frames) => {
                    state.stalled_since = None;
                    let rate = self.producer.feed.manifest().header().frame_rate_milli;
                    let select = |frame| state.select(self.producer.tracks, frame);
                    let frames: Vec<_> = frames.into_iter().filter_map(select).collect();
                    state.chunker.announce(&frames);
                    match frames.iter().try_for_each(|frame| state.chunker.push(frame, rate, now)) {
                        Ok(()) => continue,
                        Err(broken) => break Some(broken.close()),
                    }
                }
                Read::Waiting => {
                    state.stalled_since = None;
                    break None;
                }
                Read::Ended => break Some(Close::Ended),
                Read::Behind => true,
                Read::Stalled => {
                    let since = *state.stalled_since.get_or_insert(now);
                    now - since >= patience(&self.producer.feed, cursor)
                }
            };
            if !jump {
                break None;
            }
            // A deadline that has passed would wake this task at once, again and again.
            state.stalled_since = None;
            if !self.producer.feed.skip(cursor) {
                break None;
            }
            state.chunker.jump();
            self.producer.context.metrics.flv_jumps.inc();
        };
        self.flush(state, end);
        end
    }

    /// Puts finished chunks into the ring, and the open one when it is due or the last.
    fn flush(&self, state: &mut MuxState, end: Option<Close>) {
        let now = Instant::now();
        let mut chunks: Vec<_> = state.chunker.finished().collect();
        // A chunk that a key frame has closed goes out now, so the next one has a whole interval. A new broadcast
        // does not wait.
        if chunks.first().is_some_and(|chunk| chunk.sequence > 0) {
            state.last_flush = now;
        }
        if state.chunker.is_empty() {
            state.flush_at = None;
        } else {
            let due = state.last_flush + flush_interval(&self.producer.context);
            state.flush_at = Some(due);
            if due <= now || end.is_some() {
                state.chunker.seal(now);
                state.last_flush = now;
                state.flush_at = None;
            }
        }
        chunks.extend(state.chunker.finished());
        self.producer.publish(chunks, now);
    }
}

impl Broken {
    fn close(&self) -> Close {
        match self {
            Self::Tracks | Self::Timeline => Close::Changed,
            Self::Unwritable(error) => {
                tracing::error!(%error, "stream cannot be written as FLV or MPEG-TS");
                Close::Failed
            }
        }
    }
}

#[cfg(test)]
mod tests;
