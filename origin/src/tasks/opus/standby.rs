//! Processes for the Opus of rooms that this node is taking over. ffmpeg takes 0.2 s to start, and seconds on a busy
//! host; WebRTC viewers would hear nothing meanwhile.

use std::sync::Arc;
use std::time::Duration;

use dashmap::{DashMap, Entry};
use tokio::sync::oneshot;
use transcode::OpusProcess;
use wire::{NodeId, RoomId};

use crate::ingest::conversion::Converters;

/// Time for which a process waits for its room: longer than a takeover.
const LIFETIME: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(crate) struct Standby {
    converters: Arc<Converters>,
    processes: DashMap<RoomId, oneshot::Receiver<(NodeId, OpusProcess)>>,
}

impl Standby {
    pub(crate) fn new(converters: Arc<Converters>) -> Arc<Self> {
        Arc::new(Self { converters, processes: DashMap::new() })
    }

    /// Starts a process for `room`, unless it has one. The room's conversion reports failures, when it tries again.
    pub(crate) fn prepare(self: &Arc<Self>, room: &RoomId) {
        let Entry::Vacant(entry) = self.processes.entry(room.clone()) else { return };
        let (sender, receiver) = oneshot::channel();
        entry.insert(receiver);
        let (this, room) = (Arc::clone(self), room.clone());
        tokio::spawn(async move {
            let (converters, room) = (&this.converters, &room);
            let start = async move {
                if converters.serve_webrtc().await
                    && let Ok(process) = super::open(converters, room, None).await
                {
                    drop(sender.send(process));
                }
            };
            let _ =
                tokio::join!(tokio::time::timeout(LIFETIME, start), tokio::time::sleep(LIFETIME));
            this.processes.remove(room);
        });
    }

    /// The process of `room`, and its transcoder.
    pub(super) async fn take(&self, room: &RoomId) -> Option<(NodeId, OpusProcess)> {
        let (_, process) = self.processes.remove(room)?;
        process.await.ok()
    }
}
