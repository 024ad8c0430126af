//! Scenario of a run: a preset file, the command line on top of it, and the rules for both.
//!
//! In: TOML and arguments. Out: a checked [`Scenario`]. Every figure in a preset has the name of its command line
//! option, with underscores.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use serde::{Deserialize, Serialize};

mod crowd;
mod share;
mod talk;

pub use crowd::{Arrivals, Parts, Popularity};
pub use talk::{Form, Talk};

/// Protocols of viewers and members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// FLV over HTTP.
    Flv,
    /// FLV over WebSocket.
    WsFlv,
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
            Self::Hls => "hls",
            Self::LlHls => "llhls",
            Self::Rtmp => "rtmp",
            Self::Ws => "ws",
        }
    }
}

/// The options of `bench run`; each overrides the preset.
#[derive(Debug, Clone, Default, Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// Playback URL: http(s)://HOST:PORT, optionally with /APP/NAME to play one room; repeat for more edges
    #[arg(long, value_name = "URL")]
    pub target: Vec<String>,
    /// CA certificates to trust for HTTPS, in PEM format; by default, the system's
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Use HTTP/2 for HLS and HTTP-FLV, with one connection per viewer
    #[arg(long)]
    pub http2: bool,
    /// Publish URL: rtmp://HOST[:PORT]
    #[arg(long, value_name = "URL")]
    pub rtmp: Option<String>,
    /// Room name; with several publishers, the prefix of the room names
    #[arg(long, value_name = "APP/NAME")]
    pub room: Option<String>,
    /// Number of HTTP-FLV viewers
    #[arg(long, value_name = "N")]
    pub flv: Option<u32>,
    /// Number of WebSocket-FLV viewers
    #[arg(long, value_name = "N")]
    pub wsflv: Option<u32>,
    /// Number of HLS viewers
    #[arg(long, value_name = "N")]
    pub hls: Option<u32>,
    /// Number of LL-HLS viewers
    #[arg(long, value_name = "N")]
    pub llhls: Option<u32>,
    /// Number of RTMP viewers; they connect to --play
    #[arg(long, value_name = "N")]
    pub rtmpplay: Option<u32>,
    /// RTMP playback URL: rtmp://HOST[:PORT]; by default, the publish URL
    #[arg(long, value_name = "URL")]
    pub play: Option<String>,
    /// Number of chat members
    #[arg(long, value_name = "N")]
    pub members: Option<u32>,
    /// Number of rooms to distribute members and viewers over when there are no publishers
    #[arg(long, value_name = "N")]
    pub rooms: Option<u32>,
    /// Encoding of chat messages
    #[arg(long, value_enum)]
    pub form: Option<Form>,
    /// Path of the chat WebSocket, for third-party servers
    #[arg(long, value_name = "PATH")]
    pub ws_path: Option<String>,
    /// Chat messages per second in each room
    #[arg(long, value_name = "N")]
    pub chat_rate: Option<f64>,
    /// Instead of a fixed rate, keep this many messages in flight per room; each delivery triggers the next message
    #[arg(long, value_name = "N")]
    pub chat_window: Option<u32>,
    /// Size of a message's text, in bytes
    #[arg(long, value_name = "N")]
    pub chat_bytes: Option<usize>,
    /// Like frames per second in each room; each frame carries ten likes
    #[arg(long, value_name = "N")]
    pub like_rate: Option<f64>,
    /// Gifts per second in each room
    #[arg(long, value_name = "N")]
    pub gift_rate: Option<f64>,
    /// Disconnect and resume each member at this interval, in seconds
    #[arg(long, value_name = "S")]
    pub resume_every: Option<f64>,
    /// Disconnect all members at once, this many seconds into the measurement
    #[arg(long, value_name = "S")]
    pub storm_after: Option<f64>,
    /// Spread the reconnects after --storm-after over this many seconds
    #[arg(long, value_name = "S")]
    pub storm_spread: Option<f64>,
    /// Number of publishers; use 0 to play a room that already has a publisher
    #[arg(long, value_name = "N")]
    pub publishers: Option<u32>,
    /// Measurement duration in seconds, after the ramp-up and the warm-up
    #[arg(long, value_name = "S")]
    pub secs: Option<f64>,
    /// Warm-up time between the last viewer's arrival and the measurement, in seconds
    #[arg(long, value_name = "S")]
    pub warmup: Option<f64>,
    /// Ramp-up time during which viewers connect, in seconds; by default, one second per thousand viewers
    #[arg(long, value_name = "S")]
    pub ramp: Option<f64>,
    /// Distribution of viewer arrivals during the ramp-up
    #[arg(long, value_enum)]
    pub arrivals: Option<Arrivals>,
    /// Distribution of viewers over rooms
    #[arg(long, value_enum)]
    pub popularity: Option<Popularity>,
    /// How LL-HLS viewers request parts
    #[arg(long, value_enum)]
    pub parts: Option<Parts>,
    /// Parse the stream and measure latency for every Nth viewer
    #[arg(long, value_name = "N")]
    pub timed_every: Option<u32>,
    /// Combined video and audio bitrate of each publisher, in kbit/s
    #[arg(long, value_name = "KBITS")]
    pub bitrate: Option<u64>,
    /// Keyframe interval in frames; if set, the video no longer decodes cleanly
    #[arg(long, value_name = "FRAMES")]
    pub gop: Option<usize>,
    /// Delay published frames by up to this many milliseconds
    #[arg(long, value_name = "MS")]
    pub jitter: Option<u64>,
    /// Disconnect publishers at this interval, in seconds
    #[arg(long, value_name = "S")]
    pub flap_every: Option<f64>,
    /// Time before a publisher reconnects after --flap-every, in seconds
    #[arg(long, value_name = "S")]
    pub flap_gap: Option<f64>,
    /// Query string to append to the stream key, such as token=…
    #[arg(long, value_name = "QUERY")]
    pub publish_query: Option<String>,
    /// Query string to append to every viewer request
    #[arg(long, value_name = "QUERY")]
    pub view_query: Option<String>,
    /// FLV file to publish instead of the built-in test stream
    #[arg(long, value_name = "FILE")]
    pub card: Option<PathBuf>,
    /// Path of the FLV stream on third-party servers, with {app} and {name} placeholders
    #[arg(long, value_name = "PATH")]
    pub flv_path: Option<String>,
    /// Path of the first HLS playlist on third-party servers, with {app} and {name} placeholders
    #[arg(long, value_name = "PATH")]
    pub hls_path: Option<String>,
    /// Do not validate playlists against the LL-HLS rules; for third-party servers
    #[arg(long)]
    pub lenient: bool,
    /// ID of a server process whose CPU and memory usage to measure; may be repeated
    #[arg(long, value_name = "PID")]
    pub pid: Vec<u32>,
}

impl Options {
    /// Number of viewers of each protocol that has any.
    fn viewers_by_protocol(&self) -> Vec<(Protocol, u32)> {
        let asked = [
            (Protocol::Flv, self.flv),
            (Protocol::WsFlv, self.wsflv),
            (Protocol::Hls, self.hls),
            (Protocol::LlHls, self.llhls),
            (Protocol::Rtmp, self.rtmpplay),
            (Protocol::Ws, self.members),
        ];

        asked.into_iter().filter_map(|(p, n)| n.filter(|n| *n > 0).map(|n| (p, n))).collect()
    }

    /// Reads a preset.
    ///
    /// # Errors
    /// When the file cannot be read or has a key that does not exist.
    pub fn read(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| path.display().to_string())?;
        toml::from_str(&text).with_context(|| path.display().to_string())
    }

    /// These options, and where they are silent those of `preset`.
    #[must_use]
    pub fn over(self, preset: Self) -> Self {
        let either = |own: Vec<_>, other| if own.is_empty() { other } else { own };
        Self {
            target: either(self.target, preset.target),
            ca: self.ca.or(preset.ca),
            http2: self.http2 || preset.http2,
            rtmp: self.rtmp.or(preset.rtmp),
            room: self.room.or(preset.room),
            flv: self.flv.or(preset.flv),
            wsflv: self.wsflv.or(preset.wsflv),
            hls: self.hls.or(preset.hls),
            llhls: self.llhls.or(preset.llhls),
            rtmpplay: self.rtmpplay.or(preset.rtmpplay),
            play: self.play.or(preset.play),
            members: self.members.or(preset.members),
            rooms: self.rooms.or(preset.rooms),
            form: self.form.or(preset.form),
            ws_path: self.ws_path.or(preset.ws_path),
            chat_rate: self.chat_rate.or(preset.chat_rate),
            chat_window: self.chat_window.or(preset.chat_window),
            chat_bytes: self.chat_bytes.or(preset.chat_bytes),
            like_rate: self.like_rate.or(preset.like_rate),
            gift_rate: self.gift_rate.or(preset.gift_rate),
            resume_every: self.resume_every.or(preset.resume_every),
            storm_after: self.storm_after.or(preset.storm_after),
            storm_spread: self.storm_spread.or(preset.storm_spread),
            publishers: self.publishers.or(preset.publishers),
            secs: self.secs.or(preset.secs),
            warmup: self.warmup.or(preset.warmup),
            ramp: self.ramp.or(preset.ramp),
            arrivals: self.arrivals.or(preset.arrivals),
            popularity: self.popularity.or(preset.popularity),
            parts: self.parts.or(preset.parts),
            timed_every: self.timed_every.or(preset.timed_every),
            bitrate: self.bitrate.or(preset.bitrate),
            gop: self.gop.or(preset.gop),
            jitter: self.jitter.or(preset.jitter),
            flap_every: self.flap_every.or(preset.flap_every),
            flap_gap: self.flap_gap.or(preset.flap_gap),
            publish_query: self.publish_query.or(preset.publish_query),
            view_query: self.view_query.or(preset.view_query),
            card: self.card.or(preset.card),
            flv_path: self.flv_path.or(preset.flv_path),
            hls_path: self.hls_path.or(preset.hls_path),
            lenient: self.lenient || preset.lenient,
            pid: if self.pid.is_empty() { preset.pid } else { self.pid },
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
        let over_http = [options.flv, options.wsflv, options.hls, options.llhls, options.members];
        let needs_target = over_http.iter().any(|n| n.unwrap_or(0) > 0);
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
        let viewers = options.viewers_by_protocol();
        let total: u32 = viewers.iter().map(|(_, n)| n).sum();
        let seconds = |name: &str, value: f64| {
            Duration::try_from_secs_f64(value).with_context(|| format!("--{name} {value}"))
        };
        let ramp = options.ramp.unwrap_or(f64::from(total) / ARRIVALS_PER_SECOND);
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
        assert!(refused("rtmpplay = 1").contains("--play"));
        assert!(refused("target = ['http://a']\npublishers = 1").contains("--rtmp"));
        assert!(refused("target = ['http://a']\nflv = 1\nsecs = -1").contains("--secs -1"));
        assert!(toml::from_str::<Options>("flvs = 1").is_err());
    }
}
