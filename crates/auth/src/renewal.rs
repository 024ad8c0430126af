//! Renewal of an issuer's keys when a token names an unknown one.
//!
//! In: requests. Out: one fetch from the issuer for all of them, at most every [`PAUSE`], so that made-up keys cost
//! the issuer nothing; a request waits at most [`PATIENCE`] for it, and not at all right after a fetch. Reading is
//! the follower's affair ([`Renewal::wanted`], [`Renewal::looked`]).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// Least time between two looks that tokens are the cause of.
const PAUSE: Duration = Duration::from_secs(10);
/// Time for which a request waits for a fetch.
const PATIENCE: Duration = Duration::from_secs(3);

/// Asks for newer keys, and is told when there was a look for them.
#[derive(Debug, Default)]
pub struct Renewal {
    state: Mutex<State>,
    wanted: Notify,
    looks: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    /// Whether a task follows the issuer.
    followed: bool,
    /// Whether a look is asked for or under way.
    pending: bool,
    /// End of the last requested fetch.
    last: Option<Instant>,
}

impl Renewal {
    /// Waits for a look at the issuer's keys; false when there will be none now.
    pub(super) async fn ask(&self) -> bool {
        let mut looks = self.looks.subscribe();
        {
            let mut state = self.state.lock();
            let is_fresh = state.last.is_some_and(|last| last.elapsed() < PAUSE);
            if !state.followed || (is_fresh && !state.pending) {
                return false;
            }
            if !std::mem::replace(&mut state.pending, true) {
                self.wanted.notify_one();
            }
        }
        matches!(timeout(PATIENCE, looks.changed()).await, Ok(Ok(())))
    }

    /// Whether a task fetches when it is wanted.
    pub(super) fn is_followed(&self) -> bool {
        self.state.lock().followed
    }

    /// From now on a task fetches when it is [`Self::wanted`].
    pub fn follow(&self) {
        self.state.lock().followed = true;
    }

    /// Resolves when a look is wanted.
    pub async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// There was a look, whatever it found.
    pub fn looked(&self) {
        let mut state = self.state.lock();
        if std::mem::take(&mut state.pending) {
            state.last = Some(Instant::now());
        }
        drop(state);
        self.looks.send_modify(|count| *count = count.wrapping_add(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_requests_share_one_renewal() {
        let renewal = Renewal::default();
        assert!(!renewal.ask().await, "nobody follows");
        renewal.follow();
        let look = async {
            renewal.wanted().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            renewal.looked();
        };
        assert_eq!(tokio::join!(renewal.ask(), renewal.ask(), look), (true, true, ()));
        let now = Instant::now();
        assert!(!renewal.ask().await && now.elapsed().is_zero(), "there was a look just now");
        tokio::time::advance(PAUSE).await;
        assert!(!renewal.ask().await, "the issuer does not answer");
        assert_eq!(now.elapsed(), PAUSE + PATIENCE);
        // The wish stands, and there is one.
        tokio::join!(renewal.wanted(), async { renewal.looked() });
        assert!(timeout(PAUSE, renewal.wanted()).await.is_err());
    }
}
