//! The cost of a viewer with a token, by the pushed stream and by LL-HLS on HTTP/2, compared with LL-HLS on HTTP/1.1 for
//! guests and with MediaMTX.
//!
//! All servers receive a stream throughout, and the same audience visits them in turns. Viewers per core are
//! extrapolated from CPU time at this load, so they are good for ratios only.

use anyhow::Result;

use super::cases::Promise::AtLeast;
use super::cases::{EDGE, HOME, figure};
use super::mediamtx::MediaMtx;
use super::servers::Cluster;
use super::{Case, MeasureArgs, Measured, steady};
use crate::scenario::Options;

/// Turns of each server in a run.
const TURNS: u32 = 2;
/// A turn may end just before a part, and MediaMTX has the audio in a rendition that viewers do not fetch.
const MIN_DELIVERED: f64 = 0.88;
const NAMES: [&str; 4] = ["HTTP/2 with tokens", "HTTP/1.1 for guests", "pushed stream", "MediaMTX"];
const UNIT: &str = "viewers per core, extrapolated";

pub(super) fn measure(case: &Case, preset: Options, args: &MeasureArgs) -> Result<Measured> {
    let preset = Options { llhls: args.viewers.or(preset.llhls), ..preset };
    let private = Cluster::private(case, args, args.server_core)?;
    let public = Cluster::of(case, args)?;
    let peer = MediaMtx::start(&args.installed, args.server_core, &public.edge_identity())?;
    let mut scenarios = vec![
        private.options().over(preset.clone()),
        Options { http2: false, ..public.options().over(preset.clone()) },
    ];
    scenarios.extend(
        peer.iter()
            .map(|peer| Options { ca: Some(public.ca()), ..peer.options().over(preset.clone()) }),
    );
    let mut turns = scenarios.clone();
    turns.insert(2, Options { llhls: None, stream: preset.llhls, ..scenarios[0].clone() });
    steady::publishing(&scenarios, &|| take_turns(&turns, args.core))
}

fn take_turns(scenarios: &[Options], core: usize) -> Result<Measured> {
    steady::fill_windows(&scenarios[0])?;
    let mut problems = Vec::new();
    let mut cores = vec![[0.0; 2]; scenarios.len()];
    for _ in 0..TURNS {
        for ((options, name), cores) in scenarios.iter().zip(NAMES).zip(&mut cores) {
            let report = steady::watch(options.clone())?;
            let found = steady::problems(&report, options, MIN_DELIVERED, core);
            problems.extend(found.iter().map(|text| format!("{name}: {text}")));
            for process in [EDGE, HOME] {
                cores[process] += steady::cores(&report, process) / f64::from(TURNS);
            }
        }
    }
    let viewers = f64::from(scenarios[0].llhls.unwrap_or(0));
    let (tokens, guests) = (viewers / cores[0][EDGE], viewers / cores[1][EDGE]);
    let mut figures = vec![
        figure("load", viewers, "viewers", None),
        figure("edge, HTTP/2 with tokens", tokens, UNIT, None),
        figure("edge, HTTP/1.1 for guests", guests, UNIT, None),
        figure("HTTP/2 with tokens ÷ HTTP/1.1 for guests", tokens / guests, "", Some(AtLeast(0.7))),
        figure("edge, pushed stream with tokens", viewers / cores[2][EDGE], UNIT, None),
    ];
    if let Some([peer, _]) = cores.get(3) {
        // Its one process also ingests the stream, so our origin counts too.
        let [both, pushed] = [cores[0], cores[2]].map(|cores| cores[EDGE] + cores[HOME]);
        figures.extend([
            figure("edge and origin, HTTP/2 with tokens", viewers / both, UNIT, None),
            figure("MediaMTX, HTTP/2 for guests", viewers / peer, UNIT, None),
            figure("edge and origin ÷ MediaMTX", peer / both, "", Some(AtLeast(2.7))),
            figure("pushed stream ÷ MediaMTX", peer / pushed, "", Some(AtLeast(6.0))),
        ]);
    }
    Ok((figures, problems))
}
