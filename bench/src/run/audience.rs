//! Starts the viewers and members of a run, each with its edge, room, arrival time and thread.

use std::sync::Arc;

use anyhow::Result;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{FLV_PATH, HLS_PATH, Run};
use crate::dial::{self, Dialer, Target};
use crate::member::{self, Member};
use crate::net;
use crate::scenario::{Protocol, Room};
use crate::stats::Tally;
use crate::viewer::{Completed, Stage, Viewer};
use crate::visit::Visits;

/// Share of the warm-up after which members begin to talk: all are there, and what that starts is over.
const TALK_WITHIN_WARMUP: f64 = 0.5;

impl Run<'_> {
    /// Sends the viewers in.
    pub(super) async fn watch(
        &self,
        tallies: &[Arc<Tally>],
        begin: Instant,
    ) -> Result<JoinSet<()>> {
        let scenario = self.scenario;
        let options = &scenario.options;
        let mut targets = Vec::new();
        let roots = scenario.is_tls.then(|| dial::roots(options.ca.as_deref())).transpose()?;
        for host in &scenario.targets {
            let (address, authority) = (net::resolve(host).await?, host.clone());
            targets.push(Target {
                address,
                authority,
                roots: roots.clone(),
                http2: options.http2,
                browser: options.browser,
            });
        }
        let play = match &scenario.play {
            Some(host) => Some(Target::from(net::resolve(host).await?)),
            None => None,
        };
        let stages: Vec<_> = scenario.rooms.iter().map(|room| Arc::new(self.stage(room))).collect();
        let mut set = JoinSet::new();
        let mut number = 0;
        for tally in tallies {
            if tally.protocol == Protocol::Ws {
                number = self.join(tally, begin, &targets, number, &mut set);
                continue;
            }
            for index in 0..tally.wanted {
                let target = match &play {
                    Some(play) if tally.protocol == Protocol::Rtmp => play,
                    _ => &targets[number as usize % targets.len()],
                };
                let room = options.popularity.unwrap_or_default();
                let room = room.room(index, tally.wanted, stages.len());
                let share = options.arrivals.unwrap_or_default().share(index, tally.wanted);
                let viewer = Viewer {
                    visits: Visits::new(options, &scenario.rooms[room], number),
                    index,
                    timed: scenario.is_timed(index),
                    dialer: Dialer::new(target, number),
                    stage: Arc::clone(&stages[room]),
                    arrives: begin + scenario.ramp.mul_f64(share),
                    parts: options.parts.unwrap_or_default(),
                    strict: !options.lenient,
                    tally: Arc::clone(tally),
                    trace: None,
                    is_playing: false.into(),
                };
                number += 1;
                if viewer.timed {
                    set.spawn(viewer.run(self.stop.clone()));
                } else {
                    set.spawn_on(viewer.run(self.stop.clone()), &self.crowd);
                }
            }
        }
        Ok(set)
    }

    /// Sends the members in; returns the number of the next viewer.
    fn join(
        &self,
        tally: &Arc<Tally>,
        begin: Instant,
        targets: &[Target],
        mut number: u32,
        set: &mut JoinSet<()>,
    ) -> u32 {
        let scenario = self.scenario;
        let popularity = scenario.options.popularity.unwrap_or_default();
        let arrivals = scenario.options.arrivals.unwrap_or_default();
        let chosen: Vec<usize> = (0..tally.wanted)
            .map(|index| popularity.room(index, tally.wanted, scenario.rooms.len()))
            .collect();
        let opens = begin + scenario.ramp + scenario.warmup;
        let talk_from = begin + scenario.ramp + scenario.warmup.mul_f64(TALK_WITHIN_WARMUP);
        let times = member::StageTimes { begin, opens, talk_from };
        let run = rand::random();
        let in_room = |room: usize| (0..).zip(&chosen).filter(move |(_, r)| **r == room);
        let stages: Vec<_> = (0..scenario.rooms.len())
            .map(|room| {
                let timed = in_room(room).filter(|(index, _)| scenario.is_timed(*index)).count();
                let members = in_room(room).count() as u32;
                let name = scenario.rooms[room].path("{app}/{name}", "");
                let talk = scenario.talk.clone();
                Arc::new(member::Stage::new(name, run, talk, members, timed as u32, times))
            })
            .collect();
        let mut ranks = vec![0; stages.len()];
        for (index, room) in (0..).zip(chosen) {
            let target = &targets[number as usize % targets.len()];
            let member = Member {
                visits: Visits::new(&scenario.options, &scenario.rooms[room], number),
                index,
                rank: ranks[room],
                timed: scenario.is_timed(index),
                dialer: Dialer::new(target, number),
                stage: Arc::clone(&stages[room]),
                arrives: begin + scenario.ramp.mul_f64(arrivals.share(index, tally.wanted)),
                tally: Arc::clone(tally),
            };
            ranks[room] += 1;
            number += 1;
            if member.timed {
                set.spawn(member.run(self.stop.clone()));
            } else {
                set.spawn_on(member.run(self.stop.clone()), &self.crowd);
            }
        }
        for stage in stages {
            let stop = self.stop.clone();
            set.spawn(async move {
                let _ = stop.run_until_cancelled(stage.start()).await;
            });
        }
        number
    }

    fn stage(&self, room: &Room) -> Stage {
        let options = &self.scenario.options;
        let query = options.view_query.as_deref().unwrap_or("");
        Stage {
            flv: room.path(options.flv_path.as_deref().unwrap_or(FLV_PATH), query),
            stream: room.path(crate::viewer::STREAM_PATH, query),
            hls: room.path(options.hls_path.as_deref().unwrap_or(HLS_PATH), query),
            rtmp: (room.app.clone(), room.path("{name}", query)),
            qoe: options.qoe.then(|| room.path("/qoe/{app}/{name}", query)),
            completed: Completed::default(),
        }
    }
}
