//! Webhooks: an application's back-end authorises clients, and is notified of events.
//!
//! In: [`Event`]s of the roles. Out: signed requests in one [`Format`] to the URLs of their kind and app, over a client
//! that goes to no private address unless it may, and follows no redirect.
//! [`Hooks::decide`] waits for the response for a bounded time, and then falls back on the configuration.
//! [`Hooks::notify`] never waits: each server has a bounded queue and a task that delivers in order, with retries.
//! [`Hooks::open`] combines both for a publisher or a viewer.
//!
//! Does not know tokens or media: events are text that the roles fill in.

mod client;
mod delivery;
mod endpoints;
mod error;
mod event;
mod format;
mod metrics;
mod order;
mod publishers;
mod review;
mod session;
mod sign;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base::clock::unix_s;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

pub use endpoints::Route;
pub use event::{Event, Kind};
pub use format::nginx::client_id as nginx_client_id;
pub use format::{Approval, Format, Loss, MAX_TEXT_BYTES, Redirect};
pub use metrics::Metrics;
pub use review::Review;
pub use session::Session;
pub use sign::{SIGNATURE_HEADER, signature};
pub use transport::documents::Documents;
pub use transport::http_client::MAX_RESPONSE_BYTES;
pub use transport::http_url::HttpUrl as Target;
pub use transport::outbound::{Connected, Error, Outbound, is_public};

use client::Response;
use endpoints::{Endpoint, Endpoints};
use error::Failure;
use format::Verdict;
use order::QueuedEnds;
use publishers::Publishers;

/// Notifications that wait for one server; a further one is dropped and counted.
pub const QUEUE: usize = 16_384;
/// Decisions under way at once; a further one waits its turn within its time-out.
pub const MAX_DECISIONS: usize = 256;
/// The reason of a denial for lack of a response, which is temporary.
pub const UNAVAILABLE: &str = "the application is unavailable; try again in a moment";
/// Longest time that [`Hooks::finish`] takes: a back-end that is away does not hold up a shutdown.
const MAX_FLUSH: Duration = Duration::from_secs(5);
/// Difference of the clocks from which on a back-end refuses signatures, as the documentation has it.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// Whether something may be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// It may.
    Allow,
    /// It may not.
    Deny(
        /// The reason, shown to the client: the back-end's words, cut to [`MAX_TEXT_BYTES`], or ours.
        String,
    ),
}

/// Settings of hooks.
#[derive(Clone)]
pub struct Config {
    /// URL for the [`Self::kinds`] of events that no route covers; empty for none.
    pub url: String,
    /// Signs every request; empty leaves them unsigned.
    pub secret: Vec<u8>,
    /// Signs them too while the secret is being changed; empty for none.
    pub backup_secret: Vec<u8>,
    /// Kinds that are sent to [`Self::url`].
    pub kinds: BTreeSet<Kind>,
    /// Form of the requests.
    pub format: Format,
    /// Time limit for the back-end.
    pub timeout: Duration,
    /// Whether something is allowed when the back-end gives no answer.
    pub fail_open: bool,
    /// Time for the review of a message, which its sender waits for.
    pub review_timeout: Duration,
    /// Verdict on a message that it does not answer.
    pub review_fallback: Review,
    /// Whether private addresses may be asked.
    pub allow_private: bool,
    /// The certificates that sign the back-end's; without them those of the system.
    pub ca: Option<PathBuf>,
    /// This node, as it names itself.
    pub node: String,
}

/// Settings beyond [`Config`], all of which have a default.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Options {
    /// URLs for single kinds of events. An event goes to all that cover it, in order.
    pub routes: Vec<Route>,
    /// Interval of [`Kind::Update`].
    pub update_interval: Duration,
    /// Whether a response in the native format may name a publisher's room.
    pub renames: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { routes: Vec::new(), update_interval: Duration::from_secs(30), renames: false }
    }
}

/// The webhooks of a node. Clones share them; the last one dropped ends the delivery.
#[derive(Clone)]
pub struct Hooks {
    shared: Arc<Shared>,
    /// By server.
    queues: Arc<[mpsc::Sender<Queued>]>,
    end: watch::Sender<Option<Instant>>,
    deliveries: Arc<Mutex<JoinSet<()>>>,
}

/// An event on its way. Sent again, it has the same id and time.
#[derive(Clone)]
struct Notification {
    event: Event,
    id: String,
    at_s: u64,
    since: Instant,
}

impl Notification {
    fn new(event: Event) -> Self {
        let id = format!("{:032x}", rand::random::<u128>());
        Self { event, id, at_s: unix_s(), since: Instant::now() }
    }
}

/// A notification for one URL.
struct Queued {
    notification: Notification,
    endpoint: Arc<Endpoint>,
    /// See [`QueuedEnds`].
    place: Option<order::Place>,
}

struct Shared {
    config: Config,
    options: Options,
    endpoints: Endpoints,
    metrics: Metrics,
    decisions: Semaphore,
    ends: Arc<QueuedEnds>,
    publishers: Mutex<Publishers>,
}

impl Hooks {
    /// Begins. Needs a Tokio runtime around it.
    ///
    /// # Errors
    /// When a URL or the certificates cannot be used.
    pub fn start(config: Config, metrics: Metrics) -> Result<Self, Error> {
        Self::start_with(config, Options::default(), metrics)
    }

    /// Like [`Self::start`], with `options`.
    ///
    /// # Errors
    /// The same.
    pub fn start_with(config: Config, options: Options, metrics: Metrics) -> Result<Self, Error> {
        let (endpoints, decisions) =
            (Endpoints::new(&config, &options.routes)?, Semaphore::new(MAX_DECISIONS));
        let (ends, publishers) = Default::default();
        let shared =
            Arc::new(Shared { config, options, endpoints, metrics, decisions, ends, publishers });
        let (end, mut deliveries) = (watch::Sender::new(None), JoinSet::new());
        let start = |_| {
            let (queue, inbox) = mpsc::channel(QUEUE);
            deliveries.spawn(delivery::run(Arc::clone(&shared), inbox, end.subscribe()));
            queue
        };
        let queues = (0..shared.endpoints.servers()).map(start).collect();
        Ok(Self { shared, queues, end, deliveries: Arc::new(Mutex::new(deliveries)) })
    }

    /// Whether events of this kind are sent at all. Cheap; asked before an event is put together.
    #[must_use]
    pub fn wants(&self, kind: Kind) -> bool {
        self.shared.endpoints.all().any(|endpoint| endpoint.kind == kind)
    }

    /// The same for the clients of one protocol.
    #[must_use]
    pub fn wants_from(&self, kind: Kind, protocol: &str) -> bool {
        self.shared.endpoints.all().any(|it| it.kind == kind && it.scope.covers_protocol(protocol))
    }

    /// Whether the back-end receives the query of a client's URL.
    #[must_use]
    pub fn sends_query(&self) -> bool {
        self.shared.config.format != Format::Tidewater
    }

    /// Whether a decision of this kind may name another stream. Until then, a publisher's stream name is a secret.
    #[must_use]
    pub fn may_rename(&self, kind: Kind) -> bool {
        let is_possible = match self.shared.config.format {
            Format::Tidewater => self.shared.options.renames && kind == Kind::Publish,
            Format::Srs => false,
            Format::Nginx => true,
        };
        is_possible && self.wants(kind)
    }

    /// Whether the back-end expects a publisher's session to end before the next one of that name begins.
    #[must_use]
    pub fn orders_sessions(&self) -> bool {
        self.shared.config.format != Format::Tidewater
    }

    /// Asks whether something may be. Answers within the configured time-out, by the configured fallback
    /// where the back-end does not.
    pub async fn decide(&self, event: Event) -> Decision {
        self.shared.approve(event).await.map_or_else(Decision::Deny, |_| Decision::Allow)
    }

    /// Tells what happened; never waits. What does not fit the queue is dropped and counted.
    pub fn notify(&self, event: Event) {
        let Shared { config, endpoints, metrics, ends, .. } = &*self.shared;
        if !self.wants(event.kind) {
            return;
        }
        let notification = Notification::new(event);
        let event = &notification.event;
        let is_ordered = event.kind == Kind::Unpublish && self.orders_sessions();
        for endpoint in endpoints.of(event).filter(|it| config.format.has_request(it, event)) {
            let queued = Queued {
                notification: notification.clone(),
                endpoint: Arc::clone(endpoint),
                place: is_ordered.then(|| ends.enter(event)),
            };
            match self.queues[endpoint.server].try_send(queued) {
                Ok(()) => {}
                Err(mpsc::error::TrySendError::Full(_)) => metrics.dropped("queue_full"),
                Err(mpsc::error::TrySendError::Closed(_)) => metrics.dropped("shutdown"),
            }
        }
    }

    /// Sends an event that the next of its kind replaces: without queue and retries. A failure is counted.
    pub async fn send_once(&self, event: Event) {
        let (shared, notification) = (&self.shared, Notification::new(event));
        for endpoint in shared.endpoints.of(&notification.event) {
            let sent = timeout(shared.config.timeout, shared.send(endpoint, &notification)).await;
            let is_ok = matches!(sent, Ok(Ok(response)) if (200..300).contains(&response.status));
            shared.metrics.delivered(endpoint.kind, if is_ok { "delivered" } else { "failed" });
        }
    }

    /// Sends the notifications that wait, until `deadline` at the latest, and takes no more. What is left then
    /// is counted.
    pub async fn finish(&self, deadline: Instant) {
        let mut deliveries = std::mem::take(&mut *self.deliveries.lock());
        if !deliveries.is_empty() {
            self.end.send_replace(Some(deadline.min(Instant::now() + MAX_FLUSH)));
        }
        // An error is a panic, which has been reported where it happened.
        while deliveries.join_next().await.is_some() {}
    }
}

impl std::fmt::Debug for Hooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hooks").field("kinds", &self.shared.config.kinds).finish_non_exhaustive()
    }
}

impl Shared {
    /// The decision of all URLs of an event. The first denial ends it, and later approvals add to earlier ones.
    async fn approve(&self, event: Event) -> Verdict {
        let (notification, mut all) = (Notification::new(event), Approval::default());
        for endpoint in self.endpoints.of(&notification.event) {
            let Approval { redirect, targets } = self.request(endpoint, &notification).await?;
            all.redirect = all.redirect.or(redirect);
            all.targets.extend(targets);
        }
        Ok(all)
    }

    async fn request(&self, endpoint: &Endpoint, notification: &Notification) -> Verdict {
        let Self { config, options, metrics, decisions, .. } = self;
        let response = async {
            // Never closed; were it, nothing could be asked.
            let _turn = decisions.acquire().await.map_err(|_| Failure::TimedOut)?;
            let response = self.send(endpoint, notification).await?;
            format::read(config.format, options, endpoint.kind, &response)
        };
        match timeout(config.timeout, response).await.unwrap_or(Err(Failure::TimedOut)) {
            Ok(verdict) => {
                metrics.decided(endpoint.kind, if verdict.is_ok() { "allowed" } else { "denied" });
                verdict
            }
            Err(error) => {
                metrics.decided(endpoint.kind, "failed");
                tracing::warn!(event = endpoint.kind.name(), %error, "webhook failed");
                // Without the public name, a publisher's secret would become its room.
                let needs_name = options.renames && endpoint.kind == Kind::Publish;
                (config.fail_open && !needs_name)
                    .then(Approval::default)
                    .ok_or_else(|| UNAVAILABLE.to_owned())
            }
        }
    }

    /// Sends one event, signed for now.
    async fn send(
        &self,
        endpoint: &Endpoint,
        notification: &Notification,
    ) -> Result<Response, Failure> {
        let Config { format, secret, backup_secret, .. } = &self.config;
        let body = format::write(&self.config, &self.options, endpoint, notification);
        let secrets = [secret.as_slice(), backup_secret.as_slice()];
        let signed = sign::header(&secrets, unix_s(), body.text.as_bytes());
        let event = notification.event.kind.name();
        let mut headers = vec![("tidewater-event", event), ("tidewater-id", &notification.id)];
        headers.extend(signed.as_deref().map(|value| (SIGNATURE_HEADER, value)));
        let response = endpoint.client.send(&headers, body).await?;
        // For the decisions of other servers, this status is a denial.
        let is_signed_end =
            signed.is_some() && matches!(endpoint.kind, Kind::Unpublish | Kind::Stop);
        match response.status {
            401 if is_signed_end || !format.defines(endpoint.kind) => {
                Err(unauthorized(response.date))
            }
            _ => Ok(response),
        }
    }
}

/// The reason why a back-end refuses a signature: the answer's `Date` shows a clock that is off.
fn unauthorized(date: Option<SystemTime>) -> Failure {
    let now = SystemTime::now();
    let skew =
        date.map(|date| date.duration_since(now).unwrap_or_else(|earlier| earlier.duration()));
    match skew {
        Some(skew) if skew >= MAX_CLOCK_SKEW => Failure::Clock(skew.as_secs()),
        _ => Failure::Secret,
    }
}

#[cfg(test)]
mod tests;
