//! Webhooks: an application's back-end is asked before something is allowed, and told what happened.
//!
//! In: [`Event`]s of the roles. Out: signed POST requests to one URL ([`wire`](body), [`sign`]), over a client that
//! goes to no private address unless it may and follows no redirect.
//! [`Hooks::decide`] waits for the answer, for a bounded time, and falls back on what the configuration says;
//! [`Hooks::notify`] never waits: a bounded queue and one task deliver in order, with retries ([`delivery`]);
//! [`Hooks::finish`] sends what is left.
//!
//! Does not know rooms, tokens or RTMP: events are text that the roles fill in.

mod body;
mod client;
mod decision;
mod delivery;
mod error;
mod metrics;
mod review;
mod sign;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base::clock::unix_s;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

pub use body::{Format, MAX_TEXT_BYTES};
pub use metrics::Metrics;
pub use review::Review;
pub use sign::{SIGNATURE_HEADER, signature};
pub use transport::documents::Documents;
pub use transport::http_client::MAX_RESPONSE_BYTES;
pub use transport::http_url::HttpUrl as Target;
pub use transport::outbound::{Connected, Error, Outbound, is_public};

use client::{Client, Response};
use decision::read;
use error::Failure;

/// Notifications that wait to be delivered; a further one is dropped and counted.
pub const QUEUE: usize = 16_384;
/// Decisions under way at once; a further one waits its turn within its time-out.
pub const MAX_DECISIONS: usize = 256;
/// The reason of a denial for lack of a response, which is temporary.
pub const UNAVAILABLE: &str = "the application is unavailable; try again in a moment";
/// Longest time that [`Hooks::finish`] takes: a back-end that is away does not hold up a shutdown.
const MAX_FLUSH: Duration = Duration::from_secs(5);
/// Difference of the clocks from which on a back-end refuses signatures, as the documentation has it.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// Kinds of events, by their names in requests. A closed set: it is a label of metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A client asks to publish: a decision.
    Publish,
    /// A push has ended.
    Unpublish,
    /// A client asks to watch: a decision.
    Play,
    /// A viewer has left.
    Stop,
    /// A room has its home.
    RoomStart,
    /// A room is gone.
    RoomEnd,
    /// A member sends a message: a decision.
    MessageReview,
    /// A picture of a live stream.
    Snapshot,
    /// A gift is in the ledger.
    Gift,
    /// A moderator or the application has moderated a room.
    Moderation,
    /// The health of a stream has changed.
    Health,
    /// A viewer has reported a room or a message.
    Report,
    /// A member has sent an event that is for the back-end only.
    PrivateEvent,
    /// A recording is ready, incomplete or deleted.
    Recording,
}

impl Kind {
    /// All of them.
    pub const ALL: [Self; 14] = [
        Self::Publish,
        Self::Unpublish,
        Self::Play,
        Self::Stop,
        Self::RoomStart,
        Self::RoomEnd,
        Self::MessageReview,
        Self::Snapshot,
        Self::Gift,
        Self::Moderation,
        Self::Health,
        Self::Report,
        Self::PrivateEvent,
        Self::Recording,
    ];

    /// The name, as in requests and in the configuration.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Publish => "on_publish",
            Self::Unpublish => "on_unpublish",
            Self::Play => "on_play",
            Self::Stop => "on_stop",
            Self::RoomStart => "on_room_start",
            Self::RoomEnd => "on_room_end",
            Self::MessageReview => "on_message_review",
            Self::Snapshot => "on_snapshot",
            Self::Gift => "on_gift",
            Self::Moderation => "on_moderation",
            Self::Health => "on_health",
            Self::Report => "on_report",
            Self::PrivateEvent => "on_private_event",
            Self::Recording => "on_recording",
        }
    }

    /// The kind of this name.
    #[must_use]
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// Something that happens, or is about to.
#[derive(Clone, PartialEq, Eq)]
pub struct Event {
    /// The kind of event.
    pub kind: Kind,
    /// The app of the room.
    pub app: String,
    /// The name of the room in its app.
    pub name: String,
    /// Address of the client, if one is concerned.
    pub address: Option<SocketAddr>,
    /// The user, as tokens name users; empty for none.
    pub user: String,
    /// Protocol of the client: `rtmp`, `srt`, `webrtc`, `hls`, `flv`, `wsflv`, `chat`; empty for none.
    pub protocol: &'static str,
    /// Names the session, so that its beginning and end belong together; empty for none.
    pub session: String,
    /// Text of the message, for a review; else empty.
    pub text: String,
    /// JPEG in base64, for a snapshot; else empty.
    pub image: String,
    /// The query the client brought, with what may be secret in it. Only sent in the form of SRS, whose
    /// back-ends check it there. Never logged.
    pub query: String,
    /// Facts that only this kind of event has.
    pub detail: Option<serde_json::Value>,
}

impl std::fmt::Debug for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Neither the query nor what is said.
        f.debug_struct("Event")
            .field("kind", &self.kind)
            .field("app", &self.app)
            .field("name", &self.name)
            .field("session", &self.session)
            .finish_non_exhaustive()
    }
}

impl Event {
    /// Of this kind, about this room; the rest is empty.
    #[must_use]
    pub fn new(kind: Kind, app: &str, name: &str) -> Self {
        Self {
            kind,
            app: app.to_owned(),
            name: name.to_owned(),
            address: None,
            user: String::new(),
            protocol: "",
            session: String::new(),
            text: String::new(),
            image: String::new(),
            query: String::new(),
            detail: None,
        }
    }
}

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
    /// URL of the back-end.
    pub url: String,
    /// Signs every request; empty leaves them unsigned.
    pub secret: Vec<u8>,
    /// Signs them too while the secret is being changed; empty for none.
    pub backup_secret: Vec<u8>,
    /// Kinds that are sent; anything else is allowed, or not reported.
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

/// Asks and tells. Clones are the same; the last one dropped ends the delivery.
#[derive(Clone)]
pub struct Hooks {
    shared: Arc<Shared>,
    queue: mpsc::Sender<Notification>,
    end: watch::Sender<Option<Instant>>,
    delivery: Arc<Mutex<Option<AbortOnDropHandle<()>>>>,
}

/// An event on its way. Sent again, it has the same id and time.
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

struct Shared {
    config: Config,
    client: Client,
    metrics: Metrics,
    decisions: Semaphore,
}

impl Hooks {
    /// Begins. Needs a Tokio runtime around it.
    ///
    /// # Errors
    /// When the URL or the certificates cannot be used.
    pub fn start(config: Config, metrics: Metrics) -> Result<Self, Error> {
        let outbound = Outbound::new(config.allow_private, config.ca.clone());
        let client = Client::new(&Target::parse(&config.url)?, outbound)?;
        let decisions = Semaphore::new(MAX_DECISIONS);
        let shared = Arc::new(Shared { config, client, metrics, decisions });
        let (queue, inbox) = mpsc::channel(QUEUE);
        let (end, ends) = watch::channel(None);
        let task = tokio::spawn(delivery::run(Arc::clone(&shared), inbox, ends));
        let delivery = Arc::new(Mutex::new(Some(AbortOnDropHandle::new(task))));
        Ok(Self { shared, queue, end, delivery })
    }

    /// Whether events of this kind are sent at all. Cheap; asked before an event is put together.
    #[must_use]
    pub fn wants(&self, kind: Kind) -> bool {
        self.shared.config.kinds.contains(&kind)
    }

    /// Whether the back-end receives the query of a client's URL.
    #[must_use]
    pub fn sends_query(&self) -> bool {
        self.shared.config.format == Format::Srs
    }

    /// Asks whether something may be. Answers within the configured time-out, by the configured fallback
    /// where the back-end does not.
    pub async fn decide(&self, event: Event) -> Decision {
        let Shared { config, metrics, decisions, .. } = &*self.shared;
        if !config.kinds.contains(&event.kind) {
            return Decision::Allow;
        }
        let notification = Notification::new(event);
        let event = &notification.event;
        let response = async {
            // Never closed; were it, nothing could be asked.
            let _turn = decisions.acquire().await.map_err(|_| Failure::TimedOut)?;
            let response = self.shared.send(&notification).await?;
            read(config.format, response.status, &response.body)
        };
        let decided = timeout(config.timeout, response).await.unwrap_or(Err(Failure::TimedOut));
        match decided {
            Ok(decision) => {
                let outcome = if decision == Decision::Allow { "allowed" } else { "denied" };
                metrics.decided(event.kind, outcome);
                decision
            }
            Err(error) => {
                metrics.decided(event.kind, "failed");
                tracing::warn!(event = event.kind.name(), %error, "webhook failed");
                match config.fail_open {
                    true => Decision::Allow,
                    false => Decision::Deny(UNAVAILABLE.to_owned()),
                }
            }
        }
    }

    /// Tells what happened; never waits. What does not fit the queue is dropped and counted.
    pub fn notify(&self, event: Event) {
        if !self.wants(event.kind) {
            return;
        }
        match self.queue.try_send(Notification::new(event)) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(_)) => self.shared.metrics.dropped("queue_full"),
            Err(mpsc::error::TrySendError::Closed(_)) => self.shared.metrics.dropped("shutdown"),
        }
    }

    /// Sends an event that the next of its kind replaces: without queue and retries. A failure is counted.
    pub async fn send_once(&self, event: Event) {
        let notification = Notification::new(event);
        let sent = timeout(self.shared.config.timeout, self.shared.send(&notification)).await;
        let is_ok = matches!(sent, Ok(Ok(response)) if (200..300).contains(&response.status));
        self.shared
            .metrics
            .delivered(notification.event.kind, if is_ok { "delivered" } else { "failed" });
    }

    /// Sends the notifications that wait, until `deadline` at the latest, and takes no more. What is left then
    /// is counted.
    pub async fn finish(&self, deadline: Instant) {
        let Some(delivery) = self.delivery.lock().take() else { return };
        self.end.send_replace(Some(deadline.min(Instant::now() + MAX_FLUSH)));
        // An error is a panic, which has been reported where it happened.
        let _ = delivery.await;
    }
}

impl std::fmt::Debug for Hooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hooks").field("kinds", &self.shared.config.kinds).finish_non_exhaustive()
    }
}

impl Shared {
    /// Sends one event, signed for now.
    async fn send(&self, notification: &Notification) -> Result<Response, Failure> {
        let Config { format, node, secret, backup_secret, .. } = &self.config;
        let body = body::write(*format, notification, node);
        let secrets = [secret.as_slice(), backup_secret.as_slice()];
        let signed = sign::header(&secrets, unix_s(), &body);
        let event = notification.event.kind.name();
        let mut headers = vec![("tidewater-event", event), ("tidewater-id", &notification.id)];
        headers.extend(signed.as_deref().map(|value| (SIGNATURE_HEADER, value)));
        let response = self.client.post(&headers, body).await?;
        match response.status {
            401 => Err(unauthorized(response.date)),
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
