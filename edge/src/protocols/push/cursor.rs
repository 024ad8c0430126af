//! Position of a viewer in a ring, and what it is sent next. Pure: time is an argument.
//!
//! In: the ring, the time, and that everything sent before was taken. Out: a [`Step`]. The rules:
//! * It begins at the newest key chunk, or with `gop=0` at the next.
//! * A viewer that lags [`MAX_LAG`] or [`MAX_LAG_BYTES`] continues at the newest key chunk, or waits for the next
//!   one: a player shows a jump, never a torn picture.
//! * The [`MAX_SKIPS`]th such skip within [`SKIP_WINDOW`] ends the response: the line is too slow for the stream.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::chunk::Chunk;
use super::ring::Ring;
use crate::metrics::Close;

/// The most a viewer may be behind the newest chunk.
pub(crate) const MAX_LAG: Duration = Duration::from_secs(3);
/// The same in bytes.
pub(crate) const MAX_LAG_BYTES: u64 = 4 << 20;
/// Time for a viewer to take the GOP it begins with, which may be older and larger than that.
const CATCH_UP: Duration = Duration::from_secs(10);
/// Skips within [`SKIP_WINDOW`] that are too many.
const MAX_SKIPS: usize = 3;
/// See [`MAX_SKIPS`].
const SKIP_WINDOW: Duration = Duration::from_secs(30);
/// Distance from the next chunk up to which a viewer continues without a key chunk: less than a frame is missing.
const MAX_GAP_MS: u64 = 10;
/// How far a viewer that comes from another edge may be ahead of this one.
const MAX_LEAD_MS: u64 = 3_000;
/// The generation of a viewer whose configuration is from another ring.
const OTHER_RING: u64 = u64::MAX;

/// A place in a ring.
#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    next: u64,
    /// Waits for a key chunk at or after `next`.
    needs_key: bool,
    /// The configuration the viewer was told last; none before its first chunk.
    generation: Option<u64>,
    /// Lag is forgiven until then, or until the viewer has caught up once.
    forgiven_until: Option<Instant>,
    /// Times of the newest skips.
    skips: [Option<Instant>; MAX_SKIPS - 1],
}

/// The next output to a viewer.
#[derive(Debug)]
pub(crate) enum Step<'a> {
    /// This chunk.
    Send {
        /// The chunk.
        chunk: &'a Arc<Chunk>,
        /// Bytes in front of it.
        before: Before,
        /// Whether the viewer was moved on to it.
        skipped: bool,
    },
    /// Nothing now.
    Wait {
        /// Whether the viewer lost its place and waits for a key chunk since now.
        skipped: bool,
    },
    /// Nothing any more.
    Close(Close),
}

/// Kinds of bytes in front of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Before {
    /// Nothing.
    Nothing,
    /// The head of a response.
    Head,
    /// The sequence headers of another configuration.
    Headers,
}

impl Cursor {
    /// Position of a viewer that joins now; `gop` to begin with what is cached.
    pub(crate) fn join(ring: &Ring, gop: bool, now: Instant) -> Self {
        let cached = ring.newest_key().filter(|_| gop);
        Self {
            next: cached.unwrap_or(ring.next()),
            needs_key: cached.is_none(),
            generation: None,
            forgiven_until: Some(now + CATCH_UP),
            skips: [None; MAX_SKIPS - 1],
        }
    }

    /// Position of a viewer that has this rendition up to the media time `from_ms`, and needs no key chunk to continue.
    /// Where the ring does not have that time, the viewer joins anew.
    pub(crate) fn continue_from(ring: &Ring, from_ms: u64, now: Instant) -> Self {
        let is_near = |time_ms: u64, limit_ms| time_ms.abs_diff(from_ms) <= limit_ms;
        let next = match ring.chunks().find(|chunk| chunk.middle_ms() >= from_ms) {
            Some(chunk) => is_near(chunk.span.start, MAX_GAP_MS).then_some(chunk.sequence),
            None => ring
                .chunks()
                .next_back()
                .filter(|last| is_near(last.span.end, MAX_LEAD_MS))
                .map(|_| ring.next()),
        };
        let mut cursor = Self::join(ring, true, now);
        if let Some(next) = next {
            (cursor.next, cursor.needs_key) = (next, false);
        }
        cursor
    }

    /// Continues at this key chunk of another ring.
    pub(super) fn move_to(&mut self, key: u64, now: Instant) {
        (self.next, self.needs_key) = (key, false);
        self.generation = self.generation.map(|_| OTHER_RING);
        self.forgiven_until = Some(now + CATCH_UP);
    }

    /// The chunks that it has been sent last and would be sent next, as far as the ring has them.
    pub(super) fn neighbors<'a>(&self, ring: &'a Ring) -> [Option<&'a Chunk>; 2] {
        let last = self.awaits().and_then(|next| next.checked_sub(1));
        [last, Some(self.next)].map(|sequence| ring.get(sequence?).map(|chunk| &**chunk))
    }

    /// Number of the next chunk, for a viewer that has been sent the one before.
    pub(crate) fn awaits(&self) -> Option<u64> {
        (self.generation.is_some_and(|told| told != OTHER_RING) && !self.needs_key)
            .then_some(self.next)
    }

    /// The viewer has been sent what it awaited, and now awaits this.
    pub(crate) fn resume(&mut self, awaited: u64) {
        self.next = awaited;
    }

    /// The viewer has paused: it goes on where it was, or at a later key chunk if there is one.
    pub(crate) fn go_on(&mut self, ring: &Ring, now: Instant) {
        self.next = ring.newest_key().map_or(self.next, |key| key.max(self.next));
        self.forgiven_until = Some(now + CATCH_UP);
    }

    /// The next step of a viewer that has taken everything before.
    pub(crate) fn step<'a>(&mut self, ring: &'a Ring, now: Instant) -> Step<'a> {
        let mut skipped = false;
        loop {
            if self.needs_key {
                match ring.newest_key().filter(|key| *key >= self.next) {
                    Some(key) => {
                        self.next = key;
                        self.needs_key = false;
                    }
                    None => return Self::wait(ring, skipped),
                }
            }
            if self.next >= ring.next() {
                self.forgiven_until = None;
                return Self::wait(ring, skipped);
            }
            match ring.get(self.next) {
                Some(chunk) if skipped || !self.lags(ring, chunk, now) => {
                    let before = match self.generation {
                        None => Before::Head,
                        Some(told) if told != chunk.preamble.generation => Before::Headers,
                        Some(_) => Before::Nothing,
                    };
                    self.generation = Some(chunk.preamble.generation);
                    self.next += 1;
                    return Step::Send { chunk, before, skipped };
                }
                _ => {}
            }
            // It lags, or its chunk has left the ring.
            if !self.may_skip(now) {
                return Step::Close(Close::Lagging);
            }
            skipped = true;
            self.needs_key = true;
            self.next += 1;
            self.forgiven_until = Some(now + MAX_LAG);
        }
    }

    fn wait(ring: &Ring, skipped: bool) -> Step<'static> {
        ring.ended().map_or(Step::Wait { skipped }, Step::Close)
    }

    fn lags(&self, ring: &Ring, chunk: &Chunk, now: Instant) -> bool {
        let forgiven = self.forgiven_until.is_some_and(|until| now < until);
        !forgiven
            && (now.saturating_duration_since(chunk.made) > MAX_LAG
                || ring.bytes_from(chunk) > MAX_LAG_BYTES)
    }

    /// Notes a skip; false when it is one too many.
    fn may_skip(&mut self, now: Instant) -> bool {
        let recent = |skip: &&mut Option<Instant>| {
            skip.is_none_or(|at| now.saturating_duration_since(at) >= SKIP_WINDOW)
        };
        match self.skips.iter_mut().find(recent) {
            Some(slot) => {
                *slot = Some(now);
                true
            }
            None => false,
        }
    }
}
