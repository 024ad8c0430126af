//! Requests for a document of a live stream, and for a file with the same bytes at nginx.
//!
//! In: which document, and how it is asked for. Out: the answers of both servers, and their figures. With TLS both have
//! the same certificate.

use std::time::Duration;

use anyhow::{Context, Result};

use super::cases::{Document, EDGE, Promise, figure};
use super::peers::Nginx;
use super::servers::Cluster;
use super::{Case, Figure, MeasureArgs, Outcome};
use crate::dial::Target;
use crate::requests::{self, Answered, Load, Pattern, get};
use crate::run;
use crate::scenario::{Options, Scenario};
use crate::tail::{self, Tail};

/// Connections that keep asking.
const ASKING: u32 = 64;
/// Idle connections; the memory of the last 3,000 is measured.
const IDLE: u32 = 4000;
/// Their warm-up and measurement: 500 handshakes a second, so that few are in progress at once.
const IDLE_TIMES: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(9));
/// Time for which documents are asked for; those of a live stream stay longer.
const WARMUP: Duration = Duration::from_millis(500);
const MEASURE: Duration = Duration::from_secs(3);
/// Seconds until the stream has a segment. Only a playlist needs the preset's time, to have its full length.
const FIRST_SEGMENT_S: f64 = 3.5;

/// Asks the edge and nginx.
pub(super) fn measure(
    case: &Case,
    options: Options,
    document: Document,
    pattern: Pattern,
    args: &MeasureArgs,
) -> Result<Outcome> {
    let cluster = Cluster::of(case, args)?;
    let edge = Target { http2: options.http2, ..cluster.edge_target()? };
    let warmup = (document != Document::Playlist).then_some(FIRST_SEGMENT_S);
    // The stream's window fills meanwhile, and must not count as memory of connections.
    let options =
        Options { bitrate: options.bitrate.filter(|_| pattern != Pattern::Once), ..options };
    let own = Options { rtmp: Some(cluster.rtmp_url()), warmup, ..Options::default() };
    let (connections, (warmup, measure)) =
        if pattern == Pattern::Once { (IDLE, IDLE_TIMES) } else { (ASKING, (WARMUP, MEASURE)) };
    let load = |to, path, pid| Load { to, pattern, path, connections, warmup, measure, pid };
    let identity = edge.roots.is_some().then(|| cluster.edge_identity());
    let [ours, theirs] = run::while_publishing(&Scenario::new(own.over(options))?, || {
        let path = find(&edge, document)?;
        let (name, bytes) = (path.rsplit('/').next().unwrap_or_default(), get(&edge, &path)?);
        let nginx =
            Nginx::file(&args.installed, args.server_core, name, &bytes, identity.as_ref())?;
        let theirs = load(
            Target { address: nginx.address(), ..edge.clone() },
            format!("/{name}"),
            nginx.pid()?,
        );
        let ours = load(edge, path, cluster.pids()[EDGE]);
        if pattern != Pattern::Once {
            return requests::ask([ours, theirs]);
        }
        // Turns would make idle connections arrive in bursts.
        let ([ours], [theirs]) = (requests::ask([ours])?, requests::ask([theirs])?);
        Ok([ours, theirs])
    })?;
    Ok(Outcome { answered: Some((ours, theirs)), ..Outcome::default() })
}

/// The path of the newest such document.
fn find(edge: &Target, document: Document) -> Result<String> {
    let playlist = "/live/bench/main.m3u8";
    let text = String::from_utf8(get(edge, playlist)?.into()).context("the playlist is no text")?;
    let tail = Tail::read(&text).context("no media playlist")?;
    Ok(match document {
        Document::Playlist | Document::ShortPlaylist => playlist.to_owned(),
        Document::Part => tail::resolve(playlist, tail.part.context("no part is listed")?),
        Document::Segment => tail::resolve(playlist, tail.segment.context("no segment is listed")?),
    })
}

/// Figures of [`Pattern::Kept`].
pub(super) fn requests(outcome: &Outcome, ratio: Option<Promise>) -> Option<Vec<Figure>> {
    let (ours, theirs) = outcome.answered.as_ref()?;
    let mut figures = beside(rate(ours)?, rate(theirs)?, "requests per CPU-s", ratio);
    figures.push(figure("size", ours.bytes as f64 / ours.requests as f64 / 1e3, "KB", None));
    figures.push(figure("edge: p99", ours.times?.p99, "ms", None));
    figures.push(figure("nginx: p99", theirs.times?.p99, "ms", None));
    Some(figures)
}

/// Figures of [`Pattern::Handshakes`].
pub(super) fn handshakes(outcome: &Outcome) -> Option<Vec<Figure>> {
    let (ours, theirs) = outcome.answered.as_ref()?;
    Some(beside(rate(ours)?, rate(theirs)?, "handshakes per CPU-s", None))
}

/// Figures of [`Pattern::Once`].
pub(super) fn memory(outcome: &Outcome, ratio: Option<Promise>) -> Option<Vec<Figure>> {
    let (ours, theirs) = outcome.answered.as_ref()?;
    let each = |answered: &Answered| answered.grown / 1024.0 / answered.requests as f64;
    Some(beside(each(ours), each(theirs), "KiB per connection", ratio))
}

fn rate(answered: &Answered) -> Option<f64> {
    (answered.cpu_s > 0.0).then(|| answered.requests as f64 / answered.cpu_s)
}

fn beside(edge: f64, nginx: f64, unit: &'static str, ratio: Option<Promise>) -> Vec<Figure> {
    vec![
        figure("edge", edge, unit, None),
        figure("nginx", nginx, unit, None),
        figure("edge ÷ nginx", edge / nginx, "", ratio),
    ]
}
