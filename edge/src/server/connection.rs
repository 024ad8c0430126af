//! One HTTP/1.x connection: hyper driven under our own clock, and a way out of it for sockets.
//!
//! In: an accepted stream. Out: answered requests. Three things hyper does not do are done here:
//! * **Time limits that players can live with**, see [`crate::http::progress`] and [`super::ending`]: hyper's
//!   own limit on request heads would close every connection that idles between two polls.
//! * **Hand-over**: an FLV or WebSocket request on HTTP/1.x takes the socket out of hyper. Its handler
//!   leaves a [`Handover`] and never returns; once hyper has nothing left to write, the driver takes
//!   hyper apart and passes the socket on, without a byte written for that request.
//! * **Isolation**: a panic in a handler is counted and costs this connection.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt;
use transport::socket::{ConnectionGuard, Socket, Transport};

use super::ending::{End, Ending, Ends};
use super::stream::Watched;
use super::{RequestHead, respond_isolated};
use crate::http::connection::{Conn, Handover};
use crate::http::progress::InFlight;
use crate::http::reply::Reply;
use crate::http::request_body::RequestBody;
use crate::metrics::Refusal;
use crate::server::Server;

/// Time limit for closing.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Request head bytes, on HTTP/1.x also the read buffer.
pub(super) const MAX_HEAD_BYTES: usize = 16 * 1024;
/// Headers of a request.
const MAX_HEADERS: usize = 64;

/// Answers the requests of one connection for hyper.
struct Service {
    app: Arc<Server>,
    conn: Arc<Conn>,
}

/// A handler panicked; the panic was counted and logged.
#[derive(Debug, thiserror::Error)]
#[error("the handler panicked")]
struct Panicked;

impl hyper::service::Service<Request<Incoming>> for Service {
    type Response = Reply;
    type Error = Panicked;
    type Future = BoxFuture<'static, Result<Reply, Panicked>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let in_flight = InFlight::begin(&self.conn);
        let (app, conn) = (Arc::clone(&self.app), Arc::clone(&self.conn));
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let request = RequestHead::new(&head, RequestBody::Http1(body));
            let reply = respond_isolated(&app, &conn, request).await.ok_or(Panicked)?;
            Ok(reply.map(|body| body.holding(in_flight)))
        })
    }
}

/// Reasons why the driver stopped.
enum Outcome {
    Done(Result<(), hyper::Error>),
    Handover(Handover),
    Cut(Option<Refusal>),
}

/// Serves HTTP/1.x until the connection ends or its socket is handed over.
pub(super) async fn serve_http1(
    app: Arc<Server>,
    stream: Transport,
    ahead: Bytes,
    conn: Arc<Conn>,
    ending: &Ending,
    guard: ConnectionGuard,
) {
    let io = TokioIo::new(Watched::new(stream, ahead, Arc::clone(&conn)));
    let service = Service { app: Arc::clone(&app), conn: Arc::clone(&conn) };
    let mut http = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(None) // it would run while a connection is idle, too
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS)
        .serve_connection(io, service);
    let outcome = {
        let mut ends = Ends::new(&conn, ending, app.config.timeouts);
        std::future::poll_fn(|cx| {
            loop {
                if let Poll::Ready(result) = http.poll_without_shutdown(cx) {
                    return Poll::Ready(Outcome::Done(result));
                }
                if let Some(handover) = conn.take_handover() {
                    return Poll::Ready(Outcome::Handover(handover));
                }
                match ready!(ends.poll(cx)) {
                    End::Politely => Pin::new(&mut http).graceful_shutdown(),
                    End::Now(why) => return Poll::Ready(Outcome::Cut(why)),
                }
            }
        })
        .await
    };
    match outcome {
        Outcome::Handover(handover) => {
            let parts = http.into_parts();
            let (stream, unread) = parts.io.into_inner().into_inner();
            let ahead = joined(parts.read_buf, unread);
            drop((parts.service, conn, app));
            handover(Socket { stream, ahead, guard }).await;
        }
        Outcome::Done(result) => {
            note(&app, &conn, result);
            let (mut stream, _) = http.into_parts().io.into_inner().into_inner();
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, stream.shutdown()).await;
        }
        Outcome::Cut(why) => why.into_iter().for_each(|why| app.refuse(why)),
    }
}

fn note(app: &Server, conn: &Conn, result: Result<(), hyper::Error>) {
    let Err(error) = result else { return };
    tracing::debug!(peer = %conn.peer(), %error, "connection failed");
    let cut_short = error.is_incomplete_message() && !conn.progress().has_served();
    if error.is_parse() || error.is_parse_too_large() || error.is_parse_status() || cut_short {
        app.refuse(Refusal::Malformed);
    }
}

fn joined(first: Bytes, second: Bytes) -> Bytes {
    if second.is_empty() {
        return first;
    }
    if first.is_empty() { second } else { [first, second].concat().into() }
}
