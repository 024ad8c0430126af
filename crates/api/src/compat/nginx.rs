//! nginx-rtmp's `rtmp_stat` and `rtmp_control` (`ngx_rtmp_stat_module.c`, `ngx_rtmp_control_module.c`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};
use std::net::IpAddr;
use std::time::Instant;

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Response};
use base::stream_name::{secret_room, viewer_room};
use hooks::nginx_client_id;
use http::header;
use serde::Deserialize;
use wire::node_api::ViewerQuery;

use super::{Stream, aac_profile, avc_profile, end_playback, end_push, streams};
use crate::AdminState;
use crate::guard::Caller;
use crate::problem::Problem;
use crate::v1::ApiResult;

/// `/stat`
pub(super) async fn stat(
    State(state): State<AdminState>,
    Extension(started): Extension<Instant>,
) -> ApiResult<Response> {
    let (streams, config) = (streams(&state).await?, state.config.borrow().clone());
    let known = config.auth.address_rules.iter().filter_map(|rule| rule.app());
    let xml = document(&streams, known, started.elapsed().as_secs());
    Ok(([(header::CONTENT_TYPE, "text/xml")], xml).into_response())
}

#[derive(Deserialize)]
pub(super) struct Filter {
    app: Option<String>,
    name: Option<String>,
    addr: Option<IpAddr>,
    clientid: Option<u64>,
}

/// `/control/drop/{kind}`: responds with the number of clients that were dropped.
pub(super) async fn drop_clients(
    State(state): State<AdminState>,
    Extension(caller): Extension<Caller>,
    Path(kind): Path<String>,
    Query(filter): Query<Filter>,
) -> ApiResult<String> {
    if !["publisher", "subscriber", "client"].contains(&&*kind) {
        return Err(Problem::not_found("drop a publisher, a subscriber or any client"));
    }
    let Filter { app, name, addr, clientid } = filter;
    let room_app = |app: String| viewer_room(&app, "a").map_or(app, |room| room.app().to_owned());
    let app = app.filter(|app| !app.is_empty()).map(room_app);
    // nginx decodes nothing, so a plus in a name is no space.
    let names = name.map(|name| BTreeSet::from([name.replace(' ', "+"), name]));
    let (from, mut count) = (caller.peer.ip(), 0);
    if kind != "publisher" {
        let room_name = |name: &String| Some(viewer_room("a", name).ok()?.name().to_owned());
        let rooms = match &names {
            Some(names) => Vec::from_iter(names.iter().filter_map(room_name).map(Some)),
            None => vec![None],
        };
        let id = clientid.map(|id| (id, nginx_client_id(u64::MAX)));
        for name in rooms {
            let query =
                ViewerQuery { app: app.clone(), name, address: addr, id, ..ViewerQuery::default() };
            count += end_playback(&state, query, from, "/control/drop/subscriber").await?;
        }
    }
    if kind != "subscriber" {
        let matches = |stream: &&Stream| {
            let is_named = |in_app: &str, is_name: &dyn Fn(&String) -> bool| {
                app.as_ref().is_none_or(|app| app == in_app)
                    && names.as_ref().is_none_or(|names| names.iter().any(is_name))
            };
            // A back-end knows a publisher by the names that it has sent.
            let is_sent = stream.sent.as_ref().is_some_and(|sent| {
                let in_app = sent.split('/').next().unwrap_or_default();
                is_named(in_app, &|name| {
                    secret_room(in_app, name).is_ok_and(|it| it.as_str() == sent)
                })
            });
            (is_sent || is_named(stream.room.app(), &|name| *name == stream.name))
                && addr.is_none_or(|addr| addr == stream.address)
                && clientid.is_none_or(|id| id == nginx_client_id(stream.session))
        };
        let streams = streams(&state).await?;
        for stream in Vec::from_iter(streams.iter().filter(matches)) {
            count += usize::from(end_push(&state, stream, from).await?);
        }
    }
    Ok(count.to_string())
}

/// The apps in `known` are listed even without a stream.
fn document<'a>(
    streams: &'a [Stream],
    known: impl Iterator<Item = &'a str>,
    uptime_s: u64,
) -> String {
    let mut apps: BTreeMap<&str, Vec<&Stream>> = known.map(|app| (app, Vec::new())).collect();
    streams.iter().for_each(|stream| apps.entry(&stream.app).or_default().push(stream));
    let sum = |value: fn(&Stream) -> u64| streams.iter().map(value).sum::<u64>();
    let mut xml = Xml("<?xml version=\"1.0\" encoding=\"utf-8\" ?>\r\n".to_owned());
    xml.element("rtmp", |xml| {
        xml.text("nginx_version", "Tidewater");
        xml.text("nginx_rtmp_version", env!("CARGO_PKG_VERSION"));
        xml.text("pid", std::process::id());
        xml.text("uptime", uptime_s);
        xml.text("naccepted", sum(|stream| stream.viewers + 1));
        xml.traffic(sum(Stream::received_bps), sum(|it| it.received_bytes), sum(Stream::sent_bps));
        xml.element("server", |xml| {
            for (name, app) in &apps {
                xml.element("application", |xml| {
                    xml.text("name", name);
                    xml.element("live", |xml| {
                        app.iter().for_each(|it| xml.element("stream", |xml| stream(xml, it)));
                        xml.text("nclients", app.iter().map(|it| it.viewers + 1).sum::<u64>());
                    });
                });
            }
        });
    });
    xml.0
}

fn stream(xml: &mut Xml, stream: &Stream) {
    const FLAGS: &str = "<publishing/>\r\n<active/>\r\n";
    xml.text("name", &stream.name);
    xml.text("time", stream.age_ms);
    xml.traffic(stream.received_bps(), stream.received_bytes, stream.sent_bps());
    xml.text("bw_audio", stream.audio_bps);
    xml.text("bw_video", stream.video_bps);
    xml.element("client", |xml| {
        xml.text("id", nginx_client_id(stream.session));
        xml.text("address", stream.address);
        xml.text("time", stream.age_ms);
        xml.text("flashver", &stream.encoder);
        xml.text("dropped", 0);
        xml.text("avsync", 0);
        xml.text("timestamp", stream.age_ms);
        xml.0.push_str(FLAGS);
    });
    xml.element("meta", |xml| {
        xml.element("video", |xml| {
            let Some(video) = &stream.video else { return };
            xml.text("width", video.width);
            xml.text("height", video.height);
            xml.text("frame_rate", (video.fps_milli.unwrap_or(0) + 500) / 1000);
            xml.text("codec", video.codec.to_uppercase());
            if let Some((profile, constraints, level)) = avc_profile(video) {
                xml.text("profile", profile);
                xml.text("compat", constraints);
                xml.text("level", level);
            }
        });
        xml.element("audio", |xml| {
            let Some(audio) = &stream.audio else { return };
            xml.text("codec", audio.codec.to_uppercase());
            xml.text("profile", aac_profile(audio));
            xml.text("channels", audio.channels);
            xml.text("sample_rate", audio.sample_rate);
        });
    });
    xml.text("nclients", stream.viewers + 1);
    xml.0.push_str(FLAGS);
}

struct Xml(String);

impl Xml {
    fn element(&mut self, tag: &str, content: impl FnOnce(&mut Self)) {
        let _ = write!(self.0, "<{tag}>\r\n");
        content(self);
        let _ = write!(self.0, "</{tag}>\r\n");
    }

    fn text(&mut self, tag: &str, text: impl Display) {
        let _ = write!(self.0, "<{tag}>");
        for character in text.to_string().chars() {
            match character {
                '&' => self.0.push_str("&amp;"),
                '<' => self.0.push_str("&lt;"),
                '>' => self.0.push_str("&gt;"),
                '"' => self.0.push_str("&quot;"),
                // XML 1.0 has no form for these.
                '\0'..' ' | '\u{fffe}' | '\u{ffff}' => self.0.push(char::REPLACEMENT_CHARACTER),
                _ => self.0.push(character),
            }
        }
        let _ = write!(self.0, "</{tag}>\r\n");
    }

    /// No home knows the bytes that edges have sent.
    fn traffic(&mut self, received_bps: u64, received_bytes: u64, sent_bps: u64) {
        self.text("bw_in", received_bps);
        self.text("bytes_in", received_bytes);
        self.text("bw_out", sent_bps);
        self.text("bytes_out", 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text() {
        let mut xml = Xml(String::new());
        xml.text("name", "</name><a b=\"&\u{1}\u{ffff}é");
        assert_eq!(xml.0, "<name>&lt;/name&gt;&lt;a b=&quot;&amp;\u{fffd}\u{fffd}é</name>\r\n");
    }
}
