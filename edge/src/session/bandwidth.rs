//! Admission of viewers by `node.bandwidth`.
//!
//! A measurement alone lags behind a crowd that arrives within seconds, and the sum of the viewers' bit rates ignores
//! renditions, replays and relays. So the forecast is a moving average of the bytes sent, plus the part of each recent
//! viewer's bit rate that this average does not show yet. The burst with which a viewer fills its buffer is left out.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Time constant of the average.
const SMOOTHING: Duration = Duration::from_secs(20);
/// Media that a viewer may get ahead of real time at its start, as three HLS segments, and the time that this takes.
const BURST: (Duration, Duration) = (Duration::from_secs(6), Duration::from_secs(15));
/// Age from which a viewer is in the average.
pub(super) const SETTLED: Duration = Duration::from_secs(80);
/// Bytes on the wire for each byte of media: headers of TCP, IP and TLS.
const OVERHEAD: f64 = 1.05;
/// Share of the bandwidth from which viewers go to other edges, and below which they return.
const CROWDED: (f64, f64) = (0.8, 0.75);
/// Share from which they are refused.
const FULL: f64 = 0.95;
/// Share that must really be sent for a refusal, so that requests for playlists alone cannot close an edge.
const BUSY: f64 = 0.25;

/// The forecast of one edge.
#[derive(Debug)]
pub(crate) struct Bandwidth {
    limit_bps: f64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Time and byte counts of the last sample.
    sampled: Option<(Instant, [u64; 2])>,
    average_bps: f64,
    /// The same over about a second.
    current_bps: f64,
    /// What the average lacks of the seated viewers.
    unseen_bps: f64,
    /// Of viewers that are admitted and have no seat yet.
    reserved_bps: f64,
    /// Bits above the forecast that recent viewers' bursts still explain.
    burst_bits: f64,
    is_crowded: bool,
}

/// Bandwidth for a viewer until it is seated or refused.
#[derive(Debug)]
pub(crate) struct Reservation {
    of: Arc<Bandwidth>,
    bps: f64,
}

impl Bandwidth {
    /// None without a limit.
    pub(crate) fn new(limit_bps: u64) -> Option<Arc<Self>> {
        let state = Mutex::default();
        (limit_bps > 0).then(|| Arc::new(Self { limit_bps: limit_bps as f64, state }))
    }

    /// Takes the bytes sent so far to viewers and to nodes, and the age and bit rate of the recent viewers.
    pub(crate) fn sample(&self, now: Instant, sent: [u64; 2], recent: &[(Duration, u64)]) {
        let unseen = |(age, bps): &(Duration, u64)| *bps as f64 * decay(*age, SMOOTHING);
        let unseen_bps = recent.iter().map(unseen).sum::<f64>() * OVERHEAD;
        let mut state = self.state.lock();
        state.unseen_bps = unseen_bps;
        let last = state.sampled.replace((now, sent));
        let Some((before, earlier)) = last.filter(|(before, _)| *before < now) else { return };
        let bytes = sent[0].saturating_sub(earlier[0]) + sent[1].saturating_sub(earlier[1]);
        let bps = bytes as f64 * 8.0 * OVERHEAD / (now - before).as_secs_f64();
        let (elapsed, seconds) = (now - before, (now - before).as_secs_f64());
        let follow = |old: f64, new: f64, time| new + (old - new) * decay(elapsed, time);
        state.current_bps = follow(state.current_bps, bps, Duration::from_secs(1));
        let excess_bps = (state.current_bps - state.forecast_bps()).max(0.0);
        let burst_bits = state.burst_bits.min(excess_bps * seconds);
        state.burst_bits = (state.burst_bits - burst_bits) * decay(elapsed, BURST.1);
        state.average_bps = follow(state.average_bps, bps - burst_bits / seconds, SMOOTHING);
    }

    /// The share of the bandwidth that the admitted viewers will use.
    pub(crate) fn usage(&self) -> f64 {
        self.state.lock().forecast_bps() / self.limit_bps
    }

    /// Whether new viewers should use another edge.
    pub(crate) fn is_crowded(&self) -> bool {
        let mut state = self.state.lock();
        let share = if state.is_crowded { CROWDED.1 } else { CROWDED.0 };
        state.is_crowded = state.forecast_bps() >= share * self.limit_bps;
        state.is_crowded
    }

    /// Reserves the bit rate of a new viewer; none if it would slow down the others.
    pub(crate) fn reserve(self: &Arc<Self>, bps: u64) -> Option<Reservation> {
        let (mut state, bps) = (self.state.lock(), bps as f64);
        let fits = state.forecast_bps() + bps * OVERHEAD <= FULL * self.limit_bps;
        if !fits && state.current_bps.max(state.average_bps) >= BUSY * self.limit_bps {
            return None;
        }
        state.reserved_bps += bps * OVERHEAD;
        Some(Reservation { of: Arc::clone(self), bps })
    }
}

impl State {
    fn forecast_bps(&self) -> f64 {
        self.average_bps + self.unseen_bps + self.reserved_bps
    }
}

impl Reservation {
    /// The viewer has its seat. Returns its bit rate.
    pub(crate) fn settle(self) -> u64 {
        let mut state = self.of.state.lock();
        state.unseen_bps += self.bps * OVERHEAD;
        state.burst_bits += self.bps * OVERHEAD * BURST.0.as_secs_f64();
        self.bps as u64
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.of.state.lock().reserved_bps -= self.bps * OVERHEAD;
    }
}

fn decay(elapsed: Duration, time_constant: Duration) -> f64 {
    (-elapsed.div_duration_f64(time_constant)).exp()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 1_000_000_000;
    const VIEWER: u64 = 2_000_000;
    const TICK: Duration = Duration::from_millis(250);

    /// An edge whose viewers get `share` of their bit rate, after a burst of `burst_s`.
    struct Model {
        bandwidth: Arc<Bandwidth>,
        share: f64,
        burst_s: f64,
        now: Instant,
        sent: u64,
        joined: Vec<Instant>,
    }

    impl Model {
        fn new(share: f64) -> Self {
            let bandwidth = Bandwidth::new(LIMIT).unwrap();
            Self {
                bandwidth,
                share,
                burst_s: 2.0,
                now: Instant::now(),
                sent: 0,
                joined: Vec::new(),
            }
        }

        fn join(&mut self) -> bool {
            let Some(reservation) = self.bandwidth.reserve(VIEWER) else { return false };
            self.sent += (reservation.settle() as f64 * self.share * self.burst_s / 8.0) as u64;
            self.joined.push(self.now);
            true
        }

        fn tick(&mut self) {
            self.now += TICK;
            self.sent +=
                (self.load() * self.share * LIMIT as f64 * TICK.as_secs_f64() / 8.0) as u64;
            let recent = Vec::from_iter(self.joined.iter().map(|at| (self.now - *at, VIEWER)));
            self.bandwidth.sample(self.now, [self.sent, 0], &recent);
        }

        fn load(&self) -> f64 {
            self.joined.len() as f64 * VIEWER as f64 / LIMIT as f64
        }
    }

    #[test]
    fn crowd_of_one_and_a_half_uplinks_fits_two_edges() {
        for burst_s in [0.0, 2.0, 6.0] {
            let [mut first, mut second] = [(); 2].map(|()| Model { burst_s, ..Model::new(1.0) });
            for viewer in 0..750 {
                let is_sent_on = first.bandwidth.is_crowded() && !second.bandwidth.is_crowded();
                let edge = if is_sent_on { &mut second } else { &mut first };
                assert!(edge.join(), "viewer {viewer}, burst of {burst_s} s");
                if viewer % 19 == 0 {
                    first.tick();
                    second.tick();
                }
            }
            assert!(first.load().max(second.load()) < 0.85, "{}", first.load());
        }
    }

    #[test]
    fn only_edge_fills_up_and_then_refuses() {
        let mut edge = Model::new(1.0);
        for _ in 0..600 {
            for _ in 0..20 {
                edge.join();
            }
            edge.tick();
        }
        assert!((0.88..0.91).contains(&edge.load()), "{}", edge.load());
    }

    #[test]
    fn viewers_of_lower_renditions_count_as_measured() {
        let mut edge = Model::new(0.25);
        for _ in 0..1200 {
            for _ in 0..2 {
                edge.join();
            }
            edge.tick();
        }
        assert!((3.4..3.7).contains(&edge.load()), "{}", edge.load());
    }

    #[test]
    fn requests_without_traffic_close_no_edge() {
        let mut edge = Model::new(0.0);
        assert!((0..5000).all(|_| edge.join()));
    }

    #[test]
    fn viewer_that_is_not_seated_costs_nothing() {
        let bandwidth = Bandwidth::new(LIMIT).unwrap();
        let reservation = bandwidth.reserve(LIMIT);
        assert!(bandwidth.is_crowded());
        drop(reservation);
        assert!(!bandwidth.is_crowded());
    }
}
