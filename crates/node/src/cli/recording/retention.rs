//! The preview of a change of retention. At a terminal, a change that deletes recordings needs a confirmation.

use std::io::IsTerminal as _;

use anyhow::ensure;
use clap::Args;

use crate::{admin::view::ExpiringRecordings, cli::client::Client};

#[derive(Debug, Args)]
pub(in crate::cli) struct Preview {
    /// Show the recordings that the new retention period would delete, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation if the new retention period deletes recordings
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
}

impl Preview {
    /// Shows what the retention in `query` would delete. Returns whether to go on with the change.
    pub(in crate::cli) fn allows(
        &self,
        client: &Client,
        query: Option<&str>,
        as_json: bool,
    ) -> anyhow::Result<bool> {
        let Some(query) = query else {
            ensure!(!self.dry_run, "--dry-run applies only to a change of retention");
            return Ok(true);
        };
        let expiring =
            client.get::<ExpiringRecordings>(&format!("/api/v1/recordings/expiring?{query}"));
        let text = |ExpiringRecordings { recordings, bytes }| {
            format!(
                "this retention deletes from {recordings} recording(s) of {:.1} MB at the next sweep",
                bytes as f64 / 1e6
            )
        };
        match expiring {
            _ if self.dry_run => {
                let expiring = expiring?;
                println!(
                    "{}",
                    if as_json { serde_json::to_string(&expiring)? } else { text(expiring) }
                );
                return Ok(false);
            }
            Ok(ExpiringRecordings { recordings: 0, .. }) => return Ok(true),
            Ok(expiring) => eprintln!("{}", text(expiring)),
            Err(error) => {
                eprintln!("warning: cannot determine what this retention deletes: {error:#}");
            }
        }
        if !self.yes
            && !as_json
            && std::io::stdin().is_terminal()
            && std::io::stdout().is_terminal()
        {
            eprint!("continue? [y/N] ");
            let mut answer = String::new();
            std::io::stdin().read_line(&mut answer)?;
            ensure!(matches!(answer.trim(), "y" | "Y" | "yes"), "nothing was changed");
        }
        Ok(true)
    }
}
