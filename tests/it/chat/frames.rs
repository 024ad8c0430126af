//! Frames as the server writes them, which the tests of the page and its client read.
//!
//! In: a dialogue with a real node. Out: `web/src/talk/server-frames.json`, which must be as the server speaks
//! today; `TIDEWATER_BLESS=1` writes it. What differs from run to run (times, ids, counters) is made equal.

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use testkit::events;
use testkit::member::Member;
use testkit::process::Tidewater;
use testkit::raw::Raw;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../web/src/talk/server-frames.json");
const ROOM: &str = "live/frames";
const ANN: &str = "ann's own secret";
const BOB: &str = "bob's own secret";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_tests_read_frames_of_this_server() -> Result<()> {
    let mut spoken = spoken().await?;
    spoken.values_mut().for_each(settle);
    let spoken = serde_json::to_string_pretty(&spoken)? + "\n";
    if std::env::var_os("TIDEWATER_BLESS").is_some() {
        return Ok(std::fs::write(FILE, spoken)?);
    }
    let known = std::fs::read_to_string(FILE).context(FILE)?;
    ensure!(
        known == spoken,
        "{FILE} is out of date; run this test with TIDEWATER_BLESS=1:\n{spoken}"
    );
    Ok(())
}

/// One frame of each kind that a page must understand, by what it is about.
async fn spoken() -> Result<Map<String, Value>> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &["--edges", "1"]).await?;
    let (edge, mut frames) = (ready.http[0], Map::new());
    let mut keep = |name: &str, frame: Value| frames.insert(name.to_owned(), frame);

    let mut ann = Member::join(edge, ROOM, ANN, None).await?;
    let mut bob = Member::join(edge, ROOM, BOB, None).await?;
    keep("welcome", ann.welcome.clone());
    keep("accepted", ann.say("c1", "hello").await?);
    keep("batch", batch(&mut bob, "hello").await?);
    keep("too_soon", ann.say("c2", "and more").await?);
    ann.send(&json!({"t": "like", "n": 1})).await?;
    keep("counters", counters(&mut bob).await?);

    let position = ann.position.clone();
    drop(ann);
    ensure!(bob.say("c3", "while you were away").await?["t"] == "ok");
    keep("resumed", Member::join(edge, ROOM, ANN, Some(&position)).await?.welcome);
    let old = json!({"e": position["e"], "o": 1_000_000});
    keep("anew", Member::join(edge, ROOM, ANN, Some(&old)).await?.welcome);

    let mut raw = Raw::open(edge, "").await?;
    raw.join(ROOM, "half of an emoji").await?;
    raw.text(r#"{"t":"chat","c":"c4","x":"half \ud83d"}"#).await?;
    keep("unreadable", raw.until(|frame| frame["t"] == "err").await?);

    let pin = json!({"action": "pin", "text": "be kind"});
    let path = format!("/api/v1/rooms/{ROOM}/moderation");
    ensure!(events::post(ready.admin, &path, &pin).await?.0 == 204);
    keep("pinned", batch(&mut bob, "be kind").await?);

    let hello =
        json!({"t": "hello", "v": 1, "room": ROOM, "guest": ANN, "n": "Mei", "pos": position});
    let mut stream = events::Events::post(edge, &format!("/sse/{ROOM}"), &hello).await?;
    keep("resumed_stream", stream.next().await?.1);

    let stopping = tokio::spawn(node.terminate());
    keep("bye", bob.kind("bye").await?);
    ensure!(stopping.await?? == Some(0));
    Ok(frames)
}

/// The batch with an item of this text, and nothing that another run would put into another batch.
async fn batch(member: &mut Member, text: &str) -> Result<Value> {
    loop {
        let mut frame = member.kind("b").await?;
        let is_it = |item: &Value| item["x"] == text || item["v"] == text;
        let items = frame["m"].as_array_mut().context("items")?;
        items.retain(is_it);
        if !items.is_empty() {
            frame.as_object_mut().context("an object")?.remove("s");
            return Ok(frame);
        }
    }
}

/// The batch that counts the first like.
async fn counters(member: &mut Member) -> Result<Value> {
    loop {
        let mut frame = member.kind("b").await?;
        if frame["s"]["like"] == 1 {
            frame["m"] = json!([]);
            return Ok(frame);
        }
    }
}

/// Makes equal what differs from run to run.
fn settle(value: &mut Value) {
    match value {
        Value::Array(all) => all.iter_mut().for_each(settle),
        Value::Object(fields) => {
            for (key, value) in fields {
                match (key.as_str(), &*value) {
                    ("ts" | "now", _) => *value = json!(1_795_350_000_000_u64),
                    ("retry_ms" | "after_ms", _) => *value = json!(700),
                    ("sid", Value::String(sid)) if !sid.is_empty() => *value = json!("5e55"),
                    ("e", _) => *value = json!("k3"),
                    ("id", Value::String(id)) if !id.starts_with('~') => {
                        let number = id.split('-').nth(1).unwrap_or(id);
                        *value = json!(format!("k3-{number}"));
                    }
                    ("s", Value::Object(_)) => {
                        *value = json!({"on": 2, "like": 0, "lps": 0, "v": 7});
                    }
                    _ => settle(value),
                }
            }
        }
        _ => {}
    }
}
