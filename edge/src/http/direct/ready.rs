//! Answers that are ready to be sent, heads included, to as many as want them.
//!
//! In: a reply, as handlers make it. Out: bytes and documents that a socket takes piece by piece.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use socket2::SockRef;
use tokio::io::Interest;
use transport::socket::Transport;

use super::super::body::Content;
use super::super::reply::Reply;
use super::JOINED_BYTES;
use super::head;
use crate::room::sendfile::CachedFile;

/// Buffers in one `writev`, the head among them.
const MAX_SLICES: usize = 32;

/// One answer. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Ready {
    head: Bytes,
    body: Body,
    /// Bytes of the body, wherever they are.
    length: usize,
}

#[derive(Debug, Clone)]
enum Body {
    /// Behind the head, in the same buffer: cheaper than naming two to the kernel.
    Joined,
    Buffers(Arc<[Bytes]>),
    CachedFile(Arc<CachedFile>),
}

impl Ready {
    /// The answer that `reply` is; `last` when the connection ends with it. Its bytes count as sent where
    /// they are counted. None if it has no end.
    pub(crate) fn new(reply: Reply, last: bool) -> Option<Self> {
        let (parts, body) = reply.into_parts();
        let (content, length) = body.into_content()?;
        let mut head = head::render(&parts, length, last);
        let body = match content {
            Content::CachedFile(cached) => Body::CachedFile(cached),
            Content::List(list) if length <= JOINED_BYTES => {
                list.iter().for_each(|bytes| head.extend_from_slice(bytes));
                Body::Joined
            }
            Content::List(list) => Body::Buffers(list.into_iter().collect()),
        };
        Some(Self { head: head.freeze(), body, length })
    }

    /// The answer with `cached` behind the head that another such answer had.
    pub(crate) fn cached(head: Bytes, cached: Arc<CachedFile>) -> Self {
        Self { head, length: cached.len(), body: Body::CachedFile(cached) }
    }

    /// The head in front of a body that is not joined to it.
    pub(crate) fn head(&self) -> &Bytes {
        &self.head
    }

    /// All bytes there are to send.
    pub(crate) fn len(&self) -> usize {
        self.head.len() + if matches!(self.body, Body::Joined) { 0 } else { self.length }
    }

    /// The bytes of the body.
    pub(crate) fn body_len(&self) -> usize {
        self.length
    }

    /// Gives `stream` what follows the first `done` bytes, as much as it takes.
    pub(crate) fn send(&self, stream: &Transport, done: usize) -> io::Result<usize> {
        let head = self.head.get(done..).unwrap_or_default();
        match &self.body {
            Body::Joined => stream.try_write_vectored(&[IoSlice::new(head)]),
            Body::Buffers(buffers) => {
                let mut slices = [IoSlice::new(&[]); MAX_SLICES];
                let mut skip = done.saturating_sub(self.head.len());
                let rest = buffers.iter().filter_map(|bytes| {
                    let rest = bytes.get(skip.min(bytes.len())..).unwrap_or_default();
                    skip -= bytes.len() - rest.len();
                    (!rest.is_empty()).then_some(rest)
                });
                let all = (!head.is_empty()).then_some(head).into_iter().chain(rest);
                let count = slices.iter_mut().zip(all).map(|(s, b)| *s = IoSlice::new(b)).count();
                stream.try_write_vectored(slices.get(..count).unwrap_or_default())
            }
            Body::CachedFile(cached) => stream.tcp().try_io(Interest::WRITABLE, || {
                let stream = stream.cleartext().ok_or(io::ErrorKind::Unsupported)?;
                if head.is_empty() {
                    return cached.send(stream, done - self.head.len());
                }
                let sent = SockRef::from(stream).send_with_flags(head, libc::MSG_MORE)?;
                if sent < head.len() {
                    return Ok(sent);
                }
                // The head waits for the document: both leave in one go.
                match cached.send(stream, 0) {
                    Ok(more) => Ok(sent + more),
                    Err(_) => Ok(sent),
                }
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::super::super::body;
    use super::super::super::reply::{self, IMMUTABLE};
    use super::*;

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

    #[tokio::test]
    async fn partial_sends_are_resumed() {
        let text = HeaderValue::from_static("text/plain");
        let of = |body| Ready::new(reply::ok(text.clone(), IMMUTABLE, body), false).unwrap();
        let small = [Bytes::from_static(b"one"), Bytes::from_static(b"two")];
        holds(&of(body::Body::list(small)), b"onetwo").await;
        let large = [Bytes::from(vec![1; 100_000]), Bytes::from(vec![2; 3_000_000])];
        holds(&of(body::Body::list(large.clone())), &large.concat()).await;
        let cached = Arc::new(CachedFile::new("video/mp4", &large).unwrap().unwrap());
        holds(&of(body::Body::cached_file(cached)), &large.concat()).await;
    }
}
