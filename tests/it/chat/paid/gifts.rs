//! Values of gifts on every path, and the host's view of them.

use std::collections::BTreeMap;

use ::events::order::{Order, ShopKey};
use anyhow::{Context, Result, ensure};
use auth::Role;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use testkit::events::{self, Events};

use super::{Cluster, SHOP_KEY, hello, items_so_far, send};
use crate::chat::members::{ROOM, Token};

fn signed(id: &str, user: &str, value: u64) -> Result<String> {
    let (id, room, user, gift) = (id.into(), ROOM.into(), user.into(), "rose".into());
    let order = Order { id, room, user, gift, count: 1, value, exp: 4_102_444_800 };
    Ok(ShopKey::new(SHOP_KEY.as_bytes()).context("a key")?.sign(&order))
}

fn sale(cid: &str, user: &str, gift: &str, value: u64) -> Value {
    json!({"t": "gift", "c": cid, "u": {"id": user, "n": "Mei"}, "g": gift, "value": value})
}

/// Gifts of 1, 20 and 300, one for each way to state a payment in the API.
fn api_gifts() -> Result<[Value; 3]> {
    let user = json!({"id": "buyer"});
    Ok([
        sale("1", "buyer", "rose", 1),
        json!({"t": "gift", "c": "2", "u": user, "g": "rose", "auth": signed("A", "buyer", 20)?}),
        json!({"t": "gift", "c": "3", "u": user, "g": "rose", "order": signed("B", "buyer", 300)?}),
    ])
}

async fn sell(cluster: &Cluster, gifts: &[Value]) -> Result<Vec<Value>> {
    try_join_all(gifts.iter().map(|gift| cluster.post("messages", gift.clone(), 200))).await
}

/// The totals and the export must have exactly these values.
async fn ensure_values(cluster: &Cluster, values: &[u64]) -> Result<()> {
    let totals = cluster.get("events/totals", |totals| totals["unsequenced"] == 0).await?;
    let sum: u64 = values.iter().sum();
    ensure!(totals["rows"] == values.len() && totals["value"] == sum, "{totals}");
    let export = cluster.get("events", |_| true).await?;
    let gifts = export["events"].as_array().context("events")?.iter();
    let mut exported = Vec::from_iter(gifts.filter_map(|it| it["detail"]["value"].as_u64()));
    exported.sort_unstable();
    ensure!(exported == values, "{export}");
    Ok(())
}

async fn ensure_notified(cluster: &mut Cluster, values: &[u64]) -> Result<()> {
    let mut notified = std::collections::BTreeSet::new();
    while notified.len() < values.len() {
        notified.insert(cluster.notification().await?["detail"]["value"].as_u64().unwrap_or(0));
    }
    ensure!(notified.iter().eq(values), "{notified:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn gifts_keep_their_value_and_pay_once() -> Result<()> {
    let mut cluster = Cluster::start("on_gift").await?;
    let mut ann = cluster.join(1, Role::Member, "ann").await?;
    let by_socket =
        json!({"t": "gift", "c": "4", "g": "rose", "n": 1, "auth": signed("C", "ann", 4_000)?});
    let token = Token::new(Role::Member, "bob").signed();
    let auth = signed("D", "bob", 50_000)?;
    let by_post = json!({"t": "gift", "c": "5", "g": "rose", "n": 1, "auth": auth, "token": token});
    let (edge, values) = (cluster.edge(0).at(8080), [1, 20, 300, 4_000, 50_000]);
    let mut ids = Vec::new();
    for is_first in [true, false] {
        let mut answers = sell(&cluster, &api_gifts()?).await?;
        answers.push(send(&mut ann, &by_socket).await?);
        let posted = testkit::eventually("the gift by POST", async || {
            let (_, answer) = events::post(edge, &format!("/sse/{ROOM}"), &by_post).await.ok()?;
            (answer["t"] == "ok").then_some(answer)
        });
        answers.push(posted.await?);
        ids.push(Vec::from_iter(answers.iter().map(|answer| answer["id"].clone())));
        if is_first {
            ensure_notified(&mut cluster, &values).await?;
            cluster.kill_home().await?;
        }
    }
    ensure!(ids[0] == ids[1], "{ids:?}");
    cluster.post("messages", sale("1", "buyer", "rose", 2), 422).await?;
    let mut stolen = sale("6", "thief", "rose", 0);
    stolen["auth"] = signed("E", "buyer", 9)?.into();
    cluster.post("messages", stolen, 422).await?;
    ensure_values(&cluster, &values).await?;
    let seen = items_so_far(&cluster, &mut ann).await?;
    ensure!(seen.iter().any(|item| item["t"] == "gift"), "{seen:?}");
    ensure!(seen.iter().all(|item| item["value"].is_null()), "prices are for hosts: {seen:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "RELEASE=6562e98 scripts/upgrade.sh gifts_keep_their_value"]
async fn gifts_keep_their_value_at_a_released_home() -> Result<()> {
    let released = std::env::var_os("TIDEWATER_RELEASED").context("TIDEWATER_RELEASED")?;
    let mut cluster = Cluster::with_home("on_gift", released.as_ref()).await?;
    let _member = cluster.join(0, Role::Member, "ann").await?;
    let first = sell(&cluster, &api_gifts()?).await?;
    ensure!(sell(&cluster, &api_gifts()?).await? == first);
    cluster.post("messages", sale("1", "buyer", "rose", 2), 422).await?;
    ensure_notified(&mut cluster, &[1, 20, 300]).await?;
    ensure_values(&cluster, &[1, 20, 300]).await?;
    cluster.kill_home().await?;
    ensure!(sell(&cluster, &api_gifts()?).await? == first);
    ensure_values(&cluster, &[1, 20, 300]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn gift_does_not_wait_for_a_home_that_is_down() -> Result<()> {
    let cluster = Cluster::start("on_report").await?;
    let _member = cluster.join(0, Role::Member, "ann").await?;
    cluster.places[0].json(&["cluster", "transfer-leader", "o1"]).await?;
    // The API connects to the home for its first gift.
    sell(&cluster, &[sale("1", "buyer", "rose", 1)]).await?;
    cluster.home.as_ref().context("a home")?.signal("STOP").await?;
    let gift = sale("2", "buyer", "rose", 5);
    let path = format!("/api/v1/rooms/{ROOM}/messages");
    let response = testkit::http::post(cluster.edge(0).at(8081), &path, &gift).await?.text();
    // On a slow machine the room may have moved, or the request may have failed before it reached the home.
    ensure!(!response.contains("o3 is not responding"), "it waited for the connection: {response}");
    sell(&cluster, &[gift]).await?;
    ensure_values(&cluster, &[1, 5]).await
}

/// Count and value of the gifts among items, where the last item of a combo stands for all of it.
fn sum<'a>(items: impl IntoIterator<Item = &'a Value>) -> (u64, u64) {
    let gifts = items.into_iter().filter(|item| item["t"] == "gift");
    let combos = BTreeMap::from_iter(gifts.map(|gift| (gift["combo"].as_str(), gift)));
    let add = |field: &str| combos.values().filter_map(|gift| gift[field].as_u64()).sum();
    (add("n"), add("value"))
}

/// 330 roses of 165 users, and 10 rockets among them.
async fn burst(cluster: &Cluster, round: &str) -> Result<()> {
    let gifts = Vec::from_iter((0..340).map(|at| match at % 34 {
        0 => sale(&format!("{round}{at}"), &format!("rich{at}"), "rocket", 5_000),
        _ => sale(&format!("{round}{at}"), &format!("fan{}", at / 2), "rose", 10),
    }));
    for some in gifts.chunks(20) {
        sell(cluster, some).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn host_sees_every_gift() -> Result<()> {
    let mut cluster = Cluster::start("on_report").await?;
    let mut host = cluster.join(0, Role::Host, "host").await?;
    let mut fan = cluster.join(1, Role::Member, "fan").await?;
    let (sse, path) = (cluster.edge(1).at(8080), format!("/sse/{ROOM}"));
    let mut stream = Events::post(sse, &path, &hello(Role::Host, "host", &Value::Null)).await?;
    burst(&cluster, "a").await?;
    let seen = items_so_far(&cluster, &mut host).await?;
    ensure!(sum(&seen) == (340, 53_300), "{:?}", sum(&seen));
    let mut streamed = Vec::new();
    while !streamed.iter().any(|item: &Value| item["k"] == "marker") {
        streamed.extend(stream.next().await?.1["m"].as_array().cloned().unwrap_or_default());
    }
    ensure!(sum(&streamed) == (340, 53_300), "{:?}", sum(&streamed));
    for _ in 0..10 {
        fan.item(|item| item["g"] == "rocket").await?;
    }

    // The host misses a change of home and more gifts than can be resumed.
    let position = host.position.clone();
    drop((host, stream));
    cluster.kill_home().await?;
    burst(&cluster, "b").await?;
    items_so_far(&cluster, &mut fan).await?;
    let welcome = cluster.resume(1, Role::Host, "host", &position).await?.welcome;
    let ledger = cluster.get("events/totals", |_| true).await?;
    ensure!(ledger["count"] == 680 && ledger["value"] == 106_600, "{ledger}");
    let paid = welcome["state"]["paid"].as_array().context("no new state")?;
    ensure!(sum(paid) == (680, 106_600), "{:?}", sum(paid));
    let totals = json!({"rocket": {"n": 20, "value": 100_000}, "rose": {"n": 660, "value": 6_600}});
    ensure!(welcome["gifts"] == totals, "{}", welcome["gifts"]);
    let other = cluster.join(1, Role::Mod, "mod").await?.welcome;
    ensure!(!other.to_string().contains("value"), "prices are for hosts");
    Ok(())
}
