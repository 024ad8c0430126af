//! One peer connection: gives its packets to str0m or to its media, and ends it on silence.
//!
//! The task of a session owns it and keeps calling [`Connection::next`], so a panic in the library costs that session
//! only.

mod media;
mod paths;

use std::pin::Pin;
use std::time::{Duration, Instant};

use str0m::net::{Receive, Transmit};
use str0m::rtp::Extension;
use str0m::{IceCreds, Output, Rtc, RtcConfig};
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};
use wire::webrtc::{Change, Response};

use self::media::{Media, Role};
use self::paths::Paths;
use crate::port::{Input, Packet, Pending, Port, Registration, is_stun, no_session};
use crate::rtp::receiver::Receiver;
use crate::rtp::sender::{Outgoing, Sender};
use crate::rtp::srtp::Srtp;
use crate::rtp::{Downlink, Frame, is_media};
use crate::sdp::{self, Track};
use crate::{Direction, End, Error, Kind, Offer, Payloads, crypto};

/// Time for ICE and DTLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without a packet after which the client is gone. It allows for an ICE restart on another network.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// What a connection reports.
#[derive(Debug)]
pub enum Event {
    /// Media can flow.
    Connected,
    /// A viewer has lost video beyond repair, and needs a key frame.
    PictureLoss,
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

/// A session's connection to its client.
pub struct Connection {
    rtc: Rtc,
    /// The library's next timeout; none while it may have output.
    rtc_due: Option<Instant>,
    direction: Direction,
    tracks: Vec<Outgoing>,
    cname: String,
    keys: crypto::AgreedKeys,
    /// Once connected.
    media: Option<Media>,
    is_ffmpeg: bool,
    /// Whether the client has sent RTP or RTCP, and so has finished its side of the handshake.
    has_sent_media: bool,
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
        let (offered, candidates) = (offer.tracks.clone(), registration.port.candidates());
        let is_ffmpeg = offer.is_ffmpeg;
        let accept = || offer.accept(config(direction), &candidates);
        let (accepted, keys) = crypto::with_keys(direction == Direction::Publish, accept);
        let (mut rtc, answer) = accepted?;
        let tracks = Vec::from_iter(offered.into_iter().map(|track| take_sources(&mut rtc, track)));
        let cname = answer.lines().find_map(|line| line.split_once(" cname:"));
        let cname = cname.map_or("", |(_, name)| name).to_owned();
        registration.set_user(rtc.direct_api().local_ice_credentials().ufrag);
        let (secret, tag) = (Some(registration.secret.clone()), crypto::secret(12));
        let response = Response { secret, tag: Some(tag.clone()), ..Response::new(201, answer) };
        let connection = Self {
            rtc,
            rtc_due: None,
            direction,
            tracks,
            cname,
            keys,
            media: None,
            is_ffmpeg,
            has_sent_media: false,
            remote,
            tag,
            paths: Paths::new(&candidates, registration.port.udp()),
            registration,
            inbox,
            pending: Some(pending),
            expires: now() + CONNECT_TIMEOUT,
            timer: Box::pin(sleep(CONNECT_TIMEOUT)),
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
            let Some(rtc_due) = self.rtc_due else {
                match self.poll_rtc()? {
                    Some(event) => return Ok(event),
                    None => continue,
                }
            };
            let (polled, mut due) = (now(), rtc_due.min(self.expires));
            if let Some(media) = &mut self.media {
                if let Some(event) = media.poll(polled, &mut self.paths) {
                    return Ok(event);
                }
                due = due.min(media.deadline(polled));
            }
            while !self.paths.flush(self.registration.port.udp()) {
                self.registration.port.udp().writable().await;
            }
            if due <= polled {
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

    /// Queues a frame for a viewer. `wall` is the moment of `time`, on a clock that both tracks share.
    pub fn write(&mut self, kind: Kind, time: u64, wall: Instant, payloads: &Payloads) {
        self.with_sender(|sender| sender.write(kind, time, wall, payloads, now()));
    }

    /// Names the bitrate of a viewer's stream, from which its pace starts.
    pub fn expect(&mut self, bps: u64) {
        self.with_sender(|sender| sender.expect(bps));
    }

    /// The state of a viewer's link.
    pub fn downlink(&mut self) -> Downlink {
        self.with_sender(|sender| sender.downlink(now()))
    }

    /// Finds out whether a viewer's link carries `bps`, by filling it up.
    pub fn probe(&mut self, bps: u64) {
        self.with_sender(|sender| sender.probe(bps, now()));
    }

    /// Drops the video that waits for a viewer's link. The next frame must be a key frame.
    pub fn discard_video(&mut self) {
        self.with_sender(Sender::discard_video);
    }

    /// Bytes of payload that a viewer was sent since the last call.
    pub fn take_sent_bytes(&mut self) -> u64 {
        self.with_sender(Sender::take_sent_bytes)
    }

    /// Asks a publisher for a key frame.
    pub fn request_key_frame(&mut self) {
        if let Some(Media { role: Role::Receiver(receiver, ..), .. }) = &mut self.media {
            receiver.request_key_frame();
        }
    }

    /// Whether a publisher's key frame is on its way.
    #[must_use]
    pub fn is_receiving_key_frame(&self) -> bool {
        matches!(&self.media, Some(Media { role: Role::Receiver(receiver, ..), .. })
            if receiver.is_receiving_key_frame(now()))
    }

    fn with_sender<T: Default>(&mut self, act: impl FnOnce(&mut Sender) -> T) -> T {
        match &mut self.media {
            Some(Media { role: Role::Sender(sender), .. }) => act(sender),
            _ => T::default(),
        }
    }

    /// Tells the client that the session is over, without waiting for it.
    pub fn close(mut self: Box<Self>) {
        let _ = self.rtc.close();
        while let Ok(output) = self.rtc.poll_output() {
            match output {
                Output::Transmit(packet) => self.transmit(packet),
                Output::Event(_) => {}
                Output::Timeout(_) => break,
            }
        }
        self.paths.flush(self.registration.port.udp());
    }

    fn advance(&mut self) -> Result<(), End> {
        match (now(), &self.pending) {
            (now, _) if now < self.expires => match self.rtc_due.take_if(|due| *due <= now) {
                Some(_) => Ok(self.rtc.handle_input(str0m::Input::Timeout(now))?),
                None => Ok(()),
            },
            (_, None) => Err(End::Silent),
            _ if self.paths.is_empty() => {
                Err(End::Unreached(self.registration.port.local_addr().port()))
            }
            _ if self.is_ffmpeg && self.has_sent_media => Err(End::Failed(
                "ffmpeg's last DTLS packet was lost, and it does not repeat it; add -whip_flags dtls_active"
                    .to_owned(),
            )),
            _ => Err(End::Failed("the DTLS handshake timed out".to_owned())),
        }
    }

    fn take(&mut self, input: Input) -> Result<(), End> {
        match input {
            Input::Packet(packet) => self.receive(packet),
            Input::Change(change, respond) => {
                self.rtc_due = None;
                let is_deleted = matches!(change, Change::Delete);
                let _ = respond.send(self.change(change));
                if is_deleted { Err(End::Closed) } else { Ok(()) }
            }
        }
    }

    fn receive(&mut self, Packet { bytes, from, way, at }: Packet) -> Result<(), End> {
        let Some((protocol, local)) = self.paths.local(from, &way) else { return Ok(()) };
        if is_media(&bytes) {
            let is_known = self.paths.note(from, way, false, false, &mut self.registration);
            self.has_sent_media |= is_known;
            let media = self.media.as_mut().filter(|_| is_known);
            if media.and_then(|media| media.receive(bytes, at)) == Some(true) {
                self.paths.select(protocol, from, at);
                self.expires = at + SILENCE_TIMEOUT;
            }
            return Ok(());
        }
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
        } else if !is_check {
            self.paths.select(protocol, from, at);
        }
        if is_verified {
            self.paths.select_checked(protocol, from, at);
        }
        self.rtc_due = None;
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

    /// Takes the library's next output.
    fn poll_rtc(&mut self) -> Result<Option<Event>, End> {
        match self.rtc.poll_output()? {
            Output::Transmit(packet) => self.transmit(packet),
            Output::Timeout(due) => self.rtc_due = Some(due),
            Output::Event(str0m::Event::Closed) => return Err(End::Closed),
            Output::Event(str0m::Event::Connected) if self.media.is_none() => {
                self.media = Some(self.start_media()?);
                (self.pending, self.expires) = (None, now() + SILENCE_TIMEOUT);
                return Ok(Some(Event::Connected));
            }
            Output::Event(_) => {}
        }
        Ok(None)
    }

    /// Queues a packet of the library.
    fn transmit(&mut self, packet: Transmit) {
        // After its handshake, any DTLS record makes ffmpeg's socket blocking. It then hangs for good when the session
        // ends, instead of exiting when its ICE consent expires.
        let would_block = self.is_ffmpeg && self.has_sent_media && !is_stun(&packet.contents);
        // The library's RTCP would use the same key and indexes as ours.
        if !would_block && !is_media(&packet.contents) {
            self.paths.queue(packet);
        }
    }

    fn start_media(&self) -> Result<Media, End> {
        let srtp = self.keys.get().and_then(Srtp::new);
        let srtp =
            srtp.ok_or_else(|| End::Failed("DTLS has agreed on no SRTP profile".to_owned()))?;
        let role = match self.direction {
            Direction::Play => {
                Role::Sender(Box::new(Sender::new(&self.tracks, &self.cname, now())))
            }
            Direction::Publish => {
                let tracks = Vec::from_iter(self.tracks.iter().map(|(track, ..)| *track));
                let transport_id = tracks.iter().find_map(|track| track.transport_id);
                Role::receiver(Receiver::new(&tracks, rand::random(), now()), transport_id, now())
            }
        };
        Ok(Media { srtp, role })
    }
}

/// Takes the sources that the answer names for a track away from the library, which would report on them.
fn take_sources(rtc: &mut Rtc, track: Track) -> Outgoing {
    let mut api = rtc.direct_api();
    let Some(stream) = api.stream_tx_by_mid(track.mid, None) else { return (track, 0, None) };
    let (ssrc, rtx) = (stream.ssrc(), stream.rtx());
    api.remove_stream_tx(ssrc);
    (track, *ssrc, rtx.map(|rtx| *rtx))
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
    let config = crypto::config()
        .set_rtp_mode(true)
        .set_extension(3, Extension::TransportSequenceNumber)
        .set_extension(4, Extension::RtpMid);
    match direction {
        Direction::Play => config,
        Direction::Publish => config
            .set_extension(10, Extension::RtpStreamId)
            .set_extension(11, Extension::RepairedRtpStreamId),
    }
}
