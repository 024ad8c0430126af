//! A room's audio as Opus, which travels with each subscription that asks for it.
//!
//! In: packets and a status, from the home's conversion or from upstream. Out: the same for each listener, and their
//! number, so that a node asks for Opus only while it is needed. Nothing is stored: WebRTC plays only the present.

use std::sync::OnceLock;

use tokio::sync::{broadcast, watch};
use wire::webrtc::Opus;

/// Packets that wait for the slowest listener, which then skips the oldest. A retransmission releases a second of them
/// at once.
const QUEUE_PACKETS: usize = 128;

/// The Opus of one room at one node.
#[derive(Debug, Default)]
pub struct OpusChannel {
    /// Created by the first listener; most rooms have none.
    packets: OnceLock<broadcast::Sender<Opus>>,
    /// The first message for a listener; none until it is known.
    status: watch::Sender<Option<Opus>>,
    listeners: watch::Sender<usize>,
}

/// Receives from an [`OpusChannel`] until it is dropped.
#[derive(Debug)]
pub struct OpusListener {
    packets: broadcast::Receiver<Opus>,
    status: watch::Receiver<Option<Opus>>,
    listeners: watch::Sender<usize>,
}

impl OpusChannel {
    /// Sends a packet or a status.
    pub fn publish(&self, message: Opus) {
        match (&message, self.packets.get()) {
            (Opus::Packet { .. }, Some(packets)) => drop(packets.send(message)),
            (Opus::Packet { .. }, None) => {}
            _ => self.set_status(Some(message)),
        }
    }

    /// Sets or forgets the status.
    pub fn set_status(&self, status: Option<Opus>) {
        self.status.send_if_modified(|last| std::mem::replace(last, status.clone()) != status);
    }

    /// The number of listeners.
    #[must_use]
    pub fn listeners(&self) -> watch::Receiver<usize> {
        self.listeners.subscribe()
    }

    /// Adds a listener.
    pub fn listen(&self) -> OpusListener {
        let packets =
            self.packets.get_or_init(|| broadcast::Sender::new(QUEUE_PACKETS)).subscribe();
        let mut status = self.status.subscribe();
        status.mark_changed();
        self.listeners.send_modify(|count| *count += 1);
        OpusListener { packets, status, listeners: self.listeners.clone() }
    }
}

impl OpusListener {
    /// The next status or packet. Cancel-safe; pending once the channel is gone.
    pub async fn next(&mut self) -> Opus {
        loop {
            let message = tokio::select! {
                biased;
                Ok(()) = self.status.changed() => self.status.borrow_and_update().clone(),
                packet = self.packets.recv() => match packet {
                    Err(broadcast::error::RecvError::Closed) => std::future::pending().await,
                    packet => packet.ok(),
                },
            };
            if let Some(message) = message {
                return message;
            }
        }
    }
}

impl Drop for OpusListener {
    fn drop(&mut self) {
        self.listeners.send_modify(|count| *count -= 1);
    }
}
