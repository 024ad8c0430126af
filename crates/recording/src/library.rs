//! Read access to recordings, for edges and the API: outlines, segments and covers, behind short caches.
//!
//! The caches' lifetimes bound the time for which a node still serves what was deleted or made private.

mod budget;
pub mod download;
mod list;
mod timeline;

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;
use wire::RoomId;
use wire::events::{CatalogFilter, CatalogQuery};

use self::budget::Budget;
use self::download::Downloads;
pub use self::list::{MAX_PAGE, Page};
pub use self::timeline::MAX_REPLAY_MS;
use crate::cache::{Cache, Keep};
use crate::catalog::{Catalog, Cluster};
use crate::index::{Located, Place};
use crate::messages::Message;
use crate::names::{Object, RecordingId, init_hash, init_name};
use crate::pack::Digest;
use crate::reader::{MAX_SCANNED_PACKS, Recording};
use crate::settings::Policy;
use crate::store::{Store, optional};
use crate::visibility::{Settings, Visibility};
use crate::{Error, Result, listing};

/// Size of each cache.
const CACHE_BYTES: usize = 64 << 20;
/// Memory for segments that are cached or being sent; over it requests are refused.
const BUDGET_BYTES: usize = 512 << 20;
/// Lifetime of what changes while a broadcast runs.
pub(crate) const SHORT_TTL: Duration = Duration::from_secs(1);
/// Lifetime of visibility, and of the outline of a broadcast that is over.
const SETTLED_TTL: Duration = Duration::from_secs(5);
/// Lifetime of cached media.
const MEDIA_TTL: Duration = Duration::from_secs(10);
/// Broadcasts in which a segment is looked for. It is in the first, unless an earlier cluster used the store.
const MAX_CANDIDATES: usize = 4;
/// Time after which a viewer's request goes on without the catalog.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(1);
/// Rooms, and broadcasts of each, that are remembered as having been read.
const MAX_RECENT: [usize; 2] = [4096, 64];

/// The recordings of a cluster, as one node reads them.
pub struct Library {
    store: Store,
    catalog: Catalog,
    /// The rules in force, and those by which recordings may be deleted.
    policies: watch::Sender<(Arc<Policy>, Option<Arc<Policy>>)>,
    max_scanned_packs: usize,
    broadcasts: Cache<RoomId, Arc<[u64]>>,
    /// By cursor and span.
    pages: Cache<(RoomId, Option<u64>, Range<u64>), Arc<Page>>,
    visibilities: Cache<RoomId, Arc<Settings>>,
    recordings: Cache<RecordingId, Arc<Recording>>,
    /// The recordings that were read lately. The name of a segment does not say to which it belongs.
    recent: Mutex<HashMap<RoomId, BTreeSet<u64>>>,
    /// By room and epoch.
    owners: Cache<(RoomId, u64), Option<RecordingId>>,
    /// By day and checksum.
    days: Cache<(RecordingId, u64, u32), Arc<timeline::Day>>,
    /// By key and offset.
    media: Cache<(String, u64), Bytes>,
    media_budget: Budget,
    downloads: Downloads,
    /// By the start of the piece.
    pub(crate) chats: Cache<(RecordingId, u64), Arc<[Message]>>,
}

impl std::fmt::Debug for Library {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Library").field("policy", &self.policy()).finish_non_exhaustive()
    }
}

impl Library {
    /// With empty caches.
    #[must_use]
    pub fn new(store: Store, policy: Policy, cluster: Arc<dyn Cluster>) -> Arc<Self> {
        Self::with_limit(store, policy, Catalog(cluster), MAX_SCANNED_PACKS)
    }

    /// For a command that reads the store without a cluster. It reads all of a recording that has no outline.
    #[must_use]
    pub fn offline(store: Store, policy: Policy) -> Arc<Self> {
        Self::with_limit(store, policy, Catalog::absent(), usize::MAX)
    }

    fn with_limit(store: Store, policy: Policy, catalog: Catalog, packs: usize) -> Arc<Self> {
        Arc::new(Self {
            store,
            catalog,
            policies: watch::Sender::new((Arc::new(policy), None)),
            max_scanned_packs: packs,
            broadcasts: Cache::new(CACHE_BYTES),
            pages: Cache::new(CACHE_BYTES),
            visibilities: Cache::new(CACHE_BYTES),
            recordings: Cache::new(CACHE_BYTES),
            recent: Mutex::default(),
            owners: Cache::new(CACHE_BYTES),
            days: Cache::new(CACHE_BYTES),
            media: Cache::new(CACHE_BYTES),
            media_budget: Budget::new(BUDGET_BYTES),
            downloads: Downloads::new(CACHE_BYTES),
            chats: Cache::new(CACHE_BYTES),
        })
    }

    /// The store.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The catalog.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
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

    /// The visibility in force for a recording.
    ///
    /// # Errors
    /// If the store fails, as for all that follow.
    pub async fn visibility(&self, id: &RecordingId) -> Result<Visibility> {
        let (store, room) = (self.store.clone(), id.room.clone());
        let load = async move {
            let settings = Settings::read(&store, &room).await?;
            let keep = Keep { bytes: settings.len() * 32, ttl: SETTLED_TTL };
            Ok((Arc::new(settings), keep))
        };
        let settings = self.visibilities.get(id.room.clone(), load).await?;
        Ok(settings.of(&self.policy(), &id.room, Some(id.broadcast)))
    }

    /// Has this node's next reader see a change that it has made.
    pub(crate) fn forget(&self, room: &RoomId, broadcast: Option<u64>) {
        self.visibilities.expire(room);
        self.pages.expire(&(room.clone(), None, 0..u64::MAX));
        broadcast.inspect(|broadcast| self.recordings.expire(&RecordingId::new(room, *broadcast)));
    }

    /// A recording that has media, as it was at most a few seconds ago.
    pub async fn recording(&self, id: &RecordingId) -> Result<Arc<Recording>> {
        let (store, owned, earlier) = (self.store.clone(), id.clone(), self.recordings.peek(id));
        let max_packs = self.max_scanned_packs;
        let load = async move {
            let found = Recording::load(&store, &owned, earlier.as_deref(), max_packs).await?;
            if found.outline.is_empty() {
                return Err(Error::NotFound);
            }
            let count = found.tail.len();
            let ttl = match found.outline.is_closed {
                true => SETTLED_TTL,
                false => SHORT_TTL * (count as u32 / 2000).clamp(1, 3),
            };
            let bytes = (count + found.outline.days.len()) * 200;
            Ok((Arc::new(found), Keep { bytes, ttl }))
        };
        let recording = self.recordings.get(id.clone(), load).await?;
        let mut recent = self.recent.lock();
        if recent.len() >= MAX_RECENT[0] {
            recent.clear();
        }
        let of_room = recent.entry(id.room.clone()).or_default();
        if of_room.len() >= MAX_RECENT[1] {
            of_room.clear();
        }
        of_room.insert(id.broadcast);
        Ok(recording)
    }

    /// A recording as it is now, also one without media.
    pub async fn current(&self, id: &RecordingId) -> Result<Recording> {
        Recording::load(&self.store, id, None, self.max_scanned_packs).await
    }

    /// Whether a segment is probably stored, without asking the store.
    #[must_use]
    pub fn knows(&self, room: &RoomId, msn: u64, epoch: u64) -> bool {
        self.recent_owner(room, msn, epoch).is_some()
    }

    /// The bytes of a segment by its live name, and the recording that has it.
    pub async fn segment(
        &self,
        room: &RoomId,
        msn: u64,
        epoch: u64,
    ) -> Result<(RecordingId, Bytes)> {
        if let Some(found) =
            self.segment_in(self.recent_owner(room, msn, epoch), msn, epoch).await?
        {
            return Ok(found);
        }
        if let Some(found) =
            self.segment_in(self.cataloged_owner(room, epoch).await, msn, epoch).await?
        {
            return Ok(found);
        }
        // The catalog lags behind the store while the event store is away.
        let broadcasts = self.broadcasts(room).await?;
        let earlier = broadcasts.iter().filter(|it| **it <= epoch).take(MAX_CANDIDATES);
        let ids = Vec::from_iter(earlier.map(|broadcast| RecordingId::new(room, *broadcast)));
        self.segment_in(ids, msn, epoch).await?.ok_or(Error::NotFound)
    }

    /// The bytes of an init segment by the hash in its name.
    pub async fn init(&self, room: &RoomId, hash: u64) -> Result<Bytes> {
        let (store, key) = (self.store.clone(), format!("{room}/{}", init_name(hash)));
        let name = (key.clone(), 0);
        let load = async move {
            let init = store.get(&key).await?;
            let keep = Keep { bytes: init.len(), ttl: MEDIA_TTL };
            is_intact(&init, hash).then_some((init, keep)).ok_or(Error::Damaged("init segment"))
        };
        self.media.get(name, load).await
    }

    /// The cover of a recording, as JPEG.
    pub async fn cover(&self, id: &RecordingId) -> Result<Bytes> {
        let (store, key) = (self.store.clone(), Object::Cover.key(id));
        let name = (key.clone(), 0);
        let load = async move {
            let jpeg = store.get(&key).await?;
            Ok((jpeg.clone(), Keep { bytes: jpeg.len(), ttl: MEDIA_TTL }))
        };
        self.media.get(name, load).await
    }

    /// The broadcasts of a room that have a folder in the store, newest first.
    async fn broadcasts(&self, room: &RoomId) -> Result<Arc<[u64]>> {
        let (store, owned) = (self.store.clone(), room.clone());
        let load = async move {
            let found = listing::broadcasts(&store, &owned).await?;
            // A listing has 1,000 names on a page.
            let ttl = SHORT_TTL * (1 + found.len() as u32 / 1000);
            let keep = Keep { bytes: size_of_val(&*found), ttl };
            Ok((found.into(), keep))
        };
        self.broadcasts.get(room.clone(), load).await
    }

    fn recent_owner(&self, room: &RoomId, msn: u64, epoch: u64) -> Option<RecordingId> {
        let broadcast = *self.recent.lock().get(room)?.range(..=epoch).next_back()?;
        let id = RecordingId::new(room, broadcast);
        self.recordings.peek(&id)?.has(msn).then_some(id)
    }

    /// The last broadcast that began in `epoch` or before: a broadcast's number is its first epoch.
    async fn cataloged_owner(&self, room: &RoomId, epoch: u64) -> Option<RecordingId> {
        if !self.catalog.is_upgraded() {
            return None;
        }
        let (catalog, key) = (self.catalog.clone(), (room.clone(), epoch));
        let filter = CatalogFilter { room: Some(room.clone()), ..CatalogFilter::default() };
        let after = Some(RecordingId::new(room, epoch.saturating_add(1)));
        let load = async move {
            let rows = timeout(
                CATALOG_TIMEOUT,
                catalog.rows(CatalogQuery::List { filter, after, limit: 1 }),
            );
            let row = rows.await.ok().and_then(|rows| rows.ok()?.pop());
            Ok((row.map(|row| row.id), Keep { bytes: 0, ttl: SETTLED_TTL }))
        };
        self.owners.get(key, load).await.ok()?
    }

    async fn segment_in(
        &self,
        ids: impl IntoIterator<Item = RecordingId>,
        msn: u64,
        epoch: u64,
    ) -> Result<Option<(RecordingId, Bytes)>> {
        for id in ids {
            let Some(recording) = optional(self.recording(&id).await)? else { continue };
            let found = self.by_number(&recording, msn..=msn).await?;
            if let Some(located) = found.iter().find(|it| it.segment.epoch == epoch) {
                let bytes = self.read(&id, located).await?;
                return Ok(Some((id, bytes)));
            }
        }
        Ok(None)
    }

    async fn read(&self, id: &RecordingId, located: &Located) -> Result<Bytes> {
        let (key, offset, digest) = match &located.place {
            Place::Live(bytes) => return Ok(bytes.clone()),
            Place::Stored { pack, is_flat, offset, digest } => {
                (pack.key(id, *is_flat), *offset, *digest)
            }
        };
        let (store, budget) = (self.store.clone(), self.media_budget.clone());
        let name = (key.clone(), offset);
        let load = async move {
            let len = digest.len as usize;
            let reserved = budget.reserve(len)?;
            let bytes = store.get_range(&key, offset..offset + len as u64).await?;
            verify(&key, &bytes, digest)?;
            Ok((reserved.attach(bytes), Keep { bytes: len, ttl: MEDIA_TTL }))
        };
        self.media.get(name, load).await
    }
}

/// Compares a segment from the pack `key` with its digest.
fn verify(key: &str, bytes: &[u8], digest: Digest) -> Result<()> {
    if Digest::of(bytes) == digest {
        return Ok(());
    }
    tracing::error!(key, "stored segment is damaged");
    Err(Error::Damaged("segment"))
}

fn is_intact(init: &Bytes, hash: u64) -> bool {
    init_hash(&media::fmp4::init_name(init)) == Some(hash)
}
