//! PROXY protocol, versions 1 and 2: the header in which a balancer names the client of a connection
//! (haproxy.org/download/3.0/doc/proxy-protocol.txt).
//!
//! In: the first bytes of a connection. Out: the client's address. [`parse`] is pure; [`read`] takes the header
//! off a socket and nothing behind it. Both require a header, as the protocol has it: a server that guesses
//! lets clients write their own. Callers use them for peers in networks that the operator trusts.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// The longest header of version 1, line end included (section 2.1).
const MAX_V1_BYTES: usize = 107;
/// The longest header of version 2 that is accepted: addresses, and extensions such as the name in a client
/// certificate.
const MAX_V2_BYTES: usize = 2048;
const V1_START: &[u8] = b"PROXY ";
const V2_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// Signature, version and command, family and protocol, length (section 2.2).
const V2_FIXED_BYTES: usize = 16;

/// A complete header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Length in bytes.
    pub len: usize,
    /// The client; `None` for connections of the balancer itself, such as health checks.
    pub client: Option<SocketAddr>,
}

/// Reasons a connection has no usable header.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The connection begins with something else.
    #[error(
        "no PROXY header; configure the load balancer to send one, or remove its network from the \
         list"
    )]
    Missing,
    /// The header breaks the rules of the protocol.
    #[error("malformed PROXY header: {0}")]
    Malformed(&'static str),
    /// The header did not arrive in time.
    #[error("PROXY header incomplete after {0:?}")]
    Timeout(Duration),
    /// The connection failed, or ended within the header.
    #[error("PROXY header incomplete: {0}")]
    Io(#[from] io::Error),
}

/// Parses the header at the beginning of `bytes`; `None` if it continues behind them.
///
/// # Errors
/// [`Error::Missing`] and [`Error::Malformed`]; such connections must be closed.
pub fn parse(bytes: &[u8]) -> Result<Option<Header>, Error> {
    if bytes.starts_with(V1_START) {
        return parse_v1(bytes);
    }
    if bytes.starts_with(V2_SIGNATURE) {
        return parse_v2(bytes);
    }
    let may_begin = V1_START.starts_with(bytes) || V2_SIGNATURE.starts_with(bytes);
    if may_begin { Ok(None) } else { Err(Error::Missing) }
}

/// Reads the header of a new connection and returns the client it names.
///
/// # Errors
/// See [`Error`]; the connection must be closed.
pub async fn read(tcp: &mut TcpStream, limit: Duration) -> Result<Option<SocketAddr>, Error> {
    let header = tokio::time::timeout(limit, read_header(tcp)).await;
    header.map_err(|_| Error::Timeout(limit))?
}

async fn read_header(tcp: &mut TcpStream) -> Result<Option<SocketAddr>, Error> {
    let mut bytes = [0; MAX_V2_BYTES];
    let mut taken = 0;
    loop {
        let peeked = tcp.peek(&mut bytes[taken..]).await?;
        if peeked == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        let header = parse(&bytes[..taken + peeked])?;
        // An incomplete header includes all that has arrived.
        let end = header.map_or(taken + peeked, |header| header.len);
        tcp.read_exact(&mut bytes[taken..end]).await?;
        taken = end;
        if let Some(header) = header {
            return Ok(header.client);
        }
    }
}

/// Parses text such as `PROXY TCP4 192.0.2.1 192.0.2.9 56324 443`.
fn parse_v1(bytes: &[u8]) -> Result<Option<Header>, Error> {
    let bytes = &bytes[..bytes.len().min(MAX_V1_BYTES)];
    let Some(end) = bytes.windows(2).position(|pair| pair == b"\r\n") else {
        let is_full = bytes.len() == MAX_V1_BYTES;
        return if is_full { Err(Error::Malformed("line too long")) } else { Ok(None) };
    };
    let text = std::str::from_utf8(&bytes[V1_START.len()..end]);
    let fields: Vec<&str> = text.map_err(|_| Error::Malformed("not ASCII"))?.split(' ').collect();
    let client = match fields[..] {
        ["UNKNOWN", ..] => None,
        [family @ ("TCP4" | "TCP6"), source, destination, source_port, destination_port] => {
            let is_ipv4 = family == "TCP4";
            parse_address(destination, is_ipv4)?;
            parse_port(destination_port)?;
            Some(SocketAddr::new(parse_address(source, is_ipv4)?, parse_port(source_port)?))
        }
        _ => return Err(Error::Malformed("unknown family or number of fields")),
    };
    Ok(Some(Header { len: end + 2, client }))
}

fn parse_address(text: &str, is_ipv4: bool) -> Result<IpAddr, Error> {
    let address = text.parse::<IpAddr>().ok().filter(|address| address.is_ipv4() == is_ipv4);
    address.map(|address| address.to_canonical()).ok_or(Error::Malformed("invalid address"))
}

fn parse_port(text: &str) -> Result<u16, Error> {
    // `parse` accepts a sign and leading zeros; the protocol does not.
    let port = text.parse().ok().filter(|port: &u16| port.to_string() == text);
    port.ok_or(Error::Malformed("invalid port"))
}

fn parse_v2(bytes: &[u8]) -> Result<Option<Header>, Error> {
    let Some(&[command, family, high, low]) = bytes.get(V2_SIGNATURE.len()..V2_FIXED_BYTES) else {
        return Ok(None);
    };
    let len = V2_FIXED_BYTES + usize::from(u16::from_be_bytes([high, low]));
    if len > MAX_V2_BYTES {
        return Err(Error::Malformed("longer than 2048 bytes"));
    }
    let is_local = match command {
        0x20 => true,
        0x21 => false,
        _ => return Err(Error::Malformed("unknown version or command")),
    };
    if !is_local && (family >> 4 > 3 || family & 0xf > 2) {
        return Err(Error::Malformed("unknown family or protocol"));
    }
    let Some(body) = bytes.get(V2_FIXED_BYTES..len) else { return Ok(None) };
    let client = match family {
        _ if is_local => None,
        0x11 => Some(source::<4>(body)?),
        0x21 => Some(source::<16>(body)?),
        // UNIX sockets, datagrams, and clients unknown to the balancer.
        _ => None,
    };
    Ok(Some(Header { len, client }))
}

/// The source in a block of source, destination, and the port of each; addresses have `N` bytes.
fn source<const N: usize>(body: &[u8]) -> Result<SocketAddr, Error>
where
    IpAddr: From<[u8; N]>,
{
    let port = body.get(2 * N..2 * N + 4).and_then(<[u8]>::first_chunk::<2>);
    let (Some(source), Some(port)) = (body.first_chunk::<N>(), port) else {
        return Err(Error::Malformed("addresses cut short"));
    };
    Ok(SocketAddr::new(IpAddr::from(*source).to_canonical(), u16::from_be_bytes(*port)))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    /// A header of version 2 with these bytes behind the signature.
    fn v2(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
        let len = u16::try_from(body.len()).unwrap().to_be_bytes();
        [V2_SIGNATURE, &[command, family], &len, body].concat()
    }

    fn headers() -> Vec<(Vec<u8>, Option<&'static str>)> {
        let ipv4 = [192, 0, 2, 1, 192, 0, 2, 9, 0xdc, 4, 1, 187];
        let mut ipv6 = [0; 36];
        (ipv6[0], ipv6[1], ipv6[15], ipv6[33]) = (0x20, 0x01, 1, 80);
        vec![
            (b"PROXY TCP4 192.0.2.1 192.0.2.9 56324 443\r\n".into(), Some("192.0.2.1:56324")),
            (b"PROXY TCP6 2001::1 2001::2 80 1935\r\n".into(), Some("[2001::1]:80")),
            (b"PROXY UNKNOWN\r\n".into(), None),
            (b"PROXY UNKNOWN ffff::1 ffff::2 1 2\r\n".into(), None),
            (v2(0x21, 0x11, &ipv4), Some("192.0.2.1:56324")),
            (v2(0x21, 0x11, &[&ipv4[..], &[4, 0, 1, 0]].concat()), Some("192.0.2.1:56324")),
            (v2(0x21, 0x21, &ipv6), Some("[2001::1]:80")),
            (v2(0x20, 0xff, &ipv4), None),
            (v2(0x21, 0x00, &[]), None),
        ]
    }

    #[test]
    fn headers_of_both_versions_name_the_client() {
        for (bytes, client) in headers() {
            let header =
                parse(&[&bytes, &b"GET / HTTP/1.1\r\n\r\n"[..]].concat()).unwrap().unwrap();
            let named = header.client.map(|client| client.to_string());
            assert_eq!((header.len, named.as_deref()), (bytes.len(), client));
            for cut in 0..bytes.len() {
                assert_eq!(parse(&bytes[..cut]).unwrap(), None, "{cut} of {bytes:?}");
            }
        }
    }

    #[test]
    fn broken_headers_are_refused_by_name() {
        let long = [V1_START, &[b'1'; MAX_V1_BYTES]].concat();
        for (bytes, problem) in [
            (b"GET / HTTP/1.1\r\n".to_vec(), "no PROXY header"),
            (b"\x03".to_vec(), "no PROXY header"),
            (b"PROXY TCP4 192.0.2.1 192.0.2.9 56324\r\n".to_vec(), "number of fields"),
            (b"PROXY TCP5 192.0.2.1 192.0.2.9 1 2\r\n".to_vec(), "family"),
            (b"PROXY TCP4 2001::1 192.0.2.9 1 2\r\n".to_vec(), "address"),
            (b"PROXY TCP4 192.0.2.1 nowhere 1 2\r\n".to_vec(), "address"),
            (b"PROXY TCP4 192.0.2.1 192.0.2.9 +1 2\r\n".to_vec(), "port"),
            (b"PROXY TCP4 192.0.2.1 192.0.2.9 1 65536\r\n".to_vec(), "port"),
            (b"PROXY \xff\r\n".to_vec(), "ASCII"),
            (long, "too long"),
            (v2(0x11, 0x11, &[0; 12]), "version"),
            (v2(0x21, 0x41, &[0; 12]), "family"),
            (v2(0x21, 0x11, &[0; 11]), "cut short"),
            (v2(0x21, 0x21, &[0; 35]), "cut short"),
            (v2(0x21, 0x11, &[0; MAX_V2_BYTES]), "longer"),
        ] {
            let error = parse(&bytes).unwrap_err().to_string();
            assert!(error.contains(problem), "{bytes:?}: {error}");
        }
    }

    #[tokio::test]
    async fn reading_leaves_what_follows_the_header() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (bytes, client) in headers() {
            let address = listener.local_addr().unwrap();
            let mut sender = TcpStream::connect(address).await.unwrap();
            sender.set_nodelay(true).unwrap();
            let (mut receiver, _) = listener.accept().await.unwrap();
            let send = async {
                let (first, second) = bytes.split_at(9);
                sender.write_all(first).await.unwrap();
                tokio::task::yield_now().await;
                sender.write_all(&[second, b"next"].concat()).await.unwrap();
                sender.shutdown().await.unwrap();
            };
            let (read, ()) = tokio::join!(read(&mut receiver, Duration::from_secs(60)), send);
            assert_eq!(read.unwrap().map(|client| client.to_string()).as_deref(), client);
            let mut rest = String::new();
            receiver.read_to_string(&mut rest).await.unwrap();
            assert_eq!(rest, "next");
        }
    }
}
