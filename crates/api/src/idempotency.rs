//! Answers to calls of the API with an `Idempotency-Key`, so that a retry does nothing twice.
//!
//! In: the name of a call (caller, operation, key) and a digest of its request. Out: whether to go on, or the first
//! answer. The leader remembers for the cluster, so a retry may go to any node; a new leader begins anew. In memory
//! only, since answers hold secrets. Pure.
//!
//! Bounded by [`MAX_CALLS`] and [`TTL`]; beyond either the oldest is forgotten.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use wire::node_api::CallState;

/// Calls remembered at a time.
const MAX_CALLS: usize = 4096;
/// Time for which a call is remembered.
const TTL: Duration = Duration::from_secs(24 * 3600);
/// Time limit for a call; a retry after that begins it again.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Calls of the last hours and their answers.
#[derive(Debug, Default)]
pub(crate) struct IdempotencyCache {
    calls: HashMap<String, Call>,
    order: VecDeque<(Instant, String)>,
}

#[derive(Debug)]
struct Call {
    digest: u64,
    started: Instant,
    answer: Option<(u16, bytes::Bytes)>,
}

impl IdempotencyCache {
    /// Begins a call, or finds that it is a retry.
    pub(crate) fn begin(&mut self, now: Instant, name: &str, digest: u64) -> CallState {
        while let Some((started, _)) = self.order.front()
            && (self.order.len() >= MAX_CALLS || now.saturating_duration_since(*started) >= TTL)
        {
            self.evict_oldest();
        }
        match self.calls.get(name) {
            Some(call) if call.digest != digest => CallState::Other,
            Some(Call { answer: Some((status, body)), .. }) => {
                CallState::Answered { status: *status, body: body.clone() }
            }
            Some(call) if now.saturating_duration_since(call.started) < CALL_TIMEOUT => {
                CallState::Busy
            }
            _ => {
                let call = Call { digest, started: now, answer: None };
                self.calls.insert(name.to_owned(), call);
                self.order.push_back((now, name.to_owned()));
                CallState::New
            }
        }
    }

    /// Stores the answer of a call; without one it has failed and may be retried.
    pub(crate) fn complete(&mut self, name: &str, answer: Option<(u16, bytes::Bytes)>) {
        match (answer, self.calls.get_mut(name)) {
            (Some(answer), Some(call)) => call.answer = Some(answer),
            (None, Some(_)) => drop(self.calls.remove(name)),
            (_, None) => {}
        }
    }

    fn evict_oldest(&mut self) {
        let Some((started, name)) = self.order.pop_front() else { return };
        // Begun again since, it has a later place in the order.
        if self.calls.get(&name).is_some_and(|call| call.started == started) {
            self.calls.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_gets_first_answer() {
        let (mut cache, now) = (IdempotencyCache::default(), Instant::now());
        assert_eq!(cache.begin(now, "a", 1), CallState::New);
        assert_eq!(cache.begin(now, "a", 1), CallState::Busy);
        assert_eq!(cache.begin(now, "a", 2), CallState::Other);
        cache.complete("a", Some((201, "made".into())));
        let answered = CallState::Answered { status: 201, body: "made".into() };
        assert_eq!(cache.begin(now + TTL / 2, "a", 1), answered);
        assert_eq!(cache.begin(now + TTL, "a", 1), CallState::New);
        cache.complete("a", None);
        assert_eq!(cache.begin(now + TTL, "a", 1), CallState::New, "it had failed");
        assert_eq!(cache.begin(now + TTL + CALL_TIMEOUT, "a", 1), CallState::New, "it was lost");
    }

    #[test]
    fn calls_are_bounded() {
        let (mut cache, now) = (IdempotencyCache::default(), Instant::now());
        for call in 0..2 * MAX_CALLS {
            cache.begin(now, &call.to_string(), 1);
        }
        assert!(cache.calls.len() <= MAX_CALLS && cache.order.len() <= MAX_CALLS);
        assert_eq!(cache.begin(now, "0", 1), CallState::New);
    }
}
