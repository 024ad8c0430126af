//! URLs of streams on other servers. Pure.

use rtmp::url::{MAX_URL_BYTES, StreamUrl};
use transport::http_url::HttpUrl;
use url::{Position, Url};

/// The address of a stream to pull. Its last part and its query may be secrets, so it has no debug output.
#[derive(Clone, PartialEq, Eq)]
pub enum SourceUrl {
    /// FLV, MPEG-TS or HLS, as the response shows.
    Http(HttpUrl),
    /// RTMP.
    Rtmp(StreamUrl),
    /// RTSP, with any user and password.
    Rtsp(Url),
    /// An SRT listener.
    Srt(srt::Url),
}

impl SourceUrl {
    /// Reads a URL.
    ///
    /// # Errors
    /// What is wrong with it, without its text.
    pub fn parse(url: &str) -> Result<Self, String> {
        let url = url.trim();
        match url.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase()).as_deref() {
            Some("rtmp" | "rtmps") => {
                StreamUrl::parse(url, None).map(Self::Rtmp).map_err(|error| error.to_string())
            }
            Some("http" | "https") => http(url).map(Self::Http),
            Some("rtsp") => rtsp(url).map(Self::Rtsp),
            Some("srt") => Ok(Self::Srt(srt::Url::parse(url, None)?)),
            Some("rtsps") => Err("RTSP over TLS is not supported; use rtsp://".to_owned()),
            _ => Err("it must begin with http(s)://, rtmp(s)://, rtsp:// or srt://".to_owned()),
        }
    }

    /// The URL without anything secret.
    #[must_use]
    pub fn shown(&self) -> String {
        match self {
            Self::Http(url) => format!("{}{}", url.origin(), folder(url)),
            Self::Rtmp(url) => url.shown(),
            // Some cameras have the password in the path.
            Self::Rtsp(url) => {
                format!("rtsp://{}", &url[Position::BeforeHost..Position::AfterPort])
            }
            Self::Srt(url) => url.shown(),
        }
    }
}

/// The URL to which a response to `from` redirects (RFC 9110, 10.2.2).
///
/// Only a relative path is resolved by [`Url`], which would re-encode signed paths and queries.
pub(super) fn redirected(from: &HttpUrl, location: &str) -> Result<SourceUrl, String> {
    let (path, query) = location.split_at(location.find(['?', '#']).unwrap_or(location.len()));
    SourceUrl::parse(&match path {
        _ if path.starts_with("//") => {
            format!("{}:{location}", if from.is_tls() { "https" } else { "http" })
        }
        _ if path.starts_with('/') => format!("{}{location}", from.origin()),
        _ if path.contains("://") => location.to_owned(),
        "" => format!("{}{}{query}", from.origin(), from.path()),
        _ => {
            let resolved = Url::parse(&format!("any://host{}/{path}", folder(from)));
            format!(
                "{}{}{query}",
                from.origin(),
                resolved.map_err(|error| error.to_string())?.path()
            )
        }
    })
}

fn http(url: &str) -> Result<HttpUrl, String> {
    if url.len() > MAX_URL_BYTES {
        return Err(format!("it exceeds {MAX_URL_BYTES} bytes"));
    }
    let url = HttpUrl::parse(url).map_err(|error| error.to_string())?;
    url.uri().map_err(|error| error.to_string())?;
    Ok(url)
}

fn rtsp(text: &str) -> Result<Url, String> {
    if text.len() > MAX_URL_BYTES {
        return Err(format!("it exceeds {MAX_URL_BYTES} bytes"));
    }
    // Otherwise a part of the password would be shown as the host or the port.
    let is_whole = |url: &Url| url.has_host() && !url[Position::BeforePath..].contains('@');
    let why = "it must be rtsp://[user:password@]host[:port]/path; write # / ? in a password as \
               %23 %2F %3F, and @ in the path as %40";
    Url::parse(text).ok().filter(is_whole).ok_or_else(|| why.to_owned())
}

fn folder(url: &HttpUrl) -> &str {
    url.path().rsplit_once('/').map_or("", |(folder, _)| folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_shown_without_secrets() {
        for (url, shown) in [
            (" HTTPS://cdn.example/live/key.flv?sign=a/b\n", "https://cdn.example/live"),
            ("http://[::1]:8080/key.flv", "http://[::1]:8080"),
            ("http://CDN.example:80/a/../b/key.flv#x/y", "http://CDN.example:80/a/../b"),
            ("http://host?sign=a/b", "http://host"),
            ("RTSP://admin:p@ss@camera:8554/password=x/1", "rtsp://camera:8554"),
            ("srt://host:9000?streamid=key", "srt://host:9000"),
            ("rtmp://host/live/key?sign=1", "rtmp://host/live"),
        ] {
            assert_eq!(SourceUrl::parse(url).unwrap().shown(), shown);
        }
    }

    #[test]
    fn other_urls_are_refused_by_name() {
        for (url, words) in [
            ("udp://camera/1", "must begin"),
            ("rtsps://camera/1", "TLS"),
            ("rtsp://admin:12#34@camera/1", "%23"),
            ("rtsp://admin:12/34@camera/1", "%2F"),
            ("http://a:b@host/a.flv", "password"),
            ("http://host:99999/a.flv", "port"),
            ("http://host/a b.flv", "space"),
        ] {
            assert!(SourceUrl::parse(url).is_err_and(|why| why.contains(words)), "{url}");
        }
    }

    #[test]
    fn redirects_may_be_relative() {
        let from = HttpUrl::parse("https://a:1/live/x.flv?q").unwrap();
        for (location, url) in [
            ("http://b/y.flv", "http://b/y.flv"),
            ("//b/y.flv", "https://b/y.flv"),
            ("/y.flv?u=http://c", "https://a:1/y.flv?u=http://c"),
            ("y.flv", "https://a:1/live/y.flv"),
            ("../vod/y.flv?sign='a'/../b", "https://a:1/vod/y.flv?sign='a'/../b"),
            ("?sign=1", "https://a:1/live/x.flv?sign=1"),
            ("/a/../{y}.flv", "https://a:1/a/../{y}.flv"),
            ("rtmp://b/live/y", "rtmp://b/live/y"),
        ] {
            assert!(redirected(&from, location) == SourceUrl::parse(url), "{location}");
        }
    }
}
