//! 1080p at 6 Mbit/s, with B-frames and key frames of 300 kB.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use netlab::media::{LENGTH_MS, Media};
use testkit::process::Tidewater;
use testkit::publisher::{Clip, Publisher};
use testkit::{flv, hls};

use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::places::lay_out;
use crate::fixtures::wan;

/// Watches for longer than the clip lasts, so its end joins its start.
async fn plays_every_frame(clip: Clip, ingest: SocketAddr, edge: SocketAddr) -> Result<()> {
    let pushing = keep_pushing(Publisher::connect(ingest, "live", "hd").await?.with_clip(clip));
    let mut flv = flv::Viewer::when_live(edge, "/live/hd.flv").await?;
    let mut hls = hls::Viewer::new(&[edge], "live/hd");
    tokio::try_join!(
        flv.watch(|seen| seen.video >= 300),
        hls.watch(|tally, _| tally.segments >= 5)
    )?;
    ensure!(!flv.seen().ended && flv.seen().largest_gap_ms <= 34, "{:?}", flv.seen());
    ensure!(hls.tally.discontinuities == 0, "{:?}", hls.tally);
    pushing.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn demo_plays_every_frame() -> Result<()> {
    let (data, clip) = (tempfile::tempdir()?, Clip::read(&Media::CAMERA.file()?, LENGTH_MS)?);
    let (_node, ready) = Tidewater::dev(data.path(), &["--demo"]).await?;
    plays_every_frame(clip, ready.rtmp, ready.http[0]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn distant_edge_plays_every_frame() -> Result<()> {
    let (dir, clip) = (tempfile::tempdir()?, Clip::read(&Media::CAMERA.file()?, LENGTH_MS)?);
    let places = lay_out(dir.path(), ["o1", "e1"]).await?;
    let [o1, e1] = &places;
    let _wan = wan::between(&places, |from, to| if from == to { 0 } else { 150 })?;
    let _nodes = tokio::try_join!(o1.start(), e1.start())?;
    plays_every_frame(clip, o1.at(1935), e1.at(8080)).await
}
