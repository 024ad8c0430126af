//! An I/O driver that reports its sockets in batches.
//!
//! A wake-up for each RTP packet costs more than its processing. The library owns the socket, so `SO_RCVLOWAT` is out
//! of reach.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};

const INTERVAL: Duration = Duration::from_millis(50);

/// Starts with the first camera, and does not wake without one.
static REACTOR: LazyLock<Option<Handle>> = LazyLock::new(|| {
    let pause = || std::thread::park_timeout(INTERVAL);
    let runtime = Builder::new_current_thread().enable_all().on_thread_park(pause).build().ok()?;
    let (handle, thread) =
        (runtime.handle().clone(), std::thread::Builder::new().name("rtsp".to_owned()));
    thread.spawn(move || runtime.block_on(std::future::pending::<()>())).ok().map(|_| handle)
});

/// Runs `connect` in this task. The sockets that it opens belong to the driver, if that could start.
pub(super) async fn register<T>(connect: impl Future<Output = T>) -> T {
    let mut connect = std::pin::pin!(connect);
    std::future::poll_fn(|context| {
        let _entered = REACTOR.as_ref().map(Handle::enter);
        connect.as_mut().poll(context)
    })
    .await
}
