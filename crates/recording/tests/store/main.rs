//! Spool, store and readers on real folders. This file has what the tests share.

mod archive;
mod crashes;
mod formats;
mod reading;
mod recovery;
mod retention;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use recording::chat::{self, Message};
use recording::indexing::Scope;
use recording::labels::Act;
use recording::library::Library;
use recording::maintenance::{self, Room, Visit};
use recording::names::RecordingId;
use recording::pack::Segment;
use recording::spool::{Spool, Spooled};
use recording::store::{Disk, Store, optional};
use recording::upload::Uploader;
use recording::{Error, Metrics, deletion};
use serde_json::Value;
use wire::events::{Cursor, EventFilter, Record, Request, Response};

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
    uploader: Uploader,
    store: Store,
    cluster: Arc<Cluster>,
    /// Of the recording in the store.
    folder: PathBuf,
}

impl Fixture {
    fn open(dir: &Path) -> Result<Self> {
        Self::with(dir, true)
    }

    /// As in a cluster whose upgrade is finished, or not.
    fn with(dir: &Path, is_upgraded: bool) -> Result<Self> {
        let (disk, registry) =
            (|name| Disk { folder: dir.join(name), min_free: 0 }, prometheus::Registry::new());
        let spool = Spool::open(disk("spool"), 4096, Metrics::register(&registry)?)?;
        let ledger = events::Store::sqlite(
            &dir.join("events.db"),
            Duration::ZERO,
            events::Metrics::register(&registry)?,
        )?;
        let cluster = Arc::new(Cluster {
            ledger,
            is_upgraded,
            events: Mutex::default(),
            webhooks: Mutex::default(),
        });
        let store = Store::folder(disk("store"))?;
        Ok(Self {
            id: RecordingId::new(&"live/a".parse()?, 5),
            uploader: Uploader::new(
                spool,
                Library::new(store.clone(), Default::default(), cluster.clone()),
            ),
            folder: dir.join("store/tidewater-v1/live/a/5"),
            store,
            cluster,
        })
    }

    async fn append(&self, numbers: std::ops::Range<u64>, epoch: u64) -> recording::Result<()> {
        for msn in numbers {
            let spooled = Spooled {
                segment: segment(msn, epoch),
                init: "init".into(),
                bytes: content(msn, epoch),
            };
            self.uploader.spool.append(&self.id, &spooled).await?;
        }
        Ok(())
    }

    async fn upload(&self) -> recording::Result<()> {
        self.uploader.spool.flush(&self.id);
        self.uploader.upload_due().await
    }

    async fn record(&self, numbers: std::ops::Range<u64>, epoch: u64) -> recording::Result<()> {
        self.append(numbers, epoch).await?;
        self.upload().await
    }

    /// With empty caches.
    fn library(&self) -> Arc<Library> {
        Library::new(self.store.clone(), Default::default(), self.cluster.clone())
    }

    /// A visit by the sweeper, after the end of the broadcast.
    async fn visit(&self, scope: Option<Scope>, now_ms: u64) -> recording::Result<()> {
        let library = self.library();
        let room = Room::read(&library, &self.id.room).await?;
        maintenance::visit(&library, &self.id, &room, Visit { scope, now_ms, ..Visit::default() })
            .await
    }

    async fn erase(&self, at_ms: u64) -> recording::Result<()> {
        deletion::erase(&self.library(), &self.id, Act { at_ms, ..Act::default() }).await?;
        deletion::finish(&self.store, &self.id, at_ms).await.map(drop)
    }

    async fn expire(&self, retention: Duration, now_ms: u64) -> recording::Result<u64> {
        deletion::expire(&self.library(), &self.id, retention, now_ms).await
    }

    async fn set_hold(&self, is_held: bool) -> recording::Result<()> {
        match is_held {
            true => {
                recording::changes::hold(&self.library(), &self.id, Act::default()).await.map(drop)
            }
            false => recording::changes::release(&self.library(), &self.id, Act::default())
                .await
                .map(drop),
        }
    }

    /// All pages of its chat.
    async fn chat(&self) -> recording::Result<Vec<Message>> {
        let (library, mut all, mut next) = (self.library(), Vec::new(), Some(0));
        while let Some(from_ms) = next {
            let page = chat::page(&library, &library.recording(&self.id).await?, from_ms).await?;
            all.extend(page.messages);
            next = page.next;
        }
        Ok(all)
    }

    /// Numbers and epochs of the stored segments, each checked against its bytes.
    async fn stored(&self) -> recording::Result<Vec<(u64, u64)>> {
        let library = self.library();
        let Some(recording) = optional(library.recording(&self.id).await)? else {
            return Ok(Vec::new());
        };
        let segments = library.replay(&recording, None).await?;
        for Segment { msn, epoch, .. } in &segments {
            assert_eq!(
                library.segment(&self.id.room, *msn, *epoch).await?.1,
                content(*msn, *epoch)
            );
        }
        Ok(segments.iter().map(|segment| (segment.msn, segment.epoch)).collect())
    }

    /// The files in the recording's folder and in those of its hours.
    fn files(&self) -> Vec<String> {
        let list = |folder: &Path| {
            Vec::from_iter(
                std::fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()),
            )
        };
        let paths = list(&self.folder)
            .into_iter()
            .flat_map(|path| if path.is_dir() { list(&path) } else { vec![path] });
        let mut names =
            Vec::from_iter(paths.filter_map(|path| {
                Some(path.strip_prefix(&self.folder).ok()?.to_str()?.to_owned())
            }));
        names.sort();
        names
    }

    fn packs(&self) -> Vec<String> {
        self.files().into_iter().filter(|name| name.ends_with(".pack")).collect()
    }
}

/// A cluster whose catalog is in SQLite.
struct Cluster {
    ledger: events::Store,
    is_upgraded: bool,
    events: Mutex<Vec<Record>>,
    webhooks: Mutex<Vec<Value>>,
}

impl recording::catalog::Cluster for Cluster {
    fn events<'a>(
        &'a self,
        filter: &'a EventFilter,
        _: Option<Cursor>,
    ) -> BoxFuture<'a, recording::Result<Vec<Record>>> {
        let mut events = self.events.lock().clone();
        events.retain(|record| {
            (filter.since_unix_ms..filter.until_unix_ms).contains(&record.event.at_unix_ms)
        });
        Box::pin(async { Ok(events) })
    }

    fn request(&self, request: Request) -> BoxFuture<'_, recording::Result<Response>> {
        Box::pin(async {
            let node = wire::NodeId::new("e1").map_err(Error::unavailable)?;
            self.ledger.handle(&node, request).await.map_err(Error::unavailable)
        })
    }

    fn is_upgraded(&self) -> bool {
        self.is_upgraded
    }

    fn store_id(&self) -> String {
        String::new()
    }

    fn notify(&self, _: &wire::RoomId, detail: Value) {
        self.webhooks.lock().push(detail);
    }
}

/// An event as the event store returns it.
fn event(kind: wire::events::EventKind, user: &str, at_unix_ms: u64, detail: &str) -> Record {
    let (user, detail) = (wire::events::Id::clip(user), wire::events::Detail::clip(detail));
    let cursor = Cursor {
        at_unix_ms,
        is_event: kind != wire::events::EventKind::GIFT,
        id: at_unix_ms % 100,
    };
    let event = wire::events::Event {
        kind,
        at_unix_ms,
        room: None,
        user,
        client_info: Default::default(),
        detail,
    };
    Record { cursor, node: None, event }
}

/// A chat message whose id and text are `text`.
fn said(user: &str, at_ms: u64, text: &str) -> Record {
    event(
        wire::events::EventKind::CHAT,
        user,
        at_ms,
        &format!(r#"{{"id":"{text}","text":"{text}"}}"#),
    )
}
