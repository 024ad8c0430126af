//! `tidewater recording`: recordings, their settings, holds, erasure and export.

mod export;
pub(super) mod retention;

use std::time::Duration;

use clap::{Args, Subcommand};
use media::playlist::format::Utc;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use wire::RoomId;

use self::retention::Preview;
use super::{
    Ask,
    client::Client,
    table::{or_dash, printable, table},
};
use crate::{
    admin::view::{
        NewRecordingCatalog, NewRecordingSettings, PendingErasure, Recording, RecordingAudit,
        RecordingAuditEntry, RecordingCatalog, RecordingChange, RecordingSettings, Recordings,
    },
    config::{Sources, timestamp, types},
};

const VISIBILITIES: [&str; 3] = ["public", "private", "inherit"];

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List recordings, newest first within each room
    List(List),
    /// Show a recording
    Show(One),
    /// Set the title or the visibility of a recording
    Set {
        #[command(flatten)]
        one: One,
        /// New title; an empty value removes the title
        #[arg(long, required_unless_present = "visibility")]
        title: Option<String>,
        /// Visibility of the recording; inherit uses the room's setting
        #[arg(long, value_parser = VISIBILITIES)]
        visibility: Option<String>,
        #[command(flatten)]
        why: Why,
    },
    /// Place a legal hold: neither retention nor `delete` removes the recording
    Hold {
        #[command(flatten)]
        one: One,
        /// Release the hold
        #[arg(long)]
        release: bool,
        #[command(flatten)]
        why: Why,
    },
    /// Delete a recording and its clips permanently
    Delete {
        #[command(flatten)]
        one: One,
        #[command(flatten)]
        why: Why,
    },
    /// Export a recording to a directory: MP4, chat and checksums
    Export(export::Export),
    /// Show or change a room's recording settings: whether it is recorded, visibility and retention
    Settings(Settings),
    /// Show the audit trail of holds, deletions and settings changes, newest first
    Audit {
        /// Room name, as app/name; if omitted, show changes to the cluster-wide settings
        #[arg(value_parser = RoomId::parse)]
        room: Option<RoomId>,
        /// Show only the entries of this broadcast
        broadcast: Option<u64>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Rebuild the catalog from the recording store, and wait for completion
    Reindex {
        /// Also compare the index of each recording with a listing of its objects
        #[arg(long)]
        verify: bool,
        #[command(flatten)]
        ask: Ask,
    },
}

#[derive(Debug, Args)]
pub(super) struct List {
    /// List only the recordings of this room, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: Option<RoomId>,
    /// List only recordings that end after this time, such as 2026-03-01 or 7d (ago)
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<u64>,
    /// List only recordings that start before this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<u64>,
    /// List only recordings whose title contains this text
    #[arg(long)]
    title: Option<String>,
    /// List only recordings under legal hold
    #[arg(long)]
    hold: bool,
    /// List only recordings with missing media
    #[arg(long)]
    incomplete: bool,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Debug, Args)]
pub(super) struct One {
    /// Room name, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Broadcast ID, as shown by `recording list`
    broadcast: u64,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Debug, Args)]
pub(super) struct Why {
    /// Reason to record in the audit trail
    #[arg(long)]
    reason: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct Settings {
    /// Room name, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    /// Enable or disable recording of the room
    #[arg(long)]
    enabled: Option<bool>,
    /// Retention period of the room's recordings, such as 90d; 0s keeps them indefinitely
    #[arg(long, value_parser = types::duration)]
    retention: Option<Duration>,
    /// Visibility of the room's recordings; inherit uses the app's setting
    #[arg(long, value_parser = VISIBILITIES)]
    visibility: Option<String>,
    /// Reset --enabled and --retention to the configured defaults
    #[arg(long, conflicts_with_all = ["enabled", "retention"])]
    reset: bool,
    #[command(flatten)]
    preview: Preview,
    #[command(flatten)]
    why: Why,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::List(wanted) => list(&Client::new(&wanted.ask, sources)?, &wanted),
        Command::Show(one) => one.show(&Client::new(&one.ask, sources)?),
        Command::Set { one, title, visibility, why } => {
            let client = Client::new(&one.ask, sources)?;
            client.patch::<Recording>(
                &one.path(),
                &RecordingChange { title, visibility, reason: why.reason },
            )?;
            one.show(&client)
        }
        Command::Hold { one, release, why } => {
            let (client, path) =
                (Client::new(&one.ask, sources)?, one.path() + "/hold" + &why.query());
            match release {
                true => client.delete(&path)?,
                false => drop(client.put::<Recording>(&path, &serde_json::json!({}))?),
            }
            one.show(&client)
        }
        Command::Delete { one, why } => {
            match Client::new(&one.ask, sources)?.delete_pending(&(one.path() + &why.query()))? {
                None => {}
                Some(PendingErasure { locked_versions: 0 }) => {
                    eprintln!("its objects are being deleted in the background");
                }
                Some(PendingErasure { locked_versions }) => {
                    eprintln!(
                        "warning: the bucket refuses to delete {locked_versions} versions; they are retried daily"
                    );
                }
            }
            match one.ask.json {
                true => println!("{}", serde_json::json!({ "deleted": one.broadcast })),
                false => println!("{}: recording {} erased", one.room, one.broadcast),
            }
            Ok(())
        }
        Command::Export(wanted) => export::execute(&wanted, sources),
        Command::Settings(wanted) => settings(wanted, sources),
        Command::Audit { room, broadcast, ask } => {
            audit(&Client::new(&ask, sources)?, room.as_ref(), broadcast, &ask)
        }
        Command::Reindex { verify, ask } => reindex(&Client::new(&ask, sources)?, verify, &ask),
    }
}

fn time(text: &str) -> Result<u64, String> {
    timestamp::parse(text, base::clock::unix_ms())
}

/// The query of the parameters that have a value.
pub(super) fn query(parameters: &[(&str, Option<String>)]) -> String {
    let present = parameters.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
    let pairs = present
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    Vec::from_iter(pairs).join("&")
}

impl Why {
    fn query(&self) -> String {
        self.reason
            .as_ref()
            .map_or(String::new(), |_| format!("?{}", query(&[("reason", self.reason.clone())])))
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
            false => print_details(recording),
        }
        Ok(())
    }
}

fn list(client: &Client, wanted: &List) -> anyhow::Result<()> {
    let (ask, flag) = (&wanted.ask, |is_set: bool| is_set.then(|| "true".to_owned()));
    let filter = query(&[
        ("room", wanted.room.as_ref().map(RoomId::to_string)),
        ("since", wanted.since.map(|ms| Utc(ms).to_string())),
        ("until", wanted.until.map(|ms| Utc(ms).to_string())),
        ("title", wanted.title.clone()),
        ("hold", flag(wanted.hold)),
        ("incomplete", flag(wanted.incomplete)),
    ]);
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
    let Settings { room, enabled, retention, visibility, reset, preview, why, ask } = wanted;
    let (client, path) = (Client::new(&ask, sources)?, format!("/api/v1/rooms/{room}/recording"));
    let retention_s = retention.map(|time| time.as_millis().div_ceil(1000) as u64);
    let tried = query(&[
        ("room", Some(room.to_string())),
        ("retention_s", retention_s.map(|s| s.to_string())),
    ]);
    if !preview.allows(&client, (reset || retention.is_some()).then_some(&*tried), ask.json)? {
        return Ok(());
    }
    if reset {
        client.delete(&path)?;
    }
    let now: RecordingSettings = match (enabled, retention_s, &visibility) {
        (None, None, None) => client.get(&path)?,
        _ => client.put(
            &path,
            &NewRecordingSettings { enabled, retention_s, visibility, reason: why.reason },
        )?,
    };
    let private = if now.visibility == "private" { "; private" } else { "" };
    let state = format!("{}{private}", if now.enabled { "recorded" } else { "not recorded" });
    match (ask.json, now.retention_s) {
        (true, _) => println!("{}", serde_json::to_string(&now)?),
        (false, 0) => println!("{room}: {state}; kept indefinitely"),
        (false, s) => println!("{room}: {state}; kept for {}", types::show(Duration::from_secs(s))),
    }
    Ok(())
}

fn audit(
    client: &Client,
    room: Option<&RoomId>,
    broadcast: Option<u64>,
    ask: &Ask,
) -> anyhow::Result<()> {
    let (room, broadcast) = (room.map(RoomId::to_string), broadcast.map(|it| it.to_string()));
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let query =
            query(&[("room", room.clone()), ("broadcast", broadcast.clone()), ("after", after)]);
        let page: RecordingAudit = client.get(&format!("/api/v1/recordings/audit?{query}"))?;
        all.extend(page.entries);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    let row = |entry: &RecordingAuditEntry| {
        let detail = Some(entry.detail.to_string()).filter(|detail| detail != "{}");
        let (time, reason) = (Utc(entry.at_unix_ms).to_string(), or_dash(entry.reason.as_ref()));
        [
            time,
            entry.action.clone(),
            or_dash(entry.broadcast),
            entry.by.clone(),
            reason,
            or_dash(detail),
        ]
    };
    match ask.json {
        true => println!("{}", serde_json::to_string(&all)?),
        false => print!(
            "{}",
            table(
                ["TIME", "ACTION", "BROADCAST", "BY", "REASON", "DETAIL"],
                &Vec::from_iter(all.iter().map(row))
            )
        ),
    }
    Ok(())
}

fn reindex(client: &Client, verify: bool, ask: &Ask) -> anyhow::Result<()> {
    const PATH: &str = "/api/v1/recordings/catalog";
    let mut catalog: RecordingCatalog =
        client.post(&format!("{PATH}/rebuild"), &NewRecordingCatalog { verify })?;
    for second in (0_u64..).map(|quarter| quarter.is_multiple_of(20).then_some(quarter / 4)) {
        if catalog.complete {
            break;
        }
        if let Some(second @ 1..) = second {
            eprintln!(
                "{} recordings after {second} s; a recorder continues if you interrupt this",
                catalog.visited.unwrap_or(0)
            );
        }
        client.pause(Duration::from_millis(250));
        catalog = client.get(PATH)?;
    }
    println!(
        "{}",
        if ask.json {
            serde_json::to_string(&catalog)?
        } else {
            "the catalog is complete".to_owned()
        }
    );
    Ok(())
}

/// The table of one recording, and below it what the table has no column for.
fn print_details(one: Recording) {
    print_table(std::slice::from_ref(&one));
    if one.hold {
        let (by, reason) = (or_dash(one.hold_by), or_dash(one.hold_reason));
        println!(
            "held since {} by {}: {}",
            Utc(one.hold_unix_ms.unwrap_or(0)),
            printable(&by),
            printable(&reason)
        );
    }
    if let Some(at_ms) = one.expires_unix_ms {
        println!("expires {}", Utc(at_ms));
    }
    for range in one.missing {
        println!(
            "missing {} to {} ({})",
            Utc(range.start_unix_ms),
            Utc(range.end_unix_ms),
            range.reason
        );
    }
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
            one.state.clone(),
            one.visibility.clone(),
            or_dash(one.title.as_ref()),
        ]
    };
    let rows: Vec<_> = recordings.iter().map(row).collect();
    print!(
        "{}",
        table(
            [
                "ROOM",
                "BROADCAST",
                "START",
                "DURATION",
                "SIZE",
                "GAPS",
                "HOLD",
                "PLAYLIST",
                "STATE",
                "VISIBILITY",
                "TITLE"
            ],
            &rows
        )
    );
}
