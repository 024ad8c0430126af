//! Test of the UDP path to a control node, before this machine has a certificate.
//!
//! A QUIC endpoint responds to a packet of an unknown version with the versions that it has (RFC 9000 section 6). The
//! packet is as large as a node's first, so a path that drops large ones fails too.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::{UdpSocket, lookup_host};
use tokio::time::timeout;

const PACKET_BYTES: usize = 1216;
/// A long header, and a version that is never assigned (RFC 9000 section 15).
const HEADER: [u8; 5] = [0xc0, 0x1a, 0x2a, 0x3a, 0x4a];
const ATTEMPTS: u32 = 10;
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(400);

/// Makes an `attempt` at each of the `candidates`, as `host:port`, that responds, until one succeeds. An address may
/// belong to another machine by now.
///
/// # Errors
/// Those of the attempts, or that none responds.
pub(super) async fn first_success<T>(
    candidates: &[String],
    listen: SocketAddr,
    attempt: impl AsyncFn(SocketAddr) -> anyhow::Result<T>,
) -> anyhow::Result<(SocketAddr, T)> {
    let (mut failures, mut errors) = (Vec::new(), Vec::new());
    for candidate in candidates {
        let addresses = lookup_host(candidate).await;
        let addresses = addresses.map_err(|error| failures.push(format!("{candidate} ({error})")));
        for address in addresses.into_iter().flatten() {
            match test(address, listen).await {
                Ok(()) => match attempt(address).await {
                    Ok(result) => return Ok((address, result)),
                    Err(error) => errors.push(format!("{error:#}")),
                },
                Err(error) => failures.push(format!("{address}/udp ({error})")),
            }
        }
    }
    anyhow::ensure!(errors.is_empty(), "{}", errors.join("\n"));
    anyhow::bail!(
        "cannot reach {}; the token is unused. Open that port for UDP and TCP, on a path with an \
         MTU of at least 1280; from another network, pass a control node's public address with --via",
        failures.join(", ")
    )
}

/// Sends from `listen` if that is free, since a firewall may admit only that port.
pub(super) async fn test(target: SocketAddr, listen: SocketAddr) -> io::Result<()> {
    let ip = match target {
        _ if !listen.ip().is_unspecified() => listen.ip(),
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind(&[(ip, listen.port()).into(), SocketAddr::new(ip, 0)][..]).await?;
    socket.connect(target).await?;
    let id = rand::random::<[u8; 8]>();
    let mut packet = [&HEADER[..], &[8], &id, &[8], &id].concat();
    packet.resize(PACKET_BYTES, 0);
    let mut response = [0; 64];
    for _ in 0..ATTEMPTS {
        socket.send(&packet).await?;
        if let Ok(received) = timeout(ATTEMPT_INTERVAL, socket.recv(&mut response)).await
            && response[..received?].windows(id.len()).any(|bytes| bytes == id)
        {
            return Ok(());
        }
    }
    Err(io::Error::other("no response"))
}
