//! Requests about a room in the form that a home of an earlier release understands.

use wire::node_api::{NodeRequest, UNNAMED_CALLER};
use wire::version::{V0_1, V0_3};

pub(super) fn needs_sales_version(request: &NodeRequest) -> bool {
    matches!(request, NodeRequest::PostMessage { what, .. } if what.needs_sales_version())
}

/// The request for a home of this wire version; none if it has no such thing.
pub(super) fn for_version(request: NodeRequest, version: u16) -> Option<NodeRequest> {
    Some(match request {
        NodeRequest::PostMessage { room, cid, user, what } if version < V0_1 => {
            NodeRequest::PostMessage { room, cid, user, what: what.for_version_2()? }
        }
        NodeRequest::Moderate { room, act, .. } if version < V0_3 => {
            NodeRequest::Moderate { room, by: UNNAMED_CALLER.to_owned(), act }
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use wire::RoomId;
    use wire::room::relay::ModerationAction;
    use wire::version::V0_2;

    use super::*;

    #[test]
    fn older_homes_get_no_name_to_write_into_events() {
        let by = |name: &str| NodeRequest::Moderate {
            room: RoomId::parse("live/a").unwrap(),
            by: name.to_owned(),
            act: ModerationAction::Clear("u".into()),
        };
        assert_eq!(for_version(by("ops"), V0_3), Some(by("ops")));
        assert_eq!(for_version(by("ops"), V0_2), Some(by("api")));
    }
}
