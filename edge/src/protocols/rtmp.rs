//! RTMP players: viewers of a room's FLV that come in by another port.
//!
//! In: a request to play, and once it is admitted the connection, from the RTMP port of the node. Out: a refusal, or
//! media from the ring that HTTP-FLV viewers are served from. Credentials, limits, webhooks and counts are those of
//! HTTP-FLV, by the same code: a request to play is a `GET /{app}/{name}.flv` in other words, and is refused with the
//! same text.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::SessionGrant;
use auth::limits::ConcurrencyLimits;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use media::flv::writer::TagForm;
use rtmp::playback::PlayRequest;
use rtmp::session::Session;
use rtmp::{Reason, Refusal};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use transport::socket::{ConnectionGuard, Socket, Transport};
use wire::events::ClientKind;

use crate::http::reply::{self, Reply};
use crate::http::{App, Query, analytics, authorize, note_failure, overflow};
use crate::metrics::{Protocol, Refusal as Counted, RequestKind};
use crate::protocols::flv::http::enter;
use crate::protocols::flv::{self, Cursor, Framing, Outlet, Player, ViewerGuard};
use crate::session::seats::Seat;
use crate::session::webhooks::Viewer;

/// Time after which a player may try again on an edge that has all its viewers.
const FULL_RETRY: Duration = Duration::from_secs(5);

/// Admits and serves the RTMP players of an edge. Cheap to clone.
#[derive(Clone)]
pub struct RtmpPlayers {
    app: Arc<App>,
    /// Places of viewer connections.
    permits: Arc<Semaphore>,
    addresses: Arc<ConcurrencyLimits<IpAddr>>,
}

impl std::fmt::Debug for RtmpPlayers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RtmpPlayers").finish_non_exhaustive()
    }
}

/// A player that may watch.
#[derive(Debug)]
pub struct AdmittedPlayer {
    viewing_guard: ViewerGuard,
    seat: Arc<Seat>,
    connection: ConnectionGuard,
    /// Whether it begins with the newest key frame, rather than with the next one.
    gop: bool,
}

impl RtmpPlayers {
    /// Players of `app`, in the places and under the limits of its other viewers.
    pub(crate) fn new(
        app: &Arc<App>,
        permits: Arc<Semaphore>,
        addresses: &Arc<ConcurrencyLimits<IpAddr>>,
    ) -> Self {
        Self { app: Arc::clone(app), permits, addresses: Arc::clone(addresses) }
    }

    /// Admits a player once its room's stream is known, or says why not.
    ///
    /// # Errors
    /// The refusal to tell it; it is counted and logged.
    pub async fn admit(&self, request: PlayRequest) -> Result<AdmittedPlayer, Refusal> {
        let reply = match self.judge(&request).await {
            Ok(admitted) => return Ok(admitted),
            Err(reply) => overflow::unserved(&self.app, &request.address.room, reply).await,
        };
        let path = format!("/{}.flv", request.address.room);
        note_failure(&self.app, request.peer, &path, RequestKind::Flv, &reply);
        let reason = match reply.status() {
            StatusCode::NOT_FOUND => Reason::NoStream,
            _ => Reason::Playback,
        };
        Err(Refusal::new(reason, reply::detail(&reply)))
    }

    async fn judge(&self, request: &PlayRequest) -> Result<AdmittedPlayer, Reply> {
        let (app, address) = (&self.app, request.peer.ip());
        let (room, query) = (&request.address.room, &request.address.query);
        let connection = self.connection(address).map_err(|reason| self.full(reason))?;
        let claims = authorize(app, room, Some(query), &HeaderMap::new(), address).await?;
        let grant = claims.map(|claims| SessionGrant::new(&app.access, claims, room.clone()));
        let parameters = Query::new(Some(query));
        let viewer = Viewer {
            room,
            address: request.peer,
            user: grant.as_ref().and_then(|grant| grant.claims().user.as_deref()),
            query,
            marks: (parameters.get("token"), request.player.as_bytes()),
        };
        // Browsers play no RTMP.
        let client = ClientKind::APP;
        let form = if request.knows_hevc { TagForm::FourCc } else { TagForm::HevcAsCodec12 };
        let (viewing_guard, seat) = enter(app, &viewer, Protocol::Rtmp, client, form).await?;
        let notifier = app.playback.begin(Protocol::Rtmp.label(), viewer).await;
        let notifier = notifier.map_err(|no| app.denied(&no))?;
        let gop = parameters.get("gop") != Some("0");
        let viewing_guard = viewing_guard
            .with_session(analytics::connect(app, viewer, Protocol::Rtmp.on_wire(), client))
            .with_grant(grant, notifier);
        Ok(AdmittedPlayer { viewing_guard, seat, connection, gop })
    }

    /// A place among the viewer connections. HTTP viewers wait for one in the system's queue; a player has
    /// connected already.
    fn connection(&self, address: IpAddr) -> Result<ConnectionGuard, Counted> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let permit = permit.map_err(|_| Counted::Unavailable)?;
        let slot = self.addresses.enter(address).ok_or(Counted::Address)?;
        Ok(ConnectionGuard::new(permit, slot, &self.app.metrics.connections))
    }

    /// The answer to a player for which there is no place.
    fn full(&self, reason: Counted) -> Reply {
        self.app.refuse(reason);
        let detail = match reason {
            Counted::Address => "too many connections from this address",
            _ => "this edge has all the viewers it may have; use another one",
        };
        reply::unavailable(FULL_RETRY, detail)
    }
}

impl AdmittedPlayer {
    /// Serves the player in tasks of the edge. `session` has its playback undecided; `unread` are bytes that it has not
    /// taken.
    pub fn serve(self, stream: Transport, session: Session, unread: Bytes) {
        let Self { viewing_guard, seat, connection, gop } = self;
        let now = Instant::now();
        let cursor = Cursor::join(&viewing_guard.broadcast.ring(), gop, now);
        let (player, answers) = Player::accept(session, now);
        let outlet = Outlet::new(Framing::Rtmp, cursor, answers, seat).with_player(player);
        let socket = Socket { stream, ahead: unread, guard: connection };
        let tasks = viewing_guard.tasks().clone();
        tasks.spawn(flv::serve(socket, viewing_guard, outlet));
    }
}
