//! `tidewater room pull`: the server that a room's stream is pulled from.

use clap::Args;
use wire::{RoomId, control::PullMode};

use super::{Ask, client::Client, forward::status_columns, table::table};
use crate::{
    admin::view::{NewSource, Source},
    config::Sources,
};

#[derive(Debug, Args)]
pub(super) struct Pull {
    /// The room, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Stream to pull, as in https://old.example.org/live/c.flv; without it, the source is shown
    url: Option<String>,
    /// Pull all the time, not only while the room has viewers
    #[arg(long, requires = "url")]
    always: bool,
    /// Pull it no more
    #[arg(long, conflicts_with = "url")]
    remove: bool,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(command: Pull, sources: Sources) -> anyhow::Result<()> {
    let Pull { room, url, always, remove, ask } = command;
    let client = Client::new(&ask, sources)?;
    let path = format!("/api/v1/rooms/{room}/source");
    if remove {
        client.delete(&path)?;
        match ask.json {
            true => println!("{}", serde_json::json!({ "removed": room })),
            false => println!("{room}: no longer pulled"),
        }
        return Ok(());
    }
    let source: Source = match url {
        Some(url) => {
            client.put(&path, &NewSource { url, mode: always.then_some(PullMode::Always) })?
        }
        None => client.get(&path)?,
    };
    if ask.json {
        println!("{}", serde_json::to_string(&source)?);
        return Ok(());
    }
    let when = match source.mode {
        PullMode::OnDemand => "while it has viewers",
        PullMode::Always => "all the time",
    };
    println!("{room}: pulled from {} {when}", source.url);
    if source.status.state.is_some() {
        print!("{}", table(["STATE", "FOR", "BYTES", "REASON"], &[status_columns(&source.status)]));
    }
    Ok(())
}
