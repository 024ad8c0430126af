//! Admission of members: credentials, rate limits, and the room.
//!
//! In: a client's hello, whichever way it came. Out: a [`Joined`] member, counted in its room, or a [`JoinRejected`]
//! with the close code and the description for the client.

use std::net::IpAddr;
use std::sync::Arc;

use auth::limits::{Account, ConcurrencySlot, LimitScope, Operation};
use auth::{AuthError, Claims, ViewerGrant};
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use wire::RoomId;
use wire::room::User;
use wire::room::model::Hello;

use super::core::Admission;
use super::identity::{IdentityError, Known, MemberCredentials, Permissions, identify};
use super::metrics::CloseReason;
use super::{ChatRoom, ChatRooms, ClientSource, RoomUnavailable};

/// Rejection of a join.
#[derive(Debug)]
pub struct JoinRejected {
    /// The reason, as close codes and metrics name it.
    pub reason: CloseReason,
    /// Description for the client.
    pub description: String,
    /// Seconds until the next attempt, if a rate limit rejected it.
    pub retry_s: Option<u32>,
}

impl JoinRejected {
    pub(super) fn new(reason: CloseReason, description: &str) -> Self {
        Self { reason, description: description.to_owned(), retry_s: None }
    }
}

/// The application's decision on the client of one request, which it makes for all of a room.
pub trait JoinGate: Send + Sync {
    /// Admits the client, which has this token and its claims, or none.
    fn admit<'a>(
        &'a self,
        room: &'a RoomId,
        token: Option<(&'a str, &'a Claims)>,
    ) -> BoxFuture<'a, Result<(), JoinRejected>>;
}

/// What an HTTP request tells about its client.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    /// The token of its Authorization header.
    pub bearer: Option<&'a str>,
    /// Its address and platform.
    pub source: ClientSource,
    /// Asked after its credentials were accepted.
    pub gate: Option<&'a dyn JoinGate>,
}

/// A client that wants to join.
#[derive(Clone, Copy)]
pub(super) struct JoinRequest<'a> {
    pub(super) hello: &'a Hello,
    /// Whether it stays. A client that sends one message and leaves is not charged for joining.
    pub(super) stays: bool,
    pub(super) requester: Requester<'a>,
}

/// A member that has joined.
pub(super) struct Joined {
    pub(super) room: Arc<ChatRoom>,
    pub(super) user: Arc<User>,
    pub(super) permissions: Permissions,
    pub(super) grant: Box<ViewerGrant>,
    pub(super) source: ClientSource,
    /// A guest's place in the limit of its address.
    pub(super) guest_slot: Option<ConcurrencySlot<IpAddr>>,
}

/// Identifies the client and opens the room.
pub(super) async fn join(
    rooms: &Arc<ChatRooms>,
    request: JoinRequest<'_>,
) -> Result<Joined, JoinRejected> {
    let JoinRequest { hello, stays, requester: Requester { bearer, source, gate } } = request;
    let rejected = |reason, description: &str| Err(JoinRejected::new(reason, description));
    let id = match RoomId::parse(&hello.room) {
        Ok(id) => id,
        Err(error) => return rejected(CloseReason::BadFrame, &format!("room: {error}")),
    };
    if rooms.is_draining() {
        return rejected(CloseReason::Draining, "reconnect to another edge");
    }
    let limits = &rooms.policy.limits;
    if stays {
        charge(rooms, &[limits.address(source.address), limits.node()])?;
    }
    let credentials = MemberCredentials {
        token: hello.token.as_deref().or(bearer),
        guest: hello.guest.as_deref(),
        name: hello.n.as_deref(),
        from: Some(source.address),
    };
    let Known { user, permissions, claims } = authorize(rooms, &id, credentials, gate).await?;
    if stays {
        let of_user = limits.of(LimitScope::User, &user.id);
        charge(rooms, &[of_user, limits.of(LimitScope::Room, id.as_str())])?;
    }
    let guest_slot = match permissions.is_guest {
        true => match rooms.policy.guests.enter(source.address) {
            Some(slot) => Some(slot),
            None => return rejected(CloseReason::TooMany, "too many guests from this address"),
        },
        false => None,
    };
    let room = match rooms.open_room(&id, source.address, permissions).await {
        Ok(room) => room,
        Err(RoomUnavailable::NotOpen) => {
            return rejected(CloseReason::Gone, "the room is not open");
        }
        Err(RoomUnavailable::Temporarily) => {
            return rejected(CloseReason::Overloaded, "room temporarily unavailable");
        }
    };
    let user = Arc::new(user);
    let replaced = hello.sid.as_deref().filter(|_| room.core.lock().is_connected(&user.id));
    let now_unix_ms = rooms.now_unix_ms();
    let admission = room.core.lock().admit(now_unix_ms, &user, source, replaced.is_some());
    match admission {
        Admission::Admitted { is_new } => {
            if is_new {
                room.announce_join(&user, source);
            }
            if let Some(sid) = replaced {
                room.shards.disconnect_replaced(sid, &user.id);
            }
            let grant = room.grant(claims);
            Ok(Joined { room, user, permissions, grant, source, guest_slot })
        }
        Admission::TooMany => rejected(CloseReason::TooMany, "too many connections"),
        Admission::Banned => rejected(CloseReason::Removed, "banned from the room"),
    }
}

/// Decides whether the client may enter the room: by its credentials, the room's rules and the application.
async fn authorize(
    rooms: &ChatRooms,
    room: &RoomId,
    credentials: MemberCredentials<'_>,
    gate: Option<&dyn JoinGate>,
) -> Result<Known, JoinRejected> {
    let known = authenticate(rooms, room, credentials).await.map_err(|error| {
        let reason = match error {
            IdentityError::BadSecret => CloseReason::BadFrame,
            IdentityError::Token(AuthError::Unchecked) => CloseReason::Overloaded,
            _ => CloseReason::Unauthorised,
        };
        JoinRejected::new(reason, &error.to_string())
    })?;
    if rooms.policy.access.denylist.is_closed(room, rooms.now_unix_ms() / 1000) {
        return Err(JoinRejected::new(CloseReason::Gone, "the room is closed"));
    }
    if let Some(gate) = gate {
        gate.admit(room, credentials.token.zip(known.claims.as_ref())).await?;
    }
    Ok(known)
}

/// Charges a join to the rate limits; rejects one too many.
fn charge(rooms: &ChatRooms, accounts: &[Account]) -> Result<(), JoinRejected> {
    let policy = &rooms.policy;
    policy.limits.charge(Operation::Join, accounts, Instant::now()).map_err(|limited| {
        policy.refused.with_label_values(&["edge", limited.reason()]).inc();
        let retry_s = Some(limited.retry_s);
        JoinRejected { retry_s, ..JoinRejected::new(CloseReason::TooMany, &limited.to_string()) }
    })
}

/// Identifies the client, waiting for the issuer's newer keys where they may help.
async fn authenticate(
    rooms: &ChatRooms,
    room: &RoomId,
    credentials: MemberCredentials<'_>,
) -> Result<Known, IdentityError> {
    let policy = &rooms.policy;
    policy.access.denylist.known().await?;
    let identify = || {
        let now_s = rooms.now_unix_ms() / 1000;
        identify(&policy.access, policy.admits_guests(room), room, credentials, now_s)
    };
    match identify() {
        Err(IdentityError::Token(AuthError::UnknownKey))
            if policy.access.keyring.renewed().await =>
        {
            identify()
        }
        known => known,
    }
}
