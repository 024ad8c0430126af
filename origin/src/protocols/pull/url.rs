//! URLs of streams on other servers: HTTP-FLV or RTMP, with or without TLS. Pure.

use rtmp::url::{MAX_URL_BYTES, StreamUrl};
use transport::http_url::HttpUrl;
use url::Url;

/// The address of a stream to pull. Its last part and its query may be secrets, so it has no debug output.
#[derive(Clone, PartialEq, Eq)]
pub enum SourceUrl {
    /// HTTP-FLV.
    Http(HttpUrl),
    /// RTMP.
    Rtmp(StreamUrl),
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
            _ => Err("it must begin with http://, https://, rtmp:// or rtmps://".to_owned()),
        }
    }

    /// The URL without anything secret.
    #[must_use]
    pub fn shown(&self) -> String {
        match self {
            Self::Http(url) => format!("{}{}", url.origin(), folder(url)),
            Self::Rtmp(url) => url.shown(),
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
    if url.uri().map_err(|error| error.to_string())?.path().to_ascii_lowercase().ends_with(".m3u8")
    {
        return Err("HLS cannot be pulled; use the server's HTTP-FLV or RTMP address".to_owned());
    }
    Ok(url)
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
            ("rtmp://host/live/key?sign=1", "rtmp://host/live"),
        ] {
            assert_eq!(SourceUrl::parse(url).unwrap().shown(), shown);
        }
    }

    #[test]
    fn other_urls_are_refused_by_name() {
        for (url, words) in [
            ("rtsp://camera/1", "must begin"),
            ("http://host/a.M3U8?x", "HLS"),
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
