//! Connections of one client to a server: TCP, with TLS and HTTP/2 where the scenario says so.
//!
//! Clients offer one cipher suite and one key exchange, so that servers of all makes do the same work.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use rustls::{ClientConfig, HandshakeKind, RootCertStore};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use transport::socket::Transport;

use crate::net;

/// Flow control windows of HTTP/2, as Chromium sets them.
const STREAM_WINDOW_BYTES: u32 = 6 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 15 << 20;
/// Size of a client's store of sessions; a smaller one of rustls keeps none.
const SESSIONS: usize = 32;

/// A server, and the way to speak to it.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) address: SocketAddr,
    /// `host:port`, for the `Host` field and the certificate.
    pub(crate) authority: String,
    /// Certificates to trust, if it speaks TLS.
    pub(crate) roots: Option<Arc<RootCertStore>>,
    /// Whether requests use HTTP/2. WebSockets never do.
    pub(crate) http2: bool,
}

impl From<SocketAddr> for Target {
    fn from(address: SocketAddr) -> Self {
        Self { address, authority: address.to_string(), roots: None, http2: false }
    }
}

/// Reads the certificates in `file`, or those that the system trusts.
pub(crate) fn roots(file: Option<&Path>) -> Result<Arc<RootCertStore>> {
    let file = file.map(Path::to_owned).or_else(wire::system_certificates::find);
    let file = file.context("the system has no certificates; name a file with --ca")?;
    let pem = std::fs::read(&file).with_context(|| format!("--ca {}", file.display()))?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        CertificateDer::pem_slice_iter(&wire::text_file::pem(pem)).flatten(),
    );
    ensure!(!roots.is_empty(), "--ca {}: no certificate found; give a PEM file", file.display());
    Ok(Arc::new(roots))
}

/// Opens the connections of one client. As a browser, it resumes its TLS sessions and has one HTTP/2 connection.
#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) target: Target,
    pub(crate) source: Option<IpAddr>,
    tls: Option<Arc<ClientConfig>>,
    has_resumed: AtomicBool,
    http2: Mutex<Option<SendRequest<Bytes>>>,
}

impl Dialer {
    /// For the client with this number.
    pub(crate) fn new(target: &Target, number: u32) -> Arc<Self> {
        Arc::new(Self {
            target: target.clone(),
            source: net::source(target.address, number),
            tls: target.roots.clone().map(client_config),
            has_resumed: AtomicBool::new(false),
            http2: Mutex::default(),
        })
    }

    /// Whether the last TLS handshake resumed a session.
    pub(crate) fn has_resumed(&self) -> bool {
        self.has_resumed.load(Relaxed)
    }

    /// A new connection for HTTP/1.1.
    pub(crate) async fn http1(&self) -> io::Result<Transport> {
        Box::pin(self.connect(b"http/1.1")).await
    }

    /// The HTTP/2 connection, ready for a request.
    pub(crate) async fn http2(&self) -> io::Result<SendRequest<Bytes>> {
        let mut kept = self.http2.lock().await;
        if let Some(sender) = kept.clone()
            && let Ok(sender) = sender.ready().await
        {
            return Ok(sender);
        }
        let sender = Box::pin(self.open_http2()).await?;
        Ok(kept.insert(sender).clone())
    }

    async fn open_http2(&self) -> io::Result<SendRequest<Bytes>> {
        let stream = self.connect(b"h2").await?;
        if self.tls.is_some() && !stream.has_negotiated(b"h2") {
            return Err(io::Error::other("the server does not offer HTTP/2; leave out --http2"));
        }
        let handshake = h2::client::Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        // Ends with its last sender; requests report its errors.
        tokio::spawn(connection);
        Ok(sender)
    }

    async fn connect(&self, protocol: &[u8]) -> io::Result<Transport> {
        let tcp = net::connect(self.target.address, self.source).await?;
        let Some(config) = self.tls.clone() else { return Ok(tcp.into()) };
        let host = self.target.authority.rsplit_once(':').unwrap_or_default().0;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(io::Error::other)?;
        let handshake =
            TlsConnector::from(config).with_alpn(vec![protocol.to_vec()]).connect(name, tcp);
        let (tcp, connection) = timeout(net::CONNECT_TIMEOUT, handshake).await??.into_inner();
        self.has_resumed
            .store(connection.handshake_kind() == Some(HandshakeKind::Resumed), Relaxed);
        Ok(Transport::with_tls(tcp, connection.into()))
    }
}

fn client_config(roots: Arc<RootCertStore>) -> Arc<ClientConfig> {
    let provider = CryptoProvider {
        cipher_suites: vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256],
        kx_groups: vec![ring::kx_group::X25519],
        ..ring::default_provider()
    };
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the suite is one of TLS 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::in_memory_sessions(SESSIONS);
    Arc::new(config)
}
