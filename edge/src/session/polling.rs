//! Viewers without a connection of their own: those of HLS and of recordings.
//!
//! Their session is inferred from playlist requests with the same [`key`]. Each request passes through here once, and
//! renews the seat, the webhook's decision, the room's count and the watch time. These expire separately, at the times
//! that the manual gives for them.

use std::net::IpAddr;
use std::time::Duration;

use auth::limits::Operation;
use base::Protocol;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::seats::ConnectionSession;
use super::viewer::key;
use super::{Sessions, ViewError, Viewer, client_kind};
use crate::room::{Room, RoomState, Viewing};

/// Interval at which the fast path counts a viewer: the shortest window is ten seconds.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// The viewer that last requested a playlist on a connection.
#[derive(Debug, Default)]
pub(crate) struct LastPoll {
    seat: ConnectionSession,
    /// Its protocol and key, and when the fast path last counted it.
    counted: Mutex<Option<(Protocol, u64, Instant)>>,
}

/// A guest's request for a shared playlist.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GuestPoll<'a> {
    pub(crate) protocol: Protocol,
    pub(crate) address: IpAddr,
    pub(crate) query: &'a str,
    pub(crate) agent: &'a [u8],
    pub(crate) at: Instant,
}

/// Kinds of access to a room's recordings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordingAccess {
    /// Which recordings exist.
    Listing,
    /// A playlist, chat or a thumbnail.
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
        let key = seats.key(&feed.room, self.key);
        let has_seat = if is_entry {
            seats.continue_connection(&last.seat, key)
        } else {
            seats.continue_session(&last.seat, key)
        };
        let ticket = if has_seat { None } else { Some(self.reserve().await?) };
        self.sessions.rooms.demand(feed).await;
        let began = Instant::now();
        let room = self.open().await?;
        self.sessions.webhooks.poll(self.play(), self.key).await?;
        if let Some(ticket) = ticket {
            seats.begin_session(ticket, &last.seat, key);
        }
        Ok((room, began))
    }

    /// Admits a request for a recording.
    pub(crate) async fn access(&self, access: RecordingAccess) -> Result<(), ViewError> {
        if access != RecordingAccess::Listing {
            self.sessions.webhooks.poll(self.play(), self.key).await?;
        }
        if access == RecordingAccess::Download {
            let address = self.sessions.config.limits.address(self.request.peer.ip());
            self.sessions.charge(Operation::Join, &[address])?;
        }
        Ok(())
    }

    /// Counts a request for a media playlist of `room`.
    pub(crate) fn count(&self, room: &Room, protocol: Protocol) {
        self.sessions.count(room, self.key, audience::Viewer { protocol, ..self.audience() });
    }
}

impl Sessions {
    /// Whether playlist requests need neither credentials nor a webhook, so that [`Self::poll_again`] applies.
    pub(crate) fn is_open_to_all(&self) -> bool {
        self.config.allow_guests.are_allowed() && !self.webhooks.is_on()
    }

    /// [`Viewer::poll`] and [`Viewer::count`] without waiting, for a guest that has a seat. Returns whether it has one.
    pub(crate) fn poll_again(&self, last: &LastPoll, room: &Room, poll: GuestPoll<'_>) -> bool {
        let GuestPoll { protocol, address, query, agent, at } = poll;
        let key = key(address, query, agent);
        if !self.seats.continue_session(&last.seat, self.seats.key(&room.id().room, key)) {
            return false;
        }
        if last.is_due(protocol, key, at) {
            let client = client_kind(agent);
            self.count(room, key, audience::Viewer { protocol, client, address, user: None });
        }
        true
    }

    fn count(&self, room: &Room, key: u64, viewer: audience::Viewer<'_>) {
        room.saw((viewer.protocol, viewer.client), key);
        if let Some(tracker) = &self.config.audience
            && RoomState::of(&room.feed().manifest()) != RoomState::Idle
        {
            tracker.poll(&room.id().room, key, viewer);
        }
    }
}

impl LastPoll {
    fn is_due(&self, protocol: Protocol, key: u64, now: Instant) -> bool {
        let mut counted = self.counted.lock();
        let is_recent = counted.is_some_and(|(how, who, when)| {
            (how, who) == (protocol, key) && now.saturating_duration_since(when) < COUNT_EVERY
        });
        if !is_recent {
            *counted = Some((protocol, key, now));
        }
        !is_recent
    }
}
