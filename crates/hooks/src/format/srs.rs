//! The format of SRS 5 and later (`srs_app_http_hooks.cpp`).

use serde::Deserialize;
use serde_json::{Value, json};

use super::{Approval, Verdict, deny, texts};
use crate::error::Failure;
use crate::{Event, Kind};

const VHOST: &str = "__defaultVhost__";

#[derive(Deserialize)]
struct Response {
    code: i64,
    #[serde(default)]
    msg: String,
    #[serde(default)]
    data: Value,
}

/// `file` is the URL of a finished recording.
pub(super) fn object(event: &Event, node: &str, file: Option<&str>) -> Value {
    let Event { kind, user, session, text, query, .. } = event;
    let (app, name) = event.client_path();
    let path = format!("{app}/{name}");
    let (app, name) = path.rsplit_once('/').unwrap_or((app, name));
    let client = event.client.as_deref().cloned().unwrap_or_default();
    let scheme = match event.protocol {
        protocol @ ("srt" | "webrtc") => protocol,
        _ => "rtmp",
    };
    let tc_url = Some(client.app_url).filter(|url| !url.is_empty());
    let mut value = json!({
        "server_id": node,
        "service_id": node,
        "action": match kind {
            _ if file.is_some() => "on_dvr",
            Kind::Disconnect => "on_close",
            _ => kind.name(),
        },
        "client_id": session,
        "ip": event.ip(),
        "vhost": VHOST,
        "app": app,
        "tcUrl": tc_url.unwrap_or_else(|| format!("{scheme}://{VHOST}/{app}")),
        "stream": name,
        "param": if query.is_empty() { String::new() } else { format!("?{query}") },
        "stream_url": format!("/{path}"),
        "stream_id": format!("{}/{}", event.app, event.name),
    });
    let further = match (kind, file) {
        (_, Some(file)) => vec![("cwd", ""), ("file", file)],
        (Kind::Play | Kind::Connect, _) => vec![("pageUrl", &*client.page_url)],
        (Kind::MessageReview, _) => vec![("user", &**user), ("text", text)],
        _ if !event.image.is_empty() => vec![("image", &*event.image)],
        _ => Vec::new(),
    };
    further.into_iter().for_each(|(key, text)| value[key] = text.into());
    value
}

/// The body of a 2xx response.
pub(super) fn verdict(kind: Kind, text: &str) -> Result<Verdict, Failure> {
    match (text.parse::<i64>(), serde_json::from_str::<Response>(text)) {
        (_, Ok(Response { code: 0, data, .. })) if kind == Kind::Forward => {
            Ok(Ok(Approval { redirect: None, targets: texts(&data["urls"]) }))
        }
        (Ok(0), _) | (_, Ok(Response { code: 0, .. })) => Ok(Ok(Approval::default())),
        (_, Ok(Response { msg, .. })) => Ok(deny(&msg)),
        (Ok(_), _) => Ok(deny("")),
        _ => Err(Failure::Response("expected a code or a JSON object with code")),
    }
}
