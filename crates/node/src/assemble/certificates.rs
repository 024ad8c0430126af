//! The tasks that issue and renew certificates: those of nodes, and the one for viewers and publishers.

use std::{net::SocketAddr, sync::Arc};

use anyhow::Context as _;
use cluster::Client;
use credentials::{acme, control_nodes::ControlNodes, enrol, renewal, service::CertificateService};
use meter::Meter as _;
use tokio_util::task::AbortOnDropHandle;
use wire::Links;

use super::{Plan, in_use};
use crate::{
    config::{Config, Role},
    telemetry::NodeMetrics,
};

/// The server of requests for certificates.
pub(super) fn service(plan: &Plan, config: &Config, client: &Client) -> Arc<CertificateService> {
    let orders = plan.roles.contains(&Role::Control) && !plan.is_dev;
    Arc::new(CertificateService {
        client: client.clone(),
        signer: plan.signer.clone(),
        orders: orders.then(|| acme::Orders::new(config.clone())),
    })
}

/// Starts the tasks. `bound` is the address of the node's QUIC endpoint.
pub(super) fn start(
    plan: &Plan,
    config: &Config,
    bound: SocketAddr,
    (service, links): (Arc<CertificateService>, Links),
    metrics: &NodeMetrics,
) -> anyhow::Result<Vec<AbortOnDropHandle<()>>> {
    let nodes = &Arc::new(ControlNodes { client: service.client.clone(), links, local: service });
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
        tasks.push(spawn(acme::run(Arc::clone(nodes), subject, file)));
    }
    Ok(tasks)
}

fn spawn(task: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(task))
}
