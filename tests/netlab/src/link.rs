//! The model of one direction of a link: loss, a bottleneck with a drop-tail queue, delay, jitter and reordering.
//!
//! Pure and seeded. In: packets and the time. Out: the packets that have arrived by then.

use std::collections::VecDeque;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng};

use crate::{Conditions, REORDER_DELAY};

/// Time for which one draw of jitter applies.
const JITTER_PERIOD: Duration = Duration::from_millis(20);

/// Packets in order, each with a time.
type Lane<P> = VecDeque<(Duration, P)>;

/// One direction. It holds at most what its rate carries in the times of its queue and its delay.
#[derive(Debug)]
pub(crate) struct Link<P> {
    conditions: Conditions,
    seed: u64,
    /// Draws for each packet.
    packets: SmallRng,
    /// Draws for outages; separate, so that their times do not depend on the traffic.
    outages: SmallRng,
    outage_at: Duration,
    jitter: Duration,
    jitter_until: Duration,
    /// Packets before the bottleneck, with the times at which they were sent and their sizes.
    queue: Lane<(usize, P)>,
    queued_bytes: usize,
    free_at: Duration,
    last_due: Duration,
    /// Packets after the bottleneck, with the times at which they arrive: in order, and reordered.
    lanes: [Lane<P>; 2],
}

impl<P> Link<P> {
    pub(crate) fn new(conditions: Conditions, seed: u64) -> Self {
        let mut link = Self {
            conditions,
            seed,
            packets: SmallRng::seed_from_u64(seed),
            outages: SmallRng::seed_from_u64(seed),
            outage_at: Duration::ZERO,
            jitter: Duration::ZERO,
            jitter_until: Duration::ZERO,
            queue: Lane::new(),
            queued_bytes: 0,
            free_at: Duration::ZERO,
            last_due: Duration::ZERO,
            lanes: Default::default(),
        };
        link.change(Duration::ZERO, conditions);
        link
    }

    /// Applies `conditions` from `now` on, also to queued packets. The seed's series of outages starts again.
    pub(crate) fn change(&mut self, now: Duration, conditions: Conditions) {
        self.serve(now);
        self.conditions = conditions;
        self.outages = SmallRng::seed_from_u64(!self.seed);
        self.outage_at = now + self.time_between_outages();
    }

    pub(crate) fn send(&mut self, now: Duration, bytes: usize, packet: P) {
        self.serve(now);
        let busy_since = self.queue.front().map_or(now, |(sent, _)| self.free_at.max(*sent));
        let is_full =
            busy_since + self.transmission(self.queued_bytes) > now + self.conditions.queue;
        if !self.is_lost(now) && !is_full && bytes <= self.conditions.mtu {
            self.queued_bytes += bytes;
            self.queue.push_back((now, (bytes, packet)));
        }
    }

    /// The next packet that has arrived by `now`.
    pub(crate) fn receive(&mut self, now: Duration) -> Option<P> {
        self.serve(now);
        let due = |lane: &Lane<P>| lane.front().map_or(Duration::MAX, |(due, _)| *due);
        let lane = self.lanes.iter_mut().min_by_key(|lane| due(lane))?;
        lane.pop_front_if(|(due, _)| *due <= now).map(|(_, packet)| packet)
    }

    /// The time at which the next packet passes the bottleneck or arrives.
    pub(crate) fn next_event(&self) -> Option<Duration> {
        let arrivals = self.lanes.iter().filter_map(|lane| Some(lane.front()?.0));
        arrivals.chain(self.next_departure()).min()
    }

    fn next_departure(&self) -> Option<Duration> {
        let (sent, (bytes, _)) = self.queue.front()?;
        Some(self.free_at.max(*sent) + self.transmission(*bytes))
    }

    /// Moves packets through the bottleneck until `now`.
    fn serve(&mut self, now: Duration) {
        while let Some(done) = self.next_departure()
            && let Some((_, (bytes, packet))) = self.queue.pop_front_if(|_| done <= now)
        {
            self.free_at = done;
            self.queued_bytes -= bytes;
            if done >= self.jitter_until {
                self.jitter = self.conditions.jitter.mul_f64(self.packets.random());
                self.jitter_until = done + JITTER_PERIOD;
            }
            self.last_due = self.last_due.max(done + self.conditions.delay + self.jitter);
            match self.packets.random_bool(self.conditions.reordered) {
                false => self.lanes[0].push_back((self.last_due, packet)),
                true => self.lanes[1].push_back((self.last_due + REORDER_DELAY, packet)),
            }
        }
    }

    fn transmission(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(bytes as f64 * 8.0 / self.conditions.bits_per_second)
    }

    fn is_lost(&mut self, now: Duration) -> bool {
        let Conditions { loss, burst, .. } = self.conditions;
        if burst.is_zero() || loss == 0.0 {
            return self.packets.random_bool(loss);
        }
        while now >= self.outage_at + burst {
            self.outage_at = self.outage_at + burst + self.time_between_outages();
        }
        now >= self.outage_at
    }

    fn time_between_outages(&mut self) -> Duration {
        let Conditions { loss, burst, .. } = self.conditions;
        let mean = if loss == 0.0 { Duration::ZERO } else { burst.mul_f64((1.0 - loss) / loss) };
        mean.mul_f64(self.outages.random_range(0.0..2.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// A packet of the tests takes 1 ms at this rate.
    const SLOW: f64 = 64_000.0;
    const CLEAN: Conditions =
        Conditions { delay: ms(50), bits_per_second: SLOW, queue: ms(20), ..Conditions::CLEAN };

    /// Sends a packet in each of `count` milliseconds; returns times of sending and arrival, in order of arrival.
    fn run(mut link: Link<u64>, count: u64, changes: &[(u64, Conditions)]) -> Vec<(u64, u64)> {
        let mut arrived = Vec::new();
        for now in 0..count + 2000 {
            for (_, conditions) in changes.iter().filter(|(at, _)| *at == now) {
                link.change(ms(now), *conditions);
            }
            if now < count {
                link.send(ms(now), 8, now);
            }
            while let Some(packet) = link.receive(ms(now)) {
                arrived.push((packet, now));
            }
        }
        arrived
    }

    fn through(conditions: Conditions, count: u64) -> Vec<(u64, u64)> {
        run(Link::new(conditions, 1), count, &[])
    }

    /// Lengths of the runs of lost packets.
    fn gaps(arrived: &[(u64, u64)]) -> Vec<u64> {
        arrived.windows(2).map(|w| w[1].0 - w[0].0 - 1).filter(|gap| *gap > 0).collect()
    }

    #[test]
    fn delay_adds_to_transmission() {
        assert_eq!(through(CLEAN, 3), [(0, 51), (1, 52), (2, 53)]);
    }

    #[test]
    fn random_loss_has_its_share_and_follows_the_seed() {
        let lossy = Conditions { loss: 0.02, ..CLEAN };
        let arrived = through(lossy, 50_000);
        assert!((900..1100).contains(&(50_000 - arrived.len())), "{}", arrived.len());
        assert_eq!(arrived, through(lossy, 50_000));
        assert_ne!(arrived, run(Link::new(lossy, 2), 50_000, &[]));
    }

    #[test]
    fn bursts_have_their_length_and_share() {
        let gaps = gaps(&through(Conditions { loss: 0.1, burst: ms(100), ..CLEAN }, 200_000));
        assert!(gaps.iter().all(|gap| gap % 100 == 0), "{gaps:?}");
        assert!((17_000..23_000).contains(&gaps.iter().sum::<u64>()), "{gaps:?}");
    }

    #[test]
    fn a_change_restarts_the_outages() {
        let bursty = Conditions { loss: 0.1, burst: ms(100), ..CLEAN };
        let after = |start: u64| -> Vec<u64> {
            let arrived = run(Link::new(bursty, 1), start + 5000, &[(start, bursty)]);
            arrived.iter().filter_map(|(sent, _)| sent.checked_sub(start)).collect()
        };
        assert!(after(1000).len() < 5000);
        assert_eq!(after(1000), after(3333));
    }

    #[test]
    fn jitter_varies_delay_and_keeps_order() {
        let arrived = through(Conditions { jitter: ms(20), ..CLEAN }, 10_000);
        assert!(arrived.iter().map(|(sent, _)| *sent).eq(0..10_000));
        let delays = || arrived.iter().map(|(sent, at)| at - sent);
        assert_eq!((delays().min(), delays().max()), (Some(52), Some(71)));
    }

    #[test]
    fn reordered_packets_arrive_after_later_ones() {
        let arrived = through(Conditions { reordered: 0.1, ..CLEAN }, 10_000);
        let delayed = |by| arrived.iter().filter(|(sent, at)| at - sent == by).count();
        assert!((900..1100).contains(&delayed(56)));
        assert_eq!(delayed(51) + delayed(56), 10_000);
        assert!(!arrived.is_sorted());
    }

    #[test]
    fn a_full_queue_drops_the_excess() {
        let arrived = through(Conditions { bits_per_second: SLOW / 2.0, ..CLEAN }, 1000);
        assert_eq!(arrived.len(), 510, "a second at the rate, and the queue");
        assert_eq!(arrived.iter().map(|(sent, at)| at - sent).max(), Some(72));
    }

    #[test]
    fn a_higher_rate_drains_the_queue() {
        let narrow = Conditions { bits_per_second: SLOW / 2.0, queue: ms(1000), ..CLEAN };
        let wide = Conditions { bits_per_second: SLOW * 10.0, ..narrow };
        let arrived = run(Link::new(narrow, 1), 1000, &[(1000, wide)]);
        assert_eq!(arrived.last(), Some(&(999, 1100)), "500 packets in 50 ms");
    }

    #[test]
    fn a_cut_loses_everything_until_it_ends() {
        let changes = [(100, Conditions { loss: 1.0, ..CLEAN }), (400, CLEAN)];
        assert_eq!(gaps(&run(Link::new(CLEAN, 1), 1000, &changes)), [300]);
    }
}
