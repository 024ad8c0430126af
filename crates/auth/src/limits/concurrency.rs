//! Number of things that each address or other holder has at once.

use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;

use dashmap::{DashMap, Entry};

/// Counts what each holder has now. Bounded by the number of [`ConcurrencySlot`]s that exist.
#[derive(Debug)]
pub struct ConcurrencyLimits<K: Eq + Hash> {
    counts: DashMap<K, u32>,
    limit: u32,
}

/// One thing that a holder has; given back when it is dropped.
#[derive(Debug)]
pub struct ConcurrencySlot<K: Eq + Hash> {
    shares: Arc<ConcurrencyLimits<K>>,
    key: Option<K>,
}

impl<K: Eq + Hash + Clone> ConcurrencyLimits<K> {
    /// With so many for each holder; 0 is no limit.
    #[must_use]
    pub fn new(limit: u32) -> Arc<Self> {
        Arc::new(Self { counts: DashMap::new(), limit })
    }

    /// One more for `key`; none when it has its share.
    #[must_use]
    pub fn take(self: &Arc<Self>, key: K) -> Option<ConcurrencySlot<K>> {
        if self.limit == 0 {
            return Some(self.free());
        }
        let mut count = self.counts.entry(key.clone()).or_insert(0);
        if *count >= self.limit {
            return None;
        }
        *count += 1;
        Some(ConcurrencySlot { shares: Arc::clone(self), key: Some(key) })
    }

    /// One that is charged on no account.
    #[must_use]
    pub fn free(self: &Arc<Self>) -> ConcurrencySlot<K> {
        ConcurrencySlot { shares: Arc::clone(self), key: None }
    }

    /// Number of holders that have something.
    #[must_use]
    pub fn holders(&self) -> usize {
        self.counts.len()
    }
}

impl ConcurrencyLimits<IpAddr> {
    /// One more for an address, counted by its [`client_prefix`]; loopback has no limit.
    #[must_use]
    pub fn enter(self: &Arc<Self>, address: IpAddr) -> Option<ConcurrencySlot<IpAddr>> {
        match address.to_canonical().is_loopback() {
            true => Some(self.free()),
            false => self.take(client_prefix(address)),
        }
    }
}

impl<K: Eq + Hash> ConcurrencySlot<K> {
    /// Whether no account is charged with it, so that it need not be kept.
    #[must_use]
    pub fn is_free(&self) -> bool {
        self.key.is_none()
    }
}

impl<K: Eq + Hash> Drop for ConcurrencySlot<K> {
    fn drop(&mut self) {
        let Some(key) = self.key.take() else { return };
        if let Entry::Occupied(mut entry) = self.shares.counts.entry(key) {
            *entry.get_mut() -= 1;
            if *entry.get() == 0 {
                entry.remove();
            }
        }
    }
}

/// Address space of one subscriber: an IPv4 address, or an IPv6 /64 (RFC 6177).
#[must_use]
pub fn client_prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => {
            let [a, b, c, d, ..] = v6.segments();
            IpAddr::from([a, b, c, d, 0, 0, 0, 0])
        }
        v4 @ IpAddr::V4(_) => v4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_counted_by_address() {
        let addresses = ConcurrencyLimits::new(2);
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let first = addresses.enter(ip("192.0.2.1")).unwrap();
        let _second = addresses.enter(ip("::ffff:192.0.2.1")).unwrap();
        assert!(addresses.enter(ip("192.0.2.1")).is_none());
        assert!(addresses.enter(ip("192.0.2.2")).is_some());
        drop(first);
        assert!(addresses.enter(ip("192.0.2.1")).is_some());
        let _a = addresses.enter(ip("2001:db8::1")).unwrap();
        let _b = addresses.enter(ip("2001:db8::2")).unwrap();
        assert!(addresses.enter(ip("2001:db8::3")).is_none(), "the same /64");
        for _ in 0..10 {
            std::mem::forget(addresses.enter(ip("127.0.0.1")).unwrap());
        }
        assert_eq!(addresses.holders(), 2);
        let unlimited = ConcurrencyLimits::new(0);
        assert!((0..10).all(|_| unlimited.enter(ip("192.0.2.1")).is_some_and(|one| one.is_free())));
    }
}
