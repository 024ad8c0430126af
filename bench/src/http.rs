//! A small HTTP client that can count a body instead of reading it.
//!
//! In: paths. Out: response heads and bodies; for endless bodies, the bytes as they come. One request
//! at a time on one kept connection, which is what a viewer's player does.

mod chunked;
mod headers;
mod http2;

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use transport::socket::Transport;

use crate::dial::Dialer;
use crate::net;
use chunked::Chunked;
use http2::Body;

/// The longest head taken.
const MAX_HEAD_BYTES: usize = 16 * 1024;
const MAX_HEADERS: usize = 64;
/// The longest body read into memory: a 10 s segment of 25 Mbit/s and room to spare.
const MAX_BODY_BYTES: usize = 64 * 1024 * 1024;
/// Longer than any server may hold a request: three target durations of ten seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(35);
/// Size of one read while bytes are looked at.
const READ_BYTES: usize = 64 * 1024;

/// Reasons why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// No connection.
    #[error("connect: {0}")]
    Connect(std::io::Error),
    /// The connection failed.
    #[error("connection: {0}")]
    Broken(#[from] std::io::Error),
    /// A stream or connection of HTTP/2 failed.
    #[error("HTTP/2: {0}")]
    Http2(#[from] h2::Error),
    /// The connection ended where more was due.
    #[error("closed early")]
    Closed,
    /// No answer in time.
    #[error("no answer in time")]
    Timeout,
    /// Not HTTP, or more of it than is taken.
    #[error("malformed: {0}")]
    Malformed(&'static str),
    /// An answer other than the one wanted.
    #[error("HTTP {0}")]
    Status(u16),
}

/// A request, without its path and the headers that all requests have.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) method: &'static str,
    pub(crate) headers: &'static [(&'static str, &'static str)],
    pub(crate) body: &'a str,
}

const GET: Request<'_> = Request { method: "GET", headers: &[], body: "" };

/// Ends of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    Length(usize),
    Chunked,
    Close,
}

/// Properties of a response by its head.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Head {
    /// The status code.
    pub(crate) status: u16,
    framing: Framing,
    keeps: bool,
}

impl Head {
    fn parse(bytes: &[u8]) -> Result<Option<(Self, usize)>, Error> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut response = httparse::Response::new(&mut headers);
        let parsed = response.parse(bytes).map_err(|_| Error::Malformed("response head"))?;
        let httparse::Status::Complete(length) = parsed else { return Ok(None) };
        let status = response.code.unwrap_or_default();
        let mut framing = Framing::Close;
        let mut keeps = response.version == Some(1);
        for header in response.headers.iter() {
            let value = std::str::from_utf8(header.value).unwrap_or_default().trim();
            if header.name.eq_ignore_ascii_case("content-length") {
                let length = value.parse().map_err(|_| Error::Malformed("content-length"))?;
                framing = Framing::Length(length);
            } else if header.name.eq_ignore_ascii_case("transfer-encoding") {
                framing = Framing::Chunked;
            } else if header.name.eq_ignore_ascii_case("connection") {
                keeps &= !value.eq_ignore_ascii_case("close");
            }
        }
        if status == 204 || status == 304 {
            framing = Framing::Length(0);
        }
        Ok(Some((Self { status, framing, keeps: keeps && framing != Framing::Close }, length)))
    }
}

/// A connection to a server, opened on the first request and again when the server has closed it.
#[derive(Debug)]
pub(crate) struct Client {
    dialer: Arc<Dialer>,
    socket: Option<Transport>,
    ahead: BytesMut,
    arrival: Arrival,
}

/// Time at which the last read bytes reached the socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Arrival {
    /// Without a request.
    Unasked,
    /// In microseconds since the Unix epoch, as far as the kernel says.
    At(Option<u64>),
}

impl Client {
    /// For requests over the connections of `dialer`.
    #[must_use]
    pub(crate) fn new(dialer: &Arc<Dialer>) -> Self {
        Self {
            dialer: Arc::clone(dialer),
            socket: None,
            ahead: BytesMut::new(),
            arrival: Arrival::Unasked,
        }
    }

    /// Keeps [`Self::arrived`].
    #[must_use]
    pub(crate) fn with_arrivals(self) -> Self {
        Self { arrival: Arrival::At(None), ..self }
    }

    /// Time at which the last bytes that were read reached the socket, in microseconds since the Unix epoch: before
    /// this process got to read them.
    pub(crate) fn arrived(&self) -> Option<u64> {
        match self.arrival {
            Arrival::Unasked => None,
            Arrival::At(at) => at,
        }
    }

    /// Fetches `path` whole.
    ///
    /// # Errors
    /// When it cannot be had, [`Error::Status`] for any answer but 200.
    pub(crate) async fn get(&mut self, path: &str) -> Result<Bytes, Error> {
        if self.dialer.target.http2 {
            let mut body = BytesMut::new();
            http2::fetch(&self.dialer, path, GET, |bytes| body.extend_from_slice(bytes)).await?;
            return Ok(body.freeze());
        }
        let head = self.request(path).await?;
        let body = timeout(RESPONSE_TIMEOUT, self.read_body(head)).await;
        self.finish(head, body)
    }

    /// Fetches `path` and only counts its bytes.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub(crate) async fn count(&mut self, path: &str) -> Result<usize, Error> {
        if self.dialer.target.http2 {
            return http2::fetch(&self.dialer, path, GET, |_| {}).await;
        }
        let head = self.request(path).await?;
        let Framing::Length(length) = head.framing else {
            return Ok(self.read_whole(head).await?.len());
        };
        let body = timeout(RESPONSE_TIMEOUT, self.count_body(length)).await;
        self.finish(head, body)
    }

    /// Sends a request whose response has no content of interest.
    ///
    /// # Errors
    /// As [`Self::get`], except that status 204 is a success too.
    pub(crate) async fn submit(&mut self, path: &str, request: Request<'_>) -> Result<(), Error> {
        let result = if self.dialer.target.http2 {
            http2::fetch(&self.dialer, path, request, |_| {}).await.map(drop)
        } else {
            let mut lines = format!("Content-Length: {}\r\n", request.body.len());
            lines.extend(
                request.headers.iter().flat_map(|(name, value)| [*name, ": ", value, "\r\n"]),
            );
            let head = self.request_with(path, request, &lines).await?;
            self.read_whole(head).await.map(drop)
        };
        if matches!(result, Err(Error::Status(204))) { Ok(()) } else { result }
    }

    /// Requests `path` for a body without end.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub(crate) async fn stream(self, path: &str) -> Result<Stream, Error> {
        if self.dialer.target.http2 {
            return Body::request(&self.dialer, path).await.map(Stream::Http2);
        }
        self.take_over(path, "", 200).await.map(Stream::Http1)
    }

    /// Asks for another protocol with these head lines.
    ///
    /// # Errors
    /// As [`Self::get`], for any answer but 101.
    pub(crate) async fn upgrade(self, path: &str, lines: &str) -> Result<SocketStream, Error> {
        self.take_over(path, lines, 101).await
    }

    async fn take_over(
        mut self,
        path: &str,
        lines: &str,
        wanted: u16,
    ) -> Result<SocketStream, Error> {
        let head = self.request_with(path, GET, lines).await?;
        if head.status != wanted {
            return Err(Error::Status(head.status));
        }
        let socket = self.socket.ok_or(Error::Closed)?;
        let chunked = (head.framing == Framing::Chunked).then(Chunked::default);
        Ok(SocketStream { socket, ahead: self.ahead, chunked })
    }

    async fn request(&mut self, path: &str) -> Result<Head, Error> {
        let lines = if self.dialer.target.browser { "Connection: keep-alive\r\n" } else { "" };
        self.request_with(path, GET, lines).await
    }

    async fn request_with(
        &mut self,
        path: &str,
        request: Request<'_>,
        lines: &str,
    ) -> Result<Head, Error> {
        let kept = self.socket.is_some();
        match self.ask(path, request, lines).await {
            // A kept connection may have ended for age; a new one is the server's answer.
            Err(Error::Broken(_) | Error::Closed) if kept => {
                self.socket = None;
                self.ask(path, request, lines).await
            }
            other => other,
        }
        .inspect_err(|_| self.socket = None)
    }

    async fn ask(&mut self, path: &str, request: Request<'_>, lines: &str) -> Result<Head, Error> {
        let socket = match &mut self.socket {
            Some(socket) => socket,
            none => {
                self.ahead.clear();
                let socket = self.dialer.http1().await.map_err(Error::Connect)?;
                if self.arrival != Arrival::Unasked {
                    net::stamp_arrivals(socket.tcp())?;
                }
                none.insert(socket)
            }
        };
        let host = &self.dialer.target.authority;
        let (Request { method, body, .. }, common) =
            (request, headers::lines(self.dialer.target.browser));
        let request =
            format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n{common}{lines}\r\n{body}");
        socket.write_all(request.as_bytes()).await?;
        let head =
            timeout(RESPONSE_TIMEOUT, read_head(socket, &mut self.ahead, &mut self.arrival)).await;
        head.map_err(|_| Error::Timeout)?
    }

    async fn read_whole(&mut self, head: Head) -> Result<Bytes, Error> {
        let body = timeout(RESPONSE_TIMEOUT, self.read_body(head)).await;
        self.finish(head, body)
    }

    /// Drops the connection where it cannot be used again, and judges the status.
    fn finish<T>(
        &mut self,
        head: Head,
        body: Result<Result<T, Error>, tokio::time::error::Elapsed>,
    ) -> Result<T, Error> {
        let body = body.unwrap_or(Err(Error::Timeout));
        if body.is_err() || !head.keeps {
            self.socket = None;
        }
        if head.status == 200 { body } else { Err(Error::Status(head.status)) }
    }

    async fn read_body(&mut self, head: Head) -> Result<Bytes, Error> {
        let socket = self.socket.as_mut().ok_or(Error::Closed)?;
        match head.framing {
            Framing::Length(length) if length > MAX_BODY_BYTES => {
                Err(Error::Malformed("a body over 64 MiB"))
            }
            Framing::Length(length) => {
                while self.ahead.len() < length {
                    read_more(socket, &mut self.ahead, &mut self.arrival).await?;
                }
                Ok(self.ahead.split_to(length).freeze())
            }
            Framing::Chunked => {
                let mut chunked = Chunked::default();
                let mut body = BytesMut::new();
                while !chunked.take(&mut self.ahead, &mut body)? {
                    if body.len() > MAX_BODY_BYTES {
                        return Err(Error::Malformed("a body over 64 MiB"));
                    }
                    read_more(socket, &mut self.ahead, &mut self.arrival).await?;
                }
                Ok(body.freeze())
            }
            Framing::Close => {
                while socket.read_buf(&mut self.ahead).await? > 0 {
                    if self.ahead.len() > MAX_BODY_BYTES {
                        return Err(Error::Malformed("a body over 64 MiB"));
                    }
                }
                Ok(self.ahead.split().freeze())
            }
        }
    }

    async fn count_body(&mut self, length: usize) -> Result<usize, Error> {
        let socket = self.socket.as_ref().ok_or(Error::Closed)?;
        let mut missing = length.saturating_sub(self.ahead.len());
        self.ahead.clear();
        while missing > 0 {
            let count = net::skip(socket, missing).await?;
            if count == 0 {
                return Err(Error::Closed);
            }
            missing -= count;
        }
        Ok(length)
    }
}

/// A body without end.
#[derive(Debug)]
pub(crate) enum Stream {
    Http1(SocketStream),
    Http2(Body),
}

impl Stream {
    /// See [`SocketStream::next`].
    pub(crate) async fn next(&mut self) -> Result<Bytes, Error> {
        match self {
            Self::Http1(stream) => stream.next().await,
            Self::Http2(body) => body.next().await,
        }
    }

    /// See [`SocketStream::count`].
    pub(crate) async fn count(&mut self) -> Result<usize, Error> {
        match self {
            Self::Http1(stream) => stream.count().await,
            Self::Http2(body) => Ok(body.next().await?.len()),
        }
    }
}

/// A body without end that has its connection to itself.
#[derive(Debug)]
pub(crate) struct SocketStream {
    socket: Transport,
    ahead: BytesMut,
    chunked: Option<Chunked>,
}

impl SocketStream {
    /// The socket, and what was read of it behind the head: after an upgrade.
    pub(crate) fn into_parts(self) -> (Transport, BytesMut) {
        (self.socket, self.ahead)
    }

    /// The next bytes; empty at the end.
    ///
    /// # Errors
    /// When the connection fails.
    pub(crate) async fn next(&mut self) -> Result<Bytes, Error> {
        loop {
            if let Some(chunked) = &mut self.chunked {
                let mut body = BytesMut::new();
                let ended = chunked.take(&mut self.ahead, &mut body)?;
                if ended || !body.is_empty() {
                    return Ok(body.freeze());
                }
            } else if !self.ahead.is_empty() {
                return Ok(self.ahead.split().freeze());
            }
            self.ahead.reserve(READ_BYTES);
            if self.socket.read_buf(&mut self.ahead).await? == 0 {
                return Ok(Bytes::new());
            }
        }
    }

    /// Number of received bytes, transfer coding and TLS records included; 0 at the end.
    ///
    /// # Errors
    /// When the connection fails.
    pub(crate) async fn count(&mut self) -> Result<usize, Error> {
        if !self.ahead.is_empty() {
            let count = self.ahead.len();
            // Ten thousand viewers: an empty buffer must own nothing.
            self.ahead = BytesMut::new();
            return Ok(count);
        }
        Ok(net::discard(self.socket.tcp(), usize::MAX).await?)
    }
}

async fn read_head(
    socket: &mut Transport,
    ahead: &mut BytesMut,
    arrival: &mut Arrival,
) -> Result<Head, Error> {
    loop {
        if let Some((head, length)) = Head::parse(ahead)? {
            ahead.advance(length);
            return Ok(head);
        }
        if ahead.len() > MAX_HEAD_BYTES {
            return Err(Error::Malformed("a head over 16 KiB"));
        }
        read_more(socket, ahead, arrival).await?;
    }
}

async fn read_more(
    socket: &mut Transport,
    ahead: &mut BytesMut,
    arrival: &mut Arrival,
) -> Result<(), Error> {
    ahead.reserve(4096);
    let read = match (arrival, socket.cleartext()) {
        (Arrival::Unasked, _) | (_, None) => socket.read_buf(ahead).await?,
        (Arrival::At(at), Some(socket)) => {
            let read;
            (read, *at) = net::read_stamped(socket, ahead).await?;
            read
        }
    };
    match read {
        0 => Err(Error::Closed),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// A server that says `answer` once and closes when the client is done with it.
    async fn serve(answer: &'static [u8]) -> Client {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap();
        tokio::spawn(async move {
            loop {
                let (mut peer, _) = listener.accept().await.unwrap();
                let mut request = [0; 1024];
                let _ = peer.read(&mut request).await.unwrap();
                for piece in answer.chunks(7) {
                    peer.write_all(piece).await.unwrap();
                    peer.flush().await.unwrap();
                    tokio::task::yield_now().await;
                }
            }
        });
        Client::new(&Dialer::new(&to.into(), 0))
    }

    const LENGTH: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n0123456789";
    const CHUNKED: &[u8] = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
        4\r\n0123\r\n6;x=y\r\n456789\r\n0\r\n\r\n";
    const CLOSE: &[u8] = b"HTTP/1.1 200 OK\r\n\r\n0123456789";

    #[tokio::test]
    async fn every_framing_gives_the_body() {
        for answer in [LENGTH, CHUNKED, CLOSE] {
            let mut client = serve(answer).await;
            for _ in 0..2 {
                assert_eq!(client.get("/x").await.unwrap(), "0123456789");
                assert_eq!(client.count("/x").await.unwrap(), 10);
            }
            let mut stream = serve(answer).await.stream("/x").await.unwrap();
            let mut body = Vec::new();
            while body.len() < 10 {
                body.extend(stream.next().await.unwrap());
            }
            assert_eq!(body, b"0123456789");
        }
    }

    #[tokio::test]
    async fn incomplete_responses_are_errors() {
        let get = async |answer| serve(answer).await.get("/x").await.unwrap_err().to_string();
        assert_eq!(get(b"HTTP/1.1 404 No\r\nContent-Length: 1\r\n\r\nx").await, "HTTP 404");
        assert_eq!(get(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx").await, "closed early");
        assert_eq!(get(b"HTTP/1.1 200 OK\r\nContent").await, "closed early");
        assert_eq!(get(b"FLV\x01 what is this\r\n\r\n").await, "malformed: response head");
        let chunked = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n\r\n";
        assert_eq!(get(chunked).await, "malformed: chunk size");
    }
}
