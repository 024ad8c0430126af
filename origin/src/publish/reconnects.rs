//! Ends the silent connection of an encoder before its next one is authorised.
//!
//! nginx-rtmp and SRS never replace a publisher, so their back-ends see one session end before the next begins, and
//! many refuse a stream that they take for live. A push with the same name and credentials is the same encoder.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use base::{ClientRequest, Refusal, RoomId};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::ingest::{Kicker, Progress, PublishRequest};
use crate::room::{IN_FLIGHT_MS, SILENT_MS};

const CHECK_EVERY: Duration = Duration::from_millis(50);
/// Time for a connection to end after its kick.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// The room as it was requested, and all that may hold credentials.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Encoder(RoomId, String, Arc<ClientRequest>);

impl Encoder {
    pub(super) fn new(request: &PublishRequest, client: &Arc<ClientRequest>) -> Self {
        Self(request.room.clone(), request.query.clone(), Arc::clone(client))
    }
}

/// The running pushes of this node.
#[derive(Default)]
pub(crate) struct Reconnects(Mutex<HashMap<Encoder, Arc<Push>>>);

struct Push {
    kicker: Kicker,
    progress: Arc<Progress>,
    /// Cancelled when its end is queued for the back-end.
    ended: CancellationToken,
}

/// Lists a push until it is dropped.
pub(super) struct Listed(Arc<Reconnects>, Encoder, Arc<Push>);

impl Reconnects {
    pub(super) fn list(
        self: &Arc<Self>,
        encoder: Encoder,
        kicker: Kicker,
        progress: Arc<Progress>,
    ) -> Listed {
        let push = Arc::new(Push { kicker, progress, ended: CancellationToken::new() });
        self.0.lock().insert(encoder.clone(), Arc::clone(&push));
        Listed(Arc::clone(self), encoder, push)
    }

    /// Ends the earlier push of `encoder` if it turns out silent, by the rules of a room's home.
    pub(super) async fn end_silent(&self, encoder: &Encoder) {
        let Some(earlier) = self.0.lock().get(encoder).cloned() else { return };
        let alive_from = Instant::now() + Duration::from_millis(IN_FLIGHT_MS);
        while !earlier.ended.is_cancelled() {
            let arrival = *earlier.progress.arrival.lock();
            if arrival >= alive_from {
                return;
            }
            if arrival.elapsed() >= Duration::from_millis(SILENT_MS) {
                earlier.kicker.kick(Refusal::unavailable("the encoder has connected again"));
                return drop(timeout(END_TIMEOUT, earlier.ended.cancelled()).await);
            }
            sleep(CHECK_EVERY).await;
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let Self(all, encoder, push) = self;
        let mut pushes = all.0.lock();
        if pushes.get(encoder).is_some_and(|listed| Arc::ptr_eq(listed, push)) {
            pushes.remove(encoder);
        }
        push.ended.cancel();
    }
}

impl std::fmt::Debug for Reconnects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reconnects").finish_non_exhaustive()
    }
}
