//! RTMP players: from the port that they connect to, to the edge that serves them.
//!
//! The port is that of the origin, where the node or process has one; an edge alone opens one for players.

use std::sync::Arc;

use base::ClientRequest;
use edge::{Edge, RtmpPlayers};
use futures_util::future::BoxFuture;
use origin::Origin;
use origin::rtmp_server::{NoPublishing, PlayerSocket, Plays, ServePlayer, Server};
use rtmp::{Refusal, playback::PlayRequest};

use super::{Plan, RoleParts, origin_role};
use crate::config::Config;

/// An edge as the RTMP port knows it.
#[derive(Debug)]
struct EdgePlayers(RtmpPlayers);

impl Plays for EdgePlayers {
    fn admit(&self, request: PlayRequest) -> BoxFuture<'_, Result<ServePlayer, Refusal>> {
        self.admit_for(request, ClientRequest::default())
    }

    fn admit_for(
        &self,
        request: PlayRequest,
        client: ClientRequest,
    ) -> BoxFuture<'_, Result<ServePlayer, Refusal>> {
        Box::pin(async {
            let admitted = self.0.admit_for(request, client).await?;
            let serve: ServePlayer = Box::new(|socket| {
                let PlayerSocket { stream, session, unread } = socket;
                Box::pin(async { admitted.serve(stream, session, unread) })
            });
            Ok(serve)
        })
    }

    fn accepts_any_name(&self) -> bool {
        self.0.accepts_any_name()
    }
}

/// Has `edge` serve the players that connect to `port`.
pub(super) fn connect(port: &Server, edge: &Edge) {
    port.players().set(Arc::new(EdgePlayers(edge.rtmp_players())));
}

/// Lets players watch by RTMP, if they may: through the origin's port, or through one of the edge's own, which is
/// returned.
pub(super) fn start(
    plan: &Plan,
    config: &Config,
    origin: Option<&Origin>,
    edge: Option<&Edge>,
    parts: RoleParts<'_>,
) -> anyhow::Result<Option<Server>> {
    let Some(edge) = edge.filter(|_| config.rtmp.play) else { return Ok(None) };
    if let Some(origin) = origin {
        connect(origin.rtmp(), edge);
        return Ok(None);
    }
    let Some(listen) = plan.rtmp_listen else { return Ok(None) };
    let rtmp = origin_role::rtmp_config(config, listen, parts)?;
    let publishers =
        NoPublishing { elsewhere: config.rtmp.advertise.as_ref().map(ToString::to_string) };
    let (limits, refused) = (Arc::clone(&parts.rules.limits), parts.metrics.refused.clone());
    let port = Server::start_for_players(rtmp, publishers, limits, refused);
    let port = port.map_err(|error| origin_role::named(error, config))?;
    connect(&port, edge);
    Ok(Some(port))
}
