//! The named measurements: a cluster of separate processes, a scenario, three runs, medians.
//!
//! In: the server's binary and which measurements to make. Out: rows of `RESULTS.md`. Server and load
//! generator have a core each; home and edge share the server's, unless `production` finds a third. Both sides of a ratio
//! run one after the other, alternating, so that a busy machine disturbs them alike.

mod browsers;
pub(crate) mod builds;
mod cases;
pub(crate) mod child;
mod density;
mod documents;
mod list;
mod mediamtx;
mod outputs;
pub(crate) mod peers;
mod production;
mod realtime;
mod results;
mod rooms;
pub(crate) mod servers;
mod steady;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::report::Report;
use crate::requests::Answered;
use crate::run::{self, Show};
use crate::scenario::{Form, Options, Scenario};
pub(crate) use cases::{Case, Figure, Peer, Scheme, Setting};
use child::Cores;
pub(crate) use list::CASES;
use peers::{Nginx, NodeMediaServer};
use results::{Record, Results, Setup, headline};
use rooms::Repeater;
use servers::{Cluster, SendLoop, Upstreams};

/// Size of messages to other servers: as many bytes as ours have with the protocol's fields around them.
const PLAIN_BYTES: usize = 200;
/// Additional runs of a headline measurement that replace doubtful ones.
const SPARE_RUNS: u32 = 2;

/// The options of `bench measure`.
#[derive(Debug, Clone, Args)]
pub(crate) struct MeasureArgs {
    /// Benchmarks to run; by default, all
    names: Vec<String>,
    /// Run only the benchmarks in the headline of RESULTS.md
    #[arg(long, conflicts_with_all = ["names", "peers"])]
    headline: bool,
    /// Server binary
    #[arg(long, value_name = "FILE", default_value = "target/release/tidewater")]
    server: PathBuf,
    /// Second server binary to compare with; the two run alternately, and the table shows the ratio of their results
    #[arg(long, value_name = "FILE", conflicts_with_all = ["out", "peers"])]
    against: Option<PathBuf>,
    /// Second set of CPU cores for the server, compared in the same way as --against
    #[arg(long, value_name = "CORES", conflicts_with_all = ["out", "peers"])]
    against_core: Option<Cores>,
    /// Released server binary that `rooms` compares with
    #[arg(long, value_name = "FILE", conflicts_with = "against")]
    released: Option<PathBuf>,
    /// Viewers in `llhls-h2`, `whep` and the first step of `production`; by default, as in their presets
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    viewers: Option<u32>,
    /// Rooms in `rooms` and `production`; by default, as in their presets
    #[arg(long, value_name = "N", conflicts_with = "out", value_parser = clap::value_parser!(u32).range(1..))]
    rooms: Option<u32>,
    /// Number of runs per benchmark; the median is reported
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=99))]
    runs: u32,
    /// CPU core or cores for the server, such as 0-3
    #[arg(long, value_name = "CORES", default_value = "0")]
    server_core: Cores,
    /// CPU core for the load generator
    #[arg(long, value_name = "CORE", default_value_t = 1)]
    core: usize,
    /// CPU core for the origin in `production`; by default, an unused one, or else the edge's
    #[arg(long, value_name = "CORE")]
    origin_core: Option<usize>,
    /// Update the rows of the measured benchmarks in this results page, and in the .jsonl, .svg and -all.md files beside it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Regenerate the pages of --out from the recorded figures, without measuring
    #[arg(long, requires = "out", conflicts_with_all = ["names", "headline", "peers"])]
    render: bool,
    /// Run only the comparisons with third-party servers
    #[arg(long)]
    peers: bool,
    /// Directory into which scripts/compare.sh installs third-party servers
    #[arg(long, value_name = "FOLDER", default_value = "target/compare")]
    installed: PathBuf,
    /// List the available benchmarks
    #[arg(long)]
    list: bool,
}

/// Measures; says whether every figure can be believed.
pub(crate) fn measure(args: &MeasureArgs) -> Result<bool> {
    if args.list {
        for case in CASES {
            println!("{:<22}{}", case.name, case.about);
        }
        return Ok(true);
    }
    if let Some(path) = args.out.as_ref().filter(|_| args.render) {
        return Results::read(path)?.write(path).map(|()| true);
    }
    let cases = chosen(args)?;
    for server in
        [Some(&args.server), args.against.as_ref(), args.released.as_ref()].into_iter().flatten()
    {
        ensure!(server.exists(), "{} is not there: cargo build --release", server.display());
    }
    ensure!(args.server_core != args.core.into(), "server and load generator need a core each");
    crate::limits::pin(args.core)?;
    if args.against.is_some() || args.against_core.is_some() {
        let server = args.against.as_ref().unwrap_or(&args.server).clone();
        let server_core = args.against_core.unwrap_or(args.server_core);
        return builds::compare(&cases, &MeasureArgs { server, server_core, ..args.clone() }, args);
    }
    let mut recorded = args.out.as_deref().map(Results::read).transpose()?.unwrap_or_default();
    let (setup, mut measured) = (Setup::here(args)?, Results::default());
    let mut believed = true;
    for case in cases {
        let (runs, is_complete) = repeat(case, args)?;
        setup.ensure_same_binary(&args.server)?;
        believed &= is_complete;
        let record = Record::new(case, &runs, setup.clone());
        measured.replace(record.clone());
        if let Some(path) = &args.out {
            recorded.replace(record);
            recorded.write(path)?;
        }
    }
    print!("{}", measured.tables());
    Ok(believed)
}

/// All runs of a measurement, and whether as many were sound as requested.
fn repeat(case: &Case, args: &MeasureArgs) -> Result<(Vec<Measured>, bool)> {
    let count = args.runs.min(case.max_runs);
    let is_published = args.out.is_some() && headline::includes(case.name);
    let (mut runs, mut sound) = (Vec::new(), 0);
    for number in 1..=count + if is_published { SPARE_RUNS } else { 0 } {
        eprintln!("{} {number}/{count}: {}", case.name, case.about);
        let (figures, problems) = once(case, case.peers(), args).with_context(|| case.name)?;
        for figure in &figures {
            let bound = if figure.is_lower_bound { "at least " } else { "" };
            eprintln!("  {}: {bound}{:.2} {}", figure.name, figure.value, figure.unit);
        }
        problems.iter().for_each(|problem| eprintln!("  {problem}"));
        sound += u32::from(problems.is_empty());
        runs.push((figures, problems));
        if sound == count {
            break;
        }
    }
    Ok((runs, sound == count))
}

fn chosen(args: &MeasureArgs) -> Result<Vec<&'static Case>> {
    if args.names.is_empty() {
        let cases = CASES.iter().filter(|case| !args.peers || case.compares());
        let cases = cases.filter(|case| !args.headline || headline::includes(case.name));
        return Ok(cases.filter(|case| is_possible(case, args)).collect());
    }
    let find = |name: &String| {
        let case = CASES.iter().find(|case| case.name == name);
        case.with_context(|| format!("there is no measurement {name}: see bench measure --list"))
    };
    args.names.iter().map(find).collect()
}

/// Whether the case can be measured with what is installed; says what is missing.
fn is_possible(case: &Case, args: &MeasureArgs) -> bool {
    let possible = match case.setting {
        Setting::Requests(..) => peers::has_nginx(&args.installed),
        _ => true,
    };
    if !possible {
        eprintln!("{}: left out, nginx is not installed (scripts/compare.sh)", case.name);
    }
    possible
}

/// Results of one run of a measurement.
#[derive(Default)]
pub(crate) struct Outcome {
    /// Ours; none where documents were asked for.
    pub(crate) report: Option<Report>,
    /// Ours without the output that is measured.
    pub(crate) baseline: Option<Report>,
    /// The most upstream subscriptions the edge had at once.
    pub(crate) upstreams: Option<f64>,
    /// The runs of the servers beside it.
    pub(crate) peers: Vec<(Peer, Report)>,
    /// Our answers and nginx's, where documents were asked for.
    pub(crate) answered: Option<(Answered, Answered)>,
}

impl Outcome {
    /// Reasons why its figures cannot be believed.
    fn problems(&self) -> Vec<String> {
        let mut problems: Vec<_> =
            self.report.iter().flat_map(|report| report.problems.clone()).collect();
        if let Some((ours, theirs)) = &self.answered {
            problems.extend(ours.problems.iter().cloned());
            problems.extend(theirs.problems.iter().map(|problem| format!("nginx: {problem}")));
        }
        for (peer, report) in &self.peers {
            problems.extend(
                report.problems.iter().map(|problem| format!("{}: {problem}", peer.name())),
            );
        }
        problems
    }
}

/// The figures of a run, and the reasons why they are doubtful.
type Measured = (Vec<Figure>, Vec<String>);

/// One run of a measurement, then of each of `peers`; the figures and what is wrong with them.
fn once(case: &Case, peers: &[Peer], args: &MeasureArgs) -> Result<Measured> {
    let options: Options =
        toml::from_str(case.preset).with_context(|| format!("the preset of {}", case.name))?;
    let options = Options { http2: case.scheme == Scheme::Http2, ..options };
    let mut outcome = match case.setting {
        Setting::Requests(document, pattern) => {
            documents::measure(case, options.clone(), document, pattern, args)?
        }
        Setting::Production => return production::measure(case, options, args),
        Setting::Browsers => return browsers::measure(case, options, args),
        Setting::Realtime(load) => return realtime::measure(case, load, &options, args),
        Setting::Density => return density::measure(case, options, args),
        Setting::Output(output) => outputs::measure(case, options.clone(), output, args)?,
        Setting::Cluster | Setting::Beside(_) => watch(case, options.clone(), args)?,
    };
    for peer in peers {
        match beside(*peer, case, options.clone(), args)? {
            Some(report) => outcome.peers.push((*peer, report)),
            None => eprintln!("  {} is not installed (scripts/compare.sh)", peer.name()),
        }
    }
    let problems = outcome.problems();
    let too_little =
        || format!("a figure is missing: the run gave too little data: {}", problems.join("; "));
    Ok(((case.figures)(&outcome).with_context(too_little)?, problems))
}

/// Our own servers under the case's load.
fn watch(case: &Case, options: Options, args: &MeasureArgs) -> Result<Outcome> {
    let cluster = Cluster::of(case, args)?;
    let upstreams = case.counts_upstreams.then(|| cluster.watch_upstreams());
    let report = load(&cluster, options)?;
    Ok(Outcome {
        report: Some(report),
        upstreams: upstreams.map(Upstreams::most),
        ..Outcome::default()
    })
}

/// Runs a scenario against `cluster`.
fn load(cluster: &Cluster, options: Options) -> Result<Report> {
    run::run(&Scenario::new(cluster.options().over(options))?, Show::Nothing)
}

/// Another server under the same load; none if it is not installed.
fn beside(peer: Peer, case: &Case, options: Options, args: &MeasureArgs) -> Result<Option<Report>> {
    let core = args.server_core;
    let run = |own: Options| {
        run::run(&Scenario::new(own.over(options.clone()))?, Show::Nothing).map(Some)
    };
    match peer {
        Peer::SendLoop { interval_ms } => {
            let kbits = options.bitrate.context("the preset needs a bit rate")?;
            let server = SendLoop::start(interval_ms, kbits, core)?;
            run(Options {
                target: vec![server.url()],
                publishers: Some(0),
                pid: vec![server.pid()],
                ..Options::default()
            })
        }
        Peer::NginxRtmp { .. } | Peer::NginxTls if !peers::has_nginx(&args.installed) => Ok(None),
        Peer::NginxTls => {
            let cluster = Cluster::start(&args.server, core, case.settings, Scheme::Http)?;
            let (edge, identity) = (cluster.edge_address(), cluster.edge_identity());
            let proxy = Nginx::proxy(&args.installed, core, edge, &identity)?;
            run(Options {
                target: vec![proxy.url()],
                rtmp: Some(cluster.rtmp_url()),
                ca: Some(cluster.ca()),
                pid: vec![cluster.pids()[cases::EDGE], proxy.pid()?],
                ..Options::default()
            })
        }
        Peer::NginxRtmp { hls } => {
            let server = Nginx::rtmp(&args.installed, core, hls)?;
            run(Options {
                rtmp: Some(server.rtmp_url()),
                flv: Some(0),
                // Without players where HLS is written: viewers would take files.
                rtmpplay: options.flv.filter(|_| !hls),
                pid: vec![server.pid()?],
                ..Options::default()
            })
        }
        Peer::Repeater { .. } | Peer::Ws | Peer::Picows | Peer::Nchan => {
            let Some(server) = Repeater::start(peer, &args.installed, core)? else {
                return Ok(None);
            };
            run(Options {
                target: vec![server.url()],
                form: Some(Form::Plain),
                chat_bytes: Some(PLAIN_BYTES),
                pid: vec![server.pid()],
                ..Options::default()
            })
        }
        Peer::NodeMediaServer => {
            if !peers::has_node_media_server(&args.installed) {
                return Ok(None);
            }
            let server = NodeMediaServer::start(core, &args.installed)?;
            run(Options {
                target: vec![server.url()],
                rtmp: Some(server.rtmp_url()),
                pid: vec![server.pid()],
                ..Options::default()
            })
        }
    }
}
