//! `tidewater dev` and `tidewater run`: the commands that stay.
//!
//! In: their arguments. Out: running nodes until a signal; stdout has the one line of `--json` or the
//! guide for a person, everything else goes to stderr.

use std::{io::Write as _, time::Duration};

use anyhow::Context as _;

use super::{DevArgs, migration};
use crate::{
    config::{Config, Sources},
    dev::{Dev, Options},
    run,
    shutdown::Signals,
    telemetry::Logs,
};

/// Time for threads to end after the work is done.
const LEFTOVER_TIME: Duration = Duration::from_millis(200);

/// Runs a whole cluster until a signal or a failure.
pub(super) fn dev(args: DevArgs, sources: Sources) -> anyhow::Result<()> {
    let sources = migration::dev_sources(args.from.as_deref(), sources)?;
    let config = Config::load(&sources)?;
    block_on(async {
        let logs = Logs::start(&config.log)?;
        run::warn_of_exposed_secrets(&config);
        let signals = Signals::listen().context("cannot listen for signals")?;
        let options = Options {
            data: args.data,
            edges: args.edges,
            demo: args.demo,
            sources: sources.clone(),
        };
        let dev = tokio::select! {
            dev = Dev::start(options) => dev?,
            () = signals.stop.cancelled() => return Ok(()),
        };
        let ready = if args.json {
            format!("{}\n", serde_json::to_string(dev.ports())?)
        } else {
            dev.ports().guide(args.demo)
        };
        say(&ready)?;
        let live = dev.config().clone();
        let failure = tokio::select! {
            () = signals.stop.cancelled() => None,
            failure = dev.failed() => Some(failure),
            () = run::reload_on_signal(&signals, &sources, &live, &logs, dev.nodes()) => None,
        };
        signals.stop.cancel();
        let grace = live.borrow().node.shutdown_grace;
        dev.stop(*grace).await;
        failure.map_or(Ok(()), Err)
    })
}

/// Runs one node until a signal or a failure.
pub(super) fn run(sources: Sources) -> anyhow::Result<()> {
    match block_on(run::run_once(sources))? {
        run::Next::Exit => Ok(()),
        run::Next::Restart => Err(crate::restart::execute_again()).context("cannot restart"),
    }
}

/// Runs `work` on threads of its own. What is left on them when it returns, as after a failed start, is
/// given [`LEFTOVER_TIME`] and then abandoned: a thread that waits must not keep the process, its ports
/// and its data folder.
fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.context("cannot start threads")?;
    let done = runtime.block_on(work);
    runtime.shutdown_timeout(LEFTOVER_TIME);
    done
}

/// Writes to stdout at once: the reader may be at the other end of a pipe.
fn say(text: &str) -> anyhow::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
        .context("cannot write to stdout")
}
