//! Settings, secrets and restarts for the whole cluster, by one command.

use std::fs;

use anyhow::{Context, Result, ensure};
use testkit::publisher::Publisher;
use testkit::{addr, eventually, http, json_server};

use super::machine::{Machine, Site, text};

const SET: &str = "tidewater cluster config set";

/// Everything that the node has stored of the distributed settings.
async fn stored(machine: &Machine) -> Result<String> {
    machine.run("cat /etc/tidewater/data/settings/*").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn webhook_that_is_set_once_decides_at_every_origin() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut o2) =
        (site.machine("n1", "--set auth.publish=open")?, site.machine("o2", "")?);
    let mut e3 = site.machine("e3", &format!("--advertise {}", addr::fresh()))?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    o2.join(&n1, "origin").await?;
    e3.join(&n1, "edge").await?;
    let (backend, _requests) = json_server::start(|_| (403, "")).await?;
    let (secret, shop_key) = ("s".repeat(32), "k".repeat(32));
    // As an editor on Windows saves them.
    fs::write(site.path("secret"), format!("\u{feff}{secret}\r\n"))?;
    fs::write(
        site.path("words"),
        String::from_iter((0..20_000).map(|it| format!("word{it}\r\n"))),
    )?;

    let hook = format!("hooks.url=http://{backend}/ hooks.allow_private=true");
    n1.refuses(&format!("{SET} {hook} auth.token_secret=short"), "auth.token_secret").await?;
    let private = format!("hooks.url=http://{backend}/ hooks.secret_file=secret");
    n1.refuses(&format!("{SET} {private}"), "hooks.allow_private=true").await?;
    let all = format!("{hook} hooks.secret_file=secret room.filter=words room.shop_key={shop_key}");
    let (is_ok, out, progress) = n1.attempt(&format!("{SET} {all}")).await?;
    ensure!(is_ok && progress.contains("restart: e3, o2, n1"), "{progress}");
    n1.has_error("settings o2: restart needed for room.filter, hooks.").await?;
    let shown = out + &n1.run("tidewater cluster config get").await? + &n1.log().lines().concat();
    ensure!(shown.contains(&backend.to_string()) && !shown.contains(&secret), "{shown}");
    let (of_origin, of_edge) = (stored(&o2).await?, stored(&e3).await?);
    ensure!(of_origin.contains(&shop_key) && of_origin.contains("word19999"));
    ensure!(
        of_edge.contains(&secret) && !of_edge.contains(&shop_key) && !of_edge.contains("word1")
    );
    Publisher::connect(o2.at(1935), "live", "before").await?;

    ensure!(n1.run("tidewater cluster restart").await?.contains("restarted e3, o2, n1"));
    for origin in [&n1, &o2] {
        ensure!(Publisher::connect(origin.at(1935), "live", "denied").await.is_err());
    }
    let mut findings = n1.findings("--no-stream", "error").await?;
    findings.extend(n1.findings("--no-stream", "warning").await?);
    ensure!(
        !findings.iter().any(|it| it.contains("restart") || it.contains("differs")),
        "{findings:?}"
    );

    n1.run("tidewater cluster config unset hooks.url --restart").await?;
    Publisher::connect(o2.at(1935), "live", "after").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn secret_reaches_a_node_that_was_down_after_its_author_is_lost() -> Result<()> {
    let site = Site::new()?;
    let [mut n1, mut n2, mut n3, mut e4] = machines(&site)?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    n2.join(&n1, "control,origin").await?;
    n3.join(&n1, "control,origin").await?;
    e4.join(&n1, "edge").await?;
    n1.voters(3).await?;
    e4.kill().await?;
    n1.run(&format!("{SET} auth.token_secret={} admin.token={}", "t".repeat(32), "a".repeat(32)))
        .await?;
    n1.kill().await?;

    e4.start().await?;
    let token = text(&n2.json("tidewater token create live/a").await?["token"])?;
    let path = format!("/live/a/main.m3u8?token={token}");
    let is_accepted =
        async || http::get(e4.at(8443), &path).await.ok().filter(|it| it.status == 404);
    eventually("the edge accepts the new secret", is_accepted).await?;
    let old = n2.secret("admin.token").context("no token")?;
    ensure!(n2.admin_status(&old).await == Some(401));
    ensure!(n3.admin_status(&"a".repeat(32)).await == Some(200));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn node_that_was_down_restarts_for_the_settings_that_it_has_missed() -> Result<()> {
    let site = Site::new()?;
    let [mut n1, _, _, mut e4] = machines(&site)?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    e4.join(&n1, "edge").await?;
    e4.kill().await?;
    n1.run(&format!("{SET} http.max_connections=999 --restart")).await?;
    e4.launch()?;
    let has_restarted =
        async || e4.gauge("tidewater_node_planned_start").await.filter(|it| *it == 1.0);
    eventually("the edge restarts", has_restarted).await?;
    let is_quiet = async || n1.findings("--no-stream", "error").await.ok().filter(Vec::is_empty);
    eventually("no restart is needed", is_quiet).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn gifts_outlive_the_machine_of_the_ledger() -> Result<()> {
    let site = Site::new()?;
    let [mut n1, mut n2, mut n3, _] = machines(&site)?;
    n1.run("tidewater init --set backup.copy_interval=1s").await?;
    n1.start().await?;
    n2.join(&n1, "control,origin").await?;
    n3.join(&n1, "control,origin").await?;
    n1.voters(3).await?;
    let bearer = format!("Bearer {}", n1.secret("admin.token").context("no token")?);
    let headers = [("authorization", &*bearer), ("content-type", "application/json")];
    let gift = r#"{"t": "gift", "c": "g1", "u": {"id": "ann"}, "g": "rose", "order": "A-1"}"#;
    let sent =
        http::send(n1.at(8081), "POST", "/api/v1/rooms/live/a/messages", &headers, gift.into())
            .await?;
    ensure!(sent.status == 200, "{}", sent.text());
    eventually("a copy with the gift", async || {
        n2.run("grep -q rose /etc/tidewater/data/ledger-copy-*.db").await.ok()
    })
    .await?;
    n1.kill().await?;
    fs::remove_dir_all(&n1.dir)?;

    let found = async || {
        let findings = n2.findings("--no-stream", "ok").await.ok()?;
        findings.into_iter().find(|it| it.contains("has a copy of the ledger"))
    };
    eventually("doctor names a copy", found).await?;
    n2.run("tidewater cluster ledger restore /etc/tidewater/data/ledger-copy-*.db --node n2")
        .await?;
    ensure!(n3.run("tidewater events export --since 1h").await?.contains("rose"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn node_that_the_cluster_does_not_list_can_be_barred() -> Result<()> {
    let site = Site::new()?;
    let [mut n1, _, _, mut e4] = machines(&site)?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    e4.run(&format!("tidewater join {}", n1.token("").await?)).await?;
    n1.refuses("tidewater cluster remove e4", "e4").await?;
    for _ in 0..2 {
        n1.run("tidewater cluster remove e4 --force").await?;
    }
    e4.launch()?;
    e4.is_unready("was removed").await
}

fn machines(site: &Site) -> Result<[Machine; 4]> {
    let [n1, n2, n3, e4] = ["n1", "n2", "n3", "e4"].map(|id| site.machine(id, ""));
    Ok([n1?, n2?, n3?, e4?])
}
