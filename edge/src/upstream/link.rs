//! The task of one room's upstream: find the home, subscribe, follow it, resume after a loss.
//!
//! In: placement from the control plane, and what the home or a regional relay sends. Out: a filled feed and the slot's
//! phase. What an input means is decided by the room's [`Receiver`]; this task owns the connections and the time. From
//! one source to the other it changes without a break: the next [`Session`] is accepted before the last one ends, and
//! both fill the same feed. Retries have one owner, this loop: capped and jittered.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{Grant, RoomWatch};
use futures_util::future::BoxFuture;
use rand::Rng;
use replication::{End, Error, Event, Input, Receiver, Upstream};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{Instrument, debug, info, info_span, warn};
use wire::NodeId;
use wire::replica::FromHome;
use wire::trace::Operation;

use super::choice::{Choice, Target};
use super::session::{self, Session};
use super::viewers::Viewers;
use super::withdrawal::withdrawn;
use super::{Inner, MAX_UNKNOWN, Phase, Slot, UNKNOWN_TTL};

/// The first pause after a failed try; doubles up to [`MAX_PAUSE`], each drawn from half to all.
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// The longest pause between tries.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Time for which an ended stream is kept for viewers that still read it.
const ENDED_LINGER: Duration = Duration::from_secs(60);

/// Time for which a room keeps its feed while placement no longer knows it: a home being replaced.
const LOST_LINGER: Duration = Duration::from_secs(60);

/// Time for which a link stays up without a holder.
const IDLE_LINGER: Duration = Duration::from_secs(1);

/// A subscription that is being opened.
type Opening = BoxFuture<'static, Result<Session, Error>>;

/// Serves the slot until it has no holders or the stream is over.
pub(super) async fn run(inner: Arc<Inner>, slot: Arc<Slot>) {
    let span = info_span!("upstream", room = %slot.id);
    let shutdown = inner.shutdown.clone();
    let work = async {
        let watch = inner.client.watch_room(&slot.id.room);
        let link = Link {
            watch: inner.client.watch_room(&slot.id.room),
            choice: Choice::new(inner.client.clone(), watch, Arc::clone(&slot.role)),
            inner: &inner,
            slot: &slot,
            receiver: Receiver::new(0, inner.limits),
            started: Instant::now(),
        };
        let denylist = inner.client.denylist();
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = idle(&slot) => debug!("upstream idle; closing"),
            () = link.run() => {}
            () = withdrawn(&denylist, &slot) => {
                info!("stream withdrawn");
                slot.superseded.cancel();
                // Remembered, so that polls cause no requests to homes.
                slot.phase.send_replace(Phase::Unknown);
                let _ = timeout(UNKNOWN_TTL, shutdown.cancelled()).await;
            }
        }
    };
    work.instrument(span).await;
    inner.forget(&slot);
}

/// Ends when the slot has had no holder for [`IDLE_LINGER`].
async fn idle(slot: &Slot) {
    let mut holders = slot.holders.subscribe();
    loop {
        if holders.wait_for(|count| *count == 0).await.is_err() {
            return;
        }
        // A room that is remembered as unknown has its own, longer life.
        let linger =
            if matches!(*slot.phase.borrow(), Phase::Unknown) { UNKNOWN_TTL } else { IDLE_LINGER };
        if timeout(linger, holders.wait_for(|count| *count > 0)).await.is_err() {
            return;
        }
    }
}

struct Link<'a> {
    inner: &'a Arc<Inner>,
    slot: &'a Arc<Slot>,
    watch: RoomWatch,
    choice: Choice,
    receiver: Receiver,
    /// The receiver's time 0.
    started: Instant,
}

impl Link<'_> {
    async fn run(mut self) {
        let mut pause = FIRST_PAUSE;
        loop {
            let placement = match self.inner.client.locate(&self.slot.id.room).await {
                // The control node asked may be behind the one that is watched.
                Ok(location) => {
                    let watched = self.watch.current().and_then(|watched| watched.placement);
                    let is_newer = |grant: &Grant| {
                        location.placement.as_ref().is_some_and(|found| found.epoch < grant.epoch)
                    };
                    watched.filter(is_newer).or(location.placement.clone())
                }
                Err(error) => {
                    debug!(%error, "placement lookup failed");
                    self.rest(&mut pause).await;
                    continue;
                }
            };
            let Some(grant) = placement else {
                if self.await_placement().await {
                    pause = FIRST_PAUSE;
                    continue;
                }
                return;
            };
            let started = Instant::now();
            // Boxed: a name without a stream has a task, too, which must cost little.
            match Box::pin(self.session(&grant)).await {
                Ok(End::Finished) => {
                    info!("stream ended");
                    self.after_the_end(grant.epoch).await;
                    return;
                }
                Ok(End::Moved | End::RelayFailed) => pause = FIRST_PAUSE,
                Ok(End::NotHome) | Err(Error::NotServed | Error::Busy) => {
                    self.rest(&mut pause).await;
                }
                Err(Error::OtherStream) => {
                    info!("stream ended; another one has begun");
                    self.slot.superseded.cancel();
                    return;
                }
                Err(error) => {
                    if started.elapsed() > MAX_PAUSE {
                        pause = FIRST_PAUSE;
                        warn!(home = %grant.home, %error, "subscription to the home lost; retrying");
                    } else {
                        debug!(home = %grant.home, %error, "subscription failed");
                    }
                    if error.is_contradiction() {
                        // The content of this edge and the home's messages cannot both be true. Readers of the old
                        // feed are let go and start over with a new one.
                        warn!(%error, "feed contradicts the home; discarding it");
                        self.slot.superseded.cancel();
                        return;
                    }
                    self.rest(&mut pause).await;
                }
            }
        }
    }

    /// Pauses before the next try, or until placement says something new.
    async fn rest(&mut self, pause: &mut Duration) {
        let half = *pause / 2;
        let jittered = half + rand::rng().random_range(Duration::ZERO..=half);
        tokio::select! {
            () = sleep(jittered) => {}
            _ = self.watch.changed() => {}
        }
        *pause = (*pause * 2).min(MAX_PAUSE);
    }

    /// The room has no home. Returns true when it has got one.
    async fn await_placement(&mut self) -> bool {
        let first_time = self.receiver.feed().is_none();
        let linger = if first_time { UNKNOWN_TTL } else { LOST_LINGER };
        let _counted = if first_time {
            let Some(counted) = Counted::take(self.inner) else {
                self.slot.phase.send_replace(Phase::Unknown);
                return false;
            };
            self.slot.phase.send_replace(Phase::Unknown);
            Some(counted)
        } else {
            None
        };
        let appeared = async {
            loop {
                if self.watch.changed().await.placement.is_some() {
                    return;
                }
            }
        };
        let appeared = timeout(linger, appeared).await.is_ok();
        if appeared && first_time {
            self.slot.phase.send_replace(Phase::Seeking);
        }
        appeared
    }

    /// Keeps an ended stream readable until the room goes on under another epoch.
    async fn after_the_end(&mut self, epoch: wire::Epoch) {
        let again = async {
            loop {
                let location = self.watch.changed().await;
                if location.placement.is_some_and(|grant| grant.epoch > epoch) {
                    return;
                }
            }
        };
        if timeout(ENDED_LINGER, again).await.is_ok() {
            self.slot.superseded.cancel();
        }
    }

    async fn session(&mut self, grant: &Grant) -> Result<End, Error> {
        let home = (grant.home.clone(), grant.home_addr);
        *self.slot.home.lock() = Some(home.clone());
        // Nothing is followed yet, so this only tells the receiver which epoch is no news.
        let _ = self.receiver.handle(self.now_ms(), Input::Placed(grant.epoch))?;
        // A home that does not answer must not keep this edge from the next.
        let mut watch = self.inner.client.watch_room(&self.slot.id.room);
        let session = tokio::select! {
            biased;
            () = moved(&mut watch, grant.epoch) => return Ok(End::Moved),
            session = self.subscribe_traced(grant) => session?,
        };
        self.follow(session, home).await
    }

    /// [`Self::subscribe`] as a span in the trace of `grant`.
    async fn subscribe_traced(&mut self, grant: &Grant) -> Result<Session, Error> {
        let mut span = self.inner.tracer.start(Operation::Subscription, &grant.room);
        span.set_epoch(grant.epoch);
        span.attribute("tidewater.home", &grant.home);
        span.attribute("tidewater.feed", &self.slot.id);
        let subscribed = self.subscribe((grant.home.clone(), grant.home_addr)).await;
        if let Ok(Session { relay: Some(relay), .. }) = &subscribed {
            span.attribute("tidewater.relay", relay);
        }
        span.finish(subscribed.as_ref().err().map(Error::to_string).as_deref());
        subscribed
    }

    /// Subscribes at the home; a room that is new here, at the regional relay if there is one. After a loss it is the
    /// home: a new one learns from all edges what there was.
    async fn subscribe(&mut self, home: Target) -> Result<Session, Error> {
        if self.receiver.feed().is_none()
            && let Some(relay) = self.choice.first().await
        {
            let node = relay.0.clone();
            let opened = self.open(Upstream::RegionalRelay, relay).await;
            match opened.and_then(|session| self.accept(session)) {
                Ok(session) => return Ok(session),
                Err(error) => debug!(relay = %node, %error, "regional relay not available"),
            }
            self.choice.back_off(node);
        }
        let session = self.open(Upstream::Home, home).await?;
        self.accept(session)
    }

    fn open(&mut self, upstream: Upstream, target: Target) -> Opening {
        let (inner, slot) = (Arc::clone(self.inner), Arc::clone(self.slot));
        let (feed, resume) = (self.receiver.target().clone(), self.receiver.resume(self.now_ms()));
        Box::pin(session::open(inner, slot, feed, resume, upstream, target))
    }

    /// Follows `session` from now on, if it can go on with what is here.
    fn accept(&mut self, session: Session) -> Result<Session, Error> {
        let Session { relay, epoch, .. } = &session;
        self.receiver.accept(self.now_ms(), session.upstream(), *epoch)?;
        info!(?relay, %epoch, "subscribed");
        Ok(session)
    }

    async fn follow(&mut self, mut session: Session, home: Target) -> Result<End, Error> {
        let mut viewers = Viewers::new(self.slot);
        let mut opening: Option<(Option<NodeId>, Opening)> = None;
        loop {
            let (relay, deadline) = (session.relay.clone(), self.deadline());
            let input = tokio::select! {
                input = session.next(deadline) => input,
                location = self.watch.changed() => match location.placement {
                    Some(grant) => Input::Placed(grant.epoch),
                    // Placement that forgets the room, or a control plane without a leader, stops
                    // nothing: the home goes on until it says otherwise.
                    None => continue,
                },
                () = viewers.due() => match session.report_viewers(viewers.take()).await {
                    Ok(()) => continue,
                    Err(error) => Input::Failed(error),
                },
                other = self.choice.other_than(relay.as_ref()), if opening.is_none() => {
                    let next = other.as_ref().map(|(node, _)| node.clone());
                    opening = Some((next, match other {
                        Some(relay) => self.open(Upstream::RegionalRelay, relay),
                        None => self.open(Upstream::Home, home.clone()),
                    }));
                    continue;
                }
                (next, opened) = opened(&mut opening) => {
                    match opened.and_then(|next| self.accept(next)) {
                        Ok(next) => {
                            session = next;
                            viewers.report_again();
                        }
                        Err(error) => {
                            debug!(relay = ?next, %error, "subscription not replaced");
                            next.into_iter().for_each(|relay| self.choice.back_off(relay));
                        }
                    }
                    continue;
                }
            };
            if let Some(end) = self.take_in(input, relay)? {
                return Ok(end);
            }
            if self.receiver.is_finishing() {
                return self.last_bytes().await;
            }
        }
    }

    /// Passes on what is new to the receiver. Returns how the session ends, if it does.
    fn take_in(&mut self, mut input: Input, relay: Option<NodeId>) -> Result<Option<End>, Error> {
        match &mut input {
            Input::Message(FromHome::Beat { subscribers, .. }) => {
                // A home that takes the room over waits for so many: those behind this edge come, too.
                let behind = self.slot.subscribers.load(Ordering::Relaxed);
                *subscribers =
                    subscribers.saturating_add(u32::try_from(behind).unwrap_or(u32::MAX));
            }
            Input::Failed(error) => debug!(?relay, %error, "subscription broke"),
            _ => {}
        }
        match self.receiver.handle(self.now_ms(), input)? {
            Event::Continue => {}
            Event::Started => {
                let feed = self.receiver.target().clone();
                self.slot.phase.send_replace(Phase::Serving(feed));
            }
            Event::Beat { beat, is_stalled } => {
                self.slot.beats.send_replace(beat);
                if let Some(relay) = relay.filter(|_| is_stalled) {
                    info!(%relay, "regional relay stalled; returning to the home");
                    self.choice.back_off(relay);
                }
            }
            Event::Ended(end) => {
                if let Some(relay) = relay.filter(|_| end == End::RelayFailed) {
                    info!(%relay, "regional relay failed; returning to the home");
                    self.choice.back_off(relay);
                }
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Waits for the bytes that the home's last message has overtaken: they are welcome only as long as the session is.
    async fn last_bytes(&mut self) -> Result<End, Error> {
        let mut activity = self.receiver.target().activity();
        let mut input = Input::Bytes;
        loop {
            if let Event::Ended(end) = self.receiver.handle(self.now_ms(), input)? {
                return Ok(end);
            }
            input = match timeout_at(self.deadline(), activity.changed()).await {
                Ok(_) => Input::Bytes,
                Err(_) => Input::Deadline,
            };
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Time at which the receiver wants to be asked again.
    fn deadline(&self) -> Instant {
        let due_ms = self.receiver.deadline_ms().unwrap_or_else(|| self.now_ms());
        self.started + Duration::from_millis(due_ms)
    }
}

/// Ends when placement has another epoch than `epoch`. One that forgets the room, or a control plane
/// without a leader, stops nothing.
async fn moved(watch: &mut RoomWatch, epoch: wire::Epoch) {
    while watch.changed().await.placement.is_none_or(|now| now.epoch <= epoch) {}
}

/// Result of the session that is being opened; pending without one.
async fn opened(
    opening: &mut Option<(Option<NodeId>, Opening)>,
) -> (Option<NodeId>, Result<Session, Error>) {
    let Some((relay, session)) = opening else { return std::future::pending().await };
    let opened = session.await;
    let relay = relay.take();
    *opening = None;
    (relay, opened)
}

/// A place among the rooms remembered as unknown, given back on drop.
struct Counted<'a>(&'a Inner);

impl<'a> Counted<'a> {
    fn take(inner: &'a Inner) -> Option<Self> {
        use std::sync::atomic::Ordering::Relaxed;
        let before = inner.unknown.fetch_add(1, Relaxed);
        let counted = Self(inner);
        (before < MAX_UNKNOWN).then_some(counted)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.unknown.fetch_sub(1, std::sync::atomic::Ordering::Relaxed);
    }
}
