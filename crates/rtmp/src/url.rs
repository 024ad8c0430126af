//! URLs of RTMP servers, as other platforms give them to publishers.
//!
//! In: `rtmp://host/app/name` or `rtmps://…`, in one piece or with the stream key apart. Out: where to connect, and what
//! to say there. Everything behind the app is a secret and never shows in debug output.

use std::fmt;

/// The port of RTMP (RTMP 1.0, section 1).
const PORT: u16 = 1935;
/// The port of RTMP over TLS, as ffmpeg and librtmp have it.
const TLS_PORT: u16 = 443;
/// Longest URL with its key, in bytes: signed URLs are long.
pub const MAX_URL_BYTES: usize = 2048;

/// A stream on an RTMP server.
#[derive(Clone, PartialEq, Eq)]
pub struct StreamUrl {
    /// Name or address of the server, without brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Whether it speaks TLS.
    pub is_tls: bool,
    /// The application.
    pub app: String,
    /// The stream's name with its query: a secret.
    pub name: String,
}

/// Reasons why a text is no such URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// Another scheme, or none.
    #[error("it must begin with rtmp:// or rtmps://")]
    Scheme,
    /// The URL of a restream target has a fault that does not concern RTMP.
    #[error("{0}")]
    Other(&'static str),
    /// No host, or a bad port.
    #[error("it must have a host, and any port must be from 1 to 65535: rtmp://host:port/app")]
    Host,
    /// A user name before the host.
    #[error("a user and password in the URL are not supported; put the stream key after the app")]
    User,
    /// No app, or no name.
    #[error("the stream key is missing: use rtmp://host/app/KEY, or specify the key separately")]
    Name,
    /// Too long, or with characters that no URL has.
    #[error("it contains white space or control characters, or exceeds {MAX_URL_BYTES} bytes")]
    Text,
}

impl StreamUrl {
    /// Reads a URL. With a `key` the whole path is the app; without it the path's last part is the key. A last
    /// part that repeats the key or is a placeholder for it, such as `{stream_key}`, is dropped.
    ///
    /// # Errors
    /// [`UrlError`] says what is wrong.
    pub fn parse(url: &str, key: Option<&str>) -> Result<Self, UrlError> {
        let (url, key) = (url.trim(), key.map(str::trim).filter(|key| !key.is_empty()));
        let is_unfit = |text: &str| text.contains(|c: char| c.is_whitespace() || c.is_control());
        if url.len() + key.map_or(0, str::len) > MAX_URL_BYTES
            || is_unfit(url)
            || key.is_some_and(is_unfit)
        {
            return Err(UrlError::Text);
        }
        let (scheme, rest) = url.split_once("://").ok_or(UrlError::Scheme)?;
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "rtmp" => false,
            "rtmps" => true,
            _ => return Err(UrlError::Scheme),
        };
        let end = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(end);
        if authority.contains('@') {
            return Err(UrlError::User);
        }
        let (host, port) = base::authority::split(authority).ok_or(UrlError::Host)?;
        let port = port.unwrap_or(if is_tls { TLS_PORT } else { PORT });
        let path = path.trim_start_matches('/');
        let (app, name) = match key {
            Some(key) => {
                let key = key.trim_start_matches('/');
                (without_key(path.trim_end_matches('/'), key), key)
            }
            None => {
                // A slash in the query is part of the key, unless the query belongs to the app.
                let end = path.find('?').unwrap_or(path.len());
                let slash = path[..end].rfind('/').or(path.find('/')).ok_or(UrlError::Name)?;
                (&path[..slash], &path[slash + 1..])
            }
        };
        if app.is_empty() || name.is_empty() || is_placeholder(name) {
            return Err(UrlError::Name);
        }
        let (host, app, name) = (host.to_owned(), app.to_owned(), name.to_owned());
        Ok(Self { host, port, is_tls, app, name })
    }

    /// The URL of the application, as `connect` names it. It may hold a query.
    #[must_use]
    pub fn tc_url(&self) -> String {
        format!("{}/{}", self.server(), self.app)
    }

    /// The URL without anything secret: what users may be shown.
    #[must_use]
    pub fn shown(&self) -> String {
        format!("{}/{}", self.server(), self.app.split('?').next().unwrap_or_default())
    }

    fn server(&self) -> String {
        let scheme = if self.is_tls { "rtmps" } else { "rtmp" };
        let host =
            if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        match (self.port, self.is_tls) {
            (PORT, false) | (TLS_PORT, true) => format!("{scheme}://{host}"),
            (port, _) => format!("{scheme}://{host}:{port}"),
        }
    }

    /// `text` of the server, in which the stream's name and what is in its query do not show: short and printable.
    #[must_use]
    pub fn redacted(&self, text: &str) -> String {
        const SHORTEST: usize = 4;
        const MAX_CHARS: usize = 160;
        let stem = self.name.split('?').next().unwrap_or_default();
        let query = self.name.split(['?', '&']).skip(1);
        let values = query.map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
        let secrets = [self.name.as_str(), stem].into_iter().chain(values);
        let text = secrets
            .filter(|secret| secret.len() >= SHORTEST)
            .fold(text.to_owned(), |text, secret| text.replace(secret, "(key)"));
        text.chars().filter(|c| !c.is_control()).take(MAX_CHARS).collect()
    }
}

fn without_key<'a>(path: &'a str, key: &str) -> &'a str {
    let repeated = path.strip_suffix(key).and_then(|app| app.strip_suffix('/'));
    let placeholder = path.rsplit_once('/').filter(|(_, last)| is_placeholder(last));
    repeated.or(placeholder.map(|(app, _)| app)).unwrap_or(path)
}

/// Whether this is how a platform's documentation marks the place of the key.
fn is_placeholder(name: &str) -> bool {
    ["{stream_key}", "{streamkey}", "<stream_key>", "<streamkey>"]
        .iter()
        .any(|known| name.replace('-', "_").eq_ignore_ascii_case(known))
}

impl fmt::Debug for StreamUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StreamUrl({:?})", self.shown())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What platforms hand out, and how it is taken apart.
    #[test]
    fn urls_of_platforms_are_read() {
        for (url, key, expected) in [
            (
                "rtmp://a.rtmp.youtube.com/live2",
                "abcd-1234",
                "a.rtmp.youtube.com 1935 live2 abcd-1234",
            ),
            ("rtmps://a.rtmps.youtube.com:443/live2/k", "", "a.rtmps.youtube.com 443 live2 k"),
            (
                "rtmps://live-api-s.facebook.com:443/rtmp/",
                "FB-1?s_bl=1",
                "live-api-s.facebook.com 443 rtmp FB-1?s_bl=1",
            ),
            (
                "rtmp://live-push.bilivideo.com/live-bvc/",
                "?streamname=live_1&key=a/b",
                "live-push.bilivideo.com 1935 live-bvc ?streamname=live_1&key=a/b",
            ),
            (
                "rtmp://h/live-bvc/?streamname=a&key=b/c",
                "",
                "h 1935 live-bvc ?streamname=a&key=b/c",
            ),
            ("rtmp://h:2935/a/b/name?k=v", "", "h 2935 a/b name?k=v"),
            (" rtmp://[::1]:1936/live/x\n", " ", "::1 1936 live x"),
            ("RTMP://h/live/x", "", "h 1935 live x"),
            ("http://h/live/x", "", "it must begin with rtmp:// or rtmps://"),
            (
                "rtmp://h/live",
                "",
                "the stream key is missing: use rtmp://host/app/KEY, or specify the key separately",
            ),
            (
                "rtmp://h/live/",
                "",
                "the stream key is missing: use rtmp://host/app/KEY, or specify the key separately",
            ),
            (
                "rtmp://u:p@h/live/x",
                "",
                "a user and password in the URL are not supported; put the stream key after the app",
            ),
            (
                "rtmp:///live/x",
                "",
                "it must have a host, and any port must be from 1 to 65535: rtmp://host:port/app",
            ),
            (
                "rtmp://h:0/live/x",
                "",
                "it must have a host, and any port must be from 1 to 65535: rtmp://host:port/app",
            ),
            (
                "rtmp://h/live/a b",
                "",
                "it contains white space or control characters, or exceeds 2048 bytes",
            ),
        ] {
            let read = match StreamUrl::parse(url, Some(key)) {
                Ok(StreamUrl { host, port, app, name, .. }) => {
                    format!("{host} {port} {app} {name}")
                }
                Err(error) => error.to_string(),
            };
            assert_eq!(read, expected, "{url}");
        }
    }

    #[test]
    fn pasted_urls_are_normalised() {
        for (url, key, expected) in [
            ("rtmp://h/live2?backup=1/k", "", Ok("live2?backup=1 k")),
            ("rtmp://h/app/{stream_key}", "k", Ok("app k")),
            ("rtmp://h/app/k?sign=a/b", "k?sign=a/b", Ok("app k?sign=a/b")),
            ("rtmp://h/live", "live", Ok("live live")),
            ("rtmp://h/a/book", "k", Ok("a/book k")),
            ("rtmp://h/app/{STREAM-KEY}", "", Err(UrlError::Name)),
        ] {
            let read = StreamUrl::parse(url, Some(key)).map(|it| format!("{} {}", it.app, it.name));
            assert_eq!(read, expected.map(str::to_owned), "{url}");
        }
    }

    #[test]
    fn keys_do_not_show() {
        let url = StreamUrl::parse("rtmps://h/app?t=s3cret/name-1?sign=s1gned", None);
        assert_eq!(url.unwrap().shown(), "rtmps://h/app");
        let url = StreamUrl::parse("rtmps://h:1/app?t=s3cret", Some("name-1?sign=s1gned")).unwrap();
        assert_eq!(url.shown(), "rtmps://h:1/app");
        assert_eq!(format!("{url:?}"), "StreamUrl(\"rtmps://h:1/app\")");
        let said = "stream name-1 is busy (sign s1gned)\r\n";
        assert_eq!(url.redacted(said), "stream (key) is busy (sign (key))");
    }
}
