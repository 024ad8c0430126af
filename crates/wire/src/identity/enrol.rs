//! Enrolment of a node without a certificate: a join token, a request, an answer, and the TLS around.
//!
//! In, at the new node: a [`JoinToken`] from the operator. It carries the fingerprint of the cluster's CA, so the
//! new node trusts exactly that one before it sends its secret. Out: a [`Request`] with a public key; the private
//! key never leaves the new node. In, at a node that has the CA's key: that request. Out: a certificate, after the
//! control plane has marked this token as used.
//!
//! Messages are frames of [`crate::frame`]. Opens no socket, keeps no tokens.

mod token;

use std::sync::Arc;

use rcgen::{
    CertificateParams, CertificateSigningRequestParams, KeyPair, PKCS_ECDSA_P256_SHA256,
    PublicKeyData,
};
use rustls::{
    DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    server::NoServerSessionStorage,
};
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer, ServerName, UnixTime};
use serde::{Deserialize, Serialize};

pub use self::token::{
    Fingerprint, InvalidJoinToken, Invitation, JoinToken, POD_TOKEN, key_of, roles_of,
};
use super::{Identity, IdentityError, LeafInfo, PemSource};
pub use crate::credentials::SettingValue;
use crate::{
    NodeId,
    control::{KeyId, Roles},
};

/// The protocol of joining, as TLS agrees on it. A new version gets a new name.
pub const JOIN_ALPN: &[u8] = b"tidewater-join/1";
/// The protocol in which a node also obtains its settings: a [`SetupRequest`], then a `Result<Setup, String>`.
pub const SETUP_ALPN: &[u8] = b"tidewater-join/2";
/// Longest [`Setup`]; it holds files such as the slate.
pub const MAX_SETUP_BYTES: usize = 16 << 20;
/// Longest other frame.
pub const MAX_JOIN_BYTES: usize = 64 << 10;
/// Most further names in one request.
pub const MAX_JOIN_HOSTS: usize = 16;

/// From a newcomer: make me a certificate.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The id of the new node.
    pub node: NodeId,
    /// Further names or addresses, at most [`MAX_JOIN_HOSTS`].
    pub hosts: Vec<String>,
    /// PKCS #10 in DER. Its key counts, and the proof that the newcomer has it; nothing else does.
    pub csr: Vec<u8>,
    /// The token's public name, or [`POD_TOKEN`].
    pub token: KeyId,
    /// The token's secret.
    pub secret: String,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request")
            .field("node", &self.node)
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

/// To the newcomer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Here it is.
    Certificate {
        /// The certificate, PEM.
        cert: String,
        /// Trusted CA certificates of the cluster, PEM.
        ca: String,
    },
    /// No, and why, for the operator to read.
    Refused(String),
}

/// From a new node without a configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetupRequest {
    /// The request for its certificate, with the token's bare secret.
    pub certificate: Request,
    /// The roles in its token.
    pub permitted: Roles,
    /// The roles that it takes.
    pub roles: Roles,
    /// The port of its QUIC endpoint.
    pub port: u16,
    /// The address of that endpoint, if it is not the one that this request comes from.
    pub advertise: Option<std::net::SocketAddr>,
}

/// Everything from which a new node writes its configuration.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// Its certificate, PEM.
    pub cert: String,
    /// Trusted CA certificates of the cluster, PEM.
    pub ca: String,
    /// The CA's private key, for a control node.
    pub ca_key: Option<String>,
    /// The address at which other nodes reach it.
    pub address: std::net::SocketAddr,
    /// The other control nodes.
    pub control: Vec<(NodeId, std::net::SocketAddr)>,
    /// Configuration keys and their values.
    pub settings: Vec<(String, SettingValue)>,
    /// What the operator must still do.
    pub notes: Vec<String>,
}

impl std::fmt::Debug for Setup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Setup").field("address", &self.address).finish_non_exhaustive()
    }
}

/// A newcomer's fresh key, and the request that proves it is the newcomer's.
pub struct NewKeyPair {
    key: KeyPair,
    csr: Vec<u8>,
}

impl NewKeyPair {
    /// Draws one.
    ///
    /// # Errors
    /// [`IdentityError::Issue`] without randomness.
    pub fn generate() -> Result<Self, IdentityError> {
        let failed = |error: rcgen::Error| IdentityError::Issue { why: error.to_string() };
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        let csr = CertificateParams::default().serialize_request(&key).map_err(failed)?;
        Ok(Self { csr: csr.der().to_vec(), key })
    }

    /// PKCS #10 in DER.
    #[must_use]
    pub fn csr(&self) -> &[u8] {
        &self.csr
    }

    /// The private key, PEM. Keep it from logs.
    #[must_use]
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }
}

impl std::fmt::Debug for NewKeyPair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewKeyPair").finish_non_exhaustive()
    }
}

/// The public key of a request whose sender has shown that it has the private one.
#[derive(Debug)]
pub struct VerifiedKey(pub(super) rcgen::PublicKey);

impl VerifiedKey {
    /// Reads a request and checks its signature.
    ///
    /// # Errors
    /// [`IdentityError::Issue`] says what is wrong with it.
    pub fn of(csr: &[u8]) -> Result<Self, IdentityError> {
        let csr = CertificateSigningRequestDer::from(csr);
        match CertificateSigningRequestParams::from_der(&csr) {
            Ok(request) => Ok(Self(request.public_key)),
            Err(error) => {
                Err(IdentityError::Issue { why: format!("invalid certificate request: {error}") })
            }
        }
    }

    /// Its SubjectPublicKeyInfo in DER (RFC 5280 section 4.1).
    #[must_use]
    pub fn der(&self) -> Vec<u8> {
        self.0.subject_public_key_info()
    }
}

/// The TLS of a node that signs: shows its own certificate and the CA's, and demands none.
///
/// # Errors
/// [`IdentityError::Tls`] if the TLS library refuses what was accepted before.
pub fn server_config(
    identity: &Identity,
    ca: &std::path::Path,
) -> Result<rustls::ServerConfig, IdentityError> {
    let mut chain = identity.inner.chain.clone();
    chain.extend(PemSource::read(ca)?.certificates()?);
    let mut config = rustls::ServerConfig::builder_with_provider(crate::crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_single_cert(chain, identity.inner.key.clone_key())?;
    config.alpn_protocols = vec![SETUP_ALPN.to_vec(), JOIN_ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// The TLS of a newcomer: talks to a node of the CA with this fingerprint, whatever its name.
///
/// # Errors
/// [`IdentityError::Tls`] if the TLS library cannot do what is needed.
pub fn client_config(
    ca: Fingerprint,
    protocol: &[u8],
) -> Result<rustls::ClientConfig, IdentityError> {
    let mut config = rustls::ClientConfig::builder_with_provider(crate::crypto_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedCaVerifier { ca }))
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Takes a server for good whose certificate is of the pinned CA, which it must show, too.
#[derive(Debug)]
struct PinnedCaVerifier {
    ca: Fingerprint,
}

impl ServerCertVerifier for PinnedCaVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let general = |why: &str| rustls::Error::General(why.to_owned());
        let ca = intermediates.iter().find(|certificate| Fingerprint::of(certificate) == self.ca);
        let ca =
            ca.ok_or_else(|| general("the node does not belong to the cluster of this token"))?;
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone().into_owned())?;
        let inner =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), crate::crypto_provider())
                .build()
                .map_err(|error| general(&error.to_string()))?;
        // Any node of the cluster that has the CA's key may sign: its own name is the right one.
        let info = LeafInfo::read(end_entity).map_err(|why| general(&why))?;
        let node =
            info.node.ok_or_else(|| general("the certificate of the node has no node id"))?;
        let name = ServerName::try_from(node.as_str().to_owned())
            .map_err(|error| general(&error.to_string()))?;
        inner.verify_server_cert(end_entity, intermediates, &name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = crate::crypto_provider().signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, dss, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = crate::crypto_provider().signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crate::crypto_provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::super::authority::{Authority, NODE_VALIDITY};
    use super::*;

    #[test]
    fn certificate_request_proves_its_key() {
        let authority = Authority::create(SystemTime::now()).unwrap();
        let pair = NewKeyPair::generate().unwrap();
        let key = VerifiedKey::of(pair.csr()).unwrap();
        let node = NodeId::new("e9").unwrap();
        let cert = authority.certify(&node, &[], &key, SystemTime::now(), NODE_VALIDITY).unwrap();
        Identity::from_pem(&node, authority.cert_pem(), &cert, &pair.key_pem()).unwrap();

        let mut forged = pair.csr().to_vec();
        *forged.last_mut().unwrap() ^= 1;
        assert!(VerifiedKey::of(&forged).is_err(), "whoever cannot sign does not have the key");
        assert!(VerifiedKey::of(b"nonsense").is_err());
    }

    #[test]
    fn only_the_pinned_ca_is_trusted() {
        let authority = Authority::create(SystemTime::now()).unwrap();
        let identity = authority.identity(&NodeId::new("o1").unwrap()).unwrap();
        let chain = &identity.inner.chain;
        let root = PemSource::new(authority.cert_pem(), "ca").certificates().unwrap();
        let verify = |ca: Fingerprint, shown: &[CertificateDer<'static>]| {
            let name = ServerName::try_from("anything").unwrap();
            PinnedCaVerifier { ca }.verify_server_cert(
                &chain[0],
                shown,
                &name,
                &[],
                UnixTime::now(),
            )
        };
        let ca = Fingerprint::of(&root[0]);
        verify(ca, &root).unwrap();
        assert!(verify(ca, &[]).is_err(), "it must be shown");
        assert!(verify(Fingerprint([0; 32]), &root).is_err());
        let other = Authority::create(SystemTime::now()).unwrap();
        let other = PemSource::new(other.cert_pem(), "ca").certificates().unwrap();
        assert!(verify(Fingerprint::of(&other[0]), &other).is_err(), "another CA did not sign it");
    }
}
