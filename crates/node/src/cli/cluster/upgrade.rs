//! `tidewater cluster upgrade`: the last step of an upgrade.

use clap::Subcommand;

use super::{Ask, done};
use crate::{admin::view::Upgrade, cli::client::Client, config::Sources};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Command {
    /// Show whether the upgrade is finished, and which nodes and features are pending
    Status {
        #[command(flatten)]
        ask: Ask,
    },
    /// Finish the upgrade: enable the pending features, and reject nodes of older releases from now on
    Finish {
        #[command(flatten)]
        ask: Ask,
    },
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    let (Command::Status { ask } | Command::Finish { ask }) = &command;
    let client = Client::new(ask, sources)?;
    let upgrade: Upgrade = match command {
        Command::Status { .. } => client.get("/api/v1/cluster/upgrade")?,
        Command::Finish { .. } => {
            client.post("/api/v1/cluster/upgrade/finish", &serde_json::json!({}))?
        }
    };
    let waiting =
        upgrade.waiting.iter().map(|feature| format!("\navailable after the upgrade: {feature}"));
    let kept = upgrade.earlier_behaviour().map(|kept| format!("\n{kept}"));
    done(ask, &upgrade, &(text(&upgrade) + &waiting.chain(kept).collect::<String>()))
}

pub(super) fn text(upgrade: &Upgrade) -> String {
    let Upgrade { version, finished, older_nodes, .. } = upgrade;
    let next = match (finished, older_nodes.is_empty()) {
        (true, _) => {
            return format!("the upgrade to {version} is finished; older releases are refused");
        }
        (false, true) => {
            "when you no longer need to roll back, run: tidewater cluster upgrade finish".to_owned()
        }
        (false, false) => format!("these nodes run an older release: {}", older_nodes.join(", ")),
    };
    format!("the upgrade to {version} is not finished; {next}")
}
