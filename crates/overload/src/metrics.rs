//! Metrics of overload protection; they belong to the process.

use meter::Meter as _;
use prometheus::{Gauge, GaugeVec, IntCounterVec, IntGaugeVec, Opts, Registry};

use crate::policy::{Resource, Work};

#[derive(Debug)]
pub(crate) struct Metrics {
    pub(crate) active: IntGaugeVec,
    pub(crate) usage: GaugeVec,
    pub(crate) delay: Gauge,
    pub(crate) refused: IntCounterVec,
    pub(crate) shed: IntCounterVec,
}

impl Metrics {
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let active = Opts::new(
            "tidewater_overload_active",
            "1 while this node rejects new work for lack of the resource",
        );
        let usage = Opts::new(
            "tidewater_overload_usage_ratio",
            "Utilization of the resource; memory includes the expected growth of new rooms",
        );
        let refused = Opts::new(
            "tidewater_overload_refused_total",
            "Pushes, rooms and viewers rejected or redirected for lack of a resource",
        );
        let shed = Opts::new(
            "tidewater_overload_shed_total",
            "Admitted rooms and viewers dropped for lack of a resource",
        );
        let metrics = Self {
            active: registry.add(IntGaugeVec::new(active, &["resource"])?)?,
            usage: registry.add(GaugeVec::new(usage, &["resource"])?)?,
            delay: registry.add(Gauge::new(
                "tidewater_overload_delay_seconds",
                "Mean scheduling delay in the last second; 0 below 50% CPU usage",
            )?)?,
            refused: registry.add(IntCounterVec::new(refused, &["resource", "work"])?)?,
            shed: registry.add(IntCounterVec::new(shed, &["resource", "work"])?)?,
        };
        for resource in Resource::ALL.map(Resource::label) {
            metrics.active.with_label_values(&[resource]);
            for work in Work::ALL {
                metrics.refused.with_label_values(&[resource, work.label()]);
                if work != Work::Push {
                    metrics.shed.with_label_values(&[resource, work.label()]);
                }
            }
        }
        Ok(metrics)
    }
}
