//! HTTP/2 as browsers use it: a token for each viewer, cancelled requests, and flow control.

use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, ResponseFuture, SendRequest};
use http::{Method, Request};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::support::client::Answer;
use super::support::reel::Reel;
use super::support::{House, PATIENCE, demo, soon};

const MAIN: &str = "/live/demo/main.m3u8";
const SEGMENT: &str = "/live/demo/main/s100-7.m4s";
const SECRET: &[u8] = b"0123456789abcdef0123456789abcdef";
// Kinds of frames (RFC 9113, 6).
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

struct Browser(SendRequest<Bytes>);

impl Browser {
    async fn connect(house: &House, window_bytes: u32) -> Self {
        let mut builder = Builder::new();
        builder.initial_window_size(window_bytes);
        let (sender, connection) = builder.handshake(house.client.raw().await).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    async fn request(&self, path: &str) -> ResponseFuture {
        let request = Request::get(format!("http://edge{path}")).header("accept-encoding", "gzip");
        let mut sender = soon(self.0.clone().ready()).await.unwrap();
        sender.send_request(request.body(()).unwrap(), true).unwrap().0
    }

    async fn get(&self, path: &str) -> Answer {
        read(self.request(path).await).await
    }

    /// Returns once the edge has the request.
    async fn block(&self, path: &str) -> ResponseFuture {
        let response = self.request(path).await;
        self.get("/healthz").await;
        response
    }
}

async fn read(response: ResponseFuture) -> Answer {
    let (head, mut stream) = soon(response).await.unwrap().into_parts();
    let mut body = Vec::new();
    while let Some(bytes) = soon(stream.data()).await.transpose().unwrap() {
        stream.flow_control().release_capacity(bytes.len()).unwrap();
        body.extend(bytes);
    }
    Answer { status: head.status, headers: head.headers, body: body.into() }
}

fn gunzip(answer: &Answer) -> String {
    let mut text = String::new();
    flate2::read::GzDecoder::new(&answer.body[..]).read_to_string(&mut text).unwrap();
    text
}

fn live(house: &House) -> Reel {
    let reel = Reel::running(3);
    house.source.put(demo(), reel.feed.clone());
    reel
}

fn next_playlist(reel: &Reel) -> String {
    format!("{MAIN}?_HLS_msn={}&_HLS_part={}", reel.msn(), reel.parts())
}

fn private_edge() -> (House, Arc<auth::Access>) {
    let access = Arc::new(auth::Access::default());
    access.keyring.set_secrets([SECRET]).unwrap();
    let house = House::with(|config| {
        config.allow_guests.set(false);
        config.access = Arc::clone(&access);
    });
    (house, access)
}

fn token(user: &str) -> String {
    let claims = serde_json::json!({"room": "live/demo", "sub": user, "exp": u32::MAX});
    format!("token={}", auth::sign(&serde_json::from_value(claims).unwrap(), None, SECRET).unwrap())
}

#[tokio::test]
async fn blocked_viewers_get_one_rendering_with_their_own_tokens() {
    let (house, _) = private_edge();
    let mut reel = live(&house);
    // One connection for all, as from a CDN.
    let browser = Browser::connect(&house, 65_535).await;
    let mut blocked = Vec::new();
    for token in ["a", "b", &"c".repeat(2_000)].map(token) {
        browser.get(&format!("{MAIN}?{token}")).await;
        let path = format!("{}&{token}", next_playlist(&reel));
        let (client, same) = (house.client.clone(), path.clone());
        let http1 = tokio::spawn(async move { client.get(&same).await });
        blocked.push((browser.block(&path).await, http1, token));
    }
    let renderings = house.metric("tidewater_edge_renderings_total");
    reel.part();
    let text = media::playlist::media(&reel.feed.manifest(), media::playlist::Form::Full).unwrap();
    for (http2, http1, token) in blocked {
        let expected = media::playlist::query::with_query(&text, &format!("?{token}"));
        let answer = read(http2).await;
        assert_eq!(gunzip(&answer), expected);
        assert_eq!(answer.header("cache-control"), "private, max-age=1");
        assert_eq!(http1.await.unwrap().text(), expected);
    }
    assert_eq!(house.metric("tidewater_edge_renderings_total"), renderings + 1.0);
}

#[tokio::test]
async fn every_request_of_a_connection_is_authorised() {
    let (house, access) = private_edge();
    let _reel = live(&house);
    let (browser, token) = (Browser::connect(&house, 65_535).await, token("a"));
    for path in [MAIN, MAIN, SEGMENT] {
        assert_eq!(browser.get(&format!("{path}?{token}")).await.status, 200);
        assert_eq!(browser.get(path).await.status, 401);
    }
    access.keyring.set_secrets([&[7; 32][..]]).unwrap();
    for path in [MAIN, SEGMENT] {
        assert_eq!(browser.get(&format!("{path}?{token}")).await.status, 401);
    }
}

#[tokio::test]
async fn responses_equal_those_of_hyper() {
    let house = House::open();
    let _reel = live(&house);
    let browser = Browser::connect(&house, 100).await;
    for path in ["/live/demo.m3u8", MAIN, SEGMENT, "/live/demo/main/s1-7.m4s", "/watch/live/demo"] {
        // `TE` keeps a request off the direct path.
        let headers = [("accept-encoding", "gzip"), ("te", "trailers")];
        let answers =
            [house.client.send(Method::GET, path, &headers).await, browser.get(path).await];
        let [expected, found] = answers.map(|mut answer| {
            answer.headers.remove("date").unwrap();
            (answer.status, answer.headers, answer.body)
        });
        assert_eq!(found, expected, "{path}");
    }
}

#[tokio::test]
async fn cancelled_requests_leave_the_others_blocked() {
    let house = House::open();
    let mut reel = live(&house);
    let browser = Browser::connect(&house, 65_535).await;
    browser.get(MAIN).await;
    let kept = browser.block(&next_playlist(&reel)).await;
    for _ in 0..100 {
        drop(browser.block(&next_playlist(&reel)).await);
    }
    reel.part();
    assert_eq!(read(kept).await.status, 200);
    let woken = house.metric("tidewater_edge_wake_seconds_count");
    assert!(woken <= 64.0, "{woken} requests were kept for one connection");
}

#[tokio::test]
async fn blocked_request_times_out_or_follows_the_room() {
    let house = House::open();
    let reel = live(&house);
    let browser = Browser::connect(&house, 65_535).await;
    browser.get(MAIN).await;
    let late = browser.get(&next_playlist(&reel)).await;
    assert_eq!((late.status.as_u16(), late.header("retry-after")), (503, "1"));
    let blocked = browser.block(&next_playlist(&reel)).await;
    house.source.put(demo(), Reel::running(4).feed);
    assert!(gunzip(&read(blocked).await).contains("s103-7.m4s"));
}

/// Reads a response up to its reset.
async fn reset_reason(response: http::Response<h2::RecvStream>) -> Option<h2::Reason> {
    let mut body = response.into_body();
    loop {
        if let Err(error) = soon(body.data()).await? {
            return error.reason();
        }
    }
}

#[tokio::test]
async fn unread_response_costs_only_its_stream() {
    let house = House::with(|config| config.timeouts.response = config.timeouts.write);
    let _reel = live(&house);
    let proxy = Browser::connect(&house, 10).await;
    let mut unread = Vec::new();
    // The second request for a segment takes the fast path.
    for path in [SEGMENT, SEGMENT, "/live/demo.flv"] {
        unread.push(soon(proxy.request(path).await).await.unwrap());
    }
    house.reaches("tidewater_refused_total{reason=\"slow_reader\",role=\"edge\"}", 3.0).await;
    house.reaches("tidewater_edge_flv_closed_total{reason=\"stuck\"}", 1.0).await;
    for response in unread {
        assert_eq!(reset_reason(response).await, Some(h2::Reason::CANCEL));
    }
    assert_eq!(proxy.get("/healthz").await.status, 200);
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Kind, flags and payload of the next frame; none at the end.
async fn read_frame(socket: &mut TcpStream) -> Option<(u8, u8, Vec<u8>)> {
    let mut head = [0; 9];
    soon(socket.read_exact(&mut head)).await.ok()?;
    let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
    soon(socket.read_exact(&mut payload)).await.ok()?;
    Some((head[3], head[4], payload))
}

/// A connection that has sent its preface and `frames`.
async fn raw(house: &House, frames: &[u8]) -> TcpStream {
    let mut socket = house.client.raw().await;
    let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[]), frames];
    socket.write_all(&preface.concat()).await.unwrap();
    socket
}

fn get_root(stream: u32) -> Vec<u8> {
    // The static table of HPACK has `GET`, `http` and `/`; the flags end the headers and the stream.
    frame(HEADERS, 0b101, stream, b"\x82\x86\x84\x01\x01e")
}

#[tokio::test]
async fn proxy_may_cancel_all_its_streams_at_once() {
    let house = House::open();
    let cancelled =
        |stream| [get_root(stream), frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())].concat();
    let frames = Vec::from_iter((0..60).flat_map(|at| cancelled(2 * at + 1)).chain(get_root(121)));
    let mut socket = raw(&house, &frames).await;
    loop {
        let (kind, _, payload) = read_frame(&mut socket).await.expect("a response");
        assert_ne!(kind, GOAWAY, "{}", String::from_utf8_lossy(&payload));
        if kind == HEADERS {
            return;
        }
    }
}

#[tokio::test]
async fn late_frames_do_not_reset_a_drained_connection() {
    let house = House::open();
    let mut socket = raw(&house, &[]).await;
    read_frame(&mut socket).await.unwrap();
    let shutdown = tokio::spawn(house.edge.shutdown(PATIENCE));
    while let Some((kind, flags, payload)) = read_frame(&mut socket).await {
        if (kind, flags) == (PING, 0) {
            socket.write_all(&frame(PING, 1, 0, &payload)).await.unwrap();
        }
    }
    // The first write to a closed socket causes the reset, and a later one reports it.
    for _ in 0..10 {
        socket.write_all(&frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes())).await.unwrap();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    drop(socket);
    soon(shutdown).await.unwrap();
}

#[tokio::test]
async fn request_bodies_are_read_up_to_their_limit() {
    let house = House::open();
    let mut browser = Browser::connect(&house, 65_535).await;
    for (spaces, expected) in [(4_000, "send a hello"), (4_096, "at most 4 KiB")] {
        let request = Request::post("http://edge/sse/live/demo").body(()).unwrap();
        let (response, mut body) = browser.0.send_request(request, false).unwrap();
        body.send_data(" ".repeat(spaces).into(), false).unwrap();
        body.send_data(r#"{"t":"unknown"}"#.into(), true).unwrap();
        let answer = read(response).await;
        assert!(answer.text().contains(expected), "{answer:?}");
    }
}

#[tokio::test]
async fn urls_in_responses_have_the_authority_of_the_request() {
    let house = House::with(|config| config.push = Some(edge::PushTarget::Port(1935)));
    let mut browser = Browser::connect(&house, 65_535).await;
    let request = Request::get("http://tv.example/").header("accept", "application/json");
    let list = read(browser.0.send_request(request.body(()).unwrap(), true).unwrap().0).await;
    assert!(list.text().contains("rtmp://tv.example:1935/live"), "{list:?}");
}
