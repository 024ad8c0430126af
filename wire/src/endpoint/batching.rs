//! A runtime for quinn whose tasks let all other ready tasks go first.
//!
//! tokio runs a task right after the one that woke it, so each write to a stream would leave in a packet and a system
//! call of its own. From the back of the queue, a connection sends what all rooms have written. With nothing else to
//! do it runs at once.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};

#[derive(Debug)]
pub(super) struct BatchingRuntime;

impl Runtime for BatchingRuntime {
    fn spawn(&self, mut driver: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let mut has_yielded = false;
        tokio::spawn(std::future::poll_fn(move |cx| {
            if std::mem::take(&mut has_yielded) {
                return driver.as_mut().poll(cx);
            }
            has_yielded = true;
            // Unlike `yield_now`, this costs no poll of the sockets.
            cx.waker().wake_by_ref();
            Poll::Pending
        }));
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
}
