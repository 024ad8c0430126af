//! The renditions among which one WHEP viewer moves, from the one that it was admitted to down to audio alone.

use std::sync::Arc;
use std::time::Duration;

use base::{FeedId, Rendition};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use media::codec::Codec;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::hub::{Hub, Wanted};
use crate::protocols::push::switch::{Rung, feed_of};
use crate::room::registry::{OPEN_TIMEOUT, Rooms};
use crate::room::{Source, Viewing};

const VIDEO: Wanted = Wanted { video: true, audio: false };
/// Time in which a transcoder begins a rendition: two of the GOPs that OBS makes by default, and the home's reaction.
const START_LIMIT: Duration = Duration::from_secs(22);
/// Time after a vain wait for that in which viewers are refused instead, so that their players fall back at once.
const REFUSAL_TIME: Duration = Duration::from_secs(300);

/// When a viewer of a room has last waited in vain.
#[derive(Default)]
struct VainWait(Mutex<Option<Instant>>);

/// The largest H.264 rendition of a stream.
pub(super) fn substitute(stream: &Viewing) -> Option<Rendition> {
    let manifest = stream.feed().manifest();
    let rendition = manifest.renditions().listed().find(|it| it.track.codec == Codec::Avc)?;
    Rendition::new(&rendition.name)
}

/// Whether a viewer may expect that the home starts one.
pub(super) fn may_start_substitute(stream: &Viewing, source: &Arc<dyn Source>) -> bool {
    let waited = *stream.state(VainWait::default).0.lock();
    source.has_transcoder() && waited.is_none_or(|at| at.elapsed() > REFUSAL_TIME)
}

async fn await_substitute(rooms: Arc<Rooms>, stream: Viewing) -> Option<Opened> {
    let mut published = stream.feed().published();
    let listed = async {
        while substitute(&stream).is_none() && published.changed().await.is_ok() {}
        substitute(&stream)
    };
    let rendition = timeout(START_LIMIT, listed).await.unwrap_or_default();
    *stream.state(VainWait::default).0.lock() = rendition.is_none().then(Instant::now);
    open(rooms, FeedId { room: stream.id().room.clone(), rendition: Some(rendition?) }).await
}

async fn open(rooms: Arc<Rooms>, feed: FeedId) -> Option<Opened> {
    let opening = async {
        let room = rooms.view(&feed).await.ok()?;
        let hub = Hub::of(&room, rooms.source());
        hub.playable(VIDEO).await.ok().map(|()| (hub, room))
    };
    timeout(OPEN_TIMEOUT, opening).await.unwrap_or_default()
}

/// A rendition that is open.
pub(super) type Opened = (Arc<Hub>, Viewing);

pub(super) struct Ladder {
    rooms: Arc<Rooms>,
    /// The stream itself, whose manifest lists the renditions.
    stream: Viewing,
    /// The name of the highest; none while the first that WebRTC can carry is awaited.
    top: Option<String>,
    /// The rendition that is shown or being opened; none for audio alone.
    current: Option<String>,
    opening: Option<BoxFuture<'static, Option<Opened>>>,
}

impl Ladder {
    pub(super) fn new(rooms: Arc<Rooms>, stream: Viewing, top: Option<&str>) -> Self {
        let top = top.map(str::to_owned);
        let opening =
            top.is_none().then(|| await_substitute(rooms.clone(), stream.clone()).boxed());
        Self { rooms, stream, current: top.clone(), top, opening }
    }

    /// Leaves a stream that WebRTC can no longer carry for a rendition. Returns false if none can be expected.
    pub(super) fn await_substitute(&mut self) -> bool {
        let (rooms, stream) = (Arc::clone(&self.rooms), self.stream.clone());
        let is_expected =
            substitute(&stream).is_some() || may_start_substitute(&stream, rooms.source());
        (self.top, self.current) = (None, None);
        self.opening = Some(await_substitute(rooms, stream).boxed());
        is_expected
    }

    /// Whether the viewer has had any rendition.
    pub(super) fn has_begun(&self) -> bool {
        self.top.is_some()
    }

    /// Those that WebRTC can carry, the highest first, and how many are above the current one.
    fn rungs(&self) -> (Vec<Rung>, usize) {
        let mut rungs = Rung::all(&self.stream.feed().manifest());
        let is_top = |rung: &Rung| Some(&rung.name) == self.top.as_ref();
        rungs.drain(..rungs.iter().position(is_top).unwrap_or(0));
        // The stream itself may have B-frames.
        let is_playable = |rung: &Rung| {
            let is_rendition =
                feed_of(&self.stream, &rung.name).is_some_and(|it| it.rendition.is_some());
            is_top(rung) || is_rendition && rung.video().is_some_and(|it| it.codec == Codec::Avc)
        };
        rungs.retain(is_playable);
        let above = rungs.iter().position(|rung| Some(&rung.name) == self.current.as_ref());
        let above = above.unwrap_or(rungs.len());
        (rungs, above)
    }

    /// What the next higher rendition needs, if there is one.
    pub(super) fn higher_bps(&self) -> Option<u64> {
        if self.current == self.top || self.opening.is_some() {
            return None;
        }
        let (rungs, above) = self.rungs();
        rungs[..above].last().map(Rung::needed_bps)
    }

    pub(super) fn step_up(&mut self) {
        let (rungs, above) = self.rungs();
        rungs[..above].last().into_iter().for_each(|rung| self.open(rung));
    }

    /// Leaves the current rendition for the best that needs at most `bps`. Returns false if there is nothing lower;
    /// audio alone counts only for a viewer that `has_sound`.
    pub(super) fn step_down(&mut self, bps: u64, has_sound: bool) -> bool {
        let (rungs, above) = self.rungs();
        let lower = rungs.get(above + 1..).unwrap_or_default();
        match Rung::fitting(lower, bps).filter(|rung| rung.needed_bps() <= bps || !has_sound) {
            Some(rung) => self.open(rung),
            None if has_sound => self.leave(),
            None => return false,
        }
        true
    }

    /// Continues without video until the next step up.
    pub(super) fn leave(&mut self) {
        (self.current, self.opening) = (None, None);
    }

    fn open(&mut self, rung: &Rung) {
        let (rooms, feed) = (Arc::clone(&self.rooms), feed_of(&self.stream, &rung.name));
        self.current = Some(rung.name.clone());
        self.opening = Some(async move { open(rooms, feed?).await }.boxed());
    }

    /// The rendition of the last step once it is open, or that it cannot be; none without a step. Cancel-safe.
    pub(super) async fn opened(&mut self) -> Option<Option<Opened>> {
        let opened = OptionFuture::from(self.opening.as_mut()).await;
        self.opening = None;
        if let (None, Some(Some((hub, _)))) = (&self.top, &opened) {
            self.top = Some(hub.rendition().to_owned());
            self.current.clone_from(&self.top);
        }
        opened
    }
}
