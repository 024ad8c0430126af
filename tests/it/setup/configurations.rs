//! Hand-written configurations that are valid and do not work: each says why.

use std::ffi::OsStr;
use std::fs;

use anyhow::{Context, Result, ensure};
use testkit::process::Tidewater;
use testkit::{eventually, http};

use super::machine::{Site, now_s};
use crate::fixtures::places::lay_out;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_config_warns_of_what_cannot_work() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [_, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    let file = e1.config.display().to_string();
    for (setting, warning) in [
        ("log.filter=info", ""),
        ("auth.allow_guests=false", "warning: viewers receive 401"),
        ("cluster.control=o1@[::1]:7400", "cannot reach o1 at [::1]:7400; set it to [::]:7400"),
    ] {
        let (code, _, error) =
            Tidewater::command(&["check-config", &file, "--set", setting]).await?;
        ensure!(
            code == Some(0) && error.contains(warning) && error.is_empty() == warning.is_empty(),
            "{setting}: {error}"
        );
    }
    // Only root can give a folder away, and only root's check would miss this.
    fs::create_dir_all(e1.data())?;
    if std::os::unix::fs::chown(e1.data(), Some(65534), Some(65534)).is_ok() {
        let (_, _, error) = Tidewater::command(&["check-config", &file]).await?;
        ensure!(error.contains("the node's user (uid 65534) cannot read cluster.key"), "{error}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_control_node_is_named() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    let edge = Tidewater::start([OsStr::new("run"), "--config".as_ref(), e1.config.as_ref()])?;
    let words = format!("o1 at {}/udp: ", o1.quic());
    edge.log().says(&["WARN", "no leader reachable", &words]).await?;
    ensure!(http::get(e1.at(8081), "/readyz").await?.text().contains(&words));
    ensure!(
        !http::get(e1.at(8080), "/readyz").await?.text().contains(&words),
        "viewers see no internal address"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_names_what_the_host_of_a_proxy_needs() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2, e3] = &lay_out(dir.path(), ["o1", "e1", "e2", "e3"]).await?;
    e1.set("http", "trusted_proxies = [\"127.0.0.1\"]")?;
    e2.set("http", "proxy_protocol = [\"10.0.0.0/8\"]")?;
    let _nodes = tokio::try_join!(o1.start(), e1.start(), e2.start(), e3.start())?;
    let report = eventually("both proxies are named", async || {
        let (_, report, _) = o1.command(&["doctor", "--no-stream"]).await.ok()?;
        (report.matches("90-tidewater-proxy.conf").count() >= 2).then_some(report)
    })
    .await?;
    ensure!(report.contains("e1: the proxy on this host hides slow viewers"), "{report}");
    ensure!(report.contains("e2: for viewers on mobile links, the proxy's host"), "{report}");
    ensure!(report.matches("90-tidewater-proxy.conf").count() == 2, "{report}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_names_the_edge_that_refuses_the_test_stream() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2] = &lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let mut nodes = Vec::new();
    for (place, letter) in [(o1, "a"), (e1, "a"), (e2, "b")] {
        let text = fs::read_to_string(&place.config)?.replace("allow_guests = true", "");
        fs::write(&place.config, text)?;
        place.set("auth", &format!("token_secret = \"{}\"", letter.repeat(32)))?;
        place.append("[record]\nstore = \"file:store\"\n")?;
        nodes.push(place.start().await?);
    }
    let (code, report, _) = o1.command(&["doctor"]).await?;
    for words in [
        "e1: played from",
        "e2: cannot play from",
        "access denied",
        "differs between",
        "auth.publish=open",
    ] {
        ensure!(code == Some(1) && report.contains(words), "{words}: {report}");
    }
    let (_, again, _) = o1.command(&["doctor"]).await?;
    ensure!(again.contains("e1: played from"), "{again}");
    ensure!(o1.json(&["key", "list"]).await? == serde_json::json!([]));
    // Recorders upload what they have when they stop.
    for edge in nodes.split_off(1) {
        edge.terminate().await?;
    }
    let recordings = http::get(o1.at(8081), "/api/v1/recordings").await?.text();
    ensure!(recordings.contains("\"recordings\":[]"), "{recordings}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn systemd_is_notified_once_commands_work() -> Result<()> {
    // TMPDIR may be too long for the path of a socket.
    let dir = tempfile::tempdir_in("/tmp")?;
    let [o1] = &lay_out(dir.path(), ["o1"]).await?;
    o1.append("[public]\nhost = \"live.example.org\"\n")?;
    let socket = tokio::net::UnixDatagram::bind(dir.path().join("notify"))?;
    let mut program = tokio::process::Command::new(testkit::process::binary());
    program.env("NOTIFY_SOCKET", dir.path().join("notify"));
    let _node =
        Tidewater::spawn(program, [OsStr::new("run"), "--config".as_ref(), o1.config.as_ref()])?;
    let mut message = [0; 64];
    let length = tokio::time::timeout(testkit::PATIENCE, socket.recv(&mut message)).await??;
    ensure!(&message[..length] == b"READY=1\n");
    let key = o1.json(&["key", "create", "live/a"]).await?;
    ensure!(
        key["push_url"]
            .as_str()
            .is_some_and(|url| url.starts_with("rtmp://live.example.org:1935/")),
        "{key}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn emptied_secret_is_kept_and_reported() -> Result<()> {
    let site = Site::new()?;
    let mut n1 = site.machine("n1", "")?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    let (old, new) = (n1.secret("admin.token").context("no token")?, "n".repeat(32));
    let file = n1.dir.join("node/admin.token");
    // The watcher has seen the files once it has applied a change.
    eventually("a first change", async || {
        fs::write(n1.dir.join("node/admin.backup_token"), format!("{:b>32}", now_s())).ok()?;
        n1.log().has(&["configuration key applied"]).then_some(())
    })
    .await?;
    fs::write(&file, "")?;
    n1.log().says(&["configuration not reloaded", "admin.token"]).await?;
    ensure!((n1.admin_status(&old).await, n1.admin_status(&new).await) == (Some(200), Some(401)));
    let doctor = format!("TIDEWATER_ADMIN__TOKEN={old} tidewater doctor --no-stream");
    let is_reported = async |doctor: &str| {
        Some(n1.attempt(doctor).await.ok()?.1.contains("n1: the last reload failed"))
    };
    eventually("the fault", async || is_reported(&doctor).await?.then_some(())).await?;

    fs::write(&file, &new)?;
    eventually("the new token", async || (n1.admin_status(&new).await? == 200).then_some(()))
        .await?;
    let is_resolved = async || (!is_reported("tidewater doctor --no-stream").await?).then_some(());
    eventually("the end of the fault", is_resolved).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn stopped_lost_and_isolated_edges_differ() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1, e2, e3] = &lay_out(dir.path(), ["o1", "e1", "e2", "e3"]).await?;
    let (origin, stopped, lost, _last) =
        (o1.start().await?, e1.start().await?, e2.start().await?, e3.start().await?);
    stopped.terminate().await?;
    lost.kill().await?;
    let states = async |expected: [&str; 2]| {
        let (_, status, _) = o1.command(&["cluster", "status"]).await.ok()?;
        let state =
            |id| status.lines().find_map(|row| row.strip_prefix(id)?.split_whitespace().next());
        ([state("e1 ")?, state("e2 ")?] == expected).then_some(())
    };
    eventually("the states", || states(["stopped", "down"])).await?;
    let (_, report, _) = o1.command(&["doctor", "--no-stream"]).await?;
    ensure!(report.contains("e2: it is down") && !report.contains("e1"), "{report}");
    e1.start().await?.kill().await?;
    eventually("the loss of the restarted edge", || states(["down", "down"])).await?;

    origin.kill().await?;
    eventually("the cause comes first", async || {
        let (_, report, _) = e3.command(&["doctor"]).await.ok()?;
        report.lines().next()?.ends_with("e3: it cannot reach any other node").then_some(())
    })
    .await
}
