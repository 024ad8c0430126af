//! An edge whose path to the home is cut or too slow, while another edge has a good one.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::publisher::Publisher;
use testkit::{addr, eventually, flv};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::crowd::keep_pushing;
use crate::hubs::metric;
use crate::places::{Place, lay_out};

const UNLIMITED: u64 = u64::MAX;

/// The only way to a node's QUIC port. Packets to one host are limited to a number of bytes per second.
struct Bottleneck {
    rate: Arc<AtomicU64>,
    _tasks: JoinSet<Result<()>>,
}

impl Bottleneck {
    /// Puts itself between `home` and all `places`, and limits the path to `edge`.
    async fn start(places: &[Place], home: &Place, edge: &Place) -> Result<Self> {
        let front = Arc::new(UdpSocket::bind((addr::fresh(), 7400)).await?);
        let (public, real) = (front.local_addr()?.to_string(), home.quic());
        for place in places {
            let text = std::fs::read_to_string(&place.config)?.replace(&real, &public);
            let listen = |address| format!("listen = \"{address}\"");
            std::fs::write(&place.config, text.replace(&listen(&public), &listen(&real)))?;
        }
        let (rate, mut tasks) = (Arc::new(AtomicU64::new(UNLIMITED)), JoinSet::new());
        tasks.spawn(forward(front, home.at(7400), edge.at(0).ip(), Arc::clone(&rate)));
        Ok(Self { rate, _tasks: tasks })
    }

    fn limit(&self, bytes_per_second: u64) {
        self.rate.store(bytes_per_second, Ordering::Relaxed);
    }
}

async fn forward(
    front: Arc<UdpSocket>,
    home: SocketAddr,
    edge: IpAddr,
    rate: Arc<AtomicU64>,
) -> Result<()> {
    let (mut backs, mut tasks, mut packet) = (HashMap::new(), JoinSet::new(), vec![0; 1500]);
    loop {
        let (size, from) = front.recv_from(&mut packet).await?;
        let rate = if from.ip() == edge { Arc::clone(&rate) } else { Arc::new(UNLIMITED.into()) };
        if rate.load(Ordering::Relaxed) == 0 {
            continue;
        }
        let back = match backs.get(&from) {
            Some(back) => Arc::clone(back),
            None => {
                let back = Arc::new(UdpSocket::bind((front.local_addr()?.ip(), 0)).await?);
                tasks.spawn(forward_back(Arc::clone(&back), Arc::clone(&front), from, rate));
                backs.insert(from, Arc::clone(&back));
                back
            }
        };
        back.send_to(&packet[..size], home).await?;
    }
}

/// The socket's buffer is the queue of the bottleneck.
async fn forward_back(
    back: Arc<UdpSocket>,
    front: Arc<UdpSocket>,
    to: SocketAddr,
    rate: Arc<AtomicU64>,
) -> Result<()> {
    let mut packet = vec![0; 1500];
    loop {
        let size = back.recv(&mut packet).await?;
        match rate.load(Ordering::Relaxed) {
            0 => continue,
            UNLIMITED => {}
            rate => {
                sleep_until(Instant::now() + Duration::from_secs(size as u64) / rate as u32).await;
            }
        }
        front.send_to(&packet[..size], to).await?;
    }
}

async fn relays(edge: &Place, count: f64) -> Result<()> {
    let is_reached = async || (metric(edge, "tidewater_edge_relays").await? == count).then_some(());
    eventually("the other edge relays so many rooms", is_reached).await
}

/// Watches `seconds` more of the stream on the same connection.
async fn watch(viewer: &mut flv::Viewer, seconds: u64) -> Result<()> {
    let frames = viewer.seen().video + 30 * seconds;
    ensure!(!viewer.watch(|seen| seen.video >= frames).await?.ended, "the response has ended");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cut_edge_takes_rooms_through_another_edge() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    let path = Bottleneck::start(&places, o1, e1).await?;
    let _origin = o1.start().await?;
    let _edges = (e2.start().await?, e1.start().await?);
    let first = keep_pushing(Publisher::connect(o1.at(1935), "live", "watched").await?);
    let second = keep_pushing(Publisher::connect(o1.at(1935), "live", "later").await?);
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/watched.flv").await?;
    watch(&mut viewer, 1).await?;

    // The home is also the only control node.
    path.limit(0);
    let cut_at = Instant::now();
    relays(e2, 1.0).await?;
    println!("detour after {:?}", cut_at.elapsed());
    watch(&mut viewer, 6).await?;
    let mut newcomer = flv::Viewer::when_live(e1.at(8080), "/live/later.flv").await?;
    watch(&mut newcomer, 1).await?;

    path.limit(UNLIMITED);
    relays(e2, 0.0).await?;
    viewer.watch(|seen| seen.last_ms >= cut_at.elapsed().as_millis() as u32).await?;
    watch(&mut viewer, 3).await?;
    first.abort();
    second.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspended_room_comes_through_another_edge() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "e1", "e2"]).await?;
    let [o1, e1, e2] = &places;
    let path = Bottleneck::start(&places, o1, e1).await?;
    let _origin = o1.start().await?;
    let _edges = (e2.start().await?, e1.start().await?);
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let (mut pushes, mut viewers) = (Vec::new(), Vec::new());
    for name in names {
        pushes.push(keep_pushing(Publisher::connect(o1.at(1935), "live", name).await?));
        viewers.push(flv::Viewer::when_live(e1.at(8080), &format!("/live/{name}.flv")).await?);
    }

    // The test card has about 35 kB/s.
    path.limit(150_000);
    let slow_at = Instant::now();
    let is_relaying = async || (metric(e2, "tidewater_edge_relays").await? > 0.0).then_some(());
    eventually("a room takes a detour", is_relaying).await?;
    println!("first detour after {:?}", slow_at.elapsed());
    let live_ms = slow_at.elapsed().as_millis() as u32 + 8_000;
    for viewer in &mut viewers {
        ensure!(!viewer.watch(|seen| seen.last_ms >= live_ms).await?.ended);
    }
    let relayed = metric(e2, "tidewater_edge_relays").await.unwrap_or_default();
    ensure!(relayed < names.len() as f64, "the rooms that fit stay on the direct path");
    pushes.iter().for_each(tokio::task::JoinHandle::abort);
    Ok(())
}
