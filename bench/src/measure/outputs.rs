//! Costs of the RTMP outputs: players beside HTTP-FLV viewers, and restream targets.
//!
//! In: a scenario. Out: two runs of our own servers, a baseline and one with the output, and the figures of both.

use anyhow::{Result, ensure};

use super::cases::{EDGE, HOME, Output, Scheme, figure, per_cpu};
use super::servers::Cluster;
use super::{Case, Figure, MeasureArgs, Outcome, load};
use crate::report::Report;
use crate::scenario::Options;

/// Restream targets of the room: as many as it may have.
const TARGETS: u32 = 16;

/// Runs the scenario as it is, then with `output`.
pub(super) fn measure(
    case: &Case,
    options: Options,
    output: Output,
    args: &MeasureArgs,
) -> Result<Outcome> {
    let (start, server) = (|| Cluster::of(case, args), &args.server);
    let baseline = load(&start()?, options.clone())?;
    let cluster = start()?;
    let mut report = match output {
        Output::Players => {
            let play = Some(cluster.play_url());
            load(&cluster, Options { flv: Some(0), rtmpplay: options.flv, play, ..options })?
        }
        Output::Restream => {
            let platform = Cluster::start(server, args.core.into(), &[], Scheme::Http)?;
            for target in 0..TARGETS {
                let id = format!("t{target}");
                let url = format!("{}/live/{id}", platform.rtmp_url());
                cluster.command(server, &["room", "forward", "live/bench", &id, &url])?;
            }
            let report = load(&cluster, options)?;
            let sent = cluster.home_metric("tidewater_forward_sent_bytes_total");
            let watched = report.rows.iter().map(|row| row.bytes as f64).sum::<f64>();
            let skips = cluster.home_metric("tidewater_forward_jumps_total");
            let is_whole = sent >= Some(watched * f64::from(TARGETS)) && skips == Some(0.0);
            ensure!(is_whole, "targets missed media: {sent:?} bytes sent, {skips:?} skips");
            report
        }
    };
    report.problems.extend(baseline.problems.iter().map(|p| format!("baseline: {p}")));
    Ok(Outcome { report: Some(report), baseline: Some(baseline), ..Outcome::default() })
}

/// Figures of [`Output::Players`].
pub(super) fn players(outcome: &Outcome) -> Option<Vec<Figure>> {
    let (rtmp, flv) = (outcome.report.as_ref()?, outcome.baseline.as_ref()?);
    let each = |run: &Report| Some(cpu_ms(run, EDGE)? / f64::from(run.rows.first()?.viewers));
    let unit = "CPU-ms per minute and viewer";
    Some(vec![
        figure("RTMP", each(rtmp)?, unit, None),
        figure("HTTP-FLV", each(flv)?, unit, None),
        figure(
            "RTMP ÷ HTTP-FLV, CPU per byte",
            per_cpu(flv, EDGE)? / per_cpu(rtmp, EDGE)?,
            "",
            None,
        ),
    ])
}

/// Figures of [`Output::Restream`].
pub(super) fn restream(outcome: &Outcome) -> Option<Vec<Figure>> {
    let without = cpu_ms(outcome.baseline.as_ref()?, HOME)?;
    let each = (cpu_ms(outcome.report.as_ref()?, HOME)? - without) / f64::from(TARGETS);
    Some(vec![
        figure("home without targets", without, "CPU-ms per minute", None),
        figure("each target", each, "CPU-ms per minute", None),
    ])
}

/// Milliseconds of CPU that a process uses in a minute.
fn cpu_ms(report: &Report, process: usize) -> Option<f64> {
    Some(report.servers.get(process)?.cpu_s / report.window.as_secs_f64() * 60e3)
}
