//! Webhooks for playback: `on_play` before, `on_stop` after.
//!
//! In: viewers that connect, playlist requests, and all other requests of a room. Out: the application's decision. A
//! polling viewer causes one `on_play`, and `on_stop` after [`audience::SILENCE`]. Other requests share the decision
//! on a viewer that plays at this edge. Without one they cause a check: `on_play`, and `on_stop` at once.
//!
//! `compat.release` changes this. With 0.1, only playback causes `on_play`. From 0.3 on, the check of a chat member
//! stays open, and playback that follows continues it, so that a page with both causes one `on_play`.
//!
//! Without a webhook for either event all of this is one comparison.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use audience::shared_hash;
use auth::Claims;
use base::{Compat, Protocol, Release, RoomId};
use dashmap::{DashMap, Entry};
use hooks::{Event, Hooks, Kind, Redirect};
use media::playlist::query;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::{Source, ViewError, Viewer};
use crate::query::Query;

/// Polling viewers at once, and as many checks; further ones are refused if `on_play` is configured.
const MAX_POLLING: usize = 100_000;
/// Time for which a denial is cached.
const NO_FOR: Duration = Duration::from_secs(10);
/// Time for which a successful check is cached.
const CHECKED_FOR: Duration = Duration::from_secs(60);
/// The `protocol` of a chat member's `on_play`.
pub(super) const CHAT: &str = "chat";

/// A room and a viewer.
type Key = (RoomId, u64);
/// The number of admitted sessions of each viewer.
type Playing = DashMap<Key, usize>;

/// The viewers that the application knows.
#[derive(Debug)]
pub(super) struct PlaybackHooks {
    hooks: Option<Hooks>,
    /// Whether they apply to other players than those of RTMP.
    covers_http: bool,
    /// Whether the configuration lets `on_play` cover more than playback.
    may_cover_all: bool,
    compat: Compat,
    playing: Arc<Playing>,
    polling: DashMap<Key, Arc<Session>>,
    /// Also by the query, where the application receives it.
    checks: DashMap<Key, Arc<Session>>,
}

/// The content of `on_play`.
#[derive(Clone, Copy)]
pub(super) struct Play<'a> {
    pub(super) protocol: &'static str,
    pub(super) room: &'a RoomId,
    pub(super) address: SocketAddr,
    /// See [`super::viewer::key`].
    pub(super) viewer: u64,
    pub(super) claims: Option<&'a Claims>,
    pub(super) query: &'a str,
    pub(super) agent: &'a [u8],
    pub(super) source: Source<'a>,
}

impl Play<'_> {
    fn user(&self) -> Option<&str> {
        self.claims?.user.as_deref()
    }

    /// In a public room, a token that expires or is revoked makes its holder another viewer.
    fn key(&self) -> Key {
        let (has_claims, user) = (self.claims.is_some().into(), self.user().unwrap_or_default());
        (
            self.room.clone(),
            shared_hash(&[&self.viewer.to_le_bytes(), &[has_claims], user.as_bytes()]),
        )
    }
}

impl Viewer<'_> {
    pub(super) fn play(&self) -> Play<'_> {
        Play {
            protocol: self.request.protocol.name(),
            room: &self.request.feed.room,
            address: self.request.peer,
            viewer: self.key,
            claims: self.claims.as_ref(),
            query: self.request.credentials.query,
            agent: self.request.agent,
            source: self.source,
        }
    }
}

/// Sends `on_stop` when it is dropped.
pub(super) struct StopNotifier {
    pub(super) session: hooks::Session,
    pub(super) id: u64,
    /// The stream that the back-end has chosen for an RTMP player.
    pub(super) renamed: Option<String>,
    playing: Arc<Playing>,
    /// The viewer's key, and that of its session.
    keys: [Key; 2],
}

impl Drop for StopNotifier {
    fn drop(&mut self) {
        for key in &self.keys {
            self.playing.remove_if_mut(key, |_, sessions| {
                *sessions -= 1;
                *sessions == 0
            });
        }
    }
}

impl std::fmt::Debug for StopNotifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.session.fmt(f)
    }
}

/// A viewer that polls playlists, or a check.
#[derive(Debug)]
struct Session {
    /// The application's decision, once there is one; for a viewer, with the end to report.
    verdict: OnceCell<Result<Option<StopNotifier>, String>>,
    /// The approval of a check that playback may continue.
    open: Mutex<Option<StopNotifier>>,
    seen: Mutex<Instant>,
    since: Instant,
}

impl PlaybackHooks {
    pub(super) fn new(hooks: Option<Hooks>, skips_checks: bool, compat: Compat) -> Self {
        const KINDS: [Kind; 6] =
            [Kind::Connect, Kind::Play, Kind::Update, Kind::Stop, Kind::Done, Kind::Disconnect];
        let hooks = hooks.filter(|hooks| KINDS.iter().any(|kind| hooks.wants(*kind)));
        let wants = |kind: &Kind| {
            hooks.as_ref().is_some_and(|it| it.wants_from(*kind, Protocol::HLS.name()))
        };
        let covers_http = KINDS.iter().any(wants);
        let may_cover_all = !skips_checks && KINDS[..2].iter().any(wants);
        let (playing, polling, checks) = Default::default();
        Self { hooks, covers_http, may_cover_all, compat, playing, polling, checks }
    }

    /// Whether a webhook is configured for polling viewers.
    pub(super) fn is_on(&self) -> bool {
        self.covers_http
    }

    /// Whether the back-end may choose another stream for an RTMP player.
    pub(super) fn may_rename(&self) -> bool {
        self.hooks.as_ref().is_some_and(|hooks| hooks.may_rename(Kind::Play))
    }

    /// Whether the application decides on every request of a room.
    pub(super) fn covers_all(&self) -> bool {
        self.may_cover_all && self.compat.get() >= Release::V0_2
    }

    /// Whether one decision serves a viewer's playback and chat, whichever comes first.
    fn shares_approvals(&self) -> bool {
        self.may_cover_all && self.compat.get() >= Release::V0_3
    }

    /// Whether a member needs no check because `viewer`, a guest with its address and user agent, is playing. A
    /// back-end that reads the playback URL would refuse the member: chat clients do not have that URL.
    pub(super) fn vouches_for_member(&self, viewer: Play<'_>) -> bool {
        self.shares_approvals() && self.needs_query() && self.playing.contains_key(&viewer.key())
    }

    /// Whether that decision may depend on any parameter of the query.
    pub(super) fn needs_query(&self) -> bool {
        self.covers_all() && self.hooks.as_ref().is_some_and(Hooks::sends_query)
    }

    /// Calls `on_play` for a viewer with a connection.
    pub(super) async fn begin(&self, play: Play<'_>) -> Result<Option<StopNotifier>, ViewError> {
        let Some(hooks) = &self.hooks else { return Ok(None) };
        self.begin_playback(hooks, play).await.map(Some).map_err(ViewError::Denied)
    }

    /// Notes a request of a polling viewer, and calls `on_play` for its first. Returns the ID of its session.
    pub(super) async fn poll(&self, play: Play<'_>) -> Result<Option<u64>, ViewError> {
        let Some(hooks) = self.hooks.as_ref().filter(|_| self.is_on()) else { return Ok(None) };
        let now = Instant::now();
        let Some(session) = session(&self.polling, self.session_key(play), now) else {
            return if hooks.wants(Kind::Play) { Err(full()) } else { Ok(None) };
        };
        *session.seen.lock() = now;
        session.decide(async || self.begin_playback(hooks, play).await.map(Some)).await?;
        let Some(why) = session.denial() else { return Ok(session.approval().map(|it| it.id)) };
        // Dropping the approved session reports its end.
        self.polling.insert(self.session_key(play), Session::new(Some(Err(why.clone())), now));
        self.checks.remove(&self.check_key(play));
        Err(ViewError::Denied(why))
    }

    /// Sends the `on_stop` of a polling viewer now.
    pub(super) fn stop_polling(&self, key: &Key) {
        self.polling.remove(key);
    }

    /// [`Self::poll`] for a viewer that is already admitted; returns whether it is.
    pub(super) fn is_polling(&self, play: Play<'_>) -> bool {
        !self.is_on()
            || self.polling.get(&self.session_key(play)).is_some_and(|session| {
                *session.seen.lock() = Instant::now();
                matches!(session.verdict.get(), Some(Ok(_))) && session.denial().is_none()
            })
    }

    /// Whether [`Self::check`] would succeed without waiting.
    pub(super) fn is_checked(&self, play: Play<'_>) -> bool {
        if !self.covers_all() {
            return true;
        }
        let key = self.session_key(play);
        if self.playing.contains_key(&key) {
            // The player of a replay requests its playlist only once.
            let polling = self.polling.get(&key);
            let is_ended = polling.as_ref().is_some_and(|session| session.denial().is_some());
            polling.filter(|_| !is_ended).inspect(|session| *session.seen.lock() = Instant::now());
            return !is_ended;
        }
        let check = self.checks.get(&self.check_key(play));
        check.is_some_and(|check| matches!(check.verdict.get(), Some(Ok(_))))
    }

    /// Admits a request that does not begin playback.
    pub(super) async fn check(&self, play: Play<'_>) -> Result<(), ViewError> {
        let Some(hooks) = self.hooks.as_ref().filter(|_| !self.is_checked(play)) else {
            return Ok(());
        };
        let check = session(&self.checks, self.check_key(play), Instant::now()).ok_or_else(full)?;
        let request = async || {
            let notifier = self.request(hooks, play).await?;
            *check.open.lock() =
                (play.protocol == CHAT && self.shares_approvals()).then_some(notifier);
            Ok(None)
        };
        check.decide(request).await
    }

    /// Continues the viewer's open check, or calls `on_play`.
    async fn begin_playback(&self, hooks: &Hooks, play: Play<'_>) -> Result<StopNotifier, String> {
        let check = self
            .shares_approvals()
            .then(|| session(&self.checks, self.check_key(play), Instant::now()));
        if let Some(check) = check.flatten() {
            // Chat that begins meanwhile waits for this response, and asks for itself after a denial.
            let request = async || {
                let notifier = self.request(hooks, play).await?;
                *check.open.lock() = Some(notifier);
                Ok::<_, String>(Ok(None))
            };
            check.verdict.get_or_try_init(request).await?;
            if let Some(mut notifier) = check.open.lock().take() {
                notifier.session.set_protocol(play.protocol);
                return Ok(notifier);
            }
        }
        self.request(hooks, play).await
    }

    /// Viewers without a token who share an address and a user agent differ by their query, if the back-end reads it.
    pub(super) fn session_key(&self, play: Play<'_>) -> Key {
        let is_by_query = self.shares_approvals()
            && self.needs_query()
            && Query::new(Some(play.query)).get("token").is_none();
        if is_by_query { self.check_key(play) } else { play.key() }
    }

    fn check_key(&self, play: Play<'_>) -> Key {
        let (room, viewer) = play.key();
        let query = query::to_files(&query::without_player(if self.needs_query() {
            play.query
        } else {
            ""
        }));
        (room, shared_hash(&[&viewer.to_le_bytes(), query.as_bytes()]))
    }

    /// Removes the viewers that no longer poll, which sends their `on_stop`, and old checks.
    pub(super) fn sweep(&self, now: Instant) {
        let age = |session: &Session| now.saturating_duration_since(*session.seen.lock());
        self.polling.retain(|_, session| age(session) < audience::SILENCE);
        self.checks.retain(|_, check| age(check) < CHECKED_FOR && !check.is_stale_no(now));
    }

    async fn request(&self, hooks: &Hooks, play: Play<'_>) -> Result<StopNotifier, String> {
        let id: u64 = rand::random();
        let event = Event {
            address: Some(play.address),
            user: play.user().unwrap_or_default().to_owned(),
            protocol: play.protocol,
            session: format!("{id:016x}"),
            query: query::without_player(play.query),
            client: Some(Arc::new(play.source.request(play.room, play.agent))),
            ..Event::new(Kind::Play, play.room.app(), play.room.name())
        };
        let opened =
            hooks.open(event).await.and_then(|(session, approval)| match approval.redirect {
                None => Ok((session, None)),
                Some(Redirect::Name(name)) if play.protocol == Protocol::RTMP.name() => {
                    Ok((session, Some(name)))
                }
                Some(_) => {
                    Err("the application redirects to a stream that cannot be played here"
                        .to_owned())
                }
            });
        let (session, renamed) = opened.inspect_err(|_| {
            let is_admission =
                |_: &Key, check: &Arc<Session>| matches!(check.verdict.get(), Some(Ok(_)));
            self.checks.remove_if(&self.check_key(play), is_admission);
        })?;
        let keys = [play.key(), self.session_key(play)];
        keys.iter().for_each(|key| *self.playing.entry(key.clone()).or_default() += 1);
        Ok(StopNotifier { session, id, renamed, playing: Arc::clone(&self.playing), keys })
    }
}

impl Session {
    fn new(verdict: Option<Result<Option<StopNotifier>, String>>, now: Instant) -> Arc<Self> {
        let verdict = OnceCell::new_with(verdict);
        Arc::new(Self { verdict, open: None.into(), seen: now.into(), since: now })
    }

    fn approval(&self) -> Option<&StopNotifier> {
        self.verdict.get()?.as_ref().ok()?.as_ref()
    }

    /// The reason why `on_update` has ended it.
    fn denial(&self) -> Option<String> {
        self.approval()?.session.denial()
    }

    /// One of several concurrent requests calls the webhook; if it is cancelled, the next one does.
    async fn decide<F>(&self, request: impl FnOnce() -> F) -> Result<(), ViewError>
    where
        F: Future<Output = Result<Option<StopNotifier>, String>>,
    {
        let verdict = self.verdict.get_or_init(request).await;
        verdict.as_ref().map(|_| ()).map_err(|why| ViewError::Denied(why.clone()))
    }

    /// Whether it was refused so long ago that it may be asked about again.
    fn is_stale_no(&self, now: Instant) -> bool {
        matches!(self.verdict.get(), Some(Err(_)))
            && now.saturating_duration_since(self.since) >= NO_FOR
    }
}

fn session(table: &DashMap<Key, Arc<Session>>, key: Key, now: Instant) -> Option<Arc<Session>> {
    if let Some(known) = table.get(&key)
        && !known.is_stale_no(now)
    {
        return Some(Arc::clone(&known));
    }
    if table.len() >= MAX_POLLING {
        return None;
    }
    let fresh = || Session::new(None, now);
    Some(match table.entry(key) {
        Entry::Vacant(free) => Arc::clone(&free.insert(fresh())),
        Entry::Occupied(mut known) => {
            if known.get().is_stale_no(now) {
                known.insert(fresh());
            }
            Arc::clone(known.get())
        }
    })
}

fn full() -> ViewError {
    ViewError::unavailable(
        5,
        "viewer limit of the play hook reached on this node; use another edge",
    )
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

    fn play(room: &RoomId, viewer: u64) -> Play<'_> {
        let address = "192.0.2.1:1".parse().unwrap();
        Play {
            protocol: "hls",
            room,
            address,
            viewer,
            claims: None,
            query: "",
            agent: b"",
            source: Source::Unknown,
        }
    }

    #[tokio::test]
    async fn polls_of_a_viewer_share_one_hook() {
        let (hooks, mut notifier) = backend().await;
        let playback = PlaybackHooks::new(Some(hooks), false, Compat::new(Release::V0_2));
        let (yes, no) = (RoomId::parse("live/yes").unwrap(), RoomId::parse("live/no").unwrap());
        let polls = (0..20).map(|_| playback.poll(play(&yes, 1)));
        assert!(futures_util::future::join_all(polls).await.iter().all(Result::is_ok));
        playback.poll(play(&yes, 2)).await.unwrap();
        playback.check(play(&yes, 2)).await.unwrap();
        for _ in 0..5 {
            assert!(matches!(playback.poll(play(&no, 1)).await, Err(ViewError::Denied(_))));
        }
        let mut heard = Vec::new();
        while let Ok(event) = notifier.try_recv() {
            heard.push(event);
        }
        assert_eq!(heard, ["on_play"; 3]);
        let session = session(&playback.polling, play(&no, 1).key(), Instant::now()).unwrap();
        assert!(session.is_stale_no(Instant::now() + NO_FOR), "asked again after a while");
        assert!(!session.is_stale_no(Instant::now()));
        playback.sweep(Instant::now() + audience::SILENCE);
        assert_eq!(
            (notifier.recv().await, notifier.recv().await),
            (Some("on_stop".into()), Some("on_stop".into()))
        );
        drop(playback.begin(play(&yes, 1)).await.unwrap());
        assert_eq!(
            (notifier.recv().await, notifier.recv().await),
            (Some("on_play".into()), Some("on_stop".into()))
        );
    }

    #[tokio::test]
    async fn chat_and_playback_share_one_approval() {
        let (hooks, mut heard) = backend().await;
        let playback = PlaybackHooks::new(Some(hooks), false, Compat::new(Release::V0_3));
        let room = RoomId::parse("live/yes").unwrap();
        let chat = |viewer| playback.check(Play { protocol: CHAT, ..play(&room, viewer) });
        // Chat first, playback first, and both at once in either order.
        chat(1).await.unwrap();
        let first = playback.begin(play(&room, 1)).await.unwrap();
        playback.poll(play(&room, 2)).await.unwrap();
        chat(2).await.unwrap();
        tokio::try_join!(chat(3), playback.poll(play(&room, 3))).unwrap();
        tokio::try_join!(playback.poll(play(&room, 4)), chat(4)).unwrap();
        chat(5).await.unwrap();
        // An approval is good for one playback.
        let second = playback.begin(play(&room, 1)).await.unwrap();
        let calls = std::iter::from_fn(|| heard.try_recv().ok());
        assert_eq!(Vec::from_iter(calls), ["on_play"; 6]);

        drop((first, second));
        playback.sweep(Instant::now() + CHECKED_FOR);
        assert!(playback.playing.is_empty());
        for _ in 0..6 {
            assert_eq!(heard.recv().await.as_deref(), Some("on_stop"));
        }
    }
}
