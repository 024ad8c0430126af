//! Waits that end with an error on SIGINT, SIGTERM or SIGHUP, so that servers and folders are removed.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use crate::stamp::now_micros;
use crate::trace::Span;

const POLL: Duration = Duration::from_millis(100);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Catches the signals while the returned runtime lives.
pub(super) fn catch_signals() -> Result<Runtime> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        let mut signal = runtime.block_on(async { signal(kind) })?;
        runtime.spawn(async move {
            signal.recv().await;
            IS_INTERRUPTED.store(true, Relaxed);
        });
    }
    Ok(runtime)
}

pub(super) fn ensure_not_interrupted() -> Result<()> {
    ensure!(!IS_INTERRUPTED.load(Relaxed), "interrupted");
    Ok(())
}

/// Waits for `time`; returns the span that passed.
pub(super) fn wait(time: Duration) -> Result<Span> {
    wait_until(time, || false)
}

/// Waits until `is_done`, for `limit` at most; returns the span that passed.
pub(super) fn wait_until(limit: Duration, is_done: impl Fn() -> bool) -> Result<Span> {
    let (start, began) = (now_micros(), Instant::now());
    while !is_done()
        && let Some(left) = limit.checked_sub(began.elapsed())
    {
        ensure_not_interrupted()?;
        thread::park_timeout(left.min(POLL));
    }
    Ok(start..now_micros())
}
