//! Playback over WHEP: of other protocols' streams, on a lossy link, and within the rules for viewers.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use netlab::Conditions;
use netlab::relay::CLIENT;
use rtc::Kind;
use rtc::client::Player;
use serde_json::{Value, json};
use testkit::{PATIENCE, addr, eventually, http, json_server, tool};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::{AIORTC, H264, SECRET, Viewer, dev, offer, push_srt, room};
use crate::fixtures::places::lay_out;
use crate::fixtures::wan;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn aiortc_decodes_a_stream_with_aac_and_stray_packets_cost_nothing() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let edge = ready.http[0];
    ensure!(offer(edge, "/whep/live/c").await?.status == 409);
    let mut pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", H264)?;
    let mut viewer = Viewer::join(edge, "/whep/live/c").await?;
    viewer.watch(25).await?;
    let stranger = UdpSocket::bind((addr::fresh(), 0)).await?;
    for first in 0..=255 {
        stranger.send_to(&[first; 100], ready.webrtc.context("a port")?).await?;
    }
    let url = format!("http://{edge}/whep/live/c");
    let arguments = [AIORTC, "play", &url, ""];
    tokio::try_join!(tool::run("python3", &arguments, PATIENCE), viewer.watch(100))?;
    let metrics = http::get(ready.admin, "/metrics").await?.text();
    let viewers = metrics
        .lines()
        .find_map(|line| line.strip_prefix("tidewater_edge_viewers{protocol=\"webrtc\"} "));
    ensure!(viewers.is_some_and(|count| count != "0"), "{metrics}");
    http::post(ready.admin, "/api/v1/rooms/live/c/push/stop", &json!({})).await?;
    viewer.until_closed().await?;
    pushing.kill().await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn lost_video_packets_are_retransmitted() -> Result<()> {
    let data = tempfile::tempdir()?;
    let relay = SocketAddr::from((addr::fresh(), 8189));
    let (node, ready) = dev(data.path(), &[&format!("webrtc.advertise={relay}")]).await?;
    let port = ready.webrtc.context("a port")?;
    let _link = wan::before(port, relay, Conditions::round_trip_ms(50).loss(0.05))?;
    let _pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", H264)?;
    let mut viewer = Viewer::join(ready.http[0], "/whep/live/c").await?;
    viewer.watch(10).await?;
    let mut received = BTreeSet::new();
    while received.len() < 700 {
        let packet = timeout(PATIENCE, viewer.player.next()).await??;
        received.extend((packet.kind == Kind::Video).then_some(packet.sequence));
    }
    let settled = Vec::from_iter(received.into_iter().skip(100).take(400));
    ensure!(settled[399] - settled[0] == 399, "{settled:?}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn token_and_webhook_decide_and_revocation_ends_the_session() -> Result<()> {
    let decide = |event: &Value| if event["user"] == "unpaid" { (403, "") } else { (200, "") };
    let (backend, mut events) = json_server::start(decide).await?;
    let data = tempfile::tempdir()?;
    let hook = format!("hooks.url=http://{backend}/");
    let settings = [
        SECRET,
        "auth.allow_guests=false",
        &hook,
        "hooks.allow_private=true",
        "hooks.events=on_play",
    ];
    let (node, ready) = dev(data.path(), &settings).await?;
    let edge = ready.http[0];
    let _pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", H264)?;
    let path_of = async |user| {
        let opened = http::put(ready.admin, "/api/v1/rooms/live/c", &json!({"user": user})).await?;
        let opened: Value = serde_json::from_slice(&opened.body)?;
        let url = opened["play"]["whep"].as_str().context("no WHEP URL")?;
        anyhow::Ok(url.replace(&format!("http://{edge}"), ""))
    };
    let mut viewer = Viewer::join(edge, &path_of("u7").await?).await?;
    viewer.watch(25).await?;
    let (_, event) = timeout(PATIENCE, events.recv()).await?.context("no webhook")?;
    ensure!(event["protocol"] == "webrtc" && event["user"] == "u7", "{event}");
    ensure!(!viewer.location.contains("token"), "{}", viewer.location);
    ensure!(offer(edge, "/whep/live/c").await?.status == 401);
    ensure!(offer(edge, &path_of("unpaid").await?).await?.status == 403);
    room(ready.admin, |room| room["viewers"] == 1).await?;
    http::post(ready.admin, "/api/v1/revocations", &json!({"user": "u7"})).await?;
    viewer.until_closed().await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn b_frames_and_unconverted_audio_are_refused_by_name() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) =
        dev(data.path(), &["webrtc.convert_audio=false", "webrtc.adapt=false"]).await?;
    for (name, options, reason) in
        [("b", "-c:v libx264 -preset veryfast -an", "B-frames"), ("a", H264, "Opus")]
    {
        let _pushing =
            push_srt(ready.srt.context("SRT")?, &format!("streamid=live/{name}"), options)?;
        eventually(reason, async || {
            let response = offer(ready.http[0], &format!("/whep/live/{name}")).await.ok()?;
            (response.status == 422 && response.text().contains(reason)).then_some(())
        })
        .await?;
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn first_viewer_of_b_frames_starts_a_rendition_and_adapts_down_to_audio() -> Result<()> {
    let data = tempfile::tempdir()?;
    let relay = SocketAddr::from((addr::fresh(), 8189));
    let advertise = format!("webrtc.advertise={relay}");
    let (node, ready) = dev(data.path(), &[&advertise, "transcode.ladder=180p@900k"]).await?;
    let wide = Conditions::round_trip_ms(40);
    let link = wan::before(ready.webrtc.context("a port")?, relay, wide)?;
    let options = "-vf noise=alls=40:allf=t -c:v libx264 -preset superfast -b:v 1M";
    let _pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", options)?;
    let mut viewer = Viewer::join(ready.http[0], "/whep/live/c").await?;
    viewer.watch(50).await?;
    link.network.set("server", CLIENT, wide.mbit(0.3));
    let audio_alone = async {
        let mut packets = 0;
        while packets < 100 {
            packets = if viewer.player.next().await?.kind == Kind::Audio { packets + 1 } else { 0 };
        }
        anyhow::Ok(())
    };
    timeout(PATIENCE, audio_alone).await.context("the video goes on")??;
    link.network.set("server", CLIENT, wide);
    // A probe repeats one packet, which ends no frame.
    viewer.watch(50).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn viewer_moves_to_a_rendition_when_the_publisher_returns_with_b_frames() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["transcode.ladder=180p@300k"]).await?;
    let srt = ready.srt.context("SRT")?;
    let mut pushing = push_srt(srt, "streamid=live/c", H264)?;
    let mut viewer = Viewer::join(ready.http[0], "/whep/live/c").await?;
    viewer.watch(25).await?;
    pushing.kill().await?;
    let _pushing = push_srt(srt, "streamid=live/c", "-c:v libx264 -preset superfast")?;
    viewer.watch(100).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn viewers_are_refused_after_one_has_waited_in_vain_for_a_rendition() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["transcode.ladder=180p"]).await?;
    let off = json!({"enabled": false});
    ensure!(http::put(ready.admin, "/api/v1/rooms/live/c/transcoding", &off).await?.status < 300);
    let options = "-c:v libx264 -preset superfast";
    let _pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", options)?;
    Viewer::join(ready.http[0], "/whep/live/c").await?.until_closed().await?;
    let response = offer(ready.http[0], "/whep/live/c").await?;
    ensure!(response.status == 422 && response.text().contains("B-frames"), "{}", response.text());
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn class_behind_one_address_joins_at_once_and_again() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = ["http.trusted_proxies=127.0.0.0/8", "limits.questions_per_address=300"];
    let (node, ready) = dev(data.path(), &settings).await?;
    let (edge, school) = (ready.http[0], ("x-forwarded-for", "203.0.113.7"));
    let _pushing = push_srt(ready.srt.context("SRT")?, "streamid=live/c", H264)?;
    Viewer::join(edge, "/whep/live/c").await?;
    let offer = Player::offer(&[Kind::Video, Kind::Audio]).1;
    let join = async |_| {
        let headers = [("content-type", "application/sdp"), school];
        let response =
            http::send(edge, "POST", "/whep/live/c", &headers, offer.clone().into()).await?;
        ensure!(response.status == 201, "{}: {}", response.status, response.text());
        Ok(response.header("location").to_owned())
    };
    // A session that has not connected also ends by itself.
    let leave = async |session: String| {
        let status = http::request(edge, "DELETE", &session, &[school]).await?.status;
        ensure!(matches!(status, 200 | 404), "{status}");
        Ok(())
    };
    for _ in 0..2 {
        try_join_all(try_join_all((0..200).map(join)).await?.into_iter().map(leave)).await?;
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ports_are_closed_unless_configured() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = lay_out(dir.path(), ["o1", "e1"]).await?;
    let nodes = tokio::try_join!(o1.start(), e1.start())?;
    for port in [9000, 8189] {
        drop((UdpSocket::bind(o1.at(port)).await?, UdpSocket::bind(e1.at(port)).await?));
    }
    for path in ["/whip/live/c", "/whep/live/c"] {
        let response = offer(e1.at(8080), path).await?;
        ensure!(
            response.status == 404 && response.text().contains("webrtc.listen"),
            "{}",
            response.text()
        );
    }
    tokio::try_join!(nodes.0.kill(), nodes.1.kill()).map(drop)
}
