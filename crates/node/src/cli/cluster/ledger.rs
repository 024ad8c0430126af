//! `tidewater cluster ledger`: starts a task on the ledger, and waits for its end.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use serde::Serialize;
use wire::NodeId;

use super::{Ask, LOOK_EVERY, done};
use crate::{
    admin::view::{Cluster, Ledger, LedgerLoss, LedgerMove, LedgerRestore},
    cli::client::Client,
    config::{
        Sources,
        types::{duration, show},
    },
};

const PATH: &str = "/api/v1/cluster/ledger";
/// Consequence of draining the ledger's node.
pub(super) const DRAINED: &str = "Draining does not move it: gifts, counters and history become \
                                  unavailable when the node stops. Move it first: tidewater \
                                  cluster ledger move NODE";
/// Consequence of removing it.
pub(super) const REMOVED: &str = "Gifts, counters and history are unavailable now. Stop the node, copy its events.db with tidewater events backup, \
     and on another node run: tidewater cluster ledger restore FILE. If the machine is lost, doctor names a copy";

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Command {
    /// Show the ledger's ID and location, and any running task
    Status {
        #[command(flatten)]
        ask: Ask,
    },
    /// Move a SQLite ledger to another node; gifts are rejected during the copy
    Move {
        /// Destination node; specify the ledger's current node to cancel a running task
        #[arg(value_parser = NodeId::new)]
        node: NodeId,
        #[command(flatten)]
        wait: Wait,
    },
    /// Restore a SQLite ledger from a backup
    Restore {
        /// Path of the backup file on the node
        #[arg(required_unless_present = "from_store")]
        file: Option<PathBuf>,
        /// Use the newest scheduled backup in record.store
        #[arg(long, conflicts_with = "file")]
        from_store: bool,
        /// Restore the backup even if it lacks acknowledged gifts; their orders can then be redeemed again
        #[arg(long)]
        accept_loss: bool,
        /// Node to restore the ledger on; by default, the ledger's current node if it is up, otherwise this node
        #[arg(long, value_name = "ID", value_parser = NodeId::new)]
        node: Option<NodeId>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Migrate a SQLite ledger to the PostgreSQL database set in events.store on all control nodes
    Migrate {
        #[command(flatten)]
        wait: Wait,
    },
    /// Abandon a lost ledger and continue with the current contents of a node's events.store; lost orders can be spent
    /// again
    AcceptLoss {
        /// Node whose store to use; by default, the ledger's current node if it is up, otherwise this node
        #[arg(long, value_name = "ID", value_parser = NodeId::new)]
        node: Option<NodeId>,
        #[command(flatten)]
        wait: Wait,
    },
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Wait {
    /// Maximum time to wait for the task, which continues after a timeout
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    let name = |node: Option<NodeId>| node.map(|node| node.to_string());
    match command {
        Command::Status { ask } => {
            let ledger: Ledger = Client::new(&ask, sources)?.get(PATH)?;
            let failure = ledger.failure.iter().map(|why| format!("\nthe last task failed: {why}"));
            done(&ask, &ledger, &(text(&ledger) + &failure.collect::<String>()))
        }
        Command::Move { node, wait } => {
            wait.run("move", &LedgerMove { node: node.to_string() }, sources)
        }
        Command::Restore { file, accept_loss, node, wait, .. } => {
            let file =
                file.map(std::path::absolute).transpose()?.map(|file| file.display().to_string());
            wait.run("restore", &LedgerRestore { node: name(node), file, accept_loss }, sources)
        }
        Command::Migrate { wait } => wait.run("migrate", &serde_json::json!({}), sources),
        Command::AcceptLoss { node, wait } => {
            wait.run("accept-loss", &LedgerLoss { node: name(node) }, sources)
        }
    }
}

impl Wait {
    fn run(&self, task: &str, body: &impl Serialize, sources: Sources) -> anyhow::Result<()> {
        let (client, deadline) = (Client::new(&self.ask, sources)?, Instant::now() + self.timeout);
        let begun: Ledger = client.post(&format!("{PATH}/{task}"), body)?;
        if !self.ask.json {
            eprintln!("{}", text(&begun));
        }
        while Instant::now() < deadline {
            client.pause(LOOK_EVERY);
            // The task outlives a change of the leader and a restart of this node.
            let Ok(ledger) = client.get::<Ledger>(PATH) else { continue };
            if ledger.generation > begun.generation {
                ensure!(
                    ledger.generation == begun.generation + 1 && ledger.task.is_none(),
                    "another task has replaced this one"
                );
                return match &ledger.failure {
                    Some(why) => bail!("the ledger is unchanged: {why}"),
                    None => done(&self.ask, &ledger, &text(&ledger)),
                };
            }
        }
        bail!(
            "the task has not finished after {} and is still running; see: tidewater cluster \
             ledger status",
            show(self.timeout)
        )
    }
}

/// One line about the ledger.
pub(super) fn text(ledger: &Ledger) -> String {
    let place = ledger.node.as_ref().map_or("in PostgreSQL".to_owned(), |node| {
        format!("in SQLite on {node}, a single point of failure for gifts, counters and history")
    });
    let task = ledger
        .task
        .as_ref()
        .map(|task| format!("; {} on {} is in progress", task.action, task.node));
    format!("{} {place}{}", ledger.id, task.unwrap_or_default())
}

/// Whether `node` has a SQLite ledger, as far as the cluster says.
pub(super) fn is_holder(client: &Client, node: &NodeId) -> bool {
    let ledger = client.get::<Cluster>("/api/v1/cluster").ok().and_then(|cluster| cluster.ledger);
    ledger.is_some_and(|ledger| ledger.node.as_deref() == Some(node.as_str()))
}

pub(super) fn warn(node: &NodeId, consequence: &str) {
    eprintln!("warning: {node} has the SQLite ledger, a single point of failure. {consequence}");
}
