//! Rights of tokens and signed URLs. Pure: keys and the time come in as arguments.
//!
//! In: the credentials of a publisher, viewer or member (`?token=`, or Tencent's `txSecret` and `txTime`). Out: what
//! they allow, or the reason of a rejection. Publish keys, which are kept in the replicated state, are not checked
//! here: the control plane does that. Reading key files and telling peers is the callers' affair.
//!
//! A token is a JWT (RFC 7519) signed with HS256, ES256, EdDSA or RS256. Its claims:
//!
//! | claim | |
//! |---|---|
//! | `exp` | when it ends, in seconds since 1970; needed |
//! | `room` | `app/name`, or `app/*` for all rooms of an app; needed |
//! | `role` | `guest`, `member`, `mod`, `host` or `publisher`; else `guest` |
//! | `caps` | what it allows, instead of what the role does: `publish watch live replay download chat gift moderate` |
//! | `tw_max_sessions` | the most playback sessions of the user at once |
//! | `tw_end_at_exp` | whether running playback ends with the token |
//! | `sub`, `name` | the user, and the name to show |
//! | `follows`, `level` | whether they follow the room's host, and their level in the application |
//! | `nets` | the networks it may be used from, as `203.0.113.0/24`; else from anywhere |
//! | `iat` | when it was issued: what is taken back by user or room is what is older |
//! | `nbf`, `jti`, `iss`, `aud` | as in RFC 7519 |
//!
//! What has been taken back is in [`Denylist`], which follows the control plane.

pub mod address_rules;
mod admin;
mod denylist;
mod grant;
mod guests;
mod keyring;
pub mod limits;
mod provider;
mod renewal;
mod room_rules;
mod token;
mod tx_secret;
mod verified;

pub use admin::{AdminClaims, AdminScope, is_admin_id, new_admin_id, sign_admin, verify_admin};
pub use denylist::{Denylist, revoked_key};
pub use grant::{GrantEnd, SessionGrant, ViewerGrant};
pub use guests::Guests;
pub use keyring::{KeyError, Keyring, MAX_KEYS, MIN_SECRET_BYTES, Requirements, Trust, sign};
pub use renewal::Renewal;
pub use token::{Audience, Capability, Claims, MAX_TOKEN_BYTES, Networks, Role, SKEW_S, Scope};
pub use tx_secret::{TxKeys, TxSigned};

use std::net::IpAddr;
use std::sync::Arc;

use base::RoomId;

/// Reasons why something is not allowed. The text may be shown to the client: it names what was wrong and never
/// holds a key, a token or a signature.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthError {
    /// Nothing was brought that could allow it.
    #[error("a token is required")]
    Missing,
    /// It is no token, or its claims are not what they must be.
    #[error("malformed token: {0}")]
    Malformed(String),
    /// No key here has signed it.
    #[error("the token is not signed by an accepted key")]
    BadSignature,
    /// It names a key that is not known here, perhaps not yet: see [`Keyring::renewed`].
    #[error("the token is signed by an unknown key")]
    UnknownKey,
    /// Its time is over.
    #[error("the token has expired")]
    Expired,
    /// Its time has not come.
    #[error("the token is not valid yet")]
    NotYet,
    /// It is from an issuer, or for an audience, that is not accepted here.
    #[error("the token's {0} is not accepted here")]
    NotForUs(&'static str),
    /// It is for another room.
    #[error("the token is for another room")]
    OtherRoom,
    /// It may not be used from where it came.
    #[error("the token may not be used from this address")]
    OtherAddress,
    /// It does not allow this.
    #[error("the token does not grant permission to {0}")]
    NotAllowed(Capability),
    /// It was taken back.
    #[error("the token has been revoked")]
    Revoked,
    /// This node does not know yet what is revoked or forbidden. Temporary.
    #[error("this node has not received the denylist from a control node yet; try again")]
    Unchecked,
}

impl AuthError {
    /// A closed-set label for metrics.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Missing => "no_token",
            Self::Malformed(_) => "bad_token",
            Self::BadSignature => "bad_signature",
            Self::UnknownKey => "unknown_key",
            Self::Expired => "expired",
            Self::NotYet => "not_yet",
            Self::NotForUs(_) => "not_for_us",
            Self::OtherRoom => "other_room",
            Self::OtherAddress => "other_address",
            Self::NotAllowed(_) => "not_allowed",
            Self::Revoked => "revoked",
            Self::Unchecked => "unchecked",
        }
    }
}

/// Everything that signs what is accepted.
#[derive(Debug, Default)]
pub struct Access {
    /// The keys of tokens.
    pub keyring: Keyring,
    /// The keys of signed push URLs, if any.
    pub push: Option<TxKeys>,
    /// The keys of signed play URLs, if any.
    pub play: Option<TxKeys>,
    /// Whether all signed URLs must sign `app/name`; see [`signed_name`].
    pub signs_app: bool,
    /// The denylist.
    pub denylist: Arc<Denylist>,
}

/// Credentials out of a URL or a header.
#[derive(Debug, Clone, Copy, Default)]
pub struct Credentials<'a> {
    /// The token.
    pub token: Option<&'a str>,
    /// The query it came with, without `?`.
    pub query: &'a str,
    /// The address it came from; a token that names networks is good with none.
    pub from: Option<IpAddr>,
}

impl Access {
    /// Whether anything could be allowed at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keyring.is_empty() && self.push.is_none() && self.play.is_none()
    }

    /// Whether `credentials` allows to publish `room` at the time `now_s` (seconds since 1970).
    ///
    /// # Errors
    /// [`AuthError`] says why not.
    pub fn publish(
        &self,
        room: &RoomId,
        credentials: Credentials<'_>,
        now_s: u64,
    ) -> Result<Claims, AuthError> {
        self.check(self.push.as_ref(), Capability::Publish, room, credentials, now_s)
    }

    /// Whether `credentials` has a viewing right in `room` at the time `now_s`; [`Claims::has`] tells which.
    ///
    /// # Errors
    /// [`AuthError`] says why not.
    pub fn watch(
        &self,
        room: &RoomId,
        credentials: Credentials<'_>,
        now_s: u64,
    ) -> Result<Claims, AuthError> {
        self.check(self.play.as_ref(), Capability::Watch, room, credentials, now_s)
    }

    fn check(
        &self,
        signed: Option<&TxKeys>,
        capability: Capability,
        room: &RoomId,
        credentials: Credentials<'_>,
        now_s: u64,
    ) -> Result<Claims, AuthError> {
        if let Some(keys) = signed
            && let Some(signed) = TxSigned::find(credentials.query)
        {
            // A signature of the whole name is valid everywhere, so that a back-end can switch first.
            match keys.check_name(room.as_str(), &signed, now_s) {
                Err(AuthError::BadSignature) => {
                    let name = signed_name(&self.denylist, self.signs_app, capability, room);
                    keys.check_name(name, &signed, now_s)?;
                }
                checked => checked?,
            }
            return Ok(Claims::of_signed_url(room, capability, signed.expires_s));
        }
        let token = credentials.token.ok_or(AuthError::Missing)?;
        let claims = self.keyring.verify(token, now_s)?;
        claims.allows(capability, room)?;
        claims.may_come_from(credentials.from)?;
        if !self.denylist.is_known() {
            return Err(AuthError::Unchecked);
        }
        if self.denylist.revokes(&claims, room, now_s) {
            return Err(AuthError::Revoked);
        }
        Ok(claims)
    }
}

/// The name that a signed URL of `room` must sign. Tencent's scheme omits the app, so that one URL opens the rooms of
/// that name in all apps. A room that is marked private does not accept this for playback.
#[must_use]
pub fn signed_name<'a>(
    denylist: &Denylist,
    signs_app: bool,
    capability: Capability,
    room: &'a RoomId,
) -> &'a str {
    let is_private = capability != Capability::Publish && denylist.is_public(room) == Some(false);
    if signs_app || is_private { room.as_str() } else { room.name() }
}

#[cfg(test)]
mod tests;
