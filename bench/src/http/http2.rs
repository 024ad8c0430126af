//! Requests over a client's HTTP/2 connection.

use bytes::Bytes;
use h2::RecvStream;
use tokio::time::timeout;

use super::{Error, GET, MAX_BODY_BYTES, RESPONSE_TIMEOUT, Request, headers};
use crate::dial::Dialer;

/// Sends a request and passes the response's body to `take`; returns its length.
pub(super) async fn fetch(
    dialer: &Dialer,
    path: &str,
    request: Request<'_>,
    take: impl FnMut(&[u8]),
) -> Result<usize, Error> {
    let exchange = async { Body::send(dialer, path, request).await?.read(take).await };
    timeout(RESPONSE_TIMEOUT, exchange).await.map_err(|_| Error::Timeout)?
}

/// The body of a response with status 200.
#[derive(Debug)]
pub(crate) struct Body(RecvStream);

impl Body {
    pub(super) async fn request(dialer: &Dialer, path: &str) -> Result<Self, Error> {
        timeout(RESPONSE_TIMEOUT, Self::send(dialer, path, GET))
            .await
            .map_err(|_| Error::Timeout)?
    }

    async fn send(dialer: &Dialer, path: &str, request: Request<'_>) -> Result<Self, Error> {
        let scheme = if dialer.target.roots.is_some() { "https://" } else { "http://" };
        let uri = [scheme, &dialer.target.authority, path].concat();
        let head = http::Request::builder().method(request.method).uri(uri);
        let mut head = head.body(()).map_err(|_| Error::Malformed("path"))?;
        *head.headers_mut() = headers::fields(dialer.target.browser);
        head.headers_mut().extend(request.headers.iter().copied().map(headers::field));
        let has_body = !request.body.is_empty();
        if has_body {
            head.headers_mut().insert(http::header::CONTENT_LENGTH, request.body.len().into());
        }
        let mut sender = dialer.http2().await.map_err(Error::Connect)?;
        let (response, mut upload) = sender.send_request(head, !has_body)?;
        if has_body {
            upload.send_data(Bytes::copy_from_slice(request.body.as_bytes()), true)?;
        }
        let response = response.await?;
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
    async fn read(mut self, mut take: impl FnMut(&[u8])) -> Result<usize, Error> {
        let mut length = 0;
        while length <= MAX_BODY_BYTES {
            let bytes = self.next().await?;
            if bytes.is_empty() {
                return Ok(length);
            }
            length += bytes.len();
            take(&bytes);
        }
        Err(Error::Malformed("a body over 64 MiB"))
    }
}
