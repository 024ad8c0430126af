//! The certificate for HTTPS and RTMPS, from an ACME CA (RFC 8555).
//!
//! Nodes with the same names share one certificate, because CAs limit duplicates. Each keeps a copy in its data folder
//! and requests a newer one from the control nodes, of which the first that can orders it ([`Orders`]). The CA's
//! challenge may reach any node behind the name, which looks the response up there ([`challenge`]).

pub mod challenge;
mod client;
mod orders;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::Context as _;
use base::{Backoff, private_file};
use config::Config;
use futures_util::future::join_all;
use rustls_pki_types::{CertificateDer, ServerName, pem::PemObject as _};
use tokio_rustls::rustls::{client::verify_server_name, server::ParsedCertificate};
use wire::{
    credentials::{Request, Response, Subject},
    identity::validity::Validity,
};

pub use self::orders::Orders;
use crate::{blocking, control_nodes::ControlNodes};

/// Subject of the faults.
pub const NAME: &str = "acme";
/// Start of the fault of a node whose first order has failed.
pub const NOT_ISSUED: &str = "no certificate";

/// Longest time between two checks, since the clock may jump.
const CHECK_EVERY: Duration = Duration::from_secs(60);
/// Pauses between requests while a certificate is missing or due.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// First line of a file whose certificate was issued for other names, and is served until its successor arrives.
const INTERIM: &str = "Interim copy of an earlier certificate\n";

/// A certificate of the CA with its key.
#[derive(Clone)]
struct Issued {
    pem: String,
    validity: Validity,
}

impl Issued {
    fn parse(pem: String) -> Option<Self> {
        let validity = Validity::of_issued(pem.as_bytes()).filter(|_| !pem.starts_with(INTERIM))?;
        Some(Self { validity, pem })
    }

    /// Blocks.
    fn read(file: &Path) -> Option<Self> {
        Self::parse(std::fs::read_to_string(file).ok()?)
    }

    fn is_valid(&self) -> bool {
        self.validity.not_after > SystemTime::now()
    }

    fn covers(&self, domain: &str) -> bool {
        let Ok(der) = CertificateDer::from_pem_slice(self.pem.as_bytes()) else { return false };
        let parsed = ParsedCertificate::try_from(&der).ok().zip(ServerName::try_from(domain).ok());
        parsed.is_some_and(|(certificate, name)| verify_server_name(&certificate, &name).is_ok())
    }

    async fn load(file: &Path) -> Option<Self> {
        Self::parse(tokio::fs::read_to_string(file).await.ok()?)
    }

    fn until_renewal(&self) -> Duration {
        self.validity.until_renewal(SystemTime::now())
    }
}

/// Whether the node has a valid certificate of the CA. Blocks.
#[must_use]
pub fn has_certificate(config: &Config) -> bool {
    let issued = config.acme_subject().and_then(|it| Issued::read(&config.acme_file(&it)));
    issued.is_some_and(|issued| issued.is_valid())
}

/// Gives the listeners a certificate to start with, unless the CA has issued theirs: an earlier one that covers some
/// of the names, so that a new name cannot break the others, or else a self-signed one. Blocks.
///
/// # Errors
/// If the data folder cannot be written.
pub fn prepare(config: &Config) -> anyhow::Result<()> {
    let Some(subject) = config.acme_subject() else { return Ok(()) };
    let file = config.acme_file(&subject);
    if Issued::read(&file).is_some() {
        return Ok(());
    }
    if let Some(earlier) = file.parent().and_then(|folder| best_in(folder, &subject)) {
        return write(&file, &format!("{INTERIM}{}", earlier.pem));
    }
    let (key, mut params) =
        (rcgen::KeyPair::generate()?, rcgen::CertificateParams::new(subject.domains)?);
    // Expired, so that the metrics of the listeners do not show a healthy certificate.
    params.not_after = params.not_before;
    write(&file, &(params.self_signed(&key)?.pem() + &key.serialize_pem()))
}

/// The valid certificate in `folder` that covers the most names of `subject`. Blocks.
fn best_in(folder: &Path, subject: &Subject) -> Option<Issued> {
    let files = std::fs::read_dir(folder).ok()?.flatten();
    let covered = |it: &Issued| subject.domains.iter().filter(|name| it.covers(name)).count();
    files
        .filter_map(|file| Issued::read(&file.path()))
        .filter(|issued| issued.is_valid() && covered(issued) > 0)
        .max_by_key(|issued| (covered(issued), issued.validity.not_after))
}

/// Keeps the certificate of `subject` in `file` current. Never returns.
pub async fn run(nodes: Arc<ControlNodes>, subject: Subject, file: PathBuf) {
    let mut pauses = PAUSES;
    loop {
        let own = Issued::load(&file).await;
        let remaining = own.as_ref().map(Issued::until_renewal).unwrap_or_default();
        if !remaining.is_zero() {
            nodes.client.report_fault(NAME, None);
            pauses.reset();
            tokio::time::sleep(remaining.min(CHECK_EVERY)).await;
            continue;
        }
        let stored = match fetch(&nodes, &subject, own.as_ref()).await {
            Ok(Some(newer)) => store(&file, newer.pem).await.map(|()| true),
            Ok(None) => Ok(false),
            Err(error) => Err(error),
        };
        match stored {
            Ok(true) => continue,
            Ok(false) => {}
            Err(error) => {
                let state = if own.is_some() { "cannot renew the certificate" } else { NOT_ISSUED };
                let fault = format!("{state} for {}: {error:#}", subject.domains.join(", "));
                nodes.client.report_fault(NAME, Some(&fault));
            }
        }
        tokio::time::sleep(pauses.next_pause()).await;
    }
}

/// A certificate that outlasts `own`; none while it is being ordered, or while the cluster is not known.
async fn fetch(
    nodes: &ControlNodes,
    subject: &Subject,
    own: Option<&Issued>,
) -> anyhow::Result<Option<Issued>> {
    let request = |order| Request::PublicCertificate { subject: subject.clone(), order };
    let newer = |pem| {
        let outlasts =
            |new: &Issued| own.is_none_or(|own| own.validity.not_after < new.validity.not_after);
        Issued::parse(pem).filter(outlasts)
    };
    let targets = nodes.targets();
    let known = join_all(targets.iter().map(|target| nodes.request(target, request(false)))).await;
    let is_ordering = known.contains(&Response::Ordering);
    let known = known.into_iter().filter_map(|response| match response {
        Response::Pem(pem) => newer(pem),
        _ => None,
    });
    let newest = known.max_by_key(|issued| issued.validity.not_after);
    if newest.is_some() || is_ordering {
        return Ok(newest);
    }
    let mut failure = None;
    for target in &targets {
        match nodes.request(target, request(true)).await {
            Response::Pem(pem) => return Ok(newer(pem)),
            Response::Ordering => return Ok(None),
            Response::Failed(why) => {
                failure = failure.or(Some(anyhow::anyhow!("{}: {why}", target.0)));
            }
            Response::Absent | Response::KeyAuthorization(_) => {}
        }
    }
    failure.map_or(Ok(None), Err)
}

async fn store(file: &Path, pem: String) -> anyhow::Result<()> {
    let file = file.to_owned();
    blocking(move || write(&file, &pem)).await
}

fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    // The orders of a control node and its own copy share files.
    static WRITING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _writing = WRITING.lock();
    let folder = file.parent().map_or(Ok(()), std::fs::create_dir_all);
    folder
        .and_then(|()| private_file::replace(file, text.as_bytes(), 0o600))
        .with_context(|| format!("cannot write {}", file.display()))
}
