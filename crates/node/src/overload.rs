//! Overload protection of a process: its start, and the roles as its workloads.
//!
//! In: the configuration and running roles. Out: a [`Monitor`], and what it needs to know of rooms and viewers. The
//! rules are in the crate `overload`.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use base::{Compat, Release};
use cluster::Client;
use edge::{Edge, upstream::Upstreams};
use media::feed::Feed;
use origin::Origin;
use overload::{Admission, FeedSize, Monitor, Overloaded, Resource, RoomAudience, Work, Workload};
use wire::{Endpoint, RoomId, control::Conditions};

use crate::{config::Config, facts::Facts, telemetry::Metrics};

/// Backlog of a link that has suspended one room, and of one that has suspended all.
const SUSPENDED_BACKLOG: (Duration, Duration) =
    (Duration::from_millis(500), Duration::from_secs(2));

/// Raises the file limit and starts the monitor. An overloaded process stays ready, with a warning: if all edges are
/// full, a load balancer that dropped them would cut off the viewers that they do serve.
pub(crate) fn start(config: &Config, metrics: &Metrics, facts: &Facts) -> anyhow::Result<Monitor> {
    overload::raise_file_limit();
    let monitor = Monitor::start(config.node.overload_protection, metrics.process())
        .context("cannot start overload protection")?;
    for resource in Resource::ALL {
        let admission = monitor.admission().clone();
        facts.add_warning(Box::new(move || {
            let warning = || format!("{}; new work is refused", Overloaded(resource));
            admission.is_short(resource).then(warning)
        }));
    }
    Ok(monitor)
}

/// Warns if the file limit allows fewer connections than the configuration.
pub(crate) fn warn_of_file_limit(config: &Config) {
    let files = overload::raise_file_limit();
    let configured = config.max_connections();
    if files.for_new_work() < configured {
        tracing::warn!(
            file_limit = files.limit(),
            possible = files.for_new_work(),
            configured,
            "the file limit allows fewer connections than http.max_connections and rtmp.max_connections; raise the \
             hard limit (ulimit -Hn, LimitNOFILE) or lower those keys"
        );
    }
}

/// The reasons why a node should get no new work.
pub(crate) fn conditions(admission: &Admission, upstreams: Option<&Upstreams>) -> Conditions {
    let conditions = [
        (Conditions::CPU, admission.is_short(Resource::Cpu)),
        (Conditions::MEMORY, admission.is_short(Resource::Memory)),
        (Conditions::FILES, admission.is_short(Resource::Files)),
        (Conditions::STARVED, upstreams.is_some_and(|upstreams| upstreams.starved_rooms() > 0)),
    ];
    let present =
        conditions.into_iter().filter_map(|(condition, holds)| holds.then_some(condition));
    present.fold(Conditions::default(), Conditions::with)
}

/// Has the roles of a node counted, and shed if necessary.
pub(crate) fn add_workloads(
    admission: &Admission,
    config: &Config,
    (compat, client): (&Compat, &Client),
    endpoint: &Endpoint,
    (origin, edge): (Option<&Origin>, Option<&(Edge, Arc<Upstreams>)>),
) {
    let release = ClusterRelease { compat: compat.clone(), client: client.clone() };
    let max_bytes = *config.room.cache as u64;
    if let Some(origin) = origin {
        admission.add_workload(Arc::new(Homes {
            rooms: origin.rooms(),
            release: release.clone(),
            endpoint: endpoint.clone(),
            max_bytes,
        }));
    }
    if let Some((edge, upstreams)) = edge {
        let (shedder, upstreams) = (edge.shedder(), Arc::clone(upstreams));
        admission.add_workload(Arc::new(Viewers {
            release,
            shedder,
            upstreams,
            endpoint: endpoint.clone(),
            max_bytes,
        }));
    }
}

#[derive(Debug, Clone)]
struct ClusterRelease {
    compat: Compat,
    client: Client,
}

impl ClusterRelease {
    fn uses_forecast(&self) -> bool {
        // A new node does not know the cluster's release yet.
        self.compat.get() >= Release::V0_3 || self.client.facts().borrow().is_none()
    }
}

#[derive(Debug)]
struct Homes {
    rooms: origin::Rooms,
    release: ClusterRelease,
    endpoint: Endpoint,
    max_bytes: u64,
}

impl Workload for Homes {
    fn work(&self) -> Work {
        Work::Push
    }

    fn uses_forecast(&self) -> bool {
        self.release.uses_forecast()
    }

    fn feeds(&self) -> Vec<FeedSize> {
        sizes(self.rooms.streams(), self.max_bytes)
    }

    fn backlog(&self) -> Duration {
        sending_backlog(&self.endpoint)
    }

    fn rooms(&self) -> Vec<RoomAudience> {
        let live = self.rooms.all().into_iter().filter(|room| room.facts.has_stream());
        let audience = |report: origin::RoomReport| RoomAudience {
            room: report.room,
            viewers: report.viewers,
            is_unused: report.subscribers == 0,
        };
        live.map(audience).collect()
    }

    fn shed_rooms(&self, rooms: &[RoomId], why: Overloaded) {
        rooms.iter().for_each(|room| self.rooms.shed(room, why));
    }
}

#[derive(Debug)]
struct Viewers {
    release: ClusterRelease,
    shedder: edge::Shedder,
    upstreams: Arc<Upstreams>,
    endpoint: Endpoint,
    max_bytes: u64,
}

impl Workload for Viewers {
    fn work(&self) -> Work {
        Work::Room
    }

    fn uses_forecast(&self) -> bool {
        self.release.uses_forecast()
    }

    fn feeds(&self) -> Vec<FeedSize> {
        let mut feeds = self.upstreams.rooms();
        feeds.retain(|(_, feed)| feed.manifest().status() != media::manifest::Status::Ended);
        sizes(feeds, self.max_bytes)
    }

    fn backlog(&self) -> Duration {
        let receiving = match self.upstreams.starved_rooms() {
            0 => Duration::ZERO,
            starved => suspended_backlog(starved, self.upstreams.rooms().len()),
        };
        receiving.max(sending_backlog(&self.endpoint))
    }

    fn rooms(&self) -> Vec<RoomAudience> {
        let audience = |(room, viewers)| RoomAudience { room, viewers, is_unused: false };
        self.shedder.rooms().into_iter().map(audience).collect()
    }

    fn shed_rooms(&self, rooms: &[RoomId], _: Overloaded) {
        self.shedder.shed_rooms(rooms);
    }

    fn viewers(&self) -> usize {
        self.shedder.viewers()
    }

    fn shed_viewers(&self, count: usize, max_age: Duration) -> usize {
        self.shedder.shed_viewers(count, max_age)
    }
}

/// The mean backlog of the rooms that the node sends: one slow link among many is not the fault of the CPU.
fn sending_backlog(endpoint: &Endpoint) -> Duration {
    let (mut sum, mut rooms) = (Duration::ZERO, 0);
    for link in endpoint.link_stats() {
        let backlog = match link.suspended_rooms {
            0 => Duration::from_micros(link.queue_delay_us.into()),
            suspended => suspended_backlog(suspended as usize, link.rooms as usize),
        };
        sum += backlog * link.rooms;
        rooms += link.rooms;
    }
    sum.checked_div(rooms).unwrap_or_default()
}

fn suspended_backlog(suspended: usize, rooms: usize) -> Duration {
    let (one, all) = SUSPENDED_BACKLOG;
    one + (all - one).mul_f64(suspended as f64 / rooms.max(suspended) as f64)
}

fn sizes(feeds: Vec<(RoomId, Feed)>, max_bytes: u64) -> Vec<FeedSize> {
    let size = |(room, feed): (RoomId, Feed)| {
        let (bps, bytes) = (feed.manifest().header().average_bandwidth_bps, feed.counters().bytes);
        FeedSize { room, bps, bytes: bytes as u64, max_bytes }
    };
    feeds.into_iter().map(size).collect()
}
