//! Webhooks for playback: `on_play` before, `on_stop` after.
//!
//! In: FLV viewers that connect and leave, and polls of playlists. Out: whether a viewer may watch, and what the
//! application is told. HLS has no sessions, so they are made here as viewers are counted: polls of a room under
//! the same token, or else from the same address with the same player, are one viewer, asked about once and gone
//! when no poll has come for [`SILENCE`]. Parts and segments need no question: their names are in the playlists.
//!
//! Without a webhook for either event all of this is one comparison.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use dashmap::{DashMap, Entry};
use hooks::{Decision, Event, Hooks, Kind};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};
use wire::RoomId;

/// HLS viewers known at once; further ones are told to come again, where the application decides.
const MAX_POLLING: usize = 100_000;
/// An HLS viewer is gone when it has not polled for so long: twice the longest target duration, and a bit.
const SILENCE: Duration = Duration::from_secs(25);
/// Time for which a refusal by the application holds without asking again.
const NO_FOR: Duration = Duration::from_secs(10);
/// Interval between two searches for viewers that have gone.
const SWEEP_EVERY: Duration = Duration::from_secs(5);

/// Viewers as the application knows them.
#[derive(Debug, Default)]
pub(crate) struct PlaybackHooks {
    hooks: Option<Hooks>,
    polling: DashMap<(RoomId, u64), Arc<Session>>,
    keys: RandomState,
}

/// A client that asks to watch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Viewer<'a> {
    pub(crate) room: &'a RoomId,
    pub(crate) address: std::net::SocketAddr,
    /// As tokens name users.
    pub(crate) user: Option<&'a str>,
    pub(crate) query: &'a str,
    /// The token, and the name of the player.
    pub(crate) marks: (Option<&'a str>, &'a [u8]),
}

/// Reasons why a client may not watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PlayDenied {
    /// The application says so.
    Refused(String),
    /// There are too many to ask about.
    Full,
}

/// A viewer the application knows of; dropped, it is told of the end.
#[derive(Debug)]
pub(crate) struct StopNotifier {
    hooks: Hooks,
    event: Event,
}

impl Drop for StopNotifier {
    fn drop(&mut self) {
        self.hooks.notify(Event { kind: Kind::Stop, ..self.event.clone() });
    }
}

/// A viewer that polls playlists.
#[derive(Debug)]
struct Session {
    /// The application's answer, once there is one; with an end to report where it allowed.
    verdict: OnceCell<Result<StopNotifier, String>>,
    seen: Mutex<Instant>,
    since: Instant,
}

impl PlaybackHooks {
    pub(crate) fn new(hooks: Option<Hooks>) -> Arc<Self> {
        let hooks = hooks.filter(|hooks| hooks.wants(Kind::Play) || hooks.wants(Kind::Stop));
        Arc::new(Self { hooks, ..Self::default() })
    }

    /// Whether a webhook is configured.
    pub(crate) fn is_on(&self) -> bool {
        self.hooks.is_some()
    }

    /// Asks about a viewer with a connection of its own; what is returned belongs to it.
    ///
    /// # Errors
    /// [`PlayDenied`].
    pub(crate) async fn begin(
        &self,
        protocol: &'static str,
        viewer: Viewer<'_>,
    ) -> Result<Option<StopNotifier>, PlayDenied> {
        let Some(hooks) = &self.hooks else { return Ok(None) };
        request(hooks, protocol, viewer).await.map(Some).map_err(PlayDenied::Refused)
    }

    /// Notes a poll of a playlist, asking about the first one of a viewer.
    ///
    /// # Errors
    /// [`PlayDenied`].
    pub(crate) async fn poll(&self, viewer: Viewer<'_>) -> Result<(), PlayDenied> {
        let Some(hooks) = &self.hooks else { return Ok(()) };
        let (token, player) = viewer.marks;
        let mark = match token {
            Some(token) => self.keys.hash_one(token),
            None => self.keys.hash_one((viewer.address.ip(), player)),
        };
        let now = Instant::now();
        let Some(session) = self.session((viewer.room.clone(), mark), now) else {
            return if hooks.wants(Kind::Play) { Err(PlayDenied::Full) } else { Ok(()) };
        };
        *session.seen.lock() = now;
        // One of several polls at once asks; should it be given up, the next one does.
        let verdict = session.verdict.get_or_init(|| request(hooks, "hls", viewer)).await;
        verdict.as_ref().map(|_| ()).map_err(|why| PlayDenied::Refused(why.clone()))
    }

    fn session(&self, key: (RoomId, u64), now: Instant) -> Option<Arc<Session>> {
        if let Some(known) = self.polling.get(&key)
            && !known.is_stale_no(now)
        {
            return Some(Arc::clone(&known));
        }
        if self.polling.len() >= MAX_POLLING {
            return None;
        }
        let fresh = || Arc::new(Session { verdict: OnceCell::new(), seen: now.into(), since: now });
        Some(match self.polling.entry(key) {
            Entry::Vacant(free) => Arc::clone(&free.insert(fresh())),
            Entry::Occupied(mut known) => {
                if known.get().is_stale_no(now) {
                    known.insert(fresh());
                }
                Arc::clone(known.get())
            }
        })
    }

    /// Finds viewers that no longer poll. Never returns; without webhooks there is nothing to do.
    pub(crate) async fn tend(self: Arc<Self>) {
        while self.is_on() {
            sleep(SWEEP_EVERY).await;
            let now = Instant::now();
            // Dropped here, each tells the application of its end.
            self.polling
                .retain(|_, session| now.saturating_duration_since(*session.seen.lock()) < SILENCE);
        }
    }
}

impl Session {
    /// Whether it was refused so long ago that it may be asked about again.
    fn is_stale_no(&self, now: Instant) -> bool {
        matches!(self.verdict.get(), Some(Err(_)))
            && now.saturating_duration_since(self.since) >= NO_FOR
    }
}

async fn request(
    hooks: &Hooks,
    protocol: &'static str,
    viewer: Viewer<'_>,
) -> Result<StopNotifier, String> {
    let Viewer { room, address, user, query, marks: _ } = viewer;
    let event = Event {
        address: Some(address),
        user: user.unwrap_or_default().to_owned(),
        protocol,
        session: format!("{:016x}", rand::random::<u64>()),
        query: query.to_owned(),
        ..Event::new(Kind::Play, room.app(), room.name())
    };
    match hooks.decide(event.clone()).await {
        Decision::Allow => Ok(StopNotifier { hooks: hooks.clone(), event }),
        Decision::Deny(why) => Err(why),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    use super::*;

    /// A back-end that refuses the room `live/no`; the names of events it heard.
    async fn backend() -> (Hooks, mpsc::Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let (tell, notifier) = mpsc::channel(64);
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let mut requests = Vec::new();
                while !requests.ends_with(b"}") {
                    requests.push(socket.read_u8().await.unwrap());
                }
                let requests = String::from_utf8(requests).unwrap();
                let event = requests.split("tidewater-event: ").nth(1).unwrap();
                let event = event.split('\r').next().unwrap().to_owned();
                tell.send(event).await.unwrap();
                let status = if requests.contains("live/no") { 403 } else { 200 };
                let answer = format!("HTTP/1.1 {status} -\r\ncontent-length: 0\r\n\r\n");
                socket.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        let config = hooks::Config {
            url,
            secret: Vec::new(),
            backup_secret: Vec::new(),
            kinds: BTreeSet::from([Kind::Play, Kind::Stop]),
            format: hooks::Format::Tidewater,
            timeout: Duration::from_secs(5),
            fail_open: false,
            review_timeout: Duration::from_secs(5),
            review_fallback: hooks::Review::Hold,
            allow_private: true,
            ca: None,
            node: "e1".to_owned(),
        };
        let metrics = hooks::Metrics::register(&prometheus::Registry::new()).unwrap();
        (Hooks::start(config, metrics).unwrap(), notifier)
    }

    fn viewer<'a>(room: &'a RoomId, token: &'a str) -> Viewer<'a> {
        let address = "192.0.2.1:1".parse().unwrap();
        Viewer { room, address, user: None, query: "", marks: (Some(token), b"player") }
    }

    #[tokio::test]
    async fn polls_of_a_viewer_share_one_hook() {
        let (hooks, mut notifier) = backend().await;
        let playback = PlaybackHooks::new(Some(hooks));
        let (yes, no) = (RoomId::parse("live/yes").unwrap(), RoomId::parse("live/no").unwrap());
        let polls = (0..20).map(|_| playback.poll(viewer(&yes, "a")));
        assert!(futures_util::future::join_all(polls).await.iter().all(Result::is_ok));
        playback.poll(viewer(&yes, "b")).await.unwrap();
        for _ in 0..5 {
            assert!(matches!(playback.poll(viewer(&no, "a")).await, Err(PlayDenied::Refused(_))));
        }
        let mut heard = Vec::new();
        while let Ok(event) = notifier.try_recv() {
            heard.push(event);
        }
        assert_eq!(heard, ["on_play"; 3]);
        let session =
            playback.session((no.clone(), playback.keys.hash_one("a")), Instant::now()).unwrap();
        assert!(session.is_stale_no(Instant::now() + NO_FOR), "asked again after a while");
        assert!(!session.is_stale_no(Instant::now()));
        playback.polling.clear();
        assert_eq!(
            (notifier.recv().await, notifier.recv().await),
            (Some("on_stop".into()), Some("on_stop".into()))
        );
        drop(playback.begin("flv", viewer(&yes, "a")).await.unwrap());
        assert_eq!(
            (notifier.recv().await, notifier.recv().await),
            (Some("on_play".into()), Some("on_stop".into()))
        );
    }
}
