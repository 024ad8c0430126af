//! Gifts as members receive them. Only hosts learn what was paid.

use prost::Message;
use serde::{Deserialize, Serialize};

use super::{Body, Item, Role, User};

/// See [`Body::Gift`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct Gift {
    /// The user.
    #[prost(message, optional, tag = "1")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub u: Option<User>,
    /// What.
    #[prost(string, tag = "2")]
    pub g: String,
    /// Number of gifts, in all of a combo so far.
    #[prost(uint32, tag = "3")]
    pub n: u32,
    /// The combo it goes on.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub combo: Option<String>,
    /// Time for which the combo stays open, in milliseconds.
    #[prost(uint32, optional, tag = "5")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<u32>,
    /// For hosts: the price paid for the combo so far.
    #[prost(uint64, optional, tag = "6")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<u64>,
    /// Between nodes only: the room's total of this kind, this gift included. As a running total, it stays correct
    /// however many earlier items are lost or repeated.
    #[prost(message, optional, tag = "7")]
    #[serde(skip)]
    pub total: Option<GiftTotal>,
}

/// The sum of a room's gifts of one kind.
#[derive(Clone, Copy, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct GiftTotal {
    /// Number of gifts.
    #[prost(uint64, tag = "1")]
    pub n: u64,
    /// Price paid for them.
    #[prost(uint64, tag = "2")]
    pub value: u64,
}

impl Item {
    /// Its content, if it is a gift.
    #[must_use]
    pub fn gift(&self) -> Option<&Gift> {
        match &self.body {
            Some(Body::Gift(gift)) => Some(gift),
            _ => None,
        }
    }

    /// The price paid for it; 0 unless it is a paid gift.
    #[must_use]
    pub fn value(&self) -> u64 {
        self.gift().and_then(|gift| gift.value).unwrap_or(0)
    }

    /// Whether both are gifts of one combo.
    #[must_use]
    pub fn shares_combo(&self, other: &Self) -> bool {
        let both = self.gift().zip(other.gift());
        both.is_some_and(|(a, b)| a.combo.is_some() && a.combo == b.combo)
    }

    /// A copy without the fields that members of this role must not receive.
    #[must_use]
    pub fn for_role(&self, role: Role) -> Self {
        let mut item = self.clone();
        if let Some(Body::Gift(gift)) = &mut item.body {
            gift.total = None;
            gift.value = gift.value.filter(|_| role == Role::Host);
        }
        item
    }
}
