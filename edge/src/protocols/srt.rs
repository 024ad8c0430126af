//! SRT playback: viewers of a room's MPEG-TS that call the node's SRT port.
//!
//! In: a request. Out: a refusal, or bytes from the ring that also serves HTTP-TS.

use std::sync::Arc;

use base::{ClientRequest, Protocol, Reason, Refusal};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio::time::Instant;
use wire::events::ClientKind;

use super::flv;
use super::push::{Framing, PushContext, body};
use crate::query::Query;
use crate::session::{Content, Sessions, Source, ViewError, ViewRequest};

/// Media from before its arrival with which a player may start.
const MAX_BURST_MS: u64 = 200;

/// Admits and serves the SRT players of an edge. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SrtPlayers {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) push: Arc<PushContext>,
}

impl SrtPlayers {
    /// Admits a player, and returns its stream. The player counts until that is dropped.
    ///
    /// # Errors
    /// The refusal, which is already counted.
    pub async fn admit(
        &self,
        request: ViewRequest<'_>,
        client: &ClientRequest,
    ) -> Result<BoxStream<'static, Bytes>, Refusal> {
        let error = match self.connect(request, client).await {
            Ok(stream) => return Ok(stream),
            Err(error) => error,
        };
        self.sessions.refuse(&error).await;
        Err(Refusal::new(Reason::Playback, error.to_string()))
    }

    /// Whether players may use stream names that are no room names.
    #[must_use]
    pub fn accepts_any_name(&self) -> bool {
        self.sessions.config.settings.compat.any_names
    }

    async fn connect(
        &self,
        request: ViewRequest<'_>,
        client: &ClientRequest,
    ) -> Result<BoxStream<'static, Bytes>, ViewError> {
        let (arrived, connection) = (Instant::now(), self.sessions.connection(request.peer.ip())?);
        let mut viewer = self.sessions.authorize(request, Content::Live).await?;
        (viewer.source, viewer.client) = (Source::Socket(client), Some(ClientKind::APP));
        let admitted = viewer.connect(|room| flv::prepare_ts(&self.push, room)).await?;
        // SRT has no congestion control, so the burst of a cached GOP would overflow the player's link.
        // A player that was already waiting for its key frame gets it.
        let waited_ms = arrived.elapsed().as_millis() as u64;
        let has_waited = admitted.1.cached_ms().is_some_and(|ms| ms <= waited_ms + MAX_BURST_MS);
        let query = Query::new((!has_waited).then_some("gop=0"));
        let outlet = flv::outlet(admitted, query, Framing::Ts, Bytes::new());
        let sent = self.push.metrics.sent_bytes(Protocol::SRT).clone();
        let count = move |bytes: &Bytes| {
            let _counted = &connection;
            sent.inc_by(bytes.len() as u64);
        };
        Ok(body::stream(outlet).inspect(count).boxed())
    }
}
