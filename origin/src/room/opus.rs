//! A room's audio as Opus, for the edges that have WebRTC viewers.
//!
//! In: the original packets of a WebRTC publisher, or else those of the room's conversion. Out: a stream to each edge
//! that asks. Nothing is stored: WebRTC plays only the present.

use bytes::Bytes;
use media::codec::opus::SAMPLE_RATE;
use media::track::VIDEO_TIMESCALE;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};
use wire::Sender;
use wire::webrtc::Opus;

/// Packets that wait for the slowest edge, which then skips the oldest. An SRT encoder sends up to 18 at once.
const QUEUE_PACKETS: usize = 32;

#[derive(Debug)]
pub(crate) struct OpusFeed {
    packets: broadcast::Sender<Opus>,
    /// What edges are told first; none until it is known.
    status: watch::Sender<Option<Opus>>,
    demand: watch::Sender<Demand>,
}

/// The state that decides whether the room's audio is converted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Demand {
    pub(crate) edges: usize,
    /// Whether the present push brings its own Opus.
    pub(crate) has_original: bool,
}

impl Default for OpusFeed {
    fn default() -> Self {
        let packets = broadcast::Sender::new(QUEUE_PACKETS);
        Self { packets, status: watch::Sender::default(), demand: watch::Sender::default() }
    }
}

impl OpusFeed {
    pub(super) fn begin_push(&self) {
        self.demand.send_if_modified(|demand| std::mem::take(&mut demand.has_original));
    }

    /// Takes a packet of the publisher, at its position in the room if that is known yet.
    pub(super) fn send_original(&self, position: Option<u64>, data: Bytes) {
        self.demand.send_if_modified(|demand| !std::mem::replace(&mut demand.has_original, true));
        if let Some(position) = position {
            self.send(position * u64::from(SAMPLE_RATE) / u64::from(VIDEO_TIMESCALE), data);
        }
    }

    /// Sends a packet with its time in samples.
    pub(crate) fn send(&self, time: u64, data: Bytes) {
        let _ = self.packets.send(Opus::Packet { time, data });
    }

    pub(crate) fn set_status(&self, status: Option<Opus>) {
        self.status.send_if_modified(|last| std::mem::replace(last, status.clone()) != status);
    }

    pub(crate) fn demand(&self) -> watch::Receiver<Demand> {
        self.demand.subscribe()
    }

    /// Writes the status and the packets to one edge, until that fails.
    pub(crate) async fn serve(&self, edge: &mut Sender) -> Result<(), wire::Error> {
        let (mut packets, mut status) = (self.packets.subscribe(), self.status.subscribe());
        let _counted = Listener::new(&self.demand);
        status.mark_changed();
        edge.carry_source();
        loop {
            let message = tokio::select! {
                biased;
                Ok(()) = status.changed() => status.borrow_and_update().clone(),
                packet = packets.recv() => match packet {
                    Ok(packet) => Some(packet),
                    Err(RecvError::Lagged(_)) => None,
                    Err(RecvError::Closed) => return Ok(()),
                },
            };
            if let Some(message) = message {
                edge.write_message(&message).await?;
            }
        }
    }
}

/// Counts an edge until it is dropped.
struct Listener<'a>(&'a watch::Sender<Demand>);

impl<'a> Listener<'a> {
    fn new(demand: &'a watch::Sender<Demand>) -> Self {
        demand.send_modify(|demand| demand.edges += 1);
        Self(demand)
    }
}

impl Drop for Listener<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|demand| demand.edges -= 1);
    }
}
