//! Metrics of what players report. The region is that of the edge, the protocol one of a closed set.

use base::Protocol;
use base::Region;
use meter::Meter as _;
use prometheus::{CounterVec, HistogramOpts, HistogramVec, IntCounter, Opts, Registry, Result};

use crate::cmcd::Record;

const BUCKETS_S: [f64; 12] = [0.25, 0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 5.0, 8.0, 15.0, 30.0, 60.0];

#[derive(Debug)]
pub(crate) struct Metrics {
    startup: HistogramVec,
    stalls: HistogramVec,
    latency: HistogramVec,
    played: CounterVec,
    errors: CounterVec,
    pub(crate) untracked: IntCounter,
}

impl Metrics {
    pub(crate) fn register(registry: &Registry, region: &Region) -> Result<Self> {
        let options =
            |name: &str, help: &str| Opts::new(name, help).const_label("region", region.as_str());
        let histogram = |name, help| {
            let options = HistogramOpts::from(options(name, help)).buckets(BUCKETS_S.into());
            registry.add(HistogramVec::new(options, &["protocol"])?)
        };
        let counter =
            |name, help| registry.add(CounterVec::new(options(name, help), &["protocol"])?);
        Ok(Self {
            startup: histogram(
                "tidewater_qoe_startup_seconds",
                "Time to first frame, as reported by players",
            )?,
            stalls: histogram(
                "tidewater_qoe_stall_seconds",
                "Duration of playback stalls, as reported by players",
            )?,
            latency: histogram(
                "tidewater_qoe_latency_seconds",
                "Playback latency, as reported by players",
            )?,
            played: counter(
                "tidewater_qoe_played_seconds_total",
                "Playback time, as reported by players",
            )?,
            errors: counter("tidewater_qoe_errors_total", "Fatal errors reported by players")?,
            untracked: registry.counter(
                "tidewater_audience_untracked_polls_total",
                "Playlist requests not tracked because the HLS session limit was reached",
            )?,
        })
    }

    pub(crate) fn observe(&self, record: &Record) {
        let labels = [record.protocol.map_or("other", Protocol::name)];
        for (histograms, values_ms) in [
            (&self.startup, record.startup_ms.as_slice()),
            (&self.stalls, &record.stalls_ms),
            (&self.latency, record.latency_ms.as_slice()),
        ] {
            let histogram = histograms.with_label_values(&labels);
            values_ms.iter().for_each(|ms| histogram.observe(*ms as f64 / 1000.0));
        }
        self.played.with_label_values(&labels).inc_by(record.played_ms as f64 / 1000.0);
        self.errors.with_label_values(&labels).inc_by(record.has_failed.into());
    }
}
