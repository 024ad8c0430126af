//! The session registry, which joins what several edges see of one viewer.
//!
//! In: reports of edges. Out: whether a user is within its limit of sessions ([`limits`]), which edge counts a viewer
//! ([`counters`]), and the watch time that no edge has counted yet ([`coverage`]). Each control node keeps one for its
//! share of the viewers, in memory only: edges repeat their claims, so a new registry is complete within seconds.

mod counters;
mod coverage;
mod limits;

use std::fmt::Debug;
use std::hash::Hasher as _;
use std::pin::Pin;
use std::time::Instant;

use parking_lot::Mutex;
use siphasher::sip::SipHasher13;
use wire::sessions::{Claim, Report, Verdicts};

pub use counters::COUNT_LEASE;
use counters::Counters;
use coverage::Coverage;
use limits::SessionLimits;

/// Interval at which expired entries are removed.
const SWEEP_EVERY_MS: u64 = 10_000;

/// The way from an edge to the registry.
pub trait Coordinator: Debug + Send + Sync {
    /// Decides on a report. Never fails: without a control node, the edge's own registry decides.
    fn report(&self, report: Report) -> Pin<Box<dyn Future<Output = Verdicts> + Send + '_>>;
}

/// A hash that is the same on all nodes, whatever their build: it is part of the wire format. It takes bytes, because
/// `std::hash::Hash` may differ between versions of Rust and between platforms.
#[must_use]
pub fn shared_hash(fields: &[&[u8]]) -> u64 {
    let mut hasher = SipHasher13::new();
    for field in fields {
        hasher.write(&(field.len() as u64).to_le_bytes());
        hasher.write(field);
    }
    hasher.finish()
}

/// One registry.
#[derive(Debug)]
pub struct Registry {
    started: Instant,
    tables: Mutex<Tables>,
}

#[derive(Debug, Default)]
struct Tables {
    limits: SessionLimits,
    counters: Counters,
    coverage: Coverage,
    swept_ms: u64,
}

impl Default for Registry {
    fn default() -> Self {
        Self { started: Instant::now(), tables: Mutex::default() }
    }
}

impl Registry {
    /// Decides on a report.
    #[must_use]
    pub fn decide(&self, report: &Report) -> Verdicts {
        // The offset lets a span begin before this registry did.
        let now_ms = u64::from(u32::MAX) + self.started.elapsed().as_millis() as u64;
        let Tables { limits, counters, coverage, swept_ms } = &mut *self.tables.lock();
        if now_ms >= *swept_ms + SWEEP_EVERY_MS {
            limits.sweep(now_ms);
            counters.sweep(now_ms);
            coverage.sweep(now_ms);
            *swept_ms = now_ms;
        }
        let grant = |claim: &Claim| {
            if claim.step.is_of_audience() {
                counters.claim(now_ms, *claim)
            } else {
                limits.claim(now_ms, *claim)
            }
        };
        Verdicts {
            granted: report.claims.iter().map(grant).collect(),
            credits: report.spans.iter().map(|span| coverage.credit(now_ms, *span)).collect(),
        }
    }
}

impl Coordinator for Registry {
    fn report(&self, report: Report) -> Pin<Box<dyn Future<Output = Verdicts> + Send + '_>> {
        Box::pin(std::future::ready(self.decide(&report)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_hash_never_changes() {
        assert_eq!(shared_hash(&[b"live/a", b"ann"]), 0xeacc_42c1_cbde_69e9);
        assert_ne!(shared_hash(&[b"live/a", b"ann"]), shared_hash(&[b"live/aa", b"nn"]));
    }
}
