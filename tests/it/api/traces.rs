//! Traces as a receiver of OTLP gets them from the nodes of a cluster.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, flv, json_server};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::lay_out;

/// A receiver of spans.
struct Collector {
    address: SocketAddr,
    requests: mpsc::Receiver<(String, Value)>,
    /// Head of the last request.
    head: String,
    /// Spans so far, each with the name of its node.
    spans: Vec<(String, Value)>,
}

impl Collector {
    /// Answers with `statuses` first, then with 200.
    async fn start(statuses: &'static [u16]) -> Result<Self> {
        let mut statuses = statuses.iter().copied();
        let (address, requests) =
            json_server::start(move |_| (statuses.next().unwrap_or(200), "{}")).await?;
        Ok(Self { address, requests, head: String::new(), spans: Vec::new() })
    }

    fn setting(&self) -> String {
        format!("traces.endpoint=http://{}", self.address)
    }

    /// Waits for a span of `node` with this name for which `is_it` holds, and takes it.
    async fn take(
        &mut self,
        node: &str,
        name: &str,
        is_it: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        loop {
            let fits = |(from, span): &(String, Value)| {
                from == node && span["name"] == name && is_it(span)
            };
            if let Some(at) = self.spans.iter().position(fits) {
                return Ok(self.spans.remove(at).1);
            }
            let request = timeout(PATIENCE, self.requests.recv()).await.ok().flatten();
            let (head, body) =
                request.with_context(|| format!("no {name} of {node} in {:?}", self.spans))?;
            self.head = head;
            let batch = &body["resourceSpans"][0];
            let from = attribute(&batch["resource"], "service.instance.id").context("no node")?;
            let spans = batch["scopeSpans"][0]["spans"].as_array().context("no spans")?;
            self.spans.extend(spans.iter().map(|span| (from.to_owned(), span.clone())));
        }
    }
}

fn attribute<'a>(of: &'a Value, key: &str) -> Option<&'a str> {
    let found = of["attributes"].as_array()?.iter().find(|attribute| attribute["key"] == key)?;
    found["value"]["stringValue"].as_str()
}

fn is_ok(span: &Value) -> bool {
    span["status"]["code"].is_null()
}

fn is_child(span: &Value, root: &Value) -> bool {
    is_ok(span) && span["traceId"] == root["traceId"] && span["parentSpanId"] == root["spanId"]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_of_a_stream_is_one_trace() -> Result<()> {
    let (data, mut collector) = (tempfile::tempdir()?, Collector::start(&[]).await?);
    let settings = ["--set", &collector.setting(), "--set", "traces.authorization=Basic abc"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "a").await?);
    flv::Viewer::when_live(ready.http[0], "/live/a.flv").await?;

    let root = collector.take("o1", "placement", is_ok).await?;
    ensure!(attribute(&root, "tidewater.room") == Some("live/a"), "{root}");
    let push = collector.take("o1", "push", |span| is_child(span, &root)).await?;
    ensure!(push["events"][0]["name"] == "authenticated", "{push}");
    collector.take("e1", "subscription", |span| is_child(span, &root)).await?;
    let head = &collector.head;
    ensure!(
        head.starts_with("POST /v1/traces ") && head.contains("authorization: Basic abc"),
        "{head}"
    );
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn failover_is_one_trace_across_nodes() -> Result<()> {
    let (dir, mut collector) = (tempfile::tempdir()?, Collector::start(&[]).await?);
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    for place in &places {
        let section = format!("[traces]\nendpoint = \"http://{}\"\n", collector.address);
        std::fs::write(&place.config, std::fs::read_to_string(&place.config)? + &section)?;
    }
    let [o1, o2, o3, e1] = &places;
    let (home, _ingest, _third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let _edge = e1.start().await?;
    let pushing = keep_pushing(Publisher::connect(o2.at(1935), "live", "a").await?);
    settle_at(o1, "live/a").await?;
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/a.flv").await?;
    viewer.watch(|seen| seen.video > 90).await?;

    home.kill().await?;
    let next = crate::fixtures::crowd::home(o2, "live/a", |home| home != "o1").await?;
    let root = collector.take(&next, "failover", is_ok).await?;
    collector.take("o2", "push_resume", |span| is_child(span, &root)).await?;
    collector.take("e1", "subscription", |span| is_child(span, &root)).await?;
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_push_is_traced_without_its_key() -> Result<()> {
    let (data, mut collector) = (tempfile::tempdir()?, Collector::start(&[]).await?);
    let settings = ["--set", &collector.setting(), "--set", "auth.publish=key"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    ensure!(Publisher::connect(ready.rtmp, "live", "a?token=s3cret").await.is_err());
    let push = collector.take("o1", "push", |span| span["status"]["code"] == 2).await?;
    ensure!(
        push["status"]["message"] == "denied" && !push.to_string().contains("s3cret"),
        "{push}"
    );
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_are_retried_until_refused_for_good() -> Result<()> {
    let (data, mut collector) = (tempfile::tempdir()?, Collector::start(&[503, 401]).await?);
    let (node, ready) = Tidewater::dev(data.path(), &["--set", &collector.setting()]).await?;
    let _publisher = Publisher::connect(ready.rtmp, "live", "a").await?;
    let first = collector.take("o1", "placement", is_ok).await?;
    collector.take("o1", "placement", |again| *again == first).await?;
    node.log().says(&["trace export failed", "401"]).await?;
    node.kill().await
}
