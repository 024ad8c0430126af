//! Breaks a real cluster, again and again, and prints what each failure cost its viewers.
//!
//! In: the namespaces that `scripts/faults.sh` has laid out, one a node, this process beside them.
//! Out: one row a failure: what is promised, and the longest waits of an HTTP-FLV, an LL-HLS and a plain
//! HLS viewer, p50 and p99 over `RUNS` runs, with every refusal and every rule broken counted. ffmpeg
//! pushes. Three nodes are control and origin, two edges stand in one region, the third in another.
//!
//! An encoder whose node is restarted connects again after a second of its own. What viewers wait then is
//! told apart: where the encoder stayed connected, and what they waited beyond its absence.
//!
//! It prints measurements and asserts nothing about time: the reader compares. It fails if a number
//! was lowered or the cluster did not come back.

mod encoder;
mod table;
mod viewers;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use testkit::publisher::Publisher;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use viewers::{Seen, Shared, note, watch_flv, watch_llhls, watch_playlist};

/// The nodes and the last byte of their addresses in 10.77.0.0/24.
const NODES: [(&str, u8); 6] =
    [("o1", 11), ("o2", 12), ("o3", 13), ("e1", 21), ("e2", 22), ("e3", 23)];
/// Interval of checks of a condition.
const POLL: Duration = Duration::from_millis(100);
/// Time for which viewers are watched after a failure.
const AFTERMATH: Duration = Duration::from_secs(5);
/// Length of a fault that ends.
const SPELL: Duration = Duration::from_secs(4);
/// Time limit for anything else.
const PATIENCE: Duration = Duration::from_secs(40);

/// One kind of failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    HomeDies,
    HomeAndIngestDie,
    LeaderDies,
    EdgeDies,
    HomeStops,
    HomeIsMute,
    DiskFull,
    DiskSlow,
    Drain,
    Rolling,
}

impl Fault {
    const ALL: [Self; 10] = [
        Self::HomeDies,
        Self::HomeAndIngestDie,
        Self::LeaderDies,
        Self::EdgeDies,
        Self::HomeStops,
        Self::HomeIsMute,
        Self::DiskFull,
        Self::DiskSlow,
        Self::Drain,
        Self::Rolling,
    ];

    /// Its short name, what happens, and what viewers are promised.
    const fn told(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::HomeDies => ("home", "kill -9 the home, ingest elsewhere", "≤ 3 s"),
            Self::HomeAndIngestDie => {
                ("ingest", "kill -9 home and ingest, encoder back after 1 s", "≤ 3 s")
            }
            Self::LeaderDies => ("leader", "kill -9 the Raft leader", "nothing; new leader ≤ 2 s"),
            Self::EdgeDies => ("edge", "kill -9 an edge, its viewers go to another", "≤ 3 s"),
            Self::HomeStops => ("stop", "SIGSTOP the home 4 s, ingest elsewhere", "≤ 3 s"),
            Self::HomeIsMute => ("mute", "drop all the home sends 4 s, ingest elsewhere", "≤ 3 s"),
            Self::DiskFull => ("disk", "the leader's disk is full 4 s", "nothing"),
            Self::DiskSlow => ("slow", "the leader's disk takes 0.45 s a write, 4 s", "nothing"),
            Self::Drain => ("drain", "drain the home, ingest elsewhere", "≤ 1 s"),
            Self::Rolling => ("rolling", "restart all six nodes one by one", "no error, ≤ 1 s"),
        }
    }
}

/// A node in its namespace.
struct Node {
    id: &'static str,
    ip: Ipv4Addr,
    child: Option<Child>,
}

/// The cluster, and where its files are.
struct Lab {
    work: PathBuf,
    binary: PathBuf,
    nodes: Vec<Node>,
}

impl Lab {
    fn at(&self, id: &str, port: u16) -> SocketAddr {
        let found = NODES.iter().find(|(name, _)| *name == id).map_or(0, |(_, host)| *host);
        (Ipv4Addr::new(10, 77, 0, found), port).into()
    }

    fn node(&mut self, id: &str) -> Result<&mut Node> {
        self.nodes.iter_mut().find(|node| node.id == id).context("a node of the table")
    }

    fn write_config(&self, id: &str, ip: Ipv4Addr) -> Result<()> {
        let is_origin = id.starts_with('o');
        let roles = if is_origin { r#""control", "origin""# } else { r#""edge""# };
        let region = if id == "e3" { "us" } else { "eu" };
        let control: Vec<String> = NODES[..3]
            .iter()
            .map(|(name, host)| format!("\"{name}@10.77.0.{host}:7400\""))
            .collect();
        let control = control.join(", ");
        let text = format!(
            r#"
[node]
id = "{id}"
region = "{region}"
data = "data/{id}"
roles = [{roles}]
shutdown_grace = "2s"
[cluster]
listen = "{ip}:7400"
control = [{control}]
ca = "certs/ca.pem"
cert = "certs/{id}.pem"
key = "certs/{id}.key"
[http]
advertise = "http://{ip}:8080"
[auth]
publish = "open"
allow_guests = true
"#
        );
        Ok(fs::write(self.work.join(format!("{id}.toml")), text)?)
    }

    /// Starts a node in its namespace; `ip netns exec` becomes the node, so its pid is the node's.
    fn start(&mut self, id: &'static str) -> Result<()> {
        let log = self.work.join(format!("{id}.log"));
        let log = fs::File::options().create(true).append(true).open(log)?;
        let child = Command::new("ip")
            .args(["netns", "exec", &format!("tw-{id}")])
            .arg(&self.binary)
            .args(["run", "--config"])
            .arg(self.work.join(format!("{id}.toml")))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()?;
        self.node(id)?.child = Some(child);
        Ok(())
    }

    async fn kill(&mut self, id: &str) -> Result<()> {
        let mut child = self.node(id)?.child.take().context("it runs")?;
        Ok(child.kill().await?)
    }

    /// Ends a node well and starts it again.
    async fn restart(&mut self, id: &'static str) -> Result<()> {
        self.signal(id, "TERM").await?;
        let mut child = self.node(id)?.child.take().context("it runs")?;
        timeout(PATIENCE, child.wait()).await.with_context(|| format!("{id} does not end"))??;
        self.start(id)
    }

    async fn signal(&mut self, id: &str, signal: &str) -> Result<()> {
        let child = self.node(id)?.child.as_ref().and_then(Child::id);
        let pid = child.context("it runs")?.to_string();
        run("kill", &[&format!("-{signal}"), &pid]).await.map(drop)
    }

    /// A command of the binary at a node, in its namespace.
    async fn command(&self, at: &str, args: &[&str]) -> Result<String> {
        let ns = format!("tw-{at}");
        let binary = self.binary.to_str().context("a path")?;
        run("ip", &[&["netns", "exec", &ns, binary], args].concat()).await
    }

    async fn status(&self) -> Result<serde_json::Value> {
        let out = self.command("e3", &["cluster", "status", "--json"]).await?;
        Ok(serde_json::from_str(&out)?)
    }

    /// Elections won so far. `cluster status` would add the time for which it waits for a dead node.
    fn elections(&self) -> usize {
        let log = |(id, _)| fs::read_to_string(self.work.join(format!("{id}.log")));
        NODES.into_iter().flat_map(log).map(|log| log.matches("elected leader").count()).sum()
    }

    /// Waits until every node is up and one leads.
    async fn whole(&self) -> Result<String> {
        let begun = Instant::now();
        let mut last = serde_json::Value::Null;
        while begun.elapsed() < PATIENCE {
            if let Ok(status) = self.status().await {
                let rows = status["nodes"].as_array().cloned().unwrap_or_default();
                let up = rows.iter().filter(|node| node["state"] == "up").count();
                if let (true, Some(leader)) = (up == NODES.len(), status["leader"].as_str()) {
                    return Ok(leader.to_owned());
                }
                last = status;
            }
            sleep(POLL).await;
        }
        bail!("the cluster did not come back: {last}")
    }

    async fn ready(&self, id: &str) -> Result<()> {
        let begun = Instant::now();
        while begun.elapsed() < PATIENCE {
            let told = self.command(id, &["cluster", "status", "--json"]).await.ok();
            let row = told.and_then(|told| serde_json::from_str(&told).ok());
            let up = row.is_some_and(|status: serde_json::Value| {
                let rows = status["nodes"].as_array().cloned().unwrap_or_default();
                rows.iter().any(|node| node["id"] == id && node["state"] == "up")
            });
            if up {
                return Ok(());
            }
            sleep(POLL).await;
        }
        bail!("{id} does not come back")
    }
}

async fn run(program: &str, args: &[&str]) -> Result<String> {
    let output = Command::new(program).args(args).kill_on_drop(true).output();
    let output = timeout(PATIENCE, output).await.with_context(|| format!("{args:?} hangs"))??;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {args:?}: {error}");
    Ok(text)
}

/// The node of each role in a run.
struct Cast {
    leader: &'static str,
    home: &'static str,
    ingest: &'static str,
}

fn cast(fault: Fault, leader: &str) -> Cast {
    let origins = ["o1", "o2", "o3"];
    let leader = origins.into_iter().find(|id| *id == leader).unwrap_or("o1");
    let others: Vec<&'static str> = origins.into_iter().filter(|id| *id != leader).collect();
    match fault {
        // The leader neither holds nor feeds the room.
        Fault::LeaderDies | Fault::DiskFull | Fault::DiskSlow | Fault::EdgeDies => {
            Cast { leader, home: others[0], ingest: others[1] }
        }
        Fault::HomeAndIngestDie => Cast { leader, home: others[0], ingest: others[0] },
        _ => Cast { leader, home: others[0], ingest: others[1] },
    }
}

async fn one_run(lab: &mut Lab, fault: Fault, number: usize) -> Result<Seen> {
    let leader = lab.whole().await?;
    let Cast { leader, home, ingest } = cast(fault, &leader);
    let name = format!("{}-{number}", fault.told().0);
    let room = format!("live/{name}");
    // The room comes to live where it is first pushed, and stays there when the push moves.
    let mut first = Publisher::connect(lab.at(home, 1935), "live", &name).await?;
    first.send(Duration::from_secs(2)).await?;
    first.finish().await?;
    let mut origins = vec![ingest];
    origins.extend(["o1", "o2", "o3"].into_iter().filter(|id| *id != ingest));
    let seen = Shared::default();
    let origins = origins.iter().map(|id| lab.at(id, 1935)).collect();
    let pushing = encoder::push(origins, name, Arc::clone(&seen));
    let edges = |ids: &[&str]| ids.iter().map(|id| lab.at(id, 8080)).collect::<Vec<_>>();
    let flv = tokio::spawn(watch_flv(edges(&["e1", "e2"]), room.clone(), Arc::clone(&seen)));
    let polled = if fault == Fault::EdgeDies { vec!["e2", "e3"] } else { vec!["e2", "e1", "e3"] };
    let hls = tokio::spawn(watch_playlist(edges(&polled), room.clone(), Arc::clone(&seen)));
    let llhls = tokio::spawn(watch_llhls(edges(&polled), room.clone(), Arc::clone(&seen)));
    // Until all of them have something to lose.
    sleep(Duration::from_secs(4)).await;
    ensure!(note(&seen, |seen| seen.is_watching()), "{room} does not play: {seen:?}");
    note(&seen, |seen| *seen = Seen::default());
    let struck = strike(lab, fault, &Cast { leader, home, ingest }).await;
    let mut outcome = note(&seen, |seen| seen.clone());
    pushing.abort();
    for task in [flv, hls, llhls] {
        task.abort();
    }
    outcome.led = struck?;
    for node in NODES.map(|(id, _)| id) {
        if lab.node(node)?.child.is_none() {
            lab.start(node)?;
        }
    }
    Ok(outcome)
}

/// Does it, and waits until what follows has been seen.
async fn strike(lab: &mut Lab, fault: Fault, cast: &Cast) -> Result<Option<Duration>> {
    let mut led = None;
    match fault {
        Fault::HomeDies | Fault::HomeAndIngestDie => lab.kill(cast.home).await?,
        Fault::EdgeDies => lab.kill("e1").await?,
        Fault::LeaderDies => {
            let elections = lab.elections();
            lab.kill(cast.leader).await?;
            let begun = Instant::now();
            while led.is_none() && begun.elapsed() < PATIENCE {
                led = (lab.elections() > elections).then(|| begun.elapsed());
                sleep(Duration::from_millis(20)).await;
            }
        }
        Fault::HomeStops => {
            lab.signal(cast.home, "STOP").await?;
            sleep(SPELL).await;
            lab.signal(cast.home, "CONT").await?;
        }
        Fault::HomeIsMute => {
            mute(cast.home, "add").await?;
            sleep(SPELL).await;
            mute(cast.home, "del").await?;
        }
        Fault::DiskFull => {
            let ballast = lab.work.join("data").join(cast.leader).join("ballast");
            // Fails when nothing more fits, which is what is wanted.
            let fill = format!("if=/dev/zero of={} bs=64k", ballast.display());
            let _ = Command::new("dd").args(fill.split(' ')).stderr(Stdio::null()).status().await;
            sleep(SPELL).await;
            fs::remove_file(ballast)?;
        }
        Fault::DiskSlow => {
            let disk = lab.work.join("data").join(cast.leader);
            let disk = disk.to_str().context("a path")?;
            let begun = Instant::now();
            while begun.elapsed() < SPELL {
                run("fsfreeze", &["--freeze", disk]).await?;
                sleep(Duration::from_millis(450)).await;
                run("fsfreeze", &["--unfreeze", disk]).await?;
                sleep(Duration::from_millis(20)).await;
            }
        }
        Fault::Drain => {
            lab.command("e3", &["cluster", "drain", cast.home]).await?;
        }
        Fault::Rolling => {
            let leader_last = |id: &&str| (id.starts_with('o'), *id == cast.leader);
            let mut ids = NODES.map(|(id, _)| id);
            ids.sort_by_key(leader_last);
            for id in ids {
                lab.command("e3", &["cluster", "drain", id]).await.or_else(ignore_last_origin)?;
                lab.restart(id).await?;
                lab.ready(id).await?;
            }
        }
    }
    sleep(AFTERMATH).await;
    if fault == Fault::Drain {
        lab.command("e3", &["cluster", "drain", cast.home, "--undo"]).await?;
    }
    Ok(led)
}

/// A drain that found no other place leaves the restart to do what it can.
fn ignore_last_origin(error: anyhow::Error) -> Result<String> {
    eprintln!("drain: {error:#}");
    Ok(String::new())
}

/// Loses all that a node sends; what it is sent still arrives.
async fn mute(id: &str, verb: &str) -> Result<()> {
    for (other, host) in NODES {
        if other != id {
            let target = format!("10.77.0.{host}/32");
            let ns = format!("tw-{id}");
            run("ip", &["-n", &ns, "route", verb, "blackhole", &target]).await?;
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut args = std::env::args_os().skip(1);
    let (binary, work) = (args.next(), args.next());
    let binary = PathBuf::from(binary.context("usage: faults BINARY FOLDER [FAULT…]")?);
    let work = PathBuf::from(work.context("usage: faults BINARY FOLDER [FAULT…]")?);
    let wanted: Vec<String> = args.filter_map(|arg| arg.into_string().ok()).collect();
    let runs: usize = std::env::var("RUNS").ok().and_then(|n| n.parse().ok()).unwrap_or(10);
    let nodes =
        NODES.map(|(id, host)| Node { id, ip: Ipv4Addr::new(10, 77, 0, host), child: None });
    let mut lab = Lab { work, binary, nodes: nodes.into() };
    certificates(&lab).await?;
    for (id, ip) in lab.nodes.iter().map(|node| (node.id, node.ip)).collect::<Vec<_>>() {
        lab.write_config(id, ip)?;
        lab.start(id)?;
    }
    lab.whole().await?;
    println!("{}", table::HEAD);
    let mut broken = 0;
    for fault in Fault::ALL {
        if !wanted.is_empty() && !wanted.iter().any(|name| name == fault.told().0) {
            continue;
        }
        let mut seen = Vec::new();
        for number in 0..runs {
            let run = one_run(&mut lab, fault, number).await;
            let run = run.with_context(|| format!("{fault:?}, run {number}"))?;
            eprintln!("{fault:?} {number}: {run:?}");
            seen.push(run);
        }
        broken += seen.iter().map(|seen| seen.broken).sum::<u32>();
        println!("{}", table::row(fault, &seen));
    }
    lab.whole().await?;
    ensure!(
        broken == 0,
        "numbers were lowered or repeated, or names had two contents: {broken} times"
    );
    Ok(())
}

async fn certificates(lab: &Lab) -> Result<()> {
    let binary = lab.binary.to_str().context("a path")?;
    let certs = lab.work.join("certs");
    let certs: &str = Path::to_str(&certs).context("a path")?;
    run(binary, &["certs", "init", "--dir", certs]).await?;
    for (id, host) in NODES {
        let ip = format!("10.77.0.{host}");
        run(binary, &["certs", "node", "--dir", certs, id, "--host", &ip]).await?;
    }
    Ok(())
}
