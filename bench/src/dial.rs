//! Connections of one client to a server: TCP, with TLS and HTTP/2 where the scenario says so.
//!
//! Clients offer one cipher suite and one key exchange, so that servers of all makes do the same work.

mod buffered;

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
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use transport::socket::Transport;

use crate::net;
use buffered::Buffered;

/// Flow control windows of HTTP/2, as Chromium sets them.
const STREAM_WINDOW_BYTES: u32 = 6 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 15 << 20;
/// Chromium's other HTTP/2 settings.
const HEADER_TABLE_BYTES: u32 = 64 << 10;
const HEADER_LIST_BYTES: u32 = 256 << 10;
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
    /// Whether clients imitate Chromium.
    pub(crate) browser: bool,
}

impl From<SocketAddr> for Target {
    fn from(address: SocketAddr) -> Self {
        Self { address, authority: address.to_string(), roots: None, http2: false, browser: false }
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
        Self::from_source(target, net::source(target.address, number))
    }

    /// For another user at the same address, without connections or TLS sessions.
    pub(crate) fn successor(&self) -> Arc<Self> {
        Self::from_source(&self.target, self.source)
    }

    fn from_source(target: &Target, source: Option<IpAddr>) -> Arc<Self> {
        Arc::new(Self {
            target: target.clone(),
            source,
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
        Box::pin(self.open_http1()).await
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

    async fn open_http1(&self) -> io::Result<Transport> {
        let tcp = net::connect(self.target.address, self.source).await?;
        let Some(config) = self.tls.clone() else { return Ok(tcp.into()) };
        let (tcp, connection) = self.start_tls(config, tcp, b"http/1.1").await?.into_inner();
        Ok(Transport::with_tls(tcp, connection.into()))
    }

    async fn open_http2(&self) -> io::Result<SendRequest<Bytes>> {
        let tcp = Buffered::new(net::connect(self.target.address, self.source).await?);
        let Some(config) = self.tls.clone() else { return self.start_http2(tcp).await };
        let stream = self.start_tls(config, tcp, b"h2").await?;
        if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err(io::Error::other("the server does not offer HTTP/2; leave out --http2"));
        }
        self.start_http2(stream).await
    }

    async fn start_http2(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> io::Result<SendRequest<Bytes>> {
        let mut settings = h2::client::Builder::new();
        settings
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        if self.target.browser {
            settings
                .header_table_size(HEADER_TABLE_BYTES)
                .max_header_list_size(HEADER_LIST_BYTES)
                .enable_push(false);
        }
        let (sender, connection) = settings.handshake(stream).await.map_err(io::Error::other)?;
        // Ends with its last sender; requests report its errors.
        tokio::spawn(connection);
        Ok(sender)
    }

    async fn start_tls<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        config: Arc<ClientConfig>,
        tcp: S,
        protocol: &[u8],
    ) -> io::Result<TlsStream<S>> {
        let host = self.target.authority.rsplit_once(':').unwrap_or_default().0;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(io::Error::other)?;
        let handshake =
            TlsConnector::from(config).with_alpn(vec![protocol.to_vec()]).connect(name, tcp);
        let stream = timeout(net::CONNECT_TIMEOUT, handshake).await??;
        let kind = stream.get_ref().1.handshake_kind();
        self.has_resumed.store(kind == Some(HandshakeKind::Resumed), Relaxed);
        Ok(stream)
    }
}

fn client_config(roots: Arc<RootCertStore>) -> Arc<ClientConfig> {
    let provider = CryptoProvider {
        cipher_suites: vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256],
        kx_groups: vec![ring::kx_group::X25519],
        ..Arc::unwrap_or_clone(wire::crypto_provider())
    };
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the suite is one of TLS 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::in_memory_sessions(SESSIONS);
    Arc::new(config)
}
