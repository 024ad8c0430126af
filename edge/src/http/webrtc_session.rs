//! Requests to WebRTC sessions. An id names the node that has the session, so any edge can take them.

use wire::RoomId;
use wire::webrtc::{Change, Response, Signal};

use super::App;

/// Passes a request on to the session with this id.
pub(crate) async fn change(app: &App, room: &RoomId, id: &str, change: Change) -> Response {
    let Some((secret, node)) = rtc::signal::split_session_id(id) else {
        return rtc::signal::no_session();
    };
    let signal = Signal::Session { room: room.clone(), secret: secret.to_owned(), change };
    app.rooms.source().signal(Some(node), signal).await
}
