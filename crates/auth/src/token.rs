//! Claims of a token once its signature holds: its room, user, rights and times.

use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroU16;

use base::Network;
use base::RoomId;
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use wire::room::model::json_text;

use crate::AuthError;

/// Longest token that is looked at: with RS256 and a dozen claims of an OpenID issuer, twice over.
pub const MAX_TOKEN_BYTES: usize = 4096;

/// Greatest difference between the clocks of an issuer and a node.
pub const SKEW_S: u64 = 30;

/// Role of a token's holder in a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// A guest.
    #[default]
    Guest,
    /// A user of the application.
    Member,
    /// Keeps order in the room.
    Mod,
    /// The room is theirs.
    Host,
    /// An encoder.
    Publisher,
}

/// Something a token may allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Capability {
    /// Push a stream.
    Publish,
    /// Watch the stream and read along; includes `Live`, `Replay` and `Download`.
    Watch,
    /// Say something, like.
    Chat,
    /// Give gifts.
    Gift,
    /// Delete, mute, ban, set the room's mode.
    Moderate,
    /// Watch the running broadcast and read its chat.
    Live,
    /// Play recordings.
    Replay,
    /// Download recordings as files.
    Download,
    /// Play and download all recordings, private ones too. No role includes it.
    Archive,
}

impl Capability {
    /// The rights that [`Self::Watch`] includes.
    pub const VIEWING: [Self; 3] = [Self::Live, Self::Replay, Self::Download];
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Publish => "publish",
            Self::Watch => "watch",
            Self::Chat => "chat",
            Self::Gift => "send gifts",
            Self::Moderate => "moderate",
            Self::Live => "watch live",
            Self::Replay => "watch recordings",
            Self::Download => "download recordings",
            Self::Archive => "watch private recordings",
        })
    }
}

impl Role {
    /// Rights of a token with this role when it names none.
    #[must_use]
    pub fn capabilities(self) -> &'static [Capability] {
        use Capability::{Chat, Gift, Moderate, Publish, Watch};
        match self {
            Self::Guest => &[Watch],
            Self::Member => &[Watch, Chat, Gift],
            Self::Mod => &[Watch, Chat, Gift, Moderate],
            Self::Host => &[Watch, Chat, Gift, Moderate, Publish],
            Self::Publisher => &[Publish],
        }
    }
}

/// The rooms a token is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Scope {
    /// One room.
    Room(RoomId),
    /// All rooms of an app.
    App(String),
}

impl Scope {
    /// Whether `room` is among them.
    #[must_use]
    pub fn covers(&self, room: &RoomId) -> bool {
        match self {
            Self::Room(one) => one == room,
            Self::App(app) => room.app() == app,
        }
    }
}

impl TryFrom<String> for Scope {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.strip_suffix("/*") {
            // A room of that app is valid exactly when the app is.
            Some(app) => match RoomId::new(app, "any") {
                Ok(_) => Ok(Self::App(app.to_owned())),
                Err(error) => Err(format!("room: {error}")),
            },
            None => RoomId::parse(&text).map(Self::Room).map_err(|error| format!("room: {error}")),
        }
    }
}

impl From<Scope> for String {
    fn from(scope: Scope) -> Self {
        match scope {
            Scope::Room(room) => room.to_string(),
            Scope::App(app) => format!("{app}/*"),
        }
    }
}

/// Claims of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// The rooms it is for.
    #[serde(rename = "room")]
    pub scope: Scope,
    /// Role of its holder.
    #[serde(default)]
    pub role: Role,
    /// Its rights, if not those of the role.
    #[serde(default, rename = "caps", skip_serializing_if = "Option::is_none")]
    pub capabilities: Option<Vec<Capability>>,
    /// The user, as the application names it.
    #[serde(default, rename = "sub", skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name to show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether they follow the room's host: the room may let only such talk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
    /// Their level in the application, where it has such.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,
    /// Their profile in the application, shown with each of their messages: compact JSON, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    pub profile: String,
    /// Its end, in seconds since 1970.
    #[serde(rename = "exp", deserialize_with = "numeric_date")]
    pub expires_s: u64,
    /// Its begin.
    #[serde(
        default,
        rename = "nbf",
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_date"
    )]
    pub not_before_s: Option<u64>,
    /// Time of issue.
    #[serde(
        default,
        rename = "iat",
        skip_serializing_if = "Option::is_none",
        deserialize_with = "optional_date"
    )]
    pub issued_s: Option<u64>,
    /// Its own id.
    #[serde(default, rename = "jti", skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The issuer.
    #[serde(default, rename = "iss", skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The audience.
    #[serde(default, rename = "aud", skip_serializing_if = "Option::is_none")]
    pub audience: Option<Audience>,
    /// The networks it may be used from, if not from anywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nets: Option<Networks>,
    /// The most playback sessions that its user may have at once, on all edges.
    #[serde(default, rename = "tw_max_sessions", skip_serializing_if = "Option::is_none")]
    pub max_sessions: Option<NonZeroU16>,
    /// Whether running playback ends at `exp`, without tolerance for clocks.
    #[serde(default, rename = "tw_end_at_exp", skip_serializing_if = "std::ops::Not::not")]
    pub ends_playback: bool,
    /// Whether this is no token but stands for a signed URL.
    #[serde(skip)]
    pub is_signed_url: bool,
}

/// The `aud` claim: one or many (RFC 7519 section 4.1.3).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Audience {
    /// One.
    One(String),
    /// Many.
    Many(Vec<String>),
}

impl Audience {
    /// Whether `who` is in the audience.
    #[must_use]
    pub fn names(&self, who: &str) -> bool {
        match self {
            Self::One(one) => one == who,
            Self::Many(many) => many.iter().any(|one| one == who),
        }
    }
}

/// The `nets` claim: networks, as `203.0.113.0/24` or single addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct Networks(Vec<Network>);

impl Networks {
    /// Whether `address` is in one of them.
    #[must_use]
    pub fn contain(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }
}

impl TryFrom<Vec<String>> for Networks {
    type Error = String;

    fn try_from(texts: Vec<String>) -> Result<Self, String> {
        let networks = texts.iter().map(|text| text.parse::<Network>());
        networks.collect::<Result<_, _>>().map(Self).map_err(|error| format!("nets: {error}"))
    }
}

impl From<Networks> for Vec<String> {
    fn from(networks: Networks) -> Self {
        networks.0.iter().map(ToString::to_string).collect()
    }
}

impl Claims {
    /// Claims that a signed URL stands for: one right in one room until a time.
    #[must_use]
    pub fn of_signed_url(room: &RoomId, capability: Capability, expires_s: u64) -> Self {
        Self {
            scope: Scope::Room(room.clone()),
            role: Role::Guest,
            capabilities: Some(vec![capability]),
            user: None,
            name: None,
            follows: false,
            profile: String::new(),
            level: None,
            expires_s,
            not_before_s: None,
            issued_s: None,
            id: None,
            issuer: None,
            audience: None,
            nets: None,
            max_sessions: None,
            ends_playback: false,
            is_signed_url: true,
        }
    }

    /// Whether it allows `capability` in `room`.
    ///
    /// # Errors
    /// [`AuthError`] says why not.
    pub fn allows(&self, capability: Capability, room: &RoomId) -> Result<(), AuthError> {
        if !self.scope.covers(room) {
            return Err(AuthError::OtherRoom);
        }
        if self.has(capability) { Ok(()) } else { Err(AuthError::NotAllowed(capability)) }
    }

    /// Whether it has `capability` in its rooms. For [`Capability::Watch`], any viewing right is enough.
    #[must_use]
    pub fn has(&self, capability: Capability) -> bool {
        let is_viewing = |capability| Capability::VIEWING.contains(&capability);
        let allowed = self.capabilities.as_deref().unwrap_or(self.role.capabilities());
        allowed.iter().any(|&granted| match (granted, capability) {
            (Capability::Watch, other) | (other, Capability::Watch) if is_viewing(other) => true,
            (
                Capability::Archive,
                Capability::Watch | Capability::Replay | Capability::Download,
            ) => true,
            _ => granted == capability,
        })
    }

    /// The last second in which it is accepted, since 1970.
    #[must_use]
    pub fn last_s(&self) -> u64 {
        if self.ends_playback {
            self.expires_s.saturating_sub(1)
        } else {
            self.expires_s.saturating_add(SKEW_S)
        }
    }

    /// Whether it may be used from `address`; where that is not known, only if from anywhere.
    ///
    /// # Errors
    /// [`AuthError::OtherAddress`].
    pub(super) fn may_come_from(&self, address: Option<IpAddr>) -> Result<(), AuthError> {
        match (&self.nets, address) {
            (None, _) => Ok(()),
            (Some(nets), Some(address)) if nets.contain(address) => Ok(()),
            (Some(_), _) => Err(AuthError::OtherAddress),
        }
    }

    /// Whether its time is now.
    ///
    /// # Errors
    /// [`AuthError::Expired`] or [`AuthError::NotYet`].
    pub(super) fn in_time(&self, now_s: u64) -> Result<(), AuthError> {
        if now_s > self.last_s() {
            return Err(AuthError::Expired);
        }
        match self.not_before_s {
            Some(from_s) if now_s.saturating_add(SKEW_S) < from_s => Err(AuthError::NotYet),
            _ => Ok(()),
        }
    }
}

/// A NumericDate (RFC 7519 section 2): seconds since 1970, with or without a fraction, which is dropped.
fn numeric_date<'de, D: Deserializer<'de>>(date: D) -> Result<u64, D::Error> {
    let seconds = f64::deserialize(date)?;
    if seconds < 0.0 {
        return Err(D::Error::custom(format!("{seconds} is a time before 1970")));
    }
    Ok(seconds as u64)
}

fn optional_date<'de, D: Deserializer<'de>>(date: D) -> Result<Option<u64>, D::Error> {
    #[derive(Deserialize)]
    struct Date(#[serde(deserialize_with = "numeric_date")] u64);
    Ok(Option::<Date>::deserialize(date)?.map(|Date(seconds)| seconds))
}
