//! Follows one live media playlist, and loads its segments in order.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use media::packet::Packet;
use media::playlist::remote::{MediaPlaylist, Playlist, Segment};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::info;
use transport::http_url::HttpUrl;

use super::segments::{Segments, download};
use crate::protocols::pull::failure::Failure;
use crate::protocols::pull::http::Client;

/// A day of segments fits; a larger playlist is refused.
pub(super) const MAX_PLAYLIST_BYTES: usize = 8 << 20;
const MIN_RELOAD: Duration = Duration::from_millis(250);
/// Reloads that may be older than an earlier one, as from a cache. After more, the numbers have restarted.
const MAX_STALE_RELOADS: u32 = 3;
/// Segments in a row that may be unavailable.
const MAX_SKIPPED: u32 = 2;

/// The number after the last segment of earlier connections, so that a frozen playlist is not played again and again.
pub(in crate::protocols::pull) type Played = Arc<Mutex<Option<u64>>>;

/// The content of a segment.
pub(super) struct Loaded {
    pub(super) packets: Vec<Packet>,
    pub(super) duration: Duration,
    /// Whether the playlist announces other timestamps.
    pub(super) is_discontinuous: bool,
    /// Whether segments before it are missing.
    pub(super) follows_gap: bool,
}

type Output = mpsc::Sender<Result<Loaded, Failure>>;

pub(super) struct Loader {
    client: Arc<Client>,
    url: HttpUrl,
    start_segments: usize,
    played: Played,
}

impl Loader {
    pub(super) fn new(
        client: &Arc<Client>,
        url: HttpUrl,
        start_segments: usize,
        played: Played,
    ) -> Self {
        Self { client: Arc::clone(client), url, start_segments, played }
    }

    pub(super) async fn run(self, out: Output) {
        let Err(failure) = self.follow(&out).await;
        let _ = out.send(Err(failure)).await;
    }

    async fn follow(&self, out: &Output) -> Result<Infallible, Failure> {
        let mut segments = Segments::default();
        let (mut next, mut loaded_until, mut stale, mut skipped) = (None, None, 0, 0);
        loop {
            let (base, list) = self.playlist().await?;
            let (first, end) = (list.first_number, list.first_number + list.segments.len() as u64);
            if next.is_none() && (list.has_ended || *self.played.lock() == Some(end)) {
                return Err(Failure::Offline("the playlist is not live".to_owned()));
            }
            stale = if next > Some(end) { stale + 1 } else { 0 };
            let start = first.max(end.saturating_sub(self.start_segments as u64));
            let from =
                next.filter(|it| *it >= first && stale <= MAX_STALE_RELOADS).unwrap_or(start);
            // A server that has only just started gives no margin for the time that a segment takes to appear.
            let is_short = next.is_none() && list.segments.len() < 2 && first < 2;
            for (number, segment) in
                (first..).zip(&list.segments).filter(|it| it.0 >= from && !is_short)
            {
                next = Some(number + 1);
                if segment.is_gap {
                    continue;
                }
                let Segment { duration, is_discontinuous, .. } = *segment;
                let follows_gap = loaded_until != Some(number);
                let restarts = is_discontinuous || follows_gap;
                match segments.load(&self.client, &base, (number, segment), restarts).await {
                    Ok(packets) => {
                        let loaded = Loaded { packets, duration, is_discontinuous, follows_gap };
                        out.send(Ok(loaded)).await.map_err(|_| Failure::Closed)?;
                        (loaded_until, skipped, *self.played.lock()) = (next, 0, next);
                    }
                    Err(failure @ (Failure::Status(_) | Failure::Media(_)))
                        if skipped < MAX_SKIPPED =>
                    {
                        info!(number, reason = %failure, "HLS segment skipped");
                        skipped += 1;
                    }
                    Err(failure) => return Err(failure),
                }
            }
            if list.has_ended {
                return Err(Failure::Ended("the playlist has ended".to_owned()));
            }
            let pause = list.segments.last().map(|last| last.duration / 2).unwrap_or_default();
            sleep(pause.max(MIN_RELOAD)).await;
        }
    }

    /// With the URL to which its URIs are relative.
    async fn playlist(&self) -> Result<(HttpUrl, MediaPlaylist), Failure> {
        let mut attempts_left = MAX_STALE_RELOADS;
        loop {
            let (base, bytes) = download(&self.client, &self.url, None, MAX_PLAYLIST_BYTES).await?;
            // Some servers rewrite the file in place.
            if bytes.is_empty() && attempts_left > 0 {
                attempts_left -= 1;
                sleep(MIN_RELOAD).await;
                continue;
            }
            return match Playlist::parse(&bytes)? {
                Playlist::Media(list) => Ok((base, list)),
                Playlist::Variant { .. } => {
                    Err(Failure::Unusable("a variant of the playlist lists no segments".to_owned()))
                }
            };
        }
    }
}
