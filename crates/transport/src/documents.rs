//! Single requests to services that the operator names: a token issuer, Kubernetes, ClickHouse, a trace collector.
//!
//! In: a URL, maybe a body. Out: the response, bounded in size and time. It may decide about admission, so plain HTTP
//! is permitted only together with private addresses.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, header, request};
use tokio::time::timeout;

use crate::http_client::{HttpClient, MAX_RESPONSE_BYTES, USER_AGENT};
use crate::http_url::HttpUrl;
use crate::outbound::{Error, Outbound};

/// Sends each request on a connection of its own, and reads the certificates for it anew.
#[derive(Debug, Clone)]
pub struct Documents {
    /// Permits private addresses and plain HTTP.
    pub allow_private: bool,
    /// CA certificates of the server; none for those of the system.
    pub ca: Option<PathBuf>,
    /// Time limit of a request.
    pub timeout: Duration,
}

impl Documents {
    /// Checks a URL and the certificates without a request.
    ///
    /// # Errors
    /// [`Error::Url`] or [`Error::Certificates`].
    pub fn check(&self, url: &str) -> Result<(), Error> {
        self.prepare(url).map(drop)
    }

    /// GETs the document at `url`.
    ///
    /// # Errors
    /// [`Error`]; any status but 200 is one.
    pub async fn read(&self, url: &str) -> Result<Bytes, Error> {
        let (client, request) = self.prepare(url)?;
        match self.send(client, request, Bytes::new()).await? {
            (200, document) => Ok(document),
            (status, _) => Err(Error::Status(status)),
        }
    }

    /// POSTs `body` to `url`, with `authorization` as that header.
    ///
    /// # Errors
    /// [`Error`]; any status but 2xx is one.
    pub async fn post(
        &self,
        url: &str,
        authorization: Option<&str>,
        body: Bytes,
    ) -> Result<Bytes, Error> {
        match self.exchange(url, authorization, body).await? {
            (200..=299, document) => Ok(document),
            (status, _) => Err(Error::Status(status)),
        }
    }

    /// As [`Self::post`], with status and body of any response.
    ///
    /// # Errors
    /// [`Error`], if there is no response.
    pub async fn exchange(
        &self,
        url: &str,
        authorization: Option<&str>,
        body: Bytes,
    ) -> Result<(u16, Bytes), Error> {
        let (client, request) = self.prepare(url)?;
        let mut request = request.method("POST").header(header::CONTENT_TYPE, "application/json");
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        self.send(client, request, body).await
    }

    fn prepare(&self, url: &str) -> Result<(HttpClient, request::Builder), Error> {
        let url = HttpUrl::parse(url)?;
        let request = Request::get(url.uri()?)
            .header(header::USER_AGENT, USER_AGENT)
            .header(header::ACCEPT, "application/json")
            .header(header::CONNECTION, "close");
        let outbound = Outbound::new(self.allow_private, self.ca.clone());
        if url.is_tls() {
            outbound.check_certificates()?;
        } else if !self.allow_private {
            return Err(Error::Url("it must use https://, unless private addresses are allowed"));
        }
        Ok((HttpClient::new(outbound, None), request))
    }

    async fn send(
        &self,
        client: HttpClient,
        request: request::Builder,
        body: Bytes,
    ) -> Result<(u16, Bytes), Error> {
        let response = client.fetch(request.body(body.into())?, MAX_RESPONSE_BYTES);
        let response = timeout(self.timeout, response).await.map_err(|_| Error::TimedOut)??;
        Ok((response.status().as_u16(), response.into_body()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    fn documents(allow_private: bool) -> Documents {
        Documents { allow_private, ca: None, timeout: Duration::from_secs(5) }
    }

    /// Answers every request with `response`.
    async fn server(response: String) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/keys", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let mut head = [0; 1024];
                let read = socket.read(&mut head).await.unwrap();
                assert!(head[..read].starts_with(b"GET /keys HTTP/1.1\r\n"));
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        });
        url
    }

    #[tokio::test]
    async fn only_successful_responses_are_documents() {
        let url = server("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}".to_owned()).await;
        assert_eq!(documents(true).read(&url).await.unwrap(), "{}");
        let refused = documents(false).read(&url).await;
        assert!(matches!(refused, Err(Error::Url(_))), "{refused:?}");
        let secure = url.replace("http:", "https:");
        let refused = documents(false).read(&secure).await;
        assert!(
            matches!(refused, Err(Error::Private(_) | Error::Certificates { .. })),
            "{refused:?}"
        );
        let moved =
            "HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1/\r\ncontent-length: 0\r\n\r\n";
        let moved = documents(true).read(&server(moved.to_owned()).await).await;
        assert!(matches!(moved, Err(Error::Status(302))), "{moved:?}");
        let long = "x".repeat(MAX_RESPONSE_BYTES + 1);
        let long = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{long}", long.len());
        let long = documents(true).read(&server(long).await).await;
        assert!(matches!(long, Err(Error::Body(_))), "{long:?}");
    }
}
