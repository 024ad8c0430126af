//! A runtime for quinn whose tasks let all other ready tasks go first, and then take a long turn.
//!
//! tokio runs a task right after the one that woke it, so each write to a stream would leave in a packet and a system
//! call of its own. From the back of the queue, a connection sends what all rooms have written. With nothing else to
//! do it runs at once.
//!
//! quinn yields after 20 datagrams or 50 µs of receiving. On a busy node, one task that carries all rooms would then get
//! the same share as each of a thousand others. So a task with more to do continues for as long as it has waited.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};

/// Longest turn of a task.
const MAX_TURN: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct BatchingRuntime;

/// The waker of a task, and whether it was used.
struct Watched {
    task: Waker,
    is_woken: AtomicBool,
}

impl Wake for Watched {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}

async fn drive(mut driver: Pin<Box<dyn Future<Output = ()> + Send>>) {
    let task = std::future::poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let watched = Arc::new(Watched { task, is_woken: AtomicBool::new(false) });
    let (waker, mut yielded_at) = (Waker::from(Arc::clone(&watched)), None);
    std::future::poll_fn(|cx| {
        let now = Instant::now();
        let Some(yielded_at) = yielded_at.take() else {
            yielded_at = Some(now);
            // Unlike `yield_now`, this costs no poll of the sockets.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        };
        let turn_end = now + (now - yielded_at).min(MAX_TURN);
        loop {
            watched.is_woken.store(false, Ordering::Relaxed);
            let poll = driver.as_mut().poll(&mut Context::from_waker(&waker));
            let has_more = poll.is_pending() && watched.is_woken.load(Ordering::Relaxed);
            if !has_more || Instant::now() >= turn_end {
                return poll;
            }
        }
    })
    .await;
}

impl Runtime for BatchingRuntime {
    fn spawn(&self, driver: Pin<Box<dyn Future<Output = ()> + Send>>) {
        // tokio's own budget would end a turn after 128 datagrams.
        tokio::spawn(tokio::task::unconstrained(drive(driver)));
    }

    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        TokioRuntime.new_timer(at)
    }

    fn wrap_udp_socket(
        &self,
        socket: std::net::UdpSocket,
    ) -> std::io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use tokio::sync::{mpsc, oneshot};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn driver_sees_the_writes_of_all_ready_tasks() {
        let (writer, mut written) = mpsc::channel(16);
        let (report, batch) = oneshot::channel();
        BatchingRuntime.spawn(Box::pin(async move {
            for room in 0..10 {
                let writer = writer.clone();
                tokio::spawn(async move { writer.try_send(room) });
            }
            report.send(written.recv_many(&mut Vec::new(), 16).await).unwrap();
        }));
        assert_eq!(batch.await, Ok(10));
    }

    /// A task that always has more to do, and counts its steps.
    fn busy(step: Duration) -> (impl Future<Output = ()>, Arc<AtomicU32>) {
        let steps = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&steps);
        let task = std::future::poll_fn(move |cx| {
            let began = Instant::now();
            while began.elapsed() < step {
                std::hint::spin_loop();
            }
            counted.fetch_add(1, Ordering::Relaxed);
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        (task, steps)
    }

    #[tokio::test]
    async fn busy_driver_and_other_tasks_both_advance() {
        let (other, other_steps) = busy(Duration::from_millis(2));
        let (driver, driver_steps) = busy(Duration::ZERO);
        tokio::spawn(other);
        BatchingRuntime.spawn(Box::pin(driver));
        while other_steps.load(Ordering::Relaxed) < 20 {
            tokio::task::yield_now().await;
        }
        let steps = [driver_steps, other_steps].map(|steps| steps.load(Ordering::Relaxed));
        assert!(steps[0] > 4 * steps[1], "{steps:?}");
    }
}
