//! Accepts viewers: a permit before each accept, a limit per address, TLS, and HTTP/2 by its preface.
//!
//! In: the viewer port. Out: a task per connection, tracked so that a shutdown can wait for it. Balancers that
//! send PROXY headers name the client, whose address then counts. An accept error backs off; it never ends the
//! listener. Addresses with too many connections, or with too many new ones, are refused with a reason
//! ([`turned`]).

mod turned;

use std::fmt::Display;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use auth::limits::{ConcurrencyLimits, Operation};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use http::StatusCode;
use overload::{Descriptor, Overloaded, Resource};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;
use transport::certificate::Certificate;
use transport::socket::{ConnectionGuard, Transport};
use transport::{listen, proxy_header};
use wire::control::Network;

use super::connection::serve_http1;
use super::direct::{self, Left};
use super::ending::Ending;
use super::http2;
use crate::http::connection::Conn;
use crate::metrics::{Metrics, Refusal};
use crate::server::Server;
pub(crate) use turned::Turned;

/// Pause after an accept error such as "too many open files".
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// Least interval between two such log lines.
const WARN_EVERY: Duration = Duration::from_secs(1);
/// Seconds after which an address that has all its connections may retry.
const FULL_RETRY_S: u32 = 5;
/// First bytes of an HTTP/2 client with prior knowledge (RFC 9113 section 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Rules by which the viewer port admits connections.
pub(crate) struct Listener {
    /// Networks whose connections begin with a PROXY header.
    pub(crate) balancers: Vec<Network>,
    pub(crate) certificate: Option<Arc<Certificate>>,
    pub(crate) permits: Arc<Semaphore>,
    pub(crate) addresses: Arc<ConcurrencyLimits<IpAddr>>,
    pub(crate) turned: Turned,
    pub(crate) app: Arc<Server>,
    pub(crate) ending: Ending,
    pub(crate) tasks: TaskTracker,
}

impl Listener {
    /// Accepts from `tcp` until the node drains. Dropping `tcp` then refuses new connections.
    pub(crate) async fn run(self, tcp: TcpListener) {
        let this = Arc::new(self);
        let drain = this.ending.drain.clone();
        let mut quiet_until = Instant::now();
        loop {
            let permit = async {
                this.app.config.admission.pace_connection().await;
                Arc::clone(&this.permits).acquire_owned().await
            };
            let Some(Ok(permit)) = drain.run_until_cancelled(permit).await else { return };
            let Some(accepted) = drain.run_until_cancelled(listen::accept(&tcp)).await else {
                return;
            };
            match accepted {
                Ok((tcp, peer)) if this.app.config.admission.classify(&tcp) >= Descriptor::Last => {
                    this.refuse_for_files(tcp, peer);
                }
                Ok((tcp, peer)) if this.is_balancer(peer) => {
                    let connection = Arc::clone(&this).admit_behind(tcp, peer, permit);
                    this.tasks.spawn(connection);
                }
                Ok((tcp, peer)) => this.admit(tcp, peer, permit),
                Err(error) if is_of_the_peer(&error) => {}
                Err(error) => {
                    if Instant::now() >= quiet_until {
                        tracing::warn!(%error, "viewer connections not accepted; retrying");
                        quiet_until = Instant::now() + WARN_EVERY;
                    }
                    let _ = drain.run_until_cancelled(tokio::time::sleep(ACCEPT_BACKOFF)).await;
                }
            }
        }
    }

    /// Keeps a connection out of the reserve of file descriptors.
    fn refuse_for_files(&self, tcp: TcpStream, peer: SocketAddr) {
        let why = Overloaded(Resource::Files);
        self.app.refuse(Refusal::Overloaded);
        log_refused(&self.app, peer, Refusal::Overloaded.label(), &why);
        if self.app.config.admission.classify(&tcp) == Descriptor::Last {
            let why = format!("{why}; use another edge or try again later");
            self.turned.away(tcp, StatusCode::SERVICE_UNAVAILABLE, &why, FULL_RETRY_S);
        }
    }

    fn is_balancer(&self, peer: SocketAddr) -> bool {
        self.balancers.iter().any(|network| network.contains(peer.ip()))
    }

    /// Admits the client that `balancer` names in a PROXY header.
    async fn admit_behind(
        self: Arc<Self>,
        mut tcp: TcpStream,
        balancer: SocketAddr,
        permit: OwnedSemaphorePermit,
    ) {
        let header = proxy_header::read(&mut tcp, self.app.config.timeouts.head);
        match self.ending.drain.run_until_cancelled(header).await {
            Some(Ok(client)) => self.admit(tcp, client.unwrap_or(balancer), permit),
            // Health checks connect and leave.
            Some(Err(proxy_header::Error::Io(_))) | None => {}
            Some(Err(error)) => {
                self.app.refuse(Refusal::ProxyHeader);
                log_refused(&self.app, balancer, Refusal::ProxyHeader.label(), &error);
            }
        }
    }

    fn admit(&self, tcp: TcpStream, peer: SocketAddr, permit: OwnedSemaphorePermit) {
        let (metrics, limits) = (&self.app.metrics, &self.app.config.limits);
        let is_proxy = self.app.proxies.contain(peer.ip());
        let of_address = (!is_proxy).then(|| limits.address(peer.ip()));
        let accounts: Vec<_> = of_address.into_iter().chain([limits.node()]).collect();
        if let Err(over) = limits.charge(Operation::Connect, &accounts, Instant::now()) {
            metrics.refuse_over(&over);
            log_refused(&self.app, peer, over.reason(), &over);
            return self.turned.away(
                tcp,
                StatusCode::TOO_MANY_REQUESTS,
                &over.to_string(),
                over.retry_s,
            );
        }
        let address = match is_proxy {
            true => Some(self.addresses.free()),
            false => self.addresses.enter(peer.ip()),
        };
        let Some(address) = address else {
            metrics.refuse(Refusal::Address);
            let why = "too many connections from this address";
            log_refused(&self.app, peer, Refusal::Address.label(), &why);
            return self.turned.away(tcp, StatusCode::TOO_MANY_REQUESTS, why, FULL_RETRY_S);
        };
        let guard = ConnectionGuard::new(permit, address, &metrics.connections);
        if tcp.set_nodelay(true).is_err() {
            return; // it is gone already
        }
        self.app.config.select_congestion_control(&tcp);
        let (app, tasks) = (Arc::clone(&self.app), self.tasks.clone());
        let connection = Connection { app, ending: self.ending.clone(), peer, tasks };
        let certificate = self.certificate.clone();
        self.tasks.spawn(async move {
            let metrics = Arc::clone(&connection.app.metrics);
            let serve = connection.serve(tcp, certificate.as_deref(), guard);
            note_panic(&AssertUnwindSafe(serve).catch_unwind().await, &metrics, peer);
        });
    }
}

/// A panic costs only its connection: shared state is behind locks that do not poison.
fn note_panic(served: &std::thread::Result<()>, metrics: &Metrics, peer: SocketAddr) {
    if served.is_err() {
        metrics.panics.inc();
        tracing::error!(%peer, "viewer connection panicked");
    }
}

/// One line about a refused connection, unless there are too many of them.
fn log_refused(app: &Server, peer: SocketAddr, reason: &str, description: &dyn Display) {
    if let Some(omitted) = app.metrics.log_limit.admit(Instant::now()) {
        tracing::info!(%peer, reason, %description, omitted, "connection refused");
    }
}

/// State of a connection's task.
struct Connection {
    app: Arc<Server>,
    ending: Ending,
    peer: SocketAddr,
    tasks: TaskTracker,
}

/// A connection whose protocol is known.
struct Opened {
    stream: Transport,
    /// Bytes that were read to find it.
    ahead: Bytes,
    is_http2: bool,
}

impl Connection {
    async fn serve(
        self,
        tcp: TcpStream,
        certificate: Option<&Certificate>,
        guard: ConnectionGuard,
    ) {
        let opened = self.ending.drain.run_until_cancelled(self.open(tcp, certificate));
        let Some(Opened { stream, ahead, is_http2 }) = Box::pin(opened).await.flatten() else {
            return;
        };
        let Self { app, ending, peer, tasks } = self;
        let conn = Conn::new(peer, !is_http2);
        if is_http2 {
            // In a task of its own, which does not keep the 2 KiB that HTTP/1.1 needs.
            let metrics = Arc::clone(&app.metrics);
            let serve = AssertUnwindSafe(http2::serve(app, stream, ahead, conn, ending, guard));
            tasks
                .spawn(serve.catch_unwind().map(move |served| note_panic(&served, &metrics, peer)));
            return;
        }
        let stream = Arc::new(stream);
        let Left::ToHyper(ahead) = direct::serve(&app, &conn, &stream, ahead, &ending).await else {
            return stream.finish();
        };
        // Tasks that wrote to the socket in the meantime have released it: see `PendingResponse::poll`.
        if let Some(stream) = Arc::into_inner(stream) {
            // Boxed, so that connections of the direct path keep no room for hyper.
            Box::pin(serve_http1(app, stream, ahead, conn, &ending, guard)).await;
        }
    }

    /// Finds the protocol by the TLS handshake, or by the first bytes.
    async fn open(&self, mut tcp: TcpStream, certificate: Option<&Certificate>) -> Option<Opened> {
        let limit = self.app.config.timeouts.head;
        let Some(certificate) = certificate else {
            let sniffed = timeout(limit, sniff(&mut tcp)).await;
            let sniffed = sniffed.inspect_err(|_| self.app.refuse(Refusal::SlowRequest));
            let (ahead, is_http2) = sniffed.ok()?.ok()?;
            return Some(Opened { stream: tcp.into(), ahead, is_http2 });
        };
        let handshake = timeout(limit, Transport::accept(tcp, certificate.current())).await;
        match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(stream) => {
                Some(Opened { is_http2: stream.has_negotiated(b"h2"), stream, ahead: Bytes::new() })
            }
            Err(error) => {
                tracing::debug!(peer = %self.peer, %error, "TLS handshake failed");
                self.app.refuse(Refusal::Tls);
                None
            }
        }
    }
}

/// Reads until it is clear whether the peer speaks HTTP/2; returns what was read.
async fn sniff(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(Bytes, bool)> {
    let mut read = BytesMut::with_capacity(HTTP2_PREFACE.len());
    while read.len() < HTTP2_PREFACE.len() {
        let missing = HTTP2_PREFACE.len() - read.len();
        let n = stream.take(missing as u64).read_buf(&mut read).await?;
        if n == 0 || !HTTP2_PREFACE.starts_with(&read) {
            return Ok((read.freeze(), false));
        }
    }
    Ok((read.freeze(), true))
}

/// Errors of the connection that was to be accepted, not of this node (accept(2)).
fn is_of_the_peer(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted, TimedOut};
    matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted | TimedOut)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn http2_is_known_by_its_preface_alone() {
        for (input, http2) in [
            (HTTP2_PREFACE, true),
            (b"PRI * HTTP/1.1\r\n", false),
            (b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", false),
            (b"PRI", false),
            (b"", false),
        ] {
            let (read, found) = sniff(&mut &*input).await.unwrap();
            assert_eq!(found, http2);
            assert!(input.starts_with(&read));
        }
    }
}
