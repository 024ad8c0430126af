//! The keys and notes of a conversion, and what both servers' conversions share.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use auth::address_rules::AddressRule;
use config::entries::{ForwardTarget, HookUrl};
use config::types::show;
use toml::Value;

use crate::syntax::Directive;
use crate::{Error, Imported, Note};

/// Directives that tune a process, its logs or its buffers, by the start of their names.
const TUNING: &str = "worker_ events user pid daemon load_module error_log access_log log_ srs_log rtmp_auto_push \
    rtmp_socket_dir chunk_size out_ ack_window max_ ping timeout buflen busy meta interleave wait_ sync \
    play_restart publish_notify push_reconnect hls_cleanup hls_continuous hls_fragment_ hls_sync sendfile \
    tcp_ keepalive_ types default_type server_tokens gzip directio aio add_header expires";
const PULL: &str = "add each source with: tidewater room pull APP/NAME URL";
const EXEC: &str = "commands are not run; let a webhook start them, or use transcode.ladder";
/// What takes the place of directives, by the start of their names.
const REPLACEMENTS: [(&str, &str); 12] = [
    ("drop_idle", "a publisher is dropped after 10 s without media"),
    ("location", "its files and scripts need a web server"),
    ("include", "it matches no file; if it does on the server, import there"),
    ("pull", PULL),
    ("ingest", PULL),
    ("exec", EXEC),
    ("transcode", "see transcode.ladder"),
    ("dash", "MPEG-DASH is not supported; players use HLS"),
    ("cluster", "add edges with: tidewater join"),
    (
        "hls_variant",
        "separate streams get no common playlist; publish one, and see transcode.ladder",
    ),
    ("on_hls", "segments are not files; see on_snapshot and on_recording"),
    (
        "record_",
        "recordings are in record.store, and are exported with: tidewater recording export",
    ),
];

/// Both servers wait longer for their back-end, but a publisher's whole admission has ten seconds.
pub(crate) const HOOK_TIMEOUT_MS: u64 = 8_000;
pub(crate) const ONE_INTERFACE: &str =
    "nodes that join listen on all interfaces, unless this listener is set there too";

pub(crate) struct Output {
    values: BTreeMap<&'static str, Value>,
    notes: Vec<Note>,
    refusals: Vec<Note>,
    /// TCP ports of this machine that other programs keep, or that a listener has taken.
    taken_ports: BTreeSet<u16>,
    is_local: bool,
}

impl Output {
    /// With the behaviour that both servers have.
    pub(crate) fn new(is_local: bool) -> Self {
        let values = [
            ("auth.publish", "open".into()),
            ("auth.allow_guests", true.into()),
            ("compat.any_names", true.into()),
            ("pages.room_list", false.into()),
            ("rtmp.play", true.into()),
            ("rtmp.play_wait", "1h".into()),
            ("srt.listen", "off".into()),
            ("webrtc.listen", "off".into()),
        ];
        let (notes, refusals, taken_ports) = Default::default();
        Self { values: values.into(), notes, refusals, taken_ports, is_local }
    }

    pub(crate) fn set(&mut self, key: &'static str, value: impl Into<Value>) {
        self.values.insert(key, value.into());
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.values.contains_key(key)
    }

    /// Adds to a list.
    pub(crate) fn add(&mut self, key: &'static str, item: impl Into<String>) {
        let (item, list) = (Value::String(item.into()), self.values.entry(key));
        if let Value::Array(items) = list.or_insert_with(|| Value::Array(Vec::new())) {
            items.push(item);
        }
    }

    pub(crate) fn note(&mut self, at: &Directive, text: impl Display) {
        self.notes.push(at.used().note(text));
    }

    /// Fails the import for an access rule.
    pub(crate) fn refuse(&mut self, at: &Directive, text: impl Display) {
        self.refusals.push(at.used().note(text));
    }

    pub(crate) fn listen(&mut self, key: &'static str, address: SocketAddr) {
        let address = if self.is_local { on_loopback(address) } else { address };
        self.taken_ports.insert(address.port());
        self.set(key, address.to_string());
    }

    pub(crate) fn keep_port(&mut self, port: u16) {
        self.taken_ports.insert(port);
    }

    /// `port`, or the next that nothing is known to use.
    pub(crate) fn free_port(&self, port: u16) -> u16 {
        let is_free =
            |it: &u16| !self.taken_ports.contains(it) && (*it == port || *it != ADMIN_PORT);
        (port..=u16::MAX).find(is_free).unwrap_or(port)
    }

    /// Adds to `auth.address_rules`.
    pub(crate) fn rule(&mut self, at: &Directive, rule: String) {
        match rule.parse::<AddressRule>() {
            Ok(_) => self.add("auth.address_rules", rule),
            Err(error) => self.refuse(at, format!("cannot convert {error}")),
        }
    }

    /// Adds to a key in `hooks.urls`. `prefix` is the entry's scope and method.
    pub(crate) fn hook(&mut self, at: &Directive, key: &'static str, prefix: &str, url: &str) {
        let entry = format!("{prefix}{url}");
        let decides =
            ["on_connect", "on_publish", "on_play", "on_update"].iter().any(|it| key.ends_with(it));
        let problem = match entry.parse::<HookUrl>() {
            _ if url.contains("${") => "a variable that is not set in the environment".to_owned(),
            Err(problem) => problem,
            Ok(_) => {
                self.taken_ports.extend(local_port(url));
                self.set("hooks.allow_private", true);
                return self.add(key, entry);
            }
        };
        if decides {
            self.refuse(at, format!("it has {problem}"));
        } else {
            self.note(at, format!("it has {problem}"));
        }
    }

    /// Adds to `forward.targets`.
    pub(crate) fn target(&mut self, at: &Directive, entry: String) {
        match entry.parse::<ForwardTarget>() {
            _ if entry.contains("${") => {
                self.note(at, "it has a variable that is not set in the environment");
            }
            Err(problem) => self.note(at, format!("not carried over: it has {problem}")),
            Ok(_) => {
                self.set("forward.allow_private", true);
                self.add("forward.targets", entry);
            }
        }
    }

    /// Sets a duration that applies to all apps, within the range of its key.
    pub(crate) fn duration(
        &mut self,
        at: &Directive,
        key: &'static str,
        value: Option<Duration>,
        range_ms: [u64; 2],
    ) {
        let Some(value) = value else {
            return self.note(at, "not carried over: it is no duration");
        };
        let text = show(
            value.clamp(Duration::from_millis(range_ms[0]), Duration::from_millis(range_ms[1])),
        );
        let used = self
            .values
            .entry(key)
            .or_insert_with(|| text.into())
            .as_str()
            .unwrap_or_default()
            .to_owned();
        if used != show(value) {
            self.note(at, format!("{key} is {used} instead, for all apps"));
        }
    }

    /// Sets the durations of segments and playlists. A shorter playlist is of no use to players.
    pub(crate) fn hls(&mut self, segment: Option<&Directive>, window: Option<&Directive>) {
        segment
            .into_iter()
            .for_each(|at| self.duration(at, "hls.segment", seconds(at.arg(0)), [500, 10_000]));
        window.into_iter().for_each(|at| {
            self.duration(at, "hls.window_time", seconds(at.arg(0)), [20_000, 600_000]);
        });
    }

    pub(crate) fn record(&mut self, at: &Directive) {
        self.set("record.store", "file");
        self.set("record.retention", "0s");
        self.set("record.visibility", "private");
        self.note(
            at,
            "recordings are private, and not FLV files; get them with: tidewater recording export. \
             Several nodes need a shared record.store",
        );
    }

    pub(crate) fn finish(mut self, root: &Directive) -> Result<Imported, Error> {
        if !self.refusals.is_empty() {
            let mut refusals = sorted(self.refusals);
            refusals.dedup_by(|one, other| (&one.file, one.line) == (&other.file, other.line));
            return Err(Error::AccessRules(refusals));
        }
        if self.taken_ports.contains(&ADMIN_PORT) {
            self.set("admin.listen", format!("127.0.0.1:{}", self.free_port(ADMIN_PORT)));
        }
        if self.has("hooks.format") && !self.has("hooks.timeout") {
            self.set("hooks.timeout", show(Duration::from_millis(HOOK_TIMEOUT_MS)));
        }
        self.list_unused(root);
        let (mut toml, mut last) = (String::new(), "");
        for (key, value) in &self.values {
            let (section, name) = key.split_once('.').unwrap_or_default();
            if std::mem::replace(&mut last, section) != section {
                let _ = write!(toml, "\n[{section}]\n");
            }
            let _ = match value.as_array().filter(|items| items.len() > 1) {
                Some(items) => {
                    let lines: String = items.iter().map(|item| format!("  {item},\n")).collect();
                    writeln!(toml, "{name} = [\n{lines}]")
                }
                None => writeln!(toml, "{name} = {value}"),
            };
        }
        Ok(Imported { toml, notes: sorted(self.notes) })
    }

    fn list_unused(&mut self, block: &Directive) {
        for directive in block.children() {
            if directive.is_used() {
                self.list_unused(directive);
                continue;
            }
            let is_like = |start: &str| directive.name.starts_with(start);
            let text = match REPLACEMENTS.iter().find(|(start, _)| is_like(start)) {
                Some(_) if directive.arg(0).ends_with("mime.types") => "not needed".to_owned(),
                Some((_, instead)) => format!("not carried over: {instead}"),
                None if TUNING.split_whitespace().any(is_like) => "not needed".to_owned(),
                None => "not carried over".to_owned(),
            };
            self.notes.push(directive.note(text));
        }
    }
}

const ADMIN_PORT: u16 = 8081;

fn sorted(mut notes: Vec<Note>) -> Vec<Note> {
    notes.sort();
    notes.dedup();
    notes
}

/// `PORT`, `ADDRESS:PORT` or `ADDRESS`, as both servers write a listener.
pub(crate) fn listener(text: &str, default_port: u16) -> Option<SocketAddr> {
    let text = text.replace("localhost", "127.0.0.1").replace('*', "0.0.0.0");
    let port = || Some(SocketAddr::from((Ipv4Addr::UNSPECIFIED, text.parse().ok()?)));
    let address =
        || Some(SocketAddr::new(text.trim_matches(['[', ']']).parse().ok()?, default_port));
    text.parse().ok().or_else(port).or_else(address)
}

/// One address for `listeners`: the first, for both families if they name both.
pub(crate) fn merged(listeners: &[SocketAddr]) -> Option<SocketAddr> {
    let first = *listeners.first()?;
    let both = SocketAddr::from((Ipv6Addr::UNSPECIFIED, first.port()));
    Some(if first.ip().is_unspecified() && listeners.contains(&both) { both } else { first })
}

/// The same port, for this machine alone.
pub(crate) fn on_loopback(address: SocketAddr) -> SocketAddr {
    if address.ip().is_loopback() { address } else { (Ipv4Addr::LOCALHOST, address.port()).into() }
}

/// The port of a URL whose host is this machine.
pub(crate) fn local_port(url: &str) -> Option<u16> {
    let (scheme, rest) = url.split_once("://")?;
    let (host, port) = base::authority::split(rest.split(['/', '?']).next()?)?;
    let is_local = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
    let default = match scheme {
        "rtmp" => 1935,
        "https" => 443,
        _ => 80,
    };
    (host == "localhost" || host.parse().is_ok_and(is_local)).then(|| port.unwrap_or(default))
}

/// A duration whose unit defaults to seconds.
pub(crate) fn seconds(text: &str) -> Option<Duration> {
    config::types::duration(text).or_else(|_| config::types::duration(&format!("{text}s"))).ok()
}
