//! Sends a response on an HTTP/2 stream. A stream that the peer has reset drops its response silently.

use std::future::poll_fn;

use bytes::{Buf, Bytes};
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::Response;
use http::header::{CONNECTION, CONTENT_LENGTH, DATE, TRANSFER_ENCODING, UPGRADE};
use http_body_util::BodyExt as _;

use crate::http::body::Body;
use crate::http::date;
use crate::http::progress::InFlight;
use crate::http::reply::Reply;

pub(super) type Responder = SendResponse<Chunk>;

/// Bytes of a body. The last ones keep the request in progress until `h2` has written them, so the time limit for a
/// response also applies to a peer that keeps its window closed.
pub(super) struct Chunk {
    bytes: Bytes,
    _in_flight: Option<InFlight>,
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
pub(super) async fn send(responder: Responder, mut reply: Reply, in_flight: InFlight) {
    // RFC 9113, 8.2.2.
    for name in [CONNECTION, TRANSFER_ENCODING, UPGRADE] {
        reply.headers_mut().remove(name);
    }
    if !reply.body().is_streamed() {
        send_whole(responder, reply, in_flight);
    } else if let Some((stream, body)) = send_head(responder, reply) {
        send_streamed(stream, body).await;
    }
}

/// Queues a response whose body is in memory. Its buffers are shared, not copied.
pub(super) fn send_whole(responder: Responder, reply: Reply, mut in_flight: InFlight) {
    let Some((mut stream, body)) = send_head(responder, reply) else { return };
    let (mut buffers, _) = body.into_content().unwrap_or_default();
    let Some(last) = buffers.pop_back() else { return };
    in_flight.sends_a_body();
    for bytes in buffers {
        let _ = stream.send_data(Chunk { bytes, _in_flight: None }, false);
    }
    let _ = stream.send_data(Chunk { bytes: last, _in_flight: Some(in_flight) }, true);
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

/// Takes the body only as fast as the peer does.
async fn send_streamed(mut stream: SendStream<Chunk>, mut body: Body) -> Option<()> {
    loop {
        let missing = body.len();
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
            poll_fn(|cx| stream.poll_capacity(cx)).await?.ok()?;
        }
        let is_last = body.len() == Some(0);
        stream.send_data(Chunk { bytes, _in_flight: None }, is_last).ok()?;
        if is_last {
            return Some(());
        }
    }
}
