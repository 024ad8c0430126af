//! The most browser-like viewers that one edge serves without a stall, an error or a refusal: by LL-HLS,
//! and then by the pushed stream.
//!
//! The cluster and its publishers run throughout; each step of the [`search`] brings a new audience. The origin runs
//! on a third core. Without one it shares the edge's: the load generator needs a whole core to saturate an edge.

mod search;

use anyhow::Result;

use super::cases::Promise::AtLeast;
use super::cases::{EDGE, HOME, figure};
use super::child::Cores;
use super::servers::Cluster;
use super::{Case, Figure, MeasureArgs, Measured, steady};
use crate::process;
use crate::report::Report;
use crate::scenario::Options;
use search::{Search, Step, Verdict};

/// Start of the names of the second search's figures.
pub(super) const PUSHED: &str = "pushed stream: ";

const MIN_DELIVERED: f64 = 0.98;
/// Share of the edge's core that other programs may use before a step is doubtful.
const MAX_FOREIGN: f64 = 0.15;

pub(super) fn measure(case: &Case, preset: Options, args: &MeasureArgs) -> Result<Measured> {
    let cluster = Cluster::private(case, args, origin_core(args))?;
    let preset = Options { publishers: args.rooms.or(preset.publishers), ..preset };
    let options = cluster.options().over(preset);
    steady::publishing(std::slice::from_ref(&options), &|| compare(&cluster, &options, args))
}

/// The origin's core: as given, or else an unused one, or else the edge's.
pub(super) fn origin_core(args: &MeasureArgs) -> Cores {
    let is_unused = |core: &usize| *core != args.core && !args.server_core.all().contains(core);
    let unused = || process::idle_times().into_keys().find(is_unused);
    args.origin_core.or_else(unused).map_or(args.server_core, Cores::from)
}

/// Share of the edge's cores that the cluster used.
fn edge_busy(report: &Report, args: &MeasureArgs) -> f64 {
    let cores = args.server_core.all();
    let is_shared = origin_core(args).all().any(|core| cores.contains(&core));
    let origin = if is_shared { steady::cores(report, HOME) } else { 0.0 };
    (steady::cores(report, EDGE) + origin) / cores.count() as f64
}

fn compare(cluster: &Cluster, options: &Options, args: &MeasureArgs) -> Result<Measured> {
    steady::fill_windows(options)?;
    let first = args.viewers.or(options.llhls).unwrap_or(1);
    let llhls = |count| Options { llhls: count, members: count, ..options.clone() };
    let (mut figures, mut problems) = find_limit(cluster, first, &llhls, args)?;
    let Some(polling) = figures.first().cloned() else { return Ok((figures, problems)) };
    let stream = |count| Options { llhls: None, stream: count, members: count, ..options.clone() };
    let (pushed, doubts) = find_limit(cluster, (polling.value * 1.5) as u32, &stream, args)?;
    problems.extend(doubts);
    // Of two lower bounds there is no ratio.
    if let Some(pushed) = pushed.first().filter(|_| !polling.is_lower_bound) {
        let ratio =
            figure("pushed stream ÷ LL-HLS", pushed.value / polling.value, "", Some(AtLeast(1.8)));
        figures.push(Figure { is_lower_bound: pushed.is_lower_bound, ..ratio });
    }
    figures
        .extend(pushed.into_iter().map(|it| Figure { name: format!("{PUSHED}{}", it.name), ..it }));
    Ok((figures, problems))
}

/// Searches from `first` viewers on, with the scenario that `audience` makes for a number of them.
fn find_limit(
    cluster: &Cluster,
    first: u32,
    audience: &dyn Fn(Option<u32>) -> Options,
    args: &MeasureArgs,
) -> Result<Measured> {
    let mut search = Search::new(first);
    let (mut best, mut problems) = (None, Vec::new());
    while let Some(viewers) = search.next() {
        cluster.wait_until_edge_admits()?;
        let options = &audience(Some(viewers));
        let report = steady::watch(options.clone())?;
        let step = judge(viewers, &report, options, args);
        let foreign = foreign_load(&report, args);
        if foreign > MAX_FOREIGN {
            problems.push(format!(
                "invalid: other programs used {:.0} % of the edge's core",
                foreign * 100.0
            ));
        }
        search.record(step);
        if step.verdict() == Verdict::Served {
            best = Some((step, report));
        }
    }
    let Some((step, report)) = best else {
        problems.push("partial: no step was served with a sound load generator".into());
        return Ok((Vec::new(), problems));
    };
    Ok((figures(step, &report, &audience(None), !search.found_edge_limit()), problems))
}

/// Evaluates and prints a step.
fn judge(viewers: u32, report: &Report, options: &Options, args: &MeasureArgs) -> Step {
    let mut faults = steady::faults(report, options, MIN_DELIVERED);
    for row in report.rows.iter().filter(|row| row.stalls + row.skipped > 0) {
        faults.push(format!("{} stalls, {} frames skipped", row.stalls, row.skipped));
    }
    let step = Step {
        viewers,
        is_faultless: faults.is_empty(),
        edge_busy: edge_busy(report, args),
        generator_busy: steady::generator_busy(report, args.core),
    };
    eprintln!(
        "  {viewers} viewers: edge's core {:.0} %, origin {:.0} %, generator's core {:.0} %: {}",
        step.edge_busy * 100.0,
        steady::cores(report, HOME) * 100.0,
        step.generator_busy * 100.0,
        if step.is_faultless { "no faults".into() } else { faults.join("; ") },
    );
    step
}

/// Share of the edge's cores that processes outside the cluster used.
fn foreign_load(report: &Report, args: &MeasureArgs) -> f64 {
    let cores = args.server_core.all();
    let busy: f64 = report.cores_busy.range(cores.clone()).map(|(_, busy)| busy).sum();
    busy / cores.count() as f64 - edge_busy(report, args)
}

fn figures(step: Step, report: &Report, options: &Options, is_lower_bound: bool) -> Vec<Figure> {
    let mut figures = vec![
        Figure { is_lower_bound, ..figure("viewers", step.viewers.into(), "", None) },
        figure("rooms", options.publishers.unwrap_or(0).into(), "", None),
        figure("edge's core used", step.edge_busy * 100.0, "%", None),
        figure("origin's CPU", steady::cores(report, HOME) * 100.0, "%", None),
        figure("load generator's core used", step.generator_busy * 100.0, "%", None),
        figure("edge: memory", report.servers[EDGE].rss as f64 / 1024.0 / 1024.0, "MiB", None),
    ];
    for (row, name) in report.rows.iter().zip(["video latency p99", "chat latency p99"]) {
        figures.extend(row.latency_ms.map(|latency| figure(name, latency.p99, "ms", None)));
    }
    figures
}
