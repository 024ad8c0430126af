//! Certificates for nodes that have none: the side that signs, and the side that asks.
//!
//! In: newcomers' TLS connections on the TCP port of `cluster.listen`, on nodes with `cluster.ca_key`.
//! Out: certificates, each after the control plane has used a join token up for it. A newcomer shows no
//! certificate, so nothing but a valid token and a proven key counts, and everything is bounded. What is
//! said is in [`wire::identity::enrol`].
//!
//! Files are read anew for each newcomer: a renewed certificate or another CA counts at once.

mod kubernetes;
mod setup;

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration, time::SystemTime};

use anyhow::{Context as _, bail, ensure};
use base::Backoff;
use bytes::{Buf as _, BytesMut};
use cluster::{Client, Error as ClusterError, NewKey};
use rustls_pki_types::ServerName;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::task::AbortOnDropHandle;
use wire::{
    Identity, IdentityFiles, NodeId,
    control::Roles,
    frame::{FrameDecoder, decode_message, encode_message},
    identity::{
        authority::{Authority, Holder, NODE_VALIDITY},
        enrol::{
            self, JoinToken, MAX_JOIN_BYTES, MAX_JOIN_HOSTS, NewKeyPair, Reply, Request,
            VerifiedKey,
        },
    },
};

/// Newcomers served at a time; one more is disconnected, and tries again.
const MAX_JOINING_NODES: usize = 64;
/// Time for which a newcomer tries again, and its pauses before jitter.
const RETRY_FOR: Duration = Duration::from_secs(60);
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(4));
/// Time limit for one new node in all.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause after a failed accept, so that a lack of descriptors is no busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub use kubernetes::Pods;
pub use setup::{Admitted, Application, set_up};

/// Settings of a node that signs.
#[derive(Debug, Clone)]
pub struct Signer {
    /// This node.
    pub node: NodeId,
    /// Its own identity, and the CA's certificate.
    pub files: IdentityFiles,
    /// The CA's private key.
    pub ca_key: PathBuf,
    /// Pods that need no join token.
    pub pods: Option<Pods>,
    /// The configuration whose settings new nodes take over, if they may.
    pub shared: Option<config::Sources>,
}

impl Signer {
    fn load(&self) -> anyhow::Result<(Authority, Identity)> {
        let authority = Authority::load(&self.files.ca, &self.ca_key)?;
        Ok((authority, self.files.load(&self.node)?))
    }

    /// Whether the CA's key is there and is the key of the CA: by signing with it.
    ///
    /// # Errors
    /// What is wrong with the files.
    pub fn check(&self) -> anyhow::Result<()> {
        let (authority, _) = self.load().context("cluster.ca_key")?;
        authority.identity(&self.node).map(drop).with_context(|| {
            format!(
                "cluster.ca_key: {} is not the key of {}",
                self.ca_key.display(),
                self.files.ca.display()
            )
        })
    }
}

/// Listens for newcomers on the TCP port `address` and serves them until dropped.
///
/// # Errors
/// When it cannot listen, or the CA's key is no good.
pub fn serve(
    signer: Signer,
    address: SocketAddr,
    client: Client,
) -> anyhow::Result<AbortOnDropHandle<()>> {
    signer.check()?;
    let listener = transport::listen::bind(address).with_context(|| {
        format!(
            "cluster.listen: cannot listen for joining nodes on {address}/tcp (cluster.ca_key is \
             set)"
        )
    })?;
    tracing::info!(%address, "signing certificates for nodes with a join token");
    let (signer, permits) = (Arc::new(signer), Arc::new(Semaphore::new(MAX_JOINING_NODES)));
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let (socket, from) = match transport::listen::accept(&listener).await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "join connection not accepted");
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
                tracing::debug!(%from, "too many joining nodes; connection closed");
                continue;
            };
            let (signer, client) = (Arc::clone(&signer), client.clone());
            tokio::spawn(async move {
                let _permit = permit;
                match timeout(JOIN_TIMEOUT, serve_joining_node(&signer, &client, socket, from))
                    .await
                {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => {
                        tracing::debug!(%from, error = format!("{error:#}"), "join failed");
                    }
                    Err(_) => tracing::debug!(%from, "joining node timed out"),
                }
            });
        }
    })))
}

async fn serve_joining_node(
    signer: &Arc<Signer>,
    client: &Client,
    socket: TcpStream,
    from: SocketAddr,
) -> anyhow::Result<()> {
    let own = Arc::clone(signer);
    let loaded = tokio::task::spawn_blocking(move || own.load());
    let (authority, identity) = loaded.await?.inspect_err(|error| {
        tracing::warn!(error = format!("{error:#}"), "cannot sign certificates");
    })?;
    let tls = enrol::server_config(&identity, &signer.files.ca)?;
    let mut stream = TlsAcceptor::from(Arc::new(tls)).accept(socket).await?;
    if stream.get_ref().1.alpn_protocol() == Some(enrol::SETUP_ALPN) {
        let request = read(&mut stream, MAX_JOIN_BYTES).await?;
        write(&mut stream, &setup::respond(&authority, signer, client, request, from).await)
            .await?;
        return Ok(stream.shutdown().await?);
    }
    let request: Request = read(&mut stream, MAX_JOIN_BYTES).await?;
    let roles = match request.token {
        enrol::POD_TOKEN => Some(Roles::EDGE.with(Roles::TRANSCODE)),
        _ => enrol::roles_of(&request.secret),
    };
    let reply = match certify(&authority, signer, client, &request, roles).await {
        Ok(cert) => {
            tracing::info!(node = %request.node, token = %request.token, "certificate issued for a join token");
            Reply::Certificate { cert, ca: authority.cert_pem().to_owned() }
        }
        Err(error) => {
            let why = format!("{error:#}");
            tracing::info!(node = %request.node, token = %request.token, why, "join request refused");
            Reply::Refused(why)
        }
    };
    write(&mut stream, &reply).await?;
    Ok(stream.shutdown().await?)
}

/// Makes the certificate first and uses the token up then: what cannot be made costs no token.
async fn certify(
    authority: &Authority,
    signer: &Signer,
    client: &Client,
    request: &Request,
    roles: Option<Roles>,
) -> anyhow::Result<String> {
    ensure!(
        request.hosts.len() <= MAX_JOIN_HOSTS,
        "a certificate can have at most {MAX_JOIN_HOSTS} additional names"
    );
    let key = VerifiedKey::of(&request.csr)?;
    let (node, hosts) = (&request.node, &request.hosts);
    let cert =
        authority.certify(Holder { node, roles }, hosts, &key, SystemTime::now(), NODE_VALIDITY)?;
    let token = match request.token {
        enrol::POD_TOKEN => pod_token(signer, client, request).await?,
        id => NewKey { id, key: request.secret.clone() },
    };
    match client.redeem_join_token(&token, node, &key.der()).await {
        Ok(()) => Ok(cert),
        Err(ClusterError::Refused(refusal)) => Err(refusal.into()),
        Err(error) => {
            Err(anyhow::Error::from(error).context("the control plane is not responding"))
        }
    }
}

/// A join token for the pod that asks, under its own name alone.
async fn pod_token(signer: &Signer, client: &Client, request: &Request) -> anyhow::Result<NewKey> {
    let pods =
        signer.pods.as_ref().context("cluster.kubernetes.account is not set on this node")?;
    let pod = pods.name(&request.secret).await?;
    ensure!(pod == request.node.as_str(), "the token belongs to the pod {pod}");
    let token = client.create_join_token(Some(&request.node), None, JOIN_TIMEOUT).await;
    token.map_err(|error| match error {
        ClusterError::Refused(refusal) => refusal.into(),
        error => anyhow::Error::from(error).context("the control plane is not responding"),
    })
}

/// Certificate of a new node.
#[derive(Debug)]
pub struct Joined {
    /// The CA's certificate, PEM.
    pub ca_pem: String,
    /// Its own, PEM.
    pub cert_pem: String,
    /// Its private key, PEM. It has never left this process.
    pub key_pem: String,
}

/// Asks the signing node at `address` for a certificate of `node`.
///
/// # Errors
/// The address that could not be reached or trusted, or the reason of a refusal.
pub async fn join(
    address: &str,
    token: &JoinToken,
    node: NodeId,
    hosts: Vec<String>,
) -> anyhow::Result<Joined> {
    let pair = NewKeyPair::generate()?;
    let request =
        Request { node, hosts, csr: pair.csr().to_vec(), token: token.id, secret: token.key() };
    match exchange(address, token, (enrol::JOIN_ALPN, MAX_JOIN_BYTES), &request).await?.0 {
        Reply::Certificate { cert, ca } => {
            Ok(Joined { ca_pem: ca, cert_pem: cert, key_pem: pair.key_pem() })
        }
        Reply::Refused(why) => bail!("{address} says: {why}"),
    }
}

/// Sends `request` to the signing node at `address`, again if that closes the connection. Returns the response and the
/// node's ID.
async fn exchange<T: DeserializeOwned>(
    address: &str,
    token: &JoinToken,
    protocol: (&[u8], usize),
    request: &impl Serialize,
) -> anyhow::Result<(T, Option<NodeId>)> {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    let (deadline, mut pauses) = (Instant::now() + RETRY_FOR, RETRY_PAUSES);
    loop {
        let result = attempt(address, token, protocol, request).await;
        let cause = result.as_ref().err().and_then(|error| error.downcast_ref::<std::io::Error>());
        let is_closed = cause
            .is_some_and(|it| matches!(it.kind(), BrokenPipe | ConnectionReset | UnexpectedEof));
        if !is_closed || Instant::now() > deadline {
            return result;
        }
        sleep(pauses.next_pause().mul_f64(rand::random_range(0.5..=1.0))).await;
    }
}

async fn attempt<T: DeserializeOwned>(
    address: &str,
    token: &JoinToken,
    (protocol, max_bytes): (&[u8], usize),
    request: &impl Serialize,
) -> anyhow::Result<(T, Option<NodeId>)> {
    let exchange = async {
        let socket = TcpStream::connect(address).await.with_context(|| {
            format!(
                "cannot reach {address} (tcp); check that it is a node with cluster.ca_key, or try \
                 another one (join --via)"
            )
        })?;
        let connector = TlsConnector::from(Arc::new(enrol::client_config(token.ca, protocol)?));
        // The name is of no account: the node is judged by the CA's fingerprint in the token.
        let name = ServerName::IpAddress(socket.peer_addr()?.ip().into());
        let tls = connector.connect(name, socket).await;
        let mut stream = tls.with_context(|| format!("cannot trust {address}"))?;
        write(&mut stream, request).await?;
        let response = read(&mut stream, max_bytes).await;
        let response = response.with_context(|| format!("no response from {address}"))?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        Ok((response, certificate.and_then(wire::identity::node_of)))
    };
    timeout(JOIN_TIMEOUT, exchange).await.with_context(|| {
        format!(
            "{address} did not respond within {JOIN_TIMEOUT:?}; its TCP port must be open to this \
             machine"
        )
    })?
}

async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    max_bytes: usize,
) -> anyhow::Result<T> {
    let (mut frames, mut buffer) = (FrameDecoder::default(), BytesMut::new());
    loop {
        buffer.reserve(MAX_JOIN_BYTES);
        ensure!(stream.read_buf(&mut buffer).await? > 0, "the connection was closed");
        let mut input = buffer.split().freeze();
        if let Some(frame) = frames.push(&mut input, max_bytes)? {
            ensure!(!input.has_remaining(), "more than one message");
            return Ok(decode_message("join message", &frame)?);
        }
    }
}

async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> anyhow::Result<()> {
    stream.write_all(&encode_message("join message", message)?).await?;
    Ok(stream.flush().await?)
}
