//! Accepting connections: admission, handshake, hello, and then one driver per connection.
//!
//! In: connection attempts from quinn. Out: [`Peer`]s driven by [`super::dispatch`], or refusals,
//! counted by reason. Under a flood of attempts peers must prove their address first (Retry), and
//! what is over the limits is refused unread.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use quinn::{Connection, Incoming};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
    time::timeout,
};

use super::{Greeting, Peer, Shared, certified_node, dispatch, read, read_hello, refuse};
use crate::{
    Error, NodeId, StreamKind,
    egress::Egress,
    error::CloseCode,
    stream::{Receiver, Sender},
};

/// Accepts until the endpoint is closed, then waits for the connections to end.
pub(super) async fn run(quinn: quinn::Endpoint, shared: Arc<Shared>) {
    let handshakes = Arc::new(Semaphore::new(shared.limits.max_handshakes));
    let refusals = Arc::<Mutex<Refusals>>::default();
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            incoming = quinn.accept() => {
                let Some(incoming) = incoming else { break };
                if let Some((incoming, permit)) = admit(&shared, &handshakes, incoming) {
                    let serving = serve(Arc::clone(&shared), Arc::clone(&refusals), incoming, permit);
                    connections.spawn(serving);
                }
            }
            Some(ended) = connections.join_next() => {
                dispatch::note_failure(&shared.metrics, ended);
            }
        }
    }
    while let Some(ended) = connections.join_next().await {
        dispatch::note_failure(&shared.metrics, ended);
    }
}

/// Lets an attempt in, sends it away to prove its address, or refuses it; all without waiting.
fn admit(
    shared: &Shared,
    handshakes: &Arc<Semaphore>,
    incoming: Incoming,
) -> Option<(Incoming, OwnedSemaphorePermit)> {
    let limits = &shared.limits;
    let running = limits.max_handshakes.saturating_sub(handshakes.available_permits());
    if running >= limits.retry_above && incoming.may_retry() && !incoming.remote_address_validated()
    {
        shared.metrics.retries.inc();
        // Cannot fail: it was asked just before whether it may.
        let _ = incoming.retry();
        return None;
    }
    let Ok(permit) = Arc::clone(handshakes).try_acquire_owned() else {
        shared.metrics.connections_refused.with_label_values(&["too_many_handshakes"]).inc();
        incoming.refuse();
        return None;
    };
    Some((incoming, permit))
}

/// One accepted connection, from its first packet to its end.
async fn serve(
    shared: Arc<Shared>,
    refusals: Arc<Mutex<Refusals>>,
    incoming: Incoming,
    permit: OwnedSemaphorePermit,
) {
    let mut address = incoming.remote_address();
    address.set_ip(address.ip().to_canonical());
    let accepted = accept(&shared, incoming).await;
    drop(permit);
    match accepted {
        // Held until the connection has ended: it counts for as long.
        Ok((peer, _slot)) => dispatch::drive(shared, Arc::new(peer)).await,
        Err(error) => {
            shared.metrics.connections_refused.with_label_values(&[error.reason()]).inc();
            let reason = error.reason();
            let mut refusals = refusals.lock().unwrap_or_else(PoisonError::into_inner);
            match refusals.note(address.ip(), reason, Instant::now()) {
                Some(times) => tracing::info!(%address, reason, %error, times, "node refused"),
                None => tracing::debug!(%address, reason, %error, "node refused"),
            }
        }
    }
}

async fn accept(
    shared: &Arc<Shared>,
    incoming: Incoming,
) -> Result<(Peer, ConnectionPermit), Error> {
    let egress = Egress::new();
    let mut config = read(&shared.server).clone();
    config.transport_config(shared.limits.transport(false, &egress)?);
    let connecting =
        incoming.accept_with(Arc::new(config)).map_err(|error| Error::from_connection(&error))?;
    let after = shared.limits.handshake_timeout;
    let connection = match timeout(after, connecting).await {
        Ok(connected) => connected.map_err(|error| Error::from_connection(&error))?,
        Err(_) => {
            return Err(Error::TimedOut { what: "TLS handshake", after });
        }
    };
    let exchanged = match timeout(after, exchange_hello(shared, &connection, &egress)).await {
        Ok(exchanged) => exchanged,
        Err(_) => Err(Error::TimedOut { what: "hello", after }),
    };
    let (greeting, slot) = exchanged.inspect_err(|error| refuse(&connection, error))?;
    Ok((Peer::new(greeting, false, connection, egress, Arc::clone(&shared.roster)), slot))
}

/// The accepting half of the hello: reads the dialler's, then says its own.
async fn exchange_hello(
    shared: &Arc<Shared>,
    connection: &Connection,
    egress: &Arc<Egress>,
) -> Result<(Greeting, ConnectionPermit), Error> {
    let (certified, roles) = certified_node(connection)?;
    let slot = ConnectionPermit::take(shared, &certified)?;
    let opened = connection.accept_bi().await.map_err(|error| Error::from_connection(&error))?;
    let (mut sender, mut receiver) =
        (Sender::new(opened.0, egress), Receiver::new(opened.1, egress));
    if receiver.read_kind().await? != Some(StreamKind::Hello.byte()) {
        return Err(Error::invalid("hello", "the first stream is of another kind"));
    }
    let frame = read_hello(&mut receiver).await?;
    let ours = read(&shared.hello).clone();
    let (hello, version) = ours.negotiate(&frame, &certified)?;
    shared.membership.check(&frame)?;
    sender.write_message(&(&ours, shared.membership.lineage())).await?;
    sender.finish();
    Ok((Greeting { hello, version, roles }, slot))
}

/// A connection's place under the limits; given back when dropped.
struct ConnectionPermit {
    shared: Arc<Shared>,
    node: NodeId,
}

impl ConnectionPermit {
    fn take(shared: &Arc<Shared>, node: &NodeId) -> Result<Self, Error> {
        let limits = &shared.limits;
        let mut accepted = shared.accepted.lock().unwrap_or_else(PoisonError::into_inner);
        let refused = |reason| Error::Refused { code: CloseCode::TooManyConnections, reason };
        if accepted.values().sum::<usize>() >= limits.max_connections {
            return Err(refused(format!("{} connections are up", limits.max_connections)));
        }
        let of_node = accepted.entry(node.clone()).or_default();
        if *of_node >= limits.max_connections_per_node {
            return Err(refused(format!("{of_node} connections of {node} are up")));
        }
        *of_node += 1;
        Ok(Self { shared: Arc::clone(shared), node: node.clone() })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut accepted = self.shared.accepted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = accepted.get_mut(&self.node) {
            *count -= 1;
            if *count == 0 {
                accepted.remove(&self.node);
            }
        }
    }
}

/// Refusals in the log: the first of an address for a reason, then one line in [`REPEAT_INTERVAL`] with their
/// number; one line a second of all addresses together. All of them are counted as metrics.
#[derive(Default)]
struct Refusals {
    seen: HashMap<(IpAddr, &'static str), LoggedRefusal>,
    last_logged: Option<Instant>,
}

struct LoggedRefusal {
    logged_at: Instant,
    count: u64,
}

/// Interval at which a lasting refusal is logged again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);
/// Most addresses remembered; beyond, all are forgotten, and may be logged once more.
const MAX_REMEMBERED: usize = 1024;
/// Pause between two lines, for a flood from many addresses.
const MIN_LOG_INTERVAL: Duration = Duration::from_secs(1);

impl Refusals {
    /// Takes note of a refusal. Says how many there were since the last line if one is due.
    fn note(&mut self, from: IpAddr, reason: &'static str, now: Instant) -> Option<u64> {
        if self.seen.len() >= MAX_REMEMBERED && !self.seen.contains_key(&(from, reason)) {
            self.seen.clear();
        }
        let known = self.seen.get_mut(&(from, reason));
        if let Some(repeated) = known {
            repeated.count += 1;
            if now.saturating_duration_since(repeated.logged_at) < REPEAT_INTERVAL {
                return None;
            }
        }
        let is_flood = |last: Instant| now.saturating_duration_since(last) < MIN_LOG_INTERVAL;
        if self.last_logged.is_some_and(is_flood) {
            return None;
        }
        self.last_logged = Some(now);
        let before = self.seen.insert((from, reason), LoggedRefusal { logged_at: now, count: 0 });
        Some(before.map_or(1, |before| before.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_refusals_are_logged_once() {
        let (mut refusals, start) = (Refusals::default(), Instant::now());
        let at = |s| start + Duration::from_secs(s);
        let (one, two) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        assert_eq!(refusals.note(one, "wrong_cluster", at(0)), Some(1));
        assert_eq!(refusals.note(two, "wrong_cluster", at(0)), None, "one line a second");
        assert_eq!(refusals.note(two, "wrong_cluster", at(1)), Some(1));
        assert_eq!(refusals.note(one, "tls", at(2)), Some(1), "another reason");
        for second in 3..600 {
            assert_eq!(refusals.note(one, "wrong_cluster", at(second)), None, "{second}");
        }
        assert_eq!(refusals.note(one, "wrong_cluster", at(600)), Some(598));
    }

    #[test]
    fn remembered_refusals_are_bounded() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        for n in 0..2 * MAX_REMEMBERED as u32 {
            refusals.note(
                std::net::Ipv4Addr::from_bits(n).into(),
                "tls",
                now + MIN_LOG_INTERVAL * n,
            );
        }
        assert!(refusals.seen.len() <= MAX_REMEMBERED);
    }
}
