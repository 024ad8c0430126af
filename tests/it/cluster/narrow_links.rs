//! An edge that lacks the capacity for its rooms, and has no other edge for a detour.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use media::flv::TagKind;
use netlab::{ANY, Conditions, Network};
use testkit::publisher::{Clip, Publisher};
use testkit::{PATIENCE, flv, http};
use tokio::time::timeout;

use crate::fixtures::crowd::{keep_pushing, settle_at};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::shows::{NARROW, ROOMS, Shows, warns};
use crate::fixtures::wan;

/// The warning in `/readyz`.
const SUSPENDED: &str = "suspended for lack of link capacity";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn viewers_outlast_a_suspension() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1"]).await?;
    let [o1, e1] = &places;
    let wan = wan::between(&places, |_, _| 0)?;
    let _nodes = (o1.start().await?, e1.start().await?);
    let mut shows = Shows::start(e1, |_| (o1, 1)).await?;

    wan.network.set("o1", "e1", NARROW);
    warns(e1, SUSPENDED).await?;
    // Longer than the time limit for writes to a viewer.
    let until_ms = shows.after(12);
    shows.reach(0, until_ms).await?;
    wan.network.set("o1", "e1", Conditions::CLEAN);
    shows.all_reach(until_ms).await?;
    let last = shows.reach(ROOMS.len() - 1, until_ms).await?;
    ensure!(last.largest_gap_ms > 5_000, "the last room was not suspended: {last:?}");
    Ok(())
}

/// A third of the downlink would carry only one of the three.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn shared_downlink_carries_the_most_watched_rooms_of_all_origins() -> Result<()> {
    const POPULAR: usize = 3;
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    places.iter().try_for_each(|place| place.append("[compat]\nrelease = \"0.3\"\n"))?;
    let wan = wan::between(&places, |_, _| 0)?;
    let _origins = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let edge = e1.start().await?;
    let mut shows =
        Shows::start(e1, |room| if room < POPULAR { (o1, 3) } else { ([o2, o3][room % 2], 1) })
            .await?;
    shows.reach(ROOMS.len() - 1, 3_000).await?;

    wan.network.set(ANY, "e1", NARROW);
    let from_ms = shows.after(10);
    let (until_ms, mut before) = (from_ms + 15_000, Vec::new());
    for room in 0..POPULAR {
        before.push(shows.reach(room, from_ms).await?);
    }
    for (room, before) in before.into_iter().enumerate() {
        let seen = shows.reach(room, until_ms).await?;
        let played_ms = (seen.video - before.video) * 1000 / 30;
        let has_played = played_ms * 100 >= u64::from(seen.last_ms - from_ms) * 85;
        ensure!(has_played, "{room}: {before:?}, {seen:?}\n{}", edge.log().lines().join("\n"));
    }
    wan.network.set(ANY, "e1", Conditions::CLEAN);
    shows.all_reach(until_ms).await
}

/// The test card with padding in each keyframe, and in each other video frame. An origin would remove filler data.
fn padded_card(Size { key_bytes, other_bytes, .. }: Size) -> Result<Clip> {
    const UNSPECIFIED_UNIT: u8 = 31;
    const KEYFRAME: u8 = 1;
    Ok(Clip::card()?.map_frames(|tag| {
        if tag.kind == TagKind::Video {
            let bytes = if tag.body[0] >> 4 == KEYFRAME { key_bytes } else { other_bytes };
            let unit = [&[UNSPECIFIED_UNIT][..], &vec![0xff; bytes], &[0x80]].concat();
            tag.body = [&tag.body[..], &(unit.len() as u32).to_be_bytes(), &unit].concat().into();
        }
    }))
}

const DISTANT: Conditions = Conditions::round_trip_ms(150).loss(0.01);

/// A watched room, and a downlink that carries it alone.
#[derive(Clone, Copy)]
struct Size {
    key_bytes: usize,
    other_bytes: usize,
    downlink_mbit: f64,
}

/// 0.6 Mbit/s.
const SMALL: Size = Size { key_bytes: 1_300, other_bytes: 1_300, downlink_mbit: 1.1 };
/// 4.6 Mbit/s, with keyframes like those of 1080p.
const LARGE: Size = Size { key_bytes: 250_000, other_bytes: 10_000, downlink_mbit: 6.5 };

/// Runs `watch` on a room at a distant edge whose downlink has just fallen. The edge also records a [`LARGE`] room from
/// another origin. Returns whether that has yielded.
async fn watch_beside_a_recording(
    release: &str,
    size: Size,
    watch: impl AsyncFnOnce(&mut flv::Viewer, &Place, &Network) -> Result<()>,
) -> Result<bool> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    let settings = format!(
        "[compat]\nrelease = \"{release}\"\n[record]\nstore = \"file:store\"\nmin_free = \"1MiB\"\n"
    );
    places.iter().try_for_each(|place| place.append(&settings))?;
    let wan = wan::between(&places, |_, _| 0)?;
    wan.network.set_both(ANY, "e1", DISTANT);
    let _origins = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let edge = e1.start().await?;
    let mut pushes = Vec::new();
    for (origin, name, clip) in
        [(o1, "watched", padded_card(size)?), (o2, "large", padded_card(LARGE)?)]
    {
        let publisher = Publisher::connect(origin.at(1935), "live", name).await?;
        pushes.push(keep_pushing(publisher.with_clip(clip)));
        settle_at(origin, &format!("live/{name}")).await?;
    }
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/watched.flv").await?;
    viewer.watch(|seen| seen.last_ms >= 5_000).await?;

    wan.network.set(ANY, "e1", DISTANT.mbit(size.downlink_mbit));
    let watched = watch(&mut viewer, e1, &wan.network).await;
    let log = edge.log().lines().join("\n");
    watched.with_context(|| log.clone())?;
    Ok(log.contains("room yields the downlink"))
}

/// The viewer misses nothing while the edge gauges the downlink twice. The recorded room returns with the capacity.
async fn serves_a_viewer_before_a_recording(size: Size) -> Result<()> {
    let has_yielded = watch_beside_a_recording("0.3", size, async |viewer, edge, network| {
        let from_ms = viewer.seen().last_ms + 10_000;
        let before = viewer.watch(|seen| seen.last_ms >= from_ms).await?.clone();
        viewer.watch(|seen| seen.last_ms >= from_ms + 10_000).await?;
        let seen = viewer.watch(|seen| seen.last_ms >= from_ms + 20_000).await?;
        let played_ms = (seen.video - before.video) * 1000 / 30;
        let has_played = played_ms * 100 >= u64::from(seen.last_ms - before.last_ms) * 90;
        ensure!(has_played && !seen.ended, "{before:?}, {seen:?}");

        network.set(ANY, "e1", DISTANT);
        let returns = async {
            while http::get(edge.at(8081), "/readyz").await?.text().contains(SUSPENDED) {
                let next_ms = viewer.seen().last_ms + 500;
                viewer.watch(|seen| seen.last_ms >= next_ms).await?;
            }
            Ok(())
        };
        timeout(2 * PATIENCE, returns).await.context("the recorded room has not returned")?
    });
    ensure!(has_yielded.await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn shared_downlink_serves_a_small_room_before_a_recording() -> Result<()> {
    serves_a_viewer_before_a_recording(SMALL).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn shared_downlink_serves_a_large_room_before_a_recording() -> Result<()> {
    serves_a_viewer_before_a_recording(LARGE).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn clusters_of_0_2_rank_rooms_only_within_a_link() -> Result<()> {
    let has_yielded = watch_beside_a_recording("0.2", SMALL, async |viewer, edge, _| {
        warns(edge, SUSPENDED).await?;
        let _still_watching = timeout(Duration::from_secs(8), viewer.watch(|_| false)).await;
        Ok(())
    });
    ensure!(!has_yielded.await?);
    Ok(())
}
