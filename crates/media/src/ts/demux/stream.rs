//! One elementary stream: joins transport packets into frames, and recovers from loss.
//!
//! A video frame is complete only when the next timestamp arrives, because hardware encoders split large frames over
//! several PES packets.

use bytes::Bytes;
use memchr::memmem;

use super::Payload;
use super::adts::Splitter;
use super::pes::{Clock, Header};
use super::program::Declared;
use crate::codec::Codec;
use crate::packet::{Packet, Unusable};
use crate::track::TrackId;

/// Largest frame; a longer one is dropped.
pub(super) const MAX_FRAME_BYTES: usize = 8 << 20;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) declared: Declared,
    counter: Option<u8>,
    state: State,
    /// The frame so far, or the payload of an audio PES packet.
    data: Vec<u8>,
    times: Option<(i64, i64)>,
    /// Whether video is skipped until decoding can start.
    needs_key: bool,
    adts: Splitter,
}

#[derive(Debug)]
enum State {
    /// Between PES packets, or in a damaged one.
    Idle,
    /// In a header, with its bytes so far.
    Header(Vec<u8>),
    /// In a payload, with the bytes that are left, if their number is known.
    Payload(Option<usize>),
}

impl Stream {
    pub(super) fn new(declared: Declared) -> Self {
        let (state, data, adts) = (State::Idle, Vec::new(), Splitter::default());
        Self { declared, counter: None, state, data, times: None, needs_key: false, adts }
    }

    pub(super) fn take(&mut self, payload: Payload<'_>, clock: &mut Clock, out: &mut Vec<Packet>) {
        let readable =
            if payload.is_scrambled { Err("scrambled MPEG-TS") } else { self.declared.codec };
        if let Err(name) = readable {
            return out.extend(
                payload.is_start.then(|| self.unusable(Unusable::Unsupported(name.into()))),
            );
        }
        let last = std::mem::replace(&mut self.counter, payload.counter);
        match last.zip(payload.counter).map(|(last, counter)| counter.wrapping_sub(last) & 15) {
            None | Some(1) => {}
            // A packet may be sent twice (2.4.3.3).
            Some(0) if !payload.is_start && self.data.ends_with(payload.bytes) => return,
            Some(_) => self.damaged("transport packets are missing", out),
        }
        if payload.is_start {
            if matches!(self.state, State::Header(_) | State::Payload(Some(1..))) {
                self.damaged("a PES packet is truncated", out);
            } else if self.declared.kind == TrackId::Audio {
                self.finish(clock, out);
            }
            self.state = State::Header(Vec::new());
        }
        if let Err(why) = self.read(payload.bytes, clock, out) {
            self.damaged(why, out);
        }
    }

    fn read(
        &mut self,
        bytes: &[u8],
        clock: &mut Clock,
        out: &mut Vec<Packet>,
    ) -> Result<(), &'static str> {
        match &mut self.state {
            State::Idle => {}
            State::Header(start) => {
                start.extend_from_slice(bytes);
                let Some(header) = Header::parse(start)? else { return Ok(()) };
                let start = std::mem::take(start);
                if header.times.is_some() && header.times != self.times {
                    self.finish(clock, out);
                    self.times = header.times;
                }
                self.state = State::Payload(header.payload_bytes);
                return self.read(&start[header.bytes..], clock, out);
            }
            State::Payload(left) => {
                let count = left.map_or(bytes.len(), |left| left.min(bytes.len()));
                if self.data.len() + count > MAX_FRAME_BYTES {
                    return Err("a frame over 8 MiB");
                }
                self.data.extend_from_slice(&bytes[..count]);
                *left = left.map(|left| left - count);
                if *left == Some(0) && self.declared.kind == TrackId::Audio {
                    self.finish(clock, out);
                }
            }
        }
        Ok(())
    }

    /// Passes on what has been collected.
    pub(super) fn finish(&mut self, clock: &mut Clock, out: &mut Vec<Packet>) {
        let (Ok(codec), false) = (self.declared.codec, self.data.is_empty()) else { return };
        // A copy, so that a frame in the room's window holds no spare capacity.
        let data = Bytes::copy_from_slice(&self.data);
        self.data.clear();
        let timing = self.times.take().map(|times| clock.timing(times));
        if codec == Codec::Aac {
            return self.adts.split(timing, &data, out);
        }
        let (key, can_start) = if codec.is_video() { inspect(codec, &data) } else { (true, true) };
        self.needs_key &= !can_start;
        out.push(match timing {
            Some(timing) if !self.needs_key => Packet::Frame { track: 0, codec, timing, key, data },
            Some(_) => self.unusable(Unusable::Ignored("a frame that depends on lost data".into())),
            None => self.unusable(Unusable::Malformed("a frame without a timestamp".into())),
        });
    }

    fn damaged(&mut self, why: &str, out: &mut Vec<Packet>) {
        self.data.clear();
        self.adts.forget_partial();
        (self.state, self.times, self.needs_key) = (State::Idle, None, true);
        out.push(self.unusable(Unusable::Malformed(why.to_owned())));
    }

    fn unusable(&self, reason: Unusable) -> Packet {
        Packet::Unusable { kind: self.declared.kind, track: 0, reason }
    }
}

/// Whether an access unit is a key frame, and whether decoding can start at it. An SPS marks that in open GOPs.
fn inspect(codec: Codec, data: &[u8]) -> (bool, bool) {
    let mut has_sps = false;
    for header in memmem::find_iter(data, &[0, 0, 1]).filter_map(|at| data.get(at + 3)) {
        match (codec, header & 0x1f, header >> 1 & 0x3f) {
            (Codec::Avc, 5, _) | (Codec::Hevc, _, 16..=21) => return (true, true),
            (Codec::Avc, 1..=4, _) | (Codec::Hevc, _, 0..=31) => break,
            (Codec::Avc, 7, _) => has_sps = true,
            _ => {}
        }
    }
    (false, has_sps)
}
