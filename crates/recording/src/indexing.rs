//! Keeps the outline and the day indexes of a recording in line with its packs.
//!
//! Recorders and the sweeper may write them at the same time, and one write may undo another. A pack that does not
//! continue the outline causes a listing, which restores what was lost. The sweeper lists after it has saved, and the
//! [journal](crate::journal) covers the rest.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::Result;
use crate::index::{Pack, Packs};
use crate::listing::{self, Headers, Listed, Listing};
use crate::names::{HOUR_MS, Object, PackName, RecordingId, init_name};
use crate::outline::{MAX_TAIL, Outline, Stretch};
use crate::pack;
use crate::store::{Store, optional};

/// The packs that are compared with the outline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// Those in the folders of these hours.
    Hours(BTreeSet<u64>),
    /// All.
    All,
}

/// The outline of a recording; none if it is missing or damaged.
///
/// # Errors
/// If the store fails, as for all that follow.
pub async fn read(store: &Store, id: &RecordingId) -> Result<Option<Outline>> {
    let bytes = optional(store.get(&Object::Outline.key(id)).await)?;
    Ok(bytes.and_then(|bytes| Some(pack::unframe(&bytes).ok()?.0)))
}

/// Writes it.
pub async fn save(store: &Store, id: &RecordingId, outline: &Outline) -> Result<()> {
    store.replace(&Object::Outline.key(id), pack::frame(outline)).await
}

/// Changes the outline as it is now, if there is one.
pub(crate) async fn update(
    store: &Store,
    id: &RecordingId,
    change: impl FnOnce(&mut Outline),
) -> Result<Option<Outline>> {
    let Some(before) = read(store, id).await? else { return Ok(None) };
    let mut outline = before.clone();
    change(&mut outline);
    if outline != before {
        save(store, id, &outline).await?;
    }
    Ok(Some(outline))
}

/// The hours of stored packs that come after the end of `outline`, if there are any. A recorder stores a pack before it
/// saves the outline, so a listing after a save shows what that save has undone.
pub(crate) async fn later_packs(
    store: &Store,
    id: &RecordingId,
    outline: &Outline,
) -> Result<Option<Scope>> {
    let Some(last) = outline.last_run() else { return Ok(None) };
    let hours = [last.end_ms / HOUR_MS, last.end_ms / HOUR_MS + 1];
    let listed = listing::packs_of_hours(store, id, hours.into()).await?;
    Ok(listed.iter().any(|pack| pack.name.end_ms > last.end_ms).then(|| Scope::Hours(hours.into())))
}

/// The packs of a day; none if its index is missing or damaged.
pub(crate) async fn read_day(store: &Store, id: &RecordingId, day: u64) -> Result<Option<Packs>> {
    let bytes = optional(store.get(&Object::Day(day).key(id)).await)?;
    Ok(bytes.and_then(|bytes| Some(pack::unframe(&bytes).ok()?.0)))
}

/// The packs of a day whose index is lost, by listings.
pub(crate) async fn restore_day(store: &Store, id: &RecordingId, day: u64) -> Result<Packs> {
    let mut listed = Listing::read(store, id).await?.packs;
    listed.retain(|pack| pack.name.day() == day);
    let by_name = listing::read_headers(store, id, listed).await?.into_iter().collect();
    Ok(Packs { by_name, ..Packs::default() })
}

/// Adds a pack that has just been stored, and saves the outline.
pub(crate) async fn add(
    store: &Store,
    id: &RecordingId,
    mut outline: Outline,
    (name, pack): (PackName, Pack),
    inits: BTreeMap<u64, Bytes>,
) -> Result<Outline> {
    let last = outline.last_run();
    let continues = last.is_some_and(|last| last.last_msn.checked_add(1) == Some(name.first_msn));
    (outline.is_closed, outline.is_quiet) = (false, false);
    outline.tail.by_name.insert(name, pack);
    outline.tail.inits.extend(inits);
    if !continues || outline.tail.by_name.len() > MAX_TAIL {
        let hours = outline.tail.by_name.keys().map(|name| name.hour());
        let scope = Scope::Hours(hours.chain(last.map(|last| last.end_ms / HOUR_MS)).collect());
        reconcile(store, id, &mut outline, &scope).await?;
    }
    save(store, id, &outline).await.map(|()| outline)
}

/// Compares the outline with a listing, and corrects it and the indexes of its days. Returns whether a pack was
/// missing or a day was wrong. The caller saves the outline.
pub async fn reconcile(
    store: &Store,
    id: &RecordingId,
    outline: &mut Outline,
    scope: &Scope,
) -> Result<bool> {
    let (listed, mut headers) = match scope {
        Scope::All => {
            let listing = Listing::read(store, id).await?;
            outline.chats = listing.chats();
            let headers = listing.saved_headers(store, id).await?;
            (listing.packs, headers)
        }
        Scope::Hours(hours) => {
            let hours = hours.iter().copied().collect();
            let mut listed = listing::packs_of_hours(store, id, hours).await?;
            let erased_ms = listing::erased_ms(store, id).await?.unwrap_or(0);
            listed.retain(|pack| pack.name.end_ms > erased_ms);
            (listed, Headers::new())
        }
    };
    let tail = std::mem::take(&mut outline.tail);
    let mut days = BTreeMap::<u64, Vec<Listed>>::new();
    let is_small = outline.days.is_empty() && listed.len().max(tail.by_name.len()) <= MAX_TAIL;
    listed.into_iter().for_each(|pack| days.entry(pack.name.day()).or_default().push(pack));
    let in_scope = |day: &u64| match scope {
        Scope::All => true,
        Scope::Hours(hours) => hours.iter().any(|hour| hour / 24 == *day),
    };
    let known_days = outline.days.iter().map(|stretch| stretch.day).filter(in_scope);
    for day in known_days.chain(tail.by_name.keys().map(|name| name.day())) {
        days.entry(day).or_default();
    }
    let mut is_repaired = false;
    for (day, listed) in days {
        let mut is_lost = false;
        let line = outline.days.iter().find(|stretch| stretch.day == day).map(|it| it.checksum);
        let mut saved = if is_small { None } else { read_day(store, id, day).await? };
        if line.is_some() && saved.is_none() && *scope != Scope::All {
            saved = Some(restore_day(store, id, day).await?);
            is_lost = true;
        }
        let saved_checksum =
            saved.as_ref().filter(|_| !is_lost).map(|saved| crc32fast::hash(&pack::frame(saved)));
        is_repaired |= line != saved_checksum;
        let mut packs = saved.unwrap_or_default();
        let own = tail.by_name.iter().filter(|(name, _)| name.day() == day);
        packs.by_name.extend(own.map(|(name, pack)| (*name, pack.clone())));
        is_repaired |= compare(store, id, &mut packs, listed, scope, &mut headers).await?;
        add_inits(store, id, &mut packs, &tail.inits).await?;
        if is_small {
            outline.tail.by_name.append(&mut packs.by_name);
            outline.tail.inits.append(&mut packs.inits);
        } else {
            save_day(store, id, outline, day, &packs, saved_checksum).await?;
        }
    }
    Ok(is_repaired)
}

/// Makes the packs within `scope` those that are listed. Returns whether one was missing.
async fn compare(
    store: &Store,
    id: &RecordingId,
    packs: &mut Packs,
    listed: Vec<Listed>,
    scope: &Scope,
    headers: &mut Headers,
) -> Result<bool> {
    let is_in_scope = |name: &PackName, pack: &mut Pack| match scope {
        Scope::All => true,
        Scope::Hours(hours) => !pack.is_flat && hours.contains(&name.hour()),
    };
    let mut known: BTreeMap<_, _> = packs.by_name.extract_if(.., is_in_scope).collect();
    let (mut unknown, mut is_repaired) = (Vec::new(), false);
    for pack in listed {
        let entries = known.remove(&pack.name).filter(|known| known.size == pack.stat.size);
        is_repaired |= entries.is_none() && headers.contains_key(&pack.name);
        match entries.map(|known| known.entries).or_else(|| headers.remove(&pack.name)) {
            Some(entries) => drop(packs.by_name.insert(pack.name, pack.with(entries))),
            None if packs.by_name.contains_key(&pack.name) => {}
            None => unknown.push(pack),
        }
    }
    let found = listing::read_headers(store, id, unknown).await?;
    is_repaired |= !found.is_empty();
    packs.by_name.extend(found);
    Ok(is_repaired)
}

async fn add_inits(
    store: &Store,
    id: &RecordingId,
    packs: &mut Packs,
    known: &BTreeMap<u64, Bytes>,
) -> Result<()> {
    let needed = BTreeSet::from_iter(packs.segments().map(|segment| segment.init));
    packs.inits.retain(|hash, _| needed.contains(hash));
    for hash in needed {
        let init = match packs.inits.get(&hash).or(known.get(&hash)) {
            Some(init) => Some(init.clone()),
            None => optional(store.get(&format!("{}/{}", id.room, init_name(hash))).await)?,
        };
        packs.inits.extend(init.map(|init| (hash, init)));
    }
    Ok(())
}

/// Writes the index of a day unless it has the checksum `saved`, and puts its line into the outline.
pub(crate) async fn save_day(
    store: &Store,
    id: &RecordingId,
    outline: &mut Outline,
    day: u64,
    packs: &Packs,
    saved: Option<u32>,
) -> Result<()> {
    let (key, bytes) = (Object::Day(day).key(id), pack::frame(packs));
    let line = Stretch::of(packs).map(|line| Stretch { checksum: crc32fast::hash(&bytes), ..line });
    match &line {
        Some(line) if Some(line.checksum) != saved => store.replace(&key, bytes).await?,
        Some(_) => {}
        None => store.delete(&key).await?,
    }
    outline.days.retain(|known| known.day != day);
    outline.days.extend(line);
    outline.days.sort_by_key(|line| line.day);
    Ok(())
}
