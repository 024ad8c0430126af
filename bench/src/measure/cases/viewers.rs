//! The figures of measurements of viewers and publishers.

use super::super::Outcome;
use super::Promise::{self, AtLeast, AtMost};
use super::{EDGE, Figure, HOME, Peer, figure, per_cpu};
use crate::report::{Quantiles, Report, Row};

fn first(outcome: &Outcome) -> Option<&Row> {
    outcome.report.as_ref()?.rows.first()
}

pub(crate) fn pair(
    names: [&'static str; 2],
    quantiles: Quantiles,
    promises: [Option<Promise>; 2],
) -> Vec<Figure> {
    vec![
        figure(names[0], quantiles.p50, "ms", promises[0]),
        figure(names[1], quantiles.p99, "ms", promises[1]),
    ]
}

pub(crate) fn latency(
    outcome: &Outcome,
    p50: Option<Promise>,
    p99: Option<Promise>,
) -> Option<Vec<Figure>> {
    let quantiles = first(outcome)?.latency_ms?;
    Some(pair(["latency p50", "latency p99"], quantiles, [p50, p99]))
}

pub(crate) fn reload(outcome: &Outcome, p99: Promise) -> Option<Vec<Figure>> {
    let quantiles = first(outcome)?.reload_ms?;
    Some(pair(["playlist p50", "playlist p99"], quantiles, [None, Some(p99)]))
}

pub(crate) fn hinted(outcome: &Outcome) -> Option<Vec<Figure>> {
    let row = first(outcome)?;
    let mut figures = pair(["part p50", "part p99"], row.hinted_ms?, [None, Some(AtMost(200.0))]);
    figures.extend(pair(["playlist p50", "playlist p99"], row.reload_ms?, [None, None]));
    Some(figures)
}

pub(crate) fn low_latency(outcome: &Outcome) -> Option<Vec<Figure>> {
    let row = first(outcome)?;
    let mut figures = pair(["latency p50", "latency p99"], row.latency_ms?, [None, None]);
    figures.extend(pair(["playlist p50", "playlist p99"], row.reload_ms?, [None, None]));
    figures.push(figure(
        "sent",
        per_cpu(outcome.report.as_ref()?, EDGE)?,
        "MB per edge CPU-s",
        None,
    ));
    figures.push(figure("stalls", row.stalls as f64, "", Some(AtMost(0.0))));
    Some(figures)
}

pub(crate) fn cold_edge(outcome: &Outcome) -> Option<Vec<Figure>> {
    let quantiles = first(outcome)?.first_byte_ms?;
    let names = ["first byte p50", "first byte p99"];
    let mut figures = pair(names, quantiles, [None, Some(AtMost(800.0))]);
    figures.push(figure("upstreams", outcome.upstreams?, "", Some(AtMost(1.0))));
    Some(figures)
}

pub(crate) fn memory(outcome: &Outcome) -> Option<Vec<Figure>> {
    let edge = outcome.report.as_ref()?.servers.get(EDGE)?;
    let viewers = f64::from(first(outcome)?.viewers);
    let grown = (edge.rss as f64 - edge.rss_before as f64) / viewers / 1024.0;
    Some(vec![figure("memory", grown, "KiB per viewer", Some(AtMost(24.0)))])
}

pub(crate) fn ingest(outcome: &Outcome, promise: Option<Promise>) -> Option<Vec<Figure>> {
    let report = outcome.report.as_ref()?;
    let each = |report: &Report, process: usize| {
        let cpu = report.servers.get(process)?.cpu_s;
        Some(cpu / report.window.as_secs_f64() * 60.0 / f64::from(report.publishers.0))
    };
    let unit = "CPU-s per minute and stream";
    let home = each(report, HOME)?;
    let mut figures =
        vec![figure("home", home, unit, None), figure("edge", each(report, EDGE)?, unit, None)];
    for (peer, report) in &outcome.peers {
        let other = each(report, 0)?;
        figures.push(figure(peer.name(), other, unit, None));
        let ratio = format!("home ÷ {}", peer.name());
        figures.push(figure(ratio, home / other, "", promise));
    }
    Some(figures)
}

pub(crate) fn fanout(outcome: &Outcome, ratios: &[Promise]) -> Option<Vec<Figure>> {
    let report = outcome.report.as_ref()?;
    let unit = "MB per CPU-s";
    let edge = per_cpu(report, EDGE)?;
    let mut figures = vec![figure("edge", edge, unit, None)];
    figures.push(figure("edge and home", report.bytes_per_cpu_s()? / 1e6, unit, None));
    figures.extend(latency(outcome, None, Some(AtMost(500.0)))?);
    let memory = memory(outcome)?.pop()?;
    figures.push(Figure { name: "edge: memory".into(), ..memory });
    for ((peer, report), ratio) in outcome.peers.iter().zip(ratios) {
        let other = per_cpu(report, 0)?;
        figures.push(figure(peer.name(), other, unit, None));
        if !matches!(peer, Peer::SendLoop { .. }) {
            let memory = report.rss_per_viewer()? / 1024.0;
            figures.push(figure(
                format!("{}: memory", peer.name()),
                memory,
                "KiB per viewer",
                None,
            ));
        }
        figures.push(figure(format!("edge ÷ {}", peer.name()), edge / other, "", Some(*ratio)));
    }
    Some(figures)
}

pub(crate) fn carry(outcome: &Outcome) -> Option<Vec<Figure>> {
    let report = outcome.report.as_ref()?;
    let row = first(outcome)?;
    let share = report.servers.get(EDGE)?.cpu_s / report.window.as_secs_f64();
    let due = f64::from(row.viewers) * 2e6 / 8.0 * report.window.as_secs_f64();
    let mut figures = latency(outcome, None, Some(AtMost(500.0)))?;
    figures.push(figure("sent ÷ due", row.bytes as f64 / due, "", Some(AtLeast(0.95))));
    figures.push(figure("edge's core used", share * 100.0, "%", None));
    let carried = f64::from(row.viewers) / share;
    figures.push(figure("one core, extrapolated", carried, "viewers", Some(AtLeast(6000.0))));
    Some(figures)
}

/// The edge with TLS against the edge in cleartext behind nginx, by `rate` of each process.
pub(crate) fn terminated(
    outcome: &Outcome,
    unit: &'static str,
    rate: fn(&Report, usize) -> Option<f64>,
    ratio: Option<Promise>,
) -> Option<Vec<Figure>> {
    const PROXY: usize = 1;
    let edge = rate(outcome.report.as_ref()?, EDGE)?;
    let mut figures = vec![figure("edge", edge, unit, None)];
    figures.extend(latency(outcome, None, None)?);
    figures.push(Figure { promise: None, ..memory(outcome)?.pop()? });
    for (peer, report) in &outcome.peers {
        let (behind, nginx) = (rate(report, EDGE)?, rate(report, PROXY)?);
        let both = (behind.recip() + nginx.recip()).recip();
        figures.push(figure("nginx alone", nginx, unit, None));
        figures.push(figure(peer.name(), both, unit, None));
        figures.push(figure(format!("edge ÷ {}", peer.name()), edge / both, "", ratio));
    }
    Some(figures)
}
