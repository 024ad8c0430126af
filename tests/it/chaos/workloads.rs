//! The clients of a run. They continue through all faults and record what they observe.

mod access;
mod media;
mod realtime;
mod rooms;
mod stores;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use testkit::{PATIENCE, eventually};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

pub(super) use self::stores::switch_recording_off;
use super::cluster::{Cluster, TOKEN_SECRET};
use super::history::{Event, Seen, Service};
use super::schedule::{EDGES, NODES, Node, ORIGINS};

/// Pushed, watched and recorded.
pub(super) const WATCHED: &str = "live/a";
/// Pushed, with recording switched off.
const PRIVATE: &str = "live/private";
/// Without a stream. It has the counter.
const CHAT_ONLY: &str = "live/c";
/// Pushed, and mostly without members.
const QUIET: &str = "quiet/d";
const ROOMS: [&str; 3] = [WATCHED, PRIVATE, CHAT_ONLY];
/// Paid in [`WATCHED`] before the first fault.
pub(super) const FIRST_ORDER: &str = "order-first";

/// Time after which a client gives up on a connection that makes no progress.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Workloads {
    cluster: Arc<Cluster>,
    stop: CancellationToken,
    /// Clients that complete their operation when they are stopped.
    finishing: JoinSet<Result<()>>,
    endless: JoinSet<Result<()>>,
    revoked: access::Revoked,
    old_replay: String,
}

impl Workloads {
    /// Starts all clients, and waits until each service works at each node.
    pub(super) async fn start(cluster: &Arc<Cluster>) -> Result<Self> {
        let mut this = Self {
            cluster: Arc::clone(cluster),
            stop: CancellationToken::new(),
            finishing: JoinSet::new(),
            endless: JoinSet::new(),
            revoked: access::Revoked::default(),
            old_replay: String::new(),
        };
        let mut seeds = StdRng::seed_from_u64(cluster.options.seed);
        let (stop, paid) = (this.stop.clone(), rooms::Paid::default());
        let mut client = || Client { stop: stop.clone(), ..Client::new(cluster, seeds.random()) };
        for room in [WATCHED, PRIVATE, QUIET] {
            let key = create_key(cluster, room).await?;
            match room == WATCHED && cluster.options.is_srt {
                true => this.endless.spawn(realtime::push_srt(client(), key)),
                false => this.endless.spawn(media::push(client(), room, key)),
            };
        }
        for (edge, liked) in EDGES.into_iter().zip([WATCHED, CHAT_ONLY]) {
            if cluster.options.has_sites {
                this.endless.spawn(realtime::watch_whep(client(), edge));
            }
            this.endless.spawn(rooms::like(client(), edge, liked));
            this.endless.spawn(media::watch_flv(client(), vec![edge]));
            this.endless.spawn(media::watch_hls(client(), vec![edge]));
            for room in ROOMS {
                this.finishing.spawn(rooms::member(client(), edge, room));
            }
        }
        this.old_replay = stores::prepare(cluster).await?;
        for node in NODES {
            this.endless.spawn(monitor(client(), node));
            this.finishing.spawn(rooms::shop(client(), node, paid.clone()));
            this.finishing.spawn(access::operate(client(), node, this.revoked.clone()));
            this.finishing.spawn(access::revoke_over_bad_links(
                client(),
                node,
                this.revoked.clone(),
            ));
        }
        this.endless.spawn(access::probe_revoked(client(), this.revoked.clone()));
        this.endless.spawn(rooms::visit(client(), EDGES[0], QUIET));
        this.endless.spawn(stores::count_and_read(client()));
        this.finishing.spawn(move_rooms(client()));
        let idle = || {
            let history = cluster.recorder.history();
            history
                .services()
                .into_iter()
                .filter(|it| !history.progress.contains_key(it))
                .collect::<Vec<_>>()
        };
        let working = eventually("all services work", async || idle().is_empty().then_some(()));
        working.await.with_context(|| format!("no progress of {:?}", idle()))?;
        // The first fault must find something to lose.
        let has_data = || {
            let events = &cluster.recorder.history().events;
            events.iter().any(|(_, event)| *event == Event::Counted)
                && events.iter().any(|(_, event)| matches!(event, Event::MessageRead { .. }))
        };
        eventually("stored chat and additions", async || has_data().then_some(())).await?;
        Ok(this)
    }

    /// Lets clients complete their operations, probes every revoked credential, and reads the stores.
    pub(super) async fn finish(mut self) -> Result<()> {
        self.stop.cancel();
        let finished = async {
            while let Some(ended) = self.finishing.join_next().await {
                ended??;
            }
            anyhow::Ok(())
        };
        // The checker names the gifts that are still without a response.
        let finished = timeout(PATIENCE, finished).await;
        if let Some(ended) = self.endless.try_join_next() {
            ended??;
        }
        let stored = stores::read(&self.cluster, &self.old_replay).await?;
        self.cluster.recorder.history().stored = Some(stored);
        access::probe_all(&self.cluster, &self.revoked).await?;
        finished.context("clients do not finish")?
    }
}

/// Starts the encoder of [`WATCHED`] alone.
pub(super) async fn encoder(cluster: &Arc<Cluster>) -> Result<JoinSet<Result<()>>> {
    let key = create_key(cluster, WATCHED).await?;
    Ok(JoinSet::from_iter([media::push(Client::new(cluster, 0), WATCHED, key)]))
}

/// Starts an FLV and an HLS viewer at the first edge, which go to the next one when theirs fails.
pub(super) fn viewers(cluster: &Arc<Cluster>) -> JoinSet<Result<()>> {
    let mut viewers = JoinSet::new();
    viewers.spawn(media::watch_flv(Client::new(cluster, 0), EDGES.into()));
    viewers.spawn(media::watch_hls(Client::new(cluster, 0), EDGES.into()));
    viewers
}

/// What each client has.
struct Client {
    cluster: Arc<Cluster>,
    stop: CancellationToken,
    rng: StdRng,
}

impl Client {
    fn new(cluster: &Arc<Cluster>, seed: u64) -> Self {
        let (stop, rng) = (CancellationToken::new(), StdRng::seed_from_u64(seed));
        Self { cluster: Arc::clone(cluster), stop, rng }
    }

    fn measure(&self, seen: Seen) {
        if self.cluster.options.is_measurement {
            self.record(Event::Seen(seen));
        }
    }

    fn record(&self, event: Event) {
        self.cluster.recorder.record(event);
    }

    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.rng.random_range(0..of.len())]
    }

    /// Waits, and returns whether the run continues.
    async fn pause(&self, length: Duration) -> bool {
        self.stop.run_until_cancelled(sleep(length)).await.is_some()
    }
}

async fn monitor(client: Client, node: Node) -> Result<()> {
    loop {
        if client.cluster.host(node).responds().await {
            client.cluster.recorder.progress(Service::Api, node);
        }
        let ready = media::get(client.cluster.place(node).at(8081), "/readyz").await;
        if ready.is_some_and(|response| response.status == 200) {
            client.cluster.recorder.progress(Service::Ready, node);
        }
        sleep(Duration::from_millis(500)).await;
    }
}

async fn move_rooms(mut client: Client) -> Result<()> {
    while client.pause(Duration::from_secs(7)).await {
        let room = client.pick(&ROOMS);
        move_room(&mut client, room).await?;
    }
    Ok(())
}

async fn move_room(client: &mut Client, room: &str) -> Result<()> {
    let (node, requested) = (client.pick(&NODES), client.pick(&ORIGINS));
    let (path, body) = (format!("/rooms/{room}/place"), json!({"to": requested}));
    if let Some((200, placed)) = client.cluster.api(node, "POST", &path, Some(&body)).await {
        client.record(Event::Placed { requested, home: text(&placed["home"])? });
    }
    Ok(())
}

async fn create_key(cluster: &Cluster, room: &str) -> Result<String> {
    text(&cluster.api_ok("POST", "/keys", Some(&json!({"room": room}))).await?["key"])
}

/// A member's token, whose id is the user's.
fn token(room: &str, user: &str) -> Result<String> {
    let claims = json!({
        "room": room, "role": "member", "sub": user, "jti": user, "iat": unix_s(), "exp": expiry_unix_s(),
    });
    Ok(auth::sign(&serde_json::from_value(claims)?, None, TOKEN_SECRET.as_bytes())?)
}

fn unix_s() -> u64 {
    cluster::unix_ms() / 1000
}

/// Later than any wrong clock, so that tokens and orders are valid at every node.
fn expiry_unix_s() -> u64 {
    unix_s() + 200 * 86_400
}

fn text(value: &Value) -> Result<String> {
    ensure!(value.is_string(), "{value} is not a string");
    Ok(value.as_str().unwrap_or_default().to_owned())
}
