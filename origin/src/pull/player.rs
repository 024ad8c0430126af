//! Plays a stream of another server, over HTTP-FLV or RTMP.
//!
//! In: a URL. Out: FLV tags. Every address is judged by [`Outbound`], those of redirects too. Time limits are the
//! caller's.

use std::net::SocketAddr;

use bytes::Bytes;
use http::header::{ACCEPT, HOST, LOCATION, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use media::flv::reader::{Reader, Tag};
use rtmp::client_session::{ClientEvent, ClientSession, Purpose};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio_util::task::AbortOnDropHandle;
use transport::outbound::{Connected, Outbound};

use super::url::{SourceUrl, authority, redirected};

/// Redirects that are followed; after a further one the pull fails.
const MAX_REDIRECTS: usize = 5;

/// Size of one read of RTMP.
const READ_BYTES: usize = 64 << 10;

/// Reasons why a pull fails or ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the URL cannot be used: {0}")]
    Url(String),
    #[error(transparent)]
    Connect(#[from] transport::outbound::Error),
    #[error("the server sends no stream for {} s; check that the stream is live there", super::TIMEOUT.as_secs())]
    Silent(#[from] tokio::time::error::Elapsed),
    #[error("the server answers {0}; check the source's path and credentials")]
    Status(StatusCode),
    #[error("more than {MAX_REDIRECTS} redirects; give the final URL as the source")]
    Redirects,
    #[error("the server refused or ended the stream: {0}")]
    Ended(String),
    #[error("the server closed the connection")]
    Closed,
    #[error("the connection broke: {0}")]
    Io(#[from] std::io::Error),
    #[error("the request failed: {0}")]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Rtmp(#[from] rtmp::Error),
    #[error(transparent)]
    Flv(#[from] media::Error),
    #[error("{0}")]
    Room(String),
}

/// A connection on which a stream was asked for.
pub(super) struct Player {
    pub(super) server: SocketAddr,
    protocol: Protocol,
}

enum Protocol {
    Http { body: Incoming, tags: Reader, _connection: AbortOnDropHandle<hyper::Result<()>> },
    Rtmp { stream: BufReader<Box<dyn Connected>>, session: Box<ClientSession> },
}

impl Player {
    pub(super) async fn open(
        outbound: &Outbound,
        mut url: SourceUrl,
        agent: &str,
    ) -> Result<Self, Failure> {
        for _ in 0..=MAX_REDIRECTS {
            let uri = match url {
                SourceUrl::Http(uri) => uri,
                SourceUrl::Rtmp(url) => {
                    let stream = outbound.connect(&url.host, url.port, url.is_tls).await?;
                    let server = stream.server_addr()?;
                    let stream = BufReader::with_capacity(READ_BYTES, stream);
                    let session =
                        ClientSession::new(Purpose::Play, url, agent, rand::random()).into();
                    return Ok(Self { server, protocol: Protocol::Rtmp { stream, session } });
                }
            };
            let (head, player) = Self::get(outbound, &uri, agent).await?;
            match head.headers.get(LOCATION).and_then(|location| location.to_str().ok()) {
                Some(location) if head.status.is_redirection() => {
                    url = redirected(&uri, location).map_err(Failure::Url)?;
                }
                _ if head.status.is_success() => return Ok(player),
                _ => return Err(Failure::Status(head.status)),
            }
        }
        Err(Failure::Redirects)
    }

    async fn get(
        outbound: &Outbound,
        uri: &Uri,
        agent: &str,
    ) -> Result<(http::response::Parts, Self), Failure> {
        let is_tls = uri.scheme_str() == Some("https");
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let stream = outbound.connect(host, port, is_tls).await?;
        let server = stream.server_addr()?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let request = Request::get(uri.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, authority(uri))
            .header(USER_AGENT, agent)
            .header(ACCEPT, "*/*")
            .body(Empty::<Bytes>::new())
            .map_err(|error| Failure::Url(error.to_string()))?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((
            head,
            Self { server, protocol: Protocol::Http { body, tags: Reader::new(), _connection } },
        ))
    }

    /// The next tag. Not cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Tag, Failure> {
        match &mut self.protocol {
            Protocol::Http { body, tags, .. } => loop {
                if let Some(tag) = tags.next_tag()? {
                    return Ok(tag);
                }
                if let Some(bytes) = body.frame().await.ok_or(Failure::Closed)??.data_ref() {
                    tags.push(bytes);
                }
            },
            Protocol::Rtmp { stream, session } => loop {
                let mut input = stream.buffer();
                let event = session.receive(&mut input)?;
                let taken = stream.buffer().len() - input.len();
                stream.consume(taken);
                stream.write_all(&session.take_output()).await?;
                stream.flush().await?;
                match event {
                    Some(ClientEvent::Tag { kind, timestamp_ms, body }) => {
                        return Ok(Tag { kind, timestamp_ms, body });
                    }
                    Some(ClientEvent::Ended(why)) => return Err(Failure::Ended(why)),
                    None if stream.fill_buf().await?.is_empty() => return Err(Failure::Closed),
                    Some(ClientEvent::Started) | None => {}
                }
            },
        }
    }
}
