//! A disk that can crash, fill up and be slow, but lies about nothing it was told to keep.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::injected_bugs::{Bug, is_injected};
use crate::storage::{Batch, Disk, Image, StorageError};

/// Name of a crash in the error of the write it interrupts.
pub(super) const CRASH: &str = "a crash";

/// A disk of a simulated node. Clones are the same disk.
#[derive(Clone, Default)]
pub(super) struct SimDisk(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// Content that survives a crash for sure.
    durable: Image,
    /// Content that the running process reads.
    live: Image,
    /// Writes since the last one that had to be durable.
    volatile: Vec<Batch>,
    is_full: bool,
    crash_at: Option<CrashAt>,
    dies_soon: bool,
    writes: u64,
    log_bytes: u64,
}

/// Moment in the next durable write at which the process dies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CrashAt {
    /// Before the write is on disk, or in the midst of it: it may be there or not.
    Before,
    /// When it is durable, but before it is reported.
    After,
    /// A moment later, when it has been reported.
    Soon,
}

impl SimDisk {
    pub(super) fn new(name: u64) -> Self {
        let image = Image { disk: name, ..Image::default() };
        let inner = Inner { durable: image.clone(), live: image, ..Inner::default() };
        Self(Arc::new(Mutex::new(inner)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inner().live.identity.is_none()
    }

    pub(super) fn name(&self) -> u64 {
        self.inner().live.disk
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.inner().is_full = is_full;
    }

    /// Makes the process die within its next durable write, or no more.
    pub(super) fn crash_at(&self, at: Option<CrashAt>) {
        self.inner().crash_at = at;
    }

    /// Whether the process is to die a moment after what it has just written. Asked once.
    pub(super) fn dies_soon(&self) -> bool {
        std::mem::take(&mut self.inner().dies_soon)
    }

    /// Durable writes so far.
    pub(super) fn writes(&self) -> u64 {
        self.inner().writes
    }

    /// Bytes of log entries written so far.
    pub(super) fn log_bytes(&self) -> u64 {
        self.inner().log_bytes
    }

    /// The process is gone: of what was not durable, some first part survives.
    pub(super) fn crash(&self, rng: &mut StdRng) {
        let mut inner = self.inner();
        let inner = &mut *inner;
        inner.crash_at = None;
        let survives = rng.random_range(0..=inner.volatile.len());
        for batch in inner.volatile.drain(..).take(survives) {
            inner.durable.apply(batch);
        }
        inner.volatile.clear();
        inner.live = inner.durable.clone();
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Disk for SimDisk {
    fn load(&mut self) -> Result<Image, StorageError> {
        Ok(self.inner().live.clone())
    }

    fn write(&mut self, batch: &Batch) -> Result<(), StorageError> {
        let mut inner = self.inner();
        let inner = &mut *inner;
        if inner.is_full {
            return Err(StorageError::Stopped("a full disk"));
        }
        let bytes = batch.entries.iter().map(|entry| entry.data.len() + entry.context.len());
        inner.log_bytes += bytes.sum::<usize>() as u64;
        inner.live.apply(batch.clone());
        inner.volatile.push(batch.clone());
        let crash_at = if batch.sync { inner.crash_at.take() } else { None };
        if crash_at == Some(CrashAt::Before) {
            return Err(StorageError::Stopped(CRASH));
        }
        if batch.sync && !is_injected(Bug::SkipFsync) {
            inner.writes += 1;
            for batch in inner.volatile.drain(..) {
                inner.durable.apply(batch);
            }
        }
        match crash_at {
            Some(CrashAt::Before | CrashAt::After) => Err(StorageError::Stopped(CRASH)),
            Some(CrashAt::Soon) => {
                inner.dies_soon = true;
                Ok(())
            }
            None => Ok(()),
        }
    }
}
