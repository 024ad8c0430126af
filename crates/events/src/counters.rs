//! Rules of named counters. Pure.
//!
//! In one transaction an engine reads a room's counters ([`select`]) and the entries that a change may repeat
//! ([`RoomCounters::lookups`]), and runs the statements of [`RoomCounters::apply`]. A counter that has ended keeps
//! its row until its entries are pruned; a new one of the same name has another id.

use std::collections::{BTreeMap, HashMap};

use wire::RoomId;
use wire::events::{
    Adder, Addition, Counter, CounterChange, CounterEntry, CounterRefusal, CounterResults,
    CounterRules, CounterUpdate, MAX_COUNTER_VALUE, MAX_COUNTERS,
};
use wire::room::Code;

use crate::query::{PRUNE_BATCH, Query};
use crate::rows::{self, BadRow, Columns, unsigned};

/// Additions to one counter; a further one is refused.
const MAX_ENTRIES: u64 = 10_000_000;
/// Largest amount of a member's addition.
const MAX_MEMBER_AMOUNT: i64 = 50;

const SELECT: &str = "SELECT id, state FROM counters WHERE room = $1 AND until_ms > $2 ORDER BY id";
const INSERT: &str = "INSERT INTO counters (until_ms, state, room, name) VALUES ($1, $2, $3, $4)";
const UPDATE: &str = "UPDATE counters SET until_ms = $1, state = $2 WHERE id = $3";
const INSERT_ENTRY: &str = "INSERT INTO counter_entries VALUES ($1, $2, $3, $4, $5, $6, $7)";
const FIND_ENTRY: &str = "
SELECT counter, number, user_id, client_id, choice, amount, value FROM counter_entries
WHERE counter = $1 AND user_id = $2 AND client_id = $3";
const ENTRIES: &str = "
SELECT counter, number, user_id, client_id, choice, amount, value FROM counter_entries
WHERE counter = (SELECT MAX(id) FROM counters WHERE room = $1 AND name = $2 AND until_ms > $3)
  AND number > $4 ORDER BY number LIMIT $5";
const PRUNE_ENTRIES: &str = "
DELETE FROM counter_entries WHERE (counter, number) IN (SELECT counter, number FROM counter_entries
    WHERE counter IN (SELECT id FROM counters WHERE until_ms < $1) LIMIT $2)";
const PRUNE: &str = "
DELETE FROM counters WHERE until_ms < $1
  AND NOT EXISTS (SELECT 1 FROM counter_entries WHERE counter = counters.id)";

/// A counter and the id of its row.
pub(crate) struct StoredCounter {
    id: i64,
    counter: Counter,
    is_changed: bool,
}

/// Identity of an addition.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct EntryKey {
    counter: i64,
    user: String,
    client_id: String,
}

/// Stored additions by their identity.
pub(crate) type Entries = HashMap<EntryKey, CounterEntry>;

/// The counters of a room within one transaction.
pub(crate) struct RoomCounters<'a> {
    room: &'a RoomId,
    by_name: BTreeMap<String, StoredCounter>,
    writes: Vec<Query>,
}

impl<'a> RoomCounters<'a> {
    pub(crate) fn new(room: &'a RoomId, stored: Vec<StoredCounter>) -> Self {
        let by_name = stored.into_iter().map(|row| (row.counter.name.clone(), row)).collect();
        Self { room, by_name, writes: Vec::new() }
    }

    /// Selects the entries that a change repeats, for [`entry`].
    pub(crate) fn lookups(&self, change: &CounterChange) -> Vec<Query> {
        let CounterChange::Add(additions) = change else { return Vec::new() };
        let keys = additions.iter().filter_map(|add| Some(self.by_name.get(&add.name)?.key(add)));
        keys.map(|key| {
            Query::new(FIND_ENTRY).number(key.counter).text(&key.user).text(&key.client_id)
        })
        .collect()
    }

    /// The statements that store a change, and its answer.
    pub(crate) fn apply(
        mut self,
        change: &CounterChange,
        mut known: Entries,
        now_ms: i64,
    ) -> (Vec<Query>, CounterResults) {
        let results = match change {
            CounterChange::Add(all) => all.iter().map(|add| self.add(add, &mut known)).collect(),
            CounterChange::Set { name, rules: Some(rules) } => vec![self.set(name, rules, now_ms)],
            CounterChange::Update(update) => vec![self.update(update, now_ms)],
            CounterChange::Set { name, rules: None } => {
                if let Some(StoredCounter { id, counter, .. }) = self.by_name.remove(name) {
                    self.writes
                        .push(write(UPDATE, &Counter { until_unix_ms: 0, ..counter }).number(id));
                }
                vec![Ok(0)]
            }
        };
        let changed = self.by_name.values().filter(|row| row.is_changed);
        self.writes.extend(changed.map(|row| write(UPDATE, &row.counter).number(row.id)));
        let counters = self.by_name.into_values().map(|row| row.counter).collect();
        (self.writes, CounterResults { results, counters })
    }

    fn set(
        &mut self,
        name: &str,
        rules: &CounterRules,
        now_ms: i64,
    ) -> Result<u64, CounterRefusal> {
        let &CounterRules { open_to, once, max, ttl_s, .. } = rules;
        let until_unix_ms = unsigned(now_ms) + u64::from(ttl_s) * 1000;
        let options: BTreeMap<_, _> = rules.options.iter().map(|name| (name.clone(), 0)).collect();
        if let Some(StoredCounter { counter, is_changed, .. }) = self.by_name.get_mut(name) {
            if counter.once != once || !counter.options.keys().eq(options.keys()) {
                let why = "once and options of a counter cannot be changed; use PATCH to keep them";
                return refuse(Code::Duplicate, why);
            }
            (counter.open_to, counter.max, counter.until_unix_ms) = (open_to, max, until_unix_ms);
            *is_changed = true;
            return Ok(counter.value);
        }
        if self.by_name.len() >= MAX_COUNTERS {
            return refuse(
                Code::Exhausted,
                &format!("the room has reached its limit of {MAX_COUNTERS} counters; remove one"),
            );
        }
        let counter = Counter {
            name: name.to_owned(),
            options,
            open_to,
            once,
            max,
            until_unix_ms,
            ..Counter::default()
        };
        self.writes.push(write(INSERT, &counter).text(self.room.as_str()).text(name));
        self.by_name.insert(name.to_owned(), StoredCounter { id: 0, counter, is_changed: false });
        Ok(0)
    }

    fn update(&mut self, update: &CounterUpdate, now_ms: i64) -> Result<u64, CounterRefusal> {
        let Some(StoredCounter { counter, is_changed, .. }) = self.by_name.get_mut(&update.name)
        else {
            return refuse(Code::UnknownCounter, "the room has no such counter");
        };
        counter.open_to = update.open_to.unwrap_or(counter.open_to);
        counter.max = update.max.or(counter.max);
        if let Some(ttl_s) = update.ttl_s {
            counter.until_unix_ms = unsigned(now_ms) + u64::from(ttl_s) * 1000;
        }
        *is_changed = true;
        Ok(counter.value)
    }

    fn add(&mut self, addition: &Addition, known: &mut Entries) -> Result<u64, CounterRefusal> {
        let Some(row) = self.by_name.get_mut(&addition.name) else {
            return refuse(Code::UnknownCounter, "the room has no such counter");
        };
        let (key, option, amount) = (row.key(addition), addition.option.clone(), addition.amount);
        // Before the rules: a repetition is answered as the first time, also by a counter that is full or closed.
        if let Some(entry) = known.get(&key) {
            return match entry.option == option && entry.amount == amount {
                true => Ok(entry.value),
                false => {
                    refuse(Code::Duplicate, "already counted with a different option or amount")
                }
            };
        }
        count(&mut row.counter, addition)?;
        row.is_changed = true;
        let (number, value, user) = (row.counter.entries, row.counter.value, key.user.clone());
        let insert = Query::new(INSERT_ENTRY).number(row.id).unsigned(number).text(&user);
        self.writes.push(insert.text(&key.client_id).text(&option).number(amount).unsigned(value));
        known.insert(key, CounterEntry { number, user, option, amount, value });
        Ok(value)
    }
}

impl StoredCounter {
    fn key(&self, addition: &Addition) -> EntryKey {
        let client_id = if self.counter.once { "" } else { addition.client_id.as_str() };
        EntryKey {
            counter: self.id,
            user: addition.user.as_str().to_owned(),
            client_id: client_id.to_owned(),
        }
    }
}

/// Adds to a counter if its rules allow it.
fn count(counter: &mut Counter, addition: &Addition) -> Result<(), CounterRefusal> {
    let &Addition { by, amount, .. } = addition;
    if by > counter.open_to {
        return refuse(Code::Unauthorised, "the counter is not open to this member");
    }
    let most = if counter.once { 1 } else { MAX_MEMBER_AMOUNT };
    if by != Adder::Api && !(1..=most).contains(&amount) {
        return refuse(Code::BadRequest, &format!("n must be from 1 to {most}"));
    }
    if counter.once && addition.user.is_empty() {
        return refuse(Code::BadRequest, "the counter counts each user once; specify the user");
    }
    let is_plain = counter.options.is_empty() && addition.option.is_empty();
    if !is_plain && !counter.options.contains_key(&addition.option) {
        return refuse(Code::BadRequest, "opt is not an option of the counter");
    }
    if counter.entries >= MAX_ENTRIES {
        return refuse(
            Code::Exhausted,
            &format!("the counter has reached its limit of {MAX_ENTRIES} entries"),
        );
    }
    let part = counter.options.get_mut(&addition.option);
    if part.as_deref().unwrap_or(&counter.value).checked_add_signed(amount).is_none() {
        return refuse(Code::Exhausted, "the counter would fall below 0");
    }
    let value = counter.value.saturating_add_signed(amount);
    if amount > 0 && value > counter.max.unwrap_or(MAX_COUNTER_VALUE) {
        return refuse(Code::Exhausted, "the counter would exceed its max");
    }
    if let Some(part) = part {
        *part = part.saturating_add_signed(amount);
    }
    counter.value = value;
    counter.entries += 1;
    Ok(())
}

fn refuse<T>(code: Code, why: &str) -> Result<T, CounterRefusal> {
    Err(CounterRefusal { code, why: why.to_owned() })
}

fn write(sql: &'static str, counter: &Counter) -> Query {
    let state = serde_json::to_string(counter).expect("strings and numbers always serialise");
    Query::new(sql).unsigned(counter.until_unix_ms).text(&state)
}

/// Selects the counters of a room, for [`counter`].
pub(crate) fn select(room: &RoomId, now_ms: i64) -> Query {
    Query::new(SELECT).text(room.as_str()).number(now_ms)
}

pub(crate) fn counter(row: &impl Columns) -> Result<StoredCounter, BadRow> {
    let id = row.number(0).map_err(|error| error.to_string())?;
    Ok(StoredCounter { id, counter: rows::json(row, 1)?, is_changed: false })
}

/// Selects a page of a counter's entries, for [`entry`].
pub(crate) fn entries(room: &RoomId, name: &str, after: u64, limit: u16, now_ms: i64) -> Query {
    Query::new(ENTRIES)
        .text(room.as_str())
        .text(name)
        .number(now_ms)
        .unsigned(after)
        .number(limit.into())
}

pub(crate) fn entry(row: &impl Columns) -> Result<(EntryKey, CounterEntry), BadRow> {
    let text = |at| row.text(at).map_err(|error| error.to_string());
    let number = |at| row.number(at).map_err(|error| error.to_string());
    let key = EntryKey { counter: number(0)?, user: text(2)?, client_id: text(3)? };
    let entry = CounterEntry {
        number: unsigned(number(1)?),
        user: text(2)?,
        option: text(4)?,
        amount: number(5)?,
        value: unsigned(number(6)?),
    };
    Ok((key, entry))
}

/// Deletes a portion of the counters that ended before a time.
pub(crate) fn prune(before_ms: i64) -> [Query; 2] {
    [
        Query::new(PRUNE_ENTRIES).number(before_ms).number(PRUNE_BATCH),
        Query::new(PRUNE).number(before_ms),
    ]
}
