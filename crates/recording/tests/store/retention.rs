//! Expiry, holds and erasure.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use recording::{Error, chat};

use crate::{Fixture, START_MS, said};

const HOUR: Duration = Duration::from_secs(3600);

fn in_hours(hours: u64) -> u64 {
    cluster::unix_ms() + hours * 3_600_000
}

#[tokio::test]
async fn expiry_deletes_only_its_own_objects() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(9..11, 5).await?;
    let foreign = ["01-2-3.pack", "holiday.mp4", "notes#1"];
    for name in foreign.iter().chain(&["1-2-3.pack#1"]) {
        std::fs::write(fixture.folder.join(name), "x")?;
    }
    // Its program time is years ago, as from a home with a wrong clock.
    for (retention, now_ms) in [(HOUR, in_hours(0)), (HOUR, 0), (Duration::ZERO, in_hours(99))] {
        fixture.expire(retention, now_ms).await?;
        assert_eq!(fixture.stored().await?.len(), 2);
    }
    fixture.expire(HOUR, in_hours(2)).await?;
    assert_eq!(fixture.files(), foreign);
    Ok(())
}

#[tokio::test]
async fn endless_broadcast_loses_its_oldest_packs() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(19..21, 5).await?;
    let oldest = std::fs::File::open(fixture.folder.join(&fixture.packs()[0]))?;
    for (age, left) in [(24, 2), (26, 1)] {
        oldest.set_modified(SystemTime::now() - age * HOUR)?;
        fixture.expire(HOUR, in_hours(0)).await?;
        assert_eq!(fixture.stored().await?.len(), left);
    }
    Ok(())
}

#[tokio::test]
async fn hold_blocks_all_deletion() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..1, 5).await?;
    fixture.set_hold(true).await?;
    fixture.expire(HOUR, in_hours(99)).await?;
    assert_eq!(fixture.erase(0).await, Err(Error::Held));
    assert_eq!(fixture.stored().await?, [(0, 5)]);
    Ok(())
}

#[tokio::test]
async fn late_upload_does_not_undo_an_erasure() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..2, 5).await?;
    fixture.erase(in_hours(0)).await?;
    fixture.record(1..4, 5).await?;
    assert_eq!(fixture.files(), ["erased.json"]);
    Ok(())
}

#[tokio::test]
async fn erased_users_leave_replays_when_no_hold_keeps_them() -> Result<()> {
    for is_archived in [false, true] {
        let dir = tempfile::tempdir()?;
        let fixture = Fixture::open(dir.path())?;
        fixture.record(0..2, 5).await?;
        let bob = said("bob", START_MS + 2, "b");
        *fixture.cluster.events.lock() = vec![said("ann", START_MS + 1, "a"), bob.clone()];
        if is_archived {
            fixture.visit(None, in_hours(1)).await?;
        }
        fixture.set_hold(true).await?;
        *fixture.cluster.events.lock() = vec![bob];
        chat::erase(&fixture.library(), &["ann".to_owned()], |message| message.user == "ann")
            .await?;
        let users = async || {
            anyhow::Ok(Vec::from_iter(fixture.chat().await?.into_iter().map(|it| it.user)))
        };
        assert_eq!(users().await?, ["ann", "bob"]);
        fixture.visit(None, in_hours(1)).await?;
        assert_eq!(users().await?, ["ann", "bob"]);
        fixture.set_hold(false).await?;
        assert_eq!(users().await?, ["bob"]);
        for name in fixture.files().iter().filter(|name| name.contains("chat")) {
            assert!(!std::fs::read_to_string(fixture.folder.join(name))?.contains("ann"), "{name}");
        }
    }
    Ok(())
}
