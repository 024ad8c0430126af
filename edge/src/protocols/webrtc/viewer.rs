//! One WHEP viewer: its admission, and the task that sends it the room's packets.

use std::sync::Arc;

use base::Rendition;
use futures_util::FutureExt as _;
use media::codec::Codec;
use media::manifest::Status;
use rtc::{Connection, Direction, End, Event, Kind, Offer, Port};
use tokio_util::task::TaskTracker;
use transport::signal::Signal;
use wire::webrtc::Response;

use super::hub::{Hub, Wanted};
use super::playout::Playout;
use crate::http::{App, Caller};
use crate::metrics::{Metrics, Refusal};
use crate::room::Viewing;
use crate::session::{Content, ViewError, ViewRequest, ViewerSession};

/// Frames that are written before their packets are sent. Audio often arrives in bursts, which then share system calls.
const BATCH_UNITS: usize = 16;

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
    connection.restart_timeout();
    let (metrics, path) = (Arc::clone(&app.metrics), format!("/whep/{room}"));
    let session = Arc::new(session.holding(slot));
    tasks.spawn(async move {
        let end = serve(&mut connection, &session, &hub, wanted).await;
        connection.close();
        end.iter().for_each(|end| note(&metrics, peer, &path, end));
    });
    let node = app.config.node.as_deref().unwrap_or_default();
    response.secret = response.secret.map(|secret| rtc::signal::session_id(&secret, node));
    Ok(response)
}

/// Where WebRTC cannot carry the stream itself, the viewer gets its largest H.264 rendition.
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
            let manifest = room.feed().manifest();
            let rendition = manifest.renditions().listed().find(|it| it.track.codec == Codec::Avc);
            *substitute.lock() = rendition
                .filter(|_| room.id().rendition.is_none())
                .and_then(|it| Rendition::new(&it.name));
            playable.map(|()| Some(hub))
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

/// Returns the end of the connection; none if the server has ended the session.
async fn serve(
    connection: &mut Connection,
    session: &Arc<ViewerSession>,
    hub: &Arc<Hub>,
    wanted: Wanted,
) -> Option<End> {
    let (watched, followed) = (Arc::clone(session), Arc::clone(hub));
    let mut ended = Signal::new(async move {
        tokio::select! {
            _ = watched.ended() => {}
            () = followed.ended(wanted) => {}
        }
    });
    let mut playout: Option<Playout> = None;
    loop {
        tokio::select! {
            biased;
            () = &mut ended => return None,
            event = connection.next() => match event {
                Ok(Event::Connected) => playout = Some(hub.join(wanted)),
                Ok(_) => {}
                Err(end) => return Some(end),
            },
            Some(first) = async { playout.as_mut()?.next().await } => {
                let ready = std::iter::from_fn(|| playout.as_mut()?.next().now_or_never()?);
                for (unit, time, wall) in [first].into_iter().chain(ready).take(BATCH_UNITS) {
                    session.count_sent(connection.write(unit.kind, time as u32, wall, &unit.payloads) as u64);
                }
            }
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
