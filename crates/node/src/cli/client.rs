//! The command line's client of a node's API.
//!
//! In: a path and an optional body. Out: the JSON of the response, or a one-line error with a remedy. Each request has
//! its own connection and a time limit.

use std::{io::ErrorKind, path::PathBuf, sync::Once, time::Duration};

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use rustls::CertificateError;
use serde::{Serialize, de::DeserializeOwned};
use tokio::runtime::Runtime;
use transport::{
    http_client::HttpClient,
    http_url::HttpUrl,
    outbound::{Error, Outbound},
};

use super::Ask;
use crate::{
    admin::{problem::Problem, view::REVISION_HEADER},
    config::{Config, Secret, Sources},
    setup,
};

/// Time limit for a response.
pub(super) const TIMEOUT: Duration = Duration::from_secs(15);
/// The largest response, in bytes: a page of rooms is some 100 KiB.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// Time limit for a part of a recording: before the first, the node reads the index of all of it.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(600);
/// Time limit for a backup, and its largest size.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(90);
const MAX_BACKUP_BYTES: usize = wire::control::MAX_SNAPSHOT_BYTES;

/// A call that the node's roles do not permit with its own token.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct RoleForbidden(String);

/// A node's `admin.listen` or `api.listen`.
pub(super) struct Client {
    url: HttpUrl,
    token: Option<Secret>,
    http: HttpClient,
    runtime: Runtime,
}

impl Client {
    /// The node that the arguments, the environment or the configuration name, in this order.
    ///
    /// # Errors
    /// An invalid URL or configuration.
    pub(super) fn new(ask: &Ask, sources: Sources) -> anyhow::Result<Self> {
        let variable = |name: &str| {
            let found = sources.env.iter().find(|(key, value)| key == name && !value.is_empty());
            found.map(|(_, value)| value.clone())
        };
        let has_listen = sources.set.iter().any(|(key, _)| key == "admin.listen");
        let url = ask.api_url.clone().or(variable("TIDEWATER_API_URL").filter(|_| !has_listen));
        let ca = ask.api_ca.clone().or(variable("TIDEWATER_API_CA").map(PathBuf::from));
        // The token of this machine's node is never sent to another address.
        let is_local =
            url.is_none() && !has_listen && variable("TIDEWATER_ADMIN__LISTEN").is_none();
        let file = ask.config.clone().or_else(|| setup::installed_config().filter(|_| is_local));
        let admin = Config::load(&Sources { file, ..sources })?.admin;
        let url = match (url, admin.listen.rsplit_once(':')) {
            (Some(url), _) => base_url(&url).context("--api-url or TIDEWATER_API_URL")?,
            // A node that listens on all addresses is reached on loopback.
            (_, Some(("0.0.0.0" | "[::]", port))) => base_url(&format!("http://127.0.0.1:{port}"))?,
            _ => base_url(&format!("http://{}", admin.listen)).context("admin.listen")?,
        };
        let http = HttpClient::new(Outbound::new(true, ca), None);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { url, token: admin.token, http, runtime })
    }

    /// `GET path`.
    ///
    /// # Errors
    /// No node there, or what the node says.
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        Ok(serde_json::from_slice(&self.send(Method::GET, path, Vec::new())?)?)
    }

    /// `POST path` with `body` as JSON.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        let answer = self.send(Method::POST, path, serde_json::to_vec(body)?)?;
        Ok(serde_json::from_slice(&answer)?)
    }

    /// `PUT path` with `body` as JSON.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn put<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        let answer = self.send(Method::PUT, path, serde_json::to_vec(body)?)?;
        Ok(serde_json::from_slice(&answer)?)
    }

    /// `PATCH path` with `body` as JSON.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn patch<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        let answer = self.send(Method::PATCH, path, serde_json::to_vec(body)?)?;
        Ok(serde_json::from_slice(&answer)?)
    }

    /// `POST path` with `body` as JSON, where there is nothing to answer but success.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn act(&self, path: &str, body: &impl Serialize) -> anyhow::Result<()> {
        self.send(Method::POST, path, serde_json::to_vec(body)?).map(drop)
    }

    /// `DELETE path`.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn delete(&self, path: &str) -> anyhow::Result<()> {
        self.send(Method::DELETE, path, Vec::new()).map(drop)
    }

    /// Runs `work` to its end.
    pub(super) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Waits between two polls.
    pub(super) fn pause(&self, time: Duration) {
        self.runtime.block_on(async { tokio::time::sleep(time).await });
    }

    /// `DELETE path`, with the response if it says that the deletion is not finished.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn delete_pending<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> anyhow::Result<Option<T>> {
        let response = self.send_within(
            Method::DELETE,
            path,
            Vec::new(),
            None,
            BACKUP_TIMEOUT,
            MAX_RESPONSE_BYTES,
        )?;
        let is_pending = response.status() == StatusCode::ACCEPTED;
        Ok(is_pending.then(|| serde_json::from_slice(response.body())).transpose()?)
    }

    /// `GET path` for a range of bytes.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn get_range(
        &self,
        path: &str,
        range: std::ops::Range<u64>,
    ) -> anyhow::Result<Response<Bytes>> {
        let range = Some(format!("bytes={}-{}", range.start, range.end - 1));
        self.send_within(Method::GET, path, Vec::new(), range, DOWNLOAD_TIMEOUT, MAX_RESPONSE_BYTES)
    }

    /// A backup, and the log index it is of.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) fn backup(&self) -> anyhow::Result<(u64, Vec<u8>)> {
        let path = "/api/v1/cluster/backup";
        let response = self.send_within(
            Method::GET,
            path,
            Vec::new(),
            None,
            BACKUP_TIMEOUT,
            MAX_BACKUP_BYTES,
        )?;
        let revision =
            response.headers().get(REVISION_HEADER).and_then(|value| value.to_str().ok());
        let revision = revision.and_then(|text| text.parse().ok());
        Ok((
            revision.context("the node did not report the backup's revision")?,
            response.into_body().into(),
        ))
    }

    fn send(&self, method: Method, path: &str, body: Vec<u8>) -> anyhow::Result<Bytes> {
        Ok(self.send_within(method, path, body, None, TIMEOUT, MAX_RESPONSE_BYTES)?.into_body())
    }

    fn send_within(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        range: Option<String>,
        limit: Duration,
        max_bytes: usize,
    ) -> anyhow::Result<Response<Bytes>> {
        static WARNING: Once = Once::new();
        let address = self.address();
        let mut request = Request::builder()
            .method(method)
            .uri(&*self.url.with_path_suffix(path))
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(range) = range {
            request = request.header(header::RANGE, range);
        }
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.reveal()));
        }
        let request = request.body(body.into())?;
        let response = async {
            if self.token.is_some() && is_exposed(&self.url).await {
                let remedy = "use --api-url https://HOST:PORT with the node's api.listen";
                WARNING.call_once(|| {
                    eprintln!("warning: the token is sent to {address} unencrypted; {remedy}");
                });
            }
            self.http.fetch(request, max_bytes).await.map_err(|error| self.explain(&error))
        };
        let response = self.runtime.block_on(async { tokio::time::timeout(limit, response).await });
        let response = response.with_context(|| {
            format!("no response from {address} within {} s", limit.as_secs())
        })??;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        match serde_json::from_slice::<Problem>(response.body()) {
            Ok(problem) if status == StatusCode::UNAUTHORIZED => {
                bail!(
                    "{address} refused the request: {} (set TIDEWATER_ADMIN__TOKEN for this \
                     command, or run as a user who can read the node's --config)",
                    problem.detail
                )
            }
            Ok(problem) if problem.code == "role_forbidden" => {
                Err(RoleForbidden(problem.detail).into())
            }
            Ok(problem) => bail!("{}", problem.detail),
            Err(_) => bail!(
                "{address} responded with {status}; check that it is a Tidewater admin listener"
            ),
        }
    }

    fn address(&self) -> &str {
        self.url.origin().trim_start_matches("http://")
    }

    fn explain(&self, error: &Error) -> anyhow::Error {
        let address = self.address();
        match error {
            Error::Connect(cause) => match cause.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(rustls::Error::InvalidCertificate(
                    why @ CertificateError::NotValidForNameContext { .. },
                )) => {
                    anyhow!("the certificate of {address} is for another name: {why}")
                }
                Some(rustls::Error::InvalidCertificate(why)) => {
                    anyhow!(
                        "the certificate of {address} is not trusted ({why}); specify its CA with \
                         --api-ca FILE"
                    )
                }
                Some(rustls::Error::InvalidMessage(_)) => {
                    anyhow!("{address} does not use TLS; use the port of api.listen, or http://")
                }
                _ if cause.kind() == ErrorKind::ConnectionRefused => anyhow!(
                    "no node responds at {address}; start one, or specify another with --set \
                     admin.listen=HOST:PORT or --api-url URL"
                ),
                _ => anyhow!("cannot reach {address}: {cause}"),
            },
            Error::Http(cause) if !self.url.is_tls() => {
                anyhow!(
                    "no HTTP response from {address} ({cause}); if it uses TLS, pass --api-url \
                     https://{address}"
                )
            }
            _ => anyhow!("{address}: {error}"),
        }
    }
}

fn base_url(text: &str) -> anyhow::Result<HttpUrl> {
    let text = text.trim().trim_end_matches('/');
    let url = HttpUrl::parse(text.strip_suffix("/api/v1").unwrap_or(text))?;
    ensure!(url.uri()?.query().is_none(), "the URL must not have a query");
    Ok(url)
}

/// Whether requests to `url` may leave this machine unencrypted.
async fn is_exposed(url: &HttpUrl) -> bool {
    let Some((host, _)) = url.origin().strip_prefix("http://").and_then(base::authority::split)
    else {
        return false;
    };
    let mut addresses = tokio::net::lookup_host((host, 0)).await.into_iter().flatten();
    addresses.any(|address| !address.ip().to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_url_may_include_the_path_of_the_api() {
        assert_eq!(&*base_url("https://h:8443/api/v1/").unwrap(), "https://h:8443");
    }

    #[tokio::test]
    async fn plain_http_beyond_loopback_is_exposed() {
        for (url, expected) in [
            ("http://10.0.0.1:8081", true),
            ("http://[2001:db8::1]:8081", true),
            ("https://10.0.0.1:8443", false),
            ("http://127.0.0.2:8081", false),
            ("http://[::1]:8081", false),
            ("http://[::ffff:127.0.0.1]:8081", false),
            ("http://localhost:8081", false),
        ] {
            assert_eq!(is_exposed(&base_url(url).unwrap()).await, expected, "{url}");
        }
    }
}
