//! Lists the viewers of this edge, and disconnects them for an operator.
//!
//! A polling viewer has no connection to close. Its media playlists are refused until it starts again, which causes
//! another `on_play`.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use base::{Protocol, RoomId};
use wire::node_api::{ListedViewer, MAX_LISTED_VIEWERS, ViewerList, ViewerQuery};

use super::{Sessions, Viewer};

/// The viewer in a seat.
#[derive(Debug)]
pub(super) struct Occupant {
    id: u64,
    /// The room and the viewer, as its webhooks know them.
    key: (RoomId, u64),
    protocol: Protocol,
    address: IpAddr,
    is_disconnected: AtomicBool,
}

impl Occupant {
    /// `session` is that of the viewer in webhooks.
    pub(super) fn new(viewer: &Viewer<'_>, session: Option<u64>) -> Self {
        Self {
            id: session.unwrap_or_else(rand::random),
            key: viewer.sessions.webhooks.session_key(viewer.play()),
            protocol: viewer.request.protocol,
            address: viewer.request.peer.ip().to_canonical(),
            is_disconnected: false.into(),
        }
    }

    pub(super) fn is_disconnected(&self) -> bool {
        self.is_disconnected.load(Relaxed)
    }
}

impl Sessions {
    /// Lists the viewers that `query` selects, and disconnects them if it says so.
    #[must_use]
    pub fn viewers(&self, query: &ViewerQuery) -> ViewerList {
        let mut list = ViewerList::default();
        for seat in self.seats.active() {
            let Some(viewer) = seat.occupant().filter(|it| !it.is_disconnected()) else { continue };
            let Occupant { id, key: (ref room, _), protocol, address, .. } = *viewer;
            if !query.matches(id, room, address) {
                continue;
            }
            if query.disconnect {
                viewer.is_disconnected.store(true, Relaxed);
                if seat.is_polling() {
                    self.webhooks.stop_polling(&viewer.key);
                }
            }
            list.total += 1;
            if list.total <= query.limit.min(MAX_LISTED_VIEWERS) {
                let (room, age_ms) = (room.clone(), seat.age().as_millis() as u64);
                list.viewers.push(ListedViewer { id, room, protocol, address, age_ms });
            }
        }
        list
    }
}
