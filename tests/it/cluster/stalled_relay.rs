//! A relay that lives and tells everything, and sends no media: its edges find out and go back to the home.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::placement::{self, Candidate};
use cluster::{Capacity, NodeInfo, NodeSpec, NodeState, Roles, Versions};
use testkit::publisher::Publisher;
use tokio::time::sleep;
use wire::control::{CONTROL_VERSION, Load, Request, RequestFrame};
use wire::hello::{VersionRange, WIRE_VERSIONS};
use wire::replica::{MAX_CONTROL_BYTES, MAX_REQUEST_BYTES, Subscribe};
use wire::service::Serving;
use wire::{
    Endpoint, Hello, IdentityFiles, Links, NodeId, Peer, Region, RoomId, Service, Stream,
    StreamKind,
};

use crate::fixtures::crowd::{Crowd, keep_pushing};
use crate::fixtures::places::{Place, lay_out};

/// Interval of the grey relay's beats.
const BEAT: Duration = Duration::from_millis(250);
/// Time limit for an edge's request.
const PATIENCE: Duration = Duration::from_secs(5);
/// Number of checks whether all edges have left the relay, a segment apart.
const LOOKS: usize = 30;

/// A node of this test's own: it passes on what the home says, beats included, and none of the bytes, which
/// end here.
struct Grey {
    links: Links,
    home: (NodeId, std::net::SocketAddr),
    /// Subscriptions of edges: ever, and now.
    came: AtomicUsize,
    stay: AtomicUsize,
}

impl Grey {
    async fn start(place: &Place, home: &Place) -> Result<Arc<Self>> {
        let certs = place.config.with_file_name("certs");
        let file = |name: String| certs.join(name);
        let files = IdentityFiles {
            renewed: None,
            ca: file("ca.pem".to_owned()),
            cert: file(format!("{}.pem", place.id)),
            key: file(format!("{}.key", place.id)),
        };
        let spec = spec(place)?;
        let hello = Hello {
            wire: WIRE_VERSIONS,
            node: spec.id.clone(),
            roles: spec.roles,
            region: spec.region.clone(),
            software: "grey".to_owned(),
            cluster: None,
            render: VersionRange { oldest: 1, newest: 1 },
        };
        let (limits, metrics) = (wire::Limits::default(), wire::Metrics::new());
        let endpoint = Endpoint::bind(spec.addr, &files.load(&spec.id)?, hello, limits, &metrics)?;
        let home = (NodeId::new(home.id)?, home.at(7400));
        let (came, stay) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let grey = Arc::new(Self { links: Links::new(endpoint.clone()), home, came, stay });
        endpoint.serve(vec![Arc::clone(&grey) as Arc<dyn Service>])?;
        Ok(grey)
    }

    /// Registers, and goes on saying so.
    async fn live(&self, spec: NodeSpec) -> Result<()> {
        let peer = self.links.get(&self.home.0, self.home.1).await?;
        let (mut sender, mut receiver) = peer.open_bi(StreamKind::Control).await?;
        for id in 0.. {
            let (node, incarnation) = (spec.id.clone(), spec.incarnation);
            let request = match id {
                0 => Request::Register { spec: spec.clone() },
                _ => Request::Heartbeat { node, incarnation, load: Load::default() },
            };
            sender.write_message(&RequestFrame { id, request }).await?;
            receiver.read_frame(MAX_CONTROL_BYTES).await?.context("the home hangs up")?;
            sleep(BEAT).await;
        }
        Ok(())
    }

    async fn pass_on(&self, stream: Stream) -> Result<()> {
        let (mut to_edge, mut from_edge) = stream.both()?;
        let asked: Subscribe = from_edge.read_response(MAX_REQUEST_BYTES, PATIENCE).await?;
        let home = self.links.get(&self.home.0, self.home.1).await?;
        let (mut to_home, mut from_home) = home.open_bi(StreamKind::Subscribe).await?;
        to_home.write_message(&asked).await?;
        loop {
            tokio::select! {
                said = from_home.read_frame(MAX_CONTROL_BYTES) => match said? {
                    Some(said) => to_edge.write_frame(said).await?,
                    None => return Ok(()),
                },
                said = from_edge.read_frame(MAX_REQUEST_BYTES) => match said? {
                    Some(said) => to_home.write_frame(said).await?,
                    None => return Ok(()),
                },
            }
        }
    }
}

impl Service for Grey {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Relay]
    }

    fn serve(self: Arc<Self>, _: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            self.came.fetch_add(1, Ordering::Relaxed);
            self.stay.fetch_add(1, Ordering::Relaxed);
            // The edge handles the end.
            let _ = self.pass_on(stream).await;
            self.stay.fetch_sub(1, Ordering::Relaxed);
        })
    }
}

fn spec(place: &Place) -> Result<NodeSpec> {
    Ok(NodeSpec {
        id: NodeId::new(place.id)?,
        incarnation: 1,
        roles: Roles::EDGE,
        region: Region::new("eu")?,
        capacity: Capacity::default(),
        addr: place.at(7400),
        viewer_urls: Vec::new(),
        versions: Versions { control: CONTROL_VERSION, log: 2, render: 1 },
    })
}

/// A room of which placement makes this edge the relay.
fn room_of(relay: &Place, edges: &[Place]) -> Result<String> {
    let row = |place| Ok(NodeInfo { spec: spec(place)?, state: NodeState::Up });
    let rows = edges.iter().map(row).collect::<Result<Vec<_>>>()?;
    let candidate = Candidate::idle;
    for i in 0..1_000 {
        let room = RoomId::new("live", &format!("grey{i}"))?;
        let chosen = placement::relay(&room, &NodeId::new("o1")?, rows.iter().map(candidate));
        if chosen.is_some_and(|node| node.as_str() == relay.id) {
            return Ok(room.name().to_owned());
        }
    }
    anyhow::bail!("{} is never the first", relay.id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edges_leave_a_stalled_regional_relay() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2", "e3", "e4"]).await?;
    let [o1, e1, e2, e3, e4] = &places;
    o1.set("cluster", "hub_edges = 3")?;
    let origin = o1.start().await?;
    let (a, b, c) = tokio::try_join!(e1.start(), e2.start(), e3.start())?;
    let grey = Grey::start(e4, o1).await?;
    let living = tokio::spawn({
        let (grey, spec) = (Arc::clone(&grey), spec(e4)?);
        async move { grey.live(spec).await }
    });

    let name = room_of(e4, &places[1..])?;
    let mut publisher = Publisher::connect(o1.at(1935), "live", &name).await?;
    publisher.send(Duration::from_secs(3)).await?;
    let pushing = keep_pushing(publisher);
    let edges = [e1, e2, e3].map(|edge| edge.at(8080));
    let mut crowd = Crowd::gather(&edges, &format!("live/{name}")).await?;
    crowd.watch(1).await?;
    crowd.forget_gaps();
    let count = |of: &AtomicUsize| of.load(Ordering::Relaxed);
    for _ in 0..LOOKS {
        crowd.watch(1).await?;
        ensure!(!living.is_finished(), "the relay is taken for dead");
        if count(&grey.came) >= edges.len() && count(&grey.stay) == 0 {
            break;
        }
    }
    let (came, stay) = (count(&grey.came), count(&grey.stay));
    println!("{came} subscriptions at a relay without media: {}", crowd.gaps());
    ensure!(came >= edges.len() && stay == 0, "{came} came, {stay} stay");
    crowd.watch(2).await?;
    crowd.saw_no_seam(0)?;

    pushing.abort();
    living.abort();
    for node in [a, b, c, origin] {
        ensure!(node.terminate().await? == Some(0));
    }
    Ok(())
}
