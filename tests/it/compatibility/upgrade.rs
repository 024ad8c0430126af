//! A cluster of the released build is upgraded under load, one node after the other, and taken back again with the
//! gifts, bans and recordings made meanwhile. Then the upgrade is finished, and the release is refused.
//!
//! `make upgrade` builds the release and names its binary in `TIDEWATER_RELEASED`.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::join_all;
use serde_json::{Value, json};
use testkit::member::{Closed, Member};
use testkit::process::{self, Tidewater};
use testkit::publisher::Publisher;
use testkit::{eventually, http};
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::fixtures::places::{Place, lay_out};
use crate::state::{Gift, gift};

/// What a viewer met that asks for the playlist all the time, at the next edge when one does not answer.
#[derive(Debug, Default)]
struct Seen {
    playlists: u32,
    /// Connections refused or broken: the player turned to the other edge.
    turned: u32,
    status_4xx: u32,
    status_5xx: u32,
    /// Requests that no edge answered with a playlist.
    lost: u32,
    /// Longest time without a new part.
    gap: Duration,
}

async fn watch(edges: [SocketAddr; 2], is_over: Arc<AtomicBool>) -> Seen {
    let (mut seen, mut last, mut since) = (Seen::default(), String::new(), Instant::now());
    let mut turn = 0;
    while !is_over.load(Ordering::Relaxed) {
        let mut found = None;
        for _ in edges {
            let asked = http::get(edges[turn], "/live/a/main.m3u8");
            match timeout(Duration::from_secs(2), asked).await {
                Ok(Ok(answer)) if answer.status == 200 => found = Some(answer.text()),
                Ok(Ok(answer)) if answer.status >= 500 => seen.status_5xx += 1,
                Ok(Ok(_)) => seen.status_4xx += 1,
                _ => seen.turned += 1,
            }
            if found.is_some() {
                break;
            }
            turn = 1 - turn;
        }
        match found {
            None => seen.lost += 1,
            Some(list) => {
                seen.playlists += 1;
                let newest = list.lines().rfind(|line| line.starts_with("#EXT-X-PART:"));
                if newest.is_some_and(|newest| newest != last) {
                    newest.unwrap_or_default().clone_into(&mut last);
                    since = Instant::now();
                }
                seen.gap = seen.gap.max(since.elapsed());
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
    seen
}

/// The paths of the segments in all replays of the room.
async fn replay_segments(edge: SocketAddr) -> Result<BTreeSet<String>> {
    let list: Value = serde_json::from_slice(&http::get(edge, "/live/a/replays.json").await?.body)?;
    let mut paths = BTreeSet::new();
    for replay in list["replays"].as_array().context("a list")? {
        let playlist =
            http::get(edge, &format!("/live/a/replay/{}.m3u8", replay["broadcast"])).await?.text();
        let names = playlist.lines().filter_map(|line| line.strip_prefix("../"));
        paths.extend(names.map(|name| format!("/live/a/{name}")));
    }
    Ok(paths)
}

/// An encoder that connects again when it is cut off, to the next origin.
fn encoder(origins: [SocketAddr; 3]) -> JoinHandle<()> {
    tokio::spawn(async move {
        for origin in origins.into_iter().cycle() {
            if let Ok(mut publisher) = Publisher::connect(origin, "live", "a").await {
                let _ = publisher.send(Duration::from_secs(3600)).await;
            }
            sleep(Duration::from_millis(100)).await;
        }
    })
}

/// Replaces the ledger in one directory by that of another. Its newest writes may be in the write-ahead log.
fn move_ledger(from: &Path, to: &Path) -> Result<()> {
    for name in ["events.db", "events.db-wal", "events.db-shm"] {
        let _ = fs::remove_file(to.join(name));
        if from.join(name).exists() {
            fs::rename(from.join(name), to.join(name))?;
        }
    }
    Ok(())
}

struct Cluster {
    /// The release that founds it, such as `0.2`.
    release: String,
    places: [Place; 5],
    nodes: [Option<Tidewater>; 5],
    /// Steps after each of which an order was paid and a guest was banned.
    steps: Vec<String>,
    /// Paths of the segments that replays have listed.
    recorded: BTreeSet<String>,
}

impl Cluster {
    async fn start(&mut self, at: usize, binary: &str) -> Result<()> {
        let place = &self.places[at];
        let node = Tidewater::run_as(Command::new(binary), &place.config, place.at(8081)).await?;
        self.nodes[at] = Some(node);
        Ok(())
    }

    /// Pays an order and bans a guest, and checks that those of all earlier steps still hold.
    async fn add_state(&mut self, step: String) -> Result<()> {
        let (admin, edge) = (self.places[1].at(8081), self.places[3].at(8080));
        let pay = async |client_id: &str, order: &str| {
            let sent = async || {
                Some(gift(admin, client_id, order).await).filter(|it| *it != Gift::Unavailable)
            };
            eventually("a response to a gift", sent).await
        };
        let join = async |step: &str| {
            Member::join(edge, "live/a", &format!("banned after step {step}"), None).await
        };
        for earlier in &self.steps {
            ensure!(
                pay(&format!("{step}-{earlier}"), earlier).await? == Gift::OrderUsed,
                "{earlier}"
            );
            let closed =
                join(earlier).await.err().and_then(|error| error.downcast::<Closed>().ok());
            ensure!(
                closed.as_ref().is_some_and(|closed| closed.0 == 4005),
                "{earlier}: {closed:?}"
            );
        }
        ensure!(matches!(pay(&step, &step).await?, Gift::Paid(_)));
        let ban = json!({"action": "ban", "user": join(&step).await?.welcome["uid"]});
        let response = http::post(admin, "/api/v1/rooms/live/a/moderation", &ban).await?;
        ensure!(response.status == 204, "{response:?}");
        self.steps.push(step);
        Ok(())
    }

    /// Checks that the recording grows and keeps its segments, and that both edges serve them.
    async fn check_replays(&mut self) -> Result<()> {
        for edge in [3, 4].map(|at| self.places[at].at(8080)) {
            let before = self.recorded.len();
            self.recorded = eventually("the replays have grown", async || {
                let listed = replay_segments(edge).await.ok()?;
                (listed.len() > before && listed.is_superset(&self.recorded)).then_some(listed)
            })
            .await?;
            for path in &self.recorded {
                let response = http::get(edge, path).await?;
                ensure!(response.status == 200, "{path}: {response:?}");
            }
        }
        Ok(())
    }

    /// Ends the broadcast, and checks that the catalog has all that was recorded, with nothing lost.
    async fn check_archive(&self) -> Result<()> {
        let admin = self.places[1].at(8081);
        http::json_when(admin, "/api/v1/recordings/catalog", |it| it["complete"] == true).await?;
        http::request(admin, "POST", "/api/v1/rooms/live/a/push/stop", &[]).await?;
        let list = http::json_when(admin, "/api/v1/recordings", |list| {
            list["recordings"][0]["state"].as_str().is_some_and(|state| state != "recording")
        })
        .await?;
        println!("{list}");
        let recordings = list["recordings"].as_array().context("a list")?;
        ensure!(recordings.iter().all(|it| it["state"] == "ready" && it["gaps"] == 0), "{list}");
        Ok(())
    }

    /// Finishes the upgrade; an edge and a voter of the release are then refused, and say why.
    async fn finish(&mut self, released: &str) -> Result<()> {
        let set = ["cluster", "config", "set", "record.retention=90d"];
        let (code, _, error) = self.places[0].command(&set).await?;
        let waits = code == Some(1) && error.contains("cluster upgrade finish");
        ensure!(if self.release == "0.1" { waits } else { code == Some(0) }, "{code:?} {error}");
        let (_, _, error) =
            self.places[0].command(&["cluster", "config", "set", "compat.release=0.3"]).await?;
        ensure!(error.contains("cluster upgrade finish"), "a rollback would hide it: {error}");
        let finish = async || self.places[0].json(&["cluster", "upgrade", "finish"]).await.ok();
        eventually("the upgrade is finished", finish).await?;
        self.places[0].json(&set).await?;
        let status = self.places[0].json(&["cluster", "upgrade", "status"]).await?;
        ensure!(status["compat_release"] == self.release, "{status}");
        for at in [4, 0] {
            self.nodes[at].take().context("it runs")?.terminate().await?;
            // As on a machine that was replaced from an old image.
            let (data, aside) = (self.places[at].data(), tempfile::tempdir()?);
            let has_ledger = data.join("events.db").exists();
            move_ledger(&data, aside.path())?;
            let mut older = Command::new(released);
            older.args(["run", "--config"]).arg(&self.places[at].config);
            let older = Tidewater::spawn(older, [""; 0])?;
            // 0.2.0 finds the finished upgrade in its own data, and refuses its peers before they can tell it.
            let reason = if self.release == "0.2" {
                "which this cluster refuses"
            } else {
                "has finished its upgrade"
            };
            older.log().says(&["runs an older release", reason]).await?;
            ensure!(http::get(self.places[at].at(8081), "/readyz").await?.status == 503);
            if self.places[at].id.starts_with('e') {
                let warning = format!("{} runs an older release", self.places[at].id);
                let names_it = async |voter: &Place| {
                    let response = http::get(voter.at(8081), "/readyz").await;
                    response.is_ok_and(|it| it.text().contains(&warning))
                };
                let any = async || {
                    join_all(self.places[..3].iter().map(&names_it))
                        .await
                        .into_iter()
                        .find(|it| *it)
                };
                eventually("a voter names the edge", any).await?;
            }
            if has_ledger {
                let until = Instant::now() + Duration::from_secs(10);
                while Instant::now() < until {
                    ensure!(
                        gift(self.places[1].at(8081), "empty", "released").await
                            == Gift::Unavailable
                    );
                }
            }
            older.terminate().await?;
            move_ledger(aside.path(), &data)?;
            self.start(at, &process::binary().to_string_lossy()).await?;
        }
        self.add_state("finished".to_owned()).await
    }

    /// Restarts each node as docs/operate/maintenance.md says: edges, origins, the leader last.
    async fn change_to(&mut self, binary: &str, is_older: bool) -> Result<()> {
        let leader = self.places[0].json(&["cluster", "status"]).await?["leader"].clone();
        let mut order = vec![3, 4, 0, 1, 2];
        order.sort_by_key(|at| leader == self.places[*at].id);
        for (upgraded, at) in (1..).zip(order) {
            let (id, asked) = (self.places[at].id, &self.places[(at + 1) % 3]);
            asked.json(&["cluster", "drain", id]).await?;
            let node = self.nodes[at].take().context("it runs")?;
            ensure!(node.terminate().await? == Some(0), "{id} did not stop in order");
            self.start(at, binary).await?;
            let asked = &self.places[(at + 1) % 3];
            eventually(&format!("{id} is up again"), async || {
                let status = asked.json(&["cluster", "status"]).await.ok()?;
                let nodes = status["nodes"].as_array()?.iter();
                let is_up = nodes.filter(|node| node["state"] == "up").count() == 5;
                let members = status["members"].as_array()?.iter();
                (is_up && members.filter(|member| member["part"] == "voter").count() == 3)
                    .then_some(())
            })
            .await?;
            if !is_older {
                self.links(at, upgraded).await?;
            }
            self.chat(&format!("{id}-{}", self.steps.len()))
                .await
                .with_context(|| format!("chat after {id}"))?;
            let step = format!("{id}-{}", self.steps.len());
            self.add_state(step).await.with_context(|| format!("state after {id}"))?;
            if !is_older && upgraded < 5 {
                let early = self.places[at].command(&["cluster", "upgrade", "finish"]).await?;
                ensure!(
                    early.0 == Some(1) && early.2.contains("upgrade these nodes first"),
                    "{early:?}"
                );
            }
        }
        Ok(())
    }

    /// Checks that `cluster links` at an upgraded node names the nodes that cannot report theirs: those of 0.1.
    async fn links(&self, at: usize, upgraded: usize) -> Result<()> {
        eventually("nodes of the release are named", async || {
            let links = self.places[at].json(&["cluster", "links"]).await.ok()?;
            let missing = links["missing"].as_array()?;
            let are_older = missing.iter().all(|node| node["reason"] == "older_release");
            let expected = if self.release == "0.1" { self.places.len() - upgraded } else { 0 };
            (are_older && missing.len() == expected).then_some(())
        })
        .await
    }

    /// Has members at both edges hear each other, whichever builds these and the home run.
    async fn chat(&self, step: &str) -> Result<()> {
        let mut members = Vec::new();
        for edge in &self.places[3..] {
            let secret = format!("a member at {} after {step}", edge.id);
            let join = async || Member::join(edge.at(8080), "live/a", &secret, None).await.ok();
            members.push(eventually("a member joins", join).await?);
        }
        for from in 0..2 {
            let text = format!("{step}-{from}");
            let answer = members[from].say(&text, &text).await?;
            ensure!(answer["t"] == "ok", "{answer}");
            members[1 - from].item(|item| item["x"] == text).await?;
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make upgrade"]
async fn release_is_upgraded_and_taken_back() -> Result<()> {
    let released = std::env::var("TIDEWATER_RELEASED").context("make upgrade sets it")?;
    let current = process::binary().to_string_lossy().into_owned();
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    let origins = [0, 1, 2].map(|at| places[at].at(1935));
    let edges = [3, 4].map(|at| places[at].at(8080));
    for place in &places {
        place.append("[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\n")?;
    }
    let (steps, recorded) = Default::default();
    let version =
        String::from_utf8(Command::new(&released).arg("--version").output().await?.stdout)?;
    let release = version
        .split(' ')
        .nth(1)
        .and_then(|it| it.rsplit_once('.'))
        .context("a version")?
        .0
        .to_owned();
    let mut cluster = Cluster { release, places, nodes: Default::default(), steps, recorded };
    // A majority of the voters must start together.
    let [o1, o2, o3, ..] = &cluster.places;
    let start = |place: &Place| {
        let (config, admin) = (place.config.clone(), place.at(8081));
        let program = Command::new(&released);
        async move { Tidewater::run_as(program, &config, admin).await }
    };
    let (o1, o2, o3) = tokio::try_join!(start(o1), start(o2), start(o3))?;
    cluster.nodes = [Some(o1), Some(o2), Some(o3), None, None];
    cluster.start(3, &released).await?;
    cluster.start(4, &released).await?;

    let pushing = encoder(origins);
    eventually("the stream", async || {
        http::get(edges[0], "/live/a/main.m3u8").await.ok().filter(|answer| answer.status == 200)
    })
    .await?;
    cluster.add_state("released".to_owned()).await?;
    cluster.check_replays().await?;
    for (binary, is_older) in [(&current, false), (&released, true), (&current, false)] {
        let is_over = Arc::new(AtomicBool::new(false));
        let viewer = tokio::spawn(watch(edges, Arc::clone(&is_over)));
        let changed = cluster.change_to(binary, is_older).await;
        is_over.store(true, Ordering::Relaxed);
        let seen = viewer.await?;
        println!("to {binary}: {seen:?}");
        changed.with_context(|| format!("to {binary}: {seen:?}"))?;
        ensure!(seen.lost == 0 && seen.status_5xx == 0 && seen.playlists > 100, "{seen:?}");
        cluster.check_replays().await.with_context(|| format!("replays of {binary}"))?;
    }
    cluster.finish(&released).await?;
    cluster.check_replays().await.context("replays after the upgrade is finished")?;
    pushing.abort();
    cluster.check_archive().await
}
