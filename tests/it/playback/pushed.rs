//! The pushed stream, and FLV whose rendition the edge chooses.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use netlab::media::{LENGTH_MS, Media};
use serde_json::{Value, json};
use testkit::member::Closed;
use testkit::process::{Ready, Tidewater};
use testkit::publisher::{Clip, Publisher};
use testkit::stream::Viewer;
use testkit::{PATIENCE, eventually, flv, http, tool};
use tokio::time::sleep;

use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::lay_out;

const STREAM: &str = "/live/a/stream";

/// Waits until `live/a` lists the test card as a rendition.
async fn has_rendition(ready: &Ready) -> Result<()> {
    eventually("the rendition is listed", async || {
        let list = http::get(ready.http[0], "/live/a.m3u8").await.ok()?;
        list.text().contains("a/720p.m3u8").then_some(())
    })
    .await
}

/// Reads parts until `done`. Each must begin where the last one ended, which `position` follows.
async fn follow(
    viewer: &mut Viewer,
    position: &mut Value,
    mut done: impl FnMut(&Viewer, &Value) -> bool,
) -> Result<Value> {
    for _ in 0..200 {
        let part = viewer.part().await?;
        ensure!(position.is_null() || part["start"] == *position, "{part} after {position}");
        *position = part["end"].clone();
        if done(viewer, &part) {
            return Ok(part);
        }
    }
    anyhow::bail!("not done after 200 parts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewer_changes_rendition_and_edge_without_a_gap() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (_node, ready) = Tidewater::dev(data.path(), &["--edges", "2"]).await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "a").await?.with_rendition());
    has_rendition(&ready).await?;
    let (mut viewer, mut position) = (Viewer::open(ready.http[0], STREAM).await?, Value::Null);
    ensure!(viewer.next().await?["v"] == 1);
    let listed = viewer.next().await?;
    let mut names = Vec::from_iter(
        listed["all"].as_array().context("renditions")?.iter().map(|it| it["q"].as_str()),
    );
    names.sort_unstable();
    ensure!(names == ["720p", "audio", "main"].map(Some), "{listed}");
    let init = viewer.next().await?;
    ensure!(
        init["type"].as_str().is_some_and(|kind| kind.starts_with("video/mp4; codecs=\"avc1.")),
        "{init}"
    );
    ensure!(follow(&mut viewer, &mut position, |_, _| true).await?["key"] == true);

    for name in ["720p", "main", "720p"] {
        viewer.send(&json!({"t": "switch", "q": name})).await?;
        let first =
            follow(&mut viewer, &mut position, |viewer, _| viewer.rendition == name).await?;
        ensure!(first["key"] == true, "{first}");
    }
    follow(&mut viewer, &mut position, |_, part| part["key"] == false).await?;
    let mut viewer =
        Viewer::open(ready.http[1], &format!("{STREAM}?q=720p&from={position}")).await?;
    follow(&mut viewer, &mut position, |_, part| part["key"] == true).await?;

    viewer.send(&json!({"t": "switch", "q": "main", "now": true})).await?;
    viewer.kind("init").await?;
    ensure!(viewer.rendition == "main" && viewer.part().await?["key"] == true);
    viewer.send(&json!({"t": "pad", "bytes": 1})).await?;
    ensure!(viewer.kind("pad").await?.to_string().len() == 4096);

    pushing.abort();
    viewer.kind("beat").await?;
    http::request(ready.admin, "POST", "/api/v1/rooms/live/a/push/stop", &[]).await?;
    ensure!(viewer.closed().await?.0 == 4410);
    Ok(())
}

/// The kernel would otherwise go on sending it, beside the viewer's next connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_of_a_viewer_that_leaves_is_discarded() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (_node, ready) = Tidewater::dev(data.path(), &[]).await?;
    let _pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "a").await?);
    flv::Viewer::when_live(ready.http[0], "/live/a.flv").await?;
    let mut viewer = Viewer::open(ready.http[0], STREAM).await?;
    viewer.part().await?;
    for _ in 0..10 {
        viewer.send(&json!({"t": "pad", "bytes": 250_000})).await?;
    }
    viewer.leave_until_reset().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_ends_with_a_reason() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = [
        "--set",
        "auth.allow_guests=false",
        "--set",
        "auth.token_secret=a secret of thirty-two bytes, here",
    ];
    let (_node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let token = async |user: &str| {
        let body = json!({"user": user, "role": "member", "room": "live/a", "expires_unix_s": base::clock::unix_s() + 600});
        let created: Value =
            serde_json::from_slice(&http::post(ready.admin, "/api/v1/tokens", &body).await?.body)?;
        anyhow::Ok((
            created["token"].as_str().context(created.clone())?.to_owned(),
            created["id"].clone(),
        ))
    };
    let open = async |query: &str| Viewer::open(ready.http[0], &format!("{STREAM}?{query}")).await;
    let ((first, first_id), (second, second_id)) = (token("ann").await?, token("ann").await?);
    ensure!(open(&format!("token={first}")).await?.closed().await?.0 == 4404);
    let _pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "a").await?);
    flv::Viewer::when_live(ready.http[0], &format!("/live/a.flv?token={first}")).await?;
    ensure!(open("").await?.closed().await?.0 == 4401);
    ensure!(open(&format!("token={first}&from=soon")).await?.closed().await?.0 == 4400);
    ensure!(http::get(ready.http[0], STREAM).await?.status == 426);

    let mut rude = open(&format!("token={first}")).await?;
    rude.send(&json!({"t": "switch"})).await?;
    let Closed(code, reason) = rude.closed().await?;
    ensure!(code == 4400 && reason.contains("missing field `q`"), "{code} {reason}");

    let (mut viewer, outdated) =
        (open(&format!("token={first}")).await?, open(&format!("token={first}")).await?);
    for (token, is_accepted) in [("a.b.c", false), (&token("bob").await?.0, false), (&second, true)]
    {
        viewer.send(&json!({"t": "token", "token": token})).await?;
        ensure!(viewer.kind("token").await?["ok"] == is_accepted, "{token}");
    }
    http::post(ready.admin, "/api/v1/revocations", &json!({"token": first_id})).await?;
    ensure!(outdated.closed().await?.0 == 4401);
    viewer.send(&json!({"t": "pad", "bytes": 1})).await?;
    viewer.kind("pad").await?;
    http::post(ready.admin, "/api/v1/revocations", &json!({"token": second_id})).await?;
    ensure!(viewer.closed().await?.0 == 4401);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn stream_of_real_size_survives_the_death_of_its_home() -> Result<()> {
    let (dir, clip) = (tempfile::tempdir()?, Clip::read(&Media::CAMERA.file()?, LENGTH_MS)?);
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    let (_first, home, _third, _edge) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let _pushing =
        keep_pushing(Publisher::connect(o1.at(1935), "live", "a").await?.with_clip(clip));
    settle_at(o2, "live/a").await?;
    flv::Viewer::when_live(e1.at(8080), "/live/a.flv").await?;
    let (mut viewer, mut position) = (Viewer::open(e1.at(8080), STREAM).await?, Value::Null);
    let start = follow(&mut viewer, &mut position, |_, _| true).await?["start"]
        .as_u64()
        .context("a start")?;
    let reaches = |ms| move |_: &Viewer, part: &Value| part["end"].as_u64() >= Some(start + ms);
    follow(&mut viewer, &mut position, reaches(3_000)).await?;
    home.kill().await?;
    follow(&mut viewer, &mut position, reaches(12_000)).await?;

    let file = dir.path().join("stream.mp4").display().to_string();
    std::fs::write(&file, &viewer.media)?;
    let arguments = [
        "-v",
        "error",
        "-count_frames",
        "-select_streams",
        "v",
        "-show_entries",
        "stream=nb_read_frames",
        "-of",
        "csv=p=0",
        &file,
    ];
    let (frames, errors) = tool::run("ffprobe", &arguments, 2 * PATIENCE).await?;
    let expected = (position.as_u64().context("an end")? - start + 16) * 30 / 1000;
    ensure!(
        frames.trim().parse() == Ok(expected) && errors.is_empty(),
        "{frames} of {expected}: {errors}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn flv_steps_down_for_a_slow_reader_and_up_again() -> Result<()> {
    let data = tempfile::tempdir()?;
    let clip = Clip::read(&Media::CAMERA.file()?, LENGTH_MS)?.and(Clip::card()?.into_track(1));
    let (_node, ready) = Tidewater::dev(data.path(), &["--edges", "2"]).await?;
    let _pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "a").await?.with_clip(clip));
    has_rendition(&ready).await?;
    // The first viewer of the other edge.
    let mut lowest = Viewer::open(ready.http[1], &format!("{STREAM}?bps=2000000")).await?;
    ensure!(lowest.kind("init").await?["q"] == "720p");

    // It begins with the lowest rendition, and leaves that after a probe.
    let mut newcomer = flv::Viewer::connect(ready.http[1], "/live/a.flv?q=auto").await?;
    let headers = newcomer.watch(|seen| seen.video > 0).await?.headers;
    let risen = newcomer.watch(|seen| seen.headers > headers || seen.video > 900).await?;
    ensure!(risen.headers > headers, "{risen:?}");
    drop(newcomer);

    // The viewer checks that no timestamp goes back.
    let mut viewer = flv::Viewer::connect(ready.http[0], "/live/a.flv?q=auto&bps=100000000")
        .await?
        .keeping_bytes();
    viewer.watch(|seen| seen.video > 0).await?;
    for _ in 0..600 {
        let before = viewer.seen().video;
        if viewer.watch(|seen| seen.video > before).await?.headers > headers {
            break;
        }
        sleep(Duration::from_millis(200)).await;
    }
    let low = viewer.watch(|seen| seen.headers >= 2 * headers).await?.clone();
    ensure!(low.headers == 2 * headers && !low.ended, "{low:?}");
    let high = viewer
        .watch(|seen| seen.headers >= 3 * headers || seen.video > low.video + 1_500)
        .await?
        .clone();
    ensure!(high.headers == 3 * headers, "{high:?}");
    ensure!(!viewer.watch(|seen| seen.video > high.video + 90).await?.ended);

    // The probe before the step up has filled frames, which still decode.
    let filler = [&[0x0c][..], &[0xff; 1_000]].concat();
    ensure!(viewer.bytes().windows(filler.len()).any(|bytes| bytes == filler), "no filler data");
    let file = data.path().join("auto.flv").display().to_string();
    std::fs::write(&file, whole_tags(viewer.bytes()))?;
    let arguments = [
        "-v",
        "error",
        "-count_frames",
        "-select_streams",
        "v",
        "-show_entries",
        "stream=nb_read_frames",
        &file,
    ];
    let (frames, errors) = tool::run("ffprobe", &arguments, 2 * PATIENCE).await?;
    ensure!(frames.contains("nb_read_frames=") && errors.is_empty(), "{frames}: {errors}");
    Ok(())
}

/// An FLV file without the tag that was cut off at its end.
fn whole_tags(file: &[u8]) -> &[u8] {
    let mut end = 13;
    while let [_, a, b, c, ..] = file[end..]
        && let next = end + 15 + u32::from_be_bytes([0, a, b, c]) as usize
        && next <= file.len()
    {
        end = next;
    }
    &file[..end]
}
