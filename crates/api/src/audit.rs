//! Audit of the API: one event for each call that changes something.
//!
//! In: a call that the guard let through, and its answer. Out: an event of the kind `audit`, kept where all events
//! are: caller, operation, target and result. Never a body, a query or a header, where secrets are.

use std::net::IpAddr;

use axum::response::Response;
use base::clock;
use http::Method;
use serde_json::json;
use wire::{
    RoomId,
    events::{ClientInfo, ClientKind, Detail, Event, EventKind, Id},
    node_api::clip,
};

use super::{AdminState, guard::Principal};

/// Subject of a call, where its path does not name it; handlers put it into their answers.
#[derive(Debug, Clone)]
pub(super) struct Subject(pub(super) String);

/// Keeps a call. The future resolves when its event is on disk.
pub(super) fn record(
    state: &AdminState,
    principal: &Principal,
    from: IpAddr,
    method: &Method,
    path: &str,
    answer: &Response,
) -> Option<impl Future<Output = ()> + use<>> {
    if method == Method::GET || method == Method::HEAD {
        return None;
    }
    let subject = answer.extensions().get::<Subject>().map(|subject| subject.0.as_str());
    let detail = json!({
        "method": method.as_str(),
        "path": clip(path),
        "status": answer.status().as_u16(),
        "token": principal.token,
        "subject": subject.map(clip),
    });
    let region = state.config.borrow().node.region.clone();
    state.audit.emit(Event {
        kind: EventKind::AUDIT,
        at_unix_ms: clock::unix_ms(),
        room: room_of_path(path),
        user: Id::clip(&principal.name),
        client_info: ClientInfo::new(region, ClientKind::SERVER, from),
        detail: Detail::clip(&detail.to_string()),
    });
    let recorder = state.audit.clone();
    Some(async move { recorder.sync().await })
}

/// The room that a path names.
fn room_of_path(path: &str) -> Option<RoomId> {
    let mut parts = path.strip_prefix("/api/v1/rooms/")?.split('/');
    RoomId::new(parts.next()?, parts.next()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_read_from_path() {
        let room = RoomId::parse("live/c").ok();
        assert_eq!(room_of_path("/api/v1/rooms/live/c"), room);
        assert_eq!(room_of_path("/api/v1/rooms/live/c/push/forbid"), room);
        assert_eq!(room_of_path("/api/v1/rooms"), None);
        assert_eq!(room_of_path("/api/v1/keys/live/c"), None);
    }
}
