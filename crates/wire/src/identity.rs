//! Identity of a node: its certificate, its key, and the CA it trusts; and the TLS both sides use.
//!
//! In: PEM files or text, made by [`authority`] or by an operator's own CA. Out: an [`Identity`] that is known to
//! work (the key fits the certificate, the certificate is of this node, valid now and of the CA), and rustls
//! configurations with certificates demanded on both sides.
//!
//! [`enrol`] gets a certificate for a node that has none.
//!
//! The node id of a certificate is its first DNS name; further names are the operator's business. Does not watch
//! files nor hold connections; [`crate::endpoint`] swaps identities.

pub mod authority;
pub mod enrol;
pub mod validity;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use rustls::{
    CertificateError, RootCertStore,
    client::{Resumption, WebPkiServerVerifier},
    server::{NoServerSessionStorage, WebPkiClientVerifier},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use self::validity::Validity;
use crate::{NodeId, control::Roles, credentials::Renewal, hello::ALPN, text_file};

/// Largest certificate or key file read. A chain of ten RSA certificates is some 20 KiB.
pub const MAX_PEM_BYTES: u64 = 256 << 10;

/// Start of the organisational unit of a certificate that names its node's roles, as in `roles:origin,edge`.
const ROLES_PREFIX: &str = "roles:";

/// The files of a node's identity, PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityFiles {
    /// The cluster's trusted CA certificates.
    pub ca: PathBuf,
    /// The node's certificate, then any intermediate ones.
    pub cert: PathBuf,
    /// The node's private key.
    pub key: PathBuf,
    /// A certificate for the same key that the node has obtained itself; the file need not exist. It is used if it is
    /// valid and outlasts `cert`, which may be read-only.
    pub renewed: Option<PathBuf>,
}

impl IdentityFiles {
    /// Reads and checks the identity of `node`. Reads files: call it where blocking is allowed.
    ///
    /// # Errors
    /// [`IdentityError`] names the file and what is wrong.
    pub fn load(&self, node: &NodeId) -> Result<Identity, IdentityError> {
        let load = |cert: &Path| {
            let (ca, cert) = (PemSource::read(&self.ca)?, PemSource::read(cert)?);
            Identity::from_sources(node, &Sources { ca, cert, key: PemSource::read(&self.key)? })
        };
        let renewed = self.renewed.as_deref().and_then(|renewed| load(renewed).ok());
        match (load(&self.cert), renewed) {
            (Ok(given), Some(renewed)) if given.not_after() >= renewed.not_after() => Ok(given),
            (_, Some(renewed)) => Ok(renewed),
            (given, None) => given,
        }
    }

    /// Whether `cert` has expired.
    #[must_use]
    pub fn has_expired(&self) -> bool {
        let validity = read_pem(&self.cert).ok().and_then(|pem| Validity::of_issued(&pem));
        validity.is_some_and(|validity| validity.not_after <= SystemTime::now())
    }

    /// Whether users other than the owner and the group can read the key. Kubernetes grants access by group.
    #[must_use]
    pub fn is_key_exposed(&self) -> bool {
        use std::os::unix::fs::PermissionsExt as _;
        std::fs::metadata(&self.key).is_ok_and(|key| key.permissions().mode() & 0o007 != 0)
    }

    /// The roles in `cert`, which may have expired. Reads the file.
    #[must_use]
    pub fn roles(&self) -> Option<Roles> {
        LeafInfo::read(&PemSource::read(&self.cert).ok()?.certificates().ok()?[0]).ok()?.roles
    }

    /// The request for a successor of `cert`, which may have expired: same key, names and lifetime. Reads files.
    ///
    /// # Errors
    /// [`IdentityError`] names the file and what is wrong.
    pub fn renewal(&self) -> Result<Renewal, IdentityError> {
        let (cert, key) = (PemSource::read(&self.cert)?, PemSource::read(&self.key)?);
        let info = LeafInfo::read(&cert.certificates()?[0])
            .map_err(|why| IdentityError::BadCertificate { name: cert.name, why })?;
        let csr = rcgen::KeyPair::from_pem(&String::from_utf8_lossy(&key.pem))
            .and_then(|key| rcgen::CertificateParams::default().serialize_request(&key))
            .map_err(|error| IdentityError::BadPem { name: key.name, why: error.to_string() })?;
        let lifetime_s = info.validity.lifetime().saturating_sub(authority::BACKDATED).as_secs();
        Ok(Renewal { csr: csr.der().to_vec(), hosts: info.hosts, lifetime_s })
    }
}

/// A node's certificate, key and trust, checked. Cheap to clone.
#[derive(Clone)]
pub struct Identity {
    inner: Arc<Inner>,
}

struct Inner {
    node: NodeId,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    roles: Option<Roles>,
    validity: Validity,
    ca_not_after: SystemTime,
}

impl Identity {
    /// Reads and checks the identity of `node` from PEM text.
    ///
    /// # Errors
    /// [`IdentityError`] says which of the three is wrong and how.
    pub fn from_pem(node: &NodeId, ca: &str, cert: &str, key: &str) -> Result<Self, IdentityError> {
        let sources = Sources {
            ca: PemSource::new(ca, "the CA"),
            cert: PemSource::new(cert, "the certificate"),
            key: PemSource::new(key, "the key"),
        };
        Self::from_sources(node, &sources)
    }

    /// Whose identity it is.
    #[must_use]
    pub fn node(&self) -> &NodeId {
        &self.inner.node
    }

    /// The roles that the certificate permits, if it names any.
    #[must_use]
    pub fn roles(&self) -> Option<Roles> {
        self.inner.roles
    }

    /// Expiry of the certificate.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.inner.validity.not_after
    }

    /// Validity period of the certificate.
    #[must_use]
    pub fn validity(&self) -> Validity {
        self.inner.validity
    }

    /// Expiry of the trusted CA that lasts longest.
    #[must_use]
    pub fn ca_not_after(&self) -> SystemTime {
        self.inner.ca_not_after
    }

    /// Whether `other` shows the same certificates and trusts the same CA.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.inner.chain == other.inner.chain && self.inner.roots.roots == other.inner.roots.roots
    }

    /// The TLS of accepted connections: the dialler must show a certificate of the CA.
    ///
    /// # Errors
    /// [`IdentityError::Tls`] if the TLS library refuses what was accepted before.
    pub fn server_config(&self) -> Result<rustls::ServerConfig, IdentityError> {
        let roots = Arc::clone(&self.inner.roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, crate::crypto_provider())
            .build()
            .map_err(|error| IdentityError::Tls { why: error.to_string() })?;
        let mut config = rustls::ServerConfig::builder_with_provider(crate::crypto_provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.inner.chain.clone(), self.inner.key.clone_key())?;
        config.alpn_protocols = vec![ALPN.to_vec()];
        // Every connection shows its certificate anew: no tickets, no resumption, no early data.
        // Links between nodes last for days, so a full handshake costs nothing that matters.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// The TLS of dialled connections: shows this node's certificate, and demands one of the CA
    /// that names the node dialled.
    ///
    /// # Errors
    /// [`IdentityError::Tls`] if the TLS library refuses what was accepted before.
    pub fn client_config(&self) -> Result<rustls::ClientConfig, IdentityError> {
        let roots = Arc::clone(&self.inner.roots);
        let mut config = rustls::ClientConfig::builder_with_provider(crate::crypto_provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(self.inner.chain.clone(), self.inner.key.clone_key())?;
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    /// A secret that stays the same for as long as the key file does, for `purpose`.
    pub(crate) fn derived_secret(&self, purpose: &[u8]) -> ring::hmac::Tag {
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, self.inner.key.secret_der());
        ring::hmac::sign(&key, purpose)
    }

    fn from_sources(node: &NodeId, sources: &Sources) -> Result<Self, IdentityError> {
        let (ca, cert, key) = (&sources.ca, &sources.cert, &sources.key);
        let (mut roots, mut ca_not_after) = (RootCertStore::empty(), UNIX_EPOCH);
        for root in ca.certificates()? {
            ca_not_after = ca_not_after.max(certificate_expiry(&root).unwrap_or(UNIX_EPOCH));
            roots.add(root).map_err(|error| IdentityError::BadCertificate {
                name: ca.name.clone(),
                why: error.to_string(),
            })?;
        }
        let chain = cert.certificates()?;
        let key_der = PrivateKeyDer::from_pem_slice(&key.pem).map_err(|error| match error {
            rustls_pki_types::pem::Error::NoItemsFound => {
                IdentityError::NoKey { name: key.name.clone() }
            }
            other => IdentityError::BadPem { name: key.name.clone(), why: other.to_string() },
        })?;
        let leaf = chain.first().ok_or(IdentityError::NoCertificate { name: cert.name.clone() })?;
        let info = LeafInfo::read(leaf)
            .map_err(|why| IdentityError::BadCertificate { name: cert.name.clone(), why })?;
        if info.node.as_ref() != Some(node) {
            let found = info.node.map_or("no node".to_owned(), |found| format!("node {found}"));
            return Err(IdentityError::WrongNode {
                name: cert.name.clone(),
                found,
                expected: node.clone(),
            });
        }
        let (node, roots, validity) = (node.clone(), Arc::new(roots), info.validity);
        let inner =
            Inner { node, roots, chain, key: key_der, roles: info.roles, validity, ca_not_after };
        let identity = Self { inner: Arc::new(inner) };
        identity.verify(sources)?;
        Ok(identity)
    }

    /// Tries the identity as its peers will, so that a node with a bad one fails at its start.
    fn verify(&self, sources: &Sources) -> Result<(), IdentityError> {
        let (ca, cert, key) = (&sources.ca.name, &sources.cert.name, &sources.key.name);
        let refusal = |error: rustls::Error| match error {
            rustls::Error::InvalidCertificate(why) => {
                IdentityError::Unusable { name: cert.clone(), ca: ca.clone(), why: describe(&why) }
            }
            other => IdentityError::Tls { why: other.to_string() },
        };
        let roots = Arc::clone(&self.inner.roots);
        let (leaf, intermediates) = (&self.inner.chain[0], &self.inner.chain[1..]);
        let now = UnixTime::now();
        let servers = WebPkiServerVerifier::builder_with_provider(
            Arc::clone(&roots),
            crate::crypto_provider(),
        )
        .build()
        .map_err(|error| IdentityError::Tls { why: error.to_string() })?;
        let name = ServerName::try_from(self.inner.node.as_str())
            .map_err(|error| IdentityError::Tls { why: error.to_string() })?;
        rustls::client::danger::ServerCertVerifier::verify_server_cert(
            &*servers,
            leaf,
            intermediates,
            &name,
            &[],
            now,
        )
        .map_err(refusal)?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, crate::crypto_provider())
            .build()
            .map_err(|error| IdentityError::Tls { why: error.to_string() })?;
        clients.verify_client_cert(leaf, intermediates, now).map_err(refusal)?;
        match self.server_config() {
            Ok(_) => Ok(()),
            Err(IdentityError::KeyMismatch) => {
                Err(IdentityError::WrongKey { key: key.clone(), cert: cert.clone() })
            }
            Err(other) => Err(other),
        }
    }
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The key must not be printed.
        f.debug_struct("Identity")
            .field("node", &self.inner.node)
            .field("not_after", &self.not_after())
            .finish_non_exhaustive()
    }
}

/// The node id and the roles of a peer's certificate chain, as the QUIC connection hands it out.
///
/// # Errors
/// A sentence, if there is no chain, or its first certificate names no node.
pub(crate) fn node_of_peer(
    identity: Option<Box<dyn std::any::Any>>,
) -> Result<(NodeId, Option<Roles>), String> {
    let chain = identity
        .and_then(|identity| identity.downcast::<Vec<CertificateDer<'static>>>().ok())
        .ok_or("the peer has shown no certificate")?;
    let leaf = chain.first().ok_or("the peer has shown no certificate")?;
    let LeafInfo { node, roles, .. } = LeafInfo::read(leaf)?;
    Ok((node.ok_or("the first DNS name of the peer's certificate is not a node id")?, roles))
}

/// The node of a certificate.
#[must_use]
pub fn node_of(certificate: &CertificateDer<'_>) -> Option<NodeId> {
    LeafInfo::read(certificate).ok()?.node
}

/// Reasons why certificates or keys cannot be used or made. The text is for the operator.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The file.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
    /// A file cannot be written.
    #[error("cannot write {path}: {source}")]
    Write {
        /// The file.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
    /// A file that would be overwritten.
    #[error("{path} exists; move it first, or request its replacement")]
    Exists {
        /// The file.
        path: String,
    },
    /// The text is not PEM.
    #[error("{name}: not PEM: {why}")]
    BadPem {
        /// The file.
        name: String,
        /// The fault.
        why: String,
    },
    /// There is no certificate in the file.
    #[error("{name}: contains no certificate (no BEGIN CERTIFICATE)")]
    NoCertificate {
        /// The file.
        name: String,
    },
    /// There is no private key in the file.
    #[error("{name}: contains no private key (no BEGIN PRIVATE KEY)")]
    NoKey {
        /// The file.
        name: String,
    },
    /// A certificate cannot be read.
    #[error("{name}: {why}")]
    BadCertificate {
        /// The file.
        name: String,
        /// The fault.
        why: String,
    },
    /// The certificate is of another node.
    #[error(
        "{name}: the certificate belongs to {found}, but this is node {expected} (the first DNS \
         name is used)"
    )]
    WrongNode {
        /// The file.
        name: String,
        /// Whose it is.
        found: String,
        /// Whose it should be.
        expected: NodeId,
    },
    /// The key does not belong to the certificate.
    #[error("{key}: not the key of the certificate in {cert}")]
    WrongKey {
        /// The key's file.
        key: String,
        /// The certificate's file.
        cert: String,
    },
    /// As [`IdentityError::WrongKey`], where the files are not known.
    #[error("the key does not belong to the certificate")]
    KeyMismatch,
    /// Peers would refuse the certificate.
    #[error("{name}: {why} (trusting {ca})")]
    Unusable {
        /// The certificate's file.
        name: String,
        /// The CA's file.
        ca: String,
        /// The reason.
        why: String,
    },
    /// A certificate cannot be made.
    #[error("cannot create a certificate: {why}")]
    Issue {
        /// The cause.
        why: String,
    },
    /// The TLS library refuses the configuration.
    #[error("TLS: {why}")]
    Tls {
        /// The reason.
        why: String,
    },
}

impl From<rustls::Error> for IdentityError {
    fn from(error: rustls::Error) -> Self {
        match error {
            rustls::Error::InconsistentKeys(_) => Self::KeyMismatch,
            other => Self::Tls { why: other.to_string() },
        }
    }
}

/// The three parts of an identity.
struct Sources {
    ca: PemSource,
    cert: PemSource,
    key: PemSource,
}

/// PEM text, and its name in errors.
struct PemSource {
    pem: Vec<u8>,
    name: String,
}

impl PemSource {
    fn new(pem: &str, name: &str) -> Self {
        Self { pem: pem.into(), name: name.to_owned() }
    }

    fn read(path: &Path) -> Result<Self, IdentityError> {
        Ok(Self { pem: read_pem(path)?, name: path.display().to_string() })
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
        let name = || self.name.clone();
        let found: Vec<_> = CertificateDer::pem_slice_iter(&self.pem)
            .collect::<Result<_, _>>()
            .map_err(|error| IdentityError::BadPem { name: name(), why: error.to_string() })?;
        match found.is_empty() {
            true => Err(IdentityError::NoCertificate { name: name() }),
            false => Ok(found),
        }
    }
}

/// Facts that this crate reads from a node's own certificate.
struct LeafInfo {
    /// The first DNS name, if it is a node id.
    node: Option<NodeId>,
    /// Its further names and addresses.
    hosts: Vec<String>,
    roles: Option<Roles>,
    validity: Validity,
}

impl LeafInfo {
    fn read(leaf: &CertificateDer<'_>) -> Result<Self, String> {
        let (_, certificate) = X509Certificate::from_der(leaf)
            .map_err(|error| format!("the certificate cannot be read: {error}"))?;
        let names = certificate
            .subject_alternative_name()
            .map_err(|error| format!("the names in the certificate cannot be read: {error}"))?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let (mut dns, mut addresses) = (Vec::new(), Vec::new());
        for name in names {
            match name {
                GeneralName::DNSName(name) => dns.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => {
                    let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                    let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                    addresses.extend(address.map(|address| address.to_string()));
                }
                _ => {}
            }
        }
        let mut units = certificate.subject().iter_organizational_unit();
        let roles = units.find_map(|unit| unit.as_str().ok()?.strip_prefix(ROLES_PREFIX));
        Ok(Self {
            roles: roles.map(|names| Roles::named(names.split(',').map(str::trim))),
            node: dns.first().and_then(|name| NodeId::new(name).ok()),
            hosts: dns.into_iter().skip(1).chain(addresses).collect(),
            validity: Validity::of(&certificate),
        })
    }
}

/// Expiry of a certificate.
///
/// # Errors
/// The reason why it cannot be read.
pub fn certificate_expiry(certificate: &CertificateDer<'_>) -> Result<SystemTime, String> {
    LeafInfo::read(certificate).map(|info| info.validity.not_after)
}

fn read_pem(path: &Path) -> Result<Vec<u8>, IdentityError> {
    use std::io::Read;
    let failed = |source| IdentityError::Read { path: path.display().to_string(), source };
    let mut pem = Vec::new();
    let file = std::fs::File::open(path).map_err(failed)?;
    // One byte more than allowed tells a file that is too large from one that just fits.
    file.take(MAX_PEM_BYTES + 1).read_to_end(&mut pem).map_err(failed)?;
    if pem.len() as u64 > MAX_PEM_BYTES {
        let why = format!("larger than {MAX_PEM_BYTES} bytes");
        return Err(IdentityError::BadPem { name: path.display().to_string(), why });
    }
    Ok(text_file::pem(pem))
}

/// The usual refusals in an operator's words.
fn describe(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the certificate has expired; create a new one with tidewater certs node --replace, \
             or set the node up again with tidewater join --replace"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the certificate is not valid yet; check this machine's clock"
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "the certificate was not issued by this CA"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the certificate must be for both server and client authentication"
        }
        other => return other.to_string(),
    };
    text.to_owned()
}

#[cfg(test)]
mod tests;
