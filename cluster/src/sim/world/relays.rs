//! Edges, their subscriptions and their relays, and how these must be when everything has come to rest.

use std::collections::BTreeSet;

use rand::RngExt as _;
use wire::control::{NodeState, Roles};
use wire::{Region, RoomId};

use super::super::agents::Agent;
use super::super::check::Violation;
use super::super::net::Index;
use super::{EDGES, ORIGINS, Packet, RELAY_EDGES, ROOMS, World, agent_index, room};
use crate::relays::relays_of;
use crate::state::State;

impl World {
    /// Viewers come to an edge, or leave it. The first rooms are the most popular.
    pub(super) fn change_wishes(&mut self, a: Index) {
        let i = self.rng.random_range(0..ROOMS);
        let wants = self.rng.random_range(0..ROOMS) >= i;
        let streams = &mut self.agents[a].streams;
        streams.wants.remove(&room(i));
        streams.wants.extend(wants.then(|| room(i)));
    }

    /// An edge fetches what it wants and what it passes on.
    pub(super) fn fetch(&mut self, a: Index) {
        let now = self.now;
        let agent = &self.agents[a];
        if !agent.is_up {
            return;
        }
        let rooms = agent.streams.fetches();
        let grants = rooms.iter().filter_map(|room| agent.known.get(room)?.placement.clone());
        for grant in grants.filter(|grant| grant.home != agent.id).collect::<Vec<_>>() {
            let agent = &self.agents[a];
            let from = agent.streams.source(&agent.id, &agent.region, &grant, now);
            if let Some(from) = self.agents.iter().position(|agent| agent.id == from) {
                let packet = Packet::Fetch { room: grant.room, epoch: grant.epoch };
                self.send(agent_index(a), agent_index(from), now, packet);
            }
        }
    }

    /// Checks that regions with enough subscribers have a working relay, that no other region has one, and that all
    /// subscribers know it.
    pub(super) fn check_relays(&self, state: &State) -> Result<(), Violation> {
        for i in 0..ROOMS {
            let Some(placed) = state.room(&room(i)) else { continue };
            let nodes = || self.agents[..ORIGINS + EDGES].iter().filter(|agent| agent.is_up);
            let regions: BTreeSet<&Region> = nodes().map(|a| &a.region).collect();
            for region in regions {
                let is_near = |agent: &&Agent| agent.region == *region && agent.id != placed.home;
                let relay = placed.relays.get(region);
                let wants = |agent: &&Agent| agent.streams.wants.contains(&room(i));
                let others = |agent: &&Agent| Some(&agent.id) != relay;
                let subscribers =
                    nodes().filter(is_near).filter(wants).filter(others).count() as u32;
                let is_at_home = |agent: &&Agent| {
                    let source = |grant| agent.streams.source(&agent.id, region, &grant, self.now);
                    state.grant(&room(i)).map(source).as_ref() == Some(&placed.home)
                };
                let at_home = nodes().filter(is_near).filter(wants).filter(is_at_home).count();
                let may_be = |agent: &&Agent| {
                    let row = state.node(&agent.id);
                    agent.roles.has(Roles::EDGE)
                        && row.is_some_and(|row| row.state == NodeState::Up)
                };
                let place = || format!("{} in {region} with {subscribers} others", room(i));
                match relay {
                    Some(relay)
                        if !nodes().filter(is_near).filter(may_be).any(|a| a.id == *relay) =>
                    {
                        return Err(format!("{relay} cannot be the relay of {}", place()));
                    }
                    // A single subscriber is not reported. Without segments it stays at the home, beside the relay.
                    Some(relay) if subscribers < 2 && at_home < 2 => {
                        return Err(format!("{relay} is the relay of {}", place()));
                    }
                    None if subscribers >= RELAY_EDGES
                        && nodes().filter(is_near).any(|a| may_be(&a)) =>
                    {
                        return Err(format!("no relay for {}", place()));
                    }
                    _ => {}
                }
            }
            self.record_relays(state, &room(i))?;
        }
        Ok(())
    }

    fn record_relays(&self, state: &State, room: &RoomId) -> Result<(), Violation> {
        let relays = relays_of(state, room);
        for agent in self.agents[..ORIGINS + EDGES].iter().filter(|agent| agent.is_up) {
            let known = agent.streams.relays.get(room).cloned().unwrap_or_default();
            if known != relays {
                return Err(format!(
                    "{} believes in relays {known:?} of {room}, not {relays:?}",
                    agent.id
                ));
            }
        }
        Ok(())
    }
}
