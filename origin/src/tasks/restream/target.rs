//! The task of one target: connects, sends what the room's feed has, and begins again.
//!
//! In: the feed, and what the server says. Out: the stream on a socket, and the target's status. When the server is too
//! slow its socket is written to no faster, and what leaves the feed meanwhile is passed over.

use std::sync::Arc;
use std::time::Duration;

use media::feed::{Feed, Start};
use media::manifest::Status;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::mux::Broken;
use super::{Forwarder, Server, Target, rtmp_push, srt_push};
use crate::metrics::Counted;
use crate::room::renditions::RenditionFeeds;
use crate::room::task_status;

/// Time to resolve the name, connect and shake hands over TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the server to accept the stream.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Time in which the server must take some bytes when there are any.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of looks at what only time changes.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A target and what it is served from.
pub(super) struct Task {
    pub(super) forwarder: Arc<Forwarder>,
    /// The feed of the stream itself, until that of the target's rendition is found.
    pub(super) feed: Feed,
    pub(super) renditions: Arc<RenditionFeeds>,
    pub(super) target: Target,
    pub(super) status: task_status::Status,
    pub(super) removed: CancellationToken,
}

/// Reasons why a connection ends that the server or the network is to blame for.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Connect(#[from] transport::outbound::Error),
    #[error("no connection within {} s", CONNECT_TIMEOUT.as_secs())]
    ConnectTimeout,
    #[error("{0}")]
    Url(#[from] rtmp::url::UrlError),
    #[error("the server did not accept the stream within {} s", START_TIMEOUT.as_secs())]
    StartTimeout,
    #[error("refused: {0}")]
    Refused(String),
    #[error("the server ended the stream: {0}")]
    Ended(String),
    #[error("the server closed the connection")]
    Closed,
    #[error("the server closed the connection without accepting the stream; check the stream key")]
    ClosedEarly,
    #[error("connection lost: {0}")]
    Io(#[from] std::io::Error),
    #[error("the server accepted no data for {} s", STALL_TIMEOUT.as_secs())]
    Stalled,
    #[error("{0}")]
    Protocol(#[from] rtmp::Error),
    #[error("{0}")]
    Stream(#[from] Broken),
    #[error("{0}")]
    Srt(#[from] srt::Error),
    #[error("{0}; publish H.264 or H.265 with AAC")]
    Container(#[from] media::Error),
}

impl Failure {
    /// A closed set, for metrics.
    fn reason(&self) -> &'static str {
        match self {
            Self::Connect(transport::outbound::Error::Private(_)) => "private",
            Self::Connect(transport::outbound::Error::Resolve(_)) => "resolve",
            Self::Connect(_) | Self::ConnectTimeout | Self::Url(_) => "connect",
            Self::StartTimeout | Self::Stalled => "timeout",
            Self::Refused(_) | Self::ClosedEarly => "refused",
            Self::Ended(_) | Self::Closed | Self::Io(_) => "closed",
            Self::Protocol(_) => "protocol",
            Self::Stream(_) | Self::Container(_) => "stream",
            Self::Srt(srt::Error::Rejected(_)) => "refused",
            Self::Srt(srt::Error::Closed) => "closed",
            Self::Srt(srt::Error::TimedOut) => "timeout",
            Self::Srt(_) => "connect",
        }
    }
}

impl Task {
    /// Runs until the target is removed or the room's stream is over.
    pub(super) async fn run(mut self) {
        if let Some(name) = &self.target.rendition {
            let Some(feed) = self.find_rendition(name).await else { return };
            self.feed = feed;
        }
        loop {
            self.status.idle();
            self.wait_for_stream().await;
            while !self.removed.is_cancelled() {
                self.status.connecting();
                let Err(failure) = self.serve().await else { break };
                self.forwarder.metrics.failed(failure.reason());
                let pause = self.status.failed(&failure);
                info!(reason = %failure, retry_s = pause.as_secs(), "target failed");
                let _ = timeout(pause, self.removed.cancelled()).await;
            }
            if self.removed.is_cancelled() {
                return;
            }
        }
    }

    /// Waits until the room has the rendition `name`; none if the target is removed first.
    async fn find_rendition(&self, name: &str) -> Option<Feed> {
        while !self.removed.is_cancelled() {
            self.status.idle();
            self.wait_for_stream().await;
            self.status.connecting();
            let mut deadline = Instant::now() + START_TIMEOUT;
            while self.feed.manifest().status() != Status::Ended && !self.removed.is_cancelled() {
                if let Some(feed) =
                    wire::Rendition::new(name).and_then(|name| self.renditions.get(name))
                {
                    return Some(feed);
                }
                if Instant::now() >= deadline {
                    deadline = Instant::now()
                        + self.status.failed(&format_args!("the room has no rendition {name}; it must be a track of the encoder, or a rung of transcode.ladder below the source's size"));
                }
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
        None
    }

    /// Waits for a stream, or until the target is removed.
    async fn wait_for_stream(&self) {
        let mut activity = self.feed.activity();
        loop {
            activity.mark_unchanged();
            let is_over = self.feed.manifest().status() == Status::Ended;
            if !is_over && self.feed.cursor(Start::LatestKey).is_some() {
                return;
            }
            tokio::select! {
                () = self.removed.cancelled() => return,
                // The sender lives as long as the feed, of which this is a handle.
                _ = activity.changed() => {}
            }
        }
    }

    /// Serves the target over one connection, until the stream is over or the target removed.
    async fn serve(&self) -> Result<(), Failure> {
        match self.target.server()? {
            Server::Rtmp(url) => rtmp_push::serve(self, url).await,
            Server::Srt(url) => srt_push::serve(self, url).await,
        }
    }

    /// Waits for a connection; none if the target is removed first.
    pub(super) async fn connect<T, E: Into<Failure>>(
        &self,
        connecting: impl Future<Output = Result<T, E>>,
    ) -> Result<Option<T>, Failure> {
        match self.removed.run_until_cancelled(timeout(CONNECT_TIMEOUT, connecting)).await {
            Some(Ok(connected)) => connected.map(Some).map_err(Into::into),
            Some(Err(_)) => Err(Failure::ConnectTimeout),
            None => Ok(None),
        }
    }

    /// Reports the target as live, and counts it until the result is dropped.
    pub(super) fn go_live(&self) -> Counted {
        info!("target takes the stream");
        self.status.live();
        Counted::new(&self.forwarder.metrics.live)
    }

    pub(super) fn count_sent(&self, bytes: usize) {
        self.forwarder.metrics.sent.inc_by(bytes as u64);
        self.status.transferred(bytes);
    }
}
