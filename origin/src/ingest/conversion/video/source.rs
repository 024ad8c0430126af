//! The video of a push as whole frames, and the key frames at which it needs conversion.

use std::collections::VecDeque;
use std::time::Duration;

use media::codec::nal::{AccessUnit, NalCodec};
use media::codec::{Codec, avc};
use media::manifest::RENDER_VERSION;
use media::packet::Packet;
use media::segmenter::Sample;
use media::track::{Track, TrackId};
use tokio::time::timeout;

use crate::ingest::queue::{IngestMessage, Intake, QUEUE_MESSAGES, Queued};
use crate::ingest::{Arrival, Event, Ingest};

/// Frames from which a frame rate is measured, and the longest wait for them.
const MEASURED_FRAMES: usize = 5;
const MEASURING_TIME: Duration = Duration::from_millis(250);

/// Assumed for the rate control if the frames do not tell.
const USUAL_FRAME_RATE: f64 = 30.0;

/// These readers judge no health, so they need neither time nor numbers.
const ARRIVAL: Arrival = Arrival { now_ms: 0, message_number: 0 };

const END_OF_VIDEO: Packet = Packet::EndOfSequence { kind: TrackId::Video, track: 0 };

fn is_recovery_point(track: &Track, sample: &Sample) -> bool {
    sample.key && track.codec == Codec::Avc && avc::is_key(&sample.payload) == Ok(false)
}

/// Finds the first key frame without an IDR picture. It reads only configurations and key frames.
#[derive(Debug, Default)]
pub(crate) struct Detector {
    reader: Ingest,
    track: Option<Track>,
}

impl Detector {
    /// The video track, if `packet` is such a key frame.
    pub(crate) fn inspect(&mut self, packet: &Packet) -> Option<&Track> {
        let is_relevant = match packet {
            Packet::Config { track: 0, codec: Codec::Avc, .. } => true,
            // RTSP and some encoders flag only IDR pictures.
            Packet::Frame { track: 0, codec: Codec::Avc, key, data, .. } => {
                *key || AccessUnit::inspect(NalCodec::Avc, data).is_ok_and(AccessUnit::can_start)
            }
            _ => false,
        };
        if !is_relevant {
            return None;
        }
        let (mut events, mut key) = (Vec::new(), None);
        // The reader would hold the frame for further slices.
        for packet in [packet.clone(), END_OF_VIDEO] {
            let _ = self.reader.take(ARRIVAL, packet, &mut events);
        }
        for event in events {
            match event {
                Event::Track { track, .. } => self.track = Some(track),
                Event::Sample(sample) => key = Some(sample),
                _ => {}
            }
        }
        self.track.as_ref().filter(|track| key.is_some_and(|key| is_recovery_point(track, &key)))
    }
}

pub(super) enum Item {
    /// `needs_conversion` marks recovery points, and an IDR picture that follows one.
    Frame { sample: Sample, track: Track, needs_conversion: bool },
    /// Anything but the main video.
    Other(Queued),
}

impl Item {
    pub(super) fn is_key(&self) -> bool {
        matches!(self, Self::Frame { sample, .. } if sample.key)
    }

    /// Whether it is a key frame for a job that began with `source`. Its parameter sets may differ: they are in band.
    pub(super) fn suits(&self, source: &Track) -> bool {
        matches!(self, Self::Frame { track, needs_conversion: true, .. } if track.params == source.params)
    }
}

pub(super) struct Source {
    intake: Intake,
    reader: Ingest,
    track: Track,
    frame_rate: Option<f64>,
    /// Whether the last key frame was a recovery point.
    is_open: bool,
    items: VecDeque<Item>,
    has_ended: bool,
}

impl Source {
    pub(super) fn new(intake: Intake, track: &Track) -> Self {
        let promised = avc::parse(&track.config).ok().and_then(|it| it.frame_rate_milli);
        Self {
            intake,
            reader: Ingest::resume(RENDER_VERSION, std::slice::from_ref(track)),
            track: track.clone(),
            frame_rate: promised.map(|milli| f64::from(milli) / 1000.0),
            is_open: false,
            items: VecDeque::new(),
            has_ended: false,
        }
    }

    /// Waits until there is an item, or the push has ended. Cancel-safe.
    pub(super) async fn ready(&mut self) {
        while self.items.is_empty() && !self.has_ended {
            self.read().await;
        }
    }

    /// The track of the next item if that is a frame, or else of the latest frame.
    pub(super) fn track(&self) -> &Track {
        match self.peek() {
            Some(Item::Frame { track, .. }) => track,
            _ => &self.track,
        }
    }

    pub(super) fn peek(&self) -> Option<&Item> {
        self.items.front()
    }

    pub(super) fn take_if(&mut self, is_wanted: impl FnOnce(&Item) -> bool) -> Option<Item> {
        self.items.pop_front_if(|item| is_wanted(item))
    }

    /// The rate that the stream claims, or else that of its next frames.
    pub(super) async fn frame_rate_milli(&mut self) -> u32 {
        let read_ahead = async {
            while self.frame_rate.is_none()
                && self.timestamps_ms().count() < MEASURED_FRAMES
                && self.items.len() < QUEUE_MESSAGES
                && !self.has_ended
            {
                self.read().await;
            }
        };
        let _ = timeout(MEASURING_TIME, read_ahead).await;
        let stamps = Vec::from_iter(self.timestamps_ms());
        let span_ms = stamps.last().map_or(0, |last| last.wrapping_sub(stamps[0]));
        let measured = ((stamps.len() as f64 - 1.0) * 1000.0 / f64::from(span_ms)).round();
        let rate = self.frame_rate.or(Some(measured)).filter(|it| (1.0..=300.0).contains(it));
        (rate.unwrap_or(USUAL_FRAME_RATE) * 1000.0).round() as u32
    }

    fn timestamps_ms(&self) -> impl Iterator<Item = u32> {
        self.items.iter().filter_map(|item| match item {
            Item::Frame { sample, .. } => Some(sample.timestamp_ms),
            Item::Other(_) => None,
        })
    }

    async fn read(&mut self) {
        let packet = match self.intake.recv_queued().await {
            Some((
                IngestMessage::Packet(packet @ (Packet::Config { .. } | Packet::Frame { .. })),
                _,
            )) if packet.track() == Some((TrackId::Video, 0)) => packet,
            Some(other) => return self.items.push_back(Item::Other(other)),
            None => {
                self.has_ended = true;
                END_OF_VIDEO
            }
        };
        let mut events = Vec::new();
        let _ = self.reader.take(ARRIVAL, packet, &mut events);
        for event in events {
            match event {
                Event::Track { track, frame_rate } => {
                    (self.track, self.frame_rate) = (track, frame_rate);
                }
                Event::Sample(sample) => {
                    let is_open = is_recovery_point(&self.track, &sample);
                    let was_open = sample.key && std::mem::replace(&mut self.is_open, is_open);
                    let needs_conversion = is_open || (was_open && self.track.codec == Codec::Avc);
                    let track = self.track.clone();
                    self.items.push_back(Item::Frame { sample, track, needs_conversion });
                }
                Event::VideoExpected(_) | Event::Ignored(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use media::packet::Timing;

    use super::*;

    /// SPS and PPS of a 16×16 frame by x264.
    const SETS: &[u8] = b"\0\0\0\x17\x67\x64\x00\x0a\xac\xd9\x5e\xc0\x44\x00\x00\x03\x00\x04\x00\x00\x03\x00\xc8\x3c\x48\x96\x58\
        \0\0\0\x06\x68\xeb\xe3\xcb\x22\xc0";
    const RECOVERY_POINT: &[u8] = b"\0\0\0\x05\x06\x06\x01\xc4\x80";
    const IDR: &[u8] = b"\0\0\0\x03\x65\x88\x84";
    const SLICE: &[u8] = b"\0\0\0\x03\x41\x88\x84";

    fn detected<const N: usize>(slices: [&[u8]; N]) -> [bool; N] {
        let (mut detector, mut ms) = (Detector::default(), 0);
        slices.map(|slice| {
            ms += 2_000;
            let (timing, data) =
                (Timing::from_ms(ms, 0), [SETS, RECOVERY_POINT, slice].concat().into());
            let packet = Packet::Frame { track: 0, codec: Codec::Avc, timing, key: false, data };
            detector.inspect(&packet).is_some()
        })
    }

    #[test]
    fn recovery_points_are_found_without_a_flag_unless_idr_pictures_are_regular() {
        assert_eq!(detected([IDR, SLICE]), [false, true]);
        assert_eq!(detected([IDR, IDR, SLICE]), [false; 3]);
    }
}
