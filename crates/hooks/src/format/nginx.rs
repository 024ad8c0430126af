//! The format of nginx-rtmp 1.2 (`ngx_rtmp_notify_module.c`).

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::{Approval, Redirect, Verdict, deny, detail};
use crate::client::Response;
use crate::error::Failure;
use crate::{Event, Kind};

/// What cannot stand in a query, and `;`, at which some servers split one.
const UNSAFE: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b';')
    .add(b'<')
    .add(b'>')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');
const ESCAPED: &AsciiSet = &UNSAFE.add(b'%').add(b'&').add(b'+').add(b'?');
/// Fields that a client's query must not repeat: PHP, among others, takes the last value.
const OWN_FIELDS: [&str; 9] =
    ["app", "flashver", "swfurl", "tcurl", "pageurl", "addr", "clientid", "call", "name"];

/// The `clientid` of a session. It fits the 32-bit integers in which back-ends store it.
#[must_use]
pub fn client_id(session: u64) -> u64 {
    session & 0x7fff_ffff
}

/// `file` is the URL of a finished recording.
pub(super) fn form(event: &Event, file: Option<&str>) -> String {
    let (app, name) = event.client_path();
    let client = event.client.as_deref().cloned().unwrap_or_default();
    let id = client_id(u64::from_str_radix(&event.session, 16).unwrap_or(0)).to_string();
    let number = |key| event.detail.as_ref().map(|it| it[key].to_string()).unwrap_or_default();
    let (ip, time, timestamp) = (event.ip(), number("seconds"), number("timestamp_ms"));
    let mut fields = vec![
        ("app", app),
        ("flashver", &client.agent),
        ("swfurl", &client.swf_url),
        ("tcurl", &client.app_url),
        ("pageurl", &client.page_url),
        ("addr", &ip),
    ];
    fields.push(if event.kind == Kind::Connect { ("epoch", "0") } else { ("clientid", &id) });
    let (call, name) = (|call| ("call", call), ("name", name));
    let update = if detail(event, "of") == "play" { "update_play" } else { "update_publish" };
    fields.extend(match event.kind {
        Kind::Connect => vec![call("connect")],
        Kind::Publish => vec![call("publish"), name, ("type", "live")],
        Kind::Play => vec![call("play"), name, ("start", "0"), ("duration", "0"), ("reset", "0")],
        Kind::Update => vec![call(update), ("time", &time), ("timestamp", &timestamp), name],
        Kind::Unpublish => vec![call("publish_done"), name],
        Kind::Stop => vec![call("play_done"), name],
        Kind::Done => vec![call("done"), name],
        Kind::Disconnect => vec![call("disconnect")],
        _ => vec![call("record_done"), ("recorder", ""), name, ("path", file.unwrap_or_default())],
    });
    let query = match event.kind {
        Kind::Connect | Kind::Disconnect if event.protocol == "rtmp" => {
            client.app_url.split_once('?').map_or("", |(_, query)| query)
        }
        _ => client.stream_query.as_deref().unwrap_or(&event.query),
    };
    let is_added = |pair: &&str| {
        let key = field_name(pair);
        !pair.is_empty()
            && !OWN_FIELDS.iter().chain(fields.iter().map(|it| &it.0)).any(|it| *it == key)
    };
    let added =
        query.split('&').filter(is_added).map(|it| utf8_percent_encode(it, UNSAFE).to_string());
    let own = fields.iter().map(|(key, it)| format!("{key}={}", utf8_percent_encode(it, ESCAPED)));
    Vec::from_iter(own.chain(added)).join("&")
}

/// The name of a pair as the most lenient servers read it: decoded, in any case, and without an index.
fn field_name(pair: &str) -> String {
    let key = pair.split('=').next().unwrap_or_default().replace('+', " ");
    let key = percent_decode_str(&key).decode_utf8_lossy().to_lowercase();
    key.split(['[', ']', '\0'])
        .map(str::trim)
        .find(|it| !it.is_empty())
        .unwrap_or_default()
        .to_owned()
}

/// Only the status counts, and the `Location` of a redirect.
pub(super) fn verdict(kind: Kind, response: &Response) -> Result<Verdict, Failure> {
    let location = response.location.as_deref().map(str::trim).filter(|it| !it.is_empty());
    let redirect = match (response.status, location) {
        (300..=399, Some(_)) if kind == Kind::Connect => {
            return Ok(deny("on_connect cannot redirect to another application"));
        }
        (300..=399, Some(url)) if url.to_ascii_lowercase().starts_with("rtmp://") => {
            Some(Redirect::Url(url.to_owned()))
        }
        (300..=399, Some(name)) => Some(Redirect::Name(name.to_owned())),
        (200..=399, _) => None,
        // These come from a proxy whose back-end is down.
        (status @ 502..=504, _) => return Err(Failure::Status(status)),
        _ => return Ok(deny("")),
    };
    Ok(Ok(Approval { redirect, targets: Vec::new() }))
}
