//! The client's side of pulled rooms: their list, and the name by which a cluster knows its own requests.

use std::collections::BTreeMap;

use tokio::sync::watch;
use wire::RoomId;
use wire::control::{PullMode, Request, Response};

use super::link::Recipient;
use super::{Client, Shared};
use crate::Error;

/// Digits of the cluster's id in [`Client::user_agent`].
const ID_DIGITS: usize = 16;

/// The rooms that have a source.
#[derive(Debug, Clone, Default)]
pub struct SourceList {
    pub(super) revision: u64,
    /// When each is pulled.
    pub rooms: BTreeMap<RoomId, PullMode>,
}

impl Shared {
    pub(super) fn note_sources(&self, revision: u64, rooms: Vec<(RoomId, PullMode)>) {
        self.sources.send_if_modified(|known| {
            let is_current = revision >= known.revision;
            if is_current {
                *known = SourceList { revision, rooms: rooms.into_iter().collect() };
            }
            is_current
        });
    }
}

impl Client {
    /// The rooms that have a source, kept up to date. Without a control plane the last list stands.
    #[must_use]
    pub fn watch_sources(&self) -> watch::Receiver<SourceList> {
        self.shared.sources.subscribe()
    }

    /// The rooms that have a source now.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no control node answers.
    pub async fn sources(&self) -> Result<BTreeMap<RoomId, PullMode>, Error> {
        let knows_nodes = !self.shared.nodes.borrow().nodes.is_empty();
        if !knows_nodes || self.node_without_records().await?.is_some() {
            return Ok(BTreeMap::new());
        }
        match self.shared.link.request(Request::Sources { digest: 0 }, Recipient::Any).await? {
            Response::Done => Ok(BTreeMap::new()),
            Response::Sources { rooms, .. } => Ok(rooms.into_iter().collect()),
            _ => Err(Error::Unexpected { request: "sources" }),
        }
    }

    /// This cluster's name for itself at servers that it pushes to or pulls from.
    #[must_use]
    pub fn user_agent(&self) -> String {
        let id = self.cluster().map(|cluster| cluster.to_string()).unwrap_or_default();
        format!("tidewater {id:.ID_DIGITS$}")
    }

    /// Whether a publisher or player with this name is this cluster, whose stream would run in a circle.
    #[must_use]
    pub fn is_own_agent(&self, agent: &str) -> bool {
        agent.contains("tidewater ")
            && self.cluster().is_some()
            && agent.contains(&self.user_agent())
    }
}
