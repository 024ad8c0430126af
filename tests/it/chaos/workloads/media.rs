//! Encoders, and an FLV and an HLS viewer at each edge.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use media::playlist::check::{Checker, MediaPlaylist};
use rand::seq::IteratorRandom as _;
use testkit::publisher::Publisher;
use testkit::{flv, hls, http};
use tokio::time::{sleep, timeout};

use super::{CLIENT_TIMEOUT, Client, RETRY_PAUSE, WATCHED, move_room, token};
use crate::chaos::history::{Event, MUTED_TIME, Seen, Service};
use crate::chaos::schedule::{Node, ORIGINS};

const PLAYLIST_INTERVAL: Duration = Duration::from_millis(300);
/// In measurements: the resolution of waits for a part, and the time that an encoder takes to reconnect.
const MEASURED_INTERVAL: Duration = Duration::from_millis(40);
const ENCODER_PAUSE: Duration = Duration::from_secs(1);
/// The encoder sends audio for so long, and then none for [`MUTED_TIME`]. The watched room is moved so far into that.
const AUDIO_TIME: Duration = Duration::from_secs(20);
const MOVE_AFTER: Duration = Duration::from_secs(3);
/// Audio may be so far behind its video, for so long.
const MAX_AUDIO_LAG: (u32, Duration) = (1_000, Duration::from_secs(2));

/// Pushes the test card, to the next origin whenever the connection ends.
pub(super) async fn push(mut client: Client, room: &'static str, key: String) -> Result<()> {
    let (app, name) = room.split_once('/').context("a room")?;
    let name = format!("{name}?token={key}");
    for origin in ORIGINS.into_iter().rev().cycle() {
        let connect = Publisher::connect(client.cluster.place(origin).at(1935), app, &name);
        if let Ok(Ok(mut publisher)) = timeout(CLIENT_TIMEOUT, connect).await {
            if room == WATCHED {
                client.record(Event::Ingest(origin));
            }
            client.measure(Seen::EncoderConnected);
            publisher.set_reading(client.cluster.options.is_measurement);
            let is_muting = !client.cluster.options.is_measurement;
            while publisher.send(AUDIO_TIME).await.is_ok() {
                publisher.set_muted(is_muting);
                let moving = timeout(MUTED_TIME, async {
                    sleep(MOVE_AFTER).await;
                    match is_muting && room == WATCHED {
                        true => move_room(&mut client, room).await,
                        false => Ok(()),
                    }
                });
                let (sent, moved) = tokio::join!(publisher.send(MUTED_TIME), moving);
                moved.unwrap_or(Ok(()))?;
                if sent.is_err() {
                    break;
                }
                publisher.set_muted(false);
            }
            client.measure(Seen::EncoderLeft);
        }
        sleep(if client.cluster.options.is_measurement { ENCODER_PAUSE } else { RETRY_PAUSE })
            .await;
    }
    Ok(())
}

pub(super) async fn watch_flv(client: Client, mut edges: Vec<Node>) -> Result<()> {
    let recorder = &client.cluster.recorder;
    let path = format!("/{WATCHED}.flv?token={}", token(WATCHED, &format!("flv-{}", edges[0]))?);
    // Both count as the viewer's wait, so a measurement, which has the machine to itself, keeps them short.
    let (pause, cached_for) = match client.cluster.options.is_measurement {
        true => (MEASURED_INTERVAL, MEASURED_INTERVAL),
        false => (RETRY_PAUSE, Duration::from_millis(500)),
    };
    loop {
        sleep(pause).await;
        let (edge, address) = (edges[0], client.cluster.place(edges[0]).at(8080));
        edges.rotate_left(1);
        let connect = timeout(CLIENT_TIMEOUT, flv::Viewer::connect(address, &path));
        let Ok(Ok(mut viewer)) = connect.await else { continue };
        client.measure(Seen::FlvConnected);
        // A new connection starts with cached frames, also of a stream that has stalled.
        let live_from = recorder.now() + cached_for;
        let mut lagging_since = None;
        while !viewer.seen().ended {
            let frames = viewer.seen().video;
            match timeout(CLIENT_TIMEOUT, viewer.watch(|seen| seen.video > frames)).await {
                Ok(Ok(seen)) if seen.ended || recorder.now() < live_from => {}
                Ok(Ok(seen)) => {
                    let lags = seen.audio_lag_ms > MAX_AUDIO_LAG.0;
                    lagging_since =
                        lagging_since.or(Some((recorder.now(), seen.video))).filter(|_| lags);
                    let has_lasted =
                        |(since, _): &mut (Duration, _)| recorder.now() > *since + MAX_AUDIO_LAG.1;
                    if let Some((_, first)) = lagging_since.take_if(has_lasted) {
                        let (ms, frames) = (seen.audio_lag_ms, seen.video - first);
                        client.record(Event::AudioBehind { edge, ms, frames });
                    }
                    recorder.progress(Service::Flv, edge);
                    client.measure(Seen::Frame);
                }
                Ok(Err(error)) if !error.is::<std::io::Error>() => {
                    recorder.unexpected(format!("FLV at {edge}: {error:#}"));
                    break;
                }
                Ok(Err(_)) | Err(_) => break,
            }
        }
    }
}

/// Polls the playlist, checks each update against the last, and records the content of every URL in it.
pub(super) async fn watch_hls(mut client: Client, mut edges: Vec<Node>) -> Result<()> {
    let interval =
        if client.cluster.options.is_measurement { MEASURED_INTERVAL } else { PLAYLIST_INTERVAL };
    let path =
        format!("/{WATCHED}/main.m3u8?token={}", token(WATCHED, &format!("hls-{}", edges[0]))?);
    let (mut checker, mut fetched, mut newest) = (Checker::new(), BTreeSet::new(), None);
    let mut has_reconnected = false;
    loop {
        sleep(interval).await;
        let (edge, address) = (edges[0], client.cluster.place(edges[0]).at(8080));
        let response = match get(address, &path).await {
            Some(response) if response.status == 200 => response,
            failed => {
                failed.inspect(|response| client.measure(Seen::Refusal(response.status)));
                edges.rotate_left(1);
                has_reconnected = true;
                continue;
            }
        };
        if has_reconnected && let Some(could_follow) = begins_earlier(&checker, &response.text()) {
            // Players ignore such a playlist.
            if !could_follow {
                continue;
            }
            client.record(Event::SequenceFell { edge });
            checker = Checker::new();
        }
        has_reconnected = false;
        let list = match hls::observe(&mut checker, &response.text()) {
            Ok(list) => list,
            Err(violations) => {
                client.cluster.recorder.unexpected(format!("HLS at {edge}: {violations}"));
                continue;
            }
        };
        let listed = uris(&list);
        // A URL that returns to the playlist is fetched again, and so is a random one at each poll.
        fetched.retain(|uri| listed.contains(uri));
        let again = fetched.iter().choose(&mut client.rng).cloned();
        let new: Vec<_> = listed.difference(&fetched).cloned().collect();
        for uri in new.into_iter().chain(again) {
            let Some(response) = get(address, &format!("/{WATCHED}/{uri}")).await else { break };
            if response.status == 200 {
                client.record(content(&format!("/{WATCHED}/{uri}"), edge, &response.body));
                if fetched.insert(uri) {
                    client.measure(Seen::Part);
                }
            } else {
                client.measure(Seen::Refusal(response.status));
            }
        }
        let last = list.complete().next_back().and_then(|segment| segment.uri.clone());
        if last != newest && last.as_ref().is_some_and(|last| fetched.contains(last)) {
            client.cluster.recorder.progress(Service::Hls, edge);
            newest = last;
        }
    }
}

/// If a playlist begins before the last one, as after an edge that skipped reused numbers: whether it would be long
/// enough without doing so (docs/operate/recovery.md).
fn begins_earlier(checker: &Checker, text: &str) -> Option<bool> {
    let mut alone = Checker::new();
    let (last, list) = (checker.last()?, alone.observe(text).ok()?);
    let last_begins_in_it = list.segments.iter().skip(1).any(|it| it.msn == last.media_sequence);
    last_begins_in_it.then(|| hls::could_begin_at(list, last))
}

fn uris(list: &MediaPlaylist) -> BTreeSet<String> {
    let segments = list.segments.iter();
    let uris =
        segments.flat_map(|it| it.parts.iter().map(|part| &part.uri).chain(&it.uri).chain(&it.map));
    uris.cloned().collect()
}

pub(super) fn content(url: &str, node: Node, body: &[u8]) -> Event {
    let mut hasher = DefaultHasher::new();
    body.hash(&mut hasher);
    // Caches leave the token out of their key.
    let url = url.split('?').next().unwrap_or(url).to_owned();
    Event::Fetched { url, node, digest: hasher.finish() }
}

pub(super) async fn get(address: SocketAddr, path: &str) -> Option<http::Answer> {
    timeout(CLIENT_TIMEOUT, http::get(address, path)).await.ok()?.ok()
}
