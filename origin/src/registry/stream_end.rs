//! The room record that a stream has ended, which outlives its home.
//!
//! A subscriber that is cut off when a stream ends keeps a copy that looks live. If the home then dies, only this
//! record stops the next home from continuing that copy.

use std::time::Duration;

use cluster::Client;
use media::manifest::Status;
use serde::{Deserialize, Serialize};
use tracing::debug;
use wire::RoomId;
use wire::control::{Record, RecordKind, RecordValue};
use wire::links::within;

use super::handoff::age_by_date_ms;
use super::takeover::candidates::CUT_OFF_MS;
use crate::room::{Past, Room};

const RECORD_ID: &str = "end";
/// Lifetime of the record. A room without members is released a minute after its end, and then has no donors.
const LIFETIME_S: u64 = 3_600;
/// Time limit for reading it, before the allowance for distance. A returning publisher waits meanwhile.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// The value of a record of the kind [`RecordKind::STREAM_END`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamEnd {
    /// The epoch in which the stream ended. A later stream has a later one.
    epoch: u64,
}

impl StreamEnd {
    /// None if a later build wrote what this one cannot read.
    #[must_use]
    pub fn from_record(record: &Record) -> Option<Self> {
        serde_json::from_slice(&record.value.0).ok()
    }
}

/// Waits until the room's stream has ended, and then stores that unless there is no other node.
pub(super) async fn store_when_ended(client: &Client, room: &Room) {
    let mut facts = room.watch_facts();
    let has_ended = || room.feed().announced().status() == Status::Ended;
    if facts.wait_for(|it| !it.has_stream() && has_ended()).await.is_err() {
        return;
    }
    // Older control nodes refuse the record.
    let is_upgraded =
        client.facts().borrow().as_ref().is_some_and(|it| it.is_upgraded_to(base::Release::V0_3));
    if !is_upgraded || client.nodes().borrow().nodes.len() < 2 {
        return;
    }
    let end = StreamEnd { epoch: room.epoch().0 };
    let value = serde_json::to_vec(&end).ok().map(|json| RecordValue(json.into()));
    let (kind, until_s) = (RecordKind::STREAM_END, base::clock::unix_s() + LIFETIME_S);
    // Boxed: every open room holds this future.
    let storing = Box::pin(client.set_record_until(room.id(), kind, RECORD_ID, value, until_s, 1));
    storing.await.unwrap_or_else(|error| debug!(%error, "end of the stream not recorded"));
}

/// Whether `past` is of a stream that is known to have ended. An ordinary failover does not wait for the response.
pub(super) async fn has_ended(client: &Client, room: &RoomId, past: &Past) -> bool {
    if is_recent(past, base::clock::unix_ms()) {
        return false;
    }
    let patience = || client.patience(READ_TIMEOUT);
    let read = within(READ_TIMEOUT, patience, client.records(room, RecordKind::STREAM_END, 0));
    let records = read.await.ok().and_then(Result::ok).unwrap_or_default();
    let mut ends = records.iter().filter_map(StreamEnd::from_record);
    ends.any(|end| past.manifest.head().epoch.0 <= end.epoch)
}

/// Whether the last part is as young as in an ordinary failover, both by the donor's report and by its date. A donor
/// that was frozen has only just read that part from its socket, and the date depends on another node's clock.
fn is_recent(past: &Past, unix_ms: u64) -> bool {
    let by_date_ms = age_by_date_ms(&past.manifest, past.manifest.head().msn, unix_ms);
    past.age_ms.max(by_date_ms.unwrap_or(0)) < CUT_OFF_MS
}

#[cfg(test)]
mod tests {
    use media::codec::Codec;
    use media::manifest::{
        Config, Entry, Epoch, Header, Manifest, Msn, PartEnd, PartNumber, SegmentOpen, TrackTimes,
    };
    use media::track::{Params, Track, TrackId};

    use super::*;

    const END_MS: u64 = 1_795_300_000_000;

    /// One part of 200 ms, which ends at [`END_MS`].
    fn manifest() -> Manifest {
        let (epoch, msn, part) = (Epoch(1), Msn(0), PartNumber(0));
        let at = |ticks| TrackTimes { video: Some(ticks), audio: None };
        let video = Track {
            id: TrackId::Video,
            codec: Codec::Avc,
            timescale: 90_000,
            config: [1].as_slice().into(),
            params: Params::Video { width: 16, height: 16 },
        };
        let mut manifest = Manifest::new(Header {
            epoch,
            generation: 1,
            render_version: 1,
            constants: None,
            bandwidth_bps: 0,
            average_bandwidth_bps: 0,
            frame_rate_milli: None,
        });
        for entry in [
            Entry::Config(Config { id: 1, tracks: vec![video] }),
            Entry::Open(SegmentOpen {
                msn,
                epoch,
                config: 1,
                discontinuity: false,
                pdt_ms: END_MS - 200,
                start: at(0),
                first_part: part,
            }),
            Entry::Part(PartEnd {
                msn,
                part,
                frames_end: 6,
                duration: 18_000,
                independent: true,
                end: at(18_000),
            }),
        ] {
            manifest.apply(&entry).unwrap();
        }
        manifest
    }

    #[test]
    fn past_is_recent_only_by_both_its_reported_age_and_its_date() {
        for (case, reported_ms, unix_ms, expected) in [
            ("failover with an election", 3_000, END_MS + 3_000, true),
            ("just below the limit", CUT_OFF_MS - 1, END_MS + CUT_OFF_MS - 1, true),
            ("donor was cut off", 8_000, END_MS + 8_000, false),
            ("donor was frozen", 10, END_MS + CUT_OFF_MS, false),
            ("donor was cut off, and this clock is behind", 8_000, END_MS - 500, false),
        ] {
            let past = Past::new(manifest(), reported_ms);
            assert_eq!(is_recent(&past, unix_ms), expected, "{case}");
        }
    }
}
