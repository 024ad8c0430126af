//! Whether a process was started after one that stopped in order, so that alerts can tell a planned restart
//! from a crash.
//!
//! In: the data folder. Out: a mark in it, left by a process that was told to stop and taken by the next one.
//! A crash leaves none, and neither does a folder that is lost with its container.

use std::{io, path::Path};

use meter::Meter as _;
use prometheus::Registry;

/// The file that is the mark, in the data folder.
const MARK: &str = "stopped";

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
