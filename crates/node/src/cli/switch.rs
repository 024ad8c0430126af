//! `tidewater room switch`: the choice between a room's main and backup encoder.

use clap::Args;
use serde_json::json;
use wire::RoomId;

use super::{Ask, client::Client};
use crate::{admin::view::Encoders, config::Sources};

#[derive(Debug, Args)]
pub(super) struct Switch {
    /// Room name, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Encoder to prefer for the rest of the broadcast
    #[arg(value_name = "ENCODER", value_parser = ["main", "backup"])]
    to: String,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(Switch { room, to, ask }: Switch, sources: Sources) -> anyhow::Result<()> {
    Client::new(&ask, sources)?
        .act(&format!("/api/v1/rooms/{room}/switch"), &json!({ "to": to }))?;
    match ask.json {
        true => println!("{}", json!({ "room": room, "to": to })),
        false => println!("{room}: the {to} encoder is on air from its next keyframe"),
    }
    Ok(())
}

/// Prints the lines of `room show`.
pub(super) fn show(Encoders { active, standby }: &Encoders) {
    println!("on air   {} encoder", active.name());
    let Some(standby) = standby else { return println!("standby  none") };
    let state = if standby.ready { "ready" } else { "not ready" };
    println!("standby  {state}, from {} at {}", standby.source, standby.ingest);
}
