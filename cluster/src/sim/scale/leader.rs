//! A leader by itself: the real driver on a disk in memory, a clock that goes on by ticks, and what the
//! driver costs.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::control::{
    CONTROL_VERSION, Capacity, Load, NodeSpec, Request, Response, Roles, Versions,
};
use wire::{ClusterId, NodeId, Region, RoomId};

use super::super::disk::SimDisk;
use crate::command::CLOCK_START_UNIX_S;
use crate::driver::{Driver, Input, Now};
use crate::state::State;

/// Length of a step.
const TICK: Duration = Driver::<SimDisk>::TICK;
/// Edges of a simulated region from which it gets a relay.
pub(super) const HUB_EDGES: u32 = 4;
/// Address of every simulated node.
const ADDR: ([u8; 4], u16) = ([10, 1, 0, 1], 7400);

pub(super) struct Leader {
    driver: Driver<SimDisk>,
    disk: SimDisk,
    now: Now,
    next_token: u64,
    clock: fn() -> Duration,
    work: Work,
}

/// Work of a leader in some time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Work {
    /// The time by its own clock.
    pub time: Duration,
    /// Time of its work, by the caller's clock.
    pub busy: Duration,
    /// The longest step of it: so long everything else waited.
    pub longest: Duration,
    /// Bytes of log entries written.
    pub log_bytes: u64,
    /// Requests refused.
    pub refused: u64,
}

/// Results of a step.
#[derive(Default)]
pub(super) struct Done {
    /// Rooms whose place or relays have changed.
    pub(super) rooms: Vec<RoomId>,
    /// The answer to [`Request::Loads`].
    pub(super) loads: Option<BTreeMap<NodeId, Load>>,
}

impl Leader {
    pub(super) fn new(clock: fn() -> Duration) -> Self {
        let disk = SimDisk::new(1);
        let me = node("c", 1);
        Driver::bootstrap(disk.clone(), ClusterId::from_bits(1), &[(me.clone(), ADDR.into())])
            .expect("an empty disk takes a cluster");
        let mut driver = Driver::start(me, disk.clone(), 1).expect("a founded disk starts");
        driver.set_relay_edges(HUB_EDGES);
        let unix_ms = (CLOCK_START_UNIX_S + 1_000_000) * 1000;
        let now = Now { mono: Duration::from_secs(1), unix_ms };
        let mut leader = Self { driver, disk, now, next_token: 0, clock, work: Work::default() };
        leader.step(Vec::new());
        leader
    }

    pub(super) fn state(&self) -> &State {
        self.driver.state()
    }

    pub(super) fn state_bytes(&self) -> usize {
        self.state().encode().expect("a state encodes").len()
    }

    /// Work since the last call.
    pub(super) fn work(&mut self) -> Work {
        std::mem::take(&mut self.work)
    }

    /// Lets a tick pass, with what has come.
    pub(super) fn step(&mut self, requests: Vec<(NodeId, Request)>) -> Done {
        self.now.mono += TICK;
        let first = self.next_token;
        self.next_token += requests.len() as u64;
        let inputs = (first..).zip(requests);
        let inputs = inputs.map(|(token, (peer, request))| Input::Request {
            id: None,
            token,
            peer,
            request,
        });
        let inputs: Vec<Input> = inputs.collect();
        let (log_bytes, start) = (self.disk.log_bytes(), (self.clock)());
        let out = self.driver.step(self.now, inputs).expect("a disk in memory works");
        let busy = (self.clock)().saturating_sub(start);
        self.work.busy += busy;
        self.work.longest = self.work.longest.max(busy);
        self.work.time += TICK;
        self.work.log_bytes += self.disk.log_bytes() - log_bytes;
        let mut done = Done::default();
        for (_, response) in out.replies {
            match response {
                Ok(Response::Loads(loads)) => done.loads = Some(loads.into_iter().collect()),
                Ok(_) => {}
                Err(_) => self.work.refused += 1,
            }
        }
        let rooms = out.published.into_iter().flat_map(|published| published.rooms);
        done.rooms = rooms.map(|(room, _)| room).collect();
        done
    }
}

/// Number of ticks in a time.
pub(super) const fn ticks(time: Duration) -> u32 {
    (time.as_millis() / TICK.as_millis()) as u32
}

pub(super) fn node(prefix: &str, i: usize) -> NodeId {
    NodeId::new(&format!("{prefix}{i}")).expect("the simulation names its nodes well")
}

pub(super) fn room(i: usize) -> RoomId {
    RoomId::new("live", &format!("room-{i}")).expect("the simulation names its rooms well")
}

/// The number of a room that [`room`] named.
pub(super) fn number(room: &RoomId) -> Option<usize> {
    room.name().strip_prefix("room-")?.parse().ok()
}

pub(super) fn region(i: usize) -> Region {
    Region::new(&format!("region-{i}")).expect("the simulation names its regions well")
}

pub(super) fn spec(id: NodeId, roles: Roles, region: Region) -> NodeSpec {
    NodeSpec {
        id,
        incarnation: 1,
        roles,
        region,
        capacity: Capacity::default(),
        addr: ADDR.into(),
        viewer_urls: vec!["https://edge.example.net".to_owned()],
        versions: Versions { control: CONTROL_VERSION, log: 1, render: 1 },
    }
}
