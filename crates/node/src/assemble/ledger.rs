//! The ledger's part of a node: the store, if it is kept here, and the handles that roles use.
//!
//! In: `[events]`, the control nodes, the cluster's node table. Out: services for other nodes, a handle for gifts
//! and events in the words of the origin ([`Origin`] takes a [`ledger::Handle`]), and a client for the API. The
//! [`Keeper`] decides whether the store is open here.
//!
//! [`Origin`]: origin::Origin

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::ledger::{Keeper, Parts};
use anyhow::Context as _;
use chat::home::ledger::{
    self, Answer, AudienceStats, Committed, EventKind as Kind, Gift, LedgerError, MAX_UNMARKED,
    Paid, Place, Shop,
};
use events::order::ExpectedGift;
use events::{Client, ClientConfig, LedgerService, Metrics, Recorder, RecorderTask, Store};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::events::{
    AddressClass, BroadcastShare, ClientInfo, ClientKind, CounterChange, CounterResults, Detail,
    Event, EventKind, GiftRow, HistoryCursor, Id, MAX_PAGE, Name, Position, PositionUpdate,
    Refusal, StoredMessages, TextError,
};
use wire::room::model::json_text;
use wire::{Epoch, Links, NodeId, Region, RoomId, Service};

use super::Plan;
use crate::config::Config;
use crate::telemetry::NodeMetrics;

/// Time for which the end of a broadcast waits for the edges' last watch time, so that it is final once it is listed.
const BROADCAST_DELAY: Duration = Duration::from_secs(3);

/// Events that wait before they are recorded. A node that stops records them at once.
#[derive(Debug, Clone, Default)]
struct Delayed {
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// The ledger as one node has it.
pub struct Ledger {
    store: Store,
    keeper: Arc<Keeper>,
    client: Client,
    recorder: Recorder,
    sending: RecorderTask,
    delayed: Delayed,
    region: Region,
}

impl Ledger {
    /// Prepares the handle on the ledger. The store stays closed until the [`Keeper`] runs.
    ///
    /// # Errors
    /// If the store can never be opened; names the key to change.
    pub fn start(
        plan: &Plan,
        config: &Config,
        control: &[(NodeId, SocketAddr)],
        cluster: &cluster::Client,
        links: &Links,
        objects: Option<store::Store>,
        metrics: &NodeMetrics,
    ) -> anyhow::Result<Self> {
        let metrics = Metrics::register(&metrics.registry)?;
        let (store, nodes) = (Store::closed(metrics.clone()), cluster.nodes());
        let known = control.to_vec();
        let directory = move |node: &NodeId| {
            let listed = nodes.borrow().get(node).map(|info| info.spec.addr);
            // Before the table is there, the control nodes are where the configuration says.
            listed.or_else(|| known.iter().find(|(id, _)| id == node).map(|(_, address)| *address))
        };
        let client = ClientConfig {
            node: plan.id.clone(),
            ledger_nodes: config.ledger_nodes(),
            local: Some(store.clone()),
            directory: Arc::new(directory),
        };
        let client = Client::new(client, links.clone(), metrics.clone());
        let keeper = Keeper::new(Parts {
            config: config.clone(),
            cluster: cluster.clone(),
            links: links.clone(),
            store: store.clone(),
            client: client.clone(),
            objects,
            shares_stores: plan.is_dev,
        });
        let keeper = keeper.context("events.store: cannot open the event store")?;
        let (recorder, sending) = Recorder::with_outbox(client.clone(), &plan.data, metrics);
        let (delayed, region) = (Delayed::default(), plan.region.clone());
        Ok(Self { store, keeper, client, recorder, sending, delayed, region })
    }

    /// The services for other nodes.
    #[must_use]
    pub fn services(&self) -> [Arc<dyn Service>; 2] {
        [Arc::new(LedgerService::new(self.store.clone())), self.keeper.service()]
    }

    /// The node's store, which is open while the ledger is kept here.
    #[must_use]
    pub fn store(&self) -> Store {
        self.store.clone()
    }

    /// Opens and closes the store.
    #[must_use]
    pub fn keeper(&self) -> Arc<Keeper> {
        Arc::clone(&self.keeper)
    }

    /// The handle for queries.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Input of the roles' events.
    #[must_use]
    pub fn recorder(&self) -> Recorder {
        self.recorder.clone()
    }

    /// The handle for rooms at home here.
    #[must_use]
    pub fn handle(&self) -> ledger::Handle {
        let (client, recorder) = (self.client.clone(), self.recorder.clone());
        let (delayed, region) = (self.delayed.clone(), self.region.clone());
        Arc::new(LedgerAdapter { client, recorder, delayed, region })
    }

    /// The handle on counters and history, for the same rooms.
    #[must_use]
    pub fn room_data(&self) -> Arc<dyn ledger::RoomData> {
        Arc::new(RoomDataAdapter(self.client.clone()))
    }

    /// The edge's record of members that join and leave.
    #[must_use]
    pub fn journal(&self, tracker: Arc<audience::Tracker>) -> Arc<dyn chat::edge::PresenceLog> {
        Arc::new(PresenceRecorder { recorder: self.recorder.clone(), tracker })
    }

    /// Sends the last events and closes the store.
    pub async fn stop(self) {
        self.delayed.stop.cancel();
        self.delayed.tasks.close();
        self.delayed.tasks.wait().await;
        drop(self.recorder);
        self.sending.finish().await;
        self.keeper.stop().await;
    }
}

/// The verifier of a shop's orders, by the keys in force.
#[must_use]
pub fn shop(settings: watch::Receiver<Arc<Config>>) -> Arc<dyn Shop> {
    Arc::new(SignedOrders { settings })
}

/// Orders that carry a shop's signature.
#[derive(Debug)]
struct SignedOrders {
    settings: watch::Receiver<Arc<Config>>,
}

impl Shop for SignedOrders {
    fn has_key(&self) -> bool {
        self.settings.borrow().room.shop_key.is_some()
    }

    fn check(&self, gift: &Gift, now_unix_ms: u64) -> Result<Paid, String> {
        let key = self.settings.borrow().room.shop_keys().ok_or("room.shop_key is not set")?;
        let wanted =
            ExpectedGift { room: &gift.room, user: &gift.uid, gift: &gift.gift, count: gift.count };
        let order =
            key.check(gift.order.as_deref().unwrap_or_default(), wanted, now_unix_ms / 1000);
        order
            .map(|order| Paid { order: order.id, value: order.value })
            .map_err(|error| error.to_string())
    }
}

/// Counters and history as the origin uses them.
#[derive(Debug)]
struct RoomDataAdapter(Client);

impl ledger::RoomData for RoomDataAdapter {
    fn counters(&self, room: RoomId, change: CounterChange) -> Answer<'_, CounterResults> {
        Box::pin(async move { self.0.counters(room, change).await.map_err(ledger_error) })
    }

    fn history(
        &self,
        room: RoomId,
        before: Option<HistoryCursor>,
        limit: u16,
    ) -> Answer<'_, StoredMessages> {
        Box::pin(async move { self.0.history(room, before, limit).await.map_err(ledger_error) })
    }
}

/// The ledger as the origin uses it: converts gifts and events of rooms whose home is here.
#[derive(Debug)]
struct LedgerAdapter {
    delayed: Delayed,
    client: Client,
    recorder: Recorder,
    /// Region of this node: for messages without a region.
    region: Region,
}

/// Records members that join and leave as events.
#[derive(Debug)]
struct PresenceRecorder {
    tracker: Arc<audience::Tracker>,
    recorder: Recorder,
}

impl chat::edge::PresenceLog for PresenceRecorder {
    fn note(&self, event: Event) {
        self.recorder.emit(event);
    }

    fn count_likes(&self, room: &RoomId, likes: u32) {
        self.tracker.count_likes(room, likes);
    }
}

/// Facts about the sender of a gift beyond the ledger's columns. Fields are only ever added.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Sender {
    /// The name.
    #[serde(default)]
    n: String,
    /// The role.
    #[serde(default)]
    r: String,
    /// The profile.
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    p: String,
}

impl ledger::Ledger for LedgerAdapter {
    fn commit(&self, gift: Gift) -> Answer<'_, Committed> {
        Box::pin(async move {
            let mut gift = row(gift).map_err(|error| LedgerError::Refused(error.to_string()))?;
            if gift.client_info.region == Region::default() {
                gift.client_info.region = self.region.clone();
            }
            let committed = self.client.commit(gift).await.map_err(ledger_error)?;
            Ok(committed_gift(committed.row))
        })
    }

    fn find(&self, room: RoomId, uid: String, cid: String) -> Answer<'_, Option<Committed>> {
        Box::pin(async move {
            // A name that is too long for the ledger is not in it.
            let (Ok(user), Ok(client_id)) = (Id::new(uid), Id::new(cid)) else { return Ok(None) };
            let found = self.client.find(&room, user, client_id).await.map_err(ledger_error)?;
            Ok(found.map(committed_gift))
        })
    }

    fn mark(&self, _room: RoomId, id: u64, at: Place) -> Answer<'_, ()> {
        let position = Position { epoch: at.epoch, offset: at.offset };
        Box::pin(async move {
            self.client
                .set_positions(&[PositionUpdate { id, position }])
                .await
                .map_err(ledger_error)
        })
    }

    fn unmarked(&self, room: RoomId, epoch: Epoch) -> Answer<'_, Vec<Committed>> {
        Box::pin(async move {
            let mut found: Vec<Committed> = Vec::new();
            while found.len() < MAX_UNMARKED {
                let after = found.last().map_or(0, |last| last.id);
                let rows = self.client.take_over(&room, epoch, after, MAX_PAGE).await;
                let rows = rows.map_err(ledger_error)?;
                let is_last = rows.len() < usize::from(MAX_PAGE);
                found.extend(rows.into_iter().map(committed_gift));
                if is_last {
                    break;
                }
            }
            Ok(found)
        })
    }

    fn sync(&self) -> std::pin::Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.recorder.sync())
    }

    fn note(&self, event: ledger::Event) {
        let ledger::Event { at_unix_ms, room, uid, region, client, address, kind } = event;
        let (kind, detail) = match kind {
            Kind::Join => (EventKind::JOIN, None),
            Kind::Leave => (EventKind::LEAVE, None),
            Kind::Publish => (EventKind::PUBLISH, None),
            Kind::Unpublish => (EventKind::UNPUBLISH, None),
            Kind::RoomStart => (EventKind::ROOM_START, None),
            Kind::RoomEnd => (EventKind::ROOM_END, None),
            Kind::Broadcast { generation, epoch, audience } => {
                let AudienceStats { since_unix_ms: since_ms, peak, watched_s } = audience;
                let share = BroadcastShare { generation, epoch, since_ms, peak, watched_s };
                (EventKind::BROADCAST, serde_json::to_value(share).ok())
            }
            Kind::Report(detail) => (EventKind::REPORT, Some(detail)),
            Kind::Health(detail) => (EventKind::HEALTH, Some(detail)),
            Kind::Message(item) => events::visibility::event_of(&item),
            Kind::PrivateEvent(item) => {
                (EventKind::PRIVATE_EVENT, events::visibility::event_of(&item).1)
            }
            Kind::Moderation { by, action, target } => {
                let detail = serde_json::json!({ "by": by, "action": action, "target": target });
                (EventKind::MODERATION, Some(detail))
            }
            _ => return,
        };
        let event = Event {
            kind,
            at_unix_ms,
            room: Some(room),
            user: Id::clip(&uid),
            client_info: ClientInfo {
                region: Region::new(&region).unwrap_or_else(|_| self.region.clone()),
                client: ClientKind::by_name(client),
                address: AddressClass::by_name(address),
            },
            // Chat is at most some hundred characters; what is longer than a detail is not kept.
            detail: detail.and_then(|d| Detail::new(d.to_string()).ok()).unwrap_or_default(),
        };
        if kind != EventKind::BROADCAST || self.delayed.stop.is_cancelled() {
            return self.recorder.emit(event);
        }
        let (recorder, stop) = (self.recorder.clone(), self.delayed.stop.clone());
        self.delayed.tasks.spawn(async move {
            stop.run_until_cancelled(tokio::time::sleep(BROADCAST_DELAY)).await;
            recorder.emit(event);
        });
    }
}

/// A gift as the ledger takes it.
fn row(gift: Gift) -> Result<wire::events::Gift, TextError> {
    let giver = Sender { n: gift.name, r: gift.role, p: gift.profile };
    let giver = serde_json::to_string(&giver).expect("strings always serialise");
    Ok(wire::events::Gift {
        room: gift.room,
        user: Id::new(gift.uid)?,
        client_id: Id::new(gift.cid)?,
        epoch: gift.epoch,
        gift: Name::new(gift.gift)?,
        count: gift.count,
        order: Id::new(gift.order.unwrap_or_default())?,
        value: gift.value,
        client_info: gift.client_info,
        detail: Detail::new(giver)?,
    })
}

/// A row of the ledger as rooms know it.
fn committed_gift(row: GiftRow) -> Committed {
    let GiftRow { id, at_unix_ms, gift, position } = row;
    let giver: Sender = serde_json::from_str(gift.detail.as_str()).unwrap_or_default();
    let order = Some(String::from(gift.order)).filter(|order| !order.is_empty());
    let gift = Gift {
        room: gift.room,
        epoch: gift.epoch,
        uid: gift.user.into(),
        name: giver.n,
        role: giver.r,
        profile: giver.p,
        cid: gift.client_id.into(),
        gift: gift.gift.into(),
        count: gift.count,
        order,
        value: gift.value,
        client_info: gift.client_info,
        at_unix_ms,
    };
    let place = position.map(|Position { epoch, offset }| Place { epoch, offset });
    Committed { id, gift, place }
}

fn ledger_error(refusal: Refusal) -> LedgerError {
    match refusal {
        Refusal::Unavailable { why, retry_ms } => {
            tracing::debug!(why, "ledger unavailable");
            LedgerError::Unavailable { retry_after: Duration::from_millis(retry_ms.into()) }
        }
        Refusal::Stale { current } => LedgerError::Stale { current },
        Refusal::OrderUsed => LedgerError::OrderUsed,
        other => LedgerError::Refused(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gift_survives_its_row() {
        let gift = Gift {
            room: RoomId::parse("live/a").unwrap(),
            epoch: Epoch(3),
            uid: "u".into(),
            name: "Mei \"the\" 1st".into(),
            role: "host".into(),
            profile: "[1]".into(),
            cid: "c".into(),
            gift: "rose".into(),
            count: 2,
            order: Some("A-1".into()),
            value: 7,
            client_info: ClientInfo::default(),
            at_unix_ms: 5,
        };
        let stored =
            GiftRow { id: 1, at_unix_ms: 5, gift: row(gift.clone()).unwrap(), position: None };
        assert_eq!(committed_gift(stored), Committed { id: 1, gift: gift.clone(), place: None });
        let long = Gift { cid: "x".repeat(200), ..gift };
        assert!(row(long).unwrap_err().to_string().contains("over the limit"));
    }
}
