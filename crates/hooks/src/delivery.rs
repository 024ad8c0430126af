//! Delivers notifications in order, one at a time, each until it is taken.
//!
//! In: the queue behind [`crate::Hooks::notify`]. Out: requests. While the back-end is away the queue waits, for at
//! most [`MAX_AGE`] per event; what does not fit meanwhile is dropped and counted where it comes in. An event that the
//! back-end answers and cannot take delays the next ones for [`MAX_ERROR_RESPONSES`] tries only. At shutdown everything
//! that waits is sent at once, until the deadline.

use std::sync::Arc;
use std::time::Duration;

use base::Backoff;
use rand::RngExt as _;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};

use crate::endpoints::Endpoint;
use crate::error::Failure;
use crate::{Format, Notification, Queued, Shared};

/// Time after which an event is given up.
const MAX_AGE: Duration = Duration::from_secs(6 * 3600);
/// Number of times the back-end may answer one event with an error of its own (500 and the like).
const MAX_ERROR_RESPONSES: u32 = 8;
/// The pause after the first failure; doubles up to [`MAX_PAUSE`], each drawn from half to all of it.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// See [`FIRST_PAUSE`].
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// Longest `Retry-After` that is heeded; a longer one is cut.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

/// Latest end; none while the node runs.
pub(crate) type Deadline = watch::Receiver<Option<Instant>>;

pub(crate) async fn run(shared: Arc<Shared>, mut inbox: mpsc::Receiver<Queued>, end: Deadline) {
    let mut delivery = Delivery { shared, end, is_available: true, unsent: 0 };
    while let Some(Queued { notification, endpoint, place }) = delivery.next(&mut inbox).await {
        let delivered = delivery.deliver(&endpoint, &notification);
        match &place {
            Some(place) => drop(place.obsolete.run_until_cancelled(delivered).await),
            None => delivered.await,
        }
    }
    if delivery.unsent > 0 {
        tracing::warn!(count = delivery.unsent, "webhook notifications lost at shutdown");
    }
}

struct Delivery {
    shared: Arc<Shared>,
    end: Deadline,
    is_available: bool,
    /// Events that the deadline has cut off.
    unsent: usize,
}

/// Action after a failed try.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// Another try after this pause at least.
    Retry(Duration),
    GiveUp,
}

impl Delivery {
    /// The next event; none once the queue is closed and empty.
    async fn next(&mut self, inbox: &mut mpsc::Receiver<Queued>) -> Option<Queued> {
        loop {
            if self.deadline().is_some() {
                inbox.close();
                return inbox.recv().await;
            }
            tokio::select! {
                notification = inbox.recv() => return notification,
                // An error is the last handle gone, and with it this task.
                changed = self.end.changed() => changed.ok()?,
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        *self.end.borrow()
    }

    async fn deliver(&mut self, endpoint: &Endpoint, notification: &Notification) {
        let metrics = self.shared.metrics.clone();
        let kind = notification.event.kind;
        let (mut backoff, mut responses) = (Backoff::new(FIRST_PAUSE, MAX_PAUSE), 0);
        loop {
            if self.deadline().is_some_and(|deadline| deadline <= Instant::now()) {
                self.unsent += 1;
                return metrics.dropped("shutdown");
            }
            let (error, retry_after) = match self.send(endpoint, notification).await {
                Ok(()) => {
                    self.note_success();
                    return metrics.delivered(kind, "delivered");
                }
                Err(failure) => failure,
            };
            metrics.delivered(kind, "failed");
            self.note_failure(notification, &error);
            responses += u32::from(matches!(error, Failure::Status(_)) && !is_away(&error));
            let next = match notification.since.elapsed() {
                age if age >= MAX_AGE => Next::GiveUp,
                _ => next(&error, responses, retry_after),
            };
            let Next::Retry(least) = next else {
                metrics.dropped("retries");
                tracing::warn!(event = kind.name(), id = %notification.id, %error, "webhook notification dropped");
                return;
            };
            let pause = backoff.next_pause();
            let jitter = rand::rng().random_range(Duration::ZERO..=pause / 2);
            self.wait(least.max(pause / 2 + jitter)).await;
        }
    }

    /// Pauses; the end of the node shortens the pause.
    async fn wait(&mut self, pause: Duration) {
        match self.deadline() {
            Some(deadline) => sleep_until(deadline.min(Instant::now() + FIRST_PAUSE)).await,
            // Either way the next try is due.
            None => drop(timeout(pause, self.end.changed()).await),
        }
    }

    async fn send(
        &self,
        endpoint: &Endpoint,
        notification: &Notification,
    ) -> Result<(), (Failure, Option<Duration>)> {
        let sent = tokio::select! {
            sent = timeout(self.shared.config.timeout, self.shared.send(endpoint, notification)) => sent,
            () = passed(self.end.clone()) => Ok(Err(Failure::TimedOut)),
        };
        let response = sent.unwrap_or(Err(Failure::TimedOut)).map_err(|error| (error, None))?;
        match response.status {
            200..=299 => Ok(()),
            // nginx-rtmp ignores the response, so its back-ends send any.
            status if !is_away(&Failure::Status(status)) && self.ignores_status(endpoint) => Ok(()),
            status => Err((Failure::Status(status), response.retry_after)),
        }
    }

    fn ignores_status(&self, endpoint: &Endpoint) -> bool {
        let format = self.shared.config.format;
        format == Format::Nginx && format.defines(endpoint.kind)
    }

    fn note_success(&mut self) {
        if !self.is_available {
            tracing::info!("webhook notifications delivered again");
        }
        self.is_available = true;
    }

    /// Logs the first failure of an outage as a warning.
    fn note_failure(&mut self, notification: &Notification, error: &Failure) {
        let event = notification.event.kind.name();
        if self.is_available {
            tracing::warn!(event, %error, "webhook notification failed; retrying");
        } else {
            tracing::debug!(event, %error, "webhook notification failed");
        }
        self.is_available = false;
    }
}

/// Returns at the deadline, also at one that is set meanwhile.
async fn passed(mut end: Deadline) {
    let deadline = end.wait_for(Option::is_some).await.ok().and_then(|deadline| *deadline);
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Whether the status says that the back-end, or what stands behind its balancer, is away for now.
fn is_away(error: &Failure) -> bool {
    matches!(error, Failure::Status(408 | 425 | 429 | 502..=504))
}

fn next(error: &Failure, responses: u32, retry_after: Option<Duration>) -> Next {
    match error {
        error if is_away(error) => {
            Next::Retry(retry_after.unwrap_or_default().min(MAX_RETRY_AFTER))
        }
        // Refused for good.
        Failure::Status(300..=499) => Next::GiveUp,
        Failure::Status(_) if responses >= MAX_ERROR_RESPONSES => Next::GiveUp,
        _ => Next::Retry(Duration::ZERO),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_limited_to_an_hour() {
        let wait =
            |status, seconds| next(&Failure::Status(status), 0, Some(Duration::from_secs(seconds)));
        assert_eq!(wait(429, 120), Next::Retry(Duration::from_secs(120)));
        assert_eq!(wait(503, 1 << 40), Next::Retry(MAX_RETRY_AFTER));
        assert_eq!(wait(500, 120), Next::Retry(Duration::ZERO));
        assert_eq!(wait(404, 120), Next::GiveUp);
        assert_eq!(next(&Failure::Status(500), MAX_ERROR_RESPONSES, None), Next::GiveUp);
        assert_eq!(
            next(&Failure::TimedOut, MAX_ERROR_RESPONSES, None),
            Next::Retry(Duration::ZERO)
        );
    }
}
