//! The admin listener of a real cluster, asked over its socket.

#![cfg(test)]

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;
use wire::identity::authority::{Authority, Existing};

use api::view;
use node::dev::{Dev, Options};

const GRACE: Duration = Duration::from_secs(1);

/// One request, head and body as written; status, head and body of the answer.
async fn ask(admin: SocketAddr, request: &str) -> (u16, String, String) {
    let mut socket = TcpStream::connect(admin).await.unwrap();
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("a whole head");
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, head.to_ascii_lowercase(), body.to_owned())
}

async fn get(admin: SocketAddr, path: &str) -> (u16, String, String) {
    ask(admin, &format!("GET {path} HTTP/1.1\r\nhost: {admin}\r\nconnection: close\r\n\r\n")).await
}

async fn send(admin: SocketAddr, method: &str, path: &str, body: &str) -> (u16, String, String) {
    let bytes = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {admin}\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {bytes}\r\n\r\n{body}"
    );
    ask(admin, &request).await
}

fn detail(body: &str) -> String {
    let problem: serde_json::Value = serde_json::from_str(body).expect("a problem document");
    problem["detail"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn cluster_status_lists_nodes() {
    let dev = Dev::start(Options::for_tests().edges(2)).await.unwrap();
    let admin = dev.ports().admin;

    assert_eq!(get(admin, "/healthz").await.2, "ok\n");
    let (status, _, body) = get(admin, "/readyz").await;
    assert_eq!((status, body.as_str()), (200, r#"{"ready":true,"not_ready":[],"warnings":[]}"#));

    let (_, _, body) = get(admin, "/api/v1/version").await;
    assert!(body.starts_with(r#"{"version":""#), "{body}");

    let (_, _, body) = get(admin, "/api/v1/cluster").await;
    let cluster: view::Cluster = serde_json::from_str(&body).unwrap();
    assert_eq!(cluster.leader.as_deref(), Some("o1"));
    let nodes: Vec<_> = cluster.nodes.iter().map(|n| (n.id.as_str(), n.state.as_str())).collect();
    assert_eq!(nodes, [("e1", "up"), ("e2", "up"), ("o1", "up")]);
    assert_eq!(cluster.nodes[2].roles, ["control", "origin"]);
    assert_eq!(cluster.nodes[2].address, dev.ports().cluster.to_string());

    let (status, head, metrics) = get(admin, "/metrics").await;
    assert_eq!(status, 200);
    assert!(head.contains("content-type: text/plain; version=0.0.4"), "{head}");
    for name in [
        "tidewater_build_info{",
        "tidewater_edge_viewers{",
        "tidewater_edge_sent_bytes_total{",
        "tidewater_edge_upstreams",
        "tidewater_edge_media_lag_seconds",
        "tidewater_origin_publishers",
        "tidewater_origin_received_bytes_total",
        "tidewater_origin_rooms",
        "tidewater_refused_total{",
        "tidewater_raft_is_leader 1",
        "tidewater_raft_term",
        "process_cpu_seconds_total",
    ] {
        assert!(metrics.lines().any(|line| line.starts_with(name)), "{name} is not in\n{metrics}");
    }
    dev.stop(GRACE).await;
}

#[tokio::test]
async fn publish_key_lifecycle() {
    let dev = Dev::start(Options::for_tests()).await.unwrap();
    let admin = dev.ports().admin;

    let (status, head, body) = send(admin, "POST", "/api/v1/keys", r#"{"room":"live/c"}"#).await;
    assert_eq!(status, 201, "{body}");
    assert!(head.contains("cache-control: no-store"), "{head}");
    let key: view::CreatedKey = serde_json::from_str(&body).unwrap();
    assert_eq!(key.push_url, format!("rtmp://{}/live/c?token={}", dev.ports().rtmp, key.key));

    send(admin, "POST", "/api/v1/keys", r#"{"room":"live/d"}"#).await;
    let (_, _, body) = get(admin, "/api/v1/keys?room=live/c").await;
    let keys: view::Keys = serde_json::from_str(&body).unwrap();
    assert_eq!(keys.keys.iter().map(|k| &k.id).collect::<Vec<_>>(), [&key.id]);
    assert!(!body.contains(&key.key), "the secret is shown once only");

    // Two pages of one.
    let (_, _, body) = get(admin, "/api/v1/keys?limit=1").await;
    let first: view::Keys = serde_json::from_str(&body).unwrap();
    let after = first.next.expect("there is a second page");
    let (_, _, body) = get(admin, &format!("/api/v1/keys?limit=1&after={after}")).await;
    let second: view::Keys = serde_json::from_str(&body).unwrap();
    assert_ne!(first.keys[0].id, second.keys[0].id);

    let path = format!("/api/v1/keys/{}", key.id);
    assert_eq!(send(admin, "DELETE", &path, "").await.0, 204);
    let (status, _, body) = send(admin, "DELETE", &path, "").await;
    assert_eq!(status, 404);
    assert!(detail(&body).contains(&key.id), "{body}");
    dev.stop(GRACE).await;
}

#[tokio::test]
async fn invalid_requests_return_problems() {
    let dev = Dev::start(Options::for_tests()).await.unwrap();
    let admin = dev.ports().admin;
    let cases = [
        ("GET", "/api/v1/rooms/live/none", "", (404, "room_not_active"), "live/none is not active"),
        ("GET", "/api/v1/rooms/api/none", "", (400, "bad_request"), "reserved"),
        ("GET", "/api/v1/rooms/live/a.flv", "", (400, "bad_request"), ".flv"),
        ("GET", "/api/v1/rooms?limit=0", "", (400, "bad_request"), "limit must be from 1 to 500"),
        ("GET", "/api/v1/rooms?limt=1", "", (400, "bad_request"), "limt"),
        ("GET", "/api/v1/rooms?after=x", "", (400, "bad_request"), "expected app/name"),
        (
            "POST",
            "/api/v1/rooms/live/none/kick",
            "",
            (404, "room_not_active"),
            "live/none is not active",
        ),
        (
            "POST",
            "/api/v1/cluster/members",
            r#"{"id":"A","address":"h:1"}"#,
            (400, "bad_request"),
            "node id",
        ),
        (
            "POST",
            "/api/v1/cluster/members",
            r#"{"id":"o2","address":"x"}"#,
            (422, "invalid"),
            "address",
        ),
        ("POST", "/api/v1/cluster/leader", r#"{"to":"o9"}"#, (422, "invalid"), "o9"),
        ("DELETE", "/api/v1/cluster/nodes/o9", "", (404, "unknown_node"), "o9"),
        ("GET", "/api/v1/nothing", "", (404, "not_found"), "no such resource"),
        ("PUT", "/api/v1/keys", "", (405, "method_not_allowed"), "method not allowed for"),
        ("POST", "/api/v1/keys", "{", (400, "bad_request"), "body: EOF"),
        ("POST", "/api/v1/keys", r#"{"room":"live"}"#, (400, "bad_request"), "expected app/name"),
        (
            "POST",
            "/api/v1/keys",
            r#"{"room":"live/c","x":1}"#,
            (400, "bad_request"),
            "unknown field `x`",
        ),
        ("DELETE", "/api/v1/keys/zz", "", (400, "bad_request"), "16 hexadecimal digits"),
    ];
    for (method, path, body, (status, code), says) in cases {
        let (found, head, answer) = send(admin, method, path, body).await;
        assert_eq!(found, status, "{method} {path}: {answer}");
        assert!(answer.contains(&format!(r#""code":"{code}""#)), "{method} {path}: {answer}");
        assert!(head.contains("content-type: application/problem+json"), "{method} {path}: {head}");
        assert!(detail(&answer).contains(says), "{method} {path}: {answer}");
    }
    let (_, head, _) = send(admin, "PUT", "/api/v1/keys", "").await;
    let allowed = head.lines().find(|line| line.starts_with("allow:")).expect("an Allow header");
    assert!(allowed.contains("get") && allowed.contains("post"), "{allowed}");
    let huge = "x".repeat(api::MAX_BODY_BYTES + 1);
    for path in ["/api/v1/keys", "/api/v1/revocations"] {
        let (status, _, answer) = send(admin, "POST", path, &huge).await;
        assert_eq!((status, detail(&answer).contains("65536")), (413, true), "{answer}");
    }
    let (status, _, answer) = get(admin, "/api/v1/rooms/%ff/c").await;
    assert_eq!((status, detail(&answer).is_empty()), (400, false));
    dev.stop(GRACE).await;
}

/// As [`send`], with a header.
async fn send_with(
    admin: SocketAddr,
    endpoint: (&str, &str),
    header: &str,
    body: &str,
) -> (u16, String, String) {
    let ((method, path), bytes) = (endpoint, body.len());
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {admin}\r\nconnection: close\r\n{header}\r\n\
         content-type: application/json\r\ncontent-length: {bytes}\r\n\r\n{body}"
    );
    ask(admin, &request).await
}

#[tokio::test]
async fn idempotent_retry_returns_first_answer() {
    let dev = Dev::start(Options::for_tests()).await.unwrap();
    let admin = dev.ports().admin;
    let make = async |key: &str, room: &str| {
        let body = format!(r#"{{"room":"{room}"}}"#);
        let call = ("POST", "/api/v1/keys");
        send_with(admin, call, &format!("idempotency-key: {key}"), &body).await
    };
    let (status, head, first) = make("k1", "live/c").await;
    assert_eq!((status, head.contains("idempotent-replayed")), (201, false), "{first}");
    let (status, head, again) = make("k1", "live/c").await;
    assert_eq!((status, &again, head.contains("idempotent-replayed: true")), (201, &first, true));
    let (status, _, other) = make("k1", "live/d").await;
    assert_eq!(status, 422, "{other}");
    assert_ne!(make("k2", "live/c").await.2, first);
    // A refusal is no answer to keep.
    for _ in 0..2 {
        let (status, head, _) = make("k3", "live").await;
        assert_eq!((status, head.contains("idempotent-replayed")), (400, false));
    }
    assert_eq!(make(&"k".repeat(129), "live/c").await.0, 400);
    let keys: view::Keys = serde_json::from_str(&get(admin, "/api/v1/keys").await.2).unwrap();
    assert_eq!(keys.keys.len(), 2);
    dev.stop(GRACE).await;
}

#[tokio::test]
async fn conflicting_change_fails_precondition() {
    let dev = Dev::start(Options::for_tests()).await.unwrap();
    let admin = dev.ports().admin;
    let tag = async |path: &str| {
        let (_, head, body) = get(admin, path).await;
        let tag = head.lines().find_map(|line| line.strip_prefix("etag: "));
        tag.unwrap_or_else(|| panic!("{head}\n{body}")).to_owned()
    };
    let push = "/api/v1/rooms/live/c/push";
    let seen = tag(push).await;
    let forbid = async |seen: &str, reason: &str| {
        let call = ("POST", "/api/v1/rooms/live/c/push/forbid");
        let body = format!(r#"{{"reason":"{reason}"}}"#);
        send_with(admin, call, &format!("if-match: {seen}"), &body).await
    };
    assert_eq!(forbid(&seen, "one").await.0, 200);
    // This node hears of its own change by its watch.
    while tag(push).await == seen {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let (status, _, body) = forbid(&seen, "two").await;
    assert_eq!((status, detail(&body).contains("read it again")), (412, true));
    assert!(get(admin, push).await.2.contains("one"));
    let resume = ("POST", "/api/v1/rooms/live/c/push/resume");
    let seen = format!("if-match: {}", tag(push).await);
    assert_eq!(send_with(admin, resume, &seen, "").await.0, 204);

    send(admin, "PUT", "/api/v1/rooms/live/c", r#"{"open":true}"#).await;
    let seen = tag("/api/v1/rooms/live/c").await;
    let place = ("POST", "/api/v1/rooms/live/c/place");
    assert_eq!(send_with(admin, place, "if-match: \"0\"", "{}").await.0, 412);
    let (status, _, body) = send_with(admin, place, &format!("if-match: {seen}"), "").await;
    assert_ne!(status, 412, "{body}");
    dev.stop(GRACE).await;
}

#[tokio::test]
async fn console_needs_no_token() {
    let options = Options::for_tests().set("admin.token", "s3cret");
    let dev = Dev::start(options.set("admin.require_token", "true")).await.unwrap();
    let (status, head, page) = get(dev.ports().admin, "/console").await;
    assert_eq!((status, page.contains("Tidewater")), (200, true), "{head}");
    assert!(head.contains("content-security-policy") && head.contains("text/html"), "{head}");
    assert_eq!(get(dev.ports().admin, "/assets/../x").await.0, 404);
    dev.stop(GRACE).await;
}

#[tokio::test]
async fn rejected_calls_are_counted() {
    let options = Options::for_tests().set("admin.token", "s3cret");
    let dev = Dev::start(options.set("admin.require_token", "true")).await.unwrap();
    let admin = dev.ports().admin;
    let (status, head, _) = get(admin, "/api/v1/cluster").await;
    assert_eq!(status, 401);
    assert!(head.contains("www-authenticate: bearer"), "{head}");
    assert_eq!(get(admin, "/healthz").await.0, 200);
    assert_eq!(get(admin, "/readyz").await.0, 200);

    let with_token = |path: &str| {
        format!(
            "GET {path} HTTP/1.1\r\nhost: node.example\r\nauthorization: Bearer s3cret\r\n\
             connection: close\r\n\r\n"
        )
    };
    assert_eq!(ask(admin, &with_token("/api/v1/cluster")).await.0, 200);
    let (_, _, metrics) = ask(admin, &with_token("/metrics")).await;
    let refused = r#"tidewater_refused_total{reason="token",role="admin"} 1"#;
    assert!(metrics.contains(refused), "{metrics}");
    dev.stop(GRACE).await;

    let dev = Dev::start(Options::for_tests()).await.unwrap();
    let admin = dev.ports().admin;
    let page = format!(
        "GET /api/v1/cluster HTTP/1.1\r\nhost: {admin}\r\norigin: https://evil.example\r\n\
         connection: close\r\n\r\n"
    );
    assert_eq!(ask(admin, &page).await.0, 403);
    dev.stop(GRACE).await;
}

#[tokio::test]
async fn api_has_its_own_listener() {
    let options = Options::for_tests().set("admin.token", "s3cret");
    let dev = Dev::start(options.set("api.listen", "127.0.0.1:0")).await.unwrap();
    let api = dev.api().expect("api.listen is on");
    assert_eq!(get(api, "/api/v1/cluster").await.0, 401);
    let request = |path: &str| {
        format!(
            "GET {path} HTTP/1.1\r\nhost: api.example\r\nauthorization: Bearer s3cret\r\n\
             connection: close\r\n\r\n"
        )
    };
    assert_eq!(ask(api, &request("/api/v1/cluster")).await.0, 200);
    assert_eq!(ask(api, &request("/metrics")).await.0, 404);
    dev.stop(GRACE).await;
}

#[tokio::test]
async fn api_tokens_are_listed_without_secrets() {
    let dev = Dev::start(Options::for_tests().set("admin.token", "s3cret")).await.unwrap();
    let admin = dev.ports().admin;
    let expires_unix_s = base::clock::unix_ms() / 1000 + 600;
    let make = async |name: &str| -> view::CreatedToken {
        let body = format!(
            r#"{{"name":"{name}","scopes":["rooms","read","rooms"],"expires_unix_s":{expires_unix_s}}}"#
        );
        let (status, _, answer) = send(admin, "POST", "/api/v1/admin-tokens", &body).await;
        assert_eq!(status, 201, "{answer}");
        serde_json::from_str(&answer).unwrap()
    };
    let (shop, desk) = (make("shop").await, make("desk").await);
    let revocation = format!(r#"{{"token":"{}"}}"#, shop.id);
    assert_eq!(send(admin, "POST", "/api/v1/revocations", &revocation).await.0, 201);

    let list = async |query: &str| -> view::AdminTokens {
        let (status, _, body) = get(admin, &format!("/api/v1/admin-tokens{query}")).await;
        assert_eq!(status, 200, "{body}");
        let signature =
            |made: &view::CreatedToken| made.token.rsplit('.').next().unwrap().to_owned();
        assert!(![&shop, &desk].iter().any(|made| body.contains(&signature(made))), "{body}");
        serde_json::from_str(&body).unwrap()
    };
    // This node hears of the revocation by its watch.
    let mut all = list("").await;
    while !all.tokens.iter().any(|token| token.revoked) {
        tokio::time::sleep(Duration::from_millis(5)).await;
        all = list("").await;
    }
    assert!(all.tokens.is_sorted_by_key(|token| &token.id) && all.next.is_none());
    for (made, name, revoked) in [(&shop, "shop", true), (&desk, "desk", false)] {
        let token = all.tokens.iter().find(|token| token.id == made.id).unwrap();
        assert_eq!((token.name.as_str(), token.revoked), (name, revoked));
        assert_eq!(
            (&token.scopes[..], token.expires_unix_s),
            (&["read".into(), "rooms".into()][..], expires_unix_s)
        );
    }
    let first = list("?limit=1").await;
    let second = list(&format!("?limit=1&after={}", first.next.unwrap())).await;
    assert_eq!([&first.tokens[..], &second.tokens[..]].concat(), all.tokens);
    assert_eq!(get(admin, "/api/v1/admin-tokens?after=x").await.0, 400);
    dev.stop(GRACE).await;
}

/// Expiry of the certificate that a listener shows.
async fn certificate_expiry(listener: SocketAddr, trusted: &wire::Identity) -> SystemTime {
    let tls = TlsConnector::from(Arc::new(trusted.client_config().unwrap()));
    let socket = TcpStream::connect(listener).await.unwrap();
    let stream = tls.connect("o1".try_into().unwrap(), socket).await.unwrap();
    let chain = stream.get_ref().1.peer_certificates().unwrap();
    wire::identity::certificate_expiry(&chain[0]).unwrap()
}

#[tokio::test]
async fn listeners_load_renewed_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let (authority, now) = (Authority::create(SystemTime::now()).unwrap(), SystemTime::now());
    let node = wire::NodeId::new("o1").unwrap();
    let issue = |days: u32| {
        let issued = authority.issue(&node, &[], now, days * Duration::from_secs(86_400)).unwrap();
        issued.write(folder.path(), Existing::Replace).unwrap()
    };
    let (cert, key) = issue(30);
    let options = Options::for_tests()
        .set("admin.token", "s3cret")
        .set("api.listen", "127.0.0.1:0")
        .set("api.tls.cert", &cert.display().to_string())
        .set("api.tls.key", &key.display().to_string())
        .set("rtmp.tls.listen", "127.0.0.1:0")
        .set("rtmp.tls.cert", &cert.display().to_string())
        .set("rtmp.tls.key", &key.display().to_string());
    let dev = Dev::start(options).await.unwrap();
    let api = dev.api().expect("api.listen is on");
    let rtmps = dev.ports().rtmps.expect("rtmp.tls.listen is on");
    let trusted = authority.identity(&node).unwrap();
    let first = certificate_expiry(api, &trusted).await;
    let listeners = [api, rtmps, dev.ports().rtmp];
    for listener in listeners {
        assert_eq!(certificate_expiry(listener, &trusted).await, first);
    }
    issue(60);
    let renewed = async {
        for listener in listeners {
            while certificate_expiry(listener, &trusted).await == first {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), renewed).await.expect("the new certificate");
    dev.stop(GRACE).await;
}
