//! A seeded run that wipes disks, changes one node's file and mixes builds under gifts, bans and recording.
//!
//! `STATE_SEED` and `STATE_STEPS` choose the run. With `TIDEWATER_RELEASED` the cluster is founded by that build, and
//! nodes change between the two; `make state-audit` sets it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Value, json};
use testkit::member::{Closed, Member};
use testkit::{eventually, http};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::recordings::{KEEP, RECORD, record, serves};
use super::{Cluster, Gift, gift, replace};

const NODES: [&str; 5] = ["o1", "o2", "o3", "e1", "e2"];
/// Mistakes in one node's file.
const MISTAKES: [(&str, &str); 3] = [
    (KEEP, "# no retention"),
    ("file:archive", "file:elsewhere"),
    ("[events]\n", "[events]\nnode = \"o3\"\nretention = \"1s\"\n"),
];

/// The ids of the acknowledged gifts of each order.
type Payments = BTreeMap<String, BTreeSet<String>>;

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    Wipe,
    Mistake,
    Move,
    Build,
}

struct Run {
    cluster: Cluster,
    random: StdRng,
    released: Option<String>,
    banned: Vec<String>,
}

/// Sends gifts until it is dropped: each order once, and between them earlier ones as new gifts.
fn shop(cluster: &Cluster, seed: u64) -> (watch::Receiver<Payments>, AbortOnDropHandle<()>) {
    let admins: Arc<[_]> = NODES.map(|id| cluster.admin(id)).into();
    let (payments, seen) = watch::channel(Payments::new());
    let task = tokio::spawn(async move {
        let mut random = StdRng::seed_from_u64(seed);
        for number in 0_u64.. {
            let order =
                if number % 2 == 0 { number / 2 } else { random.random_range(0..=number / 2) };
            let (admin, order) =
                (admins[random.random_range(0..admins.len())], format!("A-{order}"));
            if let Gift::Paid(id) = gift(admin, &format!("c{number}"), &order).await {
                payments.send_modify(|payments| {
                    _ = payments.entry(order).or_default().insert(format!("{id} c{number}"));
                });
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    (seen, AbortOnDropHandle::new(task))
}

impl Run {
    async fn inject(&mut self, fault: Fault, id: &'static str, step: u32) -> Result<()> {
        let asked = if id == "o1" { "o2" } else { "o1" };
        let is_mixed = !self.cluster.builds.is_empty();
        match fault {
            Fault::Kill => self.cluster.kill(id).await?,
            Fault::Build => {
                self.cluster.stop(id).await?;
                if self.cluster.builds.remove(id).is_none() {
                    self.cluster
                        .builds
                        .insert(id, self.released.clone().context("a release")?.into());
                }
            }
            // The release has none of the protections, so these faults hit nodes of this build.
            Fault::Wipe | Fault::Mistake if self.cluster.builds.contains_key(id) => return Ok(()),
            Fault::Wipe => return self.wipe(id, asked, step).await,
            Fault::Mistake => {
                let (right, wrong) = MISTAKES[self.random.random_range(0..MISTAKES.len())];
                self.cluster.edit(id, right, wrong).await?;
                if !is_mixed && right == KEEP {
                    self.cluster.status_says(asked, &[id, ": differs"]).await?;
                }
                self.ban().await?;
                self.cluster.stop(id).await?;
                replace(&self.cluster.place(id).config, wrong, right)?;
            }
            Fault::Move if self.released.is_some() => return Ok(()),
            Fault::Move => {
                return self
                    .cluster
                    .place(asked)
                    .json(&["cluster", "ledger", "move", id])
                    .await
                    .map(drop);
            }
        }
        self.cluster.start(&[id]).await
    }

    /// Replaces a disk. The ledger's node gets its last backup back, after gifts were refused for a while.
    async fn wipe(&mut self, id: &'static str, asked: &'static str, step: u32) -> Result<()> {
        let has_ledger = self.cluster.place(id).data().join("events.db").exists();
        self.cluster.kill(id).await?;
        let backup = match has_ledger {
            true => Some(self.cluster.back_up(id, &format!("backup-{step}.db")).await?),
            false => None,
        };
        fs::remove_dir_all(self.cluster.place(id).data())?;
        match id.starts_with('o') {
            true => self.cluster.readmit(id, asked).await?,
            false => self.cluster.start(&[id]).await?,
        }
        let Some(backup) = backup else { return Ok(()) };
        self.cluster.shows(id, "/readyz", "events.db is missing").await?;
        ensure!(
            gift(self.cluster.admin(asked), &format!("wiped-{step}"), "A-0").await
                == Gift::Unavailable
        );
        // Tasks need a leader of this build.
        let place = self.cluster.place(id);
        eventually("the node leads", async || {
            place.json(&["cluster", "transfer-leader", id]).await.ok()
        })
        .await?;
        place.json(&["cluster", "ledger", "restore", &backup]).await.map(drop)
    }

    async fn ban(&mut self) -> Result<()> {
        let secret = format!("the secret of guest {}", self.banned.len());
        let edge = self.cluster.place("e1").at(8080);
        let member = eventually("a guest joins", async || {
            Member::join(edge, "live/a", &secret, None).await.ok()
        })
        .await?;
        let (admin, ban) =
            (self.cluster.admin("o1"), json!({"action": "ban", "user": member.welcome["uid"]}));
        let post = async || {
            http::post(admin, "/api/v1/rooms/live/a/moderation", &ban)
                .await
                .ok()
                .filter(|it| it.status == 204)
        };
        eventually("a ban is stored", post).await?;
        self.banned.push(secret);
        Ok(())
    }

    /// The number of banned guests that get in.
    async fn lifted_bans(&self) -> Result<usize> {
        let mut lifted = 0;
        for (secret, edge) in self.banned.iter().zip(["e1", "e2"].into_iter().cycle()) {
            let edge = self.cluster.place(edge).at(8080);
            let is_admitted =
                eventually("a verdict on a banned guest", async || {
                    match Member::join(edge, "live/a", secret, None).await {
                        Ok(_) => Some(true),
                        Err(error) => error
                            .downcast_ref::<Closed>()
                            .filter(|closed| closed.0 == 4005)
                            .map(|_| false),
                    }
                });
            lifted += usize::from(is_admitted.await?);
        }
        Ok(lifted)
    }

    /// The number of acknowledged gifts that the ledger lacks.
    async fn lost_gifts(&self, payments: &Payments) -> Result<usize> {
        let export = ["events", "export", "--since", "24h"];
        let exported = async || {
            self.cluster.place("o1").command(&export).await.ok().filter(|done| done.0 == Some(0))
        };
        let stored = eventually("an export", exported).await?.1;
        Ok(payments.keys().filter(|order| !stored.contains(&format!("\"{order}\""))).count())
    }
}

async fn prepare(seed: u64) -> Result<Run> {
    let released = std::env::var("TIDEWATER_RELEASED").ok();
    let mut cluster = Cluster::new(NODES, &format!("{RECORD}[events]\n")).await?;
    cluster.builds.extend(released.iter().flat_map(|build| NODES.map(|id| (id, build.into()))));
    cluster.start(&NODES).await?;
    let switch = http::put(
        cluster.admin("o1"),
        "/api/v1/rooms/live/private/recording",
        &json!({"enabled": false}),
    )
    .await?;
    ensure!(switch.status == 200, "{switch:?}");
    let mut run =
        Run { cluster, random: StdRng::seed_from_u64(seed), released, banned: Vec::new() };
    if run.released.is_some() {
        for id in NODES {
            run.inject(Fault::Build, id, 0).await?;
        }
    }
    for fact in ["in SQLite on o1", "for recordings"] {
        run.cluster.status_says("o1", &[fact]).await?;
    }
    Ok(run)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn faults_pay_no_order_twice_lose_nothing_and_lift_no_protection() -> Result<()> {
    let number = |name, default| {
        std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
    };
    let (seed, steps) = (number("STATE_SEED", 1_u32), number("STATE_STEPS", 4));
    let mut run = prepare(seed.into()).await?;
    let replay = record(&run.cluster).await?;
    let _pushes = [run.cluster.push("a"), run.cluster.push("private")];
    let (mut payments, shop) = shop(&run.cluster, seed.into());
    let mut lifted = 0;
    for step in 0..steps {
        let last = if run.released.is_some() { Fault::Build } else { Fault::Move };
        let faults = [Fault::Wipe, Fault::Mistake, last, Fault::Kill, last];
        // The first round has every kind of fault, and wipes the ledger's node.
        let fault =
            faults.get(step as usize).or(faults.choose(&mut run.random)).context("a fault")?;
        let id = if step == 0 { "o1" } else { NODES[run.random.random_range(0..NODES.len())] };
        println!("seed {seed}, step {step}: {fault:?} at {id}");
        run.ban().await?;
        let paid = payments.borrow().len();
        tokio::time::timeout(testkit::PATIENCE, payments.wait_for(|now| now.len() > paid + 3))
            .await
            .context("gifts")??;
        run.inject(*fault, id, step).await?;
        lifted += run.lifted_bans().await?;
    }
    run.cluster.plays("e2").await?;
    drop(shop);
    let payments = payments.borrow().clone();
    let twice = payments.values().filter(|gifts| gifts.len() > 1).count();
    let mut lost = run.lost_gifts(&payments).await?;
    lost += usize::from(serves(&run.cluster, "e1", &replay, 200).await.is_err());
    let private =
        http::get(run.cluster.admin("o1"), "/api/v1/recordings?room=live/private").await?;
    lifted += serde_json::from_slice::<Value>(&private.body)?["recordings"]
        .as_array()
        .context("a list")?
        .len();
    let (orders, bans) = (payments.len(), run.banned.len());
    println!(
        "{orders} orders, {bans} bans; paid twice {twice}, silent losses {lost}, lifted protections {lifted}"
    );
    ensure!((twice, lost, lifted) == (0, 0, 0), "seed {seed}");
    Ok(())
}
