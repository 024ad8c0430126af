//! The links of the cluster, gathered from the nodes that send on them.
//!
//! In: the node table. Out: the worst links, and the nodes whose links are missing. A link is one direction between
//! two nodes. Each node reports only its own worst links, so responses stay small however many edges there are.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use cluster::NodeTable;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};
use wire::version::{V0_2, V0_3};
use wire::{
    LinkStats, NodeId,
    control::{NodeInfo, Roles},
    node_api::{MAX_LISTED_LINKS, NodeRequest, NodeResponse},
};

use super::{Inner, NodeApi};
use crate::view::{Link, Links, MissingNode, MissingReason};

/// Time limit for all nodes together.
pub(super) const GATHER_TIMEOUT: Duration = Duration::from_secs(5);
/// Steps in which queue delay and loss are compared, so that noise does not decide the order.
const QUEUE_STEP_US: u32 = 25_000;
const LOSS_STEP_PPM: u32 = 5_000;

/// A link, and its intermediary if it is bypassed.
type Report = (LinkStats, Option<NodeId>);

impl NodeApi {
    /// The `limit` worst links between the nodes of `table`, or of those from and to `only`.
    pub async fn links(&self, table: &NodeTable, only: Option<&NodeId>, limit: u16) -> Links {
        let deadline = Instant::now() + GATHER_TIMEOUT;
        self.inner.survey.postpone_closing();
        let mut nodes: Vec<&NodeInfo> = table.nodes.values().collect();
        // If time runs out, it is the idle direction of edges that is missing.
        nodes
            .sort_by_key(|node| (Some(&node.spec.id) != only, !node.spec.roles.has(Roles::ORIGIN)));
        let reports = nodes.iter().map(|node| async move {
            let report = timeout_at(deadline, self.links_of(node, only, limit)).await;
            report.unwrap_or(Err(MissingReason::TimedOut))
        });
        let reports = join_all(reports.collect::<Vec<_>>()).await;
        let (mut links, mut total, mut missing) = (Vec::new(), 0, Vec::new());
        for (node, report) in nodes.into_iter().zip(reports) {
            match report {
                Ok((listed, all)) => {
                    links.extend(listed.into_iter().map(|link| (node, link)));
                    total += u64::from(all);
                }
                Err(reason) => missing.push(MissingNode { node: node.spec.id.to_string(), reason }),
            }
        }
        links.sort_by_key(|(_, link)| Reverse(severity(link)));
        missing.sort_by(|a, b| a.node.cmp(&b.node));
        let links = links.iter().take(limit.into()).map(|(from, link)| link_view(from, link));
        Links { links: links.collect(), total, missing }
    }

    /// The worst links from `node`, and the number of all of them.
    async fn links_of(
        &self,
        node: &NodeInfo,
        only: Option<&NodeId>,
        limit: u16,
    ) -> Result<(Vec<Report>, u32), MissingReason> {
        let id = &node.spec.id;
        let to = only.filter(|only| *only != id).cloned();
        if *id == self.inner.node {
            return Ok(self.inner.own_links(to.as_ref(), limit));
        }
        let request = |version| match version {
            V0_3.. => Some(NodeRequest::LinkReports { to, limit }),
            V0_2.. => Some(NodeRequest::Links { to, limit }),
            _ => None,
        };
        match self.survey(node, only == Some(id), request).await? {
            NodeResponse::LinkReports { links, total } => Ok((links, total)),
            NodeResponse::Links { links, total } => {
                Ok((links.into_iter().map(|link| (link, None)).collect(), total))
            }
            _ => Err(MissingReason::Unreachable),
        }
    }
}

impl Inner {
    /// The worst links from this node, and the number of all of them.
    pub(super) fn own_links(&self, to: Option<&NodeId>, limit: u16) -> (Vec<Report>, u32) {
        let mut connections = self.links.endpoint().link_stats();
        // Roles of one node reach each other through its endpoint, too.
        connections.retain(|link| link.node != self.node && to.is_none_or(|to| link.node == *to));
        let mut links = worst_first(connections, self.links.bypasses().into_iter().collect());
        let total = u32::try_from(links.len()).unwrap_or(u32::MAX);
        links.truncate(limit.min(MAX_LISTED_LINKS).into());
        (links, total)
    }
}

/// One link for each peer. Two nodes that have dialled each other have two connections: their counts are added, and
/// the path is described by the one that carries rooms, or else more traffic.
fn worst_first(
    mut connections: Vec<LinkStats>,
    mut bypasses: HashMap<NodeId, NodeId>,
) -> Vec<Report> {
    connections.sort_by_key(|link| (link.node.clone(), Reverse((link.rooms, link.send_bps))));
    connections.dedup_by(|other, link| {
        let is_same = other.node == link.node;
        if is_same {
            link.send_bps += other.send_bps;
            link.sent_bytes += other.sent_bytes;
            link.lost_bytes += other.lost_bytes;
            link.rooms += other.rooms;
            link.suspended_rooms += other.suspended_rooms;
            link.skipped_ms += other.skipped_ms;
        }
        is_same
    });
    let report = |link: LinkStats| {
        let via = bypasses.remove(&link.node);
        (link, via)
    };
    let mut reports: Vec<_> = connections.into_iter().map(report).collect();
    reports.sort_by_key(|report| Reverse(severity(report)));
    reports
}

/// Greater for a worse link. Links with rooms come before idle ones, whose few packets make loss a coarse figure.
fn severity((link, via): &Report) -> impl Ord + use<> {
    let (queue, loss) = (link.queue_delay_us / QUEUE_STEP_US, link.loss_ppm / LOSS_STEP_PPM);
    (link.suspended_rooms, via.is_some(), link.rooms > 0, queue, loss, link.rtt_us / 1000)
}

fn link_view(from: &NodeInfo, (link, via): &Report) -> Link {
    Link {
        from: from.spec.id.to_string(),
        from_region: from.spec.region.to_string(),
        to: link.node.to_string(),
        to_region: link.region.to_string(),
        rtt_us: link.rtt_us,
        min_rtt_us: link.min_rtt_us,
        queue_delay_us: link.queue_delay_us,
        loss_ppm: link.loss_ppm,
        send_bps: link.send_bps,
        sent_bytes: link.sent_bytes,
        lost_bytes: link.lost_bytes,
        rooms: link.rooms,
        suspended_rooms: link.suspended_rooms,
        skipped_ms: link.skipped_ms,
        via: via.as_ref().map(NodeId::to_string),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(node: &str) -> LinkStats {
        LinkStats {
            node: NodeId::new(node).unwrap(),
            region: wire::Region::default(),
            address: "127.0.0.1:1".parse().unwrap(),
            is_dialled: false,
            version: V0_2,
            rtt_us: 1_000,
            min_rtt_us: 1_000,
            queue_delay_us: 0,
            loss_ppm: 0,
            send_bps: 100,
            window_bytes: 0,
            sent_bytes: 10,
            lost_bytes: 1,
            rooms: 1,
            suspended_rooms: 0,
            skipped_ms: 0,
        }
    }

    #[test]
    fn links_are_ordered_by_their_effect_on_viewers() {
        let links = worst_first(
            vec![
                LinkStats { rooms: 0, loss_ppm: 100_000, ..link("idle") },
                LinkStats { queue_delay_us: 900, loss_ppm: 100, ..link("near") },
                LinkStats { rtt_us: 150_000, ..link("far") },
                LinkStats { loss_ppm: 20_000, ..link("lossy") },
                LinkStats { queue_delay_us: 80_000, ..link("queued") },
                LinkStats { suspended_rooms: 1, ..link("full") },
                LinkStats { rooms: 0, ..link("cut") },
            ],
            HashMap::from([(link("cut").node, link("near").node)]),
        );
        let order: Vec<&str> = links.iter().map(|(link, _)| link.node.as_str()).collect();
        assert_eq!(order, ["full", "cut", "queued", "lossy", "far", "near", "idle"]);
    }

    #[test]
    fn connections_to_one_node_are_one_link() {
        let media =
            LinkStats { rooms: 5, suspended_rooms: 2, skipped_ms: 7, rtt_us: 9_000, ..link("e1") };
        let push = LinkStats { is_dialled: true, suspended_rooms: 1, skipped_ms: 3, ..link("e1") };
        let both = LinkStats {
            send_bps: 200,
            sent_bytes: 20,
            lost_bytes: 2,
            rooms: 6,
            suspended_rooms: 3,
            skipped_ms: 10,
            ..media.clone()
        };
        let links = worst_first(vec![push, link("e2"), media], HashMap::new());
        assert_eq!(links, [(both, None), (link("e2"), None)]);
    }
}
