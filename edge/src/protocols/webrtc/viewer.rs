//! The admission of a WHEP viewer.

use std::sync::Arc;

use media::manifest::Status;
use rtc::{Direction, End, Kind, Offer, Port};
use tokio_util::task::TaskTracker;
use wire::webrtc::Response;

use super::delivery::Delivery;
use super::hub::{Hub, Wanted};
use super::ladder::{self, Ladder};
use crate::http::{App, Caller};
use crate::metrics::{Metrics, Refusal};
use crate::room::Viewing;
use crate::session::{Content, ViewError, ViewRequest, ViewerSession};

/// Admits a viewer and starts its session. Returns the response to its offer, with the session's id.
pub(super) async fn start(
    app: &App,
    caller: &Caller<'_>,
    tasks: &TaskTracker,
    port: &Port,
    request: ViewRequest<'_>,
    offer: &str,
) -> Result<Response, ViewError> {
    let (peer, room) = (request.peer, request.feed.room.clone());
    let answered = Offer::parse(offer, Direction::Play).and_then(|offer| {
        let wanted = Wanted { video: offer.has(Kind::Video), audio: offer.has(Kind::Audio) };
        Ok((wanted, port.answer(offer, &room, peer.ip())?))
    });
    let (wanted, (mut connection, mut response)) = match answered {
        Ok(answered) => answered,
        Err(error) => {
            app.refuse(if error == rtc::Error::Busy {
                Refusal::Unavailable
            } else {
                Refusal::BadRequest
            });
            return Ok(error.into());
        }
    };
    let slot = app.sessions.connection(peer.ip())?;
    let (session, hub) = admit(app, caller, request, wanted).await?;
    // It was admitted for a rendition that has yet to start.
    let is_waiting = wanted.video && hub.is_over();
    let adapts = app.config.settings.webrtc.adapt && (is_waiting || hub.has_video(wanted));
    let ladder = app.rooms.view_open(&room.clone().into()).filter(|_| adapts).map(|stream| {
        let top = (!is_waiting).then(|| hub.rendition());
        Ladder::new(Arc::clone(&app.rooms), stream, top)
    });
    let wanted = Wanted { video: wanted.video && !(is_waiting && ladder.is_some()), ..wanted };
    connection.restart_timeout();
    let (metrics, path) = (Arc::clone(&app.metrics), format!("/whep/{room}"));
    let mut delivery = Delivery::new(connection, session.holding(slot), hub, wanted, ladder);
    tasks.spawn(async move {
        let end = delivery.run().await;
        delivery.connection.close();
        end.iter().for_each(|end| note(&metrics, peer, &path, end));
    });
    let node = app.config.node.as_deref().unwrap_or_default();
    response.secret = response.secret.map(|secret| rtc::signal::session_id(&secret, node));
    Ok(response)
}

/// Where WebRTC cannot carry the stream itself, the viewer gets its largest H.264 rendition. Without one, it may begin
/// with audio, and the home then starts one for it.
async fn admit(
    app: &App,
    caller: &Caller<'_>,
    mut request: ViewRequest<'_>,
    wanted: Wanted,
) -> Result<(ViewerSession, Arc<Hub>), ViewError> {
    let substitute = parking_lot::Mutex::new(None);
    let prepare = |room: Viewing| {
        let substitute = &substitute;
        async move {
            let manifest = room.feed().manifest();
            if manifest.status() == Status::Ended {
                return Err(ViewError::Ended);
            }
            let hub = Hub::of(&room, app.rooms.source());
            let playable = hub.playable(wanted).await;
            let is_stream = room.id().rendition.is_none();
            let rendition = ladder::substitute(&room).filter(|_| is_stream);
            *substitute.lock() = rendition;
            let may_start = is_stream
                && rendition.is_none()
                && app.config.settings.webrtc.adapt
                && ladder::may_start_substitute(&room, app.rooms.source());
            match playable {
                Err(ViewError::Unplayable(_)) if wanted.video && hub.is_over() && may_start => {
                    hub.playable_without_video(wanted).await
                }
                playable => playable,
            }
            .map(|()| Some(hub))
        }
    };
    loop {
        let admitted =
            caller.authorize(app, request.clone(), Content::Live).await?.connect(&prepare).await;
        let rendition = substitute.lock().take().filter(|_| request.feed.rendition.is_none());
        match (admitted, rendition) {
            (Err(ViewError::Unplayable(_)), Some(rendition)) => {
                request.feed.rendition = Some(rendition);
            }
            (admitted, _) => return admitted,
        }
    }
}

fn note(metrics: &Metrics, peer: std::net::SocketAddr, path: &str, end: &End) {
    let reason = match end {
        End::Unreached(_) => Refusal::Ice,
        End::Failed(_) => Refusal::Dtls,
        _ => return,
    };
    metrics.refuse(reason);
    metrics.log_failure(peer, path, 503, &end.to_string());
}
