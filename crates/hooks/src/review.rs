//! Whether something may be said: the back-end's word on one message, which its author waits for.
//!
//! In: [`Kind::MessageReview`] events. Out: a [`Review`], always within [`crate::Config::review_timeout`]. The
//! answer is that of any decision; besides, `{"hold":true}` leaves the message to the room's moderators.

use serde::Deserialize;
use tokio::time::timeout;

use crate::body::Format;
use crate::decision::read;
use crate::error::Failure;
use crate::{Decision, Event, Hooks, Notification};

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
        if !self.wants(event.kind) {
            return Review::Allow;
        }
        let notification = Notification::new(event);
        let event = &notification.event;
        let response = async {
            // Never closed; were it, nothing could be asked.
            let _turn = shared.decisions.acquire().await.map_err(|_| Failure::TimedOut)?;
            let response = shared.send(&notification).await?;
            interpret(shared.config.format, response.status, &response.body)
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

fn interpret(format: Format, status: u16, body: &[u8]) -> Result<Review, Failure> {
    let is_hold = (200..300).contains(&status)
        && serde_json::from_slice::<HoldResponse>(body).is_ok_and(|response| response.hold);
    if is_hold {
        return Ok(Review::Hold);
    }
    Ok(match read(format, status, body)? {
        Decision::Allow => Review::Allow,
        Decision::Deny(_) => Review::Deny,
    })
}
