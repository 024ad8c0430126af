//! Moves a viewer to another rendition of its room.
//!
//! In: the wish of the viewer's pilot, and the viewer's place in its ring. Out: the key chunk of the other ring at which
//! it continues. The viewer keeps its rendition while the other one is subscribed to.

use std::sync::Arc;
use std::time::Duration;

use base::{FeedId, Rendition};
use media::manifest::{BitRate, Manifest};
use media::playlist::Playlist;
use media::track::{Params, Track, TrackId};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::chunk::Chunk;
use super::ring::Ring;
use super::{Format, PushContext, ViewerGuard};
use crate::room::Viewing;
use crate::room::registry::{Rooms, playable};
use crate::session::ViewError;

/// Time for which a new viewer waits for the rendition that fits, before it begins with the one that it has opened.
const RENDITION_WAIT: Duration = Duration::from_secs(2);
/// Time for which a viewer waits at its own key frame for that of a rendition that runs later, as a transcoded one does.
const MAX_HOLD: Duration = Duration::from_millis(1_500);
/// Time after which key frames that never line up are no longer waited for: above the longest target duration.
const SEAMLESS_LIMIT: Duration = Duration::from_secs(12);
/// Time after which a switch is given up.
const SWITCH_LIMIT: Duration = Duration::from_secs(25);

/// A rendition that a viewer can choose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rung {
    pub(crate) name: String,
    pub(crate) rate: BitRate,
    /// Video first.
    pub(crate) tracks: Vec<Track>,
}

impl Rung {
    /// Those of the stream with this manifest, the best first.
    pub(crate) fn all(manifest: &Manifest) -> Vec<Self> {
        let (Some(config), header) = (manifest.config(), manifest.header()) else {
            return Vec::new();
        };
        let audio = config.track(TrackId::Audio);
        let rung = |name: &str, rate, video: Option<&Track>| Self {
            name: name.to_owned(),
            rate,
            tracks: video.into_iter().chain(audio).cloned().collect(),
        };
        let rate =
            BitRate { peak_bps: header.bandwidth_bps, average_bps: header.average_bandwidth_bps };
        let mut all = vec![rung(Playlist::MAIN.name, rate, config.track(TrackId::Video))];
        all.extend(
            manifest.renditions().listed().map(|it| rung(&it.name, it.rate, Some(&it.track))),
        );
        all.sort_by_key(|rung| std::cmp::Reverse(rung.rank()));
        all.extend(manifest.renditions().audio.map(|rate| rung(Playlist::AUDIO.name, rate, None)));
        all
    }

    pub(crate) fn video(&self) -> Option<&Track> {
        self.tracks.iter().find(|track| track.id == TrackId::Video)
    }

    /// The picture's size comes first. Rates have no stable order: a still slide needs next to nothing at any size.
    fn rank(&self) -> (u16, u64) {
        match self.video().map(|video| video.params) {
            Some(Params::Video { height, .. }) => (height, self.needed_bps()),
            _ => (0, self.needed_bps()),
        }
    }

    /// The rate that a link must carry. The mean alone is of the whole broadcast, its still slides included.
    pub(crate) fn needed_bps(&self) -> u64 {
        self.rate.average_bps.max(self.rate.peak_bps / 4 * 3)
    }

    /// The best of `rungs` that needs at most `bps`, else the last.
    pub(crate) fn fitting(rungs: &[Self], bps: u64) -> Option<&Self> {
        rungs.iter().find(|rung| rung.needed_bps() <= bps).or(rungs.last())
    }
}

/// How soon a switch happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Haste {
    /// At the next key frame, without a gap.
    Seamless,
    /// No more of the current rendition is sent. Media is repeated or, where the format forbids that, skipped.
    Now,
}

/// What a viewer does before its next chunk.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Landing<T> {
    /// It takes that chunk.
    Stay,
    /// It takes nothing yet.
    Hold,
    /// It continues at this key chunk.
    Move(T),
}

/// The renditions of one viewer.
pub(crate) struct Switcher {
    rooms: Arc<Rooms>,
    /// The stream itself, whose manifest lists the others.
    stream: Viewing,
    switch: Option<Switch>,
}

struct Switch {
    name: String,
    haste: Haste,
    began: Instant,
    held_since: Option<Instant>,
    target: Option<ViewerGuard>,
    opened: oneshot::Receiver<ViewerGuard>,
    _opening: AbortOnDropHandle<()>,
}

impl Switcher {
    /// For a viewer that has `opened` a rendition. Also returns the broadcast to begin with: that of the rung which
    /// `first` chooses from the stream's manifest, or else of `opened`. None if the room must be opened again.
    pub(crate) async fn open(
        rooms: &Arc<Rooms>,
        push: &Arc<PushContext>,
        opened: Viewing,
        format: &'static dyn Format,
        first: impl Fn(&Manifest) -> Option<Rung>,
    ) -> Result<Option<(Self, ViewerGuard)>, ViewError> {
        let Ok(stream) = rooms.view(&opened.id().room.clone().into()).await else {
            return Ok(None);
        };
        let chosen = async {
            // A room that this viewer has opened does not list its renditions yet.
            let rung = first(&*playable(&stream).await.ok()?)?;
            let feed = feed_of(&stream, &rung.name).filter(|feed| feed != opened.id())?;
            push.prepare(rooms.view(&feed).await.ok()?, format).await.ok()?
        };
        let guard = match timeout(RENDITION_WAIT, chosen).await {
            Ok(Some(guard)) => Some(guard),
            _ => push.prepare(opened, format).await?,
        };
        Ok(guard.map(|guard| (Self { rooms: Arc::clone(rooms), stream, switch: None }, guard)))
    }

    /// The manifest of the stream itself.
    pub(crate) fn manifest(&self) -> Arc<Manifest> {
        self.stream.feed().manifest()
    }

    pub(crate) fn is_switching(&self) -> bool {
        self.switch.is_some()
    }

    /// Begins to move the viewer at `from` to a rendition, in place of any other move. One that cannot be had is ignored.
    pub(super) fn begin(&mut self, from: &ViewerGuard, name: &str, haste: Haste, now: Instant) {
        if let Some(switch) = self.switch.as_mut().filter(|switch| switch.name == name) {
            switch.haste = haste;
            return;
        }
        self.switch = None;
        let Some(feed) = feed_of(&self.stream, name).filter(|_| from.room.rendition() != name)
        else {
            return;
        };
        let (rooms, context, format) =
            (Arc::clone(&self.rooms), Arc::clone(&from.context), from.format);
        let (send, opened) = oneshot::channel();
        let opening = tokio::spawn(async move {
            if let Ok(room) = rooms.view(&feed).await
                && let Ok(Some(guard)) = context.prepare(room, format).await
            {
                drop(send.send(guard));
            }
        });
        let (name, _opening) = (name.to_owned(), AbortOnDropHandle::new(opening));
        self.switch = Some(Switch {
            name,
            haste,
            began: now,
            held_since: None,
            target: None,
            opened,
            _opening,
        });
    }

    /// Decides for a viewer that has been sent everything up to `position_ms`, and would be sent `next`.
    pub(super) fn land(
        &mut self,
        position_ms: Option<u64>,
        next: Option<&Chunk>,
        now: Instant,
    ) -> Landing<(ViewerGuard, u64)> {
        let Some(mut switch) =
            self.switch.take().filter(|switch| now - switch.began < SWITCH_LIMIT)
        else {
            return Landing::Stay;
        };
        let target = match switch.target.take().map_or_else(|| switch.opened.try_recv(), Ok) {
            Ok(target) => target,
            Err(TryRecvError::Closed) => return Landing::Stay,
            Err(TryRecvError::Empty) => {
                self.switch = Some(switch);
                return Landing::Stay;
            }
        };
        let ring = target.ring();
        if ring.ended().is_some() {
            return Landing::Stay;
        }
        let haste = if now - switch.began >= SEAMLESS_LIMIT { Haste::Now } else { switch.haste };
        let may_hold =
            haste == Haste::Now || switch.held_since.is_none_or(|since| now - since < MAX_HOLD);
        let landing = match landing(&ring, haste, target.format.may_repeat(), position_ms, next) {
            Landing::Move(key) => return Landing::Move((target, key)),
            Landing::Hold if may_hold => Landing::Hold,
            Landing::Hold | Landing::Stay => Landing::Stay,
        };
        switch.held_since =
            matches!(landing, Landing::Hold).then(|| switch.held_since.unwrap_or(now));
        self.switch = Some(Switch { target: Some(target), ..switch });
        landing
    }
}

impl std::fmt::Debug for Switcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Switcher")
            .field("to", &self.switch.as_ref().map(|it| &it.name))
            .finish_non_exhaustive()
    }
}

/// The feed of the rendition with this name, if it is a name.
pub(crate) fn feed_of(stream: &Viewing, name: &str) -> Option<FeedId> {
    let rendition = if name == Playlist::MAIN.name { None } else { Some(Rendition::new(name)?) };
    Some(FeedId { room: stream.id().room.clone(), rendition })
}

/// The key chunk of `target` at which a viewer continues. Pure.
fn landing(
    target: &Ring,
    haste: Haste,
    may_repeat: bool,
    position_ms: Option<u64>,
    next: Option<&Chunk>,
) -> Landing<u64> {
    let mut keys = target.chunks().filter(|chunk| chunk.key);
    let Some(position_ms) = position_ms else {
        return target.newest_key().map_or(Landing::Stay, Landing::Move);
    };
    let is_ahead =
        |key: &&Chunk| position_ms <= if may_repeat { key.middle_ms() } else { key.span.start };
    let to = |key: &Chunk| Landing::Move(key.sequence);
    match haste {
        Haste::Now if may_repeat => {
            keys.min_by_key(|key| key.span.start.abs_diff(position_ms)).map_or(Landing::Stay, to)
        }
        Haste::Now => keys.next_back().filter(is_ahead).map_or(Landing::Hold, to),
        Haste::Seamless => match (keys.find(is_ahead), next) {
            (Some(key), Some(next)) if next.middle_ms() >= key.span.start => to(key),
            (None, Some(next)) if next.key => Landing::Hold,
            _ => Landing::Stay,
        },
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use media::manifest::Config;

    use super::super::chunk::{Framed, Headers, Preamble};
    use super::*;

    #[derive(Debug)]
    struct NoHeaders;

    impl Headers for NoHeaders {
        fn head(&self, _: u64) -> Framed {
            Framed::messages(Bytes::new())
        }

        fn change(&self, time_ms: u64) -> Framed {
            self.head(time_ms)
        }
    }

    /// Chunks of 200 ms, with a key frame every second.
    fn ring(chunks: u64) -> Ring {
        let (config, now) = (Arc::new(Config { id: 1, tracks: Vec::new() }), Instant::now());
        let preamble = Arc::new(Preamble { generation: 0, config, headers: Box::new(NoHeaders) });
        let mut ring = Ring::default();
        for at in 0..chunks {
            let (span, media) = (at * 200..(at + 1) * 200, NoHeaders.head(0));
            ring.push(Chunk::new(at, 0, at % 5 == 0, span, Arc::clone(&preamble), now, media), now);
        }
        ring
    }

    #[test]
    fn still_slide_neither_lowers_a_rank_nor_hides_a_peak() {
        let rung = |height, average_bps, peak_bps| Rung {
            name: String::new(),
            rate: BitRate { peak_bps, average_bps },
            tracks: vec![Track {
                id: TrackId::Video,
                codec: media::codec::Codec::Avc,
                timescale: 1000,
                config: Bytes::new(),
                params: Params::Video { width: 16, height },
            }],
        };
        assert!(rung(1080, 50_000, 60_000).rank() > rung(360, 400_000, 400_000).rank());
        let rungs = [rung(1080, 300_000, 6_000_000), rung(360, 400_000, 400_000)];
        assert_eq!(Rung::fitting(&rungs, 4_000_000), rungs.last());
        assert_eq!(Rung::fitting(&rungs, 4_500_000), rungs.first());
    }

    #[test]
    fn viewer_lands_on_a_key_chunk() {
        use Landing::{Hold, Move, Stay};
        let own = ring(20);
        for (haste, may_repeat, sent, target, expected) in [
            (Haste::Seamless, false, 4, 12, Stay),
            (Haste::Seamless, false, 5, 12, Move(5)),
            (Haste::Seamless, true, 6, 12, Stay),
            // The target runs later.
            (Haste::Seamless, true, 9, 8, Stay),
            (Haste::Seamless, true, 10, 8, Hold),
            (Haste::Now, false, 3, 12, Move(10)),
            (Haste::Now, false, 11, 12, Hold),
            (Haste::Now, true, 6, 12, Move(5)),
            (Haste::Now, true, 9, 12, Move(10)),
            (Haste::Now, true, 14, 14, Move(10)),
        ] {
            let next = own.get(sent).map(|chunk| &**chunk);
            let found = landing(&ring(target), haste, may_repeat, Some(sent * 200), next);
            assert_eq!(found, expected, "{haste:?}, {may_repeat}, {sent} of {target}");
        }
    }
}
