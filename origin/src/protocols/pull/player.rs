//! Plays a stream of another server, over HTTP-FLV or RTMP.
//!
//! In: a URL. Out: FLV tags. Every address is checked by [`Outbound`], those of redirects too. Time limits are the
//! caller's.

use std::net::SocketAddr;

use bytes::Bytes;
use http::header::{ACCEPT, HOST, LOCATION, USER_AGENT};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use media::flv::reader::{Reader, Tag};
use rtmp::client_session::{ClientEvent, ClientSession, Purpose};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use transport::http_client::{HttpClient, Peer};
use transport::outbound::{Connected, Outbound};

use super::url::{SourceUrl, redirected};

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
    #[error("the server sent no stream for {} s; check that the stream is live there", super::TIMEOUT.as_secs())]
    Silent(#[from] tokio::time::error::Elapsed),
    #[error("the server responded with {0}; check the source's path and credentials")]
    Status(StatusCode),
    #[error("more than {MAX_REDIRECTS} redirects; use the final URL as the source")]
    Redirects,
    #[error("the server refused or ended the stream: {0}")]
    Ended(String),
    #[error("the server refused or ended the stream: {0}")]
    Offline(String),
    #[error("the server closed the connection")]
    Closed,
    #[error("connection lost: {0}")]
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

impl Failure {
    /// Whether the server works and has no stream, if this happened before any media.
    pub(super) fn is_offline(&self) -> bool {
        matches!(self, Self::Silent(_) | Self::Offline(_) | Self::Status(StatusCode::NOT_FOUND))
    }

    /// Whether the server may only be restarting.
    pub(super) fn is_outage(&self) -> bool {
        match self {
            Self::Connect(_) | Self::Closed | Self::Io(_) | Self::Http(_) => true,
            Self::Status(status) => matches!(status.as_u16(), 502..=504),
            _ => false,
        }
    }
}

/// A connection on which a stream was asked for.
pub(super) struct Player {
    pub(super) server: SocketAddr,
    protocol: Protocol,
}

enum Protocol {
    Http { response: Response<Incoming>, tags: Reader },
    Rtmp { stream: BufReader<Box<dyn Connected>>, session: Box<ClientSession> },
}

impl Player {
    pub(super) async fn open(
        outbound: &Outbound,
        mut url: SourceUrl,
        agent: &str,
    ) -> Result<Self, Failure> {
        for _ in 0..=MAX_REDIRECTS {
            let http = match url {
                SourceUrl::Http(url) => url,
                SourceUrl::Rtmp(url) => {
                    let stream = outbound.connect(&url.host, url.port, url.is_tls).await?;
                    let server = stream.server_addr()?;
                    let stream = BufReader::with_capacity(READ_BYTES, stream);
                    let session =
                        ClientSession::new(Purpose::Play, url, agent, rand::random()).into();
                    return Ok(Self { server, protocol: Protocol::Rtmp { stream, session } });
                }
            };
            let uri = http.uri()?;
            let request = Request::get(&uri)
                // As written, with a default port too: CDNs sign it.
                .header(HOST, uri.authority().map_or("", |authority| authority.as_str()))
                .header(USER_AGENT, agent)
                .header(ACCEPT, "*/*")
                .body(Empty::<Bytes>::new())
                .map_err(|error| Failure::Url(error.to_string()))?;
            let response = HttpClient::new(outbound.clone(), None).send(request).await?;
            match response.headers().get(LOCATION).and_then(|location| location.to_str().ok()) {
                Some(location) if response.status().is_redirection() => {
                    url = redirected(&http, location).map_err(Failure::Url)?;
                }
                _ if response.status().is_success() => {
                    let peer = response.extensions().get::<Peer>().expect("the client sets it");
                    let server = peer.address;
                    return Ok(Self {
                        server,
                        protocol: Protocol::Http { response, tags: Reader::tolerant() },
                    });
                }
                _ => return Err(Failure::Status(response.status())),
            }
        }
        Err(Failure::Redirects)
    }

    /// The next tag. Not cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Tag, Failure> {
        match &mut self.protocol {
            Protocol::Http { response, tags } => loop {
                if let Some(tag) = tags.next_tag()? {
                    return Ok(tag);
                }
                if let Some(bytes) = response.frame().await.ok_or(Failure::Closed)??.data_ref() {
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
                    Some(ClientEvent::Ended(why)) if session.is_offline() => {
                        return Err(Failure::Offline(why));
                    }
                    Some(ClientEvent::Ended(why)) => return Err(Failure::Ended(why)),
                    None if stream.fill_buf().await?.is_empty() => return Err(Failure::Closed),
                    Some(ClientEvent::Started) | None => {}
                }
            },
        }
    }
}
