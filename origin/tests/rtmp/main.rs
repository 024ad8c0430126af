//! The RTMP listener over real sockets: pushes of `ffmpeg` and of a client made by hand, and all the
//! ways in which they end.
//!
//! `ffmpeg` must be installed (`make setup` does).

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

mod pusher;

use std::{
    net::SocketAddr,
    process::{Output, Stdio},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use media::amf0::{self, Amf0};
use media::flv::{self, TagKind, reader::Tag};
use media::packet::{Hints, Packet};
use origin::metrics::Metrics;
use origin::rtmp_server::{
    Config, End, IngestMessage, Intake, Listener, Publication, PublishRequest, Publishes,
};
use prometheus::{IntCounterVec, Opts, Registry};
use pusher::Pusher;
use rtmp::{Reason, Refusal};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::Command,
    sync::{mpsc, watch},
    task::JoinHandle,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// Nothing here takes long; a test that waits this long has failed.
const PATIENCE: Duration = Duration::from_secs(30);

/// Rooms that hand every publish to the test. What happens depends on the name of the room.
struct Rooms {
    opened: mpsc::Sender<(PublishRequest, Intake)>,
}

impl Publishes for Rooms {
    async fn open(&self, request: PublishRequest) -> Result<Publication, Refusal> {
        let (publication, intake) = Publication::new();
        let name = request.room.name().to_owned();
        let busy = Refusal::busy(&request.room);
        self.opened.send((request, intake)).await.unwrap();
        match name.as_str() {
            "busy" => Err(busy),
            "panic" => panic!("asked for by the test"),
            "held" => std::future::pending().await,
            _ => Ok(publication),
        }
    }
}

struct Server {
    address: SocketAddr,
    opened: mpsc::Receiver<(PublishRequest, Intake)>,
    metrics: Arc<Metrics>,
    refused: IntCounterVec,
    draining: watch::Sender<bool>,
    shutdown: CancellationToken,
    running: JoinHandle<()>,
}

impl Server {
    async fn start() -> Self {
        Self::with(defaults()).await
    }

    async fn with(config: Config) -> Self {
        let options = Opts::new("tidewater_refused_total", "Refused peers.");
        let refused = IntCounterVec::new(options, &["role", "reason"]).unwrap();
        let metrics = Arc::new(Metrics::register(&Registry::new(), refused.clone()).unwrap());
        let (sender, opened) = mpsc::channel(16);
        let rooms = Arc::new(Rooms { opened: sender });
        let config = Config { listen: "127.0.0.1:0".parse().unwrap(), ..config };
        let listener = Listener::bind(config, rooms, Arc::clone(&metrics)).unwrap();
        let address = listener.local_addr().unwrap();
        let (draining, shutdown) = (listener.draining(), CancellationToken::new());
        let running = tokio::spawn(listener.run(shutdown.clone()));
        Self { address, opened, metrics, refused, draining, shutdown, running }
    }

    async fn opened(&mut self) -> (PublishRequest, Intake) {
        timeout(PATIENCE, self.opened.recv()).await.expect("a publish").expect("a server")
    }

    fn refused(&self, reason: &str) -> u64 {
        self.refused.with_label_values(&["origin", reason]).get()
    }

    async fn eventually(&self, what: &str, is: impl Fn(&Self) -> bool) {
        let wait = async {
            while !is(self) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(PATIENCE, wait).await.unwrap_or_else(|_| panic!("never: {what}"));
    }
}

/// All that came of a push.
#[derive(Default)]
struct Received {
    video: Vec<(u32, Bytes)>,
    audio: Vec<(u32, Bytes)>,
    metadata: Vec<Hints>,
    end: Option<End>,
}

impl Received {
    async fn all_of(intake: &mut Intake) -> Self {
        let mut received = Self::default();
        while let Some(message) = timeout(PATIENCE, intake.recv()).await.expect("the end") {
            let IngestMessage::Packet(packet) = message else { panic!("no encoder sends this") };
            let Tag { kind, timestamp_ms, body } = flv::mux(&packet, 0);
            match packet {
                Packet::Hints(hints) => received.metadata.push(hints),
                _ if kind == TagKind::Video => received.video.push((timestamp_ms, body)),
                _ => received.audio.push((timestamp_ms, body)),
            }
        }
        received.end = Some(intake.end());
        received
    }
}

/// Two seconds of picture at 25 fps.
const PICTURE: &str = "-f lavfi -i testsrc=size=320x180:rate=25:duration=2";
/// Two seconds of tone.
const TONE: &str = "-f lavfi -i sine=sample_rate=48000:duration=2";
/// Defaults of OBS: B-frames and long GOPs.
const H264: &str = "-c:v libx264 -preset veryfast -bf 2 -g 250 -pix_fmt yuv420p";
const FRAME: &[u8] = b"\x27\x01\0\0\0vv";
const AAC: &str = "-c:a aac";

fn defaults() -> Config {
    (&config::Config::default().rtmp).into()
}

/// Runs ffmpeg with a push to `path`.
async fn ffmpeg(address: SocketAddr, options: &[&str], path: &str) -> Output {
    let options = options.iter().flat_map(|options| options.split(' '));
    let url = format!("rtmp://{address}/{path}");
    let ffmpeg = Command::new("ffmpeg")
        .args(["-nostdin", "-hide_banner", "-loglevel", "verbose"])
        .args(options)
        .args(["-f", "flv", &url])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(PATIENCE, ffmpeg).await.expect("ffmpeg ends");
    output.expect("ffmpeg is installed; `make setup` installs it")
}

/// Pushes with ffmpeg and gives all that arrived.
async fn pushed(options: &[&str], path: &str) -> (PublishRequest, Received) {
    let mut server = Server::start().await;
    let push = ffmpeg(server.address, options, path);
    let receive = async {
        let (request, mut intake) = server.opened().await;
        (request, Received::all_of(&mut intake).await)
    };
    let (output, received) = tokio::join!(push, receive);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    server
        .eventually("no connection left", |server| server.metrics.rtmp_connections.get() == 0)
        .await;
    assert!(server.metrics.received_bytes.get() > 3073);
    received
}

#[tokio::test]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_pushes_both_tracks() {
    let options = [PICTURE, TONE, H264, AAC];
    let (request, received) = pushed(&options, "live/x?token=s3cret").await;
    assert_eq!(request.room.as_str(), "live/x");
    assert_eq!(request.token.as_deref(), Some("s3cret"));
    assert!(request.encoder.starts_with("FMLE/3.0 (compatible; Lavf"), "{}", request.encoder);
    assert_eq!(received.end, Some(End::Unpublished));
    let metadata = &received.metadata[0];
    assert_eq!(metadata.frame_rate, Some(25.0));
    assert_eq!(metadata.sample_rate, Some(48_000.0));
    // Tag bodies: the AVC configuration first, then 50 frames, of which the first is a key frame.
    assert_eq!(received.video[0].1[..5], [0x17, 0, 0, 0, 0]);
    let frames: Vec<_> = received.video.iter().filter(|(_, body)| body[1] == 1).collect();
    assert_eq!(frames.len(), 50);
    let steps = frames.windows(2).all(|pair| pair[1].0 - pair[0].0 == 40);
    assert!(steps, "decode times are 40 ms apart");
    let offsets = frames.iter().any(|(_, body)| body[2..5] != frames[0].1[2..5]);
    assert!(offsets, "B-frames have composition times of their own");
    // The AAC configuration, then 2 s of 1024 samples at 48 kHz, and the encoder's priming.
    assert_eq!(received.audio[0].1[..2], [0xaf, 0]);
    let frames = received.audio.iter().filter(|(_, body)| body[1] == 1).count();
    assert!((94..=96).contains(&frames), "{frames} audio frames");
}

#[tokio::test]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_pushes_audio_with_token_in_app() {
    let (request, received) = pushed(&[TONE, AAC], "live?token=s3cret/x").await;
    assert_eq!(request.room.as_str(), "live/x");
    assert_eq!(request.token.as_deref(), Some("s3cret"));
    assert!(received.video.is_empty());
    assert!(received.audio.len() > 94);
}

#[tokio::test]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_pushes_picture_alone() {
    let (request, received) = pushed(&[PICTURE, H264], "live/x").await;
    assert_eq!(request.room.as_str(), "live/x");
    assert_eq!(request.token, None);
    assert!(received.audio.is_empty());
    assert!(received.video.len() > 50);
}

#[tokio::test]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_is_told_that_a_room_is_busy() {
    let mut server = Server::start().await;
    let push = ffmpeg(server.address, &[TONE, AAC], "live/busy");
    let (output, _) = tokio::join!(push, server.opened());
    assert!(!output.status.success());
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(log.contains("live/busy is being published by another encoder"), "{log}");
    assert_eq!(server.refused("busy"), 1);
}

#[tokio::test]
async fn refused_push_receives_its_code() {
    let server = Server::start().await;
    for (app, key, reason) in [
        ("live", "busy", "busy"),
        ("live", "bad name", "bad_name"),
        ("api", "x", "bad_name"),
        ("a/b", "c/d", "bad_name"),
        ("live", "", "bad_name"),
    ] {
        let before = server.refused(reason);
        let mut pusher = Pusher::connect(server.address, app).await;
        pusher.request(key).await;
        let code = timeout(PATIENCE, pusher.refused()).await.unwrap();
        assert_eq!(code, "NetStream.Publish.BadName", "{app} {key}");
        server.eventually("counted", |server| server.refused(reason) == before + 1).await;
    }
}

#[tokio::test]
async fn kick_reaches_the_encoder() {
    let mut server = Server::start().await;
    let pusher = Pusher::publish(server.address, "live", "x").await;
    let (_, mut intake) = server.opened().await;
    intake.kick(Refusal::new(Reason::Kicked, "enough"));
    assert_eq!(timeout(PATIENCE, pusher.refused()).await.unwrap(), "NetStream.Publish.Rejected");
    assert_eq!(Received::all_of(&mut intake).await.end, Some(End::Kicked));
    assert_eq!(server.refused("kicked"), 1);

    let pusher = Pusher::publish(server.address, "live", "y").await;
    let (_, intake) = server.opened().await;
    drop(intake);
    assert_eq!(timeout(PATIENCE, pusher.refused()).await.unwrap(), "NetStream.Publish.Rejected");
    server
        .eventually("no connection left", |server| server.metrics.rtmp_connections.get() == 0)
        .await;
}

#[tokio::test]
async fn an_encoder_that_goes_away_ends_its_push() {
    let mut server = Server::start().await;
    let mut pusher = Pusher::publish(server.address, "live", "x").await;
    pusher.video(1, Bytes::from_static(FRAME)).await;
    drop(pusher);
    let (_, mut intake) = server.opened().await;
    let received = Received::all_of(&mut intake).await;
    assert_eq!(received.video, [(1, Bytes::from_static(FRAME))]);
    assert_eq!(received.end, Some(End::Disconnected));
}

#[tokio::test]
async fn disconnect_during_placement_is_noticed() {
    let mut server = Server::start().await;
    let mut pusher = Pusher::connect(server.address, "live").await;
    pusher.request("held").await;
    let (_, mut intake) = server.opened().await;
    drop(pusher);
    // The other end was in the future that is dropped.
    assert_eq!(timeout(PATIENCE, intake.recv()).await.unwrap(), None);
    let gone = |server: &Server| server.metrics.rtmp_connections.get() == 0;
    server.eventually("no connection left", gone).await;
    assert_eq!(server.refused("unavailable"), 0, "noticed, not timed out");
}

#[tokio::test]
async fn panic_ends_only_its_connection() {
    let mut server = Server::start().await;
    let mut other = Pusher::publish(server.address, "live", "x").await;
    let (_, mut intake) = server.opened().await;
    let mut pusher = Pusher::connect(server.address, "live").await;
    pusher.request("panic").await;
    timeout(PATIENCE, pusher.closed()).await.unwrap();
    other.video(7, Bytes::from_static(FRAME)).await;
    let message = timeout(PATIENCE, intake.recv()).await.unwrap();
    assert!(
        matches!(message, Some(IngestMessage::Packet(Packet::Frame { timing, .. })) if timing.dts == 7)
    );
    let gone = |server: &Server| server.metrics.rtmp_connections.get() == 1;
    server.eventually("its connection is not counted any more", gone).await;
}

#[tokio::test]
async fn other_protocols_are_counted() {
    let server = Server::start().await;
    let hello = [&[3][..], &[0; 3072]].concat();
    let garbage = [&hello[..], &[0xff; 100]].concat();
    // A command of 16 MiB.
    let command = [&hello[..], b"\x03\0\0\0\xff\xff\xff\x14\0\0\0\0"].concat();
    for (bytes, reason) in [
        (&b"GET / HTTP/1.1\r\n\r\n"[..], "not_rtmp"),
        (b"\x16\x03\x01\x02\0\x01", "not_rtmp"),
        (&garbage, "protocol"),
        (&command, "too_large"),
    ] {
        let before = server.refused(reason);
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut rest = Vec::new();
        // Reset or closed, both are fine.
        let _ = timeout(PATIENCE, stream.read_to_end(&mut rest)).await.unwrap();
        server.eventually(reason, |server| server.refused(reason) == before + 1).await;
    }
}

#[tokio::test]
async fn http_requests_are_told_where_to_go() {
    let server = Server::start().await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(b"GET /live/x.flv HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    timeout(PATIENCE, stream.read_to_string(&mut answer)).await.unwrap().unwrap();
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("rtmp://HOST"), "{answer}");
}

#[tokio::test]
async fn errors_reach_the_encoder_before_the_end() {
    let mut server = Server::start().await;
    let mut pusher = Pusher::publish(server.address, "live", "x").await;
    let (_, mut intake) = server.opened().await;
    pusher.try_video(0, Bytes::from(vec![0; 9 << 20])).await;
    assert_eq!(timeout(PATIENCE, pusher.refused()).await.unwrap(), "NetStream.Publish.Rejected");
    assert_eq!(Received::all_of(&mut intake).await.end, Some(End::BadInput));
    assert_eq!(server.refused("too_large"), 1);
}

#[tokio::test]
async fn listener_limits_connections() {
    let config = Config { max_connections_per_ip: 2, max_connections: 3, ..defaults() };
    let server = Server::with(config).await;
    let first = Pusher::connect(server.address, "live").await;
    let _second = Pusher::connect(server.address, "live").await;
    let mut third = Pusher::connect(server.address, "live").await;
    third.request("c").await;
    assert_eq!(third.refused().await, "NetStream.Publish.Denied", "over the limit of its address");
    assert_eq!(server.refused("too_many_connections"), 1);
    drop(first);
    server.eventually("one left", |server| server.metrics.rtmp_connections.get() == 1).await;
    Pusher::connect(server.address, "live").await;

    let config = Config { max_connections_per_ip: 0, max_connections: 1, ..defaults() };
    let server = Server::with(config).await;
    let first = Pusher::connect(server.address, "live").await;
    let waiting = Pusher::connect(server.address, "live");
    tokio::pin!(waiting);
    // It connects, since the system's queue takes it, but is not served before the first has left.
    tokio::select! {
        biased;
        _ = &mut waiting => panic!("accepted over the limit"),
        () = server.eventually("one", |server| server.metrics.rtmp_connections.get() == 1) => {}
    }
    drop(first);
    timeout(PATIENCE, waiting).await.expect("accepted once there is room");
}

#[tokio::test]
async fn balancers_name_the_encoder() {
    let proxy_protocol = vec!["127.0.0.0/8".parse().unwrap()];
    let mut server = Server::with(Config { proxy_protocol, ..defaults() }).await;
    let header = b"PROXY TCP4 203.0.113.9 192.0.2.1 5000 1935\r\n";
    let mut pusher = Pusher::connect_behind(header, server.address, "live").await;
    pusher.request("x").await;
    let (request, _intake) = server.opened().await;
    assert_eq!(request.peer.to_string(), "203.0.113.9:5000");

    let mut without = TcpStream::connect(server.address).await.unwrap();
    without.write_all(&[3; 1537]).await.unwrap();
    assert_eq!(without.read(&mut [0; 1]).await.unwrap_or(0), 0);
    assert_eq!(server.refused("proxy_header"), 1);
}

#[tokio::test(start_paused = true)]
async fn silent_peers_are_dropped() {
    // Time jumps whenever all wait.
    let server = Server::start().await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    assert_eq!(stream.read(&mut [0; 1]).await.unwrap_or(0), 0);
    assert_eq!(server.refused("timeout"), 1);
}

#[tokio::test]
async fn slow_room_applies_backpressure() {
    const MESSAGES: u32 = 48;
    const BYTES: usize = 1 << 20;
    let mut server = Server::start().await;
    let mut pusher = Pusher::publish(server.address, "live", "x").await;
    let (_, mut intake) = server.opened().await;
    let push = tokio::spawn(async move {
        for timestamp_ms in 0..MESSAGES {
            let body = [FRAME, &vec![timestamp_ms as u8; BYTES - FRAME.len()]].concat();
            pusher.video(timestamp_ms, body.into()).await;
        }
        pusher.unpublish().await;
        // Kept: closing with unread acknowledgements would reset the connection.
        pusher
    });
    let full = origin::rtmp_server::publication::QUEUE_BYTES as u64;
    server.eventually("full", |server| server.metrics.received_bytes.get() > full).await;
    assert!(!push.is_finished(), "more than the queue and the sockets hold");
    let received = Received::all_of(&mut intake).await;
    drop(push.await.unwrap());
    assert_eq!(received.end, Some(End::Unpublished));
    assert_eq!(received.video.len(), MESSAGES as usize);
    let in_order = (0..).zip(&received.video).all(|(expected, (timestamp_ms, payload))| {
        *timestamp_ms == expected && payload.len() == BYTES && payload[BYTES - 1] == expected as u8
    });
    assert!(in_order);
}

/// A command in one chunk, which holds up to 128 bytes.
fn command(stream: u8, values: &[Amf0]) -> Vec<u8> {
    let mut payload = Vec::new();
    values.iter().for_each(|value| amf0::write(&mut payload, value));
    let length = u8::try_from(payload.len()).unwrap();
    assert!(length <= 128);
    [&[3, 0, 0, 0, 0, 0, length, 20, stream, 0, 0, 0], &payload[..]].concat()
}

#[tokio::test]
async fn drain_asks_publishers_to_reconnect() {
    let mut server = Server::start().await;
    let mut encoder = TcpStream::connect(server.address).await.unwrap();
    // C0, C1 and C2.
    encoder.write_all(&[&[3][..], &[0; 2 * 1536]].concat()).await.unwrap();
    let object = vec![("app".to_owned(), "live".into()), ("capsEx".to_owned(), 1.0.into())];
    let commands = [
        command(0, &["connect".into(), 1.0.into(), Amf0::Object(object)]),
        command(0, &["createStream".into(), 2.0.into(), Amf0::Null]),
        command(1, &["publish".into(), 3.0.into(), Amf0::Null, "x".into()]),
    ];
    encoder.write_all(&commands.concat()).await.unwrap();
    let (_, _intake) = server.opened().await;
    server.draining.send_replace(true);
    let mut said = Vec::new();
    let asked = async {
        while !said.windows(16).any(|text| text == b"ReconnectRequest") {
            assert!(encoder.read_buf(&mut said).await.unwrap() > 0, "the connection stays");
        }
    };
    timeout(PATIENCE, asked).await.expect("a reconnect request");
}

#[tokio::test]
async fn shutdown_notifies_encoders() {
    let mut server = Server::start().await;
    let pusher = Pusher::publish(server.address, "live", "x").await;
    let mut idle = Pusher::connect(server.address, "live").await;
    let (_, mut intake) = server.opened().await;
    server.shutdown.cancel();
    assert_eq!(timeout(PATIENCE, pusher.refused()).await.unwrap(), "NetStream.Publish.Rejected");
    timeout(PATIENCE, idle.closed()).await.unwrap();
    assert_eq!(Received::all_of(&mut intake).await.end, Some(End::ShuttingDown));
    timeout(PATIENCE, server.running).await.expect("run() returns").unwrap();
    assert!(TcpStream::connect(server.address).await.is_err(), "the port is closed");
    assert_eq!(server.refused.with_label_values(&["origin", "shutting_down"]).get(), 0);
}

#[tokio::test]
async fn shutdown_does_not_wait_for_a_slow_room() {
    let mut server = Server::start().await;
    let mut pusher = Pusher::publish(server.address, "live", "x").await;
    let (_, mut intake) = server.opened().await;
    let push = tokio::spawn(async move {
        // More than the queue and the sockets hold, so it ends with the connection.
        for timestamp_ms in 0.. {
            if !pusher.try_video(timestamp_ms, [FRAME, &vec![0; 1 << 20]].concat().into()).await {
                break;
            }
        }
    });
    let full = origin::rtmp_server::publication::QUEUE_BYTES as u64;
    server.eventually("full", |server| server.metrics.received_bytes.get() > full).await;
    server.shutdown.cancel();
    timeout(PATIENCE, server.running).await.expect("run() returns").unwrap();
    push.await.unwrap();
    assert_eq!(Received::all_of(&mut intake).await.end, Some(End::ShuttingDown));
}

#[tokio::test]
async fn busy_origin_delivers_every_frame_after_its_pauses() {
    let mut server = Server::start().await;
    server.metrics.rtmp_connections.add(100_000);
    let mut pusher = Pusher::publish(server.address, "live", "x").await;
    let (_, mut intake) = server.opened().await;
    for (timestamp_ms, bytes) in (0..).zip([100_000, 10, 10, 20_000, 100_000, 10]) {
        pusher.video(timestamp_ms, [FRAME, &vec![0; bytes]].concat().into()).await;
        let message = timeout(PATIENCE, intake.recv()).await.unwrap();
        let Some(IngestMessage::Packet(Packet::Frame { timing, .. })) = message else { panic!() };
        assert_eq!(timing.dts_ms(), timestamp_ms);
    }
    drop(pusher);
    assert_eq!(Received::all_of(&mut intake).await.end, Some(End::Disconnected));
}
