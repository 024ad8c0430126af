//! Bytes of a connection that its session has not taken yet.

use std::io;

use futures_util::FutureExt as _;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep_until};
use transport::socket::Transport;

/// Size of one read.
const READ_BYTES: usize = 16 * 1024;
/// Most bytes that [`Input::discard`] reads.
const LINGER_BYTES: usize = 4 * 1024 * 1024;

/// Bytes read and not yet taken by the session.
pub(super) struct Input {
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    /// Bytes read since the socket was last empty.
    burst: usize,
}

impl Input {
    pub(super) fn new() -> Self {
        Self { buffer: vec![0; READ_BYTES].into(), start: 0, end: 0, burst: 0 }
    }

    /// Bytes that the session has not taken yet.
    pub(super) fn unread(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Whether [`Input::read`] can read anything.
    pub(super) fn has_space(&self) -> bool {
        self.end - self.start < self.buffer.len()
    }

    /// Notes that the session took this many bytes.
    pub(super) fn advance(&mut self, bytes: usize) {
        self.start += bytes;
    }

    /// Reads once. 0 is the end of the connection, provided there was space. Cancel-safe.
    pub(super) async fn read(&mut self, stream: &mut Transport) -> io::Result<usize> {
        self.buffer.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        let bytes = stream.read(&mut self.buffer[self.end..]).await?;
        self.end += bytes;
        self.burst += bytes;
        Ok(bytes)
    }

    /// As [`Self::read`]. If the socket is empty, `pause` gets the bytes read since it last was, and may defer the read.
    pub(super) async fn read_paced(
        &mut self,
        stream: &mut Transport,
        pause: impl FnOnce(usize) -> Option<Instant>,
    ) -> io::Result<usize> {
        if let Some(read) = self.read(stream).now_or_never() {
            return read;
        }
        if let Some(end) = pause(std::mem::take(&mut self.burst)) {
            sleep_until(end).await;
        }
        self.read(stream).await
    }

    /// Reads and throws away until the end of the connection or [`LINGER_BYTES`]: closing a socket with
    /// unread input would destroy the last answer on its way (RFC 1122 section 4.2.2.13).
    pub(super) async fn discard(&mut self, stream: &mut Transport) -> io::Result<()> {
        let mut left = LINGER_BYTES;
        while left > 0 {
            match stream.read(&mut self.buffer).await? {
                0 => break,
                bytes => left = left.saturating_sub(bytes),
            }
        }
        Ok(())
    }
}
