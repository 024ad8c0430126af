//! Changes in mid-stream, decoded by ffmpeg from both forms of HLS; and MPEG-TS HLS at separate edges.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use media::flv::TagKind;
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{PATIENCE, eventually, http, tool};

use crate::fixtures::crowd::{home, keep_pushing, settle_at};
use crate::fixtures::places::{Place, lay_out};

/// Three seconds as ffmpeg sends them by default: parameter sets only in the sequence header.
pub(super) async fn clip(folder: &Path, size: &str) -> Result<Clip> {
    let path = folder.join(format!("{size}.flv"));
    let options = format!(
        "-v error -f lavfi -i testsrc=s={size}:r=25 -f lavfi -i sine=r=48000 -t 3 -pix_fmt yuv420p -c:v libx264 -g 25 -c:a aac"
    );
    tool::run("ffmpeg", &Vec::from_iter(options.split(' ').chain(path.to_str())), PATIENCE).await?;
    Clip::read(&path, 3_000)
}

/// The size of each frame that ffprobe decodes from a playlist, once that has ended.
async fn sizes(edge: SocketAddr, path: &str) -> Result<Vec<String>> {
    eventually("the playlist ends", async || {
        http::get(edge, path).await.ok()?.text().contains("#EXT-X-ENDLIST").then_some(())
    })
    .await?;
    let url = format!("http://{edge}{path}");
    let options = "-v error -select_streams v -show_entries frame=width,height -of csv=p=0:s=x";
    let arguments = Vec::from_iter(options.split(' ').chain([&*url]));
    let (report, errors) = tool::run("ffprobe", &arguments, PATIENCE).await?;
    ensure!(errors.is_empty(), "{path}: {errors}");
    Ok(report.lines().map(str::to_owned).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_a_rotation_and_a_slate() -> Result<()> {
    let data = tempfile::tempdir()?;
    let folder = data.path();
    let (wide, upright) = (clip(folder, "320x180").await?, clip(folder, "180x320").await?);
    clip(folder, "160x120").await?;
    let slate = format!("room.slate={}", folder.join("160x120.flv").display());
    let settings = [&slate, "hls.window_time=60s", "room.publish_grace=6s"];
    let settings = Vec::from_iter(settings.into_iter().flat_map(|it| ["--set", it]));
    let (node, ready) = Tidewater::dev(folder, &settings).await?;
    let mut expected = vec![("160x120", 1)];
    for (size, clip) in [("320x180", wide), ("180x320", upright)] {
        let mut publisher = Publisher::connect(ready.rtmp, "live", "a").await?.with_clip(clip);
        publisher.send(Duration::from_millis(2_900)).await?;
        expected.push((size, publisher.frames_sent(TagKind::Video)));
        publisher.finish().await?;
    }
    for path in ["/live/a/main.m3u8", "/live/a/ts.m3u8"] {
        let decoded = sizes(ready.http[0], path).await?;
        for (size, sent) in &expected {
            let count = decoded.iter().filter(|it| it.starts_with(size)).count();
            ensure!(count >= *sent, "{path}: {count} of {sent} frames of {size}");
        }
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_every_frame_of_a_rendition_through_rotations() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (scene, joined) = (data.path().join("scene.flv"), data.path().join("joined.flv"));
    let mut bytes = Vec::new();
    for (size, from_s, seconds) in [("480x270", 1, 6), ("360x640", 7, 3), ("640x360", 10, 3)] {
        let options = format!(
            "-v error -y -f lavfi -i testsrc=s={size}:r=25:d={seconds} -pix_fmt yuv420p -c:v libx264 -preset veryfast \
             -g 25 -b:v 2000k -output_ts_offset {from_s}"
        );
        let arguments = Vec::from_iter(options.split(' ').chain(scene.to_str()));
        tool::run("ffmpeg", &arguments, PATIENCE).await?;
        // The header of an FLV file has 13 bytes.
        let skipped = if bytes.is_empty() { 0 } else { 13 };
        bytes.extend(&std::fs::read(&scene)?[skipped..]);
    }
    std::fs::write(&joined, bytes)?;
    let settings =
        "transcode.ladder=90p transcode.viewers=0 hls.window_time=60s room.publish_grace=0s";
    let settings = Vec::from_iter(settings.split(' ').flat_map(|it| ["--set", it]));
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let push =
        format!("-v error -re -i {} -c copy -f flv rtmp://{}/live/a", joined.display(), ready.rtmp);
    tool::run("ffmpeg", &Vec::from_iter(push.split(' ')), PATIENCE).await?;
    let decoded = sizes(ready.http[0], "/live/a/90p.m3u8").await?;
    let count = |size| decoded.iter().filter(|it| it.starts_with(size)).count();
    ensure!((count("90x160"), count("360x640")) == (75, 0), "{decoded:?}");
    node.kill().await
}

/// x264 names itself in an SEI message of its first key frame, as a cue would be sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_a_held_picture_whose_sei_is_not_repeated() -> Result<()> {
    let data = tempfile::tempdir()?;
    let clip = clip(data.path(), "320x180").await?;
    let settings = ["--set", "hls.window_time=60s", "--set", "room.publish_grace=6s"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let edge = ready.http[0];
    let mut publisher = Publisher::connect(ready.rtmp, "live", "a").await?.with_clip(clip);
    publisher.send(Duration::from_millis(900)).await?;
    let sent = publisher.frames_sent(TagKind::Video);
    publisher.finish().await?;
    let decoded = sizes(edge, "/live/a/main.m3u8").await?;
    ensure!(decoded.iter().filter(|it| it.contains('x')).count() > sent + 1, "{decoded:?}");
    let playlist = http::get(edge, "/live/a/main.m3u8").await?.text();
    let mut copies = 0;
    for name in playlist.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let segment = http::get(edge, &format!("/live/a/{name}")).await?;
        copies += segment.text().matches("x264 - core").count();
    }
    ensure!(copies == 1, "{copies} copies");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_an_absence_in_a_rendition_at_its_own_size() -> Result<()> {
    let data = tempfile::tempdir()?;
    let low = clip(data.path(), "160x90").await?.into_track(1);
    let both = clip(data.path(), "320x180").await?.and(low);
    let settings = ["--set", "hls.window_time=60s", "--set", "room.publish_grace=8s"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "a").await?.with_clip(both);
    publisher.send(Duration::from_millis(2_900)).await?;
    publisher.finish().await?;
    let decoded = sizes(ready.http[0], "/live/a/90p.m3u8").await?;
    let pictures = Vec::from_iter(decoded.iter().filter(|it| it.contains('x')));
    ensure!(pictures.iter().all(|size| size.starts_with("160x90")), "{pictures:?}");
    ensure!(pictures.len() >= 73 + 50, "{} frames, of which 73 were pushed", pictures.len());
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_h265_from_ts_and_opus_is_refused() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &["--set", "room.publish_grace=0ms"]).await?;
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/media/testdata/codecs");
    let video = || Clip::read(&folder.join("h265.flv"), 80);
    let opus = video()?.and(Clip::read(&folder.join("opus.flv"), 60)?);
    let push = async |name, clip| {
        let mut publisher = Publisher::connect(ready.rtmp, "live", name).await?.with_clip(clip);
        publisher.send(Duration::from_secs(3)).await?;
        // An edge keeps the end of a stream only if it has opened the room.
        http::get(ready.http[0], &format!("/live/{name}/main.m3u8")).await?;
        anyhow::Ok(publisher)
    };
    let (plain, _other) = tokio::try_join!(push("h265", video()?), push("opus", opus))?;
    let refusal = http::get(ready.http[0], "/live/opus/ts.m3u8").await?;
    ensure!(refusal.status == 406 && refusal.text().contains("Opus"), "{refusal:?}");
    let sent = plain.frames_sent(TagKind::Video);
    plain.finish().await?;
    let decoded = sizes(ready.http[0], "/live/h265/ts.m3u8").await?;
    ensure!(decoded.iter().filter(|it| it.contains('x')).count() >= sent, "{decoded:?}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ts_is_equal_at_all_edges_through_a_failover() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    places.iter().try_for_each(|place| place.append("[hls]\nwindow_time = \"60s\"\n"))?;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let [o1, _, o3, e1, e2] = &places;
    keep_pushing(Publisher::connect(o1.at(1935), "live", "a").await?);
    settle_at(o3, "live/a").await?;
    let segments = async |edge: &Place, at_least: usize| {
        eventually("segments", async || {
            let list = http::get(edge.at(8080), "/live/a/ts.m3u8").await.ok()?.text();
            let names = list.lines().filter(|line| line.starts_with("ts/")).map(str::to_owned);
            Some(Vec::from_iter(names)).filter(|names| names.len() >= at_least)
        })
        .await
    };
    let before = segments(e1, 3).await?;
    nodes.remove(2).kill().await?;
    home(o1, "live/a", |home| home != "o3").await?;
    let mut stream = Vec::new();
    for name in segments(e1, before.len() + 4).await? {
        let path = format!("/live/a/{name}");
        let fetch = async |edge: &Place| {
            let found =
                async || http::get(edge.at(8080), &path).await.ok().filter(|it| it.status == 200);
            eventually(&path, found).await
        };
        let (first, second) = (fetch(e1).await?, fetch(e2).await?);
        ensure!(
            first.body == second.body && first.header("content-type") == "video/mp2t",
            "{name}"
        );
        stream.extend_from_slice(&first.body);
    }
    let file = dir.path().join("all.ts");
    std::fs::write(&file, stream)?;
    let decode = ["-v", "warning", "-i", file.to_str().context("a path")?, "-f", "null", "-"];
    let (_, complaints) = tool::run("ffmpeg", &decode, PATIENCE).await?;
    ensure!(complaints.is_empty(), "{complaints}");
    Ok(())
}

/// ffmpeg must decode every frame of an absence to the picture of its key frame, in each of H.264's slice syntaxes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffmpeg_decodes_an_absence_at_the_full_frame_rate() -> Result<()> {
    let data = tempfile::tempdir()?;
    let settings = ["--set", "hls.window_time=60s", "--set", "room.publish_grace=8s"];
    let (node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let encodings = [
        ("cabac", "-s 320x180 -pix_fmt yuv420p"),
        ("cavlc", "-s 320x180 -pix_fmt yuv420p -profile:v baseline"),
        ("large", "-s 1920x1080 -pix_fmt yuv420p -preset superfast -tune zerolatency -crf 45"),
        ("gray", "-s 16x16 -pix_fmt gray"),
        ("deep", "-s 176x144 -pix_fmt yuv422p10le"),
    ];
    let check = async |(name, encoding): (&str, &str)| {
        let path = data.path().join(format!("{name}.flv"));
        let options = format!(
            "-v error -f lavfi -i testsrc=r=25 -f lavfi -i sine=r=48000 -t 2 -c:v libx264 -g 25 {encoding} -c:a aac"
        );
        tool::run("ffmpeg", &Vec::from_iter(options.split(' ').chain(path.to_str())), PATIENCE)
            .await?;
        let mut publisher = Publisher::connect(ready.rtmp, "live", name)
            .await?
            .with_clip(Clip::read(&path, 2_000)?);
        publisher.send(Duration::from_millis(1_900)).await?;
        let sent = publisher.frames_sent(TagKind::Video);
        publisher.finish().await?;
        let playlist = format!("/live/{name}/main.m3u8");
        sizes(ready.http[0], &playlist).await?;
        let options = format!(
            "-v error -err_detect explode -i http://{}{playlist} -an -fps_mode passthrough -f framemd5 -",
            ready.http[0]
        );
        let (report, errors) =
            tool::run("ffmpeg", &Vec::from_iter(options.split(' ')), PATIENCE).await?;
        let frames = report.lines().filter(|line| !line.starts_with('#'));
        let digests: Vec<_> = frames.filter_map(|line| line.rsplit(' ').next()).collect();
        let (pushed, absence) = digests.split_at_checked(sent).context("frames are missing")?;
        ensure!(errors.is_empty(), "{name}: {errors}");
        ensure!(absence.len() >= 50, "{name}: {} frames in 4 s", absence.len());
        ensure!(absence.iter().all(|digest| *digest == pushed[25]), "{name}: {absence:?}");
        Ok(())
    };
    try_join_all(encodings.map(check)).await?;
    node.kill().await
}
