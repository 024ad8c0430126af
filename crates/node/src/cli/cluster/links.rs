//! `tidewater cluster links`: the links between nodes, the worst first, and the nodes that did not report theirs.

use std::collections::BTreeMap;

use wire::NodeId;

use super::Ask;
use crate::{
    admin::view::{Link, Links, MissingReason},
    cli::{client::Client, table::table},
    config::Sources,
};

/// Nodes that are named for one reason; further ones are counted.
const MAX_NAMED: usize = 10;

pub(super) fn show(
    node: Option<&NodeId>,
    limit: u16,
    ask: &Ask,
    sources: Sources,
) -> anyhow::Result<()> {
    let filter = node.map(|node| format!("&node={node}")).unwrap_or_default();
    let path = format!("/api/v1/cluster/links?limit={limit}{filter}");
    let links: Links = Client::new(ask, sources)?.get(&path)?;
    match ask.json {
        true => println!("{}", serde_json::to_string(&links)?),
        false => print!("{}{}", text(&links), unconnected(&links, node)),
    }
    Ok(())
}

fn text(Links { links, total, missing }: &Links) -> String {
    let head = ["FROM", "TO", "RTT", "LOSS", "RATE", "QUEUE", "ROOMS", "SUSPENDED", "SKIPPED"];
    let mut lines = vec![match links.is_empty() {
        true => "no links between nodes".to_owned(),
        false => table(head, &links.iter().map(row).collect::<Vec<_>>()).trim_end().to_owned(),
    }];
    lines.extend(links.iter().filter_map(|Link { from, to, via, .. }| {
        Some(format!("the direct path from {from} to {to} has failed; using {}", via.as_ref()?))
    }));
    if *total > links.len() as u64 {
        lines.push(format!("the worst {} of {total} links; use --node or --limit", links.len()));
    }
    let mut by_reason: BTreeMap<MissingReason, Vec<&str>> = BTreeMap::new();
    for node in missing {
        by_reason.entry(node.reason).or_default().push(&node.node);
    }
    for (reason, nodes) in by_reason {
        let reason = match reason {
            MissingReason::Down => "down",
            MissingReason::Unreachable => "unreachable",
            MissingReason::OlderRelease => "older release",
            MissingReason::TimedOut => "timed out",
        };
        let (named, more) = nodes.split_at(nodes.len().min(MAX_NAMED));
        let more =
            if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
        lines.push(format!("no report from {}{more}: {reason}", named.join(", ")));
    }
    lines.join("\n") + "\n"
}

/// A cut link without a bypass has no connection, and so no row.
fn unconnected(links: &Links, node: Option<&NodeId>) -> String {
    let is_complete = links.total == links.links.len() as u64;
    let note = |node| {
        format!(
            "nodes that are not listed have no connection to {node}: none is needed, or the path \
             is down\n"
        )
    };
    node.filter(|_| is_complete).map(note).unwrap_or_default()
}

fn row(link: &Link) -> [String; 9] {
    let milliseconds = |us: u32| format!("{:.1} ms", f64::from(us) / 1e3);
    [
        link.from.clone(),
        link.to.clone(),
        milliseconds(link.rtt_us),
        format!("{:.1}%", f64::from(link.loss_ppm) / 1e4),
        format!("{:.1} Mbit/s", link.send_bps as f64 / 1e6),
        milliseconds(link.queue_delay_us),
        link.rooms.to_string(),
        link.suspended_rooms.to_string(),
        format!("{:.1} s", link.skipped_ms as f64 / 1e3),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn table_has_units_and_names_what_is_left_out() {
        let link = json!({"from": "o1", "from_region": "eu", "to": "e7", "to_region": "ap",
            "rtt_us": 182_400, "min_rtt_us": 150_000, "queue_delay_us": 41_000, "loss_ppm": 12_000,
            "send_bps": 38_200_000, "sent_bytes": 1, "lost_bytes": 0, "rooms": 12,
            "suspended_rooms": 3, "skipped_ms": 95_500, "via": "o3"});
        let older = (0..12).map(|n| json!({"node": format!("e{n}"), "reason": "older_release"}));
        let missing: Vec<_> = older.chain([json!({"node": "o2", "reason": "down"})]).collect();
        let links = json!({"links": [link], "total": 40, "missing": missing});
        assert_eq!(
            text(&serde_json::from_value(links).unwrap()),
            "FROM  TO  RTT       LOSS  RATE         QUEUE    ROOMS  SUSPENDED  SKIPPED\n\
             o1    e7  182.4 ms  1.2%  38.2 Mbit/s  41.0 ms  12     3          95.5 s\n\
             the direct path from o1 to e7 has failed; using o3\n\
             the worst 1 of 40 links; use --node or --limit\n\
             no report from o2: down\n\
             no report from e0, e1, e2, e3, e4, e5, e6, e7, e8, e9 and 2 more: older release\n"
        );
    }
}
