//! This node's copy of the cluster's facts, and its report to the leader.
//!
//! In: the node's settings and faults, and changes of the facts from the watch. Out: the facts, also in the node's
//! [`Memory`]. Facts decide on deletions, so the first copy is the leader's, and its response to each report confirms
//! or replaces the current one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use wire::ClusterId;
use wire::control::{
    FactSheet, NodeReport, Refusal, ReportGroup, ReportedSetting, Request, Response,
};

use super::link::{Recipient, Target};
use super::{Client, Shared, compat};
use crate::facts::{self, Facts, Source, agreement::STOPPED};
use crate::{Error, Memory};

/// Interval of exchanges; a changed report is sent at once.
const EXCHANGE_EVERY: Duration = Duration::from_secs(1);
/// Interval until the first exchange has succeeded.
const QUICK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval under a leader of an older release, whose response is large.
const READ_EVERY: Duration = Duration::from_secs(5);
/// Age up to which facts may decide on deletions.
const FRESH_FOR: Duration = Duration::from_secs(10);
/// Pause after the memory could not be written.
const SAVE_RETRY: Duration = Duration::from_secs(30);
/// Time for the last report of a node that stops: a round trip on a long link.
const STOP_TIMEOUT: Duration = Duration::from_millis(400);
/// Longest description of a fault, in bytes.
const MAX_FAULT_BYTES: usize = 800;

/// The copy and the report.
#[derive(Default)]
pub(super) struct Replica {
    facts: watch::Sender<Option<Arc<Facts>>>,
    report: watch::Sender<NodeReport>,
    memory: watch::Sender<Option<Memory>>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    digest: u64,
    revision: Option<(ClusterId, u64)>,
    confirmed: Option<Instant>,
    differences: Vec<String>,
}

/// Exchanges and saves for as long as the client lives.
pub(super) async fn run(shared: Arc<Shared>) {
    tokio::join!(follow(&shared), save(&shared));
}

async fn follow(shared: &Shared) {
    let mut report = shared.facts.report.subscribe();
    let mut registration = shared.registration.subscribe();
    let (mut facts, mut is_delivered) = (shared.facts.facts.subscribe(), false);
    // The sender lives in `shared`.
    while registration.wait_for(|registration| registration.sees_leader).await.is_ok() {
        let leader = shared.link.target(Recipient::Leader);
        let pause = match is_supported(shared, &leader).await {
            Ok(true) => {
                let has_changed = report.has_changed().unwrap_or(false);
                let own =
                    (has_changed || !is_delivered).then(|| report.borrow_and_update().clone());
                is_delivered = exchange(shared, &leader, own).await == Some(true);
                let is_first = shared.facts.progress.lock().confirmed.is_none();
                if is_first { QUICK_INTERVAL } else { EXCHANGE_EVERY }
            }
            Ok(false) => {
                compat::read_facts(shared, &leader).await.map_or(EXCHANGE_EVERY, |facts| {
                    *shared.facts.progress.lock() = Progress::default();
                    publish(shared, facts);
                    READ_EVERY
                })
            }
            Err(_) => EXCHANGE_EVERY,
        };
        tokio::select! {
            () = sleep(pause) => {}
            _ = report.changed() => is_delivered = false,
            // The differences may have changed with them.
            _ = facts.changed() => {}
        }
    }
}

async fn is_supported(shared: &Shared, (node, address): &Target) -> Result<bool, wire::Error> {
    let link = &shared.link;
    Ok(link.local(node).is_some()
        || link.links().get(node, *address).await?.version() >= wire::version::V0_2)
}

/// Returns whether the leader has this node's report; none if it did not respond.
async fn exchange(shared: &Shared, leader: &Target, report: Option<NodeReport>) -> Option<bool> {
    let digest = shared.facts.progress.lock().digest;
    let request = Request::Facts { incarnation: shared.spec.incarnation, report, digest };
    let Response::Facts(update) = shared.link.attempt(leader, request).await.ok()?.ok()? else {
        return None;
    };
    let mut progress = shared.facts.progress.lock();
    let (cluster, revision) = update.revision;
    // A response that was overtaken, or one of a deposed leader.
    if progress.revision.is_some_and(|known| known.0 == cluster && known.1 > revision) {
        return Some(update.differences.is_some());
    }
    if let Some(sheet) = update.sheet {
        progress.digest = update.digest;
        publish(shared, Facts::new(sheet, revision, Source::Leader));
    }
    (progress.revision, progress.confirmed) = (Some(update.revision), Some(Instant::now()));
    Some(update.differences.map(|differences| progress.differences = differences).is_some())
}

/// Takes facts from the watch, if they continue those of the leader.
pub(super) fn note_watched(shared: &Shared, revision: (ClusterId, u64), sheet: FactSheet) {
    let mut progress = shared.facts.progress.lock();
    if progress.revision.is_some_and(|known| known.0 == revision.0 && known.1 < revision.1) {
        (progress.revision, progress.digest) = (Some(revision), facts::sheet_digest(&sheet));
        publish(shared, Facts::new(sheet, revision.1, Source::Leader));
    }
}

fn publish(shared: &Shared, facts: Facts) {
    let membership = shared.link.links().endpoint().membership();
    membership.set_lineage(facts.lineage);
    membership.set_oldest_version(facts.level());
    shared.facts.facts.send_if_modified(|known| {
        let is_same = |known: &Facts| *known == Facts { revision: known.revision, ..facts.clone() };
        let is_new = !known.as_deref().is_some_and(is_same);
        *known = Some(Arc::new(facts));
        is_new
    });
}

/// Keeps the memory up to date. Beside the exchanges, which a slow disk must not delay.
async fn save(shared: &Shared) {
    let (replica, mut saved_revision) = (&shared.facts, 0);
    let memory =
        replica.memory.subscribe().wait_for(Option::is_some).await.ok().and_then(|m| m.clone());
    let (Some(memory), mut facts) = (memory, replica.facts.subscribe()) else { return };
    let mut is_due = true;
    loop {
        let current = facts.borrow_and_update().clone();
        if let Some(current) = current.filter(|facts| facts.source != Source::Memory) {
            let revision =
                replica.progress.lock().revision.map_or(current.revision, |(_, revision)| revision);
            // The only voter has nothing else to tell an older copy of its store by.
            if is_due || current.is_only_voter(&shared.spec.id) && revision != saved_revision {
                let (memory, current) =
                    (memory.clone(), Facts { revision, ..Facts::clone(&current) });
                if let Ok(Err(error)) =
                    tokio::task::spawn_blocking(move || memory.save(current)).await
                {
                    tracing::warn!(%error, "cannot store the cluster's identity in node.data");
                    sleep(SAVE_RETRY).await;
                    continue;
                }
                saved_revision = revision;
            }
        }
        is_due = timeout(EXCHANGE_EVERY, facts.changed()).await.is_ok();
    }
}

impl Client {
    /// Starts from the facts that `memory` held, and keeps later ones there.
    pub fn remember(&self, memory: Memory, facts: Option<Facts>) {
        if let Some(facts) = facts.filter(|_| self.shared.facts.facts.borrow().is_none()) {
            self.shared.link.note_voters(&facts.voters);
            publish(&self.shared, facts);
        }
        self.shared.facts.memory.send_replace(Some(memory));
    }

    /// The facts, kept up to date; none until they are known.
    #[must_use]
    pub fn facts(&self) -> watch::Receiver<Option<Arc<Facts>>> {
        self.shared.facts.facts.subscribe()
    }

    /// Whether a leader has confirmed the facts recently enough to delete data by them.
    #[must_use]
    pub fn has_fresh_facts(&self) -> bool {
        let confirmed = self.shared.facts.progress.lock().confirmed;
        confirmed.is_some_and(|at| at.elapsed() < FRESH_FOR)
    }

    /// The id of the cluster that last confirmed the facts. Unlike the lineage, it changes with a restore.
    #[must_use]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.shared.facts.progress.lock().revision.map(|(cluster, _)| cluster)
    }

    /// The facts as the leader has them now.
    ///
    /// # Errors
    /// [`Error::TimedOut`] without a leader; [`Error::Refused`] with `Conflict` under one of an older release.
    pub async fn refresh_facts(&self) -> Result<Arc<Facts>, Error> {
        self.require_facts().await?;
        // Finds the leader, and confirms that it leads.
        self.settings().await?;
        let leader = self.shared.link.target(Recipient::Leader);
        let facts = exchange(&self.shared, &leader, None).await.and(self.facts().borrow().clone());
        facts.ok_or_else(|| Refusal::Unavailable("the leader has changed".to_owned()).into())
    }

    /// Writes a fact, if it is still as in `seen`.
    ///
    /// # Errors
    /// [`Error::Refused`] with `Conflict` if it has changed, or under a leader of an older release;
    /// [`Error::TimedOut`].
    pub async fn swap_fact(
        &self,
        seen: &Facts,
        name: &str,
        fact: &impl Serialize,
    ) -> Result<(), Error> {
        self.require_facts().await?;
        let (seen, value) = (seen.text(name).cloned(), facts::encode(fact));
        let request = Request::Swap { name: facts::setting_name(name), seen, value };
        let swapped = self.request_done(request, "swap").await;
        // After a conflict too, so that the caller goes on with the current value.
        exchange(&self.shared, &self.shared.link.target(Recipient::Leader), None).await;
        swapped
    }

    /// The reports of the running nodes, and of those that [stopped in order](facts::is_stopped).
    ///
    /// # Errors
    /// As [`Self::refresh_facts`].
    pub async fn reports(&self) -> Result<Vec<ReportGroup>, Error> {
        self.require_facts().await?;
        match self.shared.link.request(Request::Reports, Recipient::Leader).await? {
            Response::Reports(groups) => Ok(groups),
            _ => Err(Error::Unexpected { request: "reports" }),
        }
    }

    /// Reports this node's version and the values of its configuration.
    pub fn report_settings(&self, version: &str, settings: Vec<ReportedSetting>) {
        self.shared.facts.report.send_modify(|report| {
            (report.version, report.settings) = (version.to_owned(), settings);
        });
    }

    /// Notifies the leader that this node stops in order, so that it does not look like a failure. Best effort.
    pub async fn report_stop(&self) {
        let report = &self.shared.facts.report;
        report.send_modify(|report| report.faults = vec![(STOPPED.to_owned(), String::new())]);
        let (last, leader) = (report.borrow().clone(), self.shared.link.target(Recipient::Leader));
        let delivered = async {
            if is_supported(&self.shared, &leader).await.unwrap_or(false) {
                exchange(&self.shared, &leader, Some(last)).await;
            }
        };
        let sees_leader = self.shared.registration.borrow().sees_leader;
        if sees_leader {
            let _ = tokio::time::timeout(STOP_TIMEOUT, delivered).await;
        }
    }

    /// Reports a fault of this node, or its end, and logs the change.
    pub fn report_fault(&self, subject: &str, fault: Option<&str>) {
        let fault = fault.map(|fault| &fault[..fault.floor_char_boundary(MAX_FAULT_BYTES)]);
        self.shared.facts.report.send_if_modified(|report| {
            let known = report.faults.iter().find(|(known, _)| known == subject);
            if known.map(|(_, fault)| fault.as_str()) == fault {
                return false;
            }
            report.faults.retain(|(known, _)| known != subject);
            report.faults.extend(fault.map(|fault| (subject.to_owned(), fault.to_owned())));
            match fault {
                Some(fault) => tracing::warn!(subject, "{fault}"),
                None => tracing::info!(subject, "fault resolved"),
            }
            true
        });
    }

    /// The faults that this node reports, by subject.
    #[must_use]
    pub fn faults(&self) -> Vec<(String, String)> {
        self.shared.facts.report.borrow().faults.clone()
    }

    /// The keys on which this node's configuration differs from the cluster.
    #[must_use]
    pub fn differences(&self) -> Vec<String> {
        self.shared.facts.progress.lock().differences.clone()
    }

    /// A leader of an older release cannot even read the requests about facts.
    async fn require_facts(&self) -> Result<(), Error> {
        let leader = self.shared.link.target(Recipient::Leader);
        if is_supported(&self.shared, &leader).await.unwrap_or(true) {
            return Ok(());
        }
        let why = format!("the leader, {}, runs an older release; upgrade it first", leader.0);
        Err(Refusal::Conflict(why).into())
    }
}
