//! `srt://` URLs of listeners, as ffmpeg, OBS and srt-live-transmit take them. Pure.

use std::time::Duration;

use percent_encoding::percent_decode_str;

use crate::Options;
use crate::handshake::MAX_STREAM_ID_BYTES;

const MAX_URL_BYTES: usize = 2048;
const MIN_LATENCY_US: u64 = 20_000;
const MAX_LATENCY_US: u64 = 8_000_000;
/// Parameters that tune other programs, and that a pasted URL may have.
const IGNORED: [&str; 16] = [
    "pkt_size",
    "payload_size",
    "payloadsize",
    "timeout",
    "connect_timeout",
    "conntimeo",
    "linger",
    "maxbw",
    "oheadbw",
    "inputbw",
    "rcvbuf",
    "sndbuf",
    "mss",
    "tlpktdrop",
    "fc",
    "ffs",
];

/// A listener to call. It holds secrets, so there is no debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct Url {
    /// Its name or address, without brackets.
    pub host: String,
    /// Its UDP port.
    pub port: u16,
    /// The settings in the query.
    pub options: Options,
    /// The program to read from its transport stream.
    pub program: Option<u16>,
}

impl Url {
    /// Whether `text` has this scheme.
    #[must_use]
    pub fn has_scheme(text: &str) -> bool {
        text.trim().get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("srt://"))
    }

    /// Reads a URL. `stream_id` overrides the one in its query.
    ///
    /// # Errors
    /// What is wrong with it, without its text.
    pub fn parse(text: &str, stream_id: Option<&str>) -> Result<Self, &'static str> {
        if !Self::has_scheme(text) || text.len() > MAX_URL_BYTES {
            return Err("it must begin with srt:// and have at most 2048 bytes");
        }
        let rest = &text.trim()[6..];
        // A stream ID may contain `?` and `#`.
        let (authority, query) = rest.split_once('?').unwrap_or((rest, ""));
        let authority = Some(authority.trim_end_matches('/')).filter(|it| !it.contains(['/', '@']));
        let Some((host, Some(port))) = authority.and_then(base::authority::split) else {
            return Err("it must have a host and a port, and no path: srt://host:port?streamid=ID");
        };
        let mut url =
            Self { host: host.to_owned(), port, options: Options::default(), program: None };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            url.set(&key.to_ascii_lowercase(), &percent_decode_str(value).decode_utf8_lossy())?;
        }
        stream_id.map(|id| url.set("streamid", id.trim())).transpose()?;
        Ok(url)
    }

    /// The URL without anything secret.
    #[must_use]
    pub fn shown(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') {
            format!("srt://[{host}]:{port}")
        } else {
            format!("srt://{host}:{port}")
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), &'static str> {
        let options = &mut self.options;
        match (key, value) {
            ("streamid", _) if value.len() <= MAX_STREAM_ID_BYTES => {
                options.stream_id = value.into();
            }
            ("streamid", _) => return Err("the stream ID exceeds 512 bytes"),
            ("passphrase", "") | ("pbkeylen", "0") | ("mode", "caller") | ("transtype", "live") => {
            }
            ("passphrase", _) if (10..80).contains(&value.len()) => {
                options.passphrase = Some(value.into());
            }
            ("passphrase", _) => return Err("the passphrase must have 10 to 79 characters"),
            ("pbkeylen", _) => {
                let bytes = value.parse().ok().filter(|bytes| matches!(bytes, 16 | 24 | 32));
                options.key_bytes = bytes.ok_or("pbkeylen must be 16, 24 or 32")?;
            }
            ("latency" | "rcvlatency" | "peerlatency", _) => options.latency = latency(value)?,
            ("program", _) => {
                self.program = Some(value.parse().or(Err("program must be a number"))?);
            }
            ("mode" | "transtype", _) => {
                return Err("only mode=caller and transtype=live are supported");
            }
            _ if IGNORED.contains(&key) => {}
            _ => {
                return Err("it has an unknown parameter; use streamid, passphrase, pbkeylen, \
                            latency or program, and write & in a value as %26");
            }
        }
        Ok(())
    }
}

/// ffmpeg counts microseconds and other programs milliseconds; the valid values do not overlap.
fn latency(text: &str) -> Result<Duration, &'static str> {
    let us = text.parse().ok().map(|it: u64| if it < MIN_LATENCY_US { it * 1000 } else { it });
    let us = us.filter(|us| (MIN_LATENCY_US..=MAX_LATENCY_US).contains(us));
    us.map(Duration::from_micros)
        .ok_or("latency must be from 20 ms to 8 s, as a number of ms or µs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_of_other_programs_are_read() {
        for (query, id) in [
            ("?streamid=#!::r=a/b,m=request&latency=2000&mode=caller", "#!::r=a/b,m=request"),
            ("/?pkt_size=1316&latency=2000000&streamid=a/b?x=1+2%26y=3\r\n", "a/b?x=1+2&y=3"),
        ] {
            let url = Url::parse(&format!(" SRT://[::1]:9000{query}"), None).unwrap();
            assert_eq!((&*url.shown(), &*url.options.stream_id), ("srt://[::1]:9000", id));
            assert_eq!(url.options.latency, Duration::from_secs(2));
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (rest, words) in [
            ("", "port"),
            (":1/live/a", "no path"),
            (":1?mode=listener", "mode=caller"),
            (":1?passphrase=short", "10 to 79"),
            (":1?latency=9000", "8 s"),
            (":1?streamid=a?x=1&y=2", "%26"),
        ] {
            let parsed = Url::parse(&format!("srt://host{rest}"), None);
            assert!(parsed.is_err_and(|why| why.contains(words)), "{rest}");
        }
    }
}
