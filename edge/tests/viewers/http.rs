//! Rules for every request: methods, CORS, problems, pages, HTTP/2, TLS, guests.

use bytes::Bytes;
use edge::room::OpenError;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Empty};

use super::support::reel::Reel;
use super::support::{House, demo, eventually, soon};

const MAIN: &str = "/live/demo/main.m3u8";

#[tokio::test]
async fn viewers_only_read() {
    let house = House::open();
    for method in [Method::POST, Method::PUT, Method::DELETE, Method::PATCH] {
        let answer = house.client.send(method.clone(), MAIN, &[]).await;
        assert_eq!(answer.status, StatusCode::METHOD_NOT_ALLOWED, "{method}");
        assert_eq!(answer.header("allow"), "GET, HEAD, OPTIONS");
        assert_eq!(answer.header("access-control-allow-origin"), "*");
        assert!(answer.text().contains(method.as_str()));
    }
    let preflight = house.client.send(Method::OPTIONS, MAIN, &[("origin", "http://x")]).await;
    assert_eq!(preflight.status, StatusCode::NO_CONTENT);
    assert_eq!(preflight.header("access-control-allow-origin"), "*");
    assert!(preflight.header("access-control-allow-headers").contains("Range"));
    let asked =
        [("origin", "http://x"), ("access-control-request-headers", "cmcd-object,traceparent")];
    let answer = house.client.send(Method::OPTIONS, MAIN, &asked).await;
    assert_eq!(answer.header("access-control-allow-headers"), "cmcd-object,traceparent");
    assert_eq!(answer.header("timing-allow-origin"), "*");
    assert_eq!(preflight.header("access-control-allow-methods"), "GET, HEAD, POST, OPTIONS");
}

#[tokio::test]
async fn errors_are_problem_documents_with_cors() {
    let house = House::open();
    for (path, detail) in [
        ("/nothing/here", "not found"),
        ("/api/demo.m3u8", "reserved"),
        ("/live/-x.m3u8", "must start with a letter or digit"),
        ("/live/demo.m3u8", "live/demo"),
        ("/ws/live/demo", "not found"),
    ] {
        let answer = house.client.get(path).await;
        assert_eq!(answer.status, StatusCode::NOT_FOUND, "{path}");
        assert_eq!(answer.header("content-type"), "application/problem+json");
        assert_eq!(answer.header("access-control-allow-origin"), "*");
        assert!(answer.header("access-control-expose-headers").contains("Retry-After"));
        let document: serde_json::Value = serde_json::from_slice(&answer.body).unwrap();
        assert_eq!(document["status"], 404);
        assert!(document["detail"].as_str().unwrap().contains(detail), "{document}");
    }
}

#[tokio::test]
async fn room_list_is_html_or_json() {
    let house = House::open();
    let reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());
    let mut viewer = house.client.flv("/live/demo.flv").await;
    viewer.tag().await.unwrap();
    let json = [("accept", "application/json")];
    let answer = house.client.send(Method::GET, "/", &json).await;
    assert_eq!(answer.header("content-type"), "application/json");
    assert_eq!(answer.header("vary"), "Accept, Accept-Encoding");
    let list: serde_json::Value = serde_json::from_slice(&answer.body).unwrap();
    let expected = serde_json::json!({"rooms": [
        {"room": "live/demo", "state": "live", "viewers": 1, "url": "/watch/live/demo"}
    ]});
    assert_eq!(list, expected);
    reel.grace();
    let answer = house.client.send(Method::GET, "/", &json).await;
    assert!(answer.text().contains("\"state\":\"grace\""));
    let browser = [("accept", "text/html,application/xhtml+xml,*/*;q=0.8")];
    for path in ["/", "/watch/live/demo"] {
        let page = house.client.send(Method::GET, path, &browser).await;
        assert_eq!(page.status, StatusCode::OK);
        assert_eq!(page.header("content-type"), "text/html; charset=utf-8");
        assert_eq!(page.header("referrer-policy"), "no-referrer");
        assert!(page.header("content-security-policy").contains("object-src 'none'"));
        assert!(page.text().contains("<!doctype html>"));
        let packed = house.client.send(Method::GET, path, &[("accept-encoding", "gzip")]).await;
        assert_eq!(packed.header("content-encoding"), "gzip");
        assert!(packed.header("vary").contains("Accept-Encoding"));
    }
    assert_eq!(house.client.get("/watch/api/demo").await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn assets_do_not_lead_out_of_their_folder() {
    let house = House::open();
    for path in [
        "/assets/../index.html",
        "/assets/../../Cargo.toml",
        "/assets/%2e%2e/index.html",
        "/assets//etc/passwd",
        "/assets/",
        "/assets",
        "/assets/nothing.js",
    ] {
        assert_eq!(house.client.get(path).await.status, StatusCode::NOT_FOUND, "{path}");
    }
}

#[tokio::test]
async fn health_is_told() {
    let house = House::open();
    assert_eq!(house.client.get("/healthz").await.text(), "ok\n");
    assert_eq!(house.client.get("/readyz").await.text(), "ready\n");
    house.source.set_unready("no home is reachable");
    let answer = house.client.get("/readyz").await;
    assert_eq!(answer.status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(answer.text().contains("no home is reachable"));
    assert_eq!(house.client.get("/healthz").await.status, StatusCode::OK);
}

#[tokio::test]
async fn media_needs_a_token_without_guests() {
    let house = House::with(|config| config.allow_guests.set(false));
    house.source.put(demo(), Reel::running(2).feed);
    for path in
        ["/live/demo.m3u8", MAIN, "/live/demo/main/s100-7.m4s", "/live/demo.flv", "/live/no.flv"]
    {
        let answer = house.client.get(path).await;
        assert_eq!(answer.status, StatusCode::UNAUTHORIZED, "{path}");
        assert_eq!(answer.header("www-authenticate"), "Bearer");
        assert_eq!(answer.header("content-type"), "application/problem+json");
    }
    let list = house.client.send(Method::GET, "/", &[("accept", "application/json")]).await;
    assert_eq!(list.text(), "{\"rooms\":[]}");
    assert_eq!(house.client.get("/healthz").await.status, StatusCode::OK);
    assert_eq!(house.metric("tidewater_refused_total{reason=\"unauthorized\",role=\"edge\"}"), 5.0);
}

#[tokio::test]
async fn a_room_that_cannot_be_had_says_when_to_ask_again() {
    let house = House::open();
    let retry_after = std::time::Duration::from_millis(2500);
    house.source.fail_with(OpenError::Unavailable { retry_after });
    for path in [MAIN, "/live/demo.flv"] {
        let answer = house.client.get(path).await;
        assert_eq!(answer.status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(answer.header("retry-after"), "3");
    }
}

#[tokio::test]
async fn blocking_reloads_share_a_connection() {
    let house = House::open();
    let mut reel = Reel::running(3);
    house.source.put(demo(), reel.feed.clone());
    let http2 = house.client.http2().await;
    let ask = |path: String| {
        let mut http2 = http2.clone();
        let request = Request::get(format!("http://edge{path}"));
        let request = request.body(Empty::<Bytes>::new()).unwrap();
        tokio::spawn(async move {
            let response = http2.send_request(request).await.unwrap();
            let status = response.status();
            (status, response.into_body().collect().await.unwrap().to_bytes())
        })
    };
    let (msn, part) = (reel.msn(), reel.next_part());
    let mut waiting: Vec<_> =
        (0..20).map(|_| ask(format!("{MAIN}?_HLS_msn={msn}&_HLS_part=0"))).collect();
    waiting.push(ask(format!("/live/demo/main/p7-{part}.m4s")));
    let (status, body) = soon(ask(MAIN.into())).await.unwrap();
    assert_eq!(status, StatusCode::OK, "a plain request passes those that wait");
    assert!(body.starts_with(b"#EXTM3U"));
    assert!(waiting.iter().all(|w| !w.is_finished()));
    reel.part();
    for waiting in waiting {
        let (status, body) = soon(waiting).await.unwrap();
        assert_eq!(status, StatusCode::OK);
        assert!(!body.is_empty());
    }
    assert_eq!(house.metric("tidewater_edge_connections"), 1.0);
    let head = Request::head("http://edge/live/demo/main/s100-7.m4s").body(Empty::new()).unwrap();
    let head = soon(http2.clone().send_request(head)).await.unwrap();
    assert!(head.headers()["content-length"].to_str().unwrap().parse::<u64>().unwrap() > 1000);
    assert!(head.into_body().collect().await.unwrap().to_bytes().is_empty());
}

#[tokio::test]
async fn drain_finishes_http2_connections() {
    let house = House::open();
    let mut reel = Reel::running(3);
    house.source.put(demo(), reel.feed.clone());
    let mut http2 = house.client.http2().await;
    let get = |path: String| {
        Request::get(format!("http://edge{path}")).body(Empty::<Bytes>::new()).unwrap()
    };
    let (msn, mut other) = (reel.msn(), http2.clone());
    let held = get(format!("{MAIN}?_HLS_msn={msn}&_HLS_part=0"));
    let held = tokio::spawn(async move { other.send_request(held).await.unwrap().status() });
    assert_eq!(soon(http2.send_request(get(MAIN.into()))).await.unwrap().status(), StatusCode::OK);
    assert!(soon(http2.ready()).await.is_ok(), "another request would be taken");

    house.edge.draining().set(true);
    let last = soon(http2.send_request(get(MAIN.into()))).await.unwrap();
    assert_eq!(last.status(), StatusCode::OK, "nobody is refused");
    reel.part();
    assert_eq!(soon(held).await.unwrap(), StatusCode::OK, "what was asked is answered");
    eventually("the connection ends", || http2.is_closed()).await;
    house.client.get(MAIN).await;
    let mut again = house.client.http2().await;
    let status = soon(again.send_request(get(MAIN.into()))).await.unwrap().status();
    assert_eq!(status, StatusCode::OK, "whoever has no other edge stays");
}
