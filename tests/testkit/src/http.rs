//! Asks over HTTP/1.1 as a simple client would.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::header::HeaderMap;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Longer than any request may be held.
const LIMIT: Duration = Duration::from_secs(40);

/// An answer with its whole body.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

impl Answer {
    /// The body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// A header as text, empty when absent.
    #[must_use]
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or_default()
    }
}

/// `GET path`.
///
/// # Errors
/// When the connection fails or the answer takes too long.
pub async fn get(to: SocketAddr, path: &str) -> Result<Answer> {
    request(to, "GET", path, &[]).await
}

/// Any method, with headers.
///
/// # Errors
/// When the connection fails or the answer takes too long.
pub async fn request(
    to: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> Result<Answer> {
    send(to, method, path, headers, Bytes::new()).await
}

/// `POST path` with a JSON body.
///
/// # Errors
/// When the connection fails or the answer takes too long.
pub async fn post(to: SocketAddr, path: &str, body: &serde_json::Value) -> Result<Answer> {
    let headers = [("content-type", "application/json")];
    send(to, "POST", path, &headers, body.to_string().into()).await
}

/// `PUT path` with a JSON body.
///
/// # Errors
/// When the connection fails or the answer takes too long.
pub async fn put(to: SocketAddr, path: &str, body: &serde_json::Value) -> Result<Answer> {
    let headers = [("content-type", "application/json")];
    send(to, "PUT", path, &headers, body.to_string().into()).await
}

/// Any method, with headers and a body.
///
/// # Errors
/// When the connection fails or the answer takes too long.
pub async fn send(
    to: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: Bytes,
) -> Result<Answer> {
    let asked = async {
        let stream = TcpStream::connect(to).await.with_context(|| format!("connect to {to}"))?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let connection = tokio::spawn(connection);
        let mut request =
            Request::builder().method(method).uri(path).header("host", to.to_string());
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let answer = sender.send_request(request.body(Full::new(body))?).await?;
        let (head, body) = answer.into_parts();
        let body = body.collect().await?.to_bytes();
        connection.abort();
        Ok(Answer { status: head.status.as_u16(), headers: head.headers, body })
    };
    timeout(LIMIT, asked).await.with_context(|| format!("{method} {path} takes too long"))?
}

/// Sends a request whose response may have no end. Returns the status, and the connection, which stays open.
///
/// # Errors
/// When the connection fails or the head of the response takes too long.
pub async fn open(
    to: SocketAddr,
    request_line: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<(u16, TcpStream)> {
    let mut socket = TcpStream::connect(to).await?;
    let lines =
        String::from_iter(headers.iter().flat_map(|(name, value)| [name, ": ", value, "\r\n"]));
    let length =
        if body.is_empty() { String::new() } else { format!("content-length: {}\r\n", body.len()) };
    let request = format!("{request_line} HTTP/1.1\r\nhost: {to}\r\n{lines}{length}\r\n{body}");
    socket.write_all(request.as_bytes()).await?;
    let mut start = [0; "HTTP/1.1 200".len()];
    timeout(LIMIT, socket.read_exact(&mut start)).await.context("no response")??;
    Ok((str::from_utf8(&start[start.len() - 3..])?.parse()?, socket))
}

/// A connection that is reused, as players do. Dropping it closes it.
#[derive(Debug)]
pub struct Connection(hyper::client::conn::http1::SendRequest<Full<Bytes>>);

impl Connection {
    /// Connects.
    ///
    /// # Errors
    /// When that fails.
    pub async fn open(to: SocketAddr) -> Result<Self> {
        let stream = TokioIo::new(TcpStream::connect(to).await?);
        let (sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// `GET path`.
    ///
    /// # Errors
    /// When the connection fails.
    pub async fn get(&mut self, path: &str) -> Result<Answer> {
        self.0.ready().await?;
        let request = Request::builder().uri(path).header("host", "edge").body(Full::default())?;
        let (head, body) = self.0.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        Ok(Answer { status: head.status.as_u16(), headers: head.headers, body })
    }
}

/// Asks for the JSON at `path` until `is_it` holds for it.
///
/// # Errors
/// When it does not in time; the last answer is part of the error.
pub async fn json_when(
    to: SocketAddr,
    path: &str,
    is_it: impl Fn(&serde_json::Value) -> bool,
) -> Result<serde_json::Value> {
    let last = std::cell::RefCell::new(serde_json::Value::Null);
    let found = crate::eventually(path, async || {
        last.replace(serde_json::from_slice(&get(to, path).await.ok()?.body).ok()?);
        is_it(&last.borrow()).then_some(())
    });
    found.await.with_context(|| format!("the last answer was {}", last.borrow()))?;
    Ok(last.into_inner())
}
