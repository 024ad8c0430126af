//! Recording and thumbnails of a node, out of the configuration.

use std::sync::Arc;

use anyhow::Context as _;
use edge::{Edge, upstream::Upstreams};
use futures_util::future::BoxFuture;
use origin::Origin;
use recording::{
    coverage::Coverage,
    identity::{self, Claim, Identity, Verifier},
    library::Library,
    recorder::Recorder,
    spool::Spool,
    store::{Disk, Store},
    thumbnail::Thumbnails,
};
use tokio_util::task::AbortOnDropHandle;
use wire::events::{Cursor, EventFilter, MAX_PAGE, Record, Request, Response};

use super::ledger::Ledger;
use super::recording_hook::RecordingHook;
use super::{Plan, RoleParts};
use crate::config::{Config, RecordStore, Role};

/// The parts that this node has.
pub(super) struct Recording {
    pub(super) library: Option<Arc<Library>>,
    pub(super) recorder: Option<Recorder>,
    pub(super) thumbnails: Option<Arc<Thumbnails>>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

/// Whether this node records.
pub(super) fn is_recorder(plan: &Plan, config: &Config) -> bool {
    config.record.store != RecordStore::Off
        && config.record.recorder
        && plan.roles.contains(&Role::Edge)
}

/// The recordings in `store`.
pub(super) fn library(
    store: Store,
    config: &Config,
    ledger: &Ledger,
    client: &cluster::Client,
    hook: Option<RecordingHook>,
) -> Arc<Library> {
    let cluster = Cluster { events: ledger.client(), client: client.clone(), hook };
    Library::new(store, config.record.policy(), Arc::new(cluster))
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
    let mut tasks = Vec::from_iter(snapshots);
    if let Some((library, rooms)) = parts.library.zip(origin.map(Origin::rooms)) {
        let coverage = Coverage::new(Arc::clone(library), parts.client.clone(), registry)?;
        tasks.push(AbortOnDropHandle::new(tokio::spawn(coverage.run(move || rooms.feeds()))));
    }
    Ok(Recording { library: parts.library.cloned(), recorder, thumbnails, _tasks: tasks })
}

/// Time for which the first upload of a recording waits for its room's title.
const TITLE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

struct Cluster {
    events: events::Client,
    client: cluster::Client,
    hook: Option<RecordingHook>,
}

impl recording::catalog::Cluster for Cluster {
    fn events<'a>(
        &'a self,
        filter: &'a EventFilter,
        after: Option<Cursor>,
    ) -> BoxFuture<'a, recording::Result<Vec<Record>>> {
        Box::pin(async move {
            self.events.export(filter, after, MAX_PAGE).await.map_err(recording::Error::unavailable)
        })
    }

    fn request(&self, request: Request) -> BoxFuture<'_, recording::Result<Response>> {
        Box::pin(async {
            self.events.catalog(request).await.map_err(recording::Error::unavailable)
        })
    }

    fn is_upgraded(&self) -> bool {
        self.client
            .facts()
            .borrow()
            .as_ref()
            .is_some_and(|facts| facts.is_upgraded_to(base::Release::V0_2))
    }

    fn title<'a>(&'a self, room: &'a wire::RoomId) -> BoxFuture<'a, Option<String>> {
        Box::pin(async {
            let records = self.client.records(room, wire::control::RecordKind::CHAT, 0);
            let records = tokio::time::timeout(TITLE_TIMEOUT, records).await.ok()?.ok()?;
            let mut state = chat::home::StoredState::of(&records, base::clock::unix_ms());
            Some(state.keys.remove("title")?.value)
        })
    }

    fn store_id(&self) -> String {
        let identity = self
            .client
            .facts()
            .borrow()
            .as_ref()
            .and_then(|facts| facts.get(identity::NAME).ok()?);
        identity.map(|identity: Identity| identity.id).unwrap_or_default()
    }

    fn notify(&self, room: &wire::RoomId, detail: serde_json::Value) {
        if let Some(hook) = &self.hook {
            hook.notify(room, detail);
        }
    }
}
