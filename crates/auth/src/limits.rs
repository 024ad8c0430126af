//! Rate limits for an address, key, user or room at a node, and for the node itself.
//!
//! In: an operation, the accounts it is charged on, and the time. Out: yes, or [`RateLimited`]: which limit, and when
//! to retry, which each entrance says in its own protocol. [`Limits`] bound rates, [`ConcurrencyLimits`] what is held
//! at once. Pure but for the locks; one of each serves all roles of a node.
//!
//! A client is charged on accounts of its own before it has shown anything, and on those of a key, a user or a room
//! only after: it must not be able to use up what belongs to another one.

mod concurrency;
mod log_limit;

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::time::Instant;

pub use concurrency::{ConcurrencyLimits, ConcurrencySlot, client_prefix};
pub use log_limit::LogLimit;

/// Accounts remembered for each kind of operation, in two generations of so many. Further ones of the same minute are
/// let pass: new clients must not be locked out because there are many, and the node's own limit holds.
pub const MAX_ACCOUNTS: usize = 100_000;
/// Time to refill an empty account.
const REFILL: Duration = Duration::from_secs(60);

/// Operations with a rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// A new connection.
    Connect,
    /// Joining a room, or beginning to watch a stream that has no end.
    Join,
    /// A push that wants a room.
    Publish,
    /// Opening a room by joining it, as a guest.
    Open,
    /// Asking for the best edge.
    RouteLookup,
    /// A player's report of its quality of experience.
    Qoe,
}

/// Kind of account that is charged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitScope {
    /// Of an IPv4 address or an IPv6 /64, loopback aside.
    Address,
    /// Of a key or token.
    Key,
    /// Of a user, as tokens name users.
    User,
    /// Of a room.
    Room,
    /// Of the node.
    Node,
}

const OPERATIONS: usize = 6;
const SCOPES: usize = 5;

/// Rate of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Rate {
    /// In the long run, and at once after a silence; 0 is no limit.
    per_minute: u32,
}

/// Rates of each operation on each account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rates([[Rate; SCOPES]; OPERATIONS]);

impl Default for Rates {
    /// Without limits, except those that have no setting.
    fn default() -> Self {
        let none = Self([[Rate::default(); SCOPES]; OPERATIONS]);
        none.with(Operation::Open, LimitScope::Address, 10)
    }
}

impl Rates {
    /// These, with so many operations a minute on such an account, all of which may come at once.
    #[must_use]
    pub fn with(mut self, operation: Operation, scope: LimitScope, per_minute: u32) -> Self {
        self.0[operation as usize][scope as usize] = Rate { per_minute };
        self
    }
}

/// An account that an operation is charged on.
#[derive(Debug, Clone, Copy)]
pub struct Account {
    scope: LimitScope,
    /// None is never over.
    key: Option<u64>,
}

/// A limit that was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many {} {}; try again in {} s", noun(*.operation), scope_text(*.scope), .retry_s)]
pub struct RateLimited {
    /// The operation that came too often.
    pub operation: Operation,
    /// The account that is empty.
    pub scope: LimitScope,
    /// Time until the next one is let pass, in whole seconds, at least one.
    pub retry_s: u32,
}

fn noun(operation: Operation) -> &'static str {
    match operation {
        Operation::Connect => "connections",
        Operation::Join => "joins",
        Operation::Publish => "pushes",
        Operation::Open => "rooms opened",
        Operation::RouteLookup => "questions",
        Operation::Qoe => "player reports",
    }
}

fn scope_text(scope: LimitScope) -> &'static str {
    match scope {
        LimitScope::Address => "from this address",
        LimitScope::Key => "with this key",
        LimitScope::User => "by this user",
        LimitScope::Room => "to this room",
        LimitScope::Node => "on this node",
    }
}

impl RateLimited {
    /// A closed-set label for metrics: the configuration key of the limit, without its section, if it has one.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match (self.operation, self.scope) {
            (Operation::Connect, LimitScope::Address) => "connects_per_address",
            (Operation::Connect, _) => "connects_per_node",
            (Operation::Join, LimitScope::Address) => "joins_per_address",
            (Operation::Join, LimitScope::Key | LimitScope::User) => "joins_per_user",
            (Operation::Join, LimitScope::Room) => "joins_per_room",
            (Operation::Join, LimitScope::Node) => "joins_per_node",
            (Operation::Publish, LimitScope::Address) => "pushes_per_address",
            (Operation::Publish, LimitScope::Key | LimitScope::User) => "pushes_per_key",
            (Operation::Publish, LimitScope::Room) => "pushes_per_room",
            (Operation::Publish, LimitScope::Node) => "pushes_per_node",
            (Operation::Open, _) => "rooms_per_address",
            (Operation::RouteLookup, _) => "questions_per_address",
            (Operation::Qoe, _) => "qoe_per_address",
        }
    }
}

/// Balance of a node's accounts.
#[derive(Debug, Default)]
pub struct Limits {
    rates: ArcSwap<Rates>,
    accounts: [Mutex<Accounts>; OPERATIONS],
    counts_loopback: bool,
    /// Names accounts; with a random key of this process, so that colliding names cannot be chosen.
    names: RandomState,
}

/// An account not touched for [`REFILL`] is whole and can be forgotten, so two generations of that length
/// lose nothing.
#[derive(Debug, Default)]
struct Accounts {
    young: HashMap<(u8, u64), Left>,
    old: HashMap<(u8, u64), Left>,
    since: Option<Instant>,
}

/// Balance of one account.
#[derive(Debug, Clone, Copy)]
struct Left {
    acts: f64,
    at: Instant,
}

impl Limits {
    /// With these rates.
    #[must_use]
    pub fn new(rates: Rates) -> Self {
        let limits = Self::default();
        limits.set(rates);
        limits
    }

    /// As these, with limits for loopback like any other address.
    #[must_use]
    pub fn counting_loopback(self) -> Self {
        Self { counts_loopback: true, ..self }
    }

    /// From now on these rates hold.
    pub fn set(&self, rates: Rates) {
        self.rates.store(rates.into());
    }

    /// The account of an address; loopback is never over: that is where reverse proxies and load generators
    /// come from.
    #[must_use]
    pub fn address(&self, address: IpAddr) -> Account {
        let is_free = address.to_canonical().is_loopback() && !self.counts_loopback;
        Account {
            key: self.any_address(address).key.filter(|_| !is_free),
            scope: LimitScope::Address,
        }
    }

    /// The account of an address, whichever it is.
    #[must_use]
    pub fn any_address(&self, address: IpAddr) -> Account {
        Account { scope: LimitScope::Address, key: Some(self.name(client_prefix(address))) }
    }

    /// The account of a key, a user or a room.
    #[must_use]
    pub fn of(&self, scope: LimitScope, name: &str) -> Account {
        Account { scope, key: Some(self.name(name)) }
    }

    /// The account of the node.
    #[must_use]
    pub fn node(&self) -> Account {
        Account { scope: LimitScope::Node, key: Some(0) }
    }

    fn name(&self, of: impl Hash) -> u64 {
        self.names.hash_one(of)
    }

    /// Charges one `operation` on all of `accounts`, or, if it is too much for one of them, on none.
    ///
    /// # Errors
    /// [`RateLimited`].
    pub fn charge(
        &self,
        operation: Operation,
        accounts: &[Account],
        now: Instant,
    ) -> Result<(), RateLimited> {
        let rates = self.rates.load().0[operation as usize];
        let charged = accounts.iter().filter_map(|account| {
            let rate = rates[account.scope as usize];
            (rate.per_minute > 0).then_some((account.scope, account.key?, rate))
        });
        let mut kept = self.accounts[operation as usize].lock();
        kept.age(now);
        for (scope, key, rate) in charged.clone() {
            let left = kept.left((scope as u8, key), rate, now);
            if left < 1.0 {
                let wait_s = (1.0 - left) * REFILL.as_secs_f64() / f64::from(rate.per_minute);
                return Err(RateLimited {
                    operation,
                    scope,
                    retry_s: wait_s.ceil().max(1.0) as u32,
                });
            }
        }
        for (scope, key, rate) in charged {
            let left = kept.left((scope as u8, key), rate, now);
            kept.set((scope as u8, key), Left { acts: left - 1.0, at: now });
        }
        Ok(())
    }
}

impl Accounts {
    fn age(&mut self, now: Instant) {
        match self.since {
            Some(since) if now.saturating_duration_since(since) < REFILL => {}
            _ => {
                self.old = std::mem::take(&mut self.young);
                self.since = Some(now);
            }
        }
    }

    fn left(&self, key: (u8, u64), rate: Rate, now: Instant) -> f64 {
        let most = f64::from(rate.per_minute);
        let Some(left) = self.young.get(&key).or_else(|| self.old.get(&key)) else { return most };
        let passed = now.saturating_duration_since(left.at).as_secs_f64();
        (left.acts + passed * f64::from(rate.per_minute) / REFILL.as_secs_f64()).min(most)
    }

    fn set(&mut self, key: (u8, u64), left: Left) {
        if self.young.len() < MAX_ACCOUNTS || self.young.contains_key(&key) {
            self.young.insert(key, left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rates() -> Rates {
        Rates::default().with(Operation::Join, LimitScope::Address, 60).with(
            Operation::Join,
            LimitScope::Room,
            100,
        )
    }

    #[test]
    fn accounts_are_charged_separately() {
        let limits = Limits::new(rates());
        let start = Instant::now();
        let address = |text: &str| limits.address(text.parse().unwrap());
        let room = limits.of(LimitScope::Room, "live/c");
        let join = |from, at_ms| {
            let now = start + Duration::from_millis(at_ms);
            limits.charge(Operation::Join, &[from, room], now)
        };
        let one = address("192.0.2.1");
        assert!((0..60).all(|_| join(one, 0).is_ok()));
        let over = join(address("::ffff:192.0.2.1"), 0).unwrap_err();
        assert_eq!((over.reason(), over.retry_s), ("joins_per_address", 1));
        assert_eq!(over.to_string(), "too many joins from this address; try again in 1 s");
        assert!(
            (0..1000).all(|_| join(one, 10).is_err()),
            "what is refused costs the room nothing"
        );
        assert!((0..40).all(|_| join(address("192.0.2.2"), 10).is_ok()));
        assert_eq!(join(address("192.0.2.3"), 10).unwrap_err().reason(), "joins_per_room");
        assert!(join(one, 1_010).is_ok() && join(one, 1_020).is_err());
        assert!(
            (0..200).all(|_| limits.charge(Operation::Publish, &[one], start).is_ok()),
            "no limit"
        );
        let later = start + 5 * REFILL;
        let local = address("127.0.0.1");
        assert!(
            (0..200).all(|_| limits.charge(Operation::Join, &[local], later).is_ok()),
            "loopback"
        );
        assert!(
            (0..60).all(|_| limits.charge(Operation::Join, &[one], later).is_ok()),
            "whole again"
        );
        limits.set(Rates::default());
        assert!(
            (0..60).all(|_| limits.charge(Operation::Join, &[one], later).is_ok()),
            "new rates"
        );
    }

    #[test]
    fn account_table_is_bounded() {
        let limits = Limits::new(rates());
        let start = Instant::now();
        let account = |i: u32| limits.address(IpAddr::from((i + (10 << 24)).to_be_bytes()));
        let at = |ms| start + Duration::from_millis(ms);
        assert!((0..60).all(|_| limits.charge(Operation::Join, &[account(0)], at(59_000)).is_ok()));
        // Two generations later a second's worth is there, and no more.
        assert!(limits.charge(Operation::Join, &[account(0)], at(60_100)).is_ok());
        assert!(limits.charge(Operation::Join, &[account(0)], at(60_200)).is_err());
        let many = MAX_ACCOUNTS as u32 + 1000;
        assert!(
            (1..many).all(|i| limits.charge(Operation::Join, &[account(i)], at(60_300)).is_ok())
        );
        assert!(limits.accounts[Operation::Join as usize].lock().young.len() <= MAX_ACCOUNTS);
        assert!(limits.charge(Operation::Join, &[account(0)], at(60_400)).is_err(), "still known");
    }
}
