//! Fills the stores before the first fault, uses a counter and the chat history, and reads everything at the end.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::publisher::Publisher;
use testkit::{eventually, http};

use super::{
    CHAT_ONLY, Client, FIRST_ORDER, PRIVATE, ROOMS, WATCHED, create_key, media, text, token, unix_s,
};
use crate::chaos::cluster::Cluster;
use crate::chaos::history::{Event, Stored, StoredGift};
use crate::chaos::schedule::{EDGES, NODES};

const COUNTER: &str = "votes";
/// Recorded before the first fault.
const OLD: &str = "live/old";

/// Must precede the first push.
pub(in crate::chaos) async fn switch_recording_off(cluster: &Cluster) -> Result<()> {
    let path = format!("/rooms/{PRIVATE}/recording");
    cluster.api_ok("PUT", &path, Some(&json!({"enabled": false}))).await.map(drop)
}

/// Stores a recording, a counter and a gift. Returns the path of the replay.
pub(super) async fn prepare(cluster: &Cluster) -> Result<String> {
    let name = format!("old?token={}", create_key(cluster, OLD).await?);
    let mut publisher = Publisher::connect(cluster.place("o1").at(1935), "live", &name).await?;
    publisher.send(Duration::from_secs(3)).await?;
    publisher.finish().await?;
    cluster
        .api_ok("PUT", &format!("/rooms/{CHAT_ONLY}/counters/{COUNTER}"), Some(&json!({})))
        .await?;

    let (client, user) = ("first".to_owned(), json!({"id": "buyer", "r": "member"}));
    let gift = json!({"t": "gift", "c": client, "u": user, "g": "rose", "order": FIRST_ORDER});
    cluster.recorder.record(Event::GiftSent { client: client.clone() });
    let paid = cluster.api_ok("POST", &format!("/rooms/{WATCHED}/messages"), Some(&gift)).await?;
    let (order, id) = (Some(FIRST_ORDER.to_owned()), text(&paid["id"])?);
    cluster.recorder.record(Event::GiftPaid { client, order, id });

    let is_stored = |page: &Value| page["recordings"][0]["duration_ms"].as_u64() > Some(1500);
    let path = format!("/api/v1/recordings?room={OLD}");
    let page = http::json_when(cluster.place("o1").at(8081), &path, is_stored).await?;
    let replay = text(&page["recordings"][0]["playlist"])?;
    play_replay(cluster, OLD, &replay).await.map(|()| replay)
}

/// Adds to the counter, and notes which messages are in the store. Others may have been dropped on their way there.
pub(super) async fn count_and_read(mut client: Client) -> Result<()> {
    let mut read = BTreeSet::new();
    for number in 0_u64.. {
        if !client.pause(Duration::from_secs(1)).await {
            break;
        }
        let (node, room) = (client.pick(&NODES), client.pick(&ROOMS));
        let count = json!({"t": "count", "c": format!("count-{number}"), "k": COUNTER});
        client.record(Event::CountSent);
        let path = format!("/rooms/{CHAT_ONLY}/messages");
        if let Some((200, _)) = client.cluster.api(node, "POST", &path, Some(&count)).await {
            client.record(Event::Counted);
        }
        let page = client.cluster.api(node, "GET", &format!("/rooms/{room}/history"), None).await;
        for message in list(&page.unwrap_or_default().1["messages"]) {
            // Retention goes by a message's timestamp, so one from a clock that was far behind expires.
            let is_recent = message["ts"].as_u64() > Some((unix_s() - 30 * 86_400) * 1000);
            let id = message_id(room, message);
            if is_recent && read.insert(id.clone()) {
                client.record(Event::MessageRead { id });
            }
        }
    }
    Ok(())
}

pub(super) async fn read(cluster: &Cluster, old_replay: &str) -> Result<Stored> {
    let mut stored = Stored::default();
    each_page(cluster, "/events?limit=500", "after", |page| {
        for gift in list(&page["events"]).iter().filter(|event| event["type"] == "gift") {
            let (id, client) = (text(&gift["id"])?, text(&gift["detail"]["client_id"])?);
            stored.gifts.push(StoredGift {
                id,
                client,
                order: text(&gift["detail"]["order"]).ok(),
            });
        }
        Ok(())
    })
    .await?;
    let totals = cluster.api_ok("GET", "/events/totals", None).await?;
    stored.duplicates = totals["duplicates"].as_u64().context("a number of duplicates")?;
    for room in ROOMS {
        each_page(cluster, &format!("/rooms/{room}/history?limit=500"), "before", |page| {
            stored.messages.extend(list(&page["messages"]).iter().map(|it| message_id(room, it)));
            Ok(())
        })
        .await?;
    }
    let counters = cluster.api_ok("GET", &format!("/rooms/{CHAT_ONLY}/counters"), None).await?;
    stored.counter = counters["counters"][0]["value"].as_u64();

    stored.has_old_replay = play_replay(cluster, OLD, old_replay).await.is_ok();
    let recordings =
        async |room| cluster.api_ok("GET", &format!("/recordings?room={room}"), None).await;
    stored.private_recordings = list(&recordings(PRIVATE).await?["recordings"]).len();
    for recording in list(&recordings(WATCHED).await?["recordings"]) {
        if recording["duration_ms"].as_u64() > Some(0) {
            play_replay(cluster, WATCHED, &text(&recording["playlist"])?).await?;
            stored.recordings += 1;
        }
    }
    Ok(stored)
}

/// Fetches the segments of a replay, which must have the contents that their URLs had live.
async fn play_replay(cluster: &Cluster, room: &str, path: &str) -> Result<()> {
    let query = format!("?token={}", token(room, "replay")?);
    let get = async |edge, path: &str| {
        let (address, path) = (cluster.place(edge).at(8080), format!("{path}{query}"));
        let what = format!("{edge} serves {path:.80}");
        eventually(&what, async || media::get(address, &path).await.filter(|it| it.status == 200))
            .await
    };
    let playlist = get(EDGES[0], path).await?.text();
    let uris = playlist.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let uris: Vec<_> =
        uris.filter_map(|uri| uri.trim_start_matches("../").split('?').next()).collect();
    ensure!(!uris.is_empty(), "{path} has no segments");
    for (uri, edge) in uris.into_iter().zip(EDGES.into_iter().cycle()) {
        let url = format!("/{room}/{uri}");
        cluster.recorder.record(media::content(&url, edge, &get(edge, &url).await?.body));
    }
    Ok(())
}

async fn each_page(
    cluster: &Cluster,
    first: &str,
    cursor: &str,
    mut take: impl FnMut(&Value) -> Result<()>,
) -> Result<()> {
    let mut path = first.to_owned();
    loop {
        let page = cluster.api_ok("GET", &path, None).await?;
        take(&page)?;
        let Some(next) = page["next"].as_str() else { return Ok(()) };
        path = format!("{first}&{cursor}={next}");
    }
}

pub(super) fn message_id(room: &str, message: &Value) -> String {
    format!("{room} {}", message["id"].as_str().unwrap_or_default())
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
