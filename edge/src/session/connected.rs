//! Viewers with a connection: the session lasts as long as it does.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use auth::ViewerGrant;
use auth::limits::{LimitScope, Operation};
use base::{Protocol, Rendition};
use media::feed::Feed;
use media::track::Tracks;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use transport::socket::ConnectionGuard;
use wire::events::ClientKind;
use wire::sessions::Step;

use super::limit::ConnectionLease;
use super::roster::Occupant;
use super::seats::Seat;
use super::webhooks::StopNotifier;
use super::{FIRST_HOLD, ViewError, Viewer};
use crate::metrics::Metrics;
use crate::query::Query;
use crate::room::{Missed, Viewing};

/// The value of `q` with which the edge chooses the rendition.
pub(crate) const AUTO: &str = "auto";
/// Pause before a room that has just changed is opened again.
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// Interval at which [`ViewerSession::ended`] checks for revocation and shedding.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// An admitted viewer. It keeps its room open, is counted and accrues watch time; dropping it sends `on_stop`.
#[derive(Debug)]
pub struct ViewerSession {
    presence: Presence,
    seat: Arc<Seat>,
    dismissed: CancellationToken,
    drain: CancellationToken,
    grant: ViewerGrant,
    lease: Option<Box<ConnectionLease>>,
    on_stop: Option<Box<StopNotifier>>,
    _watch_time: Option<Box<audience::Connection>>,
    _connection: Option<Box<ConnectionGuard>>,
}

/// The reason why a protocol must close a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SessionEnd {
    /// The token was revoked or has run out, the room has become private, `on_update` was denied, an operator
    /// has disconnected the viewer, or another session of the user has replaced this one.
    Revoked,
    /// The edge is overloaded and has shed the viewer.
    Overloaded,
    /// The edge is draining or shutting down, or the room has a new feed. The viewer should reconnect.
    Reconnect,
}

/// Counts a viewer in its room and in the metrics.
#[derive(Debug)]
struct Presence {
    room: Viewing,
    kind: (Protocol, ClientKind),
    metrics: Arc<Metrics>,
}

impl Viewer<'_> {
    /// Begins a session. `prepare` waits until the protocol can serve the room, and returns none to have it opened
    /// again; the webhook is called only afterwards.
    pub(crate) async fn connect<T, F>(
        mut self,
        prepare: impl Fn(Viewing) -> F,
    ) -> Result<(ViewerSession, T), ViewError>
    where
        F: Future<Output = Result<Option<T>, ViewError>>,
    {
        let (presence, seat, prepared) = self.join(prepare).await?;
        let (config, room) = (&self.sessions.config, &self.request.feed.room);
        let dismissed = presence.room.dismissal();
        let on_stop = match self.approval.take() {
            Some(approval) => Some(approval),
            None => self.sessions.webhooks.begin(self.play()).await?.map(Box::new),
        };
        seat.occupy(Occupant::new(&self, on_stop.as_ref().map(|it| it.id)));
        let lease = match self.claim(Step::Begin) {
            Some(claim) => Some(Box::new(self.sessions.limits.connect(claim).await?)),
            None => None,
        };
        let tracker = config.audience.as_ref();
        let watch_time =
            tracker.map(|tracker| tracker.connect(room, self.connection_key(), self.audience()));
        let grant =
            ViewerGrant::new(&config.access, &config.allow_guests, self.claims, room.clone());
        let session = ViewerSession {
            presence,
            seat,
            dismissed,
            drain: self.sessions.drain.clone(),
            grant,
            lease,
            on_stop,
            _watch_time: watch_time.map(Box::new),
            _connection: None,
        };
        Ok((session, prepared))
    }

    /// Checks whether [`Self::connect`] would reach the webhook, without calling it.
    pub(crate) async fn probe<T, F>(
        mut self,
        prepare: impl Fn(Viewing) -> F,
    ) -> Result<(), ViewError>
    where
        F: Future<Output = Result<Option<T>, ViewError>>,
    {
        self.join(prepare).await.map(drop)
    }

    async fn join<T, F>(
        &mut self,
        prepare: impl Fn(Viewing) -> F,
    ) -> Result<(Presence, Arc<Seat>, T), ViewError>
    where
        F: Future<Output = Result<Option<T>, ViewError>>,
    {
        let sessions = self.sessions;
        self.charge_join()?;
        self.select_rendition()?;
        if sessions.rooms.is_own_agent(self.request.agent) {
            return Err(ViewError::Loop);
        }
        let ticket = self.reserve().await?;
        sessions.rooms.demand(&self.request.feed).await;
        let deadline = Instant::now() + FIRST_HOLD;
        while Instant::now() < deadline {
            let room = self.open().await?;
            let share = self.reserve_bandwidth(&room)?;
            let presence = Presence::new(&room, self.audience(), &sessions.metrics);
            let prepared = pin!(room.hold(deadline, prepare(room.clone())));
            match self.unless_starved(&room, prepared).await? {
                Ok(Ok(Some(prepared))) => {
                    return Ok((presence, sessions.seats.take(ticket, share), prepared));
                }
                Ok(Ok(None)) | Err(Missed::Retired) => sleep(AGAIN_AFTER).await,
                Ok(Err(error)) => return Err(error),
                Err(Missed::TimedOut) => break,
            }
        }
        Err(ViewError::starting())
    }

    /// Playlist requests with this key add no watch time while the connection lasts. An address alone does not show
    /// that they are this player's.
    fn connection_key(&self) -> u64 {
        let has_token = Query::new(Some(self.request.credentials.query)).get("token").is_some();
        if has_token || !self.request.agent.is_empty() { self.player_key } else { !self.player_key }
    }

    /// The address and the node are charged first, so that one address cannot use up the limit of a room.
    fn charge_join(&self) -> Result<(), ViewError> {
        let limits = &self.sessions.config.limits;
        let address = limits.address(self.request.peer.ip());
        self.sessions.charge(Operation::Join, &[address, limits.node()])?;
        let mut accounts = vec![limits.of(LimitScope::Room, self.request.feed.room.as_str())];
        accounts.extend(self.user().map(|user| limits.of(LimitScope::User, user)));
        self.sessions.charge(Operation::Join, &accounts)
    }

    fn select_rendition(&mut self) -> Result<(), ViewError> {
        let Some(name) = Query::new(Some(self.request.credentials.query)).get("q") else {
            return Ok(());
        };
        let invalid =
            || ViewError::Invalid(format!("q={name} is not a rendition name, such as 480p"));
        self.request.feed.rendition = match name {
            "" | "main" | AUTO => None,
            name => Some(Rendition::new(name).ok_or_else(invalid)?),
        };
        Ok(())
    }
}

impl ViewerSession {
    pub(crate) fn holding(self, connection: ConnectionGuard) -> Self {
        Self { _connection: Some(Box::new(connection)), ..self }
    }

    /// The media of the room.
    #[must_use]
    pub fn feed(&self) -> &Feed {
        self.presence.room.feed()
    }

    /// The tracks of the feed that the viewer has requested.
    #[must_use]
    pub fn tracks(&self) -> Tracks {
        self.presence.room.tracks()
    }

    /// Counts bytes that were sent to the viewer.
    pub fn count_sent(&self, bytes: u64) {
        self.presence.metrics.sent_bytes(self.presence.kind.0).inc_by(bytes);
    }

    /// Waits until the session must be closed. The end of the stream is not reported here, but by the feed.
    pub async fn ended(&self) -> SessionEnd {
        loop {
            if self.is_revoked() {
                return SessionEnd::Revoked;
            }
            if self.seat.is_shed() {
                return SessionEnd::Overloaded;
            }
            tokio::select! {
                () = self.drain.cancelled() => return SessionEnd::Reconnect,
                () = self.dismissed.cancelled() => return SessionEnd::Reconnect,
                () = self.presence.room.retired().cancelled() => return SessionEnd::Reconnect,
                () = sleep(CHECK_EVERY) => {}
            }
        }
    }

    /// See [`SessionEnd::Revoked`]. Cheap, for writers that have no task per viewer.
    pub(crate) fn is_revoked(&self) -> bool {
        let is_denied = self.on_stop.as_ref().is_some_and(|it| it.session.denial().is_some());
        self.grant.end().is_some() || self.is_replaced() || is_denied || self.seat.is_disconnected()
    }

    /// Whether another session of the user has taken its place.
    pub(crate) fn is_replaced(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.is_lost())
    }

    /// See [`ViewerGrant::renew`].
    pub(crate) fn renew(&mut self, token: &str, address: IpAddr) -> bool {
        self.grant.renew(token, address)
    }

    /// Counts the viewer in another rendition of its room.
    pub(crate) fn move_to(&mut self, room: &Viewing) {
        room.joined(self.presence.kind);
        std::mem::replace(&mut self.presence.room, room.clone()).left(self.presence.kind);
    }

    pub(crate) fn seat(&self) -> &Seat {
        &self.seat
    }
}

impl Presence {
    fn new(room: &Viewing, viewer: audience::Viewer<'_>, metrics: &Arc<Metrics>) -> Self {
        let kind = (viewer.protocol, viewer.client);
        metrics.viewers(viewer.protocol).inc();
        room.joined(kind);
        Self { room: room.clone(), kind, metrics: Arc::clone(metrics) }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.metrics.viewers(self.kind.0).dec();
        self.room.left(self.kind);
    }
}
