//! The rate that a viewer's link carries, from its reports of arrivals or, without those, of loss.
//!
//! While a queue forms on the path, packets arrive at the rate of the link, so that rate is measured rather than
//! searched. Otherwise the estimate grows for as long as video waits for it. Random loss changes nothing.
//!
//! Some paths stall and then catch up: TCP to a TURN server after each loss, or a radio link. Their windows are long
//! enough to include both, and only a delay that no stall explains is a queue.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::rtp::extend;
use crate::{Downlink, MAX_PAYLOAD_BYTES, Probe};

const MIN_BPS: f64 = 100_000.0;
const MAX_BPS: f64 = 100_000_000.0;
/// The rate before any congestion: this, or a multiple of the stream's.
const FIRST_BPS: f64 = 2_500_000.0;
const FIRST_MULTIPLE: f64 = 2.0;
/// After congestion, the rate grows beyond this multiple of the stream's only after a pause. Reports are a round trip
/// late, so each attempt overflows a short queue.
const AMPLE_MULTIPLE: f64 = 1.5;
const GROWTH_PAUSE: Duration = Duration::from_secs(10);
/// Growth with each window, before and after the first congestion and in a probe; and with each report of loss.
const FAST_GROWTH: f64 = 1.12;
const SLOW_GROWTH: f64 = 1.08;
const PROBE_GROWTH: f64 = 1.15;
const REPORT_GROWTH: f64 = 1.5;
/// Share of a full link that is used, so that its queue drains.
const USED: f64 = 0.9;
/// Arrivals that are judged together.
const WINDOW_US: i64 = 100_000;
const WINDOW_PACKETS: u32 = 6;
/// Pause of the sender that ends a window, whose rate would otherwise be too low.
const IDLE_US: i64 = 300_000;
/// Rise of the delay from one packet to the next that is a stall: at the lowest rate, a packet takes less.
const STALL_US: i64 = 110_000;
/// Stalls in a window, and the longest that counts in full.
const WINDOW_STALLS: i64 = 3;
const MAX_STALL_US: i64 = 700_000;
/// Windows that a long one stands for at most when the rate grows.
const MAX_STEPS: i64 = 4;
/// Queueing delays up to which the rate may grow, from which a growing queue is congestion, and from which any is.
const SHORT_QUEUE_US: i64 = 30_000;
const GROWING_QUEUE_US: i64 = 40_000;
const STANDING_QUEUE_US: i64 = 120_000;
/// Change of the delay in a window from which it grows, and up to which it stands.
const GROWTH_US: i64 = 15_000;
const LEVEL_US: i64 = 3_000;
/// The delay without a queue is the least of this period and the one before.
const BASE_PERIOD_US: i64 = 5_000_000;
/// Share of lost packets from which loss is congestion, and their least number in a window.
const CONGESTED_LOSS: f64 = 0.15;
const CONGESTED_LOSSES: u32 = 5;
/// Time for which a link counts as full, and as lossy.
const FULL_TIME: Duration = Duration::from_secs(2);
const LOSSY_TIME: Duration = Duration::from_secs(10);
/// Windows for which a probe must hold its rate, and its time limit.
const PROBE_WINDOWS: u32 = 8;
const PROBE_LIMIT: Duration = Duration::from_secs(8);
/// Packets that await their report; older ones are forgotten.
const MAX_UNREPORTED: usize = 8_192;

#[derive(Debug)]
pub(super) struct Estimate {
    rate_bps: f64,
    stream_bps: f64,
    start: Instant,
    /// When each packet from the number `first` on was sent, and its size. None without reports of arrivals.
    unreported: Option<VecDeque<(i64, u32)>>,
    first: u64,
    window: Option<Window>,
    /// When the last reported packet was sent.
    reported_us: i64,
    /// The least delays of the current period and the one before, and the current one's number.
    base_us: ([i64; 2], i64),
    /// The longest stalls of the same periods, and the delay of the last packet.
    stalls_us: [i64; 2],
    last_delay_us: Option<i64>,
    /// Whether something has waited for the rate since the last judgement.
    is_limited: bool,
    congested: Option<Instant>,
    lost: Option<Instant>,
    /// Bytes sent since the last report of loss, and its time.
    since_report: (usize, Instant),
    probe: Probe,
    /// The rate of a running probe, its end, and the windows for which it has held.
    goal: (f64, Instant, u32),
}

/// Packets after one that has arrived.
#[derive(Debug, Clone, Copy)]
struct Window {
    arrival_us: i64,
    delay_us: i64,
    least_delay_us: i64,
    bytes: u32,
    packets: u32,
    losses: u32,
}

impl Window {
    fn after(arrival_us: i64, delay_us: i64) -> Self {
        Self { arrival_us, delay_us, least_delay_us: delay_us, bytes: 0, packets: 0, losses: 0 }
    }
}

impl Estimate {
    pub(super) fn new(has_feedback: bool, now: Instant) -> Self {
        Self {
            rate_bps: FIRST_BPS,
            stream_bps: 0.0,
            start: now,
            unreported: has_feedback.then(VecDeque::new),
            first: 1,
            window: None,
            reported_us: 0,
            base_us: ([i64::MAX; 2], 0),
            stalls_us: [0; 2],
            last_delay_us: None,
            is_limited: false,
            congested: None,
            lost: None,
            since_report: (0, now),
            probe: Probe::Unknown,
            goal: (0.0, now, 0),
        }
    }

    pub(super) fn rate_bps(&self) -> f64 {
        self.rate_bps
    }

    /// The stream has this bitrate.
    pub(super) fn expect(&mut self, bps: f64) {
        self.stream_bps = bps;
        if self.congested.is_none() {
            self.rate_bps = self.rate_bps.max(bps * FIRST_MULTIPLE).min(MAX_BPS);
        }
    }

    /// Returns the packet's transport-wide number, if arrivals are reported.
    pub(super) fn note_sent(
        &mut self,
        bytes: usize,
        may_number: bool,
        now: Instant,
    ) -> Option<u16> {
        self.since_report.0 += bytes;
        let unreported = self.unreported.as_mut().filter(|_| may_number)?;
        if unreported.len() == MAX_UNREPORTED {
            unreported.pop_front();
            (self.first, self.window) = (self.first + 1, None);
        }
        unreported.push_back(((now - self.start).as_micros() as i64, bytes as u32));
        Some((self.first + unreported.len() as u64 - 1) as u16)
    }

    pub(super) fn note_limited(&mut self) {
        self.is_limited = true;
    }

    pub(super) fn take_arrivals(&mut self, arrivals: &[(u16, Option<i64>)], now: Instant) {
        let is_limited = std::mem::take(&mut self.is_limited);
        let mut is_judged = false;
        for (number, arrival_us) in arrivals {
            let Some((sent_us, bytes)) = self.take_sent(*number) else { continue };
            let Some(arrival_us) = *arrival_us else {
                self.lost = Some(now);
                self.window.iter_mut().for_each(|window| window.losses += 1);
                continue;
            };
            let delay_us = arrival_us - sent_us;
            self.note_delay(sent_us, delay_us);
            let window_us = WINDOW_US.max(self.stall_us() * WINDOW_STALLS);
            let Some(window) = &mut self.window else {
                self.window = Some(Window::after(arrival_us, delay_us));
                continue;
            };
            window.least_delay_us = window.least_delay_us.min(delay_us);
            (window.bytes, window.packets) =
                (window.bytes.saturating_add(bytes), window.packets + 1);
            if arrival_us - window.arrival_us >= window_us && window.packets >= WINDOW_PACKETS {
                let window = std::mem::replace(window, Window::after(arrival_us, delay_us));
                self.judge(&window, arrival_us, delay_us, is_limited, now);
                is_judged = true;
            }
        }
        self.is_limited = is_limited && !is_judged;
    }

    /// Forgets the packets up to this one, and returns it.
    fn take_sent(&mut self, number: u16) -> Option<(i64, u32)> {
        let unreported = self.unreported.as_mut()?;
        let skipped = extend(number, self.first).checked_sub(self.first)? as usize;
        let sent = *unreported.get(skipped)?;
        unreported.drain(..=skipped);
        self.first += skipped as u64 + 1;
        let is_idle = sent.0 - std::mem::replace(&mut self.reported_us, sent.0) > IDLE_US;
        // If a report is lost, the window would lack bytes.
        self.window = self.window.filter(|_| skipped == 0 && !is_idle);
        Some(sent)
    }

    fn note_delay(&mut self, sent_us: i64, delay_us: i64) {
        let ([current, before], period) = &mut self.base_us;
        if std::mem::replace(period, sent_us / BASE_PERIOD_US) != *period {
            *before = std::mem::replace(current, delay_us);
            self.stalls_us = [0, self.stalls_us[0]];
        }
        *current = delay_us.min(*current);
        let rise_us = delay_us - self.last_delay_us.replace(delay_us).unwrap_or(delay_us);
        if rise_us > STALL_US {
            self.stalls_us[0] = self.stalls_us[0].max(rise_us.min(MAX_STALL_US));
        }
    }

    fn stall_us(&self) -> i64 {
        self.stalls_us[0].max(self.stalls_us[1])
    }

    /// Judges a window, whose last packet has this arrival and delay.
    fn judge(
        &mut self,
        window: &Window,
        arrival_us: i64,
        delay_us: i64,
        is_limited: bool,
        now: Instant,
    ) {
        let base_us = self.base_us.0[0].min(self.base_us.0[1]);
        let (stall_us, least_us) = (self.stall_us(), window.least_delay_us - base_us);
        let growth_us = delay_us - window.delay_us;
        let (queue_us, is_growing) = match stall_us {
            0 => (delay_us - base_us, growth_us > GROWTH_US),
            _ => (least_us, false),
        };
        let steps = (stall_us * WINDOW_STALLS / WINDOW_US).clamp(1, MAX_STEPS) as u32;
        let delivered_bps = f64::from(window.bytes) * 8e6 / (arrival_us - window.arrival_us) as f64;
        let loss = f64::from(window.losses) / f64::from(window.losses + window.packets);
        // A delay that stands although the link is not filled is that of a longer route.
        if least_us > SHORT_QUEUE_US && growth_us.abs() <= LEVEL_US {
            self.base_us.0 = self.base_us.0.map(|it| it.max(base_us + least_us / 4));
        }
        if queue_us > GROWING_QUEUE_US && is_growing
            || least_us - stall_us
                > if self.is_probing() { GROWING_QUEUE_US } else { STANDING_QUEUE_US }
            || loss > CONGESTED_LOSS && window.losses >= CONGESTED_LOSSES
        {
            return self.reduce_to(delivered_bps, now);
        }
        self.rate_bps = self.rate_bps.max(delivered_bps * USED).min(MAX_BPS);
        if self.is_probing() && self.rate_bps >= self.goal.0 {
            self.goal.2 += steps;
            self.probe = if self.goal.2 < PROBE_WINDOWS { Probe::Running } else { Probe::Passed };
        } else if is_limited && queue_us < SHORT_QUEUE_US && !is_growing {
            let is_ample = self.rate_bps >= self.stream_bps * AMPLE_MULTIPLE;
            let growth: f64 = match self.congested {
                None => FAST_GROWTH,
                Some(_) if self.is_probing() => PROBE_GROWTH,
                Some(at) if is_ample && now < at + GROWTH_PAUSE => 1.0,
                Some(_) => SLOW_GROWTH,
            };
            self.rate_bps = (self.rate_bps * growth.powi(steps.cast_signed())).min(MAX_BPS);
        }
    }

    fn reduce_to(&mut self, carried_bps: f64, now: Instant) {
        (self.rate_bps, self.congested) = ((carried_bps * USED).clamp(MIN_BPS, MAX_BPS), Some(now));
        if self.is_probing() {
            self.probe = Probe::Failed;
        }
    }

    /// Takes a receiver report of one track. `fraction` is in 256ths.
    pub(super) fn take_loss(&mut self, fraction: u8, is_video: bool, now: Instant) {
        self.lost = (fraction > 0).then_some(now).or(self.lost);
        let elapsed_s = now.saturating_duration_since(self.since_report.1).as_secs_f64();
        if !is_video || self.unreported.is_some() || elapsed_s < WINDOW_US as f64 / 1e6 {
            return;
        }
        let (bytes, reported) = std::mem::replace(&mut self.since_report, (0, now));
        let (loss, is_limited) =
            (f64::from(fraction) / 256.0, std::mem::take(&mut self.is_limited));
        if self.congested == Some(reported) {
            // It includes losses at the rate before the reduction.
        } else if loss > CONGESTED_LOSS {
            self.reduce_to(bytes as f64 * 8.0 / elapsed_s * (1.0 - loss), now);
        } else if is_limited {
            self.rate_bps = (self.rate_bps * REPORT_GROWTH).min(MAX_BPS);
        }
    }

    pub(super) fn is_lossy(&self, now: Instant) -> bool {
        self.lost.is_some_and(|at| now < at + LOSSY_TIME)
    }

    /// Fills the link up to `bps`, gradually. Without reports of arrivals, that rate is assumed instead.
    pub(super) fn probe(&mut self, bps: f64, now: Instant) {
        self.goal = (bps.min(MAX_BPS), now + PROBE_LIMIT, 0);
        self.probe = if self.unreported.is_some() { Probe::Running } else { Probe::Passed };
        if self.probe == Probe::Passed {
            self.rate_bps = self.rate_bps.max(self.goal.0);
        }
    }

    pub(super) fn is_probing(&self) -> bool {
        self.probe == Probe::Running
    }

    /// The rate to which a running probe fills the link.
    pub(super) fn padding_bps(&mut self, now: Instant) -> Option<f64> {
        if self.is_probing() && now >= self.goal.1 {
            self.probe = Probe::Failed;
        }
        self.is_probing().then(|| self.rate_bps.min(self.goal.0))
    }

    pub(super) fn downlink(&self, backlog: Duration, packets: usize, now: Instant) -> Downlink {
        let is_full = self.congested.is_some_and(|at| now < at + FULL_TIME);
        let queued =
            Duration::from_secs_f64((8 * MAX_PAYLOAD_BYTES * packets) as f64 / self.rate_bps);
        Downlink { rate_bps: self.rate_bps as u64, is_full, backlog, queued, probe: self.probe }
    }
}
