//! One HTTP/2 connection, driven by one task on the `h2` crate.
//!
//! In: an accepted stream. Out: responses. Unlike hyper, this spawns no task for a request: those of the [`fast_path`]
//! are served on arrival or join the [`blocked`] requests of their room, and the handlers of all others are polled
//! here. Whatever one turn produces, such as a part and the playlist that lists it, leaves in one system call.

mod muted;
mod response;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use h2::{Ping, PingPong, Reason, RecvStream};
use http::header::{HOST, RANGE, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;
use transport::congestion;
use transport::signal::Signal;
use transport::socket::{ConnectionGuard, Corked, Transport};

use super::blocked::{self, BlockEnd, PendingResponse};
use super::connection::MAX_HEAD_BYTES;
use super::ending::{End, Ending, Ends};
use super::fast_path::{self, FastPath, Get};
use super::stream::Watched;
use super::{RequestHead, Server, respond_isolated};
use crate::http::connection::Conn;
use crate::http::progress::InFlight;
use crate::http::request_body::RequestBody;
use crate::http::{accept, client_info};
use crate::metrics::Refusal;
use muted::MutedWaker;
use response::{Chunk, Queued, Responder, Unread};

/// Concurrent streams of a connection; further ones are refused. A player needs a handful.
const MAX_STREAMS: usize = 64;
/// Bytes of a streamed response that are buffered before its flow control takes over. They delay a change of rendition.
const MAX_SEND_BUFFER_BYTES: usize = 16 * 1024;
/// Unread request bodies of a connection: more than the longest one on every stream.
const RECEIVE_WINDOW_BYTES: u32 = 1024 * 1024;
/// Interval of pings, and time limit for the peer's response.
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// Unsent bytes in the kernel from which writes wait. Behind a long queue, a cancelled response would still be sent, and
/// would delay the one that replaces it.
const NOTSENT_LOWAT_BYTES: u32 = 16 * 1024;
/// Time for which a connection that has ended in order waits for the peer to close.
const LINGER: Duration = Duration::from_secs(5);

/// With the socket boxed, it fits into a smaller size class of the allocator.
type Framing = h2::server::Connection<Box<Watched<Corked>>, Chunk>;

/// Serves HTTP/2 until the connection ends.
pub(super) async fn serve(
    app: Arc<Server>,
    stream: Transport,
    ahead: Bytes,
    conn: Arc<Conn>,
    ending: Ending,
    _guard: ConnectionGuard,
) {
    if SockRef::from(stream.tcp()).set_tcp_notsent_lowat(NOTSENT_LOWAT_BYTES).is_err() {
        return;
    }
    let ends = Ends::new(&conn, &ending, app.config.timeouts);
    let mut driver = Driver { socket: Corked::new(stream), ends, conn: Arc::clone(&conn) };
    let io = Watched::new(driver.socket.clone(), ahead, Arc::clone(&conn));
    let Some(mut framing) = Box::pin(driver.handshake(&app, io)).await else { return };
    let mut silence = Signal::new(until_silent(framing.ping_pong().expect("taken only here")));
    let waker = MutedWaker::of_task().await;
    let mut requests = Requests {
        app: &app,
        conn: &conn,
        blocked: Vec::new(),
        queued: Vec::new(),
        handlers: FuturesUnordered::new(),
    };
    let served = driver.run(&app, |cx, shuts_down| {
        if shuts_down {
            framing.graceful_shutdown();
        }
        if silence.poll_unpin(cx).is_ready() {
            return Poll::Ready(Ok(false));
        }
        requests.poll(cx, &mut framing, &waker).map_ok(|()| true)
    });
    match served.await {
        // Boxed, like the handshake: an open connection needs no room for it.
        Some(Ok(true)) => {
            Box::pin(ending.abort.run_until_cancelled(linger(driver.socket))).await;
        }
        Some(Err(error)) => tracing::debug!(peer = %conn.peer(), %error, "connection failed"),
        Some(Ok(false)) | None => {}
    }
}

/// Reads until the peer closes. A frame that reached a closed socket would cause a reset, which discards the responses
/// that the peer has not read yet (RFC 9112, 9.6).
async fn linger(mut socket: Corked) {
    let closed = async {
        socket.shutdown().await.ok();
        tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(LINGER, closed).await;
}

/// Flushes the socket and applies the time limits.
struct Driver {
    socket: Corked,
    ends: Ends,
    conn: Arc<Conn>,
}

impl Driver {
    async fn handshake(&mut self, app: &Server, io: Watched<Corked>) -> Option<Box<Framing>> {
        let mut handshake = h2::server::Builder::new()
            .max_concurrent_streams(MAX_STREAMS as u32)
            // A proxy may cancel all of them in one write.
            .max_pending_accept_reset_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEAD_BYTES as u32)
            .max_send_buffer_size(MAX_SEND_BUFFER_BYTES)
            .initial_connection_window_size(RECEIVE_WINDOW_BYTES)
            .handshake(Box::new(io));
        let mut is_closing = false;
        let framing = self.run(app, |cx, shuts_down| {
            is_closing |= shuts_down;
            handshake.poll_unpin(cx)
        });
        let mut framing = Box::new(framing.await?.ok()?);
        if is_closing {
            framing.graceful_shutdown();
        }
        Some(framing)
    }

    /// Polls `step` to its result, with a flag when a graceful shutdown begins. None if the connection is cut first.
    async fn run<T>(
        &mut self,
        app: &Server,
        mut step: impl FnMut(&mut Context<'_>, bool) -> Poll<T>,
    ) -> Option<T> {
        poll_fn(|cx| {
            let mut shuts_down = false;
            loop {
                match (step(cx, shuts_down), self.socket.poll_uncork(cx)) {
                    (Poll::Ready(result), _) => return Poll::Ready(Some(result)),
                    (_, Poll::Ready(Err(_))) => return Poll::Ready(None),
                    (_, flushed) => self.conn.set_full(flushed.is_pending()),
                }
                if self.conn.last_poll().take_speed_up() {
                    congestion::restart(self.socket.tcp());
                }
                if let End::Now(why) = ready!(self.ends.poll(cx)) {
                    why.into_iter().for_each(|why| app.refuse(why));
                    return Poll::Ready(None);
                }
                shuts_down = true;
            }
        })
        .await
    }
}

/// Resolves when the peer no longer responds to pings.
async fn until_silent(mut pings: PingPong) {
    loop {
        tokio::time::sleep(PING_INTERVAL).await;
        let Ok(Ok(_)) = tokio::time::timeout(PING_INTERVAL, pings.ping(Ping::opaque())).await
        else {
            return;
        };
    }
}

/// The requests in progress, of which [`MAX_STREAMS`] bounds each kind.
struct Requests<'a> {
    app: &'a Arc<Server>,
    conn: &'a Arc<Conn>,
    blocked: Vec<(PendingResponse, Box<Parts>, Responder)>,
    /// Responses of this turn. Most are written in it, and need no timer.
    queued: Vec<Queued>,
    handlers: FuturesUnordered<BoxFuture<'a, ()>>,
}

impl Requests<'_> {
    /// Serves requests until the connection has closed.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        framing: &mut Framing,
        waker: &MutedWaker,
    ) -> Poll<Result<(), h2::Error>> {
        let mut next = None;
        loop {
            waker.muted(|| {
                match next.take() {
                    Some((request, responder)) => self.accept(cx, request, responder),
                    None => self.poll_blocked(cx, 0),
                }
                while !self.handlers.is_empty() && self.handlers.poll_next_unpin(cx).is_ready() {}
            });
            match framing.poll_accept(&mut waker.context()) {
                Poll::Ready(Some(request)) => next = Some(request?),
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Pending if self.watch_unwritten() => {}
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// Gives the queued responses that are not written yet a time limit. Returns whether there are any.
    fn watch_unwritten(&mut self) -> bool {
        let (app, before) = (self.app, self.handlers.len());
        for queued in self.queued.drain(..).filter(|queued| !queued.is_written()) {
            let finished = queued.finish(app.config.timeouts.response);
            self.handlers.push(Box::pin(finished.map(|result| count_unread(app, result))));
        }
        self.handlers.len() > before
    }

    fn accept(&mut self, cx: &Context<'_>, request: Request<RecvStream>, responder: Responder) {
        let (head, body) = request.into_parts();
        match body.is_end_stream().then(|| self.fast_path(&head)).flatten() {
            Some(FastPath::Respond(request, document))
                if let Some(reply) = request.reply(self.app, &document) =>
            {
                self.queued.extend(response::send_whole(
                    responder,
                    reply,
                    InFlight::begin(self.conn),
                ));
            }
            Some(FastPath::Block(request, seen)) => {
                // Cancelled streams do not count towards the limit that `h2` enforces.
                if self.blocked.len() >= MAX_STREAMS {
                    let mut cx = Context::from_waker(Waker::noop());
                    self.blocked.retain_mut(|(.., stream)| stream.poll_reset(&mut cx).is_pending());
                }
                let pending = blocked::join(self.app, self.conn, None, request, &seen);
                self.blocked.push((pending, Box::new(head), responder));
                self.poll_blocked(cx, self.blocked.len() - 1);
            }
            _ => self.handle(head, RequestBody::Http2(body), responder),
        }
    }

    fn fast_path(&self, head: &Parts) -> Option<FastPath> {
        let (headers, peer) = (&head.headers, self.conn.peer());
        if head.method != Method::GET || headers.contains_key(RANGE) {
            return None;
        }
        let get = Get {
            path: head.uri.path(),
            credentials: client_info::credentials(head.uri.query(), headers),
            peer: SocketAddr::new(self.app.proxies.viewer(peer.ip(), headers), peer.port()),
            agent: headers.get(USER_AGENT).map(HeaderValue::as_bytes).unwrap_or_default(),
            gzip: accept::gzip(headers),
        };
        fast_path::admit(self.app, self.conn, &get)
    }

    /// Responds to the blocked requests from `index` on whose wait has ended.
    fn poll_blocked(&mut self, cx: &Context<'_>, mut index: usize) {
        while let Some((pending, ..)) = self.blocked.get(index) {
            let Poll::Ready((end, seat)) = pending.poll(cx, false, false) else {
                index += 1;
                continue;
            };
            let (_, head, responder) = self.blocked.remove(index);
            let Some(seat) = seat else { continue };
            let reply = match end {
                BlockEnd::Published(document) => {
                    document.count_wake(&self.app.metrics);
                    seat.request.reply(self.app, &document)
                }
                BlockEnd::TimedOut => Some(seat.timed_out(self.app)),
                _ => None,
            };
            match reply {
                Some(reply) => {
                    self.queued.extend(response::send_whole(responder, reply, seat.in_flight));
                }
                None => self.handle(*head, RequestBody::Empty, responder),
            }
        }
    }

    /// Passes a request to the general handlers.
    #[inline(never)] // Their future takes several pages of the stack.
    fn handle(&self, mut head: Parts, body: RequestBody, mut responder: Responder) {
        let (app, conn, in_flight) = (self.app, self.conn, InFlight::begin(self.conn));
        if let Some(host) = head.uri.authority().and_then(|host| host.as_str().parse().ok()) {
            head.headers.entry(HOST).or_insert(host);
        }
        // Boxed, so that a streamed response does not keep the handler's memory.
        let handler =
            Box::pin(
                async move { respond_isolated(app, conn, RequestHead::new(&head, body)).await },
            );
        self.handlers.push(Box::pin(async move {
            let reply = tokio::select! {
                biased;
                _ = poll_fn(|cx| responder.poll_reset(cx)) => return,
                reply = handler => reply,
            };
            match reply {
                Some(reply) => count_unread(
                    app,
                    response::send(responder, reply, conn, in_flight, app.config.timeouts).await,
                ),
                None => responder.send_reset(Reason::INTERNAL_ERROR),
            }
        }));
    }
}

fn count_unread(app: &Server, result: Result<(), Unread>) {
    if result.is_err() {
        app.refuse(Refusal::SlowReader);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn peer_is_silent_only_when_it_ignores_pings() {
        let (near, far) = tokio::io::duplex(4096);
        let (_sender, mut client) = h2::client::handshake(far).await.unwrap();
        let mut server = h2::server::handshake(near).await.unwrap();
        let silent = tokio::spawn(until_silent(server.ping_pong().unwrap()));
        tokio::spawn(async move { server.accept().await.map(drop) });
        assert!(timeout(10 * PING_INTERVAL, &mut client).await.is_err());
        assert!(!silent.is_finished());
        timeout(3 * PING_INTERVAL, silent).await.unwrap().unwrap();
    }
}
