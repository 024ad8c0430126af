//! Names, open gifts and reports pass the same rules as messages.

use hooks::Review;

use super::waiting::{aside, questions, word};
use super::*;

fn guest(name: &str) -> Bytes {
    User { id: "~abcdef".into(), n: name.into(), ..User::default() }.encode_to_vec().into()
}

fn from_guest(name: &str, cid: &str, content: MessageContent) -> ToHome {
    let (user, cid) = (guest(name), cid.into());
    ToHome::Message(MemberMessage { request: 1, user, address: ADDRESS, cid, content })
}

fn open_gift(name: &str) -> ToHome {
    from_guest("Mei", name, MessageContent::Gift { gift: name.into(), count: 1, order: None })
}

fn announced_name(core: &mut Core, name: &str) -> String {
    let out = send(core, 0, ToHome::MemberJoined { user: guest(name) });
    let Some(Body::Join(join)) = aside(&out).remove(0).body else { panic!("{out:?}") };
    join.u.unwrap().n
}

#[test]
fn the_filter_covers_names_gifts_and_reports() {
    let filter = Arc::new(Filter::new("badword"));
    let mut core = core(Rules { filter, open_gifts: true, ..Rules::default() });
    assert_eq!(announced_name(&mut core, "Mei"), "Mei");
    assert_eq!(announced_name(&mut core, "BadWord"), "guest-abcd");
    let out = send(
        &mut core,
        0,
        from_guest("badword", "c", MessageContent::chat("hi".into(), None, None)),
    );
    let Some(Body::Chat(chat)) = items(&out).remove(0).body else { panic!("{out:?}") };
    assert_eq!(chat.u.unwrap().n, "guest-abcd");
    assert_eq!(code(&send(&mut core, 0, open_gift("a badword"))), Some(Code::Filtered));
    assert_eq!(request(&send(&mut core, 0, open_gift("\u{1b}[2J\nrose"))).gift, "[2J rose");
    let note = Some("badword".into());
    let report = MessageContent::Report { reason: "badword".into(), note, message: None };
    let out = send(&mut core, 0, from_guest("Mei", "r", report));
    let Some(Body::Report(report)) = aside(&out).remove(0).body else { panic!("{out:?}") };
    assert_eq!((report.reason.as_str(), report.note), ("other", None));
}

#[test]
fn review_covers_names_and_gifts() {
    let mut core = core(Rules { reviews: true, open_gifts: true, ..Rules::default() });
    assert_eq!(announced_name(&mut core, "Li"), "guest-abcd");
    let out =
        send(&mut core, 0, from_guest("Li", "c", MessageContent::chat("hi".into(), None, None)));
    word(&mut core, 0, questions(&out)[0], Review::Allow);
    assert_eq!(announced_name(&mut core, "Li"), "Li");

    let number = questions(&send(&mut core, 0, open_gift("spam")))[0];
    assert_eq!(code(&word(&mut core, 0, number, Review::Deny)), Some(Code::Filtered));
    let number = questions(&send(&mut core, 0, open_gift("rose")))[0];
    assert_eq!(request(&word(&mut core, 0, number, Review::Allow)).gift, "rose");
    assert!(questions(&send(&mut core, 0, open_gift("rose"))).is_empty(), "reviewed once");
}
