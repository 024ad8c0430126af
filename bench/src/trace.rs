//! The arrival of every video frame at one viewer, and the figures that follow from it.
//!
//! In: stamps and their arrival times. Out: frames delivered, pauses and stalls within any span of time. A trace
//! outlives its viewer's connections, so a disconnect is a pause and a frame that is sent again counts once. All
//! times are microseconds since the Unix epoch.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use crate::player::{Player, SETTLE_MICROS};
use crate::stamp::Stamp;

/// Frames kept: an hour at 30 a second. Later ones are not recorded.
const MAX_FRAMES: usize = 108_000;
/// The greatest age of a frame that counts as live.
const LIVE_MICROS: u64 = 2_000_000;
/// The longest pause of a viewer that counts as playing.
const PLAYING_PAUSE_MICROS: u64 = 500_000;

/// A span of time.
pub(crate) type Span = Range<u64>;

/// One frame as a viewer received it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Arrival {
    pub(crate) at: u64,
    pub(crate) stamp: Stamp,
}

impl Arrival {
    pub(crate) fn age(&self) -> u64 {
        self.at.saturating_sub(self.stamp.micros)
    }
}

/// The frames of one viewer, in order.
#[derive(Debug, Default)]
pub(crate) struct Trace(Mutex<Vec<Arrival>>);

impl Trace {
    pub(crate) fn record(&self, at: u64, stamp: Stamp) {
        let mut frames = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = frames.last().is_none_or(|last| stamp.sequence > last.stamp.sequence);
        if is_new && frames.len() < MAX_FRAMES {
            frames.push(Arrival { at, stamp });
        }
    }

    /// The frames that were sent within `span` and have arrived.
    pub(crate) fn sent(&self, span: &Span) -> Vec<Arrival> {
        self.select(|frame| span.contains(&frame.stamp.micros))
    }

    /// The frames that arrived within `span`.
    pub(crate) fn arrived(&self, span: &Span) -> Vec<Arrival> {
        self.select(|frame| span.contains(&frame.at))
    }

    /// The time from the start of `span` to its first frame.
    pub(crate) fn first(&self, span: &Span) -> Option<u64> {
        self.arrived(span).first().map(|frame| frame.at - span.start)
    }

    /// The longest time without a frame, including the times at both ends of `span`.
    pub(crate) fn longest_pause(&self, span: &Span) -> u64 {
        pauses(&self.arrived(span), span).map(|pause| pause.end - pause.start).max().unwrap_or(0)
    }

    /// The time from the start of `span` until live frames arrive without a further pause; none if they do not.
    pub(crate) fn until_playing(&self, span: &Span) -> Option<u64> {
        let live = self.select(|frame| span.contains(&frame.at) && frame.age() <= LIVE_MICROS);
        let long = pauses(&live, span).filter(|p| p.end - p.start > PLAYING_PAUSE_MICROS);
        let since = long.last().map_or(span.start, |pause| pause.end);
        (since < span.end).then_some(since - span.start)
    }

    /// Stalls of a player with this buffer, including one that lasts beyond `span` or all through it.
    pub(crate) fn stalls(&self, span: &Span, buffer_micros: u64) -> usize {
        let frames = self.arrived(&(span.start.saturating_sub(SETTLE_MICROS)..span.end));
        let Some(last) = frames.last() else { return 1 };
        let mut player = Player::new(buffer_micros);
        let ended = frames.iter().filter(|frame| player.arrived(frame.at, frame.stamp.micros));
        ended.count() + usize::from(player.arrived(span.end, last.stamp.micros))
    }

    fn select(&self, is_wanted: impl Fn(&Arrival) -> bool) -> Vec<Arrival> {
        let frames = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        frames.iter().copied().filter(is_wanted).collect()
    }
}

fn pauses(frames: &[Arrival], span: &Span) -> impl Iterator<Item = Span> {
    let times = || frames.iter().map(|frame| frame.at);
    let starts = [span.start].into_iter().chain(times());
    starts.zip(times().chain([span.end])).map(|(start, end)| start..end.max(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1000;
    const SPAN: Span = 2000 * MS..10_000 * MS;

    /// Ten seconds of frames, one every 100 ms; `arrives` maps the time of sending to that of arrival.
    fn trace(arrives: impl Fn(u64) -> Option<u64>) -> Trace {
        let trace = Trace::default();
        for sequence in 1..100 {
            let sent_ms = u64::from(sequence) * 100;
            if let Some(at_ms) = arrives(sent_ms) {
                trace.record(at_ms * MS, Stamp { micros: sent_ms * MS, sequence });
            }
        }
        trace
    }

    fn missing(sent_ms: Range<u64>) -> Trace {
        trace(|sent| (!sent_ms.contains(&sent)).then_some(sent))
    }

    #[test]
    fn repeated_frames_count_once() {
        let trace = trace(|sent| Some(sent + 1000));
        trace.record(9950 * MS, Stamp { micros: 5000 * MS, sequence: 50 });
        assert_eq!(trace.sent(&SPAN).len(), 80);
        assert_eq!(trace.arrived(&(0..10_000 * MS)).len(), 89);
    }

    #[test]
    fn pauses_and_stalls_include_the_ends_of_the_span() {
        for (missing_ms, pause_ms, stalls) in [
            (0..0, 100, 0),
            (5000..5300, 400, 0),
            (5000..6000, 1100, 1),
            (8000..10_000, 2100, 1),
            (1500..3000, 1000, 1),
            (0..10_000, 8000, 1),
        ] {
            let trace = missing(missing_ms.clone());
            assert_eq!(trace.longest_pause(&SPAN), pause_ms * MS, "{missing_ms:?}");
            assert_eq!(trace.stalls(&SPAN, 500 * MS), stalls, "{missing_ms:?}");
        }
    }

    #[test]
    fn playing_begins_after_the_last_pause() {
        assert_eq!(missing(0..0).until_playing(&SPAN), Some(0));
        assert_eq!(missing(4000..5000).until_playing(&SPAN), Some(3000 * MS));
        assert_eq!(missing(9000..10_000).until_playing(&SPAN), None);
        let behind = trace(|sent| Some(sent + 3000));
        assert_eq!(behind.first(&SPAN), Some(1100 * MS));
        assert_eq!(behind.until_playing(&SPAN), None, "old frames are not live");
    }
}
