//! The recovery procedures in the manual of 0.1 work, or fail where their scripts look.

use std::fs;

use anyhow::{Result, ensure};
use testkit::http;

use super::recordings::{RECORD, record, serves};
use super::{Cluster, Gift, gift, put_ledger, replace};

const KEEP_0_1: &str = "\n[compat]\nrelease = \"0.1\"\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn node_with_a_copied_ledger_backup_is_not_ready_until_the_loss_is_accepted() -> Result<()> {
    let mut cluster = Cluster::running(["o1"], KEEP_0_1).await?;
    cluster.pay("o1", &["A-1"]).await?;
    let backup = cluster.back_up("o1", "events.backup").await?;
    cluster.pay("o1", &["A-2"]).await?;
    cluster.stop("o1").await?;
    put_ledger(&cluster.place("o1").data(), Some(&backup))?;

    cluster.spawn("o1")?;
    cluster.shows("o1", "/readyz", "cluster ledger accept-loss").await?;
    ensure!(http::get(cluster.admin("o1"), "/readyz").await?.status == 503);
    ensure!(gift(cluster.admin("o1"), "again", "A-2").await == Gift::Unavailable);

    cluster.place("o1").json(&["cluster", "ledger", "accept-loss"]).await?;
    cluster.shows("o1", "/readyz", r#""ready":true"#).await?;
    cluster.ensure_used("o1", &["A-1"]).await?;
    cluster.pay("o1", &["A-3"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn restored_cluster_adopts_a_new_store_once() -> Result<()> {
    let mut cluster = Cluster::running(["o1", "e1"], RECORD).await?;
    cluster.status_says("o1", &["for recordings"]).await?;
    let backup = cluster.path("control.backup").display().to_string();
    cluster.place("o1").json(&["cluster", "backup", &backup]).await?;
    for id in ["e1", "o1"] {
        cluster.stop(id).await?;
        replace(&cluster.place(id).config, "file:archive", "file:restored")?;
    }
    fs::remove_file(cluster.place("o1").data().join("control.redb"))?;
    cluster.offline("o1", &["cluster", "restore", &backup]).await?;
    cluster.start(&["o1", "e1"]).await?;
    cluster.status_says("o1", &["e1: record.store is empty"]).await?;

    cluster.place("o1").json(&["cluster", "config", "set", "compat.release=0.1"]).await?;
    serves(&cluster, "e1", &record(&cluster).await?, 200).await?;

    cluster.edit("e1", "file:restored", "file:unmounted").await?;
    cluster.status_says("o1", &["e1: record.store is empty"]).await
}
