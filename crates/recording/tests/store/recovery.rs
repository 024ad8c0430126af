//! Recovery without a crash of the process: damaged spool files and indexes, a store that fails, two recorders.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use recording::pack::{MAX_SEGMENTS, Segment};
use recording::spool::Spooled;

use crate::{Fixture, START_MS, content, segment};

fn spool_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir.join("spool"))?;
    let mut files = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

#[tokio::test]
async fn damaged_spool_files_cost_only_their_segments() -> Result<()> {
    let dir = tempfile::tempdir()?;
    Fixture::open(dir.path())?.append(0..4, 5).await?;
    let files = spool_files(dir.path())?;
    let (torn, mut flipped) = (fs::read(&files[1])?, fs::read(&files[2])?);
    fs::write(&files[1], &torn[..torn.len() / 2])?;
    flipped.iter_mut().rev().take(1).for_each(|last| *last ^= 1);
    fs::write(&files[2], flipped)?;
    let foreign = dir.path().join("spool/notes.txt");
    fs::write(&foreign, "x")?;
    // What an earlier process left is due without a flush.
    let restarted = Fixture::open(dir.path())?;
    restarted.uploader.upload_due().await?;
    assert_eq!(restarted.stored().await?, [(0, 5), (3, 5)]);
    assert_eq!(spool_files(dir.path())?, [foreign]);
    Ok(())
}

#[tokio::test]
async fn segments_stay_spooled_while_the_store_fails() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    let obstacle = dir.path().join("store/tidewater-v1");
    fs::write(&obstacle, "a file in place of the folder")?;
    assert!(fixture.record(9..11, 5).await.is_err());
    assert_eq!(spool_files(dir.path())?.len(), 2);
    fs::remove_file(obstacle)?;
    fixture.uploader.upload_due().await?;
    assert_eq!(fixture.stored().await?, [(9, 5), (10, 5)]);
    assert!(spool_files(dir.path())?.is_empty());
    Ok(())
}

#[tokio::test]
async fn two_recorders_write_the_same_packs() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let first = Fixture::open(dir.path())?;
    first.record(8..12, 5).await?;
    let written = first.packs();
    assert_eq!(written.len(), 2, "cut at a multiple of 10 s");
    let second = Fixture::open(dir.path())?;
    for msn in [11, 8, 10, 9] {
        second.append(msn..msn + 1, 5).await?;
    }
    second.upload().await?;
    assert_eq!(second.packs(), written);
    Ok(())
}

#[tokio::test]
async fn batch_with_too_many_segments_becomes_two_packs() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (fixture, count) = (Fixture::open(dir.path())?, MAX_SEGMENTS as u64 + 1);
    for msn in 0..count {
        let segment = Segment { start_ms: START_MS + msn, duration: 90, ..segment(msn, 5) };
        let spooled = Spooled { segment, init: "i".into(), bytes: content(msn, 5) };
        fixture.uploader.spool.append(&fixture.id, &spooled).await?;
    }
    fixture.upload().await?;
    assert_eq!(fixture.packs().len(), 2);
    assert_eq!(fixture.stored().await?, Vec::from_iter((0..count).map(|msn| (msn, 5))));
    Ok(())
}

#[tokio::test]
async fn listing_overrides_a_stale_or_damaged_index() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::with(dir.path(), false)?;
    fixture.record(9..11, 5).await?;
    let saved = fixture.files().into_iter().find(|name| !name.ends_with(".pack"));
    let saved = fixture.folder.join(saved.expect("the last batch saves the index"));
    let stale = fs::read(&saved)?;
    let oldest = fixture.packs().into_iter().find(|name| name.starts_with("9-"));
    fs::remove_file(fixture.folder.join(oldest.expect("named after its first segment")))?;
    fixture.record(20..21, 5).await?;
    for index in [&stale[..], &stale[..stale.len() / 2]] {
        fs::write(&saved, index)?;
        assert_eq!(fixture.stored().await?, [(10, 5), (20, 5)]);
    }
    Ok(())
}

#[tokio::test]
async fn recording_expires_once_its_hold_is_released() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(9..11, 5).await?;
    let sizes =
        fixture.packs().into_iter().map(|name| Ok(fixture.folder.join(name).metadata()?.len()));
    let bytes = sizes.sum::<Result<u64>>()?;
    let (hour, tomorrow_ms) = (Duration::from_secs(3600), base::clock::unix_ms() + 86_400_000);
    for (is_held, left) in [(true, bytes), (false, 0)] {
        fixture.set_hold(is_held).await?;
        assert_eq!(fixture.expire(hour, tomorrow_ms).await?, left);
    }
    assert!(fixture.files().is_empty());
    Ok(())
}
