//! An accepted publish: the way of its messages from the connection to the room, and of a kick back.
//!
//! In, at the connection: [`Publication`]. Out, at the room: [`Intake`]. Between them a queue bounded
//! in messages and bytes; when it is full the connection stops reading, and TCP slows the encoder
//! down. Dropping either end ends the publish.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use media::packet::Packet;
use parking_lot::Mutex;
use tokio::sync::{
    OwnedSemaphorePermit, Semaphore,
    mpsc::{self, error::TrySendError},
    watch,
};
use tokio::time::Instant;

use base::{Reason, Refusal};
use transport::signal::Signal;

use super::conversion::Conversion;
use super::restrictions::Restrictions;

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

/// The connection's end.
#[derive(Debug)]
pub struct Publication {
    messages: mpsc::Sender<Queued>,
    bytes: Arc<Semaphore>,
    kick: watch::Receiver<Option<Refusal>>,
    /// The wait of [`Self::kicked`], kept between its calls.
    kicked: Option<Signal<Refusal>>,
    conversion: Option<Conversion>,
    restrictions: Restrictions,
    end: Arc<OnceLock<End>>,
    progress: Option<Arc<Progress>>,
}

/// The latest frame of a publication.
#[derive(Debug)]
pub struct Progress {
    pub(crate) timestamp_ms: Arc<AtomicU32>,
    pub(crate) arrival: Mutex<Instant>,
}

/// The room's end.
#[derive(Debug)]
pub struct Intake {
    messages: mpsc::Receiver<Queued>,
    kicker: Kicker,
    end: Arc<OnceLock<End>>,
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

type Queued = (IngestMessage, OwnedSemaphorePermit);

impl Publication {
    /// Both ends of a new publication.
    #[must_use]
    pub fn new() -> (Self, Intake) {
        let (sender, receiver) = mpsc::channel(QUEUE_MESSAGES);
        let (kick_sender, kick) = watch::channel(None);
        let end = Arc::new(OnceLock::new());
        let bytes = Arc::new(Semaphore::new(QUEUE_BYTES));
        let publication = Self {
            messages: sender,
            bytes,
            kick,
            kicked: None,
            conversion: None,
            restrictions: Restrictions::default(),
            end: Arc::clone(&end),
            progress: None,
        };
        let intake = Intake { messages: receiver, kicker: Kicker(kick_sender), end };
        (publication, intake)
    }

    /// Passes the audio through `conversion`.
    pub(crate) fn convert(&mut self, conversion: Conversion) {
        self.conversion = Some(conversion);
    }

    pub(crate) fn restrict(&mut self, restrictions: Restrictions) {
        self.restrictions = restrictions;
    }

    pub(crate) fn restrictions(&self) -> &Restrictions {
        &self.restrictions
    }

    /// Notes each frame from now on.
    pub(crate) fn track(&mut self) -> Arc<Progress> {
        let progress = Progress { timestamp_ms: Arc::default(), arrival: Instant::now().into() };
        Arc::clone(self.progress.insert(Arc::new(progress)))
    }

    /// Has Opus converted to AAC where a transcoder runs, and also kept for WebRTC viewers. Call it before any audio.
    pub(crate) async fn convert_webrtc_audio(&mut self) {
        if let Some(conversion) = &mut self.conversion {
            conversion.enable_for_webrtc().await;
        }
    }

    /// Queues a message, waiting at most `within` for room in the queue.
    ///
    /// # Errors
    /// [`Undelivered`] if the room wants the publish to end, or takes nothing.
    pub async fn send(
        &mut self,
        message: IngestMessage,
        within: Duration,
    ) -> Result<(), Undelivered> {
        self.restrictions.charge(message.payload_bytes()).map_err(Undelivered::Kicked)?;
        if let (Some(progress), IngestMessage::Packet(Packet::Frame { timing, .. })) =
            (&self.progress, &message)
        {
            progress.timestamp_ms.store(timing.dts_ms(), Ordering::Relaxed);
            *progress.arrival.lock() = Instant::now();
        }
        while let Some(packet) = self.conversion.as_mut().and_then(Conversion::output) {
            self.deliver(packet.into(), within).await?;
        }
        if let (Some(conversion), IngestMessage::Packet(packet)) = (&mut self.conversion, &message)
            && conversion.take(packet)
        {
            let Some(original) = conversion.original(packet) else { return Ok(()) };
            return self.deliver(original.into(), within).await;
        }
        self.deliver(self.restrictions.filter(message), within).await
    }

    async fn deliver(
        &mut self,
        message: IngestMessage,
        within: Duration,
    ) -> Result<(), Undelivered> {
        let bytes = u32::try_from(message.payload_bytes().min(QUEUE_BYTES)).unwrap_or(u32::MAX);
        let Self { messages, bytes: budget, kick, .. } = self;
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

    /// Waits until the room wants the publish to end, or its intake is gone.
    pub async fn kicked(&mut self) -> Refusal {
        let wait = || {
            let (mut kick, messages) = (self.kick.clone(), self.messages.clone());
            Signal::new(async move { kicked(&mut kick, &messages).await })
        };
        let refusal = self.kicked.get_or_insert_with(wait).await;
        self.kicked = None;
        refusal
    }

    /// Tells the room how the publish ended.
    pub fn end(self, end: End) {
        // The first word counts.
        let _ = self.end.set(end);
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

#[cfg(test)]
mod tests {
    use base::Reason;
    use media::codec::Codec;

    use super::*;

    fn video(bytes: usize) -> IngestMessage {
        Packet::Config { track: 0, codec: Codec::Avc, data: vec![0; bytes].into() }.into()
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn publication_keeps_message_order() {
        let (mut publication, mut intake) = Publication::new();
        for bytes in 0..3 {
            assert_eq!(publication.send(video(bytes), LONG).await, Ok(()));
        }
        publication.end(End::Unpublished);
        for bytes in 0..3 {
            assert_eq!(intake.recv().await, Some(video(bytes)));
        }
        assert_eq!((intake.recv().await, intake.end()), (None, End::Unpublished));
    }

    #[tokio::test]
    async fn a_dropped_connection_is_a_disconnect() {
        let (publication, mut intake) = Publication::new();
        drop(publication);
        assert_eq!((intake.recv().await, intake.end()), (None, End::Disconnected));
    }

    #[tokio::test(start_paused = true)]
    async fn publication_queue_is_bounded() {
        for (bytes, expected) in [(0, QUEUE_MESSAGES), (QUEUE_BYTES / 2, 2)] {
            let (mut publication, mut intake) = Publication::new();
            let mut sent = 0;
            while publication.send(video(bytes), LONG).await == Ok(()) {
                sent += 1;
            }
            assert_eq!(sent, expected);
            assert_eq!(publication.send(video(bytes), LONG).await, Err(Undelivered::TimedOut));
            // A taken message makes room, also for a sender that waits already.
            let waiting = publication.send(video(bytes), LONG);
            let (queued, taken) = tokio::join!(waiting, intake.recv());
            assert_eq!((queued, taken), (Ok(()), Some(video(bytes))));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_kick_ends_the_wait_for_a_full_queue() {
        let (mut publication, intake) = Publication::new();
        while publication.send(video(0), LONG).await == Ok(()) {}
        intake.kick(Refusal::new(Reason::Kicked, "enough"));
        let expected = Err(Undelivered::Kicked(Refusal::new(Reason::Kicked, "enough")));
        assert_eq!(publication.send(video(0), LONG).await, expected);
    }

    #[tokio::test]
    async fn first_kick_counts() {
        let (mut publication, intake) = Publication::new();
        let kicker = intake.kicker();
        kicker.kick(Refusal::new(Reason::Kicked, "first"));
        intake.kick(Refusal::new(Reason::Kicked, "second"));
        drop((intake, kicker));
        assert_eq!(publication.kicked().await, Refusal::new(Reason::Kicked, "first"));

        let (mut publication, intake) = Publication::new();
        let kicker = intake.kicker();
        drop(intake);
        assert_eq!(
            publication.kicked().await.reason,
            Reason::Unavailable,
            "though a kicker is left"
        );
        drop(kicker);
        assert_eq!(publication.kicked().await.reason, Reason::Unavailable);
        let sent = publication.send(video(1), LONG).await;
        assert!(matches!(sent, Err(Undelivered::Kicked(_))), "{sent:?}");
    }
}
