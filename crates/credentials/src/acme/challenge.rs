//! The listener on port 80: responses to the CA's challenges (RFC 8555 section 8.3), and redirects to HTTPS.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use config::Config;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use http::{StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpListener, sync::Semaphore, task::JoinSet, time::timeout};
use wire::credentials::{Request, Response};

use crate::control_nodes::ControlNodes;

const PATH: &str = "/.well-known/acme-challenge/";
/// Most connections; further ones wait in the kernel's queue.
const MAX_CONNECTIONS: usize = 256;
/// Most challenges that are looked up at a time; further ones wait. Anyone can request one.
const MAX_LOOKUPS: usize = 8;
/// Time limit of a connection, which carries one request.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Smallest buffer that hyper permits.
const MAX_HEAD_BYTES: usize = 8192;
/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

struct Responder {
    nodes: Arc<ControlNodes>,
    config: Config,
    lookups: Semaphore,
}

/// Serves `listener`. Never returns.
pub async fn serve(listener: TcpListener, nodes: Arc<ControlNodes>, config: Config) {
    let responder = Arc::new(Responder { nodes, config, lookups: Semaphore::new(MAX_LOOKUPS) });
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let responder = Arc::clone(&responder);
        let service = service_fn(move |request| Arc::clone(&responder).respond(request));
        let mut http = http1::Builder::new();
        http.keep_alive(false).max_buf_size(MAX_HEAD_BYTES);
        connections.spawn(timeout(TIMEOUT, http.serve_connection(TokioIo::new(socket), service)));
    }
}

impl Responder {
    async fn respond(
        self: Arc<Self>,
        request: http::Request<Incoming>,
    ) -> Result<http::Response<Full<Bytes>>, Infallible> {
        let response = http::Response::builder().header(header::CONTENT_TYPE, "text/plain");
        let response = match request.uri().path().strip_prefix(PATH) {
            Some(token) => self.look_up(token).await.map(|found| response.body(found.into())),
            None => self.location(&request).map(|location| {
                let redirect = response.status(StatusCode::PERMANENT_REDIRECT);
                redirect.header(header::LOCATION, location).body(Full::default())
            }),
        };
        Ok(response.and_then(Result::ok).unwrap_or_else(|| {
            let mut missing = http::Response::new("not found\n".into());
            *missing.status_mut() = StatusCode::NOT_FOUND;
            missing
        }))
    }

    async fn look_up(&self, token: &str) -> Option<String> {
        let _permit = self.lookups.acquire().await;
        let (targets, request) =
            (self.nodes.targets(), Request::Challenge { token: token.to_owned() });
        let requests = targets.iter().map(|target| self.nodes.request(target, request.clone()));
        let mut responses: FuturesUnordered<_> = requests.collect();
        while let Some(response) = responses.next().await {
            if let Response::KeyAuthorization(found) = response {
                return Some(found);
            }
        }
        None
    }

    /// The request's URL with HTTPS, under one of the certificate's names.
    fn location(&self, request: &http::Request<Incoming>) -> Option<String> {
        let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let host = host.and_then(|host| host.split(':').next()?.parse().ok());
        let domains = &self.config.acme.domains;
        let domain = host.filter(|host| domains.contains(host)).or(domains.first().cloned())?;
        let path = request.uri().path_and_query().filter(|path| path.as_str().starts_with('/'))?;
        Some(format!("{}{path}", self.config.viewer_url_at(&domain.to_string())))
    }
}
