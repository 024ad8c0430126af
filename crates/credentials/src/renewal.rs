//! Renewal of the node's certificate, and warnings before it or the CA expires.
//!
//! With a third of its lifetime left, the node has a control node with the CA's key sign its key again. The result goes
//! into the data folder ([`IdentityFiles::renewed`]), from where the endpoint takes it.

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, bail, ensure};
use base::{Backoff, private_file, text_file};
use prometheus::IntGauge;
use wire::{
    Identity, IdentityFiles, NodeId,
    control::Roles,
    credentials::{Renewal, Request, Response},
    identity::{
        authority::{Authority, Holder, NODE_VALIDITY},
        enrol::{MAX_JOIN_HOSTS, VerifiedKey},
    },
};

use crate::{blocking, control_nodes::ControlNodes, enrol::Signer};

/// Subject of the faults.
pub const NAME: &str = "certificate";

const DAY: Duration = Duration::from_secs(86_400);
/// Time before the expiry of a certificate that could not be renewed from which that is a fault.
const WARN_BEFORE: Duration = DAY.saturating_mul(30);
/// The same for the CA, which is replaced by hand.
pub const CA_WARN_BEFORE: Duration = DAY.saturating_mul(180);
/// Shortest lifetime of a renewed certificate. Certificates are backdated by a day, which counts as used.
const MIN_LIFETIME: Duration = DAY.saturating_mul(2);
/// Pauses between checks: short after the start, when the cluster may not be reachable yet.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));
/// Longest pause during a fault, so that an operator soon sees the effect of a remedy.
const FAULT_PAUSE: Duration = Duration::from_secs(5);

/// Keeps the certificate in `files` valid. Never returns.
pub async fn run(nodes: Arc<ControlNodes>, files: IdentityFiles, ca_expiry: IntGauge) {
    let mut pauses = PAUSES;
    loop {
        let (own, node) = (files.clone(), nodes.client.node().clone());
        let fault = match blocking(move || Ok(own.load(&node)?)).await {
            Ok(identity) => {
                show_ca_expiry(&identity, &ca_expiry);
                check(&nodes, &files, &identity).await.or_else(|| ca_fault(&identity))
            }
            Err(error) => Some(format!("new connections to other nodes will fail: {error:#}")),
        };
        nodes.client.report_fault(NAME, fault.as_deref());
        let pause = pauses.next_pause();
        tokio::time::sleep(if fault.is_some() { pause.min(FAULT_PAUSE) } else { pause }).await;
    }
}

/// Sets `gauge` to the expiry of the CA.
pub fn show_ca_expiry(identity: &Identity, gauge: &IntGauge) {
    let expiry = identity.ca_not_after().duration_since(UNIX_EPOCH).unwrap_or_default();
    gauge.set(expiry.as_secs().cast_signed());
}

/// Renews the certificate if that is due. Returns the fault if it expires soon all the same.
async fn check(nodes: &ControlNodes, files: &IdentityFiles, identity: &Identity) -> Option<String> {
    let (validity, now) = (identity.validity(), SystemTime::now());
    // The node table forgets an origin that is down for long, and with it the roles that its certificate lacks.
    let own = nodes.client.nodes().borrow().get(identity.node()).map(|row| row.spec.roles);
    let needs_roles = identity.roles().is_none()
        && nodes.links.endpoint().roster().has_limits()
        && own.is_some_and(|own| own.has(Roles::ORIGIN) && !own.has(Roles::CONTROL));
    if !validity.until_renewal(now).is_zero() && !needs_roles {
        return None;
    }
    let error = renew(nodes, files, identity).await.err()?;
    let left = validity.left(now);
    (left < WARN_BEFORE.min(validity.lifetime() / 6)).then(|| {
        format!(
            "the node's certificate expires within {} days and was not renewed ({error:#}); set cluster.ca_key on a \
             control node, or run tidewater certs node {} --replace",
            left.as_secs().div_ceil(DAY.as_secs()),
            identity.node()
        )
    })
}

fn ca_fault(identity: &Identity) -> Option<String> {
    let left = identity.ca_not_after().duration_since(SystemTime::now()).unwrap_or_default();
    (left < CA_WARN_BEFORE).then(|| {
        let days = left.as_secs().div_ceil(DAY.as_secs());
        format!("the cluster's CA expires within {days} days; see \"Replace the CA\" in docs/operate/production.md")
    })
}

async fn renew(nodes: &ControlNodes, files: &IdentityFiles, old: &Identity) -> anyhow::Result<()> {
    let own = files.clone();
    let request = Request::Renew(blocking(move || Ok(own.renewal()?)).await?);
    let me = (nodes.client.node().clone(), ([0, 0, 0, 0], 0).into());
    let mut last = "no control node with cluster.ca_key is reachable".to_owned();
    for target in std::iter::once(me).chain(nodes.targets()) {
        let why = match nodes.request(&target, request.clone()).await {
            Response::Pem(pem) => {
                let (files, node, not_after) = (files.clone(), old.node().clone(), old.not_after());
                match blocking(move || keep(&files, &node, &pem, not_after)).await {
                    Ok(()) => return Ok(()),
                    Err(error) => format!("{error:#}"),
                }
            }
            Response::Failed(why) => why,
            _ => continue,
        };
        last = format!("{}: {why}", target.0);
    }
    bail!(last)
}

/// Renews the expired certificate of a node that has the CA's key, before it starts. Blocks.
///
/// # Errors
/// What is wrong with the files.
pub fn renew_expired(signer: &Signer) -> anyhow::Result<()> {
    let Signer { node, files, .. } = signer;
    if files.has_expired() && files.load(node).is_err() {
        let holder = Holder { node, roles: files.roles() };
        keep(files, node, &sign(signer, holder, &files.renewal()?)?, UNIX_EPOCH)?;
    }
    Ok(())
}

/// Signs the key of `holder`, which is authenticated. Blocks.
pub(crate) fn sign(
    signer: &Signer,
    holder: Holder<'_>,
    renewal: &Renewal,
) -> anyhow::Result<String> {
    ensure!(
        renewal.hosts.len() <= MAX_JOIN_HOSTS,
        "the certificate has more than {MAX_JOIN_HOSTS} additional names"
    );
    let authority = Authority::load(&signer.files.ca, &signer.ca_key)?;
    let lifetime = Duration::from_secs(renewal.lifetime_s).clamp(MIN_LIFETIME, NODE_VALIDITY);
    let key = VerifiedKey::of(&renewal.csr)?;
    Ok(authority.certify(holder, &renewal.hosts, &key, SystemTime::now(), lifetime)?)
}

/// Stores `pem` if it works here and expires after `not_after`: the signer's clock may be wrong.
fn keep(
    files: &IdentityFiles,
    node: &NodeId,
    pem: &str,
    not_after: SystemTime,
) -> anyhow::Result<()> {
    let text = |path| anyhow::Ok(String::from_utf8(text_file::pem(std::fs::read(path)?))?);
    let identity = Identity::from_pem(node, &text(&files.ca)?, pem, &text(&files.key)?)?;
    ensure!(
        identity.not_after() > not_after,
        "the new certificate does not expire later than the current one; check the clocks"
    );
    let path = files.renewed.as_ref().context("the node has no data folder")?;
    let folder = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    folder
        .and_then(|()| private_file::replace(path, pem.as_bytes(), 0o644))
        .with_context(|| format!("cannot write {}", path.display()))?;
    tracing::info!(file = %path.display(), "node certificate renewed");
    Ok(())
}
