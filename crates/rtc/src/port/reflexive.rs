//! The address under which the media port of another node sees this one (STUN, RFC 8489).
//!
//! Only the requests of this module are answered. They are as long as the longest response, so the port amplifies
//! nothing.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::udp::Udp;

const ATTEMPTS: usize = 4;
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The type and the length of a binding request.
const REQUEST: [u8; 4] = [0x00, 0x01, 0, 24];
/// The only attribute of a request.
const SOFTWARE: &[u8; 24] = b"\x80\x22\x00\x14Tidewater media port";
const SUCCESS: [u8; 2] = [0x01, 0x01];
const XOR_MAPPED_ADDRESS: [u8; 2] = [0x00, 0x20];
const MAGIC_COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];

/// The magic cookie and a transaction ID. It is also the mask of the address in a response.
type Transaction = [u8; 16];

#[derive(Debug)]
pub(super) struct Reflexive {
    own: Transaction,
    seen: watch::Sender<Option<IpAddr>>,
}

impl Default for Reflexive {
    fn default() -> Self {
        let mut own: Transaction = rand::random();
        own[..4].copy_from_slice(&MAGIC_COOKIE);
        Self { own, seen: watch::Sender::default() }
    }
}

impl Reflexive {
    /// Requests the source address from `other`, until it responds or the attempts are used up.
    pub(super) async fn request(&self, udp: &Udp, other: SocketAddr) -> Option<IpAddr> {
        let (request, mut seen) =
            ([&REQUEST[..], &self.own, SOFTWARE].concat(), self.seen.subscribe());
        for _ in 0..ATTEMPTS {
            udp.writable().await;
            udp.try_send(other, None, &request, request.len());
            if timeout(RESPONSE_TIMEOUT, seen.changed()).await.is_ok() {
                return *seen.borrow();
            }
        }
        None
    }

    /// Handles a STUN packet of no session. Returns the response to another node's request.
    pub(super) fn receive(&self, packet: &[u8], from: SocketAddr) -> Option<Vec<u8>> {
        let (head, rest) = packet.split_first_chunk::<4>()?;
        let (transaction, attribute) = rest.split_first_chunk::<16>()?;
        if *transaction != self.own {
            let is_request = *head == REQUEST && attribute == SOFTWARE;
            return is_request.then(|| response(transaction, from));
        }
        if head.starts_with(&SUCCESS) && attribute.starts_with(&XOR_MAPPED_ADDRESS) {
            let octets = masked(attribute.get(8..).filter(|it| it.len() <= 16)?, transaction);
            let v4 = <[u8; 4]>::try_from(&octets[..]).map(IpAddr::from);
            let ip = v4.or_else(|_| <[u8; 16]>::try_from(&octets[..]).map(IpAddr::from));
            self.seen.send_replace(Some(ip.ok()?));
        }
        None
    }
}

fn response(transaction: &Transaction, source: SocketAddr) -> Vec<u8> {
    let (family, length, octets) = match source.ip() {
        IpAddr::V4(ip) => (1, 8, masked(&ip.octets(), transaction)),
        IpAddr::V6(ip) => (2, 20, masked(&ip.octets(), transaction)),
    };
    let port = masked(&source.port().to_be_bytes(), transaction);
    let head = [&SUCCESS[..], &[0, length + 4], transaction].concat();
    [&head[..], &XOR_MAPPED_ADDRESS, &[0, length, 0, family], &port, &octets].concat()
}

fn masked(bytes: &[u8], transaction: &Transaction) -> Vec<u8> {
    bytes.iter().zip(transaction).map(|(byte, mask)| byte ^ mask).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use tokio::net::UdpSocket;

    use super::*;
    use crate::Port;

    #[tokio::test]
    async fn port_learns_the_address_of_its_nat_but_not_from_itself() {
        let [own, other] = [(); 2].map(|()| Port::bind("127.0.0.1:0".parse().unwrap()).unwrap());
        let nat = UdpSocket::bind("127.0.0.9:0").await.unwrap();
        let (public, ends) = (nat.local_addr().unwrap(), [own.local_addr(), other.local_addr()]);
        tokio::spawn(async move {
            let mut packet = [0; 64];
            // The first request is lost.
            nat.recv_from(&mut packet).await.unwrap();
            while let Ok((length, from)) = nat.recv_from(&mut packet).await {
                nat.send_to(&packet[..length], ends[usize::from(from == ends[0])]).await.unwrap();
            }
        });
        assert_eq!(own.address_seen_by(public).await, Some(public.ip()));
        assert_eq!(own.address_seen_by(own.local_addr()).await, None);
    }

    #[test]
    fn response_is_that_of_rfc_5769_and_no_longer_than_the_request() {
        let own = *b"\x21\x12\xa4\x42\xb7\xe7\xa7\x01\xbc\x34\xd6\x86\xfa\x87\xdf\xae";
        let (client, server) = (Reflexive { own, ..Reflexive::default() }, Reflexive::default());
        let request = [&REQUEST[..], &own, SOFTWARE].concat();
        for (source, start) in [
            ("192.0.2.1:32853", b"\x01\xa1\x47\xe1\x12\xa6\x43"),
            ("[2001:db8:1234:5678:11:2233:4455:6677]:32853", b"\x02\xa1\x47\x01\x13\xa9\xfa"),
        ] {
            let source = source.parse().unwrap();
            let response = server.receive(&request, source).unwrap();
            assert!(response[25..].starts_with(start) && response.len() <= request.len());
            assert_eq!(client.receive(&response, source), None);
            assert_eq!(*client.seen.borrow(), Some(source.ip()));
            for length in 0..request.len() {
                assert_eq!(server.receive(&request[..length], source), None);
                assert_eq!(client.receive(&response[..length.min(27)], source), None);
            }
        }
    }

    proptest! {
        #[test]
        fn damaged_packets_amplify_nothing_and_need_the_transaction(
            source: SocketAddr,
            is_request: bool,
            edits in vec((0..64_usize, any::<u8>()), 0..4),
            length in prop::option::of(0..64_usize),
        ) {
            let (client, server) = (Reflexive::default(), Reflexive::default());
            let request = [&REQUEST[..], &client.own, SOFTWARE].concat();
            let mut packet = if is_request { request } else { response(&client.own, source) };
            packet.resize(length.unwrap_or(packet.len()), 0);
            for (at, byte) in edits {
                packet.iter_mut().skip(at).take(1).for_each(|old| *old = byte);
            }
            for port in [&client, &server] {
                let response = port.receive(&packet, source).unwrap_or_default();
                prop_assert!(response.len() <= packet.len());
                prop_assert!(port.seen.borrow().is_none() || packet[4..20] == port.own);
            }
        }
    }
}
