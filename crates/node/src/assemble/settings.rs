//! The configuration in force on a node: its own under the cluster's settings, handed to the roles as it changes.

use std::{sync::Arc, time::Duration};

use auth::{Access, Guests, limits::Limits};
use base::Compat;
use cluster::Client;
use meter::Meter as _;
use prometheus::{IntGauge, IntGaugeVec, Registry};
use recording::library::Library;
use tokio::sync::watch;
use wire::endpoint::Roster;

use crate::config::Config;

/// Subject of the faults of settings.
const NAME: &str = "config";
/// Subjects of all faults; the labels of their metric.
const SUBJECTS: [&str; 14] = [
    NAME,
    api::doctor::RELOAD_FAULT,
    super::address::NAME,
    api::doctor::REACHABILITY_FAULT,
    credentials::acme::NAME,
    credentials::renewal::NAME,
    credentials::settings::NAME,
    ledger::NAME,
    ledger::probe::NAME,
    ledger::backups::NAME,
    ledger::copies::NAME,
    recording::identity::NAME,
    recording::coverage::NAME,
    recording::identity::HEALTH,
];
/// Interval at which the age of the facts and the faults are read.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The parts of a node that take new values while it runs.
pub(super) struct Follower {
    pub(super) own: Config,
    pub(super) client: Client,
    pub(super) settings: watch::Sender<Arc<Config>>,
    pub(super) access: Arc<Access>,
    pub(super) limits: Arc<Limits>,
    pub(super) guests: Guests,
    pub(super) compat: Compat,
    pub(super) roster: Arc<Roster>,
    pub(super) rooms: Option<origin::Rooms>,
    pub(super) library: Option<Arc<Library>>,
    pub(super) events: events::Store,
    pub(super) gauges: Gauges,
}

/// Metrics of what needs an operator.
pub(super) struct Gauges {
    differences: IntGauge,
    faults: IntGaugeVec,
    upgraded: IntGauge,
}

impl Gauges {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            differences: registry.gauge(
                "tidewater_cluster_config_differences",
                "Cluster-wide settings that differ from this node's configuration",
            )?,
            faults: registry.gauges(
                "tidewater_cluster_fault",
                "1 while this node has a fault, by subject; see tidewater cluster status",
                &["subject"],
            )?,
            upgraded: registry.gauge(
                "tidewater_cluster_upgrade_finished",
                "1 once the cluster has finished its upgrade to this node's release",
            )?,
        })
    }
}

impl Follower {
    /// Follows the cluster, and the reloads in `file`, until it is dropped.
    pub(super) async fn run(mut self, mut file: watch::Receiver<Arc<Config>>) {
        let mut facts = self.client.facts();
        loop {
            let own = self.own.reloaded(&file.borrow_and_update());
            if !own.auth.token_secrets().eq(self.own.auth.token_secrets())
                && let Err(error) = self.access.keyring.set_secrets(own.auth.token_secrets())
            {
                tracing::warn!(%error, "token secrets not changed");
            }
            self.own = own;
            self.limits.set(self.own.limits.rates());
            let known = facts.borrow_and_update().clone();
            let effective = self.own.effective(known.as_deref());
            let config = Arc::new(effective.config);
            self.compat.set(config.release(known.as_deref()));
            self.roster.set_limits(config.role_limits(known.as_deref()));
            if self.guests.are_allowed() != config.auth.allow_guests {
                self.guests.set(config.auth.allow_guests);
                self.client.denylist().recheck();
            }
            self.rooms.iter().for_each(|rooms| rooms.set_open_gifts(config.room.open_gifts));
            if let Some(library) = &self.library {
                let mut policy = config.record.policy();
                // Settings from a backup must not publish what was made private since.
                if known.as_ref().is_some_and(|facts| facts.is_unconfirmed()) {
                    policy = policy.restricted_by(&library.policy());
                }
                library.set_policy(policy, effective.record_expiry);
            }
            self.client.report_fault(NAME, effective.fault.as_deref());
            self.gauges.upgraded.set(known.is_some_and(|facts| facts.is_upgraded()).into());
            self.settings.send_replace(config);
            loop {
                // A node that is cut off may not have heard that the retention was extended.
                let is_fresh = self.client.has_fresh_facts();
                self.events.set_retention(if is_fresh {
                    effective.event_expiry
                } else {
                    Duration::ZERO
                });
                self.update_gauges();
                tokio::select! {
                    biased;
                    Ok(()) = facts.changed() => break,
                    Ok(()) = file.changed() => break,
                    () = tokio::time::sleep(CHECK_EVERY) => {}
                }
            }
        }
    }

    fn update_gauges(&self) {
        let faults = self.client.faults();
        self.gauges.differences.set(self.client.differences().len() as i64);
        for subject in SUBJECTS {
            let has_fault = faults.iter().any(|(known, _)| known == subject);
            self.gauges.faults.with_label_values(&[subject]).set(has_fault.into());
        }
    }
}
