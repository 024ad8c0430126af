//! `tidewater import`, and `--from` of `init` and `dev`.

use std::path::Path;

use super::table::printable;
use crate::config::{Config, Sources};

/// Prints the converted configuration.
pub(super) fn import(file: &Path, sources: Sources) -> anyhow::Result<()> {
    let toml = with_imported(Some(file), sources)?.imported.unwrap_or_default();
    print!(
        "# Converted by tidewater import. Start a node with it: tidewater init --from FILE\n{toml}"
    );
    Ok(())
}

/// Adds the conversion of `file` to `sources`, and prints what it lacks.
pub(super) fn with_imported(file: Option<&Path>, sources: Sources) -> anyhow::Result<Sources> {
    let Some(file) = file else { return Ok(sources) };
    let options = import::Options { env: sources.env.clone(), is_local: sources.dev };
    let imported = import::import(file, &options)?;
    Config::load(&Sources { imported: Some(imported.toml.clone()), ..Sources::default() })?;
    imported.notes.iter().for_each(|note| eprintln!("{}", printable(&note.to_string())));
    Ok(Sources { imported: Some(imported.toml), ..sources })
}
