//! SRT playback and SRT restream targets, received by ffmpeg.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use netlab::Conditions;
use serde_json::{Value, json};
use testkit::{PATIENCE, addr, flv, http, json_server, tool};
use tokio::time::timeout;

use super::pictures::{Feed, decode};
use super::{H264, SECRET, dev, push_srt, room};
use crate::fixtures::places::lay_out;
use crate::fixtures::{crowd, wan};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn player_and_target_get_every_picture_at_5_percent_loss() -> Result<()> {
    let (data, dir) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let feed = Feed::encode(dir.path(), 50).await?;
    let settings = ["forward.allow_private=true", "srt.play_passphrase=for-the-players"];
    let (node, ready) = dev(data.path(), &settings).await?;
    let [to_edge, to_target, target] = [(); 3].map(|()| SocketAddr::from((addr::fresh(), 9000)));
    let lossy = Conditions::round_trip_ms(40).loss(0.05);
    let _links = (
        wan::before(ready.srt.context("SRT")?, to_edge, lossy)?,
        wan::before(target, to_target, lossy)?,
    );
    let _pushing = feed.send(&format!("-f flv rtmp://{}/live/c", ready.rtmp))?;
    flv::Viewer::when_live(ready.http[0], "/live/c.flv").await?;
    let url = json!({"url": format!("srt://{to_target}?passphrase=a-long-s3cret")});
    let created = http::put(ready.admin, "/api/v1/rooms/live/c/targets/a", &url).await?;
    ensure!(created.status < 300 && !created.text().contains("s3cret"), "{}", created.text());
    let player = format!("srt://{to_edge}?streamid=read:live/c&passphrase=for-the-players");
    let listener = format!("srt://{target}?mode=listener&passphrase=a-long-s3cret");
    tokio::try_join!(feed.continues_in(&player, 150), feed.continues_in(&listener, 150))?;
    ensure!(!node.log().has(&["s3cret"]), "a passphrase was logged");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn token_and_webhook_decide_and_revocation_ends_playback() -> Result<()> {
    let decide = |event: &Value| if event["user"] == "unpaid" { (403, "") } else { (200, "") };
    let (backend, mut events) = json_server::start(decide).await?;
    let (data, hook) = (tempfile::tempdir()?, format!("hooks.url=http://{backend}/"));
    let settings = [
        SECRET,
        "auth.allow_guests=false",
        &hook,
        "hooks.allow_private=true",
        "hooks.events=on_play",
    ];
    let (node, ready) = dev(data.path(), &settings).await?;
    let srt = ready.srt.context("SRT")?;
    let _pushing = push_srt(srt, "streamid=live/c", H264)?;
    room(ready.admin, |room| room["lag_ms"].is_u64()).await?;
    let guest = format!("srt://{srt}?streamid=read:live/c");
    let url_of = async |user| {
        let opened = http::put(ready.admin, "/api/v1/rooms/live/c", &json!({"user": user})).await?;
        let opened: Value = serde_json::from_slice(&opened.body)?;
        let query = opened["play"]["flv"].as_str().and_then(|url| url.split_once('?'));
        anyhow::Ok(format!("{guest}?{}", query.context("no token")?.1))
    };
    let mut player = tool::start("ffmpeg", &["-i", &url_of("u7").await?, "-f", "null", "-"])?;
    let (_, event) = timeout(PATIENCE, events.recv()).await?.context("no webhook")?;
    ensure!(event["protocol"] == "srt" && event["user"] == "u7", "{event}");
    for url in [&guest, &url_of("unpaid").await?] {
        ensure!(decode(url, "-frames:v 1").await.is_err(), "{url}");
    }
    node.log().says(&["playback refused", "token"]).await?;
    room(ready.admin, |room| room["viewers"] == 1).await?;
    ensure!(player.try_wait()?.is_none());
    http::post(ready.admin, "/api/v1/revocations", &json!({"user": "u7"})).await?;
    timeout(PATIENCE, player.wait()).await??;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn player_at_an_edge_outlives_the_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let feed = Feed::encode(dir.path(), 60).await?;
    let [o1, o2, o3, e1] = &lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    e1.append(&format!("[srt]\nlisten = \"{}\"\nplay = true\n", e1.at(9000)))?;
    let (home, _o2, _o3, _e1) = tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let _pushing = feed.send(&format!("-f flv rtmp://{}/live/c", o2.at(1935)))?;
    crowd::settle_at(o1, "live/c").await?;
    let mut clock = flv::Viewer::when_live(e1.at(8080), "/live/c.flv").await?;
    let url = format!("srt://{}?streamid=#!::r=live/c,m=request", e1.at(9000));
    let kill = async {
        clock.watch(|seen| seen.video > 100).await?;
        home.kill().await
    };
    let (pictures, ()) = tokio::try_join!(decode(&url, "-frames:v 200"), kill)?;
    ensure!(pictures.len() == 200, "{} pictures", pictures.len());
    Ok(())
}
