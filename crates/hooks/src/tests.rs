//! Hooks against a back-end on this machine.

use std::path::Path;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

/// Answers requests in order as told, and tells what was asked.
async fn backend(responses: Vec<&'static str>) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let (tell, requests) = mpsc::channel(16);
    tokio::spawn(async move {
        for response in responses {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            // Until the body has come: the last byte of an object.
            while !request.ends_with(b"}") {
                let mut some = [0; 4096];
                let count = socket.read(&mut some).await.unwrap();
                assert!(count > 0, "broke off");
                request.extend_from_slice(&some[..count]);
            }
            tell.send(String::from_utf8(request).unwrap()).await.unwrap();
            if response == "silence" {
                std::future::pending::<()>().await;
            }
            socket.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (url, requests)
}

pub(crate) fn hooks(url: &str) -> Config {
    Config {
        url: url.to_owned(),
        secret: b"secret".to_vec(),
        backup_secret: Vec::new(),
        kinds: Kind::ALL.into_iter().collect(),
        format: Format::Tidewater,
        timeout: Duration::from_secs(5),
        fail_open: false,
        review_timeout: Duration::from_secs(5),
        review_fallback: Review::Hold,
        allow_private: true,
        ca: None,
        node: "o1".to_owned(),
    }
}

fn start(config: Config) -> (Hooks, prometheus::Registry) {
    let registry = prometheus::Registry::new();
    let metrics = Metrics::register(&registry).unwrap();
    (Hooks::start(config, metrics).unwrap(), registry)
}

fn counted(registry: &prometheus::Registry, line: &str) -> bool {
    let mut text = String::new();
    let encoder = prometheus::TextEncoder::new();
    encoder.encode_utf8(&registry.gather(), &mut text).unwrap();
    text.lines().any(|found| found == line)
}

const YES: &str = "HTTP/1.1 200 OK\r\ncontent-length: 14\r\n\r\n{\"allow\":true}";
const NO: &str =
    "HTTP/1.1 200 OK\r\ncontent-length: 35\r\n\r\n{\"allow\":false,\"reason\":\"you know\"}";
const AWAY: &str = "HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n";

#[tokio::test]
async fn back_end_decides_on_signed_requests() {
    let (url, mut requests) = backend(vec![YES, NO]).await;
    let (hooks, registry) = start(hooks(&url));
    let event = Event::new(Kind::Publish, "live", "c");
    assert_eq!(hooks.decide(event.clone()).await, Decision::Allow);
    assert_eq!(hooks.decide(event).await, Decision::Deny("you know".to_owned()));
    let request = requests.recv().await.unwrap();
    let (head, body) = request.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("POST /hook HTTP/1.1\r\n"), "{head}");
    let header = |name: &str| {
        let lines = head.lines().filter_map(|line| line.split_once(": "));
        lines.into_iter().find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
    };
    assert_eq!(header("tidewater-event").as_deref(), Some("on_publish"));
    assert_eq!(header("connection").as_deref(), Some("close"));
    let signed = header(SIGNATURE_HEADER).unwrap();
    let at_s = signed[2..].split(',').next().unwrap().parse().unwrap();
    assert_eq!(signed, signature(b"secret", at_s, body.as_bytes()));
    let line = r#"tidewater_hooks_decisions_total{event="on_publish",outcome="denied"} 1"#;
    assert!(counted(&registry, line));
}

#[tokio::test]
async fn fallback_applies_without_a_response() {
    for fail_open in [false, true] {
        let (url, _told) = backend(vec![AWAY, "silence"]).await;
        let quick = Duration::from_millis(200);
        let (hooks, registry) = start(Config { fail_open, timeout: quick, ..hooks(&url) });
        for kind in [Kind::Play, Kind::MessageReview] {
            let decision = hooks.decide(Event::new(kind, "live", "c")).await;
            assert_eq!(decision == Decision::Allow, fail_open, "{decision:?}");
        }
        let line = r#"tidewater_hooks_decisions_total{event="on_play",outcome="failed"} 1"#;
        assert!(counted(&registry, line));
    }
}

#[tokio::test]
async fn messages_are_allowed_denied_or_held() {
    const HOLD: &str = "HTTP/1.1 200 OK\r\ncontent-length: 13\r\n\r\n{\"hold\":true}";
    let (url, mut requests) = backend(vec![YES, NO, HOLD, AWAY, "silence"]).await;
    let (hooks, registry) = start(hooks(&url));
    let event = Event { text: "hi".to_owned(), ..Event::new(Kind::MessageReview, "live", "c") };
    for expected in [Review::Allow, Review::Deny, Review::Hold, Review::Hold] {
        assert_eq!(hooks.review(event.clone()).await, expected);
        assert!(requests.recv().await.unwrap().contains("\"text\":\"hi\""));
    }
    let line = r#"tidewater_hooks_decisions_total{event="on_message_review",outcome="held"} 1"#;
    assert!(counted(&registry, line));
    let quick = Config {
        review_timeout: Duration::from_millis(50),
        review_fallback: Review::Allow,
        ..self::hooks(&url)
    };
    assert_eq!(start(quick).0.review(event).await, Review::Allow, "nobody answers");
}

/// A back-end with TLS: the number of connections so far comes with each request. It closes a connection after
/// `requests` of them.
async fn secure_backend(ca: &Path, requests: usize) -> (String, mpsc::Receiver<usize>) {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let certificate = certificate.self_signed(&key).unwrap();
    // As some editors save it: with a byte order mark.
    std::fs::write(ca, format!("\u{feff}{}", certificate.pem())).unwrap();
    let key = rustls_pki_types::PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let provider = wire::crypto_provider();
    let config = rustls::ServerConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(vec![certificate.der().clone()], key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/hook", listener.local_addr().unwrap());
    let (tell, connections) = mpsc::channel(16);
    tokio::spawn(async move {
        for connection in 1..=usize::MAX {
            let (socket, _) = listener.accept().await.unwrap();
            let mut stream = acceptor.accept(socket).await.unwrap();
            for _ in 0..requests {
                let mut request = Vec::new();
                while !request.ends_with(b"}") {
                    request.push(stream.read_u8().await.unwrap());
                }
                tell.send(connection).await.unwrap();
                stream.write_all(YES.as_bytes()).await.unwrap();
            }
        }
    });
    (url, connections)
}

#[tokio::test]
async fn reviews_share_a_tls_connection() {
    let dir = tempfile::tempdir().unwrap();
    let ca = dir.path().join("ca.pem");
    let (url, mut requests) = secure_backend(&ca, 3).await;
    let (hooks, _registry) = start(Config { ca: Some(ca), ..hooks(&url) });
    let event = Event { text: "hi".to_owned(), ..Event::new(Kind::MessageReview, "live", "c") };
    // The fourth finds the connection closed.
    for connection in [1, 1, 1, 2, 2] {
        assert_eq!(hooks.review(event.clone()).await, Review::Allow);
        assert_eq!(requests.recv().await, Some(connection));
    }
}

#[tokio::test]
async fn unconfigured_events_are_allowed() {
    let config = Config { kinds: BTreeSet::from([Kind::Play]), ..hooks("http://127.0.0.1:1/") };
    let (hooks, _) = start(config);
    let event = Event::new(Kind::Publish, "live", "c");
    assert!(!hooks.wants(Kind::Publish) && hooks.wants(Kind::Play));
    assert_eq!(hooks.decide(event.clone()).await, Decision::Allow);
    hooks.notify(event);
}

#[tokio::test]
async fn notifications_are_retried_in_order() {
    let (url, mut requests) = backend(vec![AWAY, YES, YES]).await;
    let (hooks, _registry) = start(hooks(&url));
    for kind in [Kind::RoomStart, Kind::RoomEnd] {
        hooks.notify(Event::new(kind, "live", "c"));
    }
    let mut bodies = Vec::new();
    for expected in ["on_room_start", "on_room_start", "on_room_end"] {
        let request = requests.recv().await.unwrap();
        let (head, body) = request.split_once("\r\n\r\n").unwrap();
        let sent: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(sent["event"], expected);
        assert!(
            head.contains(&format!("tidewater-id: {}", sent["id"].as_str().unwrap())),
            "{head}"
        );
        bodies.push(body.to_owned());
    }
    assert_eq!(bodies[0], bodies[1]);
    assert_ne!(bodies[1], bodies[2]);
}

#[tokio::test]
async fn finish_sends_pending_notifications() {
    let soon = || Instant::now() + Duration::from_secs(5);
    let (url, mut requests) = backend(vec![AWAY, YES, YES]).await;
    let (hooks, registry) = start(hooks(&url));
    for kind in [Kind::RoomStart, Kind::RoomEnd] {
        hooks.notify(Event::new(kind, "live", "c"));
    }
    hooks.finish(soon()).await;
    for _ in 0..3 {
        requests.try_recv().unwrap();
    }
    hooks.notify(Event::new(Kind::RoomEnd, "live", "late"));
    assert!(counted(&registry, r#"tidewater_hooks_dropped_total{reason="shutdown"} 1"#));

    let (url, _told) = backend(vec!["silence"]).await;
    let (hooks, registry) = start(self::hooks(&url));
    for kind in [Kind::RoomStart, Kind::RoomEnd] {
        hooks.notify(Event::new(kind, "live", "c"));
    }
    hooks.finish(Instant::now() + Duration::from_millis(100)).await;
    assert!(counted(&registry, r#"tidewater_hooks_dropped_total{reason="shutdown"} 2"#));
}

#[tokio::test]
async fn refused_signature_names_clock_or_secret() {
    const SECRET: &str = "HTTP/1.1 401 Unauthorized\r\ncontent-length: 0\r\n\r\n";
    const CLOCK: &str = "HTTP/1.1 401 Unauthorized\r\ndate: Sun, 06 Nov 1994 08:49:37 GMT\r\n\
                         content-length: 0\r\n\r\n";
    let (url, _told) = backend(vec![SECRET, CLOCK, SECRET]).await;
    let (hooks, _registry) = start(Config { fail_open: true, ..hooks(&url) });
    let notification = Notification::new(Event::new(Kind::Publish, "live", "c"));
    let endpoint = hooks.shared.endpoints.of(&notification.event).next().unwrap();
    assert!(matches!(hooks.shared.send(endpoint, &notification).await, Err(Failure::Secret)));
    assert!(matches!(hooks.shared.send(endpoint, &notification).await, Err(Failure::Clock(300..))));
    assert_eq!(hooks.decide(notification.event).await, Decision::Allow, "a failure, not a no");
}

#[tokio::test]
async fn private_addresses_require_permission() {
    let (url, mut requests) = backend(vec![YES]).await;
    let (closed, _) = start(Config { allow_private: false, ..hooks(&url) });
    let event = Event::new(Kind::Publish, "live", "c");
    assert!(matches!(closed.decide(event).await, Decision::Deny(_)));
    assert!(requests.try_recv().is_err(), "nobody was asked");
}

#[test]
fn credentials_are_hidden_in_debug_output() {
    let query = "token=secret".to_owned();
    let event = Event { query, ..Event::new(Kind::Publish, "live", "c") };
    assert!(!format!("{event:?}").contains("secret"));
}

const ZERO: &str = "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n0";

#[tokio::test]
async fn routes_of_an_app_replace_the_default_url() {
    let (url, mut requests) = backend(vec![YES, NO, YES]).await;
    let route = |scope: &str, path| Route {
        kind: Kind::Publish,
        scope: scope.parse().unwrap(),
        url: Target::parse(&format!("{url}/{path}")).unwrap(),
        is_get: false,
    };
    let routes =
        vec![route("shop", "a"), route("shop:rtmp", "b"), route("shop", "c"), route("shop", "d")];
    let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
    let hooks =
        Hooks::start_with(hooks(&url), Options { routes, ..Options::default() }, metrics).unwrap();
    assert_ne!(hooks.decide(Event::new(Kind::Publish, "shop", "c")).await, Decision::Allow);
    assert_eq!(hooks.decide(Event::new(Kind::Publish, "live", "c")).await, Decision::Allow);
    for path in ["/hook/a", "/hook/c", "/hook"] {
        assert!(requests.recv().await.unwrap().starts_with(&format!("POST {path} ")), "{path}");
    }
}

#[tokio::test]
async fn end_of_a_session_never_follows_the_start_of_the_next() {
    // The second end is told to wait for longer than a start does.
    const LATER: &str = "HTTP/1.1 503 -\r\nretry-after: 600\r\ncontent-length: 0\r\n\r\n";
    let (url, mut requests) = backend(vec![ZERO, AWAY, ZERO, ZERO, LATER, ZERO, ZERO]).await;
    let kinds = [Kind::Publish, Kind::Unpublish, Kind::RoomEnd].into();
    let (hooks, _registry) = start(Config { format: Format::Srs, kinds, ..hooks(&url) });
    let open = async || hooks.open(Event::new(Kind::Publish, "live", "c")).await.unwrap().0;
    drop(open().await);
    drop(open().await);
    open().await.lose(Loss::Refused);
    hooks.notify(Event::new(Kind::RoomEnd, "live", "c"));
    for event in
        ["publish", "unpublish", "unpublish", "publish", "unpublish", "publish", "room_end"]
    {
        let request = requests.recv().await.unwrap();
        assert!(request.contains(&format!("tidewater-event: on_{event}\r")), "{event}: {request}");
    }
}
