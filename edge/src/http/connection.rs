//! The state of one viewer connection that its handlers and its driver share.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::Poll;

use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::Notify;
use transport::socket::Socket;

use super::progress::Progress;
use crate::session::polling::LastPoll;

/// Continuation of a socket once it has left hyper.
pub(crate) type Handover = Box<dyn FnOnce(Socket) -> BoxFuture<'static, ()> + Send>;

/// State shared by the handlers and the driver of a connection.
#[derive(Debug)]
pub(crate) struct Conn {
    peer: SocketAddr,
    number: usize,
    /// Whether a handler may take the socket.
    http1: bool,
    progress: Progress,
    handover: Mutex<Option<HandoverSlot>>,
    dismissed: AtomicBool,
    is_full: AtomicBool,
    has_room: Notify,
    driver: AtomicWaker,
    last_poll: LastPoll,
}

struct HandoverSlot(Handover);

impl std::fmt::Debug for HandoverSlot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Handover")
    }
}

impl Conn {
    pub(crate) fn new(peer: SocketAddr, http1: bool) -> Arc<Self> {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        Arc::new(Self {
            peer,
            number: NEXT.fetch_add(1, Ordering::Relaxed),
            http1,
            progress: Progress::new(),
            handover: Mutex::new(None),
            dismissed: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            has_room: Notify::new(),
            driver: AtomicWaker::new(),
            last_poll: LastPoll::default(),
        })
    }

    pub(crate) fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Counts the connections of this process.
    pub(crate) fn number(&self) -> usize {
        self.number
    }

    /// Set by the driver of HTTP/2: whether bytes wait for the socket.
    pub(crate) fn set_full(&self, is_full: bool) {
        // A response that waited beside others would be starved by them.
        let is_full = is_full && self.progress.has_one_request();
        if self.is_full.swap(is_full, Ordering::Relaxed) && !is_full {
            self.has_room.notify_waiters();
        }
    }

    /// Waits until the socket has taken everything, or the connection has a second request.
    pub(crate) async fn room(&self) {
        let has_room = self.has_room.notified();
        if self.is_full.load(Ordering::Relaxed) {
            has_room.await;
        }
    }

    pub(crate) fn last_poll(&self) -> &LastPoll {
        &self.last_poll
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Whether [`Self::hand_over`] works here.
    pub(crate) fn can_hand_over(&self) -> bool {
        self.http1
    }

    /// Has the driver take the socket out of hyper. The caller must then never return: its future is
    /// dropped with hyper.
    pub(crate) fn hand_over(&self, handover: Handover) {
        *self.handover.lock() = Some(HandoverSlot(handover));
    }

    /// Lets an HTTP/2 connection finish its streams and take no other: the peer opens its next ones on
    /// another connection, to wherever it is sent then (GOAWAY, RFC 9113 section 6.8).
    pub(crate) fn dismiss(&self) {
        self.dismissed.store(true, Ordering::Release);
        self.driver.wake();
    }

    /// Whether it has been dismissed since it was asked last.
    pub(crate) fn take_dismissal(&self) -> bool {
        self.dismissed.swap(false, Ordering::AcqRel)
    }

    /// Has [`Self::dismiss`] wake the current task. Never resolves.
    pub(crate) async fn wake_on_dismissal(&self) -> Infallible {
        std::future::poll_fn(|cx| {
            self.driver.register(cx.waker());
            Poll::Pending
        })
        .await
    }

    pub(crate) fn is_http1(&self) -> bool {
        self.http1
    }

    pub(crate) fn take_handover(&self) -> Option<Handover> {
        if !self.progress.is_flushed() {
            return None;
        }
        self.handover.lock().take().map(|slot| slot.0)
    }
}
