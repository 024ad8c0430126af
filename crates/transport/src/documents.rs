//! Reads JSON documents of another party: the keys of an issuer of tokens, the review of a token by Kubernetes.
//!
//! In: a URL, maybe a question. Out: its document, under the rules of all that this crate asks: no private address unless it may, no
//! redirect, bounded in length and time. The document decides about admission, so without TLS it is read only where
//! private addresses are allowed: on this machine or in a network of one's own.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use crate::http_client::{Client, Target};
use crate::outbound::Error;

/// Reads documents. Keeps nothing between two of them.
#[derive(Debug, Clone)]
pub struct Documents {
    /// Whether private addresses may be asked, and anything without TLS.
    pub allow_private: bool,
    /// The certificates that sign the other side's; without them those of the system.
    pub ca: Option<PathBuf>,
    /// Time limit for one.
    pub timeout: Duration,
}

impl Documents {
    /// Says what is wrong with a URL before it is needed.
    ///
    /// # Errors
    /// [`Error::Url`] or [`Error::Certificates`].
    pub fn check(&self, url: &str) -> Result<(), Error> {
        self.client(url).map(|_| ())
    }

    /// Reads the document at `url`.
    ///
    /// # Errors
    /// [`Error`]; any status but 200 is one.
    pub async fn read(&self, url: &str) -> Result<Bytes, Error> {
        let client = self.client(url)?;
        let response = timeout(self.timeout, client.get()).await.map_err(|_| Error::TimedOut)??;
        if response.status == 200 { Ok(response.body) } else { Err(Error::Status(response.status)) }
    }

    /// Posts `question` to `url`, with `authorization` as that header, and reads the document that answers it.
    ///
    /// # Errors
    /// [`Error`]; any status but 2xx is one.
    pub async fn post(
        &self,
        url: &str,
        authorization: Option<&str>,
        question: Bytes,
    ) -> Result<Bytes, Error> {
        match self.exchange(url, authorization, question).await? {
            (200..=299, document) => Ok(document),
            (status, _) => Err(Error::Status(status)),
        }
    }

    /// As [`Self::post`], with status and body of any answer.
    ///
    /// # Errors
    /// [`Error`], if there is no answer.
    pub async fn exchange(
        &self,
        url: &str,
        authorization: Option<&str>,
        question: Bytes,
    ) -> Result<(u16, Bytes), Error> {
        let client = self.client(url)?;
        let response = timeout(self.timeout, client.ask(authorization, question));
        let response = response.await.map_err(|_| Error::TimedOut)??;
        Ok((response.status, response.body))
    }

    fn client(&self, url: &str) -> Result<Client, Error> {
        let target = Target::parse(url)?;
        if !target.is_tls() && !self.allow_private {
            return Err(Error::Url("it must be https://, or private addresses be allowed"));
        }
        Client::new(target, self.allow_private, self.ca.as_deref())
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
        let long = "x".repeat(crate::http_client::MAX_RESPONSE_BYTES + 1);
        let long = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{long}", long.len());
        let long = documents(true).read(&server(long).await).await;
        assert!(matches!(long, Err(Error::Body(_))), "{long:?}");
    }
}
