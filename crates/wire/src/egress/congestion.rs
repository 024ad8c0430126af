//! Congestion control for live media. Pure: acknowledgements and losses in, a window out.
//!
//! quinn paces at 1.25 windows per round trip, so the window is the only output. It changes once per round:
//!
//! | the round had | window |
//! |---|---|
//! | no standing queue | grows exponentially while it limits the sender; loss is taken to be random |
//! | a standing queue | follows CUBIC (RFC 9438), so that TCP keeps its share of the bottleneck |
//! | heavy loss at the full delivery rate | falls to the bandwidth-delay product: a policer, or a very short queue |
//! | a long queue, or an old minimum RTT | drains for two rounds to measure the minimum RTT, as BBR does |
//!
//! Telling random loss from congestion by the queue is the idea of TCP Veno; two modes of growth are that of YeAH-TCP.
//! A delay that remains during a drain belongs to another flow, a longer route or a busy host, and becomes the new
//! minimum. Against such a flow the window then holds nearly half of the rate before it came, without further drains.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::time::{Duration, Instant};

/// A key frame fits into the first round trip.
pub(super) const INITIAL_WINDOW: u64 = 256 << 10;
/// Delay alone does not take the window below this, because a busy host causes delay too.
const SMALL_WINDOW: u64 = 32 << 10;
/// Overflows do, down to this. A window that exceeds what a slow path holds loses packets of all rooms in every round.
const MIN_WINDOW: u64 = 8 << 10;
/// 1 Gbit/s at 250 ms.
const MAX_WINDOW: u64 = 32 << 20;
/// The window may grow to this many bandwidth-delay products, because live media comes in bursts.
const BURST_GAIN: f64 = 3.0;
/// Rate in bytes per second above which the smaller gain applies. A faster burst overflows the socket buffer of an
/// untuned receiver within one time slice of its scheduler.
const FAST_BURST: f64 = 20e6;
const FAST_BURST_GAIN: f64 = 1.5;

/// Shortest round. A queue that lasts less is a burst or jitter.
const MIN_ROUND: Duration = Duration::from_millis(60);
/// Bytes below which a round says nothing about the path: single packets are acknowledged late, which looks like a
/// queue, and their rate is not the capacity.
const MIN_ROUND_BYTES: u64 = 8 << 10;
/// Shortest round trip that windows are sized for: hosts add this much by scheduling and delayed acknowledgements.
const MIN_SIZING_RTT: Duration = Duration::from_millis(25);
/// Rounds over which the highest delivery rate is kept.
const RATE_ROUNDS: usize = 12;
/// Time for which a delivery rate counts as the capacity, and over which it is measured for that.
const CAPACITY_LIFE: Duration = Duration::from_secs(1);
const CAPACITY_SPAN: Duration = Duration::from_millis(300);
/// Part of the rate of a single round that counts: a probe shows more capacity for no longer.
const SINGLE_ROUND_SHARE: f64 = 0.9;
/// Age at which the minimum RTT is measured again.
const MIN_RTT_LIFE: Duration = Duration::from_secs(10);
/// Silence, and delay of the acknowledgement that ends it, which show a pause of either host. A queue delays packets
/// but keeps delivering them.
const PAUSE: Duration = Duration::from_millis(100);
/// The same for an outage, in which packets are lost.
const OUTAGE: Duration = Duration::from_millis(400);

/// Queue delay that counts if it is steady; jitter is not.
const STEADY_QUEUE: Duration = Duration::from_millis(5);
/// Rounds for which it must be: a busy host delays packets evenly for a moment, too.
const STEADY_ROUNDS: u32 = 4;
/// Queue delay that always counts.
const CERTAIN_QUEUE: Duration = Duration::from_millis(35);
/// Mean queue delay which shows that bursts have filled the path, even if the queue was empty between them.
const BURST_QUEUE: Duration = Duration::from_millis(45);
/// Queue delay that the window leaves room for after that, or half the minimum RTT.
const ALLOWED_QUEUE: Duration = Duration::from_millis(75);
/// Standing queue delay that starts a drain, or three quarters of the minimum RTT.
const MAX_QUEUE: Duration = Duration::from_millis(150);

/// Share of lost bytes that random loss and reordering together do not reach.
const HEAVY_LOSS: f64 = 0.15;
/// Lost bytes below which that share is chance.
const HEAVY_LOSS_BYTES: u64 = 8 << 10;
/// Rounds of heavy loss that a short outage does not explain; half as many with a standing queue.
const HEAVY_ROUNDS: u32 = 4;
/// Time after a loss for which a path is expected to lose more.
const LOSS_LIFE: Duration = Duration::from_secs(10);

/// CUBIC's constants (RFC 9438 sections 4.6 and 5.1), and the segment size that its curve is scaled to.
const BETA: f64 = 0.7;
const CUBIC_C: f64 = 0.4;
const SEGMENT_BYTES: f64 = 1448.0;
/// Time after a reduction without exponential growth.
const HOLD: Duration = Duration::from_millis(700);
/// The same on a shared bottleneck, where other flows have backed off too and need to recover.
const SHARED_HOLD: Duration = Duration::from_secs(6);
/// A bottleneck is shared if it overflows while this flow has less than this part of its recent peak rate.
const SHARED_BELOW: f64 = 0.92;
/// Otherwise a reduction ends at this part of the bandwidth-delay product.
const ALONE_FLOOR: f64 = 0.92;
/// Time for which that peak is kept.
const PEAK_LIFE: Duration = Duration::from_secs(10);
/// Part of it that is claimed when another flow has lengthened the round trip.
const CLAIMED_SHARE: f64 = 0.48;
/// Delivery rates, as multiples of the claim, at which it holds. Below, the path is narrower than the peak; above, the
/// other flow has left.
const CLAIM_HOLDS: Range<f64> = 0.75..1.6;
/// Time for which a claim lasts: CUBIC takes this long to fill a deep buffer.
const CLAIM_LIFE: Duration = Duration::from_secs(60);
/// Factor on a granted rate, for packet headers and retransmissions.
const GRANTED_GAIN: f64 = 1.1;
/// Multiple of the measured capacity up to which it counts, since the path may be narrower than the receiver thinks.
const GRANTED_STEP: f64 = 1.25;
/// Time after congestion in which the window stays close to the bandwidth-delay product.
const CAUTION: Duration = Duration::from_secs(3);
/// The same after the end of a hold.
const AFTER_HOLD: Duration = CAUTION.saturating_sub(HOLD);
/// Products that it may reach then.
const PROBE_GAIN: f64 = 1.12;
/// The least of that in a shallow queue: enough to show a rate that is [`RISING`].
const SHALLOW_PROBE_GAIN: f64 = 1.07;
/// The gain after the delivery rate has risen by the factor [`RISING`].
const RISING_GAIN: f64 = 1.6;
const RISING: f64 = 1.06;
/// Growth in a round after that time, while a backlog is sent through a queue and the rate does not rise. Such a path
/// is probably still full, and a doubled window would lose half of its packets in a shallow queue.
const FULL_GAIN: f64 = 1.04;
/// Part of a round for which data must wait to count as a backlog.
const BACKLOG_SHARE: f64 = 0.8;

/// The congestion state of one network path.
#[derive(Debug, Clone)]
pub(super) struct Congestion {
    window: u64,
    round: Round,
    /// Delivery rates of the last rounds in bytes per second, newest first.
    rates: [f64; RATE_ROUNDS],
    /// The highest capacity of late, and the time at which it expires.
    peak: (f64, Instant),
    /// The rate that is defended against a flow which fills the queue, and the time at which that ends.
    claim: Option<(f64, Instant)>,
    capacity: f64,
    min_rtt: Duration,
    min_rtt_at: Instant,
    /// Since when the path has been idle with round trips far above the minimum, and the shortest of them.
    longer_route: Option<(Instant, Duration)>,
    queue: Duration,
    phase: Phase,
    reduction: Option<Reduction>,
    /// Consecutive rounds with a standing queue, and with heavy loss.
    queued_rounds: u32,
    heavy_rounds: u32,
    /// The queue at the last overflow, until a reduction has shortened it.
    overflow_queue: Option<Duration>,
    /// The longest queue of the last period of congestion: the depth of the buffer, as far as it is known.
    deepest_queue: Duration,
    congested_at: Option<Instant>,
    overloaded_at: Option<Instant>,
    acked_at: Instant,
    lost_at: Option<Instant>,
    /// Set from the end of an outage until the packets that it has cost are declared lost.
    outage_end: Option<Instant>,
    /// End of the last pause or outage.
    resumed_at: Option<Instant>,
    granted_rate: u64,
}

/// What was observed since a round began. It ends when a packet that was sent in it is acknowledged.
#[derive(Debug, Clone)]
struct Round {
    start: Instant,
    acked: u64,
    lost: u64,
    /// Bytes that were acknowledged while data was waiting.
    limited: u64,
    is_marked: bool,
    min_rtt: Duration,
    rtt_sum: Duration,
    rtt_count: u32,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    Normal,
    /// The round after a reduction still reports on the window before it. After a drain, `rate` is the one before that.
    Settling {
        rate: f64,
    },
    /// With the window, delivery rate and minimum RTT from before.
    Draining {
        rounds_left: u8,
        window: u64,
        rate: f64,
        min_rtt: Duration,
    },
}

/// The origin of CUBIC's curve.
#[derive(Debug, Clone, Copy)]
struct Reduction {
    at: Instant,
    from: u64,
    to: u64,
    hold: Duration,
}

impl Congestion {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            window: INITIAL_WINDOW,
            round: Round::new(now),
            rates: [0.0; RATE_ROUNDS],
            peak: (0.0, now),
            claim: None,
            capacity: 0.0,
            min_rtt: Duration::MAX,
            min_rtt_at: now,
            longer_route: None,
            queue: Duration::ZERO,
            phase: Phase::Normal,
            reduction: None,
            queued_rounds: 0,
            heavy_rounds: 0,
            overflow_queue: None,
            deepest_queue: Duration::ZERO,
            congested_at: None,
            overloaded_at: None,
            acked_at: now,
            lost_at: None,
            outage_end: None,
            resumed_at: None,
            granted_rate: 0,
        }
    }

    /// The state of a path that replaces another, whose losses are yet to be declared.
    pub(super) fn after_outage(now: Instant) -> Self {
        Self { outage_end: Some(now), ..Self::new(now) }
    }

    /// Bytes that may be in flight.
    pub(super) fn window(&self) -> u64 {
        // The late acknowledgement has inflated quinn's RTT, so lost packets would fill the window for as long again.
        if self.outage_end.is_some() { 2 * self.window } else { self.window }
    }

    /// Bytes in flight up to which bulk data may be added. The rest of the window is for bursts of live media; bulk
    /// data would fill it at once, and overflow a path that is narrower than the window suggests.
    pub(super) fn bulk_window(&self) -> u64 {
        let proven =
            self.min_rtt().map_or(0, |_| product(self.best_rate(RATE_ROUNDS), self.allowed_rtt()));
        proven.max(INITIAL_WINDOW / 2)
    }

    /// The round trip without queues; none before the first acknowledgement.
    pub(super) fn min_rtt(&self) -> Option<Duration> {
        Some(self.min_rtt).filter(|rtt| *rtt != Duration::MAX)
    }

    /// Delay of the standing queue in the last round.
    pub(super) fn queue(&self) -> Duration {
        self.queue
    }

    /// The highest delivery rate of the last second, in bytes per second: the capacity, if the path was full.
    pub(super) fn capacity(&self) -> u64 {
        self.capacity as u64
    }

    /// End of the last round in which the path was full.
    pub(super) fn congested_at(&self) -> Option<Instant> {
        self.congested_at
    }

    /// End of the last round in which it was sent far more than it carries, as after a fall of its capacity.
    pub(super) fn overloaded_at(&self) -> Option<Instant> {
        self.overloaded_at
    }

    /// Whether the path has lost packets of late although it was not full.
    pub(super) fn has_random_loss(&self, now: Instant) -> bool {
        let is_full = self.is_cautious(now) || self.heavy_rounds > 0 || self.round.has_heavy_loss();
        !is_full && self.lost_at.is_some_and(|at| now < at + LOSS_LIFE)
    }

    /// Whether the round trip of a packet that was `sent` then includes a pause or an outage.
    pub(super) fn spans_pause(&self, sent: Instant) -> bool {
        self.resumed_at.is_some_and(|end| sent < end)
    }

    /// Takes one acknowledgement of `bytes`, whose newest packet was `sent` then. `is_limited` tells whether data was
    /// waiting for the window or the pacer.
    pub(super) fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, is_limited: bool) {
        let rtt = now.saturating_duration_since(sent);
        // Each single packet on a far longer route looks like the end of a pause.
        self.watch_route(now, rtt);
        let silence = now.saturating_duration_since(std::mem::replace(&mut self.acked_at, now));
        let usual = self.min_rtt.saturating_add(self.queue);
        let gap =
            if silence > usual { silence.min(rtt.saturating_sub(usual)) } else { Duration::ZERO };
        if gap > OUTAGE {
            self.outage_end = Some(now);
        }
        if gap > PAUSE {
            self.resumed_at = Some(now);
        }
        // What has waited through a pause tells neither the queue nor the rate of the path.
        if self.spans_pause(sent) {
            self.round = Round::new(now);
            return;
        }
        self.outage_end.take_if(|end| sent > *end + OUTAGE);
        let round = &mut self.round;
        round.acked += bytes;
        round.limited += if is_limited { bytes } else { 0 };
        round.min_rtt = round.min_rtt.min(rtt);
        round.rtt_sum += rtt;
        round.rtt_count += 1;
        self.min_rtt = self.min_rtt.min(rtt);
        if sent >= round.start && now >= round.start + MIN_ROUND {
            let round = std::mem::replace(round, Round::new(now));
            if round.acked < MIN_ROUND_BYTES && round.limited == 0 {
                (self.queue, self.queued_rounds) = (Duration::ZERO, 0);
                return;
            }
            self.longer_route = None;
            let small = self.window.min(SMALL_WINDOW);
            self.end_round(now, &round);
            let has_overflowed = round.lost > 0 && self.congested_at == Some(now);
            let floor = if has_overflowed { scaled(small, BETA).max(MIN_WINDOW) } else { small };
            self.window = self.window.min(self.ceiling()).max(floor).max(self.granted_window());
        }
    }

    /// Sets the rate that the receiver has found or made room for on its downlink.
    pub(super) fn set_granted_rate(&mut self, bytes_per_second: u64) {
        self.granted_rate = bytes_per_second;
    }

    /// Takes a loss of `bytes`; zero is an ECN mark.
    pub(super) fn on_loss(&mut self, bytes: u64) {
        if self.outage_end.take().is_some() {
            return;
        }
        self.lost_at = Some(self.acked_at);
        self.round.lost += bytes;
        self.round.is_marked |= bytes == 0;
    }

    /// An idle path is never drained, so only time shows that its route has become longer.
    fn watch_route(&mut self, now: Instant, rtt: Duration) {
        let (since, least) = self.longer_route.take().unwrap_or((now, Duration::MAX));
        let least = least.min(rtt);
        if least <= self.min_rtt.saturating_add(CERTAIN_QUEUE) {
            return;
        }
        if now < since + MIN_RTT_LIFE {
            self.longer_route = Some((since, least));
        } else {
            (self.min_rtt, self.min_rtt_at) = (least, now);
        }
    }

    fn end_round(&mut self, now: Instant, round: &Round) {
        let rate = round.acked as f64 / (now - round.start).as_secs_f64();
        self.rates.rotate_right(1);
        self.rates[0] = rate;
        self.capacity = self.estimate_capacity(now - round.start);
        if rate >= self.peak.0 || now > self.peak.1 {
            self.peak = (self.capacity, now + PEAK_LIFE);
        }
        self.queue = round.min_rtt.saturating_sub(self.min_rtt);
        if self.queue <= STEADY_QUEUE {
            self.min_rtt_at = now;
        }
        let is_steady = self.queue > STEADY_QUEUE.max(2 * round.spread());
        let count = |rounds: u32, is_met: bool| if is_met { rounds.saturating_add(1) } else { 0 };
        self.queued_rounds = count(self.queued_rounds, is_steady || self.queue > CERTAIN_QUEUE);
        self.heavy_rounds = count(self.heavy_rounds, round.has_heavy_loss());
        // On a path that is known to be full, each further round of an overflow could lose the same data again.
        let needed = if round.lost > 0 && self.is_cautious(now) { 1 } else { STEADY_ROUNDS };
        let is_queued =
            self.queued_rounds >= needed || self.queue > CERTAIN_QUEUE || round.is_marked;
        if is_queued || self.queue + round.spread() > BURST_QUEUE {
            let known = if self.is_cautious(now) { self.deepest_queue } else { Duration::ZERO };
            self.deepest_queue = known.max(self.queue + round.spread());
            self.congested_at = Some(now);
            if self.is_overloaded() {
                self.overloaded_at = Some(now);
            }
        }
        match self.phase {
            Phase::Normal => self.adapt(now, round, is_queued),
            Phase::Settling { .. } => self.phase = Phase::Normal,
            // A smaller window has not lowered the rate, so the rest of the queue is this flow's too. Part of it may be
            // hidden in a minimum that dates from another flow's queue.
            Phase::Draining { rounds_left: 1, rate: before, min_rtt, .. }
                if (self.queue > CERTAIN_QUEUE || self.min_rtt + CERTAIN_QUEUE / 2 < min_rtt)
                    && rate >= 0.9 * before
                    && self.window > SMALL_WINDOW =>
            {
                self.drain(round);
            }
            Phase::Draining { rounds_left: 1, window, rate, .. } => {
                let before = std::mem::replace(&mut self.min_rtt, round.min_rtt);
                self.min_rtt_at = now;
                let allowed = window.min(product(rate, self.allowed_rtt()));
                self.reduce(now, 0, allowed, HOLD);
                // A flow that fills a deep buffer takes a share that CUBIC would need minutes to win back.
                if self.min_rtt > before + CERTAIN_QUEUE {
                    let last = self.claim.filter(|(_, until)| now < *until);
                    let claim = last.map_or(CLAIMED_SHARE * self.peak.0, |(claim, _)| claim);
                    self.claim = Some((claim, now + CLAIM_LIFE));
                    // The round trip of a drain lacks most of this flow's own queue.
                    self.window = allowed.max(product(claim / (1.0 - CLAIMED_SHARE), self.min_rtt));
                }
                self.phase = Phase::Settling { rate };
            }
            Phase::Draining { ref mut rounds_left, .. } => *rounds_left -= 1,
        }
    }

    /// The highest rate of the last second. Short rounds are averaged, because one late acknowledgement shifts their
    /// rates by several percent. A drain and the round after it show the drain's window, not the path.
    fn estimate_capacity(&self, round: Duration) -> f64 {
        let rounds = |time: Duration| time.div_duration_f64(round) as usize;
        let recent = &self.rates[..rounds(CAPACITY_LIFE).clamp(2, RATE_ROUNDS)];
        let together = rounds(CAPACITY_SPAN).clamp(1, recent.len());
        let means =
            recent.windows(together).map(|rates| rates.iter().sum::<f64>() / together as f64);
        let before_drain = match self.phase {
            Phase::Draining { rate, .. } | Phase::Settling { rate } => rate,
            Phase::Normal => 0.0,
        };
        means.fold(before_drain.max(SINGLE_ROUND_SHARE * self.best_rate(recent.len())), f64::max)
    }

    fn adapt(&mut self, now: Instant, round: &Round, is_queued: bool) {
        let (rate, best) = (self.rates[0], self.best_rate(RATE_ROUNDS));
        let is_overflow = is_queued && (round.lost > 0 || round.is_marked);
        self.overflow_queue.take_if(|last| self.queue < *last * 3 / 4);
        let is_unchanged = is_overflow && self.overflow_queue.replace(self.queue).is_some();
        let is_min_rtt_old = now > self.min_rtt_at + MIN_RTT_LIFE;
        if is_min_rtt_old && !is_queued {
            (self.min_rtt, self.min_rtt_at) = (round.min_rtt, now);
        }
        let pipe = product(self.best_rate(2), self.min_rtt.max(MIN_SIZING_RTT));
        let mean_queue = self.queue + round.spread();
        let used = self.window.min(product(self.capacity, self.min_rtt + mean_queue));
        let is_full = mean_queue > STEADY_QUEUE && rate >= 0.9 * best;
        let is_shared = self.capacity < SHARED_BELOW * self.peak.0;
        let hold = if is_shared { SHARED_HOLD } else { HOLD };
        let is_suspect =
            self.queue > MAX_QUEUE.max(self.min_rtt * 3 / 4) || (is_queued && is_min_rtt_old);
        let claim = self.holding_claim(now, round);
        // A queue that a reduction has not shortened may be a longer route, and its loss random.
        if is_unchanged || (is_suspect && claim.is_none()) {
            self.drain(round);
        } else if self.heavy_rounds >= HEAVY_ROUNDS
            || self.heavy_rounds.min(self.queued_rounds) >= HEAVY_ROUNDS / 2
            || (self.heavy_rounds > 0 && is_full)
        {
            self.congested_at = Some(now);
            self.reduce(now, self.window.min(pipe + pipe / 8), self.window.min(pipe), hold);
        } else if is_overflow && scaled(self.window, BETA) > used {
            // The window is not the limit; only lasting congestion should make it one.
            self.reduce(now, self.window, scaled(self.window, BETA), HOLD);
        } else if is_overflow {
            // For a flow that is alone the queue is empty near the product, and less would only cost throughput.
            let floor = if is_shared { 0 } else { scaled(pipe, ALONE_FLOOR).min(self.window) };
            // Fast convergence (RFC 9438 section 4.7).
            let is_losing = self.reduction.is_some_and(|last| used < last.from);
            let from = if is_losing { scaled(used, (1.0 + BETA) / 2.0) } else { used };
            self.reduce(now, from, scaled(used, BETA).max(floor), hold);
            // Several flows in the queue overflow it often, and leave a smaller share.
            self.claim.iter_mut().for_each(|(claim, _)| *claim *= (1.0 + BETA) / 2.0);
        } else if mean_queue > BURST_QUEUE && self.queue <= CERTAIN_QUEUE {
            self.window = self.window.min(product(best, self.allowed_rtt()));
        } else if round.limited > 0 {
            let claimed = claim.map_or(0, |claim| product(claim, self.min_rtt + mean_queue));
            self.window = self.window.max(self.grown(now, round)).max(claimed);
        }
    }

    fn holding_claim(&self, now: Instant, round: &Round) -> Option<f64> {
        let (claim, until) = self.claim?;
        let share = self.capacity / claim;
        let lacks_data = share < 1.0 && !round.has_backlog();
        (now < until && (CLAIM_HOLDS.contains(&share) || lacks_data)).then_some(claim)
    }

    /// The window after a round in which it was the limit.
    fn grown(&self, now: Instant, round: &Round) -> u64 {
        let best = self.best_rate(RATE_ROUNDS);
        let is_held = self.reduction.is_some_and(|last| now < last.at + last.hold);
        // A held window stays below the product, so the lack of congestion since then says nothing about the path.
        let was_held = self.reduction.is_some_and(|last| now < last.at + last.hold + AFTER_HOLD);
        // One segment in two rounds is CUBIC's Reno-friendly rate (RFC 9438 section 4.3).
        let linear = self.window + SEGMENT_BYTES as u64 / 2;
        let cubic = self.reduction.map_or(0, |last| last.cubic(now));
        let gentle = linear.max(cubic.min(scaled(self.window, PROBE_GAIN)));
        let bound = product(best * BURST_GAIN, self.min_rtt.max(MIN_ROUND)).max(INITIAL_WINDOW);
        let is_rising = best > RISING * self.rates[2..].iter().copied().fold(0.0, f64::max);
        let fast = if self.queued_rounds > 0 || self.heavy_rounds > 0 || is_held {
            0
        } else if self.is_cautious(now) || was_held {
            let gain = if is_rising { RISING_GAIN } else { self.probe_gain() };
            product(best * gain, self.min_rtt.max(MIN_SIZING_RTT))
        } else if round.has_backlog() && !is_rising && self.queue + round.spread() > STEADY_QUEUE {
            scaled(self.window, FULL_GAIN)
        } else {
            2 * self.window
        };
        gentle.max(fast).min(bound)
    }

    /// A probe takes half of the buffer, within these bounds. One that fills it loses the key frames that follow, and
    /// their retransmissions.
    fn probe_gain(&self) -> f64 {
        let share = (self.deepest_queue / 2).div_duration_f64(self.min_rtt.max(MIN_SIZING_RTT));
        (1.0 + share).clamp(SHALLOW_PROBE_GAIN, PROBE_GAIN)
    }

    fn reduce(&mut self, now: Instant, from: u64, to: u64, hold: Duration) {
        self.reduction = Some(Reduction { at: now, from: from.max(to), to, hold });
        (self.window, self.phase) = (to, Phase::Settling { rate: 0.0 });
    }

    fn drain(&mut self, round: &Round) {
        let (window, rate) = (self.window, self.rates[0]);
        self.phase = Phase::Draining { rounds_left: 2, window, rate, min_rtt: self.min_rtt };
        self.overflow_queue = None;
        // Two fifths of the rate remain if the delay is not this flow's.
        self.window = window.min(product(rate * 0.8, self.min_rtt.max(round.min_rtt / 2)));
    }

    /// The window that carries the granted rate, unless the path shows that it lacks the capacity. CUBIC would leave the
    /// freed share unused for seconds, and give it up again for random loss behind a short queue.
    fn granted_window(&self) -> u64 {
        let is_draining = matches!(self.phase, Phase::Draining { .. });
        if is_draining || self.is_overloaded() {
            return 0;
        }
        let rate = (GRANTED_GAIN * self.granted_rate as f64).min(GRANTED_STEP * self.capacity);
        product(rate, self.min_rtt + CERTAIN_QUEUE)
    }

    /// The largest window, which also bounds the pace of bursts.
    fn ceiling(&self) -> u64 {
        let rate = (FAST_BURST_GAIN * self.best_rate(RATE_ROUNDS)).max(FAST_BURST);
        product(rate, (self.min_rtt + self.queue).max(MIN_ROUND)).min(MAX_WINDOW)
    }

    fn is_overloaded(&self) -> bool {
        self.heavy_rounds > 0 || self.queue > ALLOWED_QUEUE
    }

    fn is_cautious(&self, now: Instant) -> bool {
        self.congested_at.is_some_and(|at| now < at + CAUTION)
    }

    fn allowed_rtt(&self) -> Duration {
        self.min_rtt + ALLOWED_QUEUE.max(self.min_rtt / 2)
    }

    fn best_rate(&self, rounds: usize) -> f64 {
        self.rates.iter().take(rounds).copied().fold(0.0, f64::max)
    }
}

impl Round {
    fn new(start: Instant) -> Self {
        Self {
            start,
            acked: 0,
            lost: 0,
            limited: 0,
            is_marked: false,
            min_rtt: Duration::MAX,
            rtt_sum: Duration::ZERO,
            rtt_count: 0,
        }
    }

    /// Distance of the mean RTT from the lowest.
    fn spread(&self) -> Duration {
        (self.rtt_sum / self.rtt_count.max(1)).saturating_sub(self.min_rtt)
    }

    fn has_backlog(&self) -> bool {
        self.limited >= scaled(self.acked, BACKLOG_SHARE)
    }

    fn has_heavy_loss(&self) -> bool {
        self.lost >= HEAVY_LOSS_BYTES.max(scaled(self.acked + self.lost, HEAVY_LOSS))
    }
}

impl Reduction {
    /// CUBIC's window (RFC 9438 section 4.2).
    fn cubic(self, now: Instant) -> u64 {
        let scale = CUBIC_C * SEGMENT_BYTES;
        let plateau_s = ((self.from - self.to) as f64 / scale).cbrt();
        let from_plateau_s = (now - self.at).as_secs_f64() - plateau_s;
        (self.from as f64 + scale * from_plateau_s.powi(3)) as u64
    }
}

/// Bytes that are delivered in `time` at `rate`.
fn product(rate: f64, time: Duration) -> u64 {
    (rate * time.as_secs_f64()) as u64
}

fn scaled(bytes: u64, factor: f64) -> u64 {
    (bytes as f64 * factor) as u64
}
