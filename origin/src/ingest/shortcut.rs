//! The way past a publication's queue: the sender's task does the receiver's work.
//!
//! A receiver that is about to wait lends its state as a [`Consumer`]. Messages then go straight into it, and no task
//! is woken, until the receiver takes its state back or the consumer declines one. Order is kept: the shortcut opens
//! only while the queue is empty, and closes before anything is queued.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::IngestMessage;

/// Handles messages in the task of their sender.
pub(crate) trait Consumer: Send + 'static {
    /// Handles `message` without waiting, or returns false to have it queued.
    fn consume(&mut self, message: &IngestMessage) -> bool;
}

struct Lent<C> {
    consumer: Option<C>,
    /// Stays set after a panic.
    is_consuming: bool,
}

impl<C: Consumer> Consumer for Lent<C> {
    fn consume(&mut self, message: &IngestMessage) -> bool {
        self.is_consuming = true;
        let is_taken = self.consumer.as_mut().is_some_and(|consumer| consumer.consume(message));
        self.is_consuming = false;
        is_taken
    }
}

/// A consumer that a sender may use until [`Self::end`].
pub(crate) struct Loan<C>(Arc<Mutex<Lent<C>>>);

impl<C: Consumer> Loan<C> {
    pub(crate) fn new(consumer: C) -> Self {
        Self(Arc::new(Mutex::new(Lent { consumer: Some(consumer), is_consuming: false })))
    }

    /// Takes the consumer back, after the message that it may be handling.
    ///
    /// # Panics
    /// If the consumer has panicked: its state is not to be used again.
    pub(crate) fn end(self) -> C {
        let mut lent = self.0.lock();
        assert!(!lent.is_consuming, "a message of the push caused a panic");
        lent.consumer.take().expect("only this takes the consumer")
    }
}

/// The shortcut of one publication. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shortcut(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    consumer: Option<Weak<Mutex<dyn Consumer>>>,
    /// Messages in the queue or on their way into it.
    queued: usize,
}

impl Shortcut {
    /// Leads messages to `loan`, unless earlier ones are queued.
    pub(crate) fn open<C: Consumer>(&self, loan: &Loan<C>) {
        let mut state = self.0.lock();
        if state.queued == 0 {
            let consumer = Arc::downgrade(&loan.0);
            state.consumer = Some(consumer);
        }
    }

    /// Whether a consumer has handled `message`.
    pub(crate) fn offer(&self, message: &IngestMessage) -> bool {
        let consumer = self.0.lock().consumer.as_ref().and_then(Weak::upgrade);
        consumer.is_some_and(|consumer| consumer.lock().consume(message))
    }

    /// Notes that a message is about to be queued.
    pub(super) fn note_queued(&self) {
        let mut state = self.0.lock();
        state.consumer = None;
        state.queued += 1;
    }

    /// Notes that a message has left the queue.
    pub(super) fn note_received(&self) {
        self.0.lock().queued -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::Publication;
    use super::*;

    /// Takes all messages but each seventh.
    struct Picky(Vec<IngestMessage>);

    impl Consumer for Picky {
        fn consume(&mut self, message: &IngestMessage) -> bool {
            let is_taken = matches!(message, IngestMessage::Numbered { next } if next % 7 != 6);
            self.0.extend(is_taken.then(|| message.clone()));
            is_taken
        }
    }

    #[test]
    #[should_panic(expected = "caused a panic")]
    fn panic_of_a_consumer_reaches_its_owner() {
        struct Broken;
        impl Consumer for Broken {
            fn consume(&mut self, _: &IngestMessage) -> bool {
                panic!("broken")
            }
        }
        let (shortcut, loan) = (Shortcut::default(), Loan::new(Broken));
        shortcut.open(&loan);
        let sender =
            std::thread::spawn(move || shortcut.offer(&IngestMessage::Numbered { next: 0 }));
        sender.join().unwrap_err();
        loan.end();
    }

    #[tokio::test]
    async fn order_is_kept_across_queue_and_shortcut() {
        let messages: Vec<_> = (0..90).map(|next| IngestMessage::Numbered { next }).collect();
        let (mut publication, mut intake) = Publication::new();
        let (mut seen, mut queued) = (Vec::new(), 0);
        for (turn, batch) in messages.chunks(3).enumerate() {
            let loan = Loan::new(Picky(seen));
            intake.shortcut().open(&loan);
            for message in batch {
                publication.send(message.clone(), Duration::from_secs(5)).await.unwrap();
            }
            seen = loan.end().0;
            // Every other loan begins with whatever is still queued.
            while turn % 2 == 1
                && let Some(message) = intake.try_recv()
            {
                seen.push(message);
                queued += 1;
            }
        }
        assert_eq!(seen, messages);
        assert!((12..60).contains(&queued), "{queued} of 90 were queued");
    }
}
