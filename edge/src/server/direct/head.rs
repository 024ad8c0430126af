//! Heads of requests that are answered directly. Pure.
//!
//! In: bytes of a connection. Out: the content of a plain GET of HLS. What is not
//! plain is not judged here: hyper reads it again.

use std::mem::MaybeUninit;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method};

use crate::http::request_body::RequestBody;
use crate::http::{accept, client_info};
use crate::server::RequestHead;

/// Headers of a request; more are hyper's to refuse.
const MAX_HEADERS: usize = 64;
/// Suffixes of HLS resources other than init segments.
const SUFFIXES: [&str; 2] = [".m3u8", ".m4s"];

/// Result of parsing the received bytes.
pub(super) enum Parsed<'a> {
    /// A plain GET of HLS, and the length of its head.
    PlainGet(PlainGet<'a>, usize),
    /// The beginning of a head.
    Partial,
    /// Anything else.
    Other,
}

/// A GET of HLS without a body and without any wish about the connection, as far as ready answers depend
/// on it.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlainGet<'a> {
    /// All of it.
    pub(super) head: &'a [u8],
    pub(super) path: &'a str,
    pub(super) query: Option<&'a str>,
    pub(super) agent: Option<&'a [u8]>,
    pub(super) watch_token: Option<&'a str>,
    pub(super) gzip: bool,
    /// Whether it asks for a part of the document.
    pub(super) ranged: bool,
}

/// The same with all its headers.
pub(super) struct FullRequest {
    path: String,
    query: Option<String>,
    headers: HeaderMap,
}

impl FullRequest {
    /// Reads the head that was found to be [`PlainGet`] once more, none if a header cannot be passed on.
    pub(super) fn read(head: &Bytes) -> Option<Self> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        request.parse(head).ok()?;
        let plain = plain(head, &request)?;
        let mut map = HeaderMap::with_capacity(request.headers.len());
        for header in request.headers.iter() {
            let name = HeaderName::from_bytes(header.name.as_bytes()).ok()?;
            let value = HeaderValue::from_maybe_shared(head.slice_ref(header.value)).ok()?;
            map.append(name, value);
        }
        let query = plain.query.map(str::to_owned);
        Some(Self { path: plain.path.to_owned(), query, headers: map })
    }

    pub(super) fn request(&self) -> RequestHead<'_> {
        RequestHead {
            method: &Method::GET,
            path: &self.path,
            query: self.query.as_deref(),
            headers: &self.headers,
            body: RequestBody::Empty,
        }
    }
}

/// Reads the head that `bytes` begin with.
pub(super) fn parse(bytes: &[u8]) -> Parsed<'_> {
    let mut headers = [const { MaybeUninit::uninit() }; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut []);
    let length = match request.parse_with_uninit_headers(bytes, &mut headers) {
        Ok(httparse::Status::Complete(length)) => length,
        Ok(httparse::Status::Partial) => return Parsed::Partial,
        Err(_) => return Parsed::Other,
    };
    let head = bytes.get(..length).unwrap_or_default();
    plain(head, &request).map_or(Parsed::Other, |plain| Parsed::PlainGet(plain, length))
}

fn plain<'a>(head: &'a [u8], request: &httparse::Request<'_, 'a>) -> Option<PlainGet<'a>> {
    let target = request.path.filter(|_| request.version == Some(1))?;
    if request.method != Some("GET") {
        return None;
    }
    let (path, query) = match target.split_once('?') {
        Some((path, query)) => (path, Some(query)),
        None => (target, None),
    };
    let is_path = path.bytes().all(|b| b.is_ascii_alphanumeric() || b"/._-".contains(&b));
    let is_query = |query: &str| {
        query.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.~&=%+,:;@/".contains(&b))
    };
    // Other MP4 files are downloads, which are streamed.
    let is_init = || {
        path.ends_with(".mp4")
            && path.rsplit('/').next().is_some_and(|file| file.starts_with("init-"))
    };
    // A room may have such a name, and its events have no end.
    let is_hls = (SUFFIXES.iter().any(|suffix| path.ends_with(suffix)) || is_init())
        && !path.starts_with("/sse/");
    if !is_path || !is_hls || !path.starts_with('/') || !query.is_none_or(is_query) {
        return None;
    }
    let mut plain =
        PlainGet { head, path, query, agent: None, watch_token: None, gzip: false, ranged: false };
    let mut codes = false;
    for header in request.headers.iter() {
        // Literals, unlike the names of `http`, are ruled out by their length without a call.
        let is = |name| header.name.eq_ignore_ascii_case(name);
        if is_about_the_connection(header.name) && !header.value.eq_ignore_ascii_case(b"keep-alive")
        {
            return None;
        }
        if is("user-agent") {
            plain.agent = plain.agent.or(Some(header.value));
        }
        if is("cookie") {
            plain.watch_token =
                plain.watch_token.or_else(|| client_info::watch_token(header.value));
        }
        plain.ranged |= is("range");
        codes |= is("accept-encoding");
    }
    if codes {
        let codings = request
            .headers
            .iter()
            .filter(|header| header.name.eq_ignore_ascii_case("accept-encoding"));
        plain.gzip =
            accept::takes_gzip(codings.filter_map(|header| std::str::from_utf8(header.value).ok()));
    }
    Some(plain)
}

/// Headers that say how the connection goes on, or that more follows than the head.
fn is_about_the_connection(name: &str) -> bool {
    ["connection", "content-length", "transfer-encoding", "upgrade", "expect", "te", "trailer"]
        .iter()
        .any(|other| name.eq_ignore_ascii_case(other))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn said(text: &str) -> Parsed<'_> {
        parse(text.as_bytes())
    }

    #[test]
    fn plain_gets_are_read_whole() {
        let text = "GET /live/a/main.m3u8?_HLS_msn=5&_HLS_part=1 HTTP/1.1\r\nHost: x\r\n\
                    User-Agent: p\r\nAccept-Encoding: br, gzip\r\nConnection: Keep-Alive\r\n\r\nGET";
        let Parsed::PlainGet(plain, length) = said(text) else { panic!("plain") };
        assert_eq!(length, text.len() - 3);
        assert_eq!((plain.agent, plain.gzip, plain.ranged), (Some(&b"p"[..]), true, false));
        let whole = FullRequest::read(&Bytes::copy_from_slice(text.as_bytes())).unwrap();
        let request = whole.request();
        assert_eq!(request.path, "/live/a/main.m3u8");
        assert_eq!(request.query, Some("_HLS_msn=5&_HLS_part=1"));
        assert_eq!(request.headers["user-agent"], "p");
        assert!(matches!(said(&text[..length - 1]), Parsed::Partial));
    }

    #[test]
    fn everything_else_is_for_hyper() {
        for request in [
            "HEAD /live/a.m3u8 HTTP/1.1\r\n\r\n",
            "GET /live/a.m3u8 HTTP/1.0\r\n\r\n",
            "GET /live/a.flv HTTP/1.1\r\n\r\n",
            "GET /watch/live/a HTTP/1.1\r\n\r\n",
            "GET /sse/live/a.mp4 HTTP/1.1\r\n\r\n",
            "GET http://x/live/a.m3u8 HTTP/1.1\r\n\r\n",
            "GET /live/a%20b.m3u8 HTTP/1.1\r\n\r\n",
            "GET /live/a.m3u8?q=\"x\" HTTP/1.1\r\n\r\n",
            "GET /live/a.m3u8 HTTP/1.1\r\nConnection: close\r\n\r\n",
            "GET /live/a.m3u8 HTTP/1.1\r\nContent-Length: 0\r\n\r\n",
            "GET /live/a.m3u8 HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n",
            "GET /live/a.m3u8 HTTP/1.1\r\nExpect: 100-continue\r\n\r\n",
            "GET /live/a.m3u8 HTTP/1.1\r\nUpgrade: h2c\r\n\r\n",
            "GET /live/a.m3u8 HTTP/1.1\r\nBad Header: x\r\n\r\n",
            "nonsense\r\n\r\n",
        ] {
            assert!(matches!(said(request), Parsed::Other), "{request}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_something(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            parse(&bytes);
        }
    }
}
