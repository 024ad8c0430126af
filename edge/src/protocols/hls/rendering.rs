//! Renderings of a room's manifest: each form at most once, shared by all requests for it.
//!
//! In: the published manifest. Out: playlists in each {form} × {coding}, and init segments by name. A rendering
//! belongs to one published manifest and goes when the next is rendered. Bytes depend on the manifest alone,
//! compressed ones too, so every edge answers alike.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use media::feed::Feed;
use media::manifest::{Config, MAX_CONFIGS, Manifest};
use media::playlist::{self, Form, Playlist};
use media::{Error, fmp4};
use parking_lot::{Mutex, RwLock};
use prometheus::IntCounter;
use tokio::time::Instant;
use wire::FeedId;

use super::dated::Dated;
use super::ready::Ready;
use super::sendfile::SendfileCache;
use crate::gzip::gzip;
use crate::gzip::template::{PLACEHOLDER, Template};
use crate::room::{Room, tracks_of};

/// Content coding of a playlist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coding {
    Identity,
    Gzip,
}

/// The state that HLS keeps in a room.
pub(crate) trait HlsRoom {
    fn playlists(&self) -> &Playlists;
    fn sendfile(&self) -> &SendfileCache;
}

impl HlsRoom for Room {
    fn playlists(&self) -> &Playlists {
        self.state(|| Playlists::new(self.id().clone()))
    }

    fn sendfile(&self) -> &SendfileCache {
        self.state(SendfileCache::default)
    }
}

/// The renderings of one room.
#[derive(Debug)]
pub(crate) struct Playlists {
    feed: FeedId,
    newest: RwLock<Option<Arc<Rendering>>>,
    inits: Mutex<Vec<Init>>,
}

/// The playlists of one published manifest.
#[derive(Debug)]
pub(crate) struct Rendering {
    feed: FeedId,
    manifest: Arc<Manifest>,
    /// Time of the first request for it: with waiting requests, of its publication.
    since: Instant,
    media: [OnceLock<Result<Bytes, Error>>; 6],
    templates: [OnceLock<Result<Template, Error>>; 3],
    multivariant: OnceLock<Result<Bytes, Error>>,
    /// Answers with the media playlists, for the path without hyper.
    answers: [Dated<Ready>; 6],
}

/// An init segment that a listed segment needs, or lately needed.
#[derive(Debug, Clone)]
pub(crate) struct Init {
    config: Arc<Config>,
    name: String,
    pub(crate) bytes: Bytes,
    pub(crate) content_type: &'static str,
}

impl Playlists {
    fn new(feed: FeedId) -> Self {
        Self { feed, newest: RwLock::new(None), inits: Mutex::new(Vec::new()) }
    }

    /// The renderings of what `feed` has published now.
    pub(crate) fn of(&self, feed: &Feed) -> Arc<Rendering> {
        let of = |newest: &Option<Arc<Rendering>>, manifest: &Arc<Manifest>| {
            newest.as_ref().filter(|it| Arc::ptr_eq(&it.manifest, manifest)).cloned()
        };
        if let Some(rendering) = of(&self.newest.read(), &feed.listed()) {
            return rendering;
        }
        let mut newest = self.newest.write();
        // Read under the lock, so that an older manifest never takes a newer one's place.
        let manifest = feed.listed();
        if let Some(rendering) = of(&newest, &manifest) {
            return rendering;
        }
        self.note_inits(&manifest);
        let rendering = Arc::new(Rendering {
            feed: self.feed.clone(),
            manifest,
            since: Instant::now(),
            media: Default::default(),
            templates: Default::default(),
            multivariant: OnceLock::new(),
            answers: Default::default(),
        });
        *newest = Some(Arc::clone(&rendering));
        rendering
    }

    /// The multivariant playlist for a request with this query.
    pub(crate) fn multivariant(
        &self,
        rendering: &Rendering,
        query: Option<&str>,
    ) -> Result<Bytes, Error> {
        let render = |query| {
            playlist::multivariant(&rendering.manifest, self.feed.room.name(), query)
                .map(Bytes::from)
        };
        match query {
            Some(query) => render(Some(query)),
            None => rendering.multivariant.get_or_init(|| render(None)).clone(),
        }
    }

    /// The init segment with this name, if the manifest needs it or lately did.
    pub(crate) fn init(&self, manifest: &Manifest, name: &str) -> Option<Init> {
        self.note_inits(manifest);
        self.inits.lock().iter().find(|i| i.name == name).cloned()
    }

    /// Renders the init segments of configurations not met before.
    fn note_inits(&self, manifest: &Manifest) {
        let mut inits = self.inits.lock();
        let configs = manifest.segments().iter().map(|s| &s.config).chain(manifest.config());
        for config in configs {
            if inits.iter().any(|i| Arc::ptr_eq(&i.config, config)) {
                continue;
            }
            let shown = config.select(playlist_of(&self.feed).tracks);
            let Ok(bytes) = fmp4::init(&shown) else { continue };
            if inits.len() >= MAX_CONFIGS {
                inits.remove(0);
            }
            inits.push(Init {
                config: Arc::clone(config),
                name: fmp4::init_name(&bytes),
                bytes,
                content_type: fmp4::content_type(&shown),
            });
        }
    }
}

impl Rendering {
    /// The media playlist. `renderings` counts those that had to be made.
    pub(crate) fn media(
        &self,
        form: Form,
        coding: Coding,
        renderings: &IntCounter,
    ) -> Result<Bytes, Error> {
        self.media[index(form, coding)]
            .get_or_init(|| match coding {
                Coding::Identity => {
                    renderings.inc();
                    playlist::render(&self.manifest, playlist_of(&self.feed), form).map(Bytes::from)
                }
                Coding::Gzip => {
                    let text = self.media(form, Coding::Identity, renderings)?;
                    Ok(gzip(&text))
                }
            })
            .clone()
    }

    /// The same for viewers with credentials.
    pub(crate) fn template(&self, form: Form, renderings: &IntCounter) -> Result<&Template, Error> {
        let render = || Ok(template(&self.media(form, Coding::Identity, renderings)?));
        self.templates[form as usize].get_or_init(render).as_ref().map_err(Error::clone)
    }

    /// The place for answers with this form.
    pub(crate) fn answer(&self, form: Form, coding: Coding) -> &Dated<Ready> {
        &self.answers[index(form, coding)]
    }

    pub(crate) fn since(&self) -> Instant {
        self.since
    }
}

/// A media playlist with a place for a query behind each URI.
pub(crate) fn template(text: &[u8]) -> Template {
    Template::new(playlist::query::with_query(&String::from_utf8_lossy(text), PLACEHOLDER))
}

fn index(form: Form, coding: Coding) -> usize {
    form as usize * 2 + usize::from(coding == Coding::Gzip)
}

/// The media playlist of a feed.
fn playlist_of(feed: &FeedId) -> Playlist<'_> {
    let name = feed.rendition.as_ref().map_or(Playlist::MAIN.name, |name| name.as_str());
    Playlist { name, tracks: tracks_of(feed) }
}

/// The target duration, or the default one while there is none, in seconds.
pub(crate) fn target_s(manifest: &Manifest) -> u64 {
    manifest.header().constants.map_or(2, |c| u64::from(c.target_duration_s)).max(1)
}
