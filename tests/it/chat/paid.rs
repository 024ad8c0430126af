//! Paid rooms on separate nodes, with tokens, through the death of their home.

mod erasure;
mod gifts;
mod messages;

use anyhow::{Context, Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::process::Tidewater;
use testkit::{eventually, http, json_server};
use tokio::sync::mpsc::Receiver;

use crate::chat::applications::post;
use crate::chat::members::{ROOM, SECRET, Token};
use crate::cluster::quorum::{status, votes};
use crate::fixtures::crowd::settle_at;
use crate::fixtures::places::{Place, lay_out};

const SHOP_KEY: &str = "a key of a shop, of at least thirty-two bytes";

/// Three origins and two edges. The first origin has the ledger, the third is the room's home.
struct Cluster {
    places: [Place; 5],
    home: Option<Tidewater>,
    others: [Tidewater; 4],
    hooks: Receiver<(String, Value)>,
    dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts it with a back-end that receives the notifications of this kind.
    async fn start(hook: &str) -> Result<Self> {
        Self::with_home(hook, testkit::process::binary().as_ref()).await
    }

    async fn with_home(hook: &str, binary: &std::path::Path) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
        let (backend, hooks) = json_server::start(|_| (200, "")).await?;
        for place in &places {
            let text = std::fs::read_to_string(&place.config)?;
            let text = text.replace("allow_guests = true", "allow_guests = false");
            std::fs::write(&place.config, text)?;
            place.set("auth", &format!("token_secret = {SECRET:?}"))?;
            place.append(&format!(
                "[room]\nshop_key = {SHOP_KEY:?}\n\
                 [hooks]\nurl = \"http://{backend}/\"\nallow_private = true\nevents = [{hook:?}]\n"
            ))?;
        }
        let [o1, o2, o3, e1, e2] = &places;
        let run = async |place: &Place| {
            Tidewater::run_as(tokio::process::Command::new(binary), &place.config, place.at(8081))
                .await
        };
        let (mut first, mut second, home) = tokio::try_join!(run(o1), run(o2), run(o3))?;
        // A cluster that this build has founded would refuse a release.
        if binary != testkit::process::binary() {
            first.terminate().await?;
            first = o1.start().await?;
            second.terminate().await?;
            second = o2.start().await?;
        }
        let edges = tokio::try_join!(e1.start(), e2.start())?;
        status(o1, "three voters", |status| votes(status, 3)).await?;
        let others = [first, second, edges.0, edges.1];
        let cluster = Self { places, home: Some(home), others, hooks, dir };
        let _opener = cluster.join(0, Role::Member, "opener").await?;
        settle_at(&cluster.places[2], ROOM).await?;
        Ok(cluster)
    }

    fn edge(&self, number: usize) -> &Place {
        &self.places[3 + number]
    }

    async fn join(&self, edge: usize, role: Role, user: &str) -> Result<Member> {
        self.resume(edge, role, user, &Value::Null).await
    }

    async fn resume(&self, edge: usize, role: Role, user: &str, from: &Value) -> Result<Member> {
        let hello = hello(role, user, from);
        eventually("a member joins", async || {
            Member::greet(Member::open(self.edge(edge).at(8080)).await.ok()?, &hello).await.ok()
        })
        .await
    }

    /// Posts to the API of an edge, which is never the home.
    async fn post(&self, route: &str, body: Value, status: u16) -> Result<Value> {
        post(self.edge(0).at(8081), route, body, status).await
    }

    async fn get(&self, path: &str, is_ready: impl Fn(&Value) -> bool) -> Result<Value> {
        http::json_when(self.edge(0).at(8081), &format!("/api/v1/{path}"), is_ready).await
    }

    async fn kill_home(&mut self) -> Result<()> {
        self.home.take().context("the home is dead")?.kill().await
    }

    /// The next notification of the back-end.
    async fn notification(&mut self) -> Result<Value> {
        let next = tokio::time::timeout(testkit::PATIENCE, self.hooks.recv()).await;
        Ok(next.context("no notification")?.context("the back-end has ended")?.1)
    }
}

/// The name and the profile are derived from the id, so that they can be searched for.
fn hello(role: Role, user: &str, from: &Value) -> Value {
    let token = Token::new(role, user).with(|claims| {
        claims.name = Some(format!("Name of {user}"));
        claims.profile = json!({"bio": format!("Profile of {user}")}).to_string();
    });
    json!({"t": "hello", "v": 1, "room": ROOM, "token": token.signed(), "pos": from})
}

/// Sends a frame again after each refusal that allows a retry, as clients do.
async fn send(member: &mut Member, frame: &Value) -> Result<Value> {
    for _ in 0..60 {
        let answer = member.ask(frame).await?;
        let Some(retry_ms) = answer["retry_ms"].as_u64() else {
            ensure!(answer["t"] == "ok", "{frame}: {answer}");
            return Ok(answer);
        };
        tokio::time::sleep(std::time::Duration::from_millis(retry_ms)).await;
    }
    anyhow::bail!("{frame} is refused for too long")
}

/// All items of a member up to a marker that is sent now.
async fn items_so_far(cluster: &Cluster, member: &mut Member) -> Result<Vec<Value>> {
    let marker = json!({"t": "app", "c": format!("{:x}", rand::random::<u64>()), "k": "marker"});
    let marker = cluster.post("messages", marker, 200).await?;
    member.item(|item| item["id"] == marker["id"]).await?;
    Ok(member.take_items())
}
