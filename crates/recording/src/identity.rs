//! The identity of the recording store: every node verifies that it sees the cluster's store before it uses one.
//!
//! The store holds markers named by cluster, id and sequence; the cluster's facts hold id and sequence. The sequence
//! rises after changes, so a copy of the store from before them is recognised. Markers are written once and never
//! replaced, because not every store can replace an object conditionally.

use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, Compat, Release};
use cluster::Client;
use cluster::facts::{Facts, Source};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::store::{Access, Store};
use crate::{Error, Result};

/// Name of the fact, and subject of the fault that the store is not the cluster's.
pub const NAME: &str = "recordings";
/// Subject of the fault that the store cannot be read or written.
pub const HEALTH: &str = "store";
/// Folder of the markers, beside the recordings. Its name has the version of their names.
const ROOT: &str = "tidewater-identity-v1";
/// Interval of checks of a folder, which may be unmounted at any time, and of a store that is not open.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Interval of checks of an open bucket, whose requests are billed.
const CHECK_BUCKET_EVERY: Duration = Duration::from_secs(30);
/// The sequence rises at most once in as many seconds as it counts, up to this: each step is a write to the log.
const MAX_STEP_INTERVAL_S: u64 = 60;
/// Markers that stay, so that a listing during a step finds one.
const KEPT_MARKERS: u64 = 3;

/// The cluster's record of its recording store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The id of the store.
    pub id: String,
    sequence: u64,
}

/// The fact: an identity, and the incarnation of the cluster that wrote it. A restore starts another.
#[derive(Serialize, Deserialize)]
struct Published {
    #[serde(flatten)]
    identity: Identity,
    written_by: Option<ClusterId>,
}

struct Marker {
    cluster: String,
    identity: Identity,
}

impl Marker {
    fn new(facts: &Facts, identity: Identity) -> Self {
        Self { cluster: facts.lineage.to_string(), identity }
    }

    fn parse(name: &str) -> Option<Self> {
        let (cluster, rest) = name.split_once('.')?;
        let (id, sequence) = rest.split_once('.')?;
        let identity = Identity { id: id.to_owned(), sequence: sequence.parse().ok()? };
        Some(Self { cluster: cluster.to_owned(), identity })
    }

    fn key(&self) -> String {
        format!("{}.{}.{}", self.cluster, self.identity.id, self.identity.sequence)
    }
}

/// What a node may do with a store while the cluster has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// Use it. A node that does not record may not have the folder with the archive.
    None,
    /// Make it the cluster's, unless it is another cluster's.
    Free,
    /// Share it with another cluster: for clusters that live for one run.
    Any,
}

/// Keeps a node's store closed while it is not the cluster's.
pub struct Verifier {
    client: Client,
    store: Store,
    markers: Store,
    claim: Claim,
    compat: Compat,
    is_open: bool,
    /// The newest marker that this node has listed while the store has been open.
    listed: Option<Identity>,
    has_changed: bool,
    /// The last identity seen, and since when.
    seen: Option<(Identity, Instant)>,
}

impl Verifier {
    /// Closes `store` until [`Self::run`] has verified it.
    #[must_use]
    pub fn new(client: Client, store: Store, claim: Claim) -> Self {
        store.set_access(Access::Pending);
        let markers = markers(&store);
        Self {
            client,
            store,
            markers,
            claim,
            compat: Compat::default(),
            is_open: false,
            listed: None,
            has_changed: false,
            seen: None,
        }
    }

    /// With the behaviour of the release that `compat` names.
    #[must_use]
    pub fn with_compat(self, compat: Compat) -> Self {
        Self { compat, ..self }
    }

    /// Verifies the store and reports its failures, until it is dropped.
    pub async fn run(self) {
        let (client, probes) = (self.client.clone(), self.store.sibling(ROOT));
        let report = |fault: Option<&str>| {
            let fault = fault.map(|fault| {
                format!("record.store {fault}; check its address, credentials and permissions")
            });
            client.report_fault(HEALTH, fault.as_deref());
        };
        tokio::join!(probes.monitor(self.claim != Claim::None, report), self.verify());
    }

    async fn verify(mut self) {
        let (mut facts, mut checked) = (self.client.facts(), None);
        loop {
            let known = facts.borrow_and_update().clone();
            if let Some(known) = known {
                let subject = (known.get::<Identity>(NAME), known.source);
                let is_due = !self.is_open
                    || self.store.is_folder()
                    || subject.0 == Ok(None) && self.claim != Claim::None
                    || checked.as_ref().is_none_or(|(last, at): &(_, Instant)| {
                        *last != subject || at.elapsed() >= CHECK_BUCKET_EVERY
                    });
                if is_due {
                    self.check(&known).await;
                    checked = Some((subject, Instant::now()));
                }
                if let Err(error) = self.step(&known).await {
                    tracing::debug!(%error, "sequence of the recording store not raised");
                }
            }
            tokio::select! {
                _ = timeout(CHECK_EVERY, facts.changed()) => {}
                () = self.store.wanted() => {}
            }
        }
    }

    async fn check(&mut self, facts: &Facts) {
        match self.fault(facts).await {
            Ok(fault) => {
                let fault = fault.map(|fault| {
                    format!(
                        "record.store {fault}, so this node neither stores nor serves recordings; \
                         configure the same store on all nodes, or make this one the cluster's \
                         store: tidewater cluster recordings accept"
                    )
                });
                self.client.report_fault(NAME, fault.as_deref());
                self.is_open = fault.is_none();
                self.store.set_access(fault.map_or(Access::Open, Access::Refused));
            }
            // An outage says nothing about the identity.
            Err(_) if self.is_open => {}
            Err(error) => self.store.set_access(Access::Unreachable(error.to_string())),
        }
    }

    /// What is wrong with the store.
    async fn fault(&mut self, facts: &Facts) -> Result<Option<&'static str>> {
        let expected = facts.get::<Identity>(NAME).map_err(Error::unavailable)?;
        let found = list(&self.markers).await?;
        let Some(expected) = expected else { return Ok(self.claim(facts, found).await) };
        let own = found.iter().filter(|marker| marker.identity.id == expected.id);
        let newest = own.map(|marker| marker.identity.sequence).max();
        // The listing of a network file system may lag behind the fact; it never goes back.
        let listed = self.listed.take().filter(|listed| listed.id == expected.id);
        Ok(match newest {
            Some(sequence) if sequence >= listed.as_ref().unwrap_or(&expected).sequence => {
                self.listed = Some(Identity { sequence, ..expected });
                None
            }
            Some(_) => Some("is an older copy of the cluster's store"),
            None if found.is_empty() && self.adopt_after_restore(facts).await? => None,
            None if found.is_empty() => {
                Some("is empty, not mounted, or not the store that the cluster uses")
            }
            None => Some("is not the store that the cluster uses"),
        })
    }

    /// Makes an empty store the cluster's if none has been written since a restore, as the manual of 0.1 gives a
    /// restored cluster a new store. Returns whether it did.
    async fn adopt_after_restore(&self, facts: &Facts) -> Result<bool> {
        let fact = facts.get::<Published>(NAME).map_err(Error::unavailable)?;
        let Some(written_by) = fact.and_then(|fact| fact.written_by) else { return Ok(false) };
        let may_adopt = self.compat.get() == Release::V0_1 && self.claim != Claim::None;
        if !may_adopt || self.client.cluster_id().is_none_or(|current| current == written_by) {
            return Ok(false);
        }
        let identity = publish(&self.client, &self.markers, facts, None).await?;
        tracing::info!(id = identity.id, "empty recording store adopted after a restore");
        Ok(true)
    }

    async fn claim(&self, facts: &Facts, found: Vec<Marker>) -> Option<&'static str> {
        let cluster = facts.lineage.to_string();
        if self.claim != Claim::Any && found.iter().any(|marker| marker.cluster != cluster) {
            return Some("belongs to another cluster");
        }
        if self.claim != Claim::None && facts.source == Source::Leader {
            // A marker may be left from an interrupted claim.
            let left =
                found.into_iter().map(|marker| marker.identity).max_by_key(|own| own.sequence);
            if let Err(error) = publish(&self.client, &self.markers, facts, left).await {
                tracing::debug!(%error, "recording store not claimed");
            }
        }
        None
    }

    /// Raises the sequence if this node has changed the store.
    async fn step(&mut self, facts: &Arc<Facts>) -> Result<()> {
        self.has_changed |= self.store.take_changed();
        let Ok(Some(identity)) = facts.get::<Identity>(NAME) else { return Ok(()) };
        let since = match &self.seen {
            Some((seen, since)) if *seen == identity => *since,
            _ => self.seen.insert((identity.clone(), Instant::now())).1,
        };
        let interval = Duration::from_secs(identity.sequence.min(MAX_STEP_INTERVAL_S));
        if !(self.is_open
            && self.has_changed
            && since.elapsed() >= interval
            && self.client.has_fresh_facts())
        {
            return Ok(());
        }
        self.seen = None;
        let next = Identity { sequence: identity.sequence + 1, ..identity };
        publish(&self.client, &self.markers, facts, Some(next.clone())).await?;
        self.has_changed = false;
        let is_outdated =
            |old: &Identity| old.id == next.id && old.sequence + KEPT_MARKERS <= next.sequence;
        delete(&self.markers, is_outdated).await
    }
}

/// Makes `store` the cluster's under a new id, whatever it holds. Nodes with another store stop using theirs.
///
/// # Errors
/// If the store or the control plane fails.
pub async fn accept(client: &Client, store: &Store) -> Result<Identity> {
    let (facts, markers) =
        (client.refresh_facts().await.map_err(Error::unavailable)?, markers(store));
    let identity = publish(client, &markers, &facts, None).await?;
    // A cluster that used it before must not go on.
    delete(&markers, |old| old.id != identity.id).await.map(|()| identity)
}

/// Writes the marker of an identity or of a new one, then the fact.
async fn publish(
    client: &Client,
    markers: &Store,
    facts: &Facts,
    identity: Option<Identity>,
) -> Result<Identity> {
    let new = || Identity { id: format!("{:016x}", cluster::fresh_incarnation()), sequence: 0 };
    let marker = Marker::new(facts, identity.unwrap_or_else(new));
    markers.put_json(&marker.key(), &marker.identity).await?;
    let fact = Published { identity: marker.identity, written_by: client.cluster_id() };
    client.swap_fact(facts, NAME, &fact).await.map_err(Error::unavailable)?;
    Ok(fact.identity)
}

fn markers(store: &Store) -> Store {
    store.sibling(ROOT).ungated().uncounted()
}

async fn list(markers: &Store) -> Result<Vec<Marker>> {
    Ok(markers.objects("").await?.iter().filter_map(|(name, _)| Marker::parse(name)).collect())
}

async fn delete(markers: &Store, is_outdated: impl Fn(&Identity) -> bool) -> Result<()> {
    for marker in list(markers).await? {
        if is_outdated(&marker.identity) {
            markers.delete(&marker.key()).await?;
            // Delete markers would slow down every check of a versioned bucket.
            if let Err(error) = markers.purge(&marker.key()).await {
                tracing::debug!(%error, "versions of an identity marker not removed");
            }
        }
    }
    Ok(())
}
