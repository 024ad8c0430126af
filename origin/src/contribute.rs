//! Each push on its way to its room's home: on this node or on another, and on to the next.
//!
//! In: a push that this node has accepted. Out: its messages to the room's home, in process or on one ordered stream
//! ([`home`] is the other end). When the home is lost or moves, the publisher's connection stays: the [`Relay`] sends
//! the next home what that one lacks of the last seconds, which [`Replay`] keeps. In a move, both homes get the push
//! until the new one takes over.
//!
//! Does not decide which push has the room: the home does.

pub(crate) mod codec;
pub(crate) mod home;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::{Reason, Refusal};
use bytes::Bytes;
use cluster::{Grant, RoomWatch};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, debug, info, info_span, warn};
use transport::signal::Signal;
use wire::contribute::{
    Admission, Ahead, Contribute, MAX_CONTROL_BYTES, PushDetails, PushPriority, Reply, StopReason,
};
use wire::links::Links;
use wire::service::StreamKind;
use wire::stream::{Receiver, Sender};
use wire::trace::Operation;
use wire::version::V0_3;
use wire::{Epoch, Extensible, RoomId};

use self::codec::Encoder;
use crate::error::Error;
use crate::ingest::replay::Replay;
use crate::ingest::{IngestMessage, Intake, Publication, PublisherInfo, Pushed, Undelivered};
use crate::registry::{Place, Registry};
use crate::room::{Room, elapsed_ms};

/// Time limit for a home's answer: as long as it judges an incumbent, and a little more.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for which a room may leave a full queue untouched.
const ROOM_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for which a push is held while its home cannot be reached: placement notices a death and settles well
/// within.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for which a push whose home was lost is held before its encoder is let go.
const REPLACE_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before a home that could not be reached is looked up again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Age of the first message that a new home is sent ahead of its reply: more than the previous home can lack of its last
/// part.
const AHEAD_FROM_MS: u64 = 400;

/// Time for which the publisher is read on after its home is lost. Longer would push messages out of the [`Replay`].
const READ_ON: Duration = Duration::from_secs(1);

/// Carries one push to its home, wherever that goes.
#[derive(Debug)]
pub(crate) struct Relay {
    links: Links,
    rooms: Arc<Registry>,
    room: RoomId,
    watch: RoomWatch,
    /// The publisher, as reported to the home.
    publisher: PublisherInfo,
    replay: Mutex<Replay>,
    /// Notified of each message.
    news: Notify,
    started: Instant,
}

/// The way to a home that has accepted the push.
struct Link {
    way: Way,
    epoch: Epoch,
    /// The first message it wants.
    from: Option<u64>,
    /// The next message, if earlier ones were sent ahead of its reply.
    next: Option<u64>,
}

enum Way {
    /// Into a room of this node.
    Here(Publication),
    /// To another node.
    There(Sender, Receiver, Encoder),
}

/// Ends of a link to a home.
enum Ended {
    /// The publisher is gone.
    Left,
    /// The home ended the push.
    Stopped(Refusal),
    /// The home is lost, or is the home no more.
    Lost,
}

impl Relay {
    /// Offers a push to the home of its room; accepted, it is carried by a task until it ends. Returns the
    /// home's epoch.
    ///
    /// # Errors
    /// The refusal to tell the publisher.
    pub(crate) async fn open(
        links: Links,
        rooms: Arc<Registry>,
        room: RoomId,
        pushed: Pushed,
    ) -> Result<Epoch, Refusal> {
        let Pushed { intake, publisher, .. } = pushed;
        let (watch, started) = (rooms.watch(&room), Instant::now());
        let span = info_span!("push", %room);
        let (replay, news) = Default::default();
        let relay = Self { links, rooms, room, watch, publisher, replay, news, started };
        let link = relay.find_home(SETTLE_TIMEOUT, None).instrument(span.clone()).await?;
        let epoch = link.epoch;
        tokio::spawn(relay.run(intake, link).instrument(span));
        Ok(epoch)
    }

    async fn run(self, mut intake: Intake, mut link: Link) {
        while let Some(next) = self.follow(&mut intake, link).await {
            match next {
                Ok(next) => link = next,
                Err(refusal) => return intake.kick(refusal),
            }
        }
    }

    /// Carries the push over `link` until there is a link to another home. None if the publisher has left.
    async fn follow(&self, intake: &mut Intake, mut link: Link) -> Option<Result<Link, Refusal>> {
        let (epoch, lost) = (link.epoch, CancellationToken::new());
        let (mut watch, is_lost) = (self.rooms.watch(&self.room), lost.clone());
        let mut next = pin!(async {
            let change = async move { is_lost.run_until_cancelled(moved(&mut watch, epoch)).await };
            Signal::new(change).await;
            // Boxed: most pushes never need it.
            Box::pin(self.resume(epoch)).await
        });
        let ended = tokio::select! {
            biased;
            next = &mut next => return Some(next),
            ended = self.carry(intake, &mut link) => ended,
        };
        match ended {
            Ended::Left if self.later_grant(epoch).is_none() => {
                match link.way {
                    Way::Here(publication) => publication.end(intake.end()),
                    Way::There(mut sender, ..) => sender.finish(),
                }
                return None;
            }
            Ended::Stopped(refusal) => return Some(Err(refusal)),
            Ended::Left | Ended::Lost => info!(%epoch, "home lost; push continues"),
        }
        drop(link);
        lost.cancel();
        let reading = async {
            while let Some(message) = intake.recv().await {
                self.keep(message);
            }
        };
        tokio::select! {
            biased;
            next = &mut next => Some(next),
            _ = timeout(READ_ON, reading) => Some(next.await),
        }
    }

    /// Finds the home that follows the one of `epoch`.
    async fn resume(&self, epoch: Epoch) -> Result<Link, Refusal> {
        let mut span = self.rooms.trace(Operation::PushResume, &self.room);
        span.attribute("tidewater.previous_epoch", epoch);
        let found = self.find_home(REPLACE_TIMEOUT, Some(epoch)).await;
        match &found {
            Ok(next) => {
                info!(epoch = %next.epoch, from = next.from, "push continued at another home");
                span.set_epoch(next.epoch);
            }
            Err(refusal) => warn!(reason = refusal.reason.label(), "push lost its room"),
        }
        span.finish(found.as_ref().err().map(|refusal| refusal.reason.label()));
        found
    }

    fn keep(&self, message: IngestMessage) {
        self.replay.lock().push(elapsed_ms(self.started), message);
        self.news.notify_waiters();
    }

    /// Sends what the home lacks, then what comes, until one side ends it.
    async fn carry(&self, intake: &mut Intake, link: &mut Link) -> Ended {
        let lacking = match link.next {
            Some(next) => self.replay.lock().after(next),
            None => self.replay.lock().from(link.from),
        };
        for message in lacking {
            if let Some(ended) = send(&mut link.way, message).await {
                return ended;
            }
        }
        loop {
            let message = tokio::select! {
                biased;
                ended = ended(&mut link.way) => return ended,
                message = intake.recv() => message,
            };
            let Some(message) = message else { return Ended::Left };
            self.keep(message.clone());
            if let Some(ended) = send(&mut link.way, message).await {
                return ended;
            }
        }
    }

    /// Finds the home that takes the push, asking placement again until there is one.
    /// `previous` is the epoch of the home that has had it, if one has.
    async fn find_home(&self, within: Duration, previous: Option<Epoch>) -> Result<Link, Refusal> {
        let (give_up, is_new) = (Instant::now() + within, previous.is_none());
        // Saves the first attempt a request to the leader.
        let mut known = previous.and_then(|epoch| self.elsewhere(epoch));
        loop {
            let place = match known.take() {
                Some(place) => Ok(place),
                None => self.rooms.activate(&self.room, Some(&self.publisher.ingest)).await,
            };
            // A room that has moved is served here until its next home takes over.
            let place = place.map(|place| match &place {
                Place::Here(room) => self.elsewhere(room.epoch()).unwrap_or(place),
                Place::There(_) => place,
            });
            let refusal = match place {
                // Cut off from the leader, this node may be the home no more: it keeps the publisher
                // that it has and takes no other.
                Ok(Place::Here(_)) if is_new && !self.rooms.sees_leader() => {
                    let why = "this node cannot reach the control plane; publish to another node";
                    Refusal::unavailable(why)
                }
                // Placement is known before the room here has been given up: entering it would end at once.
                Ok(Place::Here(room)) if self.later_grant(room.epoch()).is_some() => {
                    Refusal::unavailable(
                        "the room is moving to another node; try again in a moment",
                    )
                }
                Ok(Place::Here(room)) => match self.enter(&room, !is_new).await {
                    // A room that closed in this very moment has a successor.
                    Err(refusal) if room.closed().is_cancelled() => refusal,
                    entered => return entered,
                },
                Ok(Place::There(grant)) => {
                    let (home, epoch) = (grant.home.clone(), grant.epoch);
                    let mut watch = self.rooms.watch(&self.room);
                    let offered = tokio::select! {
                        biased;
                        () = moved(&mut watch, epoch) => {
                            known = self.elsewhere(epoch);
                            continue;
                        }
                        offered = self.offer(&grant, !is_new) => offered,
                    };
                    match offered {
                        Ok(Ok(link)) => {
                            info!(%home, %epoch, "push forwarded to the home");
                            return Ok(link);
                        }
                        Ok(Err(refusal)) if refusal.reason != Reason::Unavailable => {
                            return Err(refusal);
                        }
                        Ok(Err(refusal)) => refusal,
                        Err(error) => {
                            debug!(%home, %epoch, %error, "home not reached");
                            let why = "the room's home cannot be reached; try again in a moment";
                            Refusal::unavailable(why)
                        }
                    }
                }
                Err(refusal) => refusal,
            };
            if Instant::now() > give_up {
                warn!(reason = refusal.description, "no home accepts the push");
                return Err(refusal);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The room's grant, if it is known to have a later epoch than `epoch`.
    fn later_grant(&self, epoch: Epoch) -> Option<Grant> {
        self.watch.current()?.placement.filter(|grant| grant.epoch > epoch)
    }

    /// The same, if it names another node.
    fn elsewhere(&self, epoch: Epoch) -> Option<Place> {
        self.later_grant(epoch)
            .filter(|grant| grant.home != self.publisher.ingest)
            .map(Place::There)
    }

    /// Contends for a room of this node.
    async fn enter(&self, room: &Arc<Room>, has_past: bool) -> Result<Link, Refusal> {
        let (publication, intake) = Publication::new();
        let pushed = Pushed { intake, publisher: self.publisher.clone(), has_past };
        let from = room.publish(pushed).await?;
        Ok(Link { way: Way::Here(publication), epoch: room.epoch(), from, next: None })
    }

    /// Offers the push to a home elsewhere. The outer error is one of the way there.
    async fn offer(&self, grant: &Grant, has_past: bool) -> Result<Result<Link, Refusal>, Error> {
        let peer = self.links.get(&grant.home, grant.home_addr).await?;
        let (mut sender, mut receiver) = peer.open_bi(StreamKind::Contribute).await?;
        let ask = Contribute {
            room: self.room.clone(),
            epoch: grant.epoch,
            source: self.publisher.source,
            encoder: self.publisher.encoder.clone(),
            since_unix_ms: self.publisher.since_unix_ms,
            publish: self.publisher.publish,
        };
        sender.write_message(&ask).await?;
        sender.write_message(&PushPriority { since_unix_s: self.publisher.priority }).await?;
        if peer.version() >= Admission::SINCE {
            sender.write_message(&self.publisher.admission).await?;
        }
        let mut ahead = Ahead::default();
        if peer.version() >= V0_3 {
            let since_ms = elapsed_ms(self.started).saturating_sub(AHEAD_FROM_MS);
            ahead.first = has_past.then(|| self.replay.lock().first_since(since_ms));
            sender.write_message(&ahead).await?;
            sender.write_message(&Extensible(PushDetails::clone(&self.publisher.details))).await?;
        }
        sender.carry_source();
        let (mut encoder, replied) = (Encoder::new(peer.version()), CancellationToken::new());
        let reply = async {
            let reply = receiver.read_response(MAX_CONTROL_BYTES, REPLY_TIMEOUT).await;
            replied.cancel();
            match reply {
                Ok(Reply::Accepted { from }) => Ok(from),
                other => Err(other),
            }
        };
        let sent = async { Ok(self.send_ahead(ahead, &mut sender, &mut encoder, &replied).await) };
        let (from, mut next) = match tokio::try_join!(reply, sent) {
            Ok((from, next)) => (from, next?),
            Err(Ok(Reply::Stop { why, description })) => return Ok(Err(refusal(why, description))),
            Err(Ok(_)) => return Err(Error::NotHome),
            Err(Err(error)) => return Err(error.into()),
        };
        if ahead.is_discarded(from) {
            sender.write_frame(Bytes::new()).await?;
            next = None;
        }
        Ok(Ok(Link { way: Way::There(sender, receiver, encoder), epoch: grant.epoch, from, next }))
    }

    /// Sends media until the home has replied, so that it has all when it takes over. Returns the next message's number.
    async fn send_ahead(
        &self,
        ahead: Ahead,
        sender: &mut Sender,
        encoder: &mut Encoder,
        replied: &CancellationToken,
    ) -> Result<Option<u64>, wire::Error> {
        let Some(first) = ahead.first else { return Ok(None) };
        let mut next = None;
        loop {
            let news = self.news.notified();
            let messages = {
                let replay = self.replay.lock();
                match next.replace(replay.next()) {
                    Some(next) => replay.after(next),
                    None => replay.from(Some(first)),
                }
            };
            for message in messages {
                sender.write_frame_parts(&encoder.encode(&message)).await?;
            }
            if replied.run_until_cancelled(news).await.is_none() {
                return Ok(next);
            }
        }
    }
}

/// Ends when the room has another epoch than `epoch`.
async fn moved(watch: &mut RoomWatch, epoch: Epoch) {
    let is_later = |placement: Option<Grant>| placement.is_some_and(|grant| grant.epoch > epoch);
    if watch.current().is_some_and(|location| is_later(location.placement)) {
        return;
    }
    while !is_later(watch.changed().await.placement) {}
}

/// Ends when the home ends the push, or is lost.
async fn ended(way: &mut Way) -> Ended {
    match way {
        Way::Here(publication) => {
            let refusal = publication.kicked().await;
            if refusal.reason == Reason::Unavailable {
                Ended::Lost
            } else {
                Ended::Stopped(refusal)
            }
        }
        Way::There(_, receiver, _) => said(receiver).await,
    }
}

async fn said(receiver: &mut Receiver) -> Ended {
    match receiver.read_message::<Reply>(MAX_CONTROL_BYTES).await {
        Ok(Some(Reply::Stop { why, description })) => match refusal(why, description) {
            refusal if refusal.reason == Reason::Unavailable => Ended::Lost,
            refusal => Ended::Stopped(refusal),
        },
        Ok(_) => Ended::Lost,
        Err(error) => {
            debug!(%error, "link to home ended");
            Ended::Lost
        }
    }
}

/// Sends one message, unless the home ends the push or is lost first.
async fn send(way: &mut Way, message: IngestMessage) -> Option<Ended> {
    match way {
        Way::Here(publication) => match publication.send(message, ROOM_TIMEOUT).await {
            Ok(()) => None,
            Err(Undelivered::Kicked(refusal)) if refusal.reason == Reason::Unavailable => {
                Some(Ended::Lost)
            }
            Err(Undelivered::Kicked(refusal)) => Some(Ended::Stopped(refusal)),
            Err(Undelivered::TimedOut) => Some(Ended::Stopped(stalled())),
        },
        Way::There(sender, receiver, encoder) => {
            let parts = encoder.encode(&message);
            // A message cut off in the middle goes with its stream.
            tokio::select! {
                biased;
                sent = sender.write_frame_parts(&parts) => sent.err().map(|error| {
                    debug!(%error, "link to home ended");
                    Ended::Lost
                }),
                ended = said(receiver) => Some(ended),
            }
        }
    }
}

fn stalled() -> Refusal {
    Refusal::unavailable("the room is not accepting media; try again in a moment")
}

/// The home's refusal, as the publisher is told.
fn refusal(why: StopReason, description: String) -> Refusal {
    let reason = match why {
        StopReason::Busy => Reason::Busy,
        StopReason::Replaced => Reason::Replaced,
        StopReason::BadMedia => Reason::BadMedia,
        StopReason::Kicked => Reason::Kicked,
        _ => Reason::Unavailable,
    };
    Refusal { reason, description }
}
