//! The order and pace in which one viewer gets a room's units.
//!
//! A newcomer gets the current GOP first, so that it has a frame at once. The GOP is played fast, with timestamps that
//! match that pace and then join the stream's own. To the player it is a live stream from the first packet on.

use std::collections::VecDeque;
use std::sync::Arc;

use rtc::Kind;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::time::{Instant, sleep_until};

use super::packetizer::{Unit, duration};

/// Speed of catching up, and so the multiple of the bit rate that is sent meanwhile.
const SPEED: u64 = 4;

pub(super) struct Playout {
    units: broadcast::Receiver<Arc<Unit>>,
    needs_key: bool,
    catch_up: Option<CatchUp>,
}

struct CatchUp {
    /// Video that is not due yet.
    backlog: VecDeque<Arc<Unit>>,
    started: Instant,
    /// The times of the key frame and of the newest frame at the start.
    first: u64,
    live: u64,
}

impl Playout {
    pub(super) fn new(
        gop: &[Arc<Unit>],
        units: broadcast::Receiver<Arc<Unit>>,
        started: Instant,
    ) -> Self {
        let catch_up = gop.first().zip(gop.last()).map(|(first, live)| CatchUp {
            backlog: gop.iter().cloned().collect(),
            started,
            first: first.time,
            live: live.time,
        });
        Self { units, needs_key: gop.is_empty(), catch_up }
    }

    /// The next unit, with the timestamp to send and its moment. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<(Arc<Unit>, u64, std::time::Instant)> {
        loop {
            let received = match self.catch_up.as_ref().and_then(CatchUp::due) {
                None => self.units.recv().await,
                Some((due, time)) => tokio::select! {
                    biased;
                    () = sleep_until(due) => return self.release(time),
                    received = self.units.recv() => received,
                },
            };
            let unit = match received {
                Ok(unit) => unit,
                Err(RecvError::Closed) => return None,
                Err(RecvError::Lagged(_)) => {
                    self.needs_key = true;
                    continue;
                }
            };
            self.needs_key &= !unit.is_key;
            match (unit.kind, &mut self.catch_up) {
                (Kind::Video, _) if self.needs_key => {}
                (Kind::Video, Some(catch_up)) => catch_up.backlog.push_back(unit),
                _ => return Some((Arc::clone(&unit), unit.time, unit.wall)),
            }
        }
    }

    fn release(&mut self, time: u64) -> Option<(Arc<Unit>, u64, std::time::Instant)> {
        let catch_up = self.catch_up.as_mut()?;
        let unit = catch_up.backlog.pop_front()?;
        if time == unit.time && catch_up.backlog.is_empty() {
            self.catch_up = None;
        }
        let wall =
            (unit.wall + duration(Kind::Video, time - unit.time)).min(Instant::now().into_std());
        Some((unit, time, wall))
    }
}

impl CatchUp {
    /// The moment and the timestamp of the next frame.
    fn due(&self) -> Option<(Instant, u64)> {
        let own = self.backlog.front()?.time;
        let elapsed = own.saturating_sub(self.first) / SPEED;
        // A frame that has caught up is due at once.
        let wait = if own >= self.live + elapsed { 0 } else { elapsed };
        Some((self.started + duration(Kind::Video, wait), own.max(self.live + elapsed)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn video(ms: u64, is_key: bool) -> Arc<Unit> {
        Arc::new(Unit {
            kind: Kind::Video,
            time: ms * 90,
            wall: std::time::Instant::now(),
            is_key,
            payloads: Vec::new(),
        })
    }

    #[tokio::test(start_paused = true)]
    async fn gop_is_paced_and_joins_the_live_timestamps() {
        let (sender, start) = (broadcast::Sender::new(8), Instant::now());
        let gop = [0, 200, 400, 600].map(|ms| video(ms, ms == 0));
        let mut playout = Playout::new(&gop, sender.subscribe(), start);
        tokio::spawn(async move {
            for ms in [800, 1_000] {
                tokio::time::sleep(Duration::from_millis(200)).await;
                sender.send(video(ms, false)).unwrap();
            }
        });
        let mut sent = Vec::new();
        while let Some((_, time, _)) = playout.next().await {
            sent.push((start.elapsed().as_millis(), time / 90));
        }
        assert_eq!(sent, [(0, 600), (50, 650), (100, 700), (150, 750), (200, 800), (400, 1_000)]);
    }

    #[tokio::test]
    async fn viewer_that_falls_behind_resumes_at_a_key_frame() {
        let sender = broadcast::Sender::new(4);
        let mut playout = Playout::new(&[video(0, true)], sender.subscribe(), Instant::now());
        assert_eq!(playout.next().await.unwrap().1, 0);
        (1..8).for_each(|ms| drop(sender.send(video(ms, ms == 6))));
        assert_eq!(playout.next().await.unwrap().1, 6 * 90);
    }
}
