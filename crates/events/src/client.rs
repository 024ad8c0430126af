//! The handle of every role on the ledger, wherever that is kept.
//!
//! In: gifts, position updates, batches of events, queries. Out: answers of the node that keeps the store, in this
//! process or over the cluster's QUIC. Retries live here and nowhere else: jittered, within a deadline, at the next
//! ledger node if there are several. Safe, because every request may be repeated.
//!
//! Does not choose the ledger node: [`ClientConfig`] and [`Client::set_ledger_nodes`] name it.

mod stream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base::Backoff;
use base::clock::unix_ms;
use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::time::{Instant, sleep};
use wire::events::{
    BroadcastKey, Broadcasts, ClientInfo, CounterChange, CounterEntry, CounterResults, Cursor,
    Detail, Event, EventFilter, EventKind, Gift, GiftRow, HistoryCursor, Id, MAX_BATCH, Name,
    PositionUpdate, Record, Refusal, Request, Response, RoomStats, StoredMessages, Totals,
};
use wire::{Epoch, Links, NodeId, RoomId};

use self::stream::LedgerStream;
use crate::metrics::Metrics;
use crate::store::Store;
use crate::write_queue::RETRY_MS;

/// Time for which a gift or a mark is tried before the sender is told to retry.
const LEDGER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for a query: it reads many rows.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for one attempt before the request is repeated. The round trips to a distant ledger node are added to
/// each attempt, also to the last one.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pauses between attempts; each is drawn from its upper half.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(400));

/// Finds the address of a node.
pub type Directory = Arc<dyn Fn(&NodeId) -> Option<SocketAddr> + Send + Sync>;

/// Settings of a client.
#[derive(Clone)]
pub struct ClientConfig {
    /// This node.
    pub node: NodeId,
    /// The nodes that keep the store: one with SQLite, any of several with PostgreSQL.
    pub ledger_nodes: Vec<NodeId>,
    /// The store in this process, if this node is a ledger node: it is asked first.
    pub local: Option<Store>,
    /// Addresses of nodes.
    pub directory: Directory,
}

/// A handle on the ledger. Clones are the same handle.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    config: ClientConfig,
    links: Links,
    metrics: Metrics,
    routes: Mutex<Arc<[Route]>>,
    /// The ledger node that is asked; moves on when it fails.
    current: AtomicUsize,
    last_failure: Mutex<String>,
}

/// A ledger node, and the open stream to it.
struct Route {
    node: NodeId,
    stream: tokio::sync::Mutex<Option<Arc<LedgerStream>>>,
}

fn routes(nodes: &[NodeId]) -> Arc<[Route]> {
    nodes
        .iter()
        .map(|node| Route { node: node.clone(), stream: tokio::sync::Mutex::default() })
        .collect()
}

/// A gift that is in the ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// Its row, as it was first committed.
    pub row: GiftRow,
    /// Whether it was there before.
    pub is_repeat: bool,
}

impl Client {
    /// A handle for this node.
    #[must_use]
    pub fn new(config: ClientConfig, links: Links, metrics: Metrics) -> Self {
        let routes = Mutex::new(routes(&config.ledger_nodes));
        let current = AtomicUsize::new(0);
        let last_failure = Mutex::default();
        Self { shared: Arc::new(Shared { config, links, metrics, routes, current, last_failure }) }
    }

    /// Sends requests to these nodes from now on, retries included.
    pub fn set_ledger_nodes(&self, nodes: &[NodeId]) {
        let mut known = self.shared.routes.lock();
        if !known.iter().map(|route| &route.node).eq(nodes) {
            *known = routes(nodes);
        }
    }

    /// Writes a gift to the ledger, or finds it there. Returns after the commit has reached the disk.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`]: it may or may not be there; the same gift may be committed again.
    /// [`Refusal::Stale`], [`Refusal::OrderUsed`], [`Refusal::Invalid`] for good.
    pub async fn commit(&self, gift: Gift) -> Result<Committed, Refusal> {
        match self.request(Request::Commit(gift), LEDGER_TIMEOUT).await? {
            Response::Gift { row, is_repeat } => Ok(Committed { row: *row, is_repeat }),
            _ => Err(unexpected()),
        }
    }

    /// A gift that is in the ledger, by what names it for [`wire::events::REPEAT_WINDOW_MS`].
    ///
    /// # Errors
    /// [`Refusal::Unavailable`].
    pub async fn find(
        &self,
        room: &RoomId,
        user: Id,
        client_id: Id,
    ) -> Result<Option<GiftRow>, Refusal> {
        let request = Request::Find { room: room.clone(), user, client_id };
        match self.request(request, LEDGER_TIMEOUT).await? {
            Response::Rows(rows) => Ok(rows.into_iter().next()),
            _ => Err(unexpected()),
        }
    }

    /// Notes the places of gifts. Again changes nothing.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`].
    pub async fn set_positions(&self, updates: &[PositionUpdate]) -> Result<(), Refusal> {
        for some in updates.chunks(MAX_BATCH) {
            self.request(Request::SetPositions(some.to_vec()), LEDGER_TIMEOUT).await?;
        }
        Ok(())
    }

    /// The gifts of a room without a place, after row `after`, for the home under `epoch`. Homes of
    /// earlier epochs commit nothing more.
    ///
    /// # Errors
    /// [`Refusal::Stale`] if a later home has the room; [`Refusal::Unavailable`].
    pub async fn take_over(
        &self,
        room: &RoomId,
        epoch: Epoch,
        after: u64,
        limit: u16,
    ) -> Result<Vec<GiftRow>, Refusal> {
        let request = Request::TakeOver { room: room.clone(), epoch, after, limit };
        match self.request(request, LEDGER_TIMEOUT).await? {
            Response::Rows(rows) => Ok(rows),
            _ => Err(unexpected()),
        }
    }

    /// Keeps events; at most [`MAX_BATCH`]. Roles use [`crate::Recorder`] instead.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`].
    pub async fn store_events(&self, events: Vec<Event>) -> Result<(), Refusal> {
        self.request(Request::StoreEvents(events), LEDGER_TIMEOUT).await.map(drop)
    }

    /// A page of gifts and events in the order of their times. A page that is not full is the last.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn export(
        &self,
        filter: &EventFilter,
        after: Option<Cursor>,
        limit: u16,
    ) -> Result<Vec<Record>, Refusal> {
        let request = Request::Export { filter: filter.clone(), after, limit };
        match self.request(request, QUERY_TIMEOUT).await? {
            Response::Records(records) => Ok(records),
            _ => Err(unexpected()),
        }
    }

    /// A page of broadcasts in the order of their beginnings, and what all of the span add up to. A page that
    /// is not full is the last.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn broadcasts(
        &self,
        filter: &EventFilter,
        after: Option<BroadcastKey>,
        limit: u16,
    ) -> Result<Broadcasts, Refusal> {
        let request = Request::Broadcasts { filter: filter.clone(), after, limit };
        match self.request(request, QUERY_TIMEOUT).await? {
            Response::Broadcasts(found) => Ok(*found),
            _ => Err(unexpected()),
        }
    }

    /// Sums of the gifts of a span.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`].
    pub async fn totals(&self, filter: &EventFilter) -> Result<Totals, Refusal> {
        match self.request(Request::Totals(filter.clone()), QUERY_TIMEOUT).await? {
            Response::Totals(totals) => Ok(*totals),
            _ => Err(unexpected()),
        }
    }

    /// Changes or reads the counters of a room. Returns after the commit has reached the disk.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn counters(
        &self,
        room: RoomId,
        change: CounterChange,
    ) -> Result<CounterResults, Refusal> {
        let request = Request::Counters { room, change };
        match self.request(request, LEDGER_TIMEOUT).await? {
            Response::Counters(results) => Ok(results),
            _ => Err(unexpected()),
        }
    }

    /// A page of the additions to a counter, in their order.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn counter_entries(
        &self,
        room: RoomId,
        name: Name,
        after: u64,
        limit: u16,
    ) -> Result<Vec<CounterEntry>, Refusal> {
        let request = Request::CounterEntries { room, name, after, limit };
        match self.request(request, QUERY_TIMEOUT).await? {
            Response::CounterEntries(entries) => Ok(entries),
            _ => Err(unexpected()),
        }
    }

    /// A page of a room's history.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn history(
        &self,
        room: RoomId,
        before: Option<HistoryCursor>,
        limit: u16,
    ) -> Result<StoredMessages, Refusal> {
        let request = Request::History { room, before, limit };
        match self.request(request, LEDGER_TIMEOUT).await? {
            Response::History(page) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    /// The gift that used an order.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn order(&self, id: Id) -> Result<Option<Record>, Refusal> {
        let request = Request::Order(id);
        match self.request(request, QUERY_TIMEOUT).await? {
            Response::Records(mut records) => Ok(records.pop()),
            _ => Err(unexpected()),
        }
    }

    /// Statistics of the filter's room, with a page of its minutes.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn stats(
        &self,
        filter: EventFilter,
        after: Option<u64>,
        limit: u16,
    ) -> Result<RoomStats, Refusal> {
        match self.request(Request::StatsByProtocol { filter, after, limit }, QUERY_TIMEOUT).await?
        {
            Response::StatsByProtocol(stats, rows) => Ok(stats.with_rows(&rows)),
            Response::Stats(stats) => Ok(*stats),
            _ => Err(unexpected()),
        }
    }

    /// A page of viewers' reports in the order of their times.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn reports(
        &self,
        filter: EventFilter,
        after: Option<Cursor>,
        limit: u16,
    ) -> Result<Vec<Record>, Refusal> {
        match self.request(Request::Reports { filter, after, limit }, QUERY_TIMEOUT).await? {
            Response::Records(records) => Ok(records),
            _ => Err(unexpected()),
        }
    }

    /// A page of the users that watched the filter's room.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn attendance(
        &self,
        filter: EventFilter,
        after: Id,
        limit: u16,
    ) -> Result<Vec<wire::events::Attendance>, Refusal> {
        match self.request(Request::Attendance { filter, after, limit }, QUERY_TIMEOUT).await? {
            Response::Attendance(users) => Ok(users),
            _ => Err(unexpected()),
        }
    }

    /// Erases a user from the store, and stores the event by which exports follow.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`]: a part may be erased, and another call does the rest. [`Refusal::Invalid`].
    pub async fn erase(&self, user: Id) -> Result<(), Refusal> {
        self.erase_rows(&user).await?;
        let erasure = Event {
            kind: EventKind::ERASURE,
            at_unix_ms: unix_ms(),
            room: None,
            user: user.clone(),
            client_info: ClientInfo::default(),
            detail: Detail::default(),
        };
        self.store_events(vec![erasure]).await?;
        // Until the store had that event, it still accepted late events of the user.
        self.erase_rows(&user).await
    }

    async fn erase_rows(&self, user: &Id) -> Result<(), Refusal> {
        while let Response::Changed(1..) =
            self.request(Request::Erase(user.clone()), QUERY_TIMEOUT).await?
        {}
        Ok(())
    }

    /// Counts events that are dropped.
    pub(crate) fn note_dropped(&self, reason: &'static str, count: usize) {
        self.shared.metrics.dropped.with_label_values(&[reason]).inc_by(count as u64);
    }

    /// Sends a request of the catalog of recordings, or for the state that its keeper saves.
    ///
    /// # Errors
    /// [`Refusal::Unavailable`], [`Refusal::Invalid`].
    pub async fn catalog(&self, request: Request) -> Result<Response, Refusal> {
        use wire::events::CatalogQuery::{Sum, WrittenBefore};
        let is_scan = matches!(request, Request::ReadCatalog(Sum(_) | WrittenBefore(..)));
        self.request(request, if is_scan { QUERY_TIMEOUT } else { LEDGER_TIMEOUT }).await
    }

    async fn request(&self, request: Request, within: Duration) -> Result<Response, Refusal> {
        request.check()?;
        let shared = &self.shared;
        let deadline = Instant::now() + within;
        let mut backoff = BACKOFF;
        loop {
            let routes = Arc::clone(&shared.routes.lock());
            let ledger_nodes = routes.len();
            if ledger_nodes == 0 {
                return Err(Refusal::unavailable("no ledger node is configured", RETRY_MS));
            }
            let current = shared.current.load(Ordering::Relaxed);
            let left = deadline.saturating_duration_since(Instant::now());
            let limit = ATTEMPT_TIMEOUT.max(within / 2).min(left);
            let route = &routes[current % ledger_nodes];
            let attempt = shared
                .links
                .within(&route.node, limit, shared.attempt(route, request.clone()))
                .await;
            let attempt =
                attempt.unwrap_or_else(|_| Err(AttemptFailed("no response in time".to_owned())));
            let last = match attempt {
                Ok(Err(refusal)) if refusal.is_retryable() => {
                    // It answers, so asking it again at once does not help; the next one may.
                    if ledger_nodes == 1 && refusal != Refusal::NotHere {
                        return Err(refusal);
                    }
                    refusal
                }
                Ok(response) => return response,
                Err(AttemptFailed(why)) => {
                    shared.note_failure(&route.node, &why);
                    Refusal::unavailable(why, RETRY_MS)
                }
            };
            shared.metrics.attempts_failed.inc();
            // Of several requests that fail at the same ledger node, one moves on.
            let next = current.wrapping_add(1);
            let _ = shared.current.compare_exchange(
                current,
                next,
                Ordering::Relaxed,
                Ordering::Relaxed,
            );
            let pause = backoff.next_pause();
            if Instant::now() + pause >= deadline {
                return Err(match last {
                    Refusal::NotHere => Refusal::unavailable(last.to_string(), RETRY_MS),
                    other => other,
                });
            }
            let jitter = rand::rng().random_range(Duration::ZERO..=pause / 2);
            sleep(pause / 2 + jitter).await;
        }
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

/// The reason why an attempt brought no answer.
struct AttemptFailed(String);

impl Shared {
    async fn attempt(
        &self,
        route: &Route,
        request: Request,
    ) -> Result<Result<Response, Refusal>, AttemptFailed> {
        let ledger_node = &route.node;
        if let Some(store) = &self.config.local
            && *ledger_node == self.config.node
        {
            return Ok(store.handle(&self.config.node, request).await);
        }
        let stream = self.stream(route).await?;
        stream
            .request(request)
            .await
            .ok_or_else(|| AttemptFailed(format!("lost the connection to {ledger_node}")))
    }

    async fn stream(&self, route: &Route) -> Result<Arc<LedgerStream>, AttemptFailed> {
        let (ledger_node, mut open) = (&route.node, route.stream.lock().await);
        if let Some(stream) = open.as_ref().filter(|stream| !stream.is_closed()) {
            return Ok(Arc::clone(stream));
        }
        let address = (self.config.directory)(ledger_node)
            .ok_or_else(|| AttemptFailed(format!("{ledger_node} is not in the cluster")))?;
        let stream = LedgerStream::open(&self.links, ledger_node, address)
            .await
            .map_err(|error| AttemptFailed(format!("cannot reach {ledger_node}: {error}")))?;
        let stream = Arc::new(stream);
        *open = Some(Arc::clone(&stream));
        Ok(stream)
    }

    fn note_failure(&self, ledger_node: &NodeId, why: &str) {
        let mut last = self.last_failure.lock();
        if *last != why {
            why.clone_into(&mut last);
            tracing::debug!(%ledger_node, why, "retrying a ledger request");
        }
    }
}

fn unexpected() -> Refusal {
    Refusal::Invalid("unexpected response from the ledger".to_owned())
}
