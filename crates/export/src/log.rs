//! The event store of this node as a log, and the cursors that are kept in it.

use std::ops::Range;

use events::Store;
use serde::{Deserialize, Serialize};
use wire::NodeId;
use wire::events::{Detail, LogOffset, LogRequest, Name, Refusal, Request, Response};

use crate::row::Row;
use crate::{Error, Result};

/// Progress of a job.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// All before it is done.
    pub(crate) done: LogOffset,
    /// The batch after that, which may be done in part.
    pub(crate) pending: Option<Batch>,
    /// The text that it was loaded from.
    #[serde(skip)]
    stored: Detail,
}

/// A range of the log that is fixed before it is written, so that every attempt writes the same.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub(crate) end: LogOffset,
    pub(crate) name: String,
    /// The node that works on it, and the end of its lease.
    pub(crate) node: NodeId,
    pub(crate) leased_until_ms: u64,
}

#[derive(Clone)]
pub(crate) struct Log {
    pub(crate) store: Store,
    pub(crate) node: NodeId,
}

impl Log {
    pub(crate) async fn load(&self, name: &str) -> Result<Cursor> {
        match self.ask(LogRequest::Load(Name::clip(name))).await? {
            Response::State(stored) if stored.is_empty() => Ok(Cursor::default()),
            Response::State(stored) => {
                Ok(Cursor { stored: stored.clone(), ..serde_json::from_str(stored.as_str())? })
            }
            _ => Err(unexpected()),
        }
    }

    /// Returns false if another node has changed the cursor since it was loaded.
    pub(crate) async fn save(&self, name: &str, cursor: &mut Cursor) -> Result<bool> {
        let state = Detail::clip(&serde_json::to_string(cursor)?);
        let expected = std::mem::replace(&mut cursor.stored, state.clone());
        Ok(self.ask(LogRequest::Save { name: Name::clip(name), expected, state }).await?
            == Response::Changed(1))
    }

    pub(crate) async fn offset(&self, request: LogRequest) -> Result<LogOffset> {
        match self.ask(request).await? {
            Response::Offset(offset) => Ok(offset),
            _ => Err(unexpected()),
        }
    }

    /// Reads a range, page by page.
    pub(crate) async fn read(
        &self,
        mut range: Range<LogOffset>,
        page: fn(Range<LogOffset>) -> LogRequest,
    ) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        loop {
            let Response::Records(records) = self.ask(page(range.clone())).await? else {
                return Err(unexpected());
            };
            match records.last().map(|record| record.cursor) {
                None => return Ok(rows),
                Some(last) if last.is_event => range.start.event = last.id,
                Some(last) => range.start.gift = last.id,
            }
            rows.extend(records.into_iter().map(Row::from));
        }
    }

    async fn ask(&self, request: LogRequest) -> Result<Response> {
        Ok(self.store.handle(&self.node, Request::Log(request)).await?)
    }
}

fn unexpected() -> Error {
    Refusal::Invalid("unexpected response from the event store".to_owned()).into()
}
