//! Plays a stream of another server, whatever its protocol.
//!
//! In: a URL. Out: packets in real time. Every address is checked by [`Outbound`], those of redirects and playlists too.
//! Time limits are the caller's.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use media::packet::Packet;
use media::playlist::remote::Playlist;
use transport::outbound::Outbound;

use super::failure::Failure;
use super::http::{Client, Fetched};
use super::url::SourceUrl;
use super::{hls, http, rtmp, rtsp, srt};

/// A connection on which a stream was asked for.
pub(super) struct Player {
    pub(super) server: SocketAddr,
    protocol: Protocol,
}

enum Protocol {
    Http(Box<http::Player>),
    Hls(hls::Player),
    Rtmp(Box<rtmp::Player>),
    Rtsp(Box<rtsp::Player>),
    Srt(Box<srt::Player>),
}

impl Player {
    pub(super) async fn open(
        outbound: &Outbound,
        mut url: SourceUrl,
        agent: &str,
        played: &hls::Played,
    ) -> Result<Self, Failure> {
        let (server, protocol) = loop {
            break match url {
                SourceUrl::Http(http) => {
                    let client = Client::new(outbound, agent);
                    let mut body = match client.get(http, None).await? {
                        Fetched::Body(body) => *body,
                        Fetched::Elsewhere(other) => {
                            url = other;
                            continue;
                        }
                    };
                    match Playlist::is_start(body.start().await?) {
                        true => (
                            body.server,
                            Protocol::Hls(hls::Player::open(client, body, played).await?),
                        ),
                        false => (body.server, Protocol::Http(http::Player::new(body)?.into())),
                    }
                }
                SourceUrl::Rtmp(url) => {
                    let (server, player) = rtmp::Player::open(outbound, url, agent).await?;
                    (server, Protocol::Rtmp(player.into()))
                }
                SourceUrl::Rtsp(url) => {
                    let (server, player) =
                        contained(rtsp::Player::open(outbound, url, agent)).await?;
                    (server, Protocol::Rtsp(player.into()))
                }
                SourceUrl::Srt(url) => {
                    let (server, player) = srt::Player::open(outbound, url).await?;
                    (server, Protocol::Srt(player.into()))
                }
            };
        };
        Ok(Self { server, protocol })
    }

    /// Waits for input, and appends the packets that it completes, if any. Not cancel-safe.
    pub(super) async fn read(&mut self, out: &mut Vec<Packet>) -> Result<(), Failure> {
        match &mut self.protocol {
            Protocol::Http(player) => player.read(out).await,
            Protocol::Hls(player) => player.read(out).await,
            Protocol::Rtmp(player) => player.read(out).await,
            Protocol::Rtsp(player) => contained(player.read(out)).await,
            Protocol::Srt(player) => player.read(out).await,
        }
    }
}

/// A library's panic on a server's input must not end the other tasks of the room.
async fn contained<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let result = AssertUnwindSafe(work).catch_unwind().await;
    result.unwrap_or_else(|_| Err(Failure::Unusable("the stream is malformed".to_owned())))
}
