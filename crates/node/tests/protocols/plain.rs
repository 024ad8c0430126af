//! A test-only protocol that publishes and plays. [`register`] is all that connects it to a cluster.
//!
//! A client sends `publish ROOM?QUERY` or `play ROOM?QUERY` and reads `ok` or the reason for its refusal. H.264 records
//! follow in one direction: a 90 kHz decode time (negative for a configuration), a length and the data.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::{Protocol, RoomId};
use bytes::Bytes;
use edge::session::{Credentials, Sessions, ViewRequest, ViewerSession};
use media::codec::Codec;
use media::feed::{Read, Start};
use media::packet::{Packet, Timing};
use media::track::TrackId;
use node::assemble::Node;
use node::dev::{Dev, Options};
use origin::Publisher;
use origin::ingest::{End, PublishRequest, Publishes as _};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use wire::control::{Denial, DenialTarget};

use super::{FRAME_TICKS, PATIENCE, eventually, video};

type Socket = BufReader<TcpStream>;

async fn register(nodes: &[Node]) -> SocketAddr {
    let publisher = nodes.iter().find_map(Node::origin).unwrap().publisher();
    let sessions = nodes.iter().find_map(Node::edge).unwrap().sessions();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(BufReader::new(socket), publisher.clone(), sessions.clone()));
        }
    });
    address
}

async fn serve(
    mut socket: Socket,
    publisher: Arc<Publisher>,
    sessions: Arc<Sessions>,
) -> anyhow::Result<()> {
    let (mut line, peer) = (String::new(), socket.get_ref().peer_addr()?);
    socket.read_line(&mut line).await?;
    let [verb, room, query] = line.trim_end().splitn(3, [' ', '?']).collect::<Vec<_>>()[..] else {
        anyhow::bail!("malformed request");
    };
    let room = RoomId::parse(room)?;
    if verb == "publish" {
        let request = PublishRequest {
            protocol: "plain",
            room,
            token: query.strip_prefix("token=").map(str::to_owned),
            query: query.to_owned(),
            peer,
            encoder: "plain".to_owned(),
        };
        let opened =
            publisher.open(request).await.inspect_err(|refusal| publisher.count_refusal(refusal));
        let mut publication =
            respond(&mut socket, opened.map_err(|refusal| refusal.description)).await?;
        loop {
            let (dts, data) = tokio::select! {
                record = read_record(&mut socket) => record?,
                // A revocation, a ban or another publisher ends the push.
                refusal = publication.kicked() => {
                    publisher.count_refusal(&refusal);
                    publication.end(End::Kicked);
                    return Ok(());
                }
            };
            let timing = Timing { dts, pts: dts, timescale: 90_000.try_into()? };
            let packet = match dts {
                ..0 => Packet::Config { track: 0, codec: Codec::Avc, data },
                _ => Packet::Frame { track: 0, codec: Codec::Avc, timing, key: false, data },
            };
            anyhow::ensure!(publication.send(packet.into(), PATIENCE).await.is_ok());
        }
    }
    let credentials = Credentials { query, fallback: None };
    let request =
        ViewRequest { protocol: Protocol(9), feed: room.into(), credentials, peer, agent: b"" };
    let admitted = sessions.admit(request).await.map_err(|error| error.to_string());
    let session = respond(&mut socket, admitted).await?;
    tokio::select! {
        // A revocation or a drain ends the session.
        _ = session.ended() => Ok(()),
        played = play(&mut socket, &session) => played,
    }
}

async fn play(socket: &mut Socket, session: &ViewerSession) -> anyhow::Result<()> {
    let (feed, mut cursor) = (session.feed(), None);
    let mut activity = feed.activity();
    loop {
        cursor = cursor.or_else(|| feed.cursor(Start::LatestKey));
        match cursor.as_mut().map(|cursor| (feed.read(cursor, 64), cursor)) {
            Some((Read::Frames(frames), _)) => {
                for frame in frames
                    .iter()
                    .map(|timed| &timed.frame)
                    .filter(|frame| frame.track == TrackId::Video)
                {
                    write_record(socket, frame.dts.try_into()?, &frame.payload).await?;
                    session.count_sent(frame.payload.len() as u64);
                }
            }
            Some((Read::Ended, _)) => return Ok(()),
            Some((Read::Behind, cursor)) => {
                if !feed.skip(cursor) {
                    activity.changed().await?;
                }
            }
            // The next frames are late: unless they come soon, continue at a later key frame.
            Some((Read::Stalled, cursor)) => {
                if timeout(Duration::from_secs(2), activity.changed()).await.is_err()
                    && !feed.skip(cursor)
                {
                    activity.changed().await?;
                }
            }
            Some((Read::Waiting, _)) | None => activity.changed().await?,
        }
    }
}

async fn respond<T>(socket: &mut Socket, decision: Result<T, String>) -> anyhow::Result<T> {
    let line = decision.as_ref().map_or_else(String::as_str, |_| "ok");
    socket.write_all(format!("{line}\n").as_bytes()).await?;
    decision.map_err(anyhow::Error::msg)
}

async fn read_record(socket: &mut Socket) -> io::Result<(i64, Bytes)> {
    let dts = socket.read_i64().await?;
    let mut data = vec![0; socket.read_u32().await? as usize];
    socket.read_exact(&mut data).await?;
    Ok((dts, data.into()))
}

async fn write_record(socket: &mut Socket, dts: i64, data: &[u8]) -> io::Result<()> {
    let length = data.len() as u32;
    socket.write_all(&[&dts.to_be_bytes()[..], &length.to_be_bytes(), data].concat()).await
}

const SECRET: &str = "a secret of the test, of 32 bytes or more";

/// Sends a request for `live/a`, with a token that allows `capability`; returns the socket and the response.
async fn connect(
    address: SocketAddr,
    verb: &str,
    capability: auth::Capability,
) -> (Socket, String) {
    let room = RoomId::parse("live/a").unwrap();
    let claims = auth::Claims::of_signed_url(&room, capability, base::clock::unix_s() + 600);
    let claims = auth::Claims { is_signed_url: false, ..claims };
    let token = auth::sign(&claims, None, SECRET.as_bytes()).unwrap();
    let mut socket = BufReader::new(TcpStream::connect(address).await.unwrap());
    socket.write_all(format!("{verb} {room}?token={token}\n").as_bytes()).await.unwrap();
    let mut line = String::new();
    timeout(PATIENCE, socket.read_line(&mut line)).await.unwrap().unwrap();
    (socket, line.trim_end().to_owned())
}

async fn has_metric(dev: &Dev, line: &str) -> bool {
    let mut socket = TcpStream::connect(dev.ports().admin).await.unwrap();
    socket.write_all(b"GET /metrics HTTP/1.0\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    response.lines().any(|found| found == line)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_protocol_publishes_and_plays() {
    use auth::Capability::{Publish, Watch};
    let options = Options::for_tests().set("auth.publish", "key").set("auth.token_secret", SECRET);
    let dev = Dev::start(options.set("auth.allow_guests", "false")).await.unwrap();
    let address = register(dev.nodes()).await;

    assert!(connect(address, "publish", Watch).await.1.contains("publish"));
    let (mut publisher, response) = connect(address, "publish", Publish).await;
    assert_eq!(response, "ok");
    let packets = video();
    let mut send = async |packets: &[Packet]| {
        for packet in packets {
            let dts = if let Packet::Frame { timing, .. } = packet { timing.dts } else { -1 };
            write_record(&mut publisher, dts, packet.data().unwrap()).await.unwrap();
        }
    };
    send(&packets[..90]).await;

    assert!(connect(address, "play", Publish).await.1.contains("watch"));
    eventually("the stream begins", async || connect(address, "play", Watch).await.1 == "ok").await;
    let (mut viewer, _) = connect(address, "play", Watch).await;
    let mut receive = async || timeout(PATIENCE, read_record(&mut viewer)).await.unwrap().unwrap();
    let (first_dts, _) = receive().await;
    send(&packets[90..300]).await;
    for index in 1..200 {
        let (dts, data) = receive().await;
        assert_eq!(dts - first_dts, index * FRAME_TICKS, "90 kHz timestamps stay exact");
        let sent = packets[1 + (dts / FRAME_TICKS) as usize].data().unwrap();
        assert!(sent.ends_with(&data[data.len() / 2..]), "frame {index} differs");
    }
    assert!(has_metric(&dev, "tidewater_origin_publishers 1").await);
    let viewers = r#"tidewater_edge_viewers{protocol="other"} 1"#;
    eventually("one viewer", async || has_metric(&dev, viewers).await).await;
    assert!(has_metric(&dev, r#"tidewater_refused_total{reason="denied",role="origin"} 1"#).await);

    let now_s = base::clock::unix_s();
    let denial = Denial {
        before_unix_s: now_s + 1,
        until_unix_s: now_s + 600,
        set_unix_s: now_s,
        reason: String::new(),
    };
    dev.nodes()[0]
        .client()
        .set_denial(&DenialTarget::Rooms("live/a".into()), Some(denial))
        .await
        .unwrap();
    for mut socket in [viewer, publisher] {
        timeout(PATIENCE, socket.read_to_end(&mut Vec::new()))
            .await
            .expect("a revocation ends it")
            .unwrap();
    }
    eventually("no publisher", async || has_metric(&dev, "tidewater_origin_publishers 0").await)
        .await;
    dev.stop(Duration::ZERO).await;
}
