//! Which node was healthy when, and so what it owed its clients.
//!
//! An outage is a fault that stops a node, impairs its links or stops the store. A wrong clock, a stalled log and
//! one cut link are none: they excuse no missing service, at their own node either.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::{PROPAGATION, RECOVERY};
use crate::chaos::history::{Event, History, Service, Span};
use crate::chaos::schedule::{Kind, Node, ORIGINS};

pub(super) struct Timeline<'a> {
    history: &'a History,
    /// In order, without gaps. The last one has no end.
    periods: Vec<Period>,
}

/// A time in which no outage begins or ends.
struct Period {
    time: Range<Duration>,
    outages: Vec<Span>,
    /// At its start.
    ingest: Option<Node>,
    ledger: Option<Node>,
}

impl Period {
    fn is_healthy(&self, node: Node) -> bool {
        self.outages.iter().all(|span| span.node != Some(node))
    }

    fn reaches_majority(&self, node: Node) -> bool {
        self.is_healthy(node) && ORIGINS.into_iter().filter(|it| self.is_healthy(it)).count() >= 2
    }

    fn owes(&self, service: Service, node: Node) -> bool {
        let has_store = self.outages.iter().all(|span| span.node.is_some())
            && self.ledger.is_none_or(|ledger| self.is_healthy(ledger));
        let has_stream = self.ingest.is_none_or(|ingest| self.is_healthy(ingest));
        match service {
            Service::Api => {
                !self.outages.iter().any(|it| it.node == Some(node) && it.kind.stops_process())
            }
            // Members send gifts too, and wait for each response.
            Service::Gifts | Service::Chat => self.reaches_majority(node) && has_store,
            Service::Ready | Service::Likes => self.reaches_majority(node),
            Service::Flv | Service::Hls | Service::WebRtc => {
                self.reaches_majority(node) && has_stream
            }
        }
    }
}

impl<'a> Timeline<'a> {
    pub(super) fn new(history: &'a History) -> Self {
        let is_outage = |span: &&Span| {
            !span.kind.is_clock() && !matches!(span.kind, Kind::StalledLog | Kind::Cut)
        };
        let outages = || history.faults.iter().filter(is_outage);
        let mut bounds: BTreeSet<_> = outages().flat_map(|span| [span.from, span.until]).collect();
        bounds.extend([Duration::ZERO, Duration::MAX]);
        let (mut events, mut ingest, mut ledger) = (history.events.iter().peekable(), None, None);
        let periods = bounds.iter().zip(bounds.iter().skip(1)).map(|(&start, &end)| {
            while let Some((_, event)) = events.next_if(|(at, _)| *at <= start) {
                match *event {
                    Event::Ingest(node) => ingest = Some(node),
                    Event::Ledger(node) => ledger = Some(node),
                    _ => {}
                }
            }
            let outages = outages().filter(|span| overlaps(span, &(start..end))).copied().collect();
            Period { time: start..end, outages, ingest, ledger }
        });
        Self { history, periods: periods.collect() }
    }

    /// The observed times in which `node` owed a service. Each change of the outages starts a new one, because it may
    /// start a failover; the API of a process needs none.
    pub(super) fn owed(&self, service: Service, node: Node) -> Vec<Range<Duration>> {
        let (observed, mut owed) = (&self.history.observed, Vec::<Range<Duration>>::new());
        for period in self.periods.iter().filter(|period| period.owes(service, node)) {
            let time = period.time.start.max(observed.start)..period.time.end.min(observed.end);
            match owed.last_mut() {
                _ if time.is_empty() => {}
                Some(last) if service == Service::Api && last.end == time.start => {
                    last.end = time.end;
                }
                _ => owed.push(time),
            }
        }
        owed
    }

    /// The time from which `node` must know of a revocation that was acknowledged `at`.
    pub(super) fn informed(&self, node: Node, at: Duration) -> Option<Duration> {
        let from = |time| &self.periods[self.periods.partition_point(|it| it.time.end <= time)..];
        let recent = &from(at.saturating_sub(RECOVERY))[0];
        if recent.outages.is_empty() && recent.time.end >= at + PROPAGATION {
            return Some(at + PROPAGATION);
        }
        let mut contact = at;
        for period in from(at) {
            if !period.reaches_majority(node) {
                contact = period.time.end;
            } else if period.time.end - contact >= RECOVERY {
                return Some(contact + RECOVERY);
            }
        }
        None
    }

    /// Whether what is only in memory at `time` may be lost: a home and an edge have it, or a home and the store.
    pub(super) fn may_lose_memory(&self, time: Range<Duration>) -> bool {
        let is_affected =
            |period: &&Period| period.time.start < time.end && time.start < period.time.end;
        let outages = self.periods.iter().filter(is_affected).flat_map(|period| &period.outages);
        BTreeSet::from_iter(outages.map(|span| span.node)).len() > 1
    }

    /// Whether the process of an origin is stopped in `time`.
    pub(super) fn origin_fails(&self, time: Range<Duration>) -> bool {
        let mut stops = self.history.faults.iter().filter(|span| span.kind.stops_process());
        stops.any(|span| {
            time.contains(&span.from) && ORIGINS.iter().any(|it| Some(*it) == span.node)
        })
    }

    /// Whether an origin that runs the latest release was given a room in `time`, or may have inherited one.
    pub(super) fn release_may_take_over(&self, time: Range<Duration>) -> bool {
        let runs_release = |node: &str, at: Duration| {
            let builds = self.history.faults.iter().filter(|span| span.kind == Kind::Build);
            builds.filter(|span| span.node == Some(node) && span.from < at).count() % 2 == 1
        };
        let mut events = self.history.events.iter().filter(|(at, _)| time.contains(at));
        events.any(|(at, it)| matches!(it, Event::Placed { home, .. } if runs_release(home, *at)))
            || self.origin_fails(time.clone())
                && ORIGINS.iter().any(|origin| runs_release(origin, time.start))
    }

    /// Whether the clock of `node`, or of any node, was wrong at some point of `time`.
    pub(super) fn has_wrong_clock(&self, node: Option<Node>, time: Range<Duration>) -> bool {
        let mut steps = self.history.faults.iter().filter(|span| span.kind.is_clock());
        steps.any(|span| (node.is_none() || node == span.node) && overlaps(span, &time))
    }
}

fn overlaps(span: &Span, time: &Range<Duration>) -> bool {
    span.from < time.end && time.start < span.until
}
