//! The scheduler's decisions. `replication/tests/backbone` has them together with quinn.

use super::*;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn drain(scheduler: &mut Scheduler<&'static str>) -> Vec<&'static str> {
    std::iter::from_fn(|| scheduler.pop()).collect()
}

#[test]
fn writes_go_by_class_then_viewers_then_age() {
    let (now, mut scheduler) = (Instant::now(), Scheduler::new());
    let [older, younger, popular, push] =
        [Some(2), Some(2), Some(90), None].map(|viewers| scheduler.add(now, viewers));
    let live = |flow| Purpose::Live { flow, due: now };
    scheduler.push(now, Purpose::Backfill { flow: popular, age: 1 }, "old backfill");
    scheduler.push(now, Purpose::Backfill { flow: younger, age: 0 }, "recent backfill");
    scheduler.push(now, Purpose::Fetch, "fetch");
    scheduler.push(now, Purpose::Live { flow: popular, due: now + ms(500) }, "ahead");
    scheduler.push(now, live(younger), "younger");
    scheduler.push(now, live(older), "older");
    scheduler.push(now, live(popular), "popular");
    scheduler.push(now, live(push), "push");
    let expected = [
        "push",
        "popular",
        "older",
        "younger",
        "ahead",
        "fetch",
        "recent backfill",
        "old backfill",
    ];
    assert_eq!(drain(&mut scheduler), expected);
}

#[test]
fn media_that_has_become_due_is_promoted() {
    let (now, mut scheduler) = (Instant::now(), Scheduler::new());
    let [small, large] = [1, 9].map(|viewers| scheduler.add(now, Some(viewers)));
    scheduler.push(now, Purpose::Live { flow: large, due: now + ms(100) }, "large");
    scheduler.push(now, Purpose::Live { flow: small, due: now }, "small");
    assert_eq!(scheduler.tick(now + ms(100), 0, None), []);
    assert_eq!(drain(&mut scheduler), ["large", "small"]);
}

/// Flows with these viewers and rates, the first with id 1. Each has a write that was due at `due`.
fn waiting(due: Instant, flows: &[(Option<u64>, u64)]) -> Scheduler<&'static str> {
    let mut scheduler = Scheduler::new();
    for (viewers, rate) in flows {
        let flow = scheduler.add(due, *viewers);
        scheduler.set_rate(flow, *rate);
        scheduler.push(due, Purpose::Live { flow, due }, "frame");
    }
    scheduler
}

fn ids(changes: &[(FlowId, FlowState)], state: FlowState) -> Vec<FlowId> {
    changes.iter().filter(|change| change.1 == state).map(|change| change.0).collect()
}

#[test]
fn late_flows_are_suspended_only_where_that_helps() {
    let start = Instant::now();
    let suspended = |flows: &[(Option<u64>, u64)], late: Duration, is_congested: bool| {
        let (mut scheduler, now) = (waiting(start, flows), start + late + ms(1));
        let changes = scheduler.tick(now, 1000, is_congested.then_some(now));
        assert_eq!(drain(&mut scheduler).len(), flows.len() - changes.len(), "writes are skipped");
        ids(&changes, FlowState::Suspended)
    };
    let rooms = [(Some(1), 400), (Some(5), 400), (Some(3), 400)];
    assert_eq!(suspended(&rooms, DEADLINE, true), [1]);
    assert_eq!(suspended(&rooms, FITTING_DEADLINE, true), [1, 3]);
    assert!(suspended(&rooms, FITTING_DEADLINE, false).is_empty());
    assert_eq!(suspended(&rooms, LONG_DEADLINE, false), [1, 2, 3]);
    assert_eq!(suspended(&[(Some(9), 5000), (Some(1), 400)], DEADLINE, true), [1], "too large");
    assert!(suspended(&[(None, 0), (None, 0)], LONG_DEADLINE, true).is_empty(), "pushes");
}

#[test]
fn flows_resume_as_the_capacity_grows() {
    let start = Instant::now();
    let rooms: Vec<_> = (1..=9).map(|viewers| (Some(viewers), 100)).collect();
    let (mut scheduler, mut now) = (waiting(start, &rooms), start + 2 * LONG_DEADLINE);
    assert_eq!(scheduler.tick(now, 0, None).len(), 9);
    let mut tick = |after: Duration, capacity| {
        now += after;
        scheduler.tick(now, capacity, None)
    };
    assert_eq!(tick(ms(50), 0), []);
    assert_eq!(tick(PROBE_PAUSE, 0), [(9, FlowState::Probing)]);
    assert_eq!(tick(ms(50), 0), [], "one probe at a time");
    assert_eq!(
        ids(&tick(ms(50), 330), FlowState::Probing),
        [7, 8, 6],
        "two fit, one looks further"
    );
    assert_eq!(ids(&tick(CONFIRM_AFTER, 330), FlowState::Live), [7, 8, 9]);
    assert_eq!(ids(&tick(ms(50), 2000), FlowState::Probing), [1, 2, 3, 4, 5]);
    tick(CONFIRM_AFTER, 2000);
    assert!(scheduler.is_idle());
    assert!(scheduler.skipped() > 9 * 2 * LONG_DEADLINE);
}

#[test]
fn probe_that_does_not_fit_yields_to_less_watched_rooms() {
    let start = Instant::now();
    let mut scheduler = waiting(start, &[(Some(9), 5000), (Some(1), 400)]);
    let now = start + ms(1000);
    scheduler.tick(now, 1000, Some(now));
    let now = now + PROBE_PAUSE;
    assert_eq!(scheduler.tick(now, 1000, Some(now)), [(1, FlowState::Probing)]);
    scheduler.push(now, Purpose::Live { flow: 1, due: now }, "probe");
    scheduler.push(now, Purpose::Fetch, "fetch");
    assert_eq!(drain(&mut scheduler), ["frame", "fetch", "probe"]);
}

#[test]
fn most_watched_third_outlasts_a_drop_of_capacity() {
    let start = Instant::now();
    let rooms: Vec<_> = (1..=9).map(|viewers| (Some(viewers), 100)).collect();
    let mut scheduler = waiting(start, &rooms);
    let mut suspended = |late: Duration, capacity| {
        let now = start + late + ms(1);
        ids(&scheduler.tick(now, capacity, Some(now)), FlowState::Suspended)
    };
    assert_eq!(suspended(DEADLINE, 450), [1, 2, 3, 4, 5]);
    assert_eq!(suspended(FITTING_DEADLINE, 150), [6], "the estimate has fallen too far");
    assert_eq!(suspended(LEADING_DEADLINE, 150), [7, 8, 9]);
}

#[test]
fn deadlines_wait_while_the_capacity_grows() {
    let mut now = Instant::now();
    let mut scheduler = waiting(now, &[(Some(9), 50), (Some(1), 5000)]);
    let mut tick = |after: Duration, capacity| {
        now += after;
        scheduler.tick(now, capacity, Some(now))
    };
    for capacity in [100, 200, 400, 800, 1600] {
        assert_eq!(tick(ms(500), capacity), []);
    }
    assert_eq!(tick(DEADLINE, 1700), []);
    assert_eq!(tick(ms(50), 1800), [(2, FlowState::Suspended)]);
}

#[test]
fn flow_that_yields_is_suspended_and_does_not_probe() {
    let start = Instant::now();
    let mut scheduler = waiting(start, &[(Some(5), 100), (Some(1), 100)]);
    scheduler.set_verdict(start, 1, Verdict::Yields);
    assert_eq!(scheduler.tick(start, 1000, None), [(1, FlowState::Suspended)]);
    assert_eq!(drain(&mut scheduler).len(), 1);
    assert_eq!(scheduler.tick(start + ms(5000), 1000, None), []);
    scheduler.set_verdict(start, 1, Verdict::Competes);
    assert_eq!(scheduler.tick(start + ms(5050), 1000, None), [(1, FlowState::Probing)]);
}

#[test]
fn favoured_flow_is_granted_its_rate_and_time_to_catch_up() {
    let start = Instant::now();
    let mut scheduler = waiting(start, &[(Some(5), 100)]);
    assert_eq!(scheduler.shortage(start, 1, None, None), None);
    scheduler.set_verdict(start, 1, Verdict::Favoured);
    assert!(scheduler.shortage(start, 1, None, None).is_some(), "the receiver keeps ranking it");
    let limit = start + FAVOURED_DEADLINE;
    assert_eq!(scheduler.tick(limit, 1000, Some(limit)), []);
    assert_eq!(scheduler.granted_rate(), 100);
    assert_eq!(scheduler.tick(limit + ms(1), 1000, Some(limit)), [(1, FlowState::Suspended)]);
    scheduler.set_verdict(limit, 1, Verdict::Competes);
    assert_eq!(scheduler.granted_rate(), 0);
}

#[test]
fn flow_without_viewers_is_reported_on_a_congested_link_although_all_keep_up() {
    let now = Instant::now();
    let scheduler = waiting(now, &[(Some(1), 100), (Some(0), 100)]);
    assert_eq!(
        [1, 2].map(|id| scheduler.shortage(now, id, Some(now), None).is_some()),
        [false, true]
    );
    assert_eq!(scheduler.shortage(now, 2, None, None), None);
}

#[test]
fn overloaded_link_is_reported_before_a_flow_is_late() {
    let now = Instant::now();
    let scheduler = waiting(now, &[(Some(1), 100)]);
    let is_reported = |at| scheduler.shortage(at, 1, Some(at), Some(now)).is_some();
    assert_eq!([now, now + CONGESTION_MEMORY].map(is_reported), [true, false]);
}

#[test]
fn less_watched_flows_add_nothing_to_the_granted_rate() {
    let now = Instant::now();
    let mut scheduler = waiting(now, &[(Some(9), 1), (Some(5), 20), (Some(1), 300)]);
    scheduler.set_verdict(now, 2, Verdict::Favoured);
    scheduler.tick(now, 1000, None);
    assert_eq!(scheduler.granted_rate(), 21);
}

#[test]
fn shortage_is_reported_for_all_flows_while_one_is_late_on_a_congested_link() {
    let start = Instant::now();
    let (mut scheduler, now) = (waiting(start, &[(Some(5), 100)]), start + KEEPS_UP + ms(1));
    let other = scheduler.add(start, Some(9));
    scheduler.tick(now, 1000, None);
    assert_eq!(scheduler.shortage(now, 1, None, None), None, "retransmissions delay a flow too");
    scheduler.tick(now, 1000, Some(now));
    let late = Shortage { viewers: 5, bytes_per_second: 100, is_late: true, is_suspended: false };
    assert_eq!(scheduler.shortage(now, 1, None, None), Some(late));
    assert!(scheduler.shortage(now, other, None, None).is_some_and(|it| !it.is_late));
    let later = now + SHORTAGE_MEMORY;
    assert_eq!(scheduler.shortage(later, 1, None, None), None);
    let keeps_up = Shortage { is_late: false, ..late };
    assert_eq!(scheduler.shortage(later, 1, Some(later), None), Some(keeps_up), "still congested");
}
