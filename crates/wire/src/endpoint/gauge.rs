//! Fills the spare capacity of the path from a peer with padding, so that the receiver can measure it.
//!
//! Media would compete for a full bottleneck, and take its share from the other links there. A gauge raises its rate
//! slowly and lowers it as soon as a queue forms. Each request has a stream of its own, so a loss delays no other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Peer;
use crate::egress::Traffic;
use crate::stream::{Receiver, Sender};
use crate::{Error, StreamKind};

/// Interval of requests, and their number at each rate.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
const STEP_REQUESTS: usize = 5;
/// Bytes of the first request and of the largest: 64 kbit/s and 1.3 Gbit/s.
const FIRST_BYTES: u32 = 400;
const MAX_BYTES: u32 = 8 << 20;
/// Limit for a request, which is a number.
const MAX_REQUEST_BYTES: usize = 8;
/// Time limit for a request to arrive, and for its response to begin.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Factor on the rate, by the number of consecutive steps with a queue. A short one is a keyframe of another link.
const GAINS: [f64; 4] = [1.2, 0.95, 0.8, 0.7];
/// Factor by which a rate must exceed the best to count as higher.
const HIGHER: f64 = 1.05;
/// Delay of all responses in a step that counts as a queue, unless their jitter explains it.
const QUEUE: Duration = Duration::from_millis(50);
/// Steps without a higher rate after which the path counts as full.
const STALLED_STEPS: u32 = 8;

static PADDING: [u8; 16 << 10] = [0; _];

/// Requests padding until its rate has stopped growing. Dropping the future ends it.
///
/// # Errors
/// When the peer does not respond to the first request.
pub async fn run(peer: Arc<Peer>) -> Result<(), Error> {
    let (first, _) = request(&peer, 0).await?;
    let mut ramp = Ramp::new(first.min(Duration::from_micros(peer.stats().min_rtt_us.into())));
    let (delays, mut measured) = mpsc::channel(4 * STEP_REQUESTS);
    let (mut requests, mut times) = (JoinSet::new(), interval(REQUEST_INTERVAL));
    times.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next = Some(FIRST_BYTES);
    while let Some(bytes) = next {
        for _ in 0..STEP_REQUESTS {
            let (peer, delays) = (Arc::clone(&peer), delays.clone());
            requests.spawn(async move {
                let (delay, mut padding) = request(&peer, bytes).await?;
                let _ = delays.try_send(delay);
                while padding.read_frame(PADDING.len()).await?.is_some() {}
                Ok::<_, Error>(())
            });
            times.tick().await;
        }
        while requests.try_join_next().is_some() {}
        next = ramp.step(std::iter::from_fn(|| measured.try_recv().ok()).collect());
    }
    Ok(())
}

/// Returns the time until the response has begun, and the rest of it.
async fn request(peer: &Peer, bytes: u32) -> Result<(Duration, Receiver), Error> {
    let sent = Instant::now();
    let (mut sender, mut receiver) = peer.open_bi(StreamKind::Gauge).await?;
    sender.write_message(&bytes).await?;
    sender.finish();
    receiver.read_response::<u32>(MAX_REQUEST_BYTES, RESPONSE_TIMEOUT).await?;
    Ok((sent.elapsed(), receiver))
}

/// Responds to one request, behind all live media: with the number of bytes that follow, and then those.
pub(super) async fn serve(mut sender: Sender, mut receiver: Receiver) -> Result<(), Error> {
    let bytes: u32 = receiver.read_response(MAX_REQUEST_BYTES, RESPONSE_TIMEOUT).await?;
    let bytes = bytes.min(MAX_BYTES);
    sender.set_traffic(Traffic::Fetch);
    sender.write_message(&bytes).await?;
    for sent in (0..bytes as usize).step_by(PADDING.len()) {
        let length = PADDING.len().min(bytes as usize - sent);
        sender.write_frame(Bytes::from_static(&PADDING[..length])).await?;
    }
    sender.finish();
    Ok(())
}

/// The size of requests from step to step. Pure.
#[derive(Debug)]
struct Ramp {
    /// The delay without a queue.
    base: Duration,
    bytes: f64,
    /// The largest size without a queue, and the steps since.
    best: f64,
    stalled: u32,
    /// Consecutive steps with a queue.
    queued: usize,
}

impl Ramp {
    fn new(base: Duration) -> Self {
        Self { base, bytes: FIRST_BYTES.into(), best: 0.0, stalled: 0, queued: 0 }
    }

    /// Takes the delays of a step's responses. Returns the size for the next step, unless the path is full.
    fn step(&mut self, mut delays: Vec<Duration>) -> Option<u32> {
        delays.sort_unstable();
        let is_queued = delays.first().is_none_or(|&least| {
            self.base = self.base.min(least);
            let jitter = delays[(delays.len() - 1) / 2] - least;
            least > self.base + QUEUE.max(2 * jitter)
        });
        self.stalled += 1;
        if !is_queued && self.bytes > self.best * HIGHER {
            (self.best, self.stalled) = (self.bytes, 0);
        }
        self.queued = if is_queued { self.queued + 1 } else { 0 };
        let gain = GAINS[self.queued.min(GAINS.len() - 1)];
        self.bytes = (self.bytes * gain).clamp(FIRST_BYTES.into(), MAX_BYTES.into());
        (self.stalled < STALLED_STEPS).then_some(self.bytes as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: Duration = Duration::from_millis(150);

    /// The sizes of a ramp to its end. `is_queued` gets the step, and the size in the one before.
    fn sizes(is_queued: impl Fn(usize, u32) -> bool) -> Vec<u32> {
        let (mut ramp, mut sizes) = (Ramp::new(BASE), vec![FIRST_BYTES; 2]);
        loop {
            let is_queued = is_queued(sizes.len(), sizes[sizes.len() - 2]);
            let Some(size) = ramp.step(vec![BASE + QUEUE * 2 * is_queued.into()]) else {
                return sizes;
            };
            sizes.push(size);
            assert!(sizes.len() < 200, "it does not end");
        }
    }

    #[test]
    fn ramp_ends_near_the_spare_capacity() {
        for spare in [1_000, 30_000, 700_000] {
            let sizes = sizes(|_, size| size > spare);
            let highest = *sizes.iter().max().unwrap();
            assert!((spare..spare * 3 / 2).contains(&highest), "{spare}: {sizes:?}");
        }
    }

    #[test]
    fn ramp_passes_keyframes_and_ends_at_the_limit() {
        assert_eq!(sizes(|step, _| step % 4 == 0).iter().max(), Some(&MAX_BYTES));
    }

    #[test]
    fn jitter_is_no_queue() {
        for (added_ms, is_raised) in
            [([60, 80, 95, 110, 300], true), ([60, 65, 70, 110, 300], false)]
        {
            let delays = added_ms.map(|ms| BASE + Duration::from_millis(ms));
            assert_eq!(Ramp::new(BASE).step(delays.into()) > Some(FIRST_BYTES), is_raised);
        }
    }

    #[test]
    fn ramp_does_not_begin_on_a_full_path() {
        assert!(sizes(|_, _| true).iter().all(|size| *size == FIRST_BYTES));
    }
}
