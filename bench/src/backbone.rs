//! `bench backbone`: streams from an origin to an edge across emulated links, beside nginx-rtmp.
//!
//! ```text
//!  publishers ─▶ origin ─▶ TUN ─▶ link ─▶ TUN ─▶ edge ─▶ viewers, members ─▶ traces ─▶ table
//!  └── one network namespace ──┘          └── another ────────────────────┘
//! ```
//!
//! In: the server's binary and a choice of [`rows`]. Out: a Markdown table of figures and targets, row by row.

mod clock;
mod cubic;
mod load;
mod network;
mod overload;
mod rows;
mod servers;
mod table;
mod trial;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};

use crate::measure::child::Cores;
use crate::measure::peers::has_nginx;
use rows::Row;
use servers::Software;

/// The options of `bench backbone`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BackboneArgs {
    /// Server binary
    #[arg(long, value_name = "FILE", default_value = "target/release/tidewater")]
    server: PathBuf,
    /// Run only the rows whose name contains one of these words, such as corner,cut-3s
    #[arg(long, value_name = "PATTERN", default_value = "")]
    rows: String,
    /// List the rows instead of running them
    #[arg(long)]
    list: bool,
    /// Number of runs per row, with seeds 1 to N; the table shows the median
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u64).range(1..=99))]
    seeds: u64,
    /// Measurement duration in seconds; doubled in rows with bursts or a Cubic flow
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u64).range(1..=600))]
    secs: u64,
    /// Do not run nginx-rtmp; targets relative to it get no result
    #[arg(long)]
    no_peer: bool,
    /// Override the bitrate of every room; bottlenecks scale with it
    #[arg(long, value_name = "KBITS", value_parser = value_parser!(u64).range(300..=50_000))]
    bitrate: Option<u64>,
    /// Number of rooms that the servers' core can sustain; the overload rows use three times as many
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = value_parser!(u32).range(2..=2000))]
    carried_rooms: u32,
    /// Number of LL-HLS viewers that the servers' core can sustain; overload-viewers uses three times as many
    #[arg(long, value_name = "N", default_value_t = 3000, value_parser = value_parser!(u32).range(2..=25_000))]
    carried_viewers: u32,
    /// CPU core or cores for both servers, such as 0-3
    #[arg(long, value_name = "CORES", default_value = "0")]
    server_core: Cores,
    /// CPU core for the link emulator and the load generator
    #[arg(long, value_name = "CORE", default_value_t = 1)]
    core: usize,
    /// Directory into which scripts/compare.sh unpacks nginx
    #[arg(long, value_name = "FOLDER", default_value = "target/compare")]
    installed: PathBuf,
    /// Keep the servers' logs in this directory
    #[arg(long, value_name = "FOLDER")]
    logs: Option<PathBuf>,
}

/// Prints the table; returns whether every row could be measured.
pub(crate) fn measure(args: &BackboneArgs) -> Result<bool> {
    let rows = rows::all().into_iter().filter(|row| row.matches(&args.rows));
    let rows: Vec<_> = rows.map(|row| row.kbits(args.bitrate.unwrap_or(row.kbits))).collect();
    ensure!(!rows.is_empty(), "no row matches --rows {}; see --list", args.rows);
    if args.list {
        rows.iter().for_each(|row| println!("{:<22}{row}", row.name));
        return Ok(true);
    }
    prepare(args)?;
    let _signals = clock::catch_signals()?;
    println!("{}", table::HEAD);
    let mut is_complete = true;
    for row in rows {
        let title = format!("`{}`: {row}", row.name);
        let lines = measure_row(args, row, &title);
        clock::ensure_not_interrupted()?;
        match lines {
            Ok(lines) => print!("{lines}"),
            Err(error) => {
                eprintln!("error: {error:#}");
                println!("| {title} | | | | | **failed** |");
                is_complete = false;
            }
        }
    }
    Ok(is_complete)
}

fn prepare(args: &BackboneArgs) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "network namespaces need root; run with sudo");
    let (server, installed) = (args.server.display(), args.installed.display());
    ensure!(args.server.exists(), "{server} does not exist; run cargo build --release");
    ensure!(
        args.no_peer || has_nginx(&args.installed),
        "nginx-rtmp is not in {installed}; run scripts/compare.sh or pass --no-peer"
    );
    if let Some(logs) = &args.logs {
        std::fs::create_dir_all(logs).with_context(|| format!("--logs {}", logs.display()))?;
    }
    crate::limits::pin(args.core)
}

fn measure_row(args: &BackboneArgs, row: Row, title: &str) -> Result<String> {
    let (mut own, mut peer) = (Vec::new(), Vec::new());
    for seed in 1..=args.seeds {
        eprintln!("{}, seed {seed}", row.name);
        if row.is_overload() {
            own.push(overload::run(args, row, seed)?);
            continue;
        }
        own.push(trial::run(args, row, Software::Tidewater, seed)?);
        if !args.no_peer {
            peer.push(trial::run(args, row, Software::Nginx, seed).context("nginx")?);
        }
    }
    Ok(table::lines(title, &own, &peer))
}
