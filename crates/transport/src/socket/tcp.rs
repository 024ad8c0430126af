//! A tokio socket as a reader and writer that never waits, with as few system calls as possible.

use std::io::{self, IoSlice, Read, Write};

use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Length from which a write ends its buffer in the kernel. Later writes would otherwise fill that up to 64 KiB, whatever
/// `TCP_NOTSENT_LOWAT` says. Shorter writes may share packets.
const RECORD_BYTES: usize = 1024;

/// Keeps tokio's record of readiness: after `WouldBlock` the socket can be waited for.
pub(super) struct NonBlocking<'a>(pub(super) &'a TcpStream);

/// Neither reads nor changes that record.
pub(super) struct Unwatched<'a>(pub(super) &'a TcpStream);

impl Read for NonBlocking<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut read = 0;
        let tried = self.0.try_io(Interest::READABLE, || {
            read = (&*SockRef::from(self.0)).read(buffer)?;
            if (1..buffer.len()).contains(&read) {
                // The socket is empty, and what comes next wakes the task: epoll is edge-triggered. Said
                // here, it need not be asked of the kernel before every wait.
                return Err(io::ErrorKind::WouldBlock.into());
            }
            Ok(())
        });
        if read > 0 { Ok(read) } else { tried.map(|()| 0) }
    }
}

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_io(Interest::WRITABLE, || Unwatched(self.0).write(bytes))
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_io(Interest::WRITABLE, || Unwatched(self.0).write_vectored(slices))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Write for Unwatched<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        SockRef::from(self.0).send_with_flags(bytes, flags(bytes.len()))
    }

    /// `send` and `sendmsg` skip the checks of the file layer, which `writev` goes through.
    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match slices {
            [bytes] => self.write(bytes),
            _ => SockRef::from(self.0).send_vectored_with_flags(
                slices,
                flags(slices.iter().map(|slice| slice.len()).sum()),
            ),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn flags(len: usize) -> libc::c_int {
    libc::MSG_NOSIGNAL | if len >= RECORD_BYTES { libc::MSG_EOR } else { 0 }
}
