//! Rooms whose media upstream has suspended: new viewers are refused with the reason, connected ones stay.

use std::sync::atomic::Ordering;

use http::StatusCode;

use super::support::client::Answer;
use super::support::reel::Reel;
use super::support::{House, demo, eventually};

const REASON: &str = "no capacity for live/demo";

#[track_caller]
fn assert_starved(answer: &Answer) {
    assert_eq!(answer.status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(answer.text().contains(REASON), "{}", answer.text());
    assert!(answer.header("retry-after").parse::<u32>().unwrap() > 0);
}

#[tokio::test]
async fn new_requests_are_refused_until_the_room_resumes() {
    let house = House::open();
    let mut reel = Reel::running(3);
    house.source.put(demo(), reel.feed.clone());
    let mut connected = house.client.flv("/live/demo.flv").await;
    connected.picture().await.unwrap();
    assert_eq!(house.client.get("/live/demo/main.m3u8").await.status, StatusCode::OK);

    reel.feed.starve();
    for path in ["/live/demo.m3u8", "/live/demo/main.m3u8", "/live/demo.flv"] {
        assert_starved(&house.client.get(path).await);
    }
    let request = http::Request::get("http://edge/live/demo/main.m3u8").body(Default::default());
    let over_http2 = house.client.http2().await.send_request(request.unwrap()).await.unwrap();
    assert_eq!(over_http2.status(), StatusCode::SERVICE_UNAVAILABLE);
    let player = super::rtmp::play(&house, "demo").await.err().unwrap();
    assert!(player.to_string().contains("NetStream.Play.Failed"), "{player}");
    assert_eq!(house.metric(r#"tidewater_refused_total{reason="starved",role="edge"}"#), 5.0);
    assert!(reel.feed.take_refused() > 0);
    assert_eq!(house.metric(r#"tidewater_edge_viewers{protocol="flv"}"#), 1.0);

    reel.feed.resume(media::manifest::Msn(reel.msn()));
    reel.segment();
    assert_eq!(house.client.get("/live/demo.m3u8").await.status, StatusCode::OK);
    assert_eq!(house.source.opened.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn waiting_requests_are_refused_when_the_room_starves() {
    for path in ["/live/demo.m3u8", "/live/demo/main.m3u8", "/live/demo.flv"] {
        let (house, feed) = (House::open(), Reel::silent());
        house.source.put(demo(), feed.clone());
        let starve = async {
            eventually("the room is open", || house.source.kept.load(Ordering::SeqCst) == 1).await;
            feed.starve();
        };
        assert_starved(&tokio::join!(house.client.get(path), starve).0);
        assert_eq!(house.source.kept.load(Ordering::SeqCst), 1, "the room stays subscribed");
    }
}

#[tokio::test]
async fn starved_room_serves_what_it_has_and_fetches_nothing() {
    let house = House::open();
    let mut reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    house.client.get("/live/demo/main.m3u8").await;
    let missing = reel.next_part();
    reel.say_part();
    reel.feed.starve();
    let part = async |number| house.client.get(&format!("/live/demo/main/p7-{number}.m4s")).await;
    assert_eq!(part(missing - 1).await.status, StatusCode::OK);
    assert_starved(&part(missing).await);
    assert_eq!(house.source.fetcher.fetches.load(Ordering::SeqCst), 0);
}
