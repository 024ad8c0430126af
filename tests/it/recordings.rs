//! Recording, DVR, replays, clips, thumbnails and deletion. This file has what their tests share.

mod archive;
mod buckets;
mod downloads;
mod faults;
pub(crate) mod minio;
pub(crate) mod s3;
mod scale;
mod thumbnails;
mod viewing;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use media::flv::TagKind;
use serde_json::Value;
use testkit::process::{Ready, Tidewater};
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, http, tool};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const CARD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/node/assets/testcard.flv");
const SECRET: &str = "auth.token_secret=a secret of thirty-two bytes, here";

/// A cluster with two edges that records to its data folder.
async fn dev(data: &Path, settings: &[&str]) -> Result<(Tidewater, Ready)> {
    let settings = ["record.store=file", "record.min_free=1MiB"].iter().chain(settings);
    let args: Vec<_> =
        settings.flat_map(|setting| ["--set", setting]).chain(["--edges", "2"]).collect();
    Tidewater::dev(data, &args).await
}

/// A push of the test card to `live/a`.
struct Push {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<[usize; 2]>>,
}

impl Push {
    /// It lasts for at least `seconds`.
    async fn start(rtmp: SocketAddr, seconds: u64) -> Result<Self> {
        let mut publisher = Publisher::connect(rtmp, "live", "a").await?;
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            publisher.send(Duration::from_secs(seconds)).await?;
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                publisher.send(Duration::from_millis(200)).await?;
            }
            let sent = [TagKind::Video, TagKind::Audio].map(|kind| publisher.frames_sent(kind));
            publisher.finish().await?;
            Ok(sent)
        });
        Ok(Self { stop, task })
    }

    /// Returns the numbers of video and audio frames.
    async fn finish(self) -> Result<[usize; 2]> {
        drop(self.stop);
        self.task.await?
    }
}

/// The answer, once it is 200.
async fn found(at: SocketAddr, path: &str) -> Result<http::Answer> {
    answers(at, path, 200).await
}

async fn answers(at: SocketAddr, path: &str, status: u16) -> Result<http::Answer> {
    let look = async || http::get(at, path).await.ok().filter(|answer| answer.status == status);
    eventually(&format!("{path} answers {status}"), look).await
}

async fn json(at: SocketAddr, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&found(at, path).await?.body)?)
}

/// The first recording of the list, once it lasts so long.
async fn recording(admin: SocketAddr, at_least_ms: u64) -> Result<Value> {
    eventually(&format!("a recording of {at_least_ms} ms"), async || {
        let first = json(admin, "/api/v1/recordings").await.ok()?["recordings"][0].clone();
        (first["duration_ms"].as_u64()? >= at_least_ms).then_some(first)
    })
    .await
}

fn text<'a>(value: &'a Value, field: &str) -> Result<&'a str> {
    value[field].as_str().with_context(|| format!("no {field} in {value}"))
}

fn uris(playlist: &str) -> Vec<String> {
    playlist.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

/// The value of a metric, once `is_it` holds for it.
async fn metric(admin: SocketAddr, name: &str, is_it: impl Fn(f64) -> bool) -> Result<f64> {
    eventually(name, async || {
        let all = http::get(admin, "/metrics").await.ok()?.text();
        all.lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
            .filter(|value| is_it(*value))
    })
    .await
}

/// Checksums of the video frames and of the audio frames, as ffmpeg reads them. The parameter sets that the origin adds
/// to key frames are left out.
async fn frames(url: &str) -> Result<[Vec<String>; 2]> {
    let output = "-map 0:v -map 0:a -c copy -bsf:v filter_units=remove_types=7|8 -f framecrc -";
    let args: Vec<&str> = ["-v", "error", "-i", url].into_iter().chain(output.split(' ')).collect();
    let (out, _) = tool::run("ffmpeg", &args, 4 * PATIENCE).await?;
    let checksum = |line: &str| Some(line.split(',').nth(5)?.to_owned());
    Ok(["0,", "1,"].map(|track| {
        out.lines().filter(|line| line.starts_with(track)).filter_map(checksum).collect()
    }))
}

/// Waits until the replay has exactly the frames that were pushed, in their order.
async fn ensure_complete(admin: SocketAddr, edge: SocketAddr, pushed: [usize; 2]) -> Result<()> {
    let url = format!("http://{edge}{}", text(&recording(admin, 1).await?, "playlist")?);
    let (card, give_up) = (frames(CARD).await?, Instant::now() + 2 * PATIENCE);
    loop {
        let replay = frames(&url).await.unwrap_or_default();
        let counts = [replay[0].len(), replay[1].len()];
        let differences = [0, 1]
            .map(|track| card[track].iter().cycle().zip(&replay[track]).position(|(a, b)| a != b));
        let report = format!("video and audio frames: {pushed:?} pushed, {counts:?} in the replay");
        if counts == pushed && differences == [None, None] {
            println!("{report}");
            return Ok(());
        }
        ensure!(Instant::now() < give_up, "{report}; first differences at {differences:?}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// The query with a token for `room`.
async fn token(ready: &Ready, room: &str) -> Result<String> {
    let expires = cluster::unix_ms() / 1000 + 3600;
    let wanted =
        serde_json::json!({"room": room, "role": "member", "user": "u", "expires_unix_s": expires});
    let made = http::post(ready.admin, "/api/v1/tokens", &wanted).await?;
    Ok(format!("?token={}", text(&serde_json::from_slice(&made.body)?, "token")?))
}
