//! A UDP socket that reads and writes in batches, and responds from the address that was called.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::{Domain, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use crate::Datagrams;

/// Requested size of the kernel's buffers; the system's maximum caps it.
const KERNEL_BUFFER_BYTES: usize = 16 << 20;
/// Pause between reads, so that a wake-up handles many packets, and the kernel buffer that allows it at 1 Gbit/s.
const READ_PAUSE: Duration = Duration::from_millis(3);
const PAUSE_BUFFER_BYTES: usize = 4 << 20;
/// Messages of one read, and the size of each: the kernel may join datagrams.
const READ_MESSAGES: usize = 16;
const MESSAGE_BYTES: usize = 64 << 10;
/// Datagrams of one write.
const WRITE_DATAGRAMS: usize = 32;

pub(crate) struct Udp {
    socket: UdpSocket,
    state: UdpSocketState,
    may_pause: bool,
}

/// The two ends of a connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Path {
    pub(crate) peer: SocketAddr,
    pub(crate) local: Option<IpAddr>,
}

/// The buffer of a socket's only reader.
pub(crate) struct ReadBuffer(Vec<u8>);

impl Default for ReadBuffer {
    fn default() -> Self {
        Self(vec![0; READ_MESSAGES * MESSAGE_BYTES])
    }
}

impl Udp {
    /// `[::]` also receives IPv4, and only that on a host without IPv6.
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = match socket2::Socket::new(Domain::for_address(address), Type::DGRAM, None) {
            Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => {
                return Self::bind(([0; 4], address.port()).into());
            }
            socket => socket?,
        };
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_recv_buffer_size(KERNEL_BUFFER_BYTES)?;
        socket.set_send_buffer_size(KERNEL_BUFFER_BYTES)?;
        socket.bind(&address.into())?;
        let may_pause = socket.recv_buffer_size()? >= PAUSE_BUFFER_BYTES;
        let state = UdpSocketState::new((&socket).into())?;
        Ok(Self { socket: UdpSocket::from_std(socket.into())?, state, may_pause })
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Waits for datagrams, and passes each to `take`. Cancel-safe.
    pub(crate) async fn read(&self, buffer: &mut ReadBuffer, mut take: impl FnMut(Path, &[u8])) {
        let mut metas = [RecvMeta::default(); READ_MESSAGES];
        let read = self.socket.async_io(Interest::READABLE, || {
            let mut slices =
                Vec::from_iter(buffer.0.chunks_mut(MESSAGE_BYTES).map(IoSliceMut::new));
            self.state.recv((&self.socket).into(), &mut slices, &mut metas)
        });
        // An error of an unconnected socket is transient, such as a lack of memory.
        let count = read.await.unwrap_or(0);
        for (meta, bytes) in metas[..count].iter().zip(buffer.0.chunks(MESSAGE_BYTES)) {
            let path = Path { peer: meta.addr, local: meta.dst_ip };
            bytes[..meta.len].chunks(meta.stride.max(1)).for_each(|datagram| take(path, datagram));
        }
        match count == 0 || (count < READ_MESSAGES && self.may_pause) {
            true => tokio::time::sleep(READ_PAUSE).await,
            false => tokio::task::consume_budget().await,
        }
    }

    /// Sends and clears `datagrams`. One that the kernel does not take is lost like any other.
    pub(crate) fn write(&self, path: Path, datagrams: &mut Datagrams) {
        for (contents, size) in
            datagrams.batches(self.state.max_gso_segments().min(WRITE_DATAGRAMS))
        {
            let (destination, src_ip) = (path.peer, path.local);
            let segment_size = Some(size).filter(|size| *size < contents.len());
            let transmit = Transmit { destination, ecn: None, contents, segment_size, src_ip };
            let _ = self.state.try_send((&self.socket).into(), &transmit);
        }
        datagrams.clear();
    }
}
