//! TLS connections against a client of tokio-rustls, over sockets that fill up.

use std::time::Duration;

use rustls::{ClientConfig, HandshakeKind, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::*;
use crate::certificate::{Certificate, TlsFiles};

struct Server {
    certificate: Certificate,
    roots: RootCertStore,
}

impl Server {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let files = TlsFiles { cert: folder.path().join("cert"), key: folder.path().join("key") };
        std::fs::write(&files.cert, made.cert.pem()).unwrap();
        std::fs::write(&files.key, made.signing_key.serialize_pem()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        Self { certificate: Certificate::load(files, &[]).unwrap(), roots }
    }

    fn client(&self) -> TlsConnector {
        let config = ClientConfig::builder_with_provider(wire::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(self.roots.clone());
        Arc::new(config.with_no_client_auth()).into()
    }

    async fn connect(&self, client: &TlsConnector) -> (Transport, TlsStream<TcpStream>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let theirs = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (ours, _) = listener.accept().await.unwrap();
        ours.set_nodelay(true).unwrap();
        theirs.set_nodelay(true).unwrap();
        SockRef::from(&ours).set_send_buffer_size(16 * 1024).unwrap();
        let ours = Transport::accept(ours, self.certificate.current());
        tokio::try_join!(ours, client.connect("localhost".try_into().unwrap(), theirs)).unwrap()
    }
}

async fn pair() -> (Transport, TlsStream<TcpStream>) {
    let server = Server::new();
    server.connect(&server.client()).await
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), work).await.unwrap()
}

fn numbers() -> Vec<u8> {
    (0..120_000_u32).flat_map(u32::to_be_bytes).collect()
}

#[tokio::test]
async fn written_bytes_arrive_without_a_flush() {
    for size in [700, 16_385, 240_000] {
        let (mut ours, mut theirs) = pair().await;
        let sent = numbers();
        let mut received = vec![0; sent.len()];
        let write = async {
            // As the shared writers do it: one try, and the rest by another way.
            for piece in sent.chunks(size) {
                let taken = ours.send(piece).unwrap_or(0);
                ours.write_all(&piece[taken..]).await?;
            }
            Ok(())
        };
        soon(async { tokio::try_join!(write, theirs.read_exact(&mut received)) }).await.unwrap();
        assert!(received == sent, "pieces of {size}");
    }
}

#[tokio::test]
async fn corked_bytes_arrive_after_uncorking() {
    let (ours, mut theirs) = pair().await;
    let (mut ours, sent) = (Corked::new(ours), numbers());
    let mut received = vec![0; sent.len()];
    let write = async {
        ours.write_all(&sent).await?;
        std::future::poll_fn(|cx| ours.poll_uncork(cx)).await
    };
    soon(async { tokio::try_join!(write, theirs.read_exact(&mut received)) }).await.unwrap();
    assert!(received == sent);
}

/// What a client that does not read has been promised, beyond what its own kernel holds.
#[tokio::test]
async fn little_waits_for_a_full_link() {
    const UNSENT_BYTES: usize = 16 * 1024;
    let (ours, theirs) = pair().await;
    SockRef::from(ours.tcp()).set_tcp_notsent_lowat(UNSENT_BYTES as u32).unwrap();
    let (mut ours, mut written) = (Corked::new(ours), 0);
    let write = async |ours: &mut Corked| {
        let count = ours.write(&[7; 2_000]).await.unwrap();
        let _ = std::future::poll_fn(|cx| Poll::Ready(ours.poll_uncork(cx))).await;
        count
    };
    while let Ok(count) = tokio::time::timeout(Duration::from_millis(300), write(&mut ours)).await {
        written += count;
    }
    let received = theirs.get_ref().0.peek(&mut vec![0; 16 << 20]).await.unwrap();
    assert!(written < received + 2 * UNSENT_BYTES, "{written} written, {received} received");
}

#[tokio::test]
async fn decrypted_input_is_readable_on_an_empty_socket() {
    let (ours, mut theirs) = pair().await;
    theirs.write_all(b"ab").await.unwrap();
    for expected in *b"ab" {
        let mut byte = [0];
        while !matches!(soon(ours.readable()).await.and_then(|()| ours.try_read(&mut byte)), Ok(1))
        {
        }
        assert_eq!(byte, [expected]);
    }
}

#[tokio::test]
async fn finished_stream_ends_cleanly() {
    let (ours, mut theirs) = pair().await;
    ours.finish();
    drop(ours);
    assert_eq!(soon(theirs.read(&mut [0])).await.unwrap(), 0);
}

#[tokio::test]
async fn session_is_resumed_after_many_other_clients() {
    let server = Server::new();
    let visit = async |client: &TlsConnector| {
        let (mut ours, mut theirs) = server.connect(client).await;
        // The client finds its tickets before the first data.
        tokio::try_join!(ours.write_u8(0), theirs.read_u8()).unwrap();
        theirs.get_ref().1.handshake_kind()
    };
    let first = server.client();
    assert_eq!(visit(&first).await, Some(HandshakeKind::Full));
    for _ in 0..200 {
        visit(&server.client()).await;
    }
    assert_eq!(visit(&first).await, Some(HandshakeKind::Resumed));
}
