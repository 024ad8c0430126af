//! One subscription to a room, at its home or at a regional relay.
//!
//! In: the node to ask, and the position of this edge. Out: what that node sends, as [`Input`]s for the room's
//! [`replication::Receiver`], and its bytes in the room's feed. Both kinds of node speak the same protocol.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use media::feed::Feed;
use replication::{Error, Input, Upstream};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use wire::audience::{Audience, Count, MAX_COUNTS};
use wire::replica::{FromEdge, FromHome, MAX_CONTROL_BYTES, Resume, Shortage, Subscribe, Verdict};
use wire::service::StreamKind;
use wire::stream::{Receiver, Sender};
use wire::version::{V0_2, V0_3};
use wire::{Epoch, NodeId, Peer, Region};

use super::choice::{RoleGuard, Target};
use super::detour::Cause;
use super::sink::SinkGuard;
use super::{Inner, Slot, arbiter, regional_relay, webrtc};

/// Time limit for a home to accept: it may be one that takes the room over, and waits for its subscribers' part of
/// the stream.
const HOME_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Time limit for a regional relay: the home is there as well.
const RELAY_ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for a connection to a relay, before the home is used. The dial continues, for the next attempt.
const RELAY_DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Silence on a subscription after which its connection is checked for signs of life.
const OVERDUE: Duration = Duration::from_millis(400);

/// Time for that check to report before the subscription times out.
const CHECK_MARGIN: Duration = Duration::from_millis(50);

/// Kinds of source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Home,
    /// The relay that placement names for the region.
    Relay,
    /// Another edge, in place of a bad path to the home.
    Detour(Cause),
}

/// A subscription that was accepted. Dropping it ends it.
pub(super) struct Session {
    pub(super) route: Route,
    /// The edge that serves it, unless the home does.
    pub(super) relay: Option<NodeId>,
    /// The epoch that is served.
    pub(super) epoch: Epoch,
    peer: Arc<Peer>,
    heard: Instant,
    /// The check for signs of life that is under way.
    check: Option<BoxFuture<'static, bool>>,
    /// Region of this edge.
    region: Region,
    sender: Sender,
    receiver: Receiver,
    /// Whether Opus has been requested.
    pub(super) has_opus: bool,
    older_opus: Option<AbortOnDropHandle<()>>,
    /// The last one that the node was told.
    verdict: Verdict,
    _sink: SinkGuard,
    _role: Option<RoleGuard>,
}

/// Subscribes to the room of `slot` at `target`; the bytes go into `feed`.
///
/// # Errors
/// When the node cannot be reached, or declines.
pub(super) async fn open(
    inner: Arc<Inner>,
    slot: Arc<Slot>,
    feed: Feed,
    resume: Option<Resume>,
    route: Route,
    target: Target,
) -> Result<Session, Error> {
    let (node, address) = target;
    let is_relay = route != Route::Home;
    let (kind, answer_timeout) = match route {
        Route::Home => (StreamKind::Subscribe, HOME_ANSWER_TIMEOUT),
        Route::Relay => (StreamKind::Relay, RELAY_ANSWER_TIMEOUT),
        Route::Detour(_) => (StreamKind::Relay, regional_relay::OPEN_TIMEOUT),
    };
    let role = is_relay.then(|| slot.role.use_relay().ok_or(Error::NotServed)).transpose()?;
    let peer = match route {
        // A relay that is closed, or in another network, saves nothing through a bypass.
        Route::Relay => {
            let links = inner.links.direct();
            links.within(&node, RELAY_DIAL_TIMEOUT, links.get(&node, address)).await??
        }
        Route::Home | Route::Detour(_) => inner.links.get(&node, address).await?,
    };
    let (mut sender, mut receiver) = peer.open_bi(kind).await?;
    let subscription = inner.subscription_id();
    let sink = inner.sinks.register(subscription, node.clone(), feed);
    let id = slot.id.clone();
    sender.write_message(&Subscribe { feed: id, subscription, resume }).await?;
    // Before the response, so that a change of the source costs no packets.
    let has_opus = peer.version() >= V0_3 && *slot.opus.listeners().borrow() > 0;
    if has_opus {
        sender.write_message(&FromEdge::WantsOpus(true)).await?;
    }
    let epoch = match receiver.read_response(MAX_CONTROL_BYTES, answer_timeout).await? {
        FromHome::Accepted { epoch } => epoch,
        FromHome::Busy => return Err(Error::Busy),
        _ => return Err(Error::NotServed),
    };
    Ok(Session {
        route,
        relay: is_relay.then_some(node),
        epoch,
        peer,
        heard: Instant::now(),
        check: None,
        region: inner.client.region().clone(),
        sender,
        receiver,
        has_opus,
        older_opus: None,
        verdict: Verdict::Competes,
        _sink: sink,
        _role: role,
    })
}

impl Session {
    /// Kind of the node that serves this.
    pub(super) fn upstream(&self) -> Upstream {
        if self.relay.is_some() { Upstream::RegionalRelay } else { Upstream::Home }
    }

    /// Time that the path adds to the receiver's time limits.
    pub(super) fn allowance(&self) -> Duration {
        self.peer.patience(CHECK_MARGIN)
    }

    /// The node's next message, or what else comes until `deadline`. Cancel-safe.
    pub(super) async fn next(&mut self, deadline: Instant) -> Input {
        // A relay of a released build stays silent when it has lost the home.
        let may_be_busy = self.route == Route::Home || self.peer.version() >= V0_2;
        let (peer, check, overdue) = (&self.peer, &mut self.check, self.heard + OVERDUE);
        let is_alive = async {
            sleep_until(overdue).await;
            loop {
                let peer = Arc::clone(peer);
                let start = || Box::pin(async move { peer.is_responsive().await }) as _;
                if check.get_or_insert_with(start).await {
                    return;
                }
                *check = None;
            }
        };
        let input = tokio::select! {
            biased;
            message = self.receiver.read_message::<FromHome>(MAX_CONTROL_BYTES) => match message {
                Ok(Some(message)) => Input::Message(message),
                Ok(None) => Input::Closed,
                Err(error) => Input::Failed(error.into()),
            },
            () = is_alive, if may_be_busy => Input::Alive,
            () = sleep_until(deadline) => return Input::Deadline,
        };
        self.check = None;
        // After a sign of life the next check begins at once.
        if !matches!(input, Input::Alive) {
            self.heard = Instant::now();
        }
        input
    }

    /// Requests Opus, or ends it if it has been requested.
    ///
    /// # Errors
    /// When the stream breaks.
    pub(super) async fn toggle_opus(&mut self, slot: &Arc<Slot>) -> Result<(), Error> {
        self.has_opus = !self.has_opus;
        if !self.has_opus {
            slot.opus.set_status(None);
        }
        if self.peer.version() >= V0_3 {
            return Ok(self.sender.write_message(&FromEdge::WantsOpus(self.has_opus)).await?);
        }
        let follow = || tokio::spawn(webrtc::follow_older_opus(Arc::clone(slot)));
        self.older_opus = self.has_opus.then(follow).map(AbortOnDropHandle::new);
        Ok(())
    }

    /// Passes a report of the node to the [`arbiter`], and responds if the decision on the room has changed. Detours
    /// around a slow path take no part: they end when they displace other rooms.
    ///
    /// # Errors
    /// When the stream breaks.
    pub(super) async fn arbitrate(
        &mut self,
        inner: &Arc<Inner>,
        slot: &Slot,
        shortage: Shortage,
    ) -> Result<(), Error> {
        if self.route == Route::Detour(Cause::Slow) {
            return Ok(());
        }
        arbiter::report(inner, slot, &self.peer, shortage);
        let verdict = slot.standing.verdict();
        if std::mem::replace(&mut self.verdict, verdict) != verdict {
            self.sender.write_message(&FromEdge::Verdict(verdict)).await?;
        }
        Ok(())
    }

    /// Reports the viewers that were refused while the room was suspended.
    ///
    /// # Errors
    /// When the stream breaks.
    pub(super) async fn report_refused(&mut self, count: usize) -> Result<(), Error> {
        Ok(self.sender.write_message(&FromEdge::Refused(count as u64)).await?)
    }

    /// Reports the viewers.
    ///
    /// # Errors
    /// When the stream breaks.
    pub(super) async fn report_viewers(&mut self, mut counts: Vec<Count>) -> Result<(), Error> {
        counts.truncate(MAX_COUNTS);
        let message = FromEdge::Audience(Audience { region: self.region.clone(), counts });
        Ok(self.sender.write_message(&message).await?)
    }
}
