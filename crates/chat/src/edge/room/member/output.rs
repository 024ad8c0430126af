//! Output to a member: its answers and the room's ticks, as much as its socket takes.
//!
//! In: the room's window. Out: bytes on the socket. The buffers are shared; only what this socket has not taken yet
//! is kept here.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use wire::room::{Role, Server};

use super::{MAX_LAG, Member, SentCounts, ServeContext};
use crate::edge::metrics::CloseReason;
use crate::edge::tick::{Encoding, LeftWindow, Tick, Window, framed};
use transport::socket::Transport;

/// Ticks that a member may be behind before it is sent the lean form.
const MAX_BEHIND: u64 = 2;
/// Buffers in one `writev`.
const MAX_SLICES: usize = 16;

/// Fields of a member that a tick needs. They lie apart from the rest, in one cache line, because a pass over
/// thousands has none of them in its caches: the sockets in the kernel have taken their place since the last one.
pub(crate) struct MemberSocket {
    io: Transport,
    /// The number of the next tick it is sent.
    cursor: u64,
    pub(super) encoding: Encoding,
    /// Whether it has nothing else to be sent but ticks in the form for all members.
    is_plain: bool,
}

/// Result of handing a tick to a [`MemberSocket`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TickSent {
    /// It is sent.
    Complete,
    /// This part of its frame is left to be sent: see [`Member::send_first`].
    Partial(Bytes),
    /// Nothing is sent: the member is to be asked.
    Skipped,
}

impl MemberSocket {
    pub(crate) fn new(io: Transport, cursor: u64, encoding: Encoding) -> Self {
        Self { io, cursor, encoding, is_plain: false }
    }

    /// Sends the newest tick to a member that is up to date and owed nothing else, as nearly all are.
    pub(crate) fn send_tick(
        &mut self,
        number: u64,
        tick: &Tick,
        sent: &mut SentCounts,
    ) -> TickSent {
        if !self.is_plain || self.cursor != number || tick.is_private() || tick.has_direct() {
            return TickSent::Skipped;
        }
        let frame = tick.frame(self.encoding, false);
        let Ok(written) = self.io.send(frame) else { return TickSent::Skipped };
        self.cursor += 1;
        sent.frames += 1;
        sent.bytes += written as u64;
        if written == frame.len() {
            TickSent::Complete
        } else {
            TickSent::Partial(frame.slice(written..))
        }
    }

    /// Notes after every turn of the member what the next tick needs to know of it.
    pub(crate) fn update(&mut self, member: &Member) {
        self.is_plain = member.out.is_empty()
            && member.closing.is_none()
            && !member.permissions.moderate
            && member.user.r() != Role::Host;
    }

    /// Whether the last buffer of `out` can be withdrawn: the first may be half sent, and more may be encrypted.
    pub(super) fn can_withdraw_last(&self, out: &VecDeque<Bytes>) -> bool {
        let before: usize = out.iter().rev().skip(1).map(Bytes::len).sum();
        before >= self.io.committed().max(1)
    }

    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }

    /// Pending only if the socket is full. tokio's own also is when the shard has used up its budget.
    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.io.try_write_vectored(slices) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Pin::new(&mut self.io).poll_write_vectored(cx, slices)
            }
            written => Poll::Ready(written),
        }
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> bool {
        Pin::new(&mut self.io).poll_flush(cx).is_ready()
    }
}

impl Member {
    /// Has the rest of a frame sent before anything else.
    pub(crate) fn send_first(
        &mut self,
        ctx: &mut ServeContext<'_>,
        rest: Bytes,
    ) -> Option<CloseReason> {
        self.push(rest);
        self.flush(ctx)
    }

    /// Writes what is due, as much as the socket takes.
    pub(crate) fn flush(&mut self, ctx: &mut ServeContext<'_>) -> Option<CloseReason> {
        let mut cx = Context::from_waker(ctx.waker);
        loop {
            if self.out.is_empty() {
                self.blocked_since = None;
                if let Some(closing) = self.closing {
                    // The peer that asked for the end has its answer; the other's is waited for.
                    let flushed = ctx.socket.poll_flush(&mut cx);
                    return (closing.answered && flushed).then_some(CloseReason::Left);
                }
                match self.next_tick(ctx) {
                    Ok(true) => {}
                    Ok(false) => {
                        ctx.socket.poll_flush(&mut cx);
                        return None;
                    }
                    Err(LeftWindow) => return self.close(ctx, CloseReason::Slow, None),
                }
            }
            let mut slices = [IoSlice::new(&[]); MAX_SLICES];
            let count = self.out.len().min(MAX_SLICES);
            slices.iter_mut().zip(&self.out).for_each(|(slot, bytes)| *slot = IoSlice::new(bytes));
            match ctx.socket.poll_write(&mut cx, &slices[..count]) {
                Poll::Ready(Ok(0)) => return Some(CloseReason::Left),
                Poll::Ready(Ok(written)) => {
                    ctx.sent.bytes += written as u64;
                    self.blocked_since = None;
                    self.advance(written);
                }
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::Interrupted => {}
                Poll::Ready(Err(_)) => return Some(CloseReason::Left),
                Poll::Pending => {
                    self.has_blocked = true;
                    let since = *self.blocked_since.get_or_insert(ctx.now);
                    return (ctx.now - since >= MAX_LAG).then_some(CloseReason::Slow);
                }
            }
        }
    }

    fn advance(&mut self, mut written: usize) {
        while let Some(front) = self.out.front_mut() {
            if written < front.len() {
                front.advance(written);
                return;
            }
            written -= front.len();
            self.out.pop_front();
        }
    }

    /// Takes the next ticks of the window; false if there are none.
    fn next_tick(&mut self, ctx: &mut ServeContext<'_>) -> Result<bool, LeftWindow> {
        let window = ctx.room.window.read();
        let window: &Window = &window;
        let behind = window.next().saturating_sub(ctx.socket.cursor);
        self.lean = behind > if self.lean { 0 } else { MAX_BEHIND };
        // Otherwise the node is late, and a disconnect would only add a join to its load.
        let is_own_lag = std::mem::take(&mut self.has_blocked);
        while self.out.len() < MAX_SLICES {
            let Some(tick) = window.get(ctx.socket.cursor)? else { break };
            if is_own_lag && ctx.now.saturating_duration_since(tick.at) >= MAX_LAG {
                return Err(LeftWindow);
            }
            ctx.socket.cursor += 1;
            if let Some(batch) = tick.batch_of(&self.user, self.lean) {
                self.out.push_back(framed(&Server::B(batch), ctx.socket.encoding));
                ctx.sent.frames += 1;
            } else if !tick.is_private() {
                self.out.push_back(tick.frame(ctx.socket.encoding, self.lean).clone());
                ctx.sent.frames += 1;
                ctx.sent.lean_frames += u64::from(self.lean);
            }
            if self.permissions.moderate
                && let Some(frame) = tick.for_moderators(ctx.socket.encoding)
            {
                self.out.push_back(frame.clone());
            }
        }
        Ok(!self.out.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::{TlsConnector, rustls};
    use transport::certificate::{Certificate, TlsFiles};
    use transport::websocket::frame::{self, Opcode};

    use super::*;

    /// A member's socket over TLS, and its peer, which reads nothing.
    async fn wss() -> (MemberSocket, impl Sized) {
        let folder = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let files = TlsFiles { cert: folder.path().join("cert"), key: folder.path().join("key") };
        std::fs::write(&files.cert, made.cert.pem()).unwrap();
        std::fs::write(&files.key, made.signing_key.serialize_pem()).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let client = rustls::ClientConfig::builder_with_provider(wire::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let client = TlsConnector::from(Arc::new(client.with_no_client_auth()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (tcp, _) = listener.accept().await.unwrap();
        let io = Transport::accept(tcp, Certificate::load(files, &[]).unwrap().current());
        let (io, peer) =
            tokio::try_join!(io, client.connect("localhost".try_into().unwrap(), peer)).unwrap();
        let encoding = Encoding { form: wire::room::model::Form::Json, deflate: false };
        (MemberSocket::new(io, 0, encoding), peer)
    }

    #[tokio::test]
    async fn pong_is_not_replaced_once_it_is_partly_written() {
        let (socket, _peer) = wss().await;
        let pong = Bytes::from(frame::control(Opcode::Pong, b"1"));
        let mut out = VecDeque::from([pong.slice(1..)]);
        assert!(!socket.can_withdraw_last(&out), "it is first, so its start may be sent");
        out.push_back(pong.clone());
        assert!(socket.can_withdraw_last(&out));

        // When the socket is full, the last write is encrypted whole but only partly reported.
        let write = [&[0; 8000][..], &pong].concat();
        let mut written = write.len();
        while written == write.len() {
            written = socket.io.send(&write).unwrap();
        }
        let before = Bytes::from(vec![0; 8000_usize.saturating_sub(written)]);
        let mut out = VecDeque::from([before, pong.clone()]);
        assert!(!socket.can_withdraw_last(&out), "it is encrypted");
        out.push_back(pong);
        assert!(socket.can_withdraw_last(&out));
    }

    #[tokio::test]
    async fn busy_shard_does_not_take_a_socket_for_full() {
        let (mut socket, _peer) = wss().await;
        while tokio::task::coop::has_budget_remaining() {
            tokio::task::coop::consume_budget().await;
        }
        let mut cx = Context::from_waker(std::task::Waker::noop());
        let written = socket.poll_write(&mut cx, &[IoSlice::new(b"tick")]);
        assert!(matches!(written, Poll::Ready(Ok(4))), "{written:?}");
    }
}
