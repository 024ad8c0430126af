//! Analytics of a node, out of the configuration: the tracker of an edge's viewers, and the export of a ledger node.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use audience::{Locator, Tracker};
use events::{Recorder, RecorderTask};
use export::{Exporter, ParquetFiles, Sink};
use recording::{chat::Message, library::Library};
use tokio::{sync::watch, task::JoinSet};

use super::Plan;
use super::ledger::Ledger;
use crate::{
    config::{Config, Role, sections::Export},
    telemetry::NodeMetrics,
};

/// Events of the tracker that wait for the store: all viewers of an edge may leave at once.
const QUEUE: usize = 250_000;
/// Time for which they are tried: streamers are paid by them.
const PATIENCE: Duration = Duration::from_secs(3600);

/// The parts that this node has.
pub(super) struct Analytics {
    pub(super) tracker: Option<Arc<Tracker>>,
    delivery: RecorderTask,
    tasks: JoinSet<()>,
}

impl Analytics {
    pub(super) fn start(
        plan: &Plan,
        config: &Config,
        ledger: &Ledger,
        library: Option<Arc<Library>>,
        metrics: &NodeMetrics,
    ) -> anyhow::Result<Self> {
        let (recorder, delivery) = Recorder::with_limits(ledger.client(), QUEUE, PATIENCE);
        let (mut tasks, mut tracker) = (JoinSet::new(), None);
        if plan.roles.contains(&Role::Edge) {
            let locator = config
                .analytics
                .locator()
                .map_err(anyhow::Error::msg)
                .context("analytics.mmdb")?
                .map(Arc::new);
            tasks.extend(locator.clone().map(Locator::follow));
            let settings = audience::Config {
                region: plan.region.clone(),
                interval: *config.analytics.interval,
                views: config.analytics.views,
                qoe: config.analytics.qoe,
                locator,
                emit: Box::new(move |event| recorder.emit(event)),
            };
            tracker = Some(Tracker::new(settings, &metrics.registry)?);
            tasks.extend(tracker.clone().map(Tracker::run));
        }
        let exporter = Exporter::new(ledger.store(), plan.id.clone(), &metrics.registry)?;
        if config.names_itself_for_ledger() {
            config.export.clickhouse().context("export.clickhouse.url")?;
        }
        tasks.spawn(export(exporter, config.export.clone(), library, ledger.keeper().is_open()));
        Ok(Self { tracker, delivery, tasks })
    }

    /// Sends the last sessions and sums. The export goes on from its cursors at the next start.
    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
        if let Some(tracker) = &self.tracker {
            tracker.finish().await;
        }
        self.delivery.finish().await;
    }
}

/// Exports while the store is open on this node.
async fn export(
    mut exporter: Exporter,
    export: Export,
    library: Option<Arc<Library>>,
    mut is_open: watch::Receiver<Option<bool>>,
) {
    let erase_every = *export.erasure_interval;
    while is_open.wait_for(|is_open| *is_open == Some(true)).await.is_ok() {
        if let Some(library) = &library {
            exporter.add(replays(Arc::clone(library)), None, erase_every);
            if export.parquet {
                let files = Sink::Parquet(ParquetFiles::new(library.store()));
                exporter.add(files, Some(*export.parquet_interval), erase_every);
            }
        }
        match export.clickhouse() {
            Ok(Some(table)) => {
                exporter.add(
                    Sink::ClickHouse(table),
                    Some(*export.clickhouse_interval),
                    erase_every,
                );
            }
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "export.clickhouse.url cannot be used"),
        }
        // An error ends the loop too.
        let _ = is_open.wait_for(|is_open| *is_open != Some(true)).await;
        exporter.clear();
    }
}

fn replays(library: Arc<Library>) -> Sink {
    Sink::Replays(Box::new(move |erasures| {
        let (library, users) =
            (Arc::clone(&library), Vec::from_iter(erasures.users().map(str::to_owned)));
        let is_erased =
            move |message: &Message| erasures.covers(&message.user, message.at_ms.cast_signed());
        Box::pin(async move { recording::chat::erase(&library, &users, is_erased).await })
    }))
}
