//! The CPU and memory of a room, with many independent publishers; CPU also in comparison with a released build.

use std::path::Path;

use anyhow::Result;

use super::cases::Promise::{AtLeast, AtMost};
use super::cases::{EDGE, HOME, figure};
use super::servers::Cluster;
use super::{Case, MeasureArgs, Measured, load, steady};
use crate::process;
use crate::scenario::Options;

const MIN_DELIVERED: f64 = 0.97;
const UNIT: &str = "rooms per core, extrapolated";
const MIB: f64 = 1024.0 * 1024.0;

/// The cost of one room at the edge and at the origin.
struct Cost {
    cores: [f64; 2],
    bytes: [f64; 2],
    problems: Vec<String>,
}

pub(super) fn measure(case: &Case, preset: Options, args: &MeasureArgs) -> Result<Measured> {
    let rooms = args.rooms.or(preset.publishers);
    let options = Options { publishers: rooms, flv: rooms, ..preset };
    let per_core = |cores: [f64; 2]| (cores[EDGE] + cores[HOME]).recip();
    let Cost { cores, bytes, mut problems } = cost(&args.server, case, &options, args)?;
    let window_bytes = options.bitrate.unwrap_or(0) as f64 * 125.0 * steady::WINDOW_S;
    let mut figures = vec![
        figure("load", f64::from(rooms.unwrap_or(0)), "rooms", None),
        figure("edge and origin", per_core(cores), UNIT, None),
    ];
    for (role, process, most) in [("origin", HOME, 1.6), ("edge", EDGE, 1.7)] {
        let ratio = bytes[process] / window_bytes;
        figures.extend([
            figure(role, cores[process].recip(), UNIT, None),
            figure(format!("{role}: memory"), bytes[process] / MIB, "MiB per room", None),
            figure(format!("{role}: memory ÷ window"), ratio, "", Some(AtMost(most))),
        ]);
    }
    if let Some(released) = &args.released {
        let old = cost(released, case, &options, args)?;
        problems.extend(old.problems.iter().map(|problem| format!("release: {problem}")));
        let ratio = per_core(cores) / per_core(old.cores);
        figures.push(figure("release", per_core(old.cores), UNIT, None));
        figures.push(figure("edge and origin ÷ release", ratio, "", Some(AtLeast(1.0))));
    } else {
        eprintln!("  no comparison with a release (--released)");
    }
    Ok((figures, problems))
}

fn cost(binary: &Path, case: &Case, options: &Options, args: &MeasureArgs) -> Result<Cost> {
    let cluster = Cluster::start(binary, args.server_core, case.settings, case.scheme)?;
    let idle = cluster.pids().into_iter().map(process::usage).collect::<Result<Vec<_>>>()?;
    let report = load(&cluster, options.clone())?;
    let rooms = f64::from(report.publishers.0);
    let grown = |process: usize| report.servers[process].rss.saturating_sub(idle[process].rss);
    Ok(Cost {
        cores: [EDGE, HOME].map(|process| steady::cores(&report, process) / rooms),
        bytes: [EDGE, HOME].map(|process| grown(process) as f64 / rooms),
        problems: steady::problems(&report, options, MIN_DELIVERED, args.core),
    })
}
