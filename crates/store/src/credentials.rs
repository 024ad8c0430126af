//! Credentials of a bucket: fixed keys, or temporary ones that STS issues for a web identity token.
//!
//! Nothing is discovered: there is no default endpoint, and neither the environment nor a metadata service is read.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::header::CONTENT_TYPE;
use object_store::aws::AwsCredential;
use object_store::client::HttpRequestBody;
use parking_lot::Mutex;
use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use transport::http_client::{HttpClient, MAX_RESPONSE_BYTES};

use crate::bucket::{Failure, form, parse};
use crate::{Error, Result, blocking};

/// Time limit of a renewal. It counts towards the limit of the request that waits for it.
const RENEW_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed renewal.
const RENEW_PAUSE: Duration = Duration::from_secs(2);

/// What requests to a bucket are signed with.
pub enum Credentials {
    /// An access key.
    Keys {
        /// Its id.
        access_key: String,
        /// Its secret.
        secret_key: String,
        /// The session token of a temporary key.
        session_token: Option<String>,
    },
    /// Temporary keys, renewed after half of their lifetime.
    WebIdentity(WebIdentity),
}

/// The parameters of AssumeRoleWithWebIdentity.
#[derive(Debug)]
pub struct WebIdentity {
    /// File with an OIDC token; read at each renewal.
    pub token_file: PathBuf,
    /// The role to assume.
    pub role_arn: String,
    /// URL of the STS service.
    pub endpoint: String,
}

#[derive(Debug)]
pub(crate) enum Provider {
    Fixed(Arc<AwsCredential>),
    Renewed(Renewed),
}

#[derive(Debug)]
pub(crate) struct Renewed {
    identity: WebIdentity,
    /// None before the first renewal.
    session: Mutex<Option<Session>>,
    /// One renewal runs at a time.
    turn: Semaphore,
}

/// The last keys, or why there are none.
#[derive(Debug, Clone)]
struct Session {
    keys: Result<Arc<AwsCredential>>,
    renew_at: Instant,
    expires_at: Instant,
}

#[derive(Deserialize)]
struct Response {
    #[serde(rename = "AssumeRoleWithWebIdentityResult")]
    result: Assumed,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Assumed {
    credentials: Issued,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Issued {
    access_key_id: String,
    secret_access_key: String,
    session_token: String,
    expiration: String,
}

impl Provider {
    pub(crate) fn new(credentials: Credentials) -> Result<Self> {
        Ok(match credentials {
            Credentials::Keys { access_key, secret_key, session_token } => {
                Self::Fixed(keys(access_key, secret_key, session_token)?)
            }
            Credentials::WebIdentity(identity) => Self::Renewed(Renewed {
                identity,
                session: Mutex::default(),
                turn: Semaphore::new(1),
            }),
        })
    }

    pub(crate) async fn current(
        &self,
        http: &HttpClient<HttpRequestBody>,
    ) -> Result<Arc<AwsCredential>> {
        match self {
            Self::Fixed(keys) => Ok(Arc::clone(keys)),
            Self::Renewed(renewed) => renewed.current(http).await,
        }
    }
}

impl Renewed {
    async fn current(&self, http: &HttpClient<HttpRequestBody>) -> Result<Arc<AwsCredential>> {
        // While the keys are valid, only the request that renews them waits.
        let is_renewing = self.turn.available_permits() == 0;
        if let Some(session) = self.session().filter(|session| is_renewing || !session.is_due()) {
            return session.keys;
        }
        let _turn = self.turn.acquire().await.map_err(Error::unavailable)?;
        if let Some(session) = self.session().filter(|session| !session.is_due()) {
            return session.keys;
        }
        let renewed = timeout(RENEW_TIMEOUT, self.identity.assume(http)).await;
        let renewed = renewed.unwrap_or_else(|_| Err(Error::unavailable("STS timed out")));
        let session = renewed.unwrap_or_else(|error| {
            let renew_at = Instant::now() + RENEW_PAUSE;
            match self.session().filter(|session| session.keys.is_ok()) {
                Some(session) => {
                    tracing::warn!(%error, "credentials of the store not renewed");
                    Session { renew_at, ..session }
                }
                None => {
                    let keys = Err(Error::unavailable(format!("no credentials: {error}")));
                    Session { keys, renew_at, expires_at: renew_at }
                }
            }
        });
        self.session.lock().insert(session).keys.clone()
    }

    /// None once it has expired.
    fn session(&self) -> Option<Session> {
        self.session.lock().clone().filter(|session| Instant::now() < session.expires_at)
    }
}

impl Session {
    fn is_due(&self) -> bool {
        Instant::now() >= self.renew_at
    }
}

impl WebIdentity {
    async fn assume(&self, http: &HttpClient<HttpRequestBody>) -> Result<Session> {
        let file = self.token_file.clone();
        let token = blocking(move || std::fs::read_to_string(file)).await.map_err(|error| {
            Error::unavailable(format!("cannot read {}: {error}", self.token_file.display()))
        })?;
        let body = form(&[
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleArn", &self.role_arn),
            ("RoleSessionName", "tidewater"),
            ("WebIdentityToken", token.trim()),
        ]);
        let request = http::Request::post(&self.endpoint)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(body.into())
            .map_err(Error::unavailable)?;
        let response = http.fetch(request, MAX_RESPONSE_BYTES).await;
        let response = response.map_err(|error| Error::unavailable(format!("STS: {error}")))?;
        if !response.status().is_success() {
            let failure = Failure::of(&response);
            return Err(Error::unavailable(format!("STS responded with {failure}")));
        }
        let invalid = || Error::unavailable("invalid response from STS");
        let response = parse::<Response>("AssumeRoleWithWebIdentityResponse", response.body());
        let issued = response.ok_or_else(invalid)?.result.credentials;
        let expiry = OffsetDateTime::parse(&issued.expiration, &Rfc3339).map_err(|_| invalid())?;
        let lifetime =
            SystemTime::from(expiry).duration_since(SystemTime::now()).map_err(|_| {
                Error::unavailable("STS issued expired credentials; check this node's clock")
            })?;
        let keys = keys(issued.access_key_id, issued.secret_access_key, Some(issued.session_token));
        let now = Instant::now();
        Ok(Session { keys: Ok(keys?), renew_at: now + lifetime / 2, expires_at: now + lifetime })
    }
}

/// The library panics on an id or a token that does not fit into a header.
fn keys(key_id: String, secret_key: String, token: Option<String>) -> Result<Arc<AwsCredential>> {
    let is_valid = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_valid(&key_id) || !token.as_deref().is_none_or(is_valid) {
        return Err(Error::unavailable("an access key or session token has invalid characters"));
    }
    Ok(Arc::new(AwsCredential { key_id, secret_key, token }))
}
