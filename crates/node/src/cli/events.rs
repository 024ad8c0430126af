//! `tidewater events …`

use std::path::PathBuf;

use anyhow::bail;
use clap::{Subcommand, ValueEnum};
use events::csv;
use serde_json::Value;
use wire::RoomId;

use super::{Ask, client::Client, table::table};
use crate::{
    admin::{
        EventSums,
        view::{BroadcastTotals, Broadcasts},
    },
    config::{Config, EventStore, Sources},
    timestamp::{self, now_ms},
};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Write gifts and events to standard output, oldest first
    Export {
        /// Start of the period: 2026-11-22T18:00:00Z, 2026-11-22, or 24h (ago)
        #[arg(long, value_name = "WHEN")]
        since: String,
        /// End of the period; by default, now
        #[arg(long, value_name = "WHEN")]
        until: Option<String>,
        /// Export only this room
        #[arg(long, value_name = "APP/NAME", value_parser = RoomId::parse)]
        room: Option<RoomId>,
        /// Output format
        #[arg(long, value_enum, default_value_t = Format::Jsonl)]
        format: Format,
        #[command(flatten)]
        ask: Ask,
    },
    /// Write the watch time of each user in a room to standard output
    Attendance {
        /// Room name
        #[arg(value_name = "APP/NAME", value_parser = RoomId::parse)]
        room: RoomId,
        /// Count sessions that ended at or after this time: 2026-11-22T18:00:00Z, 2026-11-22, or 24h (ago)
        #[arg(long, value_name = "WHEN")]
        since: String,
        /// Count sessions that ended before this time; by default, now
        #[arg(long, value_name = "WHEN")]
        until: Option<String>,
        /// Output format
        #[arg(long, value_enum, default_value_t = Format::Jsonl)]
        format: Format,
        #[command(flatten)]
        ask: Ask,
    },
    /// Show gift totals from the ledger, and viewing statistics of broadcasts
    Totals {
        /// Start of the period; by default, the oldest data
        #[arg(long, value_name = "WHEN")]
        since: Option<String>,
        /// End of the period; by default, now
        #[arg(long, value_name = "WHEN")]
        until: Option<String>,
        /// Include only this room
        #[arg(long, value_name = "APP/NAME", value_parser = RoomId::parse)]
        room: Option<RoomId>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Show the gift that was paid for with a shop order
    Order {
        /// Order ID assigned by the shop
        id: String,
        #[command(flatten)]
        ask: Ask,
    },
    /// Erase a user from the event store, open rooms, exports and replays; cannot be undone
    Erase {
        /// User ID
        user: String,
        #[command(flatten)]
        ask: Ask,
    },
    /// Back up the local SQLite event store to a new file; safe while the node is running
    Backup {
        /// Output file; must not exist
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Configuration file of the node, used to locate the store
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Store to back up; by default, the one in the configuration
        #[arg(long, value_name = "FILE")]
        store: Option<PathBuf>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// One JSON object per line.
    Jsonl,
    /// Comma-separated values that are safe to open in a spreadsheet.
    Csv,
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::Export { since, until, room, format, ask } => {
            let query = query(Some(&since), until.as_deref(), room.as_ref())?;
            let path = format!("/api/v1/events?{query}");
            export(&Client::new(&ask, sources)?, &path, "events", format, &csv::EVENTS)
        }
        Command::Attendance { room, since, until, format, ask } => {
            let query = query(Some(&since), until.as_deref(), None)?;
            let path = format!("/api/v1/rooms/{room}/attendance?{query}");
            export(&Client::new(&ask, sources)?, &path, "users", format, &csv::ATTENDANCE)
        }
        Command::Totals { since, until, room, ask } => {
            let query = query(since.as_deref(), until.as_deref(), room.as_ref())?;
            totals(&Client::new(&ask, sources)?, &query, ask.json)
        }
        Command::Order { id, ask } => {
            let path = format!("/api/v1/orders/{}", super::token::escaped(&id));
            println!("{}", Client::new(&ask, sources)?.get::<serde_json::Value>(&path)?);
            Ok(())
        }
        Command::Erase { user, ask } => {
            Client::new(&ask, sources)?
                .delete(&format!("/api/v1/users/{}", super::token::escaped(&user)))?;
            if !ask.json {
                let user = super::table::printable(&user);
                println!("{user} is erased; exports follow within export.erasure_interval");
            }
            Ok(())
        }
        Command::Backup { file, config, store } => {
            let sources =
                Sources { file: config.or_else(crate::setup::installed_config), ..sources };
            let store = store.map_or_else(|| store_file(&sources), Ok)?;
            let bytes = events::backup(&store, &file)?;
            println!("{}: {bytes} bytes", file.display());
            Ok(())
        }
    }
}

/// The file in which this node keeps events.
fn store_file(sources: &Sources) -> anyhow::Result<PathBuf> {
    let config = Config::load(sources)?;
    match config.events.store {
        EventStore::Sqlite(file) => Ok(file.unwrap_or_else(|| config.node.data.join("events.db"))),
        EventStore::Postgres(_) => bail!("events.store is a PostgreSQL database; use pg_dump"),
    }
}

/// The times are read here, so that "24h ago" means the same on every page.
fn query(
    since: Option<&str>,
    until: Option<&str>,
    room: Option<&RoomId>,
) -> anyhow::Result<String> {
    let now = now_ms();
    let time = |name: &str, text: &str| {
        let unix_ms =
            timestamp::parse(text, now).map_err(|why| anyhow::anyhow!("--{name} {text}: {why}"))?;
        // The API rejects such an early time as a number, and no record is that old.
        anyhow::Ok(if unix_ms < timestamp::MIN_UNIX_MS { 0 } else { unix_ms })
    };
    let until = until.map_or(Ok(now), |text| time("until", text))?;
    let since = since.map_or(Ok(0), |text| time("since", text))?;
    let room = room.map(|room| format!("&room={room}")).unwrap_or_default();
    Ok(format!("since={since}&until={until}{room}"))
}

/// Page by page, so that memory does not grow with what is exported.
fn export(
    client: &Client,
    path: &str,
    list: &str,
    format: Format,
    columns: &[csv::Column],
) -> anyhow::Result<()> {
    use std::io::Write as _;
    let (mut out, mut after) = (std::io::stdout().lock(), String::new());
    loop {
        let page: Value = client.get(&format!("{path}{after}"))?;
        if format == Format::Csv && after.is_empty() {
            write!(out, "{}", csv::header(columns))?;
        }
        for object in page[list].as_array().into_iter().flatten() {
            match format {
                Format::Jsonl => writeln!(out, "{object}")?,
                Format::Csv => write!(out, "{}", csv::line(columns, object))?,
            }
        }
        out.flush()?;
        match page["next"].as_str() {
            Some(next) => after = format!("&after={}", super::token::escaped(next)),
            None => return Ok(()),
        }
    }
}

fn totals(client: &Client, query: &str, json: bool) -> anyhow::Result<()> {
    let sums: EventSums = client.get(&format!("/api/v1/events/totals?{query}"))?;
    let watched: Broadcasts = client.get(&format!("/api/v1/broadcasts?{query}&limit=1"))?;
    let watched = watched.totals;
    if json {
        let mut line = serde_json::to_value(&sums)?;
        line["watched"] = serde_json::to_value(&watched)?;
        println!("{line}");
        return Ok(());
    }
    let number = |number: u64| number.to_string();
    let row = |gift: &str, rows: u64, count: u64, value: u64| {
        [gift.to_owned(), number(rows), number(count), number(value)]
    };
    let mut rows: Vec<_> =
        sums.by_gift.iter().map(|sum| row(&sum.gift, sum.rows, sum.count, sum.value)).collect();
    rows.push(row("(all)", sums.rows, sums.count, sums.value));
    print!("{}", table(["GIFT", "ROWS", "COUNT", "VALUE"], &rows));
    println!("without a place in their room's order: {}", sums.unsequenced);
    println!("duplicates: {}", sums.duplicates);
    let BroadcastTotals { broadcasts, peak_viewers, watched_minutes, .. } = watched;
    println!(
        "broadcasts: {broadcasts}, {watched_minutes} minutes watched, {peak_viewers} at a time"
    );
    Ok(())
}
