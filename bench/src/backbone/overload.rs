//! One run of an overload row: the load that the servers' core carries, then 1.5 times and 3 times that.
//!
//! In: a [`Row`]. Out: its figures with their targets. Both servers are on one host, because the emulated link would
//! reach its limit before they do.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use netlab::namespace::Host;

use super::BackboneArgs;
use super::clock::wait;
use super::load::Load;
use super::network::{EDGE, ORIGIN};
use super::rows::{Kind, Row};
use super::servers::Servers;
use super::table::Figure;
use super::table::Target::{self, AtLeast, AtMost};
use super::trial::seconds;
use crate::process::own_usage;
use crate::run::SETTLE;
use crate::scenario::{Protocol, TIMED_EVERY};
use crate::trace::{Span, Trace};
use crate::viewer::{DEFAULT_HOLD_BACK_S, FLV_BUFFER_MICROS};

/// Time over which the clients of a step arrive, and the time from the last one to the measurement.
const RAMP: Duration = Duration::from_secs(5);
const WARMUP: Duration = Duration::from_secs(6);
/// One room in this many has a traced viewer.
const TRACED_ROOMS_EVERY: u32 = 10;

/// The measurement at one load.
struct Step {
    viewers: u32,
    span: Span,
    bits_per_second: f64,
    /// Shares of a core.
    servers_cpu: f64,
    own_cpu: f64,
}

pub(super) fn run(args: &BackboneArgs, row: Row, seed: u64) -> Result<Vec<Figure>> {
    let host = Host::new()?;
    for address in [ORIGIN, EDGE] {
        host.ip(&format!("address add {address}/32 dev lo"))?;
    }
    let mut servers = Servers::new(args, format!("{}-Tidewater-{seed}", row.name))?;
    servers.tidewater(&host, (row.kind != Kind::TooManyRooms { nodes: 1 }).then_some(&host))?;
    let mut load = Load::new(&host, &host, row.kbits)?;
    let has_many_rooms = row.kind != Kind::TooManyViewers;
    let (carried, protocol, traced_every, buffer_micros) = match has_many_rooms {
        true => (args.carried_rooms, Protocol::Flv, TRACED_ROOMS_EVERY, FLV_BUFFER_MICROS),
        false => {
            (args.carried_viewers, Protocol::LlHls, TIMED_EVERY, (DEFAULT_HOLD_BACK_S * 1e6) as u64)
        }
    };
    let mut traces = Vec::new();
    let mut step = |from: u32, viewers: u32| {
        for number in from..viewers {
            let delay = RAMP * (number - from) / (viewers - from);
            let room = if has_many_rooms { number } else { 0 };
            if room == number {
                load.publish(room, delay);
            }
            let trace = number.is_multiple_of(traced_every).then(Arc::<Trace>::default);
            traces.extend(trace.clone());
            load.watch(room, protocol, delay + SETTLE, trace)?;
        }
        wait(RAMP + WARMUP)?;
        measure(viewers, Duration::from_secs(args.secs), &load, &servers)
    };
    let middle = carried * 3 / 2;
    let steps = [step(0, carried)?, step(carried, middle)?, step(middle, carried * 3)?];
    load.print_errors();
    servers.ensure_running()?;

    let delivered = |step: &Step, prefix: &str, target| {
        let name = format!("{prefix}delivered to {} viewers", step.viewers);
        let due = f64::from(step.viewers) * row.kbits as f64 * 1000.0;
        Figure::percent(&name, step.bits_per_second / due, target)
    };
    let [first, middle, last] = &steps;
    let best = steps.iter().map(|step| step.bits_per_second).fold(1.0, f64::max);
    let stalled = |watching: Span| {
        let viewers = traces.iter().filter(|trace| trace.first(&watching).is_some());
        let stalled = viewers.clone().filter(|trace| trace.stalls(&last.span, buffer_micros) > 0);
        stalled.count() as f64 / viewers.count().max(1) as f64
    };
    Ok(vec![
        Figure::percent("last throughput, of the best", last.bits_per_second / best, AtLeast(85.0)),
        Figure::percent("admitted viewers that stall", stalled(last.span.clone()), AtMost(0.0)),
        Figure::percent("the same with those shed earlier", stalled(0..last.span.end), AtMost(2.0)),
        delivered(first, "check: ", AtLeast(99.0)),
        delivered(middle, "", Target::None),
        delivered(last, "check: ", AtMost(95.0)),
        Figure::percent("CPU of the servers", last.servers_cpu, Target::None),
        Figure::percent("check: CPU of the load generator", last.own_cpu, AtMost(85.0)),
    ])
}

fn measure(viewers: u32, time: Duration, load: &Load, servers: &Servers<'_>) -> Result<Step> {
    let (bytes, servers_cpu, own_cpu) = (load.bytes(), servers.cpu()?, own_usage().cpu);
    let span = wait(time)?;
    let seconds = seconds(&span);
    Ok(Step {
        viewers,
        span,
        bits_per_second: (load.bytes() - bytes) as f64 * 8.0 / seconds,
        servers_cpu: (servers.cpu()? - servers_cpu).as_secs_f64() / seconds,
        own_cpu: own_usage().cpu.saturating_sub(own_cpu).as_secs_f64() / seconds,
    })
}
