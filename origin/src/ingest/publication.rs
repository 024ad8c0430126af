//! An accepted publish: the way of its messages from the connection to the room, and of a kick back.
//!
//! In, at the connection: [`Publication`]. Out, at the room: [`Intake`]. Between them a queue bounded
//! in messages and bytes; when it is full the connection stops reading, and TCP slows the encoder
//! down. Dropping either end ends the publish.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::Refusal;
use media::packet::Packet;
use parking_lot::Mutex;
use tokio::time::Instant;
use transport::signal::Signal;

use super::conversion::Conversion;
use super::queue::Queue;
pub use super::queue::{
    End, IngestMessage, Intake, Kicker, QUEUE_BYTES, QUEUE_MESSAGES, Undelivered,
};
use super::restrictions::Restrictions;

/// The connection's end.
#[derive(Debug)]
pub struct Publication {
    queue: Queue,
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

impl Publication {
    /// Both ends of a new publication.
    #[must_use]
    pub fn new() -> (Self, Intake) {
        let (queue, intake) = Queue::new();
        let publication = Self {
            queue,
            kicked: None,
            conversion: None,
            restrictions: Restrictions::default(),
            end: Arc::clone(&intake.end),
            progress: None,
        };
        (publication, intake)
    }

    /// Passes the media through `conversion`.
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
            self.queue.deliver(packet.into(), within).await?;
        }
        if let (Some(conversion), IngestMessage::Packet(packet)) = (&mut self.conversion, &message)
            && conversion.take(packet)
        {
            let Some(original) = conversion.original(packet) else { return Ok(()) };
            return self.queue.deliver(original.into(), within).await;
        }
        if let (Some(conversion), IngestMessage::Packet(packet)) = (&mut self.conversion, &message)
        {
            conversion.watch_video(packet, &mut self.queue);
        }
        self.queue.deliver(self.restrictions.filter(message), within).await
    }

    /// Waits until the room wants the publish to end, or its intake is gone.
    pub async fn kicked(&mut self) -> Refusal {
        let wait = || {
            let mut queue = self.queue.clone();
            Signal::new(async move { queue.kicked().await })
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
