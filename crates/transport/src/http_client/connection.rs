//! HTTP/1.1 connections, and the idle ones that are kept for the next request.
//!
//! In: connected streams and requests. Out: answers. The server may close an idle connection at any time: the
//! caller then opens another one.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::outbound::Error;

/// Longest answer that is read: a decision is a line; a set of keys is some kilobytes.
pub const MAX_RESPONSE_BYTES: usize = 256 * 1024;
/// Idle connections kept; further ones are closed.
const MAX_IDLE: usize = 32;
/// Longest time without a request after which a connection is used again: less than balancers keep one.
const MAX_REST: Duration = Duration::from_secs(30);
/// Age from which on a connection gets no more requests, so that a name that has other addresses is followed.
const MAX_AGE: Duration = Duration::from_secs(300);
/// Time for an idle connection to become ready for a request.
const READY_TIMEOUT: Duration = Duration::from_millis(10);

/// Status, body and the headers that matter of an answer.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body.
    pub body: Bytes,
    /// The server's clock.
    pub date: Option<SystemTime>,
    /// Time until the next request.
    pub retry_after: Option<Duration>,
}

/// One connection. Dropped, it is closed.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    opened: Instant,
    _driver: AbortOnDropHandle<()>,
}

impl Connection {
    pub(crate) async fn open(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, Error> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // Its error reaches the request that waits.
        let driver = tokio::spawn(async move { drop(connection.await) });
        let _driver = AbortOnDropHandle::new(driver);
        Ok(Self { sender, opened: Instant::now(), _driver })
    }

    pub(crate) async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Response, Error> {
        let response = self.sender.send_request(request).await?;
        let status = response.status().as_u16();
        let text = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
        let date = text(header::DATE).and_then(|date| httpdate::parse_http_date(date).ok());
        let retry_after = text(header::RETRY_AFTER).and_then(|text| pause(text, date));
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| Error::Body(error.to_string()))?.to_bytes();
        Ok(Response { status, body, date, retry_after })
    }
}

/// Connections without a request, the last used last, each with the time of its last answer.
#[derive(Default)]
pub(crate) struct Idle(Mutex<Vec<(Connection, Instant)>>);

impl Idle {
    /// A connection that takes another request.
    pub(crate) async fn take(&self) -> Option<Connection> {
        loop {
            let (mut connection, since) = self.0.lock().pop()?;
            if since.elapsed() > MAX_REST || connection.opened.elapsed() > MAX_AGE {
                continue;
            }
            let ready = timeout(READY_TIMEOUT, connection.sender.ready()).await;
            if matches!(ready, Ok(Ok(()))) {
                return Some(connection);
            }
        }
    }

    /// Keeps a connection whose last answer has been read.
    pub(crate) fn put(&self, connection: Connection) {
        let mut idle = self.0.lock();
        idle.retain(|(other, since)| !other.sender.is_closed() && since.elapsed() < MAX_REST);
        if idle.len() < MAX_IDLE {
            idle.push((connection, Instant::now()));
        }
    }
}

/// A `Retry-After`: seconds, or a time by the server's clock.
fn pause(text: &str, date: Option<SystemTime>) -> Option<Duration> {
    if let Ok(seconds) = text.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let until = httpdate::parse_http_date(text).ok()?;
    until.duration_since(date.unwrap_or_else(SystemTime::now)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let date = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:37 GMT").ok();
        assert_eq!(pause("120", date), Some(Duration::from_secs(120)));
        assert_eq!(pause("Sun, 06 Nov 1994 08:50:37 GMT", date), Some(Duration::from_secs(60)));
        assert_eq!(pause("soon", date), None);
    }
}
