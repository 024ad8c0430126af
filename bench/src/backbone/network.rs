//! Two hosts and the link between them: network namespaces, TUN devices, and a thread that runs the model.
//!
//! The namespaces have no names, so the kernel removes them with this process, however it ends. They have no route
//! to any other host.

use std::fs::File;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns, unshare};
use tappers::{Interface, Tun};
use tokio::runtime::{Builder, Runtime};

use super::link::{Conditions, Link};

/// Addresses on the link (RFC 5737).
pub(super) const ORIGIN: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
pub(super) const EDGE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
/// A second address of the edge's host, whose route does not prescribe a congestion controller.
pub(super) const NEIGHBOUR: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 3);
pub(super) const DEVICE: &str = "wan";
const MTU: usize = 1500;
/// Packets that a device holds until the thread reads them; also the most that it reads in one turn.
const DEVICE_PACKETS: usize = 20_000;
/// Time between two turns of the thread. Waking for each packet would cost most of a core.
const TICK: Duration = Duration::from_micros(500);
/// A time between two turns that distorts the figures.
const LATE_TICK: Duration = Duration::from_millis(50);
/// Nice value of the thread: a real link does not wait for the load generator.
const PRIORITY: i32 = -10;

/// A network namespace.
pub(super) struct Host(File);

impl Host {
    pub(super) fn new() -> Result<Self> {
        let create = || {
            unshare(CloneFlags::CLONE_NEWNET)
                .context("cannot create a network namespace; run as root")?;
            Self::current()
        };
        let host = thread::spawn(create).join().ok().context("the thread panicked")??;
        host.ip("link set lo up")?;
        Ok(host)
    }

    fn current() -> Result<Self> {
        Ok(Self(File::open("/proc/thread-self/ns/net")?))
    }

    /// Runs `work` on this host. Sockets, threads and processes that it creates stay there.
    pub(super) fn within<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = Self::current()?;
        setns(&self.0, CloneFlags::CLONE_NEWNET)?;
        let result = work();
        setns(&before.0, CloneFlags::CLONE_NEWNET)?;
        result
    }

    /// A runtime with one thread on this host, which calls `on_park` before it waits.
    pub(super) fn runtime(&self, on_park: fn()) -> Result<Runtime> {
        let mut builder = Builder::new_multi_thread();
        self.within(|| {
            Ok(builder.worker_threads(1).on_thread_park(on_park).enable_all().build()?)
        })
    }

    pub(super) fn ip(&self, arguments: &str) -> Result<()> {
        let output = self.within(|| {
            let output = Command::new("ip").args(arguments.split(' ')).output();
            output.context("cannot run ip; install iproute2")
        })?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "ip {arguments}: {}", error.trim());
        Ok(())
    }

    fn attach(&self, addresses: &[Ipv4Addr]) -> Result<Tun> {
        let mut device = self.within(|| {
            Tun::new_named(Interface::new(DEVICE)?).context("cannot open /dev/net/tun")
        })?;
        device.set_nonblocking(true)?;
        for address in addresses {
            self.ip(&format!("address add {address}/29 dev {DEVICE}"))?;
        }
        self.ip(&format!("link set {DEVICE} mtu {MTU} txqueuelen {DEVICE_PACKETS} up"))?;
        Ok(device)
    }
}

/// The origin's host and the edge's, connected while the value lives.
pub(super) struct Network {
    pub(super) origin: Host,
    pub(super) edge: Host,
    carrier: Option<(SyncSender<Conditions>, JoinHandle<()>)>,
}

impl Network {
    pub(super) fn new(conditions: Conditions, seed: u64) -> Result<Self> {
        let (origin, edge) = (Host::new()?, Host::new()?);
        let devices = [origin.attach(&[ORIGIN])?, edge.attach(&[EDGE, NEIGHBOUR])?];
        let links = [0, 1].map(|direction| Link::new(conditions, seed * 2 + direction));
        let (sender, changes) = sync_channel(1);
        let thread = thread::Builder::new().name("link".into());
        let thread = thread.spawn(move || carry(&devices, links, &changes))?;
        Ok(Self { origin, edge, carrier: Some((sender, thread)) })
    }

    /// Changes both directions, as [`Link::change`] does.
    pub(super) fn change(&self, conditions: Conditions) -> Result<()> {
        let sent = self.carrier.as_ref().and_then(|(sender, _)| sender.send(conditions).ok());
        sent.context("the link's thread has ended")
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.carrier.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

/// Carries packets between the devices until `changes` is closed.
fn carry(devices: &[Tun; 2], mut links: [Link; 2], changes: &Receiver<Conditions>) {
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), PRIORITY);
    let start = Instant::now();
    let (mut now, mut longest_tick) = (Duration::ZERO, Duration::ZERO);
    let mut buffer = [0; MTU];
    loop {
        let change = changes.recv_timeout(TICK);
        let before = std::mem::replace(&mut now, start.elapsed());
        longest_tick = longest_tick.max(now - before);
        match change {
            Ok(conditions) => links.iter_mut().for_each(|link| link.change(now, conditions)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        for (from, link) in links.iter_mut().enumerate() {
            for _ in 0..DEVICE_PACKETS {
                let Ok(size) = devices[from].recv(&mut buffer) else { break };
                link.send(now, &buffer[..size]);
            }
            while let Some(packet) = link.receive(now) {
                // A packet that the host does not take is lost, as on a real link.
                let _ = devices[1 - from].send(&packet);
            }
        }
    }
    if longest_tick > LATE_TICK {
        eprintln!("  the link paused for {longest_tick:.0?}; repeat this row on an idle machine");
    }
}
