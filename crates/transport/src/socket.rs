//! The connection of one client: TCP or TLS, counted for as long as it is open.
//!
//! In: sockets that have left the HTTP server. Out: bytes both ways. Closing, and the limits of connections, are the
//! callers' business; [`ConnectionGuard`] gives back what was taken from them.

mod corked;
mod tcp;
#[cfg(test)]
mod tests;
mod tls;

use std::io::{self, ErrorKind::WouldBlock, IoSlice, Read as _, Write as _};
use std::net::{IpAddr, Shutdown};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use auth::limits::ConcurrencySlot;
use bytes::Bytes;
use parking_lot::Mutex;
use prometheus::IntGauge;
use rustls::ServerConfig;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::TlsAcceptor;

pub use corked::Corked;
use tcp::{NonBlocking, Unwatched};
use tls::Session;

/// A socket that has left the HTTP server.
pub struct Socket {
    /// The connection.
    pub stream: Transport,
    /// Bytes that the client sent behind its request.
    pub ahead: Bytes,
    /// Keeps the connection counted.
    pub guard: ConnectionGuard,
}

/// A connection with or without TLS. Its methods take `&self` and do not wait, so that one task can write to many.
///
/// Bytes count as written once the kernel has them, so writes need no flush. After a partial write the next one must
/// begin with the rest: with TLS, some of it is encrypted already.
#[derive(Debug)]
pub struct Transport(Kind);

/// No larger than a socket: writers keep one in a cache line with the rest of a client.
#[derive(Debug)]
enum Kind {
    Tcp(TcpStream),
    Tls(Box<Encrypted>),
}

#[derive(Debug)]
struct Encrypted {
    tcp: TcpStream,
    session: Mutex<Session>,
}

impl From<TcpStream> for Transport {
    fn from(tcp: TcpStream) -> Self {
        Self(Kind::Tcp(tcp))
    }
}

impl Transport {
    /// Does the server's side of a TLS handshake.
    ///
    /// # Errors
    /// When the handshake fails.
    pub async fn accept(tcp: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        // Boxed, or every connection's task would keep room for a handshake.
        let (tcp, connection) = Box::pin(TlsAcceptor::from(config).accept(tcp)).await?.into_inner();
        Ok(Self::with_tls(tcp, connection.into()))
    }

    /// A TLS connection whose handshake is done.
    #[must_use]
    pub fn with_tls(tcp: TcpStream, connection: rustls::Connection) -> Self {
        let session = Mutex::new(Session::new(connection));
        Self(Kind::Tls(Box::new(Encrypted { tcp, session })))
    }

    /// The TCP socket, for its options.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        match &self.0 {
            Kind::Tcp(tcp) => tcp,
            Kind::Tls(tls) => &tls.tcp,
        }
    }

    fn tls(&self) -> Option<&Mutex<Session>> {
        match &self.0 {
            Kind::Tcp(_) => None,
            Kind::Tls(tls) => Some(&tls.session),
        }
    }

    /// Bytes at the begin of the next write that can no longer be changed.
    #[must_use]
    pub fn committed(&self) -> usize {
        self.tls().map_or(0, |tls| tls.lock().unreported())
    }

    /// The TCP socket, if it carries the bytes as they are.
    #[must_use]
    pub fn cleartext(&self) -> Option<&TcpStream> {
        self.tls().is_none().then_some(self.tcp())
    }

    /// Whether the TLS handshake chose `protocol` (ALPN, RFC 7301).
    #[must_use]
    pub fn has_negotiated(&self, protocol: &[u8]) -> bool {
        self.tls().is_some_and(|tls| tls.lock().protocol() == Some(protocol))
    }

    /// Waits until [`Self::try_read`] may have something.
    ///
    /// # Errors
    /// When the runtime is shutting down.
    pub async fn readable(&self) -> io::Result<()> {
        std::future::poll_fn(|cx| self.poll_readable(cx)).await
    }

    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.tls().is_some_and(|tls| tls.lock().has_input()) {
            return Poll::Ready(Ok(()));
        }
        self.tcp().poll_read_ready(cx)
    }

    /// Reads what is there; 0 is the end of the stream.
    ///
    /// # Errors
    /// `WouldBlock` if nothing is there; else the connection has failed.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = self.tls() else { return NonBlocking(self.tcp()).read(buffer) };
        let mut buffer = ReadBuf::new(buffer);
        tls.lock().read(&mut NonBlocking(self.tcp()), &mut buffer)?;
        Ok(buffer.filled().len())
    }

    /// Writes as much as the kernel takes.
    ///
    /// # Errors
    /// `WouldBlock` if that is nothing, until [`Self::tcp`] is writable; else the connection has failed.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.tls() {
            None => NonBlocking(self.tcp()).write_vectored(slices),
            Some(tls) => tls.lock().write(&mut NonBlocking(self.tcp()), slices),
        }
    }

    /// As [`Self::try_write_vectored`], but past tokio's record of readiness, which a walk over thousands of sockets
    /// does not have in its caches.
    ///
    /// # Errors
    /// As there, but no wake-up follows `WouldBlock`.
    #[inline]
    pub fn send(&self, bytes: &[u8]) -> io::Result<usize> {
        match self.tls() {
            None => Unwatched(self.tcp()).write(bytes),
            Some(tls) => tls.lock().write(&mut Unwatched(self.tcp()), &[IoSlice::new(bytes)]),
        }
    }

    /// Tells a TLS peer that the stream is complete, if the kernel takes that now.
    pub fn finish(&self) {
        if let Some(tls) = self.tls() {
            let _ = tls.lock().close(&mut NonBlocking(self.tcp()));
        }
    }

    /// Repeats `write` until it does not block.
    fn poll_written<T>(
        &self,
        cx: &mut Context<'_>,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            match write() {
                Err(error) if error.kind() == WouldBlock => {
                    ready!(self.tcp().poll_write_ready(cx))?;
                }
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_input(&self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.poll_readable(cx))?;
            let read = match self.tls() {
                None => self.tcp().try_read_buf(buffer).map(drop),
                Some(tls) => tls.lock().read(&mut NonBlocking(self.tcp()), buffer),
            };
            if !read.as_ref().is_err_and(|error| error.kind() == WouldBlock) {
                return Poll::Ready(read);
            }
        }
    }

    fn poll_flushed(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(tls) = self.tls() else { return Poll::Ready(Ok(())) };
        self.poll_written(cx, || tls.lock().flush(&mut NonBlocking(self.tcp())))
    }

    fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(tls) = self.tls() {
            ready!(self.poll_written(cx, || tls.lock().close(&mut NonBlocking(self.tcp()))))?;
        }
        Poll::Ready(match SockRef::from(self.tcp()).shutdown(Shutdown::Write) {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
            closed => closed,
        })
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Kind::Tcp(tcp) => Pin::new(tcp).poll_read(cx, buffer),
            Kind::Tls(_) => self.poll_input(cx, buffer),
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // Also makes a task that never blocks yield to others.
        ready!(self.tcp().poll_write_ready(cx))?;
        self.poll_written(cx, || self.try_write_vectored(slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flushed(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_closed(cx)
    }
}

/// A connection's place among all of the node. Dropped, it is given back, wherever the socket ended up.
#[derive(Debug)]
pub struct ConnectionGuard {
    _permit: OwnedSemaphorePermit,
    _address: Option<ConcurrencySlot<IpAddr>>,
    open: IntGauge,
}

impl ConnectionGuard {
    /// Counts a connection in `open` that holds `permit` and `address`.
    #[must_use]
    pub fn new(
        permit: OwnedSemaphorePermit,
        address: ConcurrencySlot<IpAddr>,
        open: &IntGauge,
    ) -> Self {
        open.inc();
        // Exempt addresses hold nothing that must be given back.
        let address = Some(address).filter(|slot| !slot.is_free());
        Self { _permit: permit, _address: address, open: open.clone() }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.open.dec();
    }
}
