//! One elementary stream: joins transport packets into PES packets, and recovers from loss.

use bytes::Bytes;

use super::Payload;
use super::audio::Splitter;
use super::pes::{Clock, Header, Times};
use super::program::Declared;
use super::video::{self, Cutter, Unit};
use crate::codec::nal::NalCodec;
use crate::packet::{Packet, Unusable};

/// Largest frame; a longer one is dropped.
pub(super) const MAX_FRAME_BYTES: usize = 8 << 20;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) declared: Declared,
    counter: Option<u8>,
    /// Whether the continuity counter has ever advanced. Some muxers leave it constant.
    is_counting: bool,
    /// Whether the last transport packet had stuffing, as the last one of a PES packet has.
    was_stuffed: bool,
    state: State,
    content: Content,
    /// Whether video is skipped until decoding can start.
    needs_key: bool,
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

#[derive(Debug)]
enum Content {
    Video(Cutter),
    /// The PES packet so far. Without a splitter it is passed on whole.
    Audio {
        data: Vec<u8>,
        times: Option<Times>,
        splitter: Option<Splitter>,
    },
}

impl Stream {
    pub(super) fn new(declared: Declared) -> Self {
        let content = match declared.codec.ok().and_then(NalCodec::of) {
            Some(codec) => Content::Video(Cutter::new(codec)),
            None => {
                let splitter = declared.framing.map(Splitter::new);
                Content::Audio { data: Vec::new(), times: None, splitter }
            }
        };
        let (is_counting, was_stuffed, needs_key) = (false, false, false);
        let state = State::Idle;
        Self { declared, counter: None, is_counting, was_stuffed, state, content, needs_key }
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
            None => {}
            Some(1) => self.is_counting = true,
            Some(0) if !self.is_counting => {}
            // A packet may be sent twice (2.4.3.3).
            Some(0) if !payload.is_start && self.data().ends_with(payload.bytes) => return,
            // Joined segments restart the counter. Whole frames may be missing instead, but none is cut short.
            Some(_) if payload.is_start && self.looks_complete(payload) => {
                self.finish(clock, out);
                self.forget();
            }
            Some(_) => self.damaged("transport packets are missing", out),
        }
        self.was_stuffed = payload.is_stuffed;
        if payload.is_start {
            if matches!(self.state, State::Header(_) | State::Payload(Some(1..))) {
                self.damaged("a PES packet is truncated", out);
            }
            self.finish_audio(clock, out);
            self.state = State::Header(Vec::new());
        }
        if let Err(why) = self.read(payload.bytes, clock, out) {
            self.damaged(why, out);
        }
    }

    /// Whether the PES packet before `next` has probably arrived whole.
    fn looks_complete(&self, next: Payload<'_>) -> bool {
        match self.state {
            State::Payload(Some(left)) => left == 0,
            State::Payload(None) => self.was_stuffed || next.counter == Some(0),
            State::Idle | State::Header(_) => false,
        }
    }

    fn data(&self) -> &[u8] {
        match &self.content {
            Content::Video(cutter) => cutter.data(),
            Content::Audio { data, .. } => data,
        }
    }

    fn read(
        &mut self,
        bytes: &[u8],
        clock: &mut Clock,
        out: &mut Vec<Packet>,
    ) -> Result<(), &'static str> {
        let mut units = Vec::new();
        match &mut self.state {
            State::Idle => {}
            State::Header(start) => {
                start.extend_from_slice(bytes);
                let Some(header) = Header::parse(start)? else { return Ok(()) };
                let start = std::mem::take(start);
                match (&mut self.content, header.times) {
                    (Content::Video(cutter), Some(times)) => cutter.begin(times, &mut units),
                    (Content::Video(_), None) => {}
                    (Content::Audio { times, .. }, new) => *times = new,
                }
                self.emit_video(units, clock, out);
                self.state = State::Payload(header.payload_bytes);
                return self.read(&start[header.bytes..], clock, out);
            }
            State::Payload(left) => {
                let count = left.map_or(bytes.len(), |left| left.min(bytes.len()));
                *left = left.map(|left| left - count);
                let is_last = *left == Some(0);
                if self.data().len() + count > MAX_FRAME_BYTES {
                    return Err("a frame over 8 MiB");
                }
                match &mut self.content {
                    Content::Video(cutter) => cutter.push(&bytes[..count], &mut units),
                    Content::Audio { data, .. } => data.extend_from_slice(&bytes[..count]),
                }
                self.emit_video(units, clock, out);
                if is_last {
                    self.finish_audio(clock, out);
                }
            }
        }
        Ok(())
    }

    /// Passes on what has been collected.
    pub(super) fn finish(&mut self, clock: &mut Clock, out: &mut Vec<Packet>) {
        self.finish_audio(clock, out);
        if let Content::Video(cutter) = &mut self.content {
            let mut units = Vec::new();
            cutter.finish(&mut units);
            self.emit_video(units, clock, out);
        }
    }

    fn finish_audio(&mut self, clock: &mut Clock, out: &mut Vec<Packet>) {
        let Content::Audio { data, times, splitter } = &mut self.content else { return };
        let (Ok(codec), false) = (self.declared.codec, data.is_empty()) else { return };
        // A copy, so that a frame in the room's window holds no spare capacity.
        let payload = Bytes::copy_from_slice(data);
        data.clear();
        match (splitter, times.take().map(|times| clock.timing(times))) {
            (Some(splitter), timing) => splitter.split(timing, &payload, out),
            (None, Some(timing)) => {
                out.push(Packet::Frame { track: 0, codec, timing, key: true, data: payload });
            }
            (None, None) => self.damaged("a frame without a timestamp", out),
        }
    }

    fn emit_video(&mut self, units: Vec<Unit>, clock: &mut Clock, out: &mut Vec<Packet>) {
        let Content::Video(cutter) = &self.content else { return };
        let nal = cutter.codec();
        for (data, times) in units {
            let (key, can_resume) = video::inspect(nal, &data);
            self.needs_key &= !can_resume;
            let timing = clock.timing(times);
            out.push(match self.needs_key {
                true => {
                    self.unusable(Unusable::Ignored("a frame that depends on lost data".into()))
                }
                false => Packet::Frame { track: 0, codec: nal.codec(), timing, key, data },
            });
        }
    }

    /// Drops what cannot be continued after a gap.
    fn forget(&mut self) {
        match &mut self.content {
            Content::Video(cutter) => *cutter = Cutter::new(cutter.codec()),
            Content::Audio { data, splitter, .. } => {
                data.clear();
                splitter.iter_mut().for_each(Splitter::forget_partial);
            }
        }
        (self.state, self.needs_key) = (State::Idle, true);
    }

    fn damaged(&mut self, why: &str, out: &mut Vec<Packet>) {
        self.forget();
        out.push(self.unusable(Unusable::Malformed(why.to_owned())));
    }

    fn unusable(&self, reason: Unusable) -> Packet {
        Packet::Unusable { kind: self.declared.kind, track: 0, reason }
    }
}
