//! Values with a meaning in the domain: roles, control nodes, stores, formats, and what roles make of a section.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use auth::limits::{LimitScope, Operation, Rates};
use cluster::placement::Distances;
use events::order::ShopKey;
use wire::{NodeId, Region, control::Roles};

use super::{
    sections::{Admin, Api, Auth, Hooks, Http, Limits, Room, Route, Rtmp},
    types::{Kind, Secret, Setting, choice, host_port},
};

choice! {
    /// Condition for pushing.
    PublishPolicy {
        /// A publish key, token or signed URL.
        Key = "key",
        /// None.
        Open = "open",
    }
}

choice! {
    /// Format of webhooks.
    HookFormat {
        /// Tidewater's own.
        Tidewater = "tidewater",
        /// That of SRS.
        Srs = "srs",
        /// That of nginx-rtmp.
        Nginx = "nginx",
    }
}

choice! {
    /// Decision on a request that the back-end does not answer.
    HookFallback {
        /// Denied.
        Deny = "deny",
        /// Allowed.
        Allow = "allow",
    }
}

choice! {
    /// Verdict on a message that the back-end does not answer.
    ReviewFallback {
        /// Held for a moderator.
        Hold = "hold",
        /// Shown.
        Allow = "allow",
        /// Rejected.
        Deny = "deny",
    }
}

choice! {
    /// Congestion control of viewers' connections.
    CongestionControl {
        /// The host's default.
        System = "system",
        /// BBR, where the host has it.
        Bbr = "bbr",
    }
}

impl CongestionControl {
    /// The name of the algorithm to select, if any.
    #[must_use]
    pub const fn algorithm(self) -> Option<&'static str> {
        match self {
            Self::System => None,
            Self::Bbr => Some("bbr"),
        }
    }
}

choice! {
    /// The protocol that the watch page begins with.
    PageProtocol {
        /// LL-HLS, which a CDN can cache.
        Llhls = "llhls",
        /// The pushed stream where it works, else LL-HLS.
        Auto = "auto",
    }
}

impl PageProtocol {
    /// Its name in the player.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Llhls => "llhls",
            Self::Auto => "auto",
        }
    }
}

choice! {
    /// The release whose behaviour is kept.
    CompatRelease {
        /// The one that the cluster has recorded.
        Auto = "auto",
        /// 0.1.
        V0_1 = "0.1",
        /// 0.2.
        V0_2 = "0.2",
        /// 0.3.
        V0_3 = "0.3",
    }
}

impl CompatRelease {
    /// The release, unless the cluster's record decides.
    pub(crate) const fn chosen(self) -> Option<base::Release> {
        match self {
            Self::Auto => None,
            Self::V0_1 => Some(base::Release::V0_1),
            Self::V0_2 => Some(base::Release::V0_2),
            Self::V0_3 => Some(base::Release::V0_3),
        }
    }
}

choice! {
    /// Format of log lines.
    LogFormat {
        /// Human on a terminal, else JSON.
        Auto = "auto",
        /// Text.
        Human = "human",
        /// One JSON object per line.
        Json = "json",
    }
}

/// Roles of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Votes in Raft and answers placement queries.
    Control,
    /// Takes publishers and is the home of rooms.
    Origin,
    /// Serves viewers.
    Edge,
    /// Makes renditions with ffmpeg.
    Transcode,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 4] = [Self::Control, Self::Origin, Self::Edge, Self::Transcode];

    /// The role's name in configuration, logs and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Origin => "origin",
            Self::Edge => "edge",
            Self::Transcode => "transcode",
        }
    }
}

impl From<Role> for Roles {
    fn from(role: Role) -> Self {
        match role {
            Role::Control => Self::CONTROL,
            Role::Origin => Self::ORIGIN,
            Role::Edge => Self::EDGE,
            Role::Transcode => Self::TRANSCODE,
        }
    }
}

impl Role {
    /// The set of these roles.
    pub fn set(roles: impl IntoIterator<Item = Self>) -> Roles {
        roles.into_iter().map(Roles::from).fold(Roles::default(), Roles::with)
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = Self::ALL.into_iter().find(|role| role.name() == text);
        known.ok_or(format!("{text:?}; roles are control, origin, edge and transcode"))
    }
}

/// One entry of `cluster.control`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlNode {
    /// The node.
    pub id: NodeId,
    /// `host:port` of its QUIC endpoint.
    pub address: String,
}

impl FromStr for ControlNode {
    type Err = String;

    fn from_str(entry: &str) -> Result<Self, String> {
        let wrong = || format!("{entry:?}; expected id@host:port, such as o1@10.0.0.1:7400");
        let (id, address) = entry.split_once('@').ok_or_else(wrong)?;
        let id = NodeId::new(id).map_err(|error| format!("{entry:?}: {error}"))?;
        host_port(address).map_err(|_| wrong())?;
        Ok(Self { id, address: address.to_owned() })
    }
}

/// One entry of `route.distances`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distance {
    regions: [Region; 2],
    distance: u32,
}

impl FromStr for Distance {
    type Err = String;

    fn from_str(entry: &str) -> Result<Self, String> {
        let wrong = || format!("{entry:?}; expected region/region=number, such as eu/us=80");
        let (pair, distance) = entry.split_once('=').ok_or_else(wrong)?;
        let (one, other) = pair.split_once('/').ok_or_else(wrong)?;
        let region = |name: &str| Region::new(name.trim()).map_err(|e| format!("{entry:?}: {e}"));
        let distance = distance.trim().parse().map_err(|_| wrong())?;
        Ok(Self { regions: [region(one)?, region(other)?], distance })
    }
}

/// One entry of `route.locations`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocationRule {
    /// Empty for any.
    country: String,
    /// Empty for any.
    province: String,
    region: Region,
}

impl FromStr for LocationRule {
    type Err = String;

    fn from_str(entry: &str) -> Result<Self, String> {
        let wrong = || {
            format!("{entry:?}; expected COUNTRY=region or COUNTRY/Province=region, such as DE=eu")
        };
        let (place, region) = entry.split_once('=').ok_or_else(wrong)?;
        let (country, province) = place.split_once('/').unwrap_or((place, ""));
        let country = match (country.trim(), province) {
            ("*", "") => "",
            (code, _) if code.len() == 2 && code.bytes().all(|it| it.is_ascii_alphabetic()) => code,
            _ => return Err(wrong()),
        };
        let region = Region::new(region.trim()).map_err(|e| format!("{entry:?}: {e}"))?;
        Ok(Self { country: country.to_owned(), province: province.trim().to_owned(), region })
    }
}

impl Route {
    /// The region of a viewer at this location.
    #[must_use]
    pub fn region_of(&self, country: &str, province: &str) -> Option<&Region> {
        let fits = |rule: &str, actual: &str| rule.is_empty() || rule.eq_ignore_ascii_case(actual);
        let rules = self.locations.iter();
        let rules = rules.filter(|it| fits(&it.country, country) && fits(&it.province, province));
        rules.min_by_key(|it| (it.country.is_empty(), it.province.is_empty())).map(|it| &it.region)
    }

    /// Distances between regions.
    #[must_use]
    pub fn distances(&self) -> Distances {
        let mut distances = Distances::default();
        for Distance { regions: [one, other], distance } in self.distances.iter().cloned() {
            distances.set(one, other, distance);
        }
        distances
    }
}

/// One entry of `hooks.events`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HookEvent(hooks::Kind);

impl FromStr for HookEvent {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        hooks::Kind::by_name(name).map(Self).ok_or(format!("{name:?}, which is not a known event"))
    }
}

impl Hooks {
    /// Events to send.
    #[must_use]
    pub fn kinds(&self) -> BTreeSet<hooks::Kind> {
        self.events.iter().map(|event| event.0).collect()
    }

    /// Whether the back-end decides on viewers.
    #[must_use]
    pub fn asks_about_viewers(&self) -> bool {
        self.url.is_some() && self.kinds().contains(&hooks::Kind::Play)
            || !self.urls_on_play.is_empty()
    }
}

/// Store of events.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(try_from = "String")]
pub enum EventStore {
    /// A SQLite file; none is `events.db` in the node's data folder.
    Sqlite(Option<PathBuf>),
    /// A PostgreSQL server.
    Postgres(Secret),
}

impl TryFrom<String> for EventStore {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        if text == "sqlite" {
            return Ok(Self::Sqlite(None));
        }
        if text.starts_with("postgres://") || text.starts_with("postgresql://") {
            return Ok(Self::Postgres(Secret::new(text)));
        }
        match text.strip_prefix("sqlite:").filter(|path| !path.is_empty()) {
            Some(path) => Ok(Self::Sqlite(Some(path.into()))),
            None => Err("must be sqlite, sqlite:FILE or postgres://user@host/database"),
        }
    }
}

impl Setting for EventStore {
    const KIND: Kind = Kind::Secret;

    fn accepts() -> String {
        "secret".to_owned()
    }

    fn resolve(&mut self, base: &Path) {
        if let Self::Sqlite(Some(path)) = self {
            path.resolve(base);
        }
    }

    fn is_secret(&self) -> bool {
        matches!(self, Self::Postgres(_))
    }
}

/// A certificate chain and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    /// PEM file of the chain.
    pub cert: PathBuf,
    /// PEM file of the private key.
    pub key: PathBuf,
}

impl Tls {
    fn of(cert: &Option<PathBuf>, key: &Option<PathBuf>) -> Option<Self> {
        Some(Self { cert: cert.clone()?, key: key.clone()? })
    }
}

impl Rtmp {
    /// Certificate for RTMPS, if it is served.
    #[must_use]
    pub fn tls(&self) -> Option<Tls> {
        Tls::of(&self.tls_cert, &self.tls_key)
    }
}

impl Http {
    /// Certificate of the listener for viewers, if it speaks TLS.
    #[must_use]
    pub fn tls(&self) -> Option<Tls> {
        Tls::of(&self.tls_cert, &self.tls_key)
    }
}

impl Api {
    /// Certificate of the API's own listener, if it speaks TLS.
    #[must_use]
    pub fn tls(&self) -> Option<Tls> {
        Tls::of(&self.tls_cert, &self.tls_key)
    }
}

/// The two keys that sign URLs of one kind.
#[derive(Debug, Clone)]
pub struct TxSecrets {
    /// The one in use.
    pub key: Option<Secret>,
    /// The one before or after it.
    pub backup: Option<Secret>,
}

impl TxSecrets {
    /// The keys, if they are set.
    #[must_use]
    pub fn keys(&self, grace: Duration) -> Option<auth::TxKeys> {
        let primary = self.key.as_ref()?.reveal().to_owned();
        let backup = self.backup.as_ref().map(|key| key.reveal().to_owned());
        Some(auth::TxKeys { primary, backup, grace_s: grace.as_secs() })
    }
}

impl Admin {
    /// The tokens that are accepted.
    pub fn tokens(&self) -> impl Iterator<Item = &Secret> {
        self.token.iter().chain(&self.backup_token)
    }
}

impl Room {
    /// The keys whose orders are accepted.
    #[must_use]
    pub fn shop_keys(&self) -> Option<ShopKey> {
        let key = |key: &Option<Secret>| ShopKey::new(key.as_ref()?.reveal().as_bytes());
        Some(key(&self.shop_key)?.with_backup(key(&self.backup_shop_key)))
    }
}

impl Auth {
    /// The secrets whose tokens are accepted.
    pub fn token_secrets(&self) -> impl Iterator<Item = &[u8]> {
        self.token_secret.iter().chain(&self.backup_token_secret).map(|it| it.reveal().as_bytes())
    }

    /// Keys that sign push URLs as Tencent's live service does.
    #[must_use]
    pub fn tx_push(&self) -> TxSecrets {
        TxSecrets { key: self.tx_push_key.clone(), backup: self.tx_push_backup_key.clone() }
    }

    /// Keys that sign play URLs in that way.
    #[must_use]
    pub fn tx_play(&self) -> TxSecrets {
        TxSecrets { key: self.tx_play_key.clone(), backup: self.tx_play_backup_key.clone() }
    }

    /// The client that fetches the keys of a token issuer.
    #[must_use]
    pub fn jwks_documents(&self) -> transport::documents::Documents {
        transport::documents::Documents {
            allow_private: self.jwks_allow_private,
            ca: self.jwks_ca.clone(),
            timeout: JWKS_TIMEOUT,
        }
    }
}

/// Time limit for an issuer's answer.
const JWKS_TIMEOUT: Duration = Duration::from_secs(5);

impl Limits {
    /// The rates, as edges and origins take them.
    #[must_use]
    pub fn rates(&self) -> Rates {
        use {LimitScope as Per, Operation as Op};
        let rates = [
            (Op::Connect, Per::Address, self.connects_per_address),
            (Op::Connect, Per::Node, self.connects_per_node),
            (Op::Join, Per::Address, self.joins_per_address),
            (Op::Join, Per::User, self.joins_per_user),
            (Op::Join, Per::Room, self.joins_per_room),
            (Op::Join, Per::Node, self.joins_per_node),
            (Op::Publish, Per::Address, self.pushes_per_address),
            (Op::Publish, Per::Key, self.pushes_per_key),
            (Op::Publish, Per::Room, self.pushes_per_room),
            (Op::Publish, Per::Node, self.pushes_per_node),
            (Op::RouteLookup, Per::Address, self.questions_per_address),
            (Op::Qoe, Per::Address, self.qoe_per_address),
        ];
        rates.into_iter().fold(Rates::default(), |rates, (operation, scope, per_minute)| {
            rates.with(operation, scope, *per_minute)
        })
    }
}
