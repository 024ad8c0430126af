//! A waker that its task can mute.
//!
//! `h2` wakes the connection's task whenever a response is queued. If that task queues it, the wake-up would cost a
//! second turn with nothing to do.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, Wake, Waker};

pub(super) struct MutedWaker {
    switch: Arc<Switch>,
    waker: Waker,
}

struct Switch {
    task: Waker,
    is_muted: AtomicBool,
}

impl MutedWaker {
    /// Wakes the task that awaits this.
    pub(super) async fn of_task() -> Self {
        let task = std::future::poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        let switch = Arc::new(Switch { task, is_muted: AtomicBool::new(false) });
        Self { waker: Arc::clone(&switch).into(), switch }
    }

    pub(super) fn context(&self) -> Context<'_> {
        Context::from_waker(&self.waker)
    }

    /// Drops all wake-ups during `work`. Whatever was polled with [`Self::context`] must be polled again afterwards.
    pub(super) fn muted(&self, work: impl FnOnce()) {
        self.switch.is_muted.store(true, SeqCst);
        work();
        self.switch.is_muted.store(false, SeqCst);
    }
}

impl Wake for Switch {
    fn wake(self: Arc<Self>) {
        if !self.is_muted.load(SeqCst) {
            self.task.wake_by_ref();
        }
    }
}
