//! One subscription: the manifest on its control stream, one stream of bytes per segment.
//!
//! In: a room's [`Source`]. Out: entries in the batches the home made, frames as they come ([`segments`]), and
//! Opus on request. A subscriber that falls behind the entries is sent the whole manifest again. While the link's
//! scheduler has suspended the subscription, only the manifest and heartbeats are sent.

mod segments;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use media::feed::LogCursor;
use media::manifest::{Entry, Msn, SegmentClose, SegmentOpen, encode};
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tracing::{debug, info};
use wire::audience::total;
use wire::egress::FlowState;
use wire::endpoint::Peer;
use wire::replica::{BEAT_INTERVAL_MS, FromEdge, FromHome, MAX_REQUEST_BYTES, Resume, Subscribe};
use wire::stream::{Receiver, Sender};
use wire::version::{V0_2, V0_3};
use wire::webrtc::Opus;

use self::segments::Segments;
use crate::subscriber::{SubscriberSlot, uncounted};
use crate::{Beat, Error, OpusListener, Source};

/// Time for the last bytes of a room that is given up: with them the next home has more to go on with, and its
/// subscribers less to wait for.
const LAST_BYTES: Duration = Duration::from_millis(200);

/// Serves one subscription until the subscriber leaves, the stream ends or the source closes.
///
/// # Errors
/// When the connection or one of its streams fails.
pub async fn serve(
    source: Arc<dyn Source>,
    request: Subscribe,
    peer: Arc<Peer>,
    mut sender: Sender,
    receiver: Receiver,
) -> Result<(), Error> {
    source.serving().await;
    let Some(slot) = SubscriberSlot::take(&source) else {
        sender.write_message(&FromHome::Busy).await?;
        sender.finish();
        return Ok(());
    };
    let _admitted = source.admit(&peer.hello().region);
    info!(feed = %request.feed, edge = %peer.node(), "edge subscribed");
    sender.write_message(&FromHome::Accepted { epoch: source.epoch() }).await?;
    let beats = Beats::of(&source, peer.connected_at());
    let subscription = Subscription {
        version: peer.version(),
        segments: Segments::new(Arc::clone(&source), peer, request.subscription),
        source,
        sender,
        state: FlowState::Live,
        newest: None,
        opus: None,
        viewers: None,
        refused: 0,
    };
    subscription.run(slot, beats, request.resume.filter(Resume::has_stream), receiver).await
}

/// One subscription that is served.
struct Subscription {
    source: Arc<dyn Source>,
    sender: Sender,
    segments: Segments,
    /// The subscriber's wire version.
    version: u16,
    /// The state that was last acted on.
    state: FlowState,
    /// The newest segment that was announced.
    newest: Option<Msn>,
    opus: Option<OpusListener>,
    /// None until the first report.
    viewers: Option<u64>,
    refused: u64,
}

impl Subscription {
    async fn run(
        mut self,
        slot: SubscriberSlot,
        mut beats: Beats,
        resume: Option<Resume>,
        mut receiver: Receiver,
    ) -> Result<(), Error> {
        let mut entries = self.source.feed().entries();
        let mut states = self.segments.flow.state();
        let (mut cursor, over) = self.send_all(resume).await?;
        if over {
            return self.finish().await;
        }
        let closed = self.source.closed().clone();
        let mut moves = self.source.moves();
        moves.mark_changed();
        loop {
            tokio::select! {
                biased;
                () = closed.cancelled() => {
                    // The next home can continue from the last sealed part.
                    let _ = self.send_news(&mut cursor).await?;
                    let _ = tokio::time::timeout(LAST_BYTES, self.last_bytes()).await;
                    let epoch = self.source.epoch();
                    self.sender.write_message(&FromHome::NotHome { epoch, hint: None }).await?;
                    self.sender.finish();
                    return Ok(());
                }
                Ok(()) = states.changed() => {
                    let state = *states.borrow_and_update();
                    self.change(state).await?;
                }
                Ok(()) = moves.changed() => {
                    let progress = moves.borrow_and_update().clone();
                    if let Some(progress) = progress {
                        self.notify(FromHome::Moving(progress)).await?;
                    }
                }
                changed = entries.changed() => {
                    if changed.is_err() { return Ok(()); }
                    self.source.serving().await;
                    if self.send_news(&mut cursor).await? {
                        return self.finish().await;
                    }
                }
                said = receiver.read_message::<FromEdge>(MAX_REQUEST_BYTES) => match said? {
                    Some(report) => self.take_report(&slot, report),
                    None => return Ok(()),
                },
                Some(opus) = OptionFuture::from(self.opus.as_mut().map(OpusListener::next)) => {
                    if self.state == FlowState::Live || !matches!(opus, Opus::Packet { .. }) {
                        self.sender.write_message(&FromHome::Opus(opus)).await?;
                    }
                }
                beat = beats.next() => {
                    self.source.serving().await;
                    let Beat { number, subscribers } = beat;
                    self.sender.write_message(&FromHome::Beat { number, subscribers }).await?;
                    // Without its viewers the room would rank last, and yield to any other.
                    if let Some(shortage) = self.viewers.and(self.segments.flow.shortage()) {
                        self.notify(FromHome::Shortage(shortage)).await?;
                    }
                }
                Some(_) = self.segments.tasks.join_next() => {}
            }
        }
    }

    fn take_report(&mut self, slot: &SubscriberSlot, report: FromEdge) {
        let audience = match report {
            FromEdge::Viewers(count) => Some(uncounted(count)),
            FromEdge::Audience(audience) => Some(audience),
            FromEdge::Refused(count) => {
                self.refused = count;
                None
            }
            FromEdge::WantsOpus(is_wanted) => {
                self.opus = is_wanted.then(|| self.source.opus().listen());
                None
            }
            FromEdge::Verdict(verdict) => {
                self.segments.flow.set_verdict(verdict);
                None
            }
            _ => None,
        };
        if let Some(audience) = audience {
            self.viewers = Some(total(&audience.counts));
            slot.set_audience(audience);
        }
        // Refused viewers may still be counted as viewers, too.
        self.segments.flow.set_viewers(self.viewers.unwrap_or(0).max(self.refused));
    }

    /// Acts on a decision of the scheduler. Several may have been made since the last one, but always a suspension.
    async fn change(&mut self, state: FlowState) -> Result<(), Error> {
        debug!(?state, "subscription changed state");
        let before = std::mem::replace(&mut self.state, state);
        if before == FlowState::Live {
            self.notify(FromHome::Suspended).await?;
        }
        let is_confirmed = (before, state) == (FlowState::Probing, FlowState::Live);
        if let Some(newest) = self.newest.filter(|_| state != FlowState::Suspended && !is_confirmed)
        {
            self.segments.begin_probe(newest);
        }
        if state == FlowState::Live {
            self.notify(FromHome::Resumed { msn: self.newest.unwrap_or_default().0 }).await?;
        }
        Ok(())
    }

    /// Older subscribers do without: they skip a gap when later segments arrive, and learn of a move from placement.
    async fn notify(&mut self, message: FromHome) -> Result<(), Error> {
        let is_new = matches!(message, FromHome::Moving(_) | FromHome::Shortage(_));
        let since = if is_new { V0_3 } else { V0_2 };
        if self.version >= since {
            self.sender.write_message(&message).await?;
        }
        Ok(())
    }

    /// Sends the whole manifest, and the bytes that the subscriber lacks. Returns true if the stream is over.
    async fn send_all(&mut self, resume: Option<Resume>) -> Result<(LogCursor, bool), Error> {
        let (dump, cursor) = self.source.feed().attach();
        let listed: Vec<SegmentOpen> = dump.iter().filter_map(opened).collect();
        let over = dump.iter().any(|e| matches!(e, Entry::End));
        send_batch(&mut self.sender, &dump).await?;
        self.newest = listed.last().map(|open| open.msn);
        dump.iter()
            .rev()
            .find_map(closed)
            .into_iter()
            .for_each(|close| self.segments.measure(close));
        if self.segments.send_missing(&listed, resume.as_ref(), over) {
            self.notify(FromHome::Resumed { msn: self.newest.unwrap_or_default().0 }).await?;
        }
        Ok((cursor, over))
    }

    /// Sends new entries, and the bytes of new segments. Returns true once the stream is over.
    async fn send_news(&mut self, cursor: &mut LogCursor) -> Result<bool, Error> {
        let Some(batches) = self.source.feed().batches_since(cursor) else {
            debug!("subscriber fell behind; sending the whole manifest");
            let over;
            (*cursor, over) = self.send_all(None).await?;
            return Ok(over);
        };
        let mut over = false;
        for batch in batches {
            send_batch(&mut self.sender, &batch).await?;
            for open in batch.iter().filter_map(opened) {
                self.newest = Some(open.msn);
                if self.state == FlowState::Probing {
                    self.segments.cut_probe();
                }
                if self.state != FlowState::Suspended {
                    self.segments.send_live(&open);
                }
            }
            batch.iter().filter_map(closed).for_each(|close| self.segments.measure(close));
            over |= batch.iter().any(|e| matches!(e, Entry::End));
        }
        Ok(over)
    }

    async fn last_bytes(&mut self) {
        while self.segments.tasks.join_next().await.is_some() {}
    }

    async fn finish(mut self) -> Result<(), Error> {
        self.last_bytes().await;
        let state = *self.segments.flow.state().borrow();
        if (self.state, state) != (FlowState::Live, FlowState::Live) {
            // The end is published without the skipped bytes.
            self.notify(FromHome::Resumed { msn: self.newest.unwrap_or_default().next().0 })
                .await?;
        }
        self.sender.write_message(&FromHome::Finished).await?;
        self.sender.finish();
        Ok(())
    }
}

fn opened(entry: &Entry) -> Option<SegmentOpen> {
    match entry {
        Entry::Open(open) => Some(*open),
        _ => None,
    }
}

fn closed(entry: &Entry) -> Option<SegmentClose> {
    match entry {
        Entry::Close(close) => Some(*close),
        _ => None,
    }
}

async fn send_batch(sender: &mut Sender, batch: &[Entry]) -> Result<(), Error> {
    let entries = batch.iter().map(encode).collect::<Result<Vec<_>, _>>()?;
    Ok(sender.write_message(&FromHome::Manifest(entries)).await?)
}

/// The beats of one subscription: a home's own, or those it passes on.
enum Beats {
    Own { source: Arc<dyn Source>, every: Interval, number: u64 },
    Passed(watch::Receiver<Beat>),
}

impl Beats {
    fn of(source: &Arc<dyn Source>, connected_at: Instant) -> Self {
        if let Some(passed) = source.beats() {
            return Self::Passed(passed);
        }
        Self::Own { source: Arc::clone(source), every: beat_times(connected_at), number: 0 }
    }

    /// The next one. Cancel-safe. Without a home there is none.
    async fn next(&mut self) -> Beat {
        match self {
            Self::Own { source, every, number } => {
                every.tick().await;
                let subscribers = u32::try_from(source.reported_subscribers()).unwrap_or(u32::MAX);
                *number += 1;
                Beat { number: *number - 1, subscribers }
            }
            Self::Passed(beats) => {
                if beats.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
                *beats.borrow_and_update()
            }
        }
    }
}

/// Now, and then the same times for all subscriptions of a connection, whose beats thus share packets and wake-ups.
fn beat_times(connected_at: Instant) -> Interval {
    let mut times = interval_at(connected_at, Duration::from_millis(BEAT_INTERVAL_MS));
    times.set_missed_tick_behavior(MissedTickBehavior::Skip);
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn beats_begin_at_once_and_then_keep_the_phase_of_their_connection() {
        let connected_at = Instant::now();
        tokio::time::sleep(Duration::from_millis(10_100)).await;
        let mut times = beat_times(connected_at);
        for expected_ms in [10_100, 10_250, 10_500] {
            times.tick().await;
            assert_eq!(connected_at.elapsed().as_millis(), expected_ms);
        }
    }
}
