//! The client's side of room records.

use std::time::Duration;

use tokio::time::sleep;
use wire::RoomId;
use wire::control::{
    NEVER_EXPIRES, Record, RecordKind, RecordValue, Refusal, Request, Response, Roles,
};

use super::Client;
use super::link::Recipient;
use crate::Error;
use crate::command::RECORDS_FORMAT;

/// Pause before a control node that lags is asked again.
const LAG_PAUSE: Duration = Duration::from_millis(50);
/// Number of times it is asked before its answer is taken as it is.
const MAX_LAG_READS: usize = 20;

impl Client {
    /// Sets or, without a value, removes a record that stays until it is removed. A new one is refused if the room has
    /// `most` of this kind. Homes of the room hear of it by their watch.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is over a limit, or with `Conflict` while a control node runs a release that does not
    /// know records; [`Error::TimedOut`].
    pub async fn set_record(
        &self,
        room: &RoomId,
        kind: RecordKind,
        id: &str,
        value: Option<RecordValue>,
        most: u16,
    ) -> Result<(), Error> {
        self.set_record_until(room, kind, id, value, NEVER_EXPIRES, most).await
    }

    /// As [`Self::set_record`], for a record whose last second is `until_unix_s`.
    ///
    /// # Errors
    /// As [`Self::set_record`].
    pub async fn set_record_until(
        &self,
        room: &RoomId,
        kind: RecordKind,
        id: &str,
        value: Option<RecordValue>,
        until_unix_s: u64,
        most: u16,
    ) -> Result<(), Error> {
        if let Some(node) = self.node_without_records() {
            return Err(Refusal::Conflict(format!(
                "control node {node} runs an older release that does not support this; upgrade it first"
            ))
            .into());
        }
        let (room, id) = (room.clone(), id.to_owned());
        let request = Request::SetRecord { room, kind, id, value, until_unix_s, most };
        self.request_done(request, "set record").await
    }

    /// The records of a room that are of this kind, by id, as of `revision` or later: that of a change heard of by a
    /// [`RoomWatch`](super::RoomWatch), else 0.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no control node answers.
    pub async fn records(
        &self,
        room: &RoomId,
        kind: RecordKind,
        revision: u64,
    ) -> Result<Vec<Record>, Error> {
        let mut records = self.all_records(room, revision).await?;
        records.retain(|record| record.kind == kind);
        Ok(records)
    }

    /// As [`Self::records`], of all kinds.
    ///
    /// # Errors
    /// As [`Self::records`].
    pub async fn all_records(&self, room: &RoomId, revision: u64) -> Result<Vec<Record>, Error> {
        if self.node_without_records().is_some() {
            return Ok(Vec::new());
        }
        let mut reads = 0;
        loop {
            let request = Request::Records { room: room.clone() };
            let response = self.shared.link.request(request, Recipient::LeaderFirst).await?;
            let Response::Records { revision: known, records } = response else {
                return Err(Error::Unexpected { request: "records" });
            };
            reads += 1;
            if known >= revision || reads == MAX_LAG_READS {
                return Ok(records);
            }
            sleep(LAG_PAUSE).await;
        }
    }

    /// A control node of a release that could not even read a request about records.
    #[must_use]
    pub fn node_without_records(&self) -> Option<wire::NodeId> {
        let nodes = self.shared.nodes.borrow();
        let is_older = |node: &&wire::control::NodeInfo| {
            node.spec.roles.has(Roles::CONTROL)
                && node.spec.versions.log < u16::from(RECORDS_FORMAT)
        };
        nodes.nodes.values().find(is_older).map(|node| node.spec.id.clone())
    }
}
