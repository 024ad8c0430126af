//! The certificate of a listener for clients, read again when its files change.
//!
//! In: paths. Out: the configuration for the next handshake, and the time of expiry. Open connections keep theirs,
//! so a renewal interrupts no connection. Files that cannot be used are reported once and the old ones stay.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use arc_swap::ArcSwap;
use base::file_version::FileVersion;
use base::text_file;
use prometheus::{PullingGauge, Registry};
use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_util::sync::CancellationToken;
use wire::identity::certificate_expiry;

/// Interval at which the files' times are checked.
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Files of a listener's certificate. Both are read again when they change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificate chain, PEM, leaf first.
    pub cert: PathBuf,
    /// Private key of the leaf, PEM.
    pub key: PathBuf,
}

/// Reasons why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file could not be read.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A file was read but is of no use.
    #[error("{path}: {why}")]
    Invalid {
        /// The file.
        path: PathBuf,
        /// Description of the fault.
        why: String,
    },
}

/// Protocols that a listener offers (ALPN, RFC 7301), the preferred one first.
pub type Protocols = &'static [&'static [u8]];

/// The newest usable certificate of a listener.
#[derive(Debug)]
pub struct Certificate {
    files: TlsFiles,
    protocols: Protocols,
    current: ArcSwap<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    /// None if the certificate does not say it in a form that is known here.
    expires: Option<SystemTime>,
}

impl Certificate {
    /// Reads the files.
    ///
    /// # Errors
    /// When one cannot be read, or both do not belong together.
    pub fn load(files: TlsFiles, protocols: Protocols) -> Result<Self, Error> {
        let current = ArcSwap::from_pointee(read(&files, protocols)?);
        Ok(Self { files, protocols, current })
    }

    /// The configuration for the next handshake.
    #[must_use]
    pub fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().config)
    }

    /// Registers a gauge of this name with the time at which the certificate in use expires.
    ///
    /// # Errors
    /// If the registry already has a metric of the name.
    pub fn register_expiry(
        self: &Arc<Self>,
        name: &str,
        registry: &Registry,
    ) -> Result<(), prometheus::Error> {
        let certificate = Arc::downgrade(self);
        let seconds = move || {
            let expires = certificate.upgrade()?.current.load().expires?;
            Some(expires.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64())
        };
        let help = "Expiry of the listener's certificate, in Unix time.";
        let gauge = PullingGauge::new(name, help, Box::new(move || seconds().unwrap_or(f64::NAN)))?;
        registry.register(Box::new(gauge))
    }

    /// Watches the files until `drain` is cancelled.
    pub async fn follow(self: Arc<Self>, drain: CancellationToken) {
        let mut known = None;
        drain
            .run_until_cancelled(async {
                loop {
                    let (this, seen) = (Arc::clone(&self), known.take());
                    // An error is a panic, which has been reported where it happened.
                    known =
                        tokio::task::spawn_blocking(move || this.reload(seen.as_ref())).await.ok();
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            })
            .await;
    }

    /// Reads the files if they have changed since they were `seen`, and returns their version. Blocks.
    fn reload(&self, seen: Option<&FileVersion>) -> FileVersion {
        let version = FileVersion::read([&self.files.cert, &self.files.key]);
        if seen.is_some_and(|seen| *seen != version) {
            match read(&self.files, self.protocols) {
                Ok(loaded) => {
                    self.current.store(Arc::new(loaded));
                    tracing::info!(cert = %self.files.cert.display(), "certificate reloaded");
                }
                // Also when a renewal has replaced one of the two: the other changes the version again.
                Err(error) => {
                    tracing::warn!(%error, "certificate not reloaded; the former one stays in use");
                }
            }
        }
        version
    }
}

fn read(files: &TlsFiles, protocols: Protocols) -> Result<Loaded, Error> {
    let pem = |path: &Path| match fs::read(path) {
        Ok(bytes) => Ok(text_file::pem(bytes)),
        Err(source) => Err(Error::File { path: path.to_owned(), source }),
    };
    let unreadable = |path: &Path, error: rustls_pki_types::pem::Error| Error::Invalid {
        path: path.to_owned(),
        why: error.to_string(),
    };
    let chain = CertificateDer::pem_slice_iter(&pem(&files.cert)?)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| unreadable(&files.cert, e))?;
    let key =
        PrivateKeyDer::from_pem_slice(&pem(&files.key)?).map_err(|e| unreadable(&files.key, e))?;
    let expires = chain.first().and_then(|leaf| certificate_expiry(leaf).ok());
    let unusable = |e: rustls::Error| Error::Invalid {
        path: files.cert.clone(),
        why: format!("not usable with {}: {e}", files.key.display()),
    };
    let provider = wire::crypto_provider();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(unusable)?;
    // Clients keep their sessions as tickets; the cache of rustls has room for 256.
    config.ticketer = rustls::crypto::ring::Ticketer::new().map_err(unusable)?;
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    Ok(Loaded { config: Arc::new(config), expires })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a certificate that expires on the first of January of `year`.
    fn write(files: &TlsFiles, year: i32, mark: &str) {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = params.self_signed(&key).unwrap();
        fs::write(&files.key, format!("{mark}{}", key.serialize_pem())).unwrap();
        fs::write(&files.cert, format!("{mark}{}", certificate.pem())).unwrap();
    }

    fn expiry(registry: &Registry) -> f64 {
        registry.gather()[0].get_metric()[0].get_gauge().get_value()
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewed_certificate_is_taken_with_its_expiry() {
        let folder = tempfile::tempdir().unwrap();
        let (cert, key) = (folder.path().join("a.pem"), folder.path().join("a.key"));
        let files = TlsFiles { cert, key };
        write(&files, 2040, "");
        let certificate = Arc::new(Certificate::load(files.clone(), &[b"http/1.1"]).unwrap());
        let registry = Registry::new();
        certificate.register_expiry("tidewater_test_expiry_seconds", &registry).unwrap();
        assert_eq!(expiry(&registry), 2_208_988_800.0);
        let stop = CancellationToken::new();
        let following = tokio::spawn(Arc::clone(&certificate).follow(stop.clone()));
        let before = certificate.current();
        // The follower has seen the first pair before there is a second.
        tokio::time::sleep(POLL_INTERVAL / 2).await;
        write(&files, 2041, "\u{feff}");
        while Arc::ptr_eq(&before, &certificate.current()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        assert_eq!(expiry(&registry), 2_240_611_200.0);
        stop.cancel();
        following.await.unwrap();
    }
}
