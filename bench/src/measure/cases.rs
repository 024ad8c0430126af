//! The measurements, their meaning, and their targets.
//!
//! In: the results of a run. Out: figures with names and units. The scenarios are the files in `presets/`.

mod list;
mod room;
mod viewers;

use super::Outcome;
use super::documents::Document;
use super::outputs::Output;
use crate::report::Report;
use crate::requests::Pattern;
pub(crate) use list::CASES;

/// The edge's and the home's place among the server's processes.
pub(super) const EDGE: usize = 0;
pub(super) const HOME: usize = 1;

/// One measurement.
pub(crate) struct Case {
    /// Its name on the command line and in `RESULTS.md`.
    pub(crate) name: &'static str,
    /// Its description.
    pub(crate) about: &'static str,
    /// Its scenario.
    pub(crate) preset: &'static str,
    /// Further settings of our servers, as `--set` takes them.
    pub(crate) settings: &'static [&'static str],
    /// The way of viewers to the edge.
    pub(crate) scheme: Scheme,
    /// Whether the edge's metrics are read ten times a second, which costs it CPU.
    pub(crate) counts_upstreams: bool,
    /// The servers that run.
    pub(crate) setting: Setting,
    /// Most runs: what hardly varies need not be repeated.
    pub(crate) max_runs: u32,
    /// The figures of a run; none when it gave too little data.
    pub(crate) figures: fn(&Outcome) -> Option<Vec<Figure>>,
}

/// The servers that run under a measurement.
pub(crate) enum Setting {
    /// One home, one edge.
    Cluster,
    /// The same, and after it each of these under the same load.
    Beside(&'static [Peer]),
    /// One home and one edge without an output, then with it.
    Output(Output),
    /// Requests for a document of the cluster, and for the same bytes at nginx.
    Requests(Document, Pattern),
}

/// Servers that ours are compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    /// A bare send loop.
    SendLoop {
        /// Milliseconds between two sends to a viewer.
        interval_ms: u64,
    },
    /// nginx with its RTMP module: a push, played by RTMP.
    NginxRtmp {
        /// Whether it writes HLS of what is pushed.
        hls: bool,
    },
    /// nginx terminating TLS for an edge in cleartext.
    NginxTls,
    /// node-media-server: a push, watched by HTTP-FLV.
    NodeMediaServer,
    /// A bare repeater of messages.
    Repeater {
        /// Its way to repeat, as `bench repeater --by` takes it.
        by: &'static str,
    },
    /// A room on npm ws.
    Ws,
    /// A room on picows and uvloop.
    Picows,
    /// nginx with nchan.
    Nchan,
}

impl Peer {
    /// Its name in figures.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::SendLoop { .. } => "send loop",
            Self::NginxRtmp { .. } => "nginx-rtmp",
            Self::NodeMediaServer => "node-media-server",
            Self::Repeater { by: "tokio" } => "tokio broadcast",
            Self::Repeater { .. } => "send loop",
            Self::NginxTls => "nginx and edge",
            Self::Ws => "npm ws",
            Self::Picows => "picows",
            Self::Nchan => "nchan",
        }
    }
}

/// Ways in which viewers reach the edge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scheme {
    /// HTTP/1.1 in cleartext.
    Http,
    /// HTTP/1.1 over TLS.
    Https,
    /// HTTP/2 over TLS.
    Http2,
}

impl Case {
    /// Servers that run under the same load after ours.
    pub(crate) fn peers(&self) -> &'static [Peer] {
        if let Setting::Beside(peers) = self.setting { peers } else { &[] }
    }

    /// Whether servers of other makes run in it.
    pub(crate) fn compares(&self) -> bool {
        match self.setting {
            Setting::Cluster | Setting::Output(_) => false,
            Setting::Beside(peers) => peers
                .iter()
                .any(|peer| !matches!(peer, Peer::SendLoop { .. } | Peer::Repeater { .. })),
            Setting::Requests(..) => true,
        }
    }
}

/// One number.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Figure {
    /// Its name.
    pub(crate) name: String,
    /// Its value.
    pub(crate) value: f64,
    /// Of what.
    pub(crate) unit: &'static str,
    /// Its target.
    pub(crate) promise: Option<Promise>,
}

/// A bound on a figure.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Promise {
    /// No more than this.
    AtMost(f64),
    /// No less than this.
    AtLeast(f64),
}

impl Promise {
    pub(crate) fn holds(self, value: f64) -> bool {
        match self {
            Self::AtMost(bound) => value <= bound,
            Self::AtLeast(bound) => value >= bound,
        }
    }
}

pub(super) fn figure(
    name: impl Into<String>,
    value: f64,
    unit: &'static str,
    promise: Option<Promise>,
) -> Figure {
    Figure { name: name.into(), value, unit, promise }
}

/// Megabytes received for each CPU-second of one process.
pub(super) fn per_cpu(report: &Report, process: usize) -> Option<f64> {
    let bytes: u64 = report.rows.iter().map(|r| r.bytes).sum();
    let cpu = report.servers.get(process)?.cpu_s;
    (cpu > 0.0).then(|| bytes as f64 / 1e6 / cpu)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Options, Scenario};

    #[test]
    fn every_preset_is_a_scenario() {
        for case in CASES {
            let mut options: Options = toml::from_str(case.preset).unwrap();
            options.target = vec!["http://edge".into()];
            options.rtmp = Some("rtmp://home".into());
            let scenario = Scenario::new(options).unwrap();
            assert!(scenario.publishers > 0 || !scenario.viewers.is_empty(), "{}", case.name);
        }
        let mut names: Vec<_> = CASES.iter().map(|c| c.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), CASES.len());
    }
}
