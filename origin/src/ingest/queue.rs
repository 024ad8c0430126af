//! The queue from a publisher's connection to its room, bounded in messages and bytes, and the way of a kick back.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::{Reason, Refusal};
use bytes::Bytes;
use media::packet::Packet;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

/// Most messages that may wait for the room: about 4 s of 60 fps video with its audio. When full the connection
/// waits.
pub const QUEUE_MESSAGES: usize = 512;
/// Most bytes that may wait for the room: two messages of the largest size. When full the connection waits.
pub const QUEUE_BYTES: usize = 16 * 1024 * 1024;

/// A message on the way to a room.
#[derive(Debug, Clone, PartialEq)]
pub enum IngestMessage {
    /// Media of the publisher. Packets are numbered consecutively within their push.
    Packet(Packet),
    /// The number of the next packet; protocols do not send this. Packets before the first number only repeat
    /// configurations and hints.
    Numbered {
        /// The number.
        next: u64,
    },
}

impl IngestMessage {
    /// Bytes of coded media.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        let Self::Packet(packet) = self else { return 0 };
        packet.data().map_or(0, Bytes::len)
    }
}

impl From<Packet> for IngestMessage {
    fn from(packet: Packet) -> Self {
        Self::Packet(packet)
    }
}

/// Ends of a publish, as the connection saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The encoder said so (`deleteStream`, `FCUnpublish`, `closeStream`).
    Unpublished,
    /// The connection was closed or broke.
    Disconnected,
    /// The encoder sent no media for too long.
    Silent,
    /// The encoder broke the protocol or a limit.
    BadInput,
    /// The room took no message in time.
    RoomStalled,
    /// The room kicked it, or dropped its intake.
    Kicked,
    /// The node is shutting down.
    ShuttingDown,
}

impl Undelivered {
    /// The end of the publish, and what its publisher is told.
    pub(crate) fn into_end(self) -> (End, Refusal) {
        match self {
            Self::Kicked(refusal) => (End::Kicked, refusal),
            Self::TimedOut => (
                End::RoomStalled,
                Refusal::unavailable("the room is not accepting media; reconnect"),
            ),
        }
    }
}

/// The sending end.
#[derive(Debug, Clone)]
pub(super) struct Queue {
    messages: mpsc::Sender<Queued>,
    bytes: Arc<Semaphore>,
    kick: watch::Receiver<Option<Refusal>>,
}

/// The room's end.
#[derive(Debug)]
pub struct Intake {
    messages: mpsc::Receiver<Queued>,
    kicker: Kicker,
    pub(super) end: Arc<OnceLock<End>>,
}

/// Ends a publish from anywhere in the home.
#[derive(Debug, Clone)]
pub struct Kicker(watch::Sender<Option<Refusal>>);

/// Reasons why a message did not reach the room.
#[derive(Debug, PartialEq, Eq)]
pub enum Undelivered {
    /// The room wants the publish to end.
    Kicked(Refusal),
    /// The queue stayed full.
    TimedOut,
}

/// A message with its share of the queue's bytes.
pub(super) type Queued = (IngestMessage, OwnedSemaphorePermit);

impl Queue {
    pub(super) fn new() -> (Self, Intake) {
        let ((sender, messages), (kicker, kick)) =
            (mpsc::channel(QUEUE_MESSAGES), watch::channel(None));
        let queue = Self { messages: sender, bytes: Arc::new(Semaphore::new(QUEUE_BYTES)), kick };
        (queue, Intake { messages, kicker: Kicker(kicker), end: Arc::default() })
    }

    /// Makes room for a task before the room. Returns its input, which gets all further messages, and its output.
    pub(super) fn divert(&mut self) -> (Intake, Self) {
        let (mut to_room, intake) = Self::new();
        std::mem::swap(&mut self.messages, &mut to_room.messages);
        std::mem::swap(&mut self.bytes, &mut to_room.bytes);
        (intake, to_room)
    }

    pub(super) async fn deliver(
        &mut self,
        message: IngestMessage,
        within: Duration,
    ) -> Result<(), Undelivered> {
        let bytes = u32::try_from(message.payload_bytes().min(QUEUE_BYTES)).unwrap_or(u32::MAX);
        let Self { messages, bytes: budget, kick } = self;
        // Almost always there is room, and nothing is to be waited for.
        let permit = match Arc::clone(budget).try_acquire_many_owned(bytes) {
            Ok(permit) => match messages.try_send((message, permit)) {
                Ok(()) => return Ok(()),
                Err(TrySendError::Full(queued)) => Err(queued),
                Err(TrySendError::Closed(_)) => {
                    return Err(Undelivered::Kicked(kicked(kick, messages).await));
                }
            },
            Err(_) => Ok(message),
        };
        let queued = async {
            let queued = match permit {
                Err(queued) => queued,
                // The semaphore is never closed; were it, the queue would be too.
                Ok(message) => match Arc::clone(budget).acquire_many_owned(bytes).await {
                    Ok(permit) => (message, permit),
                    Err(_) => return false,
                },
            };
            messages.send(queued).await.is_ok()
        };
        tokio::select! {
            biased;
            refusal = kicked(kick, messages) => Err(Undelivered::Kicked(refusal)),
            true = queued => Ok(()),
            () = tokio::time::sleep(within) => Err(Undelivered::TimedOut),
        }
    }

    pub(super) async fn kicked(&mut self) -> Refusal {
        kicked(&mut self.kick, &self.messages).await
    }
}

/// A kick, or the end of the intake, which is one too.
async fn kicked(
    kick: &mut watch::Receiver<Option<Refusal>>,
    messages: &mpsc::Sender<Queued>,
) -> Refusal {
    let kicked = async {
        match kick.wait_for(Option::is_some).await {
            Ok(refusal) => refusal.clone(),
            // All kickers are gone, and so is the intake, which held one.
            Err(_) => None,
        }
    };
    let refusal = tokio::select! {
        biased;
        refusal = kicked => refusal,
        () = messages.closed() => None,
    };
    refusal.unwrap_or_else(|| Refusal::unavailable("the room was closed; reconnect"))
}

impl Intake {
    /// The next message; `None` when the publish is over, see [`Intake::end`].
    pub async fn recv(&mut self) -> Option<IngestMessage> {
        self.messages.recv().await.map(|(message, _)| message)
    }

    /// As [`Self::recv`]; the message still counts against the queue.
    pub(super) async fn recv_queued(&mut self) -> Option<Queued> {
        self.messages.recv().await
    }

    /// The next message if one is there.
    pub fn try_recv(&mut self) -> Option<IngestMessage> {
        self.messages.try_recv().ok().map(|(message, _)| message)
    }

    /// The end of the publish, once [`Intake::recv`] gave `None`.
    #[must_use]
    pub fn end(&self) -> End {
        self.end.get().copied().unwrap_or(End::Disconnected)
    }

    /// Whether the publish has ended at its publisher's connection, and not on the way from there.
    pub(crate) fn has_ended(&self) -> bool {
        self.end.get().is_some()
    }

    /// Ends the publish: the encoder is told why and disconnected. The first kick counts.
    pub fn kick(&self, refusal: Refusal) {
        self.kicker.kick(refusal);
    }

    /// A handle that can end the publish, to be kept elsewhere.
    #[must_use]
    pub fn kicker(&self) -> Kicker {
        self.kicker.clone()
    }
}

impl Kicker {
    /// Waits until the publish is over at the connection.
    pub async fn released(&self) {
        self.0.closed().await;
    }

    /// The reason for the first kick, if there was one.
    pub(crate) fn reason(&self) -> Option<Reason> {
        self.0.borrow().as_ref().map(|refusal| refusal.reason)
    }

    /// As [`Intake::kick`].
    pub fn kick(&self, refusal: Refusal) {
        self.0.send_if_modified(|kick| {
            let first = kick.is_none();
            kick.get_or_insert(refusal);
            first
        });
    }
}
