//! The congestion control of viewers' TCP sockets.
//!
//! Linux's default, CUBIC, takes every lost packet for congestion, and delivers about 1.5 Mbit/s at 80 ms and 1 % loss.
//! BBR does not. Any process may select it once the module `tcp_bbr` is loaded.

use std::io;
use std::time::{Duration, Instant};

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::TcpStream;

/// The name of BBR in the kernel.
pub const BBR: &str = "bbr";

/// Least time between two restarts, and the age from which a [`Backlog`] is more than the repair of a loss.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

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

/// Makes BBR search for bandwidth as in a new connection. See [`Backlog`].
pub fn restart(tcp: &TcpStream) {
    let socket = SockRef::from(tcp);
    if name(&socket).is_ok_and(|name| name == BBR) {
        // The kernel initialises an algorithm only when it changes. Reno is always available.
        let _ = socket.set_tcp_congestion(b"reno");
        let _ = socket.set_tcp_congestion(BBR.as_bytes());
    }
}

/// Decides when a connection needs a [`restart`].
///
/// Live media leaves a link idle most of the time. BBR keeps its estimate meanwhile, but lets it expire, so that the
/// next sample with bytes waiting replaces it. After a loss, that can be a fiftieth of the link's rate, and BBR then
/// needs eight round trips for every 25 %. In its start-up phase it never lowers its rate, and only a backlog ends that
/// phase. So it is restarted after each backlog, and once in a long one.
///
/// It is not restarted when a backlog begins: that is often during the repair of a loss, when BBR would forget the
/// window to which it is about to return.
#[derive(Debug, Default)]
pub struct Backlog {
    began: Option<Instant>,
    restarted: Option<Instant>,
}

impl Backlog {
    /// Notes whether bytes wait after a write. Returns whether to restart.
    pub fn note(&mut self, exists: bool, now: impl FnOnce() -> Instant) -> bool {
        if !exists && self.began.is_none() {
            return false;
        }
        let now = now();
        let is_due = if exists {
            let began = *self.began.get_or_insert(now);
            now - began >= RESTART_INTERVAL && self.restarted.is_none_or(|last| last <= began)
        } else {
            self.began = None;
            self.restarted.is_none_or(|last| now - last >= RESTART_INTERVAL)
        };
        self.restarted = if is_due { Some(now) } else { self.restarted };
        is_due
    }
}

fn name(socket: &Socket) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&socket.tcp_congestion()?).trim_end_matches('\0').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_follows_a_backlog_and_interrupts_a_long_one_once() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let short = [(0, false), (100, true), (200, false), (300, true), (400, false)];
        let long = [(2_000, true), (2_900, true), (3_000, true), (8_000, true), (8_100, false)];
        let writes = short.into_iter().chain(long).chain([(20_000, false)]);
        let restarts = writes
            .filter(|&(ms, exists)| backlog.note(exists, || start + Duration::from_millis(ms)));
        assert_eq!(restarts.map(|(ms, _)| ms).collect::<Vec<_>>(), [200, 3_000, 8_100]);
    }

    #[test]
    fn missing_algorithm_leaves_the_default() {
        assert_eq!(effective(Some("reno")).unwrap(), "reno");
        assert_eq!(effective(Some("no-such-thing")).unwrap(), effective(None).unwrap());
    }
}
