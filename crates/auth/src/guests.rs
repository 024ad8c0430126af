//! Whether an edge admits viewers and members without a token: a setting that changes while it runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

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

    /// Changes it for later requests.
    pub fn set(&self, are_allowed: bool) {
        self.0.store(are_allowed, Ordering::Relaxed);
    }
}
