//! Which peers belong to this node's cluster: by lineage, and by release.
//!
//! The lineage is the id of a cluster's first incarnation. A restore changes the cluster's id and keeps its lineage, so
//! origins and edges follow a restored cluster but no other. It is sent after the fields of the hello, where older
//! builds do not read.

use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::{ClusterId, Error, Hello, NodeId, error::CloseCode};

/// Time for which a member of another cluster is remembered after its last hello. Nodes dial more often.
const STRANGER_MEMORY: Duration = Duration::from_secs(15);

/// What an endpoint knows of its cluster.
#[derive(Debug, Default)]
pub struct Membership {
    state: Mutex<State>,
    oldest_version: AtomicU16,
}

#[derive(Debug, Default)]
struct State {
    lineage: Option<ClusterId>,
    stranger: Option<(NodeId, ClusterId, Instant)>,
}

impl Membership {
    /// Start of the reason that a peer of another lineage is given. Nodes of 0.2.0 send the same words.
    pub const WRONG_CLUSTER: &str = "this node belongs to cluster";

    /// The lineage of this node's cluster, once it is known.
    pub fn lineage(&self) -> Option<ClusterId> {
        self.state().lineage
    }

    /// Sends this lineage in hellos from now on, and refuses peers with another.
    pub fn set_lineage(&self, lineage: ClusterId) {
        self.state().lineage = Some(lineage);
    }

    /// A peer that has recently named a cluster which this node is not in, and that cluster's lineage.
    pub fn stranger(&self) -> Option<(NodeId, ClusterId)> {
        let state = self.state();
        let (node, lineage, seen) = state.stranger.clone()?;
        (seen.elapsed() < STRANGER_MEMORY && Some(lineage) != state.lineage)
            .then_some((node, lineage))
    }

    /// Refuses the streams of peers below this wire version. Their control streams stay, to carry the reason.
    pub fn set_oldest_version(&self, version: u16) {
        self.oldest_version.store(version, Ordering::Relaxed);
    }

    /// Whether peers of this wire version are served.
    pub fn admits(&self, version: u16) -> bool {
        version >= self.oldest_version.load(Ordering::Relaxed)
    }

    /// Reads the lineage from a hello frame.
    ///
    /// # Errors
    /// [`Error::Refused`] if the peer belongs to another cluster.
    pub(super) fn check(&self, frame: &[u8]) -> Result<(), Error> {
        // A hello that cannot be read is refused by its negotiation.
        let Ok((hello, rest)) = postcard::take_from_bytes::<Hello>(frame) else { return Ok(()) };
        let named: Option<ClusterId> = postcard::from_bytes(rest).ok().flatten();
        let mut state = self.state();
        let ours = state.lineage;
        // The cluster id of an older build is its lineage unless it was restored: enough to prevent a founding.
        let Some(theirs) = named.or(hello.cluster.filter(|_| ours.is_none())) else {
            return Ok(());
        };
        if ours == Some(theirs) {
            return Ok(());
        }
        state.stranger = Some((hello.node.clone(), theirs, Instant::now()));
        let Some(ours) = ours else { return Ok(()) };
        let reason = format!("{} {ours}, {} to {theirs}", Self::WRONG_CLUSTER, hello.node);
        Err(Error::Refused { code: CloseCode::WrongCluster, reason })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hello::{VersionRange, WIRE_VERSIONS};

    const OURS: ClusterId = ClusterId::from_bits(1);
    const OTHER: ClusterId = ClusterId::from_bits(2);

    fn hello(cluster: Option<ClusterId>) -> Hello {
        Hello {
            wire: WIRE_VERSIONS,
            node: NodeId::new("e1").unwrap(),
            roles: crate::control::Roles::EDGE,
            region: crate::Region::default(),
            software: String::new(),
            cluster,
            render: VersionRange { oldest: 1, newest: 1 },
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_another_lineage_is_refused() {
        let membership = Membership::default();
        membership.set_lineage(OURS);
        let frame = |lineage| postcard::to_vec(&(hello(Some(OTHER)), lineage)).unwrap();
        let of_older_build = postcard::to_vec(&hello(Some(OTHER))).unwrap();
        for accepted in [frame(Some(OURS)), frame(None), of_older_build] {
            assert_eq!((membership.check(&accepted), membership.stranger()), (Ok(()), None));
        }
        assert!(membership.check(&frame(Some(OTHER))).is_err());
        assert_eq!(membership.stranger(), Some((hello(None).node, OTHER)));
        tokio::time::advance(STRANGER_MEMORY).await;
        assert_eq!(membership.stranger(), None);
    }

    #[tokio::test]
    async fn empty_node_notices_a_voter_of_an_older_build() {
        let membership = Membership::default();
        membership.check(&postcard::to_vec(&hello(Some(OTHER))).unwrap()).unwrap();
        assert_eq!(membership.stranger().unwrap().1, OTHER);
    }
}
