//! A socket that is read in large blocks.
//!
//! rustls reads 4 KiB at a time, which takes 13 system calls for a part of 50 KB. The sockets of a thread share one
//! buffer, so it stays in the CPU's cache and an idle connection owns none.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

const BLOCK_BYTES: usize = 128 << 10;

thread_local! {
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

pub(super) struct Buffered {
    tcp: TcpStream,
    block: Vec<u8>,
    consumed: usize,
}

impl Buffered {
    pub(super) fn new(tcp: TcpStream) -> Self {
        Self { tcp, block: Vec::new(), consumed: 0 }
    }
}

impl AsyncRead for Buffered {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { tcp, block, consumed } = self.get_mut();
        let mut result = Poll::Ready(Ok(()));
        if block.is_empty() {
            ready!(tcp.poll_read_ready(cx))?;
            *block = SPARE.take();
            block.reserve(BLOCK_BYTES);
            result = pin!(tcp.read_buf(block)).poll(cx).map_ok(drop);
        }
        let count = out.remaining().min(block.len() - *consumed);
        out.put_slice(&block[*consumed..][..count]);
        *consumed += count;
        if *consumed == block.len() {
            *consumed = 0;
            block.clear();
            SPARE.set(std::mem::take(block));
        }
        result
    }
}

impl AsyncWrite for Buffered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn interleaved_sockets_keep_their_own_bytes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut sockets = Vec::new();
        for text in ["abc", "xyz"] {
            let tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            listener.accept().await.unwrap().0.write_all(text.as_bytes()).await.unwrap();
            sockets.push(Buffered::new(tcp));
        }
        for (turn, expected) in "axbycz".bytes().enumerate() {
            assert_eq!(sockets[turn % 2].read_u8().await.unwrap(), expected);
        }
        assert_eq!(sockets[0].read(&mut [0]).await.unwrap(), 0);
    }
}
