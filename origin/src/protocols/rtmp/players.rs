//! Players on the RTMP port.
//!
//! In: connections that ask to play. Out: the same to an edge, which admits and serves them. An origin knows nothing of
//! viewers: what is here only connects the two, since players expect the port of publishers.

use std::{
    fmt::Debug,
    sync::{Arc, OnceLock},
};

use base::ClientRequest;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use rtmp::{Reason, Refusal, playback::PlayRequest, session::Session};
use transport::socket::Transport;

use super::{Publication, PublishRequest, Publishes};

/// Receiver of players: an edge.
pub trait Plays: Debug + Send + Sync + 'static {
    /// Admits a player or says why not. Cancelled when the player goes away.
    fn admit(&self, request: PlayRequest) -> BoxFuture<'_, Result<ServePlayer, Refusal>>;

    /// Like [`Self::admit`], with the rest of the player's request for the back-end.
    fn admit_for(
        &self,
        request: PlayRequest,
        _client: ClientRequest,
    ) -> BoxFuture<'_, Result<ServePlayer, Refusal>> {
        self.admit(request)
    }

    /// Whether players may use stream names that are no room names.
    fn accepts_any_name(&self) -> bool {
        false
    }
}

/// Takes over the connection of a player that was admitted.
pub type ServePlayer = Box<dyn FnOnce(PlayerSocket) -> BoxFuture<'static, ()> + Send>;

/// The connection of a player.
pub struct PlayerSocket {
    /// Its socket.
    pub stream: Transport,
    /// Its session, in which the playback is still undecided.
    pub session: Session,
    /// Bytes of it that the session has not taken.
    pub unread: Bytes,
}

/// The edge that serves the players of a port; none until it has started, or where playback is off.
#[derive(Debug, Clone, Default)]
pub struct Players(Arc<OnceLock<Arc<dyn Plays>>>);

impl Players {
    /// Names the edge. Only the first one counts.
    pub fn set(&self, edge: Arc<dyn Plays>) {
        let _ = self.0.set(edge);
    }

    pub(super) fn get(&self) -> Option<Arc<dyn Plays>> {
        self.0.get().cloned()
    }
}

/// The answer to publishers on a port for players alone.
#[derive(Debug, Clone)]
pub struct NoPublishing {
    /// `host:port` where they may push, if it is known.
    pub elsewhere: Option<String>,
}

impl Publishes for NoPublishing {
    async fn open(&self, _: PublishRequest) -> Result<Publication, Refusal> {
        let description = match &self.elsewhere {
            Some(address) => format!("this node only serves playback; publish to rtmp://{address}"),
            None => {
                "this node only serves playback; publish to an origin of the cluster".to_owned()
            }
        };
        Err(Refusal::new(Reason::PlayersOnly, description))
    }
}
