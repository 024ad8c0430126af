//! A node's part in the ledger: it routes requests by the cluster's record, and opens its store only while that is the
//! cluster's.
//!
//! Opening needs a leader, which confirms that the store is not an older copy. An open store goes on without one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::facts::{self, Facts};
use config::shared::LEDGER_NODE;
use config::{Config, EventStore};
use events::{Content, Expected, Location, Server, Store};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use wire::{Links, NodeId, Service};

use crate::record::{Action, NAME, Place, Record, Task, new_id};
use crate::transfer::{self, CopyService, Staged};
use crate::{high_water, probe, tasks};

/// Interval at which a store that is closed is inspected again, and an open file is looked for.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Pause after a move that the files ask for has begun, before another does.
const MOVE_RETRY: Duration = Duration::from_secs(30);
/// Time for the last count of writes at a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Name of the SQLite file in the data folder.
const DEFAULT_FILE: &str = "events.db";

/// The parts of a node that a [`Keeper`] uses.
pub struct Parts {
    /// The node's own configuration, with its id and its data folder.
    pub config: Config,
    /// The control plane.
    pub cluster: cluster::Client,
    /// Connections to other nodes.
    pub links: Links,
    /// The node's store, closed.
    pub store: Store,
    /// The node's handle on the ledger.
    pub client: events::Client,
    /// The store of backups.
    pub objects: Option<store::Store>,
    /// Whether a new cluster may share the ledger of another: for clusters that live for one run.
    pub shares_stores: bool,
}

/// The ledger's keeper on one node.
pub struct Keeper {
    pub(crate) parts: Parts,
    /// The store that the configuration names.
    pub(crate) configured: Location,
    /// The record as the node knew it at its start.
    remembered: Option<Record>,
    /// Whether the store is open; none before the first decision.
    open: watch::Sender<Option<bool>>,
    /// How the first attempts to open the store have ended.
    first_opening: watch::Sender<FirstOpening>,
    /// Held while the store is opened or closed.
    state: tokio::sync::Mutex<Option<Opened>>,
}

/// Id and generation under which the store is open; none without checks.
type Opened = Option<(String, u64)>;

#[derive(Default)]
enum FirstOpening {
    #[default]
    Pending,
    Refused(String),
    Done,
}

/// Reasons why a store stays closed.
enum Closed {
    /// The ledger is elsewhere.
    Elsewhere,
    /// For a moment.
    Waiting(Location, String),
    /// Until an operator acts.
    Fault(Location, String),
    /// As a fault: it can be read, but is not the cluster's ledger.
    Refused(Location, String),
}

impl Keeper {
    /// Checks the configured store without changing it.
    ///
    /// # Errors
    /// If it can never be opened.
    pub fn new(parts: Parts) -> Result<Arc<Self>, events::Error> {
        let config = &parts.config;
        let default = Location::Sqlite(config.node.data.join(DEFAULT_FILE));
        let is_named = config.names_itself_for_ledger();
        let configured = match &config.events.store {
            EventStore::Sqlite(file) => file.clone().map_or(default, Location::Sqlite),
            EventStore::Postgres(url) => {
                match Server::new(url.reveal(), config.events.ca.as_deref()) {
                    Ok(server) => Location::Postgres(Box::new(server)),
                    Err(error) if is_named => return Err(error),
                    // Other nodes need not have the server's CA.
                    Err(_) => default,
                }
            }
        };
        if let (true, Location::Sqlite(file)) = (is_named, &configured) {
            events::check_file(file)?;
        }
        let (open, state) = (watch::Sender::default(), tokio::sync::Mutex::default());
        let first_opening = watch::Sender::default();
        let remembered =
            parts.cluster.facts().borrow().as_ref().and_then(|facts| facts.get(NAME).ok()?);
        Ok(Arc::new(Self { parts, configured, remembered, open, first_opening, state }))
    }

    /// Sends copies of the ledger to its next node.
    #[must_use]
    pub fn service(self: &Arc<Self>) -> Arc<dyn Service> {
        Arc::new(CopyService(Arc::clone(self)))
    }

    /// Whether the store is open here; none before the first decision.
    #[must_use]
    pub fn is_open(&self) -> watch::Receiver<Option<bool>> {
        self.open.subscribe()
    }

    /// The reason why the store that the node found at its start is not the cluster's ledger, while that is so.
    #[must_use]
    pub fn refusal_since_start(&self) -> Option<String> {
        match &*self.first_opening.borrow() {
            FirstOpening::Refused(why) => Some(why.clone()),
            FirstOpening::Pending | FirstOpening::Done => None,
        }
    }

    /// Keeps the store until it is dropped.
    pub async fn run(self: Arc<Self>) {
        let Parts { cluster, store, .. } = &self.parts;
        let progress = store.progress();
        Staged::remove_all(&match &self.configured {
            Location::Sqlite(file) => file.clone(),
            Location::Postgres(_) => self.parts.config.node.data.join(DEFAULT_FILE),
        })
        .await;
        let high_water = high_water::follow(cluster, progress);
        tokio::join!(self.route(), self.keep(), high_water, probe::run(&self));
    }

    /// Closes the store, and leaves the final count of its writes with the cluster.
    pub async fn stop(&self) {
        let Parts { cluster, store, .. } = &self.parts;
        store.clone().close().await;
        let reached = store.progress().borrow().expected.clone();
        if let Some(reached) =
            reached.filter(|reached| reached.writes > 0 && *self.open.borrow() == Some(true))
            && cluster.registration().borrow().sees_leader
        {
            // Without it the count is a second old.
            let _ = timeout(STOP_TIMEOUT, high_water::write(cluster, &reached)).await;
        }
    }

    pub(crate) fn node(&self) -> &NodeId {
        self.parts.cluster.node()
    }

    /// The cluster's record as this node knows it.
    pub(crate) fn record(&self) -> Option<Record> {
        self.parts.cluster.facts().borrow().as_ref()?.get(NAME).ok()?
    }

    /// The file in which this node keeps, or would keep, a SQLite ledger.
    pub(crate) fn file(&self, record: &Record) -> PathBuf {
        match (&self.configured, &record.place) {
            (Location::Sqlite(file), _) => file.clone(),
            (_, Place::Sqlite { node, file: Some(file) }) if node == self.node() => file.clone(),
            _ => self.parts.config.node.data.join(DEFAULT_FILE),
        }
    }

    /// The place of a ledger that is at `location` on this node.
    pub(crate) fn place(&self, location: &Location) -> Place {
        let Location::Sqlite(file) = location else { return Place::Postgres };
        let default = self.parts.config.node.data.join(DEFAULT_FILE);
        Place::Sqlite {
            node: self.node().clone(),
            file: Some(file.clone()).filter(|file| *file != default),
        }
    }

    /// Closes the store for a task.
    pub(crate) async fn pause(&self, location: &Location) {
        let closed =
            Closed::Waiting(location.clone(), "the ledger is being moved or restored".to_owned());
        self.close(&mut *self.state.lock().await, closed).await;
    }

    async fn route(&self) {
        let Parts { cluster, client, config, .. } = &self.parts;
        let mut facts = cluster.facts();
        loop {
            let voters = facts.borrow_and_update().as_ref().map(|facts| facts.voters.clone());
            client.set_ledger_nodes(&match (self.record().map(|record| record.place), voters) {
                (Some(Place::Sqlite { node, .. }), _) => vec![node],
                (Some(Place::Postgres), Some(voters)) => match &config.events.node {
                    Some(node) => vec![node.clone()],
                    None => voters.into_iter().map(|(node, _)| node).collect(),
                },
                _ => config.ledger_nodes(),
            });
            if facts.changed().await.is_err() {
                return;
            }
        }
    }

    async fn keep(&self) {
        let (mut facts, mut next_move) = (self.parts.cluster.facts(), Instant::now());
        let mut last = self.remembered.clone();
        loop {
            let known = facts.borrow_and_update().clone();
            if let Some(known) = known.filter(|known| known.source != facts::Source::Memory) {
                match known.get::<Record>(NAME) {
                    Ok(Some(record))
                        if record.task.as_ref().is_some_and(|task| task.node == *self.node()) =>
                    {
                        tasks::perform(self, &known, &record).await;
                    }
                    record => {
                        self.decide(&known, record.clone()).await;
                        if let Ok(Some(record)) = record {
                            self.follow_files(&known, &record, &mut next_move).await;
                            self.retire(&record, &mut last).await;
                        }
                    }
                }
            }
            tokio::select! {
                () = sleep(CHECK_EVERY) => {}
                _ = facts.changed() => {}
            }
        }
    }

    /// Opens the store, leaves it open, or closes it.
    async fn decide(&self, facts: &Facts, record: Result<Option<Record>, facts::Unreadable>) {
        let mut state = self.state.lock().await;
        let is_named = self.parts.config.names_itself_for_ledger();
        let decided = match record {
            Ok(Some(record)) => self.verify(&mut state, &record).await,
            _ if !is_named => Err(Closed::Elsewhere),
            Err(error) => Err(Closed::Fault(self.configured.clone(), error.to_string())),
            Ok(None) if facts.source == facts::Source::Leader => match self.claim(facts).await {
                Ok(record) => self.verify(&mut state, &record).await,
                // It stays open while a claim is retried.
                Err(Closed::Waiting(..)) if state.is_some() => Ok(()),
                Err(closed) => Err(closed),
            },
            // As under the release of the leader.
            Ok(None) if state.is_some() => Ok(()),
            Ok(None) => self.open(&mut state, self.configured.clone(), None).await,
        };
        if let Err(closed) = decided {
            self.close(&mut state, closed).await;
        }
    }

    /// Makes the configured store the cluster's first ledger.
    async fn claim(&self, facts: &Facts) -> Result<Record, Closed> {
        let (location, cluster) = (&self.configured, facts.lineage.to_string());
        let failed =
            |why| Closed::Fault(location.clone(), format!("{location} cannot be opened: {why}"));
        let found = location.inspect().await.map_err(failed)?;
        match &found {
            _ if self.parts.shares_stores => {}
            // An older release creates the file at its first start.
            Content::Missing if !facts.is_upgraded_to(base::Release::V0_2) => {
                return Err(refused(location, "is missing"));
            }
            Content::Identified(found) if found.cluster != cluster => {
                return Err(refused(location, "belongs to another cluster"));
            }
            _ => {}
        }
        location.claim(&new_id(), &cluster).await.map_err(failed)?;
        let Content::Identified(identity) = location.inspect().await.map_err(failed)? else {
            return Err(refused(location, "is missing"));
        };
        let mut record =
            Record::new(identity.id, self.place(location), Some(self.node().to_string()));
        record.generation += identity.sealed;
        let Err(error) = self.parts.cluster.swap_fact(facts, NAME, &record).await else {
            tracing::info!(id = record.id, %location, "ledger recorded in the cluster's state");
            return Ok(record);
        };
        let winner =
            self.record().ok_or_else(|| Closed::Waiting(location.clone(), error.to_string()))?;
        if let (Content::Missing, Location::Sqlite(file), true) =
            (found, location, winner.id != record.id)
        {
            // It would pass for a ledger in backups.
            let _ = tokio::fs::remove_file(file).await;
        }
        Ok(winner)
    }

    /// Opens the store if this node keeps the ledger of `record`, and it is that ledger.
    async fn verify(&self, state: &mut Option<Opened>, record: &Record) -> Result<(), Closed> {
        let location = self.location(record)?;
        let progress = self.parts.store.progress().borrow().clone();
        let seen = progress.expected.filter(|seen| seen.id == record.id);
        let known = || high_water::raise(&self.parts.cluster, record, seen.as_ref());
        let is_there = match &location {
            Location::Sqlite(file) => tokio::fs::try_exists(file).await.unwrap_or(true),
            Location::Postgres(_) => true,
        };
        if *state == Some(Some((record.id.clone(), record.generation)))
            && is_there
            && !progress.is_rejected
        {
            if record.holder().is_none()
                && self.parts.cluster.has_fresh_facts()
                && let Ok(writes) = known().await
            {
                self.parts.store.expect_writes(writes);
            }
            return Ok(());
        }
        let known = known().await.map_err(|why| Closed::Waiting(location.clone(), why))?;
        let found = location.inspect().await;
        let found = found.map_err(|why| {
            Closed::Fault(location.clone(), format!("{location} cannot be opened: {why}"))
        })?;
        match (record.mismatch(&found, known), found) {
            (Some(mismatch), _) => Err(refused(&location, &mismatch)),
            (None, Content::Identified(found)) if found.sealed < record.generation => {
                let expected =
                    Expected { id: found.id, writes: found.writes, generation: record.generation };
                self.open(state, location, Some(expected)).await
            }
            _ if record.task.is_some() => {
                Err(Closed::Waiting(location, "the ledger is being moved".to_owned()))
            }
            // The cluster's state is older than that task: it was restored from a backup.
            _ => Err(refused(&location, "was sealed for a move that the cluster has no record of")),
        }
    }

    /// The store of this node, if `record` gives it one.
    fn location(&self, record: &Record) -> Result<Location, Closed> {
        match (record.holder(), &self.configured) {
            (Some(node), _) if node == self.node() => Ok(Location::Sqlite(self.file(record))),
            (Some(_), _) => Err(Closed::Elsewhere),
            _ if !self.parts.config.names_itself_for_ledger() => Err(Closed::Elsewhere),
            (None, Location::Postgres(_)) => Ok(self.configured.clone()),
            (None, Location::Sqlite(_)) => {
                let why = "the cluster's ledger is in PostgreSQL, but events.store on this node \
                           is set to SQLite";
                Err(Closed::Fault(self.configured.clone(), why.to_owned()))
            }
        }
    }

    async fn open(
        &self,
        state: &mut Option<Opened>,
        location: Location,
        expected: Option<Expected>,
    ) -> Result<(), Closed> {
        let store = self.parts.store.clone();
        store.suspend(None).await;
        let opened = expected.as_ref().map(|expected| (expected.id.clone(), expected.generation));
        let place = location.clone();
        match tokio::task::spawn_blocking(move || store.open(&place, expected)).await {
            Ok(Ok(())) => *state = Some(opened),
            Ok(Err(error)) => return Err(Closed::Fault(location, error.to_string())),
            Err(panic) => return Err(Closed::Fault(location, panic.to_string())),
        }
        self.parts.cluster.report_fault(NAME, None);
        self.first_opening.send_replace(FirstOpening::Done);
        self.open.send_replace(Some(true));
        Ok(())
    }

    async fn close(&self, state: &mut Option<Opened>, closed: Closed) {
        let Parts { cluster, store, .. } = &self.parts;
        *state = None;
        self.first_opening.send_modify(|first| match (&*first, &closed) {
            (FirstOpening::Done, _) | (_, Closed::Waiting(..) | Closed::Fault(..)) => {}
            (_, Closed::Elsewhere) => *first = FirstOpening::Done,
            (_, Closed::Refused(_, why)) => *first = FirstOpening::Refused(why.clone()),
        });
        self.open.send_if_modified(|open| open.replace(false) != Some(false));
        match &closed {
            Closed::Elsewhere => store.suspend(None).await,
            Closed::Waiting(location, why)
            | Closed::Fault(location, why)
            | Closed::Refused(location, why) => {
                store.suspend(Some((location, why))).await;
            }
        }
        match closed {
            Closed::Fault(_, why) | Closed::Refused(_, why) => {
                cluster.report_fault(NAME, Some(&why));
            }
            Closed::Elsewhere => cluster.report_fault(NAME, None),
            Closed::Waiting(..) => {}
        }
    }

    /// Renames the file of a ledger that has left this node since the `last` record, so that backups of it fail instead
    /// of growing old, and a restored cluster cannot return to it.
    async fn retire(&self, record: &Record, last: &mut Option<Record>) {
        if record.task.is_some() {
            return;
        }
        let Some(last) = last.replace(record.clone()) else { return };
        let has_left = last.holder() == Some(self.node()) && record.holder() != Some(self.node());
        // A lower generation is that of a restored cluster, and this file the current one.
        if has_left
            && record.generation > last.generation
            && let Err(why) = transfer::set_aside(&self.file(&last), "moved").await
        {
            tracing::warn!(why, "cannot rename the file of the former ledger");
        }
    }

    /// Begins a move to this node when the files of all control nodes have come to name it.
    async fn follow_files(&self, facts: &Facts, record: &Record, next_move: &mut Instant) {
        let named = named(facts).filter(|named| named == self.node().as_str());
        let is_due = named.is_some() && named != record.named && record.task.is_none();
        if !is_due || record.holder().is_none() || Instant::now() < *next_move {
            return;
        }
        *next_move = Instant::now() + MOVE_RETRY;
        let moving = record.begin(Task { node: self.node().clone(), action: Action::Move });
        if let Err(error) = self.parts.cluster.swap_fact(facts, NAME, &moving).await {
            tracing::debug!(%error, "move of the ledger not begun");
        }
    }
}

/// The node that all files name for the ledger.
pub(crate) fn named(facts: &Facts) -> Option<String> {
    Some(facts.setting(LEDGER_NODE).ok()??.value)
}

fn refused(location: &Location, mismatch: &str) -> Closed {
    let restore = match location {
        Location::Sqlite(_) => {
            "replace it with the correct file, or restore a backup: tidewater cluster ledger \
             restore"
        }
        Location::Postgres(_) => "correct events.store, or recover the database",
    };
    let why = format!(
        "{location} {mismatch}, so gifts, counters and history are refused; {restore}. To \
         continue with this store as it is, run: tidewater cluster ledger accept-loss"
    );
    Closed::Refused(location.clone(), why)
}
