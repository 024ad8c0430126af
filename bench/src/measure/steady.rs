//! Several audiences in turn for streams that keep running, and the check that each one was served in full.

use anyhow::Result;

use crate::report::{MAX_BUSY, Report};
use crate::run::{self, Show};
use crate::scenario::{Options, Protocol, Scenario};

/// The default of `hls.window_time`, in seconds. A playlist has its full length after this time.
pub(super) const WINDOW_S: f64 = 30.0;

/// Runs the publishers of all `scenarios` while `work` runs.
pub(super) fn publishing<T>(scenarios: &[Options], work: &dyn Fn() -> Result<T>) -> Result<T> {
    let Some((first, rest)) = scenarios.split_first() else { return work() };
    let scenario = Scenario::new(Options { warmup: Some(0.0), ..first.clone() })?;
    run::while_publishing(&scenario, || publishing(rest, work))
}

/// Runs the viewers and members of a scenario whose publishers are running.
pub(super) fn watch(options: Options) -> Result<Report> {
    let options = Options { rooms: options.publishers, publishers: None, ..options };
    run::run(&Scenario::new(options)?, Show::Nothing)
}

/// Keeps one viewer in each room until the windows are full.
pub(super) fn fill_windows(options: &Options) -> Result<()> {
    watch(Options {
        llhls: options.publishers,
        members: None,
        popularity: None,
        ramp: Some(1.0),
        warmup: Some(0.0),
        secs: Some(WINDOW_S),
        ..options.clone()
    })
    .map(drop)
}

/// Errors, refusals, and viewers that received less than `min_share` of the scenario's bitrate on average.
pub(super) fn faults(report: &Report, options: &Options, min_share: f64) -> Vec<String> {
    let bytes_each = options.bitrate.unwrap_or(0) as f64 * 125.0 * report.window.as_secs_f64();
    let mut faults = Vec::new();
    for row in &report.rows {
        let name = row.protocol.name();
        let reasons = row.reasons.iter().chain(row.room.iter().flat_map(|room| &room.refused));
        faults.extend(reasons.map(|(reason, count)| format!("{name}: {count} × {reason}")));
        if row.started < u64::from(row.viewers) {
            faults.push(format!("{name}: {} of {} started", row.started, row.viewers));
        }
        let share = row.bytes as f64 / (bytes_each * f64::from(row.viewers));
        if row.protocol != Protocol::Ws && share < min_share {
            faults.push(format!("{name}: {:.0} % delivered", share * 100.0));
        }
    }
    if let (_, _, lost @ 1..) = report.publishers {
        faults.push(format!("{lost} pushes lost"));
    }
    faults
}

/// The reasons why a run at a fixed load is doubtful: its [`faults`], and a busy load generator on `core`.
pub(super) fn problems(
    report: &Report,
    options: &Options,
    min_share: f64,
    core: usize,
) -> Vec<String> {
    let mut problems = faults(report, options, min_share);
    let busy = generator_busy(report, core);
    if busy > MAX_BUSY {
        problems.push(format!("invalid: the load generator's core was {:.0} % busy", busy * 100.0));
    }
    problems
}

/// Utilisation of the load generator's core. `own.busy` overstates it when several threads wait for each other.
pub(super) fn generator_busy(report: &Report, core: usize) -> f64 {
    report.cores_busy.get(&core).copied().unwrap_or(report.own.busy)
}

/// Cores that one of the server's processes used.
pub(super) fn cores(report: &Report, process: usize) -> f64 {
    report.servers.get(process).map_or(0.0, |server| server.cpu_s) / report.window.as_secs_f64()
}
