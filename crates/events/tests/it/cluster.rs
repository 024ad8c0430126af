//! Handles on the ledger from other nodes: over real QUIC, through outages of the node that keeps it.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use events::{Client, ClientConfig, LedgerService, Metrics, Recorder, Store};
use prometheus::Registry;
use wire::control::Roles;
use wire::error::CloseCode;
use wire::events::{EventFilter, EventKind, Position, Refusal};
use wire::hello::{VersionRange, WIRE_VERSIONS};
use wire::identity::authority::Authority;
use wire::{Endpoint, Epoch, Hello, Limits, Links, NodeId, Region, Service};

use crate::contract::{commit, event, gift, metrics, room};
use crate::retention::{capture_warnings, warnings};

struct Cluster {
    authority: Authority,
    /// Current address of the ledger node.
    ledger_node: Arc<Mutex<Option<SocketAddr>>>,
    wire: VersionRange,
}

impl Cluster {
    fn new() -> Self {
        let authority = Authority::create(SystemTime::now()).unwrap();
        Self { authority, ledger_node: Arc::default(), wire: WIRE_VERSIONS }
    }

    fn endpoint(&self, id: &str, services: Vec<Arc<dyn Service>>) -> Endpoint {
        let node = NodeId::new(id).unwrap();
        let hello = Hello {
            wire: self.wire,
            node: node.clone(),
            roles: Roles::ORIGIN,
            region: Region::default(),
            software: String::new(),
            cluster: None,
            render: VersionRange { oldest: 1, newest: 1 },
        };
        let identity = self.authority.identity(&node).unwrap();
        let loopback = "127.0.0.1:0".parse().unwrap();
        let limits = Limits::default();
        let wire_metrics = wire::Metrics::new();
        let endpoint = Endpoint::bind(loopback, &identity, hello, limits, &wire_metrics).unwrap();
        endpoint.serve(services).unwrap();
        endpoint
    }

    /// The node that keeps the store in `path`.
    fn ledger_node(&self, path: &Path) -> (Endpoint, Store) {
        let store = Store::sqlite(path, Duration::ZERO, metrics()).unwrap();
        let endpoint = self.endpoint("o1", vec![Arc::new(LedgerService::new(store.clone()))]);
        *self.ledger_node.lock().unwrap() = Some(endpoint.local_addr().unwrap());
        (endpoint, store)
    }

    fn client(&self, registry: &Registry) -> (Endpoint, Client) {
        let endpoint = self.endpoint("e1", vec![]);
        let ledger_node = Arc::clone(&self.ledger_node);
        let config = ClientConfig {
            node: NodeId::new("e1").unwrap(),
            ledger_nodes: vec![NodeId::new("o1").unwrap()],
            local: None,
            directory: Arc::new(move |_: &NodeId| *ledger_node.lock().unwrap()),
        };
        let metrics = Metrics::register(registry).unwrap();
        (endpoint.clone(), Client::new(config, Links::new(endpoint), metrics))
    }
}

pub(crate) fn all() -> EventFilter {
    EventFilter { since_unix_ms: 0, until_unix_ms: 1 << 60, room: None }
}

#[tokio::test]
async fn remote_ledger_works_like_a_local_one() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new();
    let (ledger_node, store) = cluster.ledger_node(&dir.path().join("events.db"));
    let (_endpoint, client) = cluster.client(&Registry::new());
    let requests = (0..300).map(|n| client.commit(gift("a", &format!("c{n}"))));
    let responses = futures_util::future::join_all(requests).await;
    let rows: Vec<_> = responses.into_iter().map(|response| response.unwrap().row).collect();
    let updates: Vec<_> = rows
        .iter()
        .map(|row| wire::events::PositionUpdate {
            id: row.id,
            position: Position { epoch: Epoch(5), offset: row.id },
        })
        .collect();
    client.set_positions(&updates[..299]).await.unwrap();
    let left = client.take_over(&room("a"), Epoch(6), 0, 500).await.unwrap();
    assert_eq!(left, [rows[299].clone()]);
    assert_eq!(client.commit(gift("a", "c0")).await, Err(Refusal::Stale { current: Epoch(6) }));
    let totals = client.totals(&all()).await.unwrap();
    assert_eq!((totals.rows, totals.unsequenced, totals.duplicates), (300, 1, 0));
    assert_eq!(client.export(&all(), None, 10).await.unwrap().len(), 10);
    assert_eq!(commit(&store, gift("b", "c")).await.unwrap().0.id, 301);
    ledger_node.close(CloseCode::Shutdown, "").await;
}

#[tokio::test]
async fn outage_loses_no_gift() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("events.db");
    let cluster = Cluster::new();
    let (_endpoint, client) = cluster.client(&Registry::new());
    let refused = client.commit(gift("a", "c1")).await.unwrap_err();
    assert!(refused.to_string().contains("o1 is not in the cluster"), "{refused}");
    for round in 0..3 {
        let (ledger_node, store) = cluster.ledger_node(&path);
        let taken = client.commit(gift("a", "c1")).await.unwrap();
        assert_eq!((taken.row.id, taken.is_repeat), (1, round > 0), "always the first one");
        ledger_node.close(CloseCode::Shutdown, "").await;
        store.close().await;
    }
    let refused = client.commit(gift("a", "c1")).await.unwrap_err();
    assert!(matches!(refused, Refusal::Unavailable { retry_ms: 1.., .. }), "{refused}");
    let (_ledger_node, store) = cluster.ledger_node(&path);
    assert!(client.commit(gift("a", "c1")).await.unwrap().is_repeat);
    assert_eq!(commit(&store, gift("a", "c1")).await.unwrap().0.id, 1);
}

#[tokio::test]
async fn dropped_events_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::new();
    let registry = Registry::new();
    let (_endpoint, client) = cluster.client(&registry);
    let (recorder, sending) = Recorder::new(client.clone());
    // Without a ledger node the queue fills, and the rest is dropped.
    for at in 0..10_000 {
        recorder.emit(event(EventKind::JOIN, at));
    }
    let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    assert!(text.contains(r#"tidewater_events_dropped_total{reason="queue_full"} 1808"#), "{text}");
    let (_ledger_node, store) = cluster.ledger_node(&dir.path().join("events.db"));
    let kept = async {
        loop {
            let mut count = 0;
            let mut after = None;
            while let Ok(page) = client.export(&all(), after, 500).await
                && !page.is_empty()
            {
                count += page.len();
                after = page.last().map(|record| record.cursor);
            }
            if count == 8192 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), kept).await.unwrap();
    drop(recorder);
    sending.finish().await;
    drop(store);
}

#[tokio::test(start_paused = true)]
async fn dropped_events_are_logged_once_per_outage() {
    capture_warnings();
    let registry = Registry::new();
    let (_endpoint, client) = Cluster::new().client(&registry);
    let (recorder, sending) = Recorder::with_limits(client, 8, Duration::ZERO);
    let metrics = || prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    for dropped in 1..=2 {
        recorder.emit(event(EventKind::JOIN, dropped));
        while !metrics().contains(&format!(r#"dropped_total{{reason="unavailable"}} {dropped}"#)) {
            tokio::time::advance(Duration::from_millis(100)).await;
        }
    }
    assert_eq!(warnings("cannot store events", "o1 is not in the cluster"), 1);
    recorder.emit(event(EventKind::JOIN, 3));
    sending.finish().await;
    assert!(warnings("last events dropped", "shutdown") > 0);
}

#[tokio::test]
async fn statistics_suit_the_version_of_the_ledger_node() {
    for (newest, watched_ms) in [(wire::version::V0_1, 500), (WIRE_VERSIONS.newest, 570)] {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster { wire: VersionRange { newest, ..WIRE_VERSIONS }, ..Cluster::new() };
        let (_ledger_node, store) = cluster.ledger_node(&dir.path().join("events.db"));
        let (_endpoint, client) = cluster.client(&Registry::new());
        crate::watch_time::watch(&store, 0).await;
        let stats = client.stats(EventFilter { room: Some(room("e")), ..all() }, None, 9).await;
        assert_eq!(stats.unwrap().totals.watched_ms(), watched_ms, "version {newest}");
    }
}

#[tokio::test]
async fn old_audit_batch_is_stored_once_without_its_digest() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, path) = (Cluster::new(), dir.path().join("events.db"));
    let (_ledger_node, _store) = cluster.ledger_node(&path);
    let (_endpoint, client) = cluster.client(&Registry::new());
    let last_week = base::clock::unix_ms() - 7 * 86_400_000;
    for at in [last_week, last_week, last_week + 1] {
        client.store_events(vec![event(EventKind::AUDIT, at)]).await.unwrap();
        // As retention does.
        let file = rusqlite::Connection::open(&path).unwrap();
        file.execute("DELETE FROM event_batches", []).unwrap();
    }
    assert_eq!(client.export(&all(), None, 9).await.unwrap().len(), 2);
}

#[tokio::test]
async fn unwritable_outbox_falls_back_to_the_queue() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, registry) = (Cluster::new(), Registry::new());
    let (_ledger_node, _store) = cluster.ledger_node(&dir.path().join("events.db"));
    let (_endpoint, client) = cluster.client(&Registry::new());
    let (missing, metrics) = (dir.path().join("missing"), Metrics::register(&registry).unwrap());
    let (recorder, sending) = Recorder::with_outbox(client.clone(), &missing, metrics);
    recorder.emit(event(EventKind::AUDIT, 1));
    recorder.sync().await;
    let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    assert!(text.contains("tidewater_events_outbox_overflow_total 1"), "{text}");
    sending.finish().await;
    assert_eq!(client.export(&all(), None, 9).await.unwrap().len(), 1);
}
