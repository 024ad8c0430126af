//! Reads a feed for a target: in order, and from a key frame at the start and after each gap.

use std::time::Duration;

use media::feed::{Cursor, Read, Start, Timed};
use media::track::TrackId;
use tokio::time::Instant;

use super::target::Task;

/// Time for which the feed's cursor waits for an older incomplete segment before it jumps to a later key frame.
const STALL_PATIENCE: Duration = Duration::from_millis(500);
/// Frames read at a time, so that the output stays small.
const READ_FRAMES: usize = 64;
pub(super) struct Reader {
    start: Start,
    cursor: Option<Cursor>,
    stalled_since: Option<Instant>,
    /// A key frame has been read since the start or the last gap.
    is_decodable: bool,
}

impl Reader {
    pub(super) fn new(start: Start) -> Self {
        Self { start, cursor: None, stalled_since: None, is_decodable: false }
    }

    /// The next frames, if any have arrived. None when the stream is over.
    pub(super) fn read(&mut self, Task { feed, forwarder, .. }: &Task) -> Option<Vec<Timed>> {
        self.cursor = self.cursor.or_else(|| feed.cursor(self.start));
        let Some(cursor) = &mut self.cursor else { return Some(Vec::new()) };
        let is_due = match feed.read(cursor, READ_FRAMES) {
            Read::Frames(mut frames) => {
                self.stalled_since = None;
                frames.retain(|Timed { frame, config, .. }| {
                    let leads =
                        frame.track == TrackId::Video || config.track(TrackId::Video).is_none();
                    self.is_decodable |= frame.key && leads;
                    self.is_decodable
                });
                return Some(frames);
            }
            Read::Ended => return None,
            Read::Waiting => false,
            Read::Behind => true,
            Read::Stalled => {
                self.stalled_since.get_or_insert_with(Instant::now).elapsed() >= STALL_PATIENCE
            }
        };
        if is_due && feed.skip(cursor) {
            (self.stalled_since, self.is_decodable) = (None, false);
            forwarder.metrics.jumps.inc();
        }
        Some(Vec::new())
    }
}
