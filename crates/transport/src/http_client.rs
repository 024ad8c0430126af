//! The HTTP/1.1 client: hyper-util's client and pool over [`Outbound`] connections.
//!
//! In: requests with absolute URLs. Out: responses, streamed or bounded in size. Every connection passes the address
//! check of [`Outbound`]. Redirects are returned, not followed. Time limits are the caller's.

use std::error::Error as _;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Extensions, Request, Response, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Body, Incoming};
use hyper::rt::{Executor, Read, ReadBufCursor, Write};
use hyper_util::client::legacy::{self, connect};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use crate::outbound::{Connected, Error, Outbound};

/// `User-Agent` of webhooks and documents.
pub const USER_AGENT: &str = concat!("tidewater/", env!("CARGO_PKG_VERSION"));
/// Size limit of webhook responses and documents: a decision is a line, a JWK set some kilobytes.
pub const MAX_RESPONSE_BYTES: usize = 256 * 1024;
/// Idle connections kept; further ones are closed.
const MAX_IDLE: usize = 32;
/// Age at which a pool is replaced, so that requests follow changes in DNS.
const MAX_AGE: Duration = Duration::from_secs(300);

/// Sends requests with bodies of type `B`.
#[derive(Debug)]
pub struct HttpClient<B = Full<Bytes>> {
    outbound: Outbound,
    /// None opens a connection for each request.
    idle_timeout: Option<Duration>,
    pool: Mutex<Option<Arc<Pool<B>>>>,
}

/// The connection of a response; among its extensions.
#[derive(Debug, Clone, Copy)]
pub struct Peer {
    /// Address of the server.
    pub address: SocketAddr,
    connected: Instant,
}

impl<B> HttpClient<B>
where
    B: Body<Data = Bytes> + Clone + Send + Unpin + 'static,
    B::Error: std::error::Error + Send + Sync,
{
    /// A client that reuses connections which were idle for up to `idle_timeout`. Without it, each request has a
    /// connection of its own.
    #[must_use]
    pub fn new(outbound: Outbound, idle_timeout: Option<Duration>) -> Self {
        Self { outbound, idle_timeout, pool: Mutex::default() }
    }

    /// Sends a request. Keep the whole response while reading its body: its extensions keep the connection open.
    ///
    /// A request that fails on a reused connection is repeated once on a new one, so a server may receive it twice.
    ///
    /// # Errors
    /// Those of [`Outbound::connect`], and [`Error::Http`].
    pub async fn send(&self, request: Request<B>) -> Result<Response<Incoming>, Error> {
        let started = Instant::now();
        // hyper-util repeats a request only if none of it was written.
        let result = match self.pool().send(request.clone()).await {
            Err(error) if peer(&error).is_some_and(|peer| peer.connected < started) => {
                // The other idle connections have waited even longer.
                self.pool.lock().take();
                self.pool().send(request).await
            }
            result => result,
        };
        result.map_err(|error| {
            let cause = error.source().unwrap_or(&error);
            cause.downcast_ref().cloned().unwrap_or_else(|| Error::Http(cause.to_string()))
        })
    }

    /// Sends a request and reads the response.
    ///
    /// # Errors
    /// Those of [`Self::send`]; [`Error::Body`] if the body is truncated or longer than `max_bytes`.
    pub async fn fetch(
        &self,
        request: Request<B>,
        max_bytes: usize,
    ) -> Result<Response<Bytes>, Error> {
        let (mut head, body) = self.send(request).await?.into_parts();
        let body = Limited::new(body, max_bytes).collect().await;
        head.extensions.remove::<Arc<Pool<B>>>();
        let body = body.map_err(|error| Error::Body(error.to_string()))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    fn pool(&self) -> Arc<Pool<B>> {
        let mut kept = self.pool.lock();
        if let Some(pool) = kept.as_ref().filter(|pool| pool.created.elapsed() < MAX_AGE) {
            return Arc::clone(pool);
        }
        let tasks = Arc::default();
        let client = legacy::Client::builder(Spawner(Arc::downgrade(&tasks)))
            .pool_max_idle_per_host(self.idle_timeout.map_or(0, |_| MAX_IDLE))
            .pool_idle_timeout(self.idle_timeout)
            .pool_timer(TokioTimer::new())
            .build(Connector(self.outbound.clone()));
        let pool = Arc::new(Pool { client, created: tokio::time::Instant::now(), _tasks: tasks });
        *kept = self.idle_timeout.map(|_| Arc::clone(&pool));
        pool
    }
}

/// Connections and their tasks. Dropping it closes them, including those that a stalled server keeps from finishing.
#[derive(Debug)]
struct Pool<B> {
    client: legacy::Client<Connector, B>,
    created: tokio::time::Instant,
    _tasks: Arc<Tasks>,
}

type Tasks = Mutex<Vec<AbortOnDropHandle<()>>>;

impl<B> Pool<B>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::error::Error + Send + Sync,
{
    async fn send(
        self: Arc<Self>,
        request: Request<B>,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let mut response = self.client.request(request).await?;
        response.extensions_mut().insert(self);
        Ok(response)
    }
}

fn peer(error: &legacy::Error) -> Option<Peer> {
    let mut extras = Extensions::new();
    error.connect_info()?.get_extras(&mut extras);
    extras.remove()
}

#[derive(Clone)]
struct Spawner(Weak<Tasks>);

impl Executor<BoxFuture<'static, ()>> for Spawner {
    fn execute(&self, task: BoxFuture<'static, ()>) {
        let Some(tasks) = self.0.upgrade() else { return };
        let task = AbortOnDropHandle::new(tokio::spawn(task));
        let mut tasks = tasks.lock();
        tasks.retain(|task| !task.is_finished());
        tasks.push(task);
    }
}

#[derive(Clone)]
struct Connector(Outbound);

impl tower_service::Service<Uri> for Connector {
    type Response = Stream;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Stream, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let outbound = self.0.clone();
        Box::pin(async move {
            let is_tls = uri.scheme_str() == Some("https");
            let (host, port) = uri
                .authority()
                .and_then(|authority| base::authority::split(authority.as_str()))
                .ok_or(Error::Url("the URL has no valid host and port"))?;
            let port = port.unwrap_or(if is_tls { 443 } else { 80 });
            let stream = outbound.connect(host, port, is_tls).await?;
            let peer = Peer { address: stream.server_addr()?, connected: Instant::now() };
            Ok(Stream(TokioIo::new(stream), peer))
        })
    }
}

struct Stream(TokioIo<Box<dyn Connected>>, Peer);

impl connect::Connection for Stream {
    fn connected(&self) -> connect::Connected {
        connect::Connected::new().extra(self.1)
    }
}

type IoPoll<T = ()> = Poll<io::Result<T>>;

impl Read for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: ReadBufCursor<'_>) -> IoPoll {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> IoPoll<usize> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    // Without vectored writes hyper copies each body into one buffer.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> IoPoll<usize> {
        Pin::new(&mut self.0).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> IoPoll {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
