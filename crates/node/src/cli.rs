//! The command line: one binary, one grammar.
//!
//! In: arguments and the environment. Out: a running node, or an answer on stdout and an exit code.
//! Logs and errors go to stderr. Commands about a cluster ask a node's admin listener; see
//! [`client`].

mod certs;
mod chat;
mod client;
mod cluster;
mod disaster;
mod doctor;
mod events;
mod forward;
mod key;
mod migration;
mod moderation;
mod node;
mod playout;
mod pull;
mod recording;
mod records;
#[cfg(test)]
mod reference;
mod rollout;
mod room;
mod setup;
mod shell;
mod switch;
mod table;
mod token;
mod transcode;
mod visibility;

use std::{io, path::PathBuf, process::ExitCode, sync::LazyLock};

use clap::{Args, Parser, Subcommand};

use crate::{
    config::{Config, Problems, Sources},
    version::Versions,
};

/// Exit codes: 0 is success.
pub const FAILURE: u8 = 1;
/// The arguments were wrong. clap exits with the same.
pub const USAGE: u8 = 2;

static VERSION: LazyLock<String> = LazyLock::new(|| Versions::of_this_build().to_string());

/// Live streaming relay cluster: RTMP ingest; HLS, LL-HLS, HTTP-FLV, WebSocket-FLV and RTMP playback.
#[derive(Debug, Parser)]
#[command(name = "tidewater", version = VERSION.as_str(), arg_required_else_help = true)]
struct Cli {
    /// Set a configuration key, overriding the file and the environment; may be repeated
    #[arg(long, global = true, value_name = "SECTION.KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a development cluster in one process, on loopback and open to all local clients
    Dev(DevArgs),
    /// Set up this machine as the first node of a cluster, and start it
    Init(setup::InitArgs),
    /// Add this machine to a cluster, and start it
    Join(setup::JoinArgs),
    /// Check the cluster and play a test stream from each edge; exit with status 1 on any error
    Doctor(doctor::Args),
    /// Run a node
    Run(RunArgs),
    /// Validate a configuration file, and print its errors or "ok"
    CheckConfig {
        /// Configuration file
        file: PathBuf,
        /// Do not read the certificates and other files that the configuration refers to
        #[arg(long)]
        no_files: bool,
    },
    /// Convert a configuration of nginx-rtmp or SRS, and list what is not carried over
    Import {
        /// nginx.conf or srs.conf
        file: PathBuf,
    },
    /// Manage the cluster: nodes, settings, upgrades and backups
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Manage rooms, their streams and their chat
    #[command(subcommand)]
    Room(room::Command),
    /// Manage recordings: list, export, hold and delete
    #[command(subcommand)]
    Recording(recording::Command),
    /// Decode thumbnails (internal child process of a node)
    #[command(name = ::recording::thumbnail::COMMAND, hide = true)]
    DecodeThumbnails,
    /// Run ffmpeg in a sandbox (internal child process of a node)
    #[command(name = ::transcode::sandbox::COMMAND, hide = true)]
    RunConfined {
        /// Do not restrict file access with Landlock
        #[arg(long)]
        allow_files: bool,
        /// Run at low priority
        #[arg(long)]
        video: bool,
        /// Memory limit, in bytes
        memory_bytes: u64,
        /// Program to run
        program: String,
        /// Arguments of the program
        args: Vec<std::ffi::OsString>,
    },
    /// Create, rotate and revoke publish keys
    #[command(subcommand)]
    Key(key::Command),
    /// Export, summarize and back up gifts and events
    #[command(subcommand)]
    Events(events::Command),
    /// Create and revoke tokens for publishers, viewers, members and API clients
    #[command(subcommand)]
    Token(token::Command),
    /// Create the cluster's CA and node certificates
    #[command(subcommand)]
    Certs(certs::Command),
    #[command(flatten)]
    Shell(shell::Command),
}

#[derive(Debug, Args)]
struct DevArgs {
    /// Publish a test stream (clock and tone) to live/demo
    #[arg(long)]
    demo: bool,
    /// Data directory; by default, a temporary directory that is removed on exit
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Number of edges to run; the first listens on http.listen, the others on free ports
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    edges: u16,
    /// Use a configuration of nginx-rtmp or SRS, with its ports on loopback
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// When ready, print the listen addresses as one line of JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Configuration file
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Roles of this node; overrides node.roles
    #[arg(long, value_name = "ROLE,…")]
    roles: Option<String>,
}

/// Options for connecting to a node's API.
#[derive(Debug, Args)]
struct Ask {
    /// Configuration file with admin.listen and the admin token [default: /etc/tidewater/node.toml, if it exists]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// HTTP or HTTPS URL of the API; overrides admin.listen [env: TIDEWATER_API_URL]
    #[arg(long, value_name = "URL")]
    api_url: Option<String>,
    /// CA certificates to trust for an HTTPS URL, instead of the system's [env: TIDEWATER_API_CA]
    #[arg(long, value_name = "FILE")]
    api_ca: Option<PathBuf>,
    /// Print the output as JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    exit_quietly_on_closed_stdout();
    let code = match execute(cli) {
        Ok(()) => ExitCode::SUCCESS,
        // The reader of the output has left. Errors of connections are not of this type.
        Err(error)
            if error
                .downcast_ref()
                .is_some_and(|error: &io::Error| error.kind() == io::ErrorKind::BrokenPipe) =>
        {
            ExitCode::SUCCESS
        }
        Err(error) => {
            telemetry::stderr::print_last(&report(&error));
            ExitCode::from(FAILURE)
        }
    };
    telemetry::stderr::flush();
    code
}

/// The error with its causes. Each line, such as each problem of a configuration, is an error of its own.
fn report(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        // Many messages already contain their cause.
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text.lines().map(|line| ["error: ", &table::printable(line), "\n"].concat()).collect()
}

/// `println!` panics when the reader of a pipe has left, as `head` does. A running node replaces this hook.
fn exit_quietly_on_closed_stdout() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let message = panic.payload_as_str().unwrap_or_default();
        if message.starts_with("failed printing to stdout: Broken pipe") {
            std::process::exit(0);
        }
        default(panic);
    }));
}

fn execute(cli: Cli) -> anyhow::Result<()> {
    let sources = Sources { env: environment(), set: cli.set, ..Sources::default() };
    match cli.command {
        Command::Dev(args) => node::dev(args, sources),
        Command::Init(args) => setup::init(args, &sources),
        Command::Join(args) => setup::join(args, &sources),
        Command::Doctor(args) => doctor::execute(&args, sources),
        Command::Run(args) => {
            node::run(Sources { file: Some(args.config), roles: args.roles, ..sources })
        }
        Command::CheckConfig { file, no_files } => {
            check_config(&Sources { file: Some(file), ..sources }, no_files)
        }
        Command::Import { file } => migration::import(&file, sources),
        Command::Cluster(command) => cluster::execute(command, sources),
        Command::Room(command) => room::execute(command, sources),
        Command::Recording(command) => recording::execute(command, sources),
        Command::DecodeThumbnails => Ok(::recording::thumbnail::decoder::serve()?),
        Command::RunConfined { allow_files, video, memory_bytes, program, args } => {
            match ::transcode::sandbox::exec(memory_bytes, allow_files, video, &program, &args)? {}
        }
        Command::Key(command) => key::execute(command, sources),
        Command::Events(command) => events::execute(command, sources),
        Command::Token(command) => token::execute(command, sources),
        Command::Certs(command) => certs::execute(command, sources),
        Command::Shell(command) => shell::execute(&command),
    }
}

fn check_config(sources: &Sources, no_files: bool) -> anyhow::Result<()> {
    let config = Config::load(sources)?;
    let found = if no_files { config.conflicts() } else { config.preflight() };
    config.warnings().iter().for_each(|warning| eprintln!("warning: {warning}"));
    if !no_files {
        let unreadable = crate::setup::account::unreadable_files(&config);
        unreadable.iter().for_each(|warning| eprintln!("warning: {warning}"));
        config.ignored_keys().iter().for_each(|key| eprintln!("warning: {key}"));
    }
    if !found.is_empty() {
        return Err(Problems(found).into());
    }
    println!("ok");
    Ok(())
}

/// The environment, without variables that are not valid text.
fn environment() -> Vec<(String, String)> {
    let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    std::env::vars_os().filter_map(text).collect()
}

fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected section.key=value")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn command_line_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_takes_set() {
        for line in [
            "tidewater --set a.b=1 dev",
            "tidewater dev --set a.b=1 --demo",
            "tidewater run --config x --set a.b=1",
            "tidewater check-config x --set a.b=1",
            "tidewater cluster status --json --set a.b=1",
            "tidewater room show live/c --set a.b=1",
            "tidewater key create live/c --set a.b=1",
            "tidewater events export --since 24h --set a.b=1",
            "tidewater certs init --dir d --set a.b=1",
        ] {
            let cli = Cli::try_parse_from(line.split(' ')).unwrap();
            assert_eq!(cli.set, [("a.b".to_owned(), "1".to_owned())], "{line}");
        }
    }

    #[test]
    fn wrong_arguments_are_usage_errors() {
        for line in ["tidewater dev --set hls.part", "tidewater run", "tidewater dev --edges 0"] {
            let error = Cli::try_parse_from(line.split(' ')).unwrap_err();
            assert_eq!(error.exit_code(), i32::from(USAGE), "{line}");
        }
    }
}
