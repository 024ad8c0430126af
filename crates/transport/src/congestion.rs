//! The congestion control of viewers' TCP sockets.
//!
//! Linux's default, CUBIC, takes every lost packet for congestion, and delivers about 1.5 Mbit/s at 80 ms and 1 % loss.
//! BBR does not. Any process may select it once the module `tcp_bbr` is loaded.

use std::io;

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::TcpStream;

/// The name of BBR in the kernel.
pub const BBR: &str = "bbr";

/// Selects an algorithm for an accepted connection, unless its peer is on this host. A listener does not pass its
/// algorithm on where a route names another. If the host lacks it, the connection keeps the default: see [`effective`].
pub fn select(tcp: &TcpStream, algorithm: &str) {
    if tcp.peer_addr().is_ok_and(|peer| !peer.ip().to_canonical().is_loopback()) {
        let _ = SockRef::from(tcp).set_tcp_congestion(algorithm.as_bytes());
    }
}

/// The algorithm that a connection gets when `wanted` is selected, or none is.
///
/// # Errors
/// If no socket can be opened.
pub fn effective(wanted: Option<&str>) -> io::Result<String> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    if let Some(wanted) = wanted {
        let _ = socket.set_tcp_congestion(wanted.as_bytes());
    }
    name(&socket)
}

/// Makes BBR search for bandwidth as in a new connection, before the rate is to rise. It remembers a slow period for as
/// long as the application sends little, and then needs eight round trips for every 25 %. After a loss at the end of a
/// burst, its estimate can even fall to a tenth of the link's rate.
///
/// It is for probes only. Repeated after every backlog, its large window overflows the queue of a link that has little
/// to spare, and the losses cost more than the search gains.
pub fn restart(tcp: &TcpStream) {
    let socket = SockRef::from(tcp);
    if name(&socket).is_ok_and(|name| name == BBR) {
        // The kernel initialises an algorithm only when it changes. Reno is always available.
        let _ = socket.set_tcp_congestion(b"reno");
        let _ = socket.set_tcp_congestion(BBR.as_bytes());
    }
}

fn name(socket: &Socket) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&socket.tcp_congestion()?).trim_end_matches('\0').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_algorithm_leaves_the_default() {
        assert_eq!(effective(Some("reno")).unwrap(), "reno");
        assert_eq!(effective(Some("no-such-thing")).unwrap(), effective(None).unwrap());
    }
}
