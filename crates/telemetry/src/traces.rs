//! Export of a node's spans to an OpenTelemetry collector.
//!
//! In: `[traces]`, and the spans of the node's roles. Out: batches over OTLP/HTTP. Roles never wait for the collector:
//! what it does not take is dropped and counted.

use std::time::Duration;

use bytes::Bytes;
use cluster::Client;
use meter::Meter as _;
use prometheus::{IntCounter, Registry};
use tokio::{sync::mpsc, time::timeout};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use wire::{
    NodeId, Region,
    trace::{FinishedSpan, SpanIds, Tracer},
};

use super::otlp;
use config::{Collector, Traces};

/// Spans that wait for export; a further one is dropped and counted.
const QUEUE: usize = 4096;
/// Most spans in one request.
const BATCH: usize = 512;
/// Pause after a batch that was not full.
const BATCH_PAUSE: Duration = Duration::from_secs(1);
/// Pauses before a batch is sent again; after the last try it is dropped.
const RETRY_PAUSES_S: [u64; 4] = [1, 2, 4, 8];
/// Time that a stopping node waits for its last spans to be taken.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Exports the spans of one node, if it is configured to.
#[derive(Default)]
pub struct Exporter {
    tracer: Tracer,
    stop: CancellationToken,
    task: Option<AbortOnDropHandle<()>>,
}

impl Exporter {
    /// Starts exporting for `node`.
    pub fn start(
        config: &Traces,
        node: &NodeId,
        client: &Client,
        registry: &Registry,
    ) -> anyhow::Result<Self> {
        let Some(collector) = Collector::of(config) else { return Ok(Self::default()) };
        let spans = registry.counters(
            "tidewater_traces_spans_total",
            "Sampled spans, by outcome",
            &["outcome"],
        )?;
        let [exported, failed, queue_full] =
            ["exported", "failed", "queue_full"].map(|outcome| spans.with_label_values(&[outcome]));
        let (queue, inbox) = mpsc::channel(QUEUE);
        let stop = CancellationToken::new();
        let (node, region) = (node.clone(), client.region().clone());
        let task = Task { collector, node, region, exported, failed, stop: stop.clone() };
        let (registration, percent) = (client.registration(), *config.sample_percent);
        let tracer = Tracer::new(move |span| {
            let ids = span.ids(registration.borrow().cluster, rand::random());
            if ids.trace % 100 < u128::from(percent) && queue.try_send((ids, span)).is_err() {
                queue_full.inc();
            }
        });
        Ok(Self { tracer, stop, task: Some(AbortOnDropHandle::new(tokio::spawn(task.run(inbox)))) })
    }

    /// The tracer for the node's roles.
    pub fn tracer(&self) -> &Tracer {
        &self.tracer
    }

    /// Sends the spans that wait, for [`FLUSH_TIMEOUT`] at most.
    pub async fn finish(self) {
        self.stop.cancel();
        if let Some(task) = self.task {
            let _ = timeout(FLUSH_TIMEOUT, task).await;
        }
    }
}

struct Task {
    collector: Collector,
    node: NodeId,
    region: Region,
    exported: IntCounter,
    failed: IntCounter,
    stop: CancellationToken,
}

impl Task {
    async fn run(self, mut inbox: mpsc::Receiver<(SpanIds, FinishedSpan)>) {
        let mut is_failing = false;
        loop {
            let mut batch = Vec::new();
            tokio::select! {
                biased;
                _ = inbox.recv_many(&mut batch, BATCH) => {}
                () = self.stop.cancelled() => {}
            }
            if batch.is_empty() {
                return;
            }
            let body = otlp::request(&self.node, &self.region, &batch).to_string();
            let sent = self.send(body.into()).await;
            match &sent {
                Ok(()) if is_failing => tracing::info!("trace export resumed"),
                Err(error) if !is_failing => tracing::warn!(%error, "trace export failed"),
                _ => {}
            }
            is_failing = sent.is_err();
            let outcome = if is_failing { &self.failed } else { &self.exported };
            outcome.inc_by(batch.len() as u64);
            if batch.len() < BATCH {
                self.pause(BATCH_PAUSE).await;
            }
        }
    }

    async fn send(&self, body: Bytes) -> Result<(), transport::outbound::Error> {
        for pause_s in RETRY_PAUSES_S {
            match self.collector.send(body.clone()).await {
                Err(error) if is_retryable(&error) => {
                    self.pause(Duration::from_secs(pause_s)).await;
                }
                sent => return sent,
            }
        }
        self.collector.send(body).await
    }

    /// Sleeps, unless the node stops.
    async fn pause(&self, time: Duration) {
        let _ = timeout(time, self.stop.cancelled()).await;
    }
}

/// OTLP/HTTP forbids a retry after any other status.
fn is_retryable(error: &transport::outbound::Error) -> bool {
    match error {
        transport::outbound::Error::Status(status) => matches!(status, 429 | 502..=504),
        _ => true,
    }
}
