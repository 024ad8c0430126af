//! The media of one subscription: a task and a stream for each segment that is being sent.
//!
//! In: segments to send, live or as backfill. Out: their frames, in the turns that the link's scheduler gives the
//! subscription's [`Flow`]. The tasks end with the subscription.

use std::sync::Arc;

use media::feed::MAX_SEGMENTS_LATE;
use media::manifest::{Msn, SegmentClose, SegmentOpen};
use media::track::VIDEO_TIMESCALE;
use tokio::task::{AbortHandle, JoinSet};
use tracing::{Instrument, debug};
use wire::egress::{Flow, Traffic};
use wire::endpoint::Peer;
use wire::replica::{Resume, SegmentHeader};
use wire::service::StreamKind;

use crate::playback::Playback;
use crate::{Error, Source, first_frame, segment};

/// Most segments that a returning subscriber may lack and still be sent as live media, so that its viewers miss no
/// frame. One that lacks more continues at the newest segment, as after a suspension.
const MAX_LIVE_SEGMENTS: usize = 3;
/// The same for short segments, as the time from the start of the first to that of the last. It covers an
/// outage of 5 s and the time to reconnect after it.
const MAX_LIVE_SPAN_MS: u64 = 8_500;

pub(super) struct Segments {
    source: Arc<dyn Source>,
    peer: Arc<Peer>,
    subscription: u64,
    pub(super) flow: Flow,
    pub(super) tasks: JoinSet<()>,
    /// The schedule that the next live segment continues.
    playback: Playback,
    /// The segment that a probe began with.
    probe: Option<AbortHandle>,
    /// Bytes per second, smoothed over segments.
    rate: Option<u64>,
}

impl Segments {
    pub(super) fn new(source: Arc<dyn Source>, peer: Arc<Peer>, subscription: u64) -> Self {
        Self {
            flow: peer.flow(),
            source,
            peer,
            subscription,
            tasks: JoinSet::new(),
            playback: Playback::default(),
            probe: None,
            rate: None,
        }
    }

    /// Sends what a subscriber at `resume` lacks of the `listed` segments. Returns whether it has to skip to the
    /// newest one, which it does not in a stream that `is_over`.
    pub(super) fn send_missing(
        &mut self,
        listed: &[SegmentOpen],
        resume: Option<&Resume>,
        is_over: bool,
    ) -> bool {
        let missing = |open: &SegmentOpen| Some((*open, first_frame(resume, open)?));
        let mut missing: Vec<_> = listed.iter().filter_map(missing).collect();
        let opens = Vec::from_iter(missing.iter().map(|(open, _)| *open));
        let in_order = resume.and_then(|resume| in_order_from(&opens, resume));
        let live = missing.split_off(in_order.unwrap_or(opens.len().saturating_sub(1)));
        self.playback = Playback::joining();
        for (open, frame) in live {
            self.send_from(&open, frame);
        }
        let skips = resume.is_some() && in_order.is_none() && !is_over;
        if skips {
            // What is spare on this link may be another origin's share of the downlink. The gap is fetched on demand.
            missing.clear();
        }
        for (age, (open, frame)) in (0..).zip(missing.into_iter().rev()) {
            let traffic = Traffic::Backfill(self.flow.clone(), age);
            self.send(open.msn, frame, traffic, Playback::default());
        }
        skips
    }

    /// Sends a whole segment as live media.
    pub(super) fn send_live(&mut self, open: &SegmentOpen) {
        self.send_from(open, 0);
    }

    /// Sends the newest segment, which may be well under way, after a suspension.
    pub(super) fn begin_probe(&mut self, msn: Msn) {
        self.playback = Playback::default();
        let traffic = Traffic::Live(self.flow.clone());
        self.probe = Some(self.send(msn, 0, traffic, Playback::default()));
    }

    /// Drops the rest of that segment. No viewer plays it, and beside the next one it would double the rate.
    pub(super) fn cut_probe(&mut self) {
        self.probe.take().inspect(AbortHandle::abort);
    }

    /// Reports the rate of a complete segment to the scheduler.
    pub(super) fn measure(&mut self, close: SegmentClose) {
        let Some(segment) = self.source.feed().segment_frames(close.msn, 0) else { return };
        // A relay may not have all of it yet.
        let (Some(total), received @ 1..) = (segment.total, segment.frames.len() as u64) else {
            return;
        };
        let bytes: u64 = segment.frames.iter().map(|frame| frame.payload.len() as u64).sum();
        let bytes = bytes * u64::from(total) / received;
        let rate = bytes * u64::from(VIDEO_TIMESCALE) / u64::from(close.duration.max(1));
        let smoothed = self.rate.map_or(rate, |before| (2 * before + rate) / 3);
        self.flow.set_rate(*self.rate.insert(smoothed));
    }

    fn send_from(&mut self, open: &SegmentOpen, first_frame: u32) {
        if open.discontinuity {
            self.playback = self.playback.after_jump();
        }
        self.send(open.msn, first_frame, Traffic::Live(self.flow.clone()), self.playback.clone());
    }

    fn send(
        &mut self,
        msn: Msn,
        first_frame: u32,
        traffic: Traffic,
        playback: Playback,
    ) -> AbortHandle {
        let (source, peer) = (Arc::clone(&self.source), Arc::clone(&self.peer));
        let (subscription, backlog) = (self.subscription, playback.backlog(msn));
        let sending = async move {
            let feed = source.feed();
            let Some(segment) = feed.segment_frames(msn, u32::MAX) else { return Ok(()) };
            let mut sender = peer.open_uni(StreamKind::Segment).await?;
            let epoch = wire::Epoch(segment.epoch.0);
            let header = SegmentHeader { subscription, epoch, msn: msn.0, first_frame };
            sender.write_message(&header).await?;
            sender.set_traffic(traffic);
            let sent = |bytes| source.sent(bytes);
            segment::pump_on(backlog, feed, msn, first_frame, &mut sender, &sent).await
        };
        let logged = async move {
            let sent: Result<(), Error> = sending.await;
            if let Err(error) = sent {
                debug!(%msn, %error, "segment stream ended early");
            }
        };
        self.tasks.spawn(logged.in_current_span())
    }
}

/// Index of the first `missing` segment that is sent in order, as live media. None if the subscriber is too far behind.
fn in_order_from(missing: &[SegmentOpen], resume: &Resume) -> Option<usize> {
    if is_near(missing) {
        return Some(0);
    }
    // A subscriber that has just joined also lacks segments that its viewers are past.
    let is_passed = |open: &&SegmentOpen| open.msn.0 < resume.msn && open.epoch.0 <= resume.epoch.0;
    let passed = missing.iter().take_while(is_passed).count().min(missing.len() - 1);
    // A suspended one reports a position that far behind, and skips anyway.
    ((missing.len() - passed) as u64 <= MAX_SEGMENTS_LATE).then_some(passed)
}

/// Whether these segments are few enough to be sent in order.
fn is_near(segments: &[SegmentOpen]) -> bool {
    segments.len() <= MAX_LIVE_SEGMENTS
        || segments[0].pdt_ms.abs_diff(segments[segments.len() - 1].pdt_ms) <= MAX_LIVE_SPAN_MS
}

#[cfg(test)]
mod tests {
    use media::manifest::{Epoch, PartNumber, TrackTimes};

    use super::*;

    fn segments(count: u64, length_ms: u64) -> Vec<SegmentOpen> {
        let open = |msn| SegmentOpen {
            msn: Msn(msn),
            epoch: Epoch(7),
            config: 1,
            discontinuity: false,
            pdt_ms: msn * length_ms,
            start: TrackTimes::default(),
            first_part: PartNumber(0),
        };
        (0..count).map(open).collect()
    }

    #[test]
    fn outage_of_a_few_seconds_is_made_up_in_order_whatever_the_segment_length() {
        for (length_ms, most) in [(1_000, 9), (2_000, 5), (8_000, 3)] {
            let near = (0..20).take_while(|count| is_near(&segments(*count, length_ms))).last();
            assert_eq!(near, Some(most), "{length_ms} ms");
        }
    }

    #[test]
    fn only_segments_ahead_of_the_viewers_count_as_missed() {
        for (case, missing, epoch, playing, expected) in [
            ("short outage", 4, 7, 1, Some(0)),
            ("long outage", 10, 7, 3, None),
            ("short outage during the backfill", 10, 7, 7, Some(7)),
            ("long suspension", 10, 7, 9 - MAX_SEGMENTS_LATE, None),
            ("ahead of this home", 10, 7, 12, Some(9)),
            ("numbers of the other side of a partition", 10, 6, 12, None),
            ("nothing", 0, 7, 3, Some(0)),
        ] {
            let resume = Resume { msn: playing, ..Resume::without_stream(wire::Epoch(epoch), 1) };
            assert_eq!(in_order_from(&segments(missing, 2_000), &resume), expected, "{case}");
        }
    }
}
