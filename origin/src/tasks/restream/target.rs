//! The task of one target: connects, sends what the room's feed has, and begins again.
//!
//! In: the feed, and what the server says. Out: the stream on a socket, and the target's status. When the server is too
//! slow its socket is written to no faster, and what leaves the feed meanwhile is passed over.

use std::sync::Arc;
use std::time::Duration;

use media::feed::{Cursor, Feed, Read, Start};
use media::flv::writer::TagForm;
use media::manifest::Status;
use rtmp::client_session::{ClientEvent, ClientSession, Purpose};
use rtmp::url::StreamUrl;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf, split};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::info;
use transport::outbound::Connected;

use super::mux::{Broken, Mux};
use super::{Forwarder, Target};
use crate::room::renditions::RenditionFeeds;
use crate::room::task_status;

/// Time to resolve the name, connect and shake hands over TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the server to accept the stream.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Time in which the server must take some bytes when there are any.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to tell the server that the stream is over.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which the feed's cursor waits for an older incomplete segment before it jumps to a later key frame.
const STALL_PATIENCE: Duration = Duration::from_millis(500);
/// Interval of looks at what only time changes.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Frames read at a time, so that the output stays small.
const READ_FRAMES: usize = 64;
/// Answers that wait for the socket; with more, the server is not listened to.
const MAX_ANSWER_BYTES: usize = 64 * 1024;
/// Size of one read.
const READ_BYTES: usize = 4096;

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
enum Failure {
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
            Self::Stream(_) => "stream",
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
        let url = self.target.stream_url()?;
        let StreamUrl { host, port, is_tls, .. } = &url;
        let connecting = self.forwarder.outbound.connect(host, *port, *is_tls);
        let stream = tokio::select! {
            () = self.removed.cancelled() => return Ok(()),
            connected = timeout(CONNECT_TIMEOUT, connecting) => {
                connected.map_err(|_| Failure::ConnectTimeout)??
            }
        };
        let encoder = self.forwarder.encoder(&self.target);
        let session = ClientSession::new(Purpose::Publish, url, &encoder, rand::random());
        let (reader, writer) = split(stream);
        let mut connection = Connection {
            task: self,
            session,
            reader,
            writer,
            output: Vec::new(),
            written: 0,
            is_flushed: true,
            progress: Instant::now(),
            source: None,
        };
        let served = connection.run().await;
        if served.is_ok() {
            connection.finish().await;
        }
        served
    }
}

/// One connection to the server.
struct Connection<'a> {
    task: &'a Task,
    session: ClientSession,
    reader: ReadHalf<Box<dyn Connected>>,
    writer: WriteHalf<Box<dyn Connected>>,
    output: Vec<u8>,
    /// Bytes of the output that the socket has taken.
    written: usize,
    /// The layer of TLS holds back nothing of them.
    is_flushed: bool,
    /// Time at which the server last took or accepted something.
    progress: Instant,
    /// The stream, once the server accepts it.
    source: Option<Source>,
}

/// The way of the stream to a server that takes it.
struct Source {
    cursor: Option<Cursor>,
    mux: Mux,
    stalled_since: Option<Instant>,
    _live: Counted,
}

/// Counts a live target as long as it lives.
struct Counted(prometheus::IntGauge);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Connection<'_> {
    /// Ends without an error when the stream is over or the target removed.
    async fn run(&mut self) -> Result<(), Failure> {
        let mut activity = self.task.feed.activity();
        let mut buffer = [0; READ_BYTES];
        loop {
            activity.mark_unchanged();
            if self.is_idle() {
                if self.task.removed.is_cancelled() {
                    return Ok(());
                }
                let is_over = self.take_frames()?;
                self.output = self.session.take_output();
                (self.written, self.is_flushed) = (0, self.output.is_empty());
                if self.is_idle() {
                    if is_over {
                        return Ok(());
                    }
                    // Nothing to send is no fault of a server that has accepted the stream.
                    if self.source.is_some() {
                        self.progress = Instant::now();
                    }
                }
            }
            let (is_idle, is_live) = (self.is_idle(), self.source.is_some());
            let limit = if is_live { STALL_TIMEOUT } else { START_TIMEOUT };
            let deadline = self.progress + limit;
            let has_space = self.session.output_bytes() < MAX_ANSWER_BYTES;
            tokio::select! {
                read = self.reader.read(&mut buffer), if has_space => match read? {
                    0 if is_live => return Err(Failure::Closed),
                    0 => return Err(Failure::ClosedEarly),
                    bytes => self.receive(&buffer[..bytes])?,
                },
                written = write(&mut self.writer, &self.output[self.written..]), if !is_idle => {
                    self.note_written(written?);
                }
                () = self.task.removed.cancelled(), if is_idle => {}
                changed = activity.changed(), if is_idle && is_live => {
                    if changed.is_err() {
                        return Ok(());
                    }
                }
                () = sleep_until(deadline.min(Instant::now() + LOOK_EVERY)) => {
                    if Instant::now() >= deadline {
                        return Err(if is_live { Failure::Stalled } else { Failure::StartTimeout });
                    }
                }
            }
        }
    }

    /// Whether all output is on its way.
    fn is_idle(&self) -> bool {
        self.written == self.output.len() && self.is_flushed
    }

    fn note_written(&mut self, bytes: usize) {
        if bytes == 0 {
            self.is_flushed = true;
        }
        self.written += bytes;
        if self.source.is_some() {
            self.progress = Instant::now();
            self.task.forwarder.metrics.sent.inc_by(bytes as u64);
            self.task.status.transferred(bytes);
        }
    }

    fn receive(&mut self, mut input: &[u8]) -> Result<(), Failure> {
        while let Some(event) = self.session.receive(&mut input)? {
            match event {
                ClientEvent::Started => {
                    info!("target takes the stream");
                    self.task.status.live();
                    self.progress = Instant::now();
                    let live = self.task.forwarder.metrics.live.clone();
                    live.inc();
                    let form = match self.task.target.hevc_as_codec_12 {
                        true => TagForm::HevcAsCodec12,
                        false => TagForm::FourCc,
                    };
                    self.source = Some(Source {
                        cursor: None,
                        mux: Mux::new(form),
                        stalled_since: None,
                        _live: Counted(live),
                    });
                }
                ClientEvent::Ended(why) if self.source.is_some() => {
                    return Err(Failure::Ended(why));
                }
                ClientEvent::Ended(why) => return Err(Failure::Refused(why)),
                ClientEvent::Tag { .. } => {}
            }
        }
        Ok(())
    }

    /// Moves frames from the feed to the session. Returns whether the stream is over.
    fn take_frames(&mut self) -> Result<bool, Failure> {
        let (feed, metrics) = (&self.task.feed, &self.task.forwarder.metrics);
        let Some(source) = &mut self.source else { return Ok(false) };
        if source.cursor.is_none() {
            source.cursor = feed.cursor(Start::LatestKey);
        }
        let Some(cursor) = &mut source.cursor else { return Ok(false) };
        let is_due = match feed.read(cursor, READ_FRAMES) {
            Read::Frames(frames) => {
                source.stalled_since = None;
                let rate = feed.manifest().header().frame_rate_milli;
                let known = source.mux.newer_codec();
                for frame in &frames {
                    source.mux.push(frame, rate, &mut self.session)?;
                }
                if source.mux.newer_codec() != known {
                    self.task.status.warn(source.mux.newer_codec().map(|codec| {
                        format!(
                            "the stream has {}, which some servers accept but do not play; if so, \
                             publish H.264 and AAC, or set a rendition for the target",
                            codec.title()
                        )
                    }));
                }
                return Ok(false);
            }
            Read::Waiting => return Ok(false),
            Read::Ended => return Ok(true),
            Read::Behind => true,
            Read::Stalled => {
                let now = Instant::now();
                now - *source.stalled_since.get_or_insert(now) >= STALL_PATIENCE
            }
        };
        if is_due && feed.skip(cursor) {
            source.stalled_since = None;
            source.mux.jump();
            metrics.jumps.inc();
        }
        Ok(false)
    }

    /// Tells the server that the stream is over.
    async fn finish(&mut self) {
        self.session.finish();
        let output = self.session.take_output();
        let told = async {
            self.writer.write_all(&output).await?;
            self.writer.shutdown().await
        };
        // A server that does not listen hears it from the closed connection.
        let _ = timeout(FINISH_TIMEOUT, told).await;
    }
}

/// Writes some of the output, or flushes when nothing is left of it. Returns the bytes written. Cancel-safe.
async fn write(
    writer: &mut WriteHalf<Box<dyn Connected>>,
    output: &[u8],
) -> std::io::Result<usize> {
    if output.is_empty() {
        writer.flush().await?;
        return Ok(0);
    }
    match writer.write(output).await? {
        0 => Err(std::io::ErrorKind::WriteZero.into()),
        bytes => Ok(bytes),
    }
}
