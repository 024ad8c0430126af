//! A connection whose TLS records leave together.
//!
//! HTTP/2 flushes after each frame of 16 KB, which costs a system call and a packet each. Here its flushes do nothing,
//! and the task that drives it sends what has collected whenever it is about to wait.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Transport;
use super::tcp::NonBlocking;

/// A [`Transport`] that collects writes until [`Self::poll_uncork`]. Clones share it, within one task.
#[derive(Debug, Clone)]
pub struct Corked(Arc<Transport>);

impl Corked {
    /// Collects the writes to `stream`, if it uses TLS.
    #[must_use]
    pub fn new(stream: Transport) -> Self {
        Self(Arc::new(stream))
    }

    /// The socket, for its options.
    #[must_use]
    pub fn tcp(&self) -> &tokio::net::TcpStream {
        self.0.tcp()
    }

    /// Sends what has collected.
    pub fn poll_uncork(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_flushed(cx)
    }
}

impl AsyncRead for Corked {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.poll_input(cx, buffer)
    }
}

impl AsyncWrite for Corked {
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
        let stream = &*self.0;
        ready!(stream.tcp().poll_write_ready(cx))?;
        stream.poll_written(cx, || match stream.tls() {
            None => stream.try_write_vectored(slices),
            Some(tls) => tls.lock().queue(&mut NonBlocking(stream.tcp()), slices),
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_closed(cx)
    }
}
