//! Planned restarts: those that an operator requests through the cluster, and how alerts tell any from a crash.
//!
//! A process that was told to stop leaves a mark in the data folder, which the next one takes. A crash leaves none, and
//! neither does a folder that is lost with its container.

use std::{io, os::unix::process::CommandExt as _, path::Path, process::Command};

use cluster::facts::{RESTART, Restart};
use meter::Meter as _;
use prometheus::Registry;

/// The file that is the mark, in the data folder.
const MARK: &str = "stopped";

/// Resolves when an operator requests a restart of this process.
pub(crate) async fn requested(client: &cluster::Client) {
    let own = Restart { node: client.node().clone(), incarnation: client.incarnation() };
    let mut facts = client.facts();
    let is_requested = |facts: &cluster::facts::Facts| facts.get(RESTART) == Ok(Some(own.clone()));
    if facts.wait_for(|facts| facts.as_deref().is_some_and(is_requested)).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Replaces this process by a new one with the same arguments and process ID, so that no service manager is needed.
/// Returns only if that fails.
pub(crate) fn execute_again() -> io::Error {
    // A package upgrade may have unlinked the file; a restart must not change the release.
    let program = std::env::current_exe().ok().filter(|program| program.exists());
    let mut arguments = std::env::args_os();
    telemetry::stderr::flush();
    Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()))
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .exec()
}

/// Takes the mark and shows as a metric whether there was one.
///
/// # Errors
/// If the metric is registered already: a mistake in this crate.
pub(crate) fn note_start(data: &Path, registry: &Registry) -> anyhow::Result<()> {
    let gauge = registry.gauge(
        "tidewater_node_planned_start",
        "1 if the previous process shut down cleanly; 0 after a crash and on the first start",
    )?;
    let was_planned = std::fs::remove_file(data.join(MARK)).is_ok();
    gauge.set(i64::from(was_planned));
    Ok(())
}

/// Leaves the mark: everything has ended because it was told to.
pub(crate) fn note_stop(data: &Path) {
    let written: io::Result<()> = std::fs::write(data.join(MARK), "");
    if let Err(error) = written {
        tracing::warn!(%error, "planned stop not noted; alerts will take it for a crash");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_is_planned_after_clean_stop() {
        let folder = tempfile::tempdir().unwrap();
        let planned = || {
            let registry = Registry::new();
            note_start(folder.path(), &registry).unwrap();
            registry.gather()[0].get_metric()[0].get_gauge().get_value()
        };
        assert_eq!(planned(), 0.0, "the first start");
        note_stop(folder.path());
        assert_eq!(planned(), 1.0);
        assert_eq!(planned(), 0.0, "after a crash");
    }
}
