//! A room as an edge carries it: its recent history, its members, what they may send, and the content of the next
//! tick. Pure: `(now, input) → outputs`.
//!
//! In: the home's messages, members that join and leave, the time. Out: batches for all, welcomes for new members.
//! Every item with an offset goes into the ring first and is sampled after, so that resuming does not depend on
//! what was shown.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::SmallRng;
use wire::Epoch;
use wire::room::model::{
    Batch, CounterValue, CounterValues, Limits, Mode, People, Position, State, Stats, Value,
    Welcome,
};
use wire::room::relay::{
    Counters, EdgePast, FromHome, MAX_LISTED, ModerationTarget, PenaltyKind, RoomState,
};
use wire::room::ring::PAID_MS;
use wire::room::text::MAX_MESSAGE;
use wire::room::{Body, Census, Item, Ring, Role, User};

use super::ClientSource;
use super::RoomPace;
use super::host_gifts::{HostGifts, HostTick};
use super::message_limits::{CHAT_MS, CHAT_RATE, MessageLimits};
use super::moderation_queue::ModerationQueue;
use super::removals::Removal;
use super::sampler::{Sampler, Selection, Tier};
use crate::backlog::{self, Backlog};
use crate::receipts::Receipts;
use crate::sanctions::Sanctions;

/// Time for which a member that left is still counted: a phone that changes its network reconnects.
const LEAVE_GRACE_MS: u64 = 15_000;
/// Milliseconds between two pings, as the welcome says.
pub(crate) const PING_MS: u32 = 25_000;
/// Connections of one user in one room on one edge.
const MAX_SOCKETS: u32 = 5;
/// Rooms from this size see a sample of chat.
const SAMPLED_FROM: u64 = 200;
/// Members told by name of an edge with more than [`MAX_LISTED`], host and moderators among them.
const SOME_LISTED: usize = 50;
/// Least interval between two updates of counters; twice as long from [`MANY`] on.
const STATS_EVERY_MS: u64 = 1_000;
/// See [`STATS_EVERY_MS`].
const MANY: u64 = 1_000;
/// Least interval between two updates of named counters.
const COUNTERS_EVERY_MS: u64 = 500;

/// Result of a join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The member has joined.
    Admitted {
        /// Whether the user had no other connection.
        is_new: bool,
    },
    /// Too many connections of one user.
    TooMany,
    /// Banned.
    Banned,
}

/// The way in which a member got its place in the room's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResumeOutcome {
    /// It is new.
    New,
    /// It has all it missed.
    Recovered,
    /// It was away too long.
    Lost,
}

/// The content of one tick.
#[derive(Debug, Default)]
pub(crate) struct TickContent {
    /// The batch for all members.
    pub(crate) batch: Batch,
    /// Members whose connections end with it.
    pub(crate) remove: Vec<Removal>,
    /// Items for moderators alone.
    pub(crate) for_moderators: Vec<Item>,
    /// Messages that are shown as part of another.
    pub(crate) merged: u32,
    /// Items for single users.
    pub(crate) direct: HashMap<String, Vec<Item>>,
    /// Gifts for hosts.
    pub(crate) for_hosts: HostTick,
}

#[derive(Debug)]
pub(crate) struct Core {
    pace: RoomPace,
    epoch: Option<Epoch>,
    lineage: Vec<(Epoch, u64)>,
    ring: Ring,
    /// Without sanctions.
    state: RoomState,
    /// Items up to this offset were part of the state when the home sent it.
    state_offset: u64,
    pub(super) sanctions: Sanctions,
    pub(super) receipts: Receipts,
    stats: Stats,
    stats_shown: (Stats, u64),
    tally: Vec<(u64, u64)>,
    /// Likes taken here since the start.
    likes: u64,
    /// Likes that this process had reported before the room last became empty here; unknown until the home has said.
    earlier_likes: Option<u64>,
    members: HashMap<String, Presence>,
    /// Whether members joined or left since their names were last sent.
    members_changed: bool,
    /// Members of the room by name, on all edges, as last received from the home.
    listed: Vec<User>,
    sampler: Sampler,
    moderation: ModerationQueue,
    remove: Vec<Removal>,
    /// The epoch is to be told with the next batch.
    epoch_is_news: bool,
    last_tick_ms: Option<u64>,
    backlog: Backlog,
    host_gifts: HostGifts,
    /// Items of the next tick for single users; the home limits their rate.
    direct: HashMap<String, Vec<Item>>,
    counters: CounterValues,
    counters_are_news: bool,
    next_counters_ms: u64,
}

#[derive(Debug)]
struct Presence {
    user: Arc<User>,
    source: ClientSource,
    sockets: u32,
    /// End of the last connection.
    left_ms: u64,
    limits: MessageLimits,
}

impl Core {
    pub(crate) fn new(rng: SmallRng, pace: RoomPace) -> Self {
        Self {
            pace,
            epoch: None,
            lineage: Vec::new(),
            ring: Ring::default(),
            state: RoomState::default(),
            state_offset: 0,
            sanctions: Sanctions::default(),
            receipts: Receipts::default(),
            stats: Stats::default(),
            stats_shown: (Stats::default(), 0),
            tally: Vec::new(),
            likes: 0,
            earlier_likes: None,
            members: HashMap::new(),
            members_changed: false,
            listed: Vec::new(),
            sampler: Sampler::new(rng),
            moderation: ModerationQueue::default(),
            remove: Vec::new(),
            epoch_is_news: false,
            last_tick_ms: None,
            backlog: Backlog::default(),
            host_gifts: HostGifts::default(),
            direct: HashMap::new(),
            counters: CounterValues::default(),
            counters_are_news: false,
            next_counters_ms: 0,
        }
    }

    /// The newest position of this edge, for a home.
    pub(crate) fn past(&self) -> Option<EdgePast> {
        Some(EdgePast {
            epoch: self.epoch?,
            head: self.ring.head(),
            floor: self.ring.floor(),
            lineage: self.lineage.clone(),
            tally: self.tally.clone(),
            state: RoomState { sanctions: self.sanctions.summary(), ..self.state.clone() },
        })
    }

    /// The ring, for a new home.
    pub(crate) fn history(&self) -> Vec<Bytes> {
        self.ring.all().iter().map(|item| item.encode_shared()).collect()
    }

    /// The backlog, for a new home.
    pub(crate) fn backlog(&self) -> Vec<Bytes> {
        self.backlog.encode()
    }

    /// Takes what the home says about the room.
    pub(crate) fn apply(&mut self, now_ms: u64, message: FromHome) {
        match message {
            FromHome::Entered { epoch, head, floor, lineage, state } => {
                self.apply_entered(epoch, head, floor, lineage);
                self.apply_state(state);
            }
            // A broadcast can overtake this edge's admission, which repeats its items.
            FromHome::Items(_) if self.epoch.is_none() => {}
            FromHome::Items(items) => {
                for item in backlog::decode(&items) {
                    if self.ring.push(now_ms, &item) {
                        self.apply_item(item);
                    }
                }
            }
            FromHome::Backlog(items) => self.backlog.replace(&items),
            FromHome::NamedCounters(counters) => {
                let values = counters
                    .into_iter()
                    .map(|c| (c.name, CounterValue { v: c.value, by: c.options }));
                let counters = CounterValues { all: values.collect() };
                self.counters_are_news |= counters != self.counters;
                self.counters = counters;
            }
            FromHome::Ambient(items) => {
                for item in items.iter().filter_map(|bytes| Item::decode_shared(bytes).ok()) {
                    if let Some(item) = self.moderation.apply(now_ms, Arc::new(item)) {
                        self.sampler.push(item);
                    }
                }
            }
            FromHome::State(state) => self.apply_state(state),
            FromHome::Penalties(changes) => {
                changes.into_iter().for_each(|(target, all)| self.sanctions.set(target, all));
            }
            FromHome::Receipts(receipts) => self.receipts.extend(receipts),
            FromHome::Counters(counters) => self.apply_counters(counters),
            FromHome::Remove(targets) => {
                let removal = |target| Removal::new(target, &self.sanctions, now_ms);
                self.remove.extend(targets.into_iter().map(removal));
            }
            FromHome::Members { users } => {
                let users = users.iter().filter_map(|bytes| User::decode(&**bytes).ok());
                self.listed = users.take(MAX_LISTED).collect();
            }
            _ => {}
        }
    }

    /// Shows an item to those here alone.
    pub(crate) fn show(&mut self, item: Item) {
        self.sampler.push(Arc::new(item));
    }

    fn apply_state(&mut self, state: RoomState) {
        self.sanctions = Sanctions::from_summary(&state.sanctions);
        self.state = RoomState { sanctions: Vec::new(), ..state };
    }

    fn apply_entered(&mut self, epoch: Epoch, head: u64, floor: u64, lineage: Vec<(Epoch, u64)>) {
        let ours = self.ring.head();
        let continues = self.epoch.is_some_and(|known| {
            let is_same = known == epoch && ours <= head;
            let is_old = lineage.iter().any(|&(old, base)| old == known && ours <= base);
            (is_same || is_old) && ours >= floor
        });
        if !continues {
            self.ring = Ring::starting_at(floor);
            self.backlog = Backlog::default();
        }
        self.epoch_is_news = self.epoch_is_news || self.epoch.is_some_and(|known| known != epoch);
        self.epoch = Some(epoch);
        (self.lineage, self.state_offset) = (lineage, head);
    }

    fn apply_item(&mut self, item: Arc<Item>) {
        match &item.body {
            Some(Body::Clear(clear)) if clear.erased => self.moderation.erase(&clear.uid),
            _ if item.o.is_some_and(|offset| offset <= self.state_offset) => {}
            Some(Body::Set(set)) => {
                // Only the last removal is kept, or the names of removed keys would pile up.
                self.state.keys.retain(|(key, value, _)| !value.is_empty() && *key != set.k);
                self.state.set(set);
            }
            Some(Body::Stream(stream)) => self.state.live = stream.s != "ended",
            _ => {}
        }
        self.backlog.push(&item);
        self.host_gifts.push(&item);
        match item.recipient() {
            Some(uid) if self.is_connected(uid) => {
                self.direct.entry(uid.to_owned()).or_default().push(Item::clone(&item));
            }
            Some(_) => {}
            None => self.sampler.push(item),
        }
    }

    fn apply_counters(&mut self, counters: Counters) {
        let Counters { on, like, lps, v, tally } = counters;
        // Totals never decrease, whichever source reports them.
        let stats = Stats { on, like: like.max(self.stats.like), lps, v: self.stats.v };
        // Members keep the highest version, and a home takes its first from its clock: an earlier one may have been ahead.
        self.stats = Stats { v: v.max(stats.v + u64::from(stats != self.stats)), ..stats };
        for (incarnation, total) in tally {
            match self.tally.iter_mut().find(|(known, _)| *known == incarnation) {
                Some((_, known)) => *known = (*known).max(total),
                None => self.tally.push((incarnation, total)),
            }
        }
    }

    /// Whether a user may join; counts it if so. One that `replaces` a connection of its own may have one more
    /// until that has ended.
    pub(crate) fn admit(
        &mut self,
        now_unix_ms: u64,
        user: &Arc<User>,
        source: ClientSource,
        replaces: bool,
    ) -> Admission {
        if self.is_banned(now_unix_ms, user, source.address) {
            return Admission::Banned;
        }
        match self.members.get_mut(&user.id) {
            Some(person) if person.sockets >= MAX_SOCKETS + u32::from(replaces) => {
                Admission::TooMany
            }
            Some(person) => {
                person.sockets += 1;
                if person.user != *user {
                    // Under another name or role by now.
                    person.user = Arc::clone(user);
                    self.members_changed = true;
                }
                Admission::Admitted { is_new: false }
            }
            None => {
                let (user, limits) = (Arc::clone(user), MessageLimits::default());
                let id = user.id.clone();
                self.members.insert(id, Presence { user, source, sockets: 1, left_ms: 0, limits });
                self.members_changed = true;
                Admission::Admitted { is_new: true }
            }
        }
    }

    fn is_banned(&self, now_unix_ms: u64, user: &User, address: IpAddr) -> bool {
        let penalty = self.sanctions.binding(user, address, now_unix_ms);
        penalty.is_some_and(|penalty| penalty.kind == PenaltyKind::Ban)
    }

    /// Closes the connections of a member whose ban arrived without an order that reaches them.
    pub(crate) fn enforce_ban(
        &mut self,
        now_ms: u64,
        now_unix_ms: u64,
        user: &User,
        address: IpAddr,
    ) {
        if self.is_banned(now_unix_ms, user, address) {
            let target = ModerationTarget::User(user.id.clone());
            self.remove.push(Removal::new(target, &self.sanctions, now_ms));
        }
    }

    /// As [`Self::enforce_ban`] for all members: bans may have been imposed while the home was unreachable.
    pub(crate) fn enforce_bans(&mut self, now_ms: u64, now_unix_ms: u64) {
        let members = self.members.values().map(|it| (Arc::clone(&it.user), it.source.address));
        for (user, address) in Vec::from_iter(members) {
            self.enforce_ban(now_ms, now_unix_ms, &user, address);
        }
    }

    /// Updates name, role or level of a present member.
    pub(crate) fn update_user(&mut self, user: &User) {
        if let Some(person) = self.members.get_mut(&user.id)
            && *person.user != *user
        {
            person.user = Arc::new(user.clone());
            self.members_changed = true;
        }
    }

    /// Whether the user has a connection.
    pub(crate) fn is_connected(&self, uid: &str) -> bool {
        self.members.get(uid).is_some_and(|person| person.sockets > 0)
    }

    pub(crate) fn has_connections(&self) -> bool {
        self.members.values().any(|person| person.sockets > 0)
    }

    /// Ends a connection of the user.
    pub(crate) fn disconnect(&mut self, now_ms: u64, uid: &str) {
        if let Some(person) = self.members.get_mut(uid) {
            person.sockets = person.sockets.saturating_sub(1);
            person.left_ms = now_ms;
        }
    }

    /// The rate limit of a user.
    pub(crate) fn message_limits(&mut self, uid: &str) -> Option<&mut MessageLimits> {
        self.members.get_mut(uid).map(|person| &mut person.limits)
    }

    /// Takes likes.
    pub(crate) fn add_likes(&mut self, n: u32) {
        self.likes += u64::from(n);
    }

    /// Continues from the home's total of this `incarnation`, once its first table has arrived. The home keeps the highest
    /// total of each, so a count that began at zero again would be ignored.
    pub(crate) fn resume_likes(&mut self, incarnation: u64) {
        let confirmed = self.likes_confirmed(incarnation);
        self.earlier_likes.get_or_insert(confirmed);
    }

    /// The total to report; none before [`Self::resume_likes`].
    pub(crate) fn likes(&self) -> Option<u64> {
        Some(self.earlier_likes? + self.likes)
    }

    /// Likes that the home is known to have, under this edge's incarnation.
    pub(crate) fn likes_confirmed(&self, incarnation: u64) -> u64 {
        self.tally.iter().find(|(known, _)| *known == incarnation).map_or(0, |(_, total)| *total)
    }

    /// Counts of members and of their connections.
    pub(crate) fn census(&self) -> (Census, u32) {
        let mut census = Census::default();
        self.members.keys().for_each(|uid| census.add(uid));
        (census, self.members.values().map(|person| person.sockets).sum())
    }

    /// Removes members that have left, and returns them.
    pub(crate) fn expire(&mut self, now_ms: u64) -> Vec<(Arc<User>, ClientSource)> {
        self.ring.expire(now_ms);
        self.moderation.expire(now_ms);
        let is_gone =
            |_: &String, p: &mut Presence| p.sockets == 0 && p.left_ms + LEAVE_GRACE_MS <= now_ms;
        let gone: Vec<_> = self
            .members
            .extract_if(is_gone)
            .map(|(_, person)| (person.user, person.source))
            .collect();
        self.members_changed |= !gone.is_empty();
        gone
    }

    /// Removes and returns all members, when the room is no longer carried.
    pub(crate) fn remove_all(&mut self) -> Vec<(Arc<User>, ClientSource)> {
        self.members.drain().map(|(_, person)| (person.user, person.source)).collect()
    }

    /// Members by name, for the home, if they have changed or are sent `anew`: all of a few, some of many.
    pub(crate) fn member_names(&mut self, anew: bool) -> Option<Vec<Bytes>> {
        if !std::mem::take(&mut self.members_changed) && !anew {
            return None;
        }
        let mut users: Vec<&User> = self.members.values().map(|person| &*person.user).collect();
        if users.len() > MAX_LISTED {
            let rank = |user: &&User| std::cmp::Reverse(user.r());
            users.select_nth_unstable_by_key(SOME_LISTED, rank);
            users.truncate(SOME_LISTED);
        }
        // With profiles far fewer would fit the list.
        let listed = users.into_iter().map(|user| User { p: String::new(), ..user.clone() });
        Some(listed.map(|user| user.encode_to_vec().into()).collect())
    }

    /// The answer to a request for the list of members.
    pub(crate) fn member_list(&self, c: String) -> People {
        People { c, u: self.listed.clone(), on: self.stats.on, muted: false }
    }

    /// Like [`Self::member_list`], of one member.
    pub(crate) fn own_entry(&self, c: String, user: &User, from: IpAddr, unix_ms: u64) -> People {
        let muted = self.sanctions.binding(user, from, unix_ms).is_some();
        People { c, u: vec![user.clone()], on: self.stats.on, muted }
    }

    /// Which messages members see: `full` or `sampled`.
    pub(crate) fn fanout(&self) -> &'static str {
        if self.size() >= SAMPLED_FROM { "sampled" } else { "full" }
    }

    fn size(&self) -> u64 {
        self.stats.on.max(self.members.len() as u64)
    }

    /// The share of the room's members at this edge.
    pub(crate) fn member_share(&self) -> f64 {
        self.members.len() as f64 / self.size().max(1) as f64
    }

    /// The current tier of the room.
    pub(crate) fn tier(&self, is_reduced: bool) -> Tier {
        Tier::of(self.size(), is_reduced).within(self.pace)
    }

    /// Whether a tick would have something to say.
    pub(crate) fn has_content(&self, now_ms: u64) -> bool {
        !self.sampler.is_empty(now_ms)
            || !self.remove.is_empty()
            || self.moderation.has_new()
            || self.epoch_is_news
            || self.stats_are_due(now_ms)
            || !self.direct.is_empty()
            || self.host_gifts.has_news(self.backlog.gifts.totals())
            || self.counters_are_due(now_ms)
    }

    fn counters_are_due(&self, now_ms: u64) -> bool {
        self.counters_are_news && now_ms >= self.next_counters_ms
    }

    fn stats_are_due(&self, now_ms: u64) -> bool {
        let every_ms = if self.size() < MANY { STATS_EVERY_MS } else { 2 * STATS_EVERY_MS };
        self.stats != self.stats_shown.0 && now_ms >= self.stats_shown.1 + every_ms
    }

    /// Messages that wait for review, for a moderator that joins.
    pub(crate) fn pending_review(&self) -> impl Iterator<Item = Item> {
        self.moderation.pending()
    }

    /// Earliest time of the next tick: at once after an idle one.
    pub(crate) fn next_tick_ms(&self, is_reduced: bool) -> u64 {
        let tick = u64::try_from(self.tier(is_reduced).tick.as_millis()).unwrap_or(u64::MAX);
        self.last_tick_ms.map_or(0, |last| last + tick)
    }

    /// Makes the next tick.
    pub(crate) fn tick(&mut self, now_ms: u64, is_reduced: bool) -> TickContent {
        self.last_tick_ms = Some(now_ms);
        let tier = self.tier(is_reduced);
        let Selection { items, left_out: d, merged, gifts_left_out } =
            self.sampler.tick(now_ms, tier);
        let m = items.iter().map(|item| item.for_role(Role::Member)).collect();
        let for_hosts = self.host_gifts.tick(self.backlog.gifts.totals(), gifts_left_out);
        let mut s = None;
        if self.stats_are_due(now_ms) {
            self.stats_shown = (self.stats, now_ms);
            s = Some(self.stats);
        }
        let e = std::mem::take(&mut self.epoch_is_news)
            .then(|| self.epoch.map(|epoch| Position::new(epoch, 0).e))
            .flatten();
        // Important items that still wait are not covered: a member that resumes in the meantime is sent them.
        let o = self.sampler.lowest_pending().map_or(self.ring.head(), |owed| owed - 1);
        let (remove, for_moderators) =
            (std::mem::take(&mut self.remove), self.moderation.take_new());
        let n = self.counters_are_due(now_ms).then(|| {
            (self.counters_are_news, self.next_counters_ms) = (false, now_ms + COUNTERS_EVERY_MS);
            self.counters.clone()
        });
        let direct = std::mem::take(&mut self.direct);
        let batch = Batch { o, m, s, d, e, n, ..Batch::default() };
        TickContent { batch, direct, remove, for_moderators, merged, for_hosts }
    }

    /// The answer to a hello.
    pub(crate) fn welcome(
        &self,
        now_ms: u64,
        now_unix_ms: u64,
        sid: String,
        user: &User,
        from: Option<&Position>,
        edges: Vec<String>,
    ) -> (Welcome, ResumeOutcome) {
        let here = from.and_then(|position| self.offset_of(position));
        let missed = here.and_then(|offset| self.ring.after(offset));
        let resumed = match (from, &missed) {
            (None, _) => ResumeOutcome::New,
            (Some(_), Some(_)) => ResumeOutcome::Recovered,
            (Some(_), None) => ResumeOutcome::Lost,
        };
        let state = missed.is_none().then(|| self.snapshot(now_ms, now_unix_ms, user));
        let mut missed = missed.unwrap_or_default();
        missed.items.retain(|item| item.is_visible_to(&user.id, now_unix_ms));
        let chat_ms = if user.r() >= Role::Mod { CHAT_MS / 10 } else { CHAT_MS };
        let welcome = Welcome {
            sid,
            uid: user.id.clone(),
            hb: PING_MS,
            now: now_unix_ms,
            pos: self.epoch.map(|epoch| Position::new(epoch, self.ring.head())),
            recovered: resumed == ResumeOutcome::Recovered,
            lim: Some(Limits { chat_ms, len: MAX_MESSAGE as u32, rate: CHAT_RATE }),
            state,
            m: missed.items.iter().map(|item| item.for_role(user.r())).collect(),
            d: missed.left_out,
            edges,
            s: Some(self.stats),
            may: Vec::new(),
            until: None,
            n: (!self.counters.all.is_empty()).then(|| self.counters.clone()),
            gifts: match user.r() {
                Role::Host => self.backlog.gifts.totals().clone(),
                _ => Default::default(),
            },
        };
        (welcome, resumed)
    }

    /// The offset of a position that still holds.
    fn offset_of(&self, position: &Position) -> Option<u64> {
        let epoch = position.epoch()?;
        let holds = self.epoch == Some(epoch)
            || self.lineage.iter().any(|&(old, base)| old == epoch && position.o <= base);
        holds.then_some(position.o)
    }

    fn snapshot(&self, now_ms: u64, now_unix_ms: u64, user: &User) -> State {
        let paid = match user.r() {
            Role::Host => {
                let combos = self.backlog.gifts.combos().iter();
                combos.filter(|it| it.ts.saturating_add(PAID_MS) > now_unix_ms).cloned().collect()
            }
            _ => self.ring.gifts(now_ms),
        };
        let paid = paid.iter().map(|item| item.for_role(user.r())).collect();
        let (chat, app) = (self.backlog.chat(), self.backlog.events(&user.id, now_unix_ms));
        let mode = serde_json::from_str::<Mode>(self.state.get("mode")).unwrap_or_default();
        let pin = Some(self.state.get("pin").to_owned()).filter(|pin| !pin.is_empty());
        let others = self
            .state
            .keys
            .iter()
            .filter(|(key, value, _)| key != "mode" && key != "pin" && !value.is_empty());
        let kv = others.map(|(k, v, ver)| (k.clone(), Value { v: v.clone(), ver: *ver })).collect();
        State { live: self.state.live, mode: Some(mode), pin, kv, chat, paid, app }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use wire::room::model::{Chat, Gift, Set};
    use wire::room::relay::Sanction;

    use super::*;

    const HERE: ClientSource = ClientSource {
        address: IpAddr::V4(std::net::Ipv4Addr::LOCALHOST),
        client: wire::events::ClientKind::WEB,
    };

    fn item(o: u64, body: Body) -> Bytes {
        Item { body: Some(body), id: format!("i{o}"), o: Some(o), ts: 0 }.encode_shared()
    }

    fn chat(o: u64) -> Bytes {
        let u = Some(Arc::unwrap_or_clone(user(&format!("u{o}"))));
        item(o, Body::Chat(Chat { u, x: format!("t{o}"), ..Chat::default() }))
    }

    fn set(k: &str, v: &str) -> Set {
        Set { k: k.into(), v: v.into(), ver: 1 }
    }

    fn user(id: &str) -> Arc<User> {
        Arc::new(User { id: id.into(), ..User::default() })
    }

    fn entered(epoch: u64, head: u64, floor: u64, lineage: &[(u64, u64)]) -> FromHome {
        let lineage = lineage.iter().map(|&(e, o)| (Epoch(e), o)).collect();
        FromHome::Entered { epoch: Epoch(epoch), head, floor, lineage, state: RoomState::default() }
    }

    fn core() -> Core {
        let mut core = Core::new(SmallRng::seed_from_u64(1), RoomPace::default());
        core.apply(0, entered(5, 0, 0, &[]));
        core.apply(0, FromHome::Items((1..=10).map(chat).collect()));
        core
    }

    fn welcome(core: &Core, from: Option<Position>) -> (Welcome, ResumeOutcome) {
        core.welcome(100, 1000, "s".into(), &user("u"), from.as_ref(), Vec::new())
    }

    #[test]
    fn item_that_overtakes_the_admission_is_shown_once() {
        let mut core = Core::new(SmallRng::seed_from_u64(1), RoomPace::default());
        core.apply(0, FromHome::Items(vec![chat(1)]));
        core.apply(0, entered(5, 1, 0, &[]));
        core.apply(0, FromHome::Items(vec![chat(1)]));
        let shown: Vec<_> = core.tick(1000, false).batch.m.iter().map(|item| item.o).collect();
        assert_eq!(shown, [Some(1)]);
    }

    #[test]
    fn resumed_members_receive_missed_items() {
        let mut core = core();
        core.apply(1, FromHome::Items(vec![item(11, Body::Set(set("pin", "hello")))]));
        let (fresh, resumed) = welcome(&core, None);
        let state = fresh.state.unwrap();
        assert_eq!(
            (resumed, state.chat.len(), state.pin.as_deref()),
            (ResumeOutcome::New, 10, Some("hello"))
        );
        assert_eq!(fresh.pos, Some(Position::new(Epoch(5), 11)));
        let (back, resumed) = welcome(&core, Some(Position::new(Epoch(5), 8)));
        assert_eq!((resumed, back.recovered, back.state), (ResumeOutcome::Recovered, true, None));
        assert_eq!(back.m.iter().map(|i| i.o.unwrap()).collect::<Vec<_>>(), [9, 10, 11]);
        for lost in [
            Position::new(Epoch(4), 8),
            Position::new(Epoch(5), 12),
            Position { e: "?".into(), o: 1 },
        ] {
            let (lost, resumed) = welcome(&core, Some(lost));
            assert_eq!((resumed, lost.recovered), (ResumeOutcome::Lost, false));
            assert!(lost.state.is_some());
        }
    }

    #[test]
    fn positions_survive_a_move_of_the_home() {
        let mut core = core();
        core.tick(0, false);
        core.apply(2, entered(9, 10, 0, &[(5, 10)]));
        core.apply(2, FromHome::Items(vec![chat(11)]));
        let batch = core.tick(100, false).batch;
        assert_eq!((batch.e.as_deref(), batch.o), (Some("9"), 11));
        let (back, resumed) = welcome(&core, Some(Position::new(Epoch(5), 9)));
        assert_eq!((resumed, back.m.len()), (ResumeOutcome::Recovered, 2));
        // A home that knows less than this edge starts it over.
        core.apply(3, entered(12, 10, 10, &[(9, 10)]));
        assert_eq!(welcome(&core, Some(Position::new(Epoch(9), 11))).1, ResumeOutcome::Lost);
        assert_eq!(core.past().unwrap().head, 10);
    }

    #[test]
    fn sampling_does_not_change_history() {
        let mut core = core();
        core.apply(0, FromHome::Items(vec![chat(10)]));
        core.apply_counters(Counters { on: 200_000, v: 1, ..Counters::default() });
        let shown = core.tick(1, false).batch;
        assert_eq!(shown.m.len() as u32 + shown.d.values().sum::<u32>(), 10);
        (11..=200).for_each(|o| core.apply(1, FromHome::Items(vec![chat(o)])));
        let shown = core.tick(401, false).batch;
        assert!(shown.m.len() <= 25, "{}", shown.m.len());
        let back = welcome(&core, Some(Position::new(Epoch(5), 100))).0;
        assert_eq!(back.m.len(), 100);
    }

    #[test]
    fn a_gift_that_waits_is_not_covered_by_the_offset() {
        let mut core = core();
        let gift =
            |o| item(o, Body::Gift(Gift { combo: Some(format!("c{o}")), ..Gift::default() }));
        core.apply(0, FromHome::Items((11..=25).map(gift).collect()));
        let batch = core.tick(10, false).batch;
        assert_eq!(batch.o, 20, "21 to 25 wait");
        let batch = core.tick(1010, false).batch;
        assert_eq!(batch.o, 25);
    }

    #[test]
    fn members_count_during_leave_grace() {
        let mut core = core();
        let admit = |core: &mut Core, now, id| core.admit(now, &user(id), HERE, false);
        assert_eq!(admit(&mut core, 0, "a"), Admission::Admitted { is_new: true });
        (0..4).for_each(|_| {
            assert_eq!(admit(&mut core, 0, "a"), Admission::Admitted { is_new: false });
        });
        assert_eq!(admit(&mut core, 0, "a"), Admission::TooMany);
        assert_eq!(
            core.admit(0, &user("a"), HERE, true),
            Admission::Admitted { is_new: false },
            "in place of another"
        );
        assert_eq!(core.admit(0, &user("a"), HERE, true), Admission::TooMany);
        assert_eq!(core.census().0.count(), 1);
        (0..6).for_each(|_| core.disconnect(1000, "a"));
        assert!(core.expire(1000 + LEAVE_GRACE_MS - 1).is_empty());
        assert_eq!(
            admit(&mut core, 0, "a"),
            Admission::Admitted { is_new: false },
            "a return is no arrival"
        );
        core.disconnect(2000, "a");
        assert_eq!(core.expire(2000 + LEAVE_GRACE_MS), [(user("a"), HERE)]);
        assert_eq!(core.census().0.count(), 0);
        let ban = Sanction {
            target: ModerationTarget::User("b".into()),
            ban: true,
            until_unix_ms: Some(500),
        };
        core.apply(0, FromHome::State(RoomState { sanctions: vec![ban], ..RoomState::default() }));
        assert_eq!(admit(&mut core, 499, "b"), Admission::Banned);
        assert_eq!(admit(&mut core, 500, "b"), Admission::Admitted { is_new: true });
    }

    #[test]
    fn removals_close_only_connections_that_existed() {
        let mut core = core();
        core.apply(100, FromHome::Remove(vec![ModerationTarget::User("u".into())]));
        let kick = core.tick(400, false).remove.remove(0);
        let closes = |joined_ms| kick.closes(&user("u"), HERE.address, joined_ms);
        assert_eq!((closes(99), closes(101)), (true, false));

        core.admit(0, &user("b"), HERE, false);
        let target = ModerationTarget::User("b".into());
        let sanctions = vec![Sanction { target, ban: true, until_unix_ms: None }];
        core.apply(500, FromHome::State(RoomState { sanctions, ..RoomState::default() }));
        core.enforce_bans(500, 500);
        assert!(core.tick(800, false).remove[0].closes(&user("b"), HERE.address, 0));
    }

    #[test]
    fn member_names_are_sent_on_change() {
        let mut core = core();
        core.admit(0, &user("a"), HERE, false);
        assert_eq!(core.member_names(false).map(|names| names.len()), Some(1));
        assert_eq!(core.member_names(false), None);
        assert_eq!(
            core.member_names(true).map(|names| names.len()),
            Some(1),
            "to a home that is new"
        );
        let host = Arc::new(User { id: "h".into(), r: Role::Host.into(), ..User::default() });
        core.admit(0, &host, HERE, false);
        for n in 0..MAX_LISTED {
            core.admit(0, &user(&format!("u{n}")), HERE, false);
        }
        let names = core.member_names(false).unwrap();
        let has_host = names.iter().any(|bytes| *bytes == host.encode_to_vec());
        assert_eq!((names.len(), has_host), (SOME_LISTED, true), "some of many, and the host");
        core.apply(0, FromHome::Members { users: names });
        assert_eq!(core.member_list("w".into()).u.len(), SOME_LISTED);
        assert_eq!(core.remove_all().len(), MAX_LISTED + 2);
    }

    #[test]
    fn likes_continue_from_those_before_the_room_was_empty() {
        let mut core = core();
        core.add_likes(5);
        assert_eq!(core.likes(), None);
        for total in [150, 155] {
            core.apply_counters(Counters {
                tally: vec![(7, total), (8, 1)],
                ..Counters::default()
            });
            core.resume_likes(7);
            assert_eq!(core.likes(), Some(155));
        }
    }

    #[test]
    fn counters_never_decrease() {
        let mut core = core();
        core.tick(0, false);
        core.apply_counters(Counters { on: 3, like: 40, lps: 2, v: 9, tally: vec![(7, 40)] });
        assert!(core.has_content(1000));
        assert_eq!(core.tick(1000, false).batch.s.unwrap().like, 40);
        core.apply_counters(Counters { on: 4, like: 12, lps: 0, v: 10, tally: vec![(7, 12)] });
        assert_eq!((core.stats.on, core.stats.like, core.likes_confirmed(7)), (4, 40, 40));
        assert!(!core.has_content(1500) && core.has_content(2000));
        // From a home whose clock is behind that of the last.
        core.apply_counters(Counters { on: 4, like: 41, v: 2, ..Counters::default() });
        assert_eq!((core.stats.like, core.stats.v), (41, 11));
    }
}
