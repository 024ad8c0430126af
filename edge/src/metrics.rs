//! The figures of the viewer side. Meaning and labels are documented at each field; labels come from
//! closed sets, never from rooms, viewers or addresses.

mod labels;
mod push;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use auth::limits::{LogLimit, RateLimited};
use base::Protocol;
use meter::Meter as _;
use prometheus::{
    Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Registry,
};

pub(crate) use labels::{Close, Refusal, RequestKind, Resource};
pub(crate) use push::PushMetrics;

/// Period of the limit on lines about refused viewers.
const LOG_PERIOD: Duration = Duration::from_secs(10);

/// All figures of the viewer side.
#[derive(Debug)]
pub(crate) struct Metrics {
    viewers: IntGaugeVec,
    sent_bytes: IntCounterVec,
    /// Their series, by number of the protocol. The last are those of `other`, created on first use.
    protocols: [OnceLock<(IntGauge, IntCounter)>; Protocol::ALL.len() + 1],
    responses: [Histogram; 5],
    refused: [IntCounter; Refusal::ALL.len()],
    refused_over: IntCounterVec,
    /// For lines about refused viewers, all of which are counted here.
    pub(crate) log_limit: Arc<LogLimit>,
    /// 500 and 503, by what was asked for.
    errors: [[IntCounter; 2]; RequestKind::ALL.len()],
    /// Of FLV and RTMP viewers.
    pub(crate) flv: PushMetrics,
    /// Of the pushed stream.
    pub(crate) stream: PushMetrics,
    /// From the moment a part was published to the moment a held playlist request has its answer.
    pub(crate) wake_seconds: Histogram,
    /// The largest media lag of any live room: wall clock minus the program date-time of the end of
    /// the newest part. It contains the clock difference between this node and the room's home.
    pub(crate) media_lag_seconds: Gauge,
    /// Forecast share of `node.bandwidth`.
    pub(crate) bandwidth_usage: Gauge,
    /// FLV rooms that jumped over a segment whose bytes did not come.
    pub(crate) flv_jumps: IntCounter,
    /// Connections open now, FLV and WebSocket ones included.
    pub(crate) connections: IntGauge,
    /// Connections whose handler panicked: always a bug.
    pub(crate) panics: IntCounter,
    /// Rooms open on this edge.
    pub(crate) rooms: IntGauge,
    /// Playlist renderings; shared by all waiters, so at most four for each published change.
    pub(crate) renderings: IntCounter,
}

/// Seconds: from a cache hit to the longest hold.
const RESPONSE_BUCKETS: &[f64] =
    &[0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// Seconds: the promise is 5 ms at 100 waiters and 25 ms at 1,000.
const WAKE_BUCKETS: &[f64] =
    &[0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0];

/// Counters of 500 and 503 for each kind of request.
fn errors(
    registry: &Registry,
) -> Result<[[IntCounter; 2]; RequestKind::ALL.len()], prometheus::Error> {
    let errors = registry.counters(
        "tidewater_edge_http_errors_total",
        "Responses with a 5xx status. 500 is an internal error; 503 is temporary and has Retry-After.",
        &["kind", "status"],
    )?;
    let of_kind = |kind: RequestKind| {
        ["500", "503"].map(|status| errors.with_label_values(&[kind.label(), status]))
    };
    Ok(RequestKind::ALL.map(of_kind))
}

impl Metrics {
    /// Registers everything; `refused` is the node's `tidewater_refused_total{role,reason}`.
    pub(crate) fn new(
        registry: &Registry,
        refused: &IntCounterVec,
    ) -> Result<Self, prometheus::Error> {
        let viewers = registry.gauges(
            "tidewater_edge_viewers",
            "Viewers served by this edge. HLS viewers have no session: they are counted as distinct \
             addresses and user agents, or tokens, seen in the last 10 to 20 s.",
            &["protocol"],
        )?;
        let sent_bytes = registry.counters(
            "tidewater_edge_sent_bytes_total",
            "Bytes of media and playlists sent.",
            &["protocol"],
        )?;
        let responses = HistogramOpts::new(
            "tidewater_edge_response_seconds",
            "Response time for HLS resources, including blocking requests.",
        );
        let responses = responses.buckets(RESPONSE_BUCKETS.to_vec());
        let responses = registry.add(HistogramVec::new(responses, &["resource"])?)?;
        let wake_seconds = registry.histogram(
            "tidewater_edge_wake_seconds",
            "Time from publishing a part to responding to a blocking playlist request.",
            WAKE_BUCKETS,
        )?;
        let media_lag_seconds = Gauge::new(
            "tidewater_edge_media_lag_seconds",
            "Age of the newest part, by its program date-time, for the live room with the highest lag.",
        )?;
        let metrics = Self {
            protocols: std::array::from_fn(|_| OnceLock::new()),
            viewers,
            sent_bytes,
            responses: Resource::ALL.map(|r| responses.with_label_values(&[r.label()])),
            refused: Refusal::ALL.map(|r| refused.with_label_values(&["edge", r.label()])),
            refused_over: refused.clone(),
            log_limit: Arc::new(LogLimit::new(LOG_PERIOD)),
            errors: errors(registry)?,
            flv: PushMetrics::flv(registry)?,
            stream: PushMetrics::stream(registry)?,
            wake_seconds,
            media_lag_seconds: registry.add(media_lag_seconds)?,
            bandwidth_usage: registry.add(Gauge::new(
                "tidewater_edge_bandwidth_usage_ratio",
                "Share of node.bandwidth that the admitted viewers will use; 0 without that key.",
            )?)?,
            flv_jumps: registry.counter(
                "tidewater_edge_flv_jumps_total",
                "Times a room's FLV stream skipped a missing segment.",
            )?,
            connections: registry
                .gauge("tidewater_edge_connections", "Open viewer connections.")?,
            panics: registry.counter(
                "tidewater_edge_panics_total",
                "Viewer connections lost to a panic; each is a bug.",
            )?,
            rooms: registry
                .gauge("tidewater_edge_rooms", "Rooms this edge keeps open for its viewers.")?,
            renderings: registry.counter(
                "tidewater_edge_renderings_total",
                "Playlists rendered; one rendering serves all waiting requests.",
            )?,
        };
        Ok(metrics.with_known_protocols())
    }

    pub(crate) fn viewers(&self, protocol: Protocol) -> &IntGauge {
        &self.protocol(protocol).0
    }

    pub(crate) fn sent_bytes(&self, protocol: Protocol) -> &IntCounter {
        &self.protocol(protocol).1
    }

    /// The viewers and sent bytes of each protocol.
    pub(crate) fn protocols(&self) -> impl Iterator<Item = &(IntGauge, IntCounter)> {
        self.protocols.iter().filter_map(OnceLock::get)
    }

    fn protocol(&self, protocol: Protocol) -> &(IntGauge, IntCounter) {
        let slot = &self.protocols[usize::from(protocol.0).min(Protocol::ALL.len())];
        slot.get_or_init(|| {
            let labels = [protocol.name()];
            (self.viewers.with_label_values(&labels), self.sent_bytes.with_label_values(&labels))
        })
    }

    /// Creates their series, so that they are exported before the first viewer.
    fn with_known_protocols(self) -> Self {
        for protocol in Protocol::ALL {
            self.protocol(protocol);
        }
        self
    }

    pub(crate) fn response(&self, resource: Resource) -> &Histogram {
        &self.responses[resource as usize]
    }

    pub(crate) fn refuse(&self, reason: Refusal) {
        self.refused[reason as usize].inc();
    }

    /// Counts a refusal by a rate limit.
    pub(crate) fn refuse_over(&self, over: &RateLimited) {
        self.refused_over.with_label_values(&["edge", over.reason()]).inc();
    }

    /// Counts a response if its status is 5xx.
    pub(crate) fn count_error(&self, kind: RequestKind, status: u16) {
        if status >= 500 {
            self.errors[kind as usize][usize::from(status == 503)].inc();
        }
    }

    /// Logs a request that failed: by path, since the query may hold a token.
    pub(crate) fn log_failure(
        &self,
        viewer: SocketAddr,
        path: &str,
        status: u16,
        description: &str,
    ) {
        // For a health check 503 is a regular result.
        let is_refused = matches!(status, 401 | 403 | 429 | 503) && path != "/readyz";
        if is_refused && let Some(omitted) = self.log_limit.admit(tokio::time::Instant::now()) {
            tracing::info!(%viewer, path, status, description, omitted, "viewer refused");
        } else if status >= 400 {
            tracing::debug!(%viewer, path, status, description, "request refused");
        }
    }
}

#[cfg(test)]
impl Metrics {
    /// Metrics on a registry of their own.
    pub(crate) fn for_tests() -> std::sync::Arc<Self> {
        let refused = IntCounterVec::new(
            prometheus::Opts::new("tidewater_refused_total", "Refused."),
            &["role", "reason"],
        )
        .unwrap();
        std::sync::Arc::new(Self::new(&Registry::new(), &refused).unwrap())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_exist_from_the_start() {
        let registry = Registry::new();
        let refused = IntCounterVec::new(
            prometheus::Opts::new("tidewater_refused_total", "R."),
            &["role", "reason"],
        )
        .unwrap();
        let metrics = Metrics::new(&registry, &refused).unwrap();
        metrics.refuse(Refusal::BadRequest);
        metrics.flv.closed(Close::Failed);
        metrics.response(Resource::Part).observe(0.1);
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        for protocol in ["hls", "llhls", "flv", "wsflv", "rtmp"] {
            for name in ["tidewater_edge_viewers", "tidewater_edge_sent_bytes_total"] {
                assert!(text.contains(&format!("{name}{{protocol=\"{protocol}\"}} 0")), "{text}");
            }
        }
        assert!(text.contains("flv_closed_total{reason=\"failed\"} 1"), "{text}");
        assert!(text.contains("response_seconds_count{resource=\"part\"} 1"), "{text}");
        assert!(text.contains("tidewater_edge_media_lag_seconds 0"), "{text}");
        assert_eq!(refused.with_label_values(&["edge", "bad_request"]).get(), 1);
    }
}
