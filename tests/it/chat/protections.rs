//! Bans, deletions and revocations hold while the state behind them is unreadable, unavailable or full.

use anyhow::{Context, Result, ensure};
use cluster::{Client, ClientConfig};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::{eventually, http};
use wire::control::{Capacity, NodeSpec, RecordKind, RecordValue, Roles, Versions};
use wire::hello::{VersionRange, WIRE_VERSIONS};
use wire::{Endpoint, Hello, IdentityFiles, Links, NodeId, Region, RoomId};

use crate::chat::applications::{column, post, stored};
use crate::chat::members::{ROOM, refused};
use crate::chat::room_state::{join, secret};
use crate::fixtures::places::{Place, lay_out};

/// Registers `place` as a control node of the first release does that was never added to the Raft group.
/// The cluster becomes one whose upgrade is not finished.
pub(crate) async fn older_control_node(place: &Place, control: &Place) -> Result<Client> {
    let (id, certs) = (NodeId::new(place.id)?, place.config.with_file_name("certs"));
    let (cert, key) = (certs.join(format!("{id}.pem")), certs.join(format!("{id}.key")));
    let identity =
        IdentityFiles { ca: certs.join("ca.pem"), cert, key, renewed: None }.load(&id)?;
    let (roles, region, addr) = (Roles::CONTROL, Region::default(), place.at(7400));
    let hello = Hello {
        wire: WIRE_VERSIONS,
        node: id.clone(),
        roles,
        region: region.clone(),
        software: String::new(),
        cluster: None,
        render: VersionRange { oldest: 1, newest: 2 },
    };
    let limits = wire::Limits::default();
    let endpoint = Endpoint::bind(addr, &identity, hello, limits, &wire::Metrics::new())?;
    endpoint.serve(Vec::new())?;
    let spec = NodeSpec {
        id: id.clone(),
        incarnation: 1,
        roles,
        region,
        capacity: Capacity::default(),
        addr,
        viewer_urls: Vec::new(),
        versions: Versions { control: 4, log: 2, render: 2 },
    };
    let control = vec![(NodeId::new(control.id)?, control.at(7400))];
    let config = ClientConfig { spec, control, unix_ms: cluster::unix_ms };
    let metrics = cluster::Metrics::register(&Default::default())?;
    let client = Client::connect(config, Links::new(endpoint), metrics)?;
    client.set("fact.upgrade", None).await?;
    eventually("it registers", async || client.nodes().borrow().get(&id).map(drop)).await?;
    Ok(client)
}

async fn set(client: &Client, kind: RecordKind, id: &str, bytes: usize) -> Result<()> {
    let value = Some(RecordValue(vec![0x7f; bytes].into()));
    Ok(client.set_record(&RoomId::parse(ROOM)?, kind, id, value, u16::MAX).await?)
}

async fn has(node: &Place, path: &str, text: &str) -> Result<()> {
    eventually(&format!("{path} has {text}"), async || {
        http::get(node.at(8081), path).await.ok()?.text().contains(text).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn bans_hold_beside_an_older_node_and_unreadable_records() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, old] = &lay_out(dir.path(), ["o1", "e1", "x1"]).await?;
    let (origin, edge) = tokio::try_join!(o1.start(), e1.start())?;
    let (banned, damaged) = (join(e1, 0).await?, join(e1, 1).await?);
    let older = older_control_node(old, o1).await?;
    let ban = json!({"action": "ban", "user": banned.welcome["uid"]});
    post(o1.at(8081), "moderation", ban, 204).await?;
    let damaged = format!("user:{}", damaged.welcome["uid"].as_str().context("an id")?);
    for id in [&damaged, "key:mode"] {
        set(&older, RecordKind::CHAT, id, 1).await?;
    }
    ensure!(older.all_records(&RoomId::parse(ROOM)?, u64::MAX).await.is_err(), "a stale read");
    drop(older);
    tokio::try_join!(origin.kill(), edge.kill())?;

    let _nodes = tokio::try_join!(o1.start(), e1.start())?;
    let message = json!({"t": "chat", "c": "1", "u": {"id": "u7"}, "x": "hi"});
    let sent = http::post(o1.at(8081), &format!("/api/v1/rooms/{ROOM}/messages"), &message).await?;
    ensure!(sent.status == 503, "the mode is unknown: {}", sent.text());
    let records = e1.json(&["room", "records", ROOM]).await?;
    let unreadable = records.as_array().into_iter().flatten().filter(|it| it["readable"] == false);
    ensure!(column(&unreadable.cloned().collect(), "id") == json!(["key:mode", damaged]));
    ensure!(e1.json(&["room", "records"]).await?[0]["counts"] == json!({"chat": 3}));

    e1.json(&["room", "records", ROOM, "--remove", "chat", "key:mode"]).await?;
    ensure!(join(e1, 2).await?.say("1", "open again").await?["t"] == "ok");
    for number in [0, 1] {
        let hello = json!({"t": "hello", "v": 1, "room": ROOM, "guest": secret(number)});
        ensure!(refused(e1.at(8080), &hello).await?.0 == 4005, "guest {number}");
    }
    let left = e1.json(&["room", "records", ROOM, "--remove", "chat", &damaged]).await?;
    ensure!(column(&left, "readable") == json!([true, true]), "{left}");
    ensure!(join(e1, 1).await?.say("1", "pardoned").await?["t"] == "ok");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_room_state_is_a_permanent_error() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, old] = &lay_out(dir.path(), ["o1", "x1"]).await?;
    let origin = o1.start().await?;
    let moderate = async |action, user, status| {
        post(o1.at(8081), "moderation", json!({"action": action, "user": user}), status).await
    };
    moderate("ban", "a", 204).await?;
    let client = older_control_node(old, o1).await?;
    let mut number = 0;
    for bytes in [4096, 0] {
        while set(&client, RecordKind(200), &number.to_string(), bytes).await.is_ok() {
            number += 1;
        }
    }
    let problem = moderate("ban", "another user", 422).await?;
    ensure!(problem["detail"].as_str().is_some_and(|it| it.contains("room state is full")));
    moderate("pardon", "a", 204).await?;
    has(o1, "/readyz", &format!("tidewater room records {ROOM}")).await?;
    has(o1, "/metrics", "tidewater_control_full_rooms 1").await?;
    origin.log().says(&["room state is nearly full"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn deletion_survives_a_ledger_outage_and_a_crash_of_the_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    places.iter().try_for_each(|place| place.append("[events]\nnode = \"e2\"\n"))?;
    let [o1, e1, e2] = &places;
    let (home, edge, ledger) = tokio::try_join!(o1.start(), e1.start(), e2.start())?;
    let rude = join(e1, 0).await?.say("1", "rude").await?;
    join(e1, 1).await?.say("1", "kind").await?;
    stored(o1.at(8081), json!(["rude", "kind"])).await?;

    ledger.kill().await?;
    post(o1.at(8081), "moderation", json!({"action": "delete", "ids": [rude["id"]]}), 204).await?;
    tokio::try_join!(home.kill(), edge.kill())?;
    let _nodes = tokio::try_join!(o1.start(), e1.start())?;
    let _ledger = e2.start().await?;

    stored(o1.at(8081), json!(["kind"])).await?;
    has(o1, "/metrics", "tidewater_events_outbox_bytes 0").await?;
    let events = http::get(o1.at(8081), "/api/v1/events?since=1h").await?;
    let events: Value = serde_json::from_slice(&events.body)?;
    let of_deletion =
        events["events"].as_array().into_iter().flatten().filter(|event| {
            event["detail"]["action"] == "delete" || event["detail"]["status"] == 204
        });
    let types = column(&of_deletion.cloned().collect(), "type");
    ensure!(types == json!(["moderation", "audit"]), "{events}");
    eventually("new members see the other message alone", async || {
        let state = join(e1, 2).await.ok()?.welcome["state"].take();
        (column(&state["chat"], "x") == json!(["kind"])).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_admits_nobody_before_it_has_the_denylist() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [_, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    e1.append("[record]\nstore = \"file\"\n")?;
    let _edge = Tidewater::start(["run".as_ref(), "--config".as_ref(), e1.config.as_os_str()])?;
    let path = format!("/{ROOM}/replay/1.m3u8");
    let answer =
        eventually("it listens", async || http::get(e1.at(8080), &path).await.ok()).await?;
    ensure!(answer.status == 503 && answer.text().contains("denylist"), "{}", answer.text());
    Ok(())
}
