//! Turns a room's frames into RTP payloads, and finds out whether WebRTC can carry them. Pure.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use media::codec::nal::nal_units;
use media::codec::{Codec, avc};
use media::feed::Timed;
use media::frame::Frame;
use media::manifest::Config;
use media::track::{Params, TrackId};
use rtc::{Kind, Payloads};
use wire::webrtc::Opus;

/// The GOP that is kept for newcomers. With a longer one they wait for the next key frame.
const MAX_GOP_BYTES: usize = 8 << 20;
const MAX_GOP_FRAMES: usize = 600;
/// Ticks over which the bitrate is measured, and the fewest that it is divided by.
const RATE_TICKS: u64 = 4 * 90_000;
const MIN_RATE_TICKS: u64 = 90_000;
/// Frames in order after which a stream with composition offsets is taken to have no B-frames.
const ORDERED_FRAMES: u32 = 8;
/// Samples by which audio may go back as a repetition. More is a new timeline, from a home that lacks the past.
const MAX_REPEATED_SAMPLES: u64 = 2 * media::codec::opus::SAMPLE_RATE as u64;
/// Largest Opus packet of silence, without the zeros that pad it, and the samples of that after which a room is silent.
const MAX_SILENCE_BYTES: usize = 12;
const SILENT_SAMPLES: u64 = 10 * media::codec::opus::SAMPLE_RATE as u64;
const B_FRAMES: &str = "the video has B-frames, which WebRTC players cannot decode; disable them in the encoder, or transcode the room";

/// The packets of one frame.
#[derive(Debug)]
pub(super) struct Unit {
    pub(super) kind: Kind,
    /// Presentation time in the room, in ticks of its kind.
    pub(super) time: u64,
    /// The moment of `time`, on one clock for both tracks, and never in the future.
    pub(super) wall: Instant,
    pub(super) is_key: bool,
    pub(super) payloads: Payloads,
    /// The bitrate of the video up to this frame; 0 for audio.
    pub(super) stream_bps: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) video: Track,
    pub(super) audio: Track,
    pub(super) has_ended: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Track {
    #[default]
    Unknown,
    /// Not Opus, and the home has not said whether it has that.
    AtHome,
    Absent,
    Playable,
    Unplayable(Arc<str>),
}

#[derive(Debug, Default)]
pub(super) struct Packetizer {
    shows_video: bool,
    config: Option<Arc<Config>>,
    video: Track,
    /// The state of the feed's own audio, and that of the home's Opus.
    audio: Track,
    converted: Option<Track>,
    /// The last time of each track.
    last_video: Option<u64>,
    last_audio: Option<u64>,
    /// The last time of audio that was not silence.
    last_sound: Option<u64>,
    ordered_frames: u32,
    gop: Vec<Arc<Unit>>,
    gop_bytes: usize,
    /// The times and sizes of the last seconds of video.
    recent: VecDeque<(u64, usize)>,
    /// A moment, and the time in the room then.
    anchor: Option<(Instant, Duration)>,
}

impl Packetizer {
    pub(super) fn new(shows_video: bool) -> Self {
        Self { shows_video, ..Self::default() }
    }

    pub(super) fn state(&self) -> State {
        let converted = self.converted.as_ref().filter(|_| self.audio == Track::AtHome);
        State {
            video: self.video.clone(),
            audio: converted.unwrap_or(&self.audio).clone(),
            has_ended: false,
        }
    }

    /// Whether there is something to hear. A muted microphone, or the filler of a missing track, is silence.
    pub(super) fn has_sound(&self) -> bool {
        let is_recent = |(sound, last): (u64, u64)| last.abs_diff(sound) < SILENT_SAMPLES;
        self.state().audio == Track::Playable
            && self.last_sound.zip(self.last_audio).is_some_and(is_recent)
    }

    /// The video since the last key frame; empty if that is too much.
    pub(super) fn gop(&self) -> &[Arc<Unit>] {
        &self.gop
    }

    pub(super) fn frame(&mut self, timed: &Timed, now: Instant) -> Option<Arc<Unit>> {
        if timed.discontinuity
            || self.config.as_ref().is_none_or(|known| known.tracks != timed.config.tracks)
        {
            self.configure(&timed.config);
        }
        match timed.frame.track {
            TrackId::Video => self.video(&timed.frame, now),
            TrackId::Audio if self.audio == Track::Playable => {
                self.audio(timed.frame.dts, &timed.frame.payload, now)
            }
            TrackId::Audio => None,
        }
    }

    pub(super) fn opus(&mut self, message: Opus, now: Instant) -> Option<Arc<Unit>> {
        self.converted = Some(match message {
            Opus::Packet { time, data } if self.audio == Track::AtHome => {
                return self.audio(time, &data, now);
            }
            Opus::Packet { .. } => return None,
            Opus::Available => Track::Playable,
            Opus::Unavailable(why) => {
                Track::Unplayable(format!("the audio is not Opus, and {why}").into())
            }
        });
        None
    }

    fn configure(&mut self, config: &Arc<Config>) {
        let unplayable = |what| {
            Track::Unplayable(
                format!("the video is {what}, and WebRTC needs 8-bit 4:2:0 H.264").into(),
            )
        };
        self.video = match config.track(TrackId::Video).filter(|_| self.shows_video) {
            None => Track::Absent,
            Some(track) if track.codec != Codec::Avc => unplayable(track.codec.title()),
            Some(track) if avc::parse(&track.config).is_ok_and(|it| it.rare_format.is_some()) => {
                unplayable("in a rare format")
            }
            Some(_) => Track::Unknown,
        };
        self.audio = match config.track(TrackId::Audio).map(|track| (track.codec, track.params)) {
            None => Track::Absent,
            Some((Codec::Opus, Params::Audio { channels: ..=2, .. })) => Track::Playable,
            Some(_) => Track::AtHome,
        };
        (self.config, self.ordered_frames, self.last_video) = (Some(Arc::clone(config)), 0, None);
    }

    fn video(&mut self, frame: &Frame, now: Instant) -> Option<Arc<Unit>> {
        if !matches!(self.video, Track::Unknown | Track::Playable) {
            return None;
        }
        let time = frame.dts.saturating_add_signed(frame.cts.into());
        if self.last_video.replace(time).is_some_and(|last| time < last) && !frame.key {
            self.video = Track::Unplayable(B_FRAMES.into());
            self.gop.clear();
            return None;
        }
        self.ordered_frames = self.ordered_frames.saturating_add(1);
        // A stream that reorders frames must delay its key frames.
        if frame.key && frame.cts == 0 || self.ordered_frames >= ORDERED_FRAMES {
            self.video = Track::Playable;
        }
        let payloads = rtc::h264::payloads(nal_units(&frame.payload, 4).flatten());
        let (kind, is_key) = (Kind::Video, frame.key);
        let (wall, stream_bps) =
            (self.wall(kind, time, now), self.measure(time, frame.payload.len()));
        let unit = Arc::new(Unit { kind, time, wall, is_key, payloads, stream_bps });
        self.gop_bytes = frame.payload.len() + if is_key { 0 } else { self.gop_bytes };
        let fits = self.gop_bytes <= MAX_GOP_BYTES
            && (is_key || (1..MAX_GOP_FRAMES).contains(&self.gop.len()));
        if is_key || !fits {
            self.gop.clear();
        }
        self.gop.extend(fits.then(|| Arc::clone(&unit)));
        Some(unit)
    }

    fn measure(&mut self, time: u64, bytes: usize) -> u64 {
        let is_old =
            |(at, _): &mut (u64, usize)| time.checked_sub(*at).is_none_or(|age| age >= RATE_TICKS);
        while self.recent.pop_front_if(is_old).is_some() {}
        self.recent.truncate(MAX_GOP_FRAMES);
        self.recent.push_back((time, bytes));
        let ticks = time - self.recent[0].0;
        let bytes: usize = self.recent.iter().map(|(_, bytes)| bytes).sum();
        bytes as u64 * 8 * 90_000 / ticks.max(MIN_RATE_TICKS)
    }

    fn audio(&mut self, time: u64, packet: &[u8], now: Instant) -> Option<Arc<Unit>> {
        // A new home or a new conversion repeats packets.
        let is_repeated =
            |last: u64| last.checked_sub(time).is_some_and(|back| back < MAX_REPEATED_SAMPLES);
        if self.last_audio.is_some_and(is_repeated) || packet.len() > rtc::MAX_PAYLOAD_BYTES {
            return None;
        }
        self.last_audio = Some(time);
        let is_sound = packet.iter().filter(|byte| **byte != 0).nth(MAX_SILENCE_BYTES).is_some();
        self.last_sound = is_sound.then_some(time).or(self.last_sound);
        let (kind, payloads) = (Kind::Audio, [packet.into()].into());
        Some(Arc::new(Unit {
            kind,
            time,
            wall: self.wall(kind, time, now),
            is_key: false,
            payloads,
            stream_bps: 0,
        }))
    }

    /// The clock follows the earliest arrivals, so it only ever steps back, and soon not at all.
    fn wall(&mut self, kind: Kind, time: u64, now: Instant) -> Instant {
        let time = duration(kind, time);
        let known = self.anchor.and_then(|(moment, then)| match time.checked_sub(then) {
            Some(later) => moment.checked_add(later),
            None => moment.checked_sub(then - time),
        });
        known.filter(|wall| *wall <= now).unwrap_or_else(|| self.anchor.insert((now, time)).0)
    }
}

pub(super) fn duration(kind: Kind, ticks: u64) -> Duration {
    let rate = u64::from(kind.clock_rate());
    Duration::new(ticks / rate, (ticks % rate * 1_000_000_000 / rate) as u32)
}

#[cfg(test)]
mod tests {
    use media::manifest::Msn;

    use super::*;

    fn timed(video: Codec, dts: u64, cts: i32, key: bool) -> Timed {
        let track = |id, codec| media::track::Track {
            id,
            codec,
            timescale: 90_000,
            config: bytes::Bytes::new(),
            params: Params::Video { width: 2, height: 2 },
        };
        let config = Config {
            id: 1,
            tracks: vec![track(TrackId::Video, video), track(TrackId::Audio, Codec::Aac)],
        };
        let frame =
            Frame { track: TrackId::Video, dts, cts, key, payload: b"\0\0\0\x01\x41"[..].into() };
        Timed { frame, msn: Msn(0), config: config.into(), discontinuity: false }
    }

    fn video_after(codec: Codec, offsets: &[i32]) -> Track {
        let mut packetizer = Packetizer::new(true);
        for (index, cts) in (0..).zip(offsets) {
            packetizer.frame(&timed(codec, index * 3_000, *cts, index == 0), Instant::now());
        }
        packetizer.state().video
    }

    #[test]
    fn only_h264_in_order_is_playable() {
        assert_eq!(video_after(Codec::Avc, &[0]), Track::Playable);
        assert_eq!(video_after(Codec::Avc, &[6_000, 12_000]), Track::Unknown);
        assert_eq!(
            video_after(Codec::Avc, &[6_000, 12_000, 3_000]),
            Track::Unplayable(B_FRAMES.into())
        );
        assert_eq!(video_after(Codec::Avc, &[6_000; 8]), Track::Playable);
        assert!(
            matches!(video_after(Codec::Hevc, &[0]), Track::Unplayable(why) if why.contains("H.265"))
        );
    }

    #[test]
    fn overlong_gop_is_not_kept() {
        let mut packetizer = Packetizer::new(true);
        for (index, kept) in (0..603)
            .map(|index| (index, if index < 600 { index + 1 } else { u64::from(index == 602) }))
        {
            packetizer
                .frame(&timed(Codec::Avc, index * 3_000, 0, index % 602 == 0), Instant::now());
            assert_eq!(packetizer.gop().len() as u64, kept);
        }
    }

    #[test]
    fn tracks_share_a_clock_and_audio_never_repeats() {
        let (mut packetizer, start) = (Packetizer::new(true), Instant::now());
        let video = packetizer.frame(&timed(Codec::Avc, 900_000, 0, true), start).unwrap();
        assert_eq!(packetizer.state().audio, Track::AtHome);
        let late = start + Duration::from_millis(300);
        let mut audio = |time| {
            packetizer.opus(Opus::Packet { time, data: "x".into() }, late).map(|unit| unit.wall)
        };
        assert_eq!(audio(484_800), Some(video.wall + Duration::from_millis(100)));
        assert_eq!(audio(484_800), None);
        assert_eq!(audio(960_000), Some(late));
        assert_eq!(audio(900_000), None);
        assert!(audio(0).is_some() && audio(960).is_some(), "the timeline has restarted");
    }

    #[test]
    fn silence_is_no_sound() {
        let (mut packetizer, now) = (Packetizer::new(true), Instant::now());
        packetizer.frame(&timed(Codec::Avc, 0, 0, true), now);
        packetizer.opus(Opus::Available, now);
        for (second, bytes, has_sound) in
            [(0, 3, false), (1, 80, true), (10, 3, true), (11, 3, false)]
        {
            packetizer.opus(
                Opus::Packet {
                    time: second * 48_000,
                    data: [vec![0xfc; bytes], vec![0; 200]].concat().into(),
                },
                now,
            );
            assert_eq!(packetizer.has_sound(), has_sound, "{second}");
        }
    }
}
