//! Requests that are sent again because their response is late or lost.

use super::trio::Trio;
use super::*;

type Replies = Vec<Result<Response, Refusal>>;

fn attempt(trio: &mut Trio, raft_id: u64, request_id: u64, request: Request) -> Replies {
    let now = Now { mono: trio.mono, unix_ms: CLOCK_START_UNIX_S * 1000 };
    let input = Input::Request { token: 1, id: Some(request_id), peer: id("x"), request };
    let out = trio.drivers.get_mut(&raft_id).unwrap().step(now, [input]).unwrap();
    trio.inbox.extend(out.messages);
    trio.inbox.retain(|message| !(trio.loses)(message));
    out.replies.into_iter().map(|(_, result)| result).collect()
}

fn results(trio: &mut Trio, count: usize) -> Replies {
    trio.run_until("responses", |trio| trio.replies.len() == count);
    trio.replies.drain(..).map(|(_, result)| result).collect()
}

fn trio_with_key() -> Trio {
    let mut trio = Trio::new();
    attempt(
        &mut trio,
        1,
        1,
        Request::CreateKey { id: KeyId(7), room: room(0), hash: SecretHash([1; 32]) },
    );
    assert_eq!(results(&mut trio, 1), [Ok(Response::Done)]);
    trio
}

const REVOKE: Request = Request::RevokeKey { id: KeyId(7) };

#[test]
fn repetition_of_an_uncommitted_command_waits_for_it() {
    let mut trio = trio_with_key();
    let before = trio.drivers[&1].last_index();
    assert!([(); 2].map(|()| attempt(&mut trio, 1, 2, REVOKE)).concat().is_empty());
    assert_eq!(results(&mut trio, 2), [Ok(Response::Done), Ok(Response::Done)]);
    assert_eq!(trio.drivers[&1].last_index(), before + 1);
    attempt(&mut trio, 1, 3, REVOKE);
    assert_eq!(results(&mut trio, 1), [Err(Refusal::UnknownKey(KeyId(7)))], "another request");
}

#[test]
fn next_leader_knows_the_result_of_a_command_whose_leader_died() {
    let mut trio = trio_with_key();
    attempt(&mut trio, 1, 2, REVOKE);
    trio.drivers.remove(&1);
    trio.run_until("a leader", |trio| trio.drivers.values().any(Driver::is_settled));
    let leader = if trio.leads(2) { 2 } else { 3 };
    assert!(trio.drivers[&leader].state().keys(None, None, 1).is_empty());
    assert_eq!(attempt(&mut trio, leader, 2, REVOKE), [Ok(Response::Done)]);
}

#[test]
fn repeated_move_moves_once_also_after_a_restart() {
    let mut node = SingleNode::new();
    ["o1", "o2"].into_iter().for_each(|origin| node.register(origin, 1));
    let first = node.claim(0, "o1");
    let place = |node: &mut SingleNode| {
        let request = Request::Place { room: room(0), to: None };
        node.step(vec![Input::Request { token: 1, id: Some(9), peer: id("x"), request }])
            .replies
            .remove(0)
            .1
    };
    let moved = place(&mut node);
    assert!(matches!(&moved, Ok(Response::Grant(grant)) if grant.home != first.home), "{moved:?}");
    assert_eq!(place(&mut node), moved);
    node.restart();
    assert_eq!(place(&mut node), moved);
    assert_eq!(node.driver.state().grant(&room(0)).map(Response::Grant), moved.ok());
}
