//! The client against scripted servers on loopback.

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::http_url::HttpUrl;

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
const IDLE_TIMEOUT: Duration = Duration::from_secs(100);

struct Fixture {
    listener: TcpListener,
    address: SocketAddr,
    client: HttpClient,
}

impl Fixture {
    async fn new(idle_timeout: Option<Duration>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = HttpClient::new(Outbound::new(true, None), idle_timeout);
        Self { address: listener.local_addr().unwrap(), listener, client }
    }

    fn request(&self, rest: &str) -> Request<Full<Bytes>> {
        let url = HttpUrl::parse(&format!("http://{}{rest}", self.address)).unwrap();
        Request::post(url.uri().unwrap()).body(Full::default()).unwrap()
    }

    async fn fetch(&self) -> Result<Response<Bytes>, Error> {
        self.client.fetch(self.request("/"), 2).await
    }

    /// Accepts a connection and reads a request from it.
    async fn accept(&self) -> (TcpStream, String) {
        let mut socket = self.listener.accept().await.unwrap().0;
        let head = read_head(&mut socket).await;
        (socket, head)
    }

    async fn serve(&self, response: &str) -> (TcpStream, String) {
        let (mut socket, head) = self.accept().await;
        socket.write_all(response.as_bytes()).await.unwrap();
        (socket, head)
    }

    /// Completes a request that must open a connection.
    async fn on_new_connection(&self) -> TcpStream {
        let (response, (socket, _)) = tokio::join!(self.fetch(), self.serve(OK));
        assert_eq!(response.unwrap().body(), "ok");
        socket
    }

    /// Completes a request that must reuse `socket`.
    async fn on(&self, socket: &mut TcpStream) {
        let server = async {
            read_head(socket).await;
            socket.write_all(OK.as_bytes()).await.unwrap();
        };
        assert_eq!(tokio::join!(self.fetch(), server).0.unwrap().body(), "ok");
    }
}

async fn read_head(socket: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

async fn assert_closes(mut socket: TcpStream) {
    assert_eq!(socket.read(&mut [0]).await.unwrap_or(0), 0);
}

async fn advance(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn request_target_is_sent_as_written() {
    let fixture = Fixture::new(None).await;
    for (rest, target) in [
        ("", "/"),
        ("?k=1", "/?k=1"),
        ("#top", "/"),
        ("/a/?k=1#top\n", "/a/?k=1"),
        ("//a/../%7e{b}?sign='a+b'", "//a/../%7e{b}?sign='a+b'"),
    ] {
        let sent = fixture.client.send(fixture.request(rest));
        let (response, (_, head)) = tokio::join!(sent, fixture.serve(OK));
        assert_eq!(head, format!("POST {target} HTTP/1.1\r\nhost: {}\r\n\r\n", fixture.address));
        assert_eq!(response.unwrap().extensions().get::<Peer>().unwrap().address, fixture.address);
    }
}

#[tokio::test]
async fn private_addresses_are_refused_in_any_spelling() {
    let port = Fixture::new(None).await.address.port();
    let client = HttpClient::new(Outbound::new(false, None), Some(IDLE_TIMEOUT));
    for host in ["127.0.0.1", "localhost", "0x7f.1", "[::ffff:127.0.0.1]"] {
        let request = Request::get(format!("http://{host}:{port}")).body(Full::<Bytes>::default());
        let error = client.send(request.unwrap()).await.unwrap_err();
        assert!(matches!(error, Error::Private(_)), "{host}: {error}");
    }
}

#[tokio::test]
async fn redirects_are_returned() {
    let fixture = Fixture::new(None).await;
    let moved = "HTTP/1.1 307 -\r\nlocation: /b\r\ncontent-length: 0\r\n\r\n";
    assert_eq!(tokio::join!(fixture.fetch(), fixture.serve(moved)).0.unwrap().status(), 307);
}

#[tokio::test]
async fn errors_name_their_cause() {
    let fixture = Fixture::new(Some(IDLE_TIMEOUT)).await;
    for (response, expected) in [
        ("HTTP/1.1 200 OK\r\n\r\nlong", "cannot read the response: length limit exceeded"),
        (
            "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\no",
            "cannot read the response: error reading",
        ),
        // On a new connection this is not retried.
        ("", "the request failed: connection closed before message completed"),
    ] {
        let server = async { drop(fixture.serve(response).await) };
        let error = tokio::join!(fixture.fetch(), server).0.unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
    let request = fixture.request("/");
    drop(fixture.listener);
    let error = fixture.client.send(request).await.unwrap_err().to_string();
    assert!(error.starts_with("no connection: Connection refused"), "{error}");
}

#[tokio::test]
async fn unpooled_connection_closes_after_its_request() {
    let fixture = Fixture::new(None).await;
    assert_closes(fixture.on_new_connection().await).await;
}

#[tokio::test]
async fn body_streams_until_the_response_is_dropped() {
    let fixture = Fixture::new(None).await;
    let sent = fixture.client.send(fixture.request("/"));
    let (response, (mut socket, _)) = tokio::join!(sent, fixture.serve("HTTP/1.1 200 OK\r\n\r\n"));
    let mut response = response.unwrap();
    drop(fixture);
    for chunk in ["a", "b"] {
        socket.write_all(chunk.as_bytes()).await.unwrap();
        let frame = response.body_mut().frame().await.unwrap().unwrap();
        assert_eq!(frame.data_ref().unwrap(), chunk);
    }
    drop(response);
    assert_closes(socket).await;
}

#[tokio::test]
async fn cancelled_request_closes_its_connection() {
    let fixture = Fixture::new(Some(IDLE_TIMEOUT)).await;
    tokio::select! {
        response = fixture.fetch() => panic!("{response:?}"),
        (socket, _) = fixture.accept() => assert_closes(socket).await,
    }
}

#[tokio::test]
async fn request_on_a_stale_connection_is_repeated_on_a_new_one() {
    let fixture = Fixture::new(Some(IDLE_TIMEOUT)).await;
    let mut stale = fixture.on_new_connection().await;
    let server = async {
        read_head(&mut stale).await;
        drop(stale);
        fixture.serve(OK).await.0
    };
    let mut server = std::pin::pin!(server);
    let mut fetch = std::pin::pin!(fixture.fetch());
    let mut socket = tokio::select! {
        biased;
        socket = &mut server => socket,
        response = &mut fetch => panic!("not repeated: {response:?}"),
    };
    assert_eq!(fetch.await.unwrap().body(), "ok");
    fixture.on(&mut socket).await;
}

#[tokio::test]
async fn idle_connection_expires() {
    let fixture = Fixture::new(Some(IDLE_TIMEOUT)).await;
    let socket = fixture.on_new_connection().await;
    advance(IDLE_TIMEOUT + Duration::from_secs(1)).await;
    let (_new, ()) = tokio::join!(fixture.on_new_connection(), assert_closes(socket));
}

#[tokio::test]
async fn busy_connection_is_replaced_at_its_maximum_age() {
    let fixture = Fixture::new(Some(IDLE_TIMEOUT)).await;
    let mut socket = fixture.on_new_connection().await;
    for _ in 0..3 {
        advance(MAX_AGE / 4).await;
        fixture.on(&mut socket).await;
    }
    advance(MAX_AGE / 4).await;
    let (_new, ()) = tokio::join!(fixture.on_new_connection(), assert_closes(socket));
}

#[tokio::test]
async fn surplus_idle_connection_is_closed() {
    let fixture = Fixture::new(Some(IDLE_TIMEOUT * 100)).await;
    let server = async {
        let mut sockets = Vec::new();
        for _ in 0..=MAX_IDLE {
            sockets.push(fixture.accept().await.0);
        }
        for socket in &mut sockets {
            socket.write_all(OK.as_bytes()).await.unwrap();
        }
        sockets
    };
    let (_, sockets) = tokio::join!(join_all((0..=MAX_IDLE).map(|_| fixture.fetch())), server);
    let closing = sockets.into_iter().map(|socket| Box::pin(assert_closes(socket)));
    futures_util::future::select_all(closing).await;
}
