//! A seeded run on real processes that combines faults under pushes, viewers, chat, gifts, revocations and recording.
//!
//! [`schedule`] plans the faults, [`faults`] injects them, [`workloads`] record a [`history`], and [`checker`] judges
//! it. The seed fixes the schedule and the clients' choices, but not the timing of the processes. CONTRIBUTING.md lists
//! the variables of `make chaos`.

mod checker;
mod cluster;
mod faults;
mod history;
mod host;
mod schedule;
mod single;
mod workloads;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use testkit::process;
use tokio::process::Command;
use tokio::time::sleep;

use self::checker::{RECOVERY, Report};
use self::cluster::Cluster;
use self::history::{Event, History, Recorder};
use self::schedule::{Kind, NODES, Round};
use self::workloads::Workloads;

/// Time after [`RECOVERY`] in which every service must make progress: longer than a segment.
const FINAL_WINDOW: Duration = Duration::from_secs(4);
/// Violations that are printed for each rule.
const MAX_EXAMPLES: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Store {
    Sqlite,
    Postgres,
}

#[derive(Debug, Clone)]
struct Options {
    seed: u64,
    /// Of the planned faults. Start, procedures that take longer, and the final checks come on top.
    length: Duration,
    store: Store,
    kinds: Vec<Kind>,
    binary: PathBuf,
    /// A release that founds the cluster, and that nodes go back to.
    released: Option<PathBuf>,
    /// Whether the nodes are at three distant sites, and have WebRTC viewers.
    has_sites: bool,
    /// Whether the watched room is pushed by SRT instead of RTMP.
    is_srt: bool,
    /// Whether viewers poll often and record each frame, for [`single`].
    is_measurement: bool,
}

impl Options {
    fn new(seed: u64, seconds: u64, store: Store) -> Self {
        let (length, kinds) = (Duration::from_secs(seconds), Kind::ALL.into());
        Self {
            seed,
            length,
            store,
            kinds,
            binary: process::binary(),
            released: None,
            has_sites: false,
            is_srt: false,
            is_measurement: false,
        }
    }

    fn from_environment() -> Result<Self> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let number =
            |name, default| variable(name).map_or(Ok(default), |it| it.parse()).context(name);
        let store = match variable("CHAOS_STORE").as_deref() {
            None | Some("sqlite") => Store::Sqlite,
            Some("postgres") => Store::Postgres,
            Some(other) => bail!("CHAOS_STORE is {other}; use sqlite or postgres"),
        };
        let seed = number("CHAOS_SEED", rand::random::<u32>().into())?;
        let mut options = Self::new(seed, number("CHAOS_SECONDS", 300)?, store);
        if let Some(names) = variable("CHAOS_FAULTS") {
            let all = Kind::ALL.map(Kind::name);
            let kind = |name| {
                let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name);
                kind.with_context(|| {
                    format!("CHAOS_FAULTS has {name:?}; use any of {}", all.join(","))
                })
            };
            options.kinds = names.split(',').map(kind).collect::<Result<_>>()?;
        }
        options.has_sites = number("CHAOS_SITES", 3)? > 1;
        options.is_srt = match variable("CHAOS_INGEST").as_deref() {
            None | Some("rtmp") => false,
            Some("srt") => true,
            Some(other) => bail!("CHAOS_INGEST is {other}; use rtmp or srt"),
        };
        options.binary = variable("CHAOS_BINARY").map_or(options.binary, PathBuf::from);
        options.released = variable("TIDEWATER_RELEASED").map(PathBuf::from);
        Ok(options)
    }

    /// The schedule, of the selected kinds that the store and the builds allow.
    fn plan(&self, has_cluster_state: bool) -> Vec<Round> {
        let is_possible = |kind: &Kind| match kind {
            Kind::FreezeWrite | Kind::DatabaseRestart => self.store == Store::Postgres,
            Kind::Wipe | Kind::ChangedFile => has_cluster_state,
            // A move needs a finished upgrade.
            Kind::LedgerMove => {
                has_cluster_state && self.store == Store::Sqlite && self.released.is_none()
            }
            Kind::Build => self.released.is_some(),
            // The release has no bypasses.
            Kind::Cut => self.released.is_none(),
            _ => true,
        };
        let kinds: Vec<_> = self.kinds.iter().copied().filter(is_possible).collect();
        schedule::plan(self.seed, self.length, &kinds)
    }

    /// The command that repeats the run.
    fn command(&self) -> String {
        let (seed, seconds) = (self.seed, self.length.as_secs());
        let store = format!("{:?}", self.store).to_lowercase();
        let mut command =
            format!("make chaos CHAOS_SEED={seed} CHAOS_SECONDS={seconds} CHAOS_STORE={store}");
        command += if self.has_sites { "" } else { " CHAOS_SITES=1" };
        command += if self.is_srt { " CHAOS_INGEST=srt" } else { "" };
        if self.kinds != Kind::ALL {
            let names: Vec<_> = self.kinds.iter().map(|kind| kind.name()).collect();
            command += &format!(" CHAOS_FAULTS={}", names.join(","));
        }
        if self.binary != process::binary() {
            command += &format!(" CHAOS_BINARY={}", self.binary.display());
        }
        if let Some(released) = &self.released {
            command += &format!(" TIDEWATER_RELEASED={}", released.display());
        }
        command
    }
}

async fn run(options: &Options) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("chaos-").tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    println!("{}\nfiles and logs: {}", options.command(), dir.path().display());
    let recorder = Recorder::new();
    recorder.history().has_webrtc = options.has_sites;
    recorder.history().has_release = options.released.is_some();
    if let Err(error) = drive(dir.path(), options, &recorder).await {
        recorder.record(Event::Unexpected(format!("the run ended early: {error:#}")));
    }
    let history = std::mem::take(&mut *recorder.history());
    let report = checker::check(&history);
    println!("{}", summary(&history, &report));
    if report.violations.is_empty() {
        return Ok(());
    }
    let dir = dir.keep();
    let mut file = BufWriter::new(fs::File::create(dir.join("history.txt"))?);
    for (at, event) in &history.events {
        writeln!(file, "{:.3} {event:?}", at.as_secs_f64())?;
    }
    file.flush()?;
    let (failure, dir) = (failure(&history, &report)?, dir.display());
    bail!("{failure}logs of the nodes and history.txt: {dir}\nrepeat with: {}", options.command())
}

async fn drive(dir: &Path, options: &Options, recorder: &Recorder) -> Result<()> {
    let help = Command::new(&options.binary).args(["cluster", "ledger", "--help"]).output().await;
    let has_cluster_state =
        help.with_context(|| options.binary.display().to_string())?.status.success();
    let rounds = options.plan(has_cluster_state);
    ensure!(
        !rounds.is_empty(),
        "none of the selected faults is possible with this store and build"
    );

    let cluster = Arc::new(Cluster::new(dir, options, recorder).await?);
    cluster.start().await?;
    workloads::switch_recording_off(&cluster).await?;
    if options.released.is_some() {
        for node in NODES {
            faults::change_build(&cluster, node).await?;
            cluster.until_whole().await?;
        }
    }
    if options.store == Store::Sqlite {
        recorder.record(Event::Ledger("o1"));
    }
    if has_cluster_state {
        let ledger =
            if options.store == Store::Sqlite { "in SQLite on o1" } else { "in PostgreSQL" };
        cluster.until_status("o1", &[ledger]).await?;
        cluster.until_status("o1", &["for recordings"]).await?;
    }
    let workloads = Workloads::start(&cluster).await?;

    recorder.history().observed = recorder.now()..recorder.now();
    for round in &rounds {
        faults::run_round(&cluster, round).await?;
        sleep(round.pause).await;
        recorder.history().observed.end = recorder.now();
    }
    let repaired =
        recorder.history().faults.iter().map(|span| span.until).max().unwrap_or_default();
    sleep((repaired + RECOVERY + FINAL_WINDOW).saturating_sub(recorder.now())).await;
    recorder.history().observed.end = recorder.now();
    workloads.finish().await?;
    cluster.until_whole().await.map(drop)
}

fn summary(history: &History, report: &Report) -> String {
    let mut faults = BTreeMap::<_, usize>::new();
    for span in &history.faults {
        *faults.entry(span.kind.name()).or_default() += 1;
    }
    let list = |counts: &BTreeMap<&str, usize>| {
        counts.iter().map(|(what, count)| format!("\n{count:8} {what}")).collect::<String>()
    };
    format!("faults injected:{}\noperations checked:{}", list(&faults), list(&report.checked))
}

fn failure(history: &History, report: &Report) -> Result<String> {
    let mut text = "the history breaks these rules\n".to_owned();
    for (rule, details) in &report.violations {
        writeln!(text, "{rule:?} ({}):", details.len())?;
        details.iter().take(MAX_EXAMPLES).try_for_each(|detail| writeln!(text, "  {detail}"))?;
    }
    writeln!(text, "fault schedule:")?;
    history.faults.iter().try_for_each(|span| writeln!(text, "{span}"))?;
    Ok(text)
}

/// The two runs of `make test-all`.
fn short_runs() -> [Options; 2] {
    [Options::new(1, 60, Store::Sqlite), Options::new(2, 45, Store::Postgres)]
}

#[test]
fn short_runs_have_every_fault_that_needs_no_release() {
    let rounds: Vec<_> = short_runs().iter().flat_map(|options| options.plan(true)).collect();
    let has = |kind| rounds.iter().flat_map(|round| &round.faults).any(|fault| fault.kind == kind);
    assert_eq!(Kind::ALL.into_iter().filter(|kind| !has(*kind)).collect::<Vec<_>>(), [Kind::Build]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs libfaketime"]
async fn run_with_sqlite() -> Result<()> {
    run(&short_runs()[0]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn run_with_postgres() -> Result<()> {
    run(&short_runs()[1]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make chaos"]
async fn run_from_environment() -> Result<()> {
    run(&Options::from_environment()?).await
}
