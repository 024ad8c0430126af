//! Recordings as readers find them after overlaps, take-overs, damage and limits.

use std::fs;

use anyhow::Result;
use recording::Error;
use recording::cache::{Cache, Keep};
use recording::pack::Segment;
use recording::spool::Spooled;
use wire::events::EventKind;

use crate::{Fixture, START_MS, content, event, said, segment};

#[tokio::test]
async fn later_home_voids_segments_of_the_earlier() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(3..4, 9).await?;
    fixture.record(1..6, 5).await?;
    fixture.record(2..3, 5).await?;
    assert_eq!(fixture.stored().await?, [(1, 5), (2, 5), (3, 9)]);
    Ok(())
}

#[tokio::test]
async fn clock_jumps_keep_the_order() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    for (msn, start_ms) in [(1, START_MS), (2, 1_000), (3, 2 * START_MS), (4, START_MS)] {
        let spooled = Spooled {
            segment: Segment { start_ms, ..segment(msn, 5) },
            init: "init".into(),
            bytes: content(msn, 5),
        };
        fixture.uploader.spool.append(&fixture.id, &spooled).await?;
    }
    fixture.upload().await?;
    assert_eq!(fixture.stored().await?, [(1, 5), (2, 5), (3, 5), (4, 5)]);
    Ok(())
}

#[tokio::test]
async fn damaged_objects_are_never_served() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(9..11, 5).await?;
    let pack = fixture.folder.join(&fixture.packs()[0]);
    let mut bytes = fs::read(&pack)?;
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&pack, &bytes)?;
    assert_eq!(fixture.stored().await, Err(Error::Damaged("segment")));
    fs::write(&pack, &bytes[..bytes.len() - 1])?;
    fs::write(fixture.folder.join("outline.v1"), "TWP1")?;
    assert_eq!(fixture.stored().await?, [(9, 5)]);
    // The other recorder replaces a partial object.
    fixture.record(9..11, 5).await?;
    assert_eq!(fixture.stored().await?, [(9, 5), (10, 5)]);
    Ok(())
}

#[tokio::test]
async fn full_spool_refuses_until_uploaded() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    assert!(matches!(fixture.append(0..200, 5).await, Err(Error::Limit(_))));
    fixture.upload().await?;
    Ok(fixture.append(200..210, 5).await?)
}

#[tokio::test]
async fn replay_has_names_and_omits_what_moderators_removed() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..2, 5).await?;
    let (chat, gift, act) = (EventKind::CHAT, EventKind::GIFT, EventKind::MODERATION);
    let rose = r#"{"gift":"rose","count":1,"sender":{"n":"Giver"}}"#;
    let events = [
        (chat, "ann", r#"{"id":"k-1","o":1,"text":"hi","u":{"id":"ann","n":"Ann"}}"#),
        (chat, "troll", r#"{"id":"k-2","o":2,"text":"spam"}"#),
        (gift, "ann", rose),
        (gift, "troll", rose),
        (gift, "~erased", rose),
        (act, "m", r#"{"action":"delete","target":"g2"}"#),
        (act, "m", r#"{"action":"ban","target":"troll 2001:db8::1"}"#),
    ];
    let records = events
        .into_iter()
        .zip(0..)
        .map(|((kind, user, detail), id)| event(kind, user, START_MS + 500 + id, detail));
    *fixture.cluster.events.lock() = records.collect();
    let messages = fixture.chat().await?;
    let shown = Vec::from_iter(
        messages.iter().filter(|it| !it.removed).map(|it| (it.user.as_str(), it.name.as_deref())),
    );
    assert_eq!(shown, [("ann", Some("Ann")), ("troll", Some("Giver"))]);
    Ok(())
}

#[tokio::test]
async fn archived_chat_outlives_the_events() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let fixture = Fixture::open(dir.path())?;
    fixture.record(0..2, 5).await?;
    // Not while moderators may still remove messages.
    for (now_ms, archived) in [(START_MS + 10_000, 0), (START_MS + 400_000, 1)] {
        *fixture.cluster.events.lock() = vec![said("ann", START_MS + 500, "hello")];
        fixture.visit(None, now_ms).await?;
        fixture.cluster.events.lock().clear();
        assert_eq!(fixture.chat().await?.len(), archived);
    }
    Ok(())
}

#[tokio::test]
async fn cache_loads_once_within_its_size() {
    let cache = Cache::new(10);
    let load =
        async |value: u8| Ok((value, Keep { bytes: 6, ttl: std::time::Duration::from_secs(3600) }));
    let get = |key, value| cache.get(key, async move { load(value).await });
    assert_eq!(tokio::join!(get('a', 1), get('a', 2)), (Ok(1), Ok(1)));
    assert_eq!(get('b', 3).await, Ok(3));
    assert_eq!(cache.peek(&'a'), None);
}
