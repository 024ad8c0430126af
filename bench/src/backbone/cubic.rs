//! A TCP Cubic flow from the origin's host to the edge's that sends as much as it can.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Context, Result};
use socket2::SockRef;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;

use super::network::{NEIGHBOUR, Network};
use crate::net;

const WRITE_BYTES: usize = 64 * 1024;

/// The flow; it ends with the value.
pub(super) struct Flow {
    received: Arc<AtomicU64>,
    _runtime: Runtime,
}

impl Flow {
    pub(super) fn start(network: &Network) -> Result<Self> {
        let runtime = network.edge.runtime(|| {})?;
        let sender = network.origin.within(|| Ok(TcpSocket::new_v4()?))?;
        let cubic = SockRef::from(&sender).set_tcp_congestion(b"cubic");
        cubic.context("TCP Cubic is unavailable; load the module tcp_cubic")?;
        let listener = network.edge.within(|| Ok(TcpSocket::new_v4()?))?;
        listener.bind(SocketAddr::from((NEIGHBOUR, 0)))?;
        let (mut sender, (receiver, _)) = runtime.block_on(async {
            let listener = listener.listen(1)?;
            tokio::try_join!(sender.connect(listener.local_addr()?), listener.accept())
        })?;
        runtime.spawn(async move {
            let bytes = vec![0; WRITE_BYTES];
            while sender.write_all(&bytes).await.is_ok() {}
        });
        let received = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&received);
        runtime.spawn(async move {
            while let Ok(count @ 1..) = net::discard(&receiver, usize::MAX).await {
                counter.fetch_add(count as u64, Relaxed);
            }
        });
        Ok(Self { received, _runtime: runtime })
    }

    /// Bytes received so far.
    pub(super) fn bytes(&self) -> u64 {
        self.received.load(Relaxed)
    }
}
