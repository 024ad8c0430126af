//! Viewers without a connection of their own: those of HLS and of recordings.
//!
//! Their session is inferred from playlist requests with the same [`key`](super::viewer::key). Each request passes through here once, and
//! renews the seat, the webhook's decision, the room's count and the watch time. These expire separately, at the times
//! that the manual gives for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use auth::limits::Operation;
use base::Protocol;
use media::playlist::query;
use parking_lot::Mutex;
use tokio::time::Instant;
use wire::events::ClientKind;
use wire::sessions::Step;

use super::roster::Occupant;
use super::seats::ConnectionSession;
use super::{ViewError, Viewer};
use crate::query::Query;
use crate::room::{Room, RoomAudience, Viewing};

/// The viewer that last requested a playlist on a connection. Dropped with the connection, it ends the visit.
#[derive(Debug, Default)]
pub(crate) struct LastPoll {
    seat: ConnectionSession,
    counted: Mutex<Option<Counted>>,
    /// Its player is about to measure its link.
    speeds_up: AtomicBool,
}

#[derive(Debug)]
struct Counted {
    audience: Arc<RoomAudience>,
    key: u64,
    client: ClientKind,
    /// Whether the player reuses the connection. Otherwise its close does not mean that the player has stopped.
    is_reused: bool,
}

/// Kinds of access to a room's recordings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordingAccess {
    /// Which recordings exist.
    Listing,
    /// Chat or a thumbnail.
    Preview,
    /// A playlist.
    Playback,
    /// A clip as one file.
    Download,
}

impl Viewer<'_> {
    /// Admits a request for a live playlist. Returns the room, and the time from which the viewer has waited for it.
    ///
    /// Players request the entry playlist once, so there a known key on another connection is another player.
    pub(crate) async fn poll(
        &self,
        last: &LastPoll,
        is_entry: bool,
    ) -> Result<(Viewing, Instant), ViewError> {
        let (seats, feed) = (&self.sessions.seats, &self.request.feed);
        let key = seats.key(&feed.room, self.player_key);
        let has_seat = if is_entry {
            seats.continue_connection(&last.seat, key) && !last.is_disconnected()
        } else {
            seats.continue_session(&last.seat, key)
        };
        if has_seat && last.is_disconnected() {
            return Err(ViewError::Denied("disconnected by the operator".to_owned()));
        }
        let ticket = if has_seat { None } else { Some(self.reserve().await?) };
        self.sessions.rooms.demand(feed).await;
        let began = Instant::now();
        let room = self.open().await?;
        let share = if has_seat { None } else { self.reserve_bandwidth(&room)? };
        let session = self.sessions.webhooks.poll(self.play()).await?;
        self.limit(Step::Look).await?;
        if let Some(ticket) = ticket {
            let seat = seats.take(ticket, share);
            seat.occupy(Occupant::new(self, session));
            seats.begin_session(seat, &last.seat, key);
        }
        Ok((room, began))
    }

    /// [`Self::poll`] for a media playlist of an open room. Returns false if that would wait or fail.
    pub(crate) fn may_poll_now(&self, last: &LastPoll) -> bool {
        let seats = &self.sessions.seats;
        seats.continue_session(&last.seat, seats.key(&self.request.feed.room, self.player_key))
            && !last.is_disconnected()
            && self.sessions.webhooks.is_polling(self.play())
            && self.claim(Step::Look).is_none_or(|claim| self.sessions.limits.has(claim))
    }

    /// Admits a request for a recording.
    pub(crate) async fn access(&self, access: RecordingAccess) -> Result<(), ViewError> {
        if access == RecordingAccess::Listing {
            return self.check().await;
        }
        self.sessions.webhooks.poll(self.play()).await?;
        match access {
            RecordingAccess::Listing | RecordingAccess::Preview => Ok(()),
            RecordingAccess::Playback => self.limit(Step::Look).await,
            RecordingAccess::Download => {
                let address = self.sessions.config.limits.address(self.request.peer.ip());
                self.sessions.charge(Operation::Join, &[address])?;
                self.limit(Step::Begin).await
            }
        }
    }

    /// Admits a request that is neither for a playlist nor for media.
    pub(crate) async fn check(&self) -> Result<(), ViewError> {
        self.sessions.webhooks.check(self.play()).await
    }

    /// Admits a request for a segment or part.
    pub(crate) async fn fetch(&self) -> Result<(), ViewError> {
        if self.may_fetch_now() {
            return Ok(());
        }
        // Boxed: requests of admitted viewers must stay small.
        Box::pin(async {
            self.check().await?;
            self.limit(Step::Begin).await
        })
        .await
    }

    /// Whether [`Self::fetch`] would succeed without waiting.
    pub(crate) fn may_fetch_now(&self) -> bool {
        self.sessions.webhooks.is_checked(self.play())
            && self.claim(Step::Begin).is_none_or(|claim| self.sessions.limits.has(claim))
    }

    async fn limit(&self, step: Step) -> Result<(), ViewError> {
        match self.claim(step) {
            Some(claim) => Box::pin(self.sessions.limits.poll(claim)).await,
            None => Ok(()),
        }
    }

    /// Counts a request for a media playlist of `room`, unless it is a probe.
    pub(crate) fn count(&self, last: &LastPoll, room: &Room, protocol: Protocol) {
        let query = Query::new(Some(self.request.credentials.query));
        if protocol == Protocol::HLS
            && let Some(probe) = query.get(query::PROBE)
        {
            return last.speeds_up.store(probe == "rate", Ordering::Relaxed);
        }
        let key = self.player_key;
        let viewer = match last.reuse(room, key) {
            Some(client) => self.audience_as(client),
            None => {
                let viewer = self.audience();
                last.begin(room, key, viewer.client);
                viewer
            }
        };
        room.saw(key, audience::Viewer { protocol, ..viewer });
    }

    /// Notes that its player has sent a report.
    pub(crate) fn touch(&self, room: &Room) {
        room.audience().touch(self.player_key, false);
    }
}

impl LastPoll {
    fn is_disconnected(&self) -> bool {
        self.seat.lock().as_ref().is_some_and(|(_, seat)| seat.is_disconnected())
    }

    /// Whether a measurement of the link has begun since the last call.
    pub(crate) fn take_speed_up(&self) -> bool {
        self.speeds_up.load(Ordering::Relaxed) && self.speeds_up.swap(false, Ordering::Relaxed)
    }

    /// Notes a further request of the same viewer. Returns its kind of program, which is costly to determine.
    fn reuse(&self, room: &Room, key: u64) -> Option<ClientKind> {
        let mut counted = self.counted.lock();
        let is_same =
            |last: &Counted| last.key == key && Arc::ptr_eq(&last.audience, room.audience());
        let last = counted.as_mut().filter(|last| is_same(last))?;
        last.is_reused = true;
        Some(last.client)
    }

    fn begin(&self, room: &Room, key: u64, client: ClientKind) {
        let audience = Arc::clone(room.audience());
        *self.counted.lock() = Some(Counted { audience, key, client, is_reused: false });
    }
}

impl Drop for LastPoll {
    fn drop(&mut self) {
        if let Some(Counted { audience, key, is_reused, .. }) = self.counted.get_mut() {
            audience.touch(*key, *is_reused);
        }
    }
}
