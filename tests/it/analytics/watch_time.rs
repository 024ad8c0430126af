//! Watch time as every API reports it, against what the clients have measured.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use serde_json::json;
use testkit::player::Player;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};
use tokio::time::{Instant, sleep, sleep_until};

use super::{get, items, until};
use crate::fixtures::places::lay_out;

const VISIT: Duration = Duration::from_secs(5);
/// Kinds of viewers, each with a room of this name.
const KINDS: [&str; 7] =
    ["hls", "hls-alternating", "llhls", "llhls-alternating", "flv", "wsflv", "rtmp"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn short_visits_count_once() -> Result<()> {
    // Wide enough for a busy machine. A viewer that counts at both edges would be 80 % off.
    compare(2, 0.2).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make analytics-audit"]
async fn audit_of_watch_time() -> Result<()> {
    compare(10, 0.02).await
}

/// Each of `viewers` visits each room twice, with a pause.
async fn compare(viewers: u64, tolerance: f64) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2] = &lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    e1.set("rtmp", "play = true")?;
    let nodes = tokio::try_join!(o1.start(), e1.start(), e2.start())?;
    let (admin, rtmp, edges) = (o1.at(8081), o1.at(1935), [e1.at(8080), e2.at(8080)]);
    let mut pushes = Vec::new();
    for kind in KINDS {
        let mut publisher = Publisher::connect(rtmp, "live", kind).await?;
        pushes.push(tokio::spawn(async move { publisher.send(Duration::from_secs(120)).await }));
    }
    for (kind, edge) in KINDS.into_iter().flat_map(|kind| edges.map(|edge| (kind, edge))) {
        let path = format!("/live/{kind}.m3u8");
        eventually(&path, async || http::get(edge, &path).await.ok().filter(|it| it.status == 200))
            .await?;
    }
    let viewer = async |kind, id: u64| {
        sleep(Duration::from_millis(37 * id)).await;
        let first = visit(kind, id, edges, e1.at(1935)).await?;
        sleep(VISIT / 2).await;
        anyhow::Ok(first + visit(kind, id, edges, e1.at(1935)).await?)
    };
    let rooms = KINDS.map(|kind| try_join_all((0..viewers).map(move |id| viewer(kind, id))));
    let measured = try_join_all(rooms).await?;

    // A viewer that waits for a publisher is not watching.
    pushes.iter().for_each(tokio::task::JoinHandle::abort);
    until(admin, "/api/v1/rooms/live/flv", |room| room["state"] == "grace").await?;
    let mut waiting = flv::Viewer::connect(edges[0], "/live/flv.flv").await?;
    let _ = tokio::time::timeout(2 * VISIT, waiting.watch(|_| false)).await;
    for kind in KINDS {
        http::post(admin, &format!("/api/v1/rooms/live/{kind}/push/stop"), &json!({})).await?;
    }
    until(admin, "/api/v1/broadcasts", |list| list["totals"]["broadcasts"] == KINDS.len()).await?;
    let mut errors = Vec::new();
    for (kind, visits) in KINDS.into_iter().zip(measured) {
        let measured = visits.iter().sum::<Duration>().as_secs_f64();
        let (reported, peak) = reported(admin, kind).await?;
        let error = reported / measured - 1.0;
        println!(
            "{kind}: clients {measured:.1} s, reported {reported:.1} s ({:+.1} %), peak {peak}",
            100.0 * error
        );
        errors.push(error.abs());
        ensure!(peak == viewers, "{kind}: a peak of {peak} for {viewers} viewers");
    }
    ensure!(errors.iter().all(|error| *error <= tolerance), "{errors:?}");
    tokio::try_join!(nodes.0.kill(), nodes.1.kill(), nodes.2.kill()).map(drop)
}

/// A room's watch time in seconds, which must be the same everywhere, and its peak.
async fn reported(admin: SocketAddr, kind: &str) -> Result<(f64, u64)> {
    let stats = get(admin, &format!("/api/v1/rooms/live/{kind}/stats")).await?;
    let watched_ms = stats["totals"]["watched_ms"].as_u64().context(stats)?;
    let list = get(admin, &format!("/api/v1/broadcasts?room=live/{kind}")).await?;
    let events = get(admin, &format!("/api/v1/events?room=live/{kind}&limit=500")).await?;
    let event =
        items(&events["events"]).find(|event| event["type"] == "broadcast").context("no event")?;
    for figures in [&list["broadcasts"][0], &list["totals"], &event["detail"]] {
        ensure!(
            figures["watched_s"] == watched_ms / 1000,
            "{watched_ms} ms in the statistics, but {figures}"
        );
    }
    Ok((watched_ms as f64 / 1000.0, list["totals"]["peak_viewers"].as_u64().unwrap_or(0)))
}

/// Watches for [`VISIT`], and returns the time from connecting to closing.
async fn visit(kind: &str, id: u64, edges: [SocketAddr; 2], rtmp: SocketAddr) -> Result<Duration> {
    let began = Instant::now();
    let watch = async {
        match kind {
            "flv" => {
                flv::Viewer::connect(edges[0], "/live/flv.flv").await?.watch(|_| false).await?;
            }
            "rtmp" => Player::connect(rtmp, "live", kind).await?.watch(usize::MAX).await?,
            "wsflv" => {
                let url = format!("ws://{}/live/wsflv.flv", edges[0]);
                let (mut socket, _) =
                    tokio_websockets::ClientBuilder::new().uri(&url)?.connect().await?;
                while futures_util::StreamExt::next(&mut socket).await.is_some() {}
            }
            _ => {
                poll(kind, id, if kind.ends_with("alternating") { &edges } else { &edges[..1] })
                    .await?;
            }
        }
        anyhow::Ok(())
    };
    tokio::select! {
        ended = watch => Err(ended.err().unwrap_or_else(|| anyhow::anyhow!("{kind} ended"))),
        () = sleep_until(began + VISIT) => Ok(began.elapsed()),
    }
}

/// Reloads the playlist at the edges in turn: every 1.1 s, or for each part.
async fn poll(kind: &str, id: u64, edges: &[SocketAddr]) -> Result<()> {
    let mut connections =
        try_join_all(edges.iter().map(|edge| http::Connection::open(*edge))).await?;
    let mut directives = String::new();
    for turn in (0..edges.len()).cycle() {
        let path = format!("/live/{kind}/main.m3u8?token=viewer{id}{directives}");
        let response = connections[turn].get(&path).await?;
        let playlist = response.text();
        ensure!(response.status == 200, "{path}: {} {playlist}", response.status);
        if kind.starts_with("llhls") {
            let first =
                playlist.lines().find_map(|line| line.strip_prefix("#EXT-X-MEDIA-SEQUENCE:"));
            let msn = first.context(playlist.clone())?.parse::<usize>()?
                + playlist.matches("#EXTINF").count();
            let part = playlist
                .rsplit("#EXTINF")
                .next()
                .unwrap_or_default()
                .matches("#EXT-X-PART:")
                .count();
            directives = format!("&_HLS_msn={msn}&_HLS_part={part}");
        } else {
            sleep(Duration::from_millis(1_100)).await;
        }
    }
    Ok(())
}
