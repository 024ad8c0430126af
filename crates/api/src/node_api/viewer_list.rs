//! The individual viewers of all edges.

use std::cmp::Reverse;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};
use wire::control::{NodeInfo, Roles};
use wire::node_api::{MAX_LISTED_VIEWERS, NodeRequest, NodeResponse, ViewerList, ViewerQuery};
use wire::version::V0_3;

use super::{Inner, NodeApi, links::GATHER_TIMEOUT};
use crate::view::MissingReason;

/// Applies a query to the edge of this node.
pub(super) type OwnViewers = Box<dyn Fn(&ViewerQuery) -> ViewerList + Send + Sync>;

impl NodeApi {
    /// Sets the edge of this node.
    pub fn set_viewers(&self, own: impl Fn(&ViewerQuery) -> ViewerList + Send + Sync + 'static) {
        self.inner.own_viewers.get_or_init(|| Box::new(own));
    }

    /// Applies `query` to all edges. Also returns whether every running edge has responded.
    pub(crate) async fn viewer_list(&self, query: &ViewerQuery) -> (ViewerList, bool) {
        let (table, deadline) =
            (self.inner.client.nodes().borrow().clone(), Instant::now() + GATHER_TIMEOUT);
        self.inner.survey.postpone_closing();
        let edges = table.nodes.values().filter(|node| node.spec.roles.has(Roles::EDGE));
        let lists = edges.map(|node| timeout_at(deadline, self.viewers_at(node, query)));
        let (mut all, mut is_complete) = (ViewerList::default(), true);
        for list in join_all(Vec::from_iter(lists)).await {
            match list {
                Ok(Ok(NodeResponse::ViewerList(list))) => {
                    all.viewers.extend(list.viewers);
                    all.total = all.total.saturating_add(list.total);
                }
                Ok(Err(MissingReason::Down)) => {}
                _ => is_complete = false,
            }
        }
        all.viewers.sort_by_key(|viewer| Reverse(viewer.age_ms));
        all.viewers.truncate(query.limit.min(MAX_LISTED_VIEWERS));
        (all, is_complete)
    }

    async fn viewers_at(
        &self,
        node: &NodeInfo,
        query: &ViewerQuery,
    ) -> Result<NodeResponse, MissingReason> {
        if node.spec.id == self.inner.node {
            return Ok(self.inner.own_viewer_list(query));
        }
        let request = |version| (version >= V0_3).then(|| NodeRequest::ViewerList(query.clone()));
        self.survey(node, false, request).await
    }
}

impl Inner {
    pub(super) fn own_viewer_list(&self, query: &ViewerQuery) -> NodeResponse {
        NodeResponse::ViewerList(self.own_viewers.get().map(|own| own(query)).unwrap_or_default())
    }
}
