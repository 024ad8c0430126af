//! Parquet files in the store of recordings: `tidewater-events/dt={day}/hour={hour}/events-{batch}.parquet`.
//!
//! A batch has one file for each hour of its rows. Written again, it replaces its own files.

use std::collections::BTreeMap;
use std::sync::Arc;

use store::Store;
use time::OffsetDateTime;
use tokio::task::spawn_blocking;
use wire::events::EventKind;

use crate::erasure::Erasures;
use crate::row::Row;
use crate::{Error, Result, parquet};

/// The folder of the export.
pub struct ParquetFiles(Store);

impl ParquetFiles {
    /// Beside the recordings of this store.
    #[must_use]
    pub fn new(recordings: &Store) -> Self {
        Self(recordings.sibling("tidewater-events"))
    }

    pub(crate) async fn write(&self, batch: &str, rows: Vec<Row>) -> Result<()> {
        let mut hours: BTreeMap<OffsetDateTime, Vec<Row>> = BTreeMap::new();
        for row in rows {
            let hour = OffsetDateTime::from_unix_timestamp(row.at_ms / 3_600_000 * 3_600);
            hours.entry(hour.unwrap_or(OffsetDateTime::UNIX_EPOCH)).or_default().push(row);
        }
        for (hour, rows) in hours {
            self.put(
                &format!("dt={}/hour={:02}", hour.date(), hour.hour()),
                &format!("events-{batch}.parquet"),
                rows,
            )
            .await?;
        }
        Ok(())
    }

    /// Reads every file, and replaces those with rows of these users. A damaged file does not hold up the rest.
    pub(crate) async fn erase(&self, erasures: Erasures) -> Result<()> {
        let (erasures, mut result) = (Arc::new(erasures), Ok(()));
        for day in self.0.folders("").await? {
            for hour in self.0.folders(&day).await? {
                let folder = format!("{day}/{hour}");
                for (name, _) in
                    self.0.objects(&folder).await?.iter().filter(|(name, _)| is_ours(name))
                {
                    result = result.and(self.erase_in(&folder, name, Arc::clone(&erasures)).await);
                }
            }
        }
        result
    }

    async fn erase_in(&self, folder: &str, name: &str, erasures: Arc<Erasures>) -> Result<()> {
        let key = format!("{folder}/{name}");
        let file = self.0.get(&key).await?;
        let kept = spawn_blocking(move || {
            if !parquet::decode(file.clone(), |name| name == "user" || name == "type")?.iter().any(
                |row| {
                    erasures.0.contains_key(&row.user) || row.kind == EventKind::MODERATION.name()
                },
            ) {
                return Ok(None);
            }
            let mut rows = parquet::decode(file, |_| true)?;
            Ok(erasures.apply(&mut rows).then_some(rows))
        });
        match kept.await?.map_err(|error| Error::Parquet(key.clone(), error))? {
            None => Ok(()),
            Some(rows) if rows.is_empty() => Ok(self.0.delete(&key).await?),
            Some(rows) => self.put(folder, name, rows).await,
        }
    }

    async fn put(&self, folder: &str, name: &str, rows: Vec<Row>) -> Result<()> {
        let key = format!("{folder}/{name}");
        let file = spawn_blocking(|| parquet::encode(rows))
            .await?
            .map_err(|error| Error::Parquet(key.clone(), error))?;
        self.0.check_space(file.len() as u64).await?;
        // Engines that read a whole folder fail at what an interrupted write has left.
        let name = name.to_owned();
        self.0.delete_staged(folder, move |staged| staged == name).await?;
        Ok(self.0.put(&key, vec![file]).await?)
    }
}

fn is_ours(name: &str) -> bool {
    name.starts_with("events-") && name.ends_with(".parquet")
}
