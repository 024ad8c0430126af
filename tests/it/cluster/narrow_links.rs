//! An edge that lacks the capacity for its rooms, and has no other edge for a detour.

use anyhow::{Result, ensure};
use netlab::{ANY, Conditions};

use crate::fixtures::places::lay_out;
use crate::fixtures::shows::{NARROW, ROOMS, Shows, warns};
use crate::fixtures::wan;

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
    warns(e1, "suspended for lack of link capacity").await?;
    // Longer than the time limit for writes to a viewer.
    let until_ms = shows.after(12);
    shows.reach(0, until_ms).await?;
    wan.network.set("o1", "e1", Conditions::CLEAN);
    shows.all_reach(until_ms).await?;
    let last = shows.reach(ROOMS.len() - 1, until_ms).await?;
    ensure!(last.largest_gap_ms > 5_000, "the last room was not suspended: {last:?}");
    Ok(())
}

/// A third of the downlink would carry only one of the three. The last can lose seconds when other rooms try to return.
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
        let has_played = played_ms * 100 >= u64::from(seen.last_ms - from_ms) * 60;
        ensure!(has_played, "{room}: {before:?}, {seen:?}\n{}", edge.log().lines().join("\n"));
    }
    wan.network.set(ANY, "e1", Conditions::CLEAN);
    shows.all_reach(until_ms).await
}
