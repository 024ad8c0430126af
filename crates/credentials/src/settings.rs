//! Distribution of settings and secrets to all nodes.
//!
//! Every node has a copy of the facts, so secrets cannot be facts. A control node stores a new version on a majority of
//! the voters, and then writes only its number as a fact. Each node fetches the part of it that its roles need.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use base::Backoff;
use cluster::facts::{Facts, Source};
use config::distributed::{self, Input, Store, Values};
use config::{Config, Role, Sources};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use rand::seq::SliceRandom as _;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;
use wire::control::Roles;
use wire::credentials::{Request, Response};

use crate::blocking;
use crate::control_nodes::ControlNodes;

/// Name of the fact, and subject of the faults.
pub const NAME: &str = "settings";
/// Start of the fault of a node that has settings which are not in force yet.
pub const RESTART_NEEDED: &str = "restart needed";
/// Pauses between attempts to adopt a version.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(30));

/// The fact.
#[derive(Debug, Serialize, Deserialize)]
struct Announcement {
    id: u64,
    #[serde(default)]
    unix_ms: u64,
}

/// The settings that a node has adopted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Adopted {
    /// Their version.
    pub version: Option<u64>,
    /// The keys that take effect with its next start.
    pub restart_keys: Vec<&'static str>,
    /// Why it lacks the cluster's version.
    pub error: Option<String>,
}

/// Failures of a change.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The values cannot be used.
    #[error("{0:#}")]
    Invalid(anyhow::Error),
    /// The change may succeed later, or on another node.
    #[error("{0:#}")]
    Unavailable(anyhow::Error),
}

/// One node's part in the distribution.
pub struct Distributor {
    nodes: Arc<ControlNodes>,
    sources: Sources,
    store: Store,
    /// The configuration with which the process has started, and its version.
    started: (Config, Option<u64>),
    started_at: Instant,
    adopted: watch::Sender<Adopted>,
}

impl Distributor {
    /// For a node that has just loaded `config` from `sources`. Blocks.
    #[must_use]
    pub fn new(nodes: Arc<ControlNodes>, sources: Sources, config: Config) -> Arc<Self> {
        let store = Store::new(&config.node.data);
        let version = store.current();
        let adopted = watch::Sender::new(Adopted { version, ..Adopted::default() });
        let (started, started_at) = ((config, version), Instant::now());
        Arc::new(Self { nodes, sources, store, started, started_at, adopted })
    }

    /// What this node has adopted. After a change, its configuration must be loaded again.
    #[must_use]
    pub fn adopted(&self) -> watch::Receiver<Adopted> {
        self.adopted.subscribe()
    }

    /// Resolves when the node needs a restart for settings that were changed before its start. No rolling restart has
    /// included it, and it would admit clients by the old rules.
    pub async fn started_outdated(&self) {
        let is_outdated = |adopted: &Adopted| {
            let facts = self.nodes.client.facts().borrow().clone();
            let announced = facts.and_then(|facts| facts.get::<Announcement>(NAME).ok().flatten());
            let age = |it: Announcement| base::clock::unix_ms().saturating_sub(it.unix_ms);
            let age = announced.filter(|it| Some(it.id) == adopted.version).map(age);
            !adopted.restart_keys.is_empty()
                && age.is_some_and(|ms| Duration::from_millis(ms) > self.started_at.elapsed())
        };
        // The sender is a field of this.
        let _ = self.adopted().wait_for(is_outdated).await;
    }

    /// The cluster's version. Settings from a backup do not count: they may bring back a secret that was retired.
    #[must_use]
    pub fn version(facts: &Facts) -> Option<u64> {
        let announcement: Announcement = facts.get(NAME).ok()??;
        (!facts.is_unconfirmed()).then_some(announcement.id)
    }

    /// Follows the cluster's version. Never returns.
    pub async fn run(self: Arc<Self>) {
        let (mut facts, mut pauses) = (self.nodes.client.facts(), PAUSES);
        loop {
            let known = facts.borrow_and_update().clone().filter(|it| it.source != Source::Memory);
            let mut adopted = self.adopted.borrow().clone();
            adopted.error = None;
            if let Some(version) = known.and_then(|facts| Self::version(&facts))
                && adopted.version != Some(version)
            {
                match self.adopt(version).await {
                    Ok(keys) => (adopted.version, adopted.restart_keys) = (Some(version), keys),
                    Err(error) => adopted.error = Some(format!("{error:#}")),
                }
            }
            self.nodes.client.report_fault(NAME, adopted.fault().as_deref());
            let pause = if adopted.error.is_some() { pauses.next_pause() } else { Duration::MAX };
            if adopted.error.is_none() {
                pauses.reset();
            }
            self.adopted.send_if_modified(|it| std::mem::replace(it, adopted.clone()) != adopted);
            if let Ok(Err(_)) = timeout(pause, facts.changed()).await {
                return std::future::pending().await;
            }
        }
    }

    /// Returns the keys that need a restart.
    async fn adopt(self: &Arc<Self>, version: u64) -> anyhow::Result<Vec<&'static str>> {
        ensure!(self.sources.file.is_some(), "this node has no configuration file; give it one");
        let values = self.fetch(version).await?;
        let values = values.context("no control node has them; run cluster config set again")?;
        let this = Arc::clone(self);
        blocking(move || {
            this.store.write(version, &values)?;
            let config = this.store.check(&this.sources, version)?;
            this.store.activate(version)?;
            this.store.prune(&Vec::from_iter(this.started.1.into_iter().chain([version])));
            Ok(config.keys_to_restart_for(&this.started.0))
        })
        .await
    }

    /// The values of `version` for this node; none if every voter has responded that it lacks them.
    async fn fetch(&self, version: u64) -> anyhow::Result<Option<Values>> {
        let mut targets = self.nodes.targets();
        targets.shuffle(&mut rand::rng());
        targets.sort_by_key(|(node, _)| node != self.nodes.client.node());
        let (mut failure, mut lacking) = (None, 0);
        for target in &targets {
            match self.nodes.request(target, Request::Settings { version }).await {
                Response::Settings(values) => return Ok(Some(values)),
                Response::Failed(why) => failure = Some(format!("{}: {why}", target.0)),
                _ => lacking += 1,
            }
        }
        let voters = self.nodes.client.facts().borrow().as_ref().map(|facts| facts.voters.len());
        match failure {
            Some(why) => bail!(why),
            None if voters.is_some_and(|voters| lacking >= voters) => Ok(None),
            None => bail!("the control nodes that have them are down"),
        }
    }

    /// The cluster's values, as far as this node gets them.
    ///
    /// # Errors
    /// If they cannot be read.
    pub async fn values(&self, facts: &Facts) -> anyhow::Result<Values> {
        let (announced, own) = (Self::version(facts), self.adopted.borrow().version);
        if let Some(version) = announced.filter(|_| announced != own)
            && let Some(values) = self.fetch(version).await?
        {
            return Ok(values);
        }
        let (store, Some(own)) = (self.store.clone(), own) else { return Ok(Values::new()) };
        Ok(blocking(move || store.read(own)).await?.unwrap_or_default())
    }

    /// Stores a version with `changes`, which [`Self::announce`] puts in force.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn prepare(
        self: &Arc<Self>,
        facts: &Facts,
        changes: Vec<(String, Input)>,
    ) -> Result<u64, ChangeError> {
        if !self.started.0.has(Role::Control) || self.sources.file.is_none() {
            let why = "these keys can be changed only on a control node with a configuration file";
            return Err(ChangeError::Invalid(anyhow!(why)));
        }
        let mut values = self.values(facts).await.map_err(ChangeError::Unavailable)?;
        let has_hooks = changes.iter().any(|(key, _)| key.starts_with("hooks."));
        for (key, input) in changes {
            distributed::change(&mut values, &key, input).map_err(ChangeError::Invalid)?;
        }
        // JSON readers round larger numbers.
        let version = rand::random::<u64>() >> 11;
        let (this, own) = (Arc::clone(self), values.clone());
        let checked = blocking(move || {
            this.store.write(version, &own)?;
            let config = this.store.check(&this.sources, version);
            Ok(config.and_then(|it| if has_hooks { it.check_webhook_address() } else { Ok(()) }))
        });
        checked.await.map_err(ChangeError::Unavailable)?.map_err(ChangeError::Invalid)?;
        self.replicate(facts, version, values).await.map_err(ChangeError::Unavailable)?;
        Ok(version)
    }

    async fn replicate(&self, facts: &Facts, version: u64, values: Values) -> anyhow::Result<()> {
        let mut targets = self.nodes.targets();
        targets.retain(|(node, _)| facts.voters.iter().any(|(voter, _)| voter == node));
        let store = |target| {
            self.nodes.request(target, Request::StoreSettings { version, values: values.clone() })
        };
        let mut responses: FuturesUnordered<_> = targets.iter().map(store).collect();
        let (mut missing, mut failure) = (facts.voters.len() / 2 + 1, "they are down".to_owned());
        while missing > 0 {
            match responses.next().await {
                Some(Response::Stored) => missing -= 1,
                Some(Response::Failed(why)) => failure = why,
                Some(_) => {}
                None => bail!("too few control nodes have stored the settings: {failure}"),
            }
        }
        Ok(())
    }

    /// Puts a prepared version in force, unless another one has followed `facts`.
    ///
    /// # Errors
    /// Those of the control plane.
    pub async fn announce(&self, facts: &Facts, version: u64) -> Result<(), cluster::Error> {
        let announcement = Announcement { id: version, unix_ms: base::clock::unix_ms() };
        self.nodes.client.swap_fact(facts, NAME, &announcement).await
    }
}

impl Adopted {
    fn fault(&self) -> Option<String> {
        match (&self.error, self.restart_keys.join(", ")) {
            (Some(error), _) => Some(format!("the cluster's settings are not in force: {error}")),
            (None, keys) if keys.is_empty() => None,
            (None, keys) => {
                Some(format!("{RESTART_NEEDED} for {keys}; run: tidewater cluster restart"))
            }
        }
    }
}

/// A control node's response to a node with `roles`. Blocks.
pub(crate) fn respond(store: &Store, roles: Roles, request: Request) -> anyhow::Result<Response> {
    Ok(match request {
        Request::Settings { version } => {
            store.read(version)?.map_or(Response::Absent, |mut all| {
                distributed::restrict(&mut all, roles);
                Response::Settings(all)
            })
        }
        Request::StoreSettings { version, values } if roles.has(Roles::CONTROL) => {
            store.write(version, &values)?;
            Response::Stored
        }
        _ => Response::Absent,
    })
}
