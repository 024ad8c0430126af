//! MP4 files across changes of the stream, by range requests and by `recording export`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use media::flv::TagKind;
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{PATIENCE, http, tool};

use super::archive::close;
use super::{dev, found, text};
use crate::api::backend::command;

/// The width of each frame that ffmpeg decodes without a complaint, from `start_s` on.
async fn widths(url: &str, start_s: &str) -> Result<Vec<String>> {
    let decode = ["-v", "warning", "-ss", start_s, "-i", url, "-f", "null", "-"];
    let (_, errors) = tool::run("ffmpeg", &decode, 2 * PATIENCE).await?;
    ensure!(errors.is_empty(), "{url}: {errors}");
    let from = format!("{start_s}%");
    let probe = [
        "-v",
        "error",
        "-read_intervals",
        &from,
        "-select_streams",
        "v",
        "-show_entries",
        "frame=width",
        "-of",
        "default=nw=1:nk=1",
        url,
    ];
    Ok(tool::run("ffprobe", &probe, 2 * PATIENCE).await?.0.lines().map(str::to_owned).collect())
}

/// Two clips that differ in their video, and one with other audio.
async fn clips(folder: &std::path::Path) -> Result<Vec<Clip>> {
    let mut clips = Vec::new();
    for (size, rate, b_frames) in
        [("320x180", "48000", "0"), ("480x270", "48000", "2"), ("160x90", "44100", "0")]
    {
        let path = folder.join(format!("{size}.flv"));
        let options = format!(
            "-v error -f lavfi -i testsrc=s={size}:r=25 -f lavfi -i sine=r={rate} -t 4 -pix_fmt yuv420p -c:v libx264 -g 25 -bf {b_frames} -c:a aac"
        );
        tool::run("ffmpeg", &Vec::from_iter(options.split(' ').chain(path.to_str())), PATIENCE)
            .await?;
        clips.push(Clip::read(&path, 4_000)?);
    }
    Ok(clips)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn file_plays_across_a_change_of_resolution() -> Result<()> {
    let data = tempfile::tempdir()?;
    let clips = clips(data.path()).await?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let mut sent = Vec::new();
    for clip in clips {
        let mut publisher = Publisher::connect(ready.rtmp, "live", "a").await?.with_clip(clip);
        publisher.send(Duration::from_millis(3_900)).await?;
        sent.push(publisher.frames_sent(TagKind::Video));
        publisher.finish().await?;
    }
    let recorded = close(ready.admin).await?;
    let (edge, path) = (ready.http[1], text(&recorded, "mp4")?);
    let whole = found(edge, path).await?;
    ensure!(whole.header("tidewater-files") == "2", "{:?}", whole.headers);
    let url = format!("http://{edge}{path}");
    let decoded = [widths(&url, "0").await?, widths(&format!("{url}?file=2"), "0").await?];
    for (file, width, sent) in [(0, "320", sent[0]), (0, "480", sent[1]), (1, "160", sent[2])] {
        let count = decoded[file].iter().filter(|it| *it == width).count();
        ensure!(count >= sent, "{count} of {sent} frames of width {width}");
    }
    // A seek goes to an earlier key frame, and skips nothing after it.
    for (start_s, skipped) in [("2.5", 1..=50), ("7.5", 51..=187)] {
        let rest = widths(&url, start_s).await?;
        ensure!(decoded[0].ends_with(&rest) && skipped.contains(&(decoded[0].len() - rest.len())));
    }

    let (len, tag) = (whole.body.len(), whole.header("etag"));
    for (first, last) in [(0, 0), (900, 70_000), (len / 2, len - 2), (len - 1, len - 1)] {
        let range = format!("bytes={first}-{last}");
        let part =
            http::request(ready.http[0], "GET", path, &[("range", &range), ("if-range", tag)])
                .await?;
        ensure!(part.status == 206 && part.body == whole.body[first..=last], "{range}");
    }
    for (range, tag, status) in [("bytes=1-", "\"other\"", 200), ("bytes=99999999-", tag, 416)] {
        ensure!(
            http::request(edge, "GET", path, &[("range", range), ("if-range", tag)]).await?.status
                == status
        );
    }

    let broadcast = recorded["broadcast"].to_string();
    let folders = ["online", "offline"].map(|name| data.path().join(name).display().to_string());
    let export = ["recording", "export", "live/a", &broadcast, "--out"];
    let (status, _, progress) = command(&ready, &[&export[..], &[&folders[0]]].concat()).await?;
    ensure!(status == Some(0) && progress.contains("100%"), "{progress}");
    node.kill().await?;
    let store = format!("record.store=file:{}", data.path().join("recordings").display());
    let (status, _, warning) =
        Tidewater::command(&[&export[..], &[&folders[1], "--offline", "--set", &store]].concat())
            .await?;
    ensure!(status == Some(0) && warning.contains("chat is still in the event store"), "{warning}");
    for folder in &folders {
        let (checked, _) =
            tool::run("env", &["-C", folder, "sha256sum", "-c", "SHA256SUMS"], PATIENCE).await?;
        ensure!(checked.matches(": OK").count() == 4, "{checked}");
        let first = std::fs::read(format!("{folder}/live-a-{broadcast}-1of2.mp4"))
            .context("the first file")?;
        ensure!(first == whole.body);
    }
    Ok(())
}
