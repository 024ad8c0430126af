//! A viewer: arrives, watches, and returns when it is disconnected.
//!
//! In: where and what to watch. Out: counts and times in a [`Tally`]. One in [`crate::scenario::TIMED_EVERY`]
//! reads, checks and times everything; the rest take the bytes off their sockets and see that they keep coming.
//! Each protocol is a file of its own below.

mod flv;
mod gzip;
mod hls;
mod llhls;
mod playhead;
mod qoe;
mod rtmp;
mod stamps;
mod stream;
mod ws;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::dial::Dialer;
use crate::http;
use crate::scenario::{Parts, Protocol};
use crate::stamp::{Stamp, now_micros};
use crate::stats::Tally;
use crate::trace::Trace;
use crate::visit::{self, Visits};
pub(crate) use flv::BUFFER_MICROS as FLV_BUFFER_MICROS;
pub(crate) use llhls::{Completed, DEFAULT_HOLD_BACK_S};

/// Path of the pushed stream.
pub(crate) const STREAM_PATH: &str = "/{app}/{name}/stream";
/// Time for which a disconnected viewer waits before it returns.
const RETURN_AFTER: Duration = Duration::from_secs(1);

/// State shared by all viewers of a room.
#[derive(Debug)]
pub(crate) struct Stage {
    /// Path of FLV, query included.
    pub(crate) flv: String,
    /// Path of the pushed stream, query included.
    pub(crate) stream: String,
    /// Path of the first HLS playlist, query included.
    pub(crate) hls: String,
    /// App and name for RTMP, query included.
    pub(crate) rtmp: (String, String),
    /// Path of player reports, if viewers send them.
    pub(crate) qoe: Option<String>,
    /// Times at which parts were complete, found by timed viewers.
    pub(crate) completed: Completed,
}

/// One viewer.
#[derive(Debug)]
pub(crate) struct Viewer {
    /// Its number in its protocol.
    pub(crate) index: u32,
    /// Whether it looks at what it is sent.
    pub(crate) timed: bool,
    /// Its way to the server.
    pub(crate) dialer: Arc<Dialer>,
    /// The users that it represents in turn.
    pub(crate) visits: Visits,
    /// The room it watches.
    pub(crate) stage: Arc<Stage>,
    /// Time of its arrival.
    pub(crate) arrives: Instant,
    /// Its requests for parts.
    pub(crate) parts: Parts,
    /// Whether playlists are held against the rules of LL-HLS.
    pub(crate) strict: bool,
    /// Its tally.
    pub(crate) tally: Arc<Tally>,
    /// Record of every frame, where a timed viewer keeps one.
    pub(crate) trace: Option<Arc<Trace>>,
    /// Whether it has received anything since its last failure.
    pub(crate) is_playing: AtomicBool,
}

/// Reasons why a viewer could not go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Trouble {
    /// The server did not answer as it should.
    #[error(transparent)]
    Http(#[from] http::Error),
    /// RTMP failed.
    #[error("RTMP: {0}")]
    Rtmp(String),
    /// The server's answer is malformed.
    #[error("{0}")]
    Media(String),
    /// The stream ended while measuring.
    #[error("the stream ended")]
    Ended,
}

impl From<media::Error> for Trouble {
    fn from(error: media::Error) -> Self {
        Self::Media(error.to_string())
    }
}

impl Viewer {
    /// Watches until `stop`.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let watch = async {
            sleep_until(self.arrives).await;
            let mut began = false;
            loop {
                let duration = self.visits.begin();
                self.visit(duration, &mut began).await;
                self.dialer = self.dialer.successor();
                self.is_playing = false.into();
            }
        };
        stop.run_until_cancelled(watch).await;
    }

    async fn visit(&self, duration: Option<Duration>, began: &mut bool) {
        let watch = Box::pin(self.watch(began));
        let Some(path) = self.stage.qoe.as_ref().filter(|_| self.tally.protocol != Protocol::Rtmp)
        else {
            return visit::stay(duration, watch).await;
        };
        let mut reporter = qoe::Reporter::new(self, path);
        visit::stay(duration, futures_util::future::join(watch, Box::pin(reporter.run()))).await;
        Box::pin(reporter.quit()).await;
    }

    /// Watches, and reconnects after every failure.
    async fn watch(&self, began: &mut bool) {
        loop {
            let watched = match self.tally.protocol {
                Protocol::Flv | Protocol::WsFlv => flv::watch(self, began).await,
                Protocol::Stream => stream::watch(self, began).await,
                Protocol::Hls => hls::watch(self, began).await,
                Protocol::LlHls => llhls::watch(self, began).await,
                Protocol::Rtmp => rtmp::watch(self, began).await,
                // Members are no viewers: see `crate::member`.
                Protocol::Ws => Err(Trouble::Ended),
            };
            if let Err(trouble) = watched {
                self.tally.error(&trouble.to_string());
                // The next attempt starts with a new buffer, and would not notice this interruption.
                let was_playing = self.is_playing.swap(false, Relaxed);
                self.tally.count(&self.tally.stalls, was_playing.into());
            }
            sleep(RETURN_AFTER).await;
        }
    }

    fn is_browser(&self) -> bool {
        self.dialer.target.browser
    }

    fn client(&self) -> http::Client {
        http::Client::new(&self.dialer)
    }

    /// Counts bytes of media or playlists; the first ones of all say how long the viewer waited.
    fn received(&self, bytes: usize, began: &mut bool) {
        if !*began && bytes > 0 {
            *began = true;
            self.tally.started.fetch_add(1, Relaxed);
            self.tally.first_byte.record(self.arrives.elapsed().as_micros() as u64);
        }
        if bytes > 0 {
            self.is_playing.store(true, Relaxed);
        }
        self.tally.received(self.index, bytes);
    }

    /// Records how old a frame is at `now`.
    fn aged(&self, now: u64, stamp: Stamp) {
        if let Some(trace) = &self.trace {
            trace.record(now, stamp);
        }
        if self.tally.window.is_open() {
            self.tally.latency.record(now.saturating_sub(stamp.micros));
        }
    }
}

/// The wall clock, where a stamp is compared with it.
fn now() -> u64 {
    now_micros()
}
