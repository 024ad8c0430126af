//! Viewers over TLS: all protocols, renewal, and answers that are longer than a socket takes at once.

use std::path::Path;
use std::sync::Arc;

use edge::TlsFiles;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty};
use media::flv::TagKind;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::direct::{answer, get};
use super::support::client::{FlvViewer, http2_over, is_key};
use super::support::reel::Reel;
use super::support::{House, demo, eventually, soon};

const MAIN: &str = "/live/demo/main.m3u8";

/// Writes a fresh certificate for localhost; returns it for a client to trust.
fn certificate(folder: &Path) -> CertificateDer<'static> {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(folder.join("key.pem"), made.signing_key.serialize_pem()).unwrap();
    std::fs::write(folder.join("cert.pem"), made.cert.pem()).unwrap();
    made.cert.der().clone()
}

/// An edge with a certificate in `folder`.
fn open(folder: &Path) -> (House, CertificateDer<'static>) {
    let trusted = certificate(folder);
    let files = TlsFiles { cert: folder.join("cert.pem"), key: folder.join("key.pem") };
    let house = House::with(|config| {
        config.tls = Some(files);
        config.timeouts.write = std::time::Duration::from_secs(5);
    });
    (house, trusted)
}

async fn tls(
    house: &House,
    trusted: &CertificateDer<'static>,
    alpn: &[&[u8]],
) -> TlsStream<TcpStream> {
    try_tls(house, trusted, alpn).await.unwrap()
}

async fn try_tls(
    house: &House,
    trusted: &CertificateDer<'static>,
    alpn: &[&[u8]],
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let provider = wire::crypto_provider();
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = alpn.iter().map(|p| p.to_vec()).collect();
    let stream = house.client.raw().await;
    let name = ServerName::try_from("localhost").unwrap();
    soon(TlsConnector::from(Arc::new(config)).connect(name, stream)).await
}

#[tokio::test]
async fn tls_serves_all_protocols() {
    let folder = tempfile::tempdir().unwrap();
    let (house, first) = open(folder.path());
    let mut reel = Reel::running(2);
    house.source.put(demo(), reel.feed.clone());

    let mut http2 = http2_over(tls(&house, &first, &[b"h2", b"http/1.1"]).await).await;
    let request = Request::get(format!("https://localhost{MAIN}")).body(Empty::new()).unwrap();
    let response = soon(http2.send_request(request)).await.unwrap();
    assert_eq!(response.status(), StatusCode::OK);

    let mut stream = tls(&house, &first, &[b"http/1.1"]).await;
    let request = "GET /live/demo.flv HTTP/1.1\r\nHost: localhost\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut viewer = FlvViewer::begin(stream).await;
    assert!(viewer.head.contains("connection: close"));
    assert!(is_key(&viewer.picture().await.unwrap()));

    let stream = tls(&house, &first, &[]).await;
    let (mut socket, _) = tokio_websockets::ClientBuilder::new()
        .uri("wss://localhost/live/demo.flv")
        .unwrap()
        .connect_on(stream)
        .await
        .unwrap();
    use futures_util::StreamExt;
    assert!(soon(socket.next()).await.unwrap().unwrap().is_binary());

    // A renewal: new connections get the new certificate, none is dropped.
    let second = certificate(folder.path());
    let mut renewed = None;
    while renewed.is_none() {
        renewed = try_tls(&house, &second, &[b"http/1.1"]).await.ok();
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    for _ in 1..30 {
        viewer.picture().await.unwrap();
    }
    reel.segment();
    assert_eq!(viewer.picture().await.unwrap().timestamp_ms, 2000);
    reel.end();
    for _ in 0..29 {
        viewer.picture().await.unwrap();
    }
    assert_eq!(viewer.picture().await.map(|t| t.kind), None::<TagKind>, "and a clean end");
    eventually("both ended", || {
        house.metric("tidewater_edge_flv_closed_total{reason=\"ended\"}") == 2.0
    })
    .await;

    // Clear text on the TLS port costs its own connection.
    let mut clear = house.client.raw().await;
    clear.write_all(b"GET / HTTP/1.1\r\nHost: e\r\n\r\n").await.unwrap();
    let mut rest = Vec::new();
    let _ = soon(clear.read_to_end(&mut rest)).await;
    house.reaches("tidewater_refused_total{reason=\"tls\",role=\"edge\"}", 1.0).await;
}

#[tokio::test]
async fn large_held_part_arrives_whole() {
    let folder = tempfile::tempdir().unwrap();
    let (house, trusted) = open(folder.path());
    let mut reel = Reel::new();
    reel.fatten(1_000_000);
    (0..2).for_each(|_| reel.segment());
    house.source.put(demo(), reel.feed.clone());
    let part = format!("/live/demo/main/p7-{}.m4s", reel.next_part());
    let mut stream = tls(&house, &trusted, &[]).await;
    // Often enough for the cache of files, which TLS must not use; then on to hyper.
    let requests = get(MAIN) + &get(&part).repeat(6) + &get("/healthz");
    stream.write_all(requests.as_bytes()).await.unwrap();
    answer(&mut stream).await;
    let mut http2 = http2_over(tls(&house, &trusted, &[b"h2"]).await).await;
    reel.part();

    let request = Request::get(format!("https://localhost{part}")).body(Empty::new()).unwrap();
    let response = soon(http2.send_request(request)).await.unwrap();
    let expected = soon(response.into_body().collect()).await.unwrap().to_bytes();
    assert!(expected.len() > 5_000_000);
    for time in 0..6 {
        assert!(answer(&mut stream).await.1 == expected, "time {time}");
    }
    assert!(answer(&mut stream).await.0.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn flv_viewer_that_reads_nothing_is_closed() {
    let folder = tempfile::tempdir().unwrap();
    let (house, trusted) = open(folder.path());
    let mut reel = Reel::new();
    reel.fatten(200_000);
    (0..2).for_each(|_| reel.segment());
    house.source.put(demo(), reel.feed.clone());
    let mut stream = tls(&house, &trusted, &[]).await;
    stream.write_all(get("/live/demo.flv").as_bytes()).await.unwrap();
    house.reaches("tidewater_edge_flv_closed_total{reason=\"stuck\"}", 1.0).await;
}
