//! Long recordings, lost writes, and the comparison of a recording with its broadcast.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use recording::indexing::Scope;
use recording::names::{DAY_MS, HOUR_MS};
use recording::outline::Broadcast;
use recording::pack::{self, Segment};
use recording::pauses::Pause;
use recording::visibility::Visibility;

use crate::{Fixture, START_MS, content, said, segment};

/// Duration of a segment of [`channel`].
const STEP_MS: u64 = 6 * HOUR_MS;
const DAYS: u64 = 365;
const END_MS: u64 = START_MS + DAYS * DAY_MS;

/// A year as release 6562e98 stored it, with an outline.
async fn channel(fixture: &Fixture) -> Result<()> {
    fs::create_dir_all(&fixture.folder)?;
    for msn in 0..DAYS * DAY_MS / STEP_MS {
        let one = Segment {
            start_ms: START_MS + msn * STEP_MS,
            duration: STEP_MS as u32 * 90,
            ..segment(msn, 5)
        };
        let (name, pieces) = pack::encode(&[(one, content(msn, 5))]);
        let path = fixture.folder.join(recording::names::Object::Pack(name).to_string());
        fs::write(&path, pieces.concat())?;
        fs::File::open(path)?.set_modified(UNIX_EPOCH + Duration::from_millis(name.end_ms))?;
    }
    Ok(fixture.visit(None, END_MS + 2 * HOUR_MS).await?)
}

#[tokio::test]
async fn any_day_of_a_year_plays_expires_and_keeps_its_chat() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    *fixture.cluster.events.lock() =
        vec![said("ann", START_MS + 1, "first"), said("bob", END_MS - 1, "last")];
    channel(&fixture).await?;
    fixture.cluster.events.lock().clear();
    assert_eq!(fixture.chat().await?.len(), 2);
    assert!(fixture.cluster.webhooks.lock().is_empty(), "an old recording is no news");
    for day in [0, 4, 200, 364] {
        let (library, before, from_ms) =
            (fixture.library(), fixture.store.requests(), START_MS + day * DAY_MS);
        assert_eq!(library.visibility(&fixture.id).await?, Visibility::Public);
        let recording = library.recording(&fixture.id).await?;
        let first = library.replay(&recording, Some(from_ms..from_ms + 12 * HOUR_MS)).await?[0];
        assert_eq!(library.segment(&fixture.id.room, first.msn, 5).await?.1, content(day * 4, 5));
        assert!(
            fixture.store.requests() - before <= 5,
            "{} on day {day}",
            fixture.store.requests() - before
        );
    }
    assert_eq!(fixture.stored().await?.len(), 12, "a bare replay has three days");

    fixture.expire(Duration::from_millis(30 * DAY_MS), END_MS).await?;
    fixture.visit(None, END_MS).await?;
    let summary = fixture.library().current(&fixture.id).await?.summary;
    assert_eq!((summary.duration_ms, summary.gaps), (31 * DAY_MS + STEP_MS, 0));
    assert_eq!((fixture.packs().len(), fixture.chat().await?.len()), (31 * 4 + 1, 1));
    assert!(fixture.files().len() <= 31 * 6 + 6, "{:?}", fixture.files());
    Ok(())
}

#[tokio::test]
async fn lost_writes_of_outline_and_index_are_repaired() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    let (outline, mut stale) = (fixture.folder.join("outline.v1"), Vec::new());
    for pack in 0..70 {
        fixture.record(pack * 10..pack * 10 + 10, 5).await?;
        match pack {
            10 | 28 | 68 => stale = fs::read(&outline)?,
            12 | 33 | 69 => fs::write(&outline, &stale)?,
            40 => {
                fs::write(fixture.folder.join(format!("{}.index", START_MS / DAY_MS)), "damaged")?;
            }
            _ => {}
        }
    }
    assert_eq!(fixture.stored().await?.len(), 690, "each pack repairs what was lost before it");
    fixture.visit(Some(Scope::Hours([START_MS / HOUR_MS].into())), 0).await?;
    assert_eq!(fixture.stored().await?.len(), 700);
    Ok(())
}

#[tokio::test]
async fn visit_that_saves_an_older_outline_keeps_the_last_pack() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..10, 5).await?;
    let outline = fixture.folder.join("outline.v1");
    let read_by_the_sweeper = fs::read(&outline)?;
    fixture.record(10..20, 5).await?;
    fs::write(&outline, read_by_the_sweeper)?;
    let library = fixture.library();
    let room = recording::maintenance::Room::read(&library, &fixture.id.room).await?;
    let unrecorded =
        Some(recording::outline::Broadcast { start_ms: Some(START_MS - 1), ..Default::default() });
    let visit = recording::maintenance::Visit { is_placed: true, unrecorded, ..Default::default() };
    recording::maintenance::visit(&library, &fixture.id, &room, visit).await?;
    assert_eq!(fixture.stored().await?.len(), 20);
    Ok(())
}

#[tokio::test]
async fn numbers_that_a_new_home_has_skipped_are_no_missing_start() -> Result<()> {
    for (first, late_ms, is_lost) in
        [(120, 90, false), (8, 4_000, false), (120, 6_000, true), (1, 400, true), (3, 3_000, true)]
    {
        let dir = tempfile::tempdir()?;
        let fixture = Fixture::open(dir.path())?;
        let start_ms = Some(START_MS + first * 1000 - late_ms);
        let broadcast = Broadcast { start_ms, first_msn: Some(0), ..Broadcast::default() };
        fixture.uploader.note(&fixture.id, &broadcast);
        fixture.record(first..first + 10, 5).await?;
        let summary = fixture.library().current(&fixture.id).await?.summary;
        assert_eq!(summary.is_incomplete, is_lost, "{first}: {summary:?}");
    }
    Ok(())
}

#[tokio::test]
async fn missing_start_middle_and_end_are_told_from_pauses() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    let at = |s: u64| START_MS + s * 1000;
    let pauses = vec![Pause { from_ms: at(61), until_ms: at(99), is_explicit: true }];
    let (start_ms, end_ms) = (Some(at(0)), Some(at(200)));
    fixture.uploader.note(
        &fixture.id,
        &Broadcast { start_ms, end_ms, first_msn: Some(0), pauses, ..Broadcast::default() },
    );
    for numbers in [20..30, 50..60, 100..110] {
        fixture.record(numbers, 5).await?;
    }
    let later_ms = base::clock::unix_ms() + 60_000;
    for _ in 0..2 {
        fixture.visit(None, later_ms).await?;
    }
    let summary = fixture.library().current(&fixture.id).await?.summary;
    let missing =
        Vec::from_iter(summary.missing.iter().map(|it| (it.span_ms.clone(), it.reason())));
    let expected = [(0, 20, "lost"), (30, 50, "lost"), (60, 100, "off"), (110, 200, "lost")];
    assert_eq!(missing, expected.map(|(start, end, reason)| (at(start)..at(end), reason)));

    // The other recorder is back with its spool.
    for numbers in [0..20, 30..50, 110..150, 150..200] {
        fixture.record(numbers, 5).await?;
    }
    fixture.visit(None, later_ms).await?;
    fixture.erase(later_ms).await?;
    let states =
        Vec::from_iter(fixture.cluster.webhooks.lock().iter().map(|it| it["state"].clone()));
    assert_eq!(states, ["incomplete", "ready", "deleted"]);
    Ok(())
}

#[tokio::test]
async fn absence_of_the_publisher_is_listed_and_no_loss() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.append(0..2, 5).await?;
    let segment = Segment { start_ms: START_MS + 13_000, ..segment(2, 5) };
    let spooled = recording::spool::Spooled { segment, init: "init".into(), bytes: content(2, 5) };
    fixture.uploader.spool.append(&fixture.id, &spooled).await?;
    fixture.upload().await?;
    let summary = fixture.library().current(&fixture.id).await?.summary;
    let missing =
        Vec::from_iter(summary.missing.iter().map(|it| (it.span_ms.clone(), it.reason())));
    assert_eq!(missing, [(START_MS + 2_000..START_MS + 13_000, "absent")]);
    assert_eq!((summary.gaps, summary.is_incomplete), (0, false));
    Ok(())
}

#[tokio::test]
async fn unreadable_recording_is_marked_in_its_list() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..2, 5).await?;
    let unreadable = fixture.folder.with_file_name("4");
    fs::create_dir(&unreadable)?;
    fs::write(unreadable.join("erased.json"), "no number")?;
    let page = fixture.library().list(Default::default(), None, 25).await?;
    let listed =
        Vec::from_iter(page.items.iter().map(|item| (item.id.broadcast, item.summary.is_some())));
    assert_eq!(listed, [(5, true), (4, false)]);
    Ok(())
}
