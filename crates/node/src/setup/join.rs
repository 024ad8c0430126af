//! A further node: its files, from what a control node sends for a join token.

use std::net::{SocketAddr, ToSocketAddrs as _};

use anyhow::{Context as _, ensure};
use credentials::enrol::{self, Admitted, Application};
use wire::identity::enrol::{JoinToken, Setup};

use super::{Keys, Layout, list, move_aside, path, service};
use crate::assemble::address::is_local;
use crate::config::{Role, acme::Domain, draft::Draft};

/// Options that are not configuration keys.
#[derive(Debug)]
pub(crate) struct Options {
    /// The control nodes to try, instead of the token's.
    pub(crate) via: Vec<String>,
    /// A name of this edge alone.
    pub(crate) domain: Option<Domain>,
    /// Whether an existing node is moved aside.
    pub(crate) replaces: bool,
}

/// Uses `token`, and writes the node. Returns what the operator must still do.
///
/// # Errors
/// Invalid settings, a refusal, or files that cannot be written. What can be checked first costs no token.
pub(crate) fn create(
    layout: &Layout,
    mut draft: Draft,
    token: &JoinToken,
    options: Options,
) -> anyhow::Result<Vec<String>> {
    let invitation = token.invitation.context(
        "this token can only obtain a certificate (tidewater certs node --join); for join, create \
         it on a control node with cluster.managed and cluster.ca_key",
    )?;
    layout.add_defaults(&mut draft);
    draft.default_to("node.roles", list(invitation.roles.names()));
    let given = draft.preview()?;
    ensure!(
        !(given.has(Role::Edge) && given.has(Role::Transcode)),
        "a node cannot be both edge and transcoder; choose with --roles"
    );
    ensure!(options.domain.is_none() || given.has(Role::Edge), "--domain requires the edge role");
    layout.prepare(&draft, options.replaces)?;
    if options.replaces && !layout.has_service && layout.data(&draft)?.exists() {
        drop(crate::assemble::lock(&layout.data(&draft)?)?);
    }
    let advertise = given.cluster.advertise.as_ref().map(|address| address.to_socket_addrs());
    let advertise =
        advertise.transpose().context("cluster.advertise")?.and_then(|mut found| found.next());
    let listen = *given.cluster.listen;
    let application = Application {
        node: given.node.id.clone().context("node.id is empty")?,
        roles: Role::set(given.node.roles.iter().copied()),
        port: listen.port(),
        advertise: advertise.or(Some(listen).filter(|listen| !listen.ip().is_unspecified())),
    };
    let candidates =
        if options.via.is_empty() { vec![invitation.address.to_string()] } else { options.via };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (setup, key) = runtime.block_on(enrol(&candidates, listen, token, application))?;
    adopt(&mut draft, &setup, options.domain)?;
    if options.replaces {
        service::stop(layout);
        move_aside(&layout.data(&draft)?)?;
        move_aside(&layout.config)?;
    }
    layout.write(
        draft,
        &Keys { ca: &setup.ca, ca_key: setup.ca_key.as_deref(), cert: &setup.cert, key: &key },
        given.has(Role::Control),
    )?;
    Ok(setup.notes)
}

/// Joins through the first of the control nodes that admits this machine. Returns the set-up and the private key.
async fn enrol(
    candidates: &[String],
    listen: SocketAddr,
    token: &JoinToken,
    application: Application,
) -> anyhow::Result<(Setup, String)> {
    let attempt = async |address: SocketAddr| {
        enrol::set_up(&address.to_string(), token, application.clone()).await
    };
    let (address, Admitted { mut setup, key, signer }) =
        path::first_success(candidates, listen, attempt).await?;
    // From another network, the address that it advertises may be of no use.
    let listed = setup.control.iter_mut().find(|(id, _)| Some(id) == signer.as_ref());
    if let Some((id, listed)) = listed.filter(|(_, listed)| *listed != address)
        && path::test(*listed, listen).await.is_err()
    {
        setup.notes.push(format!(
            "{id} advertises {listed}, which this machine cannot reach; it uses {address}, and \
             reaches nodes that cluster.public_addresses does not list through {id}"
        ));
        *listed = address;
    }
    Ok((setup, key))
}

/// Completes `draft` with the cluster's settings and this node's addresses.
fn adopt(draft: &mut Draft, setup: &Setup, domain: Option<Domain>) -> anyhow::Result<()> {
    for (key, value) in &setup.settings {
        draft.inherit(key, value.clone())?;
    }
    let config = draft.preview()?;
    // The first node of the list may found a cluster, so this one is last.
    let own =
        config.node.id.clone().filter(|_| config.has(Role::Control)).map(|id| (id, setup.address));
    let control = setup.control.iter().cloned().chain(own);
    draft.set("cluster.control", list(control.map(|(id, address)| format!("{id}@{address}"))));
    // An address of this machine is detected again at each start.
    if !is_local(setup.address.ip()) && config.cluster.advertise.is_none() {
        draft.default_to("cluster.advertise", setup.address);
        if !config.has(Role::Control) {
            draft.default_to("cluster.follow_nat", true);
        }
    }
    if let Some(domain) = domain {
        draft.set("acme.domains", list(config.acme.domains.iter().chain([&domain])));
        draft.default_to("http.listen", "[::]:443");
        draft.default_to("http.advertise", draft.preview()?.viewer_url_at(&domain.to_string()));
    } else if config.public_host().is_none() && config.has(Role::Edge) && config.has(Role::Origin) {
        draft.default_to("public.host", setup.address.ip());
    }
    Ok(())
}
