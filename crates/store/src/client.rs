//! The HTTP client of a bucket: adds a checksum to each request with a body, signs it, counts it and sends it.
//!
//! The S3 library leaves signing to it, because the library cannot add `Content-MD5` to an upload.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Method, Response};
use http_body_util::BodyExt as _;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::aws::AwsAuthorizer;
use object_store::client::{
    self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpService,
};
use ring::digest::{Context, SHA256};
use transport::http_client::HttpClient;
use transport::outbound::Outbound;

use crate::bucket::Failure;
use crate::credentials::Provider;
use crate::requests::{Operation, Requests};
use crate::{Credentials, Error, Result};

/// Longest idle time of a connection that is reused: S3 closes its own after about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Largest response; a larger one is an error.
const MAX_BODY_BYTES: usize = 256 << 20;

#[derive(Debug, Clone)]
pub(crate) struct Client(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    http: HttpClient<HttpRequestBody>,
    region: String,
    credentials: Provider,
    requests: Arc<Requests>,
}

impl Client {
    pub(crate) fn new(
        ca: Option<PathBuf>,
        region: String,
        credentials: Credentials,
        requests: Arc<Requests>,
    ) -> Result<Self> {
        let credentials = Provider::new(credentials)?;
        // The operator names the endpoint, and stores are often in a private network.
        let http = HttpClient::new(Outbound::new(true, ca), Some(IDLE_TIMEOUT));
        Ok(Self(Arc::new(Shared { http, region, credentials, requests })))
    }

    pub(crate) async fn send(&self, mut request: HttpRequest) -> Result<Response<Bytes>> {
        let Shared { http, region, credentials, requests } = &*self.0;
        let keys = credentials.current(http).await?;
        let operation = Operation::of(request.method(), request.uri());
        let (mut md5, mut sha256) = (Md5::new(), Context::new(&SHA256));
        let mut body = request.body().clone();
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(Error::unavailable)?.into_data().unwrap_or_default();
            md5.update(&data);
            sha256.update(&data);
        }
        // Object Lock and DeleteObjects need a checksum. Unlike `x-amz-checksum-*`, all stores know this one.
        if request.method() == Method::PUT || operation == Operation::BulkDelete {
            let md5 = HeaderValue::try_from(BASE64_STANDARD.encode(md5.finalize()));
            request.headers_mut().insert("content-md5", md5.expect("base64 is ASCII"));
        }
        AwsAuthorizer::new(&keys, "s3", region)
            .try_authorize(&mut request, Some(sha256.finish().as_ref()))?;
        requests.count(operation);
        http.fetch(request, MAX_BODY_BYTES).await.map_err(Error::unavailable)
    }
}

#[async_trait::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> std::result::Result<HttpResponse, HttpError> {
        // This kind is retried, which all requests of the store allow.
        let failed = |error| HttpError::new(HttpErrorKind::Request, error);
        let mut response = self.send(request).await.map_err(failed)?;
        // The library puts the body into its error, which is logged.
        if !response.status().is_success() {
            *response.body_mut() = Failure::of(&response).code.into();
        }
        Ok(response.map(Into::into))
    }
}

impl HttpConnector for Client {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<client::HttpClient> {
        Ok(client::HttpClient::new(self.clone()))
    }
}
