//! Request headers: the load generator's own, or those of Chromium running hls.js on another origin's page.

use std::sync::LazyLock;

use http::{HeaderMap, HeaderName, HeaderValue};

const CHROMIUM: [(&str, &str); 12] = [
    ("sec-ch-ua-platform", "\"Windows\""),
    (
        "User-Agent",
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) \
         Chrome/140.0.0.0 Safari/537.36",
    ),
    ("sec-ch-ua", r#""Chromium";v="140", "Not=A?Brand";v="24", "Google Chrome";v="140""#),
    ("sec-ch-ua-mobile", "?0"),
    ("Accept", "*/*"),
    ("Origin", "https://www.example.org"),
    ("Sec-Fetch-Site", "same-site"),
    ("Sec-Fetch-Mode", "cors"),
    ("Sec-Fetch-Dest", "empty"),
    ("Referer", "https://www.example.org/"),
    ("Accept-Encoding", "gzip, deflate, br, zstd"),
    ("Accept-Language", "en-US,en;q=0.9"),
];

/// Header lines for HTTP/1.1.
pub(super) fn lines(is_browser: bool) -> &'static str {
    static LINES: LazyLock<String> =
        LazyLock::new(|| CHROMIUM.map(|(name, value)| format!("{name}: {value}\r\n")).concat());
    if is_browser { &LINES } else { "User-Agent: bench\r\n" }
}

/// Header fields for HTTP/2, where Chromium adds `priority` (RFC 9218).
pub(super) fn fields(is_browser: bool) -> HeaderMap {
    static FIELDS: LazyLock<HeaderMap> =
        LazyLock::new(|| CHROMIUM.into_iter().chain([("priority", "u=1, i")]).map(field).collect());
    if is_browser { FIELDS.clone() } else { HeaderMap::from_iter([field(("user-agent", "bench"))]) }
}

pub(super) fn field((name, value): (&'static str, &'static str)) -> (HeaderName, HeaderValue) {
    (name.parse().expect("the names are constants"), HeaderValue::from_static(value))
}
