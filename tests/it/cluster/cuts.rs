//! Three distant sites, and one pair of nodes that cannot reach each other: everything works during the cut.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use netlab::Conditions;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};
use tokio::time::{Instant, sleep};

use crate::cluster::regional_relays::metric;
use crate::fixtures::crowd::{Crowd, keep_pushing, room, settle_at};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::sites::{NODES, Show, Sites, link, watch_during};
use crate::fixtures::wan;

const ROOM: &str = "live/show";

/// The directions of a link that are cut.
type Cut = Vec<(&'static str, &'static str)>;

/// Cuts a link, uses each service, and repairs it. Returns the longest time that one of them took.
async fn survive(sites: &Sites, show: &mut Show, number: usize, cut: &Cut) -> Result<Duration> {
    let (Sites { places, wan, .. }, Show { crowds, chat, .. }) = (sites, show);
    crowds.iter_mut().for_each(Crowd::forget_gaps);
    cut.iter().for_each(|&(from, to)| wan.network.set(from, to, Conditions::CUT));
    let services = async {
        let start = Instant::now();
        let chat = async { chat.take_turns(3).await.map(|()| start.elapsed()) };
        let (chat, new_room) = tokio::try_join!(chat, open_and_close(places, number))?;
        // Longer than a lease.
        sleep(Duration::from_secs(2)).await;
        cut.iter().for_each(|&(from, to)| wan.network.set(from, to, link(from, to)));
        let is_direct = async |place| metric(place, "tidewater_wire_bypasses").await == Some(0.0);
        for place in places {
            eventually("direct paths", async || is_direct(place).await.then_some(())).await?;
        }
        anyhow::Ok([chat, new_room[0], new_room[1]])
    };
    let is_over = std::cell::Cell::new(false);
    let watching = try_join_all(crowds.iter_mut().map(async |crowd| {
        while !is_over.get() {
            crowd.watch(1).await?;
        }
        crowd.saw_no_seam(0).map(|()| crowd.longest_wait())
    }));
    let services = async { services.await.inspect(|_| is_over.set(true)) };
    let ([chat, new_room, closed], video) = tokio::try_join!(services, watching)?;
    let video = video.into_iter().max().context("no viewers")?;
    println!(
        "{cut:?}: video {video:.1?}, chat and gift {chat:.1?}, new room {new_room:.1?}, access {closed:.1?}"
    );
    Ok(video.max(chat).max(new_room).max(closed))
}

/// A new room plays at all edges; once it is private, they refuse guests.
async fn open_and_close(places: &[Place; 6], number: usize) -> Result<[Duration; 2]> {
    let ([leader, origin, _, edges @ ..], name) = (places, format!("new{number}"));
    let start = Instant::now();
    let pushing = keep_pushing(Publisher::connect(origin.at(1935), "live", &name).await?);
    try_join_all(edges.iter().map(async |edge| {
        let mut viewer =
            flv::Viewer::when_live(edge.at(8080), &format!("/live/{name}.flv")).await?;
        viewer.watch(|seen| seen.video > 0 && seen.audio > 0).await.map(drop)
    }))
    .await?;
    let (opened, start) = (start.elapsed(), Instant::now());
    leader.json(&["room", "visibility", &format!("live/{name}"), "private"]).await?;
    for edge in edges {
        eventually("guests are refused", async || {
            let playlist =
                http::get(edge.at(8080), &format!("/live/{name}/main.m3u8")).await.ok()?;
            matches!(playlist.status, 401 | 403).then_some(())
        })
        .await?;
    }
    pushing.abort();
    Ok([opened, start.elapsed()])
}

/// Returns the longest wait for any service. The three origins are the leader, the home and the ingest.
async fn run(cuts: &[Cut]) -> Result<Duration> {
    let sites = Sites::start().await?;
    let [leader, home, ..] = &sites.places;
    let lead = async || leader.json(&["cluster", "transfer-leader", leader.id]).await.ok();
    eventually("the first node leads", lead).await?;
    let mut shows = [sites.open("show", 2).await?];
    settle_at(home, ROOM).await?;
    sites.relay(&mut shows).await?;
    let ([mut show], mut longest) = (shows, Duration::ZERO);
    for (number, cut) in cuts.iter().enumerate() {
        let wait = survive(&sites, &mut show, number, cut).await;
        longest = longest.max(wait.with_context(|| format!("{cut:?}"))?);
        ensure!(!show.pushing.is_finished(), "{cut:?} has disconnected the encoder");
        // A cut that also loses the first packets of its bypass may outlast the home's lease.
        if room(leader, ROOM).await.context("the room")?["home"] != home.id {
            println!("{cut:?} has moved the room");
            settle_at(home, ROOM).await?;
        }
    }
    Ok(longest)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn home_is_cut_from_the_leader_its_ingest_and_an_edge() -> Result<()> {
    run(&[vec![("o2", "o1"), ("o1", "o2")], vec![("o3", "o2")], vec![("o2", "e1")]]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make cuts"]
async fn audit_of_each_pair() -> Result<()> {
    let pairs = NODES.iter().enumerate().flat_map(|(at, a)| NODES[..at].iter().map(|b| (*a, *b)));
    let ways = |(a, b)| [vec![(a, b), (b, a)], vec![(a, b)], vec![(b, a)]];
    let longest = run(&Vec::from_iter(pairs.flat_map(ways))).await?;
    ensure!(longest <= Duration::from_secs(5), "a service took {longest:?}");
    Ok(())
}

/// The two followers have no traffic of their own, until they must elect a leader across the cut.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn cut_between_followers_is_reported_and_survives_the_leader() -> Result<()> {
    let mut sites = Sites::start().await?;
    let mut shows = [sites.open("show", 2).await?];
    let Sites { places: [leader, follower, ..], nodes, wan, .. } = &mut sites;
    let cut = async {
        let lead = async || leader.json(&["cluster", "transfer-leader", leader.id]).await.ok();
        eventually("the first node leads", lead).await?;
        settle_at(leader, ROOM).await?;
        // After a restart, it has no connection from an earlier election or home.
        nodes.remove(1).kill().await?;
        nodes.insert(1, follower.start().await?);
        wan.network.set_both("o2", "o3", Conditions::CUT);
        for (command, words) in [
            (&["cluster", "links"][..], "the direct path from o3 to o2 has failed; using "),
            (&["doctor", "--no-stream"], "o2: the direct path to o3 has failed; using "),
        ] {
            let is_named =
                async || (leader.command(command).await.ok()?.1.contains(words)).then_some(());
            eventually(words, is_named).await?;
        }
        Ok(())
    };
    // Its own viewers end with it.
    shows[0].crowds.remove(0);
    watch_during(&mut shows, cut).await?;
    let failover = async {
        nodes.remove(0).kill().await?;
        let has_moved = async || (room(follower, ROOM).await?["home"] != leader.id).then_some(());
        eventually("the room has another home", has_moved).await?;
        sleep(Duration::from_secs(3)).await;
        Ok(())
    };
    println!("pause: {:.1?}", watch_during(&mut shows, failover).await?[0]);
    Ok(())
}

/// Without bypasses, a voter that is cut from the leader has only the third voter to learn from.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn cut_voter_follows_the_most_current_one_and_reports_stale_state() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3"]).await?;
    let [leader, cut, _] = &places;
    for place in &places {
        place.set("cluster", "bypass = false")?;
    }
    let config = std::fs::read_to_string(&cut.config)?;
    std::fs::write(&cut.config, config.replace(r#""origin"]"#, r#""origin", "edge"]"#))?;
    let wan = wan::between(&places, |_, _| 0)?;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let lead = async || leader.json(&["cluster", "transfer-leader", leader.id]).await.ok();
    eventually("the first node leads", lead).await?;
    // After a restart, a voter watches its own store.
    nodes.remove(1).kill().await?;
    let _restarted = cut.start().await?;
    let pushing = keep_pushing(Publisher::connect(leader.at(1935), "live", "show").await?);
    flv::Viewer::when_live(cut.at(8080), "/live/show.flv").await?;
    let reports_stale = async |expected| {
        let is_listed = async || {
            let ready = http::get(cut.at(8081), "/readyz").await.ok()?;
            (ready.status == 200 && ready.text().contains("stale state") == expected).then_some(())
        };
        eventually("the age of the state is reported", is_listed).await
    };

    wan.network.set_both(leader.id, cut.id, Conditions::CUT);
    reports_stale(true).await?;
    ensure!(metric(cut, "tidewater_control_state_age_seconds").await > Some(4.0));
    leader.json(&["room", "visibility", ROOM, "private"]).await?;
    eventually("guests are refused", async || {
        let playlist = http::get(cut.at(8080), "/live/show/main.m3u8").await.ok()?;
        matches!(playlist.status, 401 | 403).then_some(())
    })
    .await?;
    wan.network.set_both(leader.id, cut.id, Conditions::CLEAN);
    reports_stale(false).await?;
    pushing.abort();
    Ok(())
}
