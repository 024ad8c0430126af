//! The capture of one broadcast: each complete segment of its feed goes into the spool, once.
//!
//! A segment that cannot be had or written is tried again for as long as the live window lists it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use media::codec::nal::avc::SkipFrames;
use media::feed::{Lookup, Part};
use media::manifest::{Epoch, Manifest, Msn, SegmentMeta, Status};
use media::track::TrackId;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::fetches::Fetches;
use super::{POLL, Shared, Stream};
use crate::Result;
use crate::names::RecordingId;
use crate::outline::Broadcast;
use crate::pack::Segment;
use crate::pauses::{OPEN, Pause, Switch};
use crate::spool::Spooled;

/// Interval at which the feed is read.
const INTERVAL: Duration = Duration::from_millis(250);
/// Time without a segment after which the subscription is renewed: an edge gives up on a room without a home.
const RESUBSCRIBE: Duration = Duration::from_secs(15);
/// Time between attempts to take a cover.
const COVER_RETRY: Duration = Duration::from_secs(2);
const COVER_ATTEMPTS: u8 = 5;
/// Longest live window into which a capture looks back.
const MAX_LOOK_BACK_MS: u64 = 600_000;

/// Records the broadcast whenever its room is switched on, until `stop`.
pub(super) async fn run(shared: Arc<Shared>, id: RecordingId, stop: CancellationToken) {
    let (switch, enabled) = watch::channel(None);
    let new_media = Notify::new();
    let mut capture = Capture {
        shared: &shared,
        id: &id,
        new_media: &new_media,
        spooled: BTreeMap::new(),
        window_start: None,
        fetches: Fetches::default(),
        is_failing: false,
        is_flushed: true,
        since_ms: 0,
    };
    tokio::select! {
        () = follow_switch(&shared, &id, switch) => {}
        () = take_cover(&shared, &id, &new_media) => {}
        () = capture.run(enabled, &stop) => {}
    }
}

/// Offers a picture from the first seconds of the recording. Never resolves.
///
/// A broadcast begins when its room opens, which may be long before anybody publishes.
async fn take_cover(shared: &Shared, id: &RecordingId, new_media: &Notify) {
    for _ in 0..COVER_ATTEMPTS {
        new_media.notified().await;
        if let Some(jpeg) = shared.source.cover(&id.room).await {
            shared.uploader.offer_cover(id, jpeg);
            break;
        }
        sleep(COVER_RETRY).await;
    }
    std::future::pending::<()>().await;
}

/// Publishes the time from which media may be recorded; none while the room is switched off.
async fn follow_switch(shared: &Shared, id: &RecordingId, switch: watch::Sender<Option<u64>>) {
    let mut watch = shared.client.watch_records(&id.room, id.broadcast);
    let (mut records, mut off) = (watch.next().await, None::<Pause>);
    loop {
        let (policy_changed, read) = (shared.library.policy_changed(), Switch::of(&records));
        let is_on = read.enabled.unwrap_or(shared.library.policy().selects(&id.room));
        let since_ms = is_on.then(|| read.resumed_ms().unwrap_or(0));
        // A change of the rules pauses a room without a record.
        let now_ms = base::clock::unix_ms();
        let mut pauses = read.pauses;
        if is_on {
            pauses.retain(|pause| pause.until_ms != OPEN);
            pauses.extend(off.take().map(|pause| Pause { until_ms: now_ms, ..pause }));
        } else {
            let from_ms = if switch.borrow().is_some() { now_ms } else { 0 };
            pauses.push(*off.get_or_insert(Pause { from_ms, until_ms: OPEN, is_explicit: false }));
        }
        if is_on || switch.borrow().is_some() {
            shared.uploader.note(id, &Broadcast { pauses, ..Broadcast::default() });
        }
        switch.send_replace(since_ms);
        tokio::select! {
            next = watch.next() => records = next,
            () = policy_changed => {}
        }
    }
}

struct Capture<'a> {
    shared: &'a Shared,
    id: &'a RecordingId,
    /// Notified when a segment of the publisher is spooled.
    new_media: &'a Notify,
    /// Segments of the live window that are done.
    spooled: BTreeMap<Msn, Epoch>,
    /// Start of the live window when it was last read, and the epoch of its newest segment.
    window_start: Option<(Msn, Epoch)>,
    fetches: Fetches,
    is_failing: bool,
    /// No segment of the publisher was spooled since the last flush.
    is_flushed: bool,
    /// Segments that start earlier fall into a pause.
    since_ms: u64,
}

impl Capture<'_> {
    async fn run(&mut self, mut enabled: watch::Receiver<Option<u64>>, stop: &CancellationToken) {
        let spool = &self.shared.uploader.spool;
        while stop.run_until_cancelled(enabled.wait_for(Option::is_some)).await.is_some() {
            if let Some(stream) = self.subscribe(stop).await {
                info!(recording = %self.id, "recording started");
                spool.metrics.rooms.inc();
                let is_complete = self.follow(stream, &enabled, stop).await;
                spool.flush(self.id);
                spool.metrics.rooms.dec();
                info!(recording = %self.id, is_complete, "recording stopped");
                if is_complete {
                    self.shared
                        .uploader
                        .note(self.id, &Broadcast { has_ended: true, ..Broadcast::default() });
                    return stop.cancelled().await;
                }
                self.window_start = None;
            }
            stop.run_until_cancelled(sleep(POLL)).await;
        }
    }

    async fn subscribe(&self, stop: &CancellationToken) -> Option<Box<dyn Stream>> {
        let stream =
            stop.run_until_cancelled(self.shared.source.subscribe(&self.id.room)).await??;
        (stream.feed().announced().header().generation == self.id.broadcast).then_some(stream)
    }

    /// Returns whether the broadcast is over and all of it is spooled.
    async fn follow(
        &mut self,
        mut stream: Box<dyn Stream>,
        enabled: &watch::Receiver<Option<u64>>,
        stop: &CancellationToken,
    ) -> bool {
        let mut progress = (None, Instant::now());
        loop {
            let since_ms = *enabled.borrow();
            self.since_ms = since_ms.unwrap_or(self.since_ms);
            let is_last = stop.is_cancelled() || stream.is_retired() || since_ms.is_none();
            let manifest = stream.feed().manifest();
            if manifest.is_playable() && manifest.header().generation != self.id.broadcast {
                return false;
            }
            let missing = self.collect(&*stream, &manifest).await;
            let is_complete = missing == 0 && manifest.status() == Status::Ended;
            if is_last || is_complete {
                self.shared.uploader.spool.metrics.lost_segments.inc_by(missing);
                return is_complete;
            }
            // The replay does not wait for the end of the publisher's grace time.
            if manifest.status() != Status::Live && !self.is_flushed {
                self.shared.uploader.spool.flush(self.id);
                self.is_flushed = true;
            }
            if progress.0 != Some(manifest.head()) {
                progress = (Some(manifest.head()), Instant::now());
            } else if progress.1.elapsed() > RESUBSCRIBE {
                stream = self.subscribe(stop).await.unwrap_or(stream);
                progress.1 = Instant::now();
            }
            stop.run_until_cancelled(sleep(INTERVAL)).await;
        }
    }

    /// Spools the new segments of the manifest. Returns the number of those that are still missing.
    async fn collect(&mut self, stream: &dyn Stream, manifest: &Manifest) -> u64 {
        // Just after a join the bytes are on their way.
        let may_fetch = self.window_start.is_some();
        self.advance_window(manifest);
        let (mut missing, mut wanted) = (0, Vec::new());
        for meta in manifest.segments().iter().filter(|meta| meta.duration.is_some()) {
            let (msn, epoch) = (meta.open.msn, meta.name_epoch());
            if self.spooled.get(&msn) == Some(&epoch) {
                continue;
            }
            // A home's clock may be behind that of the pause; nothing that arrives later is left out for that.
            if meta.open.pdt_ms < self.since_ms
                && base::clock::unix_ms() < self.since_ms + MAX_LOOK_BACK_MS
            {
                self.spooled.insert(msn, epoch);
                continue;
            }
            let Lookup::Ready(parts) = stream.feed().segment(epoch, msn) else {
                wanted.push((epoch, msn));
                missing += 1;
                continue;
            };
            // A failing disk gets one attempt in a round.
            if !(self.is_failing && missing > 0) {
                let written = self.write(meta, &parts, manifest.status()).await;
                if let (Err(error), false) = (&written, self.is_failing) {
                    warn!(recording = %self.id, %error, "segment not recorded; retrying");
                }
                self.is_failing = written.is_err();
            }
            missing += u64::from(self.is_failing);
        }
        if may_fetch {
            self.fetches.advance(stream, &wanted);
        }
        missing
    }

    /// Forgets the segments that have left the live window, and counts those that were not spooled.
    fn advance_window(&mut self, manifest: &Manifest) {
        let Some(first) = manifest.segments().front() else { return };
        let (start, epoch) = (first.open.msn, first.open.epoch);
        let listed = self.spooled.split_off(&start);
        let done = std::mem::replace(&mut self.spooled, listed).len() as u64;
        // A home without a past skips numbers.
        if let Some((before, _)) = self.window_start.filter(|(_, known)| *known >= epoch) {
            self.shared
                .uploader
                .spool
                .metrics
                .lost_segments
                .inc_by(start.0.saturating_sub(before.0 + done));
        }
        self.window_start = Some((start, manifest.last().map_or(epoch, |last| last.open.epoch)));
    }

    async fn write(
        &mut self,
        meta: &SegmentMeta,
        parts: &[Arc<Part>],
        status: Status,
    ) -> Result<()> {
        if let Some((mut segment, init)) = Segment::of(meta) {
            segment.filler = status != Status::Live && is_still(parts);
            let bytes = crate::pack::render(parts)?;
            self.shared.uploader.spool.append(self.id, &Spooled { segment, init, bytes }).await?;
            self.is_flushed &= segment.filler;
            if !segment.filler {
                self.new_media.notify_one();
            }
        }
        self.spooled.insert(meta.open.msn, meta.name_epoch());
        Ok(())
    }
}

/// Whether each track repeats one frame, as the home does while the publisher is away.
fn is_still(parts: &[Arc<Part>]) -> bool {
    [TrackId::Video, TrackId::Audio].into_iter().all(|track| {
        let mut frames =
            parts.iter().flat_map(|part| &part.frames).filter(|frame| frame.track == track);
        let Some(first) = frames.next() else { return true };
        let mut skips = SkipFrames::after(&first.payload).into_iter().flatten();
        frames.all(|frame| {
            frame.payload == first.payload || skips.next().as_ref() == Some(&frame.payload)
        })
    })
}
