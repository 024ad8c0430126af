//! Publishers and viewers at other nodes outlive the room's home or the path to it, in the sessions that they have.

use std::time::Duration;

use anyhow::{Result, ensure};
use netlab::Conditions;
use testkit::{eventually, http};
use tokio::process::Child;
use tokio::time::Instant;

use super::{H264, Viewer, plays_with_audio, push_srt, push_whip};
use crate::cluster::regional_relays::metric;
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::{crowd, wan};

/// Only `o2` takes publishers, and `o1` is the home. `push` gets `o2` and an edge.
async fn outlives_the_home(push: impl Fn(&Place, &Place) -> Result<Child>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    let [o1, o2, o3, e1, e2] = &places;
    for place in &places {
        place.append("[webrtc]\nconvert_audio = true\n")?;
    }
    for place in [o2, e1] {
        place.set("webrtc", &format!("listen = \"{}\"", place.at(8189)))?;
    }
    o2.append(&format!("[srt]\nlisten = \"{}\"\n", o2.at(9000)))?;
    let (home, _o2, _o3, _e1, _e2) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start(), e2.start())?;
    let mut pushing = push(o2, e2)?;
    crowd::settle_at(o1, "live/c").await?;
    let mut viewer = Viewer::join(e1.at(8080), "/whep/live/c").await?;
    viewer.watch(50).await?;

    home.kill().await?;
    let moved = crowd::home(o2, "live/c", |home| home != "o1");
    tokio::try_join!(moved, viewer.watch(100))?;
    let url = format!("http://{}/live/c.flv", e2.at(8080));
    tokio::try_join!(plays_with_audio(&url), viewer.watch(100))?;
    ensure!(pushing.try_wait()?.is_none(), "the publisher's session has ended");
    // A load balancer may send this to any edge.
    ensure!(http::request(e2.at(8080), "DELETE", &viewer.location, &[]).await?.status == 200);
    viewer.until_closed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn srt_publisher_and_whep_viewer_outlive_the_home() -> Result<()> {
    outlives_the_home(|origin, _| push_srt(origin.at(9000), "streamid=live/c", H264)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn whip_publisher_and_whep_viewer_outlive_the_home() -> Result<()> {
    outlives_the_home(|_, edge| push_whip(edge.at(8080), "live/c", "")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn opus_follows_the_stream_on_a_detour() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    o1.append(&format!("[srt]\nlisten = \"{}\"\n[webrtc]\nconvert_audio = true\n", o1.at(9000)))?;
    e1.append(&format!("[webrtc]\nlisten = \"{}\"\n", e1.at(8189)))?;
    e1.set("cluster", "bypass = false")?;
    let wan = wan::between(&places, |_, _| 0)?;
    let _nodes = tokio::try_join!(o1.start(), e1.start(), e2.start())?;
    let _pushing = push_srt(o1.at(9000), "streamid=live/c", H264)?;
    let mut viewer = Viewer::join(e1.at(8080), "/whep/live/c").await?;
    viewer.watch(50).await?;

    wan.network.set_both("o1", "e1", Conditions::CUT);
    let is_relayed = async || (metric(e2, "tidewater_edge_relays").await? > 0.0).then_some(());
    tokio::try_join!(eventually("a detour", is_relayed), viewer.watch(150))?;
    Viewer::join(e1.at(8080), "/whep/live/c").await?.watch(50).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn whep_audio_continues_through_planned_moves() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    o1.append(&format!("[srt]\nlisten = \"{}\"\n[webrtc]\nconvert_audio = true\n", o1.at(9000)))?;
    for place in [o2, o3] {
        place.append("[webrtc]\nconvert_audio = true\n")?;
    }
    e1.append(&format!("[webrtc]\nlisten = \"{}\"\n", e1.at(8189)))?;
    let _wan = wan::between(&places, |_, _| 80)?;
    let nodes = tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let _pushing = push_srt(o1.at(9000), "streamid=live/c", H264)?;
    crowd::settle_at(o1, "live/c").await?;
    let mut viewer = Viewer::join(e1.at(8080), "/whep/live/c").await?;
    viewer.watch(50).await?;
    for home in [o2, o3, o1, o2] {
        let longest_pause = async {
            let mut longest = Duration::ZERO;
            for _ in 0..40 {
                let start = Instant::now();
                viewer.watch(1).await?;
                longest = longest.max(start.elapsed());
            }
            Ok(longest)
        };
        let ((), pause) = tokio::try_join!(crowd::settle_at(home, "live/c"), longest_pause)?;
        println!("to {}: {pause:.2?}", home.id);
    }
    for node in [&nodes.0, &nodes.1, &nodes.2] {
        node.log().says(&["conversion to Opus started", "from_standby", "true"]).await?;
    }
    Ok(())
}
