//! The client's side of pulled rooms: their list, and the name by which a cluster knows its own requests.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use wire::RoomId;
use wire::control::{PullMode, Request, Response};

use super::Client;
use super::link::Recipient;
use crate::Error;

/// Interval at which the list is compared with that of a control node.
const POLL: Duration = Duration::from_secs(1);

/// Digits of the cluster's id in [`Client::user_agent`].
const ID_DIGITS: usize = 16;

/// The rooms that have a source.
#[derive(Debug, Clone, Default)]
pub struct SourceList {
    digest: u64,
    /// When each is pulled.
    pub rooms: BTreeMap<RoomId, PullMode>,
}

impl Client {
    /// The rooms that have a source now.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no control node answers.
    pub async fn sources(&self) -> Result<SourceList, Error> {
        Ok(self.changed_sources(0).await?.unwrap_or_default())
    }

    /// Keeps `list` up to date until it is dropped. Without a control plane the last one stands.
    pub async fn follow_sources(&self, list: &watch::Sender<SourceList>) {
        loop {
            let digest = list.borrow().digest;
            if let Ok(Some(changed)) = self.changed_sources(digest).await {
                list.send_replace(changed);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn changed_sources(&self, digest: u64) -> Result<Option<SourceList>, Error> {
        let knows_nodes = !self.shared.nodes.borrow().nodes.is_empty();
        if !knows_nodes || self.node_without_records().await?.is_some() {
            return Ok(Some(SourceList::default()));
        }
        match self.shared.link.request(Request::Sources { digest }, Recipient::Any).await? {
            Response::Done => Ok(None),
            Response::Sources { digest, rooms } => {
                Ok(Some(SourceList { digest, rooms: rooms.into_iter().collect() }))
            }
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
