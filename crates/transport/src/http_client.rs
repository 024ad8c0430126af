//! Asks one URL over HTTP/1.1, with or without TLS.
//!
//! In: bodies. Out: status and body of the answer, at most [`MAX_RESPONSE_BYTES`] of it. The name is resolved
//! for every connection and the address that is connected to is the one that was judged, so a name that
//! changes its address in between leads nowhere else. Redirects are not followed: they are answers like any
//! other. Time-outs are the callers'.
//!
//! Events that are sent over TLS share connections ([`Idle`]), because a handshake costs more than an event.
//! Without TLS each has its own: a connection is cheap there, and simple servers take one at a time.

mod connection;

use std::path::Path;

use bytes::Bytes;
use http::{Request, header};
use http_body_util::Full;
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;

use self::connection::{Connection, Idle};
pub use self::connection::{MAX_RESPONSE_BYTES, Response};
use crate::outbound::{self, Error, connector};

/// A URL taken apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    host: String,
    port: u16,
    path: String,
    is_tls: bool,
}

impl Target {
    /// Reads an `http:` or `https:` URL.
    ///
    /// # Errors
    /// [`Error::Url`] says what is wrong.
    pub fn parse(url: &str) -> Result<Self, Error> {
        let wrong = Error::Url("the URL must be http:// or https://, with a host");
        let Ok(uri) = url.parse::<http::Uri>() else { return Err(wrong) };
        let is_tls = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(wrong),
        };
        let Some(authority) = uri.authority() else { return Err(wrong) };
        if authority.as_str().contains('@') {
            return Err(Error::Url("the URL must not hold a user and password"));
        }
        let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
        if host.is_empty() {
            return Err(wrong);
        }
        let port = authority.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let path = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str).to_owned();
        Ok(Self { host, port, path, is_tls })
    }

    /// Whether it is asked over TLS.
    pub(crate) fn is_tls(&self) -> bool {
        self.is_tls
    }

    fn authority(&self) -> String {
        let host =
            if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        match (self.port, self.is_tls) {
            (443, true) | (80, false) => host,
            (port, _) => format!("{host}:{port}"),
        }
    }
}

/// Asks one target.
pub struct Client {
    target: Target,
    allow_private: bool,
    tls: Option<TlsConnector>,
    idle: Idle,
}

impl Client {
    /// A client for `target`.
    pub fn new(target: Target, allow_private: bool, ca: Option<&Path>) -> Result<Self, Error> {
        let tls = target.is_tls.then(|| connector(ca)).transpose()?;
        Ok(Self { target, allow_private, tls, idle: Idle::default() })
    }

    /// POSTs a JSON body.
    pub async fn post(&self, headers: &[(&str, &str)], body: Vec<u8>) -> Result<Response, Error> {
        let mut request = self.request("POST").header(header::CONTENT_TYPE, "application/json");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if self.tls.is_none() {
            request = request.header(header::CONNECTION, "close");
        }
        let request = finish(request, body.into())?;
        if let Some(mut connection) = self.idle.take().await {
            match connection.send(request.clone()).await {
                // Closed by the server meanwhile. If it did read the event, the id shows that the next one is the same.
                Err(Error::Http(_)) => {}
                response => return self.recycle(connection, response),
            }
        }
        let mut connection = self.open().await?;
        let response = connection.send(request).await;
        self.recycle(connection, response)
    }

    /// GETs a document.
    pub(crate) async fn get(&self) -> Result<Response, Error> {
        let request = self.request("GET").header(header::ACCEPT, "application/json");
        let request = finish(request.header(header::CONNECTION, "close"), Bytes::new())?;
        self.open().await?.send(request).await
    }

    /// POSTs a question of JSON, with the value of `Authorization` if there is one.
    pub(crate) async fn ask(
        &self,
        authorization: Option<&str>,
        question: Bytes,
    ) -> Result<Response, Error> {
        let request = self.request("POST").header(header::ACCEPT, "application/json");
        let mut request = request.header(header::CONTENT_TYPE, "application/json");
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = finish(request.header(header::CONNECTION, "close"), question)?;
        self.open().await?.send(request).await
    }

    fn request(&self, method: &str) -> http::request::Builder {
        Request::builder()
            .method(method)
            .uri(&self.target.path)
            .header(header::HOST, self.target.authority())
            .header(header::USER_AGENT, concat!("tidewater/", env!("CARGO_PKG_VERSION")))
    }

    /// Keeps the connection for the next event if it can take one.
    fn recycle(
        &self,
        connection: Connection,
        response: Result<Response, Error>,
    ) -> Result<Response, Error> {
        if self.tls.is_some() && response.is_ok() {
            self.idle.put(connection);
        }
        response
    }

    async fn open(&self) -> Result<Connection, Error> {
        let Target { host, port, .. } = &self.target;
        let socket = outbound::open(host, *port, self.allow_private).await?;
        let Some(tls) = &self.tls else { return Connection::open(socket).await };
        // Requests go out in small pieces, and each would wait for the last one's acknowledgement.
        socket.set_nodelay(true).map_err(Error::Connect)?;
        let name = ServerName::try_from(self.target.host.clone())
            .map_err(|_| Error::Url("the host of the URL is not valid for TLS"))?;
        Connection::open(tls.connect(name, socket).await.map_err(Error::Connect)?).await
    }
}

fn finish(request: http::request::Builder, body: Bytes) -> Result<Request<Full<Bytes>>, Error> {
    request.body(Full::new(body)).map_err(|_| Error::Url("the URL is not valid for a request"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed() {
        let target = Target::parse("https://app.example/hooks?a=1").unwrap();
        let Target { host, port, path, is_tls } = &target;
        assert_eq!(
            (host.as_str(), *port, path.as_str(), *is_tls),
            ("app.example", 443, "/hooks?a=1", true)
        );
        assert_eq!(target.authority(), "app.example");
        let target = Target::parse("http://[::1]:9000").unwrap();
        assert_eq!((target.host.as_str(), target.port, target.path.as_str()), ("::1", 9000, "/"));
        assert_eq!(target.authority(), "[::1]:9000");
        for foul in ["", "app.example", "ftp://a", "http://", "https://user:secret@app.example/"] {
            let error = Target::parse(foul).unwrap_err().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
