//! Nodes that are far apart, on links that lose packets: they stay up and keep their rooms while they receive.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use netlab::{ANY, Conditions};
use serde_json::Value;
use testkit::member::Member;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, hls, http, present};
use tokio::time::Instant;

use crate::fixtures::crowd::{home, keep_pushing, settle_at};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::wan;

/// Round trips of 150 ms and 250 ms, each with 150 ms of queue.
const FAR_MS: u64 = 300;
const FARTHEST_MS: u64 = 400;

async fn get(place: &Place, path: &str) -> Option<Value> {
    let response = http::get(place.at(8081), &format!("/api/v1/{path}")).await.ok()?;
    (response.status == 200).then(|| serde_json::from_slice(&response.body).ok())?
}

/// The leader's status, once `is_so` holds for it.
async fn status(at: &Place, what: &str, is_so: impl Fn(&Value) -> bool) -> Result<Value> {
    eventually(what, async || {
        get(at, "cluster").await.filter(|status| status["source"] == "leader" && is_so(status))
    })
    .await
}

fn count(list: &Value, is_so: impl Fn(&Value) -> bool) -> usize {
    list.as_array().into_iter().flatten().filter(|item| is_so(item)).count()
}

/// Waits for three voters, and for a heartbeat of all `nodes`.
async fn formed(at: &Place, nodes: usize) -> Result<Value> {
    status(at, "the cluster has formed", |status| {
        count(&status["members"], |member| member["part"] == "voter") == 3
            && count(&status["nodes"], |node| node["state"] == "up" && node["viewers"].is_u64())
                == nodes
    })
    .await
}

/// Makes a node that was laid out as an edge an origin without the control role.
fn make_origin(place: &Place) -> Result<()> {
    let text = std::fs::read_to_string(&place.config)?;
    Ok(std::fs::write(&place.config, text.replace(r#"["edge"]"#, r#"["origin"]"#))?)
}

/// Pushes to a room that is named after `place` and has its home there. Returns its epoch.
async fn open_room(place: &Place) -> Result<(Value, tokio::task::JoinHandle<Result<()>>)> {
    let pushing = keep_pushing(Publisher::connect(place.at(1935), "live", place.id).await?);
    Ok((epoch(place).await?, pushing))
}

async fn epoch(place: &Place) -> Result<Value> {
    let path = format!("rooms/live/{}", place.id);
    let room = eventually("the room is placed", async || get(place, &path).await).await?;
    ensure!(room["home"] == place.id, "the room has left its node: {room}");
    Ok(room["epoch"].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn distant_origins_keep_their_rooms_when_the_leader_dies() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "far1", "far2"]).await?;
    let (voters, distant) = places.split_at(3);
    distant.iter().try_for_each(make_origin)?;
    let is_far = |id: &str| id.starts_with("far");
    let _wan = wan::between(&places, |a, b| if is_far(a) || is_far(b) { FARTHEST_MS } else { 0 })?;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let leader = formed(&voters[0], places.len()).await?["leader"].clone();
    let rooms = try_join_all(distant.iter().map(open_room)).await?;

    for node in &nodes[voters.len()..] {
        node.log().says(&["registered with the control plane"]).await?;
        let mut registrations = node.log().lines();
        registrations.retain(|line| line.contains("registered with the control plane"));
        ensure!(registrations.len() == 1, "{registrations:#?}");
    }

    let at = voters.iter().position(|voter| leader == voter.id).context("the leader")?;
    nodes.remove(at).kill().await?;
    let survivor = &voters[(at + 1) % voters.len()];
    // The leader counts as down when the grace time of its successor has ended.
    status(survivor, "all nodes but the leader have found its successor", |status| {
        count(&status["nodes"], |node| node["id"] == leader && node["state"] == "down") == 1
            && count(&status["nodes"], |node| node["state"] == "up" && node["viewers"].is_u64())
                == places.len() - 1
    })
    .await?;
    ensure!(nodes.iter().any(|node| node.log().has(&["elected leader of the control plane"])));
    for (place, (before, pushing)) in distant.iter().zip(rooms) {
        // A commit after all that the leader has decided so far; its response follows them to this node.
        place.json(&["key", "create", "live/other"]).await?;
        ensure!(epoch(place).await? == before, "the room of {} has moved", place.id);
        pushing.abort();
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn distant_voters_keep_their_leader_and_a_distant_origin_its_room() -> Result<()> {
    /// Commits that the distant origin requests, one after the other: about a second each.
    const COMMITS: usize = 10;
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "far"]).await?;
    let [o1, .., far] = &places;
    make_origin(far)?;
    let round_trip_ms =
        |a: &str, b: &str| if a == "far" || b == "far" { FARTHEST_MS } else { FAR_MS };
    let _wan = wan::between(&places, round_trip_ms)?;
    let _nodes = try_join_all(places.iter().map(Place::start)).await?;
    let before = formed(o1, places.len()).await?;
    let (first_epoch, pushing) = open_room(far).await?;

    for n in 0..COMMITS {
        far.json(&["key", "create", &format!("live/r{n}")]).await?;
    }
    let after = formed(o1, places.len()).await?;
    ensure!(after["term"] == *present(&before["term"])?, "there was an election: {after}");
    ensure!(epoch(far).await? == first_epoch, "the room has moved");
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_moves_to_a_distant_origin_with_its_segments() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "far", "e1"]).await?;
    let [o1, far, e1] = &places;
    make_origin(far)?;
    // The edge is beside the next home. It has no viewer before the move, so the first home is the only donor.
    let _wan = wan::between(&places, |a, b| if a == "o1" || b == "o1" { FARTHEST_MS } else { 0 })?;
    let nodes = try_join_all(places.iter().map(Place::start)).await?;
    let mut publisher = Publisher::connect(o1.at(1935), "live", "a").await?;
    publisher.send(Duration::from_secs(6)).await?;
    let pushing = keep_pushing(publisher);
    let first_epoch = get(o1, "rooms/live/a").await.context("the room")?["epoch"].clone();

    o1.json(&["room", "place", "live/a", "far"]).await?;
    nodes[1].log().says(&["stream taken over"]).await?;
    let mut viewer = hls::Viewer::new(&[e1.at(8080)], "live/a");
    viewer.start().await?;
    let playlist = http::get(e1.at(8080), "/live/a/main.m3u8").await?.text();
    let names = playlist.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let names: Vec<&str> = names.collect();
    ensure!(names.len() >= 3, "the segments of epoch {first_epoch} are not listed: {playlist}");
    for name in names {
        eventually(name, async || {
            let segment = http::get(e1.at(8080), &format!("/live/a/{name}")).await.ok()?;
            (segment.status == 200).then_some(())
        })
        .await?;
    }
    pushing.abort();
    Ok(())
}

/// The edge's watch at that node continues, so only the node table can lead it to the next leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_leaves_its_only_listed_voter_when_that_does_not_receive() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, _, e1] = &places;
    e1.listing(&[o1])?;
    let wan = wan::between(&places, |_, _| 150)?;
    let nodes = try_join_all(places.iter().map(Place::start)).await?;
    formed(o1, places.len()).await?;
    let lead = async || o1.json(&["cluster", "transfer-leader", "o1"]).await.ok();
    eventually("the leader has changed", lead).await?;
    let pushing = keep_pushing(Publisher::connect(o2.at(1935), "live", "a").await?);
    let started = Instant::now();
    settle_at(o1, "live/a").await?;
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/a.flv").await?;
    let published_ms = || started.elapsed().as_millis() as u32;
    let settled_ms = published_ms() + 2000;
    viewer.watch(|seen| seen.last_ms >= settled_ms).await?;

    wan.network.set(ANY, "o1", Conditions::CUT);
    let cut_ms = published_ms();
    ensure!(!viewer.watch(|seen| seen.last_ms >= cut_ms + 1000).await?.ended);
    println!("video continues after {} ms", published_ms() - cut_ms);
    ensure!(!nodes[3].log().has(&["no leader reachable"]), "the edge asked no other voter");
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn home_that_sends_but_does_not_receive_loses_its_room() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "deaf"]).await?;
    let [o1, deaf] = &places;
    make_origin(deaf)?;
    let wan = wan::between(&places, |_, _| 0)?;
    let nodes = try_join_all(places.iter().map(Place::start)).await?;
    let (_, pushing) = open_room(deaf).await?;

    wan.network.set(ANY, deaf.id, Conditions::CUT);
    let repair = async {
        tokio::time::sleep(Duration::from_secs(8)).await;
        wan.network.set(ANY, deaf.id, Conditions::CLEAN);
    };
    let fails_over = async {
        home(o1, "live/deaf", |home| home == "o1").await?;
        ensure!(
            !nodes[1].log().has(&["idle timeout"]),
            "its lease lasted as long as its connection"
        );
        Ok(())
    };
    tokio::join!(repair, fails_over).1?;
    status(o1, "the node is back", |status| {
        count(&status["nodes"], |node| node["state"] == "up") == places.len()
    })
    .await?;
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn push_continues_after_a_long_cut_of_its_ingest() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "cut", "e1"]).await?;
    let [_, cut, e1] = &places;
    make_origin(cut)?;
    let wan = wan::between(&places, |_, _| 0)?;
    let _nodes = try_join_all(places.iter().map(Place::start)).await?;
    let (_, pushing) = open_room(cut).await?;
    // A room is offline until its encoder has sent media.
    flv::Viewer::when_live(e1.at(8080), "/live/cut.flv").await?;
    let mut viewer = hls::Viewer::new(&[e1.at(8080)], "live/cut");
    viewer.start().await?;

    wan.network.set_both(cut.id, ANY, Conditions::CUT);
    // The next home fills the absence with silence and the last picture.
    viewer.watch(|tally, _| tally.discontinuities > 0).await?;
    wan.network.set_both(cut.id, ANY, Conditions::CLEAN);
    let mut viewer = testkit::flv::Viewer::connect(e1.at(8080), "/live/cut.flv").await?;
    viewer.watch(|seen| seen.video > 120).await?;
    let room = get(e1, "rooms/live/cut").await.context("the room")?;
    ensure!(room["home"] == "o1" && !room["warnings"].to_string().contains("no_sound"), "{room}");
    ensure!(!pushing.is_finished(), "the encoder has lost its connection");
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn chat_reaches_a_new_home_that_learns_of_the_failover_after_the_edge() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    e1.listing(&[o1])?;
    // The leader, who knows first, must not become the home.
    std::fs::write(&o1.config, std::fs::read_to_string(&o1.config)?.replace(r#", "origin""#, ""))?;
    e1.append("[log]\nfilter = \"info,chat=debug\"\n")?;
    let wan = wan::between(&places, |_, _| 0)?;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    formed(o1, places.len()).await?;
    // A voter that starts with its state looks rooms up in its own copy.
    nodes.remove(2).kill().await?;
    nodes.insert(2, o3.start().await?);
    let pushing = keep_pushing(Publisher::connect(o3.at(1935), "live", "c").await?);
    settle_at(o2, "live/c").await?;
    let mut member = Member::join(e1.at(8080), "live/c", "the secret of a guest", None).await?;
    wan.network.set_both("o1", "o3", Conditions::round_trip_ms(400));
    nodes[1].signal("STOP").await?;
    home(o1, "live/c", |home| home != "o2").await?;
    let text = serde_json::json!({"t": "chat", "c": "1", "u": {"id": "u1"}, "x": "hello"});
    eventually("the new home takes a message", async || {
        let posted = http::post(o3.at(8081), "/api/v1/rooms/live/c/messages", &text).await.ok()?;
        (posted.status < 300).then_some(())
    })
    .await?;
    member.item(|item| item.to_string().contains("hello")).await?;
    ensure!(!nodes[3].log().has(&["home not reached"]), "the edge was sent back to the dead home");
    pushing.abort();
    Ok(())
}
