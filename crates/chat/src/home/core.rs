//! The order of one room, and the rules of what comes into it. Pure: `(now, input) → outputs`.
//!
//! In: what edges say, what moderators do, what the ledger answers, the time. Out: messages to edges and
//! gifts to commit. Offsets only go up, through all epochs: a new epoch begins above the last offset of
//! the one before that is known ([`finish_recovery`]), so that a position stays good for as long as the ring
//! reaches back to it.

mod app_events;
mod authority;
mod chat;
mod counters;
mod counts;
mod erasure;
mod expiry;
mod gifts;
mod inherited;
mod keys;
mod moderation;
mod penalties;
mod persistence;
mod recovery;
mod reports;
mod restored;
mod review;
mod screening;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use wire::events::{AddressClass, ClientInfo, CounterChange, HistoryCursor};
use wire::room::model::{Report, base36};
use wire::room::relay::{
    EdgePast, EnterRoom, FromHome, MAX_LINEAGE, MemberMessage, MessageContent, RoomState, ToHome,
    Verdict,
};
use wire::room::{Body, Code, Item, Ring, User};
use wire::{Epoch, RoomId};

use self::authority::Staff;
use self::counters::NamedCounters;
use self::counts::AudienceCounts;
pub use self::counts::RoomActivity;
pub(crate) use self::erasure::Erasure;
use self::expiry::Expiry;
use self::gifts::Gifts;
pub use self::gifts::is_valid_gift;
use self::inherited::Inherited;
pub(crate) use self::moderation::ModerationError;
use self::moderation::ModerationRequest;
use self::persistence::Persistence;
pub(crate) use self::persistence::STATE_FULL;
use self::recovery::Recovery;
use self::reports::Reports;
use self::restored::Restored;
pub(crate) use self::review::AuthoredMessage;
use self::review::Reviews;
use self::screening::Approved;
pub(crate) use self::screening::has_chosen_name;
use super::EmotePattern;
use super::filter::Filter;
use super::ledger::{Committed, EventKind, Gift, LedgerError, Place, Shop};
use super::records::{Entry, Name};
use crate::backlog::{self, Backlog};
use crate::receipts::Receipts;
use crate::sanctions::Sanctions;
use crate::second_count::SecondCount;

/// Users whose last message is remembered for slow mode, and the address it came from for moderators. Beyond, the
/// oldest is forgotten.
const MAX_SPEAKERS: usize = 20_000;
/// Client ids whose fate is remembered, so that the same again is the same. Beyond, the oldest goes.
const MAX_CIDS: usize = 20_000;
/// The longest client id, in bytes: the API takes longer ones than edges do.
const MAX_CID_BYTES: usize = 128;
/// The longest id of a user, in bytes.
const MAX_USER_BYTES: usize = 128;
/// Pages of history that the members of one room read in a second; more are refused for a moment.
const MAX_PAGES_PER_SECOND: u32 = 20;
/// Askers of one thing that are answered; a client has no reason to ask more often meanwhile.
const MAX_WAITERS: usize = 8;
/// Edges that may carry one room.
pub(crate) const MAX_EDGES: usize = 4096;

/// The time of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Now {
    /// Monotonic, in milliseconds.
    pub(crate) ms: u64,
    /// Since 1970, in milliseconds.
    pub(crate) unix_ms: u64,
}

/// Names one stream of an edge, or the API.
pub(crate) type EdgeId = u64;

/// The API of this node, which says things as edges do.
pub(crate) const API: EdgeId = 0;

/// Actions for the task.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Output {
    /// Tell one edge.
    To(EdgeId, FromHome),
    /// Tell all edges.
    All(FromHome),
    /// Send the whole state to the edges that do not understand changes of it.
    StateForOlderEdges,
    /// Notify the application's back-end of a moderation action.
    Moderated { by: String, action: &'static str, target: String },
    /// Make a gift durable and say what came of it.
    Commit(Gift),
    /// Look whether a gift is durable already, and say so.
    Find(Gift),
    /// Note a gift's place.
    Mark(u64, Place),
    /// Ask the application's back-end about a message, and say its word under this number.
    Review(u64, AuthoredMessage),
    /// Keep an event: its user, their address and client, and its kind.
    Note(String, ClientInfo, EventKind),
    /// Keep the event of an earlier home's item, unless that home has.
    NoteInherited(Arc<Item>),
    /// Something was counted.
    Count(Count),
    /// Set or remove a record of the room's state, and say what came of it.
    Store(Name, Option<Entry>),
    /// Have the ledger change the named counters, and say what came of it.
    Counters(CounterChange),
    /// Answer a request with a page of history.
    History { edge: EdgeId, request: u64, before: Option<HistoryCursor>, limit: u16 },
    /// Read the history before this place again, and report it to [`Core::history_checked`].
    CheckHistory(HistoryCursor),
    /// Tell the application's back-end of a gift, by its item's id.
    Given(String, Gift),
}

/// Kinds of counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Count {
    /// An item got its place.
    Placed(wire::room::Lane),
    /// A message was over the room's limit.
    Local,
    /// A message waits for a moderator.
    HeldMessage,
    /// Something was refused.
    Refused(Code),
}

/// The settings of rooms at this home.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rules {
    /// Whether gifts need no order of a shop.
    pub(crate) open_gifts: bool,
    /// The release whose rules of moderation and review apply.
    pub(crate) compat: base::Compat,
    /// Verifier of orders.
    pub(crate) shop: Option<Arc<dyn Shop>>,
    /// Words that may not be said.
    pub(crate) filter: Arc<Filter>,
    /// Whether the application's back-end reviews messages.
    pub(crate) reviews: bool,
    /// Ways to write an emote.
    pub(crate) emotes: Vec<EmotePattern>,
    /// Application events above the lane of chat that a room takes in a second.
    pub(crate) app_events_per_second: u32,
}

/// State of a room's stream, as members are told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamState {
    /// A publisher is sending.
    Live,
    /// The publisher is away for a moment.
    Gap,
    /// There is no stream.
    Ended,
}

impl StreamState {
    /// The word of the chat protocol.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Gap => "gap",
            Self::Ended => "ended",
        }
    }
}

/// State of a room's interaction that outlives its last member, as long as the room is open: bans stay in force,
/// and offsets are not given out twice under one epoch.
#[derive(Debug)]
pub struct RetainedState {
    head: u64,
    lineage: Vec<(Epoch, u64)>,
    state: RoomState,
    sanctions: Sanctions,
    staff: Staff,
    receipts: Receipts,
    tally: Vec<(u64, u64)>,
    persistence: Persistence,
    backlog: Backlog,
    restored: Restored,
}

/// One room's order.
#[derive(Debug)]
pub(crate) struct Core {
    room: RoomId,
    epoch: Epoch,
    lineage: Vec<(Epoch, u64)>,
    ring: Ring,
    /// Without sanctions; [`Self::room_state`] adds them.
    state: RoomState,
    sanctions: Sanctions,
    staff: Staff,
    receipts: Receipts,
    approved: Approved,
    edges: BTreeMap<EdgeId, ()>,
    recovery: Option<Recovery>,
    counts: AudienceCounts,
    gifts: Gifts,
    inherited: Inherited,
    missed_erasures: Vec<Erasure>,
    reviews: Reviews,
    reports: Reports,
    rules: Rules,
    /// Time at which the bucket of [`chat::MAX_PER_SECOND`] is empty again, in microseconds.
    busy_until_us: u64,
    /// Messages shown on one edge alone so far.
    next_local: u64,
    last_spoke_ms: Recent<String, u64>,
    /// From where users spoke last.
    addresses: Recent<String, IpAddr>,
    acts: SecondCount,
    app_events: SecondCount,
    direct_events: SecondCount,
    history_pages: SecondCount,
    /// Digest and result of messages, by user and client id.
    cids: Recent<(String, String), (u64, Verdict)>,
    persistence: Persistence,
    backlog: Backlog,
    restored: Restored,
    counters: NamedCounters,
    expiry: Expiry,
}

impl Core {
    /// A room under `epoch`. One that `moved` has a past on edges, which is waited for.
    pub(crate) fn new(now: Now, room: RoomId, epoch: Epoch, moved: bool, rules: Rules) -> Self {
        Self {
            room,
            epoch,
            lineage: Vec::new(),
            ring: Ring::default(),
            state: RoomState::default(),
            sanctions: Sanctions::default(),
            staff: Staff::new(),
            receipts: Receipts::default(),
            approved: Approved::new(),
            edges: BTreeMap::new(),
            recovery: moved.then(|| Recovery::new(now)),
            counts: AudienceCounts::default(),
            gifts: Gifts::default(),
            inherited: Inherited::new(),
            missed_erasures: Vec::new(),
            reviews: Reviews::default(),
            reports: Reports::new(),
            rules,
            busy_until_us: 0,
            next_local: 0,
            last_spoke_ms: Recent::new(MAX_SPEAKERS),
            addresses: Recent::new(MAX_SPEAKERS),
            acts: SecondCount::default(),
            app_events: SecondCount::default(),
            direct_events: SecondCount::default(),
            history_pages: SecondCount::default(),
            persistence: Persistence::default(),
            expiry: Expiry::default(),
            backlog: Backlog::default(),
            restored: Restored::default(),
            counters: NamedCounters::default(),
            cids: Recent::new(MAX_CIDS),
        }
    }

    /// The state that is kept while the room has no members.
    pub(crate) fn retained(&self) -> RetainedState {
        let (lineage, state) = (self.lineage.clone(), self.state.clone());
        RetainedState {
            head: self.ring.head(),
            lineage,
            state,
            sanctions: self.sanctions.clone(),
            staff: self.staff.clone(),
            receipts: self.receipts.clone(),
            tally: self.counts.reported().tally,
            persistence: self.persistence.retained(),
            backlog: self.backlog.clone(),
            restored: self.restored.retained(),
        }
    }

    /// Goes on with what was kept.
    pub(crate) fn restore(&mut self, now: Now, retained: RetainedState) {
        self.ring = Ring::starting_at(retained.head);
        (self.lineage, self.state) = (retained.lineage, retained.state);
        (self.persistence, self.backlog) = (retained.persistence, retained.backlog);
        (self.sanctions, self.staff) = (retained.sanctions, retained.staff);
        (self.restored, self.receipts) = (retained.restored, retained.receipts);
        self.counts.unite(&retained.tally);
        self.counts.begin_above(now.unix_ms / 1000);
    }

    /// The table of likes.
    pub(crate) fn likes(&self) -> Vec<(u64, u64)> {
        self.counts.reported().tally
    }

    /// Takes the table of likes that an earlier home has stored.
    pub(crate) fn load_likes(&mut self, tally: &[(u64, u64)]) {
        self.counts.unite(tally);
    }

    /// Takes the newest page of the stored history.
    pub(crate) fn load_history(&mut self, items: &[Bytes], out: &mut Vec<Output>) {
        let stored: Vec<_> = backlog::decode(items).collect();
        self.restored.add(&stored);
        self.inherited.add(&stored);
        // The ring has deletions that may not be stored yet.
        self.backlog.merge(stored.into_iter().chain(self.ring.all()));
        if self.recovery.is_none() {
            out.push(Output::All(FromHome::Backlog(self.backlog.encode())));
        }
    }

    /// Begins the wait for edges anew: none was heard while the stored state was read.
    pub(crate) fn restart_recovery(&mut self, now: Now) {
        if self.recovery.is_some() {
            self.recovery = Some(Recovery::new(now));
        }
    }

    /// New settings.
    pub(crate) fn set_rules(&mut self, rules: Rules) {
        self.rules = rules;
    }

    /// The room goes on under a newer epoch at this same home.
    pub(crate) fn continue_under(&mut self, epoch: Epoch, out: &mut Vec<Output>) {
        if epoch <= self.epoch {
            return;
        }
        self.close_epoch(self.epoch, self.ring.head());
        self.epoch = epoch;
        if self.recovery.is_none() {
            out.push(Output::All(self.entered()));
            out.extend(self.all_penalties().into_iter().map(Output::All));
        }
    }

    /// An edge wants to carry the room.
    pub(crate) fn enter(
        &mut self,
        now: Now,
        edge: EdgeId,
        enter: EnterRoom,
        out: &mut Vec<Output>,
    ) {
        if self.edges.len() >= MAX_EDGES {
            out.push(Output::To(edge, FromHome::Busy));
            return;
        }
        self.edges.insert(edge, ());
        self.counts.enter(edge, enter.incarnation);
        let is_new = self.ring.head() == 0 && self.lineage.is_empty();
        let has_past = is_new && enter.past.as_ref().is_some_and(|past| past.epoch != self.epoch);
        if self.recovery.is_none() && (has_past || !self.knows_state()) {
            self.recovery = Some(Recovery::new(now));
        }
        if let Some(recovery) = &mut self.recovery {
            if recovery.enter(edge, enter.past) {
                out.push(Output::To(edge, FromHome::RequestHistory));
            }
            return;
        }
        // An edge that was cut off may know of more likes.
        enter.past.iter().for_each(|past| self.counts.unite(&past.tally));
        // This precedes `Entered`, at which the edge drops such a ring.
        if enter.past.as_ref().is_some_and(|past| self.has_missed(past)) {
            out.push(Output::To(edge, FromHome::RequestHistory));
        }
        self.admit(edge, enter.past.as_ref(), out);
    }

    /// An edge is gone.
    pub(crate) fn leave(&mut self, edge: EdgeId) {
        self.edges.remove(&edge);
        self.counts.leave(edge);
        if let Some(recovery) = &mut self.recovery {
            recovery.leave(edge);
        }
    }

    /// An edge says something.
    pub(crate) fn handle(
        &mut self,
        now: Now,
        edge: EdgeId,
        message: ToHome,
        out: &mut Vec<Output>,
    ) {
        match message {
            ToHome::Message(message) => {
                let address = AddressClass::of(message.address);
                let client_info = ClientInfo { address, ..ClientInfo::default() };
                self.handle_message(now, edge, message, client_info, out);
            }
            ToHome::MessageFrom(message, client_info) => {
                self.handle_message(now, edge, message, client_info, out);
            }
            ToHome::Moderate { request, user, action } => {
                let request =
                    ModerationRequest { request, user, address: None, frame: None, action };
                self.moderate_as(now, edge, request, out);
            }
            ToHome::ModerateOnce { request, user, address, frame, action } => {
                let (address, frame) = (Some(address), Some(frame));
                let request = ModerationRequest { request, user, address, frame, action };
                self.moderate_as(now, edge, request, out);
            }
            ToHome::Receipts(receipts) => self.receipts.extend(receipts),
            ToHome::Members { users } => {
                // The edge's former list must not keep a demoted moderator in office.
                self.counts.named(edge, Vec::new());
                let users = users.into_iter().map(|user| self.screen_member(now, user)).collect();
                self.counts.named(edge, users);
            }
            ToHome::Likes { total } => self.counts.likes(edge, total),
            ToHome::Presence { census, .. } => self.counts.present(now, edge, census),
            ToHome::MemberJoined { user } => {
                self.restored.note_reader();
                let user = self.screen_member(now, user);
                self.counts.member_joined(now, &user, out);
            }
            ToHome::Backlog(items) => {
                if let Some(recovery) = &mut self.recovery {
                    recovery.backlog(edge, &items);
                }
            }
            ToHome::History { items } => match &mut self.recovery {
                Some(recovery) => recovery.history(edge, &items),
                None => self.store_late(now, &items, out),
            },
        }
    }

    /// Decisions that depend on time alone; to be called at [`Self::deadline_ms`].
    pub(crate) fn poll(&mut self, now: Now, out: &mut Vec<Output>) {
        if self.recovery_ends_ms().is_some_and(|end_ms| now.ms >= end_ms) {
            self.finish_recovery(now, out);
        }
        self.ring.expire(now.ms);
        self.gifts.expire(now);
        self.reports.expire(now);
        self.release_due(now, out);
        self.expire_sanctions(now, out);
        if self.recovery.is_none() {
            self.expire_keys(now, out);
            self.counters.poll(now, out);
            self.check_restored(now, out);
            self.place_unplaced(now, out);
        }
        self.save(now, out);
        self.counts.poll(now, out);
    }

    /// Time at which the room stops waiting for its past; none while it waits for its records too.
    pub(crate) fn recovery_ends_ms(&self) -> Option<u64> {
        self.recovery.as_ref().filter(|_| self.knows_state()).map(Recovery::until_ms)
    }

    /// Figures of the room for the API.
    pub(crate) fn activity(&self) -> RoomActivity {
        let mode = self.mode();
        self.counts.activity(self.edges.len(), self.ring.head(), mode, self.sanctions.len())
    }

    fn handle_message(
        &mut self,
        now: Now,
        edge: EdgeId,
        message: MemberMessage,
        client_info: ClientInfo,
        out: &mut Vec<Output>,
    ) {
        let request = message.request;
        if !self.knows_state() {
            return out.push(answer(edge, request, refused(Code::Unavailable, Some(1000))));
        }
        if let Some(recovery) = &mut self.recovery {
            if !recovery.keep(edge, message, client_info) {
                out.push(answer(edge, request, refused(Code::Unavailable, Some(500))));
            }
            return;
        }
        let Ok(mut user) = User::decode(&*message.user) else {
            return out.push(answer(edge, request, refused(Code::BadRequest, None)));
        };
        if message.cid.is_empty() || message.cid.len() > MAX_CID_BYTES {
            return out.push(answer(edge, request, refused(Code::BadRequest, None)));
        }
        if !message.address.is_unspecified() {
            self.addresses.insert(user.id.clone(), message.address.to_canonical());
        }
        if edge != API {
            let is_chat = matches!(
                message.content,
                MessageContent::Chat { .. } | MessageContent::Reply { .. }
            );
            self.observe(now, &user);
            self.screen_name(&mut user, is_chat);
        }
        let message = AuthoredMessage { user, message, client_info };
        let verdict = match &message.message.content {
            MessageContent::App(event) => Some(self.app_event(now, edge, &message, event, out)),
            MessageContent::Count { .. }
            | MessageContent::SetCounter { .. }
            | MessageContent::UpdateCounter(_) => self.change_counter(now, edge, message, out),
            &MessageContent::History { before, limit } => {
                let is_free = self.history_pages.take(MAX_PAGES_PER_SECOND, now.ms);
                out.extend(is_free.then_some(Output::History { edge, request, before, limit }));
                (!is_free).then(|| refused(Code::RateLimited, Some(1000)))
            }
            MessageContent::Chat { .. } | MessageContent::Reply { .. } => {
                self.chat(now, edge, message, out)
            }
            MessageContent::Report { reason, note, message: id } => {
                let (reason, note) = (reason.clone(), note.clone());
                let report = Report { reason, note, message: id.clone(), ..Report::default() };
                Some(self.report(now, &message, report, out))
            }
            MessageContent::Gift { .. } => self.screen_gift(now, edge, message, out),
            MessageContent::Sale { .. } => self.handle_gift(now, edge, &message, out),
        };
        if let Some(verdict) = verdict {
            self.answer_all(vec![(edge, request)], verdict, out);
        }
    }

    /// A recent item.
    fn find(&self, id: &str) -> Option<&Arc<Item>> {
        self.ring.find(id).or_else(|| self.backlog.all().find(|item| item.id == id))
    }

    /// The answer to a message whose client id was used before.
    fn repetition(&self, message: &AuthoredMessage) -> Option<Verdict> {
        let (digest, verdict) = self.cids.get(&message.key())?;
        Some(if *digest == message.digest() { verdict.clone() } else { reused_id() })
    }

    /// Keeps the result of a message for its repetitions.
    fn remember(&mut self, message: &AuthoredMessage, verdict: Verdict) -> Verdict {
        self.cids.insert(message.key(), (message.digest(), verdict.clone()));
        verdict
    }

    /// Gives something its place and tells all edges.
    fn place(
        &mut self,
        now: Now,
        id: Option<String>,
        body: Body,
        out: &mut Vec<Output>,
    ) -> Verdict {
        placed(&self.append(now, id, body, out))
    }

    fn append(
        &mut self,
        now: Now,
        id: Option<String>,
        body: Body,
        out: &mut Vec<Output>,
    ) -> Arc<Item> {
        let offset = self.ring.head() + 1;
        let id = id.unwrap_or_else(|| format!("{}-{offset}", base36(self.epoch.0)));
        let item = Item { body: Some(body), id, o: Some(offset), ts: now.unix_ms };
        out.push(Output::Count(Count::Placed(item.lane())));
        let item = Arc::new(item);
        self.ring.push(now.ms, &item);
        self.backlog.push(&item);
        out.push(Output::All(FromHome::Items(vec![item.encode_shared()])));
        item
    }

    fn entered(&self) -> FromHome {
        FromHome::Entered {
            epoch: self.epoch,
            head: self.ring.head(),
            floor: self.ring.floor(),
            lineage: self.lineage.clone(),
            state: self.room_state(),
        }
    }

    /// Lets an edge in, and sends it what it lacks.
    fn admit(&self, edge: EdgeId, past: Option<&EdgePast>, out: &mut Vec<Output>) {
        let continued = past.filter(|past| {
            past.head >= self.ring.floor()
                && (past.epoch == self.epoch && past.head <= self.ring.head()
                    || self.lineage.contains_base(past.epoch, past.head))
        });
        let from = continued.map_or(self.ring.floor(), |past| past.head);
        out.push(Output::To(edge, self.entered()));
        out.extend(self.all_penalties().into_iter().map(|part| Output::To(edge, part)));
        let missing: Vec<Bytes> = match continued {
            Some(_) => self.ring.since(from),
            None => self.ring.all(),
        }
        .iter()
        .map(|item| item.encode_shared())
        .collect();
        if !missing.is_empty() {
            out.push(Output::To(edge, FromHome::Items(missing)));
        }
        let mut held = self.reviews.held();
        held.extend(self.reports.recent());
        if !held.is_empty() {
            out.push(Output::To(edge, FromHome::Ambient(held)));
        }
        out.push(Output::To(edge, FromHome::Backlog(self.backlog.encode())));
        out.extend(self.counters.report().map(|values| Output::To(edge, values)));
        out.push(Output::To(edge, FromHome::Counters(self.counts.reported())));
        out.push(Output::To(edge, self.counts.member_list()));
    }

    fn close_epoch(&mut self, epoch: Epoch, base: u64) {
        self.lineage.push((epoch, base));
        let over = self.lineage.len().saturating_sub(MAX_LINEAGE);
        self.lineage.drain(..over);
    }
}

/// Whether a position of an old epoch still holds.
trait Lineage {
    fn contains_base(&self, epoch: Epoch, offset: u64) -> bool;
}

impl Lineage for Vec<(Epoch, u64)> {
    fn contains_base(&self, epoch: Epoch, offset: u64) -> bool {
        self.iter().any(|&(known, base)| known == epoch && offset <= base)
    }
}

/// The last values under the keys used last: a map that forgets.
#[derive(Debug)]
struct Recent<K, V> {
    values: HashMap<K, V>,
    order: VecDeque<K>,
    limit: usize,
}

impl<K: Clone + Eq + std::hash::Hash, V> Recent<K, V> {
    fn new(limit: usize) -> Self {
        Self { values: HashMap::new(), order: VecDeque::new(), limit }
    }

    fn get(&self, key: &K) -> Option<&V> {
        self.values.get(key)
    }

    fn remove_keys(&mut self, is_removed: impl Fn(&K) -> bool) {
        self.values.retain(|key, _| !is_removed(key));
        self.order.retain(|key| !is_removed(key));
    }

    fn insert(&mut self, key: K, value: V) {
        if self.values.insert(key.clone(), value).is_none() {
            self.order.push_back(key);
        }
        while self.order.len() > self.limit {
            let oldest = self.order.pop_front();
            oldest.and_then(|oldest| self.values.remove(&oldest));
        }
    }
}

fn answer(edge: EdgeId, request: u64, verdict: Verdict) -> Output {
    Output::To(edge, FromHome::Result { request, verdict })
}

fn refused(code: Code, retry_ms: Option<u32>) -> Verdict {
    Verdict::Refused { code, retry_ms }
}

fn placed(item: &Item) -> Verdict {
    Verdict::Placed { id: item.id.clone(), offset: item.o.unwrap_or_default() }
}

fn reused_id() -> Verdict {
    Verdict::invalid(Code::Duplicate, "this client id was used for another message")
}
