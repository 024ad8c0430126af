//! Signals: when to stop, when to stop at once, when to read the configuration again.
//!
//! In: SIGTERM, SIGINT, SIGHUP. Out: a token that ends accepting and begins draining, and a count of
//! reloads. The first stop signal drains, the second ends the process there and then. What draining
//! means is each role's own business; how long it may take is [`drained`]'s caller's.

use std::{future::Future, time::Duration};

use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::watch,
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// The exit code of a stop that was forced by a second signal.
pub const FORCED_EXIT_CODE: i32 = 1;
/// Stop signals this soon after the first are the same one: `timeout` and terminals signal both the
/// process and its group.
pub const SAME_SIGNAL: Duration = Duration::from_secs(1);

/// The operator's requests so far.
#[derive(Clone)]
pub struct Signals {
    /// Cancelled by the first SIGTERM or SIGINT.
    pub stop: CancellationToken,
    /// Counts SIGHUPs.
    pub reloads: watch::Receiver<u64>,
}

impl Signals {
    /// Starts listening for signals; from here on they no longer end the process by themselves.
    ///
    /// # Errors
    /// If the operating system refuses the handlers.
    pub fn listen() -> std::io::Result<Self> {
        let mut term = signal(SignalKind::terminate())?;
        let mut int = signal(SignalKind::interrupt())?;
        let mut hup = signal(SignalKind::hangup())?;
        let stop = CancellationToken::new();
        let (count, reloads) = watch::channel(0);
        let token = stop.clone();
        // Lives as long as the process: it is what ends it.
        tokio::spawn(async move {
            let mut first = None;
            loop {
                tokio::select! {
                    name = stop_signal(&mut term, &mut int) => match StopRequest::on_signal(&mut first, Instant::now()) {
                        StopRequest::Stop => {
                            tracing::info!(signal = name, "stopping");
                            token.cancel();
                        }
                        StopRequest::Ignore => {}
                        StopRequest::StopNow => {
                            tracing::warn!(signal = name, "second stop signal; exiting at once");
                            telemetry::stderr::flush();
                            std::process::exit(FORCED_EXIT_CODE);
                        }
                    },
                    Some(()) = hup.recv() => count.send_modify(|n| *n += 1),
                }
            }
        });
        Ok(Self { stop, reloads })
    }
}

/// Waits for `drain` for at most `grace`; whether it ended by itself.
pub async fn drained(grace: Duration, drain: impl Future<Output = ()>) -> bool {
    tokio::time::timeout(grace, drain).await.is_ok()
}

async fn stop_signal(term: &mut Signal, int: &mut Signal) -> &'static str {
    tokio::select! {
        _ = term.recv() => "SIGTERM",
        _ = int.recv() => "SIGINT",
    }
}

/// Request of a stop signal.
#[derive(Debug, PartialEq, Eq)]
enum StopRequest {
    Stop,
    Ignore,
    StopNow,
}

impl StopRequest {
    fn on_signal(first: &mut Option<Instant>, now: Instant) -> Self {
        match first {
            None => {
                *first = Some(now);
                Self::Stop
            }
            Some(at) if now.duration_since(*at) < SAME_SIGNAL => Self::Ignore,
            Some(_) => Self::StopNow,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_signal_forces_exit() {
        let (mut first, start) = (None, Instant::now());
        assert_eq!(StopRequest::on_signal(&mut first, start), StopRequest::Stop);
        assert_eq!(
            StopRequest::on_signal(&mut first, start + SAME_SIGNAL / 2),
            StopRequest::Ignore
        );
        assert_eq!(StopRequest::on_signal(&mut first, start + SAME_SIGNAL), StopRequest::StopNow);
    }

    #[tokio::test(start_paused = true)]
    async fn draining_is_bounded() {
        let grace = Duration::from_secs(10);
        assert!(drained(grace, tokio::time::sleep(Duration::from_secs(9))).await);
        assert!(!drained(grace, std::future::pending()).await);
    }
}
