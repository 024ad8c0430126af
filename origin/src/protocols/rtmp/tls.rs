//! TLS on the RTMP ports.
//!
//! In: an accepted socket, and whether its port speaks TLS alone. Out: the socket as it is, or the TLS connection over
//! it. On the plain port a ClientHello is told by its first byte, which no RTMP handshake begins with; RTMP inside is
//! unchanged.

use std::{io, time::Duration};

use rtmp::Error;
use tokio::{net::TcpStream, time::timeout};
use transport::{certificate::Certificate, socket::Transport};

/// Time limit for the first byte of a connection, and for the TLS handshake.
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// The first byte of a handshake record (RFC 8446 section 5.1).
const HANDSHAKE_RECORD: u8 = 0x16;

/// Ports on which connections come in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    /// `rtmp.listen`: RTMP, and RTMPS where there is a certificate.
    Plain,
    /// `rtmp.tls.listen`: RTMPS alone.
    Tls,
}

/// The connection in the form in which its peer speaks. Without a certificate it stays as it is.
///
/// # Errors
/// When the peer says nothing in time, has gone, or fails in the TLS handshake.
pub(super) async fn accept(
    tcp: TcpStream,
    certificate: Option<&Certificate>,
    port: Port,
) -> Result<Transport, Error> {
    let Some(certificate) = certificate else { return Ok(tcp.into()) };
    let accepted = async {
        if port == Port::Plain && !begins_with_tls(&tcp).await? {
            return Ok(tcp.into());
        }
        Transport::accept(tcp, certificate.current()).await.map_err(Error::Tls)
    };
    let timed_out = |_| Err(Error::TimedOut { what: "handshake", after: HANDSHAKE_TIME });
    timeout(HANDSHAKE_TIME, accepted).await.unwrap_or_else(timed_out)
}

/// Waits for the first byte and leaves it to be read.
async fn begins_with_tls(tcp: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(tcp.peek(&mut first).await? == 1 && first[0] == HANDSHAKE_RECORD)
}
