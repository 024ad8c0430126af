//! Requests over a client's HTTP/2 connection.

use bytes::Bytes;
use h2::RecvStream;
use tokio::time::timeout;

use super::{Error, MAX_BODY_BYTES, RESPONSE_TIMEOUT};
use crate::dial::Dialer;

/// The body of a response with status 200.
#[derive(Debug)]
pub(crate) struct Body(RecvStream);

impl Body {
    pub(super) async fn request(dialer: &Dialer, path: &str) -> Result<Self, Error> {
        let scheme = if dialer.target.roots.is_some() { "https" } else { "http" };
        let request = http::Request::get(format!("{scheme}://{}{path}", dialer.target.authority));
        let request =
            request.header("user-agent", "bench").body(()).map_err(|_| Error::Malformed("path"))?;
        let mut sender = dialer.http2().await.map_err(Error::Connect)?;
        let (response, _) = sender.send_request(request, true)?;
        let response = timeout(RESPONSE_TIMEOUT, response).await.map_err(|_| Error::Timeout)??;
        match response.status().as_u16() {
            200 => Ok(Self(response.into_body())),
            status => Err(Error::Status(status)),
        }
    }

    /// The next bytes; empty at the end.
    pub(super) async fn next(&mut self) -> Result<Bytes, Error> {
        while let Some(bytes) = self.0.data().await.transpose()? {
            if !bytes.is_empty() {
                self.0.flow_control().release_capacity(bytes.len())?;
                return Ok(bytes);
            }
        }
        Ok(Bytes::new())
    }

    /// Shows all bytes to `take`; returns their number.
    pub(super) async fn read(mut self, mut take: impl FnMut(&[u8])) -> Result<usize, Error> {
        let mut length = 0;
        while length <= MAX_BODY_BYTES {
            let bytes =
                timeout(RESPONSE_TIMEOUT, self.next()).await.map_err(|_| Error::Timeout)??;
            if bytes.is_empty() {
                return Ok(length);
            }
            length += bytes.len();
            take(&bytes);
        }
        Err(Error::Malformed("a body over 64 MiB"))
    }
}
