//! Jobs on a real SQLite store and a folder. Files are read back with the Parquet library's own row reader.

use std::path::{Path, PathBuf};

use parquet::file::reader::SerializedFileReader;
use store::{Disk, Store};
use wire::events::{
    ClientInfo, Detail, ERASED_USER, Event, EventKind, Gift, Id, Name, Request, Response,
};

use super::*;
use crate::log::Cursor;

/// 2023-11-14 22:13:20 UTC.
const AT_MS: u64 = 1_700_000_000_000;
const HOUR_MS: u64 = 3_600_000;

struct Fixture {
    dir: tempfile::TempDir,
    events: events::Store,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let metrics = events::Metrics::register(&Registry::new()).unwrap();
        let events = events::Store::sqlite(&dir.path().join("events.db"), Duration::ZERO, metrics);
        Self { dir, events: events.unwrap() }
    }

    /// The job of a node that has just started. With `min_free` beyond any disk, its writes fail.
    fn job(&self, node: &str, task: Task, min_free: u64) -> Job {
        let store =
            Store::folder(Disk { folder: self.dir.path().join("store"), min_free }).unwrap();
        Job {
            log: Log { store: self.events.clone(), node: NodeId::new(node).unwrap() },
            sink: Arc::new(Sink::Parquet(ParquetFiles::new(&store))),
            task,
            records: prometheus::IntCounter::new("records", "records").unwrap(),
            failing: prometheus::IntGauge::new("failing", "failing").unwrap(),
        }
    }

    /// One pass of a new job; returns its number of records.
    async fn run(&self, node: &str, task: Task) -> Result<u64> {
        let job = self.job(node, task, 0);
        job.catch_up(&job.sink.cursor_name(task)).await.map(|()| job.records.get())
    }

    /// Leaves a batch pending under the lease of `node`.
    async fn fail_to_write(&self, node: &str) {
        let error = self.job(node, Task::Write, u64::MAX).catch_up("write parquet").await;
        assert!(error.unwrap_err().to_string().contains("disk is full"));
    }

    async fn cursor(&self) -> Cursor {
        self.job("o1", Task::Write, 0).log.load("write parquet").await.unwrap()
    }

    async fn save(&self, mut cursor: Cursor) -> bool {
        self.job("o1", Task::Write, 0).log.save("write parquet", &mut cursor).await.unwrap()
    }

    async fn request(&self, request: Request) -> Response {
        self.events.handle(&NodeId::new("e1").unwrap(), request).await.unwrap()
    }

    async fn event(&self, kind: EventKind, user: &str, at_unix_ms: u64) {
        self.request(Request::StoreEvents(vec![event(kind, user, at_unix_ms)])).await;
    }

    /// Stores a gift and returns its time.
    async fn gift(&self, user: &str) -> u64 {
        let gift = Gift {
            room: "live/a".parse().unwrap(),
            user: Id::clip(user),
            client_id: Id::clip("c1"),
            epoch: wire::Epoch(1),
            gift: Name::clip("rose"),
            count: 3,
            order: Id::default(),
            value: 30,
            client_info: ClientInfo::default(),
            detail: Detail::default(),
        };
        match self.request(Request::Commit(gift)).await {
            Response::Gift { row, .. } => row.at_unix_ms,
            other => panic!("{other:?}"),
        }
    }

    fn files(&self) -> Vec<PathBuf> {
        fn walk(path: &Path) -> Vec<PathBuf> {
            match std::fs::read_dir(path) {
                Ok(entries) => entries.flat_map(|entry| walk(&entry.unwrap().path())).collect(),
                Err(_) => vec![path.to_owned()],
            }
        }
        let mut files = walk(&self.dir.path().join("store"));
        files.sort();
        files
    }

    /// Some columns of all exported rows, sorted.
    fn rows(&self, columns: &[&str]) -> Vec<String> {
        let mut rows = Vec::new();
        for file in self.files() {
            for row in SerializedFileReader::new(std::fs::File::open(file).unwrap()).unwrap() {
                let fields = row.unwrap().into_columns().into_iter();
                let wanted = fields.filter(|(name, _)| columns.contains(&name.as_str()));
                let values: Vec<_> = wanted.map(|(_, value)| value.to_string()).collect();
                rows.push(values.join(" ").replace('"', ""));
            }
        }
        rows.sort();
        rows
    }
}

fn event(kind: EventKind, user: &str, at_unix_ms: u64) -> Event {
    let (room, user) = (Some("live/a".parse().unwrap()), Id::clip(user));
    let (client_info, detail) = Default::default();
    Event { kind, at_unix_ms, room, user, client_info, detail }
}

#[tokio::test]
async fn rows_are_written_to_the_file_of_their_hour() {
    let fixture = Fixture::new();
    let detail = Detail::clip(r#"{"protocol":"flv","country":"中国","watched_ms":1500}"#);
    let view = Event { detail, ..event(EventKind::VIEW, "ann", AT_MS) };
    fixture.request(Request::StoreEvents(vec![view])).await;
    fixture.event(EventKind::JOIN, "bob", AT_MS + 2 * HOUR_MS).await;
    let gift_ms = fixture.gift("cy").await;
    assert_eq!(fixture.run("o1", Task::Write).await.unwrap(), 3);
    let files = fixture.files();
    assert!(files[0].parent().unwrap().ends_with("tidewater-events/dt=2023-11-14/hour=22"));
    assert!(files[1].parent().unwrap().ends_with("tidewater-events/dt=2023-11-15/hour=00"));
    assert_eq!(
        fixture.rows(&["at_ms", "type", "room", "user", "node"]),
        [
            format!("{AT_MS} view live/a ann e1"),
            format!("{} join live/a bob e1", AT_MS + 2 * HOUR_MS),
            format!("{gift_ms} gift live/a cy e1"),
        ]
    );
    assert_eq!(fixture.rows(&["protocol", "country", "watched_ms"])[2], "flv 中国 1500");
    assert_eq!(fixture.rows(&["gift", "count", "value"])[2], "rose 3 30");
}

#[tokio::test]
async fn cursor_exports_each_record_once() {
    let fixture = Fixture::new();
    assert_eq!(fixture.run("o1", Task::Write).await.unwrap(), 0);
    // More than one page of the log.
    for batch in 0..3 {
        let events = (0..200).map(|n| event(EventKind::JOIN, "ann", AT_MS + batch * 200 + n));
        fixture.request(Request::StoreEvents(events.collect())).await;
    }
    assert_eq!(fixture.run("o1", Task::Write).await.unwrap(), 600);
    // Stored late, with a time before everything that has been exported.
    fixture.event(EventKind::JOIN, "bob", AT_MS - 1).await;
    assert_eq!(fixture.run("o2", Task::Write).await.unwrap(), 1);
    assert_eq!(fixture.run("o1", Task::Write).await.unwrap(), 0);
    let times: Vec<_> = (AT_MS - 1..AT_MS + 600).map(|at| at.to_string()).collect();
    assert_eq!(fixture.rows(&["at_ms"]), times);
    assert_eq!(fixture.cursor().await.done, LogOffset { gift: 0, event: 601 });
}

#[tokio::test]
async fn batch_repeated_after_a_crash_replaces_its_file() {
    let fixture = Fixture::new();
    fixture.event(EventKind::JOIN, "ann", AT_MS).await;
    fixture.fail_to_write("o1").await;
    let Cursor { done, pending: Some(batch), .. } = fixture.cursor().await else { panic!() };
    assert_eq!((done.event, batch.end.event), (0, 1));
    // The node dies between writing the file and moving the cursor.
    fixture.job("o1", Task::Write, 0).apply(&batch.name, done..batch.end).await.unwrap();
    let [written] = &fixture.files()[..] else { panic!() };
    fixture.event(EventKind::JOIN, "bob", AT_MS).await;
    assert_eq!(fixture.run("o1", Task::Write).await.unwrap(), 2);
    assert_eq!(fixture.rows(&["user"]), ["ann", "bob"]);
    let files = fixture.files();
    assert!(files.len() == 2 && files.contains(written), "{files:?}");
}

#[tokio::test]
async fn another_node_takes_a_batch_only_after_its_lease() {
    let fixture = Fixture::new();
    fixture.event(EventKind::JOIN, "ann", AT_MS).await;
    fixture.fail_to_write("o1").await;
    assert_eq!(fixture.run("o2", Task::Write).await.unwrap(), 0);
    assert!(fixture.files().is_empty());

    let mut cursor = fixture.cursor().await;
    let batch = cursor.pending.as_mut().unwrap();
    batch.leased_until_ms -= LEASE.as_millis() as u64;
    let file = format!("events-{}.parquet", batch.name);
    assert!(fixture.save(cursor).await);
    let of_first_node = fixture.cursor().await;
    assert_eq!(fixture.run("o2", Task::Write).await.unwrap(), 1);
    assert!(matches!(&fixture.files()[..], [only] if only.ends_with(&file)));
    assert!(!fixture.save(of_first_node).await, "the first node cannot move the cursor back");
}

#[tokio::test]
async fn batch_is_bounded_from_the_first_remaining_record() {
    let fixture = Fixture::new();
    fixture.event(EventKind::JOIN, "ann", AT_MS).await;
    fixture.event(EventKind::JOIN, "bob", AT_MS).await;
    fixture.request(Request::Erase(Id::clip("ann"))).await;
    let (done, end) = (LogOffset::default(), LogOffset { gift: 7, event: 1_000_000 });
    let bounded = fixture.job("o1", Task::Write, 0).batch_end(done, end).await.unwrap();
    assert_eq!(bounded, LogOffset { gift: 7, event: 1 + BATCH_ROWS });
    assert_eq!(fixture.job("o1", Task::Erase, 0).batch_end(done, end).await.unwrap(), end);
}

#[tokio::test]
async fn erasure_follows_the_rows_that_it_removes() {
    let fixture = Fixture::new();
    fixture.event(EventKind::JOIN, "ann", AT_MS - HOUR_MS).await;
    for (kind, user) in
        [(EventKind::CHAT, "ann"), (EventKind::MODERATION, "ann"), (EventKind::CHAT, "bob")]
    {
        fixture.event(kind, user, AT_MS).await;
    }
    let erased_ms = fixture.gift("ann").await;
    fixture.event(EventKind::ERASURE, "ann", erased_ms).await;
    fixture.event(EventKind::LEAVE, "ann", erased_ms + 1).await;
    assert_eq!(fixture.run("o1", Task::Erase).await.unwrap(), 0, "nothing is written yet");
    fixture.run("o1", Task::Write).await.unwrap();
    let emptied = fixture.files().remove(0);
    assert_eq!(fixture.run("o1", Task::Erase).await.unwrap(), 1);
    let gift = format!("gift {ERASED_USER} 30");
    assert_eq!(
        fixture.rows(&["type", "user", "value"]),
        ["chat bob 0", "erasure ann 0", &gift, "leave ann 0", "moderation ann 0"]
    );
    assert!(!emptied.exists());
    assert_eq!(fixture.run("o1", Task::Erase).await.unwrap(), 0);
}

#[tokio::test]
async fn latest_erasure_of_a_user_counts_in_any_order() {
    let fixture = Fixture::new();
    fixture.event(EventKind::CHAT, "ann", AT_MS + 1).await;
    // The second one comes from a node whose clock is behind.
    fixture.event(EventKind::ERASURE, "ann", AT_MS + 2).await;
    fixture.event(EventKind::ERASURE, "ann", AT_MS).await;
    fixture.run("o1", Task::Write).await.unwrap();
    fixture.run("o1", Task::Erase).await.unwrap();
    assert_eq!(fixture.rows(&["type"]), ["erasure", "erasure"]);
}

#[tokio::test]
async fn damaged_file_keeps_an_erasure_pending() {
    let fixture = Fixture::new();
    fixture.event(EventKind::CHAT, "ann", AT_MS - HOUR_MS).await;
    fixture.event(EventKind::CHAT, "ann", AT_MS).await;
    fixture.event(EventKind::ERASURE, "ann", AT_MS).await;
    fixture.run("o1", Task::Write).await.unwrap();
    let damaged = fixture.files().remove(0);
    std::fs::write(&damaged, "truncated").unwrap();
    let error = fixture.run("o1", Task::Erase).await.unwrap_err().to_string();
    assert!(error.contains("hour=21"), "{error}");
    std::fs::remove_file(&damaged).unwrap();
    assert_eq!(fixture.rows(&["type"]), ["erasure"], "the other files were processed");
    assert_eq!(fixture.run("o1", Task::Erase).await.unwrap(), 1);
}
