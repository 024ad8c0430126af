//! Sends a response on an HTTP/2 stream. A stream that the peer has reset drops its response silently.
//!
//! A proxy carries many viewers on one connection, so a response that is not read in time costs only its own stream.

use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::task::AtomicWaker;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::Response;
use http::header::{CONNECTION, CONTENT_LENGTH, DATE, TRANSFER_ENCODING, UPGRADE};
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use crate::config::Timeouts;
use crate::http::body::Body;
use crate::http::connection::Conn;
use crate::http::date;
use crate::http::progress::InFlight;
use crate::http::reply::Reply;

pub(super) type Responder = SendResponse<Chunk>;

/// Bytes of a body. The last ones keep the request in progress until `h2` has written them.
pub(super) struct Chunk {
    bytes: Bytes,
    _written: Option<Arc<Written>>,
}

/// Dropped when the last byte of a response is written.
struct Written {
    _in_flight: InFlight,
    /// Wakes [`Queued::finish`], if that waits.
    waiter: AtomicWaker,
}

/// A response that `h2` holds in full.
pub(super) struct Queued {
    stream: SendStream<Chunk>,
    written: Weak<Written>,
}

/// The peer has not read a response in time, and its stream was reset.
pub(super) struct Unread;

impl Drop for Written {
    fn drop(&mut self) {
        self.waiter.wake();
    }
}

impl Queued {
    pub(super) fn is_written(&self) -> bool {
        self.written.strong_count() == 0
    }

    /// Waits until it is written, for at most `limit`.
    pub(super) async fn finish(mut self, limit: Duration) -> Result<(), Unread> {
        let written = poll_fn(|cx| match self.written.upgrade() {
            Some(written) => {
                written.waiter.register(cx.waker());
                Poll::Pending
            }
            None => Poll::Ready(()),
        });
        timeout(limit, written).await.map_err(|_| reset(&mut self.stream))
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

/// Sends any response of a handler.
pub(super) async fn send(
    responder: Responder,
    mut reply: Reply,
    conn: &Conn,
    in_flight: InFlight,
    limits: Timeouts,
) -> Result<(), Unread> {
    // RFC 9113, 8.2.2.
    for name in [CONNECTION, TRANSFER_ENCODING, UPGRADE] {
        reply.headers_mut().remove(name);
    }
    if !reply.body().is_streamed() {
        let Some(queued) = send_whole(responder, reply, in_flight) else { return Ok(()) };
        return queued.finish(limits.response).await;
    }
    let Some((stream, body)) = send_head(responder, reply) else { return Ok(()) };
    send_streamed(stream, body, conn, limits.write).await.unwrap_or(Ok(()))
}

/// Queues a response whose body is in memory. Its buffers are shared, not copied.
pub(super) fn send_whole(
    responder: Responder,
    reply: Reply,
    in_flight: InFlight,
) -> Option<Queued> {
    let (mut stream, body) = send_head(responder, reply)?;
    let (mut buffers, _) = body.into_content().unwrap_or_default();
    let last = buffers.pop_back()?;
    for bytes in buffers {
        stream.send_data(Chunk { bytes, _written: None }, false).ok()?;
    }
    let held = Arc::new(Written { _in_flight: in_flight, waiter: AtomicWaker::new() });
    let written = Arc::downgrade(&held);
    stream.send_data(Chunk { bytes: last, _written: Some(held) }, true).ok()?;
    Some(Queued { stream, written })
}

fn reset(stream: &mut SendStream<Chunk>) -> Unread {
    stream.send_reset(Reason::CANCEL);
    Unread
}

fn send_head(mut responder: Responder, reply: Reply) -> Option<(SendStream<Chunk>, Body)> {
    let (mut head, body) = reply.into_parts();
    head.headers.insert(DATE, date::now());
    if let Some(length @ 1..) = body.len() {
        head.headers.insert(CONTENT_LENGTH, length.into());
    }
    let stream = responder.send_response(Response::from_parts(head, ()), body.len() == Some(0));
    Some((stream.ok()?, body))
}

/// Takes the body only as fast as the peer does. A download may pause, and a live body only for `limit`. None if the
/// stream has failed.
async fn send_streamed(
    mut stream: SendStream<Chunk>,
    mut body: Body,
    conn: &Conn,
    limit: Duration,
) -> Option<Result<(), Unread>> {
    loop {
        let missing = body.len();
        // Live media waits in its ring, where it can still be skipped or replaced, and not in the buffers below.
        if missing.is_none() && timeout(limit, conn.room()).await.is_err() {
            return Some(Err(reset(&mut stream)));
        }
        let frame = tokio::select! {
            biased;
            _ = poll_fn(|cx| stream.poll_reset(cx)) => return None,
            frame = body.frame() => frame,
        };
        let bytes = match frame {
            Some(Ok(frame)) => frame.into_data().ok()?,
            // A download that has ended early must not look complete.
            None if missing.is_some() => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return None;
            }
            None => Bytes::new(),
        };
        // Reserved only for bytes that exist: an idle stream must not hold the connection's window.
        stream.reserve_capacity(bytes.len().min(1));
        while !bytes.is_empty() && stream.capacity() == 0 {
            let limit = if missing.is_some() { Duration::MAX } else { limit };
            match timeout(limit, poll_fn(|cx| stream.poll_capacity(cx))).await {
                Ok(capacity) => _ = capacity?.ok()?,
                Err(_) => return Some(Err(reset(&mut stream))),
            }
        }
        let is_last = body.len() == Some(0);
        stream.send_data(Chunk { bytes, _written: None }, is_last).ok()?;
        if is_last {
            return Some(Ok(()));
        }
    }
}
