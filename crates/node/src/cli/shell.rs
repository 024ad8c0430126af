//! Files that are installed beside the binary: completion of the shell, manual pages.

use std::{io::Write as _, path::PathBuf};

use anyhow::Context as _;
use clap::{CommandFactory as _, Subcommand};
use clap_complete::Shell;

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Generate shell completions
    Completion {
        /// Shell to generate completions for
        shell: Shell,
    },
    /// Generate a manual page for each command
    Manual {
        /// Output directory
        dir: PathBuf,
    },
}

pub(super) fn execute(command: &Command) -> anyhow::Result<()> {
    let mut grammar = super::Cli::command();
    match command {
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut grammar, "tidewater", &mut script);
            Ok(std::io::stdout().write_all(&script)?)
        }
        Command::Manual { dir } => std::fs::create_dir_all(dir)
            .and_then(|()| clap_mangen::generate_to(grammar, dir))
            .with_context(|| format!("cannot write manual pages to {}", dir.display())),
    }
}
