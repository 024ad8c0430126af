//! What playlists list after a new home has replaced entries that were listed here. Pure.
//!
//! An edge that was cut off has media of the earlier home under numbers that the new one has used again. A playlist may
//! lose entries at its front but never change one, and hls.js stops for good if it does. So the old playlist stays until
//! the new home has completed a later segment, and the window then begins there. The home moves the start of its own
//! window there as soon as it may ([`crate::segmenter::Segmenter::retire_through`]).

use std::sync::Arc;

use crate::manifest::{Entry, Manifest, Msn, SegmentMeta, Status, WindowStart};

/// A listing that differs from the published manifest.
#[derive(Debug)]
pub(super) struct Listing {
    /// The first segment of the new home that may be listed.
    first: Msn,
    listed: Arc<Manifest>,
}

impl Listing {
    /// The listing for `published`, which follows `listed`; none if it changes no entry of that.
    pub(super) fn after(listed: &Arc<Manifest>, published: &Manifest) -> Option<Self> {
        let is_replaced = |old: &Arc<SegmentMeta>| {
            !old.parts.is_empty()
                && old.open.msn >= published.window().first
                && published.segment(old.open.msn).is_none_or(|new| !continues(new, old))
        };
        let is_needed = listed.is_playable() && listed.segments().iter().any(is_replaced);
        is_needed.then(|| Self { first: listed.head().msn.next(), listed: Arc::clone(listed) })
    }

    /// The listing for the next `published`; none once the window of that has caught up.
    pub(super) fn follow(self, published: &Manifest) -> Option<Self> {
        let window = published.window();
        if window.first >= self.first {
            return None;
        }
        let hidden = published.segments().iter().filter(|it| it.open.msn < self.first);
        let discontinuities = hidden.filter(|it| it.open.discontinuity).count() as u64;
        let discontinuity_sequence = window.discontinuity_sequence + discontinuities;
        let mut listed = published.clone();
        listed
            .apply(&Entry::Window(WindowStart { first: self.first, discontinuity_sequence }))
            .ok()?;
        if !listed.is_playable() {
            if published.status() != Status::Ended {
                return Some(self);
            }
            listed = Manifest::clone(&self.listed);
            listed.apply(&Entry::End).ok()?;
        }
        Some(Self { listed: Arc::new(listed), ..self })
    }

    pub(super) fn manifest(&self) -> &Arc<Manifest> {
        &self.listed
    }
}

/// Whether `new` has every entry of `old`, under the same name.
fn continues(new: &SegmentMeta, old: &SegmentMeta) -> bool {
    new.open == old.open
        && new.parts.starts_with(&old.parts)
        && (old.duration.is_none() || new == old)
}
