//! Playlists as answers: one for all viewers, or one viewer's own with the credentials it needs.
//!
//! In: what was rendered of a manifest, and the request. Out: replies with their cache headers. When to answer
//! is decided elsewhere ([`super`]).

use std::sync::OnceLock;

use bytes::Bytes;
use http::HeaderValue;
use http::header::{CONTENT_ENCODING, VARY};
use media::manifest::{Manifest, Status};
use media::playlist::Form;

use super::rendering::{Coding, Rendering, template};
use crate::gzip::gzip_once;
use crate::gzip::template::Template;
use crate::http::body::Body;
use crate::http::reply::{self, ONE_SECOND, PRIVATE, Reply};
use crate::metrics::Metrics;

const PLAYLIST: HeaderValue = HeaderValue::from_static(media::playlist::CONTENT_TYPE);

/// Complete segments of the first playlist of players that want more than one.
const FIRST_SEGMENTS: usize = 3;

/// Whether this is the player of iOS, macOS and tvOS, which is reported to give up on a first playlist with
/// a single segment.
pub(crate) fn is_apple_player(agent: &[u8]) -> bool {
    agent.starts_with(b"AppleCoreMedia/")
}

/// Whether a playlist has the segments that a player should find at first (RFC 8216bis, 6.2.2), or never
/// will have.
pub(crate) fn is_long_enough(manifest: &Manifest) -> bool {
    let complete = manifest.segments().iter().filter(|segment| segment.duration.is_some());
    manifest.status() != Status::Live || complete.take(FIRST_SEGMENTS).count() == FIRST_SEGMENTS
}

/// The response with a media playlist. `query` has the credentials that this viewer needs in each URI, if any.
pub(crate) fn media(
    rendering: &Rendering,
    form: Form,
    coding: Coding,
    query: Option<&str>,
    metrics: &Metrics,
) -> Result<Reply, media::Error> {
    let renderings = &metrics.renderings;
    Ok(match query {
        None => coded(rendering.media(form, coding, renderings)?, coding, ONE_SECOND),
        Some(query) => with_credentials(rendering.template(form, renderings)?, coding, query),
    })
}

/// The playlist of a recording, with each of its forms once a viewer has requested it.
pub(crate) struct StoredPlaylist {
    text: Bytes,
    gzip: OnceLock<Bytes>,
    template: OnceLock<Template>,
}

impl StoredPlaylist {
    pub(crate) fn new(text: String) -> Self {
        Self { text: text.into(), gzip: OnceLock::new(), template: OnceLock::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.text.len()
    }

    /// As [`media()`].
    pub(crate) fn reply(&self, coding: Coding, query: Option<&str>) -> Reply {
        if let Some(query) = query {
            let template = self.template.get_or_init(|| template(&self.text));
            return with_credentials(template, coding, query);
        }
        let text = match coding {
            Coding::Identity => &self.text,
            Coding::Gzip => self.gzip.get_or_init(|| gzip_once(&self.text)),
        };
        coded(text.clone(), coding, ONE_SECOND)
    }
}

/// The response with any media playlist whose URIs end with `query`.
fn with_credentials(template: &Template, coding: Coding, query: &str) -> Reply {
    let text = match coding {
        Coding::Identity => template.fill(query).into(),
        Coding::Gzip => template.gzip(query),
    };
    coded(text, coding, PRIVATE)
}

/// A playlist as all are answered.
pub(super) fn reply(text: Bytes, cache: HeaderValue) -> Reply {
    reply::urgent(reply::ok(PLAYLIST, cache, Body::full(text)))
}

/// A playlist whose text is in this coding.
fn coded(text: Bytes, coding: Coding, cache: HeaderValue) -> Reply {
    let mut reply = reply(text, cache);
    let headers = reply.headers_mut();
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    if coding == Coding::Gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    reply
}
