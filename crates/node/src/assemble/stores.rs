//! The tasks that keep a node's stores and settings in line with its cluster. They start last.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use base::Release;
use cluster::{Backups, Control, Health};
use ledger::{Keeper, backups::ControlRole};
use origin::Origin;
use recording::identity::Verifier;
use tokio::{sync::watch, task::JoinSet, time::Instant};

use super::settings::{Follower, Gauges};
use super::{Plan, RoleParts, record};
use crate::{config::Config, facts::Facts};

/// Time for which readiness waits for the ledger to open. Live streams do not need it.
const OPEN_WAIT: Duration = Duration::from_secs(3);

/// The tasks, before and after they start.
pub(super) struct Stores {
    prepared: Option<Prepared>,
    tasks: JoinSet<()>,
}

struct Prepared {
    follower: Follower,
    keeper: Arc<Keeper>,
    verifier: Option<Verifier>,
    control: Option<(Backups, watch::Receiver<Health>)>,
}

impl Stores {
    pub(super) fn new(
        plan: &Plan,
        own: Config,
        origin: Option<&Origin>,
        control: Option<&Control>,
        parts: RoleParts<'_>,
        facts: &Facts,
    ) -> anyhow::Result<Self> {
        let RoleParts { client, rules, ledger, library, metrics, settings, .. } = parts;
        let verifier = library.map(|library| {
            record::verifier(plan, &own, client, library.store().clone())
                .with_compat(rules.compat.clone())
        });
        let follower = Follower {
            own,
            client: client.clone(),
            settings: settings.clone(),
            access: Arc::clone(&rules.access),
            limits: Arc::clone(&rules.limits),
            guests: rules.guests.clone(),
            compat: rules.compat.clone(),
            roster: Arc::clone(parts.links.endpoint().roster()),
            rooms: origin.map(Origin::rooms),
            library: library.cloned(),
            events: ledger.store(),
            gauges: Gauges::register(&metrics.registry)?,
        };
        let (is_open, registration, since) =
            (ledger.keeper().is_open(), client.registration(), OnceLock::new());
        facts.add_condition(Box::new(move || {
            let is_opening = is_open.borrow().is_none()
                && registration.borrow().is_registered
                && since.get_or_init(Instant::now).elapsed() < OPEN_WAIT;
            is_opening.then(|| "the ledger is being verified".to_owned())
        }));
        // The recovery scripts of 0.1 replace the ledger's file, and then check nothing but readiness.
        let (compat, keeper) = (rules.compat.clone(), ledger.keeper());
        facts.add_condition(Box::new(move || {
            keeper.refusal_since_start().filter(|_| compat.get() == Release::V0_1)
        }));
        let control = control.map(|control| (control.backups(), control.health()));
        let prepared = Prepared { follower, keeper: ledger.keeper(), verifier, control };
        Ok(Self { prepared: Some(prepared), tasks: JoinSet::new() })
    }

    pub(super) fn activate(
        &mut self,
        file: watch::Receiver<Arc<Config>>,
        on_backup: Box<dyn Fn() + Send + Sync>,
    ) {
        let Some(Prepared { follower, keeper, verifier, control }) = self.prepared.take() else {
            return;
        };
        let control = control.map(|(backups, health)| ControlRole { backups, health, on_backup });
        self.tasks.spawn(follower.run(file));
        self.tasks.spawn(ledger::copies::run(Arc::clone(&keeper)));
        self.tasks.spawn(ledger::backups::run(Arc::clone(&keeper), control));
        self.tasks.spawn(keeper.run());
        self.tasks.extend(verifier.map(Verifier::run));
    }

    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}
