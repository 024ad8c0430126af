//! Playlists as answers: one for all viewers, or one viewer's own with the credentials it needs.
//!
//! In: what was rendered of a manifest, and the request. Out: replies with their cache headers. When to answer
//! is decided elsewhere ([`super`]).

use bytes::Bytes;
use http::HeaderValue;
use http::header::{CONTENT_ENCODING, VARY};
use media::manifest::{Manifest, Status};
use media::playlist::{Form, query};

use super::rendering::{Coding, Rendering};
use crate::gzip::gzip_once;
use crate::http::body::Body;
use crate::http::reply::{self, ONE_SECOND, PRIVATE, Reply};
use crate::metrics::Metrics;

const PLAYLIST: HeaderValue = HeaderValue::from_static(media::playlist::CONTENT_TYPE);

/// Complete segments of the first playlist of players that want more than one.
const FIRST_SEGMENTS: usize = 3;

/// Whether this is the player of iOS, macOS and tvOS, which is reported to give up on a first playlist with
/// a single segment.
pub(crate) fn is_apple_player(agent: Option<&[u8]>) -> bool {
    agent.is_some_and(|agent| agent.starts_with(b"AppleCoreMedia/"))
}

/// Whether a playlist has the segments that a player should find at first (RFC 8216bis, 6.2.2), or never
/// will have.
pub(crate) fn is_long_enough(manifest: &Manifest) -> bool {
    let complete = manifest.segments().iter().filter(|segment| segment.duration.is_some());
    manifest.status() != Status::Live || complete.take(FIRST_SEGMENTS).count() == FIRST_SEGMENTS
}

/// The answer to a request for a media playlist: the same for all viewers.
pub(crate) fn shared(
    rendering: &Rendering,
    form: Form,
    coding: Coding,
    metrics: &Metrics,
) -> Result<Reply, media::Error> {
    let text = rendering.media(form, coding, &metrics.renderings)?;
    Ok(coded(text, coding, ONE_SECOND))
}

/// The answer to one viewer, whose credentials, `query`, are appended to each URI.
pub(super) fn personal(
    rendering: &Rendering,
    form: Form,
    coding: Coding,
    query: &str,
    metrics: &Metrics,
) -> Result<Reply, media::Error> {
    let text = rendering.media(form, Coding::Identity, &metrics.renderings)?;
    Ok(with_credentials(&text, coding, query))
}

/// The same for the text of any media playlist.
pub(crate) fn with_credentials(text: &[u8], coding: Coding, query: &str) -> Reply {
    let text = query::with_query(&String::from_utf8_lossy(text), query);
    let text = match coding {
        Coding::Identity => text.into(),
        Coding::Gzip => gzip_once(text.as_bytes()),
    };
    coded(text, coding, PRIVATE)
}

/// A playlist as all are answered.
pub(super) fn reply(text: Bytes, cache: HeaderValue) -> Reply {
    reply::urgent(reply::ok(PLAYLIST, cache, Body::full(text)))
}

/// A playlist whose text is in this coding.
pub(crate) fn coded(text: Bytes, coding: Coding, cache: HeaderValue) -> Reply {
    let mut reply = reply(text, cache);
    let headers = reply.headers_mut();
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    if coding == Coding::Gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    reply
}
