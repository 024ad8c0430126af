//! Answers to an EventSource that cannot have its room's events now: it gives up for good on any status but 200.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::events::Events;
use testkit::http;
use testkit::process::Tidewater;

const PATH: &str = "/sse/live/full";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_event_source_is_told_when_to_retry() -> Result<()> {
    let data = tempfile::tempdir()?;
    let limit = ["--edges", "1", "--set", "limits.joins_per_room=1"];
    let (node, ready) = Tidewater::dev(data.path(), &limit).await?;
    let edge = ready.http[0];
    let mut first = Events::open(edge, PATH).await?;
    ensure!(first.next().await?.1["t"] == "welcome");

    let answer = http::request(edge, "GET", PATH, &[("accept", "text/event-stream")]).await?;
    ensure!(answer.status == 200, "{}: {}", answer.status, answer.text());
    ensure!(answer.header("content-type") == "text/event-stream", "{:?}", answer.headers);
    let text = answer.text();
    let (retry, data) = text.split_once("\ndata: ").context("no event")?;
    let retry_ms: u64 = retry.strip_prefix("retry: ").context("no retry")?.parse()?;
    let bye: Value = serde_json::from_str(data.strip_suffix("\n\n").context("no end")?)?;
    ensure!(bye["t"] == "bye" && bye["code"] == 4010, "{bye}");
    ensure!(bye["after_ms"] == retry_ms && retry_ms >= 1000, "{retry_ms}: {bye}");

    // Other programs read the status.
    ensure!(http::get(edge, PATH).await?.status == 429);
    let hello = json!({"t": "hello", "v": 1, "room": "live/full"});
    ensure!(http::post(edge, PATH, &hello).await?.status == 429);
    node.log().says(&["viewer refused", PATH, "429", "too many joins to this room"]).await?;
    node.kill().await
}
