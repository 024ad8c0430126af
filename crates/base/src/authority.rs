//! Host and port of a URL. Pure.

use url::{Position, Url};

/// Splits `host` or `host:port`; none if either is invalid, or the port is 0.
///
/// The host is returned as written, an IPv6 address without its brackets: certificates, signatures and API output
/// refer to that spelling.
#[must_use]
pub fn split(authority: &str) -> Option<(&str, Option<u16>)> {
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next()?,
        None => authority.split(':').next()?,
    };
    // The URL standard has no IPv6 zones, and for the scheme `http` it rejects names such as `web.1`.
    let without_zone = authority.replacen(host, host.split('%').next()?, 1);
    let url = Url::parse(&format!("any://{without_zone}")).ok()?;
    let is_valid = url.has_host()
        && url.port() != Some(0)
        && url[Position::AfterPort..].is_empty()
        && !authority.contains(|c: char| c == '@' || c.is_whitespace() || c.is_control());
    is_valid.then_some((host, url.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_returned_as_written() {
        for (text, host, port) in [
            ("App.Example", "App.Example", None),
            ("h:80", "h", Some(80)),
            ("h:", "h", None),
            ("0x7f.1:65535", "0x7f.1", Some(65535)),
            ("web.1", "web.1", None),
            ("my_host.", "my_host.", None),
            ("xn--bcher-kva.example", "xn--bcher-kva.example", None),
            ("bücher.example", "bücher.example", None),
            ("[0:0::1]:1", "0:0::1", Some(1)),
            ("[fe80::1%eth0]", "fe80::1%eth0", None),
        ] {
            assert_eq!(split(text), Some((host, port)), "{text}");
        }
    }

    #[test]
    fn invalid_hosts_or_ports_are_rejected() {
        for text in [
            "", ":80", "h:0", "h:80800", "h:43l8", "h:-1", "h:1:2", "::1", "[::1", "[h]", "[::1]x",
            "h:1/", "h:1#x", "h\\x", "u@h", "a b", "h:8\t0",
        ] {
            assert_eq!(split(text), None, "{text}");
        }
    }
}
