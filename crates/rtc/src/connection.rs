//! One peer connection: drives str0m with the packets of its session, and ends it on silence.
//!
//! The task of a session owns it and keeps calling [`Connection::next`], so a panic in the library costs that session
//! only.

mod paths;

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use str0m::format::CodecExtra;
use str0m::media::{KeyframeRequestKind, MediaData};
use str0m::net::Receive;
use str0m::rtp::{Extension, RtpWrite};
use str0m::{IceCreds, Output, Rtc, RtcConfig};
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};
use wire::webrtc::{Change, Response};

use self::paths::Paths;
use crate::port::{Input, Packet, Pending, Port, Registration, is_stun, no_session};
use crate::sdp::{self, Track};
use crate::{Direction, End, Error, Kind, Offer, crypto};

/// Time for ICE and DTLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without a packet after which the client is gone. It allows for an ICE restart on another network.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for which audio waits for a missing packet. It is not retransmitted, only reordered.
const AUDIO_REORDER: Duration = Duration::from_millis(40);
/// Sent video that is kept for retransmission, and the most that retransmissions may be of all traffic.
const RESEND_PACKETS: usize = 2048;
const RESEND_AGE: Duration = Duration::from_millis(1500);
const RESEND_SHARE: f32 = 0.3;
const STATS_INTERVAL: Duration = Duration::from_secs(2);

/// What a connection reports.
#[derive(Debug)]
pub enum Event {
    /// Media can flow.
    Connected,
    /// A frame of a publisher.
    Frame(Frame),
    /// The quality of a publisher's connection in the last seconds.
    Quality {
        /// Round-trip time, if the client helps to measure it.
        rtt: Option<Duration>,
        /// Share of the packets that were lost before retransmission, from 0 to 1.
        loss: f32,
    },
}

/// A whole frame, in order.
#[derive(Debug, Clone)]
pub struct Frame {
    /// Its track.
    pub kind: Kind,
    /// H.264 with start codes, or one Opus packet.
    pub data: Arc<[u8]>,
    /// Its RTP timestamp, unwrapped.
    pub time: u64,
    /// Arrival of its first packet.
    pub arrived: Instant,
    /// The track's last sender report: an RTP timestamp, and the publisher's clock at it.
    pub report: Option<(u32, SystemTime)>,
    /// Whether it is a video key frame.
    pub is_key: bool,
    /// Whether packets before it are lost for good.
    pub follows_loss: bool,
}

/// A session's connection to its client.
pub struct Connection {
    rtc: Rtc,
    direction: Direction,
    /// Each with its next sequence number.
    tracks: Vec<(Track, u64)>,
    remote: IceCreds,
    /// The entity tag of the ICE session.
    tag: String,
    registration: Registration,
    inbox: mpsc::Receiver<Input>,
    paths: Paths,
    pending: Option<Pending>,
    /// The end of the time to connect, then of the silence.
    expires: Instant,
    timer: Pin<Box<Sleep>>,
    quality: (Option<Duration>, f32),
}

impl Port {
    /// Accepts the offer of a client at `from`. Returns the connection, and the response to the client.
    ///
    /// # Errors
    /// If the offer cannot be taken, or too many sessions are connecting.
    pub fn answer(
        &self,
        offer: Offer,
        room: &wire::RoomId,
        from: std::net::IpAddr,
    ) -> Result<(Box<Connection>, Response), Error> {
        // Further packets are dropped. A publisher's key frame arrives in a burst.
        let packets = if offer.direction == Direction::Publish { 2048 } else { 128 };
        let (registration, inbox, pending) = self.register(offer.direction, room, from, packets)?;
        Connection::accept(offer, registration, inbox, pending)
    }
}

impl Connection {
    fn accept(
        offer: Offer,
        mut registration: Registration,
        inbox: mpsc::Receiver<Input>,
        pending: Pending,
    ) -> Result<(Box<Self>, Response), Error> {
        let (direction, remote) = (offer.direction, offer.credentials.clone());
        // A first number beyond 2^15 can wrap before the client has seen a packet (RFC 3711, 3.3.1).
        let tracks = Vec::from_iter(
            offer.tracks.iter().map(|track| (*track, rand::random_range(0..1 << 15))),
        );
        let candidates = registration.port.candidates();
        let (mut rtc, answer) = offer.accept(config(direction), &candidates)?;
        for (track, _) in &tracks {
            if let Some(stream) = rtc.direct_api().stream_tx_by_mid(track.mid, None) {
                let packets = if track.kind == Kind::Video { RESEND_PACKETS } else { 1 };
                stream.set_rtx_cache(packets, RESEND_AGE, Some(RESEND_SHARE));
            }
        }
        registration.set_user(rtc.direct_api().local_ice_credentials().ufrag);
        let (secret, tag) = (Some(registration.secret.clone()), crypto::secret(12));
        let response = Response { secret, tag: Some(tag.clone()), ..Response::new(201, answer) };
        let connection = Self {
            rtc,
            direction,
            tracks,
            remote,
            tag,
            registration,
            inbox,
            paths: Paths::new(&candidates),
            pending: Some(pending),
            expires: now() + CONNECT_TIMEOUT,
            timer: Box::pin(sleep(CONNECT_TIMEOUT)),
            quality: (None, 0.0),
        };
        Ok((Box::new(connection), response))
    }

    /// Starts the time to connect again, after an admission that has taken some of it.
    pub fn restart_timeout(&mut self) {
        self.expires = now() + CONNECT_TIMEOUT;
    }

    /// Sends and receives until there is an event. Cancel-safe.
    ///
    /// # Errors
    /// The end of the connection.
    pub async fn next(&mut self) -> Result<Event, End> {
        loop {
            let due = match self.rtc.poll_output()? {
                Output::Transmit(packet) => {
                    self.paths.queue(packet);
                    continue;
                }
                Output::Event(event) => match self.interpret(event)? {
                    Some(event) => return Ok(event),
                    None => continue,
                },
                Output::Timeout(due) => due.min(self.expires),
            };
            while !self.paths.flush(self.registration.port.udp()) {
                self.registration.port.udp().writable().await;
            }
            if due <= now() {
                tokio::task::coop::consume_budget().await;
                self.advance()?;
                continue;
            }
            if self.timer.deadline() != due.into() {
                self.timer.as_mut().reset(due.into());
            }
            tokio::select! {
                biased;
                Some(input) = self.inbox.recv() => self.take(input)?,
                () = &mut self.timer => self.advance()?,
            }
        }
    }

    /// Queues the packets of a frame for a viewer, and returns their bytes. `wall` is the moment of `time`, on a clock
    /// that both tracks share.
    pub fn write(&mut self, kind: Kind, time: u32, wall: Instant, payloads: &[Arc<[u8]>]) -> usize {
        let Some((track, sequence)) = self.tracks.iter_mut().find(|(track, _)| track.kind == kind)
        else {
            return 0;
        };
        let mut api = self.rtc.direct_api();
        let Some(stream) = api.stream_tx_by_mid(track.mid, None) else { return 0 };
        let is_video = kind == Kind::Video;
        for (index, payload) in payloads.iter().enumerate() {
            let packet =
                RtpWrite::new(track.pt, (*sequence).into(), time, wall, Arc::clone(payload));
            stream.write_rtp(
                packet.marker(is_video && index + 1 == payloads.len()).nackable(is_video),
            );
            *sequence += 1;
        }
        payloads.iter().map(|payload| payload.len()).sum()
    }

    /// Asks a publisher for a key frame.
    pub fn request_key_frame(&mut self) {
        for (track, _) in self.tracks.iter().filter(|(track, _)| track.kind == Kind::Video) {
            if let Some(stream) = self.rtc.direct_api().stream_rx_by_mid(track.mid, track.rid) {
                // The library asks for retransmissions only with RTX, which OBS does without.
                stream.suppress_nack(false);
                stream.request_keyframe(KeyframeRequestKind::Pli);
            }
        }
    }

    /// Tells the client that the session is over, without waiting for it.
    pub fn close(mut self: Box<Self>) {
        let _ = self.rtc.close();
        while let Ok(output) = self.rtc.poll_output() {
            match output {
                Output::Transmit(packet) => self.paths.queue(packet),
                Output::Event(_) => {}
                Output::Timeout(_) => break,
            }
        }
        self.paths.flush(self.registration.port.udp());
    }

    fn advance(&mut self) -> Result<(), End> {
        match (now(), &self.pending) {
            (now, _) if now < self.expires => {
                Ok(self.rtc.handle_input(str0m::Input::Timeout(now))?)
            }
            (_, None) => Err(End::Silent),
            _ if self.paths.is_empty() => {
                Err(End::Unreached(self.registration.port.local_addr().port()))
            }
            _ => Err(End::Failed("the DTLS handshake timed out".to_owned())),
        }
    }

    fn take(&mut self, input: Input) -> Result<(), End> {
        match input {
            Input::Packet(packet) => self.receive(packet),
            Input::Change(change, respond) => {
                let is_deleted = matches!(change, Change::Delete);
                let _ = respond.send(self.change(change));
                if is_deleted { Err(End::Closed) } else { Ok(()) }
            }
        }
    }

    fn receive(&mut self, Packet { bytes, from, way, at }: Packet) -> Result<(), End> {
        let Some((protocol, local)) = self.paths.local(from, &way) else { return Ok(()) };
        let Ok(packet) = Receive::new(protocol, from, local, &bytes) else { return Ok(()) };
        let input = str0m::Input::Receive(at, packet);
        let is_check = is_stun(&bytes);
        // The library takes anything from the address in use, but only a verified check may add a path.
        let is_verified = is_check && self.rtc.accepts(&input);
        if !self.paths.note(from, way, is_check, is_verified, &mut self.registration) {
            return Ok(());
        }
        if self.pending.is_none() {
            self.expires = at + SILENCE_TIMEOUT;
        }
        Ok(self.rtc.handle_input(input)?)
    }

    fn change(&mut self, change: Change) -> Response {
        let (if_match, fragment) = match change {
            Change::CheckPublisher if self.direction == Direction::Play => {
                return no_session();
            }
            Change::Check | Change::CheckPublisher => return Response::new(204, ""),
            Change::Delete => return Response::new(200, ""),
            Change::Patch { if_match, fragment } => (if_match, fragment),
        };
        match if_match.as_deref().map(|tag| tag.trim_start_matches("W/").trim_matches('"')) {
            None => return Response::new(428, "send the session's ETag, or *, in If-Match"),
            Some(tag) if tag != "*" && tag != self.tag => {
                return Response::new(412, "ICE has restarted since this ETag");
            }
            Some(_) => {}
        }
        // Candidates alone need no action: the client's checks reveal them.
        let Some(remote) =
            sdp::ice_credentials(&fragment).filter(|it| it.ufrag != self.remote.ufrag)
        else {
            return Response::new(204, "");
        };
        let own = crypto::ice_credentials();
        let body =
            sdp::restart_fragment(&own, &self.tracks[0].0, &self.registration.port.candidates());
        self.registration.set_user(own.ufrag.clone());
        self.rtc.direct_api().set_local_ice_credentials(own);
        self.rtc.direct_api().set_remote_ice_credentials(remote.clone());
        (self.remote, self.tag) = (remote, crypto::secret(12));
        if self.pending.is_none() {
            self.expires = now() + SILENCE_TIMEOUT;
        }
        Response { tag: Some(self.tag.clone()), ..Response::new(200, body) }
    }

    fn interpret(&mut self, event: str0m::Event) -> Result<Option<Event>, End> {
        Ok(match event {
            str0m::Event::Connected => {
                (self.pending, self.expires) = (None, now() + SILENCE_TIMEOUT);
                Some(Event::Connected)
            }
            str0m::Event::Closed => return Err(End::Closed),
            str0m::Event::MediaData(data) => self.frame(data).map(Event::Frame),
            str0m::Event::MediaIngressStats(stats) => {
                let (rtt, loss) = self.quality;
                self.quality = (stats.rtt.or(rtt), loss.max(stats.loss.unwrap_or(0.0)));
                None
            }
            str0m::Event::PeerStats(stats) if self.pending.is_none() => {
                let reported = std::mem::take(&mut self.quality.1);
                let loss = stats.ingress_loss_fraction.unwrap_or(reported);
                Some(Event::Quality { rtt: self.quality.0.or(stats.rtt), loss })
            }
            _ => None,
        })
    }

    fn frame(&self, data: MediaData) -> Option<Frame> {
        let is_used =
            |track: &Track| track.mid == data.mid && (data.rid.is_none() || data.rid == track.rid);
        let (track, _) = self.tracks.iter().find(|(track, _)| is_used(track))?;
        Some(Frame {
            kind: track.kind,
            time: data.time.numer(),
            arrived: data.network_time,
            report: data.last_sender_info.map(|it| (it.rtp_time.numer() as u32, it.ntp_time)),
            is_key: matches!(data.codec_extra, CodecExtra::H264(it) if it.is_keyframe),
            follows_loss: !data.contiguous,
            data: data.data,
        })
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("direction", &self.direction).finish_non_exhaustive()
    }
}

/// The runtime's time, which tests can pause.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Without the extension for video orientation, phones rotate the frames themselves, as HLS needs them.
fn config(direction: Direction) -> RtcConfig {
    let config = crypto::config().set_extension(4, Extension::RtpMid);
    match direction {
        Direction::Play => {
            config.set_rtp_mode(true).set_rtcp_report_interval_audio(Duration::from_secs(1))
        }
        Direction::Publish => config
            .set_extension(3, Extension::TransportSequenceNumber)
            .set_extension(10, Extension::RtpStreamId)
            .set_extension(11, Extension::RepairedRtpStreamId)
            .set_reordering_timeout_audio(Some(AUDIO_REORDER))
            .set_stats_interval(Some(STATS_INTERVAL)),
    }
}
