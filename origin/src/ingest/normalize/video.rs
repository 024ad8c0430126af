//! The video track: H.264 and H.265, whatever way their parameter sets, NAL units and pictures come, and other codecs
//! as they are.
//!
//! In: packets of one video track. Out: whole pictures in clean form ([`Framing::clean`]), each configuration
//! before the first key frame that needs it, and its parameter sets in every key frame. Slices that come as messages of
//! their own are joined: the first picture of a push waits for the message after it, later ones only once the push has
//! been seen to do so.

use bytes::{Bytes, BytesMut};
use media::codec::nal::{AccessUnit, Cue, DecoderConfig, Framing, NalCodec, RareFormat, nal_units};
use media::codec::{Codec, avc, hevc};
use media::packet::Packet;
use media::segmenter::Sample;
use media::track::{Track, TrackId};
use wire::replica::MAX_FRAME_BYTES;

use super::frames::Frames;
use super::health::Fault;
use super::{Arrival, Event};

/// Milliseconds for which a picture may wait for the rest of it.
const HOLD_MS: u64 = 200;

/// Messages that one picture may be made of, besides its first; the rest is dropped.
const MAX_PIECES: usize = 4_096;

/// Bytes of parameter sets and the like that may wait for the picture they belong to; over it they are
/// dropped.
const MAX_PREFIX_BYTES: usize = 64 * 1024;

/// Longest AMF message, and the number of them that may wait for a picture.
const MAX_DATA_BYTES: usize = 8 * 1024;
const MAX_DATA_MESSAGES: usize = 16;

/// So many frames in a row with one timestamp are a fault of the encoder.
const EQUAL_STAMPS: u32 = 50;

/// Longest interval of IDR pictures at which recovery points between them are not needed. Not all players start at one.
const MAX_IDR_INTERVAL_MS: u32 = 10_000;

/// Reads the video messages of one push.
#[derive(Debug, Default)]
pub(super) struct Video {
    /// Frames per second as metadata claims.
    pub(super) frame_rate: Option<f64>,
    /// The codec of the frames, and the one that they are labelled with: older programs label H.265 as H.264.
    codec: NalCodec,
    label: NalCodec,
    /// Whether H.265 can be served.
    pub(super) takes_hevc: bool,
    /// Set while the codec is one without NAL units.
    other: Option<Frames>,
    framing: Framing,
    /// The record of the last sequence header.
    header: Option<Bytes>,
    config: Option<DecoderConfig>,
    /// Configuration from the next key frame on.
    next: Option<DecoderConfig>,
    /// The configuration is that of an earlier home, and no key frame has come since.
    is_inherited: bool,
    /// NAL units that came before the slices of their picture.
    prefix: Option<(Bytes, AccessUnit)>,
    /// AMF data for the next picture.
    cues: Vec<Cue>,
    delivery: Delivery,
    held: Option<Picture>,
    stamps: Stamps,
    key_frames: KeyFrames,
}

/// Forms in which the slices of a picture arrive.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Delivery {
    /// Nothing is known before the second message.
    #[default]
    Unknown,
    /// In one message.
    Whole,
    /// In several.
    InPieces,
}

#[derive(Debug)]
struct Picture {
    timestamp_ms: u32,
    cts_ms: i32,
    payload: Bytes,
    /// Further slices, out of messages of their own.
    more: Vec<Bytes>,
    /// Bytes of all of them.
    bytes: usize,
    unit: AccessUnit,
    at: Arrival,
}

/// Counts frames with one timestamp.
#[derive(Debug, Default)]
struct Stamps {
    last: Option<u32>,
    equal: u32,
}

/// Chooses the pictures at which viewers start.
#[derive(Debug, Default)]
struct KeyFrames {
    last_idr_ms: Option<u32>,
    has_regular_idrs: bool,
    /// Whether the last key frame was a recovery point.
    is_open: bool,
}

impl Video {
    pub(super) fn new(takes_hevc: bool) -> Self {
        Self { takes_hevc, ..Self::default() }
    }

    /// Goes on with a push that another home has read so far.
    pub(super) fn resume(&mut self, track: &Track) {
        match NalCodec::of(track.codec) {
            None => self.other = Some(Frames::resume(track)),
            Some(codec) => {
                self.config = codec.parse(&track.config).ok();
                (self.codec, self.label) = (codec, codec);
                self.is_inherited = self.config.is_some();
            }
        }
    }

    pub(super) fn codec(&self) -> Option<Codec> {
        let nal = self.config.as_ref().map(|config| config.codec.codec());
        self.other.as_ref().map(Frames::codec).or(nal)
    }

    pub(super) fn rare_format(&self) -> Option<RareFormat> {
        self.config.as_ref()?.rare_format
    }

    pub(super) fn has_open_gops(&self) -> bool {
        self.key_frames.is_open
    }

    pub(super) fn is_interlaced(&self) -> bool {
        self.config.as_ref().is_some_and(|config| config.is_interlaced)
    }

    pub(super) fn has_equal_stamps(&self) -> bool {
        self.stamps.equal >= EQUAL_STAMPS
    }

    pub(super) fn take(
        &mut self,
        at: Arrival,
        packet: Packet,
        out: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let (Packet::Config { codec, .. } | Packet::Frame { codec, .. }) = &packet else {
            out.extend(self.codec().is_none().then_some(Event::VideoExpected(None)));
            return self.release(out);
        };
        let earlier = self.turn_to(*codec, out);
        let result = match (packet, &mut self.other) {
            (Packet::Config { data, .. }, Some(other)) => other.configure(data, out),
            (Packet::Config { data, .. }, None) => self.configure(&data, out),
            (Packet::Frame { timing, data, .. }, Some(other)) => {
                other.take(at, timing.dts_ms(), &data, out)
            }
            (Packet::Frame { timing, data, .. }, None) => {
                let (timestamp_ms, cts_ms) = (timing.dts_ms(), timing.cts_ms());
                let (payload, unit) = self.clean(&data)?;
                let (bytes, more) = (payload.len(), Vec::new());
                self.piece(Picture { timestamp_ms, cts_ms, payload, more, bytes, unit, at }, out)
            }
            _ => Ok(()),
        };
        earlier.and(result)
    }

    /// Has the next picture carry the body of a script tag.
    pub(super) fn attach(&mut self, data: &[u8], out: &mut Vec<Event>) {
        if self.other.is_none()
            && data.len() <= MAX_DATA_BYTES
            && self.cues.len() < MAX_DATA_MESSAGES
        {
            self.cues.push(Cue::of_amf(data));
        } else {
            out.push(Event::Ignored("AMF data that no video frame can carry".into()));
        }
    }

    /// Frames labelled with `codec` follow. Another one than before begins anew.
    fn turn_to(&mut self, codec: Codec, out: &mut Vec<Event>) -> Result<(), Fault> {
        let is_same = match (&self.other, NalCodec::of(codec)) {
            (Some(other), _) => other.codec() == codec,
            (None, Some(label)) => label == self.label,
            (None, None) => false,
        };
        if is_same {
            return Ok(());
        }
        let earlier = self.release(out);
        let label = NalCodec::of(codec).unwrap_or_default();
        let mut other = NalCodec::of(codec).is_none().then(|| Frames::new(codec));
        if let Some(other) = &mut other {
            other.frame_rate = self.frame_rate;
        }
        self.restart(label);
        (self.label, self.other) = (label, other);
        earlier
    }

    /// Forgets all that was read as another codec than `codec`.
    fn restart(&mut self, codec: NalCodec) {
        let Self { frame_rate, takes_hevc, label, .. } = *self;
        *self = Self { frame_rate, takes_hevc, codec, label, ..Self::default() };
    }

    /// Lets go of a picture that has waited for too long.
    pub(super) fn expire(&mut self, now_ms: u64, out: &mut Vec<Event>) -> Result<(), Fault> {
        match &self.held {
            Some(held) if held.at.now_ms + HOLD_MS <= now_ms => {
                self.settle();
                self.release(out)
            }
            _ => Ok(()),
        }
    }

    fn clean(&mut self, payload: &Bytes) -> Result<(Bytes, AccessUnit), Fault> {
        let (clean, unit) = self.framing.clean(self.codec, payload)?;
        if self.config.is_none() {
            let first = nal_units(&clean, 4).next().and_then(Result::ok);
            if self.codec == NalCodec::Avc && first.is_some_and(hevc::is_parameter_set) {
                self.correct_label()?;
                return Ok(self.framing.clean(self.codec, payload)?);
            }
        }
        Ok((clean, unit))
    }

    /// What is labelled as H.264 turns out to be H.265.
    fn correct_label(&mut self) -> Result<(), Fault> {
        if !self.takes_hevc {
            return Err(Fault::MislabelledHevc);
        }
        self.restart(NalCodec::Hevc);
        Ok(())
    }

    /// Takes a sequence header.
    fn configure(&mut self, record: &Bytes, out: &mut Vec<Event>) -> Result<(), Fault> {
        // Only a valid record changes the codec: a damaged one of H.264 may look like H.265.
        if self.label == NalCodec::Avc {
            match (self.codec, avc::parse(record).is_ok()) {
                (NalCodec::Avc, false) if hevc::parse(record).is_ok() => self.correct_label()?,
                (NalCodec::Hevc, true) => self.restart(NalCodec::Avc),
                _ => {}
            }
        }
        let config = match self.codec.parse(record) {
            Ok(config) => config,
            Err(error) => {
                // Parameter sets with start codes instead of a record.
                let mut framing = Framing::StartCodes;
                let clean = framing
                    .clean(self.codec, record)
                    .ok()
                    .filter(|_| framing == Framing::StartCodes);
                let made = clean.and_then(|(sets, _)| self.codec.in_band(&sets, None).ok()?);
                made.ok_or(error)?
            }
        };
        // Waiting slices were made with the configuration before.
        let earlier = self.release(out);
        self.framing = Framing::Lengths(config.length_size);
        let is_repeated = self.header.as_ref() == Some(&config.record);
        self.header = Some(config.record.clone());
        if self.is_inherited {
            // Parameter sets in band may be newer: the key frame decides.
            self.next = Some(config);
            return earlier;
        }
        // One that is only repeated does not undo what came in band.
        if !is_repeated || self.config.is_none() {
            self.config = Some(config);
            self.next = None;
            // Another encoder may have no IDR pictures.
            self.key_frames = KeyFrames::default();
        }
        self.tell(out);
        earlier
    }

    fn tell(&self, out: &mut Vec<Event>) {
        let Some(config) = &self.config else { return };
        let promised = config.frame_rate_milli.map(|milli| f64::from(milli) / 1000.0);
        out.push(Event::Track { track: config.track(), frame_rate: promised.or(self.frame_rate) });
    }

    /// Takes what one message holds of a picture, and passes on what is known to be whole.
    fn piece(&mut self, piece: Picture, out: &mut Vec<Event>) -> Result<(), Fault> {
        if !piece.unit.has_picture() && piece.payload.is_empty() {
            return Ok(());
        }
        if piece.unit.continues_picture() {
            if let Some(held) = self.held.as_mut().filter(|h| h.timestamp_ms == piece.timestamp_ms)
            {
                self.delivery = Delivery::InPieces;
                return held.append(piece);
            }
            if self.stamps.last == Some(piece.timestamp_ms) && self.delivery == Delivery::Whole {
                // Its picture has been passed on already; from now on they wait.
                self.delivery = Delivery::InPieces;
                return Err(Fault::Undecodable("a slice after its frame".into()));
            }
        }
        // Another picture begins: the one that waits is whole.
        if self.held.is_some() {
            self.settle();
        }
        let earlier = self.release(out);
        let result = if !piece.unit.has_picture() {
            self.put_before(&piece);
            Ok(())
        } else if self.delivery == Delivery::Whole {
            let piece = self.with_prefix(piece);
            self.pass(piece, out)
        } else {
            self.held = Some(self.with_prefix(piece));
            Ok(())
        };
        earlier.and(result)
    }

    /// The first picture came in one message: so will the next ones.
    fn settle(&mut self) {
        if self.delivery == Delivery::Unknown {
            self.delivery = Delivery::Whole;
        }
    }

    fn put_before(&mut self, piece: &Picture) {
        let (payload, unit) = match self.prefix.take() {
            Some((before, unit)) => {
                (joined(&[before, piece.payload.clone()]), unit.joined(piece.unit))
            }
            None => (piece.payload.clone(), piece.unit),
        };
        self.prefix = (payload.len() <= MAX_PREFIX_BYTES).then_some((payload, unit));
    }

    fn with_prefix(&mut self, piece: Picture) -> Picture {
        let Some((before, unit)) = self.prefix.take() else { return piece };
        let payload = joined(&[before, piece.payload]);
        Picture { bytes: payload.len(), payload, unit: unit.joined(piece.unit), ..piece }
    }

    /// Passes on the picture that waits.
    pub(super) fn release(&mut self, out: &mut Vec<Event>) -> Result<(), Fault> {
        self.held.take().map_or(Ok(()), |picture| self.pass(picture, out))
    }

    /// Passes a whole picture on, after the configuration that it begins with.
    fn pass(&mut self, picture: Picture, out: &mut Vec<Event>) -> Result<(), Fault> {
        let Picture { timestamp_ms, cts_ms, payload, more, unit, at, .. } = picture;
        let payload = match more.is_empty() {
            true => payload,
            false => joined(&[&[payload], &more[..]].concat()),
        };
        if payload.len() > MAX_FRAME_BYTES {
            return Err(Fault::Undecodable("a video frame over 8 MiB".into()));
        }
        self.stamps.note(timestamp_ms);
        let key = self.key_frames.includes(unit, timestamp_ms);
        if unit.has_parameter_sets() {
            let known = self.next.as_ref().or(self.config.as_ref());
            match self.codec.in_band(&payload, known) {
                Ok(Some(config)) => self.next = Some(config),
                Err(error) if self.config.is_none() => return Err(error.into()),
                Ok(None) | Err(_) => {}
            }
        }
        if key {
            self.is_inherited = false;
            if let Some(next) = self.next.take()
                && self.config.as_ref().is_none_or(|config| config.record != next.record)
            {
                self.config = Some(next);
                self.tell(out);
            }
        }
        let Some(config) = &self.config else {
            out.extend((!key).then_some(Event::VideoExpected(Some(timestamp_ms))));
            let missing = Fault::Undecodable("video without its configuration".into());
            return Err(if key { missing } else { Fault::NoKeyFrame });
        };
        let has_room = payload.len() + 2 * config.record.len() <= MAX_FRAME_BYTES;
        let payload = match key && has_room {
            true => self.codec.add_parameter_sets(&config.record, &payload)?,
            false => payload,
        };
        let cues = std::mem::take(&mut self.cues);
        let carrying = self.codec.with_cues(payload.clone(), &cues);
        let payload = if carrying.len() <= MAX_FRAME_BYTES { carrying } else { payload };
        let (track, message_number) = (TrackId::Video, at.message_number);
        out.push(Event::Sample(Sample {
            track,
            timestamp_ms,
            cts_ms,
            key,
            payload,
            message_number,
        }));
        Ok(())
    }
}

impl Picture {
    fn append(&mut self, piece: Self) -> Result<(), Fault> {
        self.at.message_number = piece.at.message_number;
        self.bytes += piece.payload.len();
        if self.more.len() >= MAX_PIECES || self.bytes > MAX_FRAME_BYTES {
            return Err(Fault::Undecodable("a video frame of over 8 MiB or 4096 messages".into()));
        }
        self.unit = self.unit.joined(piece.unit);
        self.more.push(piece.payload);
        Ok(())
    }
}

impl KeyFrames {
    fn includes(&mut self, unit: AccessUnit, timestamp_ms: u32) -> bool {
        let is_recent = |last| timestamp_ms.wrapping_sub(last) <= MAX_IDR_INTERVAL_MS;
        let follows_idr = self.last_idr_ms.is_some_and(is_recent);
        if unit.is_key() {
            (self.last_idr_ms, self.has_regular_idrs) = (Some(timestamp_ms), follows_idr);
        }
        let is_key = unit.is_key() || (unit.can_start() && !(self.has_regular_idrs && follows_idr));
        if is_key {
            self.is_open = !unit.is_key();
        }
        is_key
    }
}

impl Stamps {
    fn note(&mut self, stamp: u32) {
        self.equal = if self.last == Some(stamp) { self.equal.saturating_add(1) } else { 0 };
        self.last = Some(stamp);
    }
}

fn joined(pieces: &[Bytes]) -> Bytes {
    let mut out = BytesMut::with_capacity(pieces.iter().map(Bytes::len).sum());
    pieces.iter().for_each(|piece| out.extend_from_slice(piece));
    out.freeze()
}
