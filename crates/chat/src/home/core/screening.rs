//! The rule for text that members write and others see, beside messages: chosen names, the names of open gifts, and
//! reports. Such text passes the word filter and the link restriction, and names pass the back-end's review.

use base::Release;
use bytes::Bytes;
use prost::Message as _;
use wire::room::relay::{MessageContent, Verdict};
use wire::room::{Code, Role, User, text};

use super::chat::has_link;
use super::{API, AuthoredMessage, Core, EdgeId, Now, Output, Recent, refused};
use crate::edge::GUEST_MARK;

/// Reviewed names that a room remembers; beyond, the oldest needs another review.
const MAX_APPROVED: usize = 5_000;

/// Names that the back-end or a moderator has allowed.
#[derive(Debug)]
pub(super) struct Approved {
    members: Recent<String, ()>,
    gifts: Recent<String, ()>,
}

impl Approved {
    pub(super) fn new() -> Self {
        Self { members: Recent::new(MAX_APPROVED), gifts: Recent::new(MAX_APPROVED) }
    }

    /// Notes the names in a message that has passed its review.
    pub(super) fn add(&mut self, message: &AuthoredMessage) {
        if has_chosen_name(&message.user) {
            self.members.insert(message.user.n.clone(), ());
        }
        if let MessageContent::Gift { gift, .. } = &message.message.content {
            self.gifts.insert(gift.clone(), ());
        }
    }
}

impl Core {
    /// Notes the role of a member that an edge lists, and returns the member as others may see it.
    pub(super) fn screen_member(&mut self, now: Now, bytes: Bytes) -> Bytes {
        let Ok(mut user) = User::decode(&*bytes) else { return bytes };
        self.observe(now, &user);
        if self.screen_name(&mut user, false) { user.encode_to_vec().into() } else { bytes }
    }

    /// Replaces a chosen name that others may not see, and returns whether it did. A name that `goes_to_review`
    /// with its message needs no earlier approval.
    pub(super) fn screen_name(&self, user: &mut User, goes_to_review: bool) -> bool {
        if !has_chosen_name(user) {
            return false;
        }
        let is_unreviewed =
            self.reviews_names() && !goes_to_review && self.approved.members.get(&user.n).is_none();
        let is_hidden = is_unreviewed || self.text_violation(&user.n).is_some();
        if is_hidden {
            user.n = format!("guest-{}", user.id.get(1..5).unwrap_or_default());
        }
        is_hidden
    }

    /// Takes a gift, whose name is the member's own text unless a shop has signed it. None: the response follows.
    pub(super) fn screen_gift(
        &mut self,
        now: Now,
        edge: EdgeId,
        mut message: AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Option<Verdict> {
        if let MessageContent::Gift { gift, order, .. } = &mut message.message.content
            && edge != API
            && self.rules.open_gifts
            && (order.is_none() || !self.rules.shop.as_ref().is_some_and(|shop| shop.has_key()))
        {
            let Ok(name) = text::normalise(gift) else {
                return Some(refused(Code::UnknownGift, None));
            };
            gift.clone_from(&name);
            if message.user.r() < Role::Mod {
                if let Some(code) = self.text_violation(&name) {
                    return Some(refused(code, None));
                }
                let is_unreviewed =
                    self.reviews_names() && self.approved.gifts.get(&name).is_none();
                if is_unreviewed && self.sanctioned(now, &message.user, &message.message).is_none()
                {
                    return self.request_review(now, edge, message, out);
                }
            }
        }
        self.handle_gift(now, edge, &message, out)
    }

    /// Back-ends of 0.1 expect only messages, and may hold every one.
    fn reviews_names(&self) -> bool {
        self.rules.reviews && self.rules.compat.get() >= Release::V0_2
    }

    /// The reason why others may not see a member's text.
    pub(super) fn text_violation(&self, text: &str) -> Option<Code> {
        if self.rules.filter.matches(text) {
            return Some(Code::Filtered);
        }
        (has_link(text) && self.mode().links).then_some(Code::ModeRefused)
    }
}

/// Whether the name is the member's own text. Users have the names that the application signed.
pub(crate) fn has_chosen_name(user: &User) -> bool {
    user.id.starts_with(GUEST_MARK) && user.r() < Role::Mod
}
