//! Sessions on a real port: media, strangers' packets, limits and requests.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::*;
use crate::client::Player;
use crate::sdp::tests::OFFER;
use crate::{Connection, End, Event, Kind, Offer};

const PATIENCE: Duration = Duration::from_secs(30);

fn open(listen: &str) -> (Port, RoomId) {
    let port = Port::bind(listen.parse().unwrap()).unwrap();
    assert_eq!(port.advertise(&[([127, 0, 0, 1], port.local_addr().port()).into()]), 1);
    (port, RoomId::parse("live/a").unwrap())
}

fn answer(
    port: &Port,
    direction: Direction,
    from: [u8; 4],
) -> Result<(Box<Connection>, Response), Error> {
    port.answer(Offer::parse(OFFER, direction)?, &RoomId::parse("live/a").unwrap(), from.into())
}

#[tokio::test]
async fn frames_arrive_whole_beside_noise() {
    for listen in ["127.0.0.1:0", "[::]:0"] {
        let (port, room) = open(listen);
        let (offered, offer) = Player::offer(&[Kind::Video]);
        let offer = Offer::parse(&offer, Direction::Play).unwrap();
        let (mut connection, response) = port.answer(offer, &room, [127, 0, 0, 1].into()).unwrap();
        let mut player = offered.accept(&response.body).await.unwrap();
        let (noise, mut rng) =
            (std::net::UdpSocket::bind("127.0.0.1:0").unwrap(), SmallRng::seed_from_u64(1));
        for first in (0..=255).step_by(4) {
            let mut packet = vec![first; rng.random_range(1..200)];
            rng.fill_bytes(&mut packet[1..]);
            noise.send_to(&packet, ("127.0.0.1", port.local_addr().port())).unwrap();
        }
        let payloads = crate::h264::payloads([&[0x67; 9][..], &[0x65; 70_000]].into_iter());
        let sent = payloads.clone();
        let server = tokio::spawn(async move {
            assert!(matches!(connection.next().await, Ok(Event::Connected)));
            connection.write(Kind::Video, 3_000, Instant::now(), &sent);
            connection.next().await.err()
        });
        for (index, payload) in payloads.iter().enumerate() {
            let packet = timeout(PATIENCE, player.next()).await.unwrap().unwrap();
            assert_eq!((&packet.payload, packet.is_last), (payload, index + 1 == payloads.len()));
        }
        player.close();
        assert_eq!(timeout(PATIENCE, server).await.unwrap().unwrap(), Some(End::Closed));
        let routes = &port.0.routes;
        assert_eq!(
            (
                routes.by_address.read().len(),
                routes.by_user.read().len(),
                routes.by_secret.read().len()
            ),
            (0, 0, 0)
        );
    }
}

#[tokio::test]
async fn pending_sessions_are_bounded() {
    let (port, _) = open("127.0.0.1:0");
    let fill =
        |from| Vec::from_iter(std::iter::from_fn(|| answer(&port, Direction::Play, from).ok()));
    let mut sessions = fill([192, 0, 2, 0]);
    assert_eq!(sessions.len(), MAX_PENDING_PER_ADDRESS as usize);
    sessions.extend((1..20).flat_map(|host| fill([192, 0, 2, host])));
    assert_eq!(sessions.len(), MAX_PENDING);
    assert!(
        answer(&port, Direction::Publish, [192, 0, 2, 99]).is_ok(),
        "publishers have their own limit"
    );
    sessions.pop();
    assert_eq!(fill([192, 0, 2, 99]).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn session_that_is_never_reached_names_the_port() {
    let (port, _) = open("127.0.0.1:0");
    let (mut connection, _) = answer(&port, Direction::Play, [127, 0, 0, 1]).unwrap();
    assert_eq!(connection.next().await.err(), Some(End::Unreached(port.local_addr().port())));
}

#[tokio::test]
async fn tcp_client_that_names_no_session_is_closed() {
    let (port, _) = open("127.0.0.1:0");
    for first in [&b"\x00\x04ping"[..], b"GET / HTTP/1.1\r\n\r\n"] {
        let mut socket = tokio::net::TcpStream::connect(port.local_addr()).await.unwrap();
        socket.write_all(first).await.unwrap();
        assert_eq!(timeout(PATIENCE, socket.read(&mut [0])).await.unwrap().unwrap_or(0), 0);
    }
}

#[tokio::test]
async fn requests_to_a_session_follow_whip() {
    let (port, room) = open("127.0.0.1:0");
    let (mut connection, created) = answer(&port, Direction::Play, [127, 0, 0, 1]).unwrap();
    let session = tokio::spawn(async move { connection.next().await.err() });
    let (secret, tag) = (created.secret.unwrap(), format!("\"{}\"", created.tag.unwrap()));
    let patch = |if_match: Option<&str>, fragment: &str| Change::Patch {
        if_match: if_match.map(str::to_owned),
        fragment: fragment.to_owned(),
    };
    let (same, new) = (
        "a=ice-ufrag:abcd\na=ice-pwd:abcdefghijklmnopqrstuvwx",
        "a=ice-ufrag:new\na=ice-pwd:password",
    );
    assert!(
        port.change(&RoomId::parse("live/b").unwrap(), &secret, Change::Delete).await.is_none()
    );
    for (change, status) in [
        (Change::Check, 204),
        (Change::CheckPublisher, 404),
        (patch(None, same), 428),
        (patch(Some(&tag), same), 204),
        (patch(Some("*"), new), 200),
        (patch(Some(&tag), new), 412),
        (Change::Delete, 200),
    ] {
        assert_eq!(port.change(&room, &secret, change).await.unwrap().status, status);
    }
    assert_eq!(session.await.unwrap(), Some(End::Closed));
    assert!(port.change(&room, &secret, Change::Check).await.is_none());
}
