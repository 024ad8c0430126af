//! One live connection to another node, after both sides said hello.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, Once, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use quinn::Connection;
use tokio::time::{Instant, sleep, timeout};

use super::{DIALLER_KEEP_ALIVE, LinkStats, Roster, stats::Rates};
use crate::{
    Error, NodeId, StreamKind,
    control::Roles,
    egress::{Egress, Flow},
    envelope::Label,
    error::{CloseCode, MAX_REASON_BYTES},
    hello::Hello,
    permissions::{Denied, Guarded},
    stream::{Receiver, Sender},
};

/// Time for which opening a stream may wait for the peer to allow one more.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// Until it has validated a new path, an acceptor sends three times what it has received there (RFC 9000, 8). With
/// keep-alives alone, it would take seconds to repeat a challenge that is lost.
const PADDING_BYTES: usize = 4096;

/// What the handshake and the hellos have established about a peer.
pub(super) struct Greeting {
    pub(super) hello: Hello,
    pub(super) version: u16,
    /// The roles in its certificate.
    pub(super) roles: Option<Roles>,
}

/// Another node, over one connection. The connection lasts until either side closes it or is not
/// heard from; a new one is a new `Peer`.
#[derive(Debug)]
pub struct Peer {
    hello: Hello,
    version: u16,
    certified_roles: Option<Roles>,
    is_dialled: bool,
    connection: Connection,
    egress: Arc<Egress>,
    rates: Mutex<Rates>,
    roster: Arc<Roster>,
    first_denial: Once,
    connected_at: Instant,
    silence: Mutex<Silence>,
}

/// The time without a packet, as of the last check.
#[derive(Debug, Default)]
struct Silence {
    datagrams: u64,
    checked_at: Option<Instant>,
    length: Duration,
}

impl Peer {
    pub(super) fn new(
        Greeting { hello, version, roles }: Greeting,
        is_dialled: bool,
        connection: Connection,
        egress: Arc<Egress>,
        roster: Arc<Roster>,
    ) -> Self {
        Self {
            hello,
            version,
            certified_roles: roles,
            is_dialled,
            connection,
            egress,
            rates: Mutex::default(),
            roster,
            first_denial: Once::new(),
            connected_at: Instant::now(),
            silence: Mutex::default(),
        }
    }

    /// Checks that it may send `request`. Denials are counted, and the first of a connection is logged.
    ///
    /// # Errors
    /// The reason why it may not.
    pub fn authorize(&self, request: &impl Guarded) -> Result<(), Denied> {
        self.roster.authorize(self.node(), self.certified_roles, request).inspect_err(|denied| {
            let (node, address) = (self.node(), self.address());
            let log = || tracing::warn!(%node, %address, %denied, "request of a node denied");
            self.first_denial.call_once(log);
        })
    }

    /// The roles in its certificate, if that names any.
    #[must_use]
    pub fn certified_roles(&self) -> Option<Roles> {
        self.certified_roles
    }

    /// The roles to which it is limited; none if there are no limits by role.
    #[must_use]
    pub fn permitted_roles(&self) -> Option<Roles> {
        self.roster.roles(self.node(), self.certified_roles)
    }

    /// Its node id, by its certificate.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        &self.hello.node
    }

    /// Its description of itself.
    #[must_use]
    pub fn hello(&self) -> &Hello {
        &self.hello
    }

    /// The wire version both sides speak.
    #[must_use]
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Whether this side dialled.
    #[must_use]
    pub fn is_dialled(&self) -> bool {
        self.is_dialled
    }

    /// Its address on this connection. For a dialler that uses a bypass, the address of the intermediary.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        let mut address = self.connection.remote_address();
        if let Some((_, intermediary)) = Label::of(address) {
            return intermediary;
        }
        address.set_ip(address.ip().to_canonical());
        address
    }

    /// Its address, unless its packets come through an intermediary.
    #[must_use]
    pub fn direct_address(&self) -> Option<SocketAddr> {
        Some(self.connection.remote_address()).filter(|address| Label::of(*address).is_none())
    }

    /// The address of this node that it has dialled.
    pub(crate) fn local_ip(&self) -> Option<IpAddr> {
        self.connection.local_ip()
    }

    /// Tells a dialled connection that its path has changed. It sends padding, so that the acceptor follows at once.
    pub(crate) async fn note_new_path(&self) -> Result<(), Error> {
        self.egress.note_new_path();
        let mut sender = self.open_uni(StreamKind::Padding).await?;
        sender.write_frame(Bytes::from_static(&[0; PADDING_BYTES])).await?;
        sender.finish();
        Ok(())
    }

    /// The largest datagram that it is sent.
    pub(crate) fn mtu(&self) -> u16 {
        self.connection.stats().path.current_mtu
    }

    /// A number that is unique among the connections of this process.
    #[must_use]
    pub fn id(&self) -> usize {
        self.connection.stable_id()
    }

    /// The smoothed round-trip time, without outages and pauses of either process.
    #[must_use]
    pub fn rtt(&self) -> Duration {
        let measured = self.egress.rtt();
        if measured.is_zero() { self.connection.rtt() } else { measured }
    }

    /// A time limit for an exchange with the peer: `base` for its work, and four round trips for a path that loses
    /// packets.
    #[must_use]
    pub fn patience(&self, base: Duration) -> Duration {
        self.egress.patience(base)
    }

    /// Time that [`Peer::is_responsive`] takes: a keep-alive is sent, and acknowledged at the second attempt.
    #[must_use]
    pub fn response_time(&self) -> Duration {
        2 * DIALLER_KEEP_ALIVE + 3 * self.egress.report().path.rtt.min(OPEN_TIMEOUT)
    }

    /// Whether any packet arrives from a dialled peer within [`Peer::response_time`]. A busy node passes this; a dead,
    /// frozen or unreachable one does not.
    pub async fn is_responsive(&self) -> bool {
        let received = || self.connection.stats().udp_rx.datagrams;
        let before = received();
        sleep(self.response_time()).await;
        received() > before && !self.is_closed()
    }

    /// Whether no packet has arrived from a dialled peer for [`Peer::response_time`]. It is for callers that check
    /// several times a second: a longer interval counts as short, because it may be a pause of this process.
    pub(crate) fn is_silent(&self) -> bool {
        let (datagrams, now) = (self.connection.stats().udp_rx.datagrams, Instant::now());
        let limit = self.response_time();
        let mut silence = self.silence.lock().unwrap_or_else(PoisonError::into_inner);
        let length = match silence.checked_at.filter(|_| silence.datagrams >= datagrams) {
            Some(at) => silence.length + (now - at).min(DIALLER_KEEP_ALIVE),
            None => Duration::ZERO,
        };
        *silence = Silence { datagrams, checked_at: Some(now), length };
        length > limit
    }

    /// Time at which the connection was established.
    #[must_use]
    pub fn connected_at(&self) -> Instant {
        self.connected_at
    }

    pub(super) fn received_bytes(&self) -> u64 {
        self.connection.stats().udp_rx.bytes
    }

    pub(crate) fn sent_bytes(&self) -> u64 {
        self.connection.stats().udp_tx.bytes
    }

    /// Adds a subscription to the connection's scheduler, with one viewer until it reports them.
    #[must_use]
    pub fn flow(&self) -> Flow {
        self.egress.flow(Some(1))
    }

    /// The state of the link to it.
    #[must_use]
    pub fn stats(&self) -> LinkStats {
        let (quinn, report, rtt) = (self.connection.stats(), self.egress.report(), self.rtt());
        let rates = *self.rates.lock().unwrap_or_else(PoisonError::into_inner);
        let us = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        let count = |flows: usize| u32::try_from(flows).unwrap_or(u32::MAX);
        LinkStats {
            node: self.hello.node.clone(),
            region: self.hello.region.clone(),
            address: self.address(),
            is_dialled: self.is_dialled,
            version: self.version,
            rtt_us: us(rtt),
            min_rtt_us: us(report.path.min_rtt.min(rtt)),
            queue_delay_us: us(report.path.queue + report.lateness),
            loss_ppm: rates.loss_ppm,
            send_bps: rates.send_bps,
            window_bytes: report.path.window,
            sent_bytes: quinn.udp_tx.bytes,
            lost_bytes: quinn.path.lost_bytes,
            rooms: count(report.flows),
            suspended_rooms: count(report.suspended),
            skipped_ms: u64::try_from(report.skipped.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// Opens a two-way stream. The peer sees it at once.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if the peer allows no more streams for [`OPEN_TIMEOUT`], or how the
    /// connection ended.
    pub async fn open_bi(&self, kind: StreamKind) -> Result<(Sender, Receiver), Error> {
        let (sender, receiver) = within_open_timeout(self.connection.open_bi()).await?;
        let mut sender = Sender::new(sender, &self.egress);
        sender.write_kind(kind).await?;
        Ok((sender, Receiver::new(receiver, &self.egress)))
    }

    /// Opens a one-way stream. The peer sees it at once.
    ///
    /// # Errors
    /// As [`Peer::open_bi`].
    pub async fn open_uni(&self, kind: StreamKind) -> Result<Sender, Error> {
        let stream = within_open_timeout(self.connection.open_uni()).await?;
        let mut sender = Sender::new(stream, &self.egress);
        sender.write_kind(kind).await?;
        Ok(sender)
    }

    /// Whether the connection has ended.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.connection.close_reason().is_some()
    }

    /// Waits until the connection has ended, and says how.
    pub async fn closed(&self) -> Error {
        Error::from_connection(&self.connection.closed().await)
    }

    /// Ends the connection at once, with all its streams.
    pub fn close(&self, code: CloseCode, reason: &str) {
        close(&self.connection, code, reason);
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(crate) fn egress(&self) -> &Arc<Egress> {
        &self.egress
    }

    pub(super) fn set_rates(&self, rates: Rates) {
        *self.rates.lock().unwrap_or_else(PoisonError::into_inner) = rates;
    }
}

/// Closes a connection with a reason the peer keeps whole.
pub(super) fn close(connection: &Connection, code: CloseCode, reason: &str) {
    let mut end = reason.len().min(MAX_REASON_BYTES);
    while !reason.is_char_boundary(end) {
        end -= 1;
    }
    connection.close(code.varint(), &reason.as_bytes()[..end]);
}

async fn within_open_timeout<T>(
    opening: impl Future<Output = Result<T, quinn::ConnectionError>>,
) -> Result<T, Error> {
    match timeout(OPEN_TIMEOUT, opening).await {
        Ok(opened) => opened.map_err(|error| Error::from_connection(&error)),
        Err(_) => Err(Error::TimedOut { what: "opening a stream", after: OPEN_TIMEOUT }),
    }
}
