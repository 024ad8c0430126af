//! Messages that wait for review, and the members that moderators have power over.

use hooks::Review;

use super::*;

fn reviewed() -> Core {
    let mut core = core(Rules { reviews: true, ..Rules::default() });
    core.enter(at(0), 1, enter(None), &mut Vec::new());
    core
}

/// The numbers of the questions to the back-end.
pub(super) fn questions(out: &[Output]) -> Vec<u64> {
    let request = out.iter().filter_map(|output| match output {
        Output::Review(number, _) => Some(*number),
        _ => None,
    });
    request.collect()
}

pub(super) fn word(core: &mut Core, ms: u64, number: u64, word: Review) -> Vec<Output> {
    let mut out = Vec::new();
    core.reviewed(at(ms), number, word, &mut out);
    out
}

/// Items for moderators alone.
pub(super) fn aside(out: &[Output]) -> Vec<Item> {
    let bytes = out.iter().filter_map(|output| match output {
        Output::All(FromHome::Ambient(items)) | Output::To(_, FromHome::Ambient(items)) => {
            Some(items)
        }
        _ => None,
    });
    bytes.flatten().map(|bytes| Item::decode_shared(bytes).unwrap()).collect()
}

fn by(id: &str, role: Role, action: ModerationAction) -> ToHome {
    ToHome::Moderate { request: 9, user: user(id, role), action }
}

#[test]
fn messages_wait_for_back_end_review() {
    let mut core = reviewed();
    let out = send(&mut core, 1, chat(1, "u", "c1", "hi"));
    assert!(items(&out).is_empty() && verdicts(&out).is_empty());
    let one = questions(&out)[0];
    let join_waiting = send(&mut core, 2, chat(2, "u", "c1", "hi"));
    assert!(join_waiting.is_empty(), "asked once, answered with the first");
    let two = questions(&send(&mut core, 3, chat(3, "u", "c2", "there")))[0];
    let other = questions(&send(&mut core, 4, chat(4, "v", "c1", "hello")))[0];
    // The messages of one user keep their order; other users do not wait for them.
    assert!(word(&mut core, 5, two, Review::Allow).is_empty());
    let theirs = word(&mut core, 6, other, Review::Allow);
    assert_eq!(positions(&theirs), [("5-1", 1)]);
    let both = word(&mut core, 7, one, Review::Allow);
    assert_eq!(positions(&both), [("5-2", 2), ("5-2", 2), ("5-3", 3)]);
    let known = send(&mut core, 8, chat(5, "u", "c1", "hi"));
    assert_eq!(positions(&known), [("5-2", 2)], "the same later is the same");
}

#[test]
fn refused_messages_stay_refused() {
    let mut core = reviewed();
    let one = questions(&send(&mut core, 1, chat(1, "u", "c1", "hi")))[0];
    let out = word(&mut core, 2, one, Review::Deny);
    assert_eq!((code(&out), items(&out).len()), (Some(Code::Filtered), 0));
    let join_waiting = send(&mut core, 3, chat(2, "u", "c1", "hi"));
    assert_eq!((code(&join_waiting), questions(&join_waiting).len()), (Some(Code::Filtered), 0));
    let two = questions(&send(&mut core, 4, chat(3, "u", "c2", "hi")))[0];
    let mute =
        Sanction { target: ModerationTarget::User("u".into()), ban: false, until_unix_ms: None };
    core.moderate(at(5), "api", ModerationAction::Sanction(mute), &mut Vec::new()).unwrap();
    assert_eq!(code(&word(&mut core, 6, two, Review::Allow)), Some(Code::Muted));
    assert!(word(&mut core, 7, 99, Review::Allow).is_empty(), "about nothing");
}

#[test]
fn moderators_approve_held_messages() {
    let mut core = reviewed();
    let mut held = Vec::new();
    for (n, cid) in ["c1", "c2", "c3"].into_iter().enumerate() {
        let number = questions(&send(&mut core, 1, chat(n as u64, "u", cid, cid)))[0];
        let out = word(&mut core, 2, number, Review::Hold);
        assert_eq!((verdicts(&out), items(&out).len()), (vec![&Verdict::Held], 0));
        held.push(aside(&out)[0].id.clone());
    }
    let mut late = Vec::new();
    core.enter(at(3), 2, enter(None), &mut late);
    assert_eq!(aside(&late).len(), 3, "an edge that comes later hears of them");
    let approve = ModerationAction::Approve(vec![held[0].clone()]);
    let out = send(&mut core, 4, by("m", Role::Mod, approve.clone()));
    assert_eq!((verdicts(&out), items(&out).len()), (vec![&Verdict::Done], 1));
    let Some(Body::Del(del)) = &aside(&out)[0].body else { panic!("{out:?}") };
    assert_eq!(del.ids, held[..1], "it waits no longer");
    assert_eq!(code(&send(&mut core, 5, by("m", Role::Mod, approve))), Some(Code::BadRequest));
    let out =
        send(&mut core, 6, by("m", Role::Mod, ModerationAction::Reject(vec![held[1].clone()])));
    assert_eq!((verdicts(&out), items(&out).len()), (vec![&Verdict::Done], 0));
    // Clearing a user takes what waits of them along.
    let out = send(&mut core, 7, by("m", Role::Mod, ModerationAction::Clear("u".into())));
    assert_eq!(aside(&out).len(), 1);
    let same = send(&mut core, 8, chat(9, "u", "c1", "c1"));
    assert_eq!(verdicts(&same), [&Verdict::Held], "as it was answered");
}

#[test]
fn delayed_messages_reach_moderators_first() {
    let mut core = core(Rules::default());
    core.moderate(
        at(0),
        "api",
        ModerationAction::Set("delay_s".into(), "4".into()),
        &mut Vec::new(),
    )
    .unwrap();
    let out = send(&mut core, 100, chat(1, "u", "c1", "hi"));
    assert_eq!((verdicts(&out), aside(&out).len()), (vec![&Verdict::Held], 1));
    let mut out = Vec::new();
    core.poll(at(4_099), &mut out);
    assert!(items(&out).is_empty());
    core.poll(at(4_100), &mut out);
    assert_eq!(items(&out).len(), 1);
    let host = ToHome::Message(MemberMessage {
        request: 1,
        user: user("h", Role::Host),
        address: ADDRESS,
        cid: "c".into(),
        content: MessageContent::Chat { text: "welcome".into(), pts: None },
    });
    assert_eq!(items(&send(&mut core, 5_000, host)).len(), 1, "the host is heard at once");
}

#[test]
fn waiting_messages_are_bounded() {
    let mut core = reviewed();
    let mut held = 0;
    for n in 0..300_u64 {
        let out = send(&mut core, n, chat(n, &format!("u{n}"), "c", "x"));
        held += verdicts(&out).len();
    }
    assert_eq!(held, 300 - 256, "more than the back-end is asked about at once");
    for number in 1..=256 {
        word(&mut core, 1_000, number, Review::Hold);
    }
    let mut late = Vec::new();
    core.enter(at(1_001), 2, enter(None), &mut late);
    assert_eq!(aside(&late).len(), 200);
    let mut out = Vec::new();
    core.poll(at(700_000), &mut out);
    assert!(items(&out).is_empty() && aside(&out).len() == 1, "thrown away after their time");
}

#[test]
fn hosts_cannot_be_moderated() {
    let mut core = core(Rules::default());
    core.enter(at(0), 1, enter(None), &mut Vec::new());
    let here = [("h", Role::Host), ("m", Role::Mod), ("n", Role::Mod), ("u", Role::Guest)];
    let users = here.iter().map(|(id, role)| user(id, *role)).collect();
    send(&mut core, 0, ToHome::Members { users });
    let target = |id: &str| ModerationTarget::User(id.into());
    let ban = |id| Sanction { target: target(id), ban: true, until_unix_ms: None };
    for (who, role, upon, may) in [
        ("m", Role::Mod, "h", false),
        ("m", Role::Mod, "n", false),
        ("m", Role::Mod, "u", true),
        ("h", Role::Host, "m", true),
        // A member whose token lets it moderate is no more than a moderator.
        ("x", Role::Member, "n", false),
    ] {
        for moderate in [
            ModerationAction::Kick(target(upon)),
            ModerationAction::Clear(upon.into()),
            ModerationAction::Sanction(ban(upon)),
            ModerationAction::SanctionWithAddress(ban(upon)),
        ] {
            let refused = code(&send(&mut core, 1, by(who, role, moderate.clone())));
            assert_eq!(refused, (!may).then_some(Code::Forbidden), "{who} {moderate:?}");
        }
        send(&mut core, 1, by(who, role, ModerationAction::Pardon(target(upon))));
    }
    let by_api = core.moderate(at(2), "api", ModerationAction::Sanction(ban("h")), &mut Vec::new());
    assert!(matches!(by_api, Err(ModerationError::Invalid(_))), "{by_api:?}");
    let host = MemberMessage {
        request: 1,
        user: user("h", Role::Host),
        address: ADDRESS,
        cid: "c".into(),
        content: MessageContent::Chat { text: "hi".into(), pts: None },
    };
    let address =
        Sanction { target: ModerationTarget::Address(ADDRESS), ban: true, until_unix_ms: None };
    core.moderate(at(3_000), "api", ModerationAction::Sanction(address), &mut Vec::new()).unwrap();
    let out = send(&mut core, 3_001, ToHome::Message(host));
    let Verdict::Placed { id, .. } = verdicts(&out)[0] else { panic!("{out:?}") };
    let delete = ModerationAction::Delete(vec![id.clone()]);
    let refused = code(&send(&mut core, 3_002, by("m", Role::Mod, delete.clone())));
    assert_eq!(refused, Some(Code::Forbidden));
    assert_eq!(code(&send(&mut core, 3_003, by("h", Role::Host, delete))), None);
}

#[test]
fn follower_mode_requires_token_claim() {
    let mut core = core(Rules::default());
    let mode = Mode { followers: true, ..Mode::default() };
    core.moderate(at(0), "api", ModerationAction::Mode(mode), &mut Vec::new()).unwrap();
    let mut send = |follows, lv, cid: &str| {
        let user = User { id: cid.into(), r: Role::Member.into(), lv, follows, ..User::default() };
        let content = MessageContent::Chat { text: "hi".into(), pts: None };
        let user = user.encode_to_vec().into();
        let message =
            MemberMessage { request: 1, user, address: ADDRESS, cid: cid.into(), content };
        code(&self::send(&mut core, 1, ToHome::Message(message)))
    };
    assert_eq!(send(false, None, "a"), Some(Code::ModeRefused));
    assert_eq!(send(true, None, "b"), None);
    let level = ModerationAction::Set("level".into(), "5".into());
    core.moderate(at(2), "api", level, &mut Vec::new()).unwrap();
    let mut send = |lv, cid: &str| {
        let user = User { id: cid.into(), lv, follows: true, ..User::default() };
        let content = MessageContent::Chat { text: "hi".into(), pts: None };
        let user = user.encode_to_vec().into();
        let message =
            MemberMessage { request: 1, user, address: ADDRESS, cid: cid.into(), content };
        code(&self::send(&mut core, 3, ToHome::Message(message)))
    };
    assert_eq!(
        (send(Some(4), "c"), send(None, "d")),
        (Some(Code::ModeRefused), Some(Code::ModeRefused))
    );
    assert_eq!(send(Some(5), "e"), None);
}

#[test]
fn bans_survive_an_empty_room() {
    let mut old = core(Rules::default());
    (0..3).for_each(|n| drop(send(&mut old, n, chat(n, &format!("u{n}"), "c", "x"))));
    let ban =
        Sanction { target: ModerationTarget::User("t".into()), ban: true, until_unix_ms: None };
    old.moderate(at(5), "api", ModerationAction::Sanction(ban), &mut Vec::new()).unwrap();
    let mut new = core(Rules::default());
    new.restore(at(100_000), old.retained());
    assert_eq!(code(&send(&mut new, 100_001, chat(1, "t", "c", "hi"))), Some(Code::Forbidden));
    let out = send(&mut new, 100_002, chat(1, "u", "c", "hi"));
    assert_eq!(positions(&out), [("5-4", 4)]);
}
