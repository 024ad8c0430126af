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
    /// Room name, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// URL of the stream to pull, such as https://old.example.org/live/c.flv; if omitted, show the source
    url: Option<String>,
    /// Pull continuously, not only while the room has viewers
    #[arg(long, requires = "url")]
    always: bool,
    /// Remove the pull source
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
        PullMode::Always => "continuously",
    };
    println!("{room}: pulled from {} {when}", source.url);
    if source.status.state.is_some() {
        print!("{}", table(["STATE", "FOR", "BYTES", "REASON"], &[status_columns(&source.status)]));
    }
    Ok(())
}
