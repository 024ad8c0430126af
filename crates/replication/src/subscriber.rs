//! One subscriber of a room, and the viewers behind it.
//!
//! In: a subscription, and its reports of viewers. Out: the source is told. Everything is taken back when the
//! subscription ends.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use wire::Region;
use wire::audience::{Audience, Count, Protocol};
use wire::events::ClientKind;

use crate::Source;

/// Subscriptions of one room that one node serves: a thousand edges, twice over while links are being
/// replaced. A further one is told to come back later.
const MAX_SUBSCRIBERS: u64 = 2_048;

/// A slot among the subscribers, given back on drop with the viewers behind it.
pub(crate) struct SubscriberSlot {
    source: Arc<dyn Source>,
    id: u64,
}

impl SubscriberSlot {
    /// A free slot, or none if all are taken.
    pub(crate) fn take(source: &Arc<dyn Source>) -> Option<Self> {
        let taken = source.subscribers().fetch_add(1, Ordering::Relaxed);
        let slot = Self { source: Arc::clone(source), id: source.subscriber_id() };
        (taken < MAX_SUBSCRIBERS).then_some(slot)
    }

    /// Reports the viewers behind the subscriber.
    pub(crate) fn set_audience(&self, audience: Audience) {
        self.source.set_audience(self.id, Some(audience));
    }
}

impl Drop for SubscriberSlot {
    fn drop(&mut self) {
        self.source.set_audience(self.id, None);
        self.source.subscribers().fetch_sub(1, Ordering::Relaxed);
    }
}

/// The viewers of an edge that does not say how and with what they watch.
pub(crate) fn uncounted(count: u64) -> Audience {
    let (protocol, viewers) = (Protocol(u8::MAX), u32::try_from(count).unwrap_or(u32::MAX));
    let counts = vec![Count { protocol, client: ClientKind::OTHER, viewers }];
    Audience { region: Region::default(), counts }
}
