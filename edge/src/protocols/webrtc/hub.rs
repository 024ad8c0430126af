//! What the WebRTC viewers of a room share: one task that packetizes its frames, and the current GOP for newcomers.
//!
//! In: the room's feed, and Opus from its home where the feed has another codec. Out: [`Unit`]s for all viewers, and
//! whether each track can be played. It lives as long as its viewers.

use std::sync::{Arc, Weak};
use std::time::Duration;

use media::feed::{Cursor, Feed, Read, Start};
use media::track::Tracks;
use parking_lot::Mutex;
use rtc::Kind;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use wire::FeedId;
use wire::webrtc::Opus;

use super::packetizer::{Packetizer, State, Track, Unit};
use super::playout::{Units, Video};
use crate::room::{Source, Viewing};
use crate::session::ViewError;

/// Units of a track that wait for the slowest viewer, about 4 s. It then skips to the next key frame.
const QUEUE_UNITS: usize = 256;
/// Frames of one read of the feed.
const READ_FRAMES: usize = 64;
/// Time for which late frames are awaited although later ones have arrived.
const STALL_TIMEOUT: Duration = Duration::from_millis(500);

/// The tracks that a viewer has offered to receive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    pub(super) video: bool,
    pub(super) audio: bool,
}

pub(super) struct Hub {
    shared: Arc<Shared>,
    rendition: String,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    /// Held while a unit is sent, so that a newcomer's GOP and queue fit together.
    packetizer: Mutex<Packetizer>,
    video: broadcast::Sender<Arc<Unit>>,
    audio: broadcast::Sender<Arc<Unit>>,
    state: watch::Sender<State>,
    /// Whether any viewer has asked for audio.
    wants_audio: watch::Sender<bool>,
}

impl Hub {
    /// The hub of `room`, which is started if it has none.
    pub(super) fn of(room: &Viewing, source: &Arc<dyn Source>) -> Arc<Self> {
        let mut slot = room.state(|| Mutex::new(Weak::<Self>::new())).lock();
        slot.upgrade().unwrap_or_else(|| {
            let shared = Arc::new(Shared {
                packetizer: Mutex::new(Packetizer::new(room.tracks() == Tracks::All)),
                video: broadcast::Sender::new(QUEUE_UNITS),
                audio: broadcast::Sender::new(QUEUE_UNITS),
                state: watch::Sender::default(),
                wants_audio: watch::Sender::default(),
            });
            let id = match room.tracks() {
                Tracks::Audio => room.id().room.clone().into(),
                _ => room.id().clone(),
            };
            let run = Arc::clone(&shared).run(room.feed().clone(), id, Arc::clone(source));
            let (rendition, _task) =
                (room.rendition().to_owned(), AbortOnDropHandle::new(tokio::spawn(run)));
            let hub = Arc::new(Self { shared, rendition, _task });
            *slot = Arc::downgrade(&hub);
            hub
        })
    }

    /// Waits until it is known whether a viewer can play these tracks.
    pub(super) async fn playable(&self, wanted: Wanted) -> Result<(), ViewError> {
        self.shared
            .wants_audio
            .send_if_modified(|wants| wanted.audio && !std::mem::replace(wants, true));
        let mut verdict = None;
        let mut state = self.shared.state.subscribe();
        let _ = state
            .wait_for(|state| {
                verdict = judge(state, wanted);
                verdict.is_some()
            })
            .await;
        verdict.unwrap_or(Err(ViewError::Ended))
    }

    /// The same for the audio alone, which may be missing.
    pub(super) async fn playable_without_video(&self, wanted: Wanted) -> Result<(), ViewError> {
        let has_audio = wanted.audio && self.shared.state.borrow().audio != Track::Absent;
        if has_audio { self.playable(Wanted { video: false, audio: true }).await } else { Ok(()) }
    }

    /// Resolves when the stream has ended.
    pub(super) async fn ended(&self) {
        let _ = self.shared.state.subscribe().wait_for(|state| state.has_ended).await;
    }

    /// Resolves when the video has become unplayable, as when its publisher returns with B-frames.
    pub(super) async fn video_unplayable(&self) {
        let is_unplayable = |state: &State| matches!(state.video, Track::Unplayable(_));
        let _ = self.shared.state.subscribe().wait_for(is_unplayable).await;
    }

    /// Whether its video has ended or become unplayable.
    pub(super) fn is_over(&self) -> bool {
        let state = self.shared.state.borrow();
        state.has_ended || matches!(state.video, Track::Unplayable(_))
    }

    pub(super) fn rendition(&self) -> &str {
        &self.rendition
    }

    pub(super) fn has_video(&self, wanted: Wanted) -> bool {
        wanted.video && self.shared.state.borrow().video == Track::Playable
    }

    pub(super) fn has_sound(&self) -> bool {
        self.shared.packetizer.lock().has_sound()
    }

    pub(super) fn video(&self) -> Video {
        let packetizer = self.shared.packetizer.lock();
        Video { gop: packetizer.gop().to_vec(), units: self.shared.video.subscribe() }
    }

    pub(super) fn audio(&self) -> Units {
        self.shared.audio.subscribe()
    }
}

fn judge(state: &State, wanted: Wanted) -> Option<Result<(), ViewError>> {
    let tracks = [(wanted.video, &state.video), (wanted.audio, &state.audio)];
    let mut tracks = tracks.into_iter().filter_map(|(is_wanted, track)| is_wanted.then_some(track));
    let reason = tracks
        .clone()
        .find_map(|track| if let Track::Unplayable(why) = track { Some(why) } else { None });
    Some(match reason {
        _ if state.has_ended => Err(ViewError::Ended),
        Some(why) => Err(ViewError::Unplayable(format!("{why}; play over LL-HLS instead"))),
        None if tracks.clone().any(|track| matches!(track, Track::Unknown | Track::AtHome)) => {
            return None;
        }
        None if tracks.any(|track| *track == Track::Playable) => Ok(()),
        None => Err(ViewError::Unplayable("the stream has none of the offered tracks".to_owned())),
    })
}

impl Shared {
    async fn run(self: Arc<Self>, feed: Feed, id: FeedId, source: Arc<dyn Source>) {
        tokio::select! {
            () = self.read_feed(&feed) => {}
            () = self.read_opus(id, &*source) => {}
        }
        self.state.send_modify(|state| state.has_ended = true);
    }

    /// Returns at the end of the stream.
    async fn read_feed(&self, feed: &Feed) {
        let (mut activity, mut cursor) = (feed.activity(), None::<Cursor>);
        loop {
            cursor = cursor.or_else(|| feed.cursor(Start::LatestKey));
            let has_moved =
                match cursor.as_mut().map(|cursor| (feed.read(cursor, READ_FRAMES), cursor)) {
                    Some((Read::Frames(frames), _)) => {
                        frames.iter().for_each(|timed| {
                            self.update(|packetizer, now| packetizer.frame(timed, now));
                        });
                        tokio::task::coop::consume_budget().await;
                        true
                    }
                    Some((Read::Ended, _)) => return,
                    Some((Read::Behind, cursor)) => feed.skip(cursor),
                    Some((Read::Stalled, cursor)) => {
                        let at = *cursor;
                        let arrives = async {
                            while feed.read(&mut at.clone(), 1) == Read::Stalled
                                && activity.changed().await.is_ok()
                            {}
                        };
                        timeout(STALL_TIMEOUT, arrives).await.is_ok() || feed.skip(cursor)
                    }
                    Some((Read::Waiting, _)) | None => false,
                };
            if !has_moved && activity.changed().await.is_err() {
                return;
            }
        }
    }

    /// Asks for Opus once a viewer wants audio that the feed does not have as Opus. Never returns.
    async fn read_opus(&self, id: FeedId, source: &dyn Source) {
        let _ = self.wants_audio.subscribe().wait_for(|wants| *wants).await;
        let _ = self.state.subscribe().wait_for(|state| state.audio == Track::AtHome).await;
        let (sender, mut messages) = mpsc::channel::<Opus>(QUEUE_UNITS);
        let forward = async {
            while let Some(message) = messages.recv().await {
                self.update(|packetizer, now| packetizer.opus(message, now));
            }
        };
        tokio::join!(source.opus(id, sender), forward);
        std::future::pending::<()>().await;
    }

    fn update(&self, take: impl FnOnce(&mut Packetizer, std::time::Instant) -> Option<Arc<Unit>>) {
        let mut packetizer = self.packetizer.lock();
        if let Some(unit) = take(&mut packetizer, Instant::now().into_std()) {
            let _ = if unit.kind == Kind::Video { &self.video } else { &self.audio }.send(unit);
        }
        let next = packetizer.state();
        self.state.send_if_modified(|state| {
            let is_changed = *state != next;
            *state = next;
            is_changed
        });
    }
}
