//! The client's side of room records.
//!
//! Records hold bans and switches, so a read that is not known to be current is an error, never an empty list.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use wire::control::{
    ClusterStatus, NEVER_EXPIRES, NodeInfo, NodeState, Playout, Record, RecordKind, RecordUsage,
    RecordValue, Refusal, Request, Response, Roles, Source,
};
use wire::{NodeId, RoomId};

use super::link::{Recipient, Target};
use super::{Client, Shared};
use crate::Error;
use crate::command::RECORDS_FORMAT;
use crate::record_space::RecordSpace;
use crate::state::MAX_RECORDS_BYTES;

/// Pause before a control node that lags is asked again.
const LAG_PAUSE: Duration = Duration::from_millis(50);
/// Number of times it is asked before the read fails.
const MAX_LAG_READS: usize = 20;
/// Time limit for a connection to one of several control nodes.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which the members of the Raft group are not requested again.
const SUPPORT_LIFE: Duration = Duration::from_secs(5);
/// Interval at which a control node reports the space that records take.
const SPACE_INTERVAL: Duration = Duration::from_secs(1);

/// A Raft group with a member of a release without records.
#[derive(Debug, Clone)]
struct MixedGroup {
    older: NodeId,
    /// The members that are up and know records.
    newer: Vec<Target>,
}

/// The last result of [`Client::mixed_group`], with its time and the revision of the node table.
#[derive(Debug, Default)]
pub(super) struct SupportCache(Mutex<Option<(Instant, u64, Option<MixedGroup>)>>);

impl Client {
    /// Sets or, without a value, removes a record that stays until it is removed. A new one is refused if the room has
    /// `most` of this kind. Homes of the room hear of it by their watch.
    ///
    /// # Errors
    /// [`Error::Refused`] if it is over a limit, or with `Conflict` while a member of the Raft group runs a
    /// release that does not know records; [`Error::TimedOut`].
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
        if let Some(node) = self.node_without_records().await? {
            return Err(Refusal::Conflict(format!(
                "control node {node} runs an older release that does not support this; upgrade it first"
            ))
            .into());
        }
        let (room, id) = (room.clone(), id.to_owned());
        let request = Request::SetRecord { room, kind, id, value, until_unix_s, most };
        self.request_done(request, "set record").await
    }

    /// The records of a room that are of this kind, by id, as of `revision` or later.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no control node answers; [`Error::Refused`] with `Unavailable` if it stays behind
    /// `revision`.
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

    /// Whether the room is known to have no source, or a playout that is not due. The list of sources may lag behind a
    /// removal, and a room that is opened again in that time replaces its ended stream before viewers have seen the end.
    pub async fn lacks_source(&self, room: &RoomId) -> bool {
        let Ok(records) = self.records(room, RecordKind::SOURCE, 0).await else { return false };
        let playout = Source::from_records(&records).as_ref().and_then(Playout::from_source);
        records.is_empty() || playout.is_some_and(|it| !it.is_due(base::clock::unix_ms()))
    }

    /// As [`Self::records`], of all kinds.
    ///
    /// # Errors
    /// As [`Self::records`].
    pub async fn all_records(&self, room: &RoomId, revision: u64) -> Result<Vec<Record>, Error> {
        let (link, mixed) = (&self.shared.link, self.mixed_group().await?);
        // No record can be set while a member does not know them.
        if mixed.as_ref().is_some_and(|group| group.newer.is_empty()) {
            return Ok(Vec::new());
        }
        for _ in 0..MAX_LAG_READS {
            let request = Request::Records { room: room.clone() };
            let response = match &mixed {
                None => link.request(request, Recipient::LeaderFirst).await?,
                Some(group) => self.request_any(&group.newer, request, 0).await?,
            };
            let Response::Records { revision: known, records } = response else {
                return Err(Error::Unexpected { request: "records" });
            };
            if known >= revision {
                return Ok(records);
            }
            sleep(LAG_PAUSE).await;
        }
        // The next read goes to another control node.
        let lagging = link.target(Recipient::LeaderFirst);
        let why = format!("control node {} has not reached revision {revision}", lagging.0);
        Err(Refusal::Unavailable(link.note_failure(&lagging, why)).into())
    }

    /// Up to `limit` rooms after `after` that have records. Fewer than asked for means no more.
    ///
    /// # Errors
    /// [`Error::Refused`] with `Unavailable` if no control node that supports this answers.
    pub async fn record_usage(
        &self,
        after: Option<&RoomId>,
        limit: u16,
    ) -> Result<Vec<RecordUsage>, Error> {
        let (link, request) =
            (&self.shared.link, Request::RecordUsage { after: after.cloned(), limit });
        let first = link.target(Recipient::LeaderFirst);
        let mut targets = link.targets();
        targets.retain(|(node, _)| *node != first.0);
        targets.insert(0, first);
        match self.request_any(&targets, request, RecordUsage::SINCE).await? {
            Response::RecordUsage(rooms) => Ok(rooms),
            _ => Err(Error::Unexpected { request: "record usage" }),
        }
    }

    /// A check that returns a warning while room records are near a limit. Only control nodes have one.
    pub fn record_space_check(&self) -> impl Fn() -> Option<String> + use<> {
        let view = self.shared.link.local(self.node()).map(|core| Arc::clone(&core.view));
        move || view.as_ref()?.record_space(RecordSpace::warning)
    }

    /// A member of the Raft group whose release cannot even read a request about records.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if there may be one and no control node answers.
    pub async fn node_without_records(&self) -> Result<Option<NodeId>, Error> {
        Ok(self.mixed_group().await?.map(|group| group.older))
    }

    /// Any node may register with the control role, so the node table alone does not tell whether it has a say.
    async fn mixed_group(&self) -> Result<Option<MixedGroup>, Error> {
        let table = Arc::clone(&self.shared.nodes.borrow());
        if !table.nodes.values().any(is_older_control) {
            return Ok(None);
        }
        let cache = &self.shared.record_support.0;
        if let Some((since, revision, group)) = &*cache.lock()
            && since.elapsed() < SUPPORT_LIFE
            && *revision == table.revision
        {
            return Ok(group.clone());
        }
        let group = MixedGroup::of(&self.status().await?);
        *cache.lock() = Some((Instant::now(), table.revision, group.clone()));
        Ok(group)
    }

    /// The first positive response among `targets` that speak wire version `since`; each is asked once.
    async fn request_any(
        &self,
        targets: &[Target],
        request: Request,
        since: u16,
    ) -> Result<Response, Error> {
        let (link, mut last) = (&self.shared.link, String::new());
        for target @ (node, address) in targets {
            let response = async {
                let links = link.links();
                if link.local(node).is_none() {
                    let peer =
                        links.within(node, DIAL_TIMEOUT, links.get(node, *address)).await??;
                    if peer.version() < since {
                        let why = "it runs an older release; upgrade it first".to_owned();
                        return Ok(Err(Refusal::Unavailable(why)));
                    }
                }
                link.attempt(target, request.clone()).await
            };
            last = match response.await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(refusal)) => format!("control node {node}: {refusal}"),
                Err(error) => format!("control node {node}: {error}"),
            };
        }
        Err(Refusal::Unavailable(last).into())
    }
}

impl MixedGroup {
    fn of(status: &ClusterStatus) -> Option<Self> {
        let is_member =
            |node: &&NodeInfo| status.members.iter().any(|member| member.node == node.spec.id);
        let members = || status.nodes.iter().map(|node| &node.info).filter(is_member);
        let older = members().find(|node| is_older_control(node))?.spec.id.clone();
        let newer =
            members().filter(|node| !is_older_control(node) && node.state != NodeState::Down);
        let newer = newer.map(|node| (node.spec.id.clone(), node.spec.addr)).collect();
        Some(Self { older, newer })
    }
}

fn is_older_control(node: &NodeInfo) -> bool {
    node.spec.roles.has(Roles::CONTROL) && node.spec.versions.log < u16::from(RECORDS_FORMAT)
}

/// Exports and logs the space that records take. Returns at once on a node without the control role.
pub(super) async fn report_space(shared: Arc<Shared>) {
    let Some(core) = shared.link.local(&shared.spec.id) else { return };
    let (metrics, mut has_warned) = (&shared.link.metrics, false);
    metrics.room_state_limit_bytes.set(MAX_RECORDS_BYTES as i64);
    loop {
        let warning = core.view.record_space(|space| {
            metrics.room_state_bytes.set(space.bytes as i64);
            metrics.full_rooms.set(space.full_rooms.len() as i64);
            space.warning()
        });
        if let (Some(why), false) = (&warning, has_warned) {
            tracing::warn!(why, "room state is nearly full");
        }
        has_warned = warning.is_some();
        sleep(SPACE_INTERVAL).await;
    }
}
