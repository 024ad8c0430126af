//! The first seconds of a member's WebSocket: the response head, the client's hello, and the join.
//!
//! In: a socket that has left the HTTP server, with its [`Upgrade`]. Out: a member on one of its room's shards, or a
//! close frame with the reason. Until the hello a connection is a task of its own, for [`HELLO_TIMEOUT`] at most.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};
use transport::socket::{Socket, Transport};
use transport::websocket::frame::{self, Opcode, Status};
use transport::websocket::message::{Message, Messages};
use wire::room::model::{Bye, Form, Hello, read_hello};
use wire::room::{Client, Server};

use super::join::{JoinRejected, JoinRequest, Joined, Requester, join};
use super::metrics::CloseReason;
use super::room::member::{Member, NewMember, WRONG_FORM, bounds};
use super::tick::{Encoding, framed};
use super::upgrade::Upgrade;
use super::{ChatRooms, ClientSource};

/// Time limit for a client's hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for the last frame, and for the client's answer to it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Rejected sockets that may still answer; others are closed at once.
pub(super) const MAX_LINGERING: usize = 512;
/// Bytes that are still read of a rejected client.
const MAX_IGNORED: usize = 16 << 10;
/// Milliseconds after which a node that cannot serve the room now may be asked again.
pub(super) const RETRY_MS: u32 = 2_000;
/// Milliseconds after which a client may retry that has too many connections, or wants a room that is not open.
const LATE_RETRY_MS: u32 = 10_000;

/// Reasons why a handshake ends without a member.
enum HandshakeError {
    /// The client left, or did not speak WebSocket.
    Disconnected,
    /// To be closed with a status of RFC 6455.
    Status(Status),
    /// To be closed with a code of this protocol.
    Rejected(JoinRejected),
    /// The client sent a close frame with this code.
    ClosedByClient(u16),
}

/// Serves a socket that has left the HTTP server until it is a member or is gone.
pub async fn serve(rooms: Arc<ChatRooms>, mut socket: Socket, peer: SocketAddr, upgrade: Upgrade) {
    let Upgrade { encoding, head, bearer, client, gate } = upgrade;
    let source = ClientSource { address: peer.ip(), client };
    let mut incoming = Messages::default();
    let mut ahead = std::mem::take(&mut socket.ahead).to_vec();
    let greeting = async {
        write(&mut socket.stream, &head).await.map_err(|_| HandshakeError::Disconnected)?;
        hello(&mut socket.stream, &mut incoming, &mut ahead, encoding).await
    };
    let drain = rooms.drain.clone();
    let hello = tokio::select! {
        greeting = timeout(HELLO_TIMEOUT, greeting) => greeting.unwrap_or_else(|_| {
            Err(rejected(CloseReason::Silent, "timed out waiting for hello"))
        }),
        () = drain.cancelled() => Err(HandshakeError::Status(Status::GoingAway)),
    };
    let error = match hello {
        Ok(hello) => {
            let requester = Requester { bearer: bearer.as_deref(), source, gate: gate.as_deref() };
            let request = JoinRequest { hello: &hello, stays: true, requester };
            match join(&rooms, request).await {
                Ok(joined) => {
                    let session = Session { socket, encoding, incoming, ahead };
                    return start_session(joined, &hello, session).await;
                }
                Err(rejected) => {
                    log_rejected(&rooms, peer, &hello.room, &rejected);
                    HandshakeError::Rejected(rejected)
                }
            }
        }
        Err(error) => error,
    };
    close(&rooms, socket, encoding, error).await;
}

/// One line about a member that is rejected, unless there are too many of them.
fn log_rejected(rooms: &ChatRooms, viewer: SocketAddr, room: &str, rejected: &JoinRejected) {
    let code = match rejected.reason {
        reason @ (CloseReason::Unauthorised | CloseReason::TooMany | CloseReason::Overloaded) => {
            reason.code()
        }
        _ => return,
    };
    if let Some(omitted) = rooms.policy.log_limit.admit(Instant::now()) {
        let description = &rejected.description;
        tracing::info!(%viewer, room, code, description, omitted, "member refused");
    }
}

async fn hello(
    stream: &mut Transport,
    incoming: &mut Messages,
    ahead: &mut Vec<u8>,
    encoding: Encoding,
) -> Result<Hello, HandshakeError> {
    loop {
        let mut input = &ahead[..];
        let message = incoming.next(&mut input, bounds(encoding.deflate));
        let left = input.len();
        ahead.drain(..ahead.len() - left);
        let payload = match (message, encoding.form) {
            (Ok(None), _) => {
                let mut buffer = [0; 1024];
                match stream.read(&mut buffer).await {
                    Ok(0) | Err(_) => return Err(HandshakeError::Disconnected),
                    Ok(n) => ahead.extend_from_slice(buffer.get(..n).unwrap_or_default()),
                }
                continue;
            }
            (Err(Status::TooBig), _) => {
                return Err(rejected(CloseReason::TooLarge, "frame too large"));
            }
            (Err(status), _) => return Err(HandshakeError::Status(status)),
            (Ok(Some(Message::Close(code))), _) => {
                return Err(HandshakeError::ClosedByClient(code));
            }
            (Ok(Some(Message::Ping(payload))), _) => {
                let pong = frame::control(Opcode::Pong, &payload);
                write(stream, &pong).await.map_err(|_| HandshakeError::Disconnected)?;
                continue;
            }
            (Ok(Some(Message::Pong)), _) => continue,
            (Ok(Some(Message::Text(payload))), Form::Json)
            | (Ok(Some(Message::Binary(payload))), Form::Protobuf) => payload,
            (Ok(Some(_)), _) => return Err(rejected(CloseReason::BadFrame, WRONG_FORM)),
        };
        let bad = |description: &str| Err(rejected(CloseReason::BadFrame, description));
        return match read_hello(&payload, encoding.form) {
            Ok(Some(Client::Hello(hello))) if hello.v == 1 => Ok(hello),
            Ok(Some(Client::Hello(_))) => bad("this server supports only version 1"),
            Ok(_) => bad("the first frame must be a hello"),
            Err(error) => bad(&error.0),
        };
    }
}

fn rejected(reason: CloseReason, description: &str) -> HandshakeError {
    HandshakeError::Rejected(JoinRejected::new(reason, description))
}

/// A socket after its hello.
struct Session {
    socket: Socket,
    encoding: Encoding,
    incoming: Messages,
    /// Bytes that the client sent behind its hello.
    ahead: Vec<u8>,
}

async fn start_session(joined: Joined, hello: &Hello, session: Session) {
    let Joined { room, user, permissions, grant, source, guest_slot } = joined;
    let Session { socket, encoding, incoming, ahead } = session;
    let sid = format!("{:016x}", rand::random::<u64>());
    let (welcome, cursor) = room.welcome(&sid, &user, permissions, hello.pos.as_ref());
    let welcome = framed(&Server::Welcome(Box::new(welcome)), encoding);
    let (member, member_socket) = Member::new(NewMember {
        io: socket.stream,
        guard: socket.guard,
        guest_slot,
        user,
        permissions,
        grant,
        sid,
        source,
        encoding,
        incoming,
        cursor,
        welcome,
    });
    room.shards.add_member(&room, member, member_socket, ahead).await;
}

/// The frame that ends a session: why, when to connect again, and where.
pub fn farewell(rooms: &ChatRooms, reason: CloseReason, after_ms: u32) -> Server {
    let code = u32::from(reason.code().unwrap_or(1000));
    // Another edge would answer a client that comes too often in the same way.
    let is_limited = reason == CloseReason::TooMany;
    let edges = if is_limited { Vec::new() } else { rooms.homes.other_edges() };
    Server::Bye(Bye { code, after_ms: Some(after_ms), edges })
}

/// Sends the last frames and closes the socket.
async fn close(rooms: &ChatRooms, mut socket: Socket, encoding: Encoding, error: HandshakeError) {
    let last = match error {
        HandshakeError::Disconnected => return rooms.metrics.ended(CloseReason::Left),
        HandshakeError::ClosedByClient(code) => {
            rooms.metrics.ended(CloseReason::Left);
            frame::close_with(code, "")
        }
        HandshakeError::Status(status) => {
            rooms.metrics.ended(CloseReason::Protocol);
            frame::close(status)
        }
        HandshakeError::Rejected(rejected) => {
            rooms.metrics.ended(rejected.reason);
            rejection(rooms, encoding, &rejected)
        }
    };
    // The client's answer is awaited: closing before it is read would lose the last frame (RFC 6455, 7.1.1). The
    // number of sockets that are kept for this is bounded.
    let lingers = rooms.lingering.try_acquire();
    let _ = timeout(CLOSE_TIMEOUT, async {
        write(&mut socket.stream, &last).await?;
        if lingers.is_err() {
            return Ok(());
        }
        socket.stream.shutdown().await?;
        let (mut ignored, mut left) = ([0; 1024], MAX_IGNORED);
        while left > 0 {
            match socket.stream.read(&mut ignored).await? {
                0 => break,
                some => left = left.saturating_sub(some),
            }
        }
        Ok::<_, io::Error>(())
    })
    .await;
}

/// The frames that tell a client why it is rejected, and when to connect again.
fn rejection(rooms: &ChatRooms, encoding: Encoding, rejected: &JoinRejected) -> Vec<u8> {
    let JoinRejected { reason, description, retry_s } = rejected;
    let code = reason.code().unwrap_or(1000);
    let jitter_ms = rand::random::<u32>() % RETRY_MS;
    let farewell = match reason {
        CloseReason::Overloaded | CloseReason::Draining => {
            Some(farewell(rooms, *reason, RETRY_MS / 2 + jitter_ms))
        }
        // Another edge would answer the same.
        CloseReason::TooMany | CloseReason::Gone => {
            let least_ms = retry_s.map_or(LATE_RETRY_MS, |s| s.saturating_mul(1000));
            let after_ms = Some(least_ms.saturating_add(jitter_ms));
            Some(Server::Bye(Bye { code: u32::from(code), after_ms, edges: Vec::new() }))
        }
        _ => None,
    };
    let mut frames = farewell.map_or(Vec::new(), |farewell| framed(&farewell, encoding).to_vec());
    frames.extend(frame::close_with(code, description));
    frames
}

async fn write(stream: &mut Transport, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}
