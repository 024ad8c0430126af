//! Restreaming: pushes the streams of rooms at home here to other servers.
//!
//! In: the targets of each room, from its records in the control plane and from its push. Out: one task a target
//! ([`target`]), which reads the room's feed as a viewer does, so that a target can hold up neither the room nor another
//! target.
//!
//! Does not transcode, and keeps nothing of what a target missed.

mod destination;
mod metrics;
mod mux;
mod reader;
mod rtmp_push;
mod srt_push;
mod target;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use cluster::Client;
use rtmp::url::{StreamUrl, UrlError};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;
use transport::outbound::Outbound;
use wire::contribute::PushDetails;
use wire::control::{Record, RecordKind, RecordValue};

pub(crate) use self::destination::Destination;
use self::destination::is_loopback;
pub(crate) use self::metrics::Metrics;
use crate::room::task_status::Records;
use crate::room::{Room, State};

/// Most targets of a room; a further one is refused.
pub const MAX_TARGETS: u16 = 16;

/// A server that a room's stream is pushed to, as its record has it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The rendition that is pushed in place of the stream itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rendition: Option<String>,
    /// Whether H.265 is sent as codec 12, and not by its FourCC.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hevc_as_codec_12: bool,
    /// Whether this cluster accepts it as a publisher: nginx-rtmp's way to copy a stream to another app.
    #[serde(skip)]
    may_return: bool,
}

impl std::fmt::Debug for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Target").field("url", &self.shown()).finish_non_exhaustive()
    }
}

impl Target {
    /// The target behind this URL, whose last part is the stream key unless there is a `key`.
    ///
    /// # Errors
    /// [`UrlError`] if it cannot be pushed to.
    pub fn new(url: &str, key: Option<&str>) -> Result<Self, UrlError> {
        Server::parse(url, key)?;
        Ok(Self {
            url: url.to_owned(),
            key: key.map(str::to_owned),
            rendition: None,
            hevc_as_codec_12: false,
            may_return: false,
        })
    }

    /// The target in a record; none if a later build wrote what this one does not understand.
    #[must_use]
    pub fn from_record(record: &Record) -> Option<Self> {
        let target: Self = serde_json::from_slice(&record.value.0).ok()?;
        target.server().ok().map(|_| target)
    }

    /// Whether a target among the records of a room takes the rendition `name`.
    pub(crate) fn wants(records: &[Record], name: &str) -> bool {
        let targets = records.iter().filter(|record| record.kind == RecordKind::TARGET);
        targets
            .filter_map(Self::from_record)
            .any(|target| target.rendition.as_deref() == Some(name))
    }

    /// The value of its record.
    #[must_use]
    pub fn to_value(&self) -> RecordValue {
        let json = serde_json::to_vec(self).expect("a struct of strings has a JSON form");
        RecordValue(json.into())
    }

    /// The URL without its key.
    #[must_use]
    pub fn shown(&self) -> String {
        match self.server() {
            Ok(Server::Rtmp(url)) => url.shown(),
            Ok(Server::Srt(url)) => url.shown(),
            Err(_) => String::new(),
        }
    }

    /// Whether it is pushed to over SRT.
    #[must_use]
    pub fn is_srt(&self) -> bool {
        matches!(self.server(), Ok(Server::Srt(_)))
    }

    fn server(&self) -> Result<Server, UrlError> {
        Server::parse(&self.url, self.key.as_deref())
    }
}

/// The address of a target.
enum Server {
    Rtmp(StreamUrl),
    Srt(srt::Url),
}

impl Server {
    /// For SRT, `key` is the stream ID.
    fn parse(url: &str, key: Option<&str>) -> Result<Self, UrlError> {
        match StreamUrl::parse(url, key) {
            _ if srt::Url::has_scheme(url) => {
                srt::Url::parse(url, key).map(Self::Srt).map_err(UrlError::Other)
            }
            Err(UrlError::Scheme) => {
                Err(UrlError::Other("it must begin with rtmp://, rtmps:// or srt://"))
            }
            parsed => parsed.map(Self::Rtmp),
        }
    }
}

/// Pushes the rooms at home here to their targets.
#[derive(Debug)]
pub(crate) struct Forwarder {
    client: Client,
    outbound: Outbound,
    metrics: Metrics,
}

/// A target that is served. Dropped, its connection is closed at once.
struct Running {
    target: Target,
    /// Cancelled when the target is removed: the server is told that the stream is over.
    removed: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl Forwarder {
    pub(crate) fn new(client: Client, outbound: Outbound, metrics: Metrics) -> Arc<Self> {
        Arc::new(Self { client, outbound, metrics })
    }

    /// Starts and ends tasks as the room's records and publishers change.
    pub(crate) async fn follow(self: &Arc<Self>, room: &Room, mut records: Records) {
        let mut running: BTreeMap<String, Running> = BTreeMap::new();
        let mut ending: Vec<Running> = Vec::new();
        let (mut facts, mut has_records) = (room.watch_facts(), false);
        loop {
            tokio::select! {
                Ok(()) = records.changed() => has_records = true,
                Ok(()) = facts.changed(), if has_records => {}
                else => return,
            }
            let (details, is_live) = {
                let facts = facts.borrow_and_update();
                (Arc::clone(&facts.details), facts.state == State::Live)
            };
            let mut wanted = recorded_targets(room, &records.borrow_and_update());
            // A copy in another app has its own grace period, and its back-end awaits the end.
            wanted.extend(targets_of_push(&details).filter(|(_, it)| is_live || !it.may_return));
            ending.retain(|old| !old.task.is_finished());
            let is_gone = |id: &String, old: &mut Running| wanted.get(id) != Some(&old.target);
            for (_, old) in running.extract_if(.., is_gone) {
                old.removed.cancel();
                ending.push(old);
            }
            for (id, target) in wanted {
                if let Entry::Vacant(place) = running.entry(id) {
                    let started = self.start(room, place.key(), target);
                    place.insert(started);
                }
            }
        }
    }

    fn start(self: &Arc<Self>, room: &Room, id: &str, target: Target) -> Running {
        let removed = CancellationToken::new();
        let task = target::Task {
            forwarder: Arc::clone(self),
            feed: room.feed().clone(),
            renditions: Arc::clone(room.renditions()),
            target: target.clone(),
            status: room.statuses().add(RecordKind::TARGET, id),
            removed: removed.clone(),
        };
        let span = tracing::info_span!("target", room = %room.id(), target = id);
        let task = tokio::spawn(tracing::Instrument::instrument(task.run(), span));
        Running { target, removed, task: AbortOnDropHandle::new(task) }
    }

    fn encoder(&self, target: &Target) -> String {
        let agent =
            if target.may_return { "Tidewater".to_owned() } else { self.client.user_agent() };
        format!("FMLE/3.0 (compatible; {agent})")
    }
}

fn recorded_targets(room: &Room, records: &[Record]) -> BTreeMap<String, Target> {
    let targets = records.iter().filter(|record| record.kind == RecordKind::TARGET);
    let read = |record: &Record| {
        let target = Target::from_record(record);
        if target.is_none() {
            warn!(room = %room.id(), target = record.id, "target cannot be read");
        }
        Some((record.id.clone(), target?))
    };
    targets.filter_map(read).collect()
}

/// Their IDs are a number and the URL, apart by a space: the API has no record to take the URL from.
fn targets_of_push(details: &PushDetails) -> impl Iterator<Item = (String, Target)> {
    let numbered = details.targets.iter().take(MAX_TARGETS.into()).zip(1..);
    numbered.filter_map(|((url, key), number)| {
        let mut target = Target::new(url, key.as_deref()).ok()?;
        target.may_return =
            matches!(target.server(), Ok(Server::Rtmp(url)) if is_loopback(&url.host));
        Some((format!("push-{number} {}", target.shown()), target))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_survives_its_record_and_hides_its_key() {
        let target = Target::new("rtmps://host/app/", Some("s3cret")).unwrap();
        let value = target.to_value();
        assert_eq!(value.0, r#"{"url":"rtmps://host/app/","key":"s3cret"}"#);
        let (kind, id) = (RecordKind::TARGET, "a".to_owned());
        let mut record = Record { kind, id, value, until_unix_s: 0 };
        assert_eq!(Target::from_record(&record), Some(target.clone()));
        assert_eq!(format!("{target:?}"), "Target { url: \"rtmps://host/app\", .. }");
        record.value = RecordValue(r#"{"url":"srt://host"}"#.into());
        assert_eq!(Target::from_record(&record), None);
    }
}
