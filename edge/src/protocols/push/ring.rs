//! Chunks of a room that viewers may still need: the GOP cache, and a little more for viewers that lag. Pure.
//!
//! In: chunks in order. Out: chunks by sequence number, where to join, where to skip to. Cloning is cheap: chunks
//! are shared.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::chunk::{Chunk, Preamble};
use super::cursor::{MAX_LAG, MAX_LAG_BYTES};
use crate::metrics::Close;

/// Time for which chunks before the newest key chunk stay: a viewer that lags more is moved on anyway.
const KEEP: Duration = MAX_LAG.saturating_add(Duration::from_secs(1));

/// Most bytes of chunks kept, 10 s of a 25 Mbit/s stream. A longer GOP cannot be joined in the middle: new viewers
/// wait for the next key frame.
pub(crate) const MAX_RING_BYTES: u64 = 32 << 20;

/// A window of chunks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ring {
    chunks: VecDeque<Arc<Chunk>>,
    next: u64,
    end_offset: u64,
    key: Option<u64>,
    preamble: Option<Arc<Preamble>>,
    ended: Option<Close>,
}

impl Ring {
    /// Adds the next chunk and drops those that no viewer needs.
    pub(crate) fn push(&mut self, chunk: Chunk, now: Instant) {
        debug_assert_eq!(chunk.sequence, self.next);
        self.next = chunk.sequence + 1;
        self.end_offset = chunk.offset + chunk.len() as u64;
        self.preamble = Some(Arc::clone(&chunk.preamble));
        if chunk.key {
            self.key = Some(chunk.sequence);
        }
        self.chunks.push_back(Arc::new(chunk));
        let key = self.key.unwrap_or(self.next);
        while let Some(oldest) = self.chunks.front() {
            let bytes = self.end_offset - oldest.offset;
            let expired = oldest.sequence < key
                && (now.saturating_duration_since(oldest.made) > KEEP || bytes > 2 * MAX_LAG_BYTES);
            if !expired && bytes <= MAX_RING_BYTES {
                break;
            }
            if self.key == Some(oldest.sequence) {
                self.key = None;
            }
            self.chunks.pop_front();
        }
    }

    /// Nothing follows.
    pub(crate) fn end(&mut self, why: Close) {
        self.ended.get_or_insert(why);
    }

    /// The reason why no more chunks follow, if so.
    pub(crate) fn ended(&self) -> Option<Close> {
        self.ended
    }

    /// Headers of the newest chunk; none before the first.
    pub(crate) fn preamble(&self) -> Option<&Arc<Preamble>> {
        self.preamble.as_ref()
    }

    /// The chunk with this number.
    pub(crate) fn get(&self, sequence: u64) -> Option<&Arc<Chunk>> {
        let first = self.chunks.front()?.sequence;
        self.chunks.get(usize::try_from(sequence.checked_sub(first)?).ok()?)
    }

    /// The newest chunk, if a viewer that has the one before needs nothing else for it.
    pub(crate) fn follower(&self) -> Option<&Arc<Chunk>> {
        let mut newest = self.chunks.iter().rev();
        let (last, before) = (newest.next()?, newest.next()?);
        (last.preamble.generation == before.preamble.generation).then_some(last)
    }

    /// The number the next chunk will have.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// The newest chunk at which decoding can start.
    pub(crate) fn newest_key(&self) -> Option<u64> {
        self.key
    }

    /// Its chunks, oldest first.
    pub(crate) fn chunks(&self) -> impl DoubleEndedIterator<Item = &Chunk> {
        self.chunks.iter().map(|chunk| &**chunk)
    }

    /// Bytes from the start of `chunk` to the end of the newest.
    pub(crate) fn bytes_from(&self, chunk: &Chunk) -> u64 {
        self.end_offset - chunk.offset
    }
}
