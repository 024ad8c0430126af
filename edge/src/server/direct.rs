//! HLS over HTTP/1.1, answered without hyper: the requests of a crowd, at half the cost.
//!
//! In: an accepted socket. Out: answered requests, until one arrives that is not a plain GET of HLS; then the
//! socket goes on to hyper with every byte not yet answered ([`Left::ToHyper`]), which judges malformed requests
//! too. The clock and the ways to end are the same ([`super::progress`], [`super::ending`]).
//!
//! Requests for a shared document are answered from what is [`ready`] ([`fast_path`]), or as soon as it is published,
//! by a task that writes to all waiting sockets ([`blocked`]). The rest takes the path of all requests
//! ([`super::respond`]).

mod head;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use http::header::CONNECTION;
use transport::socket::Transport;

use super::blocked::{self, BlockEnd, PendingResponse};
use super::connection::MAX_HEAD_BYTES;
use super::ending::{End, Ending, Ends};
use super::fast_path::{self, FastPath, Get};
use super::respond_isolated;
use crate::http::connection::Conn;
use crate::http::progress::InFlight;
use crate::http::reply::Reply;
use crate::protocols::hls::ready::Ready;
use crate::server::Server;
use crate::session::Credentials;
use head::{FullRequest, Parsed, PlainGet};

/// Size of one read: requests are shorter.
const READ_BYTES: usize = 2048;

/// Reasons why the direct path ends.
pub(super) enum Left {
    /// The connection has ended, or is to end.
    Closed,
    /// Hyper goes on, beginning with these bytes.
    ToHyper(Bytes),
}

/// Answers requests on `stream`, of which `ahead` has been read, as long as they are GETs of HLS.
pub(super) async fn serve(
    app: &Arc<Server>,
    conn: &Arc<Conn>,
    stream: &Arc<Transport>,
    ahead: Bytes,
    ending: &Ending,
) -> Left {
    let last = AtomicBool::new(false);
    let direct = Direct { app, conn, stream, last: &last };
    let mut ends = Ends::new(conn, ending, app.config.timeouts);
    let mut requests = pin!(direct.run(ahead));
    std::future::poll_fn(|cx| {
        loop {
            if let Poll::Ready(left) = requests.as_mut().poll(cx) {
                return Poll::Ready(left);
            }
            match ready!(ends.poll(cx)) {
                End::Politely if conn.progress().is_between_requests() => {
                    return Poll::Ready(Left::Closed);
                }
                // The answer in progress says that it is the last.
                End::Politely => last.store(true, Ordering::Relaxed),
                End::Now(why) => {
                    why.into_iter().for_each(|why| app.refuse(why));
                    return Poll::Ready(Left::Closed);
                }
            }
        }
    })
    .await
}

struct Direct<'a> {
    app: &'a Arc<Server>,
    conn: &'a Arc<Conn>,
    stream: &'a Arc<Transport>,
    /// Whether the connection ends with the answer in progress.
    last: &'a AtomicBool,
}

/// The next action for the received bytes.
enum Next {
    /// Wait for more.
    Read,
    /// Send this, the answer to the request that came first.
    Send(Ready),
    /// Wait for the answer to the request with this head to be sent.
    Wait(PendingResponse, Bytes),
    /// Have the request with this head answered by its handler.
    RequestHead(Bytes),
    Leave(Left),
}

impl Direct<'_> {
    async fn run(&self, ahead: Bytes) -> Left {
        // Bytes that were received and not answered: an idle connection owns no buffer.
        let mut kept = BytesMut::from(&ahead[..]);
        let mut is_new = !kept.is_empty();
        loop {
            let done = match self.next(&mut kept, !is_new) {
                Next::Read => {
                    if !kept.is_empty() {
                        self.conn.progress().read();
                    }
                    if self.stream.readable().await.is_err() {
                        return Left::Closed;
                    }
                    is_new = false;
                    continue;
                }
                Next::Send(ready) => self.send(&ready).await.is_ok(),
                Next::Wait(held, head) => self.wait(held, &head, &mut kept).await,
                Next::RequestHead(head) => Box::pin(self.request(&head, &mut kept)).await,
                Next::Leave(left) => return left,
            };
            if !done || self.last.load(Ordering::Relaxed) {
                return Left::Closed;
            }
            is_new = !kept.is_empty();
            if !is_new {
                kept = BytesMut::new();
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Looks at what is `kept`, and if `more` at what the socket has, for a request.
    fn next(&self, kept: &mut BytesMut, more: bool) -> Next {
        let mut scratch = [0; READ_BYTES];
        let fresh = match if more { self.stream.try_read(&mut scratch) } else { Ok(0) } {
            Ok(0) if more => return Next::Leave(Left::Closed),
            Ok(read) => scratch.get(..read).unwrap_or_default(),
            Err(error) if is_no_error(&error) => return Next::Read,
            Err(_) => return Next::Leave(Left::Closed),
        };
        if !kept.is_empty() {
            kept.extend_from_slice(fresh);
            let (next, used) = self.look(kept);
            kept.advance(used);
            return next;
        }
        // Most requests come whole and alone: nothing of them is kept.
        let (next, used) = self.look(fresh);
        kept.extend_from_slice(fresh.get(used..).unwrap_or_default());
        next
    }

    /// The action for the request at the begin of `bytes`, and its length if it is dealt with.
    fn look(&self, bytes: &[u8]) -> (Next, usize) {
        let leave = || Next::Leave(Left::ToHyper(Bytes::copy_from_slice(bytes)));
        match head::parse(bytes) {
            Parsed::PlainGet(plain, length) => {
                let fallback = || Next::RequestHead(Bytes::copy_from_slice(plain.head));
                (self.fast_path(&plain).unwrap_or_else(fallback), length)
            }
            Parsed::Partial if bytes.len() < MAX_HEAD_BYTES => (Next::Read, 0),
            Parsed::Partial | Parsed::Other => (leave(), bytes.len()),
        }
    }

    fn fast_path(&self, plain: &PlainGet<'_>) -> Option<Next> {
        if plain.ranged {
            return None;
        }
        let (head, mut peer) = (|| Bytes::copy_from_slice(plain.head), self.conn.peer());
        if self.app.proxies.contain(peer.ip()) {
            let whole = FullRequest::read(&head())?;
            peer.set_ip(self.app.proxies.viewer(peer.ip(), whole.request().headers));
        }
        let (query, agent) = (plain.query.unwrap_or_default(), plain.agent.unwrap_or_default());
        let credentials = Credentials { query, fallback: plain.watch_token };
        let get = Get { path: plain.path, credentials, peer, agent, gzip: plain.gzip };
        Some(match fast_path::admit(self.app, self.conn, &get)? {
            FastPath::Respond(request, document) => Next::Send(request.ready(self.app, &document)?),
            FastPath::Block(request, seen) => {
                let socket = Some(Arc::clone(self.stream));
                Next::Wait(blocked::join(self.app, self.conn, socket, request, &seen), head())
            }
        })
    }

    /// Has the handler answer; false when the connection is over. Callers box this: handlers need ten
    /// kilobytes, which each connection would have for good and each request would move.
    async fn request(&self, head: &Bytes, behind: &mut BytesMut) -> bool {
        let Some(request) = FullRequest::read(head) else { return false };
        let mut in_flight = InFlight::begin(self.conn);
        let reply = tokio::select! {
            biased;
            reply = respond_isolated(self.app, self.conn, request.request()) => reply,
            () = self.gone(behind) => return false,
        };
        let Some(reply) = reply else { return false };
        in_flight.sends_a_body();
        self.reply(reply).await
    }

    /// Waits in a crowd for the answer; false when the connection is over.
    async fn wait(&self, held: PendingResponse, head: &Bytes, behind: &mut BytesMut) -> bool {
        let (over, seat) = loop {
            let is_pipelined = !behind.is_empty();
            let over = std::future::poll_fn(|cx| {
                held.poll(cx, self.last.load(Ordering::Relaxed), is_pipelined)
            });
            if behind.len() >= MAX_HEAD_BYTES {
                break over.await;
            }
            tokio::select! {
                biased;
                over = over => break over,
                readable = self.stream.readable() => if readable.is_err() || !self.take(behind) {
                    return false;
                }
            }
        };
        // Held to the last byte: a request in progress is finished also by a node that shuts down.
        let Some(seat) = seat else { return true };
        match over {
            BlockEnd::Answered => true,
            BlockEnd::Partial(ready, done) => self.go_on(&ready, done).await.is_ok(),
            BlockEnd::Fallback | BlockEnd::Published(_) => {
                Box::pin(self.request(head, behind)).await
            }
            BlockEnd::TimedOut => self.reply(seat.timed_out(self.app)).await,
        }
    }

    /// Reads what the viewer sends ahead; false when it has left.
    fn take(&self, behind: &mut BytesMut) -> bool {
        let mut scratch = [0; READ_BYTES];
        match self.stream.try_read(&mut scratch) {
            Ok(0) => false,
            Ok(read) => {
                behind.extend_from_slice(scratch.get(..read).unwrap_or_default());
                true
            }
            Err(error) => is_no_error(&error),
        }
    }

    /// Resolves when the viewer leaves while it waits. What it sends meanwhile is kept, up to a head's
    /// length: players that send requests ahead send few.
    async fn gone(&self, behind: &mut BytesMut) {
        while behind.len() < MAX_HEAD_BYTES {
            if self.stream.readable().await.is_err() || !self.take(behind) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    async fn reply(&self, mut reply: Reply) -> bool {
        // The node drains: what the answer says is also done.
        if reply.headers_mut().remove(CONNECTION).is_some() {
            self.last.store(true, Ordering::Relaxed);
        }
        let ready = Ready::new(reply, self.last.load(Ordering::Relaxed));
        debug_assert!(ready.is_some(), "HLS has no endless bodies");
        match ready {
            Some(ready) => self.go_on(&ready, 0).await.is_ok(),
            None => false,
        }
    }

    /// Sends an answer that is usually taken whole.
    async fn send(&self, ready: &Ready) -> io::Result<()> {
        let sent = match ready.begin(self.stream) {
            Ok(sent) if sent == ready.len() => {
                self.conn.progress().answered();
                return Ok(());
            }
            Ok(sent) => sent,
            Err(error) if is_no_error(&error) => 0,
            Err(error) => return Err(error),
        };
        let mut in_flight = InFlight::begin(self.conn);
        in_flight.sends_a_body();
        self.go_on(ready, sent).await
    }

    /// Sends what follows the first `done` bytes.
    async fn go_on(&self, ready: &Ready, mut done: usize) -> io::Result<()> {
        while done < ready.len() {
            match ready.send(self.stream, done) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    done += written;
                    self.conn.progress().write(false);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.conn.progress().write(true);
                    self.stream.tcp().writable().await?;
                }
                Err(error) if is_no_error(&error) => {}
                Err(error) => return Err(error),
            }
        }
        self.conn.progress().flushed();
        Ok(())
    }
}

/// Errors after which the same is tried again.
fn is_no_error(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}
