//! Segments against ffprobe and a reader of packets that shares no code with the writer.

use std::collections::BTreeMap;

use proptest::prelude::*;
use sha1::{Digest as _, Sha1};

use super::packets::PACKET_BYTES;
use super::*;
use crate::clip::{self, clip, only};
use crate::codec::aac::AudioConfig;

/// The clip as segments of a fifth of a second, one after the other.
fn segments(config: &Config, frames: &[Frame]) -> Vec<u8> {
    let cuts = clip::cut(config, frames);
    let render = |(msn, cut): (u64, &clip::Cut)| segment(config, Msn(msn), &cut.frames).unwrap();
    (7..).zip(&cuts).flat_map(render).collect()
}

/// The PES packets or sections by PID. Checks that continuity counters never jump.
fn units(stream: &[u8]) -> BTreeMap<u16, Vec<Vec<u8>>> {
    assert_eq!(stream.len() % PACKET_BYTES, 0);
    let (mut units, mut counters) = (BTreeMap::<_, Vec<Vec<u8>>>::new(), BTreeMap::new());
    for packet in stream.chunks(PACKET_BYTES) {
        let (pid, count) = (u16::from_be_bytes([packet[1] & 0x1f, packet[2]]), packet[3] & 15);
        assert_eq!(packet[0], 0x47);
        assert!(counters.insert(pid, count).is_none_or(|last| (last + 1) % 16 == count), "{pid}");
        let start = if packet[3] & 0x20 == 0 { 4 } else { 5 + usize::from(packet[4]) };
        assert!(start < PACKET_BYTES, "a packet without payload must not count");
        let of_pid = units.entry(pid).or_default();
        if packet[1] & 0x40 != 0 {
            of_pid.push(Vec::new());
        }
        of_pid.last_mut().unwrap().extend(&packet[start..]);
    }
    units
}

fn count(frames: &[Frame], track: TrackId) -> usize {
    frames.iter().filter(|frame| frame.track == track).count()
}

#[test]
#[ignore = "needs ffmpeg"]
fn ffprobe_decodes_every_frame() {
    for (config, frames) in [clip(), only(TrackId::Video), only(TrackId::Audio)] {
        let report = clip::probe(&segments(&config, &frames), "stream=nb_read_frames");
        let expected = config.tracks.iter().map(|track| count(&frames, track.id));
        let expected = Vec::from_iter(expected.map(|count| format!("nb_read_frames={count}")));
        // Streams are listed under their program first.
        assert_eq!(Vec::from_iter(report.lines().take(expected.len())), expected);
    }
}

#[test]
#[ignore = "needs ffmpeg"]
fn ffprobe_reads_timestamps_across_their_wrap() {
    let (config, mut frames) = only(TrackId::Video);
    frames.iter_mut().for_each(|frame| frame.dts += (5 << 33) - DELAY - 30_000);
    let report = clip::probe(&segment(&config, Msn(7), &frames).unwrap(), "packet=pts,dts");
    let read = report.lines().filter_map(|line| line.split_once("ts=")?.1.parse::<i64>().ok());
    let read = Vec::from_iter(read.map(|ticks| ticks.rem_euclid(1 << 33) as u64));
    let sent = frames.iter().flat_map(|it| [it.dts.wrapping_add_signed(it.cts.into()), it.dts]);
    assert_eq!(read, Vec::from_iter(sent.map(|ticks| (ticks + DELAY) % (1 << 33))));
}

#[test]
fn every_key_frame_has_one_delimiter_and_its_parameter_sets() {
    let (config, frames) = only(TrackId::Video);
    let units = units(&segments(&config, &frames));
    assert_eq!(units[&0x100].len(), frames.len());
    for (unit, frame) in units[&0x100].iter().zip(&frames) {
        let starts = unit.windows(5).filter(|it| it[..4] == [0, 0, 0, 1]);
        let types = Vec::from_iter(starts.map(|it| it[4] & 0x1f).filter(|kind| *kind >= 7));
        assert_eq!(types, if frame.key { &[9, 7, 8][..] } else { &[9] });
    }
}

/// Edges of different builds serve one viewer, and caches keep a segment for ever.
#[test]
fn bytes_never_change() {
    let (config, frames) = clip();
    let digest = Sha1::digest(segments(&config, &frames)).0.map(|byte| format!("{byte:02x}"));
    assert_eq!(digest.concat(), "4304c27de2178f253f082fcf60405d0169856900");
}

#[test]
fn what_ts_cannot_carry_is_refused_by_name() {
    let aac = |config| AudioConfig::parse(&Bytes::from_static(config)).unwrap().track();
    for (track, words) in [
        (Track { codec: Codec::Opus, ..aac(&[0x11, 0x90]) }, "Opus"),
        (aac(&[0x11, 0x94]), "960 samples"),
        (aac(&[0x17, 0x80, 0x4e, 0x20, 0x10]), "sample rate"),
    ] {
        let error = check(&Config { id: 1, tracks: vec![track] }).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}

proptest! {
    /// Sizes around that of a packet's payload are where stuffing goes wrong.
    #[test]
    fn frames_of_any_size_arrive_whole(sizes in prop::collection::vec(1_usize..600, 3..40)) {
        let (config, _) = only(TrackId::Audio);
        let frame = |(dts, size): (u64, &usize)| {
            Frame { track: TrackId::Audio, dts, cts: 0, key: true, payload: clip::blank(*size) }
        };
        let frames = Vec::from_iter((0..).zip(&sizes).map(frame));
        let stream = [15, 16].map(|msn| segment(&config, Msn(msn), &frames).unwrap()).concat();
        let units = units(&stream);
        prop_assert_eq!(units[&0x101].len(), 2 * frames.len());
        for (unit, frame) in units[&0x101].iter().zip(&frames) {
            prop_assert_eq!(usize::from(u16::from_be_bytes([unit[4], unit[5]])), unit.len() - 6);
            let read = adts::split(&mut Bytes::copy_from_slice(&unit[14..])).unwrap();
            prop_assert_eq!(&read.payload, &frame.payload);
            prop_assert_eq!(&read.config[..], &config.tracks[0].config[..2]);
        }
    }
}
