//! Metrics of the quality of links, by the region of the peer. The API has them by node.

use std::collections::BTreeMap;
use std::time::Duration;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{CounterVec, GaugeVec, Opts};
use tokio::time::Instant;

use crate::Region;
use crate::endpoint::Peer;
use crate::endpoint::stats::{PeerSet, Rates};

/// Interval at which rates are computed and counters are exported.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// Bytes over which loss is averaged at least. On an idle link, one lost packet is a large share of a sample.
const LOSS_BYTES: u64 = 32 << 10;

/// The share of lost bytes after a sample. The share `before` it stands in for the bytes that a small sample lacks.
fn loss_share(before: f64, sent: u64, lost: u64) -> f64 {
    let lacking = LOSS_BYTES.saturating_sub(sent) as f64;
    (lost.min(sent) as f64 + before * lacking) / (sent as f64 + lacking)
}

/// Counters that connections add to, and gauges that are computed at each scrape.
#[derive(Debug, Clone)]
pub(crate) struct LinkMetrics {
    pub(crate) peers: PeerSet,
    /// Sent bytes, lost bytes, skipped media.
    counters: [CounterVec; 3],
    /// Describes the gauges; each scrape fills new ones, so that regions without links disappear.
    described: [GaugeVec; 3],
}

impl LinkMetrics {
    pub(super) fn new() -> Self {
        let counters = [
            (
                "tidewater_link_sent_bytes_total",
                "Bytes sent to other nodes, including retransmissions.",
            ),
            ("tidewater_link_lost_bytes_total", "Bytes sent to other nodes and declared lost."),
            (
                "tidewater_link_skipped_media_seconds_total",
                "Media not sent for lack of capacity, summed over rooms.",
            ),
        ];
        let counter = |named| CounterVec::new(opts(named), &["region"]).expect("a valid metric");
        Self { peers: PeerSet::default(), counters: counters.map(counter), described: gauges() }
    }

    /// Keeps the rates of `peer` and the counters of its region up to date. Never returns.
    pub(crate) async fn sample(&self, peer: &Peer) {
        let (mut at, mut sent, mut lost, mut skipped_ms) = (Instant::now(), 0, 0, 0);
        let mut loss = 0.0;
        loop {
            let stats = peer.stats();
            let since =
                |total: u64, last: &mut u64| total.saturating_sub(std::mem::replace(last, total));
            let sent = since(stats.sent_bytes, &mut sent);
            let lost = since(stats.lost_bytes, &mut lost);
            let skipped = Duration::from_millis(since(stats.skipped_ms, &mut skipped_ms));
            self.count(&stats.region, sent, lost, skipped);
            let passed = std::mem::replace(&mut at, Instant::now()).elapsed().max(SAMPLE_INTERVAL);
            loss = loss_share(loss, sent, lost);
            peer.set_rates(Rates {
                send_bps: (sent as f64 * 8.0 / passed.as_secs_f64()) as u64,
                loss_ppm: (loss * 1e6) as u32,
            });
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    fn count(&self, region: &Region, sent: u64, lost: u64, skipped: Duration) {
        let amounts = [sent as f64, lost as f64, skipped.as_secs_f64()];
        for (counter, amount) in self.counters.iter().zip(amounts) {
            counter.with_label_values(&[region.as_str()]).inc_by(amount);
        }
    }
}

impl Collector for LinkMetrics {
    fn desc(&self) -> Vec<&Desc> {
        let counters = self.counters.iter().flat_map(Collector::desc);
        counters.chain(self.described.iter().flat_map(Collector::desc)).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut regions = BTreeMap::<Region, [f64; 3]>::new();
        for link in self.peers.stats() {
            let [rtt, queue_delay, suspended] = regions.entry(link.region).or_default();
            *rtt = rtt.max(f64::from(link.rtt_us) / 1e6);
            *queue_delay = queue_delay.max(f64::from(link.queue_delay_us) / 1e6);
            *suspended += f64::from(link.suspended_rooms);
        }
        let gauges = gauges();
        for (region, values) in regions {
            for (gauge, value) in gauges.iter().zip(values) {
                gauge.with_label_values(&[region.as_str()]).set(value);
            }
        }
        let counters = self.counters.iter().flat_map(Collector::collect);
        counters.chain(gauges.iter().flat_map(Collector::collect)).collect()
    }
}

fn gauges() -> [GaugeVec; 3] {
    let gauges = [
        ("tidewater_link_rtt_seconds", "Highest round-trip time to a node of the region."),
        (
            "tidewater_link_queue_delay_seconds",
            "Highest queueing delay of live media to a node of the region.",
        ),
        (
            "tidewater_link_suspended_rooms",
            "Subscriptions from the region that are suspended for lack of capacity.",
        ),
    ];
    gauges.map(|named| GaugeVec::new(opts(named), &["region"]).expect("a valid metric"))
}

fn opts((name, help): (&str, &str)) -> Opts {
    Opts::new(name, help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_of_an_idle_link_is_averaged_over_several_samples() {
        assert!(loss_share(0.01, 2_000, 1_200) < 0.05);
        let lasting = (0..60).fold(0.0, |share, _| loss_share(share, 2_000, 200));
        assert!((0.09..0.1).contains(&lasting), "{lasting}");
        assert!((loss_share(0.5, 1_000_000, 10_000) - 0.01).abs() < 1e-9);
    }
}
