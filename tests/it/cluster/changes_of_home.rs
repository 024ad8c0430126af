//! Rooms change their home between three distant sites, one of which has a regional relay.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::{join_all, try_join_all};
use netlab::Conditions;
use netlab::relay::Relay;
use tempfile::TempDir;
use testkit::eventually;
use testkit::member::Member;
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::regional_relays::metric;
use crate::fixtures::crowd::{Crowd, room, settle_at};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::wan;

const NODES: [&str; 6] = ["o1", "o2", "o3", "e1", "e2", "e3"];
const DISTANT: Conditions = Conditions::round_trip_ms(150).loss(0.01);
/// Time for which viewers are watched after a move begins.
const MOVE_TIME: Duration = Duration::from_secs(3);

fn site(node: &str) -> &'static str {
    match node {
        "o1" | "e1" => "east",
        "o2" => "north",
        _ => "west",
    }
}

struct Sites {
    places: [Place; 6],
    nodes: Vec<Tidewater>,
    _wan: Relay,
    _dir: TempDir,
}

impl Sites {
    async fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let places = lay_out(dir.path(), NODES).await?;
        for place in &places {
            place.set("auth", "token_secret = \"the secret that signs viewer tokens\"")?;
            place.set("cluster", "hub_edges = 2")?;
            place.set_region(site(place.id))?;
            // Six nodes on one machine would take each other's load for their own.
            place.set("node", "overload_protection = false")?;
        }
        let wan = wan::between(&places, |_, _| 0)?;
        for (from, to) in NODES.into_iter().flat_map(|from| NODES.map(|to| (from, to))) {
            if site(from) != site(to) {
                wan.network.set(from, to, DISTANT);
            }
        }
        let nodes = try_join_all(places.iter().map(Place::start)).await?;
        Ok(Self { places, nodes, _wan: wan, _dir: dir })
    }

    /// A room with its encoder at origin number `ingest`, and viewers and a member at each edge.
    async fn open(&self, name: &str, ingest: usize) -> Result<Show> {
        let (origin, room) = (&self.places[ingest], format!("live/{name}"));
        let mut publisher = Publisher::connect(origin.at(1935), "live", name).await?;
        publisher.send(Duration::from_secs(2)).await?;
        let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(3600)).await });
        let (mut crowds, mut members) = (Vec::new(), Vec::new());
        for edge in &self.places[3..] {
            let token = origin.json(&["token", "create", &room, "--user", edge.id]).await?;
            let token = token["token"].as_str().context("a token")?;
            crowds.push(Crowd::gather(&[edge.at(8080)], &room).await?);
            members.push(Member::with_token(edge.at(8080), &room, token).await?);
        }
        Ok(Show { room, pushing: AbortOnDropHandle::new(pushing), crowds, members, said: 0 })
    }

    async fn relay(&self, shows: &mut [Show]) -> Result<()> {
        let rooms = Some(shows.len() as f64);
        let relayed = async |edge: usize| metric(&self.places[edge], "tidewater_edge_relays").await;
        let named = eventually("the western edges share one subscription", async || {
            let sum = relayed(4).await? + relayed(5).await?;
            (Some(sum) == rooms).then_some(())
        });
        watch_during(shows, named).await.map(drop)
    }
}

struct Show {
    room: String,
    pushing: AbortOnDropHandle<Result<()>>,
    crowds: Vec<Crowd>,
    members: Vec<Member>,
    said: usize,
}

impl Show {
    /// The longest time without a frame at any edge until `is_over`. Playlists keep every rule meanwhile.
    async fn watch(crowds: &mut [Crowd], is_over: &Cell<bool>) -> Result<Duration> {
        let pauses = try_join_all(crowds.iter_mut().map(async |Crowd { hls, flv, .. }| {
            let (mut longest, mut last) = (Duration::ZERO, (Instant::now(), flv.seen().video));
            let frames = flv.watch(|seen| {
                if seen.video > last.1 {
                    longest = longest.max(last.0.elapsed());
                    last = (Instant::now(), seen.video);
                }
                is_over.get()
            });
            let (_, seen) = tokio::try_join!(hls.watch(|_, _| is_over.get()), frames)?;
            ensure!(!seen.ended, "an FLV viewer was disconnected");
            Ok(longest)
        }));
        pauses.await?.into_iter().max().context("no viewers")
    }

    /// A message of the next member is acknowledged, and reaches another edge.
    async fn chat(members: &mut [Member], said: &mut usize) -> Result<()> {
        *said += 1;
        // Members that are not read do not answer pings, and would be closed as silent.
        for member in &mut *members {
            member.send(&serde_json::json!({"t": "pong"})).await?;
        }
        let (text, count) = (format!("message {said}"), members.len());
        let response = members[*said % count].say(&format!("c{said}"), &text).await?;
        ensure!(response["t"] == "ok", "{response}");
        members[(*said + 1) % count].item(|item| item["x"] == text).await.map(drop)
    }
}

/// The longest pause of each room while `event` lasts. No viewer may miss a frame.
async fn watch_during(
    shows: &mut [Show],
    event: impl Future<Output = Result<()>>,
) -> Result<Vec<Duration>> {
    let is_over = Cell::new(false);
    let event = async { event.await.inspect(|()| is_over.set(true)) };
    let pauses = try_join_all(shows.iter_mut().map(|show| Show::watch(&mut show.crowds, &is_over)));
    let ((), pauses) = tokio::try_join!(event, pauses)?;
    for show in shows {
        ensure!(!show.pushing.is_finished(), "the encoder of {} was disconnected", show.room);
        show.crowds.iter().try_for_each(|crowd| crowd.saw_no_seam(0))?;
    }
    Ok(pauses)
}

/// Runs `command`, and has a member of each room speak while that takes effect.
async fn watch_command(
    shows: &mut [Show],
    round: usize,
    command: impl Future<Output = Result<()>>,
) -> Result<Vec<Duration>> {
    let take = |show: &mut Show| (std::mem::take(&mut show.members), show.said);
    let mut chats: Vec<_> = shows.iter_mut().map(take).collect();
    let event = async {
        // Each move comes at another time of a segment, and each message at another time of a move.
        sleep(Duration::from_millis(round as u64 * 137 % 1000)).await;
        let chat = try_join_all(chats.iter_mut().map(async |(members, said)| {
            sleep(Duration::from_millis(round as u64 * 211 % 1500)).await;
            Show::chat(members, said).await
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
        (show.members, show.said) = chat;
    }
    Ok(pauses)
}

/// Moves three rooms `rounds` times, every fifth time by a drain. Returns the pauses, and those of rounds without a move.
async fn move_rooms(rounds: usize, quiet_rounds: usize) -> Result<[Vec<Duration>; 2]> {
    let sites = Sites::start().await?;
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
        if round % 5 == 0 {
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
    Ok([moved, quiet])
}

fn percentile(pauses: &mut [Duration], percent: usize) -> Duration {
    pauses.sort();
    pauses[(pauses.len() * percent).div_ceil(100) - 1]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn planned_moves_lose_no_frame_entry_or_message() -> Result<()> {
    move_rooms(5, 0).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make moves"]
async fn audit_of_planned_moves() -> Result<()> {
    let [mut moved, mut quiet] = move_rooms(63, 15).await?;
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
    }
    let [home, with_leader] = longest.map(|pause| pause.as_secs_f64());
    ensure!(home <= 3.0 && with_leader <= 5.0, "{home:.1} s; with the leader {with_leader:.1} s");
    Ok(())
}
