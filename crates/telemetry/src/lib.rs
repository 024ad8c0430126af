//! Logs, the metrics registries, and the export of traces.
//!
//! In: `[log]`, and what the roles register. Out: log lines on stderr (stdout belongs to answers),
//! and the text that `/metrics` serves. Each node of a process has its own [`Registry`], because the
//! roles register the same names; a process that runs several (`tidewater dev`) shows their sum.

mod json;
mod otlp;
pub mod stderr;
pub mod traces;
pub mod version;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{collections::BTreeMap, io::IsTerminal, sync::Arc};

use meter::Meter as _;
use parking_lot::Mutex;
use prometheus::{
    IntCounterVec, IntGauge, Registry, TextEncoder,
    proto::{Metric, MetricFamily, MetricType},
};
use tracing::Subscriber;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::{
    EnvFilter, Layer, fmt::format::JsonFields, layer::SubscriberExt, registry, reload,
    util::SubscriberInitExt,
};

use self::json::JsonLines;
use config::{Log, LogFormat};

use crate::version::Versions;

/// Gauges that say how bad or how far something is: a sum over nodes would mean nothing, the
/// highest is what an operator looks for.
const HIGHEST_COUNTS: [&str; 3] = ["_seconds", "_term", "_info"];

/// Changes what is logged while the node runs.
#[derive(Clone)]
pub struct Logs {
    filter: reload::Handle<EnvFilter, registry::Registry>,
}

impl Logs {
    /// Starts logging to stderr. Only the first call of a process has an effect on where lines go.
    ///
    /// # Errors
    /// If the filter is not one; the configuration has checked it before.
    pub fn start(log: &Log) -> anyhow::Result<Self> {
        let (filter, handle) = reload::Layer::new(EnvFilter::try_new(&log.filter)?);
        let human = match log.format {
            LogFormat::Auto => std::io::stderr().is_terminal(),
            LogFormat::Human => true,
            LogFormat::Json => false,
        };
        stderr::start()?;
        // A second node of the same process (tests) keeps the first one's subscriber.
        if subscriber(filter, human).try_init().is_ok() {
            std::panic::set_hook(Box::new(log_panic));
        }
        Ok(Self { filter: handle })
    }

    /// Takes a new filter over.
    pub fn set_filter(&self, filter: &str) {
        let new = EnvFilter::try_new(filter).map_err(|e| e.to_string());
        if let Err(error) = new.and_then(|new| self.filter.reload(new).map_err(|e| e.to_string())) {
            tracing::warn!(%filter, %error, "log filter not changed");
        }
    }
}

/// All layers. Only `filter` may name a level: the most verbose one would apply to the cheap check of every `trace!`, of
/// which `h2` and `quinn` pass dozens for each request and packet.
fn subscriber(
    filter: reload::Layer<EnvFilter, registry::Registry>,
    human: bool,
) -> impl Subscriber {
    let lines = tracing_subscriber::fmt::layer().with_writer(|| stderr::Writer);
    let lines = if human {
        lines.with_ansi(std::io::stderr().is_terminal()).boxed()
    } else {
        lines.event_format(JsonLines).fmt_fields(JsonFields::new()).boxed()
    };
    // The RTSP library logs URLs and headers with the credentials of cameras.
    let secrets = filter_fn(|metadata| !metadata.target().starts_with("retina"));
    registry::Registry::default().with(filter).with(lines).with(secrets)
}

/// Logs a panic in the form of the other lines. Only the first has a backtrace, which is slow to resolve, unless
/// `RUST_BACKTRACE` is set.
fn log_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let at = panic.location().map(ToString::to_string).unwrap_or_default();
    let what = panic.payload_as_str().unwrap_or("no text");
    static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
    let is_first = !HAS_PANICKED.swap(true, Ordering::Relaxed);
    let trace = if is_first { Backtrace::force_capture() } else { Backtrace::capture() };
    let backtrace = (trace.status() == BacktraceStatus::Captured).then(|| trace.to_string());
    tracing::error!(at, what, backtrace, "panic");
    stderr::flush_panic();
}

/// All registries of the process.
#[derive(Clone)]
pub struct Metrics {
    process: Registry,
    nodes: Arc<Mutex<Vec<Registry>>>,
    backup: IntGauge,
}

/// Registry and counters of refusals for one node's roles.
#[derive(Clone)]
pub struct NodeMetrics {
    /// The node's registry.
    pub registry: Registry,
    /// `tidewater_refused_total{role,reason}`, shared by all roles.
    pub refused: IntCounterVec,
}

impl Metrics {
    /// Registers what belongs to the process: `process_*` and `tidewater_build_info`.
    ///
    /// # Errors
    /// If a metric cannot be made: a mistake in this crate.
    pub fn new(versions: &Versions) -> anyhow::Result<Self> {
        let process = Registry::new();
        process.register(Box::new(prometheus::process_collector::ProcessCollector::for_self()))?;
        process.add(stderr::DROPPED.clone())?;
        let build = process.gauges(
            "tidewater_build_info",
            "Always 1; the labels give the version and the supported formats",
            &["version", "wire", "log", "render"],
        )?;
        let Versions { version, wire, log, render } = versions;
        build
            .with_label_values(&[version, &wire.to_string(), &log.to_string(), &render.to_string()])
            .set(1);
        let backup = process.gauge(
            "tidewater_control_backup_timestamp_seconds",
            "Unix time of the last control plane backup served by this process; 0 if none",
        )?;
        Ok(Self { process, nodes: Arc::default(), backup })
    }

    /// A registry for one more node.
    ///
    /// # Errors
    /// If a metric cannot be made: a mistake in this crate.
    pub fn node(&self) -> anyhow::Result<NodeMetrics> {
        let registry = Registry::new();
        let refused = registry.counters(
            "tidewater_refused_total",
            "Rejected connections and requests, by role and reason",
            &["role", "reason"],
        )?;
        self.nodes.lock().push(registry.clone());
        Ok(NodeMetrics { registry, refused })
    }

    /// Everything in the Prometheus text format.
    ///
    /// # Errors
    /// If a collected family is malformed: a mistake where it was registered.
    pub fn render(&self) -> anyhow::Result<String> {
        Ok(TextEncoder::new().encode_to_string(&self.gather())?)
    }

    /// The first value of each gauge, by name. Blocks, since some are read from files.
    #[must_use]
    pub fn gauges(&self) -> BTreeMap<String, f64> {
        let first = |family: MetricFamily| {
            (family.name().to_owned(), family.get_metric()[0].get_gauge().get_value())
        };
        self.gather().into_iter().map(first).collect()
    }

    fn gather(&self) -> Vec<MetricFamily> {
        let mut families = self.process.gather();
        let nodes = self.nodes.lock().clone();
        match nodes.as_slice() {
            [one] => families.extend(one.gather()),
            several => families.extend(sum(several.iter().flat_map(Registry::gather))),
        }
        // A family without a metric yet would be a HELP line alone.
        families.retain(|family| !family.get_metric().is_empty());
        families
    }

    /// Notes that a backup of the control plane has been handed out now.
    pub fn note_backup(&self) {
        self.backup.set(i64::try_from(base::clock::unix_s()).unwrap_or(i64::MAX));
    }

    /// The registry of the process, for what is neither a node's nor a role's.
    #[must_use]
    pub fn process(&self) -> &Registry {
        &self.process
    }
}

/// Adds up equal metrics of several nodes.
fn sum(families: impl Iterator<Item = MetricFamily>) -> Vec<MetricFamily> {
    let mut sums: BTreeMap<String, MetricFamily> = BTreeMap::new();
    for mut family in families {
        match sums.get_mut(family.name()) {
            None => {
                sums.insert(family.name().to_owned(), family);
            }
            Some(into) => {
                let name = family.name().to_owned();
                let kind = family.get_field_type();
                for metric in family.take_metric() {
                    add(into, kind, &name, metric);
                }
            }
        }
    }
    sums.into_values().collect()
}

fn add(into: &mut MetricFamily, kind: MetricType, name: &str, metric: Metric) {
    let same = |other: &&mut Metric| other.get_label() == metric.get_label();
    let Some(found) = into.mut_metric().iter_mut().find(same) else {
        into.mut_metric().push(metric);
        return;
    };
    match kind {
        MetricType::COUNTER => {
            let mut counter = found.get_counter().clone();
            counter.set_value(counter.get_value() + metric.get_counter().get_value());
            found.set_counter(counter);
        }
        MetricType::HISTOGRAM => {
            let (mut to, from) = (found.get_histogram().clone(), metric.get_histogram());
            to.set_sample_count(to.get_sample_count() + from.get_sample_count());
            to.set_sample_sum(to.get_sample_sum() + from.get_sample_sum());
            let mut buckets = to.get_bucket().to_vec();
            for (to, from) in buckets.iter_mut().zip(from.get_bucket()) {
                to.set_cumulative_count(to.cumulative_count() + from.cumulative_count());
            }
            to.set_bucket(buckets);
            found.set_histogram(to);
        }
        _ => {
            let (one, two) = (found.get_gauge().get_value(), metric.get_gauge().get_value());
            let mut gauge = found.get_gauge().clone();
            let highest = HIGHEST_COUNTS.iter().any(|ending| name.ends_with(ending));
            gauge.set_value(if highest { one.max(two) } else { one + two });
            found.set_gauge(gauge);
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus::{Gauge, Histogram, HistogramOpts, IntGaugeVec};

    use super::*;

    fn metrics() -> Metrics {
        let versions = Versions { version: "1.2.3".into(), wire: 1, log: 2, render: 3 };
        Metrics::new(&versions).unwrap()
    }

    #[test]
    fn secrets_are_silenced_without_raising_the_level() {
        let subscriber = subscriber(reload::Layer::new(EnvFilter::new("info")).0, false);
        assert_eq!(subscriber.max_level_hint(), Some(tracing::Level::INFO.into()));
        tracing::subscriber::with_default(subscriber, || {
            assert!(tracing::enabled!(target: "origin", tracing::Level::INFO));
            assert!(!tracing::enabled!(target: "retina::client", tracing::Level::ERROR));
        });
    }

    #[test]
    fn first_panic_is_logged_with_a_backtrace() {
        let (reader, writer) = std::io::pipe().unwrap();
        let log = std::thread::spawn(|| std::io::read_to_string(reader).unwrap());
        let subscriber = tracing_subscriber::fmt().with_writer(Arc::new(writer)).finish();
        std::panic::set_hook(Box::new(log_panic));
        tracing::subscriber::with_default(subscriber, || {
            std::panic::catch_unwind(|| panic!("bug")).unwrap_err();
        });
        drop(std::panic::take_hook());
        let log = log.join().unwrap();
        assert!(log.contains("first_panic_is_logged_with_a_backtrace"), "{log}");
    }

    #[test]
    fn build_info_is_exported() {
        let text = metrics().render().unwrap();
        let build = r#"tidewater_build_info{log="2",render="3",version="1.2.3",wire="1"} 1"#;
        assert!(text.contains(build), "{text}");
        assert!(text.contains("process_resident_memory_bytes"), "{text}");
    }

    #[test]
    fn metrics_of_nodes_are_summed() {
        let metrics = metrics();
        for value in [1_i64, 2] {
            let node = metrics.node().unwrap();
            node.refused.with_label_values(&["edge", "full"]).inc_by(value as u64);
            let viewers = IntGaugeVec::new(prometheus::Opts::new("t_viewers", "h"), &["protocol"]);
            let viewers = node.registry.add(viewers.unwrap()).unwrap();
            viewers.with_label_values(&["hls"]).set(value);
            if value == 2 {
                viewers.with_label_values(&["flv"]).set(5);
            }
            node.registry.add(Gauge::new("t_lag_seconds", "h").unwrap()).unwrap().set(value as f64);
            let times = HistogramOpts::new("t_times", "h").buckets(vec![1.0, 2.0]);
            node.registry.add(Histogram::with_opts(times).unwrap()).unwrap().observe(value as f64);
        }
        let text = metrics.render().unwrap();
        for line in [
            r#"tidewater_refused_total{reason="full",role="edge"} 3"#,
            r#"t_viewers{protocol="hls"} 3"#,
            r#"t_viewers{protocol="flv"} 5"#,
            "t_lag_seconds 2",
            r#"t_times_bucket{le="1"} 1"#,
            r#"t_times_bucket{le="2"} 2"#,
            "t_times_sum 3",
            "t_times_count 2",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
        assert_eq!(text.matches("# HELP t_viewers").count(), 1);
    }

    #[test]
    fn empty_families_are_omitted() {
        let metrics = metrics();
        metrics.node().unwrap();
        assert!(!metrics.render().unwrap().contains("tidewater_refused_total"));
    }
}
