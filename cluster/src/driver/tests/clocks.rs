//! Keys and denials under a leader whose wall clock jumps.

use wire::control::{CONTROL_VERSION, Denial, DenialTarget, KeyTerms, KeyVerdict};

use super::*;

const HOUR_S: i64 = 3600;

/// A single node whose wall clock runs, with an offset from the true time.
struct Host {
    node: SingleNode,
    offset_s: i64,
}

impl Host {
    fn new(offset_s: i64, control: u16) -> Self {
        let mut host = Self { node: SingleNode::new(), offset_s };
        host.run_release(control);
        host
    }

    /// Registers with a control version, which decides whether entries have a time of day.
    fn run_release(&mut self, control: u16) {
        let spec = NodeSpec { versions: Versions { control, log: 3, render: 3 }, ..spec("o1", 1) };
        self.node.restart();
        self.request(Request::Register { spec });
        self.wait(1);
    }

    fn now_s(&self) -> u64 {
        (CLOCK_START_UNIX_S + 400 * 86_400 + self.node.now.mono.as_secs())
            .saturating_add_signed(self.offset_s)
    }

    fn request(&mut self, request: Request) -> Response {
        self.node.now.unix_ms = self.now_s() * 1000;
        self.node.request_as("o1", request).unwrap()
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.request(Request::Heartbeat {
                node: id("o1"),
                incarnation: 1,
                load: Load::default(),
            });
            self.node.wait(Duration::from_secs(1).saturating_sub(Driver::<Memory>::TICK));
        }
    }

    fn store_key(&mut self, key: u8, terms: KeyTerms, replaces: Option<(u8, u32)>) {
        let replaces = replaces.map(|(old, overlap_s)| (KeyId(old.into()), overlap_s));
        let (id, hash) = (KeyId(key.into()), SecretHash([key; 32]));
        self.request(Request::StoreKey { id, room: room(0), hash, terms, replaces });
    }

    fn opens(&mut self, key: u8) -> bool {
        let (hash, from) = (SecretHash([key; 32]), [127, 0, 0, 1].into());
        let info = self.node.driver.state().find_key(&room(0), &hash).unwrap();
        let denylist = auth::Denylist::default();
        denylist.replace(
            1,
            self.node.driver.state().denylist().map(|(on, it)| (on.clone(), it)).collect(),
        );
        !denylist.revokes_key(&info, self.now_s())
            && self.request(Request::UseKey { room: room(0), hash, from, push: 1 })
                == Response::Key(KeyVerdict::Opens)
    }

    fn deny(&mut self, on: DenialTarget, seconds: u64) {
        let now_s = self.now_s();
        let before_unix_s = if matches!(on, DenialTarget::Rooms(_)) { now_s + 1 } else { 0 };
        let denial = Denial {
            before_unix_s,
            until_unix_s: now_s + seconds,
            set_unix_s: now_s,
            reason: String::new(),
        };
        self.request(Request::SetDenial { on, denial: Some(denial) });
    }

    /// Whole minutes for which a room stays forbidden, rounded.
    fn minutes_left(&self, number: usize) -> Option<i64> {
        let denial = self.node.driver.state().denial(&DenialTarget::Push(room(number)))?;
        Some((denial.until_unix_s.cast_signed() - self.now_s().cast_signed() + 30).div_euclid(60))
    }
}

fn whole_room() -> DenialTarget {
    DenialTarget::Rooms(room(0).to_string())
}

/// A clock that is 8 hours ahead since the founding or later, and under this release or the one before.
fn clocks_ahead() -> [Host; 3] {
    [(0, CONTROL_VERSION), (8 * HOUR_S, CONTROL_VERSION), (0, 5)]
        .map(|(offset_s, control)| Host { offset_s: 8 * HOUR_S, ..Host::new(offset_s, control) })
}

fn correct(host: &mut Host) {
    host.offset_s = 0;
    host.run_release(CONTROL_VERSION);
}

#[test]
fn commands_after_a_correction_use_the_true_time() {
    for mut host in clocks_ahead() {
        host.store_key(1, KeyTerms::default(), None);
        correct(&mut host);
        host.store_key(2, KeyTerms::default(), Some((1, 1)));
        host.deny(DenialTarget::Push(room(1)), 1800);
        host.deny(DenialTarget::Push(room(2)), 1800);
        host.wait(3);
        assert_eq!((host.opens(1), host.opens(2), host.minutes_left(1)), (false, true, Some(30)));
    }
}

#[test]
fn revocation_of_a_room_covers_keys_dated_in_the_future() {
    for mut host in clocks_ahead() {
        host.store_key(1, KeyTerms::default(), None);
        correct(&mut host);
        host.deny(whole_room(), 86_400);
        assert!(!host.opens(1));
        host.wait(30);
        host.store_key(2, KeyTerms::default(), None);
        assert_eq!((host.opens(1), host.opens(2)), (false, true));
    }
}

#[test]
fn what_a_fast_clock_dated_is_right_within_a_minute_of_the_correction() {
    for mut host in clocks_ahead() {
        host.store_key(1, KeyTerms::default(), None);
        host.deny(whole_room(), 86_400);
        host.wait(2);
        host.store_key(2, KeyTerms::default(), None);
        host.store_key(3, KeyTerms::default(), Some((2, 5)));
        host.store_key(
            4,
            KeyTerms { until_unix_s: Some(host.now_s() + 60), ..KeyTerms::default() },
            None,
        );
        host.deny(DenialTarget::Push(room(1)), 1800);
        let minted_s = host.now_s() - 5;
        correct(&mut host);
        host.wait(40);
        host.store_key(5, KeyTerms::default(), None);
        assert_eq!([1, 2, 3, 4, 5].map(|key| host.opens(key)), [false, false, true, true, true]);
        assert_eq!(host.minutes_left(1), Some(30));
        let (revocation, now_s) =
            (host.node.driver.state().denial(&whole_room()).unwrap(), host.now_s());
        assert_eq!(
            [minted_s, now_s - 60, now_s].map(|issued_s| revocation.covers(issued_s, now_s)),
            [true, true, false]
        );
    }
}

#[test]
fn a_wrong_clock_deletes_and_shortens_nothing() {
    for offset_s in [2400 * HOUR_S, 600, -HOUR_S, -2400 * HOUR_S] {
        let mut host = Host::new(0, CONTROL_VERSION);
        host.store_key(1, KeyTerms::default(), None);
        host.deny(DenialTarget::Push(room(1)), 300);
        let before = host.node.driver.state().keys(None, None, 9);
        host.offset_s = offset_s;
        // The second start finds what the first has stored.
        for _ in 0..2 {
            host.run_release(CONTROL_VERSION);
            host.wait(25);
            host.deny(DenialTarget::Push(room(2)), 60);
        }
        correct(&mut host);
        host.wait(6);
        assert_eq!(host.minutes_left(1), Some(4), "{offset_s}");
        assert_eq!(host.node.driver.state().keys(None, None, 9), before, "{offset_s}");
    }
}

#[test]
fn ended_denials_are_deleted_after_a_quarter_of_an_hour() {
    let mut host = Host::new(0, CONTROL_VERSION);
    host.deny(DenialTarget::Push(room(1)), 5);
    host.wait(910);
    host.deny(DenialTarget::Push(room(2)), 5);
    assert_eq!(host.minutes_left(1), None);
}
