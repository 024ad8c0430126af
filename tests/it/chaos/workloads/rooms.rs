//! Senders of gifts and chat: members on WebSockets, and a shop's back-end at each node's API.
//!
//! A gift is repeated under the same client id until it has a response, as the documentation tells clients to do.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use events::order::{Order, ShopKey};
use rand::RngExt as _;
use serde_json::{Value, json};
use testkit::member::Member;
use tokio::time::{sleep, timeout};

use super::stores::message_id;
use super::{CLIENT_TIMEOUT, Client, RETRY_PAUSE, ROOMS, expiry_unix_s, text, token};
use crate::chaos::checker::RECOVERY;
use crate::chaos::cluster::SHOP_KEY;
use crate::chaos::history::{Event, Service};
use crate::chaos::schedule::{EDGES, Node};

/// Within the 120 frames a minute of a WebSocket.
const MEMBER_PAUSE: Duration = Duration::from_millis(600);
const SHOP_PAUSE: Duration = Duration::from_millis(250);
const ABSENCE: Duration = Duration::from_secs(40);

/// The acknowledged gifts of all shops.
pub(super) type Paid = Arc<Mutex<Vec<ApiGift>>>;

#[derive(Clone)]
pub(super) struct ApiGift {
    room: &'static str,
    user: Node,
    client: String,
    order: Option<String>,
}

/// Sends gifts with signed orders, and chat. It prefers `edge`, and repeats through the other one.
pub(super) async fn member(client: Client, edge: Node, room: &'static str) -> Result<()> {
    let user = format!("{edge}-{}", room.replace('/', "-"));
    let shop = ShopKey::new(SHOP_KEY.as_bytes()).context("a shop key")?;
    let mut session =
        Session { client: &client, room, token: token(room, &user)?, edge, member: None };
    for number in 0_u64.. {
        if !client.pause(MEMBER_PAUSE).await {
            break;
        }
        let id = format!("{user}-{number}");
        // Chat is limited to five messages in ten seconds.
        if number % 4 == 0 {
            let sent = client.cluster.recorder.now();
            let response = session
                .send(&json!({"t": "chat", "c": id, "x": format!("message {number}")}))
                .await;
            if response["o"].is_u64() {
                client.record(Event::MessagePlaced { id: message_id(room, &response), sent });
            }
        } else {
            let order = Order {
                id: format!("order-{id}"),
                room: room.to_owned(),
                user: user.clone(),
                gift: "rose".to_owned(),
                count: 1,
                value: 100,
                exp: expiry_unix_s(),
            };
            client.record(Event::GiftSent { client: id.clone() });
            let gift =
                json!({"t": "gift", "c": id, "g": "rose", "n": 1, "auth": shop.sign(&order)});
            let response = session.send(&gift).await;
            client.record(match response["t"] == "ok" {
                true => Event::GiftPaid {
                    client: id,
                    order: Some(order.id),
                    id: text(&response["id"])?,
                },
                false => Event::GiftRefused { client: id, why: response.to_string() },
            });
        }
        session.switch_to(edge);
    }
    Ok(())
}

/// Sends likes, and notes the room's totals. No other client sends that room any.
pub(super) async fn like(client: Client, edge: Node, room: &'static str) -> Result<()> {
    let (address, token) =
        (client.cluster.place(edge).at(8080), token(room, &format!("likes-{edge}"))?);
    let mut last = 0;
    loop {
        sleep(RETRY_PAUSE).await;
        let Ok(Ok(mut member)) =
            timeout(CLIENT_TIMEOUT, Member::with_token(address, room, &token)).await
        else {
            continue;
        };
        while member.send(&json!({"t": "like", "n": 1})).await.is_ok() {
            client.record(Event::LikeSent { room });
            let counters = member.counters(|it| it["like"].as_u64().unwrap_or(0) != last);
            let Ok(Ok(counters)) = timeout(CLIENT_TIMEOUT, counters).await else { break };
            last = counters["like"].as_u64().unwrap_or(0);
            client.record(Event::LikesShown { room, total: last });
            client.cluster.recorder.progress(Service::Likes, edge);
            member.take_items();
            sleep(MEMBER_PAUSE).await;
        }
    }
}

/// Sends a like, and leaves for so long that the edge forgets the room, which has no other member.
pub(super) async fn visit(client: Client, edge: Node, room: &'static str) -> Result<()> {
    let (address, token) = (client.cluster.place(edge).at(8080), token(room, "visitor")?);
    let mut last = 0;
    loop {
        if let Ok(Ok(mut member)) =
            timeout(CLIENT_TIMEOUT, Member::with_token(address, room, &token)).await
            && member.send(&json!({"t": "like", "n": 1})).await.is_ok()
        {
            let sent = client.cluster.recorder.now();
            client.record(Event::LikeSent { room });
            let total = |counters: &Value| counters["like"].as_u64().unwrap_or(0);
            let counters = member.counters(|it| ![0, last].contains(&total(it)));
            if let Ok(Ok(counters)) = timeout(RECOVERY, counters).await {
                last = total(&counters);
                client.record(Event::LikesShown { room, total: last });
            } else {
                client.record(Event::LikeNotShown { room, edge, sent });
            }
        }
        sleep(ABSENCE).await;
    }
}

struct Session<'a> {
    client: &'a Client,
    room: &'static str,
    token: String,
    edge: Node,
    member: Option<Member>,
}

impl Session<'_> {
    /// Repeats a frame until its response is final.
    async fn send(&mut self, frame: &Value) -> Value {
        loop {
            match timeout(CLIENT_TIMEOUT, self.attempt(frame)).await {
                Ok(Ok(response))
                    if response["code"] == "unavailable" || response["code"] == "rate_limited" =>
                {
                    let retry_ms = response["retry_ms"].as_u64().unwrap_or(0).min(1000);
                    sleep(MEMBER_PAUSE.max(Duration::from_millis(retry_ms))).await;
                }
                Ok(Ok(response)) => {
                    if response["t"] == "ok" {
                        self.client.cluster.recorder.progress(Service::Chat, self.edge);
                    }
                    return response;
                }
                Ok(Err(_)) | Err(_) => {
                    self.switch_to(if self.edge == EDGES[0] { EDGES[1] } else { EDGES[0] });
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn attempt(&mut self, frame: &Value) -> Result<Value> {
        let address = self.client.cluster.place(self.edge).at(8080);
        let member = match &mut self.member {
            Some(member) => member,
            none => none.insert(Member::with_token(address, self.room, &self.token).await?),
        };
        // They would accumulate for the whole run.
        member.take_items();
        member.ask(frame).await
    }

    fn switch_to(&mut self, edge: Node) {
        if self.edge != edge {
            (self.edge, self.member) = (edge, None);
        }
    }
}

/// Sends new gifts through `node`, and between them gifts and orders that any shop has had acknowledged.
pub(super) async fn shop(mut client: Client, node: Node, paid: Paid) -> Result<()> {
    let paid = || paid.lock().unwrap_or_else(PoisonError::into_inner);
    for number in 0_usize.. {
        if !client.pause(SHOP_PAUSE).await {
            break;
        }
        let id = format!("shop-{node}-{number}");
        // Without an order, only the client id prevents a duplicate.
        let order = client.rng.random_bool(0.7).then(|| format!("order-{id}"));
        let gift =
            ApiGift { room: ROOMS[number % ROOMS.len()], user: node, client: id.clone(), order };
        client.record(Event::GiftSent { client: id.clone() });
        let outcome = loop {
            match post(&client, node, &gift).await? {
                Some(outcome) => break outcome,
                None => sleep(RETRY_PAUSE).await,
            }
        };
        if matches!(outcome, Event::GiftPaid { .. }) {
            client.cluster.recorder.progress(Service::Gifts, node);
            paid().push(gift);
        }
        client.record(outcome);

        // Recent gifts are the ones that a failover could forget.
        let reach = client.pick(&[20, usize::MAX]);
        let count = paid().len();
        if number % 2 == 0 && count > 0 {
            let mut earlier =
                paid()[client.rng.random_range(count.saturating_sub(reach)..count)].clone();
            if earlier.order.is_some() && client.rng.random() {
                earlier.client = format!("again-{id}");
            }
            if let Some(outcome) = post(&client, node, &earlier).await? {
                client.record(outcome);
            }
        }
    }
    Ok(())
}

/// Returns the final response, if there is one.
async fn post(client: &Client, node: Node, gift: &ApiGift) -> Result<Option<Event>> {
    let ApiGift { room, user, client: id, order } = gift.clone();
    let user = json!({"id": user, "r": "member"});
    let body = json!({"t": "gift", "c": id, "u": user, "g": "rose", "n": 2, "order": order});
    let path = format!("/rooms/{room}/messages");
    let response = timeout(CLIENT_TIMEOUT, client.cluster.api(node, "POST", &path, Some(&body)));
    Ok(match response.await.ok().flatten() {
        Some((200, paid)) => Some(Event::GiftPaid { client: id, order, id: text(&paid["id"])? }),
        // 404: the room has lost its members and its stream.
        None | Some((404 | 409 | 429 | 503, _)) => None,
        Some((_, problem)) => Some(Event::GiftRefused { client: id, why: problem.to_string() }),
    })
}
