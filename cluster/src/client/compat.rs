//! Substitutes for what the watch of a control node before 0.3.0 lacks: records are read after each event about their
//! room, and sources are polled. Facts come with the response to this node's report, or, under a leader before 0.2.0,
//! from its settings.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;
use wire::RoomId;
use wire::control::{FactSheet, Record, Request, Response, WatchRequest};
use wire::version::{V0_1, V0_3};

use super::link::Target;
use super::{Client, Shared};
use crate::facts::{Facts, Source};
use crate::state::LINEAGE;

/// Interval of polls, and pause after a failed read.
const POLL: Duration = Duration::from_secs(1);

pub(super) fn without_records(request: WatchRequest) -> WatchRequest {
    match request {
        WatchRequest::SubscribeWithRecords { room } => WatchRequest::Subscribe { room },
        other => other,
    }
}

/// Reads a room's records until that succeeds.
pub(super) async fn read_records(client: &Client, room: &RoomId, revision: u64) -> Vec<Record> {
    loop {
        match client.all_records(room, revision).await {
            Ok(records) => return records,
            Err(error) => tracing::debug!(%room, %error, "room records not known yet"),
        }
        sleep(POLL).await;
    }
}

/// Keeps the sources up to date beside a watch at `target`, if its wire `version` needs that.
pub(super) async fn poll_sources(shared: &Shared, target: &Target, version: u16) -> Infallible {
    if !(V0_1..V0_3).contains(&version) {
        std::future::pending::<()>().await;
    }
    // No list has this digest, so the first response has the list.
    let mut digest = u64::MAX;
    loop {
        if let Ok(Ok(Response::Sources { digest: new, rooms })) =
            shared.link.attempt(target, Request::Sources { digest }).await
        {
            let revision = shared.sources.borrow().revision;
            shared.note_sources(revision, rooms);
            digest = new;
        }
        sleep(POLL).await;
    }
}

/// The facts of a leader that takes no reports.
pub(super) async fn read_facts(shared: &Shared, leader: &Target) -> Option<Facts> {
    let ask = async |request| shared.link.attempt(leader, request).await.ok()?.ok();
    let (Response::Settings(values), Response::Status(status)) =
        (ask(Request::Settings).await?, ask(Request::Status).await?)
    else {
        return None;
    };
    let restored = values.iter().find(|(name, _)| name == LINEAGE);
    let lineage = restored.and_then(|(_, id)| id.parse().ok()).unwrap_or(status.cluster);
    // An older leader names no lineage in its hello.
    if shared.link.links().endpoint().membership().lineage().is_some_and(|own| own != lineage) {
        return None;
    }
    let voters = status.members.into_iter().map(|member| (member.node, member.addr)).collect();
    Some(Facts::new(FactSheet { lineage, voters, values }, status.revision, Source::OlderLeader))
}
