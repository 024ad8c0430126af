//! `tidewater import`, and `--from` of `init` and `dev`.

use std::path::Path;

use super::table::printable;
use crate::config::{Config, Sources};
use crate::setup::new_secret;

/// Prints the converted configuration.
pub(super) fn import(file: &Path, sources: Sources) -> anyhow::Result<()> {
    let toml = with_imported(Some(file), sources)?.imported.unwrap_or_default();
    print!(
        "# Converted by tidewater import. Start a node with it: tidewater init --from FILE\n{toml}"
    );
    Ok(())
}

/// The sources of `dev`. A conversion gets a secret, as from `init`, which signs the URLs of its private recordings.
pub(super) fn dev_sources(file: Option<&Path>, sources: Sources) -> anyhow::Result<Sources> {
    let mut sources = with_imported(file, Sources { dev: true, ..sources })?;
    if file.is_some() && Config::load(&sources)?.auth.token_secret.is_none() {
        sources.env.push(("TIDEWATER_AUTH__TOKEN_SECRET".to_owned(), new_secret()));
    }
    Ok(sources)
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
