//! `tidewater join`: a node without a configuration gets its certificate, settings and secrets in one exchange.

use std::net::SocketAddr;

use anyhow::{Context as _, anyhow, ensure};
use cluster::Client;
use wire::{
    NodeId,
    control::Roles,
    identity::{
        authority::Authority,
        enrol::{self, JoinToken, NewKeyPair, Request, Setup, SetupRequest},
    },
};

use super::{Signer, certify, exchange};

/// A node that wants to join.
#[derive(Debug, Clone)]
pub struct Application {
    /// Its id.
    pub node: NodeId,
    /// Its roles.
    pub roles: Roles,
    /// The port of its QUIC endpoint.
    pub port: u16,
    /// Its address, unless that is the one which the signing node sees.
    pub advertise: Option<SocketAddr>,
}

/// The result of joining.
pub struct Admitted {
    /// What the cluster has sent.
    pub setup: Setup,
    /// The node's private key, PEM.
    pub key: String,
    /// The node that has signed.
    pub signer: Option<NodeId>,
}

/// Joins through the signing node at `address`.
///
/// # Errors
/// The address that could not be reached or trusted, or the reason of a refusal.
pub async fn set_up(
    address: &str,
    token: &JoinToken,
    application: Application,
) -> anyhow::Result<Admitted> {
    let Application { node, roles, port, advertise } = application;
    let permitted = token.invitation.map(|invitation| invitation.roles).unwrap_or_default();
    let pair = NewKeyPair::generate()?;
    let (csr, secret) = (pair.csr().to_vec(), token.secret.clone());
    let certificate = Request { node, hosts: Vec::new(), csr, token: token.id, secret };
    let request = SetupRequest { certificate, permitted, roles, port, advertise };
    let protocol = (enrol::SETUP_ALPN, enrol::MAX_SETUP_BYTES);
    let (response, signer) =
        exchange::<Result<Setup, String>>(address, token, protocol, &request).await?;
    let setup = response.map_err(|why| anyhow!("{address} refused: {why}"))?;
    Ok(Admitted { setup, key: pair.key_pem(), signer })
}

/// The response to the node that connects `from` there.
pub(super) async fn respond(
    authority: &Authority,
    signer: &Signer,
    client: &Client,
    request: SetupRequest,
    from: SocketAddr,
) -> Result<Setup, String> {
    let (node, token, roles) =
        (request.certificate.node.clone(), request.certificate.token, request.roles);
    let admitted =
        admit(authority, signer, client, request, from).await.map_err(|error| format!("{error:#}"));
    match &admitted {
        Ok(setup) => tracing::info!(%node, %token, ?roles, address = %setup.address, "node joined"),
        Err(why) => tracing::info!(%node, %token, why, "join request refused"),
    }
    admitted
}

async fn admit(
    authority: &Authority,
    signer: &Signer,
    client: &Client,
    request: SetupRequest,
    from: SocketAddr,
) -> anyhow::Result<Setup> {
    let SetupRequest { mut certificate, permitted, roles, port, advertise } = request;
    let sources = signer.shared.clone().context("cluster.managed is not set on this node")?;
    ensure!(
        certificate.token != enrol::POD_TOKEN,
        "a pod's token can only be used to obtain a certificate"
    );
    ensure!(
        permitted.has(roles),
        "the token permits only the roles {permitted:?}; create another with tidewater cluster token --roles"
    );
    // The caller is not authenticated yet, so the cause stays in the log.
    let shared = crate::blocking(move || config::sharing::for_roles(&sources, roles)).await;
    let shared = shared.map_err(|error| {
        tracing::warn!(error = format!("{error:#}"), "cannot share the configuration");
        anyhow!("its configuration cannot be read; see its log")
    })?;
    let status = client.status().await.context("the control plane is not responding")?;
    certificate.secret = enrol::key_of(&certificate.secret, Some(permitted));
    let cert = certify(authority, signer, client, &certificate, Some(roles)).await?;

    let (node, address) =
        (&certificate.node, advertise.unwrap_or(SocketAddr::new(from.ip(), port)));
    let is_control = roles.has(Roles::CONTROL);
    let others = status.members.into_iter().filter(|member| member.node != *node);
    // A node that is being replaced is a member twice.
    let mut control: std::collections::BTreeMap<_, _> =
        others.map(|member| (member.node, member.addr)).collect();
    // A member keeps the address under which it was added.
    for spec in status.nodes.into_iter().map(|row| row.info.spec) {
        control.entry(spec.id).and_modify(|address| *address = spec.addr);
    }
    Ok(Setup {
        cert,
        ca: authority.cert_pem().to_owned(),
        ca_key: is_control.then(|| authority.key_pem()),
        address,
        control: control.into_iter().collect(),
        settings: shared.settings,
        notes: shared.notes,
    })
}
