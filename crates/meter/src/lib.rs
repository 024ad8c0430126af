//! Creates Prometheus metrics and registers them in one step.

mod detached;

use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    Result,
};

pub use self::detached::Detached;

/// Extends a [`Registry`]. Every method fails if the name is invalid or already registered.
pub trait Meter {
    /// Registers any metric and returns it.
    fn add<C: Collector + Clone + 'static>(&self, metric: C) -> Result<C>;

    /// A counter.
    fn counter(&self, name: &str, help: &str) -> Result<IntCounter> {
        self.add(IntCounter::new(name, help)?)
    }

    /// Counters with labels.
    fn counters(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec> {
        self.add(IntCounterVec::new(Opts::new(name, help), labels)?)
    }

    /// A gauge.
    fn gauge(&self, name: &str, help: &str) -> Result<IntGauge> {
        self.add(IntGauge::new(name, help)?)
    }

    /// Gauges with labels.
    fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec> {
        self.add(IntGaugeVec::new(Opts::new(name, help), labels)?)
    }

    /// A histogram with these upper bounds.
    fn histogram(&self, name: &str, help: &str, buckets: &[f64]) -> Result<Histogram> {
        self.add(Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets.to_vec()))?)
    }
}

impl Meter for Registry {
    fn add<C: Collector + Clone + 'static>(&self, metric: C) -> Result<C> {
        self.register(Box::new(metric.clone())).map(|()| metric)
    }
}
