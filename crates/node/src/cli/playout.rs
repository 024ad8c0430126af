//! `tidewater room playout`: a recording that plays as a live room.

use clap::Args;
use media::playlist::format::Utc;
use wire::RoomId;

use super::{Ask, client::Client, forward::status_columns, table::table};
use crate::{
    admin::view::{self, NewPlayout},
    config::{Sources, timestamp, types},
};

#[derive(Debug, Args)]
pub(super) struct Playout {
    /// Room name, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Recorded room and broadcast or clip ID, such as live/show/17; if omitted, show the playout
    recording: Option<String>,
    /// Start time, such as 2027-03-01T20:00:00+08:00, or 10m from now; by default, immediately
    #[arg(long, value_name = "TIME", requires = "recording", value_parser = start)]
    at: Option<u64>,
    /// Repeat the recording until the playout is removed
    #[arg(long = "loop", requires = "recording")]
    loops: bool,
    /// Stop or cancel the playout
    #[arg(long, conflicts_with = "recording")]
    remove: bool,
    #[command(flatten)]
    ask: Ask,
}

fn start(text: &str) -> Result<u64, &'static str> {
    let now_ms = timestamp::now_ms();
    let later = types::duration(text).map(|delay| now_ms.saturating_add(delay.as_millis() as u64));
    let why =
        "use a time with its zone, such as 2027-03-01T20:00:00+08:00, or a delay, such as 10m";
    later.or_else(|_| timestamp::parse(text, now_ms)).or(Err(why))
}

pub(super) fn execute(command: Playout, sources: Sources) -> anyhow::Result<()> {
    let Playout { room, recording, at, loops, remove, ask } = command;
    let (client, path) = (Client::new(&ask, sources)?, format!("/api/v1/rooms/{room}/playout"));
    if remove {
        client.delete(&path)?;
        match ask.json {
            true => println!("{}", serde_json::json!({ "removed": room })),
            false => println!("{room}: playout removed"),
        }
        return Ok(());
    }
    let playout: view::Playout = match recording {
        Some(recording) => {
            client.put(&path, &NewPlayout { recording, start_unix_ms: at, loops })?
        }
        None => client.get(&path)?,
    };
    if ask.json {
        println!("{}", serde_json::to_string(&playout)?);
        return Ok(());
    }
    let (seconds, start) = (playout.duration_ms / 1000, Utc(playout.start_unix_ms));
    let passes = if playout.loops { "in a loop" } else { "once" };
    let position =
        playout.position_ms.map(|ms| format!("; now at {} s", ms / 1000)).unwrap_or_default();
    println!("{room}: plays {} ({seconds} s) {passes} from {start}{position}", playout.recording);
    if playout.status.state.is_some() {
        print!(
            "{}",
            table(["STATE", "FOR", "BYTES", "REASON"], &[status_columns(&playout.status)])
        );
    }
    Ok(())
}
