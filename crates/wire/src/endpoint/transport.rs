//! The numbers of QUIC: windows, streams, timers, and the socket under it.
//!
//! In: [`Limits`] and an [`Identity`]. Out: quinn's configurations and a bound socket.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use quinn::{
    ClientConfig, ConnectionId, ConnectionIdGenerator, EndpointConfig, IdleTimeout,
    MtuDiscoveryConfig, ServerConfig, TransportConfig, VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use ring::{
    hkdf, hmac,
    rand::{SecureRandom, SystemRandom},
};
use socket2::{Domain, Socket, Type};

use crate::{Error, egress::Egress, identity::Identity};

/// Silence after which a connection is probed, so that it does not idle out.
pub const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The same at the side that dialled. After a NAT has rebound its port, the other side learns the new one from the
/// next packet.
pub const DIALLER_KEEP_ALIVE: Duration = Duration::from_millis(300);
/// Silence after which a connection is given up. A node that dies is noticed sooner: placement goes by heartbeats,
/// and a node that restarts says so at once.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(6);
/// Time limit for the TLS handshake of an accepted connection, and then again for its hello.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Datagram size with which each path begins, in bytes: what the least MTU of IPv6 leaves inside an envelope. Discovery
/// goes up from here. quinn needs seconds of losses to find that a size is too large.
pub(crate) const INITIAL_MTU: u16 = 1216;
/// Largest datagram tried, in bytes, for data centres whose Ethernet carries frames of 9,000: a picture of 2 Mbit/s is
/// two packets then instead of seven. Where the path takes less, discovery loses a few probes and nothing else (RFC
/// 8899). quinn gives the kernel up to ten packets at a time, which it drops unless they fit into 65,507 bytes
/// together; and it sets aside 2,048 times this for what it receives, 13 MB a node.
pub(super) const MAX_MTU: u16 = 6500;
/// Socket buffers asked for, in bytes: some 20 ms of 1 Gbit/s, which rides out a busy scheduler.
/// The kernel may give less (`net.core.rmem_max`, `net.core.wmem_max`).
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// Overrides [`SOCKET_BUFFER_BYTES`], for measurements with the limits of an untuned host.
const SOCKET_BUFFER_VARIABLE: &str = "TIDEWATER_UDP_BUFFER_BYTES";
/// Life of the token that proves an address under load (RFC 9000 section 8.1.2).
const RETRY_TOKEN_LIFE: Duration = Duration::from_secs(5);
/// Connection attempts waiting to be looked at; beyond, they are dropped without an answer. Looking
/// takes no time, and refuses with an answer, so that this bounds memory only.
const MAX_INCOMING: usize = 1024;
/// Bytes kept for one connection attempt before it is looked at.
const INCOMING_BUFFER_BYTES: u64 = 64 << 10;
/// The same for all attempts together.
const INCOMING_BUFFERS_BYTES: u64 = 4 << 20;
/// Least time between two stateless resets sent, so that stray packets cost little.
const MIN_RESET_INTERVAL: Duration = Duration::from_millis(5);
/// Length of a connection id.
const CONNECTION_ID_BYTES: usize = 8;
/// The smallest segment worth counting on, in bytes: what the stream limit is made from.
const SMALL_SEGMENT_BYTES: u64 = 16 << 10;
/// Streams that a peer may open at first: two-way ones of the dialler, one-way ones of the node dialled.
const FIRST_STREAMS: u32 = 4096;
/// The same the other way round, where few are used.
const FIRST_OTHER_WAY_STREAMS: u32 = 128;
/// Later packets whose acknowledgement marks a packet as lost. Paths reorder, so time should decide; but quinn drops a
/// packet that is more than 128 places late as a possible duplicate.
const PACKET_THRESHOLD: u32 = 129;
/// Round trips after which a packet is lost: a quarter is allowed for reordering, as in RACK (RFC 8985 section 6.2).
const TIME_THRESHOLD: f32 = 1.25;

/// Bounds of an endpoint. What is over a bound waits, if the peer can wait for it (streams, bytes),
/// or is refused and counted (connections).
#[derive(Debug, Clone)]
pub struct Limits {
    /// Connections accepted from all nodes; more are refused.
    pub max_connections: usize,
    /// Connections accepted from one node; more are refused. Above 1, because a node that restarts
    /// may dial again before its old connection has timed out.
    pub max_connections_per_node: usize,
    /// Accepted connections between first packet and hello; more are refused.
    pub max_handshakes: usize,
    /// Handshakes at which an attempt must first prove its address (a QUIC Retry).
    pub retry_above: usize,
    /// Two-way streams a peer may have open here: subscriptions, chat rooms, fetches, requests.
    pub max_bidi_streams: u32,
    /// Bytes a peer may send on all streams before they are read. Readers of media give up within seconds, long before
    /// they hold this much and would block control traffic.
    pub receive_window_bytes: u32,
    /// Bytes a peer may send on one stream before they are read.
    pub stream_receive_window_bytes: u32,
    /// Bytes written here and not yet acknowledged, over all streams of a connection. The scheduler keeps media to a few
    /// congestion windows, so the rest is left for control traffic.
    pub send_window_bytes: u64,
    /// See [`IDLE_TIMEOUT`]; here so that a test need not wait for it.
    pub idle_timeout: Duration,
    /// See [`KEEP_ALIVE`].
    pub keep_alive: Duration,
    /// See [`HANDSHAKE_TIMEOUT`].
    pub handshake_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_connections: 4096,
            max_connections_per_node: 8,
            max_handshakes: 256,
            retry_above: 32,
            max_bidi_streams: 1 << 17,
            receive_window_bytes: 2 << 30,
            stream_receive_window_bytes: 8 << 20,
            send_window_bytes: 256 << 20,
            idle_timeout: IDLE_TIMEOUT,
            keep_alive: KEEP_ALIVE,
            handshake_timeout: HANDSHAKE_TIMEOUT,
        }
    }
}

impl Limits {
    /// One-way streams a peer may have open here: as many small segments as fill
    /// the receive window, so that the byte budget is what bounds them.
    #[must_use]
    pub fn max_uni_streams(&self) -> u32 {
        let streams = u64::from(self.receive_window_bytes) / SMALL_SEGMENT_BYTES;
        u32::try_from(streams).unwrap_or(u32::MAX).max(16)
    }

    /// Tasks serving one connection's streams at once; a stream beyond is reset as busy.
    pub(super) fn max_tasks(&self) -> usize {
        (self.max_bidi_streams as usize).saturating_add(self.max_uni_streams() as usize)
    }

    /// The settings of one connection, whose congestion controller reports to `egress`.
    pub(super) fn transport(
        &self,
        is_dialled: bool,
        egress: &Arc<Egress>,
    ) -> Result<Arc<TransportConfig>, Error> {
        let [(bidi_streams, _), (uni_streams, _)] = first_stream_limits(self, is_dialled);
        let keep_alive =
            if is_dialled { self.keep_alive.min(DIALLER_KEEP_ALIVE) } else { self.keep_alive };
        let idle = IdleTimeout::try_from(self.idle_timeout)
            .map_err(|error| Error::Transport { why: format!("idle timeout: {error}") })?;
        let mut discovery = MtuDiscoveryConfig::default();
        discovery.upper_bound(MAX_MTU);
        let mut transport = TransportConfig::default();
        transport
            .max_concurrent_bidi_streams(VarInt::from_u32(bidi_streams))
            .max_concurrent_uni_streams(VarInt::from_u32(uni_streams))
            .receive_window(VarInt::from_u32(self.receive_window_bytes))
            .stream_receive_window(VarInt::from_u32(self.stream_receive_window_bytes))
            .send_window(self.send_window_bytes)
            // Without fairness, a stream that has begun goes before streams of a higher priority.
            .send_fairness(true)
            .packet_threshold(PACKET_THRESHOLD)
            .time_threshold(TIME_THRESHOLD)
            .keep_alive_interval(Some(keep_alive))
            .max_idle_timeout(Some(idle))
            .initial_mtu(INITIAL_MTU)
            .mtu_discovery_config(Some(discovery))
            .datagram_receive_buffer_size(None)
            .congestion_controller_factory(Arc::clone(egress) as _);
        Ok(Arc::new(transport))
    }
}

/// The first and the highest limit of the peer's two-way and one-way streams.
pub(super) fn first_stream_limits(limits: &Limits, is_dialled: bool) -> [(u32, u32); 2] {
    let (bidi, uni) = match is_dialled {
        true => (FIRST_OTHER_WAY_STREAMS, FIRST_STREAMS),
        false => (FIRST_STREAMS, FIRST_OTHER_WAY_STREAMS),
    };
    [(bidi, limits.max_bidi_streams), (uni, limits.max_uni_streams())]
        .map(|(first, max)| (first.min(max), max))
}

/// Settings that stay the same for an endpoint while its identity changes.
pub(super) struct TransportFactory {
    /// Proofs of address stay good over a change of identity.
    token_key: Arc<hkdf::Prk>,
}

impl TransportFactory {
    pub(super) fn new() -> Result<Self, Error> {
        let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]);
        Ok(Self { token_key: Arc::new(salt.extract(&random_secret()?)) })
    }

    pub(super) fn server(&self, identity: &Identity) -> Result<ServerConfig, Error> {
        let tls = identity.server_config().map_err(unusable)?;
        let crypto = QuicServerConfig::try_from(tls).map_err(unusable)?;
        let token_key = Arc::clone(&self.token_key);
        let mut config = ServerConfig::new(Arc::new(crypto), token_key);
        config
            // A NAT may rebind the dialler's port. QUIC validates the new path (RFC 9000 section 9).
            .migration(true)
            .retry_token_lifetime(RETRY_TOKEN_LIFE)
            .max_incoming(MAX_INCOMING)
            .incoming_buffer_size(INCOMING_BUFFER_BYTES)
            .incoming_buffer_size_total(INCOMING_BUFFERS_BYTES);
        Ok(config)
    }

    pub(super) fn client(identity: &Identity) -> Result<ClientConfig, Error> {
        let tls = identity.client_config().map_err(unusable)?;
        let crypto = QuicClientConfig::try_from(tls).map_err(unusable)?;
        Ok(ClientConfig::new(Arc::new(crypto)))
    }
}

/// The endpoint's own configuration. Its stateless resets (RFC 9000 section 10.3) are derived from
/// the node's key, not from chance: after a crash and restart the node can tell its old peers at
/// once that their connections are gone, instead of leaving them to time out.
pub(super) fn endpoint_config(
    identity: &Identity,
    seed: Option<[u8; 32]>,
) -> Result<EndpointConfig, Error> {
    let reset_key = hmac::Key::new(hmac::HMAC_SHA256, reset_secret(identity).as_ref());
    let mut config = EndpointConfig::new(Arc::new(reset_key));
    let id_key = hmac::Key::new(hmac::HMAC_SHA256, &seed.map_or_else(random_secret, Ok)?);
    // quinn's own generator ignores packets with ids of the former life instead of resetting them.
    config.cid_generator(move || Box::new(ConnectionIds { key: id_key.clone(), made: 0 }));
    config.min_reset_interval(MIN_RESET_INTERVAL);
    config
        .max_udp_payload_size(MAX_MTU)
        .map_err(|error| Error::Transport { why: error.to_string() })?;
    config.rng_seed(seed);
    Ok(config)
}

fn reset_secret(identity: &Identity) -> hmac::Tag {
    identity.derived_secret(b"tidewater stateless reset 1")
}

fn random_secret() -> Result<[u8; 32], Error> {
    let mut secret = [0; 32];
    match SystemRandom::new().fill(&mut secret) {
        Ok(()) => Ok(secret),
        Err(_) => Err(Error::Transport { why: "no random bytes".to_owned() }),
    }
}

/// Connection ids that cannot be guessed or linked: a counter under a keyed hash.
struct ConnectionIds {
    key: hmac::Key,
    made: u64,
}

impl ConnectionIdGenerator for ConnectionIds {
    fn generate_cid(&mut self) -> ConnectionId {
        self.made += 1;
        let tag = hmac::sign(&self.key, &self.made.to_be_bytes());
        ConnectionId::new(&tag.as_ref()[..CONNECTION_ID_BYTES])
    }

    fn cid_len(&self) -> usize {
        CONNECTION_ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// An unbound socket for `address`, and the address to bind it to. An IPv6 socket takes IPv4 too; on a host without
/// IPv6, `[::]` becomes `0.0.0.0`.
///
/// # Errors
/// Those of the system.
pub fn dual_stack_socket(address: SocketAddr, kind: Type) -> std::io::Result<(Socket, SocketAddr)> {
    match Socket::new(Domain::for_address(address), kind, None) {
        Ok(socket) if address.is_ipv6() => socket.set_only_v6(false).map(|()| (socket, address)),
        Err(_) if address.ip() == std::net::Ipv6Addr::UNSPECIFIED => {
            dual_stack_socket(([0, 0, 0, 0], address.port()).into(), kind)
        }
        socket => Ok((socket?, address)),
    }
}

/// A UDP socket with large buffers; IPv6 ones take IPv4 too.
pub(super) fn bind_socket(address: SocketAddr) -> Result<std::net::UdpSocket, Error> {
    let failed = |error: std::io::Error| Error::Listen { address, why: error.to_string() };
    let (socket, address) = dual_stack_socket(address, Type::DGRAM).map_err(failed)?;
    // Less than asked for is no reason not to start.
    let requested = std::env::var(SOCKET_BUFFER_VARIABLE).ok().and_then(|bytes| bytes.parse().ok());
    let _ = socket.set_recv_buffer_size(requested.unwrap_or(SOCKET_BUFFER_BYTES));
    let _ = socket.set_send_buffer_size(requested.unwrap_or(SOCKET_BUFFER_BYTES));
    if let (Ok(receive), Ok(send)) = (socket.recv_buffer_size(), socket.send_buffer_size())
        && receive.min(send) < SOCKET_BUFFER_BYTES
    {
        tracing::info!(
            receive_bytes = receive,
            send_bytes = send,
            wanted_bytes = SOCKET_BUFFER_BYTES,
            "small UDP buffers; raise net.core.rmem_max and net.core.wmem_max for many rooms"
        );
    }
    socket.bind(&address.into()).map_err(failed)?;
    Ok(socket.into())
}

fn unusable(error: impl std::fmt::Display) -> Error {
    Error::Identity { why: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_limit_follows_the_receive_window() {
        assert_eq!(Limits::default().max_uni_streams(), 1 << 17);
        let small = Limits { receive_window_bytes: 1 << 10, ..Limits::default() };
        assert_eq!(small.max_uni_streams(), 16);
    }

    #[test]
    fn connection_ids_follow_the_seed() {
        let ids = |seed: u8| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &[seed; 32]);
            let mut ids = ConnectionIds { key, made: 0 };
            [ids.generate_cid(), ids.generate_cid()]
        };
        assert_ne!(ids(1)[0], ids(1)[1]);
        assert_eq!(ids(1), ids(1));
        assert_ne!(ids(1), ids(2));
    }

    #[test]
    fn address_in_use_is_named() {
        let first = bind_socket("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = first.local_addr().unwrap();
        let error = bind_socket(address).unwrap_err().to_string();
        assert!(error.starts_with(&format!("cannot listen on {address}: Address")), "{error}");
    }
}
