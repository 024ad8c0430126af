//! The answer to connections over a limit: 429 or 503 with Retry-After, or an event stream that says the same.
//!
//! In: sockets that were accepted and are not to be served. Out: a short answer and the end. Of the request only
//! the head is read, since an EventSource gives up for good after any status but 200 (WHATWG HTML, 9.2.2). An
//! answer costs less than serving but not nothing, so only some connections at a time get one; the others are
//! closed, as are those that would first need TLS.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;
use wire::room::Server;
use wire::room::model::Bye;

use chat::edge::CloseReason;
use chat::edge::last_event;

/// Connections that are told at once why they are closed; further ones are closed without a word.
const MAX_TOLD: usize = 256;
/// Time for one to send its request and to receive the answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// Time for the head of the request.
const HEAD_TIMEOUT: Duration = Duration::from_millis(500);
/// Bytes of the request that are looked at.
const MAX_HEAD_BYTES: usize = 4 << 10;
const MAX_HEADERS: usize = 64;
/// The media type that an EventSource accepts.
const EVENTS: &[u8] = b"text/event-stream";
/// Clients that were refused together connect again over this time.
const SPREAD_MS: u32 = 2_000;

/// Tells connections why they are not served.
#[derive(Debug)]
pub(crate) struct Turned {
    permits: Arc<Semaphore>,
    tasks: TaskTracker,
    is_tls: bool,
}

impl Turned {
    pub(crate) fn new(tasks: TaskTracker, is_tls: bool) -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_TOLD)), tasks, is_tls }
    }

    /// Ends a connection with `why`, and when to come again.
    pub(super) fn away(&self, mut tcp: TcpStream, status: StatusCode, why: &str, retry_s: u32) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else { return };
        if self.is_tls {
            return;
        }
        let refusal = refusal(status, why, retry_s);
        self.tasks.spawn(async move {
            let notifier = async {
                let is_event_source = tokio::time::timeout(HEAD_TIMEOUT, is_event_source(&mut tcp));
                let answer = match is_event_source.await {
                    Ok(Ok(true)) => retry_later(retry_s),
                    _ => refusal,
                };
                tcp.write_all(answer.as_bytes()).await?;
                tcp.shutdown().await?;
                // Closing with input unread would destroy the answer on its way (RFC 1122, 4.2.2.13).
                let mut ignored = [0; 1024];
                while tcp.read(&mut ignored).await? > 0 {}
                Ok::<_, std::io::Error>(())
            };
            // A peer that does not read the answer is no error.
            let _ = tokio::time::timeout(PATIENCE, notifier).await;
            drop(permit);
        });
    }
}

/// Reads the head of a request, and whether an EventSource sent it.
async fn is_event_source(tcp: &mut TcpStream) -> std::io::Result<bool> {
    let mut head = Vec::with_capacity(MAX_HEAD_BYTES);
    while head.len() < MAX_HEAD_BYTES && !head.ends_with(b"\r\n\r\n") {
        let missing = MAX_HEAD_BYTES - head.len();
        if (&mut *tcp).take(missing as u64).read_buf(&mut head).await? == 0 {
            break;
        }
    }
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    // A malformed head does not matter to a refusal.
    let _ = request.parse(&head);
    let mut headers = request.headers.iter();
    Ok(headers.any(|header| header.name.eq_ignore_ascii_case("accept") && header.value == EVENTS))
}

/// An event stream that ends at once and says when to connect again.
fn retry_later(retry_s: u32) -> String {
    let after_ms = retry_s.saturating_mul(1000).saturating_add(rand::random::<u32>() % SPREAD_MS);
    let code = CloseReason::TooMany.code().map_or(0, u32::from);
    let bye = Server::Bye(Bye { code, after_ms: Some(after_ms), edges: Vec::new() });
    let event = last_event(&bye, after_ms);
    format!(
        "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ncache-control: no-store\r\n\
         access-control-allow-origin: *\r\nx-accel-buffering: no\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{}",
        event.len(),
        String::from_utf8_lossy(&event)
    )
}

fn refusal(status: StatusCode, why: &str, retry_s: u32) -> String {
    let problem = json!({
        "type": "about:blank",
        "title": status.canonical_reason(),
        "status": status.as_u16(),
        "detail": why,
    });
    let problem = problem.to_string();
    format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/problem+json\r\n\
         cache-control: no-store\r\naccess-control-allow-origin: *\r\nretry-after: {retry_s}\r\n\
         content-length: {}\r\nconnection: close\r\n\r\n{problem}",
        problem.len()
    )
}
