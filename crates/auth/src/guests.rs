//! Whether an edge admits viewers and members without a token: a setting that changes while it runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::RoomId;

use crate::Denylist;

/// The setting; clones share it.
#[derive(Debug, Clone)]
pub struct Guests(Arc<AtomicBool>);

impl Guests {
    /// With its first value.
    #[must_use]
    pub fn new(are_allowed: bool) -> Self {
        Self(Arc::new(AtomicBool::new(are_allowed)))
    }

    /// Whether guests are admitted now.
    #[must_use]
    pub fn are_allowed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Whether guests are admitted to `room`: by its rule, else by that of its app, else by this setting.
    #[must_use]
    pub fn may_enter(&self, denylist: &Denylist, room: &RoomId) -> bool {
        denylist.is_known() && denylist.is_public(room).unwrap_or_else(|| self.are_allowed())
    }

    /// Changes it for later requests. Running sessions follow after [`Denylist::recheck`].
    pub fn set(&self, are_allowed: bool) {
        self.0.store(are_allowed, Ordering::Relaxed);
    }
}
