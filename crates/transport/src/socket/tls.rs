//! A TLS connection after its handshake, with the write semantics of a plain socket.
//!
//! rustls takes bytes that the socket may not take, and keeps their records. Such bytes are reported as unwritten
//! here, so the caller comes back with them as it would for TCP, and its limits on slow readers apply.

use std::io::ErrorKind::{InvalidData, UnexpectedEof, WouldBlock, WriteZero};
use std::io::{self, BufRead as _, IoSlice, Read, Write};

use rustls::Connection;
use tokio::io::ReadBuf;

/// Most bytes encrypted for one system call, and so kept for a client that does not read.
const BATCH_BYTES: usize = 120 * 1024;
/// The same for [`Session::queue`] after the socket was full. What waits here cannot be cancelled, and hides a slow link.
const CONGESTED_BATCH_BYTES: usize = 16 * 1024;
/// Most bytes that rustls copies at once. Above it glibc 2.36 uses `rep movsb`, which on AMD Zen 3 is 15 times slower
/// if the target lies a few bytes past the source within a page, as it does behind a record's header.
const PIECE_BYTES: usize = 2048;
/// Enough pieces for a batch, with as many short slices between them.
const MAX_PIECES: usize = 2 * BATCH_BYTES / PIECE_BYTES;

#[derive(Debug)]
pub(super) struct Session {
    connection: Connection,
    /// Bytes that are encrypted but not yet reported as written. The next write begins with them.
    unreported: usize,
    /// Most bytes that [`Self::queue`] collects. It grows by what the socket takes without filling up.
    queue_limit: usize,
}

impl Session {
    pub(super) fn new(mut connection: Connection) -> Self {
        connection.set_buffer_limit(Some(BATCH_BYTES));
        Self { connection, unreported: 0, queue_limit: BATCH_BYTES }
    }

    pub(super) fn protocol(&self) -> Option<&[u8]> {
        self.connection.alpn_protocol()
    }

    pub(super) fn unreported(&self) -> usize {
        self.unreported
    }

    /// Whether a read has a result without the socket.
    pub(super) fn has_input(&self) -> bool {
        !self.connection.wants_read()
    }

    /// Reads from one record; nothing at the end of the stream.
    pub(super) fn read(
        &mut self,
        socket: &mut (impl Read + Write),
        buffer: &mut ReadBuf<'_>,
    ) -> io::Result<()> {
        while self.connection.wants_read() && self.connection.read_tls(socket)? > 0 {
            if let Err(error) = self.connection.process_new_packets() {
                // The alert tells the peer why.
                let _ = self.flush(socket);
                return Err(io::Error::new(InvalidData, error));
            }
        }
        let mut reader = self.connection.reader();
        let record = match reader.fill_buf() {
            // Players leave without close_notify; their protocols show a message that was cut short.
            Err(error) if error.kind() == UnexpectedEof => return Ok(()),
            record => record?,
        };
        let count = record.len().min(buffer.remaining());
        buffer.put_slice(&record[..count]);
        reader.consume(count);
        Ok(())
    }

    /// Writes one batch. Its last byte is reported only when the socket has all its records.
    pub(super) fn write(
        &mut self,
        socket: &mut impl Write,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        let is_new = self.unreported == 0;
        if is_new {
            self.flush(socket)?;
            self.unreported = self.encrypt(slices)?;
        }
        let sent = self.send_records(socket)?;
        let mut written = self.unreported;
        if self.connection.wants_write() {
            // One byte of a new batch commits the caller to the rest of it.
            written = sent.max(usize::from(is_new)).min(written.saturating_sub(1));
            if written == 0 {
                return Err(WouldBlock.into());
            }
        }
        let written = written.min(slices.iter().map(|slice| slice.len()).sum());
        self.unreported -= written;
        Ok(written)
    }

    /// Encrypts, and sends only when a batch is full. [`Self::flush`] must follow.
    pub(super) fn queue(
        &mut self,
        socket: &mut impl Write,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        loop {
            self.connection.set_buffer_limit(Some(self.queue_limit));
            let queued = self.encrypt(slices)?;
            if queued > 0 || !self.connection.wants_write() {
                return Ok(queued);
            }
            if self.send_records(socket)? == 0 {
                return Err(WouldBlock.into());
            }
        }
    }

    /// Sends all records, or fails with `WouldBlock`.
    pub(super) fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        self.send_records(socket)?;
        if self.connection.wants_write() { Err(WouldBlock.into()) } else { Ok(()) }
    }

    /// As [`Self::flush`], with close_notify at the end.
    pub(super) fn close(&mut self, socket: &mut impl Write) -> io::Result<()> {
        self.connection.send_close_notify();
        self.flush(socket)
    }

    /// Makes records of as many bytes as the buffer's limit allows; returns that number.
    fn encrypt(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if slices.iter().all(|slice| slice.len() <= PIECE_BYTES) {
            return self.connection.writer().write_vectored(slices);
        }
        let all = slices.iter().flat_map(|slice| slice.chunks(PIECE_BYTES));
        let mut pieces = Vec::with_capacity(MAX_PIECES);
        pieces.extend(all.take(MAX_PIECES).map(IoSlice::new));
        self.connection.writer().write_vectored(&pieces)
    }

    /// Sends until no record is left or the socket is full; returns the bytes it took.
    fn send_records(&mut self, socket: &mut impl Write) -> io::Result<usize> {
        let mut sent = 0;
        while self.connection.wants_write() {
            match self.connection.write_tls(socket) {
                Ok(0) => return Err(WriteZero.into()),
                Ok(count) => sent += count,
                Err(error) if error.kind() == WouldBlock => {
                    self.queue_limit = CONGESTED_BATCH_BYTES;
                    return Ok(sent);
                }
                Err(error) => return Err(error),
            }
        }
        self.queue_limit = BATCH_BYTES.min(self.queue_limit + sent);
        Ok(sent)
    }
}
