//! Sums of gifts: what both engines do alike with those of [`crate::schema`].
//!
//! In: answers of a transaction, columns of sums, results of the writer. Out: ids to add up, totals, and when the
//! writer adds up the next portion of the backlog.
//!
//! Gifts are added up in the transaction that stores them. Those of a store from before schema 3 follow in
//! portions between other transactions, so that no gift waits for all of them; until then totals read their rows.

use std::time::{Duration, Instant};

use wire::events::{GiftTotal, Name, Response};

use crate::query::{Engine, Query};
use crate::rows::{self, BadRow, Columns, signed, unsigned};
use crate::schema;

/// Gifts of a block: ids from the same multiple of it on. The statements have it as a number.
const BLOCK: i64 = 65_536;
/// Gifts of the backlog added up in one transaction: some ten milliseconds.
const PORTION: i64 = 5000;
/// Pause after a portion that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Interval of warnings while portions fail.
const WARN_EVERY: Duration = Duration::from_secs(600);
/// Interval of log lines about the rest of the backlog.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// Gifts from before schema 3, as `READ_BACKLOG` finds them.
struct Stored {
    /// The last gift that is in the sums.
    summed: i64,
    /// The last gift of all.
    last: i64,
}

impl Stored {
    /// The gifts of a block without sums: after the first id, up to the second.
    fn of_block(&self, block: i64) -> [i64; 2] {
        [self.summed.max(block * BLOCK - 1), self.last.min((block + 1) * BLOCK - 1)]
    }

    /// Number of gifts left after a portion that ends with `end`. Not 0: the last block is still to be completed.
    fn left(&self, end: Option<i64>) -> u64 {
        unsigned(self.last - end.unwrap_or(self.summed)).max(1)
    }
}

/// Whether [`add_portion`] has work to do.
pub(crate) async fn has_backlog<E: Engine>(engine: &E) -> Result<bool, E::Failure> {
    let query = Query::new(schema::READ_BACKLOG);
    Ok(engine.select(&query, |row| rows::optional(row, 2)).await?.pop().flatten().is_some())
}

/// Adds up a portion of the backlog and returns how many gifts are left. Needs a transaction.
pub(crate) async fn add_portion<E: Engine>(engine: &E) -> Result<u64, E::Failure> {
    let backlog = Query::new(schema::READ_BACKLOG);
    let backlog = engine.select(&backlog, |row| {
        let (summed, last) = (signed(rows::number(row, 0)?), signed(rows::number(row, 1)?));
        Ok((Stored { summed, last }, rows::optional(row, 2)?))
    });
    let Some((backlog, Some(block))) = backlog.await?.pop() else { return Ok(0) };
    let [start, end] = backlog.of_block(block);
    let portion = Query::new(schema::BACKLOG_PORTION).number(start).number(end).number(PORTION);
    let end = engine.select(&portion, |row| rows::optional(row, 0)).await?.pop().flatten();
    let changes = match end {
        Some(end) => vec![
            Query::new(schema::SUM_RANGE).number(start).number(end),
            Query::new(schema::WRITE_BACKLOG).number(end),
        ],
        None => vec![Query::new(schema::COMPLETE_BLOCK).number(block)],
    };
    engine.change(changes).await?;
    Ok(backlog.left(end))
}

/// Reads a row of [`schema::Totals`].
pub(crate) fn read(row: &impl Columns) -> Result<GiftTotal, BadRow> {
    Ok(GiftTotal {
        gift: Name::clip(&rows::text(row, 0)?),
        rows: rows::number(row, 1)?,
        count: rows::number(row, 2)?,
        value: value(rows::number(row, 3)?, rows::number(row, 4)?),
    })
}

/// A sum of values from its columns: `high` counts multiples of 2³².
fn value(high: u64, low: u64) -> u64 {
    high.saturating_mul(1 << 32).saturating_add(low)
}

/// Ids of the gifts that a transaction has stored.
pub(crate) fn stored<'a>(responses: impl Iterator<Item = &'a Response>) -> Vec<i64> {
    let id = |response: &Response| match response {
        Response::Gift { row, is_repeat: false } => Some(signed(row.id)),
        _ => None,
    };
    responses.filter_map(id).collect()
}

/// Time of the backlog's next portion.
pub(crate) struct Backlog {
    due: Option<Instant>,
    logged: Option<Instant>,
    warned: Option<Instant>,
}

impl Backlog {
    /// A backlog of unknown length.
    pub(crate) fn new() -> Self {
        Self { due: Some(Instant::now()), logged: None, warned: None }
    }

    /// Time until the next portion; none once all gifts are in the sums.
    pub(crate) fn wait(&self) -> Option<Duration> {
        self.due.map(|due| due.saturating_duration_since(Instant::now()))
    }

    /// Notes how many gifts are left after a portion, or why it failed.
    pub(crate) fn note(&mut self, left: Result<u64, String>) {
        let now = Instant::now();
        match left {
            Ok(0) => {
                if self.logged.is_some() {
                    tracing::info!("stored gifts summed");
                }
                self.due = None;
            }
            Ok(left) => {
                if self.logged.is_none_or(|logged| now - logged >= PROGRESS_EVERY) {
                    tracing::info!(left, "summing stored gifts; totals are slow until then");
                    self.logged = Some(now);
                }
                self.due = Some(now);
            }
            Err(why) => {
                if self.warned.is_none_or(|warned| now - warned >= WARN_EVERY) {
                    tracing::warn!(why, "cannot sum stored gifts; retrying");
                    self.warned = Some(now);
                }
                self.due = Some(now + RETRY_PAUSE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_ends_at_the_next_or_with_the_backlog() {
        let stored = Stored { summed: 70_000, last: 140_000 };
        assert_eq!(stored.of_block(1), [70_000, 131_071]);
        assert_eq!(stored.of_block(2), [131_071, 140_000]);
    }

    #[test]
    fn sums_saturate_at_64_bits() {
        assert_eq!(value(1, 5), (1 << 32) + 5);
        assert_eq!(value(u64::from(u32::MAX), 1 << 33), u64::MAX);
    }
}
