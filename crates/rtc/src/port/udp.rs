//! The UDP socket of the media port: batched reads, and segmentation offload for writes.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::{Input, Packet, Routes, Way, is_stun};

/// Requested size of both kernel buffers; the system's maximum caps it.
const KERNEL_BUFFER_BYTES: usize = 8 << 20;
/// Buffers of one read. Each takes datagrams that the kernel has coalesced.
const BATCH: usize = 16;
const BUFFER_BYTES: usize = 64 << 10;
/// Longest packet that is read; str0m's own limit.
pub(super) const MAX_PACKET_BYTES: usize = 2_000;

#[derive(Debug)]
pub(crate) struct Udp {
    socket: UdpSocket,
    state: UdpSocketState,
    is_ipv6: bool,
}

impl Udp {
    pub(super) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub(super) fn bind(address: SocketAddr) -> io::Result<Self> {
        let (socket, address) = wire::endpoint::dual_stack_socket(address, socket2::Type::DGRAM)?;
        socket.set_recv_buffer_size(KERNEL_BUFFER_BYTES)?;
        socket.set_send_buffer_size(KERNEL_BUFFER_BYTES)?;
        socket.bind(&address.into())?;
        let state = UdpSocketState::new((&socket).into())?;
        Ok(Self { socket: UdpSocket::from_std(socket.into())?, state, is_ipv6: address.is_ipv6() })
    }

    /// Datagrams that one call can send.
    pub(crate) fn max_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    /// Sends `contents` as datagrams of `segment_bytes`. Returns false if the kernel's buffer is full; other failures
    /// are losses.
    pub(crate) fn try_send(
        &self,
        to: SocketAddr,
        from: Option<IpAddr>,
        contents: &[u8],
        segment_bytes: usize,
    ) -> bool {
        let destination = match to {
            SocketAddr::V4(v4) if self.is_ipv6 => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
            to => to,
        };
        let segment_size = Some(segment_bytes).filter(|bytes| *bytes < contents.len());
        let transmit = Transmit { destination, ecn: None, contents, segment_size, src_ip: from };
        let sent = self
            .socket
            .try_io(Interest::WRITABLE, || self.state.try_send((&self.socket).into(), &transmit));
        !sent.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    pub(crate) async fn writable(&self) {
        let _ = self.socket.writable().await;
    }
}

/// Passes datagrams to their sessions. Those for a full inbox are dropped.
pub(super) async fn read(udp: Arc<Udp>, routes: Arc<Routes>) {
    // Until then, an unused port costs no memory.
    let _ = udp.socket.readable().await;
    let (mut memory, mut metas) = (vec![0; BATCH * BUFFER_BYTES], [RecvMeta::default(); BATCH]);
    loop {
        let receive = || {
            let mut buffers = Vec::from_iter(memory.chunks_mut(BUFFER_BYTES).map(IoSliceMut::new));
            udp.state.recv((&udp.socket).into(), &mut buffers, &mut metas)
        };
        let count = udp.socket.async_io(Interest::READABLE, receive).await.unwrap_or(0);
        let at = Instant::now();
        for (meta, buffer) in metas[..count].iter().zip(memory.chunks(BUFFER_BYTES)) {
            let mut from = meta.addr;
            from.set_ip(from.ip().to_canonical());
            for bytes in buffer[..meta.len]
                .chunks(meta.stride.max(1))
                .filter(|it| it.len() <= MAX_PACKET_BYTES)
            {
                let inbox = match is_stun(bytes) {
                    true => routes.named_by(bytes),
                    false => routes.by_address.read().get(&from).cloned(),
                };
                if let Some(inbox) = inbox {
                    let packet =
                        Packet { bytes: bytes.to_vec(), from, way: Way::Udp(meta.dst_ip), at };
                    let _ = inbox.try_send(Input::Packet(packet));
                } else if let Some(response) = routes.reflexive.receive(bytes, from) {
                    udp.try_send(from, meta.dst_ip, &response, response.len());
                }
            }
        }
        tokio::task::coop::consume_budget().await;
    }
}
