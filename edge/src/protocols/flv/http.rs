//! HTTP-FLV, WS-FLV and HTTP-TS requests: checks them, waits for the tracks, and sends each viewer its way.
//!
//! In: `GET /{app}/{name}.flv`, with or without an upgrade to WebSocket, or `.ts`. Out: on HTTP/1.x the socket
//! leaves hyper with its response head still to be written; on HTTP/2 a streamed body.

use std::sync::Arc;
use std::time::SystemTime;

use base::Protocol;
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::{HeaderValue, Method};
use media::flv::writer::TagForm;
use transport::websocket;

use crate::http::body::Body;
use crate::http::reply::{self, NO_STORE, Reply};
use crate::http::{App, Caller};
use crate::metrics::Refusal;
use crate::protocols::push::{Framing, PushContext, body, serve, upgrade_head};
use crate::query::Query;
use crate::session::{ViewError, Viewer};

const FLV: HeaderValue = HeaderValue::from_static("video/x-flv");
const TS: HeaderValue = HeaderValue::from_static(media::ts::CONTENT_TYPE);

/// The protocol of a request for FLV.
pub(crate) fn protocol(caller: &Caller<'_>) -> Protocol {
    if websocket::wants_upgrade(caller.headers) { Protocol::WSFLV } else { Protocol::FLV }
}

/// Responds to a request for a room's FLV. On HTTP/1.x a successful call does not return.
pub(crate) async fn answer(
    app: &App,
    push: &Arc<PushContext>,
    caller: &Caller<'_>,
    viewer: Viewer<'_>,
) -> Result<Reply, ViewError> {
    let protocol = viewer.request.protocol;
    let upgrade = (protocol == Protocol::WSFLV).then(|| websocket::accept(caller.headers));
    let upgrade = upgrade.transpose().map_err(|bad| ViewError::Invalid(bad.to_string()))?;
    if caller.has_body {
        return Err(ViewError::Invalid("a stream request must not have a body".to_owned()));
    }
    if upgrade.is_some() && websocket::is_foreign(&app.config.origins, caller.headers) {
        app.refuse(Refusal::Unauthorized);
        return Ok(reply::foreign());
    }
    let query = Query::new(caller.query);
    let form =
        if query.get("hevc") == Some("12") { TagForm::HevcAsCodec12 } else { TagForm::FourCc };
    let prepare = |room| async move {
        match protocol {
            Protocol::TS => super::prepare_ts(push, room).await,
            _ => super::prepare(&app.rooms, push, room, form, query).await,
        }
    };
    if caller.method == Method::HEAD {
        viewer.probe(prepare).await?;
        return Ok(stream_reply(protocol, Body::endless(futures_util::stream::empty().boxed())));
    }
    let admitted = viewer.connect(prepare).await?;
    let framing = match protocol {
        Protocol::WSFLV => Framing::WebSocket,
        Protocol::TS => Framing::Ts,
        _ => Framing::Plain,
    };
    let outlet = |head| super::outlet(admitted, query, framing, head);
    if caller.conn.can_hand_over() {
        let outlet =
            outlet(upgrade.map_or_else(|| response_head(protocol), |accept| upgrade_head(&accept)));
        caller.conn.hand_over(Box::new(move |socket| Box::pin(serve(socket, outlet))));
        return std::future::pending().await;
    }
    let body = Body::endless(body::stream(outlet(Bytes::new())));
    Ok(stream_reply(protocol, body.counted(app.metrics.sent_bytes(protocol))))
}

/// 200 with a stream that has no length.
fn stream_reply(protocol: Protocol, body: Body) -> Reply {
    let mut reply = reply::ok(if protocol == Protocol::TS { TS } else { FLV }, NO_STORE, body);
    reply.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    reply
}

/// The head of a response that ends with its connection (RFC 9112, 6.3).
fn response_head(protocol: Protocol) -> Bytes {
    let reply = stream_reply(protocol, Body::empty());
    let mut head = b"HTTP/1.1 200 OK\r\n".to_vec();
    for (name, value) in reply.headers() {
        let line = [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"];
        line.iter().for_each(|bytes| head.extend_from_slice(bytes));
    }
    let date = httpdate::fmt_http_date(SystemTime::now());
    head.extend_from_slice(format!("connection: close\r\ndate: {date}\r\n\r\n").as_bytes());
    head.into()
}
