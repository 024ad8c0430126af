//! A listening port: one task reads its socket, and passes each datagram to its connection or to the handshake.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::handshake::{Acceptor, Request, socket_id};
use crate::packet::{Packet, control};
use crate::socket::{Link, canonical};
use crate::udp::{Path, ReadBuffer, Udp};
use crate::{Datagrams, Options, Rejection, Socket};

/// Calls that wait for a decision. Further ones are dropped, and their callers repeat them.
const BACKLOG: usize = 256;

/// A port for callers. Its connections receive nothing once it is dropped.
pub struct Listener {
    udp: Arc<Udp>,
    table: Arc<Mutex<Table>>,
    requests: mpsc::Receiver<(Request, Path)>,
    _reader: AbortOnDropHandle<()>,
}

/// The accepted connections, by their own socket IDs and by their callers.
#[derive(Default)]
struct Table {
    links: HashMap<u32, Arc<Link>>,
    callers: HashMap<(SocketAddr, u32), Arc<Link>>,
}

/// A caller that waits for a decision.
pub struct Call<'a> {
    listener: &'a Listener,
    request: Request,
    path: Path,
}

/// Lists a connection until it is dropped.
struct Listed(Arc<Mutex<Table>>, u32, (SocketAddr, u32));

impl Listener {
    /// Opens the port. `[::]` also accepts IPv4. Needs a Tokio runtime.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let (udp, table) = (Arc::new(Udp::bind(address)?), Arc::default());
        let (sender, requests) = mpsc::channel(BACKLOG);
        let reader = tokio::spawn(read(Arc::clone(&udp), Arc::clone(&table), sender));
        Ok(Self { udp, table, requests, _reader: AbortOnDropHandle::new(reader) })
    }

    /// The bound address.
    ///
    /// # Errors
    /// If the kernel does not report it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    /// The next caller; none if the reader has panicked. Cancel-safe.
    pub async fn next(&mut self) -> Option<Call<'_>> {
        loop {
            let (request, path) = self.requests.recv().await?;
            let known = self.table.lock().callers.get(&request.caller()).cloned();
            match known {
                Some(link) => link.with(|connection, now, out| connection.confirm(now, out)),
                None => return Some(Call { listener: self, request, path }),
            }
        }
    }
}

impl Call<'_> {
    /// The caller's address.
    #[must_use]
    pub fn peer(&self) -> SocketAddr {
        canonical(self.path.peer)
    }

    /// Its stream ID; empty if there is none.
    #[must_use]
    pub fn stream_id(&self) -> String {
        self.request.stream_id()
    }

    /// Completes the handshake.
    ///
    /// # Errors
    /// The reason for which the caller has been rejected instead.
    pub fn accept(self, options: &Options) -> Result<Socket, Rejection> {
        let Listener { udp, table, .. } = self.listener;
        let mut ids = std::iter::repeat_with(|| socket_id(rand::random()));
        let id = ids.find(|id| !table.lock().links.contains_key(id)).expect("an endless iterator");
        let (mut out, caller) = (Datagrams::default(), self.request.caller());
        let accepted = self.request.accept(Instant::now(), options, id, &mut out);
        let connection = accepted.inspect_err(|why| self.reject(*why))?;
        let link = Link::new(connection, Arc::clone(udp), self.path);
        table.lock().links.insert(id, Arc::clone(&link));
        table.lock().callers.insert(caller, Arc::clone(&link));
        udp.write(self.path, &mut out);
        Ok(Socket::new(link, Box::new(Listed(Arc::clone(table), id, caller))))
    }

    /// Rejects the caller.
    pub fn reject(&self, why: Rejection) {
        let mut out = Datagrams::default();
        self.request.reject(why, &mut out);
        self.listener.udp.write(self.path, &mut out);
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut table = self.0.lock();
        table.links.remove(&self.1);
        table.callers.remove(&self.2);
    }
}

async fn read(udp: Arc<Udp>, table: Arc<Mutex<Table>>, requests: mpsc::Sender<(Request, Path)>) {
    let acceptor = Acceptor::new(Instant::now());
    let (mut buffer, mut out) = (ReadBuffer::default(), Datagrams::default());
    let mut take = |path: Path, datagram: &[u8]| {
        let Some(packet) = Packet::parse(datagram) else { return };
        if packet.kind != control::HANDSHAKE {
            let link = table.lock().links.get(&packet.destination).cloned();
            link.inspect(|link| link.receive(path, datagram));
        } else if let Some(request) =
            acceptor.receive(Instant::now(), path.peer, datagram, &mut out)
        {
            let _ = requests.try_send((request, path));
        } else {
            udp.write(path, &mut out);
        }
    };
    loop {
        udp.read(&mut buffer, &mut take).await;
    }
}
