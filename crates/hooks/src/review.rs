//! Whether something may be said: the back-end's word on one message, which its author waits for.
//!
//! In: [`Kind::MessageReview`] events. Out: a [`Review`], always within [`crate::Config::review_timeout`]. The
//! answer is that of any decision; besides, `{"hold":true}` leaves the message to the room's moderators.

use serde::Deserialize;
use tokio::time::timeout;

use crate::client::Response;
use crate::error::Failure;
use crate::{Event, Format, Hooks, Kind, Notification, Options, format};

/// Verdict on a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Review {
    /// All members may read it.
    Allow,
    /// No member may read it.
    Deny,
    /// Moderators decide.
    #[default]
    Hold,
}

#[derive(Deserialize)]
struct HoldResponse {
    #[serde(default)]
    hold: bool,
}

impl Hooks {
    /// Asks about a message. Where the back-end gives no word in time, the configured fallback is it.
    pub async fn review(&self, event: Event) -> Review {
        let shared = &self.shared;
        let Some(endpoint) = shared.endpoints.of(&event).next() else { return Review::Allow };
        let notification = Notification::new(event);
        let event = &notification.event;
        let response = async {
            // Never closed; were it, nothing could be asked.
            let _turn = shared.decisions.acquire().await.map_err(|_| Failure::TimedOut)?;
            interpret(shared.config.format, &shared.send(endpoint, &notification).await?)
        };
        let interpret = timeout(shared.config.review_timeout, response).await;
        let (interpret, outcome) = match interpret.unwrap_or(Err(Failure::TimedOut)) {
            Ok(Review::Allow) => (Review::Allow, "allowed"),
            Ok(Review::Deny) => (Review::Deny, "denied"),
            Ok(Review::Hold) => (Review::Hold, "held"),
            Err(error) => {
                // One a message: an operator reads it in the metrics.
                tracing::debug!(event = event.kind.name(), %error, "webhook failed");
                (shared.config.review_fallback, "failed")
            }
        };
        shared.metrics.decided(event.kind, outcome);
        interpret
    }
}

fn interpret(format: Format, response: &Response) -> Result<Review, Failure> {
    let is_hold = (200..300).contains(&response.status)
        && serde_json::from_slice::<HoldResponse>(&response.body).is_ok_and(|it| it.hold);
    if is_hold {
        return Ok(Review::Hold);
    }
    let verdict = format::read(format, &Options::default(), Kind::MessageReview, response)?;
    Ok(if verdict.is_ok() { Review::Allow } else { Review::Deny })
}
