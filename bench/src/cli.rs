//! The command line.
//!
//! In: arguments. Out: a report on stdout, progress on stderr, and an exit code: 0 the figures can be
//! believed, 1 they cannot or the run failed, 2 the arguments are wrong.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::backbone::{self, BackboneArgs};
use crate::baseline::room::Repeater;
use crate::baseline::{self, Load};
use crate::measure::{self, MeasureArgs};
use crate::run::{self, Show};
use crate::scenario::{Options, Scenario};
use crate::team::{self, MAX_PROCESSES, Team};
use crate::{html, limits};

/// Load generator for live streaming servers: measures throughput, latency and resource usage.
#[derive(Debug, Parser)]
#[command(name = "bench", arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a load test with publishers, viewers and chat members
    Run(Box<RunArgs>),
    /// Generate part of the load of a run that is waiting for helpers (`run --helpers`), on any machine
    Join {
        /// Address of the waiting run
        leader: SocketAddr,
    },
    /// Run the named benchmarks against a cluster and write the results table
    Measure(MeasureArgs),
    /// Benchmark an origin and an edge over emulated high-latency, lossy and low-bandwidth links (requires root)
    Backbone(BackboneArgs),
    /// Run the baseline media server, a minimal send loop for comparison; load it with `run --flv`
    Baseline(BaselineArgs),
    /// Run the baseline chat server, a minimal message repeater for comparison; load it with `run --members N --form
    /// plain`
    Repeater(RepeaterArgs),
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Read options from this file; command-line options override them
    #[arg(long, value_name = "FILE")]
    preset: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    output: Output,
    /// Number of local processes that generate the load
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_PROCESSES)))]
    processes: u32,
    /// Number of additional processes to wait for, started with `bench join`; other machines need synchronized clocks
    #[arg(long, value_name = "N", default_value_t = 0)]
    helpers: u32,
    /// Address to listen on for helpers, which receive all options of the run, including tokens
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    meet: SocketAddr,
}

#[derive(Debug, Args)]
struct BaselineArgs {
    /// Address to listen on; printed at startup
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    /// Interval between sends to a viewer, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 33)]
    interval: u64,
    /// Bitrate per viewer, in kbit/s
    #[arg(long, value_name = "KBITS", default_value_t = 2000)]
    bitrate: u64,
}

#[derive(Debug, Args)]
struct RepeaterArgs {
    /// Address to listen on; printed at startup
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    /// Implementation to use
    #[arg(long, value_enum, default_value = "loop")]
    by: Repeater,
}

#[derive(Debug, Clone, Args)]
struct Output {
    /// Print one JSON line per protocol; `full` adds a line per second during the run, all statistics and a summary
    #[arg(long, value_enum, value_name = "HOW", num_args = 0..=1, require_equals = true, default_missing_value = "short")]
    json: Option<Json>,
    /// Write an HTML report with tables and plots
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Pin the process to this CPU core; additional processes use the following cores
    #[arg(long, value_name = "CORE")]
    core: Option<usize>,
}

/// Level of detail of the JSON output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Json {
    Short,
    Full,
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    match execute(Cli::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Says whether the figures can be believed.
fn execute(cli: Cli) -> Result<bool> {
    match cli.command {
        Command::Run(args) => run_scenario(*args),
        Command::Join { leader } => team::join(leader).map(|()| true),
        Command::Measure(args) => measure::measure(&args),
        Command::Backbone(args) => backbone::measure(&args),
        Command::Baseline(args) => {
            let load = Load {
                interval: Duration::from_millis(args.interval.max(1)),
                bits_per_second: args.bitrate * 1000,
            };
            baseline::serve(args.listen, load).map(|()| true)
        }
        Command::Repeater(args) => baseline::room::serve(args.listen, args.by).map(|()| true),
    }
}

fn run_scenario(args: RunArgs) -> Result<bool> {
    let options = match args.preset.as_deref().map(Options::read).transpose()? {
        Some(preset) => args.options.over(preset),
        None => args.options,
    };
    let show = if args.output.json == Some(Json::Full) { Show::Json } else { Show::Lines };
    let report = if args.processes + args.helpers > 1 {
        let (here, elsewhere, meet) = (args.processes, args.helpers, args.meet);
        team::lead(&options, Team { here, elsewhere, meet, core: args.output.core }, show)?
    } else {
        let scenario = Scenario::new(options)?;
        args.output.core.map_or(Ok(()), limits::pin)?;
        run::run(&scenario, show)?
    };
    if let Some(path) = &args.output.html {
        let title = format!("bench run, {:.0} s", report.window.as_secs_f64());
        std::fs::write(path, html::page(&report, &title))
            .with_context(|| path.display().to_string())?;
    }
    let lines = match args.output.json {
        Some(Json::Short) => report.json(),
        Some(Json::Full) => report.full_json(),
        None => {
            print!("{}", report.table());
            Vec::new()
        }
    };
    lines.iter().for_each(|line| println!("{line}"));
    for problem in &report.problems {
        eprintln!("bench: {problem}");
    }
    Ok(report.problems.is_empty())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_grammar_is_sound() {
        Cli::command().debug_assert();
    }
}
