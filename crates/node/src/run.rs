//! One node as its own process: what `tidewater run` does.
//!
//! In: the configuration and the operator's signals. Out: a node that serves until it is told to
//! stop, or the reason why it could not. The order of the steps is the order they stand in.

use std::{net::IpAddr, path::PathBuf, slice, sync::Arc, time::Duration};

use anyhow::{Context as _, bail};
use base::file_version::FileVersion;
use credentials::{
    acme,
    enrol::{Pods, Signer},
    renewal,
    settings::Distributor,
};
use futures_util::future::OptionFuture;
use sd_notify::NotifyState;
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    admin::{self, AdminState, open_access_warning},
    assemble::{Node, Plan, STOP_MARGIN, address},
    config::{Config, Role, Sources, distributed::Store, types::host_port},
    disk,
    facts::Facts,
    overload, restart,
    shutdown::{Signals, drained},
    telemetry::{Logs, Metrics},
    version::Versions,
};

/// Longest time for which systemd waits for readiness: a node may need others that have not started yet.
const READY_WAIT: Duration = Duration::from_secs(10);
/// Interval at which the files of secrets are checked for changes.
const SECRETS_POLL: Duration = Duration::from_secs(1);

/// What follows the end of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    Exit,
    Restart,
}

/// Runs until a signal, a failure or the request for a restart.
///
/// # Errors
/// What the configuration lacks, what could not be started, or which role has died.
pub async fn run(sources: Sources) -> anyhow::Result<()> {
    run_once(sources).await.map(drop)
}

pub(crate) async fn run_once(sources: Sources) -> anyhow::Result<Next> {
    let mut config = Config::load(&sources)?;
    let logs = Logs::start(&config.log)?;
    address::relocate(&mut config);
    let received = Signals::listen().context("cannot listen for signals")?;
    let signals = Signals { stop: received.stop.child_token(), ..received.clone() };
    let distributed = Store::new(&config.node.data);
    for setting in config.open_access() {
        tracing::warn!("open to anyone: {}", open_access_warning(setting));
    }
    warn_of_exposed_secrets(&config);
    warn_if_unreachable(&config);
    config.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
    overload::warn_of_file_limit(&config);

    let started = tokio::select! {
        biased;
        started = Running::start(config, &sources, &signals) => {
            started.inspect_err(|_| advise_on_failed_start(&distributed))?
        }
        () = signals.stop.cancelled() => {
            tracing::info!("stopped while starting");
            return Ok(Next::Exit);
        }
    };
    let failure = tokio::select! {
        () = signals.stop.cancelled() => None,
        failure = started.node.failed() => Some(failure),
        () = reload_on_signal(&signals, &sources, &started.live, &logs, slice::from_ref(&started.node)) => None,
        () = notify_ready(&started.facts) => None,
        () = restart::requested(started.node.client()) => None,
        Some(()) = OptionFuture::from(started.node.distributor().map(Distributor::started_outdated)) => None,
    };
    if failure.is_some() || received.stop.is_cancelled() {
        let _ = sd_notify::notify(&[NotifyState::Stopping]);
    } else {
        tracing::info!("restarting at the operator's request, or for settings that it has missed");
    }
    signals.stop.cancel();
    let data = started.live.borrow().node.data.clone();
    started.stop().await;
    match failure {
        Some(failure) => Err(failure),
        None => {
            let noted = tokio::task::spawn_blocking(move || restart::note_stop(&data));
            // The data folder may hang.
            let _ = tokio::time::timeout(STOP_MARGIN, noted).await;
            tracing::info!("stopped");
            Ok(if received.stop.is_cancelled() { Next::Exit } else { Next::Restart })
        }
    }
}

/// A node that does not start cannot learn that a setting was corrected.
fn advise_on_failed_start(distributed: &Store) {
    if distributed.current().is_some() {
        tracing::warn!(
            file = %distributed.pointer().display(),
            "if a cluster-wide setting prevents the start, correct it with cluster config set, and \
             delete this file"
        );
    }
}

/// Tells systemd that the start is complete. Never returns.
async fn notify_ready(facts: &Facts) {
    facts.ready_within(READY_WAIT).await;
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot notify systemd");
    }
    std::future::pending::<()>().await;
}

/// The node of this process and its private listeners.
struct Running {
    node: Node,
    facts: Facts,
    live: watch::Sender<Arc<Config>>,
    admin: admin::Listener,
    api: Option<admin::Listener>,
    closed: CancellationToken,
    monitor: ::overload::Monitor,
}

impl Running {
    async fn start(config: Config, sources: &Sources, signals: &Signals) -> anyhow::Result<Self> {
        let plan = plan(&config, sources)?;
        acme::prepare(&config).context("acme.domains")?;
        let sockets = admin::Sockets::bind(&config).await?;
        let metrics = Metrics::new(&Versions::of_this_build())?;
        let facts = Facts::default();
        let monitor = overload::start(&config, &metrics, &facts)?;
        let mut node =
            Node::start(plan, &config, metrics.node()?, &facts, monitor.admission()).await?;
        restart::note_start(&config.node.data, metrics.process())?;
        disk::register(&config, metrics.process())?;
        let (live, current) = watch::channel(Arc::new(config));
        let state = AdminState {
            config: node.settings(),
            client: node.client().clone(),
            events: node.events(),
            audit: node.audit(),
            library: node.library(),
            node_api: node.node_api().clone(),
            refused: node.refused().clone(),
            metrics,
            facts: facts.clone(),
            rtmp: node.rtmp(),
            http: node.http(),
            warn_open_access: true,
            stop: signals.stop.clone(),
        };
        let closed = CancellationToken::new();
        let (admin, api) = sockets.serve(&state, &closed)?;
        node.activate(current, move || state.metrics.note_backup());
        tracing::info!(
            node = %node.id(),
            cluster = %node.address(),
            rtmp = node.rtmp().map(tracing::field::display),
            http = node.http().map(tracing::field::display),
            admin = %admin.address,
            "running"
        );
        Ok(Self { node, facts, live, admin, api, closed, monitor })
    }

    /// Finishes what is in flight, for at most `node.shutdown_grace`.
    async fn stop(self) {
        let grace = *self.live.borrow().node.shutdown_grace;
        let deadline = Instant::now() + grace;
        drop(self.monitor);
        let drain = async {
            self.node.stop(deadline).await;
            self.closed.cancel();
            self.admin.closed().await;
            if let Some(api) = self.api {
                api.closed().await;
            }
        };
        if !drained(grace + STOP_MARGIN, drain).await {
            tracing::warn!(?grace, "shutdown grace exceeded; connections closed");
        }
    }
}

/// Resolves when one of `files` differs from `seen`, which it updates. Cancel-safe.
async fn changed(files: &[PathBuf], seen: &mut Option<FileVersion>) {
    if files.is_empty() {
        return std::future::pending().await;
    }
    loop {
        let files = files.to_vec();
        if let Ok(now) = tokio::task::spawn_blocking(|| FileVersion::read(files)).await
            && seen.replace(now.clone()).is_some_and(|before| before != now)
        {
            return;
        }
        tokio::time::sleep(SECRETS_POLL).await;
    }
}

/// Reads the configuration again at each SIGHUP, and each change of a secret's file or of the distributed settings, and
/// applies what can be. `nodes` report a failure until a reload succeeds. Never returns.
pub(crate) async fn reload_on_signal(
    signals: &Signals,
    sources: &Sources,
    live: &watch::Sender<Arc<Config>>,
    logs: &Logs,
    nodes: &[Node],
) {
    let mut reloads = signals.reloads.clone();
    let distributor = nodes.first().and_then(Node::distributor);
    let mut adopted =
        distributor.map_or_else(|| watch::channel(Default::default()).1, |it| it.adopted());
    // One may have been adopted during the start.
    if adopted.borrow().version.is_some() {
        adopted.mark_changed();
    }
    let (mut last, mut seen) = (Config::clone(&live.borrow()), None);
    loop {
        tokio::select! {
            Ok(()) = reloads.changed() => {}
            Ok(()) = adopted.changed() => {}
            () = changed(&last.secret_files, &mut seen) => {}
        }
        let owned = sources.clone();
        // A file on a hung mount must not keep the node from stopping. A panic has been logged.
        let Ok(loaded) = tokio::task::spawn_blocking(move || Config::load(&owned)).await else {
            continue;
        };
        let fault = match loaded.and_then(|new| new.check_follows(&last).map(|()| new)) {
            Err(problems) => {
                for problem in &problems.0 {
                    tracing::warn!(%problem, "configuration not reloaded");
                }
                problems.0.first().map(|problem| {
                    format!(
                        "the last reload failed: {problem}; correct it and reload the node, which \
                         is still using its previous configuration"
                    )
                })
            }
            Ok(mut new) => {
                address::relocate(&mut new);
                if sources.dev {
                    // May be a temporary folder, made at the start.
                    new.node.data.clone_from(&last.node.data);
                }
                if new.secret_files != last.secret_files {
                    seen = None;
                }
                logs.set_filter(&new.log.filter);
                apply(&new, live);
                last = new;
                None
            }
        };
        nodes.iter().for_each(|node| {
            node.client().report_fault(api::doctor::RELOAD_FAULT, fault.as_deref());
        });
    }
}

/// Puts the reloadable keys of `new` into effect, and logs each change.
fn apply(new: &Config, live: &watch::Sender<Arc<Config>>) {
    let old = Arc::clone(&live.borrow());
    let changes = new.changes_from(&old);
    for change in &changes {
        if change.applied {
            tracing::info!(key = change.key, "configuration key applied");
        } else {
            tracing::warn!(key = change.key, "configuration key changed; restart to apply");
        }
    }
    if changes.is_empty() {
        tracing::info!("configuration reloaded without changes");
    }
    live.send_replace(Arc::new(old.reloaded(new)));
}

/// Warns of secrets in arguments, which other users of the machine can read.
pub(crate) fn warn_of_exposed_secrets(config: &Config) {
    for key in config.secrets_in_arguments() {
        let variable = format!("TIDEWATER_{}", key.to_uppercase().replace('.', "__"));
        tracing::warn!(
            key,
            "every user of this machine can read this secret in the process list; set {variable} instead"
        );
    }
}

/// Warns of an admin listener that can only refuse its callers.
fn warn_if_unreachable(config: &Config) {
    let admin = &config.admin;
    let host = host_port(&admin.listen).map_or("", |(host, _)| host);
    let loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if !loopback && admin.token.is_none() {
        tracing::warn!(
            listen = %admin.listen,
            "admin.listen is not on loopback, but callers elsewhere are refused until a token is \
             set: TIDEWATER_ADMIN__TOKEN"
        );
    }
}

/// This node's plan by the configuration.
fn plan(config: &Config, sources: &Sources) -> anyhow::Result<Plan> {
    let Some(id) = config.node.id.clone() else {
        bail!("node.id is not set; set it to the name in this node's certificate");
    };
    let cluster = &config.cluster;
    if cluster.control.is_empty() && !config.has(Role::Control) {
        bail!("cluster.control is not set; list the control nodes, such as [\"o1@10.0.0.1:7400\"]");
    }
    let Some(files) = config.identity_files() else {
        bail!(
            "cluster.ca, cluster.cert and cluster.key must be set; create the files with: \
             tidewater certs init --dir certs && tidewater certs node --dir certs {id}"
        );
    };
    if files.is_key_exposed() {
        tracing::warn!(path = %files.key.display(), "other users can read the node's private key; chmod 600");
    }
    let signer = cluster.ca_key.clone().map(|ca_key| Signer {
        node: id.clone(),
        files: files.clone(),
        ca_key,
        pods: Pods::new(config),
        shared: cluster.managed.then(|| sources.clone()),
    });
    signer.as_ref().map(renewal::renew_expired).transpose().context("cannot renew cluster.cert")?;
    Ok(Plan {
        identity: files.load(&id)?,
        files: Some(files),
        signer,
        region: config.node.region.clone(),
        roles: config.node.roles.iter().copied().collect(),
        data: config.node.data.clone(),
        cluster_listen: *cluster.listen,
        advertise: cluster.advertise.as_ref().map(ToString::to_string),
        control: cluster.control.to_vec(),
        http_listen: *config.http.listen,
        rtmp_listen: Some(*config.rtmp.listen),
        push_port: None,
        webrtc: None,
        is_dev: false,
        sources: Some(sources.clone()),
        id,
    })
}
