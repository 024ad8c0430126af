//! quinn's congestion controller interface, in front of [`Congestion`] and a connection's [`Egress`].
//!
//! quinn calls it with the connection locked, so nothing that is reached from here may call into quinn.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory};
use quinn_proto::RttEstimator;

use super::congestion::{Congestion, INITIAL_WINDOW};
use super::{Egress, Path, redundancy};

/// Size up to which a transmission is taken to carry acknowledgements only.
const ACK_ONLY_BYTES: u64 = 64;
/// Least window in packets, which matters with jumbo frames: the peer acknowledges a single packet 25 ms late.
const MIN_PACKETS: u64 = 4;

/// quinn builds a controller for each path of a connection; all report to the same [`Egress`].
impl ControllerFactory for Egress {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let congestion = Congestion::new(now);
        Box::new(PathController { egress: self, congestion, mtu, acked: None, rtt: Duration::ZERO })
    }
}

#[derive(Clone)]
struct PathController {
    egress: Arc<Egress>,
    congestion: Congestion,
    mtu: u16,
    /// Send time of the newest packet of the acknowledgement being processed, and the bytes of all.
    acked: Option<(Instant, u64)>,
    rtt: Duration,
}

impl Controller for PathController {
    fn on_sent(&mut self, now: Instant, bytes: u64, _last_packet: u64) {
        if bytes <= ACK_ONLY_BYTES {
            return;
        }
        self.egress.on_sent(bytes);
        let late_bytes = self.egress.late_bytes.swap(0, Ordering::Relaxed);
        let is_long = self.congestion.min_rtt() >= Some(redundancy::LONG_PATH);
        if is_long && self.congestion.has_random_loss(now) {
            redundancy::request(late_bytes);
        }
    }

    fn on_ack(&mut self, _now: Instant, sent: Instant, bytes: u64, _: bool, rtt: &RttEstimator) {
        let (newest, total) = self.acked.unwrap_or((sent, 0));
        self.acked = Some((newest.max(sent), total + bytes));
        self.rtt = rtt.get();
    }

    fn on_end_acks(&mut self, _: Instant, in_flight: u64, app_limited: bool, _: Option<u64>) {
        let Some((sent, bytes)) = self.acked.take() else { return };
        // quinn's time is that of a batch of packets. On a busy host it can precede their arrival, and give a round
        // trip shorter than the path's.
        let now = super::now();
        self.egress.has_delivered.store(true, Ordering::Relaxed);
        let congestion = &mut self.congestion;
        if self.egress.has_new_path.swap(false, Ordering::Relaxed) {
            *congestion = Congestion::after_outage(now);
        }
        congestion.set_granted_rate(self.egress.granted_rate());
        congestion.on_ack(now, sent, bytes, !app_limited);
        let min_rtt = congestion.min_rtt().unwrap_or_default();
        // Before its first sample quinn reports a guess, and after an outage a mean that includes it. Leases follow this.
        let latest =
            if congestion.spans_pause(sent) { min_rtt + congestion.queue() } else { now - sent };
        let path = Path {
            window: congestion.window(),
            rtt: self.rtt.min(2 * latest).max(min_rtt),
            min_rtt,
            queue: congestion.queue(),
            bulk_window: congestion.bulk_window(),
            capacity: congestion.capacity(),
            congested_at: congestion.congested_at(),
            overloaded_at: congestion.overloaded_at(),
        };
        self.egress.on_ack(path, in_flight, app_limited);
    }

    fn on_congestion_event(&mut self, _now: Instant, _: Instant, _: bool, lost_bytes: u64) {
        self.congestion.on_loss(lost_bytes);
        self.egress.charge(lost_bytes);
        // quinn retransmits before it sends new data of the same stream.
        self.egress.note_late(lost_bytes);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
    }

    fn window(&self) -> u64 {
        // What was lost on the failed path fills the window until the new one has delivered an acknowledgement.
        let is_new = self.egress.has_new_path.load(Ordering::Relaxed);
        let window = self.congestion.window().max(MIN_PACKETS * u64::from(self.mtu));
        window + if is_new { INITIAL_WINDOW } else { 0 }
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        INITIAL_WINDOW
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
