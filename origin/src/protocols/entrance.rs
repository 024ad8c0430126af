//! What SRT and WHIP need of an origin: the admission of publishers, its limits and its metrics.

use std::sync::Arc;
use std::time::Duration;

use auth::limits::Limits;
use base::{ClientRequest, Refusal, RoomId};
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::ingest::{Names, Publication, PublishRequest};
use crate::metrics::Metrics;

/// Time limit for admission.
const OPEN_TIME: Duration = Duration::from_secs(10);

type Open = dyn Fn(PublishRequest, ClientRequest) -> Opening<(RoomId, Opened)> + Send + Sync;
type Opening<T> = BoxFuture<'static, Result<T, Refusal>>;

/// A push that is allowed.
pub(crate) enum Opened {
    /// It has its room.
    Open(Box<Publication>),
    /// It contends for its room when this is polled.
    Deferred(Opening<Publication>),
}

pub(crate) struct Entrance {
    open: Box<Open>,
    pub(super) names: Names,
    pub(super) limits: Arc<Limits>,
    pub(super) metrics: Arc<Metrics>,
}

impl Opened {
    /// To be called once the publisher is connected.
    pub(super) async fn publication(self) -> Result<Publication, Refusal> {
        match self {
            Self::Open(publication) => Ok(*publication),
            Self::Deferred(opening) => in_time(opening).await,
        }
    }
}

impl Entrance {
    pub(crate) fn new(
        open: impl Fn(PublishRequest, ClientRequest) -> Opening<(RoomId, Opened)>
        + Send
        + Sync
        + 'static,
        names: Names,
        limits: Arc<Limits>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Arc::new(Self { open: Box::new(open), names, limits, metrics })
    }

    /// Also returns the room, which a back-end may have chosen. `path` is [`ClientRequest::path`].
    pub(super) async fn open(
        &self,
        request: PublishRequest,
        path: Option<(String, String)>,
    ) -> Result<(RoomId, Opened), Refusal> {
        let client =
            ClientRequest { path, agent: request.encoder.clone(), ..ClientRequest::default() };
        in_time((self.open)(request, client)).await
    }

    pub(super) fn count_refusal(&self, refusal: &Refusal) {
        self.metrics.refuse(refusal.reason.label());
    }
}

async fn in_time<T>(opening: Opening<T>) -> Result<T, Refusal> {
    let opened = timeout(OPEN_TIME, opening).await;
    opened.unwrap_or_else(|_| Err(Refusal::unavailable("admission timed out; try again")))
}

impl std::fmt::Debug for Entrance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Entrance").finish_non_exhaustive()
    }
}
