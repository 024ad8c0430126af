//! ICE-TCP (RFC 6544), for clients whose network blocks UDP. Packets are framed by a length (RFC 4571).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::limits::ConcurrencyLimits;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::udp::MAX_PACKET_BYTES;
use super::{Input, Packet, Routes, Way};

/// Connections that have not named a session yet, in all and from one address. Further ones are closed.
const MAX_STRANGERS: usize = 256;
const MAX_STRANGERS_PER_ADDRESS: u32 = 32;
/// Time for the first packet.
const FIRST_PACKET_TIMEOUT: Duration = Duration::from_secs(5);
/// Packets that wait for the socket, about a second of video. Further ones are dropped.
const QUEUE_PACKETS: usize = 512;
/// Pause after a failed accept, which means a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn accept(listener: TcpListener, routes: Arc<Routes>) {
    let (strangers, by_address) = (
        Arc::new(Semaphore::new(MAX_STRANGERS)),
        ConcurrencyLimits::new(MAX_STRANGERS_PER_ADDRESS),
    );
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            Some(_) = connections.join_next() => continue,
            accepted = transport::listen::accept(&listener) => accepted,
        };
        let Ok((socket, from)) = accepted else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Some(stranger) =
            Arc::clone(&strangers).try_acquire_owned().ok().zip(by_address.enter(from.ip()))
        {
            connections.spawn(serve(socket, from, Arc::clone(&routes), stranger));
        }
    }
}

/// Runs until the client closes the connection, or its session drops it.
async fn serve(
    mut socket: TcpStream,
    from: SocketAddr,
    routes: Arc<Routes>,
    stranger: impl Send,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let (reader, mut writer) = socket.split();
    let mut reader = BufReader::new(reader);
    let first = timeout(FIRST_PACKET_TIMEOUT, read_packet(&mut reader)).await??;
    let Some(inbox) = routes.named_by(&first) else { return Ok(()) };
    drop(stranger);
    let (queue, mut queued) = mpsc::channel::<Vec<u8>>(QUEUE_PACKETS);
    let released = queue.downgrade();
    let read = async {
        let (mut bytes, mut queue) = (first, Some(queue));
        loop {
            let packet = Packet { bytes, from, way: Way::Tcp(queue.take()), at: Instant::now() };
            if inbox.send(Input::Packet(packet)).await.is_err() {
                return Ok(());
            }
            bytes = read_packet(&mut reader).await?;
        }
    };
    let write = async {
        let mut packets = Vec::new();
        while queued.recv_many(&mut packets, QUEUE_PACKETS).await > 0 {
            let mut framed = Vec::new();
            for packet in packets.drain(..) {
                framed.extend_from_slice(&(packet.len() as u16).to_be_bytes());
                framed.extend_from_slice(&packet);
            }
            writer.write_all(&framed).await?;
        }
        Ok(())
    };
    // A client that does not read must not keep a connection that its session has dropped.
    let abandoned = async {
        while released.strong_count() > 0 {
            sleep(FIRST_PACKET_TIMEOUT).await;
        }
    };
    tokio::select! {
        biased;
        result = write => result,
        result = read => result,
        () = abandoned => Ok(()),
    }
}

async fn read_packet(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = usize::from(reader.read_u16().await?);
    if length > MAX_PACKET_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut packet = vec![0; length];
    reader.read_exact(&mut packet).await?;
    Ok(packet)
}
