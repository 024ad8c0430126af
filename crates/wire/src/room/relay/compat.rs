//! Messages for nodes of older wire versions, which end a stream at a variant that they do not know.

use bytes::Bytes;

use super::{FromHome, MessageContent, ModerationAction, Verdict};
use crate::room::model::{Body, Del, Item};
use crate::version::{V0_1, V0_2};

/// Cause of the refusal of a request that such a home cannot read.
pub const OLDER_HOME: &str = "the room's home runs an older release";

impl MessageContent {
    /// Whether only homes of 0.2.0 or later can read it.
    #[must_use]
    pub fn needs_sales_version(&self) -> bool {
        matches!(self, Self::Sale { .. } | Self::UpdateCounter(_))
    }

    /// The content for a home of wire version 2; none if it has no such thing.
    #[must_use]
    pub fn for_version_2(self) -> Option<Self> {
        match self {
            Self::Chat { .. } | Self::Gift { .. } => Some(self),
            Self::Reply { text, pts, .. } => Some(Self::Chat { text, pts }),
            _ => None,
        }
    }
}

impl ModerationAction {
    /// Whether a home of this wire version can read the action.
    #[must_use]
    pub fn is_known_to(&self, version: u16) -> bool {
        match self {
            Self::SetFor { .. } => version >= V0_1,
            Self::Lift(..) => version >= V0_2,
            _ => true,
        }
    }
}

impl Verdict {
    /// The answer to a node of wire version 2.
    #[must_use]
    pub fn for_version_2(self) -> Self {
        match self {
            Self::Invalid { code, .. } => Self::Refused { code, retry_ms: None },
            other => other,
        }
    }
}

impl FromHome {
    /// Whether it is only for edges of 0.2.0 or later. Older ones receive [`Self::State`].
    #[must_use]
    pub fn is_moderation_detail(&self) -> bool {
        matches!(self, Self::Penalties(_) | Self::Receipts(_))
    }

    /// The message for an edge of wire version 2; none if it is not sent.
    #[must_use]
    pub fn for_version_2(self) -> Option<Self> {
        Some(match self {
            Self::Backlog(_) | Self::NamedCounters(_) => return None,
            Self::Items(items) => Self::Items(items.into_iter().map(without_event).collect()),
            // Such an edge would send all members an item without content.
            Self::Ambient(items) => {
                Self::Ambient(items.into_iter().filter(|item| !is_report(item)).collect())
            }
            Self::Result { request, verdict } => {
                Self::Result { request, verdict: verdict.for_version_2() }
            }
            other => other,
        })
    }
}

fn is_report(bytes: &Bytes) -> bool {
    matches!(Item::decode_shared(bytes), Ok(Item { body: Some(Body::Report(_)), .. }))
}

/// Replaces an application event by a deletion of nothing: a gap in the offsets would end all resumes.
fn without_event(bytes: Bytes) -> Bytes {
    match Item::decode_shared(&bytes) {
        Ok(item @ Item { body: Some(Body::App(_)), .. }) => {
            Item { body: Some(Body::Del(Del::default())), ..item }.encode_shared()
        }
        _ => bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::room::model::{App, Code};

    #[test]
    fn older_edges_get_only_known_variants() {
        let event =
            Item { body: Some(Body::App(App::default())), id: "a".into(), o: Some(7), ts: 1 };
        let sent = FromHome::Items(vec![event.encode_shared()]).for_version_2();
        let Some(FromHome::Items(items)) = sent else { panic!("{sent:?}") };
        let item = Item::decode_shared(&items[0]).unwrap();
        assert!(item.is_placeholder() && item.o == Some(7));
        assert_eq!(FromHome::Backlog(items).for_version_2(), None);
        let report = Item { body: Some(Body::Report(Box::default())), ..event }.encode_shared();
        assert_eq!(
            FromHome::Ambient(vec![report]).for_version_2(),
            Some(FromHome::Ambient(vec![]))
        );
        let plain = Verdict::Refused { code: Code::BadOrder, retry_ms: None };
        assert_eq!(Verdict::invalid(Code::BadOrder, "expired").for_version_2(), plain);
    }
}
