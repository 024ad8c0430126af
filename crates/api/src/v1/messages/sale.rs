//! Payments of gifts from the API, and their way around a home of an earlier release, which cannot receive a value.
//!
//! For such a home the gift is written to the ledger first. The home then finds it there, as it finds any repeated
//! gift, and places and reports it with the stored value.

use base::clock;
use events::order::ExpectedGift;
use serde_json::json;
use wire::events::{ClientInfo, Detail, Gift, Id, Name, Refusal};
use wire::room::relay::{OLDER_HOME, Payment};
use wire::room::{Code, User};
use wire::{Epoch, RoomId};

use super::{ApiResult, MAX_ID_BYTES, invalid, problem, rejection};
use crate::{AdminState, problem::Problem};

/// The payment in the fields of a gift; none if it has no value. Every signed order is longer than an id.
pub(super) fn payment(
    order: Option<String>,
    value: Option<u64>,
    auth: Option<String>,
) -> Option<Payment> {
    match (auth, order) {
        (Some(signed), _) => Some(Payment::Signed(signed)),
        (None, Some(signed)) if signed.len() > MAX_ID_BYTES => Some(Payment::Signed(signed)),
        (None, order) => Some(Payment::Stated { order, value: value.filter(|value| *value > 0)? }),
    }
}

/// A gift that the back-end has sold.
pub(super) struct Sale<'a> {
    pub(super) room: &'a RoomId,
    pub(super) cid: &'a str,
    pub(super) user: &'a User,
    pub(super) gift: &'a str,
    pub(super) count: u32,
}

impl Sale<'_> {
    /// Writes it to the ledger, unless it is there. Returns the id of its order.
    pub(super) async fn commit(
        &self,
        state: &AdminState,
        payment: Payment,
    ) -> ApiResult<Option<String>> {
        if !chat::home::is_valid_gift(self.gift, self.count) {
            return Err(rejection(Code::UnknownGift, None));
        }
        let stored = match self.verify(state, payment)? {
            Ok((order, value)) => {
                let row = self.row(state, order, value)?;
                let stored = state.events.commit(row).await.map_err(|refusal| match refusal {
                    Refusal::OrderUsed => invalid(Code::BadOrder, &refusal.to_string()),
                    other => problem(&other),
                });
                let stored = stored?.row.gift;
                if ![0, value].contains(&stored.value) {
                    return Err(rejection(Code::Duplicate, None));
                }
                stored
            }
            // The order may have expired since the first attempt.
            Err(why) => {
                let found = state.events.find(self.room, id(&self.user.id)?, id(self.cid)?).await;
                let found = found.map_err(|refusal| problem(&refusal))?;
                found.ok_or_else(|| invalid(Code::BadOrder, &why))?.gift
            }
        };
        Ok(Some(String::from(stored.order)).filter(|order| !order.is_empty()))
    }

    /// The order's id and value, or why the order is refused.
    fn verify(
        &self,
        state: &AdminState,
        payment: Payment,
    ) -> ApiResult<Result<(String, u64), String>> {
        let signed = match payment {
            Payment::Stated { order, value } => return Ok(Ok((order.unwrap_or_default(), value))),
            Payment::Signed(signed) => signed,
        };
        let key = state.config.borrow().room.shop_keys();
        let key = key.ok_or_else(|| {
            Problem::unavailable(format!("{OLDER_HOME}, and this node has no room.shop_key"))
        })?;
        let &Self { room, user, gift, count, .. } = self;
        let expected = ExpectedGift { room, user: &user.id, gift, count };
        let order = key.check(&signed, expected, clock::unix_ms() / 1000);
        Ok(order.map(|order| (order.id, order.value)).map_err(|error| error.to_string()))
    }

    fn row(&self, state: &AdminState, order: String, value: u64) -> ApiResult<Gift> {
        let mut sender = json!({"n": self.user.n, "r": self.user.r()});
        if let Ok(profile) = serde_json::from_str(&self.user.p) {
            sender["p"] = profile;
        }
        let region = state.config.borrow().node.region.clone();
        Ok(Gift {
            room: self.room.clone(),
            user: id(&self.user.id)?,
            client_id: id(self.cid)?,
            // No home commits it, so no take-over may refuse it.
            epoch: Epoch(0),
            gift: Name::new(self.gift).map_err(rejected)?,
            count: self.count,
            order: id(&order)?,
            value,
            client_info: ClientInfo { region, ..ClientInfo::default() },
            detail: Detail::new(sender.to_string()).map_err(rejected)?,
        })
    }
}

fn id(text: &str) -> ApiResult<Id> {
    Id::new(text).map_err(rejected)
}

fn rejected(error: wire::events::TextError) -> Problem {
    invalid(Code::BadOrder, &error.to_string())
}
