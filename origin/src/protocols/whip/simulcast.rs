//! The smaller layers of simulcast as further tracks of the push. Pure.
//!
//! A rendition needs the very times of the main track, but each layer's RTP timestamps start anywhere. Encoders make the
//! key frames of all layers from one picture, which gives the offset.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use media::codec::Codec;
use media::packet::{Packet, Timing};
use rtc::Frame;

/// Time within which the key frames of one picture begin to arrive.
const SAME_PICTURE: Duration = Duration::from_millis(500);
/// Frames of the main track that are remembered, and those of a layer that wait for it: more than its repair takes.
const MAX_FRAMES: usize = 128;
/// Further sources are ignored.
const MAX_LAYERS: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Simulcast {
    main: VecDeque<Main>,
    layers: Vec<Layer>,
}

/// A frame of the main track.
#[derive(Debug, Clone, Copy)]
struct Main {
    source: u32,
    rtp_time: i64,
    arrived: Instant,
    is_key: bool,
    timing: Timing,
}

#[derive(Debug)]
struct Layer {
    source: u32,
    /// Its RTP time less that of the main track; none until a key frame, and after a loss.
    offset: Option<i64>,
    waiting: VecDeque<Frame>,
}

impl Simulcast {
    /// The main track has given `timing` to a frame.
    pub(super) fn follow(&mut self, frame: &Frame, timing: Timing, out: &mut Vec<Packet>) {
        let Frame { source, time, arrived, is_key, .. } = *frame;
        if self.main.back().is_some_and(|last| last.source != source) {
            self.main.clear();
            self.layers.iter_mut().for_each(|layer| layer.offset = None);
        }
        self.main.drain(..self.main.len().saturating_sub(MAX_FRAMES));
        self.main.push_back(Main { source, rtp_time: time.cast_signed(), arrived, is_key, timing });
        self.release(out);
    }

    /// Takes a frame of another source.
    pub(super) fn take(&mut self, frame: Frame, out: &mut Vec<Packet>) {
        let source = frame.source;
        if self.layers.len() < MAX_LAYERS && self.layers.iter().all(|it| it.source != source) {
            self.layers.push(Layer { source, offset: None, waiting: VecDeque::new() });
        }
        let Some(layer) = self.layers.iter_mut().find(|it| it.source == source) else { return };
        if layer.waiting.len() == MAX_FRAMES {
            (layer.offset, layer.waiting) = (None, VecDeque::new());
        }
        layer.waiting.push_back(frame);
        self.release(out);
    }

    fn release(&mut self, out: &mut Vec<Packet>) {
        for (track, layer) in (1..).zip(&mut self.layers) {
            while let Some(timing) = layer.next_timing(&self.main)
                && let Some(Frame { data, is_key: key, .. }) = layer.waiting.pop_front()
            {
                let (codec, data) = (Codec::Avc, Bytes::from_owner(data));
                out.extend(timing.map(|timing| Packet::Frame { track, codec, timing, key, data }));
            }
        }
    }
}

impl Layer {
    /// The times of the first waiting frame, or that it is useless; none until the main track has come that far.
    fn next_timing(&mut self, main: &VecDeque<Main>) -> Option<Option<Timing>> {
        let (frame, newest) = self.waiting.front().zip(main.back())?;
        let distance = |it: &&Main| it.arrived.max(frame.arrived) - it.arrived.min(frame.arrived);
        if frame.is_key {
            let keys = main.iter().filter(|it| it.is_key && distance(it) <= SAME_PICTURE);
            match keys.min_by_key(distance) {
                Some(key) => self.offset = Some(frame.time.cast_signed() - key.rtp_time),
                None if newest.arrived <= frame.arrived + SAME_PICTURE => return None,
                None => {}
            }
        } else if frame.follows_loss {
            self.offset = None;
        }
        let Some(offset) = self.offset else { return Some(None) };
        let rtp_time = frame.time.cast_signed() - offset;
        let next = main.iter().find(|it| it.rtp_time >= rtp_time)?;
        let earlier_us = (next.rtp_time - rtp_time) * 100 / 9;
        let Timing { dts, pts, timescale } = next.timing;
        Some(Some(Timing { dts: dts - earlier_us, pts: pts - earlier_us, timescale }))
    }
}
