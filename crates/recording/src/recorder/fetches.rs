//! The order in which a recorder fetches missing segments: the oldest first, and few at a time.
//!
//! Fetches share the link's spare capacity equally. With all at once, the oldest segments would leave the live window
//! unfinished, and an HLS player that continues there would wait for the whole gap.

use std::collections::BTreeSet;

use media::manifest::{Epoch, Msn};
use tokio::task::JoinSet;

use super::Stream;

/// Fetches in one round.
const ROUND: usize = 2;

#[derive(Default)]
pub(super) struct Fetches {
    /// Each returns its segment, and whether it has brought any frame.
    running: JoinSet<(Msn, bool)>,
    /// Segments that let later ones go first, because the home may not have them. Bounded by the live window.
    fruitless: BTreeSet<Msn>,
}

impl Fetches {
    /// Begins the next round if the last one is over. `missing` has the oldest segment first.
    pub(super) fn advance(&mut self, stream: &dyn Stream, missing: &[(Epoch, Msn)]) {
        while let Some(joined) = self.running.try_join_next() {
            match joined {
                Ok((msn, false)) => drop(self.fruitless.insert(msn)),
                _ => self.fruitless.clear(),
            }
        }
        if !self.running.is_empty() {
            return;
        }
        self.fruitless.retain(|msn| missing.first().is_some_and(|(_, oldest)| msn >= oldest));
        if missing.iter().all(|(_, msn)| self.fruitless.contains(msn)) {
            self.fruitless.clear();
        }
        let next = missing.iter().filter(|(_, msn)| !self.fruitless.contains(msn));
        for &(epoch, msn) in next.take(ROUND) {
            let feed = stream.feed().clone();
            let (before, fetch) = (feed.frames_of(msn), stream.fetch(epoch, msn));
            self.running.spawn(async move {
                fetch.await;
                (msn, feed.frames_of(msn) > before)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;
    use media::feed::{Feed, Limits};
    use media::manifest::Header;
    use parking_lot::Mutex;

    use super::*;

    /// A home that has no segment, and the requests for them.
    struct Empty(Feed, Mutex<Vec<u64>>);

    impl Stream for Empty {
        fn feed(&self) -> &Feed {
            &self.0
        }

        fn is_retired(&self) -> bool {
            false
        }

        fn fetch(&self, _: Epoch, msn: Msn) -> BoxFuture<'static, bool> {
            self.1.lock().push(msn.0);
            Box::pin(async { false })
        }
    }

    #[tokio::test]
    async fn oldest_segments_go_first_but_do_not_block_the_others() {
        let header = Header {
            epoch: Epoch(1),
            generation: 1,
            render_version: 1,
            constants: None,
            bandwidth_bps: 0,
            average_bandwidth_bps: 0,
            frame_rate_milli: None,
        };
        let stream = Empty(Feed::new(header, Limits::default()), Mutex::default());
        let (mut fetches, missing) = (Fetches::default(), [1, 2, 3].map(|n| (Epoch(1), Msn(n))));
        for round in [&[1, 2][..], &[3], &[1, 2]] {
            fetches.advance(&stream, &missing);
            fetches.advance(&stream, &missing);
            assert_eq!(std::mem::take(&mut *stream.1.lock()), round);
            tokio::task::yield_now().await;
        }
    }
}
