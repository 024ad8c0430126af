//! Outbound connections to servers that operators and users name.
//!
//! In: a host and a port. Out: a connected stream, with or without TLS. The name is resolved for every connection, and
//! the address that is connected to is the one that was checked. Time limits are the caller's.

mod connect;
mod error;
mod public_address;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use base::{system_certificates, text_file};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub use self::error::Error;
pub use self::public_address::is_public;

/// A connected stream.
pub trait Connected: AsyncRead + AsyncWrite + Unpin + Send {
    /// The address of the server.
    ///
    /// # Errors
    /// If the connection is closed already.
    fn server_addr(&self) -> std::io::Result<SocketAddr>;
}

impl Connected for TcpStream {
    fn server_addr(&self) -> std::io::Result<SocketAddr> {
        self.peer_addr()
    }
}

impl Connected for tokio_rustls::client::TlsStream<TcpStream> {
    fn server_addr(&self) -> std::io::Result<SocketAddr> {
        self.get_ref().0.peer_addr()
    }
}

/// Opens connections. Clones share the certificates.
#[derive(Clone)]
pub struct Outbound {
    allow_private: bool,
    ca: Option<PathBuf>,
    tls: Arc<OnceLock<TlsConnector>>,
    pinned: Option<SocketAddr>,
}

impl std::fmt::Debug for Outbound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outbound")
            .field("allow_private", &self.allow_private)
            .finish_non_exhaustive()
    }
}

impl Outbound {
    /// Goes to private addresses only if it may. `ca` has the certificates that sign the other side's; without it those
    /// of the system.
    #[must_use]
    pub fn new(allow_private: bool, ca: Option<PathBuf>) -> Self {
        Self { allow_private, ca, tls: Arc::default(), pinned: None }
    }

    /// Connects to `address` for every host, which then only names the certificate: for one of several servers behind
    /// a name.
    #[must_use]
    pub fn pinned_to(self, address: SocketAddr) -> Self {
        Self { pinned: Some(address), ..self }
    }

    /// Connects to a server, with TLS if `is_tls`.
    ///
    /// # Errors
    /// [`Error::Resolve`], [`Error::Private`], [`Error::Connect`]; [`Error::Certificates`] if those of the system
    /// cannot be read.
    pub async fn connect(
        &self,
        host: &str,
        port: u16,
        is_tls: bool,
    ) -> Result<Box<dyn Connected>, Error> {
        let socket = match self.pinned {
            Some(address) => {
                open(&address.ip().to_string(), address.port(), self.allow_private).await?
            }
            None => open(host, port, self.allow_private).await?,
        };
        socket.set_nodelay(true)?;
        if !is_tls {
            return Ok(Box::new(socket));
        }
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| Error::Url("the host of the URL is not valid for TLS"))?;
        let stream = self.tls()?.connect(name, socket).await?;
        Ok(Box::new(stream))
    }

    /// Runs `connect` on the permitted addresses of a server until it succeeds, for protocols that open their own
    /// sockets.
    ///
    /// # Errors
    /// [`Error::Resolve`], [`Error::Private`], or the last error of `connect`.
    pub async fn connect_with<T, E, F>(
        &self,
        host: &str,
        port: u16,
        connect: impl Fn(SocketAddr) -> F,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<Error> + From<std::io::Error> + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        connect::first(resolve(host, port, self.allow_private).await?, connect).await
    }

    /// Reads the certificates now instead of at the first TLS connection.
    ///
    /// # Errors
    /// [`Error::Certificates`].
    pub fn check_certificates(&self) -> Result<(), Error> {
        self.tls().map(drop)
    }

    /// Reads the certificates when they are first needed.
    fn tls(&self) -> Result<&TlsConnector, Error> {
        if self.tls.get().is_none() {
            let _ = self.tls.set(connector(self.ca.as_deref())?);
        }
        Ok(self.tls.get().expect("it was set above or by another caller"))
    }
}

/// Resolves a name and connects to the first permitted address that answers.
async fn open(host: &str, port: u16, allow_private: bool) -> Result<TcpStream, Error> {
    Ok(connect::first(resolve(host, port, allow_private).await?, TcpStream::connect).await?)
}

async fn resolve(host: &str, port: u16, allow_private: bool) -> Result<Vec<SocketAddr>, Error> {
    let found = tokio::net::lookup_host((host, port))
        .await
        .map_err(|error| Error::Resolve(error.into()))?;
    permitted(found, allow_private)
}

/// The addresses behind a name that may be connected to. Without any, the error names one that may not.
fn permitted(
    found: impl Iterator<Item = SocketAddr>,
    allow_private: bool,
) -> Result<Vec<SocketAddr>, Error> {
    let (open, closed): (Vec<_>, Vec<_>) =
        found.partition(|address| allow_private || is_public(address.ip()));
    match closed.first() {
        Some(address) if open.is_empty() => Err(Error::Private(address.ip())),
        _ => Ok(open),
    }
}

/// Trusts the certificates in this file; without one those of the system.
fn connector(ca: Option<&Path>) -> Result<TlsConnector, Error> {
    let Some(path) = ca.map(Path::to_owned).or_else(system_certificates::find) else {
        let why = "none were found; install ca-certificates, or specify a file in SSL_CERT_FILE \
                   or the configuration";
        let path = system_certificates::FILES[0].to_owned();
        return Err(Error::Certificates { path, why: why.to_owned() });
    };
    let wrong = |why: String| Error::Certificates { path: path.display().to_string(), why };
    let mut roots = RootCertStore::empty();
    let pem = text_file::pem(std::fs::read(&path).map_err(|error| wrong(error.to_string()))?);
    let found = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>();
    let found = found.map_err(|error| wrong(error.to_string()))?;
    let (added, _) = roots.add_parsable_certificates(found);
    if added == 0 {
        return Err(wrong("it contains no certificate".to_owned()));
    }
    let provider = wire::crypto_provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| wrong(error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_addresses_of_a_name_are_left_out() {
        let judged = |texts: &[&str], allow_private| {
            let found = texts.iter().map(|text| text.parse().unwrap());
            permitted(found, allow_private)
                .map(|open: Vec<SocketAddr>| {
                    open.iter().map(ToString::to_string).collect::<Vec<_>>()
                })
                .map_err(|error| error.to_string())
        };
        assert_eq!(
            judged(&["10.0.0.1:1935", "8.8.8.8:1935"], false),
            Ok(vec!["8.8.8.8:1935".into()])
        );
        let refused = "the address 10.0.0.1 is private; set allow_private to permit it";
        assert_eq!(judged(&["10.0.0.1:1935", "[::1]:1935"], false), Err(refused.into()));
        assert_eq!(judged(&["10.0.0.1:1935"], true), Ok(vec!["10.0.0.1:1935".into()]));
        assert_eq!(judged(&[], false), Ok(vec![]));
    }
}
