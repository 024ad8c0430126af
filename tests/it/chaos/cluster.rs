//! The cluster under test: five processes behind UDP relays, configured as in production, and its store.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use netlab::relay::Relay;
use netlab::{ANY, Conditions};
use serde_json::Value;
use testkit::{eventually, http, process};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::history::Recorder;
use super::host::{Clock, Host};
use super::schedule::{EDGES, Impairment, NODES, Node, ORIGINS};
use super::{Options, Store};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::postgres::Postgres;
use crate::fixtures::wan;
use crate::state::replace;

pub(super) const TOKEN_SECRET: &str = "the secret that signs viewer tokens";
pub(super) const SHOP_KEY: &str = "the secret that signs shop orders";
/// Only this line keeps recordings, and a clock that is 100 days ahead is past it.
pub(super) const APP_RETENTION: &str = "app_retention = [\"live=30d\"]";
/// Longer than a node waits for the control plane, so that its own response arrives.
const API_TIMEOUT: Duration = Duration::from_secs(7);
/// A certificate is not valid before it was issued, so it must be older than a clock is ever set back.
const CERTIFICATE_AGE_S: i64 = 200 * 86_400;

const DISTANT: Conditions = Conditions::round_trip_ms(150).loss(0.01);

pub(super) struct Cluster {
    hosts: Vec<Host>,
    pub(super) wan: Relay,
    impairments: Mutex<Vec<(Node, Impairment)>>,
    pub(super) postgres: Option<Postgres>,
    pub(super) recorder: Recorder,
    pub(super) options: Options,
}

impl Cluster {
    /// Writes the nodes' files into `dir`; starts no node.
    pub(super) async fn new(dir: &Path, options: &Options, recorder: &Recorder) -> Result<Self> {
        let places = lay_out(dir, NODES).await?;
        let has_clocks = options.kinds.iter().any(|kind| kind.is_clock());
        if has_clocks {
            backdate_certificates(dir, &places).await?;
        }
        let postgres = match options.store {
            Store::Postgres => Some(Postgres::start().await?),
            Store::Sqlite => None,
        };
        places.iter().try_for_each(|place| configure(place, postgres.as_ref()))?;
        // The latest release would refuse the key.
        for place in places.iter().filter(|_| options.released.is_none()) {
            place.append("[compat]\nrelease = \"0.3\"\n")?;
        }
        if options.has_sites || options.is_srt {
            places.iter().try_for_each(open_ports)?;
        }
        // Revocations must also reach the viewers of a voter.
        for voter in places.iter().filter(|place| options.has_sites && ORIGINS.contains(&place.id))
        {
            replace(&voter.config, r#""origin"]"#, r#""origin", "edge"]"#)?;
            voter.set("webrtc", &format!("listen = \"{}\"", voter.at(8189)))?;
        }
        let wan = wan::between(&places, |_, _| 0)?;
        for (from, to) in NODES.into_iter().flat_map(|from| NODES.map(|to| (from, to))) {
            wan.network.set(from, to, link(options, from, to));
        }
        let founder = options.released.as_ref().unwrap_or(&options.binary);
        let hosts = places.into_iter().map(|place| Host::new(place, founder, has_clocks, recorder));
        let hosts = hosts.collect::<Result<_>>()?;
        Ok(Self {
            hosts,
            wan,
            impairments: Mutex::default(),
            postgres,
            recorder: recorder.clone(),
            options: options.clone(),
        })
    }

    pub(super) async fn start(&self) -> Result<()> {
        try_join_all(self.hosts.iter().map(Host::start)).await?;
        self.until_whole().await?;
        if self.options.has_sites {
            // After a restart, a voter watches its own store.
            try_join_all(ORIGINS.map(|voter| self.host(voter).kill())).await?;
            try_join_all(ORIGINS.map(|voter| self.host(voter).start())).await?;
            self.until_whole().await?;
        }
        Ok(())
    }

    pub(super) fn host(&self, node: &str) -> &Host {
        self.hosts.iter().find(|host| host.place.id == node).expect("a node of the cluster")
    }

    pub(super) fn place(&self, node: &str) -> &Place {
        &self.host(node).place
    }

    /// Impairs the links of `node` for `length`. Impairments that overlap add up.
    pub(super) async fn impair(&self, node: Node, by: Impairment, length: Duration) {
        self.impairments.lock().await.push((node, by));
        self.set_links(node).await;
        sleep(length).await;
        self.impairments.lock().await.retain(|other| *other != (node, by));
        self.set_links(node).await;
    }

    async fn set_links(&self, node: Node) {
        let (mut uplink, mut downlink) = (Conditions::CLEAN, Conditions::CLEAN);
        for (_, by) in self.impairments.lock().await.iter().filter(|(other, _)| *other == node) {
            for (link, loss) in [(&mut uplink, by.outbound_loss), (&mut downlink, by.inbound_loss)]
            {
                link.delay += by.round_trip / 2;
                link.loss = 1.0 - (1.0 - link.loss) * (1.0 - loss);
            }
        }
        self.wan.network.set(node, ANY, uplink);
        self.wan.network.set(ANY, node, downlink);
    }

    /// Requests `/api/v1{path}`. Returns status and body, unless there is no response in time.
    pub(super) async fn api(
        &self,
        node: Node,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Option<(u16, Value)> {
        let (admin, path) = (self.place(node).at(8081), format!("/api/v1{path}"));
        let body = body.map_or_else(Bytes::new, |body| body.to_string().into());
        let headers = [("content-type", "application/json")];
        let response = timeout(API_TIMEOUT, http::send(admin, method, &path, &headers, body));
        let response = response.await.ok()?.ok()?;
        Some((response.status, serde_json::from_slice(&response.body).unwrap_or_default()))
    }

    /// Repeats a request until it succeeds.
    pub(super) async fn api_ok(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value> {
        let last = std::sync::Mutex::new(None);
        let response = eventually(path, async || match self.api("o1", method, path, body).await {
            Some((200..300, body)) => Some(body),
            other => {
                *last.lock().ok()? = other;
                None
            }
        });
        response
            .await
            .with_context(|| format!("last response: {:?}", last.into_inner().ok().flatten()))
    }

    /// Waits until all nodes are up and ready, with three voters and a leader. Returns the cluster's status.
    pub(super) async fn until_whole(&self) -> Result<Value> {
        for host in &self.hosts {
            host.ensure_running().await?;
            self.until_readyz(host.place.id, 200, "").await?;
        }
        let whole = http::json_when(self.place("o1").at(8081), "/api/v1/cluster", |status| {
            let count = |list: &str, key: &str, value: &str| {
                status[list]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter(|row| row[key] == value)
                    .count()
            };
            status["leader"].is_string()
                && count("nodes", "state", "up") == NODES.len()
                && count("members", "part", "voter") == 3
                && count("members", "store", "empty") == 0
        });
        whole.await.context("the cluster does not recover")
    }

    pub(super) async fn until_readyz(&self, node: Node, status: u16, text: &str) -> Result<()> {
        let get = async || http::get(self.place(node).at(8081), "/readyz").await.ok();
        let matches = |it: &http::Answer| it.status == status && it.text().contains(text);
        if eventually("readiness", async || get().await.filter(matches)).await.is_err() {
            let last = get().await.map(|last| (last.status, last.text()));
            bail!("/readyz of {node} is not {status} with {text:?}: {last:?}");
        }
        Ok(())
    }

    /// Waits until a line of `cluster status` has all `words`.
    pub(super) async fn until_status(&self, node: Node, words: &[&str]) -> Result<()> {
        let status =
            async || self.place(node).command(&["cluster", "status"]).await.unwrap_or_default().1;
        let has_words = |line: &str| words.iter().all(|word| line.contains(word));
        let found =
            eventually("status", async || status().await.lines().any(has_words).then_some(()));
        ensure!(found.await.is_ok(), "no line has {words:?}:\n{}", status().await);
        Ok(())
    }

    /// Repeats a command until it succeeds, as an operator does while other faults are active.
    pub(super) async fn command(&self, node: Node, args: &[&str]) -> Result<()> {
        let place = self.place(node);
        if eventually("a command", async || place.json(args).await.ok()).await.is_err() {
            place.json(args).await?;
        }
        Ok(())
    }
}

/// The link between two nodes without a fault. Each edge is at the site of an origin.
pub(super) fn link(options: &Options, from: Node, to: Node) -> Conditions {
    let site = |node| match node {
        "e1" => "o1",
        "e2" => "o3",
        origin => origin,
    };
    if options.has_sites && site(from) != site(to) { DISTANT } else { Conditions::CLEAN }
}

fn open_ports(place: &Place) -> Result<()> {
    place.append("[webrtc]\nconvert_audio = true\n")?;
    match EDGES.contains(&place.id) {
        true => place.set("webrtc", &format!("listen = \"{}\"", place.at(8189))),
        false => place.append(&format!("[srt]\nlisten = \"{}\"\n", place.at(9000))),
    }
}

fn configure(place: &Place, postgres: Option<&Postgres>) -> Result<()> {
    let auth = format!("token_secret = \"{TOKEN_SECRET}\"\n");
    replace(&place.config, "publish = \"open\"\nallow_guests = true\n", &auth)?;
    // One edge is the regional relay of the other.
    place.set("cluster", "hub_edges = 2")?;
    // The name shows which node a transaction belongs to.
    let store = postgres.map_or("sqlite".to_owned(), |postgres| {
        format!("{}?application_name={}", postgres.url(), place.id)
    });
    // All clients have one address. The thumbnail decoder's sandbox forbids the files that libfaketime reads.
    place.append(&format!(
        r#"
[room]
publish_grace = "5s"
shop_key = "{SHOP_KEY}"

[record]
store = "file:archive"
mode = "selected"
apps = ["live"]
min_free = "1MiB"
sweep_interval = "2s"
retention = "1s"
{APP_RETENTION}

[events]
store = "{store}"

[limits]
connects_per_address = 1000000
joins_per_address = 1000000
pushes_per_address = 1000000
pushes_per_node = 1000000

[thumbnails]
enabled = false
"#
    ))
}

async fn backdate_certificates(dir: &Path, places: &[Place]) -> Result<()> {
    fs::remove_dir_all(dir.join("certs"))?;
    let clock = Clock::new(dir.join("certs.clock"), -CERTIFICATE_AGE_S)?;
    let certs = async |args: &[&str]| {
        let mut command = clock.command(&process::binary())?;
        let output = command.current_dir(dir).arg("certs").args(args).output().await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    };
    certs(&["init", "--dir", "certs"]).await?;
    for place in places {
        let host = place.at(0).ip().to_string();
        certs(&["node", "--dir", "certs", place.id, "--host", &host]).await?;
    }
    Ok(())
}
