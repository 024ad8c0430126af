//! A playback protocol that the edge does not know, written against its public API alone.
//!
//! The client sends one line, `app/name?query`. The server responds with a line for each frame, then with the reason
//! why it closes.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::{Protocol, RoomId};
use edge::session::{Credentials, Sessions, ViewRequest, ViewerSession};
use http_body_util::{BodyExt as _, Empty};
use media::feed::{Read, Start};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::{TcpListener, TcpStream};
use wire::control::{Denial, DenialTarget};
use wire::events::{Event, EventKind, StatsShare};

use super::support::reel::Reel;
use super::support::{House, PATIENCE, demo, eventually, soon};

/// A protocol of the product has its number and name in [`Protocol`]; without them it is reported as `other`.
const PLAIN: Protocol = Protocol(9);

/// Serves the protocol on a free port. This call is its whole registration.
async fn listen(sessions: Arc<Sessions>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((socket, peer)) = listener.accept().await {
            tokio::spawn(serve(Arc::clone(&sessions), BufReader::new(socket), peer));
        }
    });
    address
}

async fn serve(
    sessions: Arc<Sessions>,
    mut socket: BufReader<TcpStream>,
    peer: SocketAddr,
) -> io::Result<()> {
    let mut line = String::new();
    socket.read_line(&mut line).await?;
    let (room, query) = line.trim_end().split_once('?').unwrap_or((line.trim_end(), ""));
    let request = ViewRequest {
        protocol: PLAIN,
        feed: RoomId::parse(room).map_err(io::Error::other)?.into(),
        credentials: Credentials { query, fallback: None },
        peer,
        agent: b"",
    };
    let last = match sessions.admit(request).await {
        Ok(session) => tokio::select! {
            end = session.ended() => format!("closed: {end:?}\n"),
            sent = send_frames(&session, &mut socket) => sent.map(|()| "end\n".to_owned())?,
        },
        Err(error) => format!("refused: {error}\n"),
    };
    socket.write_all(last.as_bytes()).await
}

async fn send_frames(session: &ViewerSession, socket: &mut BufReader<TcpStream>) -> io::Result<()> {
    let (feed, mut cursor) = (session.feed(), None);
    let mut activity = feed.activity();
    loop {
        cursor = cursor.or_else(|| feed.cursor(Start::LatestKey));
        match cursor.as_mut().map(|cursor| feed.read(cursor, 64)) {
            Some(Read::Frames(frames)) => {
                for frame in frames.iter().map(|timed| &timed.frame) {
                    let line = format!("{:?} {} {}\n", frame.track, frame.dts, frame.key);
                    socket.write_all(line.as_bytes()).await?;
                    session.count_sent(line.len() as u64);
                }
            }
            Some(Read::Ended) => return Ok(()),
            Some(Read::Behind) => cursor = None,
            _ => activity.changed().await.map_err(io::Error::other)?,
        }
    }
}

const SECRET: &[u8] = b"a secret of the test, of 32 bytes or more";

/// An edge that requires tokens, with the protocol, a webhook back-end and an audience tracker.
struct Site {
    house: House,
    address: SocketAddr,
    access: Arc<auth::Access>,
    tracker: Arc<audience::Tracker>,
    webhooks: Arc<Mutex<Vec<Value>>>,
    events: Arc<Mutex<Vec<Event>>>,
    reel: Reel,
}

impl Site {
    async fn start() -> Self {
        let access = auth::Access::default();
        access.keyring.set_secrets([SECRET]).unwrap();
        let (access, webhooks, events) = (Arc::new(access), Arc::default(), Arc::default());
        let (hooks, tracker) = (backend(&webhooks).await, tracker(&events));
        let house = House::with(|config| {
            config.allow_guests.set(false);
            config.access = Arc::clone(&access);
            config.hooks = Some(hooks);
            config.audience = Some(Arc::clone(&tracker));
        });
        let reel = Reel::running(2);
        house.source.put(demo(), reel.feed.clone());
        let address = listen(house.edge.sessions()).await;
        Self { house, address, access, tracker, webhooks, events, reel }
    }

    /// Connects with a token for `user`, which is also the token's id; without one if it is empty.
    async fn play(&self, user: &str) -> Lines<BufReader<TcpStream>> {
        let claims = auth::Claims {
            user: Some(user.to_owned()),
            id: Some(user.to_owned()),
            ..auth::Claims::of_signed_url(
                &demo(),
                auth::Capability::Watch,
                base::clock::unix_s() + 600,
            )
        };
        let query = match user {
            "" => String::new(),
            _ => format!("token={}", auth::sign(&claims, None, SECRET).unwrap()),
        };
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        socket.write_all(format!("live/demo?{query}\n").as_bytes()).await.unwrap();
        BufReader::new(socket).lines()
    }

    /// The webhooks so far, each as event, user and protocol.
    fn webhooks(&self) -> Vec<String> {
        let summary = |body: &Value| {
            ["event", "user", "protocol"].map(|name| body[name].as_str().unwrap()).join(" ")
        };
        self.webhooks.lock().iter().map(summary).collect()
    }
}

/// A back-end that denies the user `unpaid`.
async fn backend(received: &Arc<Mutex<Vec<Value>>>) -> hooks::Hooks {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = hooks::Config {
        url: format!("http://{}/", listener.local_addr().unwrap()),
        secret: Vec::new(),
        backup_secret: Vec::new(),
        kinds: BTreeSet::from([hooks::Kind::Play, hooks::Kind::Stop]),
        format: hooks::Format::Tidewater,
        timeout: PATIENCE,
        fail_open: false,
        review_timeout: PATIENCE,
        review_fallback: hooks::Review::Hold,
        allow_private: true,
        ca: None,
        node: "e1".to_owned(),
    };
    let received = Arc::clone(received);
    let service =
        hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let received = Arc::clone(&received);
            async move {
                let body = request.into_body().collect().await.unwrap().to_bytes();
                let body: Value = serde_json::from_slice(&body).unwrap();
                let response = http::Response::builder().status(if body["user"] == "unpaid" {
                    403
                } else {
                    200
                });
                received.lock().push(body);
                Ok::<_, Infallible>(response.body(Empty::<bytes::Bytes>::new()).unwrap())
            }
        });
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let io = hyper_util::rt::TokioIo::new(socket);
            tokio::spawn(
                hyper::server::conn::http1::Builder::new().serve_connection(io, service.clone()),
            );
        }
    });
    hooks::Hooks::start(config, hooks::Metrics::register(&prometheus::Registry::new()).unwrap())
        .unwrap()
}

fn tracker(events: &Arc<Mutex<Vec<Event>>>) -> Arc<audience::Tracker> {
    let events = Arc::clone(events);
    let config = audience::Config {
        region: base::Region::default(),
        interval: Duration::from_secs(30),
        views: true,
        qoe: false,
        locator: None,
        emit: Box::new(move |event| events.lock().push(event)),
    };
    audience::Tracker::new(config, &prometheus::Registry::new()).unwrap()
}

async fn line(viewer: &mut Lines<BufReader<TcpStream>>, start: &str) -> String {
    loop {
        let line = soon(viewer.next_line()).await.unwrap().expect(start);
        if line.starts_with(start) {
            return line;
        }
    }
}

#[tokio::test]
async fn new_protocol_has_a_whole_session() {
    let mut site = Site::start().await;
    let mut viewer = site.play("u7").await;
    assert_eq!(line(&mut viewer, "Video").await, "Video 90000 true");
    site.reel.segment();
    line(&mut viewer, "Video 180000 true").await;
    assert_eq!(site.house.metric("tidewater_edge_viewers{protocol=\"other\"}"), 1.0);
    assert_eq!(site.house.edge.shedder().rooms(), [(demo(), 1)]);
    let usage = site.house.edge.usage();
    assert!(usage.viewers() == 1 && usage.sent_bytes() > 0);
    assert_eq!(site.webhooks(), ["on_play u7 other"]);

    let now_s = base::clock::unix_s();
    let denial = Denial {
        before_unix_s: now_s,
        until_unix_s: now_s + 600,
        set_unix_s: now_s,
        reason: String::new(),
    };
    site.access.denylist.set(1, DenialTarget::Token("u7".to_owned()), Some(denial));
    assert_eq!(line(&mut viewer, "closed").await, "closed: Revoked");
    eventually("on_stop", || site.webhooks() == ["on_play u7 other", "on_stop u7 other"]).await;
    assert_eq!((usage.viewers(), site.house.edge.shedder().rooms()), (0, vec![(demo(), 0)]));

    site.tracker.close();
    let events = site.events.lock();
    let detail = |kind| events.iter().find(|event| event.kind == kind).unwrap().detail.as_str();
    let view: Value = serde_json::from_str(detail(EventKind::VIEW)).unwrap();
    let share: StatsShare = serde_json::from_str(detail(EventKind::STATS)).unwrap();
    assert_eq!(share.protocols, [(PLAIN, view["watched_ms"].as_u64().unwrap())]);
    assert_eq!((share.counts.joins, share.counts.leaves), (1, 1));
}

#[tokio::test]
async fn new_protocol_refuses_as_the_others_do() {
    let site = Site::start().await;
    for (user, reason) in [("", "unauthorized"), ("unpaid", "denied")] {
        let first = line(&mut site.play(user).await, "").await;
        assert!(first.starts_with("refused: "), "{first}");
        let refused = format!("tidewater_refused_total{{reason=\"{reason}\",role=\"edge\"}}");
        assert_eq!(site.house.metric(&refused), 1.0);
    }
    assert_eq!(site.webhooks(), ["on_play unpaid other"]);
    assert_eq!(site.house.edge.usage().viewers(), 0);
}

#[tokio::test]
async fn new_protocol_ends_when_the_edge_sheds_or_drains() {
    let site = Site::start().await;
    let (mut old, edge) = (site.play("old").await, &site.house.edge);
    line(&mut old, "Video").await;
    let mut new = site.play("new").await;
    line(&mut new, "Video").await;
    assert_eq!(edge.shedder().shed_viewers(1, Duration::MAX), 1);
    assert_eq!(line(&mut new, "closed").await, "closed: Overloaded");
    edge.draining().set(true);
    assert_eq!(line(&mut old, "closed").await, "closed: Reconnect");
}
