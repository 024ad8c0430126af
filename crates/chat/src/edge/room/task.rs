//! Task of a room at an edge: keeps the link to the home, forwards members' messages, and makes the ticks.
//!
//! In: the home's messages, members' requests, the time. Out: ticks in the room's window, answers to members. The
//! link is opened again for as long as the room has members; they stay connected meanwhile, and their requests wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::Backoff;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message as _;
use rand::RngExt as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use tracing::{debug, info};
use wire::events::EventKind;
use wire::room::model::{Accepted, Held, HistoryPage};
use wire::room::relay::{
    EnterRoom, FromHome, MemberMessage, MessageContent, OLDER_HOME, ToHome, Verdict,
};
use wire::room::{Code, Item, Role, Server, User};
use wire::version::{V0_1, V0_2};

use super::shard::ShardMessage;
use super::{ChatRoom, Phase, ReplyTo, RoomAction, RoomRequest, explained_refusal, refusal};
use crate::backlog;
use crate::edge::ClientSource;
use crate::edge::home_link::{HomeLink, HomeUnavailable};
use crate::edge::message_limits::UplinkLimit;
use crate::edge::tick::Tick;

/// Requests of members that wait for their answer; beyond, they are told `unavailable`.
const MAX_PENDING: usize = 4096;
/// Time for which a request waits for its answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without a home after which requests no longer wait for one: more than a move or a failover takes.
const HOMELESS_TIMEOUT: Duration = Duration::from_secs(4);
/// Milliseconds after which a message that could not be forwarded may be sent again.
const RETRY_MS: u32 = 1_000;
/// Interval at which likes are reported to the home.
const LIKES_EVERY: Duration = Duration::from_millis(250);
/// Interval between two reports of members to the home.
const PRESENT_EVERY_MS: u64 = 2_000;
/// Time for which a room without members keeps its link.
const IDLE_MS: u64 = 30_000;
/// Pauses between attempts to reach the home; each is drawn from its upper half.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// Attempts to enter a room that is not open, before its members are told that it is gone.
const MAX_REFUSALS: u32 = 3;

struct PendingRequest {
    reply_to: ReplyTo,
    user: Bytes,
    source: ClientSource,
    cid: String,
    action: RoomAction,
    since: Instant,
}

pub(crate) struct RoomTask {
    room: Arc<ChatRoom>,
    requests: mpsc::Receiver<RoomRequest>,
    link: Option<HomeLink>,
    /// Time at which the last link ended.
    lost_at: Option<Instant>,
    entering: Option<BoxFuture<'static, Result<HomeLink, HomeUnavailable>>>,
    /// Time of the next search for the home.
    retry_at: Option<Instant>,
    backoff: Backoff,
    refusals: u32,
    /// The home has accepted this edge; the counters that follow the history have not come yet.
    has_entered: bool,
    pending: BTreeMap<u64, PendingRequest>,
    next_request: u64,
    /// The offset of a message that has its place and is not shown yet, and when it was said.
    delivery_probe: Option<(u64, Instant)>,
    /// Rate limit of this edge to its home.
    uplink: UplinkLimit,
    present_ms: u64,
    /// The home has not been sent the names of members yet.
    names_unsent: bool,
    likes_reported: u64,
    empty_since_ms: Option<u64>,
}

impl RoomTask {
    pub(crate) fn new(room: Arc<ChatRoom>, requests: mpsc::Receiver<RoomRequest>) -> Self {
        Self {
            room,
            requests,
            link: None,
            lost_at: None,
            entering: None,
            retry_at: Some(Instant::now()),
            backoff: BACKOFF,
            refusals: 0,
            has_entered: false,
            pending: BTreeMap::new(),
            next_request: 0,
            delivery_probe: None,
            uplink: UplinkLimit::default(),
            present_ms: 0,
            names_unsent: true,
            likes_reported: 0,
            empty_since_ms: Some(0),
        }
    }

    pub(crate) async fn run(mut self) {
        let mut reports = interval(LIKES_EVERY);
        reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let abort = self.room.shared.abort.clone();
        loop {
            let due = self.tick_due();
            tokio::select! {
                biased;
                () = abort.cancelled() => break,
                message = from_home(&mut self.link) => match message {
                    Some(message) => self.handle(message).await,
                    None => self.disconnected(),
                },
                entered = entering(&mut self.entering) => self.entered(entered).await,
                request = self.requests.recv() => match request {
                    Some(request) => self.handle_request(request).await,
                    None => break,
                },
                () = until(due) => self.tick(due),
                () = until(self.retry_at) => self.enter(),
                _ = reports.tick() => {
                    if self.report().await {
                        break;
                    }
                }
            }
        }
        self.room.shared.remove_room(&self.room);
        let left = self.room.core.lock().remove_all();
        self.record_left(left);
    }

    fn record_left(&self, left: Vec<(Arc<User>, ClientSource)>) {
        for (user, source) in left {
            self.room.shared.record_presence(&self.room.id, EventKind::LEAVE, &user, source);
        }
    }

    fn enter(&mut self) {
        self.retry_at = None;
        let room = &self.room;
        // A room that is not open is opened only when it was not found.
        let is_named = room.is_named.load(Ordering::Acquire);
        let open = self.refusals > 0 && (is_named || room.shared.may_open(room.opener));
        if self.refusals > 0 && !open {
            room.phase.send_replace(Phase::NotOpen);
        }
        let past = room.core.lock().past();
        let incarnation = room.shared.incarnation;
        let enter = EnterRoom { room: room.id.clone(), incarnation, open, past };
        self.entering = Some(room.shared.homes.enter(enter));
    }

    async fn entered(&mut self, entered: Result<HomeLink, HomeUnavailable>) {
        self.entering = None;
        match entered {
            Ok(link) => {
                self.link = Some(link);
                self.has_entered = false;
                self.present_ms = 0;
                self.names_unsent = true;
                self.likes_reported = 0;
                // A home recognises those that an earlier one has carried out.
                for request in Vec::from_iter(self.pending.keys().copied()) {
                    self.forward(request).await;
                }
            }
            Err(HomeUnavailable::NotOpen) => {
                self.refusals += 1;
                if self.refusals >= MAX_REFUSALS {
                    self.room.phase.send_replace(Phase::NotOpen);
                }
                self.retry((self.refusals == 1).then_some(Duration::ZERO));
            }
            Err(_) => self.retry(None),
        }
    }

    /// Counts a failure and schedules the next attempt, after `pause` if given.
    fn retry(&mut self, pause: Option<Duration>) {
        let pause = pause.unwrap_or(self.backoff.next_pause());
        self.retry_at = Some(Instant::now() + rand::rng().random_range(pause / 2..=pause));
    }

    fn disconnected(&mut self) {
        debug!(room = %self.room.id, "link to home lost");
        (self.link, self.lost_at) = (None, Some(Instant::now()));
        self.retry(Some(BACKOFF.pause_after(0)));
    }

    /// Whether requests would wait for a home in vain.
    fn is_homeless(&self) -> bool {
        self.link.is_none() && self.lost_at.is_none_or(|at| at.elapsed() > HOMELESS_TIMEOUT)
    }

    /// Answers requests `unavailable` that have waited so long.
    async fn fail_pending(&mut self, waited: Duration) {
        let late = self.pending.iter().filter(|(_, pending)| pending.since.elapsed() >= waited);
        for request in late.map(|(&request, _)| request).collect::<Vec<_>>() {
            let verdict = Verdict::Refused { code: Code::Unavailable, retry_ms: Some(RETRY_MS) };
            self.answer(request, verdict).await;
        }
    }

    /// The wire version spoken with the home. Without a link nothing is sent, whatever the version.
    fn home_version(&self) -> u16 {
        self.link.as_ref().map_or(u16::MAX, |link| link.version)
    }

    async fn handle(&mut self, message: FromHome) {
        match message {
            FromHome::RequestHistory => {
                if self.home_version() >= V0_2 {
                    let receipts = self.room.core.lock().receipts.all();
                    self.send(ToHome::Receipts(receipts));
                }
                if self.home_version() >= V0_1 {
                    let backlog = self.room.core.lock().backlog();
                    self.send(ToHome::Backlog(backlog));
                }
                let items = self.room.core.lock().history();
                self.send(ToHome::History { items });
            }
            FromHome::Result { request, verdict } => self.answer(request, verdict).await,
            FromHome::NotHome { .. } | FromHome::NoRoom | FromHome::Busy => {
                self.disconnected();
            }
            message => {
                let is_whole = matches!(message, FromHome::Counters(_));
                self.has_entered |= matches!(message, FromHome::Entered { .. });
                self.room.core.lock().apply(self.room.now_ms(), message);
                // The home's history comes between the two: members that joined before it would be told that there
                // is none.
                if is_whole && std::mem::take(&mut self.has_entered) {
                    let now_unix_ms = self.room.shared.now_unix_ms();
                    self.room.core.lock().enforce_bans(self.room.now_ms(), now_unix_ms);
                    self.room.core.lock().resume_likes(self.room.shared.incarnation);
                    self.backoff.reset();
                    self.refusals = 0;
                    if !matches!(*self.room.phase.borrow(), Phase::Connected) {
                        info!(room = %self.room.id, "chat room connected to its home");
                    }
                    self.room.phase.send_replace(Phase::Connected);
                }
            }
        }
    }

    async fn answer(&mut self, request: u64, verdict: Verdict) {
        let Some(pending) = self.pending.remove(&request) else { return };
        self.room.shared.metrics.answer_seconds.observe(pending.since.elapsed().as_secs_f64());
        let c = pending.cid;
        let answer = match verdict {
            Verdict::Placed { id, offset } => {
                match self.room.window.read().covered_at(offset) {
                    Some(shown) => {
                        let took = shown.saturating_duration_since(pending.since);
                        self.room.shared.metrics.delivery_seconds.observe(took.as_secs_f64());
                    }
                    None => drop(self.delivery_probe.get_or_insert((offset, pending.since))),
                }
                let f = self.room.core.lock().fanout().to_owned();
                Server::Ok(Accepted { c, id, o: Some(offset), f, ..Accepted::default() })
            }
            Verdict::Local { item } => match Item::decode_shared(&item) {
                Ok(item) => {
                    let id = item.id.clone();
                    self.room.core.lock().show(item);
                    Server::Ok(Accepted {
                        c,
                        id,
                        o: None,
                        f: "local".into(),
                        ..Accepted::default()
                    })
                }
                Err(_) => refusal(c, Code::Unavailable, Some(RETRY_MS)),
            },
            Verdict::Held => Server::Held(Held { c }),
            Verdict::Done => Server::Ok(Accepted { c, ..Accepted::default() }),
            Verdict::Refused { code, retry_ms } => refusal(c, code, retry_ms),
            Verdict::Invalid { code, why } => explained_refusal(c, code, &why),
            Verdict::Counted { value } => {
                Server::Ok(Accepted { c, v: Some(value), ..Accepted::default() })
            }
            Verdict::History { items, next } => {
                let m = backlog::decode(&items).map(Arc::unwrap_or_clone).collect();
                Server::History(HistoryPage { c, m, next: next.map(|next| next.to_string()) })
            }
        };
        reply(pending.reply_to, answer).await;
    }

    async fn handle_request(&mut self, request: RoomRequest) {
        match request {
            RoomRequest::MemberJoined(user) => {
                self.send(ToHome::MemberJoined { user: user.encode_to_vec().into() });
            }
            RoomRequest::OpenRoom => {
                self.refusals = self.refusals.min(1);
                self.retry_at = self.retry_at.map(|_| Instant::now());
            }
            RoomRequest::Forward { reply_to, user, source, cid, action } => {
                if !matches!(
                    action,
                    RoomAction::Send(MessageContent::Gift { .. }) | RoomAction::Moderate(..)
                ) && user.r() < Role::Mod
                {
                    let (now_ms, share) =
                        (self.room.now_ms(), self.room.core.lock().member_share());
                    let is_half_full = self.link.as_ref().is_some_and(|link| {
                        // The other half is for gifts and moderators.
                        link.to.capacity() < link.to.max_capacity() / 2
                    });
                    if is_half_full || !self.uplink.take(now_ms, share) {
                        self.room.shared.metrics.refuse(Code::RateLimited);
                        reply(reply_to, refusal(cid, Code::RateLimited, Some(RETRY_MS))).await;
                        return;
                    }
                }
                if self.pending.len() >= MAX_PENDING || self.is_homeless() {
                    self.room.shared.metrics.refuse(Code::Unavailable);
                    return reply(reply_to, refusal(cid, Code::Unavailable, Some(RETRY_MS))).await;
                }
                self.room.shared.metrics.accepted.inc();
                self.next_request += 1;
                let (user, since) = (user.encode_to_vec().into(), Instant::now());
                let pending = PendingRequest { reply_to, user, source, cid, action, since };
                self.pending.insert(self.next_request, pending);
                if self.link.is_some() {
                    self.forward(self.next_request).await;
                }
            }
        }
    }

    /// Sends a pending request to the home, or refuses it.
    async fn forward(&mut self, request: u64) {
        let Some(pending) = self.pending.get(&request) else { return };
        let (user, cid, address) =
            (pending.user.clone(), pending.cid.clone(), pending.source.address);
        let message =
            pending.action.clone().for_version(self.home_version()).map(|action| match action {
                RoomAction::Send(content) => {
                    let client_info = self.room.shared.client_info(pending.source);
                    ToHome::MessageFrom(
                        MemberMessage { request, user, address, cid, content },
                        client_info,
                    )
                }
                RoomAction::Moderate(frame, action) if self.home_version() >= V0_2 => {
                    ToHome::ModerateOnce { request, user, address, frame, action }
                }
                RoomAction::Moderate(_, action) => ToHome::Moderate { request, user, action },
            });
        let is_sent = message.map(|message| self.send(message));
        if is_sent == Some(true) {
            return;
        }
        let Some(PendingRequest { reply_to, cid, .. }) = self.pending.remove(&request) else {
            return;
        };
        if is_sent.is_none() {
            return reply(reply_to, explained_refusal(cid, Code::Unavailable, OLDER_HOME)).await;
        }
        self.room.shared.metrics.refuse(Code::Unavailable);
        reply(reply_to, refusal(cid, Code::Unavailable, Some(RETRY_MS))).await;
    }

    fn send(&self, message: ToHome) -> bool {
        self.link.as_ref().is_some_and(|link| link.to.try_send(message).is_ok())
    }

    /// Time of the next tick, if there is something to show.
    fn tick_due(&self) -> Option<Instant> {
        let now_ms = self.room.now_ms();
        let core = self.room.core.lock();
        let due_ms =
            core.has_content(now_ms).then(|| core.next_tick_ms(self.room.shared.is_reduced()))?;
        Some(self.room.started + Duration::from_millis(due_ms))
    }

    fn tick(&mut self, due: Option<Instant>) {
        let metrics = &self.room.shared.metrics;
        let now = Instant::now();
        // A tick after an idle time was due when its item came, which is now.
        let lag = due.map_or(Duration::ZERO, |due| now.saturating_duration_since(due));
        if lag < Duration::from_secs(1) {
            metrics.tick_lag_seconds.observe(lag.as_secs_f64());
        }
        let mut core = self.room.core.lock();
        let made = core.tick(self.room.now_ms(), self.room.shared.is_reduced());
        made.batch.d.iter().for_each(|(&lane, &count)| metrics.shed(lane, count));
        metrics.merged.inc_by(u64::from(made.merged));
        let covered = made.batch.o;
        let mut window = self.room.window.write();
        window.push(Arc::new(Tick::new(now, made)));
        let next = window.next();
        drop((window, core));
        if let Some((_, said)) = self.delivery_probe.take_if(|(offset, _)| *offset <= covered) {
            metrics.delivery_seconds.observe((now - said).as_secs_f64());
        }
        self.room.changes.send_replace(next);
    }

    /// Reports changes to the home, and answers members that waited too long. Returns whether the room has long
    /// been empty.
    async fn report(&mut self) -> bool {
        let now_ms = self.room.now_ms();
        let (likes, known, left, present) = {
            let mut core = self.room.core.lock();
            let left = core.expire(now_ms);
            let is_due = self.link.is_some() && now_ms >= self.present_ms + PRESENT_EVERY_MS;
            let present = is_due.then(|| (core.census(), core.member_names(self.names_unsent)));
            (core.likes(), core.likes_confirmed(self.room.shared.incarnation), left, present)
        };
        self.record_left(left);
        if let Some(((census, sockets), names)) = present {
            let sent = self.send(ToHome::Presence { census, sockets });
            // A report that cannot be sent now is sent whole the next time.
            let are_sent = names.is_none_or(|users| sent && self.send(ToHome::Members { users }));
            self.names_unsent = !are_sent;
            if sent {
                self.present_ms = now_ms;
                // Likes that the home has not confirmed by now are reported again.
                self.likes_reported = known;
            }
        }
        if let Some(total) = likes.filter(|total| *total != self.likes_reported)
            && self.send(ToHome::Likes { total })
        {
            self.likes_reported = total;
        }
        self.fail_pending(if self.is_homeless() { Duration::ZERO } else { ANSWER_TIMEOUT }).await;
        self.empty_since_ms = match self.room.is_empty() {
            true => Some(self.empty_since_ms.unwrap_or(now_ms)),
            false => None,
        };
        let leaving = self.room.shared.drain.is_cancelled() && self.room.is_empty();
        leaving || self.empty_since_ms.is_some_and(|since| now_ms >= since + IDLE_MS)
    }
}

async fn reply(reply_to: ReplyTo, answer: Server) {
    match reply_to {
        ReplyTo::Member { shard, slot, generation } => {
            // A shard never waits for this task, so this ends.
            let _ = shard.send(ShardMessage::Answer { slot, generation, answer }).await;
        }
        ReplyTo::Once(sender) => drop(sender.send(answer)),
    }
}

async fn from_home(link: &mut Option<HomeLink>) -> Option<FromHome> {
    match link {
        Some(link) => link.from.recv().await,
        None => std::future::pending().await,
    }
}

async fn entering(
    entering: &mut Option<BoxFuture<'static, Result<HomeLink, HomeUnavailable>>>,
) -> Result<HomeLink, HomeUnavailable> {
    match entering {
        Some(entering) => entering.await,
        None => std::future::pending().await,
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
