//! Requests to the CA: instant-acme over our HTTP client.

use std::{
    pin::Pin,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, bail};
use bytes::Bytes;
use config::Config;
use http_body_util::{BodyExt as _, Full};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier, ChallengeType,
    Error, Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use transport::{
    http_client::{HttpClient, MAX_RESPONSE_BYTES},
    outbound::Outbound,
};
use wire::credentials::Subject;

use super::{GENERATION, Issued, store};

/// Time limit of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Polling for the validation and for the certificate.
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.3).timeout(Duration::from_secs(80));
/// The problem type of an account that the CA has forgotten (RFC 8555 section 6.7).
const NO_ACCOUNT: &str = "urn:ietf:params:acme:error:accountDoesNotExist";

/// Orders a certificate. `publish` is given the token and the key authorization of each challenge.
pub(super) async fn order(
    config: &Config,
    subject: &Subject,
    generation: u32,
    publish: impl Fn(String, String),
) -> anyhow::Result<Issued> {
    let names: Vec<_> = subject.domains.iter().cloned().map(Identifier::Dns).collect();
    let new = NewOrder::new(&names);
    let mut order = match account(config, subject, true).await?.new_order(&new).await {
        Err(Error::Api(problem)) if problem.r#type.as_deref() == Some(NO_ACCOUNT) => {
            account(config, subject, false).await?.new_order(&new).await?
        }
        order => order?,
    };
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status == AuthorizationStatus::Pending {
            let challenge = authorization.challenge(ChallengeType::Http01);
            let mut challenge = challenge.context("the CA offers no http-01 challenge")?;
            publish(challenge.token.clone(), challenge.key_authorization().as_str().to_owned());
            challenge.set_ready().await?;
        }
    }
    let status = order.poll_ready(&POLLING).await;
    if !matches!(status, Ok(OrderStatus::Ready)) {
        let why =
            validation_error(&mut order).await.or(status.err().map(|error| error.to_string()));
        bail!(
            "validation failed ({}); the name must resolve to this cluster, with port 80 open to the internet",
            why.unwrap_or_default()
        );
    }
    let key = order.finalize().await?;
    let chain = order.poll_certificate(&POLLING).await?;
    let pem = format!("{GENERATION}{generation}\n{}\n{key}", chain.trim_end());
    Issued::parse(pem).context("the CA returned no certificate")
}

/// A random time in the CA's window for the renewal of `issued`, and how long that holds (RFC 9773 section 4.2).
pub(super) async fn renewal_time(
    config: &Config,
    subject: &Subject,
    issued: &Issued,
) -> anyhow::Result<(SystemTime, Duration)> {
    let certificate = CertificateDer::from_pem_slice(issued.pem.as_bytes())?;
    let id = CertificateIdentifier::try_from(&certificate).map_err(anyhow::Error::msg)?;
    let (info, valid) = account(config, subject, true).await?.renewal_info(&id).await?;
    let [start, end] =
        [info.suggested_window.start, info.suggested_window.end].map(SystemTime::from);
    Ok((start + end.duration_since(start)?.mul_f64(rand::random()), valid))
}

/// The CA's reason for the first failed challenge.
async fn validation_error(order: &mut Order) -> Option<String> {
    let mut authorizations = order.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        let challenges = &authorization.refresh().await.ok()?.challenges;
        if let Some(problem) = challenges.iter().find_map(|challenge| challenge.error.as_ref()) {
            return problem.detail.clone();
        }
    }
    None
}

/// The stored account if there is one and it `may_reuse` it, else a new one.
async fn account(config: &Config, subject: &Subject, may_reuse: bool) -> anyhow::Result<Account> {
    let outbound = Outbound::new(true, config.acme.ca.clone());
    let builder =
        Account::builder_with_http(Box::new(Http(Arc::new(HttpClient::new(outbound, None)))));
    let (file, directory) = (config.acme_account_file(), &subject.directory);
    let unusable = || format!("cannot use the CA at {directory}");
    let stored = tokio::fs::read(&file).await.ok().filter(|_| may_reuse);
    if let Some(credentials) = stored.and_then(|json| serde_json::from_slice(&json).ok()) {
        return builder.from_credentials(credentials).await.with_context(unusable);
    }
    let contact = config.acme.email.as_ref().map(|email| format!("mailto:{email}"));
    let contact = Vec::from_iter(contact.as_deref());
    let new = NewAccount {
        contact: &contact,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (account, credentials) =
        builder.create(&new, directory.clone(), None).await.with_context(unusable)?;
    store(&file, serde_json::to_string(&credentials)?).await?;
    Ok(account)
}

struct Http(Arc<HttpClient>);

impl instant_acme::HttpClient for Http {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let client = Arc::clone(&self.0);
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let request = http::Request::from_parts(head, Full::new(body.to_bytes()));
            let response =
                tokio::time::timeout(REQUEST_TIMEOUT, client.fetch(request, MAX_RESPONSE_BYTES));
            let response =
                response.await.map_err(|_| Error::Str("the CA did not respond in time"))?;
            let (parts, body) = response.map_err(|error| Error::Other(error.into()))?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}
