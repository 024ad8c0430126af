//! A bounded cache whose values are loaded once, however many requests wait for them. Failures are cached briefly.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::{Error, Result};

/// Entries of one cache; over it the oldest leave.
const MAX_ENTRIES: usize = 2048;
/// Loads under way in one cache; a further one is refused.
const MAX_LOADS: usize = 256;
/// Time for which a failure is the answer.
const FAILURE_TTL: Duration = Duration::from_millis(500);

/// Cost and lifetime of a value.
#[derive(Debug, Clone, Copy)]
pub struct Keep {
    /// Its memory, roughly.
    pub bytes: usize,
    /// Time after which it is loaded again.
    pub ttl: Duration,
}

/// The cache; over its size the oldest values leave.
#[derive(Debug)]
pub struct Cache<K, V> {
    slots: Arc<Mutex<HashMap<K, Slot<V>>>>,
    max_bytes: usize,
    loads: Arc<Semaphore>,
}

#[derive(Debug)]
struct Slot<V> {
    result: watch::Receiver<Option<Result<V>>>,
    /// None during the load.
    expires: Option<Instant>,
    /// The last value, kept through the next load and through a failure.
    last: Option<V>,
    bytes: usize,
}

impl<K: Hash + Eq + Clone + Send + 'static, V: Clone + Send + Sync + 'static> Cache<K, V> {
    /// An empty cache.
    #[must_use]
    pub fn new(max_bytes: usize) -> Self {
        Self { slots: Arc::default(), max_bytes, loads: Arc::new(Semaphore::new(MAX_LOADS)) }
    }

    /// The value of `key`. Runs `load`, which has its own time limit, if there is no fresh one.
    ///
    /// # Errors
    /// That of the load; [`Error::Limit`] if too many are under way.
    pub async fn get(
        &self,
        key: K,
        load: impl Future<Output = Result<(V, Keep)>> + Send + 'static,
    ) -> Result<V> {
        let mut result = self.start(key, load)?;
        let loaded = result.wait_for(Option::is_some).await.ok().and_then(|loaded| loaded.clone());
        loaded.unwrap_or_else(|| Err(Error::unavailable("the read was aborted")))
    }

    /// The last value of `key`, fresh or not.
    pub fn peek(&self, key: &K) -> Option<V> {
        self.slots.lock().get(key)?.last.clone()
    }

    /// Stores a value that is already at hand, unless the key has a fresh one or is being loaded.
    pub fn offer(&self, key: K, value: V, keep: Keep) {
        let mut slots = self.slots.lock();
        if slots.get(&key).is_none_or(|slot| {
            slot.expires.is_some_and(|expires| slot.last.is_none() || expires <= Instant::now())
        }) {
            let result = watch::channel(Some(Ok(value.clone()))).1;
            let expires = Some(Instant::now() + keep.ttl);
            slots.insert(key, Slot { result, expires, last: Some(value), bytes: keep.bytes });
            evict(&mut slots, self.max_bytes);
        }
    }

    /// Has the next reader of `key` load it anew.
    pub fn expire(&self, key: &K) {
        if let Some(Slot { expires: Some(expires), .. }) = self.slots.lock().get_mut(key) {
            *expires = Instant::now();
        }
    }

    fn start(
        &self,
        key: K,
        load: impl Future<Output = Result<(V, Keep)>> + Send + 'static,
    ) -> Result<watch::Receiver<Option<Result<V>>>> {
        let mut slots = self.slots.lock();
        let is_usable = |slot: &&Slot<V>| match slot.expires {
            Some(expires) => Instant::now() < expires,
            None => slot.result.has_changed().is_ok(),
        };
        if let Some(slot) = slots.get(&key).filter(is_usable) {
            return Ok(slot.result.clone());
        }
        let permit = Arc::clone(&self.loads).try_acquire_owned();
        let permit = permit.map_err(|_| Error::Limit("too many concurrent reads"))?;
        let (sender, result) = watch::channel(None);
        let (last, bytes) = slots.remove(&key).map_or((None, 0), |slot| (slot.last, slot.bytes));
        slots.insert(key.clone(), Slot { result: result.clone(), expires: None, last, bytes });
        let (slots, max_bytes) = (Arc::clone(&self.slots), self.max_bytes);
        // Apart from the request, whose viewer may leave while other requests wait.
        tokio::spawn(async move {
            let (loaded, _permit) = (load.await, permit);
            let mut slots = slots.lock();
            if let Some(slot) = slots.get_mut(&key) {
                slot.finish(&loaded);
            }
            sender.send_replace(Some(loaded.map(|(value, _)| value)));
            evict(&mut slots, max_bytes);
        });
        Ok(result)
    }
}

impl<V: Clone> Slot<V> {
    fn finish(&mut self, loaded: &Result<(V, Keep)>) {
        self.expires =
            Some(Instant::now() + loaded.as_ref().map_or(FAILURE_TTL, |(_, keep)| keep.ttl));
        match loaded {
            Ok((value, keep)) => (self.last, self.bytes) = (Some(value.clone()), keep.bytes),
            Err(Error::NotFound | Error::Limit(_)) => (self.last, self.bytes) = (None, 0),
            Err(_) => {}
        }
    }
}

fn evict<K: Hash + Eq + Clone, V>(slots: &mut HashMap<K, Slot<V>>, max_bytes: usize) {
    let mut bytes: usize = slots.values().map(|slot| slot.bytes).sum();
    while bytes > max_bytes || slots.len() > MAX_ENTRIES {
        let loaded = slots.iter().filter_map(|(key, slot)| Some((slot.expires?, key)));
        let Some(oldest) = loaded.min_by_key(|(expires, _)| *expires).map(|(_, key)| key.clone())
        else {
            return;
        };
        bytes -= slots.remove(&oldest).map_or(0, |slot| slot.bytes);
    }
}
