//! `tidewater cluster restore`, `recover`, `reset` and `forget`: work on the data folder of a stopped node.
//!
//! In: the node's configuration file. Out: a store from which it starts as the only voter of a new
//! cluster, and in words what to do next. No node is asked.

use std::{
    fs,
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use clap::Args;
use cluster::RestoredCluster;
use wire::{ClusterId, NodeId};

use crate::{
    config::{Config, Sources},
    offline,
};

/// Options of the commands that run on a stopped node.
#[derive(Debug, Args)]
pub(super) struct Stopped {
    /// Configuration file of the node
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Print the output as JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn restore(file: &Path, stopped: &Stopped, sources: Sources) -> anyhow::Result<()> {
    let config = stopped.load(sources)?;
    let (node, restored) = offline::restore(&config, file)?;
    stopped.say(&node, &restored, "restored")
}

pub(super) fn recover(stopped: &Stopped, sources: Sources) -> anyhow::Result<()> {
    let config = stopped.load(sources)?;
    let (node, restored) = offline::recover(&config)?;
    stopped.say(&node, &restored, "recovered")
}

pub(super) fn reset(
    id: Option<ClusterId>,
    stopped: &Stopped,
    sources: Sources,
) -> anyhow::Result<()> {
    let (node, founded) = offline::reset(&stopped.load(sources)?, id)?;
    stopped.say(&node, &founded, "reset")
}

pub(super) fn forget(stopped: &Stopped, sources: Sources) -> anyhow::Result<()> {
    match (offline::forget(&stopped.load(sources)?)?, stopped.json) {
        (forgotten, true) => println!("{}", serde_json::json!({ "forgotten": forgotten })),
        (true, false) => {
            println!(
                "this node has forgotten its cluster and will join the one in cluster.control"
            );
        }
        (false, false) => println!("this node has no record of a cluster"),
    }
    Ok(())
}

impl Stopped {
    fn load(&self, sources: Sources) -> anyhow::Result<Config> {
        Ok(Config::load(&Sources { file: Some(self.config.clone()), ..sources })?)
    }

    fn say(&self, node: &NodeId, restored: &RestoredCluster, what: &str) -> anyhow::Result<()> {
        let RestoredCluster { cluster, from_revision, revision, rooms } = restored;
        if self.json {
            let json = serde_json::json!({
                "node": node, "cluster": cluster.to_string(), "from_revision": from_revision,
                "revision": revision, "rooms": rooms,
            });
            println!("{json}");
            return Ok(());
        }
        println!("{what}: {node} is the only voter of the new cluster {cluster}");
        if what != "reset" {
            println!(
                "  from revision {from_revision}, {rooms} rooms; epochs continue above {revision}"
            );
        }
        println!("Now:");
        println!("  1. start {node}; edges and origins find it automatically");
        println!("  2. on all other control nodes, delete only control.redb, and start them");
        println!("  3. tidewater cluster add ID HOST:PORT, for each of them");
        match what {
            "reset" => println!(
                "Publish keys, revocations, bans and room settings of the former cluster are lost."
            ),
            _ => println!(
                "Changes in the former cluster after revision {from_revision} are lost: repeat \
                 later bans, revocations and room settings, and check tidewater cluster status."
            ),
        }
        Ok(())
    }
}

/// Writes a file that was not there, for its owner alone, and to the disk before it returns.
pub(super) fn write_new(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let write = || {
        let mut file =
            fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
