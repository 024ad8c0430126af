//! The address rules and the application's decision on a viewer, applied to the room's chat.

use std::net::SocketAddr;
use std::sync::Arc;

use auth::Claims;
use base::RoomId;
use chat::edge::{CloseReason, JoinGate, JoinRejected};
use futures_util::future::BoxFuture;

use super::webhooks::{CHAT, Play};
use super::{HttpSource, Sessions, Source, ViewError, viewer};

/// The client of a request for chat.
struct Gate {
    sessions: Arc<Sessions>,
    peer: SocketAddr,
    query: String,
    agent: Vec<u8>,
    is_tls: bool,
    host: String,
    referer: String,
}

impl Sessions {
    /// The gate that a member must pass, if the application or address rules decide on viewers.
    pub(crate) fn gate(
        self: &Arc<Self>,
        peer: SocketAddr,
        query: &str,
        agent: &[u8],
        source: HttpSource<'_>,
    ) -> Option<Box<dyn JoinGate>> {
        let gate = || Gate {
            sessions: Arc::clone(self),
            peer,
            query: query.to_owned(),
            agent: agent.to_vec(),
            is_tls: source.is_tls,
            host: source.host.to_owned(),
            referer: source.referer.to_owned(),
        };
        let has_rules = !self.config.settings.auth.address_rules.is_empty();
        (has_rules || self.webhooks.covers_all()).then(|| Box::new(gate()) as _)
    }
}

impl JoinGate for Gate {
    fn admit<'a>(
        &'a self,
        room: &'a RoomId,
        token: Option<(&'a str, &'a Claims)>,
    ) -> BoxFuture<'a, Result<(), JoinRejected>> {
        Box::pin(async move {
            self.sessions.check_address(room, CHAT, self.peer.ip()).map_err(|it| rejection(&it))?;
            // A token from a frame or header counts as it would in the URL of a playlist.
            let query = match token {
                Some((token, _)) if self.query.is_empty() => format!("token={token}"),
                Some((token, _)) if !self.query.contains(token) => {
                    format!("token={token}&{}", self.query)
                }
                _ => self.query.clone(),
            };
            let play = Play {
                protocol: CHAT,
                room,
                address: self.peer,
                viewer: viewer::key(self.peer.ip(), &query, &self.agent),
                claims: token.map(|(_, claims)| claims),
                query: &query,
                agent: &self.agent,
                source: Source::Http(HttpSource {
                    is_tls: self.is_tls,
                    host: &self.host,
                    referer: &self.referer,
                    path: None,
                }),
            };
            let guest = viewer::key(self.peer.ip(), "", &self.agent);
            if self.sessions.webhooks.vouches_for_member(Play {
                viewer: guest,
                claims: None,
                ..play
            }) {
                return Ok(());
            }
            self.sessions.webhooks.check(play).await.map_err(|error| rejection(&error))
        })
    }
}

fn rejection(error: &ViewError) -> JoinRejected {
    let is_final = matches!(error, ViewError::Denied(why) if why != hooks::UNAVAILABLE);
    let reason = if is_final { CloseReason::Removed } else { CloseReason::Overloaded };
    JoinRejected { reason, description: error.to_string(), retry_s: None }
}
