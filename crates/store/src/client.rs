//! The HTTP client of the S3 library: HTTP/1.1 to one endpoint, with the TLS stack of the rest of the node.
//!
//! Follows no redirect. Time limits are the caller's.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Uri;
use http_body_util::{BodyExt as _, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;
use transport::outbound::Outbound;

/// Idle connections kept; further ones are closed.
const MAX_IDLE: usize = 32;
/// Time after which an idle connection is not used again: S3 closes its own after about 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Largest answer; a larger one is an error.
const MAX_BODY_BYTES: usize = 256 << 20;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, Clone)]
pub(super) struct Client {
    outbound: Arc<Outbound>,
    idle: Arc<Mutex<Vec<(Instant, Connection)>>>,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<HttpRequestBody>,
    _task: AbortOnDropHandle<hyper::Result<()>>,
}

impl Client {
    pub(super) fn new(ca: Option<PathBuf>) -> Self {
        // The operator names the endpoint, and stores are often in a private network.
        Self { outbound: Arc::new(Outbound::new(true, ca)), idle: Arc::default() }
    }

    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, AnyError> {
        let uri = request.uri().clone();
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => self.open(&uri).await?,
        };
        let host = uri.authority().ok_or("the URL has no host")?.as_str().parse()?;
        request.headers_mut().entry(http::header::HOST).or_insert(host);
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        connection.sender.ready().await?;
        let (head, body) = connection.sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, MAX_BODY_BYTES).collect().await?.to_bytes();
        if connection.sender.ready().await.is_ok() {
            let mut idle = self.idle.lock();
            idle.truncate(MAX_IDLE - 1);
            idle.push((Instant::now(), connection));
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|(since, idle)| since.elapsed() < IDLE_TIMEOUT && !idle.sender.is_closed());
        idle.pop().map(|(_, connection)| connection)
    }

    async fn open(&self, uri: &Uri) -> Result<Connection, AnyError> {
        let is_tls = uri.scheme_str() == Some("https");
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let socket = self.outbound.connect(host, port, is_tls).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(socket)).await?;
        Ok(Connection { sender, _task: AbortOnDropHandle::new(tokio::spawn(driver)) })
    }
}

#[async_trait::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // This kind is retried, which all requests of the store allow.
        self.send(request)
            .await
            .map_err(|error| HttpError::new_boxed(HttpErrorKind::Request, error))
    }
}

impl HttpConnector for Client {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
