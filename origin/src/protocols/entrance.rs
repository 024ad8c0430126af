//! What SRT and WHIP need of an origin: the admission of publishers, its limits and its metrics.

use std::sync::Arc;
use std::time::Duration;

use auth::limits::Limits;
use base::Refusal;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::ingest::{Publication, PublishRequest, Publishes};
use crate::metrics::Metrics;

/// Time limit for admission.
const OPEN_TIME: Duration = Duration::from_secs(10);

type Opening = BoxFuture<'static, Result<Publication, Refusal>>;

pub(crate) struct Entrance {
    open: Box<dyn Fn(PublishRequest) -> Opening + Send + Sync>,
    pub(super) limits: Arc<Limits>,
    pub(super) metrics: Arc<Metrics>,
}

impl Entrance {
    pub(crate) fn new(
        publisher: Arc<impl Publishes>,
        limits: Arc<Limits>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        let open = move |request| -> Opening {
            let publisher = Arc::clone(&publisher);
            Box::pin(async move { publisher.open(request).await })
        };
        Arc::new(Self { open: Box::new(open), limits, metrics })
    }

    pub(super) async fn open(&self, request: PublishRequest) -> Result<Publication, Refusal> {
        let opened = timeout(OPEN_TIME, (self.open)(request)).await;
        opened.unwrap_or_else(|_| Err(Refusal::unavailable("admission timed out; try again")))
    }

    pub(super) fn count_refusal(&self, refusal: &Refusal) {
        self.metrics.refuse(refusal.reason.label());
    }
}

impl std::fmt::Debug for Entrance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Entrance").finish_non_exhaustive()
    }
}
