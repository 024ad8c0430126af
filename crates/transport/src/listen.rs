//! TCP listeners. `[::]` takes IPv4 and IPv6, whatever `net.ipv6.bindv6only` says, and IPv4 alone on a host without IPv6.

use std::io;
use std::net::SocketAddr;

use socket2::Type;
use tokio::net::{TcpListener, TcpStream};

/// Connections that the kernel queues; capped by `net.core.somaxconn`.
const BACKLOG: i32 = 4096;

/// Listens on `address`. Must be called within a tokio runtime.
///
/// # Errors
/// Those of the system; for a privileged port with the remedy.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let (socket, address) = wire::endpoint::dual_stack_socket(address, Type::STREAM)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into()).map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied if address.port() < 1024 => io::Error::new(
            error.kind(),
            format!("{error}; ports below 1024 need root or CAP_NET_BIND_SERVICE"),
        ),
        _ => error,
    })?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket.into())
}

/// The next connection. An IPv4 peer has its IPv4 address, on an IPv6 socket too. Cancel-safe.
///
/// # Errors
/// Those of `accept`.
pub async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (socket, mut peer) = listener.accept().await?;
    peer.set_ip(peer.ip().to_canonical());
    Ok((socket, peer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wildcard_listener_sees_ipv4_peers_as_such() {
        let listener = bind("[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        assert_eq!(accept(&listener).await.unwrap().1, client.local_addr().unwrap());
    }
}
