//! Keeps the end of a publisher's session before the start of the next one with that name.
//!
//! Ends are queued and retried, and starts are not. A back-end that tracks streams by name would show a live stream as
//! offline if an end came late, so a start waits for it, and an approved start cancels it.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::Event;

type Name = (String, String);

/// The ends that wait for delivery: their number for each name, and a token that is cancelled when none is left.
#[derive(Default)]
pub(crate) struct QueuedEnds(Mutex<HashMap<Name, (usize, CancellationToken)>>);

/// Counts one end until it is dropped.
pub(crate) struct Place {
    ends: Arc<QueuedEnds>,
    name: Name,
    /// Cancelled when the end is no longer to be sent.
    pub(crate) obsolete: CancellationToken,
}

impl QueuedEnds {
    pub(crate) fn enter(self: &Arc<Self>, end: &Event) -> Place {
        let mut names = self.0.lock();
        let (count, token) = names.entry(name_of(end)).or_default();
        *count += 1;
        Place { ends: Arc::clone(self), name: name_of(end), obsolete: token.clone() }
    }

    /// Waits until no end precedes `start`.
    pub(crate) async fn delivered(&self, start: &Event) {
        let token = self.0.lock().get(&name_of(start)).map(|(_, token)| token.clone());
        if let Some(token) = token {
            token.cancelled().await;
        }
    }

    /// Cancels the ends that precede `start`.
    pub(crate) fn cancel(&self, start: &Event) {
        self.0.lock().remove(&name_of(start)).inspect(|(_, token)| token.cancel());
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut names = self.ends.0.lock();
        let own = names.get_mut(&self.name).filter(|(_, token)| *token == self.obsolete);
        let Some((count, _)) = own else { return };
        *count -= 1;
        if *count == 0 {
            names.remove(&self.name);
            self.obsolete.cancel();
        }
    }
}

fn name_of(event: &Event) -> Name {
    (event.app.clone(), event.name.clone())
}
