//! `tidewater cluster …`: commands to a running cluster. Those to a stopped node are in
//! [`super::disaster`].

mod ledger;
mod links;
mod settings;
mod status;
mod token;
mod upgrade;

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use wire::{ClusterId, NodeId};

use super::{Ask, client::Client, disaster, rollout::Rollout, room};
use crate::{
    admin::view::{self, Admitted, NewLeader, NewMember},
    config::{Sources, types::duration},
};

/// Interval of checks of a drain.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Time for the pushes of moved rooms to reach their new homes, which then know of them.
const HANDOFF_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Show the leader and all nodes
    Status {
        #[command(flatten)]
        ask: Ask,
    },
    /// Show the round-trip time, loss, rate and queueing delay of the links between nodes, worst first
    Links {
        /// Show only the links from and to this node
        #[arg(long, value_name = "ID", value_parser = NodeId::new)]
        node: Option<NodeId>,
        /// Maximum number of links to show, up to 500
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u16,
        #[command(flatten)]
        ask: Ask,
    },
    /// Add a control node; it becomes a voter automatically once it has caught up
    Add {
        /// Node ID
        #[arg(value_parser = NodeId::new)]
        node: NodeId,
        /// Address of the node's QUIC endpoint, as host:port
        address: String,
        #[command(flatten)]
        ask: Ask,
    },
    /// Remove a node permanently; it must have no rooms
    Remove {
        /// Node ID
        #[arg(value_parser = NodeId::new)]
        node: NodeId,
        /// Also bar an ID that the cluster does not know, as that of a node that has been down for over an hour
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        ask: Ask,
    },
    /// Transfer leadership to another control node, and wait for the transfer to complete
    TransferLeader {
        /// ID of the new leader; by default, the voter with the most up-to-date log
        #[arg(value_parser = NodeId::new)]
        node: Option<NodeId>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Move all rooms off a node and redirect its viewers; wait until the rooms have moved, then list the publishers
    /// that are still connected
    Drain {
        /// Node ID
        #[arg(value_parser = NodeId::new)]
        node: NodeId,
        /// Cancel the drain, so that the node accepts rooms and viewers again; a restart also cancels it
        #[arg(long)]
        undo: bool,
        /// Do not wait for the rooms to move
        #[arg(long, conflicts_with = "undo")]
        no_wait: bool,
        /// Maximum time to wait for the rooms to move
        #[arg(long, value_name = "TIME", default_value = "2m", value_parser = duration)]
        timeout: Duration,
        #[command(flatten)]
        ask: Ask,
    },
    /// Restart nodes one at a time, each after its rooms and viewers have moved. Encoders at an origin must reconnect
    Restart {
        /// Node IDs; by default, the nodes that must restart for cluster-wide settings
        #[arg(value_name = "NODE", value_parser = NodeId::new)]
        nodes: Vec<NodeId>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Create a join token for a new node, and print the command that uses it
    Token(token::Args),
    /// Show and change cluster-wide settings
    #[command(subcommand)]
    Config(settings::Command),
    /// Show, move, restore and migrate the ledger of gifts and events
    #[command(subcommand)]
    Ledger(ledger::Command),
    /// Manage the identity of the recording store
    #[command(subcommand)]
    Recordings(Recordings),
    /// Show the status of the upgrade to this release, or finish it
    #[command(subcommand)]
    Upgrade(upgrade::Command),
    /// Back up placement, settings and keys to a file
    Backup {
        /// Output file; must not exist
        file: PathBuf,
        #[command(flatten)]
        ask: Ask,
    },
    /// Restore a cluster from a backup; run on a stopped control node that has no control.redb
    Restore {
        /// Backup file
        file: PathBuf,
        #[command(flatten)]
        node: disaster::Stopped,
    },
    /// Recover a cluster from the last surviving control node, after the permanent loss of a majority of voters
    Recover {
        /// Confirm that no other voter will ever return
        #[arg(long, required = true)]
        sole_survivor: bool,
        #[command(flatten)]
        node: disaster::Stopped,
    },
    /// Create an empty cluster to replace one that was lost without a backup; run on a stopped control node that has no
    /// control.redb. Publish keys, revocations and bans are lost
    Reset {
        /// ID of the lost cluster, as reported by /readyz; by default, the ID stored on this node
        #[arg(long, value_name = "ID")]
        id: Option<ClusterId>,
        #[command(flatten)]
        node: disaster::Stopped,
    },
    /// Clear a stopped node's cluster membership, so that it can join another cluster
    Forget {
        #[command(flatten)]
        node: disaster::Stopped,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Recordings {
    /// Accept this node's record.store as the cluster's recording store, even if it is empty or older. Nodes with a
    /// different store stop using theirs
    Accept {
        #[command(flatten)]
        ask: Ask,
    },
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::Status { ask } => status::show(&ask, sources),
        Command::Links { node, limit, ask } => links::show(node.as_ref(), limit, &ask, sources),
        Command::Add { node, address, ask } => add(&node, address, &ask, sources),
        Command::Remove { node, force, ask } => {
            let client = Client::new(&ask, sources)?;
            let has_ledger = ledger::is_holder(&client, &node);
            let query = if force { "?force=true" } else { "" };
            client.delete(&format!("/api/v1/cluster/nodes/{node}{query}"))?;
            if has_ledger {
                ledger::warn(&node, ledger::REMOVED);
            }
            let text = format!(
                "{node} is removed. To add a control node again, delete only control.redb in its \
                 data folder, start it, and run cluster add"
            );
            done(&ask, &serde_json::json!({ "removed": node }), &text)
        }
        Command::Restart { nodes, ask } => restart(&nodes, &ask, sources),
        Command::TransferLeader { node, ask } => {
            let client = Client::new(&ask, sources)?;
            let body = NewLeader { to: node.as_ref().map(ToString::to_string) };
            client.act("/api/v1/cluster/leader", &body)?;
            let leader = client.get::<view::Cluster>("/api/v1/cluster")?.leader;
            let text = leader
                .as_ref()
                .map_or("leadership transferred".to_owned(), |leader| format!("{leader} leads"));
            done(&ask, &serde_json::json!({ "leader": leader }), &text)
        }
        Command::Drain { node, undo, no_wait, timeout, ask } => {
            let client = Client::new(&ask, sources)?;
            let path = format!("/api/v1/cluster/nodes/{node}/drain");
            if undo {
                client.delete(&path)?;
                let json = serde_json::json!({ "node": node, "state": "up" });
                return done(&ask, &json, &format!("{node} accepts rooms and viewers again"));
            }
            client.act(&path, &serde_json::json!({}))?;
            if ledger::is_holder(&client, &node) {
                ledger::warn(&node, ledger::DRAINED);
            }
            if no_wait {
                let json = serde_json::json!({ "node": node, "state": "draining" });
                return done(&ask, &json, &format!("{node} is draining"));
            }
            drained(&client, &node, timeout, &ask)
        }
        Command::Token(args) => token::execute(args, sources),
        Command::Backup { file, ask } => backup(&file, &ask, sources),
        Command::Restore { file, node } => disaster::restore(&file, &node, sources),
        Command::Recover { sole_survivor: _, node } => disaster::recover(&node, sources),
        Command::Reset { id, node } => disaster::reset(id, &node, sources),
        Command::Forget { node } => disaster::forget(&node, sources),
        Command::Config(command) => settings::execute(command, sources),
        Command::Ledger(command) => ledger::execute(command, sources),
        Command::Upgrade(command) => upgrade::execute(command, sources),
        Command::Recordings(Recordings::Accept { ask }) => {
            let client = Client::new(&ask, sources)?;
            let store: view::RecordingStore =
                client.post("/api/v1/cluster/recordings/accept", &serde_json::json!({}))?;
            done(
                &ask,
                &store,
                &format!("this node's record.store is now the cluster's store, as {}", store.id),
            )
        }
    }
}

/// Prints that it is done, in JSON or in words.
pub(super) fn done(ask: &Ask, json: &impl serde::Serialize, text: &str) -> anyhow::Result<()> {
    match ask.json {
        true => println!("{}", serde_json::to_string(json)?),
        false => println!("{text}"),
    }
    Ok(())
}

/// Admits a control node, and says what keeps it from joining if it cannot.
fn restart(nodes: &[NodeId], ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let rollout = Rollout { ask, sources };
    let named = Vec::from_iter(nodes.iter().map(ToString::to_string));
    let nodes = rollout.restart(if named.is_empty() { rollout.pending()? } else { named })?;
    let text = match nodes.join(", ") {
        none if none.is_empty() => "no node needs a restart".to_owned(),
        names => format!("restarted {names}"),
    };
    done(ask, &serde_json::json!({ "restarted": nodes }), &text)
}

fn add(node: &NodeId, address: String, ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let client = Client::new(ask, sources)?;
    let body = NewMember { id: node.to_string(), address };
    let admitted: Admitted = client.post("/api/v1/cluster/members", &body)?;
    let members = client.get::<view::Cluster>("/api/v1/cluster").map(|cluster| cluster.members);
    let members = members.unwrap_or_default();
    let member = members.iter().find(|member| member.raft_id == admitted.raft_id);
    let next = match member.map(|member| member.store.as_deref()) {
        Some(Some("former")) => status::former_store(node.as_str()),
        Some(None) => {
            format!(
                "It is not responding at {} yet; once it does, it joins automatically",
                body.address
            )
        }
        _ => "cluster status shows when it becomes a voter".to_owned(),
    };
    let text = format!("{node} is admitted as raft id {}. {next}", admitted.raft_id);
    done(ask, &admitted, &text)
}

/// Waits until the node has no room, and says how it went.
fn drained(client: &Client, node: &NodeId, timeout: Duration, ask: &Ask) -> anyhow::Result<()> {
    let deadline = Instant::now() + timeout;
    let mut last = None;
    loop {
        let cluster: view::Cluster = client.get("/api/v1/cluster")?;
        let row = cluster.nodes.into_iter().find(|row| row.id == node.as_str());
        let row = row.with_context(|| format!("{node} has left the cluster"))?;
        ensure!(row.state == "draining", "{node} is {} and no longer draining", row.state);
        if row.rooms == 0 {
            return report_drained(client, node, row.viewers.unwrap_or(0), ask);
        }
        if Instant::now() >= deadline {
            bail!(
                "{node} still has {} rooms after {timeout:?}; check that another origin can \
                 accept them. Draining continues; --undo cancels it",
                row.rooms
            );
        }
        if !ask.json && last != Some(row.rooms) {
            eprintln!("{} rooms remaining", row.rooms);
            last = Some(row.rooms);
        }
        client.pause(LOOK_EVERY);
    }
}

/// Prints that a node has no rooms left, and how many publishers and viewers are still connected to it.
fn report_drained(client: &Client, node: &NodeId, viewers: u32, ask: &Ask) -> anyhow::Result<()> {
    client.pause(HANDOFF_TIME);
    let publishers = publishers(client, node)?;
    let json = serde_json::json!({
        "node": node, "state": "draining", "rooms": 0, "viewers": viewers, "publishers": publishers
    });
    let left = match (publishers, viewers) {
        (0, 0) => return done(ask, &json, &format!("{node} is drained: it has no rooms")),
        (0, viewers) => format!("{viewers} viewers"),
        (publishers, 0) => format!("{publishers} publishers"),
        (publishers, viewers) => format!("{publishers} publishers and {viewers} viewers"),
    };
    let text = format!(
        "{node} is drained: it has no rooms; {left} are still connected and will be disconnected \
         when it stops"
    );
    done(ask, &json, &text)
}

/// Number of publishers connected to a node: rooms move away from it, connections of encoders do not.
fn publishers(client: &Client, node: &NodeId) -> anyhow::Result<u64> {
    let rooms = room::all(client)?;
    let here = rooms.iter().filter(|room| room.ingest.as_deref() == Some(node.as_str()));
    Ok(here.filter(|room| room.state == Some(view::RoomState::Live)).count() as u64)
}

fn backup(file: &std::path::Path, ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    ensure!(!file.exists(), "{} exists; a backup never overwrites a file", file.display());
    let (revision, bytes) = Client::new(ask, sources)?.backup()?;
    disaster::write_new(file, &bytes)?;
    let json = serde_json::json!({
        "file": file, "revision": revision, "bytes": bytes.len()
    });
    let text = format!(
        "{}: the cluster as of revision {revision}, {} bytes\nIt contains the hashes of publish \
         keys: protect it like ca.key.",
        file.display(),
        bytes.len()
    );
    done(ask, &json, &text)
}
