//! The controller on a path that is modelled round by round. `replication/tests/backbone` has it inside quinn.

use super::*;

/// A sender that always has data.
struct Path {
    congestion: Congestion,
    now: Instant,
    /// Bytes per second.
    capacity: f64,
    rtt: Duration,
    loss: f64,
    /// Bytes that another flow keeps in flight.
    other: u64,
}

impl Path {
    fn new(rtt_ms: u64) -> Self {
        let (now, rtt) = (Instant::now(), Duration::from_millis(rtt_ms));
        let mut congestion = Congestion::new(now);
        congestion.on_ack(now + rtt, now, 1200, false);
        Self { congestion, now: now + rtt, capacity: 5e6, rtt, loss: 0.0, other: 0 }
    }

    /// Returns the share of the capacity that was used, and the longest queue delay.
    fn run(&mut self, seconds: u64) -> (f64, Duration) {
        let (start, mut delivered, mut longest) = (self.now, 0, Duration::ZERO);
        while self.now < start + Duration::from_secs(seconds) {
            let (sent, window) = (self.now, self.congestion.window());
            let rtt =
                self.rtt.max(Duration::from_secs_f64((window + self.other) as f64 / self.capacity));
            let lost = scaled(window, self.loss);
            self.now += rtt;
            if lost > 0 {
                self.congestion.on_loss(lost);
            }
            // Acknowledgements arrive all through a round.
            self.congestion.acked_at = self.now;
            self.congestion.on_ack(self.now, sent, window - lost, true);
            (delivered, longest) = (delivered + window, longest.max(rtt - self.rtt));
        }
        (delivered as f64 / (self.now - start).as_secs_f64() / self.capacity, longest)
    }
}

#[test]
fn endless_queue_stays_short_for_an_hour() {
    let mut path = Path::new(100);
    path.run(10);
    let (used, queue) = path.run(3600);
    assert!(used > 0.95 && queue < 2 * MAX_QUEUE, "{used} {queue:?}");
}

#[test]
fn window_follows_the_capacity_down_and_up() {
    let mut path = Path::new(100);
    for capacity in [5e6, 5e5, 5e7] {
        path.capacity = capacity;
        path.run(25);
        let (used, queue) = path.run(30);
        assert!(used > 0.9 && queue < 2 * MAX_QUEUE, "{capacity}: {used} {queue:?}");
    }
}

#[test]
fn granted_rate_is_taken_at_once_but_not_forced_on_a_narrower_path() {
    let mut path = Path { capacity: 750e3, loss: 0.01, ..Path::new(150) };
    path.run(10);
    path.other = 100_000;
    path.run(4);
    path.other = 0;
    path.congestion.set_granted_rate(600_000);
    path.run(1);
    let (used, _) = path.run(2);
    assert!(used > 0.85, "{used}");
    path.capacity = 150e3;
    path.run(5);
    let (used, queue) = path.run(10);
    assert!(used > 0.8 && queue < 2 * MAX_QUEUE, "{used} {queue:?}");
}

#[test]
fn fall_of_the_capacity_is_an_overload_and_random_loss_is_not() {
    let mut path = Path { loss: 0.02, capacity: 1e9, ..Path::new(150) };
    path.run(5);
    assert_eq!(path.congestion.overloaded_at(), None);
    path.capacity = 5e6;
    path.run(1);
    assert!(path.congestion.overloaded_at().is_some());
}

#[test]
fn only_overflows_shrink_a_small_window() {
    for (loss, expected) in [(0.0, SMALL_WINDOW), (0.3, MIN_WINDOW)] {
        let mut path = Path { loss, capacity: 5e4, ..Path::new(10) };
        let window = |_| {
            path.run(1);
            path.congestion.window()
        };
        assert_eq!((0..60).map(window).min(), Some(expected), "loss of {loss}");
    }
}

#[test]
fn longer_route_is_not_taken_for_a_queue() {
    for longer_ms in [150, 500] {
        let mut path = Path { loss: 0.02, ..Path::new(60) };
        path.run(10);
        path.rtt = Duration::from_millis(longer_ms);
        path.run(15);
        let (used, _) = path.run(30);
        assert!(used > 0.8, "{longer_ms} ms: {used}");
    }
}

#[test]
fn idle_path_notices_a_longer_route_but_no_passing_queue() {
    let Path { mut congestion, mut now, .. } = Path::new(20);
    let mut idle = |seconds: u64, rtt_ms| {
        for _ in 0..2 * seconds {
            congestion.on_ack(now + Duration::from_millis(rtt_ms), now, 100, false);
            now += Duration::from_millis(500);
        }
        congestion.min_rtt().unwrap().as_millis()
    };
    assert_eq!([idle(8, 150), idle(1, 20), idle(8, 150)], [20; 3]);
    assert_eq!(idle(15, 45), 20, "a delayed acknowledgement");
    assert_eq!([idle(5, 150), idle(7, 170)], [20, 150]);
}

#[test]
fn slightly_longer_lossy_route_is_noticed_within_seconds() {
    let mut path = Path { loss: 0.02, ..Path::new(60) };
    path.run(10);
    path.rtt = Duration::from_millis(130);
    path.run(3);
    let (used, _) = path.run(4);
    assert!(used > 0.8, "{used}");
}

#[test]
fn claim_ends_when_the_other_flow_leaves_or_the_path_narrows() {
    for (capacity, other) in [(2.5e6, 0), (5e5, 0), (5e5, 20_000)] {
        let mut path = Path { capacity: 2.5e6, ..Path::new(40) };
        path.run(10);
        path.other = 500_000;
        path.run(10);
        assert!(path.congestion.claim.is_some());
        (path.capacity, path.other) = (capacity, other);
        path.run(20);
        let (used, queue) = path.run(20);
        assert!(used > 0.6 && queue < 2 * MAX_QUEUE, "{capacity} {other}: {used} {queue:?}");
    }
}

/// TCP leaves slow start at the first delay, and then follows CUBIC's curve for as long as the buffer lasts.
#[test]
fn flow_that_slowly_fills_a_deep_buffer_leaves_a_share() {
    let mut path = Path { capacity: 2.5e6, ..Path::new(40) };
    path.run(10);
    let (start, mut shares) = (path.now, Vec::new());
    while path.now < start + Duration::from_secs(40) {
        let grown = CUBIC_C * SEGMENT_BYTES * (path.now - start).as_secs_f64().powi(3);
        path.other = (100_000 + grown as u64).min(1_500_000);
        shares.push(path.run(1).0);
    }
    let is_fair = |period: &[f64]| period.iter().sum::<f64>() / period.len() as f64 >= 0.35;
    assert!(shares.windows(5).all(is_fair) && *shares.last().unwrap() < 0.75, "{shares:.2?}");
}

/// Rounds of 100 ms on a full path of 80 ms, whose queue is too short and unsteady to count as standing.
fn full_shallow_rounds(congestion: &mut Congestion, now: &mut Instant, bytes: &[u64]) {
    let ms = Duration::from_millis;
    for bytes in bytes {
        congestion.on_ack(*now + ms(50), *now - ms(32), bytes / 2, true);
        congestion.on_ack(*now + ms(100), *now + ms(2), bytes / 2, true);
        *now += ms(100);
    }
}

#[test]
fn window_does_not_double_on_a_path_that_stays_full() {
    let Path { mut congestion, mut now, .. } = Path::new(80);
    full_shallow_rounds(&mut congestion, &mut now, &[400_000; 12]);
    congestion.window = 400_000;
    full_shallow_rounds(&mut congestion, &mut now, &[400_000; 3]);
    assert!((400_001..480_000).contains(&congestion.window()), "{}", congestion.window());
}

#[test]
fn window_does_not_double_when_a_hold_ends() {
    let mut path = Path::new(150);
    path.run(20);
    // CUBIC's plateau is just below the product, so the hold ends without a queue.
    let (pipe, now) = (product(path.capacity, path.rtt), path.now);
    path.congestion.reduce(now, scaled(pipe, 0.97), scaled(pipe, 0.85), SHARED_HOLD);
    path.congestion.congested_at = Some(now);
    let (_, queue) = path.run(SHARED_HOLD.as_secs() + 2);
    assert!(queue < Duration::from_millis(30), "{queue:?}");
}

#[test]
fn late_acknowledgement_does_not_raise_the_capacity() {
    let Path { mut congestion, mut now, .. } = Path::new(80);
    full_shallow_rounds(&mut congestion, &mut now, &[400_000; 12]);
    full_shallow_rounds(&mut congestion, &mut now, &[370_000, 430_000, 400_000, 400_000]);
    assert!((4_000_000..4_120_000).contains(&congestion.capacity()), "{}", congestion.capacity());
}

#[test]
fn fast_sender_keeps_little_room_for_bursts() {
    let Path { mut congestion, mut now, .. } = Path::new(80);
    congestion.window = 10_000_000;
    full_shallow_rounds(&mut congestion, &mut now, &[1_500_000; 12]);
    // 15 MB/s for 80 ms, and half as much again.
    assert!((1_700_000..2_000_000).contains(&congestion.window()), "{}", congestion.window());
}

#[test]
fn overflow_of_a_shallow_queue_counts_at_once_after_congestion() {
    for was_congested in [false, true] {
        let Path { mut congestion, mut now, .. } = Path::new(150);
        (congestion.window, congestion.congested_at) = (400_000, was_congested.then_some(now));
        let sent = now;
        now += Duration::from_millis(170);
        congestion.on_loss(1200);
        congestion.on_ack(now, sent, 400_000, true);
        assert_eq!(congestion.window() < 400_000, was_congested);
    }
}

/// The receiver's process runs for 70 ms at a time, and then acknowledges all that has waited, a part at a time.
#[test]
fn pauses_of_the_peer_are_no_queue() {
    let ms = Duration::from_millis;
    for pause in [ms(150), ms(300), ms(1000)] {
        let Path { mut congestion, mut now, .. } = Path::new(1);
        for _ in 0..30 {
            let paused_at = now;
            now += pause;
            for part in 0..8 {
                congestion.on_ack(now, paused_at + pause * part / 8, 8000, true);
            }
            for _ in 0..2 {
                now += ms(35);
                congestion.on_ack(now, now - ms(1), 8000, false);
            }
        }
        assert_eq!(congestion.congested_at(), None, "{pause:?}");
        assert!(congestion.window() >= INITIAL_WINDOW, "{pause:?}: {}", congestion.window());
    }
}

#[test]
fn loss_is_random_only_on_a_path_that_is_not_full() {
    let has_random_loss = |loss, capacity| {
        let mut path = Path { loss, capacity, ..Path::new(150) };
        path.run(20);
        path.congestion.has_random_loss(path.now)
    };
    assert!(has_random_loss(0.01, 1e9));
    assert!(!has_random_loss(0.0, 1e9), "no loss");
    assert!(!has_random_loss(0.01, 1e6), "a queue");
    assert!(!has_random_loss(0.3, 1e9), "a policer");
}
