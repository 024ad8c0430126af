//! Scenario of a run: a preset file, the command line on top of it, and the rules for both.
//!
//! In: TOML and arguments. Out: a checked [`Scenario`]. Every figure in a preset has the name of its command line
//! option, with underscores.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

mod crowd;
mod options;
mod share;
mod talk;

pub use crowd::{Arrivals, Parts, Popularity};
pub use options::{Options, Secret};
pub use talk::{Form, Talk};

/// Protocols of viewers and members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// FLV over HTTP.
    Flv,
    /// FLV over WebSocket.
    WsFlv,
    /// The pushed stream.
    Stream,
    /// HLS by whole segments.
    Hls,
    /// HLS by parts and blocking reload.
    LlHls,
    /// RTMP play.
    Rtmp,
    /// A room's interaction over WebSocket.
    Ws,
}

impl Protocol {
    /// Its name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Flv => "flv",
            Self::WsFlv => "wsflv",
            Self::Stream => "stream",
            Self::Hls => "hls",
            Self::LlHls => "llhls",
            Self::Rtmp => "rtmp",
            Self::Ws => "ws",
        }
    }
}

/// A room's name in its two parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Room {
    /// The part before the slash.
    pub app: String,
    /// The part behind it.
    pub name: String,
}

impl Room {
    fn parse(text: &str) -> Result<Self> {
        let Some((app, name)) = text.split_once('/') else { bail!("room {text}: write app/name") };
        ensure!(!app.is_empty() && !name.is_empty(), "room {text}: write app/name");
        Ok(Self { app: app.to_owned(), name: name.to_owned() })
    }

    /// The path this pattern gives.
    #[must_use]
    pub fn path(&self, pattern: &str, query: &str) -> String {
        let path = pattern.replace("{app}", &self.app).replace("{name}", &self.name);
        if query.is_empty() { path } else { format!("{path}?{query}") }
    }
}

/// A checked scenario.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// Edges, as `host:port`.
    pub targets: Vec<String>,
    /// Whether they speak TLS.
    pub is_tls: bool,
    /// The origin, as `host:port`; present if there are publishers.
    pub rtmp: Option<String>,
    /// The address RTMP is played from, as `host:port`; present if there are such players.
    pub play: Option<String>,
    /// Rooms to watch; publisher n pushes to room n.
    pub rooms: Vec<Room>,
    /// Number of publishers: none, or one for each room.
    pub publishers: u32,
    /// Number of viewers of each protocol; none with zero.
    pub viewers: Vec<(Protocol, u32)>,
    /// Length of the measurement.
    pub measure: Duration,
    /// Length of the warm-up before it.
    pub warmup: Duration,
    /// Time for viewers to arrive.
    pub ramp: Duration,
    /// Activity of members.
    pub talk: Talk,
    /// The rest, as given.
    pub options: Options,
}

const DEFAULT_ROOM: &str = "live/bench";
const DEFAULT_SECS: f64 = 20.0;
const DEFAULT_WARMUP: f64 = 3.0;
/// Viewers that arrive within a second unless a ramp is set.
const ARRIVALS_PER_SECOND: f64 = 1000.0;
/// Every so manieth viewer is timed unless said otherwise.
pub const TIMED_EVERY: u32 = 50;

impl Scenario {
    /// Checks `options`.
    ///
    /// # Errors
    /// Which option is missing or contradicts another.
    pub fn new(options: Options) -> Result<Self> {
        let scenario = Self::share(options)?;
        let is_something = !scenario.viewers.is_empty() || scenario.publishers > 0;
        ensure!(is_something, "nothing to do: no viewer and no publisher");
        Ok(scenario)
    }

    /// Checks one process's share of a scenario, which may be nothing.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub(crate) fn share(options: Options) -> Result<Self> {
        let viewers = options.viewers_by_protocol();
        let needs_target = viewers.iter().any(|(protocol, _)| *protocol != Protocol::Rtmp);
        ensure!(
            !needs_target || !options.target.is_empty(),
            "--target: say where viewers ask, http://HOST:PORT"
        );
        let mut targets = Vec::new();
        let mut watched = None;
        let is_tls = options.target.first().is_some_and(|url| url.starts_with("https:"));
        let (scheme, port) = if is_tls { ("https", 443) } else { ("http", 80) };
        for target in &options.target {
            let url = crate::net::Url::parse(target, scheme, port)?;
            if !url.path.is_empty() {
                watched = Some(url.path.trim_start_matches('/').to_owned());
            }
            targets.push(url.authority);
        }
        let publishers = options.publishers.unwrap_or(0);
        let rtmp = match (&options.rtmp, publishers) {
            (_, 0) => None,
            (None, _) => bail!("--publishers: say where they push, --rtmp rtmp://HOST:PORT"),
            (Some(url), _) => Some(crate::net::Url::parse(url, "rtmp", 1935)?.authority),
        };
        let play = match (&options.play, &options.rtmp, options.rtmpplay.unwrap_or(0)) {
            (_, _, 0) => None,
            (None, None, _) => bail!("--rtmpplay: say where they play, --play rtmp://HOST:PORT"),
            (Some(url), _, _) | (None, Some(url), _) => {
                Some(crate::net::Url::parse(url, "rtmp", 1935)?.authority)
            }
        };
        let stem = options.room.clone().or(watched).unwrap_or_else(|| DEFAULT_ROOM.to_owned());
        let stem = Room::parse(&stem)?;
        let spread = options.rooms.unwrap_or(1);
        ensure!(spread > 0, "--rooms 0");
        ensure!(spread == 1 || publishers == 0, "--rooms: each publisher has a room of its own");
        let rooms = match publishers.max(spread) {
            1 => vec![stem],
            n => (0..n)
                .map(|i| Room { app: stem.app.clone(), name: format!("{}-{i}", stem.name) })
                .collect(),
        };
        let total: u32 = viewers.iter().map(|(_, n)| n).sum();
        let seconds = |name: &str, value: f64| {
            Duration::try_from_secs_f64(value).with_context(|| format!("--{name} {value}"))
        };
        let ramp = options.ramp.unwrap_or(f64::from(total) / ARRIVALS_PER_SECOND);
        if let Some(visit) = options.visit {
            ensure!(visit >= 1.0, "--visit {visit}: must be at least 1 second");
        }
        let talk = Talk::new(&options, rooms.len() as u32)?;
        Ok(Self {
            targets,
            is_tls,
            rtmp,
            play,
            rooms,
            publishers,
            viewers,
            measure: seconds("secs", options.secs.unwrap_or(DEFAULT_SECS))?,
            warmup: seconds("warmup", options.warmup.unwrap_or(DEFAULT_WARMUP))?,
            ramp: seconds("ramp", ramp)?,
            talk,
            options,
        })
    }

    /// Whether viewer `index` of a protocol is parsed and timed.
    #[must_use]
    pub fn is_timed(&self, index: u32) -> bool {
        index.is_multiple_of(self.options.timed_every.unwrap_or(TIMED_EVERY).max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str) -> Options {
        toml::from_str(text).unwrap()
    }

    fn refused(text: &str) -> String {
        Scenario::new(options(text)).unwrap_err().to_string()
    }

    #[test]
    fn the_command_line_is_over_the_preset() {
        let preset = options("target = ['http://a']\nflv = 10\nsecs = 5\npid = [1]");
        let own = Options { flv: Some(20), pid: vec![2, 3], ..Options::default() };
        let scenario = Scenario::new(own.over(preset)).unwrap();
        assert_eq!(scenario.viewers, [(Protocol::Flv, 20)]);
        assert_eq!(scenario.measure, Duration::from_secs(5));
        assert_eq!(scenario.options.pid, [2, 3]);
        assert_eq!(scenario.targets, ["a:80"]);
    }

    #[test]
    fn rooms_follow_publishers() {
        let text = "target = ['http://a/live/x']\nrtmp = 'rtmp://o'\npublishers = ";
        let rooms = |n: u32| Scenario::new(options(&format!("{text}{n}\nhls = 1"))).unwrap().rooms;
        assert_eq!(rooms(0)[0].name, "x");
        assert_eq!(rooms(1)[0].name, "x");
        assert_eq!(rooms(3)[2].path("/{app}/{name}.flv", "t=1"), "/live/x-2.flv?t=1");
    }

    #[test]
    fn impossible_scenarios_are_rejected() {
        assert!(refused("flv = 1").contains("--target"));
        assert!(refused("target = ['http://a', 'https://b']\nflv = 1").contains("http://"));
        assert!(refused("target = ['http://a']").contains("nothing to do"));
        assert!(refused("members = 5").contains("--target"));
        assert!(refused("target = ['http://a']\nmembers = 5\nchat_rate = 9").contains("--members"));
        assert!(refused("target = ['http://a']\nflv = 1\nvisit = 0").contains("--visit 0"));
        assert!(refused("rtmpplay = 1").contains("--play"));
        assert!(refused("target = ['http://a']\npublishers = 1").contains("--rtmp"));
        assert!(refused("target = ['http://a']\nflv = 1\nsecs = -1").contains("--secs -1"));
        assert!(toml::from_str::<Options>("flvs = 1").is_err());
    }
}
