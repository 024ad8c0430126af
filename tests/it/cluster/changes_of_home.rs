//! Rooms change their home between three distant sites, one of which has a regional relay.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::{join_all, try_join_all};
use serde_json::{Value, json};
use testkit::publisher::Publisher;
use testkit::{eventually, http};
use tokio::time::sleep;

use crate::fixtures::browser::stock_player;
use crate::fixtures::crowd::{Crowd, keep_pushing, room, settle_at};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::sites::{Show, Sites, watch_during};

/// Time for which viewers are watched after a move begins.
const MOVE_TIME: Duration = Duration::from_secs(3);

/// Runs `command`, and has a member of each room speak while that takes effect.
async fn watch_command(
    shows: &mut [Show],
    round: usize,
    command: impl Future<Output = Result<()>>,
) -> Result<Vec<Duration>> {
    let mut chats: Vec<_> = shows.iter_mut().map(|show| std::mem::take(&mut show.chat)).collect();
    let event = async {
        // Each move comes at another time of a segment, and each message at another time of a move.
        sleep(Duration::from_millis(round as u64 * 137 % 1000)).await;
        let chat = try_join_all(chats.iter_mut().map(async |chat| {
            sleep(Duration::from_millis(round as u64 * 211 % 1500)).await;
            chat.take_turns(1).await
        }));
        let settled = async {
            command.await?;
            sleep(MOVE_TIME).await;
            Ok(())
        };
        tokio::try_join!(chat, settled).map(drop)
    };
    let pauses = watch_during(shows, event).await?;
    for (show, chat) in shows.iter_mut().zip(chats) {
        show.chat = chat;
    }
    Ok(pauses)
}

/// Moves three rooms `rounds` times, some of them by a drain. Returns the pauses, and those of rounds without a move.
async fn move_rooms(
    sites: &Sites,
    rounds: usize,
    quiet_rounds: usize,
) -> Result<[Vec<Duration>; 2]> {
    let origins = &sites.places[..3];
    let opening = (0..).zip(["a", "b", "c"]).map(|(ingest, name)| sites.open(name, ingest));
    let mut shows = try_join_all(opening).await?;
    let rooms: Vec<_> = shows.iter().map(|show| show.room.clone()).collect();
    sites.relay(&mut shows).await?;
    let (mut moved, mut quiet) = (Vec::new(), Vec::new());
    let mut home = 0;
    let gather = try_join_all(rooms.iter().map(|room| settle_at(&origins[home], room)));
    watch_command(&mut shows, 0, async { gather.await.map(drop) }).await?;
    for round in 1..=rounds {
        let (from, asked) = (origins[home].id, &origins[round % 3]);
        home = (home + 1 + round / 3 % 2) % 3;
        let place =
            async |room: &String| asked.json(&["room", "place", room, origins[home].id]).await;
        // A drain of o2 would also send its viewers away.
        if round % 3 == 2 && from != "o2" {
            let drain = async {
                asked.json(&["cluster", "drain", from]).await?;
                asked.json(&["cluster", "drain", from, "--undo"]).await.map(drop)
            };
            moved.extend(watch_command(&mut shows, round, drain).await.context("drain")?);
        }
        // After a drain, some are there already.
        let is_elsewhere =
            async |name: &String| Some(room(asked, name).await?["home"] != origins[home].id);
        let mut moves = Vec::new();
        let placed = async {
            moves = join_all(rooms.iter().map(is_elsewhere)).await;
            try_join_all(rooms.iter().map(place)).await.map(drop)
        };
        let pauses = watch_command(&mut shows, round, placed).await;
        let pauses = pauses.with_context(|| format!("from {from} to {}", origins[home].id))?;
        println!("{from} to {}: {pauses:.2?}", origins[home].id);
        moved.extend(
            pauses
                .into_iter()
                .zip(moves)
                .filter(|(_, is_move)| *is_move != Some(false))
                .map(|it| it.0),
        );
    }
    for round in 0..quiet_rounds {
        quiet.extend(watch_command(&mut shows, round, async { Ok(()) }).await?);
    }
    drop(shows);
    are_recorded_whole(sites, rooms.len()).await?;
    Ok([moved, quiet])
}

async fn are_recorded_whole(sites: &Sites, rooms: usize) -> Result<()> {
    let recordings = |list: &Value| list["recordings"].as_array().cloned().unwrap_or_default();
    let have_ended = |list: &Value| recordings(list).iter().all(|it| it["state"] != "recording");
    let list = http::json_when(sites.places[0].at(8081), "/api/v1/recordings", have_ended).await?;
    let is_whole = |it: &Value| it["gaps"] == 0 && it["missing"] == json!([]);
    ensure!(recordings(&list).len() == rooms && recordings(&list).iter().all(is_whole), "{list}");
    Ok(())
}

fn percentile(pauses: &mut [Duration], percent: usize) -> Duration {
    pauses.sort();
    pauses[(pauses.len() * percent).div_ceil(100) - 1]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn planned_moves_lose_no_frame_entry_or_message() -> Result<()> {
    move_rooms(&Sites::start().await?, 5, 0).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn second_move_waits_for_the_first() -> Result<()> {
    let sites = Sites::start().await?;
    let (mut shows, origins) = ([sites.open("a", 0).await?], &sites.places[..3]);
    let moves = async {
        for home in [1, 2, 1] {
            origins[0].json(&["room", "place", "live/a", origins[home].id]).await?;
        }
        sleep(MOVE_TIME).await;
        Ok(())
    };
    watch_during(&mut shows, moves).await?;
    ensure!(sites.nodes[2].log().has(&["stream taken over"]), "o3 was never the home");
    ensure!(!sites.nodes.iter().any(|node| node.log().has(&["room moves with a pause"])));
    Ok(())
}

/// The home in between gives the room up before it has the bytes of its past. A room that returns may find its earlier
/// epoch still open. The moves are requested at two nodes, since one would wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn room_that_moves_again_at_once_keeps_its_stream() -> Result<()> {
    let sites = Sites::start().await?;
    let (mut shows, origins) = ([sites.open("a", 0).await?], &sites.places[..3]);
    watch_during(&mut shows, settle_at(&origins[0], "live/a")).await?;
    for (homes, delay_ms) in [([1, 2], 0), ([0, 1], 100), ([2, 1], 0), ([2, 1], 0), ([2, 0], 200)] {
        let place = async |step: usize| {
            let home = origins[homes[step]].id;
            origins[step].json(&["room", "place", "live/a", home]).await.map(drop)
        };
        let moves = async {
            place(0).await?;
            sleep(Duration::from_millis(delay_ms)).await;
            place(1).await?;
            sleep(2 * MOVE_TIME).await;
            Ok(())
        };
        watch_during(&mut shows, moves).await.with_context(|| format!("to {homes:?}"))?;
    }
    Ok(())
}

/// The home in between waits for a frozen edge, and asks for the stream after the room has returned. An edge may lack
/// the last parts then, and other edges would have to take them back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn home_keeps_the_stream_of_a_room_that_returns() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    let nodes = try_join_all(places.iter().map(Place::start)).await?;
    let _pushing = keep_pushing(Publisher::connect(places[0].at(1935), "live", "a").await?);
    let mut crowd = Crowd::gather(&[places[3].at(8080)], "live/a").await?;
    let _at_frozen_edge = Crowd::gather(&[places[4].at(8080)], "live/a").await?;
    settle_at(&places[0], "live/a").await?;
    crowd.watch(2).await?;

    nodes[4].signal("STOP").await?;
    places[1].json(&["room", "place", "live/a", "o2"]).await?;
    nodes[0].log().says(&["next home prepares to take over"]).await?;
    places[2].json(&["room", "place", "live/a", "o1"]).await?;
    nodes[1].log().says(&["stream taken over"]).await?;
    nodes[4].signal("CONT").await?;
    ensure!(nodes[1].log().has(&["stream taken over", r#""donor":"o1""#]), "an edge has donated");
    crowd.watch(3).await?;
    crowd.saw_no_seam(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make moves"]
async fn audit_of_planned_moves() -> Result<()> {
    let sites = Sites::start().await?;
    let url = format!("http://{}/live/a.m3u8", sites.places[5].at(8080));
    let player = stock_player(&url);
    let ([mut moved, mut quiet], ()) = tokio::try_join!(move_rooms(&sites, 64, 15), player)?;
    for (what, pauses) in [("moves", &mut moved), ("times without a move", &mut quiet)] {
        let [median, p99, most] = [50, 99, 100].map(|percent| percentile(pauses, percent));
        println!("{} {what}: median {median:.2?}, p99 {p99:.2?}, most {most:.2?}", pauses.len());
    }
    ensure!(percentile(&mut moved, 99) <= Duration::from_millis(500), "the pauses are too long");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make moves"]
async fn audit_of_killed_homes() -> Result<()> {
    let mut sites = Sites::start().await?;
    let mut shows = [sites.open("a", 0).await?];
    sites.relay(&mut shows).await?;
    let mut longest = [Duration::ZERO; 2];
    for round in 0..12 {
        let (home, is_leader) = (1 + round % 2, round % 4 >= 2);
        let Sites { places, nodes, .. } = &mut sites;
        let leader = places[if is_leader { home } else { 2 * (round / 4 % 2) * (2 - home) }].id;
        let arrange = async {
            let lead = async || places[0].json(&["cluster", "transfer-leader", leader]).await.ok();
            eventually("the leader has changed", lead).await?;
            settle_at(&places[home], "live/a").await
        };
        watch_command(&mut shows, round, arrange).await?;
        // The viewers at o2 die with it, so its successor must not wait for that edge.
        let doomed = (home == 1).then(|| shows[0].crowds.remove(0));
        let kill = async {
            nodes.remove(home).kill().await?;
            let has_moved = async || {
                (room(&places[0], "live/a").await?["home"] != places[home].id).then_some(())
            };
            eventually("the room has another home", has_moved).await?;
            sleep(MOVE_TIME).await;
            Ok(())
        };
        let pause = watch_during(&mut shows, kill).await?[0];
        println!("{} killed while {leader} leads: {pause:.2?}", places[home].id);
        longest[usize::from(is_leader)] = longest[usize::from(is_leader)].max(pause);
        let restart = async { places[home].start().await.map(|node| nodes.insert(home, node)) };
        watch_during(&mut shows, restart).await?;
        if doomed.is_some() {
            let crowd = Crowd::gather(&[places[home].at(8080)], "live/a").await?;
            shows[0].crowds.insert(0, crowd);
        }
    }
    let [home, with_leader] = longest.map(|pause| pause.as_secs_f64());
    ensure!(home <= 3.0 && with_leader <= 5.0, "{home:.1} s; with the leader {with_leader:.1} s");
    Ok(())
}
