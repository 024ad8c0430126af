//! Members without a WebSocket: they listen to server-sent events and send messages by POST.
//!
//! In: a hello that came with an HTTP request. Out: an [`EventStream`] of the room's ticks as events (WHATWG HTML,
//! 9.2), or the answer to one message. Status codes and headers are the HTTP server's business.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::ViewerGrant;
use auth::limits::ConcurrencySlot;
use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt, unfold};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use wire::RoomId;
use wire::room::model::{Accepted, Form, Hello, Position};
use wire::room::{Client, Server, User};

use super::handshake::{RETRY_MS, farewell};
use super::identity::Permissions;
use super::join::{JoinRejected, JoinRequest, Joined, Requester, join};
use super::metrics::CloseReason;
use super::room::Decision;
use super::room::shard::reconnect_delay_ms;
use super::room::{ReplyTo, RoomRequest, refusal};
use super::{ChatRoom, ChatRooms, ClientSource};

/// Time for which a message waits for its answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(12);
/// Interval of empty events, so that proxies keep the connection.
const KEEP_ALIVE: Duration = Duration::from_secs(25);
/// Longest time for which the end of a token is waited for: longer than any stream lives.
const MAX_LISTENING_MS: u64 = 366 * 86_400_000;

/// A member without a WebSocket: counted for as long as this value lives.
struct HttpMember {
    room: Arc<ChatRoom>,
    user: Arc<User>,
    permissions: Permissions,
    grant: Box<ViewerGrant>,
    source: ClientSource,
    _guest_slot: Option<ConcurrencySlot<IpAddr>>,
}

impl ChatRooms {
    /// Opens the event stream of a member.
    ///
    /// # Errors
    /// [`JoinRejected`].
    pub async fn listen(
        self: &Arc<Self>,
        room: &RoomId,
        hello: Hello,
        requester: Requester<'_>,
    ) -> Result<BoxStream<'static, Bytes>, JoinRejected> {
        let from = hello.pos.clone();
        let hello = Hello { room: room.as_str().to_owned(), ..hello };
        let request = JoinRequest { hello: &hello, stays: true, requester };
        let member = HttpMember::new(join(self, request).await?);
        Ok(EventStream::new(member, from.as_ref()).into_stream())
    }

    /// Sends one message in the name of a member. Likes have no answer.
    ///
    /// # Errors
    /// [`JoinRejected`].
    pub async fn send(
        self: &Arc<Self>,
        room: &RoomId,
        hello: Hello,
        requester: Requester<'_>,
        message: Client,
    ) -> Result<Option<Server>, JoinRejected> {
        let hello = Hello { room: room.as_str().to_owned(), ..hello };
        let request = JoinRequest { hello: &hello, stays: false, requester };
        let member = HttpMember::new(join(self, request).await?);
        Ok(member.send(message).await)
    }
}

impl HttpMember {
    fn new(joined: Joined) -> Self {
        let Joined { room, user, permissions, grant, source, guest_slot } = joined;
        Self { room, user, permissions, grant, source, _guest_slot: guest_slot }
    }

    async fn send(&self, message: Client) -> Option<Server> {
        let refused = |cid, code, retry_ms| {
            self.room.shared.metrics.refuse(code);
            Some(refusal(cid, code, retry_ms))
        };
        let (cid, action) =
            match self.room.decide(&self.user, self.source.address, self.permissions, message) {
                Decision::Forward(cid, action) => (cid, action),
                Decision::Reject(cid, code, retry_ms) => return refused(cid, code, retry_ms),
                Decision::Reply(answer) => return Some(answer),
                // Each request has its own token.
                Decision::RenewToken(c, _) => {
                    return Some(Server::Ok(Accepted { c, ..Accepted::default() }));
                }
                Decision::Handled | Decision::Misplaced => return None,
            };
        let (reply_to, answer) = oneshot::channel();
        let (reply_to, user) = (ReplyTo::Once(reply_to), User::clone(&self.user));
        let source = self.source;
        let request = RoomRequest::Forward { reply_to, user, source, cid: cid.clone(), action };
        let is_sent = self.room.requests.try_send(request).is_ok();
        match timeout(ANSWER_TIMEOUT, answer).await {
            Ok(Ok(answer)) if is_sent => Some(answer),
            _ => refused(cid, wire::room::Code::Unavailable, Some(RETRY_MS)),
        }
    }
}

impl Drop for HttpMember {
    fn drop(&mut self) {
        self.room.core.lock().disconnect(self.room.now_ms(), &self.user.id);
    }
}

/// The events of one member.
struct EventStream {
    member: HttpMember,
    changes: watch::Receiver<u64>,
    leaving: watch::Receiver<bool>,
    /// End of the member's token.
    expires: Option<Instant>,
    joined_ms: u64,
    /// The next tick to be sent.
    cursor: u64,
    /// The position that the next event has as its id.
    position: Position,
    welcome: Option<Bytes>,
    is_over: bool,
}

impl EventStream {
    fn new(member: HttpMember, from: Option<&Position>) -> Self {
        let (welcome, cursor) = member.room.welcome("", &member.user, member.permissions, from);
        let joined_ms = member.room.connected(&member.user, member.source);
        let position = welcome.pos.clone().unwrap_or_default();
        let first = Server::Welcome(Box::new(welcome)).write(Form::Json);
        let mut head = format!("retry: {RETRY_MS}\n").into_bytes();
        head.extend_from_slice(&event(&position, &first));
        let changes = member.room.changes.subscribe();
        let leaving = member.room.shared.leaving.clone();
        let expires = member.permissions.until_s.map(|until_s| {
            let left_ms = until_s.saturating_mul(1000).saturating_sub(base::clock::unix_ms());
            Instant::now() + Duration::from_millis(left_ms.min(MAX_LISTENING_MS))
        });
        let welcome = Some(head.into());
        Self {
            member,
            changes,
            leaving,
            expires,
            joined_ms,
            cursor,
            position,
            welcome,
            is_over: false,
        }
    }

    fn into_stream(self) -> BoxStream<'static, Bytes> {
        unfold(self, |mut stream| async move {
            let bytes = stream.next().await?;
            Some((bytes, stream))
        })
        .boxed()
    }

    /// The next event; none after the farewell.
    async fn next(&mut self) -> Option<Bytes> {
        if self.is_over {
            return None;
        }
        if let Some(welcome) = self.welcome.take() {
            return Some(welcome);
        }
        let room = Arc::clone(&self.member.room);
        loop {
            self.changes.mark_unchanged();
            let tick = room.window.read().get(self.cursor).map(|tick| tick.cloned());
            let Ok(tick) = tick else { return Some(self.end(CloseReason::Slow)) };
            if let Some(tick) = tick {
                self.cursor += 1;
                if let Some(epoch) = tick.epoch() {
                    self.position.e = epoch.to_owned();
                }
                self.position.o = tick.offset();
                let json = tick.json(&self.member.user, self.member.permissions.moderate);
                let event = event(&self.position, &json);
                let HttpMember { user, source, .. } = &self.member;
                if tick.remove.iter().any(|it| it.closes(user, source.address, self.joined_ms)) {
                    return Some([event, self.end(CloseReason::Removed)].concat().into());
                }
                return Some(event);
            }
            let Self { member, changes, leaving, expires, .. } = self;
            let reason = tokio::select! {
                changed = changes.changed() => {
                    changed.ok()?;
                    continue;
                }
                () = room.shared.drain.cancelled() => CloseReason::Draining,
                () = room.shared.drain_requested(leaving) => CloseReason::Draining,
                end = member.grant.ended() => end.into(),
                () = until(*expires) => CloseReason::Unauthorised,
                () = tokio::time::sleep(KEEP_ALIVE) => {
                    return Some(Bytes::from_static(b": alive\n\n"));
                }
            };
            return Some(self.end(reason));
        }
    }

    /// The last event: why, and when to connect again, which an EventSource does by itself.
    fn end(&mut self, reason: CloseReason) -> Bytes {
        self.is_over = true;
        let rooms = &self.member.room.shared;
        rooms.metrics.ended(reason);
        let after_ms = reconnect_delay_ms(&format!("{:016x}", rand::random::<u64>()));
        last_event(&farewell(rooms, reason, after_ms), after_ms)
    }
}

/// A farewell as an event, after which an EventSource connects again by itself.
#[must_use]
pub fn last_event(farewell: &Server, after_ms: u32) -> Bytes {
    let head = format!("retry: {after_ms}\ndata: ");
    [head.as_bytes(), &farewell.write(Form::Json), b"\n\n"].concat().into()
}

fn event(position: &Position, json: &[u8]) -> Bytes {
    let id = format!("id: {}-{}\ndata: ", position.e, position.o);
    [id.as_bytes(), json, b"\n\n"].concat().into()
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
