//! A home that is cut off with its encoder, edge and members, while the others continue the room without it.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use auth::Role;
use futures_util::future::try_join_all;
use media::playlist::check::Checker;
use netlab::Conditions;
use netlab::relay::Relay;
use serde_json::json;
use tempfile::TempDir;
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, hls, http};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::chat::applications::post;
use crate::chat::members::{ROOM, SECRET};
use crate::chat::sanctions::{is_banned, join};
use crate::fixtures::crowd::{home, keep_pushing, room, settle_at};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::wan;

/// Checks each version of an edge's playlist against the one before, and notes the newest listed number.
async fn poll(edge: &Place, newest: &Cell<u64>) -> Result<()> {
    let mut checker = Checker::default();
    loop {
        let response = http::get(edge.at(8080), &format!("/{ROOM}/main.m3u8")).await?;
        if response.status == 200 {
            let playlist = hls::observe(&mut checker, &response.text())
                .map_err(|rules| anyhow!("{}: {rules} in\n{}", edge.id, response.text()))?;
            newest.set(playlist.media_sequence + playlist.segments.len() as u64);
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// o2 is the home, and e2 is on its side. The room can only return to it, because o3 takes no rooms.
struct Cluster {
    places: [Place; 5],
    nodes: Vec<Tidewater>,
    wan: Relay,
    isolated_push: JoinHandle<Result<()>>,
    _dir: TempDir,
}

impl Cluster {
    async fn start() -> Result<Self> {
        Self::with("").await
    }

    /// With these sections in every node's configuration.
    async fn with(sections: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
        let [_, o2, o3, ..] = &places;
        let config = std::fs::read_to_string(&o3.config)?;
        std::fs::write(&o3.config, config.replace(r#""control", "origin""#, r#""control""#))?;
        for place in &places {
            place.set("auth", &format!("token_secret = \"{SECRET}\""))?;
            place.set("cluster", "bypass = false")?;
            place.append(sections)?;
        }
        let wan = wan::between(&places, |_, _| 0)?;
        let nodes = try_join_all(places.iter().map(Place::start)).await?;
        let lead = async || o3.json(&["cluster", "transfer-leader", o3.id]).await.ok();
        eventually("the third node leads", lead).await?;
        let isolated_push = push(o2).await?;
        settle_at(o2, ROOM).await?;
        Ok(Self { places, nodes, wan, isolated_push, _dir: dir })
    }

    fn link_sides(&self, conditions: Conditions) {
        for other in ["o1", "o3", "e1"] {
            ["o2", "e2"]
                .into_iter()
                .for_each(|it| self.wan.network.set_both(it, other, conditions));
        }
    }

    async fn moved_to(&self, id: &str) -> Result<String> {
        home(&self.places[2], ROOM, |home| home == id).await
    }
}

async fn push(at: &Place) -> Result<JoinHandle<Result<()>>> {
    let (app, name) = ROOM.split_once('/').context("a room")?;
    let connect = async || Publisher::connect(at.at(1935), app, name).await.ok();
    eventually("the push is accepted", connect).await.map(keep_pushing)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_returns_to_an_isolated_home_with_the_bans_of_the_other_side() -> Result<()> {
    let mut cluster = Cluster::start().await?;
    let (first, last) = (cluster.nodes.remove(0), cluster.nodes.pop().context("an edge")?);
    let [o1, o2, _, e1, e2] = &cluster.places;
    let _members = (join(e1, Role::Member, "a").await?, join(e2, Role::Member, "b").await?);
    cluster.link_sides(Conditions::CUT);
    cluster.moved_to(o1.id).await?;
    post(o1.at(8081), "moderation", json!({"action": "ban", "user": "troll"}), 204).await?;
    first.kill().await?;
    // This edge hears the news last, and so keeps the chat open at the old home.
    last.signal("STOP").await?;
    cluster.link_sides(Conditions::CLEAN);
    cluster.moved_to(o2.id).await?;
    cluster.nodes[0].log().says(&["push continued at another home"]).await?;
    last.signal("CONT").await?;
    // A member that is admitted has made its edge enter the room.
    for edge in [e1, e2] {
        join(edge, Role::Member, "c").await?.say("1", edge.id).await?;
        is_banned(edge, "troll").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn playlists_stay_intact_when_the_isolated_stream_is_continued() -> Result<()> {
    let mut cluster = Cluster::start().await?;
    let first = cluster.nodes.remove(0);
    let [o1, o2, _, e1, e2] = &cluster.places;
    let mut viewer = flv::Viewer::when_live(e1.at(8080), &format!("/{ROOM}.flv")).await?;
    let newest = [0, 0].map(Cell::new);
    let advance = async |segments| {
        let goal = newest[0].get().max(newest[1].get()) + segments;
        let is_reached = async || newest.iter().all(|it| it.get() >= goal).then_some(());
        eventually("both playlists advance", is_reached).await
    };
    let story = async {
        advance(1).await?;
        cluster.link_sides(Conditions::CUT);
        cluster.moved_to(o1.id).await?;
        push(o1).await?;
        advance(2).await?;
        cluster.isolated_push.abort();
        first.kill().await?;
        // The other edge is late, so o2 continues its own stream.
        cluster.wan.network.set_both("o3", "e1", Conditions::CUT);
        cluster.wan.network.set_both("o2", "o3", Conditions::CLEAN);
        cluster.moved_to(o2.id).await?;
        push(o2).await?;
        cluster.wan.network.set_both("o3", "e1", Conditions::CLEAN);
        cluster.link_sides(Conditions::CLEAN);
        advance(3).await
    };
    tokio::select! {
        result = story => result?,
        result = poll(e2, &newest[0]) => result?,
        result = poll(e1, &newest[1]) => result?,
        result = viewer.watch(|_| false) => bail!("the FLV viewer has stopped: {result:?}"),
    }
    Ok(())
}

/// Isolates the home with its encoder for `segments`, until both playlists advance again. Returns by how many segments
/// the isolated one was ahead when the partition healed: so long it stands still, if the stream is continued.
async fn lead_after_isolation(publish_grace: &str, segments: u64) -> Result<u64> {
    let cluster = Cluster::with(&format!("[room]\npublish_grace = \"{publish_grace}\"\n")).await?;
    let [o1, _, _, e1, e2] = &cluster.places;
    let [isolated, other] = [0, 0].map(Cell::new);
    let passes = async |newest: &Cell<u64>, goal| {
        eventually("the playlist advances", async || (newest.get() > goal).then_some(())).await
    };
    let story = async {
        passes(&isolated, 0).await?;
        passes(&other, isolated.get()).await?;
        cluster.link_sides(Conditions::CUT);
        cluster.moved_to(o1.id).await?;
        for _ in 0..segments {
            passes(&isolated, isolated.get()).await?;
        }
        let lead = isolated.get().saturating_sub(other.get());
        cluster.link_sides(Conditions::CLEAN);
        passes(&other, isolated.get() + 2).await?;
        passes(&isolated, other.get()).await.map(|()| lead)
    };
    tokio::select! {
        result = story => result,
        result = poll(e2, &isolated) => result.map(|()| 0),
        result = poll(e1, &other) => result.map(|()| 0),
    }
}

/// The other side numbers its held picture, so only the failover and the wait for the publisher make a lead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn lead_of_an_isolated_edge_does_not_grow_with_the_partition() -> Result<()> {
    let lead = lead_after_isolation("60s", 18).await?;
    assert!(lead < 12, "{lead} segments");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn isolated_edge_continues_after_the_other_side_has_ended_the_stream() -> Result<()> {
    let lead = lead_after_isolation("3s", 15).await?;
    assert!(lead > 12, "the other side has not ended the stream: {lead} segments");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_does_not_return_to_the_isolated_stream_after_the_end() -> Result<()> {
    let cluster = Cluster::with("[room]\npublish_grace = \"3s\"\n").await?;
    let [o1, o2, o3, e1, e2] = &cluster.places;
    let playlist = async || {
        let response = http::get(e1.at(8080), &format!("/{ROOM}/main.m3u8")).await.ok()?;
        Checker::new().observe(&response.text()).ok().cloned()
    };
    eventually("a playlist", &playlist).await?;
    cluster.link_sides(Conditions::CUT);
    cluster.moved_to(o1.id).await?;
    let ended = eventually("the end", async || playlist().await.filter(|it| it.ended)).await?;
    // The next stream makes the edge close its feed.
    push(o1).await?;
    sleep(Duration::from_secs(2)).await;
    // As for a moment when a partition heals, the first node to respond has not heard of the move.
    let link = |others: [&Place; 2], conditions| {
        others.iter().for_each(|it| cluster.wan.network.set_both(e1.id, it.id, conditions));
    };
    link([o1, o3], Conditions::CUT);
    link([o2, e2], Conditions::CLEAN);
    if let Some(listed) = playlist().await {
        assert_eq!(listed, ended);
    }
    link([o1, o3], Conditions::CLEAN);
    let next = eventually("the next stream", async || playlist().await.filter(|it| !it.ended));
    assert!(next.await?.media_sequence > ended.media_sequence);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn playlists_of_all_edges_begin_where_that_of_an_isolated_one_does() -> Result<()> {
    let (isolated, other) = media_sequences_after_reused_numbers("0.3").await?;
    assert!(other >= isolated, "{other} after {isolated}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn cluster_of_an_earlier_release_keeps_its_window_after_a_partition() -> Result<()> {
    let (isolated, other) = media_sequences_after_reused_numbers("0.2").await?;
    assert!(other < isolated, "{other} after {isolated}");
    Ok(())
}

/// Of an edge that was isolated and of another, once the other's playlist could begin with the same segment.
async fn media_sequences_after_reused_numbers(release: &str) -> Result<(u64, u64)> {
    let cluster = Cluster::with(&format!("[compat]\nrelease = \"{release}\"\n")).await?;
    let [o1, _, _, e1, e2] = &cluster.places;
    let playlist = async |edge: &Place| {
        let response = http::get(edge.at(8080), &format!("/{ROOM}/main.m3u8")).await.ok()?;
        Checker::new().observe(&response.text()).ok().cloned()
    };
    for edge in [e1, e2] {
        eventually("a playlist", async || playlist(edge).await).await?;
    }
    cluster.link_sides(Conditions::CUT);
    cluster.moved_to(o1.id).await?;
    cluster.nodes[0].log().says(&["stream taken over"]).await?;
    let isolated = eventually("the isolated playlist", async || playlist(e2).await).await?;
    let end = isolated.media_sequence + isolated.segments.len() as u64;
    cluster.link_sides(Conditions::CLEAN);
    let has_skipped = async || playlist(e2).await.filter(|list| list.media_sequence >= end);
    let late = eventually("the isolated edge skips the reused numbers", has_skipped).await?;
    let is_long = async || playlist(e1).await.filter(|list| hls::could_begin_at(list, &late));
    let other = eventually("three target durations follow", is_long).await?;
    Ok((late.media_sequence, other.media_sequence))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_that_missed_the_end_of_a_stream_does_not_revive_it() -> Result<()> {
    let mut cluster = Cluster::start().await?;
    let (old_home, edge) = (cluster.nodes.remove(1), cluster.nodes.remove(2));
    let [o1, o2, o3, e1, _] = &cluster.places;
    let mut viewer = flv::Viewer::when_live(e1.at(8080), &format!("/{ROOM}.flv")).await?;
    viewer.watch(|seen| seen.keys > 2).await?;
    edge.signal("STOP").await?;
    // A part waits in its socket, but the end does not.
    sleep(Duration::from_millis(300)).await;
    cluster.wan.network.set_both(o2.id, e1.id, Conditions::CUT);
    http::post(o2.at(8081), &format!("/api/v1/rooms/{ROOM}/push/stop"), &json!({})).await?;
    // Any shorter silence is that of an ordinary failover.
    sleep(Duration::from_secs(5)).await;
    old_home.kill().await?;
    edge.signal("CONT").await?;
    let opened = cluster.nodes[0].log().says(&["room opened at this home"]).await;
    let shown = room(o3, ROOM).await.context("the room")?;
    assert_eq!((&shown["home"], &shown["state"]), (&json!(o1.id), &json!("idle")), "{opened:?}");
    cluster.nodes[0].log().says(&["donor has missed the end"]).await?;
    Ok(())
}
