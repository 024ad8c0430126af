//! Each push on its way to its room's home: on this node or on another, and on to the next.
//!
//! In, at the ingest: a push this node accepted. Out: its messages to the room's home, in process or on one ordered
//! stream. When the home is lost or moves the publisher's connection stays: the [`Relay`] asks placement again and
//! carries on at the next home with what that one lacks of the last seconds, which [`replay`] keeps.
//!
//! In, at the home: `Contribute` streams. Out: an ordinary push into the room ([`receive`]).
//!
//! Does not decide which push has the room: the home does.

pub(crate) mod codec;
pub(crate) mod replay;

use std::sync::Arc;
use std::time::Duration;

use base::{Reason, Refusal};
use cluster::{Grant, RoomWatch};
use tokio::time::{Instant, sleep};
use tracing::{Instrument, debug, info, info_span, warn};
use wire::contribute::{
    Admission, Contribute, MAX_CONTROL_BYTES, MAX_MEDIA_BYTES, PushPriority, Reply, StopReason,
};
use wire::endpoint::Peer;
use wire::links::Links;
use wire::service::StreamKind;
use wire::stream::{Receiver, Sender};
use wire::trace::Operation;
use wire::{Epoch, RoomId};

use self::codec::{Decoder, Encoder};
use self::replay::Replay;
use crate::error::Error;
use crate::ingest::Undelivered;
use crate::ingest::{End, IngestMessage, Intake, Publication};
use crate::ingest::{PublisherInfo, Pushed};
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

/// Carries one push to its home, wherever that goes.
#[derive(Debug)]
pub(crate) struct Relay {
    links: Links,
    rooms: Arc<Registry>,
    room: RoomId,
    watch: RoomWatch,
    /// The publisher, as reported to the home.
    publisher: PublisherInfo,
    replay: Replay,
    started: Instant,
}

/// The way to a home that has accepted the push.
struct Link {
    way: Way,
    epoch: Epoch,
    /// The first message it wants.
    from: Option<u64>,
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
        let Pushed { intake, publisher } = pushed;
        let (watch, started) = (rooms.watch(&room), Instant::now());
        let span = info_span!("push", %room);
        let relay =
            Self { links, rooms, room, watch, publisher, replay: Replay::default(), started };
        let link = relay.find_home(SETTLE_TIMEOUT, true).instrument(span.clone()).await?;
        let epoch = link.epoch;
        tokio::spawn(relay.run(intake, link).instrument(span));
        Ok(epoch)
    }

    async fn run(mut self, mut intake: Intake, mut link: Link) {
        loop {
            match self.carry(&mut intake, &mut link).await {
                Ended::Left => {
                    match link.way {
                        Way::Here(publication) => publication.end(intake.end()),
                        Way::There(mut sender, ..) => sender.finish(),
                    }
                    return;
                }
                Ended::Stopped(refusal) => return intake.kick(refusal),
                Ended::Lost => info!(epoch = %link.epoch, "home lost; push continues"),
            }
            drop(link.way);
            let mut span = self.rooms.trace(Operation::PushResume, &self.room);
            span.attribute("tidewater.previous_epoch", link.epoch);
            match self.find_home(REPLACE_TIMEOUT, false).await {
                Ok(next) => {
                    info!(epoch = %next.epoch, from = next.from, "push continued at another home");
                    span.set_epoch(next.epoch);
                    span.finish(None);
                    link = next;
                }
                Err(refusal) => {
                    warn!(reason = refusal.reason.label(), "push lost its room");
                    span.finish(Some(refusal.reason.label()));
                    return intake.kick(refusal);
                }
            }
        }
    }

    /// Sends what the home lacks, then what comes, until one side ends it.
    async fn carry(&mut self, intake: &mut Intake, link: &mut Link) -> Ended {
        let epoch = link.epoch;
        for message in self.replay.from(link.from) {
            if let Some(ended) = send(&mut link.way, message, &mut self.watch, epoch).await {
                return ended;
            }
        }
        loop {
            let message = tokio::select! {
                biased;
                ended = ended(&mut link.way) => return ended,
                () = moved(&mut self.watch, epoch) => return Ended::Lost,
                message = intake.recv() => message,
            };
            let Some(message) = message else { return Ended::Left };
            self.replay.push(elapsed_ms(self.started), message.clone());
            if let Some(ended) = send(&mut link.way, message, &mut self.watch, epoch).await {
                return ended;
            }
        }
    }

    /// Finds the home that takes the push, asking placement again until there is one.
    /// A new push is one that no home has accepted yet.
    async fn find_home(&self, within: Duration, is_new: bool) -> Result<Link, Refusal> {
        let give_up = Instant::now() + within;
        loop {
            let refusal = match self.rooms.activate(&self.room, Some(&self.publisher.ingest)).await
            {
                // Cut off from the leader, this node may be the home no more: it keeps the publisher
                // that it has and takes no other.
                Ok(Place::Here(_)) if is_new && !self.rooms.sees_leader() => {
                    let why = "this node cannot reach the control plane; publish to another node";
                    Refusal::unavailable(why)
                }
                // Placement is known before the room here has been given up: entering it would end at once.
                Ok(Place::Here(room)) if self.has_moved_on(room.epoch()) => Refusal::unavailable(
                    "the room is moving to another node; try again in a moment",
                ),
                Ok(Place::Here(room)) => match self.enter(&room).await {
                    // A room that closed in this very moment has a successor.
                    Err(refusal) if room.closed().is_cancelled() => refusal,
                    entered => return entered,
                },
                Ok(Place::There(grant)) => {
                    let (home, epoch) = (grant.home.clone(), grant.epoch);
                    let mut watch = self.rooms.watch(&self.room);
                    let offered = tokio::select! {
                        biased;
                        () = moved(&mut watch, epoch) => Err(Error::NotHome),
                        offered = self.offer(&grant) => offered,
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

    /// Whether the room is known to have a later epoch than `epoch`.
    fn has_moved_on(&self, epoch: Epoch) -> bool {
        let location = self.rooms.watch(&self.room).current();
        location.and_then(|location| location.placement).is_some_and(|grant| grant.epoch > epoch)
    }

    /// Contends for a room of this node.
    async fn enter(&self, room: &Arc<Room>) -> Result<Link, Refusal> {
        let (publication, intake) = Publication::new();
        let pushed = Pushed { intake, publisher: self.publisher.clone() };
        let from = room.publish(pushed).await?;
        Ok(Link { way: Way::Here(publication), epoch: room.epoch(), from })
    }

    /// Offers the push to a home elsewhere. The outer error is one of the way there.
    async fn offer(&self, grant: &Grant) -> Result<Result<Link, Refusal>, Error> {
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
        match receiver.read_response(MAX_CONTROL_BYTES, REPLY_TIMEOUT).await? {
            Reply::Accepted { from } => {
                sender.carry_source();
                let way = Way::There(sender, receiver, Encoder::new(peer.version()));
                Ok(Ok(Link { way, epoch: grant.epoch, from }))
            }
            Reply::Stop { why, description } => Ok(Err(refusal(why, description))),
            _ => Err(Error::NotHome),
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
async fn send(
    way: &mut Way,
    message: IngestMessage,
    watch: &mut RoomWatch,
    epoch: Epoch,
) -> Option<Ended> {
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
                () = moved(watch, epoch) => Some(Ended::Lost),
            }
        }
    }
}

/// Takes a push from an ingest node into this home's room, until one side ends it.
///
/// # Errors
/// When the stream breaks or carries what cannot be read.
pub(crate) async fn receive(
    rooms: &Arc<Registry>,
    peer: &Peer,
    mut sender: Sender,
    mut receiver: Receiver,
) -> Result<(), Error> {
    let asked: Contribute = receiver.read_response(MAX_CONTROL_BYTES, REPLY_TIMEOUT).await?;
    let PushPriority { since_unix_s: priority } =
        receiver.read_response(MAX_CONTROL_BYTES, REPLY_TIMEOUT).await?;
    let admission = match peer.version() >= Admission::SINCE {
        true => receiver.read_response(MAX_CONTROL_BYTES, REPLY_TIMEOUT).await?,
        false => Admission::default(),
    };
    let room = match rooms.activate(&asked.room, Some(peer.node())).await {
        Ok(Place::Here(room)) => room,
        Ok(Place::There(grant)) => {
            let not_home = Reply::NotHome { epoch: grant.epoch, hint: Some(grant.home) };
            sender.write_message(&not_home).await?;
            sender.finish();
            return Ok(());
        }
        Err(refusal) => return stop(sender, refusal).await,
    };
    let (mut publication, intake) = Publication::new();
    let publisher = PublisherInfo {
        ingest: peer.node().clone(),
        source: asked.source,
        encoder: asked.encoder.chars().filter(|c| !c.is_control()).take(64).collect(),
        since_unix_ms: asked.since_unix_ms,
        publish: asked.publish,
        priority,
        admission,
    };
    let pushed = Pushed { intake, publisher };
    let from = match room.publish(pushed).await {
        Ok(from) => from,
        Err(refusal) => return stop(sender, refusal).await,
    };
    sender.write_message(&Reply::Accepted { from }).await?;
    info!(room = %asked.room, ingest = %peer.node(), from, "push received from another node");
    let (mut decoder, mut messages) = (Decoder::default(), Vec::new());
    loop {
        let frame = tokio::select! {
            biased;
            refusal = publication.kicked() => return stop(sender, refusal).await,
            frame = receiver.read_frame(MAX_MEDIA_BYTES) => frame?,
        };
        let Some(frame) = frame else {
            publication.end(End::Unpublished);
            return Ok(());
        };
        decoder.decode(frame, &mut messages)?;
        for message in messages.drain(..) {
            match publication.send(message, ROOM_TIMEOUT).await {
                Ok(()) => {}
                Err(Undelivered::Kicked(refusal)) => return stop(sender, refusal).await,
                Err(Undelivered::TimedOut) => {
                    publication.end(End::RoomStalled);
                    return stop(sender, stalled()).await;
                }
            }
        }
    }
}

fn stalled() -> Refusal {
    Refusal::unavailable("the room is not accepting media; try again in a moment")
}

async fn stop(mut sender: Sender, refusal: Refusal) -> Result<(), Error> {
    let why = match refusal.reason {
        Reason::Busy => StopReason::Busy,
        Reason::Replaced => StopReason::Replaced,
        Reason::BadMedia => StopReason::BadMedia,
        Reason::Kicked => StopReason::Kicked,
        _ => StopReason::Unavailable,
    };
    sender.write_message(&Reply::Stop { why, description: refusal.description }).await?;
    sender.finish();
    Ok(())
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
