//! Named counters of rooms: votes, stock, shares. The ledger keeps them, so they are exact through any failover.

use std::collections::BTreeMap;

use chat_proto::Code;
use chat_proto::text::{IDENTIFIER, is_identifier};
use serde::{Deserialize, Serialize};

use super::{Id, MAX_BATCH};

/// Counters of one room; a further one is refused.
pub const MAX_COUNTERS: usize = 32;
/// Highest value of a counter: every JSON reader keeps it exactly.
pub const MAX_COUNTER_VALUE: u64 = (1 << 53) - 1;
/// Longest life of a counter, in seconds.
pub const MAX_COUNTER_TTL_S: u32 = 366 * 86_400;
/// Options of one counter.
const MAX_OPTIONS: usize = 16;

/// Senders of additions, the most trusted first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Adder {
    /// The application's back-end.
    #[default]
    Api,
    /// Users of the application.
    Members,
    /// Guests, which can take a new identity at any time.
    Guests,
}

/// Rules of a counter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterRules {
    /// The least trusted sender that may add.
    pub open_to: Adder,
    /// Whether each user adds only once.
    pub once: bool,
    /// The highest value.
    pub max: Option<u64>,
    /// Options of which each addition names one; none for a plain sum.
    pub options: Vec<String>,
    /// Seconds until it is removed.
    pub ttl_s: u32,
}

/// A change of some rules of an existing counter; the others stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterUpdate {
    /// The counter.
    pub name: String,
    /// The least trusted sender that may add.
    pub open_to: Option<Adder>,
    /// The highest value.
    pub max: Option<u64>,
    /// Seconds from now until it is removed.
    pub ttl_s: Option<u32>,
}

/// A counter. Its JSON is the stored form, and that of the API.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counter {
    /// Its name in the room.
    pub name: String,
    /// The sum.
    pub value: u64,
    /// Sums by option.
    pub options: BTreeMap<String, u64>,
    /// Number of additions.
    pub entries: u64,
    /// The least trusted sender that may add.
    pub open_to: Adder,
    /// Whether each user adds only once.
    pub once: bool,
    /// The highest value.
    pub max: Option<u64>,
    /// Its end, in milliseconds since 1970.
    pub until_unix_ms: u64,
}

/// A request to add to a counter. It is the same by its user and client id, or its user alone where each adds once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addition {
    /// The counter.
    pub name: String,
    /// The user; may be empty for the back-end.
    pub user: Id,
    /// The sender's id of it.
    pub client_id: Id,
    /// Kind of its sender.
    pub by: Adder,
    /// The option, or empty.
    pub option: String,
    /// The amount.
    pub amount: i64,
}

/// A stored addition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterEntry {
    /// Its number in its counter, from 1.
    pub number: u64,
    /// The user, or empty.
    pub user: String,
    /// The option, or empty.
    pub option: String,
    /// The amount.
    pub amount: i64,
    /// The counter's value right after it.
    pub value: u64,
}

/// A change of a room's counters. Repeated, it has the same result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CounterChange {
    /// Additions, in this order; without any the counters are only read.
    Add(Vec<Addition>),
    /// Creates, changes or, without rules, removes a counter.
    Set {
        /// The counter.
        name: String,
        /// Its rules.
        rules: Option<CounterRules>,
    },
    /// Changes some rules of a counter.
    Update(CounterUpdate),
}

/// The answer to a [`CounterChange`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterResults {
    /// The counter's value after each addition, or after it was set.
    pub results: Vec<Result<u64, CounterRefusal>>,
    /// All counters of the room.
    pub counters: Vec<Counter>,
}

/// The reason why a counter was not changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterRefusal {
    /// The kind of refusal.
    pub code: Code,
    /// The cause, for developers.
    pub why: String,
}

impl CounterChange {
    pub(super) fn check(&self) -> Result<(), String> {
        match self {
            Self::Add(all) if all.len() > MAX_BATCH => {
                Err(format!("more than {MAX_BATCH} additions at once"))
            }
            Self::Set { name, rules: Some(rules) } => rules.check(name),
            Self::Update(update) => check_limits(update.max, update.ttl_s),
            _ => Ok(()),
        }
    }
}

impl CounterRules {
    fn check(&self, name: &str) -> Result<(), String> {
        if !is_identifier(name) || !self.options.iter().all(|option| is_identifier(option)) {
            return Err(format!("names of counters and options must be {IDENTIFIER}"));
        }
        if self.options.len() > MAX_OPTIONS {
            return Err(format!("a counter can have at most {MAX_OPTIONS} options"));
        }
        check_limits(self.max, Some(self.ttl_s))
    }
}

fn check_limits(max: Option<u64>, ttl_s: Option<u32>) -> Result<(), String> {
    if max > Some(MAX_COUNTER_VALUE) {
        return Err(format!("max must be at most {MAX_COUNTER_VALUE}"));
    }
    if ttl_s.is_some_and(|ttl_s| !(1..=MAX_COUNTER_TTL_S).contains(&ttl_s)) {
        return Err(format!("ttl must be from 1 to {MAX_COUNTER_TTL_S} seconds"));
    }
    Ok(())
}
