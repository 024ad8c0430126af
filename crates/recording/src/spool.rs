//! The spool: segments on the local disk, one file each, until the store has them.
//!
//! In: segments. Out: batches that are due, each the content of one pack. Batches are cut by program time, so two
//! recorders cut alike. A file has a checksum: one that a crash tore is dropped when it is read.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use wire::RoomId;

use crate::names::{RecordingId, numbers};
use crate::pack::{self, Segment};
use crate::store::{Disk, blocking};
use crate::{Error, Metrics, Result};

/// Program time in one pack.
const PACK_MS: u64 = 10_000;
/// Bytes in one pack from which further segments go into another.
const MAX_PACK_BYTES: u64 = 32 << 20;
/// Time for which a batch waits for its last segment.
const MAX_WAIT: Duration = Duration::from_secs(12);
/// Time for which a batch with its last segment waits for earlier ones, which come late after a join.
const SETTLE: Duration = Duration::from_millis(300);

/// The content of a file.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Spooled {
    /// The segment.
    pub segment: Segment,
    /// Its init segment.
    pub init: Bytes,
    /// Its bytes.
    pub bytes: Bytes,
}

/// Names the segments of one pack.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchId {
    /// Program time in units of [`PACK_MS`].
    pub(crate) period: u64,
    pub(crate) recording: RecordingId,
}

/// Number and epoch of a segment.
type SegmentName = (u64, u64);

/// Segments to upload together.
#[derive(Debug, Clone)]
pub(crate) struct Batch {
    pub(crate) id: BatchId,
    /// No segment is expected after these.
    pub(crate) is_last: bool,
    sizes: BTreeMap<SegmentName, u64>,
    due: Instant,
}

/// The spool of a node.
#[derive(Debug)]
pub struct Spool {
    disk: Disk,
    max_bytes: u64,
    batches: Mutex<BTreeMap<BatchId, Batch>>,
    pub(crate) metrics: Metrics,
}

impl Spool {
    /// Opens the folder. Files of an earlier process are due at once.
    ///
    /// # Errors
    /// If the folder cannot be made or read.
    pub fn open(disk: Disk, max_bytes: u64, metrics: Metrics) -> Result<Self> {
        fs::create_dir_all(&disk.folder)?;
        let spool = Self { disk, max_bytes, batches: Mutex::default(), metrics };
        let mut found = Vec::new();
        for entry in fs::read_dir(&spool.disk.folder)? {
            let entry = entry?;
            if let Some((id, name)) = entry.file_name().to_str().and_then(parse_file_name) {
                found.push((id, name, entry.metadata()?.len()));
            }
        }
        // Packs that are uploaded in order are the cheapest to index.
        found.sort();
        for (id, name, size) in found {
            spool.insert(id, name, size, Duration::ZERO);
        }
        Ok(spool)
    }

    /// Writes a segment to the disk.
    ///
    /// # Errors
    /// [`Error::Limit`] if the spool or its disk is full.
    pub async fn append(&self, recording: &RecordingId, spooled: &Spooled) -> Result<()> {
        let segment = spooled.segment;
        let id = BatchId { period: segment.start_ms / PACK_MS, recording: recording.clone() };
        let (name, content) = ((segment.msn, segment.epoch), pack::frame(spooled));
        let size = content.len() as u64;
        if self.available().await? < size {
            return Err(Error::Limit("the spool or its disk is full"));
        }
        let (path, folder) = (self.path(&id, name), self.disk.folder.clone());
        blocking(move || {
            // Not truncated: after a restart the file may be there, with the same content.
            let mut file = File::options().write(true).create(true).truncate(false).open(&path)?;
            fail::fail_point!("recording::write");
            file.write_all(&content).inspect_err(|_| drop(fs::remove_file(&path)))?;
            fail::fail_point!("recording::write");
            file.sync_data()?;
            File::open(folder)?.sync_all()
        })
        .await?;
        // Durations are rounded down: the next segment may start a millisecond later.
        let is_complete = (segment.end_ms() + 1) / PACK_MS > id.period;
        self.insert(id, name, size, if is_complete { SETTLE } else { MAX_WAIT });
        Ok(())
    }

    /// Makes all segments of a recording due now.
    pub fn flush(&self, recording: &RecordingId) {
        let mut batches = self.batches.lock();
        let now = Instant::now();
        let newest_first =
            batches.values_mut().rev().filter(|batch| batch.id.recording == *recording);
        for (age, batch) in newest_first.enumerate() {
            (batch.due, batch.is_last) = (batch.due.min(now), age == 0);
        }
    }

    /// Bytes that it can still take.
    pub(crate) async fn available(&self) -> Result<u64> {
        let used = self.metrics.spool_bytes.get().cast_unsigned();
        let free = self.disk.available().await?.min(self.max_bytes.saturating_sub(used));
        self.metrics.spool_free_bytes.set(free.cast_signed());
        Ok(free)
    }

    /// For each recording the batch that has been due for longest, in that order. `delay` is added to a batch's time.
    pub(crate) fn due(&self, delay: impl Fn(&RecordingId) -> Duration) -> Vec<Batch> {
        let (batches, now) = (self.batches.lock(), Instant::now());
        let mut first = BTreeMap::<&RecordingId, &Batch>::new();
        for batch in batches.values().filter(|batch| batch.due <= now) {
            let known = first.entry(&batch.id.recording).or_insert(batch);
            if batch.due < known.due {
                *known = batch;
            }
        }
        let mut due = Vec::from_iter(first.into_values().cloned());
        drop(batches);
        due.retain(|batch| batch.due + delay(&batch.id.recording) <= now);
        due.sort_by_key(|batch| batch.due);
        due.into_iter().map(Batch::limited).collect()
    }

    /// Whether segments of a recording wait.
    pub(crate) fn has(&self, recording: &RecordingId) -> bool {
        self.batches.lock().keys().any(|id| id.recording == *recording)
    }

    /// Puts a batch that failed behind all that are due, so that it cannot block them.
    pub(crate) fn requeue(&self, id: &BatchId) {
        if let Some(batch) = self.batches.lock().get_mut(id) {
            batch.due = Instant::now();
        }
    }

    /// The intact segments of a batch.
    pub(crate) async fn read(&self, batch: &Batch) -> Result<Vec<Spooled>> {
        let mut segments = Vec::new();
        for name in batch.sizes.keys() {
            let path = self.path(&batch.id, *name);
            match pack::unframe(&or_missing(tokio::fs::read(&path).await)?) {
                Ok((spooled, _)) => segments.push(spooled),
                Err(_) => tracing::warn!(path = %path.display(), "incomplete spool file skipped"),
            }
        }
        Ok(segments)
    }

    /// Deletes the files of a batch.
    pub(crate) async fn remove(&self, batch: &Batch) -> Result<()> {
        for (name, size) in &batch.sizes {
            {
                let mut batches = self.batches.lock();
                // With another size, a torn file was written anew during the upload.
                let current =
                    batches.get_mut(&batch.id).filter(|now| now.sizes.get(name) == Some(size));
                let Some(current) = current else { continue };
                current.sizes.remove(name);
                if current.sizes.is_empty() {
                    batches.remove(&batch.id);
                }
            }
            self.metrics.spool_bytes.sub(size.cast_signed());
            fail::fail_point!("recording::write");
            or_missing(tokio::fs::remove_file(self.path(&batch.id, *name)).await)?;
        }
        Ok(())
    }

    fn insert(&self, id: BatchId, name: SegmentName, size: u64, wait: Duration) {
        let due = Instant::now() + wait;
        let mut batches = self.batches.lock();
        let batch = batches.entry(id.clone()).or_insert(Batch {
            id,
            is_last: false,
            sizes: BTreeMap::new(),
            due,
        });
        batch.due = batch.due.min(due);
        let replaced = batch.sizes.insert(name, size).unwrap_or(0);
        self.metrics.spool_bytes.add(size.cast_signed() - replaced.cast_signed());
    }

    fn path(&self, id: &BatchId, (msn, epoch): SegmentName) -> PathBuf {
        let BatchId { period, recording: RecordingId { room, broadcast } } = id;
        let (app, name) = (room.app(), room.name());
        self.disk.folder.join(format!("{app}+{name}+{broadcast}-{period}-{msn}-{epoch}"))
    }
}

impl Batch {
    /// As many of its segments as fit a pack.
    fn limited(mut self) -> Self {
        let (mut count, mut bytes) = (0, 0);
        self.sizes.retain(|_, size| {
            let fits = count < pack::MAX_SEGMENTS && bytes < MAX_PACK_BYTES;
            (count, bytes) = (count + 1, bytes + *size);
            fits
        });
        self
    }
}

fn parse_file_name(text: &str) -> Option<(BatchId, SegmentName)> {
    let (app, rest) = text.split_once('+')?;
    let (name, rest) = rest.split_once('+')?;
    let [broadcast, period, msn, epoch] = numbers(rest)?;
    let recording = RecordingId { room: RoomId::new(app, name).ok()?, broadcast };
    Some((BatchId { period, recording }, (msn, epoch)))
}

fn or_missing<T: Default>(result: std::io::Result<T>) -> std::io::Result<T> {
    result.or_else(
        |error| if error.kind() == ErrorKind::NotFound { Ok(T::default()) } else { Err(error) },
    )
}
