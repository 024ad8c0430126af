//! A room's core while its task waits: the task that receives the push applies the messages.
//!
//! In: messages by the push's [shortcut](crate::ingest::shortcut). Out: the feed, and a wake-up for the room's
//! task whenever a message leaves something for it to do.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::Span;

use super::core::{Core, Decision};
use super::{Authority, elapsed_ms};
use crate::ingest::IngestMessage;
use crate::ingest::shortcut::Consumer;

/// Milliseconds of a running push after which the room's task looks at its warnings.
pub(super) const REVIEW_MS: u64 = 200;

pub(super) struct LentCore {
    pub(super) core: Box<Core>,
    pub(super) authority: Arc<Authority>,
    pub(super) confirmed: Arc<AtomicU64>,
    /// Zero of the room's clock.
    pub(super) started: Instant,
    /// Time for which the task's timer is set.
    pub(super) deadline_ms: Option<u64>,
    /// Time from which a message wakes the task.
    pub(super) review_ms: u64,
    pub(super) task: Arc<Notify>,
    pub(super) span: Span,
    /// Decisions for the task to carry out.
    pub(super) decisions: Vec<Decision>,
    /// An error for which the task must end the push.
    pub(super) error: Option<media::Error>,
}

impl LentCore {
    fn needs_task(&self) -> bool {
        self.error.is_some() || !self.decisions.is_empty()
    }
}

impl Consumer for LentCore {
    fn consume(&mut self, message: &IngestMessage) -> bool {
        if self.needs_task() || !self.authority.is_confirmed(&self.confirmed) {
            return false;
        }
        let _room = self.span.enter();
        let now_ms = elapsed_ms(self.started);
        self.error = self.core.message(now_ms, message.clone(), &mut self.decisions).err();
        let timer_ms = self.deadline_ms.unwrap_or(u64::MAX);
        let is_due_sooner = self.core.deadline_ms().is_some_and(|due_ms| due_ms < timer_ms);
        if self.needs_task() || is_due_sooner || now_ms >= self.review_ms {
            self.task.notify_one();
        }
        true
    }
}
