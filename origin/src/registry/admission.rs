//! Pushes on a node that is overloaded: which are new, and the end of those that are shed.
//!
//! A push that returns to a room with a stream, or continues one after a failover, is never refused.

use std::sync::Arc;
use std::time::Duration;

use base::Refusal;
use cluster::Grant;
use overload::{Overloaded, Resource, Ticket, Work};
use wire::{Epoch, NodeId, RoomId};

use super::{Registry, Slot};
use crate::ingest;

/// Pause before a push is refused for CPU: encoders reconnect at once, and a handshake is expensive.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);
/// Time for edges to receive the end of a shed room before its memory is freed.
const END_TIME: Duration = Duration::from_secs(1);

impl Registry {
    /// Admits a push that has arrived at this node.
    pub(crate) async fn admit_push(&self, room: &RoomId) -> Result<Ticket, Refusal> {
        if let Some(ticket) = self.config.admission.try_admit(Work::Push) {
            return Ok(ticket);
        }
        if self.may_have_stream(room).await {
            return Ok(Ticket::default());
        }
        match self.config.admission.admit(Work::Push).await {
            Ok(ticket) => Ok(ticket),
            Err(why) => {
                if why.0 == Resource::Cpu {
                    tokio::time::sleep(REFUSAL_PAUSE).await;
                }
                Err(ingest::overloaded(why))
            }
        }
    }

    /// Admits the first stream of a room whose publisher is at `ingest`. One at this node was admitted on arrival.
    pub(super) async fn admit_home(&self, ingest: Option<&NodeId>) -> Result<(), Refusal> {
        if ingest.is_some_and(|ingest| *ingest != self.node) {
            self.config.admission.admit(Work::Push).await.map_err(ingest::overloaded)?.begin();
        }
        Ok(())
    }

    /// Releases a grant that was not admitted. The ingest claims the room again, and placement avoids this node.
    pub(super) async fn decline(&self, slot: &Arc<Slot>, grant: &Grant) {
        if let Err(error) = self.client.release(&grant.room, grant.epoch).await {
            tracing::debug!(room = %grant.room, %error, "refused room not released");
        }
        if *slot.spent.lock() == Epoch(0) {
            self.forget(&grant.room, slot);
        }
    }

    /// Ends a room's stream and frees its memory.
    pub(crate) fn shed(&self, room: &RoomId, why: Overloaded) {
        let Some(room) = self.get(room) else { return };
        // Ends by itself.
        tokio::spawn(async move {
            room.stop(ingest::overloaded(why)).await;
            tokio::time::sleep(END_TIME).await;
            room.close().await;
        });
    }

    /// Whether the room has a stream here, has another home, or is moving here.
    async fn may_have_stream(&self, room: &RoomId) -> bool {
        if let Some(open) = self.get(room) {
            return !open.is_over() && (open.facts().has_stream() || open.has_moved());
        }
        let placement = self.client.locate(room).await.ok().and_then(|found| found.placement);
        placement.is_some_and(|grant| grant.home != self.node || grant.epoch.0 != grant.generation)
    }
}
