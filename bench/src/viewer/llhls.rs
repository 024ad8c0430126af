//! Watches LL-HLS: blocking reload, and parts asked for before they exist.
//!
//! In: playlists and parts. Out: as every viewer, and for each held playlist and part the time from the part's
//! completion to the last byte. A part is complete when the first frame of the next one is pushed: the home cannot
//! know earlier. Timed viewers find that time in the stamps of the parts and tell the untimed ones through
//! [`Completed`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;

use super::hls::{Reader, media_playlist, not_a_playlist};
use super::playhead::Playhead;
use super::{Trouble, Viewer, now};
use crate::http::Client;
use crate::scenario::Parts;
use crate::stamp;
use crate::stats::Times;
use crate::tail::{self, Tail};

/// Completions kept: the last minute of a room.
const MAX_COMPLETED: usize = 300;
/// Playlists of a viewer whose completion is not known yet.
const MAX_PENDING: usize = 8;
/// Buffer of a player where the server names none.
pub(crate) const DEFAULT_HOLD_BACK_S: f64 = 0.65;

/// The number of the next part, by segment and place: what a playlist ends with.
type Position = (u64, u64);

/// Times at which parts of a room were complete, by the position that follows them.
#[derive(Debug, Default)]
pub(crate) struct Completed(Mutex<BTreeMap<Position, u64>>);

impl Completed {
    fn tell(&self, position: Position, micros: u64) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Timed viewers differ by nothing: the stamp is the publisher's.
        known.entry(position).or_insert(micros);
        while known.len() > MAX_COMPLETED {
            known.pop_first();
        }
    }

    fn get(&self, position: Position) -> Option<u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&position).copied()
    }
}

pub(super) async fn watch(viewer: &Viewer, began: &mut bool) -> Result<(), Trouble> {
    let mut lists = viewer.client().with_arrivals();
    let path = media_playlist(viewer, &mut lists, began).await?;
    // One reads playlists while the other waits for a part.
    let (mut lister, mut reader) = (Reader::new(viewer), Reader::new(viewer));
    let text = lister.playlist(&mut lists, &path, began).await?;
    let tail = Tail::read(&text).ok_or_else(|| not_a_playlist(&path))?;
    let hold_back = tail.part_hold_back.unwrap_or(DEFAULT_HOLD_BACK_S);
    reader.hold_back((hold_back * 1e6) as u64);
    if let Some(init) = tail.init {
        reader.media(&mut lists, &tail::resolve(&path, init), began).await?;
    }
    let parts =
        if viewer.timed && viewer.parts == Parts::None { Parts::Hint } else { viewer.parts };
    let mut playhead = None;
    if viewer.is_browser() && parts != Parts::None {
        let (started, buffer) = Playhead::start(&text, (hold_back * 1e6) as u64);
        // Not timed: these parts are older than the visit.
        for part in buffer {
            viewer.received(lists.count(&tail::resolve(&path, part.uri)).await?, began);
        }
        playhead = Some(started);
    }
    let session = Session {
        playhead,
        viewer,
        next: tail.next,
        hint: tail.hint.map(|uri| tail::resolve(&path, uri)),
        path,
        lists: Waits::default(),
        parts: Waits::default(),
    };
    let mut media = match viewer.timed {
        true => viewer.client().with_arrivals(),
        false => viewer.client(),
    };
    session.follow(parts, &mut lists, &mut media, &mut lister, &mut reader, began).await
}

struct Session<'a> {
    viewer: &'a Viewer,
    path: String,
    next: Position,
    hint: Option<String>,
    /// Present if the viewer plays every part; others skip to the newest.
    playhead: Option<Playhead>,
    lists: Waits,
    /// Those of the parts asked for ahead.
    parts: Waits,
}

impl Session<'_> {
    async fn follow(
        mut self,
        parts: Parts,
        lists: &mut Client,
        media: &mut Client,
        lister: &mut Reader<'_>,
        reader: &mut Reader<'_>,
        began: &mut bool,
    ) -> Result<(), Trouble> {
        // Parts listed before the first reload have been complete for an unknown time.
        let mut completed_by = None;
        let mut began_listing = true;
        loop {
            let reload = self.reload_path();
            let asked = self.hint.take();
            let hinted = async {
                match &asked {
                    Some(part) if parts == Parts::Hint => {
                        let body = reader.media(media, part, began).await?;
                        Ok::<_, Trouble>((Some(media.arrived().unwrap_or_else(now)), body))
                    }
                    _ => Ok((None, None)),
                }
            };
            let listed = async {
                let text = lister.playlist(lists, &reload, &mut began_listing).await;
                (text, lists.arrived().unwrap_or_else(now))
            };
            let (hinted, (text, at)) = tokio::join!(hinted, listed);
            let (fetched_at, mut body) = hinted?;
            let text = text?;
            let tail = Tail::read(&text).ok_or_else(|| not_a_playlist(&self.path))?;
            if tail.ended {
                return Err(Trouble::Ended);
            }
            if tail.next <= self.next {
                return Err(Trouble::Media("a held playlist lists nothing new".into()));
            }
            let part = tail.part.map(|uri| tail::resolve(&self.path, uri));
            let missed = fetched_at.is_some() && part != asked;
            if self.playhead.is_some() {
                let hinted = asked.as_deref().filter(|_| fetched_at.is_some());
                body = self.catch_up(&text, hinted, reader, lists, began).await?.or(body);
            } else if parts != Parts::None
                && (fetched_at.is_none() || missed)
                && let Some(part) = &part
            {
                if missed && self.viewer.trace.is_some() {
                    // A link that recovers delivers several parts at once; a trace must not count them as lost.
                    let listed = tail::parts(&text).map(|uri| tail::resolve(&self.path, uri));
                    let later = listed.skip_while(|uri| Some(uri) != asked.as_ref()).skip(1);
                    for uri in later.filter(|uri| uri != part).collect::<Vec<_>>() {
                        reader.fetch(lists, &uri, began).await?;
                    }
                }
                let tally = &self.viewer.tally;
                tally.count(&tally.skipped, u64::from(missed));
                body = reader.fetch(lists, part, began).await?;
            }
            let first = body.as_deref().and_then(|b| stamp::find(b).next());
            if let (Some(position), Some(first), false) = (completed_by, first, missed) {
                self.viewer.stage.completed.tell(position, first.micros);
            }
            completed_by = Some(tail.next);
            let tally = &self.viewer.tally;
            self.lists.ended(self.viewer, &tally.reload, tail.next, at);
            if let (Some(at), true, false) = (fetched_at, self.viewer.timed, missed) {
                self.parts.ended(self.viewer, &tally.hinted, tail.next, at);
            }
            self.next = tail.next;
            self.hint = tail.hint.map(|uri| tail::resolve(&self.path, uri));
        }
    }

    /// Fetches the new parts of `playlist` except `hinted`, which has arrived. A timed viewer gets the first body.
    async fn catch_up(
        &mut self,
        playlist: &str,
        hinted: Option<&str>,
        reader: &mut Reader<'_>,
        client: &mut Client,
        began: &mut bool,
    ) -> Result<Option<Bytes>, Trouble> {
        let Some(playhead) = &mut self.playhead else { return Ok(None) };
        let mut first = None;
        for part in playhead.missing(playlist) {
            let path = tail::resolve(&self.path, part.uri);
            if hinted != Some(&path) {
                first = first.or(reader.fetch(client, &path, began).await?);
            }
            // The reader of a timed viewer counts its stalls.
            if playhead.received(part, now()) && !self.viewer.timed {
                self.viewer.tally.count(&self.viewer.tally.stalls, 1);
            }
        }
        Ok(first)
    }

    fn reload_path(&self) -> String {
        let (msn, part) = self.next;
        let mark = if self.path.contains('?') { '&' } else { '?' };
        format!("{}{mark}_HLS_msn={msn}&_HLS_part={part}&_HLS_skip=YES", self.path)
    }
}

/// Held answers whose part's completion is not known yet.
#[derive(Debug, Default)]
struct Waits(VecDeque<(Position, u64)>);

impl Waits {
    /// A held answer was there at `at`. Records in `times` what has become known meanwhile.
    fn ended(&mut self, viewer: &Viewer, times: &Times, position: Position, at: u64) {
        if viewer.tally.window.is_open() {
            self.0.push_back((position, at));
        }
        self.0.retain(|(position, at)| match viewer.stage.completed.get(*position) {
            Some(complete) => {
                times.record(at.saturating_sub(complete));
                false
            }
            None => true,
        });
        while self.0.len() > MAX_PENDING {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completions_never_change() {
        let completed = Completed::default();
        completed.tell((5, 1), 10);
        completed.tell((5, 1), 99);
        assert_eq!(completed.get((5, 1)), Some(10));
        for part in 0..MAX_COMPLETED as u64 {
            completed.tell((6, part), part);
        }
        assert_eq!(completed.get((5, 1)), None, "the oldest leaves");
        assert_eq!(completed.get((6, 0)), Some(0));
    }
}
