//! The same fleet, small: what has to hold at any size. `make scale` prints what it is at a large one.

use super::*;
use crate::sim::scale::leader::HUB_EDGES;

const SIZE: Size =
    Size { regions: 2, origins: 4, edges: 20, rooms: 500, viewers: 20_000, strays_permille: 0 };

fn fleet(strays_permille: u32) -> Fleet {
    let mut fleet = Fleet::new(Size { strays_permille, ..SIZE }, || Duration::ZERO);
    fleet.gather(100);
    fleet.pass(15);
    fleet
}

#[test]
fn home_sends_one_copy_to_a_relay() {
    let mut fleet = fleet(1000);
    let copies = fleet.copies();
    assert!(copies.most < HUB_EDGES as usize, "{copies:?}");
    let (homes, relays): (usize, usize) = (copies.origins.iter().sum(), copies.relays.iter().sum());
    assert!(homes * 2 < copies.direct, "{copies:?}");
    assert!(homes + relays >= copies.direct, "everybody receives it from someone: {copies:?}");
    assert_eq!(fleet.edges_of(0), SIZE.edges);
    // A region whose subscribers change a little keeps its relay, and nothing is written.
    fleet.work();
    let before = fleet.relays();
    (0..30).for_each(|_| fleet.change(5));
    let others = Moved::between(&before, &fleet.relays(), "");
    assert!(others.needless * 20 <= before.len(), "{others:?} of {}", before.len());
}

#[test]
fn viewers_of_a_room_share_few_edges() {
    let (spread, gathered) = (fleet(1000), fleet(0));
    assert!(gathered.copies().direct * 2 < spread.copies().direct);
    let average = SIZE.viewers / SIZE.edges;
    let most = gathered.viewers().iter().max().copied().unwrap() as usize;
    // The bound is 1.25; loads are known five seconds late, in which a twentieth of all come.
    assert!(most * 100 <= average * 135, "{most} viewers where the average is {average}");
}

#[test]
fn lost_node_moves_only_its_own_share() {
    let mut fleet = fleet(1000);
    let (homes, relays) = (fleet.homes(), fleet.relays());
    fleet.kill(false, 7);
    fleet.pass(3);
    let fled = fleet.flee(7);
    fleet.pass(5);
    assert!(fled > 0 && fleet.viewers()[7] == 0, "{fled} fled");
    assert_eq!(fleet.homes(), homes);
    let moved = Moved::between(&relays, &fleet.relays(), "e7");
    assert!(moved.had > 0 && moved.left == moved.had && moved.needless == 0, "{moved:?}");
    fleet.kill(true, 1);
    fleet.pass(3);
    let moved = Moved::between(&homes, &fleet.homes(), "o1");
    assert_eq!(moved, Moved { had: SIZE.rooms / 4, left: SIZE.rooms / 4, needless: 0 });
}

#[test]
fn many_activations_share_few_writes() {
    let mut fleet = Fleet::new(SIZE, || Duration::ZERO);
    fleet.work();
    let writes = fleet.storm(SIZE.rooms, 5_000);
    assert_eq!((writes, fleet.work().refused, fleet.homes().len()), (3, 0, SIZE.rooms + 5_000));
}
