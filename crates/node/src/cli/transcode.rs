//! `tidewater room transcode`: the renditions that transcoders make of a room.

use clap::{Args, ValueEnum};
use wire::RoomId;

use super::{Ask, client::Client, forward::status_columns, table::table};
use crate::{
    admin::view::{NewTranscoding, Transcoding},
    config::Sources,
};

#[derive(Debug, Args)]
pub(super) struct Transcode {
    /// Room name, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Transcoding mode; if omitted, show the current mode
    #[arg(ignore_case = true)]
    mode: Option<Mode>,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Mode {
    /// Transcode whenever the room is live
    On,
    /// Never transcode
    Off,
    /// Transcode once the room has at least transcode.viewers viewers
    Auto,
}

pub(super) fn execute(command: Transcode, sources: Sources) -> anyhow::Result<()> {
    let Transcode { room, mode, ask } = command;
    let client = Client::new(&ask, sources)?;
    let path = format!("/api/v1/rooms/{room}/transcoding");
    let transcoding: Transcoding = match mode {
        Some(Mode::Auto) => client.put(&path, &NewTranscoding { enabled: None })?,
        Some(mode) => client.put(&path, &NewTranscoding { enabled: Some(mode == Mode::On) })?,
        None => client.get(&path)?,
    };
    if ask.json {
        println!("{}", serde_json::to_string(&transcoding)?);
        return Ok(());
    }
    let setting = transcoding.enabled.map_or("auto", |enabled| if enabled { "on" } else { "off" });
    println!("{room}: transcoding is {setting}");
    let rows = transcoding.renditions.iter().map(|rendition| {
        let [state, since, bytes, reason] = status_columns(&rendition.status);
        [rendition.name.clone(), state, since, bytes, reason]
    });
    let rows: Vec<_> = rows.collect();
    if mode.is_none() && !rows.is_empty() {
        print!("{}", table(["RENDITION", "STATE", "FOR", "BYTES", "REASON"], &rows));
    }
    Ok(())
}
