//! A WHEP player over UDP that reports packets and decodes nothing. The caller makes the HTTP request.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::change::{SdpAnswer, SdpPendingOffer};
use str0m::media::{Direction, MediaKind};
use str0m::net::{Protocol, Receive};
use str0m::{Candidate, Event, Input, Output, Rtc};
use tokio::net::UdpSocket;
use tokio::time::sleep_until;

use crate::{End, Kind, crypto};

/// Requested size of the kernel's buffer, for the frames that arrive in one burst.
const KERNEL_BUFFER_BYTES: usize = 2 << 20;

/// A player that waits for the answer to its offer.
pub struct Offered(Box<Rtc>, SdpPendingOffer);

/// A player that connects or plays.
pub struct Player {
    rtc: Box<Rtc>,
    socket: UdpSocket,
    local: SocketAddr,
    servers: Vec<SocketAddr>,
}

/// An RTP packet of media.
#[derive(Debug, Clone)]
pub struct Received {
    /// Its track.
    pub kind: Kind,
    /// Its sequence number, unwrapped.
    pub sequence: u64,
    /// Its timestamp.
    pub time: u32,
    /// Whether it ends a video frame.
    pub is_last: bool,
    /// Its payload.
    pub payload: Arc<[u8]>,
}

impl Offered {
    /// Takes the server's answer, and opens a socket towards its UDP candidates.
    ///
    /// # Errors
    /// If the answer is invalid, or this machine has no route to a candidate.
    pub async fn accept(self, answer: &str) -> Result<Player, End> {
        let Self(mut rtc, pending) = self;
        rtc.sdp_api()
            .accept_answer(pending, SdpAnswer::from_sdp_string(answer).map_err(failed)?)?;
        let candidates = answer
            .lines()
            .filter_map(|line| Candidate::from_sdp_string(line.strip_prefix("a=")?).ok());
        let mut servers =
            Vec::from_iter(candidates.filter(|it| it.proto() == Protocol::Udp).map(|it| it.addr()));
        servers.sort();
        servers.dedup();
        let first = *servers.first().ok_or_else(|| failed("the answer has no UDP candidate"))?;
        let any = SocketAddr::new(
            if first.is_ipv4() {
                Ipv4Addr::UNSPECIFIED.into()
            } else {
                Ipv6Addr::UNSPECIFIED.into()
            },
            0,
        );
        let open = async {
            let (route, socket) = (UdpSocket::bind(any).await?, UdpSocket::bind(any).await?);
            route.connect(first).await?;
            socket2::SockRef::from(&socket).set_recv_buffer_size(KERNEL_BUFFER_BYTES)?;
            let local = SocketAddr::new(route.local_addr()?.ip(), socket.local_addr()?.port());
            std::io::Result::Ok((socket, local))
        };
        let (socket, local) = open.await.map_err(failed)?;
        rtc.add_local_candidate(Candidate::host(local, "udp").map_err(failed)?);
        Ok(Player { rtc, socket, local, servers })
    }
}

impl Player {
    /// An offer to receive these tracks.
    ///
    /// # Panics
    /// If there are none.
    #[must_use]
    pub fn offer(kinds: &[Kind]) -> (Offered, String) {
        let mut config = crypto::config().set_rtp_mode(true).enable_opus(true, false);
        config.codec_config().add_h264(102.into(), Some(103.into()), true, 0x42_e01f);
        let mut rtc = Box::new(
            config.set_rtcp_report_interval_audio(Duration::from_secs(5)).build(Instant::now()),
        );
        let mut changes = rtc.sdp_api();
        for kind in kinds {
            let kind = if *kind == Kind::Video { MediaKind::Video } else { MediaKind::Audio };
            changes.add_media(kind, Direction::RecvOnly, None, None, None);
        }
        let (offer, pending) = changes.apply().expect("a track was added");
        (Offered(rtc, pending), offer.to_sdp_string())
    }

    /// The server's UDP addresses.
    #[must_use]
    pub fn servers(&self) -> &[SocketAddr] {
        &self.servers
    }

    /// The next packet. It has no time limit. Cancel-safe.
    ///
    /// # Errors
    /// If the server closes the session, or the handshake fails.
    pub async fn next(&mut self) -> Result<Received, End> {
        let mut buffer = [0; 2_000];
        loop {
            let due = match self.rtc.poll_output()? {
                Output::Transmit(packet) => {
                    // A new socket is not known to be writable before the runtime has polled it.
                    let _ = socket2::SockRef::from(&self.socket)
                        .send_to(&packet.contents, &packet.destination.into());
                    continue;
                }
                Output::Event(Event::RtpPacket(packet)) => {
                    let is_video = packet.time.denom() == Kind::Video.clock_rate();
                    return Ok(Received {
                        kind: if is_video { Kind::Video } else { Kind::Audio },
                        sequence: *packet.seq_no,
                        time: packet.header.timestamp,
                        is_last: is_video && packet.header.marker,
                        payload: packet.payload,
                    });
                }
                Output::Event(Event::Closed) => return Err(End::Closed),
                Output::Event(_) => continue,
                Output::Timeout(due) => due,
            };
            let received = tokio::select! {
                biased;
                received = self.socket.recv_from(&mut buffer) => received.ok(),
                () = sleep_until(due.into()) => None,
            };
            let packet = received.and_then(|(length, from)| {
                Receive::new(Protocol::Udp, from, self.local, &buffer[..length]).ok()
            });
            let now = Instant::now();
            self.rtc.handle_input(
                packet.map_or(Input::Timeout(now), |packet| Input::Receive(now, packet)),
            )?;
        }
    }

    /// Tells the server that it leaves.
    pub fn close(mut self) {
        let _ = self.rtc.close();
        while let Ok(output @ (Output::Transmit(_) | Output::Event(_))) = self.rtc.poll_output() {
            if let Output::Transmit(packet) = output {
                let _ = socket2::SockRef::from(&self.socket)
                    .send_to(&packet.contents, &packet.destination.into());
            }
        }
    }
}

impl std::fmt::Debug for Player {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Player").field("servers", &self.servers).finish_non_exhaustive()
    }
}

fn failed(error: impl std::fmt::Display) -> End {
    End::Failed(error.to_string())
}
