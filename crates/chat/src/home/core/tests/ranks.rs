//! Ranks and sanctions against a simple reference, and repeated frames.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use wire::room::relay::{FrameId, PenaltyKind};

use super::state::store;
use super::*;
use crate::sanctions::Sanctions;

/// Users with their roles and their power in the reference. The API has the power 3.
const USERS: [(&str, Role, u8); 5] = [
    ("a", Role::Guest, 0),
    ("b", Role::Member, 0),
    ("m", Role::Mod, 1),
    ("n", Role::Mod, 1),
    ("h", Role::Host, 2),
];

#[derive(Debug, Clone, Copy)]
enum Step {
    Impose { ban: bool, until_ms: u64 },
    Lift(Option<bool>),
    Set { is_empty: bool },
}

/// Every decision in one list, with the power of its author.
#[derive(Default)]
struct Reference {
    /// User, whether it is a ban, end, power.
    sanctions: Vec<(usize, bool, u64, u8)>,
    key: Option<u8>,
}

impl Reference {
    fn refusal(&self, user: usize) -> Option<Code> {
        let binding =
            self.sanctions.iter().filter(|it| it.0 == user && USERS[user].2 < it.3.min(2));
        binding.map(|it| it.1).max().map(|ban| if ban { Code::Forbidden } else { Code::Muted })
    }

    fn apply(&mut self, actor: Option<usize>, user: usize, step: Step) -> Option<Code> {
        if let Some(refusal) = actor.and_then(|actor| self.refusal(actor)) {
            return Some(refusal);
        }
        let power = actor.map_or(3, |actor| USERS[actor].2);
        let yields = |author: u8| power >= 2 || author == 1;
        match step {
            Step::Impose { ban, until_ms } if USERS[user].2 < power => {
                self.sanctions.retain(|it| !(it.0 == user && it.1 == ban && yields(it.3)));
                self.sanctions.push((user, ban, until_ms, power));
            }
            Step::Lift(ban) if actor != Some(user) || power == 2 => {
                let meant = |it: &(usize, bool, u64, u8)| it.0 == user && ban != Some(!it.1);
                if self.sanctions.iter().any(|it| meant(it) && !yields(it.3)) {
                    return Some(Code::Forbidden);
                }
                self.sanctions.retain(|it| !meant(it));
            }
            Step::Set { is_empty } if self.key.is_none_or(yields) => {
                self.key = (!is_empty).then_some(power);
            }
            _ => return Some(Code::Forbidden),
        }
        None
    }
}

/// A home, its records, and the copy of the sanctions at an edge.
struct Room {
    core: Core,
    records: HashMap<Name, Entry>,
    at_edge: Sanctions,
    ms: u64,
}

impl Room {
    /// A room that all users have visited and left.
    fn new() -> Self {
        let (core, records) = (core(Rules::default()), HashMap::new());
        let mut room = Self { core, records, at_edge: Sanctions::default(), ms: 0 };
        for (id, role, _) in USERS {
            room.send(ToHome::MemberJoined { user: user(id, role) });
        }
        room
    }

    fn run(&mut self, input: impl FnOnce(&mut Core, Now, &mut Vec<Output>)) -> Vec<Output> {
        let mut out = Vec::new();
        input(&mut self.core, at(self.ms), &mut out);
        self.core.poll(at(self.ms), &mut out);
        store(&mut self.core, self.ms, &mut out, &mut self.records);
        for output in &out {
            if let Output::All(FromHome::Penalties(all)) | Output::To(_, FromHome::Penalties(all)) =
                output
            {
                all.iter().cloned().for_each(|(target, all)| self.at_edge.set(target, all));
            }
        }
        out
    }

    fn send(&mut self, message: ToHome) -> Vec<Output> {
        self.run(|core, now, out| core.handle(now, 1, message, out))
    }

    fn act(&mut self, actor: Option<usize>, action: ModerationAction) -> Option<Code> {
        let Some((id, role, _)) = actor.map(|actor| USERS[actor]) else {
            return code(
                &self.run(|core, now, out| core.moderate(now, "api", action, out).unwrap()),
            );
        };
        code(&self.send(ToHome::Moderate { request: 1, user: user(id, role), action }))
    }

    /// Replaces the home by one that has only the bytes of the records.
    fn fail_over(&mut self) {
        let epoch = Epoch(self.core.epoch.0 + 1);
        self.core = Core::new(at(self.ms), room(), epoch, false, Rules::default());
        let stored = self.records.values().map(|entry| Entry::from_bytes(&entry.encode()).unwrap());
        let entries = stored.collect();
        self.at_edge = Sanctions::default();
        self.run(|core, now, out| core.load(now, entries, out));
    }
}

const MODERATOR: Option<usize> = Some(2);
const HOST: Option<usize> = Some(4);

fn target(uid: &str) -> ModerationTarget {
    ModerationTarget::User(uid.into())
}

fn sanction(uid: &str, ban: bool) -> Sanction {
    Sanction { target: target(uid), ban, until_unix_ms: None }
}

fn action(uid: &str, step: Step) -> ModerationAction {
    match step {
        Step::Impose { ban, until_ms } => {
            let until_unix_ms = (until_ms != u64::MAX).then(|| at(until_ms).unix_ms);
            ModerationAction::Sanction(Sanction { until_unix_ms, ..sanction(uid, ban) })
        }
        Step::Lift(None) => ModerationAction::Pardon(target(uid)),
        Step::Lift(Some(true)) => ModerationAction::Lift(target(uid), PenaltyKind::Ban),
        Step::Lift(Some(false)) => ModerationAction::Lift(target(uid), PenaltyKind::Mute),
        Step::Set { is_empty } => {
            ModerationAction::Set("card".into(), if is_empty { "" } else { "tea" }.into())
        }
    }
}

#[test]
fn moderation_agrees_with_the_reference() {
    for seed in 0..100 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let (mut room, mut reference) = (Room::new(), Reference::default());
        for number in 0..60 {
            room.ms += rng.random_range(100..2_000);
            reference.sanctions.retain(|it| it.2 > room.ms);
            match rng.random_ratio(1, 8) {
                true => room.fail_over(),
                false => drop(room.run(|_, _, _| {})),
            }
            let actor = *[None, MODERATOR, Some(3), HOST].choose(&mut rng).unwrap();
            let until_ms = *[room.ms + 1_500, room.ms + 9_000, u64::MAX].choose(&mut rng).unwrap();
            let step = match rng.random_range(0..6) {
                0..3 => Step::Impose { ban: rng.random(), until_ms },
                3..5 => Step::Lift(rng.random::<bool>().then(|| rng.random())),
                _ => Step::Set { is_empty: rng.random() },
            };
            let subject = rng.random_range(0..USERS.len());
            let context = format!("seed {seed}, step {number}: {actor:?} {step:?} on {subject}");
            let refusal = room.act(actor, action(USERS[subject].0, step));
            assert_eq!(refusal, reference.apply(actor, subject, step), "{context}");
            for (index, (id, role, _)) in USERS.into_iter().enumerate() {
                let user = User { id: id.into(), r: role.into(), ..User::default() };
                let refusal = room.core.penalised(at(room.ms), &user, ADDRESS);
                assert_eq!(refusal.and_then(|it| it.code()), reference.refusal(index), "{context}");
            }
            assert_eq!(room.at_edge, room.core.sanctions, "{context}");
        }
    }
}

#[test]
fn old_messages_of_the_host_stay_protected() {
    let mut room = Room::new();
    let ids = [("h", Role::Host), ("b", Role::Member)].map(|(id, role)| {
        let ToHome::Message(message) = chat(1, id, "c", "hi") else { unreachable!() };
        items(&room.send(ToHome::Message(MemberMessage { user: user(id, role), ..message })))
            .remove(0)
            .id
    });
    room.fail_over();
    let [of_host, of_member] = ids.map(|id| ModerationAction::Delete(vec![id]));
    assert_eq!(room.act(MODERATOR, of_host.clone()), Some(Code::Forbidden));
    assert_eq!(room.act(MODERATOR, ModerationAction::Clear("h".into())), Some(Code::Forbidden));
    assert_eq!((room.act(MODERATOR, of_member), room.act(HOST, of_host)), (None, None));
}

#[test]
fn moderators_only_tighten_the_mode_of_the_host() {
    let mode = |slow_s, links| ModerationAction::Mode(Mode { slow_s, links, ..Mode::default() });
    let mut room = Room::new();
    assert_eq!((room.act(HOST, mode(5, true)), room.act(MODERATOR, mode(30, true))), (None, None));
    room.fail_over();
    for (action, refusal) in
        [(mode(4, true), true), (mode(30, false), true), (mode(5, true), false)]
    {
        assert_eq!(room.act(MODERATOR, action), refusal.then_some(Code::Forbidden));
    }
}

#[test]
fn the_token_decides_whom_a_moderator_can_ban() {
    let mut room = Room::new();
    let ban = |uid| ModerationAction::Sanction(sanction(uid, true));
    assert_eq!(room.act(MODERATOR, ban("stranger")), None);
    let stranger = User { id: "stranger".into(), r: Role::Mod.into(), ..User::default() };
    assert_eq!(room.at_edge.binding(&stranger, ADDRESS, 0), None);
    room.send(ToHome::MemberJoined { user: user("n", Role::Member) });
    room.fail_over();
    assert_eq!(room.act(MODERATOR, ban("n")), None, "demoted");
}

#[test]
fn addresses_stay_out_of_events_and_are_pardoned_at_the_next_home() {
    let mut room = Room::new();
    room.send(chat(1, "a", "c", "hi"));
    let ban = ModerationAction::SanctionWithAddress(sanction("a", true));
    let out = room.run(|core, now, out| core.moderate(now, "api", ban, out).unwrap());
    let kind = EventKind::Moderation { by: "api".into(), action: "ban".into(), target: "a".into() };
    assert!(out.contains(&Output::Note("api".into(), ClientInfo::default(), kind)), "{out:?}");
    room.fail_over();
    assert_eq!(room.core.sanctions.len(), 2);
    room.act(HOST, ModerationAction::Pardon(target("a")));
    assert_eq!(room.core.sanctions.len(), 0);
}

#[test]
fn a_repeated_frame_has_no_effect() {
    let ban = |digest| ToHome::ModerateOnce {
        request: 1,
        user: user("m", Role::Mod),
        address: ADDRESS,
        frame: FrameId { key: 7, digest },
        action: ModerationAction::Sanction(sanction("a", true)),
    };
    let mut room = Room::new();
    let receipts = room.send(ban(1)).into_iter().find_map(|output| match output {
        Output::All(FromHome::Receipts(receipts)) => Some(receipts),
        _ => None,
    });
    room.act(HOST, ModerationAction::Pardon(target("a")));
    assert_eq!(verdicts(&room.send(ban(1))), [&Verdict::Done]);
    room.fail_over();
    room.send(ToHome::Receipts(receipts.unwrap()));
    assert_eq!(verdicts(&room.send(ban(1))), [&Verdict::Done]);
    assert_eq!(room.core.sanctions.len(), 0);
    room.send(ban(2));
    assert_eq!(room.core.sanctions.len(), 1, "other content under the same client id is new");
}

#[test]
fn ten_thousand_bans_leave_mutes_and_keys_cheap() {
    let mut room = Room::new();
    let bans = (0..10_000).map(|number| sanction(&number.to_string(), true).into());
    room.core.load(at(0), bans.collect(), &mut Vec::new());
    assert_eq!(
        room.act(HOST, ModerationAction::Sanction(sanction("a", true))),
        Some(Code::BadRequest)
    );
    for action in [
        ModerationAction::Sanction(sanction("a", false)),
        ModerationAction::Set("k".into(), "v".into()),
    ] {
        let out = room.run(|core, now, out| core.moderate(now, "api", action, out).unwrap());
        let sent = out.iter().filter_map(|output| match output {
            Output::All(message) => Some(postcard::to_vec(message).unwrap().len()),
            _ => None,
        });
        assert!((1..200).contains(&sent.sum::<usize>()));
    }
    assert_eq!(room.core.room_state().sanctions.iter().filter(|it| it.ban).count(), 10_000);
}
