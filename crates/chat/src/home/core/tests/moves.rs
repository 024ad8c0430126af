//! What a new home must neither repeat nor bring back.

use super::*;

/// The home that takes over from `old` through one edge.
fn successor(old: &Core, erasures: Vec<Erasure>) -> Core {
    let (mut new, mut out) =
        (Core::new(at(0), room(), Epoch(9), true, old.rules.clone()), Vec::new());
    new.set_missed_erasures(erasures);
    new.load(at(0), Vec::new(), &mut out);
    new.enter(at(0), 1, enter(Some(past_of(old, 0))), &mut out);
    let items = old.ring.all().iter().map(|item| item.encode_shared()).collect();
    new.handle(at(0), 1, ToHome::Backlog(old.backlog.encode()), &mut out);
    new.handle(at(0), 1, ToHome::History { items }, &mut out);
    new.poll(at(RECOVERY_MS), &mut out);
    new
}

#[test]
fn retry_is_recognised_after_the_message_has_left_the_ring() {
    let mut old = core(Rules::default());
    let first = send(&mut old, 0, chat(1, "u", "c", "hi"));
    let mut new = successor(&old, Vec::new());
    (0..400)
        .for_each(|n| drop(send(&mut new, 1_000 + 5 * n, chat(n, &format!("v{n}"), "c", "hi"))));
    let again = send(&mut new, 4_000, chat(1, "u", "c", "hi"));
    assert_eq!((verdicts(&again), items(&again)), (verdicts(&first), vec![]));
    let next_day = send(&mut new, 86_400_000, chat(1, "u", "c", "hi"));
    assert_eq!(items(&next_day).len(), 1, "the client id is reused");
}

#[test]
fn gift_that_was_shown_but_not_marked_is_only_marked() {
    let mut old = core(Rules { open_gifts: true, ..Rules::default() });
    let gift = Gift { value: 7, ..request(&send(&mut old, 0, gift(1, "c", 1))) };
    let unmarked = |id| Committed { id, gift: gift.clone(), place: None };
    old.committed(at(1), &gift, Ok(unmarked(1)), &mut Vec::new());
    let (mut new, mut out) = (successor(&old, Vec::new()), Vec::new());
    new.set_unplaced(vec![unmarked(1), unmarked(2)]);
    new.poll(at(1_000), &mut out);
    assert!(out.contains(&Output::Mark(1, Place { epoch: Epoch(9), offset: 1 })), "{out:?}");
    assert_eq!(Vec::from_iter(items(&out).into_iter().map(|item| item.id)), ["g2"]);
    assert_eq!(new.backlog.gifts.totals()["rose"].value, 14);
}

#[test]
fn erasure_while_the_room_had_no_home_is_applied() {
    let mut old = core(Rules::default());
    send(&mut old, 0, chat(1, "gone", "c", "hi"));
    send(&mut old, 9, chat(1, "back", "c", "hi"));
    let erasure = |uid: &str| Erasure { uid: uid.into(), at_unix_ms: at(5).unix_ms };
    let new = successor(&old, vec![erasure("gone"), erasure("back")]);
    let authors = new.ring.iter().chain(new.backlog.all()).filter_map(|item| item.author());
    assert_eq!(Vec::from_iter(authors), ["back", "back"]);
}

#[test]
fn erasure_reaches_messages_that_only_a_late_edge_has() {
    let mut old = core(Rules::default());
    send(&mut old, 0, chat(1, "u", "c", "hi"));
    let (mut new, mut out) = (successor(&old, Vec::new()), Vec::new());
    send(&mut old, 1, chat(2, "gone", "c", "hi"));
    new.enter(at(900), 2, enter(Some(past_of(&old, 0))), &mut Vec::new());
    let erasure = |uid: &str| Erasure { uid: uid.into(), at_unix_ms: at(5).unix_ms };
    new.set_missed_erasures(vec![erasure("gone"), erasure("stranger")]);
    let ring = old.ring.all().iter().map(|item| item.encode_shared()).collect();
    new.handle(at(950), 2, ToHome::History { items: ring }, &mut out);
    let cleared = Body::Clear(wire::room::model::Clear { uid: "gone".into(), erased: true });
    assert_eq!(Vec::from_iter(items(&out).into_iter().map(|item| item.body)), [Some(cleared)]);
}

#[test]
fn messages_that_only_a_late_edge_has_are_stored() {
    let mut old = core(Rules::default());
    send(&mut old, 0, chat(1, "u", "known", "hi"));
    let (mut new, mut out) = (successor(&old, Vec::new()), Vec::new());
    new.enter(at(900), 2, enter(Some(past_of(&old, 0))), &mut out);
    assert!(!out.contains(&Output::To(2, FromHome::RequestHistory)), "nothing is missing");

    let acknowledged = send(&mut old, 5, chat(2, "v", "missed", "hi"));
    let mut out = Vec::new();
    new.enter(at(900), 3, enter(Some(past_of(&old, 0))), &mut out);
    assert_eq!(out[0], Output::To(3, FromHome::RequestHistory));
    let ring: Vec<_> = old.ring.all().iter().map(|item| item.encode_shared()).collect();
    let mut out = Vec::new();
    for edge in [3, 2] {
        new.handle(at(950), edge, ToHome::History { items: ring.clone() }, &mut out);
    }
    assert_eq!(out, [Output::NoteInherited(Arc::new(items(&acknowledged).remove(0)))]);
    let retried = send(&mut new, 1_000, chat(2, "v", "missed", "hi"));
    assert_eq!((verdicts(&retried), items(&retried)), (verdicts(&acknowledged), vec![]));
}
