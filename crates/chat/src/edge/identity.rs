//! Identity and rights of a member: by its token, or as a guest. Pure.
//!
//! In: the credentials of a client, the time. Out: a user and its [`Permissions`], or the reason of a rejection, in
//! words that may be shown and hold nothing of the token. The ids of guests begin with a mark that no token's user may
//! have, so that neither can be the other.

use std::net::IpAddr;

use auth::{Access, AuthError, Capability, Claims, Credentials, Role as TokenRole, Scope};
use sha1::{Digest as _, Sha1};
use wire::RoomId;
use wire::room::model::MAX_PROFILE_BYTES;
use wire::room::{Role, User, text};

/// The longest secret of a guest, in bytes.
const MAX_SECRET: usize = 128;
/// Least length of a guest's secret, in bytes: a shorter one could be guessed.
const MIN_SECRET: usize = 16;
/// The longest id of a token's user, in bytes: that of a ledger's column.
const MAX_USER: usize = 128;
/// First character of guests' ids.
pub(crate) const GUEST_MARK: char = '~';

/// Rights of a member, and their end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Permissions {
    /// Talk and like.
    pub(crate) chat: bool,
    /// Give.
    pub(crate) gift: bool,
    /// Keep order.
    pub(crate) moderate: bool,
    /// Open this very room without being counted, because the token names it.
    pub(crate) opens: bool,
    /// Whether it came without a token.
    pub(crate) is_guest: bool,
    /// End of the rights, in seconds since 1970, the tolerance for clocks included.
    pub(crate) until_s: Option<u64>,
}

/// Credentials of a client.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MemberCredentials<'a> {
    pub(crate) token: Option<&'a str>,
    /// A guest's secret.
    pub(crate) guest: Option<&'a str>,
    /// The name a guest wants.
    pub(crate) name: Option<&'a str>,
    /// Address of the client.
    pub(crate) from: Option<IpAddr>,
}

/// A client that may join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) user: User,
    pub(crate) permissions: Permissions,
    /// Claims of its token, if it has one: it may be revoked.
    pub(crate) claims: Option<Claims>,
}

/// Reasons why credentials are rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IdentityError {
    #[error("{0}")]
    Token(#[from] AuthError),
    #[error("a token is required: guests are not allowed")]
    NoGuests,
    #[error("the token's sub must have 1 to {MAX_USER} bytes and not begin with {GUEST_MARK}")]
    BadUser,
    #[error("guest: the secret must be {MIN_SECRET} to {MAX_SECRET} bytes long")]
    BadSecret,
}

impl Permissions {
    /// Rights of a guest where guests are allowed.
    const GUEST: Self = Self {
        chat: true,
        gift: true,
        moderate: false,
        opens: false,
        is_guest: true,
        until_s: None,
    };

    /// Names of the rights, as in a welcome.
    pub(crate) fn names(self) -> Vec<String> {
        let all = [(self.chat, "chat"), (self.gift, "gift"), (self.moderate, "moderate")];
        all.into_iter().filter(|(may, _)| *may).map(|(_, name)| name.to_owned()).collect()
    }

    fn of(claims: &Claims, room: &RoomId, allow_guests: bool) -> Self {
        // Where guests may talk, so may holders of a token that does not say otherwise.
        let open = allow_guests && claims.capabilities.is_none();
        let allows = |capability| claims.allows(capability, room).is_ok();
        Self {
            chat: open || allows(Capability::Chat),
            gift: open || allows(Capability::Gift),
            moderate: allows(Capability::Moderate),
            opens: matches!(claims.scope, Scope::Room(_)),
            is_guest: false,
            until_s: Some(claims.last_s()),
        }
    }
}

/// Identity and rights of a client in a room at `now_s` (seconds since 1970).
///
/// # Errors
/// [`IdentityError`].
pub(crate) fn identify(
    access: &Access,
    allow_guests: bool,
    room: &RoomId,
    credentials: MemberCredentials<'_>,
    now_s: u64,
) -> Result<Known, IdentityError> {
    let Some(token) = credentials.token else {
        return match allow_guests {
            true => Ok(Known {
                user: guest(credentials)?,
                permissions: Permissions::GUEST,
                claims: None,
            }),
            false => Err(IdentityError::NoGuests),
        };
    };
    let claims = access.watch(
        room,
        Credentials { token: Some(token), query: "", from: credentials.from },
        now_s,
    )?;
    if !allow_guests {
        claims.allows(Capability::Live, room)?;
    }
    let permissions = Permissions::of(&claims, room, allow_guests);
    let name = claims.name.as_deref().and_then(text::name);
    let user = match &claims.user {
        Some(id) if is_user(id) => {
            User { id: id.clone(), n: name.unwrap_or_default(), ..User::default() }
        }
        Some(_) => return Err(IdentityError::BadUser),
        // A token without a user: the secret identifies the guest.
        None => {
            let guest = guest(credentials)?;
            User { n: name.unwrap_or(guest.n), ..guest }
        }
    };
    let (r, lv, follows) = (role(claims.role).into(), claims.level, claims.follows);
    Ok(Known {
        user: User { r, lv, follows, p: shown_profile(&claims), ..user },
        permissions,
        claims: Some(claims),
    })
}

/// The profile that the room is shown. OpenID Connect has a claim of the same name, the URL of the user's profile page
/// (Core 1.0, section 5.1), which issuers add without meaning to publish it.
fn shown_profile(claims: &Claims) -> String {
    let json = &claims.profile;
    // The API's own tokens have such an id, and a profile only on request.
    let is_own = claims
        .id
        .as_ref()
        .is_some_and(|id| id.len() == 32 && id.bytes().all(|b| b.is_ascii_hexdigit()));
    let is_url = !is_own && json.starts_with('"') && json.contains("://");
    if is_url || json.len() > MAX_PROFILE_BYTES { String::new() } else { json.to_owned() }
}

/// The id of a guest is derived from its secret, so that no other client can take it.
fn guest(credentials: MemberCredentials<'_>) -> Result<User, IdentityError> {
    let secret = match credentials.guest {
        Some(secret) if (MIN_SECRET..=MAX_SECRET).contains(&secret.len()) => secret.to_owned(),
        Some(_) => return Err(IdentityError::BadSecret),
        None => format!("{:032x}", rand::random::<u128>()),
    };
    let mut digest = Sha1::new();
    digest.update(b"tidewater guest\n");
    digest.update(secret.as_bytes());
    let hex =
        format!("{:016x}", digest.finalize().first_chunk().copied().map_or(0, u64::from_be_bytes));
    let id = format!("{GUEST_MARK}{hex}");
    let n = credentials.name.and_then(text::name);
    let n = n.unwrap_or_else(|| format!("guest-{}", hex.get(..4).unwrap_or_default()));
    Ok(User { id, n, ..User::default() })
}

fn is_user(id: &str) -> bool {
    (1..=MAX_USER).contains(&id.len())
        && !id.starts_with(GUEST_MARK)
        && !id.chars().any(char::is_control)
}

fn role(named: TokenRole) -> Role {
    match named {
        TokenRole::Guest | TokenRole::Publisher => Role::Guest,
        TokenRole::Member => Role::Member,
        TokenRole::Mod => Role::Mod,
        TokenRole::Host => Role::Host,
    }
}

#[cfg(test)]
mod tests {
    use auth::{Keyring, Requirements, sign};

    use super::*;

    const SECRET: &[u8] = b"a secret of thirty-two bytes, here";
    const NOW_S: u64 = 1_000_000;

    fn access() -> Access {
        let keyring = Keyring::new(Requirements::default());
        keyring.set_secrets([SECRET]).unwrap();
        Access { keyring, ..Access::default() }
    }

    fn room() -> RoomId {
        RoomId::parse("live/a").unwrap()
    }

    fn claims(role: TokenRole, user: Option<&str>) -> Claims {
        let mut claims = Claims::of_signed_url(&room(), Capability::Watch, NOW_S + 60);
        (claims.role, claims.capabilities) = (role, None);
        claims.user = user.map(str::to_owned);
        claims
    }

    fn with(claims: &Claims, allow_guests: bool) -> Result<(User, Permissions), IdentityError> {
        let token = sign(claims, None, SECRET).unwrap();
        let guest = Some("a secret of sixteen");
        let credentials =
            MemberCredentials { token: Some(&token), guest, name: Some("Me"), from: None };
        let known = identify(&access(), allow_guests, &room(), credentials, NOW_S)?;
        Ok((known.user, known.permissions))
    }

    /// Bans and stored messages name a guest by this id.
    #[test]
    fn guest_id_is_the_same_in_every_build() {
        let secret = Some("the secret of guest 10");
        let user = guest(MemberCredentials { guest: secret, ..Default::default() }).unwrap();
        assert_eq!((user.id.as_str(), user.n.as_str()), ("~0b7dee7e9919b45b", "guest-0b7d"));
    }

    #[test]
    fn token_determines_identity_or_rights() {
        for (role, may) in [
            (TokenRole::Guest, &[][..]),
            (TokenRole::Member, &["chat", "gift"]),
            (TokenRole::Mod, &["chat", "gift", "moderate"]),
            (TokenRole::Host, &["chat", "gift", "moderate"]),
        ] {
            let (user, permissions) = with(&claims(role, Some("u7")), false).unwrap();
            assert_eq!((user.id.as_str(), user.n.as_str()), ("u7", ""), "{role:?}");
            assert_eq!(permissions.names(), may, "{role:?}");
            assert_eq!(permissions.until_s, Some(NOW_S + 60 + auth::SKEW_S));
            assert!(permissions.opens && !permissions.is_guest);
        }
        let mut some = claims(TokenRole::Member, Some("u7"));
        some.capabilities = Some(vec![Capability::Watch, Capability::Moderate]);
        some.name = Some(" Mei ".to_owned());
        (some.follows, some.level) = (true, Some(7));
        let (user, permissions) = with(&some, true).unwrap();
        assert_eq!((user.follows, user.lv), (true, Some(7)));
        assert_eq!((user.n.as_str(), user.r()), ("Mei", Role::Member));
        assert_eq!(
            permissions.names(),
            ["moderate"],
            "what it lists is what it allows, even where all talk"
        );
        let (_, permissions) = with(&claims(TokenRole::Guest, None), true).unwrap();
        assert_eq!(permissions.names(), ["chat", "gift"], "as anybody there");
    }

    #[test]
    fn openid_and_oversized_profiles_are_left_out() {
        let long = format!(r#"{{"bio":"{}"}}"#, "x".repeat(MAX_PROFILE_BYTES));
        for (profile, is_shown) in [
            (r#"{"avatar":"https://example.org/u7.png"}"#, true),
            (r#""gold""#, true),
            (r#""https://example.org/u7""#, false),
            (&long, false),
        ] {
            let claims =
                Claims { profile: profile.to_owned(), ..claims(TokenRole::Member, Some("u7")) };
            let (user, _) = with(&claims, false).unwrap();
            assert_eq!(user.p, if is_shown { profile } else { "" });
            let (user, _) = with(&Claims { id: Some("0f".repeat(16)), ..claims }, false).unwrap();
            assert_eq!(user.p == profile, profile != long, "in a token of the API");
        }
    }

    #[test]
    fn guest_ids_differ_from_token_users() {
        let none = MemberCredentials {
            guest: Some("a secret of sixteen"),
            ..MemberCredentials::default()
        };
        let known = identify(&access(), true, &room(), none, NOW_S).unwrap();
        let (guest, permissions) = (known.user, known.permissions);
        assert!(
            known.claims.is_none()
                && guest.id.starts_with('~')
                && permissions.is_guest
                && !permissions.opens
                && !permissions.moderate
        );
        assert_eq!(
            with(&claims(TokenRole::Member, Some(&guest.id)), true),
            Err(IdentityError::BadUser)
        );
        let (same, permissions) = with(&claims(TokenRole::Mod, None), false).unwrap();
        assert_eq!((same.id, same.n.as_str(), permissions.moderate), (guest.id, "Me", true));
        for bad in ["", "a\nb", &"x".repeat(129)] {
            assert_eq!(
                with(&claims(TokenRole::Member, Some(bad)), true),
                Err(IdentityError::BadUser)
            );
        }
    }

    #[test]
    fn identity_errors_hide_the_token() {
        let refused = |credentials, allow_guests| {
            identify(&access(), allow_guests, &room(), credentials, NOW_S).unwrap_err()
        };
        let token =
            |token| MemberCredentials { token: Some(token), ..MemberCredentials::default() };
        assert_eq!(refused(MemberCredentials::default(), false), IdentityError::NoGuests);
        let short = MemberCredentials { guest: Some("short"), ..MemberCredentials::default() };
        assert_eq!(refused(short, true), IdentityError::BadSecret);
        let said = refused(token("x.y.z"), true).to_string();
        assert!(!said.contains("x.y.z"), "{said}");
        let other = Claims {
            scope: Scope::Room(RoomId::parse("live/b").unwrap()),
            ..claims(TokenRole::Mod, Some("u"))
        };
        assert_eq!(with(&other, true), Err(IdentityError::Token(AuthError::OtherRoom)));
        let late =
            Claims { expires_s: NOW_S - auth::SKEW_S - 1, ..claims(TokenRole::Mod, Some("u")) };
        assert_eq!(with(&late, true), Err(IdentityError::Token(AuthError::Expired)));
        let push = claims(TokenRole::Publisher, Some("u"));
        let watch = IdentityError::Token(AuthError::NotAllowed(Capability::Watch));
        assert_eq!(with(&push, true), Err(watch));
    }
}
