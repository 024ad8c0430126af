//! Facts that live in the cluster: its identity, its stores, its settings. This file has what their tests share.

mod founding;
mod ledger;
mod leftovers;
mod recordings;
mod released_recovery;
mod settings;
mod upgrade;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use testkit::process::{Log, Tidewater};
use testkit::publisher::Publisher;
use testkit::{eventually, http};
use tokio_util::task::AbortOnDropHandle;

use crate::fixtures::places::{Place, lay_out};

/// Nodes as separate processes, by id.
pub(crate) struct Cluster {
    // Declared first: the processes end before their folder is removed.
    nodes: BTreeMap<&'static str, Tidewater>,
    places: Vec<Place>,
    dir: tempfile::TempDir,
}

/// The response to a gift.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Gift {
    /// With its id.
    Paid(String),
    OrderUsed,
    Unavailable,
}

impl Cluster {
    /// Writes the files, each with `sections` appended; starts nothing.
    pub(crate) async fn new<const N: usize>(
        ids: [&'static str; N],
        sections: &str,
    ) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let places = lay_out(dir.path(), ids).await?;
        places.iter().try_for_each(|place| place.append(sections))?;
        Ok(Self { nodes: BTreeMap::new(), places: places.into(), dir })
    }

    pub(crate) async fn running<const N: usize>(
        ids: [&'static str; N],
        sections: &str,
    ) -> Result<Self> {
        let mut cluster = Self::new(ids, sections).await?;
        cluster.start(&ids).await.map(|()| cluster)
    }

    pub(crate) fn place(&self, id: &str) -> &Place {
        self.places.iter().find(|place| place.id == id).expect("a node of the cluster")
    }

    fn admin(&self, id: &str) -> SocketAddr {
        self.place(id).at(8081)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn log(&self, id: &str) -> Log {
        self.nodes[id].log()
    }

    /// Starts nodes together, and waits until they are ready.
    pub(crate) async fn start(&mut self, ids: &[&'static str]) -> Result<()> {
        let nodes = try_join_all(ids.iter().map(|id| self.place(id).start())).await?;
        self.nodes.extend(ids.iter().copied().zip(nodes));
        if ids.contains(&"o1") && ids.contains(&"o3") {
            self.status_says("o1", &["voters", "3, 3 up"]).await?;
        }
        Ok(())
    }

    /// Starts a node that is not expected to become ready.
    fn spawn(&mut self, id: &'static str) -> Result<()> {
        let node = Tidewater::start([
            OsStr::new("run"),
            "--config".as_ref(),
            self.place(id).config.as_ref(),
        ])?;
        self.nodes.insert(id, node);
        Ok(())
    }

    async fn kill(&mut self, id: &str) -> Result<()> {
        self.nodes.remove(id).context("it runs")?.kill().await
    }

    async fn stop(&mut self, id: &str) -> Result<()> {
        let code = self.nodes.remove(id).context("it runs")?.terminate().await?;
        ensure!(code == Some(0), "{id} exited with {code:?}");
        Ok(())
    }

    /// Restarts a node with `from` replaced in its file.
    async fn edit(&mut self, id: &'static str, from: &str, to: &str) -> Result<()> {
        self.stop(id).await?;
        replace(&self.place(id).config, from, to)?;
        self.start(&[id]).await
    }

    /// Starts a control node with an empty disk, and adds it at `asked`.
    async fn readmit(&mut self, id: &'static str, asked: &str) -> Result<()> {
        self.nodes.insert(id, self.place(id).start_empty().await?);
        let (asked, address) = (self.place(asked), self.place(id).quic());
        eventually("the node is added", async || {
            asked.json(&["cluster", "add", id, &address]).await.ok()
        })
        .await?;
        eventually("three voters", async || {
            let status = asked.json(&["cluster", "status"]).await.ok()?;
            let members = status["members"].as_array()?;
            let votes = |member: &Value| member["part"] == "voter" && member["store"] == "member";
            (members.len() == 3 && members.iter().all(votes)).then_some(())
        })
        .await
    }

    /// Runs a command on the data of a stopped node, which must succeed.
    async fn offline(&self, id: &str, args: &[&str]) -> Result<()> {
        let config = self.place(id).config.display().to_string();
        let done = Tidewater::command(&[args, &["--config", &config]].concat()).await?;
        ensure!(done.0 == Some(0), "{args:?}: {done:?}");
        Ok(())
    }

    /// Runs a command that must fail with `words`.
    async fn refuses(&self, id: &str, args: &[&str], words: &str) -> Result<()> {
        let (code, out, error) = self.place(id).command(args).await?;
        ensure!(code == Some(1) && error.contains(words), "{args:?}: {code:?} {out} {error}");
        Ok(())
    }

    /// Waits until a line of `cluster status` has all `words`.
    async fn status_says(&self, id: &str, words: &[&str]) -> Result<()> {
        let status =
            async || self.place(id).command(&["cluster", "status"]).await.unwrap_or_default().1;
        let has_words = |line: &str| words.iter().all(|word| line.contains(word));
        match eventually("status", async || status().await.lines().any(has_words).then_some(()))
            .await
        {
            Ok(()) => Ok(()),
            Err(_) => bail!("no line has {words:?}:\n{}", status().await),
        }
    }

    /// Waits until a path of the admin listener has `text`.
    async fn shows(&self, id: &str, path: &str, text: &str) -> Result<()> {
        let body = async || {
            http::get(self.admin(id), path).await.map(|body| body.text()).unwrap_or_default()
        };
        match eventually(path, async || body().await.contains(text).then_some(())).await {
            Ok(()) => Ok(()),
            Err(_) => bail!("{path} of {id} lacks {text:?}: {:.2000}", body().await),
        }
    }

    /// An encoder that pushes `live/{name}` until it is dropped, to the next origin when it is cut off.
    pub(crate) fn push(&self, name: &'static str) -> AbortOnDropHandle<()> {
        let origins = self.places.iter().filter(|place| place.id.starts_with('o'));
        let origins: Vec<_> = origins.rev().map(|place| place.at(1935)).collect();
        AbortOnDropHandle::new(tokio::spawn(async move {
            for origin in origins.into_iter().cycle() {
                if let Ok(mut publisher) = Publisher::connect(origin, "live", name).await {
                    let _ = publisher.send(Duration::from_secs(3600)).await;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }))
    }

    /// Waits until `live/a` plays at an edge, and goes on.
    async fn plays(&self, edge: &str) -> Result<()> {
        let mut viewer =
            testkit::flv::Viewer::when_live(self.place(edge).at(8080), "/live/a.flv").await?;
        viewer.watch(|seen| seen.video > 60).await.map(drop)
    }

    /// Waits until the gift has another response than "unavailable".
    pub(crate) async fn gift(&self, id: &str, client_id: &str, order: &str) -> Result<Gift> {
        let sent = async || {
            Some(gift(self.admin(id), client_id, order).await)
                .filter(|gift| *gift != Gift::Unavailable)
        };
        eventually(&format!("a response to the gift {client_id}"), sent).await
    }

    /// Pays each order, which must be new.
    async fn pay(&self, id: &str, orders: &[&str]) -> Result<()> {
        for order in orders {
            let gift = self.gift(id, order, order).await?;
            ensure!(matches!(gift, Gift::Paid(_)), "{order}: {gift:?}");
        }
        Ok(())
    }

    /// Checks that none of the orders pays again.
    async fn ensure_used(&self, id: &str, orders: &[&str]) -> Result<()> {
        for order in orders {
            let gift = self.gift(id, &format!("again-{order}"), order).await?;
            ensure!(gift == Gift::OrderUsed, "{order}: {gift:?}");
        }
        Ok(())
    }

    /// Copies the ledger of a node, running or not.
    async fn back_up(&self, id: &str, name: &str) -> Result<String> {
        let file = self.path(name).display().to_string();
        self.offline(id, &["events", "backup", &file]).await.map(|()| file)
    }
}

/// Sends one gift to `live/a`.
pub(crate) async fn gift(admin: SocketAddr, client_id: &str, order: &str) -> Gift {
    let user = json!({"id": "u7", "r": "member", "n": "Mei\\N \"美\""});
    let body = json!({"t": "gift", "c": client_id, "u": user, "g": "rose", "n": 1, "order": order});
    match http::post(admin, "/api/v1/rooms/live/a/messages", &body).await {
        Ok(response) if response.status == 200 => Gift::Paid(
            serde_json::from_slice::<Value>(&response.body).unwrap_or_default()["id"].to_string(),
        ),
        Ok(response) if response.text().contains("bad_order") => Gift::OrderUsed,
        _ => Gift::Unavailable,
    }
}

pub(crate) fn replace(file: &Path, from: &str, to: &str) -> Result<()> {
    let text = fs::read_to_string(file)?;
    ensure!(text.contains(from), "{} lacks {from}", file.display());
    Ok(fs::write(file, text.replace(from, to))?)
}

/// Puts `backup` in the place of a stopped node's ledger; without one, removes it.
fn put_ledger(data: &Path, backup: Option<&str>) -> Result<()> {
    for name in ["events.db", "events.db-wal", "events.db-shm"] {
        let _ = fs::remove_file(data.join(name));
    }
    Ok(backup
        .into_iter()
        .try_for_each(|backup| fs::copy(backup, data.join("events.db")).map(drop))?)
}
