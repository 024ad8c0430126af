//! SRT players: from the port that they call, to the edge that serves them.

use std::sync::Arc;

use anyhow::Context as _;
use base::{Protocol, Refusal};
use bytes::Bytes;
use edge::session::{Credentials, ViewRequest};
use edge::{Edge, SrtPlayers};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use origin::Origin;
use origin::protocols::srt::{PlayRequest, Plays, Server};

use super::{Plan, RoleParts, in_use};
use crate::config::Config;

struct EdgePlayers(SrtPlayers);

impl Plays for EdgePlayers {
    fn admit(
        &self,
        PlayRequest { id, peer, client }: PlayRequest,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Bytes>, Refusal>> {
        Box::pin(async move {
            let request = ViewRequest {
                protocol: Protocol::SRT,
                feed: id.room.into(),
                credentials: Credentials { query: &id.query, fallback: id.token.as_deref() },
                peer,
                agent: client.agent.as_bytes(),
            };
            self.0.admit(request, &client).await
        })
    }

    fn accepts_any_name(&self) -> bool {
        self.0.accepts_any_name()
    }
}

/// Has `edge` serve the players that call `port`.
pub(super) fn connect(port: Option<&Server>, edge: &Edge) {
    port.inspect(|port| port.serve_players_by(Arc::new(EdgePlayers(edge.srt_players()))));
}

/// Connects an edge to the port of its origin, or opens and returns one of its own.
pub(super) fn start(
    plan: &Plan,
    config: &Config,
    origin: Option<&Origin>,
    edge: Option<&Edge>,
    parts: RoleParts<'_>,
) -> anyhow::Result<Option<Server>> {
    let Some(edge) = edge.filter(|_| config.srt.play) else { return Ok(None) };
    // The edges of `dev` open no ports for players.
    let listen = config.srt.listen.filter(|_| origin.is_none() && plan.rtmp_listen.is_some());
    let open = |listen| {
        let (limits, refused) = (Arc::clone(&parts.rules.limits), parts.metrics.refused.clone());
        Server::start_for_players(listen, config.srt.clone(), limits, refused)
            .with_context(|| in_use("srt.listen", &listen))
    };
    let own = listen.map(open).transpose()?;
    connect(origin.and_then(Origin::srt).or(own.as_ref()), edge);
    Ok(own)
}
