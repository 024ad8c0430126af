//! The tasks that issue and renew certificates: those of nodes, and the one for viewers and publishers.

use std::{net::SocketAddr, sync::Arc};

use anyhow::Context as _;
use cluster::Client;
use credentials::{
    acme::{self, Coverage},
    control_nodes::ControlNodes,
    enrol, renewal,
    service::CertificateService,
};
use meter::Meter as _;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use wire::control::{Conditions, Roles};

use super::{Plan, in_use};
use crate::{
    config::{Config, Role},
    facts::Facts,
    telemetry::NodeMetrics,
};

/// The server of requests for certificates.
pub(super) fn service(plan: &Plan, config: &Config, client: &Client) -> Arc<CertificateService> {
    let orders = plan.roles.contains(&Role::Control) && !plan.is_dev;
    Arc::new(CertificateService {
        client: client.clone(),
        signer: plan.signer.clone(),
        orders: orders.then(|| acme::Orders::new(config.clone())),
        settings: orders.then(|| config::distributed::Store::new(&plan.data)),
    })
}

/// Starts the tasks. `bound` is the address of the node's QUIC endpoint.
pub(super) fn start(
    plan: &Plan,
    config: &Config,
    bound: SocketAddr,
    nodes: &Arc<ControlNodes>,
    coverage: watch::Sender<Coverage>,
    metrics: &NodeMetrics,
) -> anyhow::Result<Vec<AbortOnDropHandle<()>>> {
    let mut tasks = Vec::new();
    if let Some(signer) = plan.signer.clone() {
        tasks.push(enrol::serve(signer, bound, nodes.client.clone())?);
    }
    if let Some(files) = plan.files.clone() {
        let help = "Expiry of the cluster's CA certificate, in Unix time";
        let expiry = metrics.registry.gauge("tidewater_wire_ca_expiry_timestamp_seconds", help)?;
        renewal::show_ca_expiry(&plan.identity, &expiry);
        tasks.push(spawn(renewal::run(Arc::clone(nodes), files, expiry)));
    }
    if let Some(address) = config.challenge_listener() {
        let listener =
            transport::listen::bind(address).with_context(|| in_use("acme.listen", &address))?;
        tasks.push(spawn(acme::challenge::serve(listener, Arc::clone(nodes), config.clone())));
    }
    if let Some(subject) = config.acme_subject() {
        let file = config.acme_file(&subject);
        tasks.push(spawn(acme::run(Arc::clone(nodes), subject, file, coverage)));
    }
    Ok(tasks)
}

/// An edge without a valid certificate is not ready while another has one. If none has, a balancer that dropped them
/// all would keep the CA's challenge out too.
pub(super) fn add_condition(
    coverage: watch::Receiver<Coverage>,
    client: Client,
    compat: base::Compat,
    facts: &Facts,
) {
    facts.add_condition(Box::new(move || {
        if *coverage.borrow() != Coverage::None || compat.get() < base::Release::V0_3 {
            return None;
        }
        let (table, conditions) = (client.nodes().borrow().clone(), client.conditions());
        // Until its own condition is listed, those of the others may be missing too.
        let lacks_one =
            |node| conditions.get(node).is_some_and(|it| it.has(Conditions::CERTIFICATE));
        let mut edges = table.up().map(|row| &row.spec).filter(|it| it.roles.has(Roles::EDGE));
        (lacks_one(client.node()) && edges.any(|edge| !lacks_one(&edge.id)))
            .then(|| format!("{} has no valid certificate for HTTPS", client.node()))
    }));
}

fn spawn(task: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(task))
}
