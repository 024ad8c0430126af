//! The rules for media playlists, parts and segments, which every HTTP driver applies.
//!
//! In: a request, and the room as it is. Out: the [`Document`] and its response, or what is [`Missing`]. Nothing here
//! waits or admits.

use std::sync::{Arc, OnceLock};

use base::Protocol;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use media::feed::Part;
use media::manifest::{Manifest, Status};
use media::playlist::Form;
use media::playlist::reload::{self, BadQuery, Decision, ReloadQuery};
use media::{fmp4, ts};

use super::lookup::{self, Absent, File, FileName};
use super::ready::Ready;
use super::rendering::{Coding, HlsRoom as _, Rendering};
use super::{Asset, playlist};
use crate::http::body::Body;
use crate::http::range;
use crate::http::reply::{self, IMMUTABLE, Reply};
use crate::metrics::{Metrics, RequestKind, Resource};
use crate::room::Room;

/// A request for a document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requested {
    Playlist(PlaylistRequest),
    File(FileName),
}

/// A request for a media playlist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PlaylistRequest {
    query: ReloadQuery,
    form: Form,
    coding: Coding,
    /// Whether the player gives up on a playlist with few segments.
    pub(super) needs_length: bool,
}

/// A published document, which the requests that waited for it share.
#[derive(Debug)]
pub(crate) enum Document {
    Playlist(Arc<Rendering>, Form, Coding),
    /// With its response for HTTP/1.1.
    File(FileName, Vec<Arc<Part>>, OnceLock<Option<Ready>>),
}

/// Reasons why there is no document.
#[derive(Debug, Clone)]
pub(crate) enum Missing {
    /// It is the next to be published.
    Next,
    /// The room receives no media, so that waiting is of no use.
    Starved,
    /// The stream has no playlist yet.
    Starting,
    /// The stream has ended without one.
    Never,
    /// The playlist is too short for this player.
    Short,
    /// The stream cannot be had as MPEG-TS.
    NotInTs(media::Error),
    /// The delivery directives are invalid, or from an edge that is ahead of this one.
    Directives(BadQuery),
    /// A file other than the next.
    File(Absent),
}

impl Requested {
    /// Reads a request; none for the other assets, which the handlers alone serve.
    pub(crate) fn read(
        asset: &Asset,
        query: &str,
        agent: &[u8],
        coding: Coding,
    ) -> Result<Option<Self>, BadQuery> {
        let playlist = |query, form, needs_length| {
            Self::Playlist(PlaylistRequest { query, form, coding, needs_length })
        };
        Ok(Some(match *asset {
            Asset::Playlist => {
                let query = ReloadQuery::parse(query)?;
                if let (None, Some(_)) = (query.msn, query.part) {
                    return Err(BadQuery::PartWithoutMsn);
                }
                playlist(
                    query,
                    query.form(),
                    query.msn.is_none() && playlist::is_apple_player(agent),
                )
            }
            Asset::TsPlaylist => playlist(ReloadQuery::default(), Form::MpegTs, true),
            Asset::Part(epoch, number) => Self::File(FileName::Part(epoch, number)),
            Asset::Segment(msn, epoch) => Self::File(FileName::Segment(epoch, msn)),
            Asset::Multivariant | Asset::Init(_) | Asset::TsSegment(..) => return Ok(None),
        }))
    }

    /// Decides for `room` as it is now. A starved room serves only the files that it has.
    pub(crate) fn decide(self, room: &Room) -> Result<Document, Missing> {
        let feed = room.feed();
        match self {
            Self::Playlist(_) if feed.is_starved() => Err(Missing::Starved),
            Self::Playlist(request) => {
                let form = request.decide(&feed.listed())?;
                Ok(Document::Playlist(room.playlists().of(feed), form, request.coding))
            }
            Self::File(name) => match lookup::file(feed, name) {
                File::Ready(parts) => Ok(Document::File(name, parts, OnceLock::new())),
                File::Absent(_) if feed.is_starved() => Err(Missing::Starved),
                File::Absent(Absent::Next) => Err(Missing::Next),
                File::Absent(absent) => Err(Missing::File(absent)),
            },
        }
    }

    pub(crate) fn protocol(self) -> Protocol {
        match self {
            Self::Playlist(request) if request.query.msn.is_some() => Protocol::LLHLS,
            Self::File(FileName::Part(..)) => Protocol::LLHLS,
            Self::Playlist(_) | Self::File(FileName::Segment(..)) => Protocol::HLS,
        }
    }

    pub(crate) fn resource(self) -> Resource {
        match self {
            Self::Playlist(_) => Resource::Playlist,
            Self::File(FileName::Part(..)) => Resource::Part,
            Self::File(FileName::Segment(..)) => Resource::Segment,
        }
    }

    /// The kind of request, as failures are counted.
    pub(crate) fn request_kind(self) -> RequestKind {
        match self {
            Self::Playlist(_) => RequestKind::Playlist,
            Self::File(FileName::Part(..)) => RequestKind::Part,
            Self::File(FileName::Segment(..)) => RequestKind::Segment,
        }
    }
}

impl PlaylistRequest {
    fn decide(self, manifest: &Manifest) -> Result<Form, Missing> {
        if !manifest.is_playable() {
            return Err(if manifest.status() == Status::Ended {
                Missing::Never
            } else {
                Missing::Starting
            });
        }
        if self.form == Form::MpegTs {
            let mut listed = manifest.segments().iter();
            listed.try_for_each(|segment| ts::check(&segment.config)).map_err(Missing::NotInTs)?;
        }
        if self.needs_length && !playlist::is_long_enough(manifest) {
            return Err(Missing::Short);
        }
        match reload::block(manifest, self.query) {
            Decision::Now if self.query.skip && self.query.is_too_old_for_delta(manifest) => {
                Ok(Form::Full)
            }
            Decision::Now => Ok(self.form),
            Decision::Wait { .. } => Err(Missing::Next),
            Decision::BadRequest(bad) => Err(Missing::Directives(bad)),
        }
    }
}

impl Document {
    /// The response to a request with these headers. `file_query` is what the URIs of this viewer's playlists need.
    pub(crate) fn reply(
        &self,
        room: &Room,
        headers: &HeaderMap,
        file_query: Option<&str>,
        metrics: &Metrics,
    ) -> Result<Reply, media::Error> {
        match self {
            Self::Playlist(rendering, form, coding) => {
                playlist::media(rendering, *form, *coding, file_query, metrics)
            }
            Self::File(_, parts, _) => {
                let tracks = room.tracks();
                let content_type = parts
                    .first()
                    .map_or("video/mp4", |part| fmp4::content_type(&part.config.select(tracks)));
                let buffers: Result<_, _> =
                    parts.iter().map(|part| part.rendition(tracks)).collect();
                Ok(media(content_type, buffers?, headers))
            }
        }
    }

    /// Records the delay with which a blocked request has received it.
    pub(crate) fn count_wake(&self, metrics: &Metrics) {
        if let Self::Playlist(rendering, ..) = self {
            metrics.wake_seconds.observe(rendering.since().elapsed().as_secs_f64());
        }
    }
}

/// The response with a file that never changes, or with the range of it that `headers` ask for.
pub(super) fn media(content_type: &'static str, buffers: Vec<Bytes>, headers: &HeaderMap) -> Reply {
    range::apply(
        headers,
        reply::ok(HeaderValue::from_static(content_type), IMMUTABLE, Body::list(buffers)),
    )
}
