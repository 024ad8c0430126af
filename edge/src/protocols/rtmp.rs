//! RTMP playback: viewers of a room's FLV that connect to the node's RTMP port.
//!
//! In: a play request and, once it is admitted, the connection. Out: a refusal, or media from the ring that also serves
//! HTTP-FLV.

use std::sync::Arc;

use base::Protocol;
use bytes::Bytes;
use media::flv::writer::TagForm;
use rtmp::playback::PlayRequest;
use rtmp::session::Session;
use rtmp::{Reason, Refusal};
use tokio::time::Instant;
use transport::socket::{ConnectionGuard, Socket, Transport};
use wire::events::ClientKind;

use super::flv::{self, FlvContext, Framing, Player, ViewerGuard};
use crate::metrics::RequestKind;
use crate::query::Query;
use crate::session::{Content, Credentials, Sessions, ViewError, ViewRequest, ViewerSession};

/// Admits and serves the RTMP players of an edge. Cheap to clone.
#[derive(Debug, Clone)]
pub struct RtmpPlayers {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) flv: Arc<FlvContext>,
}

/// A player that may watch.
#[derive(Debug)]
pub struct AdmittedPlayer {
    viewer: ViewerSession,
    viewing_guard: ViewerGuard,
    connection: ConnectionGuard,
    /// Whether it starts at the newest key frame rather than at the next one.
    gop: bool,
}

impl RtmpPlayers {
    /// Admits a player once the tracks of its stream are known.
    ///
    /// # Errors
    /// The refusal to send, which is already counted and logged.
    pub async fn admit(&self, request: PlayRequest) -> Result<AdmittedPlayer, Refusal> {
        let error = match self.connect(&request).await {
            Ok(admitted) => return Ok(admitted),
            Err(error) => error,
        };
        let (room, description) = (&request.address.room, error.to_string());
        self.sessions.refuse(&error, room).await;
        // Metrics and logs list RTMP players with the other viewers of FLV.
        self.flv.metrics.count_error(RequestKind::Flv, error.status());
        self.flv.metrics.log_failure(
            request.peer,
            &format!("/{room}.flv"),
            error.status(),
            &description,
        );
        let reason = match error {
            ViewError::NoStream(_) | ViewError::Ended => Reason::NoStream,
            _ => Reason::Playback,
        };
        Err(Refusal::new(reason, &description))
    }

    async fn connect(&self, play: &PlayRequest) -> Result<AdmittedPlayer, ViewError> {
        let connection = self.sessions.connection(play.peer.ip())?;
        let query = play.address.query.as_str();
        let request = ViewRequest {
            protocol: Protocol::RTMP,
            feed: play.address.room.clone().into(),
            credentials: Credentials { query, fallback: None },
            peer: play.peer,
            agent: play.player.as_bytes(),
        };
        let mut viewer = self.sessions.authorize(request, Content::Live).await?;
        // Browsers cannot play RTMP.
        viewer.client = Some(ClientKind::APP);
        let form = if play.knows_hevc { TagForm::FourCc } else { TagForm::HevcAsCodec12 };
        let (viewer, viewing_guard) = viewer.connect(|room| self.flv.prepare(room, form)).await?;
        let gop = Query::new(Some(query)).get("gop") != Some("0");
        Ok(AdmittedPlayer { viewer, viewing_guard, connection, gop })
    }
}

impl AdmittedPlayer {
    /// Serves the player in tasks of the edge. `session` has not yet accepted the playback; `unread` are bytes that it
    /// has not consumed.
    pub fn serve(self, stream: Transport, session: Session, unread: Bytes) {
        let Self { viewer, viewing_guard, connection, gop } = self;
        let (player, responses) = Player::accept(session, Instant::now());
        let outlet =
            viewing_guard.outlet(viewer, Framing::Rtmp, gop, responses).with_player(player);
        let socket = Socket { stream, ahead: unread, guard: connection };
        let tasks = viewing_guard.tasks().clone();
        tasks.spawn(flv::serve(socket, viewing_guard, outlet));
    }
}
