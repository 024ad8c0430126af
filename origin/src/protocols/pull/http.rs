//! Requests that follow redirects, and playback of one endless response with FLV or MPEG-TS.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, HOST, LOCATION, RANGE, USER_AGENT};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use media::flv::{self, reader::Reader};
use media::packet::Packet;
use media::ts::demux::Demuxer;
use transport::http_client::{HttpClient, Peer};
use transport::http_url::HttpUrl;
use transport::outbound::Outbound;

use super::failure::{Failure, MAX_REDIRECTS};
use super::url::{SourceUrl, redirected};

const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes that tell the format. A server without a stream may send no more than the header of FLV.
const START_BYTES: usize = 13;
const TS_SYNC: u8 = 0x47;

pub(super) struct Client {
    http: HttpClient<Empty<Bytes>>,
    agent: String,
}

pub(super) enum Fetched {
    Body(Box<Body>),
    /// A redirect to another protocol.
    Elsewhere(SourceUrl),
}

/// A successful response.
pub(super) struct Body {
    /// After redirects.
    pub(super) url: HttpUrl,
    pub(super) server: SocketAddr,
    response: Response<Incoming>,
    unread: Vec<u8>,
}

impl Client {
    pub(super) fn new(outbound: &Outbound, agent: &str) -> Self {
        Self {
            http: HttpClient::new(outbound.clone(), Some(IDLE_TIMEOUT)),
            agent: agent.to_owned(),
        }
    }

    pub(super) async fn get(
        &self,
        mut url: HttpUrl,
        range: Option<&Range<u64>>,
    ) -> Result<Fetched, Failure> {
        for _ in 0..=MAX_REDIRECTS {
            let uri = url.uri()?;
            let mut request = Request::get(&uri)
                // As written, with a default port too: CDNs sign it.
                .header(HOST, uri.authority().map_or("", |authority| authority.as_str()))
                .header(USER_AGENT, &self.agent)
                .header(ACCEPT, "*/*");
            if let Some(Range { start, end }) = range {
                request = request.header(RANGE, format!("bytes={start}-{}", end - 1));
            }
            let request =
                request.body(Empty::new()).map_err(|error| Failure::Url(error.to_string()))?;
            let response = self.http.send(request).await?;
            let status = response.status();
            match response.headers().get(LOCATION).and_then(|location| location.to_str().ok()) {
                Some(location) if status.is_redirection() => {
                    match redirected(&url, location).map_err(Failure::Url)? {
                        SourceUrl::Http(next) => url = next,
                        other => return Ok(Fetched::Elsewhere(other)),
                    }
                }
                _ if !status.is_success() => return Err(Failure::Status(status)),
                _ if range.is_some() && status != StatusCode::PARTIAL_CONTENT => {
                    return Err(Failure::Unusable("the server ignores byte ranges".to_owned()));
                }
                _ => {
                    let server =
                        response.extensions().get::<Peer>().expect("the client sets it").address;
                    return Ok(Fetched::Body(
                        Body { url, server, response, unread: Vec::new() }.into(),
                    ));
                }
            }
        }
        Err(Failure::Redirects)
    }
}

impl Body {
    /// Its first bytes, which stay unread.
    pub(super) async fn start(&mut self) -> Result<&[u8], Failure> {
        while self.unread.len() < START_BYTES
            && !self.unread.starts_with(b"FLV")
            && self.fill().await?
        {}
        Ok(&self.unread)
    }

    pub(super) async fn read_to_end(&mut self, max_bytes: usize) -> Result<Vec<u8>, Failure> {
        while self.fill().await? {
            if self.unread.len() > max_bytes {
                return Err(Failure::Unusable(format!("a response exceeds {max_bytes} bytes")));
            }
        }
        Ok(std::mem::take(&mut self.unread))
    }

    /// Returns false at the end.
    async fn fill(&mut self) -> Result<bool, Failure> {
        let Some(frame) = self.response.frame().await.transpose()? else { return Ok(false) };
        frame.data_ref().inspect(|bytes| self.unread.extend_from_slice(bytes));
        Ok(true)
    }
}

pub(super) struct Player {
    body: Body,
    tags: Reader,
    /// Set for MPEG-TS.
    demuxer: Option<Demuxer>,
}

impl Player {
    /// For a body whose [start](Body::start) has arrived.
    pub(super) fn new(body: Body) -> Result<Self, Failure> {
        let demuxer = body.unread.starts_with(&[TS_SYNC]).then(Demuxer::default);
        if demuxer.is_none() && !body.unread.is_empty() && !body.unread.starts_with(b"FLV") {
            let why = "the response is not FLV, MPEG-TS or HLS; check the source's URL";
            return Err(Failure::Unusable(why.to_owned()));
        }
        Ok(Self { body, tags: Reader::tolerant(), demuxer })
    }

    pub(super) async fn read(&mut self, out: &mut Vec<Packet>) -> Result<(), Failure> {
        if let Some(tag) = self.tags.next_tag()? {
            out.extend(flv::demux(&tag));
            return Ok(());
        }
        if self.body.unread.is_empty() && !self.body.fill().await? {
            return Err(Failure::Closed);
        }
        match &mut self.demuxer {
            Some(demuxer) => demuxer.push(&self.body.unread, out),
            None => self.tags.push(&self.body.unread),
        }
        self.body.unread.clear();
        Ok(())
    }
}
