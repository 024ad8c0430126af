//! A collector that reads files, run so that a hung mount costs only its own metrics.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

/// Time for which a scrape waits.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Collections in progress; a further scrape omits the metrics at once.
const MAX_RUNNING: usize = 4;

/// Collects on a thread of its own, and omits the metrics if that takes too long.
pub struct Detached<C>(Arc<(C, AtomicUsize)>);

impl<C> Detached<C> {
    /// Wraps `collector`.
    pub fn new(collector: C) -> Self {
        Self(Arc::new((collector, AtomicUsize::new(0))))
    }
}

impl<C: Collector + 'static> Collector for Detached<C> {
    fn desc(&self) -> Vec<&Desc> {
        self.0.0.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let begin = |running| (running < MAX_RUNNING).then_some(running + 1);
        if self.0.1.try_update(Ordering::Relaxed, Ordering::Relaxed, begin).is_err() {
            return Vec::new();
        }
        let (shared, (sender, receiver)) = (Arc::clone(&self.0), mpsc::sync_channel(1));
        let spawned = std::thread::Builder::new().name("metrics".to_owned()).spawn(move || {
            let families = shared.0.collect();
            shared.1.fetch_sub(1, Ordering::Relaxed);
            // The scrape may have stopped waiting.
            let _ = sender.send(families);
        });
        if spawned.is_err() {
            self.0.1.fetch_sub(1, Ordering::Relaxed);
        }
        receiver.recv_timeout(TIMEOUT).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::RwLock;

    use prometheus::PullingGauge;

    use super::*;

    #[test]
    fn a_hung_collector_is_omitted_and_holds_few_threads() {
        static MOUNT: RwLock<f64> = RwLock::new(1.0);
        let gauge = PullingGauge::new("size", "help", Box::new(|| *MOUNT.read().unwrap())).unwrap();
        let (detached, hung) = (Detached::new(gauge), MOUNT.write().unwrap());
        std::thread::scope(|scope| {
            (0..10).for_each(|_| drop(scope.spawn(|| assert!(detached.collect().is_empty()))));
        });
        assert_eq!(detached.0.1.load(Ordering::Relaxed), MAX_RUNNING);
        drop(hung);
        while detached.collect().is_empty() {
            std::thread::yield_now();
        }
    }
}
