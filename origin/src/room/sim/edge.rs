//! An edge: the receiver that edges have, and a network between it and the home that delays, loses and is cut.

use std::collections::{BTreeMap, VecDeque};

use media::feed::{Feed, Limits, LogCursor};
use media::frame::Frame;
use media::manifest::{Entry, Msn, SegmentOpen, encode};
use rand::RngExt as _;
use rand::rngs::StdRng;
use replication::{Error, Event, Input, Receiver, SegmentReceiver, Upstream, first_frame};
use wire::replica::{BEAT_INTERVAL_MS, FromHome, SegmentHeader};

use super::{Candidate, Donor, EDGES, Node, Role, World, rendition};

/// Time for which a link that was cut is not counted on.
const STEADY_MS: u64 = 1_000;
/// Latency of a packet.
const LATENCY_MS: std::ops::Range<u64> = 5..60;

/// An edge process.
pub(super) struct Edge {
    pub(super) incarnation: u64,
    receiver: Receiver,
    /// Time at which it hears of the newest grant.
    pub(super) hear_at_ms: u64,
    /// It tries nothing before.
    pub(super) rest_until_ms: u64,
    /// A node it does not reach, and until when.
    pub(super) cut: Option<(usize, u64)>,
    /// The only node it reaches, and until when: no word of placement comes to it either.
    pub(super) alone_with: Option<(usize, u64)>,
    link: Option<Link>,
    /// For a subscription to a rendition: the incarnation of that to the stream.
    process: u64,
}

/// A subscription at a home, and what is under way on it.
struct Link {
    node: usize,
    epoch: u64,
    cursor: LogCursor,
    beat_at_ms: u64,
    control: Delayed<FromHome>,
    streams: BTreeMap<Msn, Stream>,
}

/// Messages that arrive in order, each some time after it was sent.
struct Delayed<T>(VecDeque<(u64, T)>);

/// The bytes of one segment under way.
struct Stream {
    /// The next frame to send.
    next: u32,
    frames: Delayed<Frame>,
    receiver: SegmentReceiver,
}

impl Edge {
    pub(super) fn new(incarnation: u64, now_ms: u64) -> Self {
        Self {
            incarnation,
            receiver: Receiver::new(now_ms, Limits::default()),
            hear_at_ms: 0,
            rest_until_ms: 0,
            cut: None,
            alone_with: None,
            link: None,
            process: 1,
        }
    }

    /// Makes this subscription to a rendition share the fate of the edge's subscription to the stream.
    pub(super) fn share_process(&mut self, stream: &Self, now_ms: u64) {
        if self.process != stream.incarnation {
            *self = Self { process: stream.incarnation, ..Self::new(self.incarnation + 1, now_ms) };
        }
        (self.cut, self.alone_with) = (stream.cut, stream.alone_with);
        if stream.feed().is_none() {
            self.rest_until_ms = now_ms + 1;
        }
    }

    /// The stream that it shows.
    pub(super) fn feed(&self) -> Option<&Feed> {
        self.receiver.feed()
    }

    pub(super) fn reaches(&self, node: usize, now_ms: u64) -> bool {
        self.cut.is_none_or(|(cut, until_ms)| cut != node || until_ms <= now_ms)
            && self.alone_with.is_none_or(|(only, until_ms)| only == node || until_ms <= now_ms)
    }

    pub(super) fn is_served_by(&self, node: usize, epoch: u64) -> bool {
        self.link.as_ref().is_some_and(|link| (link.node, link.epoch) == (node, epoch))
    }

    /// Whether it has heard of placement and reached a node for so long that it must have asked for the
    /// room there.
    pub(super) fn is_steady(&self, node: usize, now_ms: u64) -> bool {
        let was_ms = now_ms.saturating_sub(STEADY_MS);
        self.reaches(node, was_ms) && !self.is_apart(was_ms)
    }

    /// Whether it is on the smaller side of a split.
    pub(super) fn is_apart(&self, now_ms: u64) -> bool {
        self.alone_with.is_some_and(|(_, until_ms)| now_ms < until_ms)
    }

    fn is_cut(&self, now_ms: u64) -> bool {
        let node = self.link.as_ref().map(|link| link.node);
        self.cut.is_some_and(|(cut, until_ms)| Some(cut) == node && until_ms > now_ms)
    }
}

impl<T> Delayed<T> {
    fn send(&mut self, now_ms: u64, rng: &mut StdRng, message: T) {
        let last_ms = self.0.back().map_or(0, |(at_ms, _)| *at_ms);
        let at_ms = last_ms.max(now_ms + rng.random_range(LATENCY_MS));
        self.0.push_back((at_ms, message));
    }

    /// The next message, if it has arrived.
    fn front(&self, now_ms: u64) -> Option<&T> {
        self.0.front().filter(|(at_ms, _)| *at_ms <= now_ms).map(|(_, message)| message)
    }

    fn receive(&mut self, now_ms: u64) -> Option<T> {
        self.front(now_ms)?;
        self.0.pop_front().map(|(_, message)| message)
    }
}

impl Link {
    /// Whether everything `feed` has is there.
    fn has_all(&self, feed: &Feed) -> bool {
        let news = feed.batches_since(&mut self.cursor.clone());
        self.streams.is_empty() && news.is_none_or(|news| news.is_empty())
    }

    /// Opens the stream of a segment's bytes.
    fn open(&mut self, feed: &Feed, segment: &SegmentOpen, first_frame: u32) {
        let epoch = wire::Epoch(segment.epoch.0);
        let header = SegmentHeader { subscription: 0, epoch, msn: segment.msn.0, first_frame };
        let receiver = SegmentReceiver::new(feed.clone(), &header);
        let stream = Stream { next: first_frame, frames: Delayed(VecDeque::new()), receiver };
        self.streams.insert(segment.msn, stream);
    }
}

impl World {
    /// One step of an edge.
    pub(super) fn follow(&mut self, index: usize) -> Result<(), String> {
        let now_ms = self.now_ms;
        if self.edges[index].hear_at_ms <= now_ms {
            self.take_in(index, Input::Placed(wire::Epoch(self.placement.epoch)))?;
        }
        if self.edges[index].receiver.deadline_ms().is_some_and(|at_ms| at_ms <= now_ms) {
            self.take_in(index, Input::Deadline)?;
        }
        if self.edges[index].link.is_none()
            && (now_ms < self.edges[index].rest_until_ms || !self.subscribe(index))
        {
            return Ok(());
        }
        if self.edges[index].is_cut(now_ms) {
            return Ok(());
        }
        self.send(index)?;
        self.receive(index)
    }

    /// Tries to subscribe. Returns whether there is a link now.
    fn subscribe(&mut self, index: usize) -> bool {
        let (node, now_ms) = (self.placement.home, self.now_ms);
        let pause = self.rng.random_range(20..120);
        self.edges[index].rest_until_ms = now_ms + pause;
        let edge = &self.edges[index];
        let is_reached = self.nodes[node].is_up && edge.reaches(node, now_ms);
        if !is_reached || edge.hear_at_ms > now_ms {
            return false;
        }
        let resume = edge.receiver.resume(now_ms);
        let donor = Donor::Edge(index, edge.incarnation);
        let candidate = resume.filter(|_| index < EDGES).map(|resume| Candidate {
            donor,
            role: Role::Subscriber,
            resume,
            came_ms: now_ms,
        });
        if self.request_room(node, candidate) != Ok(true) {
            return false;
        }
        let Some(home) = &self.nodes[node].home else { return false };
        let Some((feed, _)) = self.source(index, node, home.epoch) else { return false };
        let receiver = &mut self.edges[index].receiver;
        if receiver.accept(now_ms, Upstream::Home, wire::Epoch(home.epoch)).is_err() {
            return false;
        }
        let (dump, cursor) = feed.attach();
        let mut link = Link {
            node,
            epoch: home.epoch,
            cursor,
            beat_at_ms: now_ms,
            control: Delayed(VecDeque::new()),
            streams: BTreeMap::new(),
        };
        for segment in dump.iter().filter_map(opened) {
            // Frames that overtake the manifest of a diverged home are dropped; a real edge fetches them on request.
            let known = receiver.target().announced();
            let is_reused =
                known.segment(segment.msn).is_some_and(|it| it.open.epoch > segment.epoch);
            if let Some(frame) = first_frame(resume.as_ref(), segment).filter(|_| !is_reused) {
                link.open(receiver.target(), segment, frame);
            }
        }
        link.control.send(now_ms, &mut self.rng, manifest(&dump));
        self.edges[index].link = Some(link);
        true
    }

    /// The feed a link is served from: that of the home, or what it has kept since it gave the room up.
    fn source(&self, index: usize, node: usize, epoch: u64) -> Option<(Feed, bool)> {
        let Node { home, left, .. } = &self.nodes[node];
        let home = home.as_ref().filter(|home| home.epoch == epoch).map(|home| {
            (home.core.feed().clone(), home.core.rendition_feeds().get(rendition::name()), true)
        });
        let left = left.as_ref().filter(|left| left.epoch == epoch);
        let (feed, rendition, is_home) =
            home.or(left.map(|left| (left.feed.clone(), left.rendition.clone(), false)))?;
        Some((if index < EDGES { feed } else { rendition? }, is_home))
    }

    /// Sends what the home has for the edge.
    fn send(&mut self, index: usize) -> Result<(), String> {
        let now_ms = self.now_ms;
        let Some(link) = &self.edges[index].link else { return Ok(()) };
        let (node, epoch) = (link.node, link.epoch);
        let Some((feed, is_home)) = self.source(index, node, epoch) else {
            // A process that was started again knows nothing of the subscription; a dead one says nothing.
            let is_up = self.nodes[node].is_up;
            return if is_up { self.take_in(index, Input::Closed) } else { Ok(()) };
        };
        let subscribers =
            self.edges[..EDGES].iter().filter(|edge| edge.is_served_by(node, epoch)).count();
        let (edge, rng) = (&mut self.edges[index], &mut self.rng);
        let Some(link) = &mut edge.link else { return Ok(()) };
        for batch in feed.batches_since(&mut link.cursor).unwrap_or_default() {
            for segment in batch.iter().filter_map(opened) {
                link.open(edge.receiver.target(), segment, 0);
            }
            link.control.send(now_ms, rng, manifest(&batch));
        }
        link.streams.retain(|msn, stream| {
            let Some(found) = feed.segment_frames(*msn, stream.next) else { return false };
            for frame in found.frames {
                stream.frames.send(now_ms, rng, frame);
                stream.next += 1;
            }
            !stream.frames.0.is_empty() || found.total.is_none_or(|total| stream.next < total)
        });
        if is_home && link.beat_at_ms <= now_ms {
            link.beat_at_ms = now_ms + BEAT_INTERVAL_MS;
            let subscribers = u32::try_from(subscribers).unwrap_or(u32::MAX);
            link.control.send(now_ms, rng, FromHome::Beat { number: 0, subscribers });
        } else if !is_home && link.has_all(&feed) && link.beat_at_ms != u64::MAX {
            // A home that gives up says so, after all else.
            link.beat_at_ms = u64::MAX;
            let epoch = wire::Epoch(epoch);
            link.control.send(now_ms, rng, FromHome::NotHome { epoch, hint: None });
        }
        Ok(())
    }

    /// Gives the edge's receiver what has arrived.
    fn receive(&mut self, index: usize) -> Result<(), String> {
        let now_ms = self.now_ms;
        let message = |edge: &mut Edge| edge.link.as_mut()?.control.receive(now_ms);
        while let Some(message) = message(&mut self.edges[index]) {
            self.take_in(index, Input::Message(message))?;
        }
        let Some(link) = &mut self.edges[index].link else { return Ok(()) };
        for (msn, stream) in &mut link.streams {
            while let Some(frame) = stream.frames.front(now_ms) {
                let is_taken = stream.receiver.insert(frame);
                if !is_taken.map_err(|error| format!("edge {index}, segment {msn}: {error}"))? {
                    // Its segment is not opened here yet: the entry is under way.
                    break;
                }
                stream.frames.0.pop_front();
            }
        }
        Ok(())
    }

    /// Does what the edge's receiver says about an input.
    fn take_in(&mut self, index: usize, input: Input) -> Result<(), String> {
        let edge = &mut self.edges[index];
        match edge.receiver.handle(self.now_ms, input) {
            Ok(
                Event::Continue
                | Event::Suspended
                | Event::Resumed
                | Event::Started
                | Event::Moving(_)
                | Event::Arrived
                | Event::Beat { .. },
            ) => {}
            Ok(Event::Ended(_)) => edge.link = None,
            Err(error) if !error.is_contradiction() => edge.link = None,
            Err(error) => {
                if !matches!(error, Error::Feed(media::feed::Error::FarBehind { .. })) {
                    return Err(format!("edge {index} gives its feed up: {error}"));
                }
                // Its readers are let go, and start over with another.
                let (incarnation, hear_at_ms) = (edge.incarnation + 1, edge.hear_at_ms);
                let (cut, alone_with, process) = (edge.cut, edge.alone_with, edge.process);
                let new = Edge::new(incarnation, self.now_ms);
                *edge = Edge { hear_at_ms, cut, alone_with, process, ..new };
                self.checker.gave_up();
            }
        }
        Ok(())
    }
}

fn opened(entry: &Entry) -> Option<&SegmentOpen> {
    match entry {
        Entry::Open(open) => Some(open),
        _ => None,
    }
}

fn manifest(batch: &[Entry]) -> FromHome {
    FromHome::Manifest(batch.iter().map(|entry| encode(entry).unwrap()).collect())
}
