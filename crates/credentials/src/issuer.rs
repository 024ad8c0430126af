//! The keys of an issuer of tokens, read again when they change.
//!
//! In: a file, or the URL of a JWK set or of an OpenID provider's configuration, which names one. Out: the
//! keys in [`Access`]. A set that cannot be had or used changes nothing: the last good one stays, for a URL
//! also over a restart, in the node's data folder. A URL is read again after a while, sooner after a
//! failure, and when a token names a key that is not known ([`auth::Renewal`] says how often).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use auth::{Access, Trust};
use base::Backoff;
use bytes::Bytes;
use meter::Meter as _;
use prometheus::{Gauge, IntCounterVec, IntGauge, Registry};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use transport::documents::Documents;
use wire::file_version::FileVersion;

/// File of a URL's last good set, in the node's data folder. There is no secret in it.
pub const KEPT: &str = "issuer-keys.json";
/// Interval of checks of the file's time.
const FILE_POLL: Duration = Duration::from_secs(2);
/// The first pause after a failure; each further one is twice as long, up to the time between two looks.
const RETRY: Duration = Duration::from_secs(5);

/// Sources of keys.
pub enum Source {
    /// A file of the operator's.
    File(PathBuf),
    /// An issuer.
    Url {
        /// Its JWK set, or its OpenID configuration.
        url: String,
        /// Reads it.
        documents: Documents,
        /// Time for which a set is good without another fetch.
        refresh: Duration,
        /// The file with the last good set.
        kept: PathBuf,
    },
}

/// Counts looks at the issuer.
#[derive(Clone)]
struct Metrics {
    looks: IntCounterVec,
    /// Time of the last successful fetch, in seconds since 1970.
    had_s: Gauge,
    /// Whether the last look succeeded.
    up: IntGauge,
}

impl Metrics {
    fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let looks = registry.counters(
            "tidewater_issuer_looks_total",
            "Fetches of the token issuer's keys (JWKS), by outcome",
            &["outcome"],
        )?;
        let had_s = registry.add(Gauge::new(
            "tidewater_issuer_keys_timestamp_seconds",
            "Unix time of the last successful fetch of the token issuer's keys",
        )?)?;
        let up = registry.gauge(
            "tidewater_issuer_up",
            "1 if the last fetch of the token issuer's keys succeeded, otherwise 0",
        )?;
        for outcome in ["had", "failed"] {
            looks.with_label_values(&[outcome]).inc_by(0);
        }
        Ok(Self { looks, had_s, up })
    }

    fn had(&self) {
        self.looks.with_label_values(&["had"]).inc();
        self.had_s.set(base::clock::unix_ms() as f64 / 1000.0);
        self.up.set(1);
    }

    fn failed(&self) {
        self.looks.with_label_values(&["failed"]).inc();
        self.up.set(0);
    }
}

/// Reads the keys and keeps them up to date as long as the handle lives.
///
/// # Errors
/// When a file cannot be read or used; an issuer may be away.
pub fn follow(
    source: Source,
    access: Arc<Access>,
    registry: &Registry,
) -> anyhow::Result<AbortOnDropHandle<()>> {
    let metrics = Metrics::register(registry)?;
    let task = match source {
        Source::File(path) => {
            let version = FileVersion::read([&path]);
            take_file(&path, &access)?;
            metrics.had();
            tokio::spawn(follow_file(path, version, access, metrics))
        }
        Source::Url { url, documents, refresh, kept } => {
            if let Ok(json) = std::fs::read(&kept)
                && let Err(error) = access.keyring.replace(&json, Trust::Public)
            {
                tracing::warn!(file = %kept.display(), %error, "kept keys are not used");
            }
            access.keyring.renewal().follow();
            let issuer = Issuer { url, documents, refresh, kept, access, metrics };
            tokio::spawn(issuer.run())
        }
    };
    Ok(AbortOnDropHandle::new(task))
}

fn take_file(path: &Path, access: &Access) -> anyhow::Result<usize> {
    let named = || format!("auth.jwks: {}", path.display());
    let json = std::fs::read(path).with_context(named)?;
    for why in auth::Keyring::short_keys(&json) {
        tracing::warn!(file = %path.display(), %why, "key of auth.jwks ignored");
    }
    access.keyring.replace(&json, Trust::All).with_context(named)
}

async fn follow_file(path: PathBuf, mut known: FileVersion, access: Arc<Access>, metrics: Metrics) {
    loop {
        sleep(FILE_POLL).await;
        let (file, seen, access) = (path.clone(), known.clone(), Arc::clone(&access));
        let changed = tokio::task::spawn_blocking(move || {
            let now = FileVersion::read([&file]);
            (now != seen).then(|| (now, take_file(&file, &access)))
        });
        let Ok(Some((now, taken))) = changed.await else { continue };
        known = now;
        match taken {
            Ok(keys) => {
                metrics.had();
                tracing::info!(file = %path.display(), keys, "keys of tokens read again");
            }
            Err(error) => {
                metrics.failed();
                tracing::warn!(error = format!("{error:#}"), "keys of tokens are unchanged");
            }
        }
    }
}

struct Issuer {
    url: String,
    documents: Documents,
    refresh: Duration,
    kept: PathBuf,
    access: Arc<Access>,
    metrics: Metrics,
}

impl Issuer {
    async fn run(self) {
        let renewal = self.access.keyring.renewal();
        let mut last = Bytes::new();
        let mut backoff = Backoff::new(RETRY, self.refresh);
        loop {
            let pause = match self.look().await {
                Ok((json, keys)) => {
                    self.metrics.had();
                    if json != last {
                        tracing::info!(url = self.url, keys, "keys of the issuer taken over");
                        self.keep(&json).await;
                        last = json;
                    }
                    backoff.reset();
                    self.refresh
                }
                Err(error) => {
                    self.metrics.failed();
                    let error = format!("{error:#}");
                    tracing::warn!(url = self.url, error, "the issuer's keys are unchanged");
                    backoff.next_pause()
                }
            };
            renewal.looked();
            // Nodes that started together do not ask together for ever.
            let pause = pause.mul_f64(0.9 + 0.2 * rand::random::<f64>());
            tokio::select! {
                () = sleep(pause) => {}
                () = renewal.wanted() => {}
            }
        }
    }

    async fn look(&self) -> anyhow::Result<(Bytes, usize)> {
        let mut json = self.documents.read(&self.url).await?;
        let document: serde_json::Value = serde_json::from_slice(&json).context("not JSON")?;
        if let Some(named) = document.get("jwks_uri") {
            let named = named.as_str().ok_or_else(|| anyhow!("jwks_uri is not a string"))?;
            let is_as_safe = named.starts_with("https:") || !self.url.starts_with("https:");
            ensure!(is_as_safe, "jwks_uri must use https");
            json = self.documents.read(named).await.context("jwks_uri")?;
        }
        let keys = self.access.keyring.replace(&json, Trust::Public)?;
        Ok((json, keys))
    }

    /// For the next start, should the issuer be away then.
    async fn keep(&self, json: &[u8]) {
        let fresh = self.kept.with_extension("new");
        let written = async {
            tokio::fs::write(&fresh, json).await?;
            tokio::fs::rename(&fresh, &self.kept).await
        };
        if let Err(error) = written.await {
            tracing::warn!(file = %self.kept.display(), %error, "the issuer's keys are not kept");
        }
    }
}
