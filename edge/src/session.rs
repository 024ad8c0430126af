//! Admission of viewers, for every protocol and for recordings: credentials, limits, the `on_play` and `on_stop`
//! webhooks, counting, watch time and revocation.
//!
//! In: a [`ViewRequest`]. Out: a [`ViewerSession`], or a [`ViewError`] that the protocol puts into its own terms.
//!
//! A protocol with its own port calls [`Sessions::admit`]. HTTP takes the same steps separately, because it may
//! redirect a viewer in between: `Sessions::authorize` checks the credentials, and the `Viewer` that it returns
//! connects (`connected`), or requests a playlist or a recording (`polling`).

pub(crate) mod bandwidth;
mod connected;
mod content;
mod credentials;
mod error;
mod limit;
mod members;
pub(crate) mod polling;
mod roster;
pub(crate) mod seats;
mod source;
mod viewer;
mod waiting;
mod webhooks;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use auth::address_rules::{self, Action};
use auth::limits::{Account, ConcurrencyLimits, Operation};
use auth::{AuthError, Claims};
use base::{FeedId, Protocol, RoomId};
use media::manifest::Status;
use overload::Resource;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use transport::socket::ConnectionGuard;

use crate::config::Config;
use crate::metrics::Metrics;
use crate::room::registry::Rooms;
use crate::room::{Viewing, counting};
use bandwidth::Bandwidth;
pub(crate) use connected::AUTO;
pub use connected::{SessionEnd, ViewerSession};
pub(crate) use content::Content;
pub use credentials::Credentials;
pub use error::ViewError;
use limit::SessionLimits;
use seats::Seats;
pub(crate) use source::{HttpSource, Source};
pub(crate) use viewer::{Viewer, client_kind};
use webhooks::PlaybackHooks;

/// Time for which a viewer waits for the first media of a room that has a stream.
pub(crate) const FIRST_HOLD: Duration = Duration::from_secs(10);
/// Refusals for lack of CPU that wait [`QUICK_PAUSE_MS`] at one time; further ones wait [`PAUSE_MS`].
const MAX_QUICK_REFUSALS: usize = 4;
/// Pause before a refusal for lack of CPU while few viewers are refused.
const QUICK_PAUSE_MS: u64 = 1_000;
/// The same while many are; players wait 10 s for a playlist.
const PAUSE_MS: std::ops::Range<u64> = 6_000..9_000;
/// Interval at which viewers that no longer poll are removed.
const SWEEP_EVERY: Duration = Duration::from_secs(5);

/// A client's request to watch.
#[derive(Debug, Clone)]
pub struct ViewRequest<'a> {
    /// The protocol under which the viewer is counted and reported.
    pub protocol: Protocol,
    /// The room, or one of its renditions. For a connection, the query parameter `q` overrides the rendition.
    pub feed: FeedId,
    /// The client's credentials.
    pub credentials: Credentials<'a>,
    /// The client's address; behind a trusted proxy, the forwarded one.
    pub peer: SocketAddr,
    /// The player's name, as in `User-Agent`; may be empty.
    pub agent: &'a [u8],
}

/// Admits the viewers of one edge.
pub struct Sessions {
    pub(crate) config: Arc<Config>,
    pub(crate) rooms: Arc<Rooms>,
    metrics: Arc<Metrics>,
    pub(crate) seats: Arc<Seats>,
    /// None without `node.bandwidth`.
    pub(crate) bandwidth: Option<Arc<Bandwidth>>,
    webhooks: PlaybackHooks,
    limits: Arc<SessionLimits>,
    /// Free viewer connections, on any port.
    permits: Arc<Semaphore>,
    pub(crate) addresses: Arc<ConcurrencyLimits<IpAddr>>,
    quick_refusals: Semaphore,
    waiting: Semaphore,
    /// Cancelled when the node shuts down.
    drain: CancellationToken,
}

impl Sessions {
    pub(crate) fn new(
        config: &Arc<Config>,
        rooms: &Arc<Rooms>,
        metrics: &Arc<Metrics>,
        permits: Arc<Semaphore>,
        drain: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            rooms: Arc::clone(rooms),
            metrics: Arc::clone(metrics),
            seats: Seats::new(config.admission.clone()),
            bandwidth: Bandwidth::new(*config.settings.node.bandwidth),
            webhooks: PlaybackHooks::new(
                config.hooks.clone(),
                config.settings.hooks.on_play_skips_segments_and_chat,
                config.compat.clone(),
            ),
            limits: SessionLimits::new(Arc::clone(&config.coordinator)),
            permits,
            addresses: ConcurrencyLimits::new(config.max_connections_per_address),
            quick_refusals: Semaphore::new(MAX_QUICK_REFUSALS),
            waiting: Semaphore::new(waiting::MAX_WAITING),
            drain,
        })
    }

    /// Admits a viewer that has connected to a protocol's own port. It is counted until the session is dropped.
    ///
    /// # Errors
    /// The refusal, which is already counted and logged.
    pub async fn admit(&self, request: ViewRequest<'_>) -> Result<ViewerSession, ViewError> {
        let (peer, room) = (request.peer, request.feed.room.clone());
        let is_running = |room: Viewing| async move {
            let has_ended = room.feed().manifest().status() == Status::Ended;
            if has_ended { Err(ViewError::Ended) } else { Ok(Some(())) }
        };
        let admitted = async {
            let connection = self.connection(peer.ip())?;
            let (session, ()) =
                self.authorize(request, Content::Live).await?.connect(is_running).await?;
            Ok(session.holding(connection))
        };
        let admitted = admitted.await;
        if let Err(error) = &admitted {
            self.refuse(error).await;
            self.metrics.log_failure(peer, &format!("/{room}"), error.status(), &error.to_string());
        }
        admitted
    }

    /// Checks that the credentials of a request allow `content`. Waits for the issuer's newer keys where they may help.
    pub(crate) async fn authorize<'a>(
        &'a self,
        request: ViewRequest<'a>,
        content: Content,
    ) -> Result<Viewer<'a>, ViewError> {
        self.check_address(&request.feed.room, request.protocol.name(), request.peer.ip())?;
        // Guests too: the room may be forbidden, and its recordings need no control node.
        let known = self.config.access.denylist.known().await;
        known.map_err(|unknown| ViewError::unavailable(1, unknown.to_string()))?;
        let (room, access) = (&request.feed.room, &self.config.access);
        let verify = || request.credentials.verify(access, room, request.peer.ip());
        let claims = match verify() {
            Err(AuthError::UnknownKey)
                if !self.is_open_to_all(room) && access.keyring.renewed().await =>
            {
                verify()
            }
            verified => verified,
        };
        Ok(self.viewer(request, claims, content)?)
    }

    /// The same without waiting; none if that would wait or fail.
    pub(crate) fn authorize_now<'a>(
        &'a self,
        request: ViewRequest<'a>,
        content: Content,
    ) -> Option<Viewer<'a>> {
        if !self.config.access.denylist.is_known() {
            return None;
        }
        self.check_address(&request.feed.room, request.protocol.name(), request.peer.ip()).ok()?;
        let claims =
            request.credentials.verify(&self.config.access, &request.feed.room, request.peer.ip());
        if matches!(claims, Err(AuthError::UnknownKey)) && !self.is_open_to_all(&request.feed.room)
        {
            return None;
        }
        self.viewer(request, claims, content).ok()
    }

    /// In a public room, a client with invalid credentials is a guest.
    fn viewer<'a>(
        &'a self,
        request: ViewRequest<'a>,
        claims: Result<Claims, AuthError>,
        content: Content,
    ) -> Result<Viewer<'a>, AuthError> {
        let is_public = self.is_public(&request.feed.room);
        let claims = if is_public { claims.ok() } else { Some(claims?) };
        let viewer = Viewer::new(self, request, claims, is_public);
        match content.missing(|right| viewer.may(right)) {
            Some(right) => Err(AuthError::NotAllowed(right)),
            None => Ok(viewer),
        }
    }

    /// Applies `auth.address_rules`.
    fn check_address(
        &self,
        room: &RoomId,
        protocol: &str,
        address: IpAddr,
    ) -> Result<(), ViewError> {
        let rules = &self.config.settings.auth.address_rules;
        match address_rules::allow(rules, Action::Play, room, protocol, address) {
            true => Ok(()),
            false => Err(ViewError::Denied(format!(
                "{protocol} playback of the app {} is not allowed from {}",
                room.app(),
                address.to_canonical()
            ))),
        }
    }

    /// Whether `auth.address_rules` let every address request the room over HTTP.
    pub(crate) fn is_for_any_address(&self, room: &RoomId) -> bool {
        let rules = &self.config.settings.auth.address_rules;
        address_rules::allow_all_viewers(rules, room, Protocol::HLS.name())
    }

    /// Whether new viewers should use another edge for lack of bandwidth.
    pub(crate) fn is_crowded(&self) -> bool {
        self.bandwidth.as_ref().is_some_and(|bandwidth| bandwidth.is_crowded())
    }

    /// Whether the room admits guests.
    pub(crate) fn is_public(&self, room: &RoomId) -> bool {
        self.config.allow_guests.may_enter(&self.config.access.denylist, room)
    }

    /// Whether its playlists need neither credentials nor a webhook.
    fn is_open_to_all(&self, room: &RoomId) -> bool {
        !self.webhooks.is_on() && self.is_public(room)
    }

    /// Whether its segments need neither.
    pub(crate) fn has_open_files(&self, room: &RoomId) -> bool {
        !self.webhooks.covers_all() && self.is_public(room) && self.is_for_any_address(room)
    }

    /// Whether the room is forbidden, which hides its recordings too.
    pub(crate) fn is_forbidden(&self, room: &RoomId) -> bool {
        self.config.access.denylist.may_forbid(room, base::clock::unix_s())
    }

    /// Takes one of the viewer connections for a client of another port. HTTP clients wait for one in the kernel's
    /// backlog instead.
    pub(crate) fn connection(&self, address: IpAddr) -> Result<ConnectionGuard, ViewError> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            ViewError::unavailable(5, "this edge has reached its viewer limit; use another edge")
        })?;
        let slot = self.addresses.enter(address).ok_or(ViewError::AddressLimit)?;
        Ok(ConnectionGuard::new(permit, slot, &self.metrics.connections))
    }

    /// Charges an operation to the rate limits of `accounts`.
    pub(crate) fn charge(
        &self,
        operation: Operation,
        accounts: &[Account],
    ) -> Result<(), ViewError> {
        Ok(self.config.limits.charge(operation, accounts, Instant::now())?)
    }

    /// Counts the refusal of a viewer that is not redirected, and delays it where an early retry would add to the
    /// overload.
    pub(crate) async fn refuse(&self, error: &ViewError) {
        error.count(&self.metrics);
        let &ViewError::Overloaded(why) = error else { return };
        if why.0 == Resource::Cpu {
            // Many players ignore `Retry-After`, and a new connection costs as much as several parts.
            let turn = self.quick_refusals.try_acquire();
            let pause_ms = if turn.is_ok() { QUICK_PAUSE_MS } else { rand::random_range(PAUSE_MS) };
            self.drain.run_until_cancelled(sleep(Duration::from_millis(pause_ms))).await;
        }
    }

    /// Removes the viewers that no longer poll, and renews the claims for the others. Never returns.
    pub(crate) async fn tend(self: Arc<Self>) {
        let sweep = async {
            loop {
                sleep(SWEEP_EVERY).await;
                self.seats.sweep();
                self.webhooks.sweep(Instant::now());
            }
        };
        let node = self.config.node.as_deref().unwrap_or_default();
        tokio::select! {
            () = sweep => {}
            () = counting::run(&self.rooms, &*self.config.coordinator, node) => {}
            () = self.limits.tend() => {}
        }
    }
}

impl std::fmt::Debug for Sessions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sessions").finish_non_exhaustive()
    }
}
