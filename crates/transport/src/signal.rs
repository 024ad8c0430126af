//! Rare events that a busy connection waits for beside its socket: a shutdown, a kick, a time-out.
//!
//! Their state sits behind locks that all connections share. A [`Signal`] reads it only after a wake-up of its own,
//! not whenever a packet comes.

use std::fmt::{self, Debug, Formatter};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// A future that is polled only when it has asked for it.
pub struct Signal<T> {
    future: Pin<Box<dyn Future<Output = T> + Send + Sync>>,
    flag: Arc<Flag>,
}

/// Wakes the task, and remembers that it was for the signal.
struct Flag {
    is_set: AtomicBool,
    task: AtomicWaker,
}

impl<T> Signal<T> {
    /// Resolves as `future` does.
    pub fn new(future: impl Future<Output = T> + Send + Sync + 'static) -> Self {
        let flag = Flag { is_set: AtomicBool::new(true), task: AtomicWaker::new() };
        Self { future: Box::pin(future), flag: Arc::new(flag) }
    }
}

impl<T> Future for Signal<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.flag.task.register(cx.waker());
        if !self.flag.is_set.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(&self.flag));
        self.future.as_mut().poll(&mut Context::from_waker(&waker))
    }
}

impl<T> Debug for Signal<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signal").finish_non_exhaustive()
    }
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn future_is_polled_after_its_own_wake_ups() {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let mut polls = 0;
        let mut signal = Signal::new(std::future::poll_fn(move |cx| {
            polls += 1;
            receiver.poll_unpin(cx).map(|_| polls)
        }));
        (0..5).for_each(|_| assert_eq!((&mut signal).now_or_never(), None));
        tokio::spawn(async { sender.send(()) });
        assert_eq!(signal.await, 2);
    }
}
