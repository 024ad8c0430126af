//! The sockets of the SRT port.
//!
//! A caller accepts responses only from the address that it has called, but the library lets the kernel choose the source
//! address. So a wildcard is bound as each of the host's addresses, also those that are added later.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use futures_util::future::select_all;
use nix::ifaddrs::getifaddrs;
use rsrt::{SrtError, SrtListener, SrtOptions, SrtSocket};
use tokio::time::{Interval, MissedTickBehavior, interval};
use tracing::{debug, info, warn};

/// A host that starts with more addresses gets one wildcard socket. Later ones beyond it are not served.
const MAX_ADDRESSES: usize = 256;
/// Interval at which the host's addresses are read. Callers repeat their handshake for 3 s.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Listeners {
    address: SocketAddr,
    options: SrtOptions,
    /// Never empty.
    bound: Vec<SrtListener>,
    /// None if one socket serves the address.
    scans: Option<Interval>,
    /// Number of addresses beyond [`MAX_ADDRESSES`] at the last scan.
    unserved: usize,
}

impl Listeners {
    pub(super) async fn bind(address: SocketAddr, options: SrtOptions) -> Result<Self, SrtError> {
        let ips = match address.ip().is_unspecified() && address.port() != 0 {
            true => host_addresses().await,
            false => Ok(Vec::new()),
        };
        let ips = ips.inspect_err(|error| info!(%error, "SRT responds from one address per route"));
        let Some(ips) = ips.ok().filter(|ips| (1..=MAX_ADDRESSES).contains(&ips.len())) else {
            let only = SrtListener::bind(address, options.clone()).await?;
            let address = only.local_addr().into();
            return Ok(Self { address, options, bound: vec![only], scans: None, unserved: 0 });
        };
        let mut bound = Vec::new();
        for ip in ips {
            bound.push(SrtListener::bind((ip, address.port()), options.clone()).await?);
        }
        let mut scans = interval(SCAN_INTERVAL);
        scans.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Self { address, options, bound, scans: Some(scans), unserved: 0 })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The next caller at any address. Cancel-safe.
    pub(super) async fn accept(&mut self) -> Result<(SrtSocket, SocketAddrV4), SrtError> {
        loop {
            let callers = select_all(self.bound.iter_mut().map(|it| Box::pin(it.accept())));
            let Some(scans) = &mut self.scans else { return callers.await.0 };
            tokio::select! {
                (accepted, ..) = callers => return accepted,
                _ = scans.tick() => {}
            }
            self.bind_new_addresses().await;
        }
    }

    async fn bind_new_addresses(&mut self) {
        let Ok(mut ips) = host_addresses().await else { return };
        // The socket of a floating address is kept for its return while there is room.
        let is_gone = |it: &SrtListener| !ips.contains(it.local_addr().ip());
        if self.bound.len() == MAX_ADDRESSES
            && let Some(gone) = self.bound.iter().position(is_gone)
        {
            self.bound.swap_remove(gone);
        }
        ips.retain(|ip| self.bound.iter().all(|it| it.local_addr().ip() != ip));
        let unserved = ips.split_off(ips.len().min(MAX_ADDRESSES - self.bound.len()));
        if unserved.len() > std::mem::replace(&mut self.unserved, unserved.len()) {
            warn!(?unserved, "SRT serves at most {MAX_ADDRESSES} addresses; restart to serve more");
        }
        for ip in ips {
            match SrtListener::bind((ip, self.address.port()), self.options.clone()).await {
                Ok(listener) => self.bound.push(listener),
                Err(error) => debug!(%ip, %error, "cannot listen for SRT at a new address"),
            }
        }
    }
}

async fn host_addresses() -> io::Result<Vec<Ipv4Addr>> {
    let read = || {
        let ips = getifaddrs()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
        let mut ips: Vec<_> = ips.collect();
        ips.sort_unstable();
        ips.dedup();
        Ok(ips)
    };
    tokio::task::spawn_blocking(read).await?
}
