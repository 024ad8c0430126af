//! Webhooks for playback: `on_play` before, `on_stop` after.
//!
//! In: viewers that connect, and playlist requests. Out: the application's decision. A polling viewer causes one
//! `on_play`, and `on_stop` after [`audience::SILENCE`]. Parts and segments are not checked.
//!
//! Without a webhook for either event all of this is one comparison.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::{Protocol, RoomId};
use dashmap::{DashMap, Entry};
use hooks::{Decision, Event, Hooks, Kind};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::{ViewError, Viewer};

/// Polling viewers at once; further ones are refused if `on_play` is configured.
const MAX_POLLING: usize = 100_000;
/// Time for which a denial is cached.
const NO_FOR: Duration = Duration::from_secs(10);

/// The viewers that the application knows.
#[derive(Debug)]
pub(super) struct PlaybackHooks {
    hooks: Option<Hooks>,
    polling: DashMap<(RoomId, u64), Arc<Session>>,
}

/// The content of `on_play`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Play<'a> {
    protocol: Protocol,
    room: &'a RoomId,
    address: SocketAddr,
    user: Option<&'a str>,
    query: &'a str,
}

impl Viewer<'_> {
    pub(super) fn play(&self) -> Play<'_> {
        Play {
            protocol: self.request.protocol,
            room: &self.request.feed.room,
            address: self.request.peer,
            user: self.user(),
            query: self.request.credentials.query,
        }
    }
}

/// Sends `on_stop` when it is dropped.
#[derive(Debug)]
pub(super) struct StopNotifier {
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
    pub(super) fn new(hooks: Option<Hooks>) -> Self {
        let hooks = hooks.filter(|hooks| hooks.wants(Kind::Play) || hooks.wants(Kind::Stop));
        Self { hooks, polling: DashMap::new() }
    }

    /// Whether a webhook is configured.
    pub(super) fn is_on(&self) -> bool {
        self.hooks.is_some()
    }

    /// Calls `on_play` for a viewer with a connection.
    pub(super) async fn begin(&self, play: Play<'_>) -> Result<Option<StopNotifier>, ViewError> {
        let Some(hooks) = &self.hooks else { return Ok(None) };
        request(hooks, play).await.map(Some).map_err(ViewError::Denied)
    }

    /// Notes a request of the polling viewer with this key, and calls `on_play` for its first.
    pub(super) async fn poll(&self, play: Play<'_>, key: u64) -> Result<(), ViewError> {
        let Some(hooks) = &self.hooks else { return Ok(()) };
        let now = Instant::now();
        let Some(session) = self.session((play.room.clone(), key), now) else {
            let full = "viewer limit of the play hook reached on this node; use another edge";
            return if hooks.wants(Kind::Play) {
                Err(ViewError::unavailable(5, full))
            } else {
                Ok(())
            };
        };
        *session.seen.lock() = now;
        // One of several concurrent requests calls the webhook; if it is cancelled, the next one does.
        let verdict = session.verdict.get_or_init(|| request(hooks, play)).await;
        verdict.as_ref().map(|_| ()).map_err(|why| ViewError::Denied(why.clone()))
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

    /// Removes the viewers that no longer poll, which sends their `on_stop`.
    pub(super) fn sweep(&self, now: Instant) {
        self.polling.retain(|_, session| {
            now.saturating_duration_since(*session.seen.lock()) < audience::SILENCE
        });
    }
}

impl Session {
    /// Whether it was refused so long ago that it may be asked about again.
    fn is_stale_no(&self, now: Instant) -> bool {
        matches!(self.verdict.get(), Some(Err(_)))
            && now.saturating_duration_since(self.since) >= NO_FOR
    }
}

async fn request(hooks: &Hooks, play: Play<'_>) -> Result<StopNotifier, String> {
    let Play { protocol, room, address, user, query } = play;
    let event = Event {
        address: Some(address),
        user: user.unwrap_or_default().to_owned(),
        protocol: protocol.name(),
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

    fn play(room: &RoomId) -> Play<'_> {
        let address = "192.0.2.1:1".parse().unwrap();
        Play { protocol: Protocol::HLS, room, address, user: None, query: "" }
    }

    #[tokio::test]
    async fn polls_of_a_viewer_share_one_hook() {
        let (hooks, mut notifier) = backend().await;
        let playback = PlaybackHooks::new(Some(hooks));
        let (yes, no) = (RoomId::parse("live/yes").unwrap(), RoomId::parse("live/no").unwrap());
        let polls = (0..20).map(|_| playback.poll(play(&yes), 1));
        assert!(futures_util::future::join_all(polls).await.iter().all(Result::is_ok));
        playback.poll(play(&yes), 2).await.unwrap();
        for _ in 0..5 {
            assert!(matches!(playback.poll(play(&no), 1).await, Err(ViewError::Denied(_))));
        }
        let mut heard = Vec::new();
        while let Ok(event) = notifier.try_recv() {
            heard.push(event);
        }
        assert_eq!(heard, ["on_play"; 3]);
        let session = playback.session((no.clone(), 1), Instant::now()).unwrap();
        assert!(session.is_stale_no(Instant::now() + NO_FOR), "asked again after a while");
        assert!(!session.is_stale_no(Instant::now()));
        playback.sweep(Instant::now() + audience::SILENCE);
        assert_eq!(
            (notifier.recv().await, notifier.recv().await),
            (Some("on_stop".into()), Some("on_stop".into()))
        );
        drop(playback.begin(play(&yes)).await.unwrap());
        assert_eq!(
            (notifier.recv().await, notifier.recv().await),
            (Some("on_play".into()), Some("on_stop".into()))
        );
    }
}
