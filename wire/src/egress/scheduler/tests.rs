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
    assert_eq!(scheduler.tick(now + ms(100), None), []);
    assert_eq!(drain(&mut scheduler), ["large", "small"]);
}

#[test]
fn late_flows_are_suspended_only_where_that_helps() {
    let start = Instant::now();
    let suspended = |viewers: [Option<u64>; 2], late: Duration, is_congested: bool| {
        let (mut scheduler, now) = (Scheduler::new(), start + late + ms(1));
        for flow in viewers.map(|viewers| scheduler.add(start, viewers)) {
            scheduler.push(start, Purpose::Live { flow, due: start }, "frame");
        }
        let changes = scheduler.tick(now, is_congested.then_some(now));
        assert_eq!(drain(&mut scheduler).len(), 2 - changes.len(), "their writes are skipped");
        changes.into_iter().map(|(flow, _)| flow).collect::<Vec<_>>()
    };
    assert_eq!(suspended([Some(1), Some(5)], DEADLINE, true), [1]);
    assert!(suspended([Some(1), Some(5)], DEADLINE, false).is_empty());
    assert_eq!(suspended([Some(1), Some(5)], LONG_DEADLINE, false), [1, 2]);
    assert!(suspended([None, None], LONG_DEADLINE, true).is_empty());
}

#[test]
fn probes_widen_while_they_succeed() {
    let (start, mut scheduler) = (Instant::now(), Scheduler::new());
    for viewers in 1..=30 {
        let flow = scheduler.add(start, Some(viewers));
        scheduler.push(start, Purpose::Live { flow, due: start }, "frame");
    }
    let suspended_at = start + 2 * LONG_DEADLINE;
    assert_eq!(scheduler.tick(suspended_at, None).len(), 30);
    let mut steps = Vec::new();
    for tick in 1..=50 {
        let changes = scheduler.tick(suspended_at + ms(50 * tick), None);
        let started = changes.iter().filter(|(_, state)| *state == FlowState::Probing);
        steps.extend(started.clone().next().map(|(best, _)| (*best, started.count())));
    }
    assert_eq!(steps, [(30, 1), (29, 4), (25, 16), (9, 9)]);
    assert!(scheduler.is_idle());
}

#[test]
fn flow_that_never_fits_does_not_block_a_smaller_one() {
    let (start, mut scheduler) = (Instant::now(), Scheduler::new());
    let [large, small] = [9, 1].map(|viewers| scheduler.add(start, Some(viewers)));
    let mut now = start + 2 * LONG_DEADLINE;
    for flow in [large, small] {
        scheduler.push(start, Purpose::Live { flow, due: start }, "frame");
    }
    let mut changes = Vec::new();
    while !changes.contains(&(small, FlowState::Probing)) {
        changes = scheduler.tick(now, Some(now));
        scheduler.push(now, Purpose::Live { flow: large, due: now }, "frame");
        now += ms(50);
        assert!(now < start + ms(12_000));
    }
}
