//! The options of a run, from the command line or a preset. [`super::Scenario`] checks them.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use serde::{Deserialize, Serialize};

use super::{Arrivals, Form, Parts, Popularity, Protocol};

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
    /// Send Chromium's request headers and HTTP/2 settings; every LL-HLS viewer fetches all parts and detects stalls
    #[arg(long)]
    pub browser: bool,
    /// The server's auth.token_secret; each visit of a viewer or member gets its own user ID and token
    #[arg(long, value_name = "SECRET", env = "BENCH_TOKEN_SECRET", hide_env_values = true)]
    pub token_secret: Option<Secret>,
    /// Send player reports to /qoe at the start and end of a visit, and every 30 seconds
    #[arg(long)]
    pub qoe: bool,
    /// Mean duration of a visit in seconds; a new user replaces each viewer or member that leaves
    #[arg(long, value_name = "S")]
    pub visit: Option<f64>,
    /// Seed of the visit durations; by default, 0
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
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
    /// Number of viewers of the pushed stream
    #[arg(long, value_name = "N")]
    pub stream: Option<u32>,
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
    /// Instead of a rate per room, each member sends a message at this interval, in seconds
    #[arg(long, value_name = "S")]
    pub chat_every: Option<f64>,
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
    /// Spread the publishers' starts over one keyframe interval, so that frames and GOPs are out of phase
    #[arg(long)]
    pub stagger: bool,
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
    pub(super) fn viewers_by_protocol(&self) -> Vec<(Protocol, u32)> {
        let asked = [
            (Protocol::Flv, self.flv),
            (Protocol::WsFlv, self.wsflv),
            (Protocol::Stream, self.stream),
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
        // The three ways to pace chat exclude each other, so any of them overrides all.
        let paces_chat =
            self.chat_every.is_some() || self.chat_rate.is_some() || self.chat_window.is_some();
        let preset = match paces_chat {
            true => Self { chat_every: None, chat_rate: None, chat_window: None, ..preset },
            false => preset,
        };
        Self {
            target: either(self.target, preset.target),
            ca: self.ca.or(preset.ca),
            http2: self.http2 || preset.http2,
            browser: self.browser || preset.browser,
            qoe: self.qoe || preset.qoe,
            stagger: self.stagger || preset.stagger,
            token_secret: self.token_secret.or(preset.token_secret),
            visit: self.visit.or(preset.visit),
            seed: self.seed.or(preset.seed),
            chat_every: self.chat_every.or(preset.chat_every),
            rtmp: self.rtmp.or(preset.rtmp),
            room: self.room.or(preset.room),
            flv: self.flv.or(preset.flv),
            wsflv: self.wsflv.or(preset.wsflv),
            stream: self.stream.or(preset.stream),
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

/// A value that debug output omits.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}
