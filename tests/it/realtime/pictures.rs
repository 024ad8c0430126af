//! A feed whose pictures all differ, so that an output shows which of them it has.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use testkit::{PATIENCE, flv, tool};
use tokio::process::Child;

use super::feeds::transport_stream::encode;

/// The checksums of the pictures that ffmpeg decodes.
pub(super) async fn decode(input: &str, options: &str) -> Result<Vec<String>> {
    // A live input is analysed in real time.
    let probe = if input.starts_with("srt:") { "1M" } else { "20M" };
    let line = format!(
        "-v fatal -max_error_rate 1 -threads 1 -analyzeduration {probe} -i {input} -map 0:v:0 -fps_mode passthrough \
         {options} -f framemd5 -"
    );
    let (out, _) = tool::run("ffmpeg", &Vec::from_iter(line.split_whitespace()), PATIENCE).await?;
    let frames = out.lines().filter(|line| !line.starts_with('#'));
    Ok(frames.filter_map(|line| Some(line.rsplit_once(' ')?.1.to_owned())).collect())
}

/// A file of 25 fps with B-frames, a key frame each second, and a tone.
pub(super) struct Feed {
    file: String,
    pictures: Vec<String>,
}

impl Feed {
    pub(super) async fn encode(dir: &Path, seconds: u32) -> Result<Self> {
        let (stream, file) = (dir.join("feed.ts"), format!("{}/feed.flv", dir.display()));
        encode(&stream, seconds, "-bf 2 -g 25").await?;
        tool::run("ffmpeg", &["-i", &stream.to_string_lossy(), "-c", "copy", &file], PATIENCE)
            .await?;
        Ok(Self { pictures: decode(&file, "").await?, file })
    }

    /// Sends it in real time to an output of ffmpeg.
    pub(super) fn send(&self, output: &str) -> Result<Child> {
        let line = format!("-re -i {} -c copy {output}", self.file);
        tool::start("ffmpeg", &Vec::from_iter(line.split_whitespace()))
    }

    /// Checks that the first `count` pictures of `input` follow each other as in a loop of the feed. Returns the number
    /// of the first.
    pub(super) async fn continues_in(&self, input: &str, count: usize) -> Result<usize> {
        let seen = decode(input, &format!("-frames:v {count}")).await?;
        let numbers = seen.iter().map(|it| self.pictures.iter().position(|own| own == it));
        let numbers = Vec::from_iter(numbers);
        let first = numbers.first().copied().flatten().context("the first picture is damaged")?;
        let expected = (first..first + count).map(|number| Some(number % self.pictures.len()));
        ensure!(expected.eq(numbers.iter().copied()), "{input} has the pictures {numbers:?}");
        Ok(first)
    }

    /// The same for all that a viewer has kept, but for the last frames, which may lack their references.
    pub(super) async fn continues_for(&self, viewer: &flv::Viewer) -> Result<usize> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, viewer.bytes())?;
        let count = viewer.seen().video.saturating_sub(4) as usize;
        self.continues_in(&file.path().to_string_lossy(), count).await
    }

    /// Checks five seconds of `live/{name}`.
    pub(super) async fn plays_at(&self, edge: SocketAddr, name: &str) -> Result<()> {
        let mut viewer =
            flv::Viewer::when_live(edge, &format!("/live/{name}.flv")).await?.keeping_bytes();
        let seen = viewer.watch(|seen| seen.video >= 125).await?;
        ensure!(!seen.ended && seen.audio > 180 && seen.audio_lag_ms < 1_000, "{seen:?}");
        self.continues_for(&viewer).await.map(drop)
    }
}
