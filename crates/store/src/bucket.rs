//! An S3 bucket: its settings, the library's client for objects, and requests that the library does not offer.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::events::Event;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::client::Client;
use crate::prefix::Prefix;
use crate::requests::{Operation, Requests};
use crate::{Credentials, Error, Result, versions, within};

/// What Signature Version 4 escapes in a query.
const QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// What it escapes in a key.
const KEY: &AsciiSet = &QUERY.remove(b'/');
/// Error codes that concern every request, whatever it asks for.
const GENERAL_ERRORS: [&str; 9] = [
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "InvalidTokenId",
    "NoSuchBucket",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "SignatureDoesNotMatch",
];

/// Address and credentials of a bucket.
pub struct Bucket {
    /// URL of the service, without the bucket.
    pub endpoint: String,
    /// Name of the bucket.
    pub name: String,
    /// Prefix of all keys; may be empty.
    pub prefix: String,
    /// Region that requests are signed for.
    pub region: String,
    /// Puts the bucket into the path instead of the host name.
    pub path_style: bool,
    /// What requests are signed with.
    pub credentials: Credentials,
    /// CA certificates of the service and of STS; none for those of the system.
    pub ca: Option<PathBuf>,
}

pub(crate) struct S3 {
    pub(crate) objects: AmazonS3,
    pub(crate) prefix: Prefix,
    pub(crate) lacks_bulk_delete: AtomicBool,
    pub(crate) versions: versions::Known,
    client: Client,
    /// URL of the bucket.
    url: String,
}

/// The response of a store that works and accepts the credentials.
pub(crate) enum Outcome {
    Done(Bytes),
    /// A permission is missing.
    Denied(Failure),
    /// The store does not implement the request, or does not allow it for this object.
    Rejected(Failure),
}

/// An error response.
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    /// Empty if the response has none.
    pub(crate) code: String,
}

impl S3 {
    pub(crate) fn new(bucket: Bucket, requests: Arc<Requests>) -> Result<Self> {
        let endpoint = bucket.endpoint.trim_end_matches('/');
        let url = match bucket.path_style {
            true => format!("{endpoint}/{}", bucket.name),
            false => endpoint.replacen("://", &format!("://{}.", bucket.name), 1),
        };
        let client = Client::new(bucket.ca, bucket.region, bucket.credentials, requests)?;
        let objects = AmazonS3Builder::new()
            // In this style the library takes the endpoint as the URL of the bucket.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(&url)
            .with_bucket_name(bucket.name)
            // The client signs. Without keys the library would prepare to query a metadata service.
            .with_skip_signature(true)
            .with_access_key_id("unused")
            .with_secret_access_key("unused")
            .with_disable_bulk_delete(true)
            // The spool and the players retry.
            .with_retry(RetryConfig { max_retries: 1, ..RetryConfig::default() })
            .with_http_connector(client.clone())
            .build()?;
        Ok(Self {
            objects,
            prefix: Prefix::new(&bucket.prefix),
            lacks_bulk_delete: AtomicBool::new(false),
            versions: versions::Known::default(),
            client,
            url,
        })
    }

    /// Sends a request about a key, or about the bucket if the key is empty. Repeats it once after a server error.
    pub(crate) async fn request(
        &self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<Outcome> {
        let mut url = self.url.clone();
        if !key.is_empty() {
            url = format!("{url}/{}", utf8_percent_encode(key, KEY));
        }
        if !query.is_empty() {
            url = format!("{url}?{}", form(query));
        }
        let mut request = http::Request::builder().method(method).uri(url);
        if !body.is_empty() {
            request = request.header(http::header::CONTENT_TYPE, "application/xml");
        }
        let request = request.body(body.into()).map_err(Error::unavailable)?;
        let limit = Operation::of(request.method(), request.uri()).time_limit();
        let attempts = async {
            match self.client.send(request.clone()).await {
                Ok(response) if !is_transient(response.status()) => Ok(response),
                _ => self.client.send(request).await,
            }
        };
        Outcome::of(within(limit, attempts).await??)
    }
}

impl Outcome {
    fn of(response: Response<Bytes>) -> Result<Self> {
        let failure = Failure::of(&response);
        let status = failure.status;
        if status.is_success() && failure.code.is_empty() {
            return Ok(Self::Done(response.into_body()));
        }
        let is_general = status.as_u16() < 400
            || is_transient(status)
            || GENERAL_ERRORS.contains(&&*failure.code);
        match status {
            _ if is_general => Err(failure.into()),
            StatusCode::FORBIDDEN => Ok(Self::Denied(failure)),
            _ => Ok(Self::Rejected(failure)),
        }
    }
}

impl Failure {
    /// Keeps the code alone: the rest of an error document may quote the request's session token.
    pub(crate) fn of(response: &Response<Bytes>) -> Self {
        #[derive(Deserialize)]
        struct Document {
            #[serde(rename = "Code")]
            code: String,
        }
        #[derive(Deserialize)]
        struct OfSts {
            #[serde(rename = "Error")]
            error: Document,
        }
        let body = response.body();
        let document = parse::<Document>("Error", body)
            .or_else(|| Some(parse::<OfSts>("ErrorResponse", body)?.error));
        let code = document.map(|document| document.code).unwrap_or_default();
        Self { status: response.status(), code }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.code {
            "" => write!(f, "{}", self.status),
            code => write!(f, "{} {code}", self.status.as_u16()),
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::unavailable(format!("the store responded with {failure}"))
    }
}

fn is_transient(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..)
}

/// Pairs as a query or as the body of a form.
pub(crate) fn form(pairs: &[(&str, &str)]) -> String {
    let pair =
        |(name, value): &(&str, &str)| format!("{name}={}", utf8_percent_encode(value, QUERY));
    pairs.iter().map(pair).collect::<Vec<_>>().join("&")
}

/// Reads an XML document whose root has this name. A store may ignore a query that it does not know, and respond with
/// another document.
pub(crate) fn parse<T: DeserializeOwned>(root: &str, xml: &[u8]) -> Option<T> {
    let mut reader = quick_xml::Reader::from_reader(xml);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) | Event::Empty(tag) => {
                let is_expected = tag.local_name().as_ref() == root;
                return is_expected.then(|| quick_xml::de::from_reader(xml).ok())?;
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}
