//! A room while it has a subscription: what arrives goes to the receiver, and a better source replaces the current
//! one without a break.
//!
//! Better sources are the region's relay when placement names one, a detour while the home has suspended the room, the
//! home after a detour, and the new home in a planned move.

use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::Grant;
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use replication::{End, Error, Event, Input};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tracing::{debug, info};
use wire::NodeId;
use wire::control::NodeState;
use wire::replica::{FromHome, Move};

use super::{Link, Opening, home_of};
use crate::upstream::choice::{BackOff, jittered};
use crate::upstream::detour::Cause;
use crate::upstream::session::{Route, Session};
use crate::upstream::viewers::Viewers;
use crate::upstream::{Phase, Slot};

/// Interval of reports of refused viewers, and of attempts to return from a detour. Longer than players wait between
/// retries, so that each report has them all.
const REVIEW_INTERVAL: Duration = Duration::from_secs(3);
/// The same on a detour around a slow path, which must end quickly if it displaces other rooms.
const SLOW_DETOUR_REVIEW_INTERVAL: Duration = Duration::from_millis(150);

/// Time for which the last bytes of the previous home are taken. The new home sends them too, but must fetch them first.
const PREVIOUS_HOME_LINGER: Duration = Duration::from_secs(2);

/// The subscription that is followed, and the one that may replace it.
struct Following {
    session: Session,
    viewers: Viewers,
    /// With the relay to avoid if it fails.
    opening: Option<(Option<NodeId>, Opening)>,
    /// The subscription at the new home, which accepts it when it takes over.
    successor: Option<Opening>,
    review_at: Instant,
    /// Whether the last report had refused viewers.
    has_refused: bool,
}

impl Following {
    fn new(session: Session, slot: &Slot) -> Self {
        let (viewers, review_at) = (Viewers::new(slot), next_review(session.route));
        Self { session, viewers, opening: None, successor: None, review_at, has_refused: false }
    }
}

impl Link<'_> {
    /// Follows `session`, and those that replace it, until one of them ends.
    pub(super) async fn follow(&mut self, session: Session) -> Result<End, Error> {
        let mut current = Following::new(session, self.slot);
        let mut listeners = self.slot.opus.listeners();
        loop {
            let allowance_ms =
                u64::try_from(current.session.allowance().as_millis()).unwrap_or_default();
            self.receiver.set_allowance(allowance_ms);
            self.slot.allowance_ms.store(allowance_ms, Ordering::Relaxed);
            let (relay, deadline) = (current.session.relay.clone(), self.deadline());
            let is_detour = matches!(current.session.route, Route::Detour(_));
            self.slot.is_on_detour.store(is_detour, Ordering::Relaxed);
            let is_starved = self.receiver.target().is_starved();
            let may_choose =
                current.opening.is_none() && !is_detour && self.slot.moves.borrow().is_none();
            let has_opus = current.session.has_opus;
            let is_outdated = |count: &usize| (*count > 0) != has_opus;
            let input = tokio::select! {
                input = current.session.next(deadline) => input,
                location = self.watch.changed() => match location.placement {
                    Some(grant) => self.placed(&grant, &current)?,
                    // Placement that forgets the room, or a control plane without a leader, stops
                    // nothing: the home goes on until it says otherwise.
                    None => continue,
                },
                () = current.viewers.due() => {
                    match current.session.report_viewers(current.viewers.take()).await {
                        Ok(()) => continue,
                        Err(error) => Input::Failed(error),
                    }
                }
                () = listeners.wait_for(is_outdated).map(drop) => {
                    match current.session.toggle_opus(self.slot).await {
                        Ok(()) => continue,
                        Err(error) => Input::Failed(error),
                    }
                }
                other = self.choice.other_than(relay.as_ref()), if may_choose => {
                    current.opening = match other {
                        Some(relay) => Some((Some(relay.0.clone()), self.open(Route::Relay, relay))),
                        None => self.open_home(),
                    };
                    continue;
                }
                () = sleep_until(current.review_at), if is_detour || is_starved || current.has_refused => {
                    match self.review(&mut current).await {
                        Ok(()) => continue,
                        Err(error) => Input::Failed(error),
                    }
                }
                (next, opened) = opened(&mut current.opening) => {
                    self.replace(&mut current, next, opened);
                    continue;
                }
                Some(opened) = OptionFuture::from(current.successor.as_mut()) => {
                    self.join_successor(&mut current, opened);
                    continue;
                }
            };
            if let Some(end) = self.take_in(input, &mut current).await?
                && !(end == End::Moved && self.await_successor(&mut current).await)
            {
                return Ok(end);
            }
            if self.receiver.is_finishing() {
                return self.last_bytes().await;
            }
        }
    }

    fn placed(&mut self, grant: &Grant, current: &Following) -> Result<Input, Error> {
        let (mut home, nodes) = (self.slot.home.lock(), self.inner.client.nodes());
        let state = home.as_ref().and_then(|(node, _)| Some(nodes.borrow().get(node)?.state));
        // A home that is down announces no move, even if it still sends.
        if state == Some(NodeState::Down)
            && current.successor.is_none()
            && current.session.route == Route::Home
            && grant.epoch > current.session.epoch
        {
            let _ = self.receiver.handle(self.now_ms(), Input::Placed(grant.epoch))?;
            return Ok(Input::Closed);
        }
        if home.is_none()
            || (current.session.route != Route::Home && grant.epoch > current.session.epoch)
        {
            *home = Some(home_of(grant));
        }
        Ok(Input::Placed(grant.epoch))
    }

    /// Returns whether the room continues at the new home of a planned move.
    async fn await_successor(&mut self, current: &mut Following) -> bool {
        let Some(opening) = current.successor.take() else { return false };
        let opened = opening.await;
        self.join_successor(current, opened)
    }

    fn join_successor(&mut self, current: &mut Following, opened: Result<Session, Error>) -> bool {
        (current.successor, current.opening) = (None, None);
        let Some(previous) = self.replace(current, None, opened) else { return false };
        tokio::spawn(async move {
            sleep(PREVIOUS_HOME_LINGER).await;
            drop(previous);
        });
        true
    }

    fn open_home(&mut self) -> Option<(Option<NodeId>, Opening)> {
        let home = self.slot.home.lock().clone()?;
        Some((None, self.open(Route::Home, home)))
    }

    fn open_detour(&mut self) -> Option<(Option<NodeId>, Opening)> {
        Some((None, Box::pin(self.search(Cause::Slow).map(Ok))))
    }

    /// Returns the session that was replaced, if one was.
    fn replace(
        &mut self,
        current: &mut Following,
        relay: Option<NodeId>,
        opened: Result<Session, Error>,
    ) -> Option<Session> {
        match opened.and_then(|next| self.accept(next)) {
            Ok(next) => {
                if let (Route::Detour(Cause::Slow), Some((home, _))) =
                    (next.route, &*self.slot.home.lock())
                {
                    let last = self.slow_home.take();
                    self.slow_home = Some(BackOff::again(last, home.clone(), Instant::now()));
                }
                (current.review_at, current.has_refused) = (next_review(next.route), false);
                current.viewers.report_again();
                Some(std::mem::replace(&mut current.session, next))
            }
            Err(error) => {
                debug!(?relay, %error, "subscription not replaced");
                relay.into_iter().for_each(|relay| self.choice.back_off(relay));
                None
            }
        }
    }

    /// Reports refused viewers, and looks for a way out of a detour or a suspension.
    async fn review(&mut self, current: &mut Following) -> Result<(), Error> {
        current.review_at = next_review(Route::Home);
        let feed = self.receiver.target().clone();
        if current.opening.is_none() {
            let is_avoided = |node| self.inner.slow_detours.is_avoided(node);
            let is_kept =
                self.slow_home.as_ref().is_some_and(|slow| slow.is_active(Instant::now()))
                    && !current.session.relay.as_ref().is_some_and(is_avoided);
            current.opening = match current.session.route {
                Route::Detour(Cause::Slow) if is_kept => {
                    current.review_at = next_review(current.session.route);
                    None
                }
                Route::Detour(_) => self.open_home(),
                Route::Home if feed.is_starved() => self.open_detour(),
                Route::Home | Route::Relay => None,
            };
        }
        if feed.is_starved() || current.has_refused {
            let refused = feed.take_refused();
            current.has_refused = refused > 0;
            current.session.report_refused(refused).await?;
        }
        Ok(())
    }

    /// Passes on what is new to the receiver. Returns how the session ends, if it does.
    async fn take_in(
        &mut self,
        mut input: Input,
        current: &mut Following,
    ) -> Result<Option<End>, Error> {
        let (route, relay) = (current.session.route, current.session.relay.clone());
        match &mut input {
            Input::Message(FromHome::Beat { subscribers, .. }) => {
                // A home that takes the room over waits for so many: those behind this edge come, too.
                let behind = self.slot.subscribers.load(Ordering::Relaxed);
                *subscribers =
                    subscribers.saturating_add(u32::try_from(behind).unwrap_or(u32::MAX));
            }
            Input::Message(FromHome::Opus(opus)) => self.slot.opus.publish(opus.clone()),
            Input::Message(FromHome::Shortage(shortage)) => {
                let responded = current.session.arbitrate(self.inner, self.slot, *shortage).await;
                input = responded.map_or_else(Input::Failed, |()| input);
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
                if is_stalled {
                    self.avoid(route, relay);
                }
            }
            Event::Suspended => {
                info!(?route, "room suspended; the link lacks capacity");
                self.slot.is_cut_off.send_replace(true);
                self.avoid(route, relay);
                if route == Route::Home && current.opening.is_none() {
                    current.opening = self.open_detour();
                }
            }
            Event::Resumed => {
                info!("room resumed");
                self.slot.is_cut_off.send_replace(false);
                current.opening = None;
            }
            Event::Moving(progress) => {
                self.slot.moves.send_replace(Some(Move::Announced));
                if let Move::Ready(home, address) = progress {
                    *self.slot.home.lock() = Some((home.clone(), address));
                    current.successor = Some(self.open(Route::Home, (home, address)));
                }
            }
            Event::Arrived => drop(self.slot.moves.send_replace(None)),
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

    /// Avoids an edge that does not deliver the room in time.
    fn avoid(&mut self, route: Route, relay: Option<NodeId>) {
        match (route, relay) {
            (Route::Relay, Some(relay)) => {
                info!(%relay, "regional relay stalled; returning to the home");
                self.choice.back_off(relay);
            }
            (Route::Detour(_), Some(relay)) => self.inner.slow_detours.avoid(&relay),
            _ => {}
        }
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

    /// Time at which the receiver wants to be asked again.
    fn deadline(&self) -> Instant {
        let due_ms = self.receiver.deadline_ms().unwrap_or_else(|| self.now_ms());
        self.started + Duration::from_millis(due_ms)
    }
}

fn next_review(route: Route) -> Instant {
    let is_slow = route == Route::Detour(Cause::Slow);
    Instant::now() + jittered(if is_slow { SLOW_DETOUR_REVIEW_INTERVAL } else { REVIEW_INTERVAL })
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
