//! Read access to recordings, for edges and the API: indexes, segments, clips and chat, behind short caches.
//!
//! The caches' lifetimes bound the time for which a node still serves what was deleted.

mod budget;
mod catalog;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use media::feed::{Feed, Lookup};
use media::manifest::{Epoch, Msn};
use tokio::sync::watch;
use wire::RoomId;

use self::budget::Budget;
pub use self::catalog::{MAX_PAGE, Page, Summary};
use crate::cache::{Cache, Keep};
use crate::chat::{self, Events, Message};
use crate::index::{self, Index, Listing};
use crate::names::{ClipId, Object, RecordingId, init_hash, init_name};
use crate::pack::{self, Digest, Segment};
use crate::settings::Policy;
use crate::store::{PARALLEL_REQUESTS, Store, optional};
use crate::{Error, Result, mp4, playlist};

/// Size of each cache but that of MP4 files.
const CACHE_BYTES: usize = 64 << 20;
/// Largest MP4 file; a larger clip is refused.
const MAX_MP4_BYTES: usize = 128 << 20;
/// Memory for segments that are cached or being sent, and as much for MP4 files; over it requests are refused.
const BUDGET_BYTES: usize = 512 << 20;
/// Lifetime of cached listings; a long recording's is up to three times as long.
const LISTING_TTL: Duration = Duration::from_secs(1);
/// Lifetime of cached media.
const MEDIA_TTL: Duration = Duration::from_secs(10);
/// Broadcasts in which a segment is looked for. It is in the first, unless an earlier cluster used the store.
const MAX_CANDIDATES: usize = 4;

/// The recordings of a cluster, as one node reads them.
pub struct Library {
    store: Store,
    /// The rules in force, and those by which recordings may be deleted.
    policies: watch::Sender<(Arc<Policy>, Option<Arc<Policy>>)>,
    events: Arc<dyn Events>,
    broadcasts: Cache<RoomId, Arc<[u64]>>,
    indexes: Cache<RecordingId, Arc<Index>>,
    /// By key and offset.
    media: Cache<(String, u64), Bytes>,
    media_budget: Budget,
    /// By first and last segment.
    files: Cache<(RecordingId, [u64; 2]), Vec<Bytes>>,
    file_budget: Budget,
    chats: Cache<RecordingId, Arc<[Message]>>,
}

impl std::fmt::Debug for Library {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Library").field("policy", &self.policy()).finish_non_exhaustive()
    }
}

impl Library {
    /// With empty caches.
    #[must_use]
    pub fn new(store: Store, policy: Policy, events: Arc<dyn Events>) -> Arc<Self> {
        Arc::new(Self {
            store,
            policies: watch::Sender::new((Arc::new(policy), None)),
            events,
            broadcasts: Cache::new(CACHE_BYTES),
            indexes: Cache::new(CACHE_BYTES),
            media: Cache::new(CACHE_BYTES),
            media_budget: Budget::new(BUDGET_BYTES),
            files: Cache::new(MAX_MP4_BYTES),
            file_budget: Budget::new(BUDGET_BYTES),
            chats: Cache::new(CACHE_BYTES),
        })
    }

    /// The store.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The rules in force.
    #[must_use]
    pub fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.policies.borrow().0)
    }

    /// Changes the rules. Recordings expire by `expiry`, and not at all without it.
    pub fn set_policy(&self, policy: Policy, expiry: Option<Policy>) {
        let new = (Arc::new(policy), expiry.map(Arc::new));
        self.policies.send_if_modified(|known| std::mem::replace(known, new.clone()) != new);
    }

    /// The rules by which recordings expire; none while the cluster has not agreed on them.
    pub(crate) fn expiry(&self) -> Option<Arc<Policy>> {
        self.policies.borrow().1.clone()
    }

    /// Resolves when the rules change after this call.
    pub(crate) fn policy_changed(&self) -> impl Future<Output = ()> + use<> {
        let mut policies = self.policies.subscribe();
        async move { drop(policies.changed().await) }
    }

    /// The broadcasts of a room that may have a recording, newest first.
    ///
    /// # Errors
    /// If the store fails, as for all that follow.
    pub async fn broadcasts(&self, room: &RoomId) -> Result<Arc<[u64]>> {
        let (store, owned) = (self.store.clone(), room.clone());
        let load = async move {
            let found = index::broadcasts(&store, &owned).await?;
            let keep = Keep { bytes: size_of_val(&*found), ttl: LISTING_TTL };
            Ok((found.into(), keep))
        };
        self.broadcasts.get(room.clone(), load).await
    }

    /// The index of a recording.
    pub async fn index(&self, id: &RecordingId) -> Result<Arc<Index>> {
        let (store, owned, earlier) = (self.store.clone(), id.clone(), self.indexes.peek(id));
        let load = async move {
            let index = Index::load(&store, &owned, earlier.as_deref()).await?;
            let count = index.segments.len();
            let keep =
                Keep { bytes: count * 128, ttl: LISTING_TTL * (count as u32 / 2000).clamp(1, 3) };
            Ok((Arc::new(index), keep))
        };
        self.indexes.get(id.clone(), load).await
    }

    /// The segments of a broadcast, with those of its feed if it is live.
    pub async fn timeline(
        &self,
        id: &RecordingId,
        live: Option<&media::manifest::Manifest>,
    ) -> Result<Vec<Segment>> {
        let index = optional(self.index(id).await)?;
        match (index, live) {
            (Some(index), Some(live)) => Ok(playlist::join(&index.segments, live)),
            (Some(index), None) => Ok(index.segments.clone()),
            (None, Some(live)) if live.status() != media::manifest::Status::Ended => {
                Ok(playlist::join(&[], live))
            }
            (None, _) => Err(Error::NotFound),
        }
    }

    /// Whether a segment is known to be stored, without asking the store.
    #[must_use]
    pub fn knows(&self, room: &RoomId, msn: u64, epoch: u64) -> bool {
        self.cached_index(room, msn, epoch).is_some()
    }

    /// The bytes of a segment by its live name.
    pub async fn segment(&self, room: &RoomId, msn: u64, epoch: u64) -> Result<Bytes> {
        if let Some(index) = self.cached_index(room, msn, epoch) {
            return self.read(&index, msn, epoch).await;
        }
        for id in candidates(room, &self.broadcasts(room).await?, epoch) {
            if let Some(index) = optional(self.index(&id).await)?
                && index.find(msn, epoch).is_some()
            {
                return self.read(&index, msn, epoch).await;
            }
        }
        Err(Error::NotFound)
    }

    /// The bytes of an init segment by the hash in its name.
    pub async fn init(&self, room: &RoomId, hash: u64) -> Result<Bytes> {
        let (store, key) = (self.store.clone(), format!("{room}/{}", init_name(hash)));
        let name = (key.clone(), 0);
        let load = async move {
            let init = store.get(&key).await?;
            let keep = Keep { bytes: init.len(), ttl: MEDIA_TTL };
            let is_intact = init_hash(&media::fmp4::init_name(&init)) == Some(hash);
            is_intact.then_some((init, keep)).ok_or(Error::Damaged("init segment"))
        };
        self.media.get(name, load).await
    }

    /// A clip as an MP4 file, in pieces. `live` has the segments that are not stored yet.
    ///
    /// # Errors
    /// [`Error::Invalid`] if it is too large, or the stream's codec settings change within it.
    pub async fn mp4(
        self: &Arc<Self>,
        room: &RoomId,
        clip: ClipId,
        live: Option<Feed>,
    ) -> Result<Vec<Bytes>> {
        let id = RecordingId::new(room, clip.broadcast);
        let manifest = live.as_ref().map(Feed::manifest);
        let segments =
            playlist::clip(&self.timeline(&id, manifest.as_deref()).await?, clip)?.to_vec();
        let (first, last) = (segments[0], segments[segments.len() - 1]);
        if let Some(other) = segments.iter().find(|segment| segment.init != first.init) {
            let at_ms = other.start_ms;
            return Err(Error::Invalid(format!(
                "codec settings change at {at_ms}; make one clip before and one after"
            )));
        }
        let (this, name) = (Arc::clone(self), (id.clone(), [first.msn, last.msn]));
        let load = async move {
            let init = match manifest
                .and_then(|manifest| Segment::of(manifest.segment(Msn(first.msn))?))
            {
                Some((_, init)) => init,
                None => this.init(&id.room, first.init).await?,
            };
            let read = this.read_all(&id, segments, live.as_ref()).await?;
            let keep =
                Keep { bytes: read.iter().map(|(_, bytes)| bytes.len()).sum(), ttl: MEDIA_TTL };
            Ok((mp4::remux(&init, &read)?, keep))
        };
        self.files.get(name, load).await
    }

    /// Chat and gifts of a recording, by time.
    pub async fn chat(self: &Arc<Self>, id: &RecordingId) -> Result<Arc<[Message]>> {
        let (this, index) = (Arc::clone(self), self.index(id).await?);
        let load = async move {
            let started = tokio::time::Instant::now();
            let messages: Vec<Message> =
                match this.store.get_json(&index.id.key(Object::Chat(index.end_ms))).await? {
                    Some(archived) => archived,
                    None => chat::collect(&*this.events, &index).await?,
                };
            // A large room keeps the event store busy for a small share of the time.
            let keep =
                Keep { bytes: messages.len() * 256, ttl: LISTING_TTL + started.elapsed() * 20 };
            Ok((messages.into(), keep))
        };
        self.chats.get(id.clone(), load).await
    }

    /// Saves chat and index of a recording that is over, once.
    pub async fn archive(&self, id: &RecordingId, now_ms: u64) -> Result<()> {
        let listing = Listing::read(&self.store, id).await?;
        let is_due = |end_ms| {
            now_ms.saturating_sub(end_ms) > chat::MODERATION_MS
                && !listing.has(Object::Chat(end_ms))
        };
        if !listing.end_ms().is_some_and(is_due) {
            return Ok(());
        }
        let index = Index::load(&self.store, id, None).await?;
        index.save(&self.store).await?;
        let messages = chat::collect(&*self.events, &index).await?;
        self.store.put_json(&id.key(Object::Chat(index.end_ms)), &messages).await
    }

    fn cached_index(&self, room: &RoomId, msn: u64, epoch: u64) -> Option<Arc<Index>> {
        let ids = candidates(room, &self.broadcasts.peek(room)?, epoch);
        ids.iter()
            .filter_map(|id| self.indexes.peek(id))
            .find(|index| index.find(msn, epoch).is_some())
    }

    async fn read(&self, index: &Index, msn: u64, epoch: u64) -> Result<Bytes> {
        let (pack, entry) = index.find(msn, epoch).ok_or(Error::NotFound)?;
        let (store, budget) = (self.store.clone(), self.media_budget.clone());
        let key = index.id.key(Object::Pack(pack));
        let name = (key.clone(), entry.offset);
        let load = async move {
            let len = entry.digest.len;
            let reserved = budget.reserve(len as usize)?;
            let bytes = store.get_range(&key, entry.offset..entry.offset + u64::from(len)).await?;
            if Digest::of(&bytes) != entry.digest {
                tracing::error!(key, msn, "stored segment is damaged");
                return Err(Error::Damaged("segment"));
            }
            Ok((reserved.attach(bytes), Keep { bytes: len as usize, ttl: MEDIA_TTL }))
        };
        self.media.get(name, load).await
    }

    /// The bytes of a clip's segments, on the budget of files: downloads must not starve players.
    async fn read_all(
        &self,
        id: &RecordingId,
        segments: Vec<Segment>,
        live: Option<&Feed>,
    ) -> Result<Vec<(Segment, Bytes)>> {
        let read = |segment: Segment| async move {
            let bytes = match live.map(|feed| feed.segment(Epoch(segment.epoch), Msn(segment.msn)))
            {
                Some(Lookup::Ready(parts)) => Ok(pack::render(&parts)?),
                _ => self.segment(&id.room, segment.msn, segment.epoch).await,
            };
            let bytes = optional(bytes)?
                .ok_or_else(|| Error::unavailable("a segment is not stored yet"))?;
            Ok::<_, Error>((
                segment,
                self.file_budget.reserve(bytes.len())?.attach(Bytes::copy_from_slice(&bytes)),
            ))
        };
        let mut reads = stream::iter(segments).map(read).buffered(PARALLEL_REQUESTS);
        let (mut all, mut size) = (Vec::new(), 0);
        while let Some((segment, bytes)) = reads.try_next().await? {
            size += bytes.len();
            if size > MAX_MP4_BYTES {
                let limit = MAX_MP4_BYTES >> 20;
                return Err(Error::Invalid(format!(
                    "an MP4 file has at most {limit} MiB; shorten the clip or use its playlist"
                )));
            }
            all.push((segment, bytes));
        }
        Ok(all)
    }
}

/// The recordings that may have segments of `epoch`: a broadcast's number is its first epoch.
fn candidates(room: &RoomId, newest_first: &[u64], epoch: u64) -> Vec<RecordingId> {
    let earlier = newest_first.iter().filter(|broadcast| **broadcast <= epoch);
    earlier.take(MAX_CANDIDATES).map(|broadcast| RecordingId::new(room, *broadcast)).collect()
}
