//! One member's connection: what it is still to be sent, what it says, and when it ends.
//!
//! In: readiness of its socket, the room's window, answers. Out: bytes on the socket, requests to the
//! room's task. Driven by its shard: it owns no task, and between two things to do no buffer.

mod output;

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use auth::ViewerGrant;
use auth::limits::ConcurrencySlot;
use bytes::Bytes;
use socket2::SockRef;
use tokio::io::ReadBuf;
use tokio::time::Instant;
use wire::room::model::{Accepted, Bye, Empty, Form, Refused, client_id};
use wire::room::{Client, Code, Server, User};

pub(crate) use self::output::{MemberSocket, TickSent};
use super::{ChatRoom, Decision, RoomAction, refusal};
use crate::edge::ClientSource;
use crate::edge::core::PING_MS;
use crate::edge::identity::{Known, Permissions};
use crate::edge::metrics::{CloseReason, SentCounts};
use crate::edge::removals::Removal;
use crate::edge::tick::{Encoding, framed};
use transport::socket::ConnectionGuard;
use transport::socket::Transport;
use transport::websocket::frame::{self, Opcode};
use transport::websocket::message::{Bounds, Message, Messages};

/// The longest frame of a client.
pub(crate) const MAX_FRAME: usize = 4 << 10;
/// The longest compressed message of a client, inflated.
const MAX_INFLATED: usize = 64 << 10;
/// Frames a client may send in [`FRAMES_WINDOW`].
const MAX_FRAMES: u32 = 120;
/// See [`MAX_FRAMES`].
const FRAMES_WINDOW: Duration = Duration::from_secs(60);
/// Answers that wait for a socket; one more and it is slow.
const MAX_ANSWERS: usize = 64;
/// Time for which a member may be behind, or take nothing.
const MAX_LAG: Duration = Duration::from_secs(5);
/// Time limit for the answer to a ping.
const PONG_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for the answer to a close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes the kernel keeps unsent for one member: what is more is lag, which is acted on here.
const NOTSENT_LOWAT_BYTES: u32 = 16 << 10;
/// Characters of the explanation of a frame that cannot be read; the rest is cut.
const MAX_WHY: usize = 200;
/// The answer to a frame of the kind that was not agreed upon.
pub(crate) const WRONG_FORM: &str = "JSON must be sent in text frames, Protobuf in binary frames";
/// Bytes read of one member in its ctx.
const READ_PER_TURN: usize = 16 << 10;

/// See the module.
pub(crate) struct Member {
    /// Start of the connection, in milliseconds of the room.
    joined_ms: u64,
    _guard: ConnectionGuard,
    _guest_slot: Option<ConcurrencySlot<IpAddr>>,
    pub(crate) user: Arc<User>,
    permissions: Permissions,
    grant: Box<ViewerGrant>,
    sid: String,
    source: ClientSource,
    incoming: Messages,
    lean: bool,
    out: VecDeque<Bytes>,
    /// Time at which the socket last took bytes, while some wait.
    blocked_since: Option<Instant>,
    /// Whether the socket was full since ticks were last taken.
    has_blocked: bool,
    heard: Instant,
    pinged: Option<Instant>,
    frames: (Instant, u32),
    /// The connection ends once `out` is sent, or the client has answered, or it is too late.
    closing: Option<Closing>,
}

#[derive(Debug, Clone, Copy)]
struct Closing {
    until: Instant,
    /// The client's close frame has come.
    answered: bool,
}

/// Results of one turn of a member.
pub(crate) struct ServeContext<'a> {
    pub(crate) room: &'a ChatRoom,
    pub(crate) socket: &'a mut MemberSocket,
    pub(crate) waker: &'a Waker,
    pub(crate) now: Instant,
    pub(crate) scratch: &'a mut [u8],
    pub(crate) sent: &'a mut SentCounts,
}

/// A member's request to the room.
pub(crate) struct Request {
    pub(crate) user: User,
    pub(crate) source: ClientSource,
    pub(crate) cid: String,
    pub(crate) action: RoomAction,
}

/// Parts of a member.
pub(crate) struct NewMember {
    pub(crate) io: Transport,
    pub(crate) guard: ConnectionGuard,
    /// A guest's place in the guest_slot of its address.
    pub(crate) guest_slot: Option<ConcurrencySlot<IpAddr>>,
    pub(crate) user: Arc<User>,
    pub(crate) permissions: Permissions,
    pub(crate) grant: Box<ViewerGrant>,
    pub(crate) sid: String,
    pub(crate) source: ClientSource,
    pub(crate) encoding: Encoding,
    pub(crate) incoming: Messages,
    pub(crate) cursor: u64,
    /// The answer to the hello, as a frame.
    pub(crate) welcome: Bytes,
}

impl Member {
    pub(crate) fn new(parts: NewMember) -> (Box<Self>, MemberSocket) {
        let NewMember {
            io,
            guard,
            guest_slot,
            user,
            permissions,
            grant,
            sid,
            source,
            encoding,
            ..
        } = parts;
        let (incoming, cursor, welcome) = (parts.incoming, parts.cursor, parts.welcome);
        let now = Instant::now();
        // Without it lag is seen later: in the kernel's buffers first.
        let _ = SockRef::from(io.tcp()).set_tcp_notsent_lowat(NOTSENT_LOWAT_BYTES);
        let member = Self {
            joined_ms: 0,
            _guard: guard,
            _guest_slot: guest_slot,
            user,
            permissions,
            grant,
            sid,
            source,
            incoming,
            lean: false,
            out: VecDeque::from([welcome]),
            blocked_since: None,
            has_blocked: false,
            heard: now,
            pinged: None,
            frames: (now, 0),
            closing: None,
        };
        (Box::new(member), MemberSocket::new(io, cursor, encoding))
    }

    /// Reads what has come and writes what is due. Requests go to `forward`. Returns the reason if the connection is
    /// over.
    pub(crate) fn serve(
        &mut self,
        ctx: &mut ServeContext<'_>,
        forward: &mut dyn FnMut(Request),
    ) -> Option<CloseReason> {
        if let Some(ended) = self.receive(ctx, forward) {
            return Some(ended);
        }
        self.flush(ctx)
    }

    /// Sends an answer.
    pub(crate) fn answer(
        &mut self,
        ctx: &mut ServeContext<'_>,
        answer: &Server,
    ) -> Option<CloseReason> {
        if self.closing.is_none() {
            self.push(framed(answer, Encoding { deflate: false, ..ctx.socket.encoding }));
        }
        if self.out.len() > MAX_ANSWERS {
            return Some(CloseReason::Slow);
        }
        self.flush(ctx)
    }

    /// Notes the start of the connection: earlier kicks and bans do not close it.
    pub(crate) fn start(&mut self, room: &ChatRoom) {
        self.joined_ms = room.connected(&self.user, self.source);
    }

    /// Whether one of these closes this connection.
    pub(crate) fn is_targeted(&self, removals: &[Removal]) -> bool {
        removals.iter().any(|it| it.closes(&self.user, self.source.address, self.joined_ms))
    }

    /// Closes the connection if the member's grant has ended. Cheap.
    pub(crate) fn check_grant(&mut self, ctx: &mut ServeContext<'_>) -> Option<CloseReason> {
        self.close(ctx, self.grant.end()?.into(), None)
    }

    /// Whether it is this connection of this user.
    pub(crate) fn is_session(&self, sid: &str, uid: &str) -> bool {
        self.sid == sid && self.user.id == uid
    }

    /// Decisions that depend on time alone, once a second.
    pub(crate) fn check_timeouts(&mut self, ctx: &mut ServeContext<'_>) -> Option<CloseReason> {
        if self.closing.is_some_and(|closing| ctx.now >= closing.until) {
            return Some(CloseReason::Left);
        }
        // Its socket may have drained while the shard was late.
        if self.blocked_since.is_some_and(|since| ctx.now - since >= MAX_LAG)
            && let Some(reason) = self.flush(ctx)
        {
            return Some(reason);
        }
        let now_s = ctx.room.shared.now_unix_ms() / 1000;
        if self.permissions.until_s.is_some_and(|until| now_s > until) {
            return self.close(ctx, CloseReason::Unauthorised, None);
        }
        let silent = ctx.now - self.heard;
        match self.pinged {
            Some(at) if ctx.now - at >= PONG_TIMEOUT => {
                return self.close(ctx, CloseReason::Silent, None);
            }
            None if silent >= Duration::from_millis(u64::from(PING_MS)) => {
                self.pinged = Some(ctx.now);
                return self.answer(ctx, &Server::Ping(Empty {}));
            }
            _ => {}
        }
        None
    }

    /// Closes the connection with a code, and tells the client where and after how many milliseconds to connect again.
    pub(crate) fn close(
        &mut self,
        ctx: &mut ServeContext<'_>,
        reason: CloseReason,
        retry: Option<(u32, Vec<String>)>,
    ) -> Option<CloseReason> {
        if self.closing.is_some() {
            return None;
        }
        ctx.room.shared.metrics.ended(reason);
        let code = reason.code().unwrap_or(1000);
        if let Some((after_ms, edges)) = retry {
            let farewell = Bye { code: u32::from(code), after_ms: Some(after_ms), edges };
            let encoding = Encoding { deflate: false, ..ctx.socket.encoding };
            self.push(framed(&Server::Bye(farewell), encoding));
        }
        self.send_close(ctx, code, close_text(reason, self.permissions.is_guest))
    }

    /// Names this connection, and by it when it comes again.
    pub(crate) fn sid(&self) -> &str {
        &self.sid
    }

    /// Whether its end is counted already.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.is_some()
    }

    fn send_close(
        &mut self,
        ctx: &mut ServeContext<'_>,
        code: u16,
        reason: &str,
    ) -> Option<CloseReason> {
        self.push(frame::close_with(code, reason).into());
        self.closing = Some(Closing { until: ctx.now + CLOSE_TIMEOUT, answered: false });
        self.flush(ctx)
    }

    fn push(&mut self, bytes: Bytes) {
        self.out.push_back(bytes);
    }

    fn receive(
        &mut self,
        ctx: &mut ServeContext<'_>,
        forward: &mut dyn FnMut(Request),
    ) -> Option<CloseReason> {
        let mut cx = Context::from_waker(ctx.waker);
        let mut left = READ_PER_TURN;
        loop {
            let mut buffer = ReadBuf::new(ctx.scratch);
            match ctx.socket.poll_read(&mut cx, &mut buffer) {
                Poll::Pending => return None,
                Poll::Ready(Ok(())) if buffer.filled().is_empty() => {
                    return Some(CloseReason::Left);
                }
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::Interrupted => continue,
                Poll::Ready(Err(_)) => return Some(CloseReason::Left),
            }
            let length = buffer.filled().len();
            let received = ctx.scratch.get(..length).unwrap_or_default().to_vec();
            if let Some(ended) = self.take(&received, ctx, forward) {
                return Some(ended);
            }
            left = left.saturating_sub(length);
            if left == 0 {
                // The rest follows after the other members.
                ctx.waker.wake_by_ref();
                return None;
            }
        }
    }

    /// Takes bytes the client sent.
    pub(crate) fn take(
        &mut self,
        mut bytes: &[u8],
        ctx: &mut ServeContext<'_>,
        forward: &mut dyn FnMut(Request),
    ) -> Option<CloseReason> {
        let bounds = bounds(ctx.socket.encoding.deflate);
        while self.closing.is_none_or(|closing| !closing.answered) {
            let message = match self.incoming.next(&mut bytes, bounds) {
                Ok(Some(message)) => message,
                Ok(None) => return None,
                Err(_) if self.closing.is_some() => return Some(CloseReason::Left),
                Err(frame::Status::TooBig) => return self.close(ctx, CloseReason::TooLarge, None),
                Err(status) => {
                    ctx.room.shared.metrics.ended(CloseReason::Protocol);
                    return self.send_close(ctx, status as u16, "");
                }
            };
            if self.closing.is_some() && !matches!(message, Message::Close(_)) {
                continue;
            }
            if let Some(ended) = self.message(message, ctx, forward) {
                return Some(ended);
            }
        }
        None
    }

    fn message(
        &mut self,
        message: Message,
        ctx: &mut ServeContext<'_>,
        forward: &mut dyn FnMut(Request),
    ) -> Option<CloseReason> {
        self.heard = ctx.now;
        self.pinged = None;
        if ctx.now - self.frames.0 >= FRAMES_WINDOW {
            self.frames = (ctx.now, 0);
        }
        self.frames.1 += 1;
        if self.frames.1 > MAX_FRAMES && !matches!(message, Message::Close(_)) {
            let after_ms = 10_000;
            return self.close(ctx, CloseReason::Overloaded, Some((after_ms, Vec::new())));
        }
        let payload = match (message, ctx.socket.encoding.form) {
            (Message::Close(code), _) => {
                if let Some(closing) = &mut self.closing {
                    closing.answered = true;
                } else {
                    ctx.room.shared.metrics.ended(CloseReason::Left);
                    self.push(frame::close_with(code, "").into());
                    self.closing = Some(Closing { until: ctx.now + CLOSE_TIMEOUT, answered: true });
                }
                return None;
            }
            (Message::Ping(payload), _) => {
                let pong = frame::control(Opcode::Pong, &payload);
                // Of pings that came together the newest is answered (RFC 6455, 5.5.3).
                let waits = |last: &Bytes| last.first() == pong.first();
                if self.out.back().is_some_and(waits) && ctx.socket.can_withdraw_last(&self.out) {
                    self.out.pop_back();
                }
                self.push(pong.into());
                return (self.out.len() > MAX_ANSWERS).then_some(CloseReason::Slow);
            }
            (Message::Pong, _) => return None,
            (Message::Text(payload), Form::Json) | (Message::Binary(payload), Form::Protobuf) => {
                payload
            }
            _ => return self.unreadable(ctx, None, WRONG_FORM),
        };
        let form = ctx.socket.encoding.form;
        match Client::read(&payload, form) {
            Ok(Some(message)) => self.handle(message, ctx, forward),
            Ok(None) => None,
            Err(error) => self.unreadable(ctx, client_id(&payload, form), &error.0),
        }
    }

    /// Refuses one frame. The connection stays: it has said hello, so it speaks the protocol.
    fn unreadable(
        &mut self,
        ctx: &mut ServeContext<'_>,
        c: Option<String>,
        why: &str,
    ) -> Option<CloseReason> {
        ctx.room.shared.metrics.refuse(Code::BadRequest);
        let why = Some(why.chars().take(MAX_WHY).collect());
        let code = Code::BadRequest.label().to_owned();
        self.answer(ctx, &Server::Err(Refused { c, code, retry_ms: None, why }))
    }

    fn handle(
        &mut self,
        message: Client,
        ctx: &mut ServeContext<'_>,
        forward: &mut dyn FnMut(Request),
    ) -> Option<CloseReason> {
        let (cid, action) =
            match ctx.room.decide(&self.user, self.source.address, self.permissions, message) {
                Decision::Forward(cid, action) => (cid, action),
                Decision::Reject(cid, code, retry_ms) => {
                    return self.refuse(ctx, cid, code, retry_ms);
                }
                Decision::Reply(answer) => return self.answer(ctx, &answer),
                Decision::RenewToken(cid, token) => return self.renew(ctx, cid, &token),
                Decision::Handled => return None,
                Decision::Misplaced => return self.unreadable(ctx, None, "hello was already sent"),
            };
        forward(Request { user: User::clone(&self.user), source: self.source, cid, action });
        None
    }

    /// A newer token takes the place of the one before; another leaves everything as it is.
    fn renew(&mut self, ctx: &mut ServeContext<'_>, c: String, token: &str) -> Option<CloseReason> {
        match ctx.room.renew(&self.user, token, self.source) {
            Some(Known { user, permissions, claims }) => {
                (self.user, self.permissions) = (Arc::new(user), permissions);
                self.grant = ctx.room.grant(claims);
                let until = permissions.until_s.map(|until| until.saturating_mul(1000));
                self.answer(ctx, &Server::Ok(Accepted { c, until, ..Accepted::default() }))
            }
            None => self.refuse(ctx, c, Code::Unauthorised, None),
        }
    }

    /// Answers that something is refused here.
    pub(crate) fn refuse(
        &mut self,
        ctx: &mut ServeContext<'_>,
        cid: String,
        code: Code,
        retry_ms: Option<u32>,
    ) -> Option<CloseReason> {
        ctx.room.shared.metrics.refuse(code);
        self.answer(ctx, &refusal(cid, code, retry_ms))
    }
}

/// Limits of one message from a client.
pub(crate) fn bounds(deflate: bool) -> Bounds {
    Bounds { payload: MAX_FRAME, inflated: if deflate { MAX_INFLATED } else { MAX_FRAME }, deflate }
}

/// The words of a close frame.
fn close_text(reason: CloseReason, is_guest: bool) -> &'static str {
    match reason {
        CloseReason::Left | CloseReason::Protocol | CloseReason::BadFrame => "",
        CloseReason::TooLarge => "frame too large",
        CloseReason::Unauthorised if is_guest => "a token is required: guests are not allowed",
        CloseReason::Unauthorised => "the token has expired",
        CloseReason::Revoked => "the token has been revoked",
        CloseReason::Gone => "the room is not open",
        CloseReason::Removed => "removed from the room",
        CloseReason::Slow => "too far behind",
        CloseReason::Silent => "heartbeat timed out",
        CloseReason::TooMany => "too many connections",
        CloseReason::Draining => "reconnect to another edge",
        CloseReason::Overloaded => "too many frames",
        CloseReason::Replaced => "replaced by another connection",
    }
}
