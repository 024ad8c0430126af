//! Expiry, holds and erasure.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use recording::Error;
use recording::deletion::{erase, expire, set_hold};

use crate::Fixture;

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
        expire(&fixture.store, &fixture.id, retention, now_ms).await?;
        assert_eq!(fixture.stored().await?.len(), 2);
    }
    expire(&fixture.store, &fixture.id, HOUR, in_hours(2)).await?;
    assert_eq!(fixture.files(), foreign);
    Ok(())
}

#[tokio::test]
async fn endless_broadcast_loses_its_oldest_packs() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(19..21, 5).await?;
    let oldest = std::fs::File::open(fixture.folder.join(&fixture.files()[0]))?;
    for (age, left) in [(24, 2), (26, 1)] {
        oldest.set_modified(SystemTime::now() - age * HOUR)?;
        expire(&fixture.store, &fixture.id, HOUR, in_hours(0)).await?;
        assert_eq!(fixture.stored().await?.len(), left);
    }
    Ok(())
}

#[tokio::test]
async fn hold_blocks_all_deletion() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..1, 5).await?;
    set_hold(&fixture.store, &fixture.id, true, 0).await?;
    expire(&fixture.store, &fixture.id, HOUR, in_hours(99)).await?;
    assert_eq!(erase(&fixture.store, &fixture.id, 0).await, Err(Error::Held));
    assert_eq!(fixture.stored().await?, [(0, 5)]);
    Ok(())
}

#[tokio::test]
async fn late_upload_does_not_undo_an_erasure() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..2, 5).await?;
    erase(&fixture.store, &fixture.id, in_hours(0)).await?;
    fixture.record(1..4, 5).await?;
    assert_eq!(fixture.files(), ["erased.json"]);
    Ok(())
}

#[tokio::test]
async fn erased_users_leave_replays_without_a_hold() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..2, 5).await?;
    let file = fixture.folder.join("7.chat.json");
    std::fs::write(&file, r#"[{"at_ms":1,"user":"ann"},{"at_ms":2,"user":"bob"}]"#)?;
    for is_held in [true, false] {
        recording::deletion::set_hold(&fixture.store, &fixture.id, is_held, 0).await?;
        recording::chat::erase(&fixture.store, |message| message.user == "ann").await?;
        let chat = std::fs::read_to_string(&file)?;
        assert_eq!((chat.contains("ann"), chat.contains("bob")), (is_held, true));
    }
    Ok(())
}
