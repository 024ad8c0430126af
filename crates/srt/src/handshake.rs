//! The handshake of version 5 between a caller and a listener (section 4.3.1). Pure.
//!
//! In: datagrams and the time. Out: responses, and a [`Connection`] or a [`Rejection`]. A listener keeps no state until
//! the caller has returned a cookie, which proves its address.

mod message;

use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use self::message::{CONCLUSION, INDUCTION, Message, extension, swapped};
use crate::connection::{Agreement, MAX_BUFFERED_PACKETS};
use crate::crypto::Keys;
use crate::error::FIRST_REJECTION;
use crate::packet::{HIGH_BIT, Writer, control, first_words};
use crate::{Connection, Datagrams, Options, Rejection};

/// Longest stream ID.
pub const MAX_STREAM_ID_BYTES: usize = 512;

const VERSION: u32 = 5;
/// By this a listener announces version 5.
const MAGIC: u32 = 0x4a17;
/// The release of libsrt whose features are announced.
const FEATURE_LEVEL: u32 = 0x01_04_04;
/// Timed delivery in both directions, encryption, late drops, periodic loss reports and the retransmission flag.
const LIVE_FLAGS: u32 = 0x3f;
const FILE_FLAG: u32 = 0x40;
const MTU: u32 = 1500;

/// The listener's side.
#[derive(Debug)]
pub struct Acceptor {
    secret: RandomState,
    started: Instant,
}

/// The final request of a caller whose address is proven.
pub struct Request {
    peer: SocketAddr,
    message: Message,
}

impl Acceptor {
    /// With a new secret for its cookies.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self { secret: RandomState::new(), started: now }
    }

    /// Responds to a caller's first request, and returns its final one.
    pub fn receive(
        &self,
        now: Instant,
        peer: SocketAddr,
        datagram: &[u8],
        out: &mut Datagrams,
    ) -> Option<Request> {
        let message = Message::parse(datagram)?;
        let minute = (now - self.started).as_secs() / 60;
        let cookies = [minute + 1, minute].map(|it| self.secret.hash_one((peer, it)) as u32 | 1);
        // Two listeners must not respond to each other's responses.
        if message.kind == INDUCTION && (message.flags != MAGIC || message.cookie == 0) {
            let message = Message { version: VERSION, flags: MAGIC, cookie: cookies[0], ..message };
            Request { peer, message }.respond(INDUCTION, out);
            return None;
        }
        let is_proven = message.kind == CONCLUSION && cookies.contains(&message.cookie);
        is_proven.then_some(Request { peer, message })
    }
}

impl Request {
    /// The caller's address and socket ID, which are the same when it repeats the request.
    pub(crate) fn caller(&self) -> (SocketAddr, u32) {
        (self.peer, self.message.socket_id)
    }

    /// The stream ID; empty if there is none.
    #[must_use]
    pub fn stream_id(&self) -> String {
        self.message.text(extension::STREAM_ID).unwrap_or_default()
    }

    /// Creates the connection, to which the caller will send under `socket_id`.
    ///
    /// # Errors
    /// The reason for [`Self::reject`].
    pub fn accept(
        &self,
        now: Instant,
        options: &Options,
        socket_id: u32,
        out: &mut Datagrams,
    ) -> Result<Connection, Rejection> {
        let request = &self.message;
        let mut agreement = agree(request, extension::REQUEST, options)?;
        if request.extension(extension::STREAM_ID).is_some_and(|it| it.len() > MAX_STREAM_ID_BYTES)
        {
            return Err(Rejection::Malformed);
        }
        let material = request.extension(extension::KEY_REQUEST);
        agreement.keys = match (&options.passphrase, material) {
            (Some(passphrase), Some(material)) => Some(Keys::open(passphrase, material)?),
            (Some(_), None) => return Err(Rejection::MissingPassphrase),
            (None, Some(_)) => return Err(Rejection::UnexpectedPassphrase),
            (None, None) => None,
        };
        let (mtu, window, extensions) = (agreement.mtu, MAX_BUFFERED_PACKETS as u32, Vec::new());
        let mut response = Message { flags: 0, mtu, window, socket_id, extensions, ..*request };
        response.extend(extension::RESPONSE, features(agreement.latency, agreement.peer_latency));
        material.inspect(|it| response.extend(extension::KEY_RESPONSE, it.to_vec()));
        agreement.response = Some(response.encode(self.peer.ip()));
        let connection = Connection::new(now, now, agreement);
        connection.confirm(now, out);
        Ok(connection)
    }

    /// Tells the caller why it is rejected.
    pub fn reject(&self, why: Rejection, out: &mut Datagrams) {
        self.respond(FIRST_REJECTION.saturating_add(why.code()), out);
    }

    fn respond(&self, kind: u32, out: &mut Datagrams) {
        let response = Message { kind, extensions: Vec::new(), ..self.message };
        let mut writer = Writer { out, timestamp_us: 0, destination: self.message.socket_id };
        writer.bytes(control::HANDSHAKE, 0, &response.encode(self.peer.ip()));
    }
}

/// The caller's side.
pub struct Caller {
    listener: SocketAddr,
    options: Options,
    keys: Option<Keys>,
    request: Message,
    started: Instant,
}

impl Caller {
    /// `random` determines its socket ID and its first sequence number.
    #[must_use]
    pub fn new(now: Instant, listener: SocketAddr, options: Options, random: [u32; 2]) -> Self {
        // The first request is that of version 4 for a datagram socket.
        let request = Message {
            version: 4,
            flags: 2,
            first_sequence_number: random[1] % (HIGH_BIT - 1),
            mtu: MTU,
            window: MAX_BUFFERED_PACKETS as u32,
            kind: INDUCTION,
            socket_id: socket_id(random[0]),
            cookie: 0,
            extensions: Vec::new(),
        };
        let keys = options.passphrase.as_ref().map(|it| Keys::generate(it, options.key_bytes));
        Self { listener, options, keys, request, started: now }
    }

    pub(crate) fn socket_id(&self) -> u32 {
        self.request.socket_id
    }

    /// Writes the current request, which is to be repeated until there is a result.
    pub fn request(&self, now: Instant, out: &mut Datagrams) {
        let timestamp_us = (now - self.started).as_micros() as u32;
        let body = self.request.encode(self.listener.ip());
        Writer { out, timestamp_us, destination: 0 }.bytes(control::HANDSHAKE, 0, &body);
    }

    /// Takes a datagram of the listener. Returns the result once there is one.
    pub fn receive(
        &mut self,
        now: Instant,
        datagram: &[u8],
        out: &mut Datagrams,
    ) -> Option<Result<Connection, Rejection>> {
        let response = Message::parse(datagram)?;
        match (self.request.kind, response.kind) {
            (_, kind @ FIRST_REJECTION..HIGH_BIT) => {
                Some(Err(Rejection::of_code(kind - FIRST_REJECTION, self.keys.is_some())))
            }
            (INDUCTION, INDUCTION) if response.version < VERSION => Some(Err(Rejection::Version)),
            (INDUCTION, INDUCTION) => {
                self.conclude(response.cookie);
                self.request(now, out);
                None
            }
            (CONCLUSION, CONCLUSION) => Some(self.connect(now, &response)),
            _ => None,
        }
    }

    fn conclude(&mut self, cookie: u32) {
        let (request, Options { latency, stream_id, .. }) = (&mut self.request, &self.options);
        (request.version, request.kind, request.cookie) = (VERSION, CONCLUSION, cookie);
        request.flags = 0;
        request.extend(extension::REQUEST, features(*latency, *latency));
        if !stream_id.is_empty() {
            request.extend(extension::STREAM_ID, swapped(stream_id.as_bytes()));
        }
        self.keys.iter().for_each(|keys| request.extend(extension::KEY_REQUEST, keys.material()));
    }

    fn connect(&self, now: Instant, response: &Message) -> Result<Connection, Rejection> {
        let agreement = agree(response, extension::RESPONSE, &self.options)?;
        // A listener that does not enforce encryption responds with a status instead of rejecting.
        let sent = self.request.extension(extension::KEY_REQUEST);
        match (sent, response.extension(extension::KEY_RESPONSE)) {
            (None, Some(_)) => Err(Rejection::MissingPassphrase),
            (Some(_), None) => Err(Rejection::UnexpectedPassphrase),
            (sent, returned) if sent != returned => Err(Rejection::WrongPassphrase),
            _ => Ok(Connection::new(
                self.started,
                now,
                Agreement { keys: self.keys.clone(), ..agreement },
            )),
        }
    }
}

/// 0 addresses the listener, and libsrt reserves the two highest bits.
pub(crate) fn socket_id(random: u32) -> u32 {
    (random >> 2).max(1)
}

fn features(latency: Duration, peer_latency: Duration) -> Vec<u8> {
    let [own, peer] = [latency, peer_latency].map(|it| it.as_millis().min(0xffff) as u32);
    [FEATURE_LEVEL, LIVE_FLAGS, own << 16 | peer].map(u32::to_be_bytes).concat()
}

/// What follows from the peer's final message, whose features are in the extension of this `kind`.
fn agree(peer: &Message, kind: u16, options: &Options) -> Result<Agreement, Rejection> {
    if peer.version != VERSION {
        return Err(Rejection::Version);
    }
    let [_, flags, latencies] =
        peer.extension(kind).and_then(first_words).ok_or(Rejection::Malformed)?;
    if flags & FILE_FLAG != 0 || peer.text(extension::CONGESTION).is_some_and(|it| it != "live") {
        return Err(Rejection::FileMode);
    }
    if peer.extension(extension::FILTER).is_some() {
        return Err(Rejection::Filter);
    }
    let latency = |ms: u32| options.latency.max(Duration::from_millis(ms.into()));
    Ok(Agreement {
        peer_socket_id: peer.socket_id,
        first_index: (peer.first_sequence_number & !HIGH_BIT).into(),
        mtu: peer.mtu.min(MTU),
        latency: latency(latencies & 0xffff),
        peer_latency: latency(latencies >> 16),
        keys: None,
        response: None,
    })
}
