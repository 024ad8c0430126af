//! Gifts: committed by the ledger, then given their place, then acknowledged.
//!
//! A gift is the same however often it is sent and through whichever edge: by (room, user, client id)
//! in the ledger, and by the ledger's number here. Gifts of one user and kind within [`COMBO_MS`] of
//! each other are one combo, whose count goes up.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use wire::room::model::{self, GiftTotal};
use wire::room::relay::{MessageContent, Payment, Verdict};
use wire::room::{Body, Code, Role, User};

use super::review::AuthoredMessage;
use super::{
    API, Committed, Core, Count, EdgeId, Gift, LedgerError, MAX_WAITERS, Now, Output, Place,
    Recent, answer, refused,
};

/// Time for which a combo waits for its next gift.
const COMBO_MS: u64 = 3_000;
/// Combos open at once; beyond, gifts stand alone.
const MAX_COMBOS: usize = 10_000;
/// Gifts on their way to the ledger, and gifts looked up in it; beyond, they are answered `unavailable`.
const MAX_PENDING: usize = 10_000;
/// Gifts whose place is remembered until the ledger has it marked.
const MAX_PLACED: usize = 20_000;
/// The longest name of a gift, in bytes.
const MAX_GIFT_BYTES: usize = 64;
/// Most gifts at a time.
const MAX_COUNT: u32 = 9_999;
/// Milliseconds until the next attempt while the ledger's queue is full.
const RETRY_MS: u32 = 1_000;

/// Requests that wait for the result of one gift: their edge and number.
type Waiters = Vec<(EdgeId, u64)>;

#[derive(Debug)]
pub(super) struct Gifts {
    /// Requests that wait, by gift.
    pending: HashMap<(String, String), Waiters>,
    /// Gifts that will be refused, with the reason, unless the ledger has them.
    lookups: HashMap<(String, String), (Verdict, Waiters)>,
    placed: Recent<u64, Verdict>,
    combos: BTreeMap<(String, String), Combo>,
    /// Gifts that the ledger has without a place, until the room's order can continue.
    unplaced: Vec<Committed>,
}

impl Default for Gifts {
    fn default() -> Self {
        Self {
            pending: HashMap::new(),
            lookups: HashMap::new(),
            placed: Recent::new(MAX_PLACED),
            combos: BTreeMap::new(),
            unplaced: Vec::new(),
        }
    }
}

#[derive(Debug, Clone)]
struct Combo {
    id: String,
    count: u32,
    value: u64,
    until_ms: u64,
}

impl Gifts {
    pub(super) fn expire(&mut self, now: Now) {
        self.combos.retain(|_, combo| combo.until_ms > now.ms);
    }

    /// Ends the combos of an erased user.
    pub(super) fn erase(&mut self, uid: &str) {
        self.combos.retain(|(giver, _), _| giver != uid);
    }

    /// The combo of this gift, with the gift added.
    fn combine(&mut self, now: Now, gift: &Gift, id: &str) -> Option<Combo> {
        let key = (gift.uid.clone(), gift.gift.clone());
        let is_full = self.combos.len() >= MAX_COMBOS;
        let combo = match self.combos.get_mut(&key).filter(|combo| combo.until_ms > now.ms) {
            Some(combo) => combo,
            None if is_full => return None,
            None => {
                let combo = Combo { id: id.to_owned(), count: 0, value: 0, until_ms: 0 };
                self.combos.insert(key.clone(), combo);
                self.combos.get_mut(&key)?
            }
        };
        combo.count = combo.count.saturating_add(gift.count);
        combo.value = combo.value.saturating_add(gift.value);
        combo.until_ms = now.ms + COMBO_MS;
        Some(combo.clone())
    }
}

impl Core {
    /// A gift is asked for. None: the ledger is asked first.
    ///
    /// What would be refused may be the repetition of a gift that was taken: since then its order has
    /// run out, or its giver was silenced. It is looked up, and answered as it was.
    pub(super) fn handle_gift(
        &mut self,
        now: Now,
        edge: EdgeId,
        message: &AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Option<Verdict> {
        let AuthoredMessage { user, message, client_info } = message;
        let Some((gift, count, payment)) = parts(&message.content, edge) else {
            return Some(refused(Code::BadRequest, None));
        };
        if !is_valid_gift(gift, count) {
            return Some(refused(Code::UnknownGift, None));
        }
        let mut request = Gift {
            room: self.room.clone(),
            epoch: self.epoch,
            uid: user.id.clone(),
            name: user.n.clone(),
            role: role_name(user.r()).to_owned(),
            profile: user.p.clone(),
            cid: message.cid.clone(),
            gift: gift.to_owned(),
            count,
            order: None,
            value: 0,
            client_info: client_info.clone(),
            at_unix_ms: now.unix_ms,
        };
        let is_unsigned = matches!(payment, Payment::Stated { .. });
        if edge != API && is_unsigned && !self.rules.open_gifts {
            return Some(Verdict::invalid(Code::BadOrder, "the gift has no order"));
        }
        let sanctioned = self.sanctioned(now, user, message);
        let refusal = sanctioned.or_else(|| self.pay(now, edge, payment, &mut request));
        let key = (user.id.clone(), message.cid.clone());
        let gifts = &mut self.gifts;
        let is_full = gifts.pending.len() + gifts.lookups.len() >= MAX_PENDING;
        // One that is being committed is answered as that, whatever has become of its order meanwhile.
        let waiting = match refusal.is_some() && !gifts.pending.contains_key(&key) {
            true => gifts.lookups.get_mut(&key).map(|(_, waiters)| waiters),
            false => gifts.pending.get_mut(&key),
        };
        match (waiting, refusal) {
            (Some(waiters), _) if waiters.len() < MAX_WAITERS => {
                waiters.push((edge, message.request));
            }
            (Some(_), _) => return Some(refused(Code::Unavailable, Some(RETRY_MS))),
            (None, _) if is_full => return Some(refused(Code::Unavailable, Some(RETRY_MS))),
            (None, None) => {
                gifts.pending.insert(key, vec![(edge, message.request)]);
                out.push(Output::Commit(request));
            }
            (None, Some(refusal)) => {
                gifts.lookups.insert(key, (refusal, vec![(edge, message.request)]));
                out.push(Output::Find(request));
            }
        }
        None
    }

    /// Puts the order and value of a payment into a gift, or refuses it.
    fn pay(&self, now: Now, edge: EdgeId, payment: Payment, gift: &mut Gift) -> Option<Verdict> {
        match (payment, self.rules.shop.as_ref().filter(|shop| shop.has_key())) {
            (Payment::Stated { order, value }, _) => (gift.order, gift.value) = (order, value),
            (Payment::Signed(order), Some(shop)) => {
                gift.order = Some(order);
                match shop.check(gift, now.unix_ms) {
                    Ok(paid) => (gift.order, gift.value) = (Some(paid.order), paid.value),
                    Err(why) => return Some(Verdict::invalid(Code::BadOrder, why)),
                }
            }
            (Payment::Signed(_), None) if edge != API && self.rules.open_gifts => {}
            (Payment::Signed(_), None) => {
                return Some(Verdict::invalid(Code::BadOrder, "room.shop_key is not set"));
            }
        }
        None
    }

    /// The ledger has answered whether it has a gift that would be refused.
    pub(crate) fn found(
        &mut self,
        now: Now,
        request: &Gift,
        result: Result<Option<Committed>, LedgerError>,
        out: &mut Vec<Output>,
    ) {
        let key = (request.uid.clone(), request.cid.clone());
        let Some((refusal, waiters)) = self.gifts.lookups.remove(&key) else { return };
        let verdict = match result {
            Ok(Some(committed)) if is_same(&committed.gift, request) => {
                self.hand_out(now, committed, out)
            }
            Err(LedgerError::Unavailable { retry_after }) => unavailable(retry_after),
            _ => refusal,
        };
        self.answer_all(waiters, verdict, out);
    }

    pub(super) fn answer_all(&self, waiters: Waiters, verdict: Verdict, out: &mut Vec<Output>) {
        if let Some(code) = verdict.code() {
            out.push(Output::Count(Count::Refused(code)));
        }
        for (edge, request) in waiters {
            out.push(answer(edge, request, verdict.clone()));
        }
    }

    /// The ledger has answered about a gift.
    pub(crate) fn committed(
        &mut self,
        now: Now,
        request: &Gift,
        result: Result<Committed, LedgerError>,
        out: &mut Vec<Output>,
    ) {
        let verdict = match result {
            Ok(committed) if !is_same(&committed.gift, request) => refused(Code::Duplicate, None),
            Ok(committed) => self.hand_out(now, committed, out),
            Err(LedgerError::Unavailable { retry_after }) => unavailable(retry_after),
            // The next home answers.
            Err(LedgerError::Stale { .. }) => refused(Code::Unavailable, Some(RETRY_MS)),
            Err(error) => Verdict::invalid(Code::BadOrder, error.to_string()),
        };
        let key = (request.uid.clone(), request.cid.clone());
        let waiters = self.gifts.pending.remove(&key).unwrap_or_default();
        self.answer_all(waiters, verdict, out);
    }

    /// Takes the gifts that the ledger has without a place: those of an earlier home, and those whose commit
    /// seemed to fail.
    pub(crate) fn set_unplaced(&mut self, gifts: Vec<Committed>) {
        self.gifts.unplaced = gifts;
    }

    pub(super) fn place_unplaced(&mut self, now: Now, out: &mut Vec<Output>) {
        for committed in std::mem::take(&mut self.gifts.unplaced) {
            self.hand_out(now, committed, out);
        }
    }

    /// Gives a committed gift its place, unless it has one.
    fn hand_out(&mut self, now: Now, committed: Committed, out: &mut Vec<Output>) -> Verdict {
        let Committed { id: number, gift, place } = committed;
        let id = format!("g{number}");
        if let Some(place) = place {
            return Verdict::Placed { id, offset: place.offset };
        }
        if let Some(known) = self.gifts.placed.get(&number) {
            return known.clone();
        }
        out.push(Output::Given(id.clone(), gift.clone()));
        // An earlier home may have placed it and died before the ledger knew.
        let verdict = match self.find(&id) {
            Some(item) => super::placed(item),
            None => {
                let body = Body::Gift(self.gift_item(now, gift, &id));
                self.place(now, Some(id), body, out)
            }
        };
        if let Verdict::Placed { offset, .. } = verdict {
            out.push(Output::Mark(number, Place { epoch: self.epoch, offset }));
        }
        self.gifts.placed.insert(number, verdict.clone());
        verdict
    }

    /// Adds a gift to its combo and to the total of its kind.
    fn gift_item(&mut self, now: Now, gift: Gift, id: &str) -> model::Gift {
        let before = self.backlog.gifts.totals().get(&gift.gift).copied().unwrap_or_default();
        let total = GiftTotal {
            n: before.n.saturating_add(gift.count.into()),
            value: before.value.saturating_add(gift.value),
        };
        let (combo, n, value) = match self.gifts.combine(now, &gift, id) {
            Some(Combo { id, count, value, .. }) => (Some(id), count, value),
            None => (None, gift.count, gift.value),
        };
        let r = role_named(&gift.role).into();
        model::Gift {
            u: Some(User { id: gift.uid, n: gift.name, p: gift.profile, r, ..User::default() }),
            g: gift.gift,
            n,
            end: combo.is_some().then_some(COMBO_MS as u32),
            combo,
            value: (value > 0).then_some(value),
            total: Some(total),
        }
    }
}

/// Whether a home accepts this name and number of gifts.
#[must_use]
pub fn is_valid_gift(gift: &str, count: u32) -> bool {
    (1..=MAX_GIFT_BYTES).contains(&gift.len()) && (1..=MAX_COUNT).contains(&count)
}

/// Name, number and payment of a gift. Only the application's back-end is trusted to state a payment.
fn parts(content: &MessageContent, edge: EdgeId) -> Option<(&str, u32, Payment)> {
    match content {
        MessageContent::Sale { gift, count, payment } if edge == API => {
            Some((gift, *count, payment.clone()))
        }
        MessageContent::Gift { gift, count, order: Some(order) } if edge != API => {
            Some((gift, *count, Payment::Signed(order.clone())))
        }
        MessageContent::Gift { gift, count, order } => {
            Some((gift, *count, Payment::Stated { order: order.clone(), value: 0 }))
        }
        _ => None,
    }
}

fn unavailable(retry_after: Duration) -> Verdict {
    let retry_ms = u32::try_from(retry_after.as_millis()).unwrap_or(u32::MAX);
    refused(Code::Unavailable, Some(retry_ms.max(1)))
}

fn is_same(kept: &Gift, request: &Gift) -> bool {
    // A node of an earlier release may have passed either request on without its value.
    let is_same_value = kept.value == request.value || kept.value == 0 || request.value == 0;
    is_same_value
        && (&kept.uid, &kept.cid, &kept.gift, kept.count)
            == (&request.uid, &request.cid, &request.gift, request.count)
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Guest => "guest",
        Role::Member => "member",
        Role::Mod => "mod",
        Role::Host => "host",
    }
}

fn role_named(name: &str) -> Role {
    [Role::Member, Role::Mod, Role::Host]
        .into_iter()
        .find(|role| role_name(*role) == name)
        .unwrap_or(Role::Guest)
}
