//! An HTTP server that responds by a function, and keeps the requests.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::Result;
use axum::extract::Query;
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri};
use parking_lot::Mutex;
use store::{Bucket, Credentials, Store};
use tokio::task::JoinSet;

#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) query: HashMap<String, String>,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

impl Request {
    pub(crate) fn has(&self, name: &str) -> bool {
        self.query.contains_key(name)
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}

pub(crate) type Reply = (u16, String);

pub(crate) fn ok(body: &str) -> Reply {
    (200, body.to_owned())
}

pub(crate) fn error(status: u16, code: &str) -> Reply {
    (status, format!("<Error><Code>{code}</Code><Token-0>quoted-token</Token-0></Error>"))
}

/// A page of a listing.
pub(crate) fn listing(keys: &[&str], rest: &str) -> Reply {
    let entry = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>3</Size>\
             <LastModified>2025-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let contents: String = keys.iter().map(entry).collect();
    ok(&format!("<ListBucketResult>{contents}{rest}</ListBucketResult>"))
}

pub(crate) struct Mock {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
    _server: JoinSet<std::io::Result<()>>,
}

impl Mock {
    pub(crate) async fn start(
        respond: impl Fn(&Request) -> Reply + Send + Sync + 'static,
    ) -> Result<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let (requests, respond) = (Arc::<Mutex<Vec<_>>>::default(), Arc::new(respond));
        let log = Arc::clone(&requests);
        let handler = move |method, uri: Uri, Query(query), headers, body: Bytes| async move {
            let (path, body) = (uri.path().to_owned(), String::from_utf8_lossy(&body).into());
            let request = Request { method, path, query, headers, body };
            let (status, body) = respond(&request);
            log.lock().push(request);
            (StatusCode::from_u16(status).unwrap_or_default(), [("etag", "\"e\"")], body)
        };
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, axum::Router::new().fallback(handler)).into_future());
        Ok(Self { url, requests, _server: server })
    }

    /// The requests since the last call.
    pub(crate) fn take(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock())
    }

    pub(crate) fn store(&self, prefix: &str) -> Result<Store> {
        self.store_with(prefix, keys(None))
    }

    pub(crate) fn store_with(&self, prefix: &str, credentials: Credentials) -> Result<Store> {
        Ok(Store::bucket(Bucket {
            endpoint: self.url.clone(),
            name: "media".into(),
            prefix: prefix.into(),
            region: "us-east-1".into(),
            path_style: true,
            credentials,
            ca: None,
        })?)
    }
}

pub(crate) fn keys(session_token: Option<&str>) -> Credentials {
    let session_token = session_token.map(Into::into);
    Credentials::Keys { access_key: "id".into(), secret_key: "secret".into(), session_token }
}
