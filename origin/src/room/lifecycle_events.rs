//! Events of a room's life for the ledger: its beginning and end here, its publishers, the health of its stream,
//! and how broadcasts were watched.
//!
//! In: the incumbent and the room's state after each turn of its loop. Out: events, which the ledger keeps if it
//! has room for them, and of the room's beginning and end the application's back-end. Decides nothing.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use cluster::Grant;
use hooks::{Hooks, Kind};
use media::Warning;
use wire::contribute::PushRole;
use wire::events::{AddressClass, ClientKind};
use wire::health::Health;
use wire::{Region, RoomId};

use super::failover::Reason;
use super::life::PublishId;
use super::{AudienceTracker, State, describe_warnings};
use chat::home::ledger::{Event, EventKind, Handle};

/// Watches one room. Dropped, it says that the room is over.
pub(super) struct LifecycleEvents {
    ledger: Option<Handle>,
    hooks: Option<Hooks>,
    room: RoomId,
    /// The room's stream and the right under which it is here.
    named: (u64, u64),
    region: Region,
    audience_tracker: Arc<AudienceTracker>,
    state: State,
    publisher: Option<(PublishId, SocketAddr)>,
    /// The warnings last reported; none without a stream.
    warnings: Option<Vec<Warning>>,
}

impl LifecycleEvents {
    /// Says that the room begins here.
    pub(super) fn new(
        ledger: Option<Handle>,
        hooks: Option<Hooks>,
        grant: &Grant,
        audience_tracker: Arc<AudienceTracker>,
        region: Region,
    ) -> Self {
        let (room, named) = (grant.room.clone(), (grant.generation, grant.epoch.0));
        let (state, publisher) = (State::Idle, None);
        let lifecycle_events = Self {
            ledger,
            hooks,
            room,
            named,
            region,
            audience_tracker,
            state,
            publisher,
            warnings: None,
        };
        lifecycle_events.tell(Kind::RoomStart);
        lifecycle_events.note(EventKind::RoomStart, None);
        lifecycle_events
    }

    /// Reports publishers that came and went since the last call.
    pub(super) fn see(&mut self, publisher: Option<(PublishId, SocketAddr)>) {
        if self.publisher == publisher {
            return;
        }
        if let Some((_, source)) = std::mem::replace(&mut self.publisher, publisher) {
            self.note(EventKind::Unpublish, Some(source.ip()));
        }
        if let Some((_, source)) = publisher {
            self.note(EventKind::Publish, Some(source.ip()));
        }
    }

    /// Sees a broadcast begin and end: while its publisher's return is awaited, it goes on.
    pub(super) fn follow(&mut self, state: State) {
        if std::mem::replace(&mut self.state, state) == state {
            return;
        }
        match state {
            State::Live | State::Grace => self.audience_tracker.begin(),
            State::Idle => self.close_broadcast(),
        }
    }

    /// Reports the health of the stream when it begins, changes and ends.
    pub(super) fn report_health(&mut self, warnings: &[Warning]) {
        let current = (self.state != State::Idle).then_some(warnings);
        if self.warnings.as_deref() == current {
            return;
        }
        let is_about_a_fault = self.warnings.iter().flatten().chain(warnings).next().is_some();
        self.warnings = current.map(<[Warning]>::to_vec);
        let warnings = describe_warnings(warnings);
        let health = Health::of(current.is_some(), &warnings);
        let detail =
            serde_json::json!({ "health": health, "warnings": warnings, "epoch": self.named.1 });
        if let Some(hooks) = &self.hooks {
            let event = hooks::Event::new(Kind::Health, self.room.app(), self.room.name());
            hooks.notify(hooks::Event { detail: Some(detail.clone()), ..event });
        }
        if is_about_a_fault {
            self.note(EventKind::Health(detail), None);
        }
    }

    pub(super) fn report_switch(&self, to: PushRole, reason: Reason) {
        let Some(hooks) = &self.hooks else { return };
        let detail = serde_json::json!({ "to": to, "reason": reason, "epoch": self.named.1 });
        let event = hooks::Event::new(Kind::Switch, self.room.app(), self.room.name());
        hooks.notify(hooks::Event { detail: Some(detail), ..event });
    }

    fn close_broadcast(&self) {
        if let Some(audience) = self.audience_tracker.end() {
            let (generation, epoch) = self.named;
            self.note(EventKind::Broadcast { generation, epoch, audience }, None);
        }
    }

    fn tell(&self, kind: Kind) {
        if let Some(hooks) = &self.hooks {
            hooks.notify(hooks::Event::new(kind, self.room.app(), self.room.name()));
        }
    }

    fn note(&self, kind: EventKind, from: Option<IpAddr>) {
        let Some(ledger) = &self.ledger else { return };
        ledger.note(Event {
            at_unix_ms: base::clock::unix_ms(),
            room: self.room.clone(),
            uid: String::new(),
            region: self.region.as_str().to_owned(),
            client: from.map_or(ClientKind::OTHER, |_| ClientKind::ENCODER).name(),
            address: from.map_or(AddressClass::NONE, AddressClass::of).name(),
            kind,
        });
    }
}

impl Drop for LifecycleEvents {
    fn drop(&mut self) {
        self.see(None);
        self.close_broadcast();
        self.note(EventKind::RoomEnd, None);
        self.tell(Kind::RoomEnd);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use wire::{Epoch, NodeId};

    use super::*;
    use chat::home::ledger::{Answer, Committed, Gift, Ledger, Place};

    #[derive(Debug, Default)]
    struct Book(Mutex<Vec<(String, &'static str, &'static str)>>);

    impl Ledger for Book {
        fn commit(&self, _: Gift) -> Answer<'_, Committed> {
            unreachable!("a witness gives nothing")
        }

        fn find(&self, _: RoomId, _: String, _: String) -> Answer<'_, Option<Committed>> {
            unreachable!("a witness gives nothing")
        }

        fn mark(&self, _: RoomId, _: u64, _: Place) -> Answer<'_, ()> {
            unreachable!("a witness gives nothing")
        }

        fn unmarked(&self, _: RoomId, _: Epoch) -> Answer<'_, Vec<Committed>> {
            unreachable!("a witness gives nothing")
        }

        fn sync(&self) -> std::pin::Pin<Box<dyn Future<Output = ()> + Send + '_>> {
            unreachable!("a witness moderates nothing")
        }

        fn note(&self, event: Event) {
            let kind = match event.kind {
                EventKind::Broadcast { generation, epoch, .. } => {
                    format!("Broadcast {generation} {epoch}")
                }
                kind => format!("{kind:?}"),
            };
            let line = (kind, event.client, event.address);
            self.0.lock().unwrap().push(line);
        }
    }

    #[test]
    fn every_beginning_has_its_end() {
        let book = Arc::<Book>::default();
        let room = RoomId::parse("live/a").unwrap();
        let grant = Grant {
            room,
            home: NodeId::new("o1").unwrap(),
            home_addr: "127.0.0.1:1".parse().unwrap(),
            epoch: Epoch(9),
            generation: 5,
            msn_base: 0,
        };
        let ledger = Some(book.clone() as Handle);
        let mut lifecycle_events =
            LifecycleEvents::new(ledger, None, &grant, Arc::default(), Region::default());
        let (one, two) = ("127.0.0.1:1".parse().unwrap(), "10.0.0.1:1".parse().unwrap());
        for publisher in [None, Some((1, one)), Some((1, one)), Some((2, two))] {
            lifecycle_events.see(publisher);
            lifecycle_events.follow(if publisher.is_some() { State::Live } else { State::Idle });
        }
        lifecycle_events.follow(State::Grace);
        drop(lifecycle_events);
        let told = book.0.lock().unwrap();
        let told: Vec<_> = told.iter().map(|(kind, c, a)| (kind.as_str(), *c, *a)).collect();
        let expected = [
            ("RoomStart", "other", "none"),
            ("Publish", "encoder", "loopback"),
            ("Unpublish", "encoder", "loopback"),
            ("Publish", "encoder", "private"),
            ("Unpublish", "encoder", "private"),
            ("Broadcast 5 9", "other", "none"),
            ("RoomEnd", "other", "none"),
        ];
        assert_eq!(told, expected);
    }
}
