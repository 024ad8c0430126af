//! The task of one room's upstream: find the home, subscribe, follow it, resume after a loss.
//!
//! In: placement from the control plane, and what the home or a regional relay sends. Out: a filled feed and the slot's
//! phase. What an input means is decided by the room's [`Receiver`]; this task owns the connections and the time. From
//! one source to the other it changes without a break: the next [`Session`] is accepted before the last one ends, and
//! both fill the same feed (`following`). Retries have one owner, this loop: capped and jittered.

mod following;

use std::sync::Arc;
use std::time::Duration;

use base::Backoff;
use cluster::{Grant, RoomWatch};
use futures_util::future::BoxFuture;
use rand::RngExt as _;
use replication::{End, Error, Input, Receiver};
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument, debug, info, info_span, warn};
use wire::trace::Operation;

use super::choice::{BackOff, Choice, Target};
use super::detour::{Cause, Search};
use super::session::{self, Route, Session};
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
            backoff: Backoff::new(FIRST_PAUSE, MAX_PAUSE),
            slow_home: None,
            tried: None,
            subscribed: wire::Epoch::default(),
        };
        let denylist = inner.client.denylist();
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = close_when_idle(&inner, &slot) => debug!("upstream idle; closing"),
            () = link.run() => {}
            () = inner.client.removed() => slot.superseded.cancel(),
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

/// Closes the slot when it has had no holder for [`IDLE_LINGER`].
async fn close_when_idle(inner: &Inner, slot: &Arc<Slot>) {
    let mut holders = slot.holders.subscribe();
    loop {
        if holders.wait_for(|count| *count == 0).await.is_err() {
            return;
        }
        // A room that is remembered as unknown has its own, longer life.
        let linger =
            if matches!(*slot.phase.borrow(), Phase::Unknown) { UNKNOWN_TTL } else { IDLE_LINGER };
        if timeout(linger, holders.wait_for(|count| *count > 0)).await.is_err() {
            // Under the lock: a holder that arrives now must not get a feed that nothing fills any more.
            let count = slot.holders.borrow();
            if *count == 0 {
                return inner.forget(slot);
            }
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
    backoff: Backoff,
    /// Time for which a detour is kept after the home has suspended the room.
    slow_home: Option<BackOff>,
    /// The latest epoch that was looked up.
    tried: Option<wire::Epoch>,
    /// The epoch of the latest subscription.
    subscribed: wire::Epoch,
}

impl Link<'_> {
    async fn run(mut self) {
        loop {
            let detour = self.search(Cause::Cut);
            let found = tokio::select! {
                found = self.seek() => found,
                session = detour => Some(self.accept(session)),
            };
            let (started, ended) = match found {
                None => return self.slot.superseded.cancel(),
                Some(Err(error)) => (Instant::now(), Err(error)),
                // Boxed: a name without a stream has a task, too, which must cost little.
                Some(Ok(session)) => (Instant::now(), Box::pin(self.follow(session)).await),
            };
            self.slot.is_on_detour.store(false, std::sync::atomic::Ordering::Relaxed);
            self.slot.moves.send_replace(None);
            match ended {
                Ok(End::Finished) => {
                    info!("stream ended");
                    self.after_the_end().await;
                    return;
                }
                Ok(End::Moved) => self.backoff.reset(),
                Ok(End::RelayFailed) => {
                    self.slot.is_cut_off.send_replace(true);
                    self.backoff.reset();
                }
                Ok(End::NotHome) => self.rest().await,
                Err(Error::OtherStream) => {
                    info!("stream ended; another one has begun");
                    self.slot.superseded.cancel();
                    return;
                }
                Err(error) => {
                    self.slot.is_cut_off.send_replace(true);
                    let target = self.slot.home.lock().clone();
                    let home = target.as_ref().map(|(home, _)| home.to_string());
                    if started.elapsed() > MAX_PAUSE {
                        target.inspect(|(home, address)| self.inner.client.suspect(home, *address));
                        self.backoff.reset();
                        warn!(home, %error, "subscription to the home lost; retrying");
                    } else {
                        debug!(home, %error, "subscription failed");
                    }
                    if error.is_contradiction() {
                        // The content of this edge and the home's messages cannot both be true. Readers of the old
                        // feed are let go and start over with a new one.
                        warn!(%error, "feed contradicts the home; discarding it");
                        self.slot.superseded.cancel();
                        return;
                    }
                    self.rest().await;
                }
            }
        }
    }

    /// Subscribes where placement says, as often as it takes. None if the room has no home and gets none.
    async fn seek(&mut self) -> Option<Result<Session, Error>> {
        loop {
            let began = Instant::now();
            let placement = match Box::pin(self.locate()).await {
                Ok(placement) => placement,
                Err(error) => {
                    debug!(%error, "placement lookup failed");
                    self.rest_from(began).await;
                    continue;
                }
            };
            *self.slot.home.lock() = placement.as_ref().map(home_of);
            let Some(grant) = placement else {
                if !self.await_placement().await {
                    return None;
                }
                self.backoff.reset();
                continue;
            };
            match Box::pin(self.subscribe_unless_moved(&grant)).await {
                Ok(None) => self.backoff.reset(),
                Ok(Some(session)) => return Some(Ok(session)),
                Err(Error::OtherStream) => return Some(Err(Error::OtherStream)),
                Err(error) => {
                    debug!(home = %grant.home, %error, "subscription failed");
                    self.rest_from(began).await;
                }
            }
        }
    }

    /// The room's grant. One that has not been tried since a move needs no request.
    async fn locate(&mut self) -> Result<Option<Grant>, cluster::Error> {
        let watched = |watch: &RoomWatch| watch.current().and_then(|watched| watched.placement);
        let is_untried = |grant: &Grant| self.tried.is_some_and(|tried| tried < grant.epoch);
        let grant = match watched(&self.watch).filter(is_untried) {
            Some(grant) => Some(grant),
            None => {
                let found = self.inner.client.locate(&self.slot.id.room).await?.placement;
                // The control node asked may be behind the one that is watched.
                let is_newer =
                    |grant: &Grant| found.as_ref().is_some_and(|found| found.epoch < grant.epoch);
                watched(&self.watch).filter(is_newer).or(found)
            }
        };
        self.tried = self.tried.max(grant.as_ref().map(|grant| grant.epoch));
        Ok(grant)
    }

    /// A search for a detour, which runs beside the attempts to use the home.
    fn search(&mut self, cause: Cause) -> BoxFuture<'static, Session> {
        let (inner, slot) = (Arc::clone(self.inner), Arc::clone(self.slot));
        let (feed, resume) = (self.receiver.target().clone(), self.receiver.resume(self.now_ms()));
        Box::pin(Search { inner, slot, feed, resume, cause }.run())
    }

    /// Pauses before the next try, or until placement says something new.
    async fn rest(&mut self) {
        self.rest_from(Instant::now()).await;
    }

    /// The same, counted from the start of a try: one that has timed out has waited long enough.
    async fn rest_from(&mut self, began: Instant) {
        let half = self.backoff.next_pause() / 2;
        let jittered = half + rand::rng().random_range(Duration::ZERO..=half);
        tokio::select! {
            () = sleep(jittered.saturating_sub(began.elapsed())) => {}
            _ = self.watch.changed() => {}
        }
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
    async fn after_the_end(&mut self) {
        // A relay passes on the stream of a new home without a new subscription.
        let epoch =
            self.subscribed.max(wire::Epoch(self.receiver.target().announced().header().epoch.0));
        let again = async {
            // The next grant may have been seen before the end of this stream arrived.
            let mut location = self.watch.current();
            while location
                .and_then(|location| location.placement)
                .is_none_or(|grant| grant.epoch <= epoch)
            {
                location = Some(self.watch.changed().await);
            }
        };
        if timeout(ENDED_LINGER, again).await.is_ok() {
            self.slot.superseded.cancel();
        }
    }

    /// Subscribes under `grant`; none if the room moves first.
    async fn subscribe_unless_moved(&mut self, grant: &Grant) -> Result<Option<Session>, Error> {
        // Nothing is followed yet, so this only tells the receiver which epoch is no news.
        let _ = self.receiver.handle(self.now_ms(), Input::Placed(grant.epoch))?;
        // A home that does not answer must not keep this edge from the next.
        let mut watch = self.inner.client.watch_room(&self.slot.id.room);
        tokio::select! {
            biased;
            () = moved(&mut watch, grant.epoch) => Ok(None),
            session = self.subscribe_traced(grant) => session.map(Some),
        }
    }

    /// [`Self::subscribe`] as a span in the trace of `grant`.
    async fn subscribe_traced(&mut self, grant: &Grant) -> Result<Session, Error> {
        let mut span = self.inner.tracer.start(Operation::Subscription, &grant.room);
        span.set_epoch(grant.epoch);
        span.attribute("tidewater.home", &grant.home);
        span.attribute("tidewater.feed", &self.slot.id);
        let subscribed = self.subscribe(home_of(grant)).await;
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
            let opened = self.open(Route::Relay, relay).await;
            match opened.and_then(|session| self.accept(session)) {
                Ok(session) => return Ok(session),
                Err(error) => debug!(relay = %node, %error, "regional relay not available"),
            }
            self.choice.back_off(node);
        }
        let session = self.open(Route::Home, home).await?;
        self.accept(session)
    }

    fn open(&mut self, route: Route, target: Target) -> Opening {
        let (inner, slot) = (Arc::clone(self.inner), Arc::clone(self.slot));
        let (feed, resume) = (self.receiver.target().clone(), self.receiver.resume(self.now_ms()));
        Box::pin(session::open(inner, slot, feed, resume, route, target))
    }

    /// Follows `session` from now on, if it can go on with what is here.
    fn accept(&mut self, session: Session) -> Result<Session, Error> {
        let Session { route, relay, epoch, .. } = &session;
        let earliest = self.inner.served.lock().earliest(Instant::now(), &self.slot.id);
        if *epoch < earliest {
            return Err(Error::StaleEpoch { found: epoch.0, known: earliest.0 });
        }
        self.receiver.accept(self.now_ms(), session.upstream(), *epoch)?;
        self.subscribed = *epoch;
        self.slot.is_cut_off.send_if_modified(std::mem::take);
        info!(?route, ?relay, %epoch, "subscribed");
        Ok(session)
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// Ends when placement has another epoch than `epoch`. One that forgets the room, or a control plane
/// without a leader, stops nothing.
async fn moved(watch: &mut RoomWatch, epoch: wire::Epoch) {
    while watch.changed().await.placement.is_none_or(|now| now.epoch <= epoch) {}
}

fn home_of(grant: &Grant) -> Target {
    (grant.home.clone(), grant.home_addr)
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
