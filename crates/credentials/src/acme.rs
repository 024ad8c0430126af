//! The certificate for HTTPS and RTMPS, from an ACME CA (RFC 8555).
//!
//! Nodes with the same names share one certificate, because CAs limit duplicates. Each keeps a copy in its data folder
//! and requests a newer one from the control nodes, of which the first that can orders it ([`Orders`]). The CA's
//! challenge may reach any node behind the name, which looks the response up there ([`challenge`]).
//!
//! A certificate is renewed when a third of its time is left, when the CA advises it, or when an operator has raised
//! the generation of all certificates.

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
use cluster::{Client, facts::Facts};
use config::Config;
use futures_util::future::join_all;
use rustls_pki_types::{CertificateDer, ServerName, pem::PemObject as _};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::Instant};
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
/// Longest interval at which a node asks whether its certificate has been replaced early.
const ASK_EVERY: Duration = Duration::from_secs(3600);
/// Pauses between requests while a certificate is missing or due.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// First line of a file whose certificate was issued for other names, and is served until its successor arrives.
const INTERIM: &str = "Interim copy of an earlier certificate\n";
/// Start of the first line of a file that has a generation.
const GENERATION: &str = "Generation ";

/// The fact: certificates of a lower generation are due.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Wanted {
    generation: u32,
}

/// A certificate of the CA with its key.
#[derive(Clone)]
struct Issued {
    pem: String,
    validity: Validity,
    generation: u32,
}

impl Issued {
    fn parse(pem: String) -> Option<Self> {
        let validity = Validity::of_issued(pem.as_bytes()).filter(|_| !pem.starts_with(INTERIM))?;
        let generation =
            pem.lines().next()?.strip_prefix(GENERATION).and_then(|it| it.parse().ok());
        Some(Self { validity, generation: generation.unwrap_or(0), pem })
    }

    /// Greater for a successor.
    fn rank(&self) -> (u32, SystemTime) {
        (self.generation, self.validity.not_after)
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
        .max_by_key(|issued| (covered(issued), issued.rank()))
}

/// Keeps the certificate of `subject` in `file` current, and `coverage` up to date. Never returns.
pub async fn run(
    nodes: Arc<ControlNodes>,
    subject: Subject,
    file: PathBuf,
    coverage: watch::Sender<Coverage>,
) {
    let (mut pauses, mut asked, mut facts) = (PAUSES, None::<Instant>, nodes.client.facts());
    loop {
        let (own, generation) = (Issued::load(&file).await, wanted_generation(&nodes.client));
        coverage.send_replace(match own.as_ref().filter(|own| own.is_valid()) {
            Some(_) => Coverage::All,
            None if has_interim(&file).await => Coverage::Some,
            None => Coverage::None,
        });
        let current = own.as_ref().filter(|own| own.generation >= generation);
        let remaining = current.map(Issued::until_renewal).unwrap_or_default();
        let interval = current.map_or(ASK_EVERY, |it| ASK_EVERY.min(it.validity.lifetime() / 20));
        let until_asking =
            asked.map(|at| interval.saturating_sub(at.elapsed())).unwrap_or_default();
        let rest = remaining.min(until_asking).min(CHECK_EVERY);
        if !remaining.is_zero() {
            nodes.client.report_fault(NAME, None);
        }
        if !rest.is_zero() {
            pauses.reset();
            let _ = tokio::time::timeout(rest, facts.changed()).await;
            continue;
        }
        let error = match fetch(&nodes, &subject, own.as_ref(), generation).await {
            Ok(Fetched::Newer(newer)) => match store(&file, newer.pem).await {
                Ok(()) => continue,
                Err(error) => Some(error),
            },
            Ok(Fetched::Current) if !remaining.is_zero() => {
                asked = Some(Instant::now());
                continue;
            }
            Ok(Fetched::Current | Fetched::Pending) => None,
            Err(error) => Some(error),
        };
        if let Some(error) = error.filter(|_| remaining.is_zero()) {
            let state = if own.is_some() { "cannot renew the certificate" } else { NOT_ISSUED };
            let fault = format!("{state} for {}: {error:#}", subject.domains.join(", "));
            nodes.client.report_fault(NAME, Some(&fault));
        }
        if *coverage.borrow() == Coverage::None {
            borrow(&nodes, &subject, &file).await;
        }
        tokio::time::sleep(pauses.next_pause()).await;
    }
}

/// The names of a node for which it has a valid certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// Clients cannot connect.
    None,
    /// It serves a certificate that was issued for other names.
    Some,
    /// All is well.
    All,
}

async fn has_interim(file: &Path) -> bool {
    let text = tokio::fs::read_to_string(file).await.unwrap_or_default();
    let interim = text.strip_prefix(INTERIM).and_then(|pem| Issued::parse(pem.to_owned()));
    interim.is_some_and(|interim| interim.is_valid())
}

/// Serves a certificate of the control nodes that covers some of the names, such as the cluster's, if there is one.
async fn borrow(nodes: &ControlNodes, subject: &Subject, file: &Path) {
    let request = Request::PublicCertificate { subject: subject.clone(), order: false };
    for target in nodes.targets() {
        if let Response::Pem(pem) = nodes.request(&target, request.clone()).await
            && pem.starts_with(INTERIM)
            && store(file, pem).await.is_ok()
        {
            return;
        }
    }
}

enum Fetched {
    Newer(Issued),
    /// The control nodes have nothing newer, and see no need for it.
    Current,
    /// An order is under way, or the cluster is not known.
    Pending,
}

async fn fetch(
    nodes: &ControlNodes,
    subject: &Subject,
    own: Option<&Issued>,
    generation: u32,
) -> anyhow::Result<Fetched> {
    let request = |order| Request::PublicCertificate { subject: subject.clone(), order };
    let is_newer = |new: &Issued| own.is_none_or(|own| own.rank() < new.rank());
    let targets = nodes.targets();
    let known = join_all(targets.iter().map(|target| nodes.request(target, request(false)))).await;
    let issued = |response: &Response| match response {
        Response::Pem(pem) => Issued::parse(pem.clone()),
        _ => None,
    };
    if let Some(newest) = known.iter().filter_map(issued).filter(is_newer).max_by_key(Issued::rank)
    {
        return Ok(Fetched::Newer(newest));
    }
    if known.contains(&Response::Ordering) {
        return Ok(Fetched::Pending);
    }
    // While the certificate is current, only a node that has it can tell whether the CA advises a renewal.
    let is_due = own.is_none_or(|own| own.generation < generation || own.until_renewal().is_zero());
    let has_own = |known: &Response| issued(known).map(|it| it.rank()) == own.map(Issued::rank);
    let able = targets.iter().zip(&known).filter(|(_, known)| is_due || has_own(known));
    let mut failure = None;
    for (target, _) in able {
        match nodes.request(target, request(true)).await {
            Response::Pem(pem) => {
                return Ok(Issued::parse(pem)
                    .filter(is_newer)
                    .map_or(Fetched::Current, Fetched::Newer));
            }
            Response::Ordering => return Ok(Fetched::Pending),
            Response::Failed(why) => {
                failure = failure.or(Some(anyhow::anyhow!("{}: {why}", target.0)));
            }
            _ => {}
        }
    }
    failure.map_or(Ok(if targets.is_empty() { Fetched::Pending } else { Fetched::Current }), Err)
}

/// Makes all certificates due. Returns the generation of their successors.
///
/// # Errors
/// Those of the control plane.
pub async fn renew_all(client: &Client, facts: &Facts) -> Result<u32, cluster::Error> {
    // A time, so that it also rises after the cluster is restored from a backup.
    let last = facts.get::<Wanted>(NAME).ok().flatten().unwrap_or_default().generation;
    let generation = u32::try_from(base::clock::unix_s()).unwrap_or(0).max(last.saturating_add(1));
    client.swap_fact(facts, NAME, &Wanted { generation }).await.map(|()| generation)
}

pub(crate) fn wanted_generation(client: &Client) -> u32 {
    let facts = client.facts().borrow().clone();
    facts.and_then(|facts| facts.get::<Wanted>(NAME).ok()?).unwrap_or_default().generation
}

/// The generation of the node's certificate, if it has one of the CA. Blocks.
#[must_use]
pub fn generation(config: &Config) -> Option<u32> {
    Some(Issued::read(&config.acme_file(&config.acme_subject()?))?.generation)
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
