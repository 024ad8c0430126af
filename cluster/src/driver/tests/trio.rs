//! Three voters in virtual time, for tests of leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::ClusterId;
use wire::control::{Disk as DiskContent, Refusal, Request, Response};

use super::{Memory, id};
use crate::command::CLOCK_START_UNIX_S;
use crate::driver::{Driver, Input, Now, PeerRequest, Token};
use crate::raft::Message;
use crate::storage::Identity;

const CLUSTER: ClusterId = ClusterId::from_bits(5);
/// Steps within which anything happens, or never: ten seconds.
const MAX_STEPS: usize = 400;

/// Voters in one place, with a network that loses what it is told to.
pub(in crate::driver) struct Trio {
    pub drivers: BTreeMap<u64, Driver<Memory>>,
    disks: BTreeMap<u64, Memory>,
    pub mono: Duration,
    pub inbox: Vec<Message>,
    pub replies: Vec<(Token, Result<Response, Refusal>)>,
    pub loses: Box<dyn FnMut(&Message) -> bool>,
}

impl Trio {
    /// Three voters of which raft id 1, node o1, leads.
    pub(in crate::driver) fn new() -> Self {
        let initial_members = ["o1", "o2", "o3"].map(|name| (id(name), ([127, 0, 0, 1], 1).into()));
        let disk = Memory::default();
        Driver::bootstrap(disk.clone(), CLUSTER, &initial_members).unwrap();
        let first = Driver::start(id("o1"), disk.clone(), 1).unwrap();
        let mut trio = Trio {
            drivers: BTreeMap::from([(1, first)]),
            disks: BTreeMap::from([(1, disk)]),
            mono: Duration::from_secs(1),
            inbox: Vec::new(),
            replies: Vec::new(),
            loses: Box::new(|_| false),
        };
        trio.run_until("three voters", |trio| {
            trio.drivers.len() == 3
                && trio.drivers.values().all(|driver| {
                    let conf = driver.state().conf();
                    conf.voters.len() == 3 && conf.outgoing.is_empty()
                })
        });
        trio
    }

    pub(in crate::driver) fn step(&mut self) {
        self.mono += Driver::<Memory>::TICK;
        let now = Now { mono: self.mono, unix_ms: CLOCK_START_UNIX_S * 1000 };
        let messages: Vec<Message> = std::mem::take(&mut self.inbox);
        let mut peer_requests = Vec::new();
        for (raft_id, driver) in &mut self.drivers {
            let mine = messages.iter().filter(|message| message.to == *raft_id);
            let inputs = mine.map(|message| Input::Message(Box::new(message.clone())));
            let out = driver.step(now, inputs.collect::<Vec<_>>()).unwrap();
            self.inbox.extend(out.messages);
            self.replies.extend(out.replies);
            peer_requests.extend(out.peer_requests);
        }
        self.inbox.retain(|message| !(self.loses)(message));
        for peer_request in peer_requests {
            self.run(now, peer_request);
        }
    }

    /// Does what the leader wants of an empty node.
    fn run(&mut self, now: Now, peer_request: PeerRequest) {
        let input = match peer_request {
            PeerRequest::Probe { raft_id, .. } => {
                Input::Probed { raft_id, disk: DiskContent::Empty { disk: raft_id } }
            }
            PeerRequest::Adopt { raft_id, node, .. } => {
                let disk = Memory::default();
                Driver::adopt(disk.clone(), Identity { cluster: CLUSTER, raft_id }).unwrap();
                let driver = Driver::start(node, disk.clone(), raft_id).unwrap();
                self.drivers.entry(raft_id).or_insert(driver);
                self.disks.entry(raft_id).or_insert(disk);
                Input::Adopted { raft_id, taken: true }
            }
        };
        let leader = self.drivers.values_mut().find(|driver| driver.node.is_leader());
        let out = leader.unwrap().step(now, [input]).unwrap();
        self.inbox.extend(out.messages);
    }

    /// Kills all voters, and starts these from their disks.
    pub(in crate::driver) fn restart_only(&mut self, raft_ids: [u64; 2]) {
        self.inbox.clear();
        let start = |raft_id| {
            let node = id(&format!("o{raft_id}"));
            (raft_id, Driver::start(node, self.disks[&raft_id].clone(), raft_id).unwrap())
        };
        self.drivers = raft_ids.map(start).into();
    }

    pub(in crate::driver) fn run_until(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) {
        for _ in 0..MAX_STEPS {
            if is_so(self) {
                return;
            }
            self.step();
        }
        panic!("never: {what}");
    }

    /// Asks the leader, o1, and returns its answer.
    pub(in crate::driver) fn transfer_leadership(
        &mut self,
        to: Option<&str>,
    ) -> Result<Response, Refusal> {
        let request = Request::TransferLeader { to: to.map(id) };
        let now = Now { mono: self.mono, unix_ms: CLOCK_START_UNIX_S * 1000 };
        let input = Input::Request { id: None, token: 9, peer: id("x"), request };
        let out = self.drivers.get_mut(&1).unwrap().step(now, [input]).unwrap();
        self.inbox.extend(out.messages);
        self.inbox.retain(|message| !(self.loses)(message));
        self.replies.extend(out.replies);
        self.run_until("an answer", |trio| !trio.replies.is_empty());
        self.replies.remove(0).1
    }

    pub(in crate::driver) fn leads(&self, raft_id: u64) -> bool {
        self.drivers[&raft_id].leadership().is_leader
    }
}
