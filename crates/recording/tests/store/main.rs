//! Spool, store and readers on real folders. This file has what the tests share.

mod crashes;
mod formats;
mod reading;
mod recovery;
mod retention;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use recording::index::Index;
use recording::library::Library;
use recording::names::RecordingId;
use recording::pack::Segment;
use recording::spool::{Spool, Spooled};
use recording::store::{Disk, Store};
use recording::{Error, Metrics, upload};
use wire::events::{Cursor, EventFilter, Record};

const START_MS: u64 = 1_600_000_000_000;

/// A segment of a second.
fn segment(msn: u64, epoch: u64) -> Segment {
    Segment {
        msn,
        epoch,
        start_ms: START_MS + msn * 1000,
        duration: 90_000,
        independent: true,
        ..Segment::default()
    }
}

fn content(msn: u64, epoch: u64) -> Bytes {
    format!("segment {msn} of epoch {epoch}").into()
}

/// A recorder's spool and its store, with one recording.
struct Fixture {
    id: RecordingId,
    spool: Spool,
    store: Store,
    /// Of the recording in the store.
    folder: PathBuf,
}

impl Fixture {
    fn open(dir: &Path) -> Result<Self> {
        let disk = |name| Disk { folder: dir.join(name), min_free: 0 };
        Ok(Self {
            id: RecordingId::new(&"live/a".parse()?, 5),
            spool: Spool::open(
                disk("spool"),
                4096,
                Metrics::register(&prometheus::Registry::new())?,
            )?,
            store: Store::folder(disk("store"))?,
            folder: dir.join("store/tidewater-v1/live/a/5"),
        })
    }

    async fn append(&self, numbers: std::ops::Range<u64>, epoch: u64) -> recording::Result<()> {
        for msn in numbers {
            let spooled = Spooled {
                segment: segment(msn, epoch),
                init: "init".into(),
                bytes: content(msn, epoch),
            };
            self.spool.append(&self.id, &spooled).await?;
        }
        Ok(())
    }

    async fn upload(&self) -> recording::Result<()> {
        self.spool.flush(&self.id);
        upload::upload_due(&self.spool, &self.store).await
    }

    async fn record(&self, numbers: std::ops::Range<u64>, epoch: u64) -> recording::Result<()> {
        self.append(numbers, epoch).await?;
        self.upload().await
    }

    fn library(&self, events: Vec<Record>) -> Arc<Library> {
        Library::new(self.store.clone(), Default::default(), Arc::new(Events(events)))
    }

    /// Numbers and epochs of the stored segments, each checked against its bytes.
    async fn stored(&self) -> recording::Result<Vec<(u64, u64)>> {
        let segments = match Index::load(&self.store, &self.id, None).await {
            Err(Error::NotFound) => Vec::new(),
            index => index?.segments,
        };
        let library = self.library(Vec::new());
        for Segment { msn, epoch, .. } in &segments {
            assert_eq!(library.segment(&self.id.room, *msn, *epoch).await?, content(*msn, *epoch));
        }
        Ok(segments.iter().map(|segment| (segment.msn, segment.epoch)).collect())
    }

    fn files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let mut names: Vec<_> =
            entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }
}

struct Events(Vec<Record>);

impl recording::chat::Events for Events {
    fn page<'a>(
        &'a self,
        _: &'a EventFilter,
        _: Option<Cursor>,
    ) -> BoxFuture<'a, recording::Result<Vec<Record>>> {
        Box::pin(async { Ok(self.0.clone()) })
    }
}
