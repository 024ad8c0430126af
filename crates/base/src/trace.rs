//! Spans of the operations that bring a room's stream to its viewers.
//!
//! In: start, steps and outcome of an operation. Out: a [`FinishedSpan`] for the node's exporter. All spans of one grant
//! form one trace. Its id is a hash of cluster, room and epoch, so nodes agree on it without a word about it on the
//! wire, also when the node that would have passed a context on is dead.

use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use ring::digest::{SHA256, digest};

use crate::text::clip;
use crate::{ClusterId, Epoch, RoomId};

/// Operations that are traced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The first home of a room opens it.
    Placement,
    /// A later home takes the room over.
    Failover,
    /// An ingest admits a push and hands it to the home.
    Push,
    /// An ingest continues a push at the next home.
    PushResume,
    /// An edge subscribes to the stream.
    Subscription,
}

impl Operation {
    /// Name of its spans.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Placement => "placement",
            Self::Failover => "failover",
            Self::Push => "push",
            Self::PushResume => "push_resume",
            Self::Subscription => "subscription",
        }
    }
}

/// An operation that has ended.
#[derive(Debug, Clone)]
pub struct FinishedSpan {
    /// Its kind.
    pub operation: Operation,
    /// Its room.
    pub room: RoomId,
    /// The grant that it belongs to; none if it failed before there was one.
    pub epoch: Option<Epoch>,
    /// Time of its start.
    pub start: SystemTime,
    /// Its duration.
    pub duration: Duration,
    /// Steps, each with its time since the start.
    pub events: Vec<(&'static str, Duration)>,
    /// Further facts.
    pub attributes: Vec<(&'static str, String)>,
    /// The reason why it failed.
    pub error: Option<String>,
}

/// The place of a span in its trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpanIds {
    /// The trace.
    pub trace: u128,
    /// The span.
    pub span: u64,
    /// Its parent; none for the root.
    pub parent: Option<u64>,
}

impl FinishedSpan {
    /// Ids of this span. The home's span is the root of a grant's trace; a span without a grant is a trace by itself.
    #[must_use]
    pub fn ids(&self, cluster: Option<ClusterId>, random: u128) -> SpanIds {
        let own = random as u64;
        let Some((cluster, epoch)) = cluster.zip(self.epoch) else {
            return SpanIds { trace: random, span: own, parent: None };
        };
        let hash = digest(&SHA256, format!("{cluster} {} {epoch}", self.room).as_bytes());
        let trace = hash.as_ref().iter().fold(0, |id, byte| id << 8 | u128::from(*byte));
        let root = (trace >> 64) as u64;
        match self.operation {
            Operation::Placement | Operation::Failover => {
                SpanIds { trace, span: root, parent: None }
            }
            _ => SpanIds { trace, span: own, parent: Some(root) },
        }
    }
}

/// Starts spans. The default one discards them.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<dyn Fn(FinishedSpan) + Send + Sync>>);

impl Tracer {
    /// A tracer that passes its spans to `sink`, which must not block.
    #[must_use]
    pub fn new(sink: impl Fn(FinishedSpan) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(sink)))
    }

    /// Starts a span.
    #[must_use]
    pub fn start(&self, operation: Operation, room: &RoomId) -> Span {
        let data = self.0.is_some().then(|| FinishedSpan {
            operation,
            room: room.clone(),
            epoch: None,
            start: SystemTime::now(),
            duration: Duration::ZERO,
            events: Vec::new(),
            attributes: Vec::new(),
            error: Some("cancelled".to_owned()),
        });
        Span { data: data.map(Box::new), started: Instant::now(), tracer: self.clone() }
    }
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracer").field("is_on", &self.0.is_some()).finish()
    }
}

/// An operation under way. Dropped without [`Span::finish`], it counts as cancelled.
#[derive(Debug)]
pub struct Span {
    data: Option<Box<FinishedSpan>>,
    started: Instant,
    tracer: Tracer,
}

impl Span {
    /// Corrects the kind of operation, once that is known.
    pub fn set_operation(&mut self, operation: Operation) {
        self.update(|data| data.operation = operation);
    }

    /// Names the grant, and so the trace.
    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.update(|data| data.epoch = Some(epoch));
    }

    /// Adds a fact; never a secret.
    pub fn attribute(&mut self, key: &'static str, value: impl Display) {
        self.update(|data| data.attributes.push((key, clip(&value.to_string()))));
    }

    /// Notes that a step is done.
    pub fn event(&mut self, name: &'static str) {
        let at = self.started.elapsed();
        self.update(|data| data.events.push((name, at)));
    }

    /// Ends the span, with the reason if the operation failed.
    pub fn finish(mut self, error: Option<&str>) {
        self.update(|data| data.error = error.map(clip));
    }

    /// Ends a span that is not worth exporting.
    pub fn discard(mut self) {
        self.data = None;
    }

    fn update(&mut self, change: impl FnOnce(&mut FinishedSpan)) {
        if let Some(data) = &mut self.data {
            change(data);
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let Some((data, sink)) = self.data.take().zip(self.tracer.0.as_ref()) {
            sink(FinishedSpan { duration: self.started.elapsed(), ..*data });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use super::*;

    fn exported(room: &str, end: impl FnOnce(Span)) -> Option<FinishedSpan> {
        let (sink, spans) = sync_channel(1);
        let tracer = Tracer::new(move |span| sink.send(span).unwrap());
        end(tracer.start(Operation::Push, &RoomId::parse(room).unwrap()));
        spans.try_recv().ok()
    }

    #[test]
    fn outcome_follows_how_a_span_ends() {
        let error = |end: fn(Span)| exported("live/a", end).map(|span| span.error);
        assert_eq!(error(|span| span.finish(None)), Some(None));
        assert_eq!(error(|span| span.finish(Some("busy"))), Some(Some("busy".to_owned())));
        assert_eq!(error(drop), Some(Some("cancelled".to_owned())));
        assert_eq!(error(Span::discard), None);
    }

    #[test]
    fn each_grant_has_its_own_trace() {
        let trace = |cluster, room, epoch, random| {
            let span = exported(room, |mut span| span.set_epoch(Epoch(epoch))).unwrap();
            span.ids(Some(ClusterId::from_bits(cluster)), random).trace
        };
        let first = trace(1, "live/a", 7, 100);
        assert_eq!(first, trace(1, "live/a", 7, 200));
        assert_ne!(first, trace(2, "live/a", 7, 100));
        assert_ne!(first, trace(1, "live/b", 7, 100));
        assert_ne!(first, trace(1, "live/a", 8, 100));
    }
}
