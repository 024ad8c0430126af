//! Recording and thumbnails of a node, out of the configuration.

use std::sync::Arc;

use anyhow::Context as _;
use edge::{Edge, upstream::Upstreams};
use futures_util::future::BoxFuture;
use origin::Origin;
use recording::{
    identity::{Claim, Verifier},
    library::Library,
    recorder::Recorder,
    spool::Spool,
    store::{Disk, Store},
    thumbnail::Thumbnails,
};
use tokio_util::task::AbortOnDropHandle;
use wire::events::{Cursor, EventFilter, MAX_PAGE, Record};

use super::ledger::Ledger;
use super::{Plan, RoleParts};
use crate::config::{Config, RecordStore, Role};

/// The parts that this node has.
pub(super) struct Recording {
    pub(super) library: Option<Arc<Library>>,
    pub(super) recorder: Option<Recorder>,
    pub(super) thumbnails: Option<Arc<Thumbnails>>,
    _snapshots: Option<AbortOnDropHandle<()>>,
}

/// Whether this node records.
pub(super) fn is_recorder(plan: &Plan, config: &Config) -> bool {
    config.record.store != RecordStore::Off
        && config.record.recorder
        && plan.roles.contains(&Role::Edge)
}

/// The recordings in `store`.
pub(super) fn library(store: Store, config: &Config, ledger: &Ledger) -> Arc<Library> {
    Library::new(store, config.record.policy(), Arc::new(Events(ledger.client())))
}

/// Closes the store until the returned verifier has found it to be the cluster's.
pub(super) fn verifier(
    plan: &Plan,
    config: &Config,
    client: &cluster::Client,
    store: Store,
) -> Verifier {
    let claim = match (plan.is_dev, is_recorder(plan, config)) {
        (true, _) => Claim::Any,
        (false, true) => Claim::Free,
        (false, false) => Claim::None,
    };
    Verifier::new(client.clone(), store, claim)
}

/// Starts the recorder of an edge and the thumbnails of an origin.
pub(super) fn start(
    plan: &Plan,
    config: &Config,
    origin: Option<&Origin>,
    edge: Option<&(Edge, Arc<Upstreams>)>,
    parts: RoleParts<'_>,
) -> anyhow::Result<Recording> {
    let (record, registry) = (&config.record, &parts.metrics.registry);
    let (mut recorder, mut thumbnails, mut snapshots) = (None, None, None);
    if let Some((library, (_, upstreams))) =
        parts.library.zip(edge).filter(|_| is_recorder(plan, config))
    {
        let disk = Disk { folder: plan.data.join("spool"), min_free: *record.min_free as u64 };
        let spool =
            Spool::open(disk, *record.spool as u64, recording::Metrics::register(registry)?);
        let spool = spool.context("node.data: cannot use the folder spool")?;
        let (source, library) = (Arc::clone(upstreams), Arc::clone(library));
        recorder = Some(Recorder::start(
            parts.client.clone(),
            source,
            library,
            spool,
            *record.sweep_interval,
        ));
    }
    if let Some(rooms) = origin.filter(|_| config.thumbnails.enabled).map(Origin::rooms) {
        let made =
            Arc::clone(thumbnails.insert(Thumbnails::new(*config.thumbnails.interval, registry)?));
        let hooks = parts.rules.hooks.clone().filter(|hooks| hooks.wants(hooks::Kind::Snapshot));
        snapshots = hooks.map(|hooks| {
            AbortOnDropHandle::new(tokio::spawn(made.report(hooks, move || rooms.feeds())))
        });
    }
    Ok(Recording { library: parts.library.cloned(), recorder, thumbnails, _snapshots: snapshots })
}

struct Events(events::Client);

impl recording::chat::Events for Events {
    fn page<'a>(
        &'a self,
        filter: &'a EventFilter,
        after: Option<Cursor>,
    ) -> BoxFuture<'a, recording::Result<Vec<Record>>> {
        Box::pin(async move {
            self.0.export(filter, after, MAX_PAGE).await.map_err(recording::Error::unavailable)
        })
    }
}
