//! A viewer with valid credentials: its identity, and the steps of admission that all protocols share.

use std::net::IpAddr;
use std::pin::Pin;
use std::time::Duration;

use audience::shared_hash;
use auth::{AuthError, Capability, Claims};
use media::playlist::query;
use media::track::Tracks;
use overload::{Ticket, Work};
use wire::events::ClientKind;
use wire::sessions::{Claim, Step};

use super::bandwidth::Reservation;
use super::webhooks::StopNotifier;
use super::{Sessions, Source, ViewError, ViewRequest, limit};
use crate::query::Query;
use crate::room::{OpenError, Room, Viewing};

/// Interval at which a waiting viewer checks whether its room is starved.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Bit rates that are assumed for audio alone, and for a stream without a whole segment yet.
const AUDIO_BPS: u64 = 192_000;
const UNMEASURED_BPS: u64 = 2_000_000;

/// A client whose credentials allow it to watch.
pub(crate) struct Viewer<'a> {
    pub(super) sessions: &'a Sessions,
    pub(crate) request: ViewRequest<'a>,
    /// None for a guest.
    pub(super) claims: Option<Claims>,
    /// Whether the room admits guests.
    is_public: bool,
    /// See [`key`].
    pub(super) key: u64,
    /// The same, but different for the players of guests that have named themselves: for seats, counts and watch time.
    pub(super) player_key: u64,
    /// The kind of program, where the protocol determines it rather than the user agent.
    pub(crate) client: Option<ClientKind>,
    pub(crate) source: Source<'a>,
    /// The back-end's approval, if it was requested before the room had a stream.
    pub(super) approval: Option<Box<StopNotifier>>,
}

impl<'a> Viewer<'a> {
    pub(super) fn new(
        sessions: &'a Sessions,
        request: ViewRequest<'a>,
        claims: Option<Claims>,
        is_public: bool,
    ) -> Self {
        let key = key(request.peer.ip(), request.credentials.query, request.agent);
        let query = Query::new(Some(request.credentials.query));
        let player = query.get(query::PLAYER).filter(|_| query.get("token").is_none());
        let player_key = player.map_or(key, |id| shared_hash(&[&key.to_le_bytes(), id.as_bytes()]));
        Self {
            sessions,
            request,
            claims,
            is_public,
            key,
            player_key,
            client: None,
            source: Source::Unknown,
            approval: None,
        }
    }

    /// Whether it has a viewing right. In a public room every client has all of them but `Archive`.
    pub(crate) fn may(&self, right: Capability) -> bool {
        self.is_public && right != Capability::Archive
            || self.claims.as_ref().is_some_and(|claims| claims.has(right))
    }

    /// The same as a refusal.
    pub(crate) fn require(&self, right: Capability) -> Result<(), ViewError> {
        if self.may(right) { Ok(()) } else { Err(AuthError::NotAllowed(right).into()) }
    }

    /// Whether every client gets the same responses, so that caches may share them.
    pub(crate) fn is_anyone(&self) -> bool {
        self.is_public
            && !self.sessions.webhooks.covers_all()
            && !self.may(Capability::Archive)
            && self.sessions.is_for_any_address(&self.request.feed.room)
    }

    /// The query that the URIs in its playlists need; none if they need none.
    pub(crate) fn file_query(&self) -> Option<String> {
        let own = self.request.credentials.query;
        let needs_all = self.sessions.webhooks.needs_query();
        (!self.is_anyone())
            .then(|| if needs_all { query::to_files(own) } else { query::credentials(own) })
    }

    /// Its claim to one of its user's sessions, if they are limited. A limit is void where anyone may watch.
    pub(super) fn claim(&self, step: Step) -> Option<Claim> {
        let claims =
            self.claims.as_ref().filter(|_| !self.is_public || self.sessions.webhooks.is_on())?;
        limit::claim(claims, self.key, &self.request, step)
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.claims.as_ref()?.user.as_deref()
    }

    /// The viewer as it is counted.
    pub(super) fn audience(&self) -> audience::Viewer<'_> {
        self.audience_as(self.client.unwrap_or_else(|| client_kind(self.request.agent)))
    }

    /// The same, where its kind of program is known.
    pub(super) fn audience_as(&self, client: ClientKind) -> audience::Viewer<'_> {
        let ViewRequest { protocol, peer, .. } = self.request;
        audience::Viewer { protocol, client, address: peer.ip(), user: self.user() }
    }

    /// Reserves the resources for a new viewer.
    pub(super) async fn reserve(&self) -> Result<Ticket, ViewError> {
        let open = self.sessions.rooms.view_open(&self.request.feed);
        if let Some(room) = open.filter(|room| room.feed().is_starved()) {
            return Err(self.starved(&room));
        }
        Ok(self.sessions.config.admission.admit(Work::Viewer).await?)
    }

    /// Reserves the bandwidth for a new viewer of `room`.
    pub(super) fn reserve_bandwidth(&self, room: &Room) -> Result<Option<Reservation>, ViewError> {
        let Some(bandwidth) = &self.sessions.bandwidth else { return Ok(None) };
        // A room that has just opened here has published nothing yet.
        let manifest = room.feed().announced();
        let bps = match (room.tracks(), manifest.header().average_bandwidth_bps) {
            (Tracks::Audio, bps) => bps.min(AUDIO_BPS),
            (_, 0) => UNMEASURED_BPS,
            (_, bps) => bps,
        };
        bandwidth.reserve(bps).map(Some).ok_or(ViewError::NoBandwidth)
    }

    /// Opens the room, if it has a stream.
    pub(crate) async fn open(&self) -> Result<Viewing, ViewError> {
        let feed = &self.request.feed;
        match self.sessions.rooms.view(feed).await {
            // A room that is starved from its start has a stream that this edge has not seen.
            Ok(room) if room.has_stream().await || room.feed().is_starved() => Ok(room),
            Ok(_) | Err(OpenError::Unknown) => Err(ViewError::NoStream(feed.clone())),
            Err(OpenError::Overloaded(why)) => Err(why.into()),
            Err(OpenError::Unavailable { retry_after }) => {
                let detail = format!("{feed} is temporarily unavailable; try again");
                Err(ViewError::Unavailable { retry_after, detail })
            }
        }
    }

    /// Awaits `work` unless `room` is starved, or becomes so first.
    pub(crate) async fn unless_starved<T>(
        &self,
        room: &Room,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, ViewError> {
        while !room.feed().is_starved() {
            if let Ok(done) = tokio::time::timeout(CHECK_EVERY, &mut work).await {
                return Ok(done);
            }
        }
        Err(self.starved(room))
    }

    /// The refusal for a starved room, counted.
    pub(crate) fn starved(&self, room: &Room) -> ViewError {
        room.feed().note_refused(self.key);
        ViewError::Starved(room.id().clone())
    }
}

/// The identity of a viewer across requests and edges: a hash of its token, or else
/// of its address and user agent.
pub(super) fn key(address: IpAddr, query: &str, agent: &[u8]) -> u64 {
    match Query::new(Some(query)).get("token") {
        Some(token) => shared_hash(&[token.split('?').next().unwrap_or_default().as_bytes()]),
        None => shared_hash(&[&octets(address), agent]),
    }
}

/// The same for an IPv4 address and its mapped IPv6 form.
pub(super) fn octets(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// Words in user agents, by kind of program. An earlier line takes precedence, because many also name Mozilla.
const AGENTS: [(ClientKind, &[&str]); 4] = [
    (ClientKind::MINI_PROGRAM, &["miniprogram", "micromessenger"]),
    (ClientKind::BOT, &["bot", "googlebot", "bingbot", "curl", "wget", "python"]),
    (ClientKind::WEB, &["mozilla"]),
    (
        ClientKind::APP,
        &[
            "okhttp",
            "cfnetwork",
            "dalvik",
            "dart",
            "vlc",
            "libvlc",
            "mpv",
            "lavf",
            "applecoremedia",
            "exoplayer",
            "exoplayerlib",
            "gstreamer",
            "stagefright",
        ],
    ),
];

/// The kind of program with this user agent.
pub(crate) fn client_kind(agent: &[u8]) -> ClientKind {
    let words = agent.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let place = |word: &[u8]| {
        let matches = |known: &&str| word.eq_ignore_ascii_case(known.as_bytes());
        AGENTS.iter().position(|(_, words)| words.iter().any(matches))
    };
    let first = words.filter_map(place).min();
    first.and_then(|at| AGENTS.get(at)).map_or(ClientKind::OTHER, |(kind, _)| *kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_agents_map_to_client_kinds() {
        for (agent, kind) in [
            ("Mozilla/5.0 (iPhone) AppleWebKit MicroMessenger/8.0 miniProgram/wx1", "miniprogram"),
            ("Mozilla/5.0 (X11; Linux x86_64) Chrome/156.0 Safari/537.36", "web"),
            ("Mozilla/5.0 (compatible; Googlebot/2.1)", "bot"),
            ("python-requests/2.34", "bot"),
            ("VLC/3.0.24 LibVLC/3.0.24", "app"),
            ("Lavf/59.27.100", "app"),
            ("AppleCoreMedia/1.0.0.20G75", "app"),
            ("botanist", "other"),
            ("", "other"),
        ] {
            assert_eq!(client_kind(agent.as_bytes()).name(), kind, "{agent}");
        }
    }
}
