//! The home's side of a push that another node has accepted.
//!
//! In: `Contribute` streams. Out: an ordinary push into the room.

use std::sync::Arc;

use base::{Reason, Refusal};
use tracing::info;
use wire::Extensible;
use wire::contribute::{
    Admission, Ahead, Contribute, MAX_CONTROL_BYTES, MAX_MEDIA_BYTES, PushDetails, PushPriority,
    Reply, StopReason,
};
use wire::endpoint::Peer;
use wire::stream::{Receiver, Sender};
use wire::version::V0_3;

use super::codec::Decoder;
use super::{REPLY_TIMEOUT, ROOM_TIMEOUT, stalled};
use crate::error::Error;
use crate::ingest::{End, Publication, PublisherInfo, Pushed, Undelivered, closing};
use crate::registry::{Place, Registry};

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
    let (ahead, Extensible(details)) = match peer.version() >= V0_3 {
        true => (
            receiver.read_response(MAX_CONTROL_BYTES, REPLY_TIMEOUT).await?,
            receiver.read_response(PushDetails::MAX_BYTES, REPLY_TIMEOUT).await?,
        ),
        false => (Ahead::default(), Extensible(PushDetails::default())),
    };
    let room = match rooms.activate(&asked.room, Some(peer.node())).await {
        // The room has left and returned, and its earlier epoch is still open here.
        Ok(Place::Here(room)) if room.epoch() < asked.epoch => {
            return stop(sender, closing()).await;
        }
        Ok(Place::Here(room)) => room,
        Ok(Place::There(grant)) => {
            let not_home = Reply::NotHome { epoch: grant.epoch, hint: Some(grant.home) };
            sender.write_message(&not_home).await?;
            sender.finish();
            return Ok(());
        }
        Err(refusal) => return stop(sender, refusal).await,
    };
    let (publication, intake) = Publication::new();
    let publisher = PublisherInfo {
        ingest: peer.node().clone(),
        source: asked.source,
        encoder: asked.encoder.chars().filter(|c| !c.is_control()).take(64).collect(),
        since_unix_ms: asked.since_unix_ms,
        publish: asked.publish,
        priority,
        admission,
        details: Arc::new(details),
    };
    let pushed = Pushed { intake, publisher, has_past: ahead.first.is_some() };
    let from = match room.publish(pushed).await {
        Ok(from) => from,
        Err(refusal) => return stop(sender, refusal).await,
    };
    sender.write_message(&Reply::Accepted { from }).await?;
    info!(room = %asked.room, ingest = %peer.node(), from, "push received from another node");
    forward(publication, sender, receiver, ahead.is_discarded(from)).await
}

/// Passes media on to the room. With `is_discarding`, that begins after the first empty frame.
async fn forward(
    mut publication: Publication,
    sender: Sender,
    mut receiver: Receiver,
    mut is_discarding: bool,
) -> Result<(), Error> {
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
        if is_discarding {
            is_discarding = !frame.is_empty();
            continue;
        }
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
