//! The procedures of the manual, with their commands taken from the Markdown.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use testkit::{eventually, http};

use super::machine::{Machine, Site, now_s, text};
use super::pebble::Pebble;

/// The indented blocks of the section `heading` of `page`.
fn blocks(page: &str, heading: &str) -> Result<Vec<String>> {
    let page =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page))?;
    let (_, rest) = page
        .split_once(&format!("# {heading}\n"))
        .with_context(|| format!("no section {heading}"))?;
    let paragraphs = rest.split("\n#").next().unwrap_or_default().split("\n\n");
    let code =
        paragraphs.map(|text| text.trim_matches('\n')).filter(|text| text.starts_with("    "));
    Ok(code.map(|text| text.lines().map(str::trim).collect::<Vec<_>>().join("\n")).collect())
}

fn guide(heading: &str) -> Result<Vec<String>> {
    blocks("docs/operate/production.md", heading)
}

/// The URL that `init` prints after `label`.
fn printed(output: &str, label: &str) -> Result<String> {
    let line = output.lines().find_map(|line| line.strip_prefix(label));
    Ok(line.with_context(|| format!("no {label} in {output}"))?.trim().to_owned())
}

/// "Add nodes", with the command that the token's output names.
async fn add_node(first: &Machine, new: &mut Machine) -> Result<()> {
    let commands = guide("Add nodes")?;
    let output = first.run(&commands[0]).await?;
    let join = commands[1].replace("TOKEN", output.lines().next().unwrap_or_default());
    ensure!(output.trim_end().ends_with(&join), "{output}");
    new.run(&join).await?;
    new.start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn five_commands_make_three_nodes_with_https_that_survive_the_first() -> Result<()> {
    let site = Site::new()?;
    let pebble = Pebble::start(&site, 90 * 86_400).await?;
    let (mut n1, mut n2, mut n3) =
        (site.machine("n1", &pebble.options)?, site.machine("n2", "")?, site.machine("n3", "")?);
    site.point_at(&n1)?;
    let init = guide("The first node")?.remove(0);
    ensure!(
        blocks("README.md", "Tidewater")?.contains(&format!("sudo {init}")),
        "the README has another command"
    );
    let output = n1.run(&init).await?;
    let (push, watch, hls) =
        (printed(&output, "push")?, printed(&output, "watch")?, printed(&output, "HLS")?);
    ensure!(
        push.starts_with("rtmps://live.example.org:")
            && hls.starts_with("https://live.example.org:"),
        "{output}"
    );
    n1.start().await?;
    let expiry = n1.certificate_after(now_s()).await?;
    let encoder = n1.stream(&push, &hls).await?;
    ensure!(n1.run(&format!("curl -sSf '{watch}'")).await?.contains("<video"));
    ensure!(
        n1.run(&format!("curl -sSf '{}'", printed(&output, "console")?)).await?.contains("<html")
    );
    let guest = hls.split('?').next().unwrap_or_default();
    ensure!(n1.run(&format!("curl -s -o /dev/null -w '%{{http_code}}' {guest}")).await? == "401");

    add_node(&n1, &mut n2).await?;
    add_node(&n1, &mut n3).await?;
    n1.voters(3).await?;
    for node in [&n2, &n3] {
        ensure!(
            node.certificate_after(now_s()).await? == expiry
                && !node.log().has(&["ordering a certificate"])
        );
    }
    let doctor = guide("Check the cluster")?.remove(0);
    let report = n3.run(&doctor).await?;
    ensure!(report.matches("played from").count() == 4, "the public URL and three edges: {report}");

    drop(encoder);
    n1.kill().await?;
    site.point_at(&n2)?;
    n2.has_error("nodes n1: it is down").await?;
    ensure!(!n2.attempt(&format!("{doctor} --no-stream")).await?.0, "an error sets the exit code");
    // A room that never had a home, and a node that joins without the first.
    let key = n2.json("tidewater key create live/second").await?;
    let opened = n3.json("tidewater room open live/second").await?;
    let _encoder = n2.stream(&text(&key["push_url"])?, &text(&opened["play"]["hls"])?).await?;
    let mut e4 = site.machine("e4", "")?;
    e4.join(&n3, "edge").await?;
    ensure!(e4.certificate_after(now_s()).await? == expiry);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn secret_rotates_by_three_commands() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut e2) = (site.machine("n1", "")?, site.machine("e2", "")?);
    n1.run("tidewater init").await?;
    n1.start().await?;
    e2.join(&n1, "edge").await?;
    let token = async || text(&n1.json("tidewater token create live/a").await?["token"]);
    let old = token().await?;
    for (step, is_old_valid) in guide("Rotate a secret")?.iter().zip([true, true, false]) {
        n1.run(step).await?;
        for (token, is_valid) in [(&token().await?, true), (&old, is_old_valid)] {
            let path = format!("/live/a/main.m3u8?token={token}");
            let status = async || Some(http::get(e2.at(8443), &path).await.ok()?.status);
            eventually(step, async || ((status().await? == 404) == is_valid).then_some(())).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn secrets_rotate_without_a_restart() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut e2) = (site.machine("n1", "")?, site.machine("e2", "")?);
    let old = text(&n1.json("tidewater init").await?["hls_url"])?;
    n1.start().await?;
    e2.join(&n1, "edge").await?;
    let is_accepted = async |url: &str, expected: bool| {
        let path = format!("/live/main/main.m3u8?{}", url.split_once('?').unwrap_or_default().1);
        for edge in [n1.at(8443), e2.at(8443)] {
            let status = async || Some(http::get(edge, &path).await.ok()?.status);
            eventually("the verdict", async || {
                ((status().await? == 404) == expected).then_some(())
            })
            .await?;
        }
        anyhow::Ok(())
    };
    let steps = guide("In the files")?;
    let run = async |machine: &Machine, step: &str| {
        machine.run(&format!("NEW={}\n{step}", "n".repeat(32))).await
    };
    for machine in [&n1, &e2] {
        run(machine, &steps[0]).await?;
    }
    run(&n1, &steps[1]).await?;
    let new = text(&n1.json("tidewater init").await?["hls_url"])?;
    is_accepted(&new, true).await?;
    n1.has_error("settings -: auth.token_secret differs").await?;
    run(&e2, &steps[1]).await?;
    e2.log().says(&["configuration key applied", "auth.token_secret"]).await?;
    is_accepted(&old, true).await?;
    run(&n1, &steps[2]).await?;
    n1.has_error("settings -: auth.backup_token_secret differs").await?;
    run(&e2, &steps[2]).await?;
    is_accepted(&old, false).await?;
    is_accepted(&new, true).await?;

    let admin = |step: &String| {
        step.replace("auth.backup_token_secret", "admin.backup_token")
            .replace("auth.token_secret", "admin.token")
    };
    let scoped = text(&n1.json("tidewater token admin ci --scope read").await?["token"])?;
    let (old, new) = (n1.secret("admin.token").context("no token")?, "n".repeat(32));
    for (step, expected) in steps.iter().zip([[200, 200, 200], [200, 200, 200], [401, 401, 200]]) {
        run(&n1, &admin(step)).await?;
        let statuses = async || {
            Some([
                n1.admin_status(&old).await?,
                n1.admin_status(&scoped).await?,
                n1.admin_status(&new).await?,
            ])
        };
        eventually(step, async || (statuses().await? == expected).then_some(())).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn cluster_is_recovered_and_restored() -> Result<()> {
    let operations = |heading| anyhow::Ok(blocks("docs/operate/recovery.md", heading)?.remove(0));
    let site = Site::new()?;
    let (mut n1, mut n2, mut n3) =
        (site.machine("n1", "")?, site.machine("n2", "")?, site.machine("n3", "")?);
    let hls = text(&n1.json("tidewater init").await?["hls_url"])?;
    n1.start().await?;
    add_node(&n1, &mut n2).await?;
    add_node(&n1, &mut n3).await?;
    n1.voters(3).await?;
    let push = text(&n1.json("tidewater key create live/main").await?["push_url"])?;
    let is_old =
        |warnings: Vec<String>| warnings.iter().any(|warning| warning.contains("no backup of"));
    ensure!(is_old(n2.findings("--no-stream", "warning").await?));
    n1.run(&operations("Backup")?.replace("$(date +%F)", "2026-11-22")).await?;
    ensure!(!is_old(n2.findings("--no-stream", "warning").await?));

    n2.kill().await?;
    n3.kill().await?;
    n1.has_error("nodes -: no leader").await?;
    n1.follow(&operations("The majority is lost for good")?).await?;
    n1.voters(1).await?;
    drop(n1.stream(&push, &hls).await?);

    // The second loss leaves only what a new machine has.
    for loss in ["rm /etc/tidewater/data/control.redb", "rm -r /etc/tidewater/data/*"] {
        n1.kill().await?;
        n1.run(loss).await?;
        n1.follow(&operations("The whole control plane is lost")?).await?;
        drop(n1.stream(&push, &hls).await?);
    }

    let token = n1.token("--roles control,origin,edge --node n2").await?;
    n2.run(&format!("tidewater join {token} --replace")).await?;
    n2.start().await?;
    n1.voters(2).await
}
