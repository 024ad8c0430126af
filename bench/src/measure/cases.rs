//! The measurements, their meaning, and their targets.
//!
//! In: the results of a run. Out: figures with names and units. The scenarios are the files in `presets/`.

pub(super) mod room;
pub(super) mod viewers;

use serde::{Deserialize, Serialize};

use super::Outcome;
use crate::report::Report;
use crate::requests::Pattern;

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
    /// The figures of a run; none when it gave too little data. Settings of several runs compute their own.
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
    /// A search for the largest audience of one edge.
    Production,
    /// A cluster that requires tokens, one that admits guests, and MediaMTX.
    Browsers,
    /// Many rooms on this build, then on a released one.
    Density,
    /// WHEP viewers or SRT streams on a cluster, then on MediaMTX.
    Realtime(Load),
}

/// The load of [`Setting::Realtime`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    /// Viewers of one room.
    Whep,
    /// Publishers, each in a room of its own.
    Srt,
    /// Rooms that pull from this URL of another MediaMTX, whose address replaces `HOST`.
    Pull(&'static str),
    /// SRT players of one room.
    SrtPlayers,
}

/// Documents that are requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Document {
    /// The media playlist.
    Playlist,
    /// The same while it lists one segment.
    ShortPlaylist,
    /// A part.
    Part,
    /// A segment.
    Segment,
}

/// An output that is measured against a run without it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Output {
    /// RTMP players in place of the scenario's HTTP-FLV viewers.
    Players,
    /// Pushes to a second cluster, which shares the core of the load generator.
    Restream,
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
            Setting::Cluster | Setting::Output(_) | Setting::Production | Setting::Density => false,
            Setting::Beside(peers) => peers
                .iter()
                .any(|peer| !matches!(peer, Peer::SendLoop { .. } | Peer::Repeater { .. })),
            Setting::Requests(..) | Setting::Browsers | Setting::Realtime(_) => true,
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
    /// Whether the true value may be higher, because the measurement reached its own limit first.
    pub(crate) is_lower_bound: bool,
    /// Of what.
    pub(crate) unit: &'static str,
    /// Its target.
    pub(crate) promise: Option<Promise>,
}

/// A bound on a figure.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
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
    Figure { name: name.into(), value, is_lower_bound: false, unit, promise }
}

/// Megabytes received for each CPU-second of one process.
pub(super) fn per_cpu(report: &Report, process: usize) -> Option<f64> {
    let bytes: u64 = report.rows.iter().map(|r| r.bytes).sum();
    let cpu = report.servers.get(process)?.cpu_s;
    (cpu > 0.0).then(|| bytes as f64 / 1e6 / cpu)
}
