//! Actions of agents of their own accord: heartbeats and requests.

use std::time::Duration;

use rand::RngExt as _;
use wire::Epoch;
use wire::control::{KeyId, Request, Roles};

use super::super::net::Index;
use super::{BUSY_AFTER, Event, HEARTBEAT_INTERVAL, ROOMS, World, hash_of, key_room, room};

impl World {
    pub(super) fn send_heartbeat(&mut self, a: Index) {
        let jitter = self.jitter(20);
        self.schedule_in(HEARTBEAT_INTERVAL + jitter, Event::Heartbeat(a));
        if !self.agents[a].is_up {
            return;
        }
        let request = self.agents[a].heartbeat();
        self.request(a, request);
        let (agent, now) = (&mut self.agents[a], self.now);
        for request in agent.streams.requests(&agent.id, now) {
            self.request(a, request);
        }
        self.keep_watch(a);
    }

    pub(super) fn act(&mut self, a: Index) {
        let pause = Duration::from_millis(self.rng.random_range(80..350));
        self.schedule_in(pause, Event::Act(a));
        let is_over = self.now > self.heal_at + BUSY_AFTER;
        if !self.agents[a].is_up || is_over {
            return;
        }
        if self.agents[a].roles == Roles::default() {
            if self.rng.random_range(0..4) == 0 && !self.is_healed {
                self.operate();
            } else if self.is_healed {
                self.add_missing();
            }
            return;
        }
        if !self.agents[a].is_registered {
            return;
        }
        if self.agents[a].roles.has(Roles::EDGE) {
            self.change_wishes(a);
        }
        let room = room(self.rng.random_range(0..ROOMS));
        let back = self.rng.random_range(0..4);
        let held = self.agents[a].held.get(&room).cloned();
        let known = self.agents[a].known.get(&room).and_then(|known| known.placement.clone());
        let request = match (self.rng.random_range(0..10), held) {
            (0..=3, _) if self.agents[a].is_origin() => {
                Request::Claim { room, ingest: self.agents[a].id.clone() }
            }
            (4, Some(held)) => {
                Request::Release { room, epoch: held.epoch, next_msn: held.next_msn }
            }
            (5 | 6, Some(held)) => Request::Confirm { room, epoch: held.epoch },
            (5..=7, None) if known.is_some() => {
                let epoch = known.map_or(Epoch(0), |grant| grant.epoch);
                Request::Confirm { room, epoch }
            }
            (7 | 8, _) => {
                let key = self.checker.fresh_key();
                Request::CreateKey { id: KeyId(key), room: key_room(key), hash: hash_of(key) }
            }
            _ => {
                let Some(key) = self.checker.recent_key(back) else { return };
                Request::CheckKey { room: key_room(key), hash: hash_of(key) }
            }
        };
        self.request(a, request);
    }
}
