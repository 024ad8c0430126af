//! RTMP players: the same media as over HTTP-FLV, and what they may ask for.

use std::time::Instant;

use ::rtmp::chunk::Writer;
use ::rtmp::client::{Client, Error, Event as Heard};
use ::rtmp::message::kind;
use ::rtmp::playback::PlayRequest;
use ::rtmp::session::{Event, Session};
use bytes::Bytes;
use edge::RtmpPlayers;
use media::amf0::{self, Amf0};
use media::flv::TagKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use transport::socket::Transport;

use super::support::reel::Reel;
use super::support::{House, demo, eventually, soon};

/// Serves one connection as the RTMP port of a node does.
async fn serve(players: RtmpPlayers, listener: TcpListener) {
    let (mut stream, peer) = listener.accept().await.unwrap();
    let mut session = Session::new(Instant::now());
    let mut buffer = vec![0; 16 * 1024];
    loop {
        let count = stream.read(&mut buffer).await.unwrap();
        let mut unread = &buffer[..count];
        let event = session.receive(Instant::now(), &mut unread).unwrap();
        stream.write_all(&session.take_output()).await.unwrap();
        let Some(Event::PlayRequested { address }) = event else { continue };
        let request = PlayRequest {
            address: address.unwrap(),
            peer,
            player: "test".to_owned(),
            knows_hevc: true,
        };
        match players.admit(request).await {
            Ok(admitted) => {
                let unread = Bytes::copy_from_slice(unread);
                return admitted.serve(Transport::from(stream), session, unread);
            }
            Err(refusal) => {
                session.close(rtmp::status_code(refusal.reason), &refusal.description);
                return stream.write_all(&session.take_output()).await.unwrap();
            }
        }
    }
}

pub(super) async fn play(house: &House, name: &str) -> Result<Client, Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    tokio::spawn(serve(house.edge.rtmp_players(), listener));
    soon(async {
        let mut client = Client::connect(socket, "live", "test").await?;
        client.play(name).await?;
        Ok(client)
    })
    .await
}

/// What is heard from now on until `done`.
async fn hear(client: &mut Client, done: impl Fn(&[Heard]) -> bool) -> Vec<Heard> {
    let mut heard = Vec::new();
    soon(async {
        while !done(&heard) {
            heard.extend(client.events().await.unwrap());
        }
    })
    .await;
    heard
}

/// The media in `heard`: kind, time and body.
fn media(heard: &[Heard]) -> Vec<(TagKind, u32, Bytes)> {
    let frame = |event: &Heard| match event {
        Heard::VideoDataReceived { timestamp, data } => {
            Some((TagKind::Video, timestamp.value, data.clone()))
        }
        Heard::AudioDataReceived { timestamp, data } => {
            Some((TagKind::Audio, timestamp.value, data.clone()))
        }
        _ => None,
    };
    heard.iter().filter_map(frame).collect()
}

fn has_status(heard: &[Heard], expected: &str) -> bool {
    heard
        .iter()
        .any(|event| matches!(event, Heard::UnhandleableOnStatusCode { code } if code == expected))
}

async fn command(client: &mut Client, name: &str, value: Amf0) {
    let mut payload = Vec::new();
    for value in [name.into(), 0.0.into(), Amf0::Null, value] {
        amf0::write(&mut payload, &value);
    }
    let mut bytes = Vec::new();
    Writer::default().write(&mut bytes, 8, 0, kind::COMMAND_AMF0, 1, &payload);
    client.socket().write_all(&bytes).await.unwrap();
}

#[tokio::test]
async fn rtmp_player_gets_what_flv_viewers_get() {
    let house = House::open();
    let mut reel = Reel::running(3);
    reel.part();
    house.source.put(demo(), reel.feed.clone());
    let mut viewer = house.client.flv("/live/demo.flv").await;
    let mut player = play(&house, "demo").await.unwrap();
    for _ in 0..3 {
        reel.segment();
    }
    let heard = hear(&mut player, |heard| media(heard).len() >= 150).await;
    let metadata = |event: &Heard| matches!(event, Heard::StreamMetadataReceived { .. });
    assert_eq!(heard.iter().position(metadata), Some(0), "ffmpeg looks for it before media");
    viewer.tag().await.unwrap();
    for (kind, timestamp_ms, body) in media(&heard) {
        let tag = viewer.tag().await.unwrap();
        assert_eq!((kind, timestamp_ms, body), (tag.kind, tag.timestamp_ms, tag.body));
    }
    assert_eq!(house.metric("tidewater_edge_viewers{protocol=\"rtmp\"}"), 1.0);
    assert!(house.metric("tidewater_edge_sent_bytes_total{protocol=\"rtmp\"}") > 0.0);
    drop((viewer, player));
    eventually("all have left", || house.metric("tidewater_edge_connections") == 0.0).await;
    assert_eq!(house.metric("tidewater_edge_viewers{protocol=\"rtmp\"}"), 0.0);
}

#[tokio::test]
async fn rtmp_player_hears_the_end() {
    let house = House::open();
    let reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    let mut player = play(&house, "demo").await.unwrap();
    reel.end();
    hear(&mut player, |heard| has_status(heard, "NetStream.Play.UnpublishNotify")).await;
    house.reaches("tidewater_edge_flv_closed_total{reason=\"ended\"}", 1.0).await;
}

#[tokio::test]
async fn rtmp_player_pauses() {
    let house = House::open();
    let mut reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    let mut player = play(&house, "demo").await.unwrap();
    command(&mut player, "pause", Amf0::Boolean(true)).await;
    hear(&mut player, |heard| has_status(heard, "NetStream.Pause.Notify")).await;
    for _ in 0..3 {
        reel.segment();
    }
    command(&mut player, "pause", Amf0::Boolean(false)).await;
    let heard = hear(&mut player, |heard| {
        heard.iter().any(|event| matches!(event, Heard::VideoDataReceived { .. }))
    })
    .await;
    assert!(has_status(&heard, "NetStream.Unpause.Notify"));
    let frames = media(&heard);
    let (_, timestamp_ms, body) = frames.iter().find(|(kind, ..)| *kind == TagKind::Video).unwrap();
    assert_eq!((*timestamp_ms, body[0]), (4000, 0x17), "the newest key frame");
}

#[tokio::test]
async fn rtmp_player_leaves_in_order() {
    let house = House::open();
    let reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    let mut player = play(&house, "demo").await.unwrap();
    command(&mut player, "deleteStream", 1.0.into()).await;
    house.reaches("tidewater_edge_flv_closed_total{reason=\"left\"}", 1.0).await;
}

#[tokio::test]
async fn refused_rtmp_players_are_counted() {
    let house = House::open();
    let Err(Error::Refused(code)) = play(&house, "none").await else { panic!("no such room") };
    assert_eq!(code, "NetStream.Play.StreamNotFound");
    let refused = |reason| {
        house.metric(&format!("tidewater_refused_total{{reason=\"{reason}\",role=\"edge\"}}"))
    };
    assert_eq!(refused("unknown_room"), 1.0);

    let house = House::with(|config| config.allow_guests.set(false));
    house.source.put(demo(), Reel::running(2).feed);
    let Err(Error::Refused(code)) = play(&house, "demo").await else { panic!("without a token") };
    assert_eq!(code, "NetStream.Play.Failed");

    // One place is kept for the next HTTP connection.
    let house = House::with(|config| config.max_connections = 2);
    house.source.put(demo(), Reel::running(2).feed);
    let _first = play(&house, "demo").await.unwrap();
    assert!(matches!(play(&house, "demo").await, Err(Error::Refused(_))), "the edge is full");
}
