//! Round trips to PostgreSQL per batch, counted by a proxy. They set the latency of gifts with a distant server.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;
use wire::events::{CounterChange, EventKind, Position, PositionUpdate, Request};
use wire::{Epoch, RoomId};

use crate::contract::{event, gift, node, room};
use crate::postgres::{host, open, server};

const SOCKET: &str = ".s.PGSQL.5432";

/// Reads what the client sends until it waits for a response. It runs on this thread, so yielding lets it finish.
async fn read_flight(client: &mut UnixStream) -> io::Result<Vec<u8>> {
    let mut flight = vec![client.read_u8().await?];
    let mut idle_turns = 0;
    while idle_turns < 50 {
        tokio::task::yield_now().await;
        idle_turns =
            if matches!(client.try_read_buf(&mut flight), Ok(1..)) { 0 } else { idle_turns + 1 };
    }
    Ok(flight)
}

/// Number of Sync and Query messages: the server ends its response to each with ReadyForQuery.
fn requests_in(mut flight: &[u8]) -> usize {
    let mut requests = 0;
    while let [kind, a, b, c, d, ..] = *flight {
        requests += usize::from(matches!(kind, b'S' | b'Q'));
        flight = &flight[1 + u32::from_be_bytes([a, b, c, d]) as usize..];
    }
    requests
}

async fn relay(mut client: UnixStream, server: PathBuf, trips: Arc<AtomicUsize>) -> io::Result<()> {
    let mut server = UnixStream::connect(server).await?;
    loop {
        let flight = read_flight(&mut client).await?;
        server.write_all(&flight).await?;
        // The startup message has no type, and its length begins with 0.
        let mut pending = if flight[0] == 0 { 1 } else { requests_in(&flight) };
        let mut responses = Vec::new();
        while pending > 0 {
            let (kind, length) = (server.read_u8().await?, server.read_u32().await?);
            responses.push(kind);
            responses.extend(length.to_be_bytes());
            (&mut server).take(u64::from(length) - 4).read_to_end(&mut responses).await?;
            pending -= usize::from(kind == b'Z');
        }
        trips.fetch_add(1, Relaxed);
        client.write_all(&responses).await?;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn round_trips_do_not_grow_with_the_batch() {
    let postgres = server();
    postgres.store().await.close().await;
    let (dir, trips) = (tempfile::tempdir_in("/tmp").unwrap(), Arc::new(AtomicUsize::new(0)));
    let listener = UnixListener::bind(dir.path().join(SOCKET)).unwrap();
    let (socket, counter) = (postgres.dir.path().join(SOCKET), Arc::clone(&trips));
    let _proxy = AbortOnDropHandle::new(tokio::spawn(async move {
        let mut relays = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            relays.spawn(relay(client, socket.clone(), Arc::clone(&counter)));
        }
    }));
    let url = format!("postgres://tide@{}/postgres?sslmode=disable", host(dir.path()));
    let (store, from) = (open(&url, None).await, node());
    // The least of several batches, because a ping or a deletion may fall into one.
    let count = async |batch: &dyn Fn(u64) -> Vec<Request>| {
        let mut least = usize::MAX;
        for round in 0..3 {
            trips.store(0, Relaxed);
            let requests = batch(round).into_iter().map(|request| store.handle(&from, request));
            assert!(join_all(requests).await.iter().all(Result::is_ok));
            least = least.min(trips.load(Relaxed));
        }
        least
    };
    let commit = |room: u64, id: u64| Request::Commit(gift(&format!("r{room}"), &format!("c{id}")));
    let position = |id| PositionUpdate { id, position: Position { epoch: Epoch(5), offset: id } };
    let events =
        |round| -> Vec<_> { (0..60).map(|at| event(EventKind::CHAT, round * 60 + at)).collect() };
    let rooms = |request: &dyn Fn(RoomId) -> Request| {
        (0..200).map(|n| request(room(&format!("r{n}")))).collect()
    };
    let take_over = |room| Request::TakeOver { room, epoch: Epoch(5), after: 0, limit: 9 };
    let counters = |room| Request::Counters { room, change: CounterChange::Add(Vec::new()) };
    let history = |room| Request::History { room, before: None, limit: 9 };
    let batches = |round| {
        (0..20).map(|n| Request::StoreEvents(events(100 + round * 20 + n)[..9].to_vec())).collect()
    };
    // The reader connects beside the writer. Its check of the schema must have ended before anything is counted.
    store.handle(&from, history(room("r0"))).await.unwrap();
    let counted = [
        ("one gift", count(&|round| vec![commit(0, round)]).await),
        ("60 gifts", count(&|round| (1..=60).map(|room| commit(room, round)).collect()).await),
        ("60 repeats", count(&|round| (1..=60).map(|room| commit(room, round)).collect()).await),
        (
            "positions",
            count(&|_| (1..=60).map(|id| Request::SetPositions(vec![position(id)])).collect())
                .await,
        ),
        ("200 take-overs", count(&|_| rooms(&take_over)).await),
        ("200 counters", count(&|_| rooms(&counters)).await),
        ("200 histories", count(&|_| rooms(&history)).await),
        ("60 events", count(&|round| vec![Request::StoreEvents(events(round))]).await),
        ("20 batches", count(&batches).await),
    ];
    let expected = [
        ("one gift", 4),
        ("60 gifts", 4),
        ("60 repeats", 4),
        ("positions", 2),
        ("200 take-overs", 4),
        ("200 counters", 2),
        ("200 histories", 2),
        ("60 events", 5),
        ("20 batches", 5),
    ];
    assert_eq!(counted, expected);
}
