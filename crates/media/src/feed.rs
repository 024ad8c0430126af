//! The feed: a rolling window of one live stream, one producer, many readers.
//!
//! In: manifest entries and frames, from the segmenter (at the home) or from a link to the home
//! (at an edge). Out, three ways to read the same bytes:
//! * published manifests and [`Part`]s, for HLS: a part is published when its bytes and its entry
//!   are both there, and every part before it is;
//! * frames as they come, by [`Cursor`], for FLV;
//! * entries and frames by segment, for replication to the next node.
//!
//! A relay is a feed copied. Inserting is idempotent by (segment, frame index) and (segment, part),
//! so a link may replay what is known, and two links may feed one feed.
//!
//! The lock is held for short synchronous sections only; no reader holds it while rendering.

mod catch_up;
mod cursor;
mod divergence;
mod listing;
mod packing;
mod part;
mod starvation;
mod store;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{RwLock, RwLockWriteGuard};
use tokio::sync::watch;

pub use cursor::{Cursor, Read, Start, Timed};
pub use part::Part;

use self::listing::Listing;
use crate::frame::Frame;
use crate::manifest::{ApplyError, Entry, Epoch, Header, Manifest, Msn, PartNumber, Status};
use crate::track::TrackId;
use store::Store;

/// Batches of entries kept for subscribers that follow; one that falls further behind is told
/// everything again. At five parts a second this is over three minutes.
pub const LOG_BATCHES: usize = 1024;

/// Batches whose bytes are still coming. A home sends bytes before entries, so this is only ever
/// long on a link that lost its uni streams; over it the link must start again.
pub const MAX_PENDING_BATCHES: usize = 1024;

/// A part whose bytes are not here is published all the same once so many segments later one is
/// whole: bytes come in order, so these are lost, and the stream goes on without them.
pub const MAX_SEGMENTS_LATE: u64 = 3;

/// Limits of a feed.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Payload bytes kept. Over it the oldest segments lose their bytes, unlisted ones first;
    /// rendered forms come on top, each made once.
    pub max_bytes: usize,
}

impl Default for Limits {
    /// 64 MiB: 20 s of a 25 Mbit/s stream.
    fn default() -> Self {
        Self { max_bytes: 64 << 20 }
    }
}

/// Reasons why a producer's input was refused. The stream it came on cannot be trusted any more.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An entry contradicts the manifest.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// A frame's index leaves a hole.
    #[error("segment {msn}: received frame {index}, expected {expected}")]
    Gap {
        /// The segment.
        msn: Msn,
        /// The index given.
        index: u32,
        /// The index that was due.
        expected: u32,
    },
    /// Too many batches wait for their bytes.
    #[error("more than {MAX_PENDING_BATCHES} manifest batches wait for their media")]
    Pending,
    /// A segment is larger than any real one.
    #[error("segment {0} has too many frames")]
    SegmentTooLong(Msn),
    /// A later home continues an older stream, and would take too long to reach the published numbers.
    #[error("the home is at segment {theirs}, but {ours} is published")]
    FarBehind {
        /// The home's newest segment.
        theirs: Msn,
        /// The newest published one.
        ours: Msn,
    },
}

/// The answer to a look-up by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lookup<T> {
    /// It is here.
    Ready(T),
    /// The manifest knows it; its bytes are still coming.
    Pending,
    /// Never heard of, or gone for good.
    Unknown,
}

/// Frames of one segment, for replication.
#[derive(Debug, Clone, Default)]
pub struct SegmentFrames {
    /// The epoch that opened the segment.
    pub epoch: Epoch,
    /// The epoch of the later home that ended it, if one did.
    pub sealed: Option<Epoch>,
    /// The frames from the asked index on.
    pub frames: Vec<Frame>,
    /// The number of frames of the whole segment once it is closed.
    pub total: Option<u32>,
    /// Whether the frames that it lacks will never come: see [`Feed::abandon_missing`].
    pub is_abandoned: bool,
    /// Ticks per second of its audio frames; 0 without audio.
    pub audio_timescale: u32,
}

/// A position in the log of batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogCursor(u64);

/// Counters of a feed since it began, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Segments whose bytes were dropped while they were still listed, for [`Limits::max_bytes`].
    pub evicted_listed: u64,
    /// Payload bytes held now.
    pub bytes: usize,
    /// Parts published before their bytes were here: of the older segments of a stream just joined,
    /// or lost on the way for good.
    pub published_incomplete: u64,
}

impl SegmentFrames {
    /// Whether the segment or its parts are named by this epoch.
    #[must_use]
    pub fn is_named(&self, epoch: Epoch) -> bool {
        self.epoch == epoch || self.sealed == Some(epoch)
    }
}

/// Handle to a feed; clones share it.
#[derive(Debug, Clone)]
pub struct Feed {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    state: RwLock<State>,
    published: watch::Sender<Arc<Manifest>>,
    entries: watch::Sender<()>,
    activity: watch::Sender<u64>,
    sendable: watch::Sender<()>,
    /// A copy of [`State::is_starved`] for the path of requests.
    is_starved: AtomicBool,
    /// The same for whether [`State::listing`] is set.
    has_listing: AtomicBool,
}

#[derive(Debug)]
struct State {
    /// The manifest as the home has announced it.
    announced: Manifest,
    /// The published part of it.
    published: Manifest,
    /// Batches announced and not yet published, oldest first.
    pending: VecDeque<Pending>,
    /// After a take-over by a home that knew less than is published here: whether the published manifest waits for
    /// the new one to reach as far.
    is_ahead: bool,
    /// Whether the pending batches replace the published manifest instead of continuing it.
    has_diverged: bool,
    listing: Option<Listing>,
    log: VecDeque<Arc<[Entry]>>,
    /// Sequence number of the first batch in `log`.
    log_start: u64,
    store: Store,
    /// Frames of sound that may still come without waking [`Feed::sendable`].
    sound_allowance: u8,
    is_starved: bool,
    /// The segment at which the media continued after the last suspension.
    skipped_before: Msn,
    refused: BTreeSet<u64>,
}

/// A batch that was announced and not yet published.
#[derive(Debug)]
struct Pending {
    batch: Arc<[Entry]>,
    /// Parts before this segment need no bytes to be published.
    incomplete_before: Msn,
}

impl Pending {
    /// A batch that opens several segments is from a stream that has been running: new in it are
    /// its newest segment and the one before it. Readers of older ones wait for the bytes.
    fn new(batch: Arc<[Entry]>) -> Self {
        let opened = |entry: &Entry| match entry {
            Entry::Open(open) => Some(open.msn),
            _ => None,
        };
        let incomplete_before = batch.iter().rev().filter_map(opened).nth(1).unwrap_or_default();
        Self { batch, incomplete_before }
    }
}

impl Feed {
    /// An empty feed under `header`.
    #[must_use]
    pub fn new(header: Header, limits: Limits) -> Self {
        let manifest = Manifest::new(header);
        let state = State {
            announced: manifest.clone(),
            published: manifest.clone(),
            pending: VecDeque::new(),
            is_ahead: false,
            has_diverged: false,
            listing: None,
            log: VecDeque::new(),
            log_start: 0,
            store: Store::new(limits.max_bytes),
            sound_allowance: 0,
            is_starved: false,
            skipped_before: Msn(0),
            refused: BTreeSet::new(),
        };
        Self {
            shared: Arc::new(Shared {
                state: RwLock::new(state),
                published: watch::Sender::new(Arc::new(manifest)),
                entries: watch::Sender::new(()),
                activity: watch::Sender::new(0),
                sendable: watch::Sender::new(()),
                is_starved: AtomicBool::new(false),
                has_listing: AtomicBool::new(false),
            }),
        }
    }

    // === producing

    /// Applies a batch of entries: they become visible to readers together, once the bytes of every
    /// part among them are here. What is already known changes nothing. A batch that opens several
    /// segments waits only for those of the last two, and one that continues a playlist is published
    /// part by part as they arrive. What a later home takes back stays published
    /// until it has said as much itself, so that the head of the stream never goes down; nor is there no
    /// playlist where there was one.
    ///
    /// # Errors
    /// When an entry contradicts the manifest, or too many batches wait. Entries before the faulty
    /// one stay applied; the caller gives the stream up.
    pub fn apply(&self, batch: Vec<Entry>) -> Result<(), Error> {
        let mut state = self.shared.state.write();
        if state.replace_if_diverged(&batch)? {
            self.publish(state, false, false);
            self.shared.entries.send_replace(());
            return Ok(());
        }
        let mut changes = Vec::with_capacity(batch.len());
        let mut result = Ok(());
        let mut voided = false;
        for entry in batch {
            let voids = state.announced.is_voided_by(&entry);
            match state.announced.apply(&entry) {
                Ok(true) => {
                    voided |= voids;
                    state.update_store(&entry);
                    changes.push(entry);
                }
                Ok(false) => {}
                Err(e) => {
                    result = Err(e.into());
                    break;
                }
            }
        }
        if !changes.is_empty() {
            let changes: Arc<[Entry]> = changes.into();
            state.remember(Arc::clone(&changes));
            if voided {
                state.republish();
            } else {
                state.pending.push_back(Pending::new(changes));
            }
            if state.pending.len() > MAX_PENDING_BATCHES {
                result = result.and(Err(Error::Pending));
            }
            self.publish(state, false, false);
            self.shared.entries.send_replace(());
        }
        result
    }

    /// Adds the frame at `index` of segment `msn`. A frame already here changes nothing. Returns
    /// false when the segment is not open yet: the caller waits for [`Self::activity`] and retries.
    ///
    /// # Errors
    /// [`Error::Gap`] when a frame before it is missing.
    pub fn push(&self, msn: Msn, index: u32, frame: Frame) -> Result<bool, Error> {
        self.push_into(self.shared.state.write(), msn, index, frame, false)
    }

    /// As [`Self::push`], for a segment opened under `epoch`. Frames of a home whose segment was taken
    /// back are dropped; those of a home not heard of yet wait.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn push_of(&self, epoch: Epoch, msn: Msn, index: u32, frame: Frame) -> Result<bool, Error> {
        let state = self.shared.state.write();
        match state.store.epoch_of(msn) {
            Some(known) if known > epoch => Ok(true),
            Some(known) if known < epoch => Ok(false),
            _ => self.push_into(state, msn, index, frame, false),
        }
    }

    fn push_into(
        &self,
        mut state: RwLockWriteGuard<'_, State>,
        msn: Msn,
        index: u32,
        frame: Frame,
        can_wait: bool,
    ) -> Result<bool, Error> {
        let Some(completes) = state.store.push(msn, index, frame)? else { return Ok(false) };
        self.publish(state, completes, can_wait);
        Ok(true)
    }

    /// Adds the next frame of the newest segment: what a home does, which pushes in order.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn push_next(&self, msn: Msn, frame: Frame) -> Result<bool, Error> {
        let mut state = self.shared.state.write();
        let (index, can_wait) = (state.store.len(msn), state.defer(frame.track));
        self.push_into(state, msn, index, frame, can_wait)
    }

    /// Stops waiting for the frames that closed segments lack now. Returns the number of such segments.
    #[must_use]
    pub fn abandon_missing(&self) -> usize {
        let mut state = self.shared.state.write();
        let abandoned = state.store.abandon_missing();
        self.publish(state, false, false);
        abandoned
    }

    /// Number of frames of segment `msn` in the feed: a resumed link continues there.
    #[must_use]
    pub fn frames_of(&self, msn: Msn) -> u32 {
        self.shared.state.read().store.len(msn)
    }

    // === reading: HLS

    /// The published manifest: every part in it can be fetched.
    #[must_use]
    pub fn manifest(&self) -> Arc<Manifest> {
        Arc::clone(&self.shared.published.borrow())
    }

    /// The manifest for playlists: the published one, unless that would change an entry that was listed.
    #[must_use]
    pub fn listed(&self) -> Arc<Manifest> {
        // In this order, a manifest that needs a listing is never seen without it.
        let published = self.manifest();
        if !self.shared.has_listing.load(Ordering::Acquire) {
            return published;
        }
        let state = self.shared.state.read();
        state.listing.as_ref().map_or_else(|| self.manifest(), |it| Arc::clone(it.manifest()))
    }

    /// Wakes when the published manifest changes.
    #[must_use]
    pub fn published(&self) -> watch::Receiver<Arc<Manifest>> {
        self.shared.published.subscribe()
    }

    /// The part with this name.
    #[must_use]
    pub fn part(&self, epoch: Epoch, number: PartNumber) -> Lookup<Arc<Part>> {
        let state = self.shared.state.read();
        if let Some(part) = state.store.part(epoch, number) {
            return Lookup::Ready(part);
        }
        let announced = state.announced.segments().iter().any(|s| {
            s.open.epoch == epoch && s.open.first_part <= number && number < s.next_part()
        });
        if announced { Lookup::Pending } else { Lookup::Unknown }
    }

    /// The parts of the complete segment with this name; its body is their bodies in order.
    #[must_use]
    pub fn segment(&self, epoch: Epoch, msn: Msn) -> Lookup<Vec<Arc<Part>>> {
        let state = self.shared.state.read();
        if let Some(parts) = state.store.segment(epoch, msn) {
            return Lookup::Ready(parts);
        }
        match state.announced.segment(msn) {
            Some(s) if s.name_epoch() == epoch && s.duration.is_some() => Lookup::Pending,
            _ => Lookup::Unknown,
        }
    }

    // === reading: FLV

    /// Wakes whenever a frame or an entry came; the value only counts.
    #[must_use]
    pub fn activity(&self) -> watch::Receiver<u64> {
        self.shared.activity.subscribe()
    }

    /// A cursor at `start`, or none while no frame is here to start at.
    #[must_use]
    pub fn cursor(&self, start: Start) -> Option<Cursor> {
        let state = self.shared.state.read();
        let backfilled = state.pending.front().map_or(Msn(u64::MAX), |it| it.incomplete_before);
        state.store.cursor(start, backfilled).filter(|_| !state.is_starved)
    }

    /// Reads what came since the cursor was last here, at most `max_frames`, and moves it on.
    #[must_use]
    pub fn read(&self, cursor: &mut Cursor, max_frames: usize) -> Read {
        let state = self.shared.state.read();
        if state.is_starved {
            Read::Waiting
        } else if cursor.msn >= state.skipped_before {
            state.store.read(cursor, max_frames, state.announced.status())
        } else if state.announced.status() == Status::Ended {
            Read::Ended
        } else {
            Read::Behind
        }
    }

    /// Moves a cursor that is [`Read::Stalled`] or [`Read::Behind`] to the next frame of a later
    /// segment at which decoding can start. Returns false while there is none.
    #[must_use]
    pub fn skip(&self, cursor: &mut Cursor) -> bool {
        let state = self.shared.state.read();
        state.store.skip(cursor, state.skipped_before)
    }

    // === reading: replication

    /// Wakes whenever a batch of entries came, and not for every frame.
    #[must_use]
    pub fn entries(&self) -> watch::Receiver<()> {
        self.shared.entries.subscribe()
    }

    /// As [`Self::activity`], but at a home sound waits for the next picture or entry. It comes before it is needed,
    /// and in the packet of a picture it costs no system call and no wake-up of its own.
    #[must_use]
    pub fn sendable(&self) -> watch::Receiver<()> {
        self.shared.sendable.subscribe()
    }

    /// Everything announced so far, as the entries of one batch, and the position after it.
    #[must_use]
    pub fn attach(&self) -> (Vec<Entry>, LogCursor) {
        let state = self.shared.state.read();
        (state.announced.dump(), LogCursor(state.log_start + state.log.len() as u64))
    }

    /// The batches since `cursor`, which moves on; none when the log no longer reaches back, and
    /// the subscriber must [`Self::attach`] again.
    #[must_use]
    pub fn batches_since(&self, cursor: &mut LogCursor) -> Option<Vec<Arc<[Entry]>>> {
        let state = self.shared.state.read();
        let skip = usize::try_from(cursor.0.checked_sub(state.log_start)?).ok()?;
        let batches: Vec<_> = state.log.iter().skip(skip).cloned().collect();
        cursor.0 += batches.len() as u64;
        Some(batches)
    }

    /// The manifest as the home has announced it, published or not.
    #[must_use]
    pub fn announced(&self) -> Manifest {
        self.shared.state.read().announced.clone()
    }

    /// The manifest that a new home can continue: the published one, or that of a later home while it is held back
    /// behind what an earlier one has published.
    #[must_use]
    pub fn continuable(&self) -> Manifest {
        let state = self.shared.state.read();
        let ready = Some(state.ready()).filter(|ready| *ready > 0);
        let later = ready.and_then(|ready| state.preview(ready)).filter(Manifest::is_playable);
        later.unwrap_or_else(|| state.published.clone())
    }

    /// The oldest segment that lacks bytes and was not skipped, or the newest one, and how many of its frames are here:
    /// where a new link should go on. None while no segment was opened.
    #[must_use]
    pub fn resume_point(&self) -> Option<(Msn, u32)> {
        let state = self.shared.state.read();
        state.store.resume_point(state.skipped_before)
    }

    /// Frames of segment `msn` from `index` on; none when its bytes are gone.
    #[must_use]
    pub fn segment_frames(&self, msn: Msn, index: u32) -> Option<SegmentFrames> {
        self.shared.state.read().store.frames(msn, index)
    }

    /// Counters for metrics.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.shared.state.read().store.counters()
    }

    /// Publishes what can be; `completes` says that a part published before has its bytes now.
    fn publish(&self, mut state: RwLockWriteGuard<'_, State>, completes: bool, can_wait: bool) {
        let was_ahead = state.is_ahead;
        let changed = state.advance() || completes;
        let manifest = changed.then(|| Arc::new(state.published.clone()));
        if let Some(published) = &manifest
            && (was_ahead || state.listing.is_some())
        {
            let listing = state.listing.take();
            let listed =
                listing.as_ref().map_or_else(|| self.manifest(), |it| Arc::clone(it.manifest()));
            let replaced = was_ahead.then(|| Listing::after(&listed, published)).flatten();
            state.listing = replaced.or(listing).and_then(|listing| listing.follow(published));
            self.shared.has_listing.store(state.listing.is_some(), Ordering::Release);
        }
        // Sent under the lock so that two producers' manifests cannot overtake each other.
        if let Some(manifest) = manifest {
            self.shared.published.send_replace(manifest);
        }
        drop(state);
        // Even without a receiver, a notification takes eight locks.
        let Shared { activity, sendable, .. } = &*self.shared;
        if !activity.is_closed() {
            activity.send_modify(|count| *count = count.wrapping_add(1));
        }
        if (changed || !can_wait) && !sendable.is_closed() {
            sendable.send_replace(());
        }
    }
}

impl State {
    /// Notes a frame; returns whether it can wait for the next. At 24 fps and more, two frames of sound at most lie
    /// between pictures. Without pictures they go in pairs.
    fn defer(&mut self, track: TrackId) -> bool {
        let (can_wait, allowance) = match (track, self.sound_allowance) {
            (TrackId::Video, _) => (false, 2),
            (TrackId::Audio, 0) => (false, 1),
            (TrackId::Audio, left) => (true, left - 1),
        };
        self.sound_allowance = allowance;
        can_wait
    }

    fn remember(&mut self, batch: Arc<[Entry]>) {
        if self.log.len() == LOG_BATCHES {
            self.log.pop_front();
            self.log_start += 1;
        }
        self.log.push_back(batch);
    }

    /// Applies an announced entry to the stored media.
    fn update_store(&mut self, entry: &Entry) {
        let total = |state: &Self, msn| state.announced.segment(msn).map_or(0, |s| s.frames());
        match entry {
            Entry::Open(open) => {
                self.store.void_from(open.msn);
                if let Some(config) = self.announced.last().map(|s| Arc::clone(&s.config)) {
                    self.store.open(*open, config);
                }
            }
            Entry::Close(close) => {
                self.store.close(close.msn, close.duration, total(self, close.msn));
            }
            Entry::Seal(seal) => self.store.seal(*seal, total(self, seal.msn)),
            _ => {}
        }
    }

    /// Something published, or about to be, was taken back: everything announced is to be published again.
    fn republish(&mut self) {
        self.is_ahead = true;
        self.pending.clear();
        self.pending.push_back(Pending::new(self.announced.dump().into()));
    }

    fn is_ready(&self, pending: &Pending) -> bool {
        let newest = self.store.newest_whole();
        let lost = |msn: Msn| newest.is_some_and(|n| n.0 >= msn.0 + MAX_SEGMENTS_LATE);
        pending.batch.iter().all(|entry| match entry {
            // A part of a segment that has already left the store can never come; the window
            // entry behind it takes it off the list.
            Entry::Part(p) => {
                p.msn < pending.incomplete_before
                    || self.store.has(p.msn, p.frames_end) != Some(false)
                    || lost(p.msn)
                    || self.is_skipped(p.msn)
            }
            _ => true,
        })
    }

    /// Number of leading batches whose bytes are all here.
    fn ready(&self) -> usize {
        self.pending.iter().take_while(|p| self.is_ready(p)).count()
    }

    /// The manifest to which the pending batches apply.
    fn base(&self) -> Manifest {
        if self.has_diverged {
            Manifest::new(self.published.header().clone())
        } else {
            self.published.clone()
        }
    }

    /// The manifest once the first `count` batches are published.
    fn preview(&self, count: usize) -> Option<Manifest> {
        let mut then = self.base();
        let mut entries = self.pending.iter().take(count).flat_map(|p| p.batch.iter());
        entries.all(|entry| then.apply(entry).is_ok()).then_some(then)
    }

    /// Whether publishing the first `count` batches brings back as much as was published before.
    fn catches_up(&self, count: usize) -> bool {
        let is_enough =
            |then: Manifest| reaches(&then, &self.published) || then.status() == Status::Ended;
        !self.is_ahead || self.preview(count).is_none_or(is_enough)
    }

    /// Whether a playlist that there was is still there, or another, once the first `count` batches are
    /// published: a home that knows nothing of the past says so before it has anything to list.
    fn keeps_playlist(&self, count: usize) -> bool {
        let begins_anew = |entry: &Entry| match entry {
            Entry::Header(header) => header.constants.is_none(),
            Entry::Window(window) => window.first > self.published.head().msn,
            _ => false,
        };
        let mut entries = self.pending.iter().take(count).flat_map(|p| p.batch.iter());
        let is_enough = |then: Manifest| then.is_playable() || then.status() == Status::Ended;
        !self.published.is_playable()
            || !entries.any(begins_anew)
            || self.preview(count).is_none_or(is_enough)
    }

    /// Publishes every leading batch whose bytes are all here. Returns whether there was one.
    fn advance(&mut self) -> bool {
        self.split_off_arrived();
        let ready = self.ready();
        if ready == 0 || !self.catches_up(ready) || !self.keeps_playlist(ready) {
            return false;
        }
        if self.has_diverged {
            (self.published, self.has_diverged) = (self.base(), false);
        }
        self.is_ahead = false;
        for pending in self.pending.drain(..ready) {
            for entry in pending.batch.iter() {
                // `announced` accepted it in the same order, so `published` does too.
                let applied = self.published.apply(entry);
                debug_assert!(applied.is_ok(), "{applied:?}");
                if let (Entry::Part(part), Ok(true)) = (entry, applied) {
                    self.store.publish_part(part);
                }
            }
        }
        let target_s = self.published.header().constants.map_or(10, |c| c.target_duration_s);
        self.store.retain(self.published.window().first, u64::from(target_s) * 3 * 90_000);
        true
    }
}

/// Whether neither the newest part nor the newest complete segment of `new` is before that of `old`.
fn reaches(new: &Manifest, old: &Manifest) -> bool {
    let part = |manifest: &Manifest| (manifest.head().msn, manifest.head().parts);
    let segment = |manifest: &Manifest| {
        manifest.segments().iter().rfind(|it| it.duration.is_some()).map(|it| it.open.msn)
    };
    part(new) >= part(old) && segment(new) >= segment(old)
}

#[cfg(test)]
mod tests;
