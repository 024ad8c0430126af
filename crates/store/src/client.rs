//! Adapts the node's HTTP client to the S3 library.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::ClientOptions;
use object_store::client::{
    self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpService,
};
use transport::http_client::HttpClient;
use transport::outbound::Outbound;

/// Longest idle time of a connection that is reused: S3 closes its own after about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Largest response; a larger one is an error.
const MAX_BODY_BYTES: usize = 256 << 20;

#[derive(Debug, Clone)]
pub(super) struct Client(Arc<HttpClient<HttpRequestBody>>);

impl Client {
    pub(super) fn new(ca: Option<PathBuf>) -> Self {
        // The operator names the endpoint, and stores are often in a private network.
        Self(Arc::new(HttpClient::new(Outbound::new(true, ca), Some(IDLE_TIMEOUT))))
    }
}

#[async_trait::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.0.fetch(request, MAX_BODY_BYTES).await;
        // This kind is retried, which all requests of the store allow.
        Ok(response.map_err(|error| HttpError::new(HttpErrorKind::Request, error))?.map(Into::into))
    }
}

impl HttpConnector for Client {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<client::HttpClient> {
        Ok(client::HttpClient::new(self.clone()))
    }
}
