//! Space on the disk of `node.data`, and the size of the stores, as metrics.
//!
//! In: their paths. Out: gauges, read anew for each answer of `/metrics`.

use std::path::{Path, PathBuf};

use prometheus::{
    IntGauge, IntGaugeVec, Opts, Registry,
    core::{Collector, Desc},
    proto::MetricFamily,
};

use crate::config::{Config, EventStore};

/// Registers the metrics.
///
/// # Errors
/// If they are registered already: a mistake in this crate.
pub(crate) fn register(config: &Config, registry: &Registry) -> anyhow::Result<()> {
    let data = config.node.data.clone();
    let mut stores = vec![("control", data.join("control.redb"))];
    if let EventStore::Sqlite(file) = &config.events.store {
        stores.push(("events", file.clone().unwrap_or_else(|| data.join("events.db"))));
    }
    registry.register(Box::new(meter::Detached::new(Disk::new(data, stores)?)))?;
    Ok(())
}

struct Disk {
    data: PathBuf,
    stores: Vec<(&'static str, PathBuf)>,
    free: IntGauge,
    size: IntGauge,
    store: IntGaugeVec,
}

impl Disk {
    fn new(data: PathBuf, stores: Vec<(&'static str, PathBuf)>) -> Result<Self, prometheus::Error> {
        let free = "Bytes available to this process on the disk of node.data";
        let size = "Size of the disk of node.data in bytes";
        let store = "Size of a store on this node in bytes: control or events";
        Ok(Self {
            data,
            stores,
            free: IntGauge::new("tidewater_disk_free_bytes", free)?,
            size: IntGauge::new("tidewater_disk_size_bytes", size)?,
            store: IntGaugeVec::new(Opts::new("tidewater_disk_store_bytes", store), &["store"])?,
        })
    }
}

impl Collector for Disk {
    fn desc(&self) -> Vec<&Desc> {
        [self.free.desc(), self.size.desc(), self.store.desc()].concat()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = Vec::new();
        if let Ok(disk) = rustix::fs::statvfs(&self.data) {
            self.free.set(gauge_value(disk.f_bavail.saturating_mul(disk.f_frsize)));
            self.size.set(gauge_value(disk.f_blocks.saturating_mul(disk.f_frsize)));
            families.extend([self.free.collect(), self.size.collect()].concat());
        }
        for (name, file) in &self.stores {
            if let Some(bytes) = store_bytes(file) {
                self.store.with_label_values(&[name]).set(gauge_value(bytes));
            }
        }
        families.extend(self.store.collect());
        families
    }
}

fn gauge_value(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// Size of a store with SQLite's write-ahead log beside it; none where there is no such store.
fn store_bytes(file: &Path) -> Option<u64> {
    let size = |path: &Path| std::fs::metadata(path).map(|file| file.len());
    let mut log = file.as_os_str().to_owned();
    log.push("-wal");
    Some(size(file).ok()? + size(Path::new(&log)).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_metrics_cover_stores() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name);
        std::fs::write(file("events.db"), [0; 5000]).unwrap();
        std::fs::write(file("events.db-wal"), [0; 30]).unwrap();
        let stores = vec![("control", file("control.redb")), ("events", file("events.db"))];
        let registry = Registry::new();
        registry.register(Box::new(Disk::new(folder.path().into(), stores).unwrap())).unwrap();
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        assert!(text.contains("tidewater_disk_store_bytes{store=\"events\"} 5030\n"), "{text}");
        assert!(!text.contains("store=\"control\""), "{text}");
        let value = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name));
            line.unwrap().trim().parse::<u64>().unwrap()
        };
        let (free, size) = (value("tidewater_disk_free_bytes"), value("tidewater_disk_size_bytes"));
        assert!(size > 0 && free <= size, "{free} of {size}");
    }
}
