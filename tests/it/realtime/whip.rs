//! Publishing over WHIP with aiortc and Chromium, and the endpoint's refusals.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rtc::Kind;
use rtc::client::Player;
use serde_json::{Value, json};
use testkit::{PATIENCE, addr, flv, http, tool};
use tokio::time::timeout;

use super::{AIORTC, H264, SECRET, dev, plays_with_audio, post_sdp, push_srt, push_whip, room};

fn sending_offer() -> String {
    Player::offer(&[Kind::Video, Kind::Audio]).1.replace("a=recvonly", "a=sendonly")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn aiortc_publishes_to_all_protocols_until_its_key_is_revoked() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = ["auth.publish=key", "record.store=file", "record.min_free=1MiB"];
    let (node, ready) = dev(data.path(), &settings).await?;
    let edge = ready.http[0];
    let created = http::post(ready.admin, "/api/v1/keys", &json!({"room": "live/c"})).await?;
    let created: Value = serde_json::from_slice(&created.body)?;
    let mut pushing = push_whip(edge, "live/c", created["key"].as_str().context("a key")?)?;
    room(ready.admin, |room| room["stream"]["audio"].is_object() && room["uplink"].is_object())
        .await?;
    let is_recorded = |list: &Value| list["recordings"][0]["duration_ms"].as_u64() > Some(0);
    http::json_when(ready.admin, "/api/v1/recordings", is_recorded).await?;
    let playlist = http::get(edge, "/live/c.m3u8").await?.text();
    ensure!(playlist.contains("mp4a.40.2") && playlist.contains("avc1"), "{playlist}");
    for file in ["c.m3u8", "c.flv"] {
        plays_with_audio(&format!("http://{edge}/live/{file}")).await?;
    }
    tool::run("python3", &[AIORTC, "play", &format!("http://{edge}/whep/live/c"), ""], PATIENCE)
        .await?;

    let path = format!("/api/v1/keys/{}", created["id"].as_str().context("an id")?);
    http::request(ready.admin, "DELETE", &path, &[]).await?;
    ensure!(timeout(PATIENCE, pushing.wait()).await??.success(), "aiortc saw no orderly close");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_get_a_reason_and_sessions_follow_the_rfc() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["auth.publish=key"]).await?;
    let edge = ready.http[0];
    let created = http::post(ready.admin, "/api/v1/keys", &json!({"room": "live/c"})).await?;
    let created: Value = serde_json::from_slice(&created.body)?;
    let endpoint = format!("/whip/live/c?token={}", created["key"].as_str().context("a key")?);
    for (path, offer, status, reason) in [
        ("/whip/live/c", sending_offer(), 401, "key"),
        ("/whip/live/c?token=wrong", sending_offer(), 403, "key"),
        (&endpoint, "hello".to_owned(), 400, "SDP"),
        (&endpoint, sending_offer().replace("H264", "VP8"), 422, "H.264"),
        (&endpoint, "a".repeat(70_000), 400, "64 KiB"),
    ] {
        let response = post_sdp(edge, path, offer).await?;
        let text = response.text();
        ensure!(response.status == status && text.contains(reason), "{status}: {text}");
    }
    ensure!(http::post(edge, &endpoint, &json!({})).await?.status == 415);

    let created = post_sdp(edge, &endpoint, sending_offer()).await?;
    ensure!(created.status == 201 && created.text().contains("a=ice-lite"), "{}", created.text());
    let session = created.header("location");
    let restart = "a=ice-ufrag:next\r\na=ice-pwd:0123456789012345678901\r\n";
    let patch = async |tag| {
        let headers = [("content-type", "application/trickle-ice-sdpfrag"), ("if-match", tag)];
        http::send(edge, "PATCH", session, &headers, restart.into()).await
    };
    ensure!(patch("\"stale\"").await?.status == 412);
    let restarted = patch("\"*\"").await?;
    ensure!(restarted.status == 200 && restarted.header("etag") != created.header("etag"));
    let health = async |id| http::get(edge, &format!("/live/c/health.json?session={id}")).await;
    ensure!(health(session.rsplit('/').next().context("an id")?).await?.status == 200);
    ensure!(health("0123456789abcdef.origin").await?.status == 401);
    ensure!(http::request(edge, "DELETE", session, &[]).await?.status == 200);
    ensure!(http::request(edge, "DELETE", session, &[]).await?.status == 404);
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn offer_that_never_connects_replaces_nobody_and_spends_no_key() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &["auth.publish=key", "auth.take_over=true"]).await?;
    let create = async |once| {
        let created =
            http::post(ready.admin, "/api/v1/keys", &json!({"room": "live/c", "once": once}))
                .await?;
        let created: Value = serde_json::from_slice(&created.body)?;
        anyhow::Ok((created["id"].clone(), created["key"].as_str().context("a key")?.to_owned()))
    };
    let (older_id, older) = create(false).await?;
    let created_s = base::clock::unix_s();
    let _incumbent =
        push_srt(ready.srt.context("SRT")?, &format!("streamid=live/c?token={older}"), H264)?;
    room(ready.admin, |room| room["key_id"] == older_id && base::clock::unix_s() > created_s)
        .await?;
    let (newer_id, newer) = create(true).await?;
    let offered =
        post_sdp(ready.http[0], &format!("/whip/live/c?token={newer}"), sending_offer()).await?;
    ensure!(offered.status == 201, "{}", offered.text());
    node.log().says(&["no packet reached port"]).await?;
    ensure!(!node.log().has(&["replaced"]), "the incumbent was replaced");
    let _pushing = push_whip(ready.http[0], "live/c", &newer)?;
    room(ready.admin, |room| room["key_id"] == newer_id).await?;
    flv::Viewer::when_live(ready.http[0], "/live/c.flv")
        .await?
        .watch(|seen| seen.video > 90)
        .await?;
    node.kill().await
}

/// The script's relay, which can block UDP and TCP, is at the node's advertised address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn browser_publishes_from_the_studio_and_plays() -> Result<()> {
    let data = tempfile::tempdir()?;
    let relay = format!("{}:8189", addr::fresh());
    let advertise = format!("webrtc.advertise={relay}");
    let settings = [
        SECRET,
        "auth.publish=key",
        "auth.allow_guests=false",
        "room.publish_grace=2s",
        "webrtc.adapt=false",
        &advertise,
    ];
    let (node, ready) = dev(data.path(), &settings).await?;
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../web");
    let (admin, port) =
        (format!("http://{}", ready.admin), ready.webrtc.context("a port")?.to_string());
    let edge = format!("http://{}", ready.http[0]);
    let arguments = ["--prefix", web, "run", "e2e:webrtc", "--", &edge, &admin, &relay, &port];
    tool::run("npm", &arguments, Duration::from_secs(300)).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium and coturn"]
async fn browser_publishes_slides_and_simulcast_where_only_turn_passes() -> Result<()> {
    let (data, relay, turn) = (tempfile::tempdir()?, addr::fresh(), addr::fresh());
    let options = format!(
        "-n --listening-ip {turn} --relay-ip {turn} --no-udp --no-tls --no-dtls --no-cli --allow-loopback-peers \
         --realm test --use-auth-secret --static-auth-secret shared --log-file /dev/null --simple-log \
         --no-stdout-log --pidfile {0}/pid --userdb {0}/users",
        data.path().display()
    );
    let _turn = tool::start("turnserver", &Vec::from_iter(options.split_whitespace()))?;
    let advertise = format!("webrtc.advertise={relay}:8189");
    let servers = format!("webrtc.ice_servers=turn:{turn}:3478?transport=tcp");
    let settings = [&advertise, &servers, "webrtc.turn_secret=shared"];
    let (node, ready) = dev(&data.path().join("node"), &settings).await?;
    let (web, port) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/../web"), ready.webrtc.context("a port")?);
    let addresses = format!("http://{} {relay}:8189 {port} {turn}", ready.http[0]);
    let arguments =
        ["--prefix", web, "run", "e2e:classroom", "--"].into_iter().chain(addresses.split(' '));
    tool::run("npm", &Vec::from_iter(arguments), Duration::from_secs(200)).await?;
    node.kill().await
}
