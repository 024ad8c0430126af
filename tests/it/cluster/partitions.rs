//! A home that is cut off with its encoder, edge and members, while the others continue the room without it.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use auth::Role;
use futures_util::future::try_join_all;
use media::playlist::check::Checker;
use netlab::Conditions;
use serde_json::json;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, hls, http};
use tokio::time::sleep;

use crate::chat::applications::post;
use crate::chat::members::{ROOM, SECRET};
use crate::chat::sanctions::{is_banned, join};
use crate::fixtures::crowd::{home, keep_pushing, settle_at};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::wan;

/// Checks each version of an edge's playlist against the one before, and notes the newest listed number.
async fn poll(edge: &Place, newest: &std::cell::Cell<u64>) -> Result<()> {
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

/// The room can only return to o2, because o3 takes no rooms and o1 dies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_returns_to_an_isolated_home_with_bans_and_playlists_intact() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    for (place, roles) in [(o2, r#""control", "origin", "edge""#), (o3, r#""control""#)] {
        let config = std::fs::read_to_string(&place.config)?;
        std::fs::write(&place.config, config.replace(r#""control", "origin""#, roles))?;
    }
    for place in &places {
        place.set("auth", &format!("token_secret = \"{SECRET}\""))?;
    }
    let wan = wan::between(&places, |_, _| 0)?;
    let link = |conditions| ["o1", "o3", "e1"].map(|to| wan.network.set_both("o2", to, conditions));
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let lead = async || o3.json(&["cluster", "transfer-leader", o3.id]).await.ok();
    eventually("the third node leads", lead).await?;
    let (app, name) = ROOM.split_once('/').context("a room")?;
    let push = async |at: &Place| {
        let connect = async || Publisher::connect(at.at(1935), app, name).await.ok();
        eventually("the push is accepted", connect).await.map(keep_pushing)
    };
    let isolated_push = push(o2).await?;
    settle_at(o2, ROOM).await?;
    let _members = (join(o2, Role::Member, "a").await?, join(e1, Role::Member, "b").await?);
    let mut viewer = flv::Viewer::when_live(e1.at(8080), &format!("/{ROOM}.flv")).await?;
    let newest = [0, 0].map(std::cell::Cell::new);
    let advance = async |segments| {
        let goal = newest[0].get().max(newest[1].get()) + segments;
        let is_reached = async || newest.iter().all(|it| it.get() >= goal).then_some(());
        eventually("both playlists advance", is_reached).await
    };
    let story = async {
        advance(1).await?;
        link(Conditions::CUT);
        home(o3, ROOM, |home| home == o1.id).await?;
        push(o1).await?;
        post(o1.at(8081), "moderation", json!({"action": "ban", "user": "troll"}), 204).await?;
        advance(2).await?;
        isolated_push.abort();
        nodes.remove(0).kill().await?;
        // This edge is late, so o2 continues its own stream.
        wan.network.set_both("o3", "e1", Conditions::CUT);
        wan.network.set_both("o2", "o3", Conditions::CLEAN);
        home(o3, ROOM, |home| home == o2.id).await?;
        push(o2).await?;
        wan.network.set_both("o3", "e1", Conditions::CLEAN);
        link(Conditions::CLEAN);
        advance(3).await?;
        try_join_all([o2, e1].map(|edge| is_banned(edge, "troll"))).await
    };
    tokio::select! {
        result = story => drop(result?),
        result = poll(o2, &newest[0]) => result?,
        result = poll(e1, &newest[1]) => result?,
        result = viewer.watch(|_| false) => bail!("the FLV viewer has stopped: {result:?}"),
    }
    Ok(())
}
