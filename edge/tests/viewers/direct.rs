//! Requests that are answered without hyper, and the way from there to hyper: one connection throughout.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::support::reel::Reel;
use super::support::{House, demo, eventually, soon};

const SEGMENT: &str = "/live/demo/main/s100-7.m4s";

pub(super) fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: e\r\n\r\n")
}

/// Reads one answer with a length: its head and its body.
pub(super) async fn answer(stream: &mut (impl AsyncRead + Unpin)) -> (String, Vec<u8>) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(soon(stream.read_u8()).await.unwrap());
    }
    let head = String::from_utf8(head).unwrap();
    let length = head.lines().find_map(|l| l.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    soon(stream.read_exact(&mut body)).await.unwrap();
    (head, body)
}

#[tokio::test]
async fn direct_path_matches_hyper() {
    let house = House::open();
    let mut reel = Reel::new();
    // Longer than a socket takes at once.
    reel.fatten(400_000);
    (0..2).for_each(|_| reel.segment());
    house.source.put(demo(), reel.feed.clone());
    let mut client = house.client.http2().await;
    let request = http::Request::get(format!("http://e{SEGMENT}"));
    let request = request.body(http_body_util::Empty::<bytes::Bytes>::new()).unwrap();
    let response = soon(client.send_request(request)).await.unwrap();
    let expected = http_body_util::BodyExt::collect(response.into_body()).await.unwrap().to_bytes();
    let mut stream = house.client.raw().await;
    // From the fourth time on it comes from a file.
    for time in 0..8 {
        stream.write_all(get(SEGMENT).as_bytes()).await.unwrap();
        let (head, body) = answer(&mut stream).await;
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n") && head.contains("\r\ndate: "), "{head}");
        assert!(body == expected, "time {time}");
    }
    let ranged = format!("GET {SEGMENT} HTTP/1.1\r\nRange: bytes=5-9\r\n\r\n");
    stream.write_all(ranged.as_bytes()).await.unwrap();
    let (head, body) = answer(&mut stream).await;
    assert!(head.starts_with("HTTP/1.1 206 "), "{head}");
    assert_eq!(body, expected[5..10]);
}

#[tokio::test]
async fn cached_file_has_the_same_head_and_body() {
    let house = House::open();
    house.source.put(demo(), Reel::running(2).feed.clone());
    let mut stream = house.client.raw().await;
    let mut answers = Vec::new();
    for _ in 0..8 {
        stream.write_all(get(SEGMENT).as_bytes()).await.unwrap();
        let (head, body) = answer(&mut stream).await;
        let (dates, lines): (Vec<_>, Vec<_>) =
            head.lines().partition(|line| line.starts_with("date: "));
        assert_eq!((lines[0], dates.len()), ("HTTP/1.1 200 OK", 1));
        answers.push((lines.join("\n"), body));
    }
    answers.dedup();
    assert_eq!(answers.len(), 1, "{answers:?}");
}

#[tokio::test]
async fn pipelined_requests_are_answered_in_order() {
    let house = House::open();
    let reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    let mut stream = house.client.raw().await;
    let requests = [
        get("/live/demo.m3u8"),
        get("/live/demo/main.m3u8"),
        get("/live/demo/main/none.m4s"),
        "HEAD /live/demo.m3u8 HTTP/1.1\r\n\r\n".to_owned(),
        get("/healthz"),
        get("/live/demo.m3u8").replace("\r\n\r\n", "\r\nConnection: close\r\n\r\n"),
    ];
    let all = requests.concat();
    let (first, rest) = all.split_at(70);
    stream.write_all(first.as_bytes()).await.unwrap();
    let (_, multivariant) = answer(&mut stream).await;
    stream.write_all(rest.as_bytes()).await.unwrap();
    let (_, main) = answer(&mut stream).await;
    assert!(main.starts_with(b"#EXTM3U") && main != multivariant);
    assert!(answer(&mut stream).await.0.starts_with("HTTP/1.1 404 "));
    let mut last = Vec::new();
    soon(stream.read_to_end(&mut last)).await.unwrap();
    let last = String::from_utf8(last).unwrap();
    assert_eq!(last.matches("HTTP/1.1 200 OK").count(), 3, "{last}");
    assert!(last.ends_with(std::str::from_utf8(&multivariant).unwrap()), "{last}");
}

#[tokio::test]
async fn blocked_requests_end_with_their_client() {
    let house = House::open();
    let reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    let mut stream = house.client.raw().await;
    stream.write_all(get("/live/demo/main.m3u8?_HLS_msn=102").as_bytes()).await.unwrap();
    house.reaches("tidewater_edge_connections", 1.0).await;
    drop(stream);
    eventually("it is gone", || house.metric("tidewater_edge_connections") == 0.0).await;
}

#[tokio::test]
async fn blocked_requests_receive_whole_files() {
    let house = House::open();
    let mut reel = Reel::new();
    // The part is longer than a socket takes at once: its end is sent by the connection's own task.
    reel.fatten(1_000_000);
    (0..2).for_each(|_| reel.segment());
    house.source.put(demo(), reel.feed.clone());
    let playlist = format!("/live/demo/main.m3u8?_HLS_msn={}&_HLS_part=0", reel.msn());
    let part = format!("/live/demo/main/p7-{}.m4s", reel.next_part());
    let mut viewers = Vec::new();
    for number in 0..10 {
        let mut stream = house.client.raw().await;
        let path = if number % 2 == 0 { &playlist } else { &part };
        // One request is sent ahead while the first waits, and its answer comes behind.
        let ahead = if number < 2 { get("/live/demo.m3u8") } else { String::new() };
        stream.write_all((get(path) + &ahead).as_bytes()).await.unwrap();
        viewers.push((number, stream));
    }
    house.reaches("tidewater_edge_connections", 10.0).await;
    reel.part();
    let mut seen = [Vec::new(), Vec::new()];
    for (number, stream) in &mut viewers {
        let (head, body) = answer(stream).await;
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
        let seen = &mut seen[*number % 2];
        assert!(seen.is_empty() || *seen == body, "all have the same");
        *seen = body;
        if *number < 2 {
            assert!(answer(stream).await.1.starts_with(b"#EXTM3U"));
        }
    }
    assert!(String::from_utf8_lossy(&seen[0]).contains(&part["/live/demo/main/".len()..]));
    assert!(seen[1].len() > 5_000_000, "{}", seen[1].len());
    // From a crowd to hyper.
    for (_, stream) in &mut viewers {
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: e\r\n\r\n").await.unwrap();
        assert!(answer(stream).await.0.starts_with("HTTP/1.1 200 OK\r\n"));
    }
}

/// A viewer that waits for the next part's playlist.
async fn waiting(house: &House, reel: &Reel) -> TcpStream {
    house.source.put(demo(), reel.feed.clone());
    let path = format!("/live/demo/main.m3u8?_HLS_msn={}&_HLS_part=0", reel.msn());
    let mut stream = house.client.raw().await;
    stream.write_all(get(&path).as_bytes()).await.unwrap();
    house.reaches("tidewater_edge_viewers{protocol=\"llhls\"}", 1.0).await;
    stream
}

#[tokio::test]
async fn blocked_requests_survive_a_new_stream() {
    let house = House::open();
    let reel = Reel::running(2);
    let mut stream = waiting(&house, &reel).await;
    // Another home, further on.
    let mut next = Reel::with_epoch(9, reel.msn());
    house.source.put(demo(), next.feed.clone());
    next.segment();
    let (head, body) = answer(&mut stream).await;
    assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
    assert!(String::from_utf8_lossy(&body).contains("/p9-"), "of the new home");
}

#[tokio::test]
async fn blocked_requests_are_answered_on_shutdown() {
    let house = House::open();
    let reel = Reel::running(2);
    let mut stream = waiting(&house, &reel).await;
    let ending = tokio::spawn(house.edge.shutdown(super::support::PATIENCE));
    let (head, _) = answer(&mut stream).await;
    assert!(head.contains("connection: close\r\n"), "{head}");
    soon(ending).await.unwrap();
}

#[tokio::test]
async fn pipelined_request_behind_a_blocked_one_needs_no_timer() {
    let hour = std::time::Duration::from_secs(3600);
    let house = House::with(|config| {
        let timeouts = &mut config.timeouts;
        (timeouts.head, timeouts.idle, timeouts.write, timeouts.response) =
            (hour, hour, hour, hour);
    });
    let mut reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    let mut stream = house.client.raw().await;
    // The first requests open the room and render its playlist.
    for _ in 0..3 {
        stream.write_all(get("/live/demo/main.m3u8").as_bytes()).await.unwrap();
        answer(&mut stream).await;
    }
    let blocked = get(&format!("/live/demo/main.m3u8?_HLS_msn={}", reel.msn() + 1));
    stream.write_all((blocked + &get("/live/demo.m3u8")).as_bytes()).await.unwrap();
    // A round trip on another connection lets the edge read both requests.
    let mut other = house.client.raw().await;
    other.write_all(get("/live/demo.m3u8").as_bytes()).await.unwrap();
    let (_, multivariant) = answer(&mut other).await;
    (0..2).for_each(|_| reel.segment());
    assert!(answer(&mut stream).await.0.starts_with("HTTP/1.1 200 "));
    assert_eq!(answer(&mut stream).await.1, multivariant);
}
