//! Translation of a moderator's frame into an act upon the room. Pure.
//!
//! In: a `mod` frame. Out: an [`ModerationAction`] for the home, a change to the host's poll, or a page of sanctions.
//! Whether the member may moderate is not decided here.

use prost::Message as _;
use sha1::{Digest as _, Sha1};
use wire::events::{Adder, CounterRules, CounterUpdate};
use wire::room::model::{ListedSanction, Moderate, SanctionPage};
use wire::room::relay::{
    FrameId, MessageContent, ModerationAction, ModerationTarget, PenaltyKind, Sanction,
};
use wire::room::text;

use crate::sanctions::{Sanctions, is_active};

/// Items named in one act.
const MAX_IDS: usize = 100;
/// The longest id of an item or a user, and the longest key, in bytes.
const MAX_ID: usize = 128;
/// Users on a page of sanctions.
const PAGE_USERS: usize = 50;
/// Name and lifetime of the counter of the host's poll.
const POLL_COUNTER: &str = "host.poll";
const POLL_TTL_S: u32 = 86_400;

/// The act; none if the frame does not say one.
pub(crate) fn parse(said: Moderate, now_unix_ms: u64) -> Option<ModerationAction> {
    let Moderate { a, ids, uid, s, net, mode, k, v, ttl, .. } = said;
    let ids = || {
        let good = (1..=MAX_IDS).contains(&ids.len()) && ids.iter().all(|id| is_id(id));
        good.then(|| ids.clone())
    };
    let uid = uid.filter(|uid| is_id(uid));
    let sanction = |uid, ban| {
        let until_unix_ms = s.map(|s| now_unix_ms.saturating_add(u64::from(s) * 1000));
        let sanction = Sanction { target: ModerationTarget::User(uid), ban, until_unix_ms };
        match net {
            Some(true) => ModerationAction::SanctionWithAddress(sanction),
            _ => ModerationAction::Sanction(sanction),
        }
    };
    let lift = |uid, kind| ModerationAction::Lift(ModerationTarget::User(uid), kind);
    match a.as_str() {
        "delete" => ids().map(ModerationAction::Delete),
        "approve" => ids().map(ModerationAction::Approve),
        "reject" => ids().map(ModerationAction::Reject),
        "clear" => uid.map(ModerationAction::Clear),
        "mute" => uid.map(|uid| sanction(uid, false)),
        "ban" => uid.map(|uid| sanction(uid, true)),
        "unmute" => uid.map(|uid| lift(uid, PenaltyKind::Mute)),
        "unban" => uid.map(|uid| lift(uid, PenaltyKind::Ban)),
        "pardon" => uid.map(|uid| ModerationAction::Pardon(ModerationTarget::User(uid))),
        "kick" => uid.map(|uid| ModerationAction::Kick(ModerationTarget::User(uid))),
        "mode" => mode.map(ModerationAction::Mode),
        "pin" => text::pinned(&v.unwrap_or_default())
            .map(|text| ModerationAction::set("pin".into(), text, ttl)),
        "set" => {
            let key = k.filter(|key| is_id(key) && key != "mode" && key != "pin")?;
            Some(ModerationAction::set(key, v.unwrap_or_default(), ttl))
        }
        _ => None,
    }
}

/// The change to the counter of the host's poll; none if the frame does not say one. A host has only this counter, so
/// it cannot touch those of the application.
pub(crate) fn poll(Moderate { v, ids, .. }: Moderate) -> Option<MessageContent> {
    let name = POLL_COUNTER.to_owned();
    match v?.as_str() {
        "open" if ids.len() > 1 => {
            let (open_to, ttl_s) = (Adder::Guests, POLL_TTL_S);
            let rules = CounterRules { open_to, once: true, max: None, options: ids, ttl_s };
            Some(MessageContent::SetCounter { name, rules: Some(rules) })
        }
        "close" => {
            let update = CounterUpdate { name, open_to: Some(Adder::Api), max: None, ttl_s: None };
            Some(MessageContent::UpdateCounter(update))
        }
        "remove" => Some(MessageContent::SetCounter { name, rules: None }),
        _ => None,
    }
}

/// The id of a user's frame; the same at every edge and in every build.
pub(crate) fn frame_id(uid: &str, frame: &Moderate) -> FrameId {
    let hash = |bytes: &[u8]| {
        let digest = Sha1::digest(bytes).0;
        digest.first_chunk().copied().map_or(0, u64::from_be_bytes)
    };
    // No text has the byte 0xff.
    let key = hash(&[uid.as_bytes(), frame.c.as_bytes()].join(&0xff));
    FrameId { key, digest: hash(&frame.encode_to_vec()) }
}

/// The bans and mutes of the users whose ids sort after `after`.
pub(crate) fn list(sanctions: &Sanctions, after: &str, now_unix_ms: u64) -> SanctionPage {
    let mut users = sanctions.users(after);
    let page = Vec::from_iter(users.by_ref().take(PAGE_USERS));
    let next = users.next().and(page.last()).map(|&(uid, _)| uid.clone());
    let all = page.into_iter().flat_map(|(uid, penalties)| {
        penalties.iter().filter(|it| is_active(it, now_unix_ms)).map(|penalty| ListedSanction {
            uid: uid.clone(),
            a: penalty.kind.name().to_owned(),
            until: penalty.until_unix_ms,
            by: penalty.by.map(|rank| rank.name().to_owned()),
        })
    });
    SanctionPage { all: all.collect(), next }
}

fn is_id(text: &str) -> bool {
    (1..=MAX_ID).contains(&text.len())
}

#[cfg(test)]
mod tests {
    use wire::room::model::Mode;

    use super::*;

    fn said(a: &str) -> Moderate {
        Moderate { c: "c".into(), a: a.into(), ..Moderate::default() }
    }

    #[test]
    fn frame_id_is_the_same_in_every_build() {
        let expected = FrameId { key: 0x608e_b7d6_5ba5_35e3, digest: 0x58a1_a496_6d23_258b };
        assert_eq!(frame_id("u", &said("clear")), expected);
    }

    #[test]
    fn pages_list_every_user_once_and_no_address() {
        let uids = Vec::from_iter((0..2 * PAGE_USERS).map(|number| format!("u{number:03}")));
        let users = uids.iter().cloned().map(ModerationTarget::User);
        let targets = users.chain([ModerationTarget::Address([192, 0, 2, 7].into())]);
        let bans = targets.map(|target| Sanction { target, ban: true, until_unix_ms: None });
        let sanctions = Sanctions::from_summary(&Vec::from_iter(bans));
        let first = list(&sanctions, "", 0);
        let second = list(&sanctions, &first.next.unwrap(), 0);
        assert_eq!(second.next, None);
        assert_eq!(Vec::from_iter(first.all.into_iter().chain(second.all).map(|it| it.uid)), uids);
    }

    #[test]
    fn every_moderation_action_is_parsed() {
        let of = |uid: &str, a| Moderate { uid: Some(uid.into()), ..said(a) };
        let user = || ModerationTarget::User("u".into());
        let mute = Moderate { s: Some(60), ..of("u", "mute") };
        let until = Sanction { target: user(), ban: false, until_unix_ms: Some(61_000) };
        assert_eq!(parse(mute, 1_000), Some(ModerationAction::Sanction(until)));
        let ban = Moderate { net: Some(true), ..of("u", "ban") };
        let ever = Sanction { target: user(), ban: true, until_unix_ms: None };
        assert_eq!(parse(ban, 0), Some(ModerationAction::SanctionWithAddress(ever)));
        assert_eq!(parse(of("u", "pardon"), 0), Some(ModerationAction::Pardon(user())));
        assert_eq!(parse(of("u", "kick"), 0), Some(ModerationAction::Kick(user())));
        assert_eq!(parse(of("u", "clear"), 0), Some(ModerationAction::Clear("u".into())));
        let ids = || Moderate { ids: vec!["i".into()], ..said("delete") };
        assert_eq!(parse(ids(), 0), Some(ModerationAction::Delete(vec!["i".into()])));
        let mode = Mode { slow_s: 5, ..Mode::default() };
        let set = Moderate { mode: Some(mode.clone()), ..said("mode") };
        assert_eq!(parse(set, 0), Some(ModerationAction::Mode(mode)));
        let pin = Moderate { v: Some(" be kind ".into()), ..said("pin") };
        assert_eq!(parse(pin, 0), Some(ModerationAction::Set("pin".into(), "be kind".into())));
        assert_eq!(
            parse(said("pin"), 0),
            Some(ModerationAction::Set("pin".into(), String::new())),
            "unpins"
        );
        let key = |k: &str| Moderate { k: Some(k.into()), v: Some("1".into()), ..said("set") };
        assert_eq!(parse(key("goal"), 0), Some(ModerationAction::Set("goal".into(), "1".into())));
        let many = Moderate { ids: vec!["i".into(); 101], ..said("delete") };
        for bad in [said("mute"), of("", "ban"), said("delete"), many, said("mode"), key("mode")] {
            assert_eq!(parse(bad.clone(), 0), None, "{bad:?}");
        }
        assert_eq!(parse(of("u", "dance"), 0), None);
    }
}
