//! URLs of streams on other servers: HTTP-FLV or RTMP, with or without TLS. Pure.

use http::Uri;
use rtmp::url::{MAX_URL_BYTES, StreamUrl};

/// The address of a stream to pull. Its last part and its query may be secrets, so it has no debug output.
#[derive(Clone, PartialEq, Eq)]
pub enum SourceUrl {
    /// HTTP-FLV.
    Http(Uri),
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
            Self::Http(uri) => format!("{}{}", server(uri), folder(uri)),
            Self::Rtmp(url) => url.shown(),
        }
    }
}

/// The URL to which a response to `from` redirects (RFC 9110, 10.2.2).
pub(super) fn redirected(from: &Uri, location: &str) -> Result<SourceUrl, String> {
    let has_scheme =
        location.split_once("://").is_some_and(|(scheme, _)| !scheme.contains(['/', '?']));
    SourceUrl::parse(&match location {
        _ if has_scheme => location.to_owned(),
        _ if location.starts_with("//") => {
            format!("{}:{location}", from.scheme_str().unwrap_or_default())
        }
        _ if location.starts_with('/') => format!("{}{location}", server(from)),
        _ => format!("{}{}/{location}", server(from), folder(from)),
    })
}

fn http(url: &str) -> Result<Uri, String> {
    if url.len() > MAX_URL_BYTES {
        return Err(format!("it has over {MAX_URL_BYTES} bytes"));
    }
    let uri: Uri = url.parse().map_err(|error| format!("it is no URL: {error}"))?;
    let (authority, host) = (authority(&uri), uri.host().unwrap_or_default());
    let fault = if authority.contains('@') {
        "a user and password in the URL are not supported"
    } else if host.is_empty() || authority != host && uri.port_u16().is_none_or(|port| port == 0) {
        "it needs a host, and a port from 1 to 65535 if any"
    } else if uri.path().to_ascii_lowercase().ends_with(".m3u8") {
        "HLS cannot be pulled; use the server's HTTP-FLV or RTMP address"
    } else {
        return Ok(uri);
    };
    Err(fault.to_owned())
}

pub(super) fn authority(uri: &Uri) -> &str {
    uri.authority().map_or("", |authority| authority.as_str())
}

fn server(uri: &Uri) -> String {
    format!("{}://{}", uri.scheme_str().unwrap_or_default(), authority(uri))
}

fn folder(uri: &Uri) -> &str {
    uri.path().rsplit_once('/').map_or("", |(folder, _)| folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_shown_without_secrets() {
        for (url, shown) in [
            (" HTTPS://cdn.example/live/key.flv?sign=a/b\n", "https://cdn.example/live"),
            ("http://[::1]:8080/key.flv", "http://[::1]:8080"),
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
            ("http://host/a b.flv", "no URL"),
        ] {
            assert!(SourceUrl::parse(url).is_err_and(|why| why.contains(words)), "{url}");
        }
    }

    #[test]
    fn redirects_may_be_relative() {
        let from = Uri::from_static("https://a:1/live/x.flv?q");
        for (location, url) in [
            ("http://b/y.flv", "http://b/y.flv"),
            ("//b/y.flv", "https://b/y.flv"),
            ("/y.flv?u=http://c", "https://a:1/y.flv?u=http://c"),
            ("y.flv", "https://a:1/live/y.flv"),
        ] {
            assert!(redirected(&from, location) == SourceUrl::parse(url), "{location}");
        }
    }
}
