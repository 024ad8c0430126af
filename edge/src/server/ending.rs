//! The end of a connection: the clock, the node and its own handlers are watched here.
//!
//! In: a connection's progress, the node's tokens. Out: an [`End`].

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use transport::signal::Signal;

use crate::config::Timeouts;
use crate::http::connection::Conn;
use crate::http::progress::Verdict;
use crate::metrics::Refusal;

/// Conditions under which connections end.
#[derive(Debug, Clone)]
pub(crate) struct Ending {
    /// Finish what is in progress, take nothing new.
    pub(crate) drain: CancellationToken,
    /// Stop at once.
    pub(crate) abort: CancellationToken,
    pub(crate) capacity: Capacity,
}

impl Ending {
    pub(crate) fn new(max_connections: usize) -> Self {
        Self {
            drain: CancellationToken::new(),
            abort: CancellationToken::new(),
            capacity: Capacity::new(max_connections),
        }
    }

    /// [`Self::drain`] and [`Self::abort`].
    pub(crate) fn tokens(&self) -> (CancellationToken, CancellationToken) {
        (self.drain.clone(), self.abort.clone())
    }
}

/// The longest pause between two requests while few connections are free.
const IDLE_WHEN_FULL: Duration = Duration::from_secs(60);

/// The connections that may still come. Few are free when less than a quarter is.
#[derive(Debug, Clone)]
pub(crate) struct Capacity {
    free: Arc<Semaphore>,
    few: usize,
}

impl Capacity {
    fn new(max_connections: usize) -> Self {
        let all = max_connections.min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(all)), few: all / 4 }
    }

    pub(crate) fn permits(&self) -> Arc<Semaphore> {
        Arc::clone(&self.free)
    }

    /// `limits` as they hold now: idle connections must not keep new ones out.
    fn limits(&self, limits: Timeouts) -> Timeouts {
        let is_full = self.free.available_permits() < self.few;
        let idle = if is_full { limits.idle.min(IDLE_WHEN_FULL) } else { limits.idle };
        Timeouts { idle, ..limits }
    }
}

/// Ways in which a connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// With the requests in progress; said once.
    Politely,
    /// Now, for this reason if it is to be counted.
    Now(Option<Refusal>),
}

/// Watches one connection.
pub(super) struct Ends {
    conn: Arc<Conn>,
    ending: Ending,
    limits: Timeouts,
    watch: Signal<End>,
    polite: bool,
}

impl Ends {
    pub(super) fn new(conn: &Arc<Conn>, ending: &Ending, limits: Timeouts) -> Self {
        let watch = watch(Arc::clone(conn), ending.clone(), limits);
        Self { conn: Arc::clone(conn), ending: ending.clone(), limits, watch, polite: false }
    }

    /// The next end that is due. After a polite one a second means that politeness did not help.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        // This end is no sign that the peer is slow.
        if self.conn.take_dismissal() {
            return Poll::Ready(End::Politely);
        }
        let end = ready!(Pin::new(&mut self.watch).poll(cx));
        if end == End::Politely && self.polite {
            return Poll::Ready(End::Now(None));
        }
        self.polite = true;
        self.watch = watch(Arc::clone(&self.conn), self.ending.clone(), self.limits);
        Poll::Ready(end)
    }
}

fn watch(conn: Arc<Conn>, ending: Ending, limits: Timeouts) -> Signal<End> {
    Signal::new(async move {
        let already_draining = ending.drain.is_cancelled();
        let drain = async {
            if already_draining {
                std::future::pending::<()>().await;
            }
            ending.drain.cancelled().await;
        };
        let clock = async {
            loop {
                match conn.progress().verdict(ending.capacity.limits(limits), conn.is_http1()) {
                    Verdict::Fine(next) => tokio::time::sleep(next).await,
                    Verdict::Idle => return End::Politely,
                    Verdict::SlowRequest => return End::Now(Some(Refusal::SlowRequest)),
                    Verdict::SlowReader => return End::Now(Some(Refusal::SlowReader)),
                }
            }
        };
        tokio::select! {
            () = drain => End::Politely,
            () = ending.abort.cancelled() => End::Now(None),
            never = conn.wake_on_dismissal() => match never {},
            end = clock => end,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_connections_end_sooner_on_a_full_edge() {
        let capacity = Capacity::new(8);
        let idle = || capacity.limits(Timeouts::default()).idle;
        let taken = capacity.free.try_acquire_many(6).unwrap();
        assert_eq!(idle(), Timeouts::default().idle);
        let last = capacity.free.try_acquire().unwrap();
        assert_eq!(idle(), IDLE_WHEN_FULL);
        let fast_path = Timeouts { idle: Duration::from_secs(6), ..Timeouts::default() };
        assert_eq!(capacity.limits(fast_path), fast_path);
        drop((taken, last));
        assert_eq!(idle(), Timeouts::default().idle);
    }
}
