//! Control nodes that come back under other addresses, found by their names.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};
use tokio::time::{Duration, Instant};

use crate::fixtures::places::{Place, lay_out};

/// Addresses of the nodes' names, for all processes of the test.
struct Names(PathBuf);

impl Names {
    fn point_to(&self, control: &[Place]) -> Result<()> {
        let line = |place: &Place| format!("{} {}.test\n", place.at(0).ip(), place.id);
        let hosts: String = control.iter().map(line).collect();
        // In place: the processes see this very file.
        Ok(std::fs::write(&self.0, format!("127.0.0.1 localhost\n{hosts}"))?)
    }

    /// Starts a node that knows the control nodes by name alone.
    async fn start(&self, place: &Place, control: &[Place]) -> Result<Tidewater> {
        place.listing(&control.iter().collect::<Vec<_>>())?;
        let mut text = std::fs::read_to_string(&place.config)?;
        for node in control {
            let (id, address) = (node.id, node.quic());
            text = text.replace(&format!("{id}@{address}"), &format!("{id}@{id}.test:7400"));
            text = text.replace(&format!("advertise = \"{address}\"\n"), "");
        }
        if place.id.starts_with('x') {
            text = text.replace(r#"roles = ["edge"]"#, r#"roles = ["origin", "edge"]"#);
        }
        std::fs::write(&place.config, text)?;
        let args = ["run".as_ref(), "--config".as_ref(), place.config.as_os_str()];
        Tidewater::start_with_hosts(&self.0, args)
    }
}

async fn ready(place: &Place, port: u16, node: &Tidewater) -> Result<()> {
    let what = format!("{} is ready", place.id);
    let ready = eventually(&what, async || {
        let answer = http::get(place.at(port), "/readyz").await.ok()?;
        (answer.status == 200).then_some(())
    });
    ready.await.map_err(|error| error.context(node.log().lines().join("\n")))
}

/// A push to a new room at `place`, tried until it is accepted.
async fn pushed(place: &Place, name: &str) -> Result<()> {
    let begun = Instant::now();
    eventually(&format!("live/{name} is accepted"), async || {
        let publisher = Publisher::connect(place.at(1935), "live", name).await.ok()?;
        publisher.finish().await.ok()
    })
    .await?;
    println!("live/{name}: accepted {:?} after a majority was back", begun.elapsed());
    Ok(())
}

async fn lay(dir: &Path) -> Result<([Place; 3], Place, Place, Names)> {
    let [o1, o2, o3, x1, e1] = lay_out(dir, ["o1", "o2", "o3", "x1", "e1"]).await?;
    Ok(([o1, o2, o3], x1, e1, Names(dir.join("hosts"))))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn control_nodes_change_their_addresses() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (mut control, x1, e1, names) = lay(dir.path()).await?;
    names.point_to(&control)?;
    let mut nodes = Vec::new();
    for place in &control {
        nodes.push(names.start(place, &control).await?);
    }
    for (place, node) in control.iter().zip(&nodes) {
        ready(place, 8081, node).await?;
    }
    let (origin, edge) = (names.start(&x1, &control).await?, names.start(&e1, &control).await?);
    ready(&x1, 8081, &origin).await?;
    ready(&e1, 8080, &edge).await?;

    // A room whose home and viewers are on nodes that stay.
    let mut publisher = Publisher::connect(x1.at(1935), "live", "runs").await?;
    let pushing = tokio::spawn(async move { publisher.send(Duration::from_secs(120)).await });
    x1.json(&["room", "place", "live/runs", "x1"]).await?;
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/runs.flv").await?;
    viewer.watch(|seen| seen.video > 10).await?;

    // One by one, as in a rolling update.
    for at in 0..control.len() {
        ensure!(nodes.remove(at).terminate().await? == Some(0));
        control[at] = control[at].elsewhere();
        names.point_to(&control)?;
        nodes.insert(at, names.start(&control[at], &control).await?);
        ready(&control[at], 8081, &nodes[at]).await?;
    }
    pushed(&x1, "after-one-by-one").await?;
    e1.json(&["key", "create", "live/asked-at-the-edge"]).await?;

    // All at once, as after a power cut.
    for node in nodes.drain(..) {
        node.kill().await?;
    }
    control = control.map(|place| place.elsewhere());
    names.point_to(&control)?;
    for place in &control {
        nodes.push(names.start(place, &control).await?);
    }
    for (place, node) in control.iter().zip(&nodes) {
        ready(place, 8081, node).await?;
    }
    pushed(&x1, "after-all-at-once").await?;
    // The edge learns of each dead connection by a second of silence, which may outlast one request.
    let create = async || e1.json(&["key", "create", "live/asked-again"]).await.ok();
    eventually("the edge reaches the leader", create).await?;
    let so_far = viewer.seen().video;
    ensure!(!viewer.watch(|seen| seen.video > so_far + 30).await?.ended, "the room runs on");
    pushing.abort();
    for node in nodes.into_iter().chain([origin, edge]) {
        node.kill().await?;
    }
    Ok(())
}
