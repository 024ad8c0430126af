//! Codecs of Enhanced RTMP from the publisher to a decoder: ffmpeg decodes every frame of the HLS output.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use media::flv::TagKind;
use serde_json::Value;
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{PATIENCE, eventually, http, tool};

/// The video clips have two frames of 40 ms, that of Opus three of 20 ms.
fn clip(name: &str, length_ms: u64) -> Result<Clip> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/media/testdata/codecs");
    Clip::read(&folder.join(format!("{name}.flv")), length_ms)
}

/// Publishes the video clip `name` with Opus. `codec` is ffmpeg's name for it, `entry` its sample entry in MP4.
async fn plays_with_opus(name: &str, codec: &str, entry: &str) -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &["--set", "room.publish_grace=0ms"]).await?;
    let edge = ready.http[0];
    let publisher = Publisher::connect(ready.rtmp, "live", name).await?;
    let mut publisher = publisher.with_clip(clip(name, 80)?.and(clip("opus", 60)?));
    let master = loop {
        publisher.send(Duration::from_secs(2)).await?;
        let response = http::get(edge, &format!("/live/{name}.m3u8")).await?;
        if response.status == 200 {
            break response.text();
        }
        ensure!(publisher.frames_sent(TagKind::Video) < 500, "no playlist: {response:?}");
    };
    ensure!(
        master.contains(&format!("CODECS=\"{entry}.")) && master.contains(",opus\""),
        "{master}"
    );
    let sent = [TagKind::Video, TagKind::Audio].map(|kind| publisher.frames_sent(kind));
    publisher.finish().await?;

    let path = format!("/live/{name}/main.m3u8");
    eventually("the playlist ends", async || {
        http::get(edge, &path).await.ok()?.text().contains("#EXT-X-ENDLIST").then_some(())
    })
    .await?;
    let options = "-v error -count_frames -show_entries stream=codec_name,nb_read_frames -of json";
    let url = format!("http://{edge}{path}");
    let arguments: Vec<_> = options.split(' ').chain([&*url]).collect();
    let (report, errors) = tool::run("ffprobe", &arguments, PATIENCE).await?;
    ensure!(errors.is_empty(), "{errors}");
    let report: Value = serde_json::from_str(&report)?;
    for (index, codec) in [codec, "opus"].into_iter().enumerate() {
        let stream = &report["streams"][index];
        ensure!(stream["codec_name"] == codec, "{report}");
        let frames = sent[index].to_string();
        ensure!(stream["nb_read_frames"] == frames, "sent {sent:?}: {stream}");
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_h265_with_opus() -> Result<()> {
    plays_with_opus("h265", "hevc", "hvc1").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_av1_with_opus() -> Result<()> {
    plays_with_opus("av1", "av1", "av01").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn ffprobe_decodes_vp9_with_opus() -> Result<()> {
    plays_with_opus("vp9", "vp9", "vp09").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn hdr_from_ffmpeg_is_declared() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &[]).await?;
    for (name, transfer, expected) in [
        ("hlg", "arib-std-b67", Some("HLG")),
        ("pq", "smpte2084", Some("PQ")),
        ("sdr", "bt709", None),
    ] {
        let options = format!(
            "-v error -f lavfi -i testsrc=s=128x96:r=10:d=5 -pix_fmt yuv420p \
             -color_primaries bt2020 -colorspace bt2020nc -color_trc {transfer} \
             -c:v libx264 -g 10 -f flv rtmp://{}/live/{name}",
            ready.rtmp
        );
        tool::run("ffmpeg", &Vec::from_iter(options.split(' ')), PATIENCE).await?;
        let master = http::get(ready.http[0], &format!("/live/{name}.m3u8")).await?.text();
        let range =
            master.split_once("VIDEO-RANGE=").and_then(|(_, rest)| rest.split([',', '\n']).next());
        ensure!(master.contains("RESOLUTION") && range == expected, "{name}: {master}");
    }
    node.kill().await
}
