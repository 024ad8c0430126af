//! One task per room: takes what edges and the API say to the pure core, and does what it says.
//!
//! In: inputs from streams and calls, answers of the ledger, the room's life, the time. Out: encoded
//! messages to edges, each encoded once however many edges it goes to. An edge that does not take its
//! messages is let go: it comes again with its position and lacks nothing.

mod storage;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use hooks::Review;
use serde_json::json;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};
use tracing::{debug, info, warn};
use wire::RoomId;
use wire::events::{ClientInfo, CounterResults, StoredMessages};
use wire::room::relay::{EnterRoom, FromHome, MemberMessage, ModerationAction, ToHome, Verdict};
use wire::room::{Code, text};
use wire::version::{V0_1, V0_2};

use super::core::{
    API, AuthoredMessage, Core, EdgeId, ModerationError, Now, Output, RoomActivity, Rules,
    has_chosen_name,
};
use super::host::{HomeRoom, Placement};
use super::ledger::{Committed, Event, EventKind, Gift, LedgerError};
use super::likes::StoredLikes;
use super::records::{Entry, Written};
use super::{Sequencers, StreamState};
use crate::second_count::SecondCount;

/// Inputs of one room before their senders wait.
pub(super) const INBOX: usize = 1024;
/// Messages one edge may have waiting; one more and it is let go.
pub(super) const EDGE_QUEUE: usize = 1024;
/// Interval at which the core looks at the time.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// Time for which a room without edges keeps its past.
const IDLE: Duration = Duration::from_secs(60);
/// Time after which gifts are to be tried again where no ledger is configured.
const NO_LEDGER_RETRY: Duration = Duration::from_secs(30);

/// Input of a room's task.
pub(super) enum Input {
    Enter(EdgeId, EnterRoom, EdgeLink),
    Message(EdgeId, ToHome),
    Leave(EdgeId),
    /// A message through the API.
    Post(Box<MemberMessage>, oneshot::Sender<Verdict>),
    /// An act through the API; its verdict follows when it is stored.
    Moderate(
        String,
        ModerationAction,
        oneshot::Sender<Result<oneshot::Receiver<Verdict>, ModerationError>>,
    ),
    Activity(oneshot::Sender<RoomActivity>),
    /// An erasure of a user; the answer is whether the room was ready for it.
    Erase(String, oneshot::Sender<bool>),
}

/// The way to an edge.
pub(super) struct EdgeLink {
    pub(super) queue: mpsc::Sender<Bytes>,
    /// The wire version spoken with it.
    pub(super) version: u16,
    /// Time that its round trip adds to a time limit.
    pub(super) allowance: Duration,
}

/// An answer of the ledger, the control plane or the application.
enum Answered {
    Committed(Gift, Result<Committed, LedgerError>),
    Found(Gift, Result<Option<Committed>, LedgerError>),
    /// Gifts that the ledger has without a place.
    Unplaced(Vec<Committed>),
    /// The application's verdict on a message.
    Reviewed(u64, Review),
    Records(Vec<Entry>, Option<StoredLikes>),
    Written(Written),
    Counted(Result<CounterResults, LedgerError>),
    /// The newest page of history.
    Backlog(Vec<Bytes>),
    /// The history once more, if it could be read.
    HistoryChecked(Option<StoredMessages>),
    /// The answer to a request of an edge.
    Request(EdgeId, u64, Verdict),
}

pub(super) struct Task {
    id: RoomId,
    shared: Arc<Sequencers>,
    room: Arc<dyn HomeRoom>,
    core: Core,
    inbox: mpsc::Receiver<Input>,
    edges: HashMap<EdgeId, EdgeLink>,
    posts: HashMap<u64, oneshot::Sender<Verdict>>,
    next_post: u64,
    commits: JoinSet<Option<Answered>>,
    rules: watch::Receiver<Rules>,
    stream: Option<StreamState>,
    started: Instant,
    /// Since when no edge has been here.
    empty_since: Option<Instant>,
    out: Vec<Output>,
    logged_orders: SecondCount,
    is_recovering_gifts: bool,
    /// Time of the last warning about a full room state.
    warned_full: Option<Instant>,
    /// The number of likes in the room's record.
    stored_likes: Arc<AtomicU64>,
    /// Time from which it may be written again.
    likes_due: Instant,
}

impl Task {
    pub(super) fn new(
        shared: &Arc<Sequencers>,
        room: Arc<dyn HomeRoom>,
        inbox: mpsc::Receiver<Input>,
    ) -> Self {
        let mut rules = shared.rules.subscribe();
        let started = Instant::now();
        let known = rules.borrow_and_update().clone();
        let retained = room.retained().lock().take();
        let moved = room.has_moved() && retained.is_none();
        let now = now(started);
        let mut core = Core::new(now, room.id().clone(), room.epoch(), moved, known);
        if let Some(retained) = retained {
            core.restore(now, retained);
        }
        Self {
            id: room.id().clone(),
            shared: Arc::clone(shared),
            room,
            core,
            inbox,
            edges: HashMap::new(),
            posts: HashMap::new(),
            next_post: 0,
            commits: JoinSet::new(),
            rules,
            stream: None,
            started,
            empty_since: Some(started),
            out: Vec::new(),
            logged_orders: SecondCount::default(),
            is_recovering_gifts: false,
            warned_full: None,
            stored_likes: Arc::default(),
            likes_due: started,
        }
    }

    async fn start(&mut self) {
        self.room.hold(true).await;
        if self.core.knows_state() {
            self.recover_gifts();
        }
        self.load().await;
    }

    pub(super) async fn run(mut self) {
        self.start().await;
        let mut changes = self.room.stream_changes();
        self.follow_stream();
        let mut poll = interval(POLL_EVERY);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let closed = self.room.closed().clone();
            let settles =
                self.core.recovery_ends_ms().map(|ms| self.started + Duration::from_millis(ms));
            tokio::select! {
                biased;
                input = self.inbox.recv() => match input {
                    Some(input) => self.input(input),
                    None => break,
                },
                Some(answered) = self.commits.join_next(), if !self.commits.is_empty() => {
                    if let Ok(Some(answered)) = answered {
                        self.answered(answered);
                    }
                }
                changed = changes.next(), if !closed.is_cancelled() => {
                    // Its end is seen by the room's closing.
                    if changed.is_some() {
                        self.follow_stream();
                    } else if !self.follow_home().await {
                        break;
                    } else {
                        changes = self.room.stream_changes();
                    }
                }
                () = closed.cancelled() => {
                    if !self.follow_home().await {
                        break;
                    }
                    changes = self.room.stream_changes();
                }
                _ = self.rules.changed() => {
                    let rules = self.rules.borrow_and_update().clone();
                    self.core.set_rules(rules);
                }
                _ = poll.tick() => {
                    self.core.poll(now(self.started), &mut self.out);
                    self.poll_likes();
                }
                () = until(settles) => self.core.poll(now(self.started), &mut self.out),
            }
            self.execute();
            if self.empty_since.is_some_and(|since| since.elapsed() >= IDLE)
                && !self.core.has_unsaved()
            {
                debug!(room = %self.id, "chat room without members closed");
                break;
            }
        }
        *self.room.retained().lock() = Some(self.core.retained());
        self.shared.remove(&self.id, &mut self.inbox);
        self.room.hold(false).await;
    }

    fn answered(&mut self, answered: Answered) {
        let (now, out) = (now(self.started), &mut self.out);
        match answered {
            Answered::Committed(gift, result) => {
                let is_in_doubt = matches!(result, Err(LedgerError::Unavailable { .. }));
                self.core.committed(now, &gift, result, out);
                if is_in_doubt {
                    self.recover_gifts();
                }
            }
            Answered::Unplaced(gifts) => {
                self.is_recovering_gifts = false;
                self.core.set_unplaced(gifts);
            }
            Answered::Found(gift, result) => self.core.found(now, &gift, result, out),
            Answered::Reviewed(number, word) => self.core.reviewed(now, number, word, out),
            Answered::Records(entries, likes) => {
                if let Some(likes) = likes.filter(|it| it.generation == self.room.generation()) {
                    self.core.load_likes(&likes.tally);
                    self.stored_likes.fetch_max(likes.total(), Ordering::Relaxed);
                }
                let was_known = self.core.knows_state();
                self.core.load(now, entries, out);
                // They take the path of all gifts, which is closed until now.
                if !was_known {
                    self.recover_gifts();
                }
            }
            Answered::Written(written) => {
                self.core.written(now, written, out);
                if written == Written::Refused {
                    self.warn_full();
                }
            }
            Answered::HistoryChecked(page) => self.core.history_checked(now, page, out),
            Answered::Counted(result) => self.core.counted(now, result, out),
            Answered::Backlog(items) => self.core.load_history(&items, out),
            Answered::Request(edge, request, verdict) => self.respond(edge, request, verdict),
        }
    }

    fn respond(&mut self, edge: EdgeId, request: u64, verdict: Verdict) {
        if edge != API {
            self.send(&[edge], &FromHome::Result { request, verdict });
        } else if let Some(answer) = self.posts.remove(&request) {
            let _ = answer.send(verdict);
        }
    }

    /// Confirms an act once its event is on disk: a confirmed deletion must survive a crash.
    fn confirm(&mut self, edge: EdgeId, request: u64) {
        let ledger = self.shared.ledger.clone();
        self.commits.spawn(async move {
            if let Some(ledger) = ledger {
                ledger.sync().await;
            }
            Some(Answered::Request(edge, request, Verdict::Done))
        });
    }

    /// Numbers a request of the API, which keeps a room without members open.
    fn register(&mut self, answer: oneshot::Sender<Verdict>) -> u64 {
        self.empty_since = self.empty_since.map(|_| Instant::now());
        self.next_post += 1;
        self.posts.insert(self.next_post, answer);
        self.next_post
    }

    fn input(&mut self, input: Input) {
        let now = now(self.started);
        match input {
            Input::Enter(edge, enter, queue) => {
                let allowance_ms = u64::try_from(queue.allowance.as_millis()).unwrap_or(0);
                self.edges.insert(edge, queue);
                self.empty_since = None;
                self.core.enter(now, edge, enter, &mut self.out);
                self.core.allow_for_distance(edge, allowance_ms);
            }
            Input::Message(edge, message) => {
                if matches!(message, ToHome::Backlog(_) | ToHome::History { .. }) {
                    self.core.set_missed_erasures(self.shared.recent_erasures.list());
                }
                self.core.handle(now, edge, message, &mut self.out);
            }
            Input::Leave(edge) => self.leave(edge),
            Input::Post(mut message, answer) => {
                message.request = self.register(answer);
                self.core.handle(now, API, ToHome::Message(*message), &mut self.out);
            }
            Input::Moderate(by, moderate, answer) => {
                let done = self.core.moderate(now, &by, moderate, &mut self.out).map(|()| {
                    let (verdict, stored) = oneshot::channel();
                    let request = self.register(verdict);
                    self.core.acknowledge(now, API, request, None, &mut self.out);
                    stored
                });
                // The caller may have hung up.
                let _ = answer.send(done);
            }
            Input::Erase(uid, answer) => {
                let _ = answer.send(self.core.erase(now, &uid, &mut self.out));
            }
            Input::Activity(answer) => {
                let _ = answer.send(self.core.activity());
            }
        }
    }

    fn leave(&mut self, edge: EdgeId) {
        self.edges.remove(&edge);
        self.core.leave(edge);
        if self.edges.is_empty() && self.empty_since.is_none() {
            self.empty_since = Some(Instant::now());
            self.store_likes();
        }
    }

    fn execute(&mut self) {
        for output in std::mem::take(&mut self.out) {
            self.log_refused_order(&output);
            match output {
                Output::To(edge, FromHome::Result { request, verdict }) => match verdict {
                    Verdict::Done => self.confirm(edge, request),
                    verdict => self.respond(edge, request, verdict),
                },
                Output::To(edge, message) => self.send(&[edge], &message),
                Output::All(message) => {
                    self.send(&Vec::from_iter(self.edges.keys().copied()), &message);
                }
                Output::StateForOlderEdges => self.send_state_to_older_edges(),
                Output::Moderated { by, action, target } => {
                    let detail = || json!({"action": action, "target": target});
                    self.notify(hooks::Kind::Moderation, &by, detail);
                }
                Output::Store(name, entry) => self.store(name, entry),
                Output::Counters(change) => self.change_counters(change),
                Output::History { edge, request, before, limit } => {
                    self.read_page(edge, request, before, limit);
                }
                Output::CheckHistory(before) => self.check_history(before),
                Output::Given(id, Gift { uid, cid, gift, count, value, order, .. }) => {
                    let detail = || json!({"id": id, "gift": gift, "count": count, "value": value, "order": order, "client_id": cid});
                    self.notify(hooks::Kind::Gift, &uid, detail);
                }
                Output::Commit(gift) => self.commit(gift),
                Output::Find(gift) => self.find(gift),
                Output::Mark(id, place) => {
                    let Some(ledger) = self.shared.ledger.clone() else { continue };
                    let room = self.id.clone();
                    self.commits.spawn(async move {
                        if let Err(error) = ledger.mark(room, id, place).await {
                            warn!(id, %error, "gift not marked as placed; it will be placed again");
                        }
                        None
                    });
                }
                Output::Review(number, message) => self.review(number, &message),
                Output::Note(uid, client_info, kind) => self.note(uid, &client_info, kind),
                Output::NoteInherited(item) => self.note_inherited(item),
                Output::Count(count) => self.shared.metrics.count(count),
            }
        }
    }

    fn send(&mut self, edges: &[EdgeId], message: &FromHome) {
        let (mut current, mut older) = (None, None);
        for &edge in edges {
            let Some(link) = self.edges.get(&edge) else { continue };
            let bytes = match link.version {
                ..V0_2 if message.is_moderation_detail() => continue,
                V0_1.. => current.get_or_insert_with(|| Some(encode(message))),
                _ => older
                    .get_or_insert_with(|| message.clone().for_version_2().as_ref().map(encode)),
            };
            if bytes.clone().is_some_and(|bytes| link.queue.try_send(bytes).is_err()) {
                debug!(room = %self.id, edge, "edge does not take its messages; disconnected");
                self.shared.metrics.lagged();
                self.leave(edge);
            }
        }
    }

    fn send_state_to_older_edges(&mut self) {
        let older = self.edges.iter().filter(|(_, link)| link.version < V0_2);
        let older = Vec::from_iter(older.map(|(edge, _)| *edge));
        // Without the room's past, the state would lift bans.
        if !older.is_empty() && self.core.is_ready() {
            self.send(&older, &FromHome::State(self.core.room_state()));
        }
    }

    /// One line a second at most: members can cause them.
    fn log_refused_order(&mut self, output: &Output) {
        if let Output::To(_, FromHome::Result { verdict, .. }) = output
            && let Verdict::Invalid { code: Code::BadOrder, why } = verdict
            && self.logged_orders.take(1, now(self.started).ms)
        {
            info!(room = %self.id, why, "order refused");
        }
    }

    /// Tells the application's back-end, if it wants to know.
    fn notify(&self, kind: hooks::Kind, user: &str, detail: impl FnOnce() -> serde_json::Value) {
        let Some(hooks) = self.shared.hooks.as_ref().filter(|hooks| hooks.wants(kind)) else {
            return;
        };
        let event = hooks::Event::new(kind, self.id.app(), self.id.name());
        hooks.notify(hooks::Event { user: user.to_owned(), detail: Some(detail()), ..event });
    }

    fn commit(&mut self, gift: Gift) {
        let ledger = self.shared.ledger.clone();
        self.commits.spawn(async move {
            let result = match ledger {
                Some(ledger) => ledger.commit(gift.clone()).await,
                None => Err(LedgerError::Unavailable { retry_after: NO_LEDGER_RETRY }),
            };
            Some(Answered::Committed(gift, result))
        });
    }

    /// Asks the application's back-end about a message.
    fn review(&mut self, number: u64, message: &AuthoredMessage) {
        let Some(hooks) = self.shared.hooks.clone() else { return };
        let event = hooks::Event {
            // The member's port is not known here.
            address: Some(SocketAddr::new(message.message.address, 0)),
            user: message.user.id.clone(),
            session: message.message.cid.clone(),
            text: message.gift().unwrap_or(message.text()).to_owned(),
            detail: Some(json!({
                "kind": if message.gift().is_some() { "gift" } else { "chat" },
                "name": has_chosen_name(&message.user).then_some(&message.user.n),
            })),
            ..hooks::Event::new(hooks::Kind::MessageReview, self.id.app(), self.id.name())
        };
        self.commits
            .spawn(async move { Some(Answered::Reviewed(number, hooks.review(event).await)) });
    }

    fn find(&mut self, gift: Gift) {
        let ledger = self.shared.ledger.clone();
        self.commits.spawn(async move {
            let Gift { room, uid, cid, .. } = gift.clone();
            let result = match ledger {
                Some(ledger) => ledger.find(room, uid, cid).await,
                None => Ok(None),
            };
            Some(Answered::Found(gift, result))
        });
    }

    /// Asks the ledger, until it responds, for the gifts that were committed and not given out.
    fn recover_gifts(&mut self) {
        let Some(ledger) = self.shared.ledger.clone() else { return };
        if std::mem::replace(&mut self.is_recovering_gifts, true) {
            return;
        }
        let (room, epoch) = (self.id.clone(), self.room.epoch());
        self.commits.spawn(async move {
            let left = loop {
                match ledger.unmarked(room.clone(), epoch).await {
                    Ok(left) => break left,
                    Err(LedgerError::Unavailable { retry_after }) => {
                        debug!(%room, "ledger unavailable; gifts of an earlier home wait");
                        sleep(retry_after).await;
                    }
                    Err(error) => {
                        warn!(%room, %error, "gifts of an earlier home cannot be read");
                        break Vec::new();
                    }
                }
            };
            Some(Answered::Unplaced(left))
        });
    }

    fn note(&self, uid: String, client_info: &ClientInfo, kind: EventKind) {
        if let EventKind::PrivateEvent(item) = &kind
            && let Ok(fields) = serde_json::to_value(item)
        {
            let detail = || json!({"id": fields["id"], "k": fields["k"], "d": fields["d"]});
            self.notify(hooks::Kind::PrivateEvent, &uid, detail);
        }
        if let EventKind::Report(detail) = &kind {
            self.notify(hooks::Kind::Report, &uid, || detail.clone());
        }
        let Some(ledger) = &self.shared.ledger else { return };
        let room = self.id.clone();
        let at_unix_ms = match &kind {
            EventKind::Message(item) => item.ts,
            _ => now(self.started).unix_ms,
        };
        let is_known = client_info.region != wire::Region::default();
        let region = if is_known { client_info.region.as_str().to_owned() } else { String::new() };
        let (client, address) = (client_info.client.name(), client_info.address.name());
        for kind in split_deletion(kind) {
            let (room, uid, region) = (room.clone(), uid.clone(), region.clone());
            ledger.note(Event { at_unix_ms, room, uid, region, client, address, kind });
        }
    }

    /// Tells of the stream's life.
    fn follow_stream(&mut self) {
        let stream = self.room.stream_state();
        let is_changed = std::mem::replace(&mut self.stream, stream) != stream;
        if let Some(stream) = stream.filter(|_| is_changed) {
            self.core.stream(now(self.started), stream, &mut self.out);
        }
    }

    /// The room has closed: goes on under its next epoch, or tells the edges where it is now. Returns
    /// whether it goes on here.
    async fn follow_home(&mut self) -> bool {
        if self.edges.is_empty() {
            return false;
        }
        let placement = match self.shared.host.get(&self.id) {
            Some(room) => Placement::Here(room),
            None => self.shared.host.open(&self.id, true).await,
        };
        match placement {
            // Another home may have ordered the room meanwhile, so it is recovered as after any move.
            Placement::Here(room) if room.has_moved() => {
                self.out.push(Output::All(FromHome::Busy));
                self.execute();
                let inbox = std::mem::replace(&mut self.inbox, mpsc::channel(1).1);
                *self = Self::new(&self.shared, room, inbox);
                self.start().await;
                self.follow_stream();
                true
            }
            Placement::Here(room) => {
                info!(room = %self.id, epoch = %room.epoch(), "chat continues under a new epoch");
                room.hold(true).await;
                self.core.continue_under(room.epoch(), &mut self.out);
                self.room = room;
                // A whole broadcast may have passed at another home while this node was cut off.
                if self.core.await_records() {
                    self.read_records();
                }
                self.follow_stream();
                true
            }
            Placement::Elsewhere(home) => {
                self.out.push(Output::All(FromHome::NotHome { hint: Some(home) }));
                self.execute();
                false
            }
            Placement::NotOpen | Placement::Unavailable => {
                self.out.push(Output::All(FromHome::Busy));
                self.execute();
                false
            }
        }
    }
}

/// Splits a deletion whose ids do not fit into the detail of one event, which would be stored without them.
fn split_deletion(kind: EventKind) -> Vec<EventKind> {
    match kind {
        EventKind::Moderation { by, action, target }
            if action == "delete" && (target.len() > 2_000 || target.contains(needs_escape)) =>
        {
            let ids = Vec::from_iter(target.split(' ').filter(|id| text::is_identifier(id)));
            let part = |ids: &[&str]| {
                let (by, action) = (by.clone(), action.clone());
                EventKind::Moderation { by, action, target: ids.join(" ") }
            };
            ids.chunks(30).map(part).collect()
        }
        kind => vec![kind],
    }
}

/// Whether a character takes more space in JSON than in the text.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '"' | '\\')
}

fn encode(message: &FromHome) -> Bytes {
    match wire::frame::encode_body("FromHome", message) {
        Ok(bytes) => bytes,
        // Only a bug in the type could; an empty frame ends the stream as unreadable.
        Err(error) => {
            tracing::error!(%error, "message cannot be encoded");
            Bytes::new()
        }
    }
}

/// The time of an input.
pub(super) fn now(started: Instant) -> Now {
    let unix_ms = base::clock::unix_ms();
    Now { ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX), unix_ms }
}

async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_deletions_are_split() {
        let ids = Vec::from_iter((0..100).map(|number| format!("{number:064}")));
        let (by, action) = ("m".to_owned(), "delete".to_owned());
        let mut found = Vec::new();
        for part in split_deletion(EventKind::Moderation { by, action, target: ids.join(" ") }) {
            let EventKind::Moderation { target, .. } = part else { panic!("{part:?}") };
            assert!(target.len() <= 2_000);
            found.extend(target.split(' ').map(str::to_owned));
        }
        assert_eq!(found, ids);
    }
}
