//! Whether the store works, judged by the outcomes of listings and writes.
//!
//! A working store costs one write at the start. A failing one is probed until it works again.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{Access, Error, Result, Store};

/// Key of the probe's object.
const PROBE_KEY: &str = "write-check";
/// Interval at which the outcomes are read.
const TICK: Duration = Duration::from_millis(500);
/// Time after a failure at which the operation is probed, unless it has been tried since.
const PROBE_AFTER: Duration = Duration::from_secs(3);
/// Failures are reported once they span this time.
const GRACE: Duration = Duration::from_secs(2);
/// Time for which a reported reason is kept, so that changing errors do not fill the log.
const KEEP_REASON: Duration = Duration::from_secs(30);
/// Pause after the bucket's settings could not be read.
const DESCRIBE_RETRY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Health {
    pub(crate) listings: Outcomes,
    pub(crate) writes: Outcomes,
}

/// The failures of one kind of operation since its last success.
#[derive(Default)]
pub(crate) struct Outcomes(Mutex<Option<Failures>>);

struct Failures {
    first: Instant,
    last: Instant,
    reason: Error,
    reason_at: Instant,
}

impl Outcomes {
    pub(crate) fn observe<T>(&self, result: Result<T>) -> Result<T> {
        let (mut failures, now) = (self.0.lock(), Instant::now());
        match (&result, &mut *failures) {
            (Ok(_), _) => *failures = None,
            (Err(error), None) => {
                *failures =
                    Some(Failures { first: now, last: now, reason: error.clone(), reason_at: now });
            }
            (Err(error), Some(failures)) => {
                failures.last = now;
                if now - failures.reason_at >= KEEP_REASON {
                    (failures.reason, failures.reason_at) = (error.clone(), now);
                }
            }
        }
        result
    }

    fn needs_probe(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|failures| failures.last.elapsed() >= PROBE_AFTER)
    }

    fn fault(&self) -> Option<Error> {
        let failures = self.0.lock();
        let lasting = failures.as_ref().filter(|failures| failures.last - failures.first >= GRACE);
        lasting.map(|failures| failures.reason.clone())
    }
}

impl Store {
    /// Calls `report` twice a second with what is wrong with the store, until it is dropped. Logs once whether a bucket
    /// has versioning and Object Lock.
    ///
    /// Probes list this handle's top folder and write one object there, but write only while the store is open. With
    /// `will_write`, the first write is probed at once: other nodes may have read-only access.
    pub async fn monitor(&self, will_write: bool, report: impl Fn(Option<&str>)) {
        let Health { listings, writes } = &*self.health;
        let reports = async {
            loop {
                let unreadable = listings.fault().map(|why| format!("cannot be read ({why})"));
                let unwritable = || writes.fault().map(|why| format!("cannot be written ({why})"));
                report(unreadable.or_else(unwritable).as_deref());
                sleep(TICK).await;
            }
        };
        let probes = async {
            let (probe, mut is_untried) = (self.ungated(), will_write);
            loop {
                if listings.needs_probe() {
                    let _ = probe.list("").await;
                }
                if self.is_open() && (std::mem::take(&mut is_untried) || writes.needs_probe()) {
                    let _ = probe.probe_write().await;
                }
                sleep(TICK).await;
            }
        };
        tokio::join!(reports, probes, self.describe());
    }

    fn is_open(&self) -> bool {
        *self.gate.access.borrow() == Access::Open
    }

    async fn probe_write(&self) -> Result<()> {
        self.put(PROBE_KEY, vec!["ok\n".into()]).await?;
        self.purge(PROBE_KEY).await.map(drop)
    }

    async fn describe(&self) {
        let Some(s3) = &self.s3 else { return };
        let mut access = self.gate.access.subscribe();
        while access.wait_for(|access| *access == Access::Open).await.is_ok() {
            let Err(error) = s3.log_protection().await else { return };
            tracing::debug!(%error, "settings of the bucket not read");
            sleep(DESCRIBE_RETRY).await;
        }
    }
}
