//! Grants, by which running sessions find out that they must end.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::RoomId;
use base::clock::unix_s;

use crate::{Access, Capability, Claims, Credentials, Guests};

/// Grant of a running push. It is cheap to check again and again: as long as nothing has been denied since, that
/// is a comparison of two numbers.
#[derive(Debug)]
pub struct SessionGrant {
    access: Arc<Access>,
    claims: Claims,
    room: RoomId,
    /// The version of the denials at the last look.
    seen: AtomicU64,
}

impl SessionGrant {
    /// For a session in `room` that brought a token saying `claims`.
    #[must_use]
    pub fn new(access: &Arc<Access>, claims: Claims, room: RoomId) -> Self {
        // Wrong by one on purpose: the first look is a real one.
        let seen = AtomicU64::new(access.denylist.version().wrapping_sub(1));
        Self { access: Arc::clone(access), claims, room, seen }
    }

    /// Claims of the token.
    #[must_use]
    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Whether the token has been taken back since. Once it has, this stays so for the denial's time.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        let version = self.access.denylist.version();
        if self.seen.load(Ordering::Relaxed) == version {
            return false;
        }
        let is_revoked = self.access.denylist.revokes(&self.claims, &self.room, unix_s());
        if !is_revoked {
            self.seen.store(version, Ordering::Relaxed);
        }
        is_revoked
    }

    /// Waits until the token is taken back; for ever if it never is.
    pub async fn revoked(&self) {
        let mut changes = self.access.denylist.changes();
        while !self.is_revoked() {
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// The reason why a viewer or member may not stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrantEnd {
    /// Its token was revoked.
    Revoked,
    /// Its token has expired, and playback ends with it.
    Expired,
    /// It came as a guest, and the room has become private.
    Private,
    /// The room's chat was closed.
    Closed,
}

/// Grant of a viewer or member of a live room, with a token or as a guest. As cheap to check as a [`SessionGrant`].
#[derive(Debug)]
pub struct ViewerGrant {
    access: Arc<Access>,
    guests: Guests,
    claims: Option<Box<Claims>>,
    room: RoomId,
    is_member: bool,
    /// The version of the denylist at the last check.
    seen: AtomicU64,
}

impl ViewerGrant {
    /// For playback of `room`.
    #[must_use]
    pub fn new(
        access: &Arc<Access>,
        guests: &Guests,
        claims: Option<Claims>,
        room: RoomId,
    ) -> Self {
        // Off by one, so that the first check is a full one.
        let seen = AtomicU64::new(access.denylist.version().wrapping_sub(1));
        let (access, guests, claims) = (Arc::clone(access), guests.clone(), claims.map(Box::new));
        Self { access, guests, claims, room, is_member: false, seen }
    }

    /// Continues under a newer token of the same user, presented from `address`. Returns false, and changes nothing, if
    /// the token is invalid or needs an admission of its own: it is another user's, or has another session limit.
    pub fn renew(&mut self, token: &str, address: IpAddr) -> bool {
        let credentials = Credentials { token: Some(token), query: "", from: Some(address) };
        let (Some(old), Ok(new)) =
            (&mut self.claims, self.access.watch(&self.room, credentials, unix_s()))
        else {
            return false;
        };
        // Without a user, a limit belongs to the token.
        let keeps_session = (&new.user, new.max_sessions) == (&old.user, old.max_sessions)
            && (new.user.is_some() || new.max_sessions.is_none());
        let is_renewal = keeps_session && (new.has(Capability::Live) || !old.has(Capability::Live));
        if is_renewal {
            **old = new;
        }
        is_renewal
    }

    /// The same for the room's chat.
    #[must_use]
    pub fn for_member(self) -> Self {
        Self { is_member: true, ..self }
    }

    /// The reason why the session must end now.
    #[must_use]
    pub fn end(&self) -> Option<GrantEnd> {
        let (denylist, claims) = (&self.access.denylist, self.claims.as_deref());
        if claims.is_some_and(|claims| claims.ends_playback && unix_s() > claims.last_s()) {
            return Some(GrantEnd::Expired);
        }
        let version = denylist.version();
        if self.seen.load(Ordering::Relaxed) == version {
            return None;
        }
        if claims.is_some_and(|claims| denylist.revokes(claims, &self.room, unix_s())) {
            return Some(GrantEnd::Revoked);
        }
        if self.is_member && denylist.is_closed(&self.room, unix_s()) {
            return Some(GrantEnd::Closed);
        }
        let has_right = claims.is_some_and(|claims| claims.has(Capability::Live));
        if !has_right && !self.guests.may_enter(denylist, &self.room) {
            return Some(GrantEnd::Private);
        }
        self.seen.store(version, Ordering::Relaxed);
        None
    }

    /// Waits until a change of the denylist ends the session.
    pub async fn ended(&self) -> GrantEnd {
        let mut changes = self.access.denylist.changes();
        loop {
            if let Some(end) = self.end() {
                return end;
            }
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
