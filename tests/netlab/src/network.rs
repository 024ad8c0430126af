//! Hosts and the links between them. It decides when a packet arrives, and does not know what carries it.
//!
//! A packet crosses the sender's uplink, the link of the pair, and the receiver's downlink. An uplink or a downlink is
//! shared by all peers of its host. Time is tokio's, so it is virtual in a paused runtime.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::Conditions;
use crate::link::Link;

/// The name of a host.
pub type Name = &'static str;

/// All other hosts: `(host, ANY)` is an uplink and `(ANY, host)` a downlink.
pub const ANY: Name = "*";
/// IPv4 and UDP.
pub(crate) const UDP_HEADER_BYTES: usize = 28;

/// A handle to a network. All its links start as [`Conditions::CLEAN`].
#[derive(Clone)]
pub struct Network {
    seed: u64,
    start: Instant,
    links: Arc<Mutex<Links>>,
    changed: Arc<Notify>,
}

type Links = BTreeMap<(Name, Name), Link<Packet>>;

struct Packet {
    /// The links that it has yet to enter.
    route: std::vec::IntoIter<(Name, Name)>,
    bytes: usize,
    deliver: Box<dyn FnOnce() + Send>,
}

impl Network {
    /// Each link derives its random numbers from `seed` and its hosts, so other links do not affect them.
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, start: Instant::now(), links: Arc::default(), changed: Arc::default() }
    }

    /// Replaces the conditions of one direction, also for the packets in its queue.
    ///
    /// # Panics
    /// If both hosts are [`ANY`].
    pub fn set(&self, from: Name, to: Name, conditions: Conditions) {
        assert!((from, to) != (ANY, ANY), "a link needs at least one named host");
        self.link(&mut self.links.lock(), (from, to)).change(self.start.elapsed(), conditions);
        self.changed.notify_one();
    }

    /// Replaces the conditions of both directions.
    pub fn set_both(&self, one: Name, other: Name, conditions: Conditions) {
        self.set(one, other, conditions);
        self.set(other, one, conditions);
    }

    /// Sends an IP packet of `bytes`. `deliver` runs when it arrives, unless it is lost.
    pub(crate) fn send(
        &self,
        (from, to): (Name, Name),
        bytes: usize,
        deliver: impl FnOnce() + Send + 'static,
    ) {
        let mut links = self.links.lock();
        let mut route = vec![(from, ANY), (from, to), (ANY, to)];
        route.retain(|hop| *hop == (from, to) || from != to && links.contains_key(hop));
        let packet = Packet { route: route.into_iter(), bytes, deliver: Box::new(deliver) };
        self.forward(&mut links, self.start.elapsed(), packet);
        self.changed.notify_one();
    }

    /// Delivers the packets that have arrived. Returns the time at which there is more to do.
    pub(crate) fn deliver(&self) -> Option<Instant> {
        let (mut links, now) = (self.links.lock(), self.start.elapsed());
        while let Some(packet) = links.values_mut().find_map(|link| link.receive(now)) {
            self.forward(&mut links, now, packet);
        }
        links.values().filter_map(Link::next_event).min().map(|next| self.start + next)
    }

    /// Delivers packets until the future is dropped.
    pub(crate) async fn run(self) {
        loop {
            match self.deliver() {
                Some(next) => _ = timeout_at(next, self.changed.notified()).await,
                None => self.changed.notified().await,
            }
        }
    }

    fn forward(&self, links: &mut Links, now: Duration, mut packet: Packet) {
        match packet.route.next() {
            Some(hop) => self.link(links, hop).send(now, packet.bytes, packet),
            None => (packet.deliver)(),
        }
    }

    fn link<'a>(&self, links: &'a mut Links, hop: (Name, Name)) -> &'a mut Link<Packet> {
        links.entry(hop).or_insert_with(|| {
            let mut seed = DefaultHasher::new();
            (self.seed, hop).hash(&mut seed);
            Link::new(Conditions::CLEAN, seed.finish())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 1,250 bytes on each path at once. Returns the milliseconds until each packet arrives.
    async fn arrivals(network: &Network, paths: &[(Name, Name)]) -> Vec<Option<u128>> {
        let (sent, arrived) = (Instant::now(), Arc::new(Mutex::new(vec![None; paths.len()])));
        for (index, path) in paths.iter().enumerate() {
            let arrived = Arc::clone(&arrived);
            network.send(*path, 1250, move || {
                arrived.lock()[index] = Some(sent.elapsed().as_millis());
            });
        }
        let _ = timeout_at(sent + Duration::from_secs(1), network.clone().run()).await;
        arrived.lock().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn each_pair_and_direction_changes_alone() {
        let (network, paths) = (Network::new(1), [("a", "b"), ("b", "a"), ("a", "c")]);
        network.set_both("a", "b", Conditions::round_trip_ms(80));
        assert_eq!(arrivals(&network, &paths).await, [Some(40), Some(40), Some(0)]);
        network.set("b", "a", Conditions::CUT);
        assert_eq!(arrivals(&network, &paths).await, [Some(40), None, Some(0)]);
        network.set("b", "a", Conditions { mtu: 1250, ..Conditions::CLEAN });
        network.set("a", "c", Conditions { mtu: 1249, ..Conditions::CLEAN });
        assert_eq!(arrivals(&network, &paths).await, [Some(40), Some(0), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn uplink_and_downlink_are_shared_and_add_to_the_pair() {
        let network = Network::new(1);
        network.set(ANY, "c", Conditions::CLEAN.mbit(1.0));
        let paths = [("a", "c"), ("b", "c"), ("c", "a"), ("c", "c")];
        assert_eq!(arrivals(&network, &paths).await, [Some(10), Some(20), Some(0), Some(0)]);
        network.set("a", ANY, Conditions::round_trip_ms(200));
        network.set("a", "c", Conditions::round_trip_ms(2));
        assert_eq!(arrivals(&network, &[("a", "c"), ("a", "b")]).await, [Some(111), Some(100)]);
    }
}
