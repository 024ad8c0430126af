//! Keeps the room's state and its records alike.
//!
//! A change is in force at once, is written one record at a time, and is acknowledged when it is stored. A new home
//! begins with the records and adds what only edges have: changes that an earlier home could not store. Until it has
//! the records it admits no edge and accepts no message, because it does not know who is banned.

use std::collections::{BTreeMap, HashSet, VecDeque};

use wire::Epoch;
use wire::room::Code;
use wire::room::model::Set;
use wire::room::relay::{FromHome, Receipt, RoomState, Sanction, Verdict};

use super::{Core, EdgeId, Now, Output, answer, refused};
use crate::home::records::{Entry, LastRemoval, Name, Written};
use crate::sanctions::{self, Sanctions};

/// Time for which an act waits for its records; then it is answered `unavailable`, and stays in force.
pub(super) const STORE_TIMEOUT_MS: u64 = 5_000;
/// The answer to an act whose records are refused.
pub(crate) const STATE_FULL: &str = "applied on this home only: room state is full; remove bans \
                                     or keys, see tidewater room records";
/// Pause after a failed write.
const RETRY_MS: u32 = 1_000;
/// Records that wait to be written; beyond, acts are refused.
const MAX_UNSAVED: usize = 20_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Persistence {
    pub(super) last_removal: LastRemoval,
    /// Ends of keys, in milliseconds since 1970.
    pub(super) key_ends: BTreeMap<String, u64>,
    /// Keys that a moderator set last, with the value that the host or back-end had given them, if any.
    pub(super) key_floors: BTreeMap<String, String>,
    /// The records that the current act has changed.
    pub(super) changed: Vec<Name>,
    /// Whether this task has read the records.
    is_loaded: bool,
    /// Whether this home has read them, for this task or an earlier one.
    is_known: bool,
    is_unsupported: bool,
    /// The epoch of the edges' state, if it came before the records.
    inherited: Option<Epoch>,
    unsaved: VecDeque<Name>,
    /// Whether the first of `unsaved` is being written.
    is_writing: bool,
    next_write_ms: u64,
    waiters: Vec<Waiter>,
}

#[derive(Debug, Clone)]
struct Waiter {
    edge: EdgeId,
    request: u64,
    changed: Vec<Name>,
    writes_left: usize,
    until_ms: u64,
    receipt: Option<Receipt>,
}

impl Persistence {
    /// Notes that a record has to be written.
    pub(super) fn mark(&mut self, name: Name) {
        self.changed.push(name.clone());
        if !self.unsaved.iter().skip(usize::from(self.is_writing)).any(|known| *known == name) {
            self.unsaved.push_back(name);
        }
    }

    /// Makes the repetition of an action wait for its record, as the first request did.
    pub(super) fn await_again(&mut self, name: Option<Name>) {
        self.changed = Vec::from_iter(name.filter(|name| self.unsaved.contains(name)));
    }

    pub(super) fn is_full(&self) -> bool {
        self.unsaved.len() >= MAX_UNSAVED
    }

    /// The same for the room's next task at this home.
    pub(super) fn retained(&self) -> Self {
        Self {
            is_loaded: false,
            is_writing: false,
            next_write_ms: 0,
            waiters: Vec::new(),
            ..self.clone()
        }
    }
}

impl Core {
    /// Whether the room's bans and restrictions are known.
    pub(crate) fn knows_state(&self) -> bool {
        self.persistence.is_known
    }

    /// Whether changes would be lost if the room closed now.
    pub(crate) fn has_unsaved(&self) -> bool {
        !self.persistence.unsaved.is_empty() && !self.persistence.is_unsupported
    }

    /// Holds writes back until the records are loaded again. Returns false if they are awaited already.
    pub(crate) fn await_records(&mut self) -> bool {
        std::mem::take(&mut self.persistence.is_loaded)
    }

    /// Takes the room's records. Changes that were made before they came stay.
    pub(crate) fn load(&mut self, now: Now, entries: Vec<Entry>, out: &mut Vec<Output>) {
        let (before, sanctions_before) = (self.room_state(), std::mem::take(&mut self.sanctions));
        let changed: HashSet<_> = self.persistence.unsaved.iter().cloned().collect();
        let has_key = |key: &String| changed.contains(&Name::Key(key.clone()));
        self.state.keys.retain(|(key, ..)| has_key(key));
        self.persistence.key_floors.retain(|key, _| has_key(key));
        for name in &changed {
            if let Name::Sanction(target) = name {
                self.sanctions.set(target.clone(), sanctions_before.get(target).to_vec());
            }
        }
        for entry in entries {
            match entry {
                Entry::Key { key, value, version, until_unix_ms, floor } if !has_key(&key) => {
                    self.persistence.key_floors.extend(floor.map(|floor| (key.clone(), floor)));
                    self.persistence.key_ends.extend(until_unix_ms.map(|end| (key.clone(), end)));
                    self.state.keys.push((key, value, version));
                }
                Entry::Sanction { summary: Sanction { target, .. }, penalties }
                    if !changed.contains(&Name::Sanction(target.clone())) =>
                {
                    self.sanctions.set(target, penalties);
                }
                Entry::Staff(uid, member)
                    if member.until_unix_ms > now.unix_ms
                        && !changed.contains(&Name::Staff(uid.clone())) =>
                {
                    self.staff.entry(uid).or_insert(member);
                }
                Entry::LastRemoval(stored) => {
                    let removal = &mut self.persistence.last_removal;
                    removal.epoch = removal.epoch.max(stored.epoch);
                    removal.version = removal.version.max(stored.version);
                }
                _ => {}
            }
        }
        (self.persistence.is_loaded, self.persistence.is_known) = (true, true);
        if let Some(epoch) = self.persistence.inherited.take() {
            self.inherit(epoch, &before);
        }
        let is_changed = self.state.keys != before.keys || self.sanctions != sanctions_before;
        if self.recovery.is_none() && is_changed {
            out.push(Output::All(FromHome::State(self.room_state())));
            out.extend(self.all_penalties().into_iter().map(Output::All));
            self.announce_keys(now, &before, out);
            self.expire_keys(now, out);
        }
    }

    /// Adds the state that edges have from the home under `epoch`.
    pub(super) fn inherit(&mut self, epoch: Epoch, state: &RoomState) {
        if self.persistence.last_removal.epoch >= epoch.0 {
            return;
        }
        let mut added = Vec::new();
        for (k, v, ver) in state.keys.iter().cloned() {
            if self.state.set(&Set { k: k.clone(), v, ver }) {
                self.persistence.key_ends.remove(&k);
                self.persistence.key_floors.remove(&k);
                added.push(Name::Key(k));
            }
        }
        self.drop_empty_keys();
        for (target, penalties) in Sanctions::from_summary(&state.sanctions).iter() {
            for penalty in penalties {
                if !self.sanctions.has(target, penalty.kind)
                    && !self.expiry.ended().has(target, penalty.kind)
                {
                    self.sanctions.restore(target, penalty.clone());
                    added.push(Name::Sanction(target.clone()));
                }
            }
        }
        match self.persistence.is_loaded {
            true => self.persistence.unsaved.extend(added),
            false => self.persistence.inherited = Some(epoch),
        }
    }

    /// Notes that a record has to be removed.
    pub(super) fn mark_removed(&mut self, now: Now, name: Name) {
        if self.persistence.is_unsupported && !self.persistence.is_writing {
            // It was never stored.
            return self.persistence.unsaved.retain(|known| *known != name);
        }
        let removal = &mut self.persistence.last_removal;
        (removal.epoch, removal.at_unix_ms) = (self.epoch.0, now.unix_ms);
        self.persistence.mark(Name::LastRemoval);
        self.persistence.mark(name);
    }

    /// Answers the act that was just performed, once its changes are stored.
    pub(crate) fn acknowledge(
        &mut self,
        now: Now,
        edge: EdgeId,
        request: u64,
        receipt: Option<Receipt>,
        out: &mut Vec<Output>,
    ) {
        let changed = std::mem::take(&mut self.persistence.changed);
        if changed.is_empty() || !self.has_unsaved() {
            return confirm(edge, request, receipt, out);
        }
        let (writes_left, until_ms) = (self.persistence.unsaved.len(), now.ms + STORE_TIMEOUT_MS);
        self.persistence.waiters.push(Waiter {
            edge,
            request,
            changed,
            writes_left,
            until_ms,
            receipt,
        });
        self.save(now, out);
    }

    /// Begins the next write, and answers acts that have waited too long.
    pub(super) fn save(&mut self, now: Now, out: &mut Vec<Output>) {
        let persistence = &mut self.persistence;
        // Keys that expire are changes without an act.
        persistence.changed.clear();
        for late in persistence.waiters.extract_if(.., |waiter| waiter.until_ms <= now.ms) {
            out.push(answer(late.edge, late.request, refused(Code::Unavailable, Some(RETRY_MS))));
        }
        if persistence.is_loaded
            && !persistence.is_writing
            && now.ms >= persistence.next_write_ms
            && let Some(name) = persistence.unsaved.front().cloned()
        {
            persistence.is_writing = true;
            let entry = self.entry(now, &name);
            out.push(Output::Store(name, entry));
        }
    }

    /// Takes the result of a write.
    pub(crate) fn written(&mut self, now: Now, written: Written, out: &mut Vec<Output>) {
        // The records that are being read may lack this write, so the change stays unsaved.
        let written = if self.persistence.is_loaded { written } else { Written::Unavailable };
        // A removal that was marked during the write needs no space, and its tombstone is only a safeguard.
        let needs_space =
            |name: &Name| *name != Name::LastRemoval && self.entry(now, name).is_some();
        let first = self.persistence.unsaved.front().filter(|name| needs_space(name)).cloned();
        let persistence = &mut self.persistence;
        let Persistence { unsaved, waiters, .. } = persistence;
        match written {
            Written::Stored => {
                unsaved.pop_front();
                waiters.iter_mut().for_each(|waiter| waiter.writes_left -= 1);
            }
            Written::Unsupported => waiters.iter_mut().for_each(|waiter| waiter.writes_left = 0),
            Written::Refused => {
                // Removals behind it make room. A rank is not worth keeping the room open for.
                unsaved.rotate_left(1);
                if matches!(unsaved.back(), Some(Name::Staff(_))) {
                    unsaved.pop_back();
                }
                let is_refused = |waiter: &mut Waiter| {
                    first.as_ref().is_some_and(|name| waiter.changed.contains(name))
                };
                for waiter in waiters.extract_if(.., is_refused) {
                    let verdict = Verdict::invalid(Code::BadRequest, STATE_FULL);
                    out.push(answer(waiter.edge, waiter.request, verdict));
                }
                waiters.iter_mut().for_each(|waiter| waiter.writes_left -= 1);
            }
            Written::Unavailable => {}
        }
        let done = waiters.extract_if(.., |waiter| waiter.writes_left == 0);
        done.for_each(|waiter| confirm(waiter.edge, waiter.request, waiter.receipt, out));
        persistence.is_writing = false;
        persistence.is_unsupported = written == Written::Unsupported;
        let has_urgent = written == Written::Refused && !persistence.waiters.is_empty();
        if written != Written::Stored && !has_urgent {
            persistence.next_write_ms = now.ms + u64::from(RETRY_MS);
        }
        self.save(now, out);
    }

    fn entry(&self, now: Now, name: &Name) -> Option<Entry> {
        match name {
            Name::Key(name) => {
                let (key, value, version) =
                    self.state.keys.iter().find(|(key, ..)| key == name)?.clone();
                let until_unix_ms = self.persistence.key_ends.get(name).copied();
                let floor = self.persistence.key_floors.get(name).cloned();
                Some(Entry::Key { key, value, version, until_unix_ms, floor })
            }
            Name::Sanction(target) => {
                let penalties =
                    [self.sanctions.get(target), self.expiry.ended().get(target)].concat();
                let active = penalties.iter().filter(|it| sanctions::is_active(it, now.unix_ms));
                let summary = sanctions::summary(target, active)
                    .or_else(|| sanctions::summary(target, &penalties))?;
                Some(Entry::Sanction { summary, penalties })
            }
            Name::Staff(uid) => Some(Entry::Staff(uid.clone(), *self.staff.get(uid)?)),
            Name::LastRemoval => Some(Entry::LastRemoval(self.persistence.last_removal)),
        }
    }
}

/// Confirms an action. Edges receive its receipt only now: the next home must repeat what was not stored.
fn confirm(edge: EdgeId, request: u64, receipt: Option<Receipt>, out: &mut Vec<Output>) {
    out.extend(receipt.map(|receipt| Output::All(FromHome::Receipts(vec![receipt]))));
    out.push(answer(edge, request, Verdict::Done));
}
