//! Answers that are ready to be sent, heads included, to as many as want them.
//!
//! In: a reply, as handlers make it. Out: bytes and documents that a socket takes piece by piece.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::header::{CONNECTION, CONTENT_LENGTH, DATE};
use http::{HeaderName, HeaderValue, StatusCode, response};
use tokio::io::Interest;
use transport::socket::Transport;

use super::lookup::FileName;
use super::sendfile::{CachedFile, SendfileCache};
use crate::http::date;
use crate::http::reply::Reply;

/// Buffers in one `writev`, the head among them.
const MAX_SLICES: usize = 32;
/// Usual upper bound of an answer's head.
const HEAD_BYTES: usize = 512;
/// Bodies up to this go out in one buffer with their heads: cheaper than naming two to the kernel.
const JOINED_BYTES: usize = 8 * 1024;

/// One answer. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Ready {
    content: Content,
    len: usize,
    body_len: usize,
}

/// Head and body.
#[derive(Debug, Clone)]
enum Content {
    /// In one buffer: cheaper than naming two to the kernel.
    Joined(Bytes),
    Buffers(Arc<[Bytes]>),
    File(Arc<CachedFile>),
}

impl From<Arc<CachedFile>> for Ready {
    fn from(file: Arc<CachedFile>) -> Self {
        Self { len: file.len(), body_len: file.body_len(), content: Content::File(file) }
    }
}

impl Ready {
    /// The answer that `reply` is; `last` when the connection ends with it. Its bytes count as sent where
    /// they are counted. None if it has no end.
    pub(crate) fn new(reply: Reply, last: bool) -> Option<Self> {
        let (parts, body) = reply.into_parts();
        let (body, body_len) = body.into_content()?;
        let mut head = render_head(&parts, body_len, last);
        let len = head.len() + body_len;
        let content = if body_len <= JOINED_BYTES {
            body.iter().for_each(|bytes| head.extend_from_slice(bytes));
            Content::Joined(head.freeze())
        } else {
            Content::Buffers([head.freeze()].into_iter().chain(body).collect())
        };
        Some(Self { content, len, body_len })
    }

    /// The same answer from a file, if `cache` wants it.
    pub(crate) fn offer_to(self, cache: &SendfileCache, name: FileName) -> Self {
        let buffers = match &self.content {
            Content::Joined(bytes) => std::slice::from_ref(bytes),
            Content::Buffers(buffers) => buffers,
            Content::File(_) => return self,
        };
        cache.offer(name, buffers, self.body_len).map_or(self, Self::from)
    }

    /// All bytes there are to send.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The bytes of the body.
    pub(crate) fn body_len(&self) -> usize {
        self.body_len
    }

    /// Gives `stream` as much as it takes, in the cheapest way: no wake-up follows `WouldBlock`.
    pub(crate) fn begin(&self, stream: &Transport) -> io::Result<usize> {
        match (&self.content, stream.cleartext()) {
            (Content::Joined(bytes), _) => stream.send(bytes),
            (Content::File(file), Some(tcp)) => file.send(tcp, 0),
            _ => self.send(stream, 0),
        }
    }

    /// Gives `stream` what follows the first `done` bytes, as much as it takes.
    pub(crate) fn send(&self, stream: &Transport, done: usize) -> io::Result<usize> {
        match &self.content {
            Content::Joined(bytes) => {
                stream.try_write_vectored(&[IoSlice::new(bytes.get(done..).unwrap_or_default())])
            }
            Content::Buffers(buffers) => {
                let mut slices = [IoSlice::new(&[]); MAX_SLICES];
                let mut skip = done;
                let rest = buffers.iter().filter_map(|bytes| {
                    let rest = bytes.get(skip.min(bytes.len())..).unwrap_or_default();
                    skip -= bytes.len() - rest.len();
                    (!rest.is_empty()).then_some(rest)
                });
                let count = slices.iter_mut().zip(rest).map(|(s, b)| *s = IoSlice::new(b)).count();
                stream.try_write_vectored(slices.get(..count).unwrap_or_default())
            }
            Content::File(file) => {
                let tcp = stream.cleartext().ok_or(io::ErrorKind::Unsupported)?;
                tcp.try_io(Interest::WRITABLE, || file.send(tcp, done))
            }
        }
    }
}

/// The head of an answer with a body of `length` bytes; `last` when the connection ends with it. There is
/// room behind it for a short body.
fn render_head(parts: &response::Parts, length: usize, last: bool) -> BytesMut {
    let room = if length <= JOINED_BYTES { length } else { 0 };
    let mut head = BytesMut::with_capacity(HEAD_BYTES + room);
    head.extend_from_slice(b"HTTP/1.1 ");
    head.extend_from_slice(parts.status.as_str().as_bytes());
    head.extend_from_slice(b" ");
    head.extend_from_slice(parts.status.canonical_reason().unwrap_or_default().as_bytes());
    head.extend_from_slice(b"\r\n");
    for (name, value) in &parts.headers {
        line(&mut head, name, value.as_bytes());
    }
    // RFC 9110, 8.6: these have no content to be long.
    let has_content = ![StatusCode::NO_CONTENT, StatusCode::NOT_MODIFIED].contains(&parts.status);
    if has_content && !parts.headers.contains_key(CONTENT_LENGTH) {
        line(&mut head, &CONTENT_LENGTH, HeaderValue::from(length).as_bytes());
    }
    if last {
        line(&mut head, &CONNECTION, b"close");
    }
    line(&mut head, &DATE, date::now().as_bytes());
    head.extend_from_slice(b"\r\n");
    head
}

fn line(head: &mut BytesMut, name: &HeaderName, value: &[u8]) {
    head.extend_from_slice(name.as_str().as_bytes());
    head.extend_from_slice(b": ");
    head.extend_from_slice(value);
    head.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::http::body;
    use crate::http::reply::{self, IMMUTABLE};

    /// Sends `ready` from every position on and compares what comes.
    async fn holds(ready: &Ready, ends_with: &[u8]) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut whole: Option<Vec<u8>> = None;
        for from in (0..ready.len()).step_by(ready.len() / 7 + 1) {
            let mut viewer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let socket = Transport::from(listener.accept().await.unwrap().0);
            let reading = tokio::spawn(async move {
                let mut got = Vec::new();
                viewer.read_to_end(&mut got).await.unwrap();
                got
            });
            let mut done = from;
            while done < ready.len() {
                match ready.send(&socket, done) {
                    Ok(sent) => done += sent,
                    Err(error) => {
                        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                        socket.tcp().writable().await.unwrap();
                    }
                }
            }
            drop(socket);
            let got = reading.await.unwrap();
            let whole = whole.get_or_insert_with(|| got.clone());
            assert!(got == whole[from..], "from {from}");
        }
        assert!(whole.unwrap().ends_with(ends_with));
    }

    #[test]
    fn heads_have_length_or_close() {
        let (parts, ()) = http::Response::builder().header("a", "b").body(()).unwrap().into_parts();
        let text = String::from_utf8(render_head(&parts, 7, true).to_vec()).unwrap();
        assert!(text.starts_with("HTTP/1.1 200 OK\r\na: b\r\ncontent-length: 7\r\n"), "{text}");
        assert!(text.contains("\r\nconnection: close\r\ndate: ") && text.ends_with(" GMT\r\n\r\n"));
        assert!(!String::from_utf8_lossy(&render_head(&parts, 7, false)).contains("close"));
    }

    #[tokio::test]
    async fn partial_sends_are_resumed() {
        let text = HeaderValue::from_static("text/plain");
        let of = |body| Ready::new(reply::ok(text.clone(), IMMUTABLE, body), false).unwrap();
        let small = [Bytes::from_static(b"one"), Bytes::from_static(b"two")];
        holds(&of(body::Body::list(small)), b"onetwo").await;
        let large = [Bytes::from(vec![1; 100_000]), Bytes::from(vec![2; 3_000_000])];
        holds(&of(body::Body::list(large.clone())), &large.concat()).await;
        let cached = Arc::new(CachedFile::new(&large, large[1].len()).unwrap().unwrap());
        holds(&cached.into(), &large.concat()).await;
    }
}
