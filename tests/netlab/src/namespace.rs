//! Attaches network namespaces by TUN devices, so that the kernel's own TCP crosses the links. Needs root.
//!
//! A new namespace has no name, so the kernel removes it with its last process. It has no route to any other network.

use std::fs::File;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns, unshare};
use tappers::{Interface, Tun};
use tokio::runtime::{Builder, Runtime};

use crate::{Name, Network};

/// Packets that a device holds until the thread reads them; also the most that it reads in one turn.
const DEVICE_PACKETS: usize = 20_000;
/// Time between two turns of the thread. Waking for each packet would cost most of a core.
const TICK: Duration = Duration::from_micros(500);
/// A time between two turns that distorts measurements.
const LATE_TICK: Duration = Duration::from_millis(50);
/// Nice value of the thread: a real link does not wait for the load generator.
const PRIORITY: i32 = -10;

/// A network namespace.
pub struct Host(File);

impl Host {
    /// Creates a namespace with a loopback device.
    pub fn new() -> Result<Self> {
        let create = || {
            unshare(CloneFlags::CLONE_NEWNET)
                .context("cannot create a network namespace; run as root")?;
            Self::current()
        };
        let host = thread::spawn(create).join().ok().context("the thread panicked")??;
        host.ip("link set lo up")?;
        Ok(host)
    }

    /// Opens a namespace of `ip netns`.
    pub fn named(name: &str) -> Result<Self> {
        let file = File::open(format!("/run/netns/{name}"));
        file.map(Self)
            .with_context(|| format!("no namespace {name:?}; create it with ip netns add"))
    }

    fn current() -> Result<Self> {
        Ok(Self(File::open("/proc/thread-self/ns/net")?))
    }

    /// Runs `work` on this host. Sockets, threads and processes that it creates stay there.
    pub fn within<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = Self::current()?;
        setns(&self.0, CloneFlags::CLONE_NEWNET)
            .context("cannot enter a namespace; run as root")?;
        let result = work();
        setns(&before.0, CloneFlags::CLONE_NEWNET)?;
        result
    }

    /// A runtime with one thread on this host, which calls `on_park` before it waits.
    pub fn runtime(&self, on_park: fn()) -> Result<Runtime> {
        let mut builder = Builder::new_multi_thread();
        self.within(|| {
            Ok(builder.worker_threads(1).on_thread_park(on_park).enable_all().build()?)
        })
    }

    /// Runs `ip` on this host.
    pub fn ip(&self, arguments: &str) -> Result<()> {
        let output = self.within(|| {
            let output = Command::new("ip").args(arguments.split(' ')).output();
            output.context("cannot run ip; install iproute2")
        })?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "ip {arguments}: {}", error.trim());
        Ok(())
    }
}

/// Routes packets between hosts by their destination address, while the value lives.
pub struct Router {
    /// The links between the hosts.
    pub network: Network,
    thread: Option<(SyncSender<Port>, JoinHandle<()>)>,
}

struct Port {
    name: Name,
    addresses: Vec<Ipv4Addr>,
    device: Arc<Tun>,
}

impl Router {
    /// Starts a router without hosts.
    pub fn start(seed: u64) -> Result<Self> {
        let (network, (ports, added)) = (Network::new(seed), sync_channel(0));
        let links = network.clone();
        let thread =
            thread::Builder::new().name("router".into()).spawn(move || route(&links, &added))?;
        Ok(Self { network, thread: Some((ports, thread)) })
    }

    /// Gives `host` the device `name` with `addresses`, each in a /24 network. `name` is also its name in the network.
    pub fn attach(&self, host: &Host, name: Name, addresses: &[Ipv4Addr]) -> Result<()> {
        let mut device = host.within(|| {
            let device = Interface::new(name).and_then(Tun::new_named);
            device.with_context(|| format!("cannot create the TUN device {name:?}"))
        })?;
        device.set_nonblocking(true)?;
        for address in addresses {
            host.ip(&format!("address add {address}/24 dev {name}"))?;
        }
        let port = Port { name, addresses: addresses.to_vec(), device: Arc::new(device) };
        let sent = self.thread.as_ref().and_then(|(ports, _)| ports.send(port).ok());
        sent.context("the router's thread has ended")?;
        host.ip(&format!("link set dev {name} txqueuelen {DEVICE_PACKETS} up"))
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        if let Some((ports, thread)) = self.thread.take() {
            drop(ports);
            let _ = thread.join();
        }
    }
}

/// Carries packets between the ports until `added` is closed.
fn route(network: &Network, added: &Receiver<Port>) {
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), PRIORITY);
    let (mut ports, mut buffer) = (Vec::new(), vec![0; u16::MAX.into()]);
    let (mut last_tick, mut longest_tick) = (Instant::now(), Duration::ZERO);
    loop {
        match added.recv_timeout(TICK) {
            Ok(port) => ports.push(port),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        longest_tick =
            longest_tick.max(std::mem::replace(&mut last_tick, Instant::now()).elapsed());
        for from in &ports {
            for _ in 0..DEVICE_PACKETS {
                let Ok(size) = from.device.recv(&mut buffer) else { break };
                let Some(to) = destination(&ports, &buffer[..size]) else { continue };
                let (device, packet) = (Arc::clone(&to.device), buffer[..size].to_vec());
                // A packet that the host does not take is lost, as on a real link.
                network.send((from.name, to.name), size, move || _ = device.send(&packet));
            }
        }
        network.deliver();
    }
    if longest_tick > LATE_TICK {
        eprintln!(
            "the links paused for {longest_tick:.0?}; repeat measurements on an idle machine"
        );
    }
}

/// The port with the destination address of an IPv4 packet (RFC 791, 3.1).
fn destination<'a>(ports: &'a [Port], packet: &[u8]) -> Option<&'a Port> {
    let &[0x40..=0x4f, .., a, b, c, d] = packet.first_chunk::<20>()? else { return None };
    ports.iter().find(|port| port.addresses.contains(&Ipv4Addr::new(a, b, c, d)))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::Conditions;

    #[test]
    #[ignore = "needs user namespaces"]
    fn tcp_is_delayed_and_cut_for_one_pair() -> Result<()> {
        if !rustix::process::geteuid().is_root() {
            let mut as_root = Command::new("unshare");
            as_root.arg("-rn").arg(std::env::current_exe()?).args(["--ignored", "namespace::"]);
            ensure!(as_root.status()?.success());
            return Ok(());
        }
        let (router, [a, b, c]) = (Router::start(1)?, [Host::new()?, Host::new()?, Host::new()?]);
        for (host, name, number) in [(&a, "ha", 1), (&b, "hb", 2), (&c, "hc", 3)] {
            router.attach(host, name, &[Ipv4Addr::new(192, 0, 2, number)])?;
        }
        let listener = a.within(|| Ok(TcpListener::bind("192.0.2.1:80")?))?;
        let connect = |from: &Host, seconds| {
            let limit = Duration::from_secs(seconds);
            from.within(|| Ok(TcpStream::connect_timeout(&listener.local_addr()?, limit)?))
        };
        router.network.set_both("ha", "hb", Conditions::round_trip_ms(200));
        router.network.set("ha", "hc", Conditions::CUT);
        let start = Instant::now();
        connect(&b, 30)?.write_all(&[7; 10_000])?;
        ensure!(start.elapsed() >= Duration::from_millis(200));
        ensure!(listener.accept()?.0.read_to_end(&mut Vec::new())? == 10_000);
        ensure!(connect(&c, 1).is_err());
        router.network.set("ha", "hc", Conditions::CLEAN);
        connect(&c, 30).map(drop)
    }
}
