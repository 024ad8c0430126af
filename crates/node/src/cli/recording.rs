//! `tidewater recording`: recordings, their settings, holds and erasure.

use std::time::Duration;

use clap::{Args, Subcommand};
use media::playlist::format::Utc;
use wire::RoomId;

use super::{Ask, client::Client, table::table};
use crate::{
    admin::view::{NewRecordingSettings, Recording, RecordingSettings, Recordings},
    config::{Sources, types},
};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List recordings, the newest of a room first
    List {
        /// Only those of this room, as app/name
        #[arg(value_parser = RoomId::parse)]
        room: Option<RoomId>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Show one recording
    Show(One),
    /// Place a legal hold: neither retention nor `delete` removes the recording
    Hold {
        #[command(flatten)]
        one: One,
        /// Release the hold
        #[arg(long)]
        release: bool,
    },
    /// Erase a recording and its clips for good
    Delete(One),
    /// Show or change whether a room is recorded, and for how long its recordings are kept
    Settings(Settings),
}

#[derive(Debug, Args)]
pub(super) struct One {
    /// The room, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Number of the broadcast, as `list` shows it
    broadcast: u64,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Debug, Args)]
pub(super) struct Settings {
    /// The room, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Record the room or not
    #[arg(long)]
    enabled: Option<bool>,
    /// Time for which its recordings are kept, as in 90d; 0s is for ever
    #[arg(long, value_parser = types::duration)]
    retention: Option<Duration>,
    /// Return to what the configuration says
    #[arg(long, conflicts_with_all = ["enabled", "retention"])]
    reset: bool,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::List { room, ask } => list(&Client::new(&ask, sources)?, room.as_ref(), &ask),
        Command::Show(one) => one.show(&Client::new(&one.ask, sources)?),
        Command::Hold { one, release } => {
            let (client, path) = (Client::new(&one.ask, sources)?, one.path() + "/hold");
            match release {
                true => client.delete(&path)?,
                false => drop(client.put::<Recording>(&path, &serde_json::json!({}))?),
            }
            one.show(&client)
        }
        Command::Delete(one) => {
            Client::new(&one.ask, sources)?.delete(&one.path())?;
            match one.ask.json {
                true => println!("{}", serde_json::json!({ "deleted": one.broadcast })),
                false => println!("{}: recording {} erased", one.room, one.broadcast),
            }
            Ok(())
        }
        Command::Settings(wanted) => settings(wanted, sources),
    }
}

impl One {
    fn path(&self) -> String {
        format!("/api/v1/rooms/{}/recordings/{}", self.room, self.broadcast)
    }

    fn show(&self, client: &Client) -> anyhow::Result<()> {
        let recording: Recording = client.get(&self.path())?;
        match self.ask.json {
            true => println!("{}", serde_json::to_string(&recording)?),
            false => print_table(&[recording]),
        }
        Ok(())
    }
}

fn list(client: &Client, room: Option<&RoomId>, ask: &Ask) -> anyhow::Result<()> {
    let filter = room.map_or(String::new(), |room| format!("room={room}"));
    let (mut all, mut after) = (Vec::new(), Some(String::new()));
    while let Some(from) = after {
        let page: Recordings = client.get(&format!("/api/v1/recordings?{filter}{from}"))?;
        all.extend(page.recordings);
        after = page.next.map(|next| format!("&after={next}"));
    }
    match ask.json {
        true => println!("{}", serde_json::to_string(&all)?),
        false => print_table(&all),
    }
    Ok(())
}

fn settings(wanted: Settings, sources: Sources) -> anyhow::Result<()> {
    let Settings { room, enabled, retention, reset, ask } = wanted;
    let (client, path) = (Client::new(&ask, sources)?, format!("/api/v1/rooms/{room}/recording"));
    if reset {
        client.delete(&path)?;
    }
    let retention_s = retention.map(|time| time.as_millis().div_ceil(1000) as u64);
    let now: RecordingSettings = match (enabled, retention_s) {
        (None, None) => client.get(&path)?,
        _ => client.put(&path, &NewRecordingSettings { enabled, retention_s })?,
    };
    let state = if now.enabled { "recorded" } else { "not recorded" };
    match (ask.json, now.retention_s) {
        (true, _) => println!("{}", serde_json::to_string(&now)?),
        (false, 0) => println!("{room}: {state}; kept for ever"),
        (false, s) => println!("{room}: {state}; kept for {}", types::show(Duration::from_secs(s))),
    }
    Ok(())
}

fn print_table(recordings: &[Recording]) {
    let row = |one: &Recording| {
        let s = one.duration_ms / 1000;
        [
            one.room.clone(),
            one.broadcast.to_string(),
            Utc(one.start_unix_ms).to_string(),
            format!("{}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60),
            format!("{:.1} MB", one.bytes as f64 / 1e6),
            one.gaps.to_string(),
            if one.hold { "yes" } else { "no" }.to_owned(),
            one.playlist.clone(),
        ]
    };
    let rows: Vec<_> = recordings.iter().map(row).collect();
    print!(
        "{}",
        table(
            ["ROOM", "BROADCAST", "START", "DURATION", "SIZE", "GAPS", "HOLD", "PLAYLIST"],
            &rows
        )
    );
}
