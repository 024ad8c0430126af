//! Source of a request: the viewer's address and the URL behind proxies, and its credentials.
//!
//! In: the connection's address and the request's headers. Out: the values by which viewers are distinguished,
//! limited and counted, and the base URL under which they reach this edge. `X-Forwarded-…` and `Forwarded` are
//! trusted from the configured proxies only: any client can write them. Pure.

use std::net::IpAddr;

use http::HeaderMap;
use http::header::{COOKIE, FORWARDED, HOST};
use wire::control::Network;

use crate::session::Credentials;

/// Addresses of `X-Forwarded-For` that are looked at, from the nearest on: more proxies stand in no row.
const MAX_PROXIES: usize = 16;

/// Proxies and CDNs that name the client of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Proxies(Vec<Network>);

impl Proxies {
    /// Those with addresses in these networks.
    #[must_use]
    pub fn new(networks: Vec<Network>) -> Self {
        Self(networks)
    }

    /// Whether `address` is one of them.
    #[must_use]
    pub fn contain(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }

    /// The viewer's address: the nearest one that is no proxy's. Where a proxy names none, its own.
    pub(crate) fn viewer(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        if self.0.is_empty() || !self.contain(peer) {
            return peer;
        }
        let lists = headers.get_all("x-forwarded-for").into_iter().filter_map(|v| v.to_str().ok());
        let mut named: Vec<&str> = lists.flat_map(|list| list.split(',')).collect();
        named.reverse();
        let mut viewer = peer;
        for text in named.into_iter().take(MAX_PROXIES) {
            let Some(address) = address(text.trim()) else { return viewer };
            viewer = address;
            if !self.contain(address) {
                return viewer;
            }
        }
        viewer
    }
}

impl Proxies {
    /// The URL, without a slash at its end, under which the sender of a request reaches this edge: as the
    /// proxy was called, if the connection comes from one. `X-Forwarded-Prefix` names a path in front of ours.
    pub(crate) fn base_url(&self, peer: IpAddr, headers: &HeaderMap, is_tls: bool) -> String {
        let said = |name: &str| {
            let value = headers.get(name).filter(|_| self.contain(peer))?.to_str().ok()?;
            value.split(',').next().map(str::trim)
        };
        let standard = said(FORWARDED.as_str());
        let scheme = standard.and_then(|said| forwarded(said, "proto"));
        let scheme = match scheme.or_else(|| said("x-forwarded-proto")) {
            Some(proto) if proto.eq_ignore_ascii_case("https") => "https",
            Some(proto) if proto.eq_ignore_ascii_case("http") => "http",
            _ if is_tls => "https",
            _ => "http",
        };
        let named = standard.and_then(|said| forwarded(said, "host"));
        let named = named.or_else(|| said("x-forwarded-host")).filter(|host| is_host(host));
        let called = || headers.get(HOST).and_then(|host| host.to_str().ok());
        let host = named.or_else(called).unwrap_or_default();
        let prefix = said("x-forwarded-prefix").filter(|prefix| is_path(prefix));
        format!("{scheme}://{host}{}", prefix.unwrap_or_default().trim_end_matches('/'))
    }
}

/// The value of a parameter in one element of `Forwarded` (RFC 7239, section 4).
fn forwarded<'a>(element: &'a str, parameter: &str) -> Option<&'a str> {
    let mut pairs = element.split(';').filter_map(|pair| pair.trim().split_once('='));
    let (_, value) = pairs.find(|(name, _)| name.eq_ignore_ascii_case(parameter))?;
    Some(value.trim_matches('"'))
}

/// Whether it can be a host, with or without a port.
fn is_host(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b".-:[]".contains(&b))
}

fn is_path(text: &str) -> bool {
    let fits = |b: u8| b.is_ascii_alphanumeric() || b"/._~-".contains(&b);
    text.starts_with('/') && !text.starts_with("//") && text.bytes().all(fits)
}

/// An address as proxies write it: some add the port.
fn address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.split(']').next()).unwrap_or(text);
    let address = bare.parse().ok().or_else(|| {
        let with_port: std::net::SocketAddr = text.parse().ok()?;
        Some(with_port.ip())
    });
    address.map(|address: IpAddr| address.to_canonical())
}

/// The credentials of a request: its query, and the cookie that playlists of earlier builds set.
pub(crate) fn credentials<'a>(query: Option<&'a str>, headers: &'a HeaderMap) -> Credentials<'a> {
    let fallback = headers.get_all(COOKIE).iter().find_map(|line| watch_token(line.as_bytes()));
    Credentials { query: query.unwrap_or_default(), fallback }
}

/// The value of that cookie in a `Cookie` header.
pub(crate) fn watch_token(line: &[u8]) -> Option<&str> {
    let mut pairs = str::from_utf8(line).ok()?.split(';').filter_map(|pair| pair.split_once('='));
    pairs.find(|(name, _)| name.trim() == "watch_token").map(|(_, value)| value.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, value.parse().unwrap());
        }
        headers
    }

    #[test]
    fn cookie_is_the_fallback_for_credentials() {
        let sent = headers(&[("cookie", "a=b; watch_token=txSecret=1&txTime=2")]);
        assert_eq!(credentials(None, &sent).fallback, Some("txSecret=1&txTime=2"));
    }

    #[test]
    fn client_is_nearest_untrusted_address() {
        let networks = ["10.0.0.0/8", "2001:db8::/32"].map(|text| text.parse().unwrap());
        let proxies = Proxies::new(networks.to_vec());
        let viewer = |peer: &str, sent: &[&str]| {
            let sent: Vec<_> = sent.iter().map(|value| ("x-forwarded-for", *value)).collect();
            proxies.viewer(peer.parse().unwrap(), &headers(&sent)).to_string()
        };
        assert_eq!(viewer("203.0.113.7", &["1.2.3.4"]), "203.0.113.7", "anyone can write it");
        assert_eq!(viewer("10.0.0.1", &[]), "10.0.0.1");
        assert_eq!(viewer("10.0.0.1", &["6.6.6.6, 1.2.3.4, 10.0.0.2"]), "1.2.3.4");
        assert_eq!(viewer("10.0.0.1", &["6.6.6.6", "1.2.3.4:5555"]), "1.2.3.4");
        assert_eq!(viewer("::ffff:10.0.0.1", &["[2001:db9::1]:443"]), "2001:db9::1");
        assert_eq!(viewer("10.0.0.1", &["1.2.3.4, unknown"]), "10.0.0.1");
        assert_eq!(
            Proxies::default().viewer("10.0.0.1".parse().unwrap(), &headers(&[])).to_string(),
            "10.0.0.1"
        );
        let long = vec!["10.0.0.9"; 400].join(",");
        assert_eq!(viewer("10.0.0.1", &[&format!("1.2.3.4,{long}")]), "10.0.0.9", "bounded");
    }

    #[test]
    fn the_base_url_is_that_of_the_proxy() {
        let proxies = Proxies::new(vec!["10.0.0.0/8".parse().unwrap()]);
        let url = |peer: &str, sent: &[(&'static str, &str)]| {
            let mut headers = headers(sent);
            headers.insert(HOST, "edge:8080".parse().unwrap());
            proxies.base_url(peer.parse().unwrap(), &headers, false)
        };
        let sent = [("x-forwarded-proto", "https"), ("x-forwarded-host", "tv.example")];
        assert_eq!(url("10.0.0.1", &sent), "https://tv.example");
        assert_eq!(url("203.0.113.7", &sent), "http://edge:8080", "anyone can write it");
        assert_eq!(url("10.0.0.1", &[("x-forwarded-proto", "https,http")]), "https://edge:8080");
        assert_eq!(url("10.0.0.1", &[("x-forwarded-prefix", "/tv/")]), "http://edge:8080/tv");
        for (value, expected) in [
            ("for=1.2.3.4;proto=https;host=tv.example", "https://tv.example"),
            (
                "Proto=HTTPS; host=\"tv.example:444\", for=10.0.0.2;proto=http",
                "https://tv.example:444",
            ),
            ("host=a/b;proto=ftp", "http://edge:8080"),
        ] {
            assert_eq!(url("10.0.0.1", &[("forwarded", value)]), expected, "{value}");
        }
        for prefix in ["tv", "//evil", "/a b"] {
            assert_eq!(url("10.0.0.1", &[("x-forwarded-prefix", prefix)]), "http://edge:8080");
        }
    }
}
