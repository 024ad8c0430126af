//! Transcoding with the real ffmpeg: the pictures of a rendition, when it is made, and failures of all its parts.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{PATIENCE, eventually, flv, hls, http, tool};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::io::InspectReader;

use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::lay_out;

const API: &str = "/api/v1/rooms/live/c/transcoding";
const ALWAYS: [&str; 4] = ["--set", "transcode.ladder=180p", "--set", "transcode.viewers=0"];

async fn rendition(admin: SocketAddr, is_it: impl Fn(&Value) -> bool) -> Result<Value> {
    http::json_when(admin, API, |all| is_it(&all["renditions"][0])).await
}

async fn fails_with(admin: SocketAddr, words: &str) -> Result<Value> {
    rendition(admin, |status| status["reason"].as_str().is_some_and(|why| why.contains(words)))
        .await
}

async fn listed(edge: SocketAddr, is_listed: bool) -> Result<()> {
    eventually(&format!("180p listed: {is_listed}"), async || {
        let list =
            http::get(edge, "/live/c.m3u8").await.ok().filter(|answer| answer.status == 200)?;
        (list.text().contains("c/180p.m3u8") == is_listed).then_some(())
    })
    .await
}

/// The id of the newest ffmpeg process of a node.
pub(crate) fn ffmpeg_of(node: &Tidewater) -> Option<String> {
    let line = node.log().lines().into_iter().rfind(|line| line.contains("ffmpeg started"))?;
    let after = line.split_once("pid")?.1;
    after.split(|c: char| !c.is_ascii_digit()).find(|part| !part.is_empty()).map(str::to_owned)
}

async fn has_ended(pid: &str) -> Result<()> {
    eventually("ffmpeg ends", async || {
        (!Path::new("/proc").join(pid).join("exe").exists()).then_some(())
    })
    .await
}

/// Decodes a segment of a playlist: key flag, time, width and height of each picture.
async fn pictures(edge: SocketAddr, list: &str, segment: &str) -> Result<Vec<[u64; 4]>> {
    let text = http::get(edge, &format!("/live/c/{list}.m3u8")).await?.text();
    let before = text.split_once(segment).context("the segment is listed")?.0;
    let init = before.rsplit("#EXT-X-MAP:URI=\"").next().and_then(|rest| rest.split('"').next());
    let init = http::get(edge, &format!("/live/c/{}", init.context("a map")?)).await?;
    let media = http::get(edge, &format!("/live/c/{list}/{segment}")).await?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, [init.body, media.body].concat())?;
    let args =
        format!("-v error -select_streams v -show_frames -of json {}", file.path().display());
    let (out, errors) =
        tool::run("ffprobe", &args.split(' ').collect::<Vec<_>>(), PATIENCE).await?;
    ensure!(errors.is_empty(), "{errors}");
    let probed: Value = serde_json::from_str(&out)?;
    let fields = |frame: &Value| {
        ["key_frame", "pts", "width", "height"].map(|name| frame[name].as_u64().unwrap_or(0))
    };
    Ok(probed["frames"].as_array().context("frames")?.iter().map(fields).collect())
}

/// Waits for a segment that has each picture of the source, at the same time, in the size `width` by `height`.
async fn follows_source(edge: SocketAddr, width: u64, height: u64) -> Result<()> {
    let last = std::cell::Cell::new(None);
    let compare = async || {
        let text = http::get(edge, "/live/c/180p.m3u8").await?.text();
        let segment =
            text.lines().rev().find_map(|line| line.strip_prefix("180p/")).context("a segment")?;
        let (source, low) =
            (pictures(edge, "main", segment).await?, pictures(edge, "180p", segment).await?);
        let scaled: Vec<_> =
            source.iter().map(|[key, pts, ..]| [*key, *pts, width, height]).collect();
        ensure!(low.len() > 10 && low == scaled, "{low:?} is not {scaled:?}");
        Ok(())
    };
    let found = eventually("the rendition follows its source", async || {
        compare().await.map_err(|error| last.set(Some(error))).ok()
    });
    found.await.with_context(|| format!("{:?}", last.take()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn rendition_has_each_picture_of_its_source() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &ALWAYS).await?;
    // Upright, with B-frames, at a rate that is no whole number.
    let args = format!(
        "-v error -re -f lavfi -i testsrc2=size=216x384:rate=30000/1001 -c:v libx264 -preset veryfast -bf 3 -g 37 -f flv rtmp://{}/live/c",
        ready.rtmp
    );
    let _encoder = tool::start("ffmpeg", &args.split(' ').collect::<Vec<_>>())?;
    listed(ready.http[0], true).await?;
    let mut viewer = hls::Viewer::new(&ready.http, "live/c").of("180p");
    viewer.watch(|tally, _| tally.segments >= 3).await?;
    follows_source(ready.http[0], 180, 320).await?;
    let variants = http::get(ready.http[0], "/live/c.m3u8?audio_only=false").await?.text();
    ensure!(variants.ends_with("\nc/180p.m3u8\n"), "{variants}");
    let mut viewer = flv::Viewer::connect(ready.http[0], "/live/c.flv?q=180p").await?;
    ensure!(!viewer.watch(|seen| seen.video > 30 && seen.audio > 30).await?.ended);
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn viewers_start_it_unless_switched_off() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = ["--set", "transcode.ladder=180p,900p", "--set", "transcode.viewers=2"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?);
    let mut first = flv::Viewer::when_live(ready.http[0], "/live/c.flv").await?;
    first.watch(|seen| seen.video > 100).await?;
    ensure!(ffmpeg_of(&node).is_none(), "one viewer is not enough");

    let _second = flv::Viewer::connect(ready.http[0], "/live/c.flv").await?;
    let all = rendition(ready.admin, |status| status["state"] == "live").await?;
    ensure!(all["renditions"][1]["state"] == "idle", "720p is not enlarged: {all}");
    listed(ready.http[0], true).await?;

    ensure!(http::put(ready.admin, API, &json!({"enabled": false})).await?.status == 200);
    has_ended(&ffmpeg_of(&node).context("a process")?).await?;
    listed(ready.http[0], false).await?;
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn hanging_ffmpeg_is_replaced() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &ALWAYS).await?;
    let pushing = keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?);
    listed(ready.http[0], true).await?;
    let mut source = flv::Viewer::connect(ready.http[0], "/live/c.flv").await?;
    let mut low = hls::Viewer::new(&ready.http, "live/c").of("180p");
    let pid = ffmpeg_of(&node).context("a process")?;
    let replaced = async {
        tool::run("kill", &["-STOP", &pid], PATIENCE).await?;
        node.log().says(&["transcoding failed", "stalled"]).await?;
        has_ended(&pid).await?;
        follows_source(ready.http[0], 320, 180).await
    };
    tokio::select! {
        replaced = replaced => replaced?,
        ended = source.watch(|_| false) => anyhow::bail!("the source ended: {ended:?}"),
        ended = low.watch(|_, _| false) => anyhow::bail!("the rendition ended: {ended:?}"),
    }
    ensure!(source.seen().largest_gap_ms < 50, "the source lost frames: {:?}", source.seen());
    pushing.abort();
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_over_its_memory_fails_alone() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = [&ALWAYS[..], &["--set", "transcode.memory=80MiB"]].concat();
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let args = format!(
        "-v error -re -f lavfi -i color=size=3840x2160:rate=4 -c:v libx264 -preset ultrafast -tune zerolatency -g 4 -f flv rtmp://{}/live/c",
        ready.rtmp
    );
    let _encoder = tool::start("ffmpeg", &args.split(' ').collect::<Vec<_>>())?;
    fails_with(ready.admin, "ffmpeg ended").await?;
    let mut source = flv::Viewer::connect(ready.http[0], "/live/c.flv").await?;
    ensure!(!source.watch(|seen| seen.video >= 2).await?.ended);
    node.kill().await
}

#[tokio::test]
async fn transcoder_without_ffmpeg_does_not_start() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = [&ALWAYS[..], &["--set", "transcode.ffmpeg=no-such-program"]].concat();
    let refused = Tidewater::dev(data.path(), &settings).await.err().context("it started")?;
    ensure!(refused.to_string().contains("install ffmpeg"), "{refused}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn rendition_outlives_transcoder_and_home() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, o2, o3, e1, t1, t2] =
        &lay_out(dir.path(), ["o1", "o2", "o3", "e1", "t1", "t2"]).await?;
    for origin in [o1, o2, o3] {
        origin.append("[transcode]\nladder = [\"180p\"]\n")?;
    }
    let (home, _second, _third, _edge) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let pushing = keep_pushing(Publisher::connect(o2.at(1935), "live", "c").await?);
    settle_at(o1, "live/c").await?;
    ensure!(o3.json(&["room", "transcode", "live/c", "on"]).await?["enabled"] == true);
    fails_with(o3.at(8081), "no node with the transcode role").await?;

    let first = t1.start().await?;
    follows_source(e1.at(8080), 320, 180).await?;
    let (_spare, pid) = (t2.start().await?, ffmpeg_of(&first).context("a process")?);
    first.kill().await?;
    has_ended(&pid).await?;
    home.log().says(&["transcoding started", "t2"]).await?;

    home.kill().await?;
    rendition(o3.at(8081), |status| status["state"] == "live").await?;
    let mut viewer = hls::Viewer::new(&[e1.at(8080)], "live/c");
    viewer.watch(|tally, _| tally.segments >= 3).await?;
    follows_source(e1.at(8080), 320, 180).await?;
    pushing.abort();
    Ok(())
}

/// The wrapper has the limits of ffmpeg, and encodes only if it could neither read nor delete a file.
#[tokio::test]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_reaches_files_only_if_it_cannot_run_without() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (key, wrapper) = (data.path().join("node.key"), data.path().join("wrapper"));
    std::fs::write(&key, "secret")?;
    let (key, setting) = (key.display(), format!("transcode.ffmpeg={}", wrapper.display()));
    let settings = [&ALWAYS[..], &["--set", &setting]].concat();
    for (condition, is_confined) in [
        (format!("! cat {key} && ! cat /proc/$PPID/environ && ! rm {key}"), true),
        (format!("cat {key}"), false),
    ] {
        std::fs::write(&wrapper, format!("#!/bin/sh\n{condition} && exec ffmpeg \"$@\"\n"))?;
        std::fs::set_permissions(&wrapper, Permissions::from_mode(0o755))?;
        let (node, _) = Tidewater::dev(data.path(), &settings).await?;
        let has_logged = |words| node.log().lines().iter().any(|line| line.contains(words));
        eventually("the start is logged", async || has_logged("node started").then_some(()))
            .await?;
        ensure!(has_logged("can read the node's files") != is_confined, "{condition}");
        node.kill().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn still_scene_announces_the_declared_rate_and_the_limit() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings =
        ["--set", "transcode.ladder=180p@300k,240p@9000k", "--set", "transcode.viewers=0"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let args = format!(
        "-v error -re -f lavfi -i color=size=640x360 -c:v libx264 -preset ultrafast -g 25 -b:v 1600k -f flv rtmp://{}/live/c",
        ready.rtmp
    );
    let _encoder = tool::start("ffmpeg", &args.split(' ').collect::<Vec<_>>())?;
    let rates = eventually("two renditions and the audio", async || {
        let playlist = http::get(ready.http[0], "/live/c.m3u8").await.ok()?.text();
        let rates =
            playlist.split(":BANDWIDTH=").skip(1).map(|rest| rest.split(',').next()?.parse().ok());
        rates.collect::<Option<Vec<u64>>>().filter(|rates| rates.len() == 4)
    })
    .await?;
    // ffmpeg declares its rate in units of 1,024 bit/s.
    let (source, audio) = (1_562_000, rates[3]);
    ensure!((rates[0], rates[2]) == (source, 300_000 + audio), "{rates:?}");
    ensure!(rates[1].abs_diff((source - audio) * 240 / 360 + audio) < 10_000, "{rates:?}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn limit_of_a_rendition_follows_the_rate_of_its_source() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &ALWAYS).await?;
    // No rate is declared, and the scene is still for 6 s.
    let args = format!(
        "-v error -re -f lavfi -i testsrc2=size=640x360,drawbox=t=fill:enable=lt(t\\,6) -c:v libx264 -preset ultrafast -g 25 -f flv rtmp://{}/live/c",
        ready.rtmp
    );
    let _encoder = tool::start("ffmpeg", &args.split(' ').collect::<Vec<_>>())?;
    for limit in ["50k", "200k"] {
        eventually(&format!("the encoder's limit is {limit}"), async || {
            let command = std::fs::read(format!("/proc/{}/cmdline", ffmpeg_of(&node)?)).ok()?;
            String::from_utf8_lossy(&command).contains(&format!("-maxrate\0{limit}")).then_some(())
        })
        .await?;
    }
    follows_source(ready.http[0], 320, 180).await?;
    node.kill().await
}

/// H.265 that is smaller than every rung of the default ladder.
fn small_hevc() -> Result<Clip> {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/media/testdata/codecs/h265.flv");
    Clip::read(&path, 80)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn first_viewer_of_h265_starts_one_h264_rendition() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &["--set", "transcode.viewers=50"]).await?;
    let pushing =
        keep_pushing(Publisher::connect(ready.rtmp, "live", "c").await?.with_clip(small_hevc()?));
    // A player without the codec falls back to the audio.
    eventually("H.264 is listed", async || {
        http::get(ready.http[0], "/live/c/audio.m3u8").await.ok()?;
        http::get(ready.http[0], "/live/c.m3u8").await.ok()?.text().contains("avc1").then_some(())
    })
    .await?;
    let all = rendition(ready.admin, |_| true).await?;
    let states = [0, 1].map(|index| &all["renditions"][index]["state"]);
    ensure!(states == ["live", "idle"], "{all}");
    pushing.abort();
    node.kill().await
}

/// Relays one connection to `server`. Returns its own address, and what the client has sent.
async fn tap(server: SocketAddr) -> Result<(SocketAddr, watch::Receiver<Vec<u8>>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, (record, sent)) = (listener.local_addr()?, watch::channel(Vec::new()));
    tokio::spawn(async move {
        let (reader, writer) = listener.accept().await?.0.into_split();
        let reader =
            InspectReader::new(reader, |bytes| record.send_modify(|all| all.extend(bytes)));
        let mut server = TcpStream::connect(server).await?;
        tokio::io::copy_bidirectional(&mut tokio::io::join(reader, writer), &mut server).await
    });
    Ok((address, sent))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn targets_take_a_rendition_or_are_warned_of_h265() -> Result<()> {
    let (data, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let settings = ["--set", "transcode.viewers=50", "--set", "forward.allow_private=true"];
    let ((node, here), (elsewhere, there)) = tokio::try_join!(
        Tidewater::dev(data.path(), &settings),
        Tidewater::dev(other.path(), &[])
    )?;
    let path = |id| format!("/api/v1/rooms/live/c/targets/{id}");
    let (tapped, sent) = tap(there.rtmp).await?;
    for (id, mut target, status) in [
        ("source", json!({"hevc_as_codec_12": true}), 200),
        ("low", json!({"rendition": "480p"}), 200),
        ("missing", json!({"rendition": "1080p"}), 200),
        ("wrong", json!({"rendition": "audio"}), 422),
    ] {
        let server = if id == "source" { tapped } else { there.rtmp };
        target["url"] = format!("rtmp://{server}/live/{id}").into();
        ensure!(http::put(here.admin, &path(id), &target).await?.status == status, "{id}");
    }
    let pushing =
        keep_pushing(Publisher::connect(here.rtmp, "live", "c").await?.with_clip(small_hevc()?));
    for (id, codec) in [("source", "hvc1"), ("low", "avc1")] {
        eventually(&format!("{id} has {codec}"), async || {
            let playlist = http::get(there.http[0], &format!("/live/{id}.m3u8")).await.ok()?;
            playlist.text().contains(codec).then_some(())
        })
        .await?;
        let target = http::json_when(here.admin, &path(id), |it| it["state"] == "live").await?;
        let is_warned = target["warning"].as_str().is_some_and(|text| text.contains("H.265"));
        ensure!(is_warned == (id == "source") && target["reason"].is_null(), "{target}");
    }
    // A key frame of codec 12 that holds a sequence header of version 1.
    ensure!(sent.borrow().array_windows().any(|bytes| bytes == b"\x1c\0\0\0\0\x01"));
    http::json_when(here.admin, &path("missing"), |it| {
        it["reason"].as_str().is_some_and(|why| why.starts_with("the room has no rendition 1080p"))
    })
    .await?;
    pushing.abort();
    elsewhere.kill().await?;
    node.kill().await
}

#[tokio::test]
#[ignore = "needs ffmpeg"]
async fn confined_ffmpeg_opens_no_socket() -> Result<()> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let args = format!(
        "run-confined -- 1000000000 ffmpeg -v error -i tcp://{}?timeout=1000000",
        listener.local_addr()?
    );
    let (_, _, errors) = Tidewater::command(&args.split(' ').collect::<Vec<_>>()).await?;
    ensure!(errors.contains("Operation not permitted"), "{errors}");
    Ok(())
}

/// The same ffmpeg runs before and after the absence, whose frames must not disturb its order of B-frames.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn rendition_resumes_when_the_publisher_returns() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &ALWAYS).await?;
    let edge = ready.http[0];
    super::changes::clip(data.path(), "480x270").await?;
    let segments = async || {
        Some(http::get(edge, "/live/c/180p.m3u8").await.ok()?.text().matches("#EXTINF").count())
    };
    for is_first in [true, false] {
        let clip = Clip::read(&data.path().join("480x270.flv"), 3_000)?;
        let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?.with_clip(clip);
        tokio::select! {
            sent = publisher.send(2 * PATIENCE) => anyhow::bail!("the push has ended: {sent:?}"),
            followed = follows_source(edge, 320, 180) => followed?,
        }
        publisher.finish().await?;
        if is_first {
            let before = segments().await.context("no playlist")?;
            eventually("an absence", async || segments().await.filter(|now| *now >= before + 6))
                .await?;
        }
    }
    node.kill().await
}
