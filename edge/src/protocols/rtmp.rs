//! RTMP playback: viewers of a room's FLV that connect to the node's RTMP port.
//!
//! In: a play request and, once it is admitted, the connection. Out: a refusal, or media from the ring that also serves
//! HTTP-FLV.

use std::sync::Arc;

use base::{ClientRequest, Protocol};
use bytes::Bytes;
use media::flv::writer::TagForm;
use rtmp::playback::PlayRequest;
use rtmp::session::Session;
use rtmp::{Reason, Refusal};
use tokio::time::Instant;
use transport::socket::{ConnectionGuard, Socket, Transport};
use wire::events::ClientKind;

use super::flv;
use super::push::{self, Framing, Player, PushContext};
use crate::metrics::RequestKind;
use crate::query::Query;
use crate::session::{
    Content, Credentials, Sessions, Source, ViewError, ViewRequest, ViewerSession,
};

/// Admits and serves the RTMP players of an edge. Cheap to clone.
#[derive(Debug, Clone)]
pub struct RtmpPlayers {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) push: Arc<PushContext>,
}

/// A player that may watch.
#[derive(Debug)]
pub struct AdmittedPlayer {
    players: RtmpPlayers,
    admitted: (ViewerSession, flv::Prepared),
    connection: ConnectionGuard,
    query: String,
}

impl RtmpPlayers {
    /// Admits a player once the tracks of its stream are known.
    ///
    /// # Errors
    /// The refusal to send, which is already counted and logged.
    pub async fn admit(&self, request: PlayRequest) -> Result<AdmittedPlayer, Refusal> {
        self.admit_for(request, ClientRequest::default()).await
    }

    /// Like [`Self::admit`], with the rest of the player's request for the back-end.
    ///
    /// # Errors
    /// The same.
    pub async fn admit_for(
        &self,
        request: PlayRequest,
        client: ClientRequest,
    ) -> Result<AdmittedPlayer, Refusal> {
        let error = match self.connect(&request, &client).await {
            Ok(admitted) => return Ok(admitted),
            Err(error) => error,
        };
        let (room, description) = (&request.address.room, error.to_string());
        self.sessions.refuse(&error).await;
        // Metrics and logs list RTMP players with the other viewers of FLV.
        self.push.metrics.count_error(RequestKind::Flv, error.status());
        self.push.metrics.log_failure(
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

    /// Whether players may use stream names that are no room names.
    #[must_use]
    pub fn accepts_any_name(&self) -> bool {
        self.sessions.config.settings.compat.any_names
    }

    async fn connect(
        &self,
        play: &PlayRequest,
        client: &ClientRequest,
    ) -> Result<AdmittedPlayer, ViewError> {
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
        viewer.source = Source::Socket(client);
        let mut viewer = viewer.wait_for_publisher().await?;
        // Browsers cannot play RTMP.
        viewer.client = Some(ClientKind::APP);
        let form = if play.knows_hevc { TagForm::FourCc } else { TagForm::HevcAsCodec12 };
        let (rooms, parameters) = (&self.sessions.rooms, Query::new(Some(query)));
        let admitted =
            viewer.connect(|room| flv::prepare(rooms, &self.push, room, form, parameters)).await?;
        Ok(AdmittedPlayer { players: self.clone(), admitted, connection, query: query.to_owned() })
    }
}

impl AdmittedPlayer {
    /// Serves the player in tasks of the edge. `session` has not yet accepted the playback; `unread` are bytes that it
    /// has not consumed.
    pub fn serve(self, stream: Transport, session: Session, unread: Bytes) {
        let Self { players, admitted, connection, query } = self;
        let (player, responses) = Player::accept(session, Instant::now());
        let (sessions, query) = (&players.sessions, Query::new(Some(&query)));
        let outlet = flv::outlet(admitted, query, Framing::Rtmp, responses);
        sessions.config.select_congestion_control(stream.tcp());
        let socket = Socket { stream, ahead: unread, guard: connection };
        players.push.tasks.spawn(push::serve(socket, outlet.with_player(player)));
    }
}
