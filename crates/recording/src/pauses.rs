//! The times in which recording of a room was switched off.
//!
//! They are a room record, so every recorder keeps out of them, and a recording can tell them from lost media.

use cluster::Client;
use serde::{Deserialize, Serialize};
use wire::RoomId;
use wire::control::{NEVER_EXPIRES, RecordKind, RecordValue};

/// Pauses in the record; older ones leave it.
const MAX_PAUSES: usize = 16;
/// Time for which the record outlives its last pause.
const KEPT_S: u64 = 7 * 86_400;
/// The end of a pause that has none yet.
pub(crate) const OPEN: u64 = u64::MAX;

/// A time without recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// Its start.
    pub from_ms: u64,
    /// Its end.
    pub until_ms: u64,
    /// The room was switched off, not just left unselected: nothing of this time may be recorded afterwards.
    pub is_explicit: bool,
}

/// What is set for a room.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Switch {
    pub(crate) enabled: Option<bool>,
    pub(crate) pauses: Vec<Pause>,
}

impl Switch {
    /// As of `revision` or later.
    pub(crate) async fn read(
        client: &Client,
        room: &RoomId,
        revision: u64,
    ) -> Result<Self, cluster::Error> {
        Ok(Self::of(&client.all_records(room, revision).await?))
    }

    pub(crate) fn of(records: &[wire::control::Record]) -> Self {
        let value = |kind| records.iter().find(|record| record.kind == kind).map(|it| &it.value);
        Self {
            enabled: value(RecordKind::RECORDING).map(|value| value.0[..] == [1]),
            pauses: value(RecordKind::RECORDING_PAUSES).and_then(decode).unwrap_or_default(),
        }
    }

    /// The pauses after a change of the switch; none if they stay as they are.
    pub(crate) fn pauses_after(
        &self,
        enabled: Option<bool>,
        is_selected: bool,
        now_ms: u64,
    ) -> Option<Vec<Pause>> {
        let was_on = self.enabled.unwrap_or(is_selected);
        let is_explicit = self.enabled == Some(false);
        let mut pauses = self.pauses.clone();
        let open = pauses.pop_if(|last| last.until_ms == OPEN).filter(|_| !was_on);
        let from_ms = open.map_or(pauses.last().map_or(0, |last| last.until_ms), |it| it.from_ms);
        pauses.push(match (was_on, enabled.unwrap_or(is_selected)) {
            (true, false) => {
                Pause { from_ms: now_ms, until_ms: OPEN, is_explicit: enabled.is_some() }
            }
            (false, true) => Pause { from_ms, until_ms: now_ms, is_explicit },
            (false, false) if is_explicit && enabled.is_none() => {
                Pause { from_ms, until_ms: now_ms, is_explicit }
            }
            _ => return None,
        });
        Some(pauses.split_off(pauses.len().saturating_sub(MAX_PAUSES)))
    }

    /// The time before which nothing more may be recorded.
    pub(crate) fn resumed_ms(&self) -> Option<u64> {
        let ended = self.pauses.iter().filter(|pause| pause.is_explicit && pause.until_ms != OPEN);
        ended.map(|pause| pause.until_ms).max()
    }
}

/// The value of the record, and its last second.
pub(crate) fn record(pauses: &[Pause]) -> (RecordValue, u64) {
    let value = postcard::to_vec(pauses).expect("numbers can be encoded");
    let ended = pauses.last().filter(|last| last.until_ms != OPEN);
    (RecordValue(value.into()), ended.map_or(NEVER_EXPIRES, |last| last.until_ms / 1000 + KEPT_S))
}

/// Reads the value of the record.
#[must_use]
pub fn decode(value: &RecordValue) -> Option<Vec<Pause>> {
    postcard::from_bytes(&value.0).ok()
}
