//! Records of real encoders, and what a hostile one may send.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::codec::nal::samples::{bytes, unit};
use crate::codec::nal::{Framing, nal_units};
use crate::track::Params;

const AVC: NalCodec = NalCodec::Avc;

fn band(payload: &[u8], known: Option<&DecoderConfig>) -> Result<Option<DecoderConfig>, Error> {
    AVC.in_band(payload, known)
}

/// Records by libx264 through ffmpeg's FLV muxer.
const BASELINE: &str =
    "0142c00dffe100176742c00dda05067e7c0440000003004000000f03c50aa801000468ce0fc8";
const HIGH: &str = "01640028ffe1001b67640028acd940780227e5c044000003000400000300c83c60c65801000668ebe3c\
                    b22c0fdf8f800";
const MAIN: &str = "014d401effe10017674d401eeca05017fcb808800001f480007530078b16cb01000568ebe3cb20";
const HIGH_422: &str = "017a0015ffe1001a677a0015bcd941519e222f0110000003001000000640f162d96001000668ebe3c\
                        b22c0fef8f800";
const INTERLACED: &str = "0164001effe100186764001eacd940b424d8088000000300800000190f8a14cb01000668fba3cb2\
                          2c0fdf8f800";

#[test]
fn real_records_are_read() {
    for (hex, size, name) in [
        (BASELINE, (320, 180), "avc1.42c00d"),
        (HIGH, (1920, 1080), "avc1.640028"),
        (MAIN, (640, 360), "avc1.4d401e"),
        (HIGH_422, (322, 182), "avc1.7a0015"),
        (INTERLACED, (720, 576), "avc1.64001e"),
    ] {
        let record = bytes(hex);
        let config = parse(&record).unwrap();
        assert_eq!((config.width, config.height), size, "{name}");
        assert_eq!(rfc6381(&record).unwrap(), name);
        assert_eq!((&config.record[..], config.length_size), (&record[..], 4), "{name}");
        assert_eq!(config.frame_rate_milli, None, "{name}: libx264 promises no rate to FLV");
        assert_eq!(config.track().params, Params::Video { width: size.0, height: size.1 });
    }
}

#[test]
fn fixed_frame_rate_is_read() {
    let rate_of = |num_units_in_tick: u32, time_scale: u32, fixed: u8| {
        // VUI: no aspect, overscan, signal, chroma; timing; no HRDs, pic_struct, restrictions.
        let vui = format!("1 0000 1 {num_units_in_tick:032b} {time_scale:032b} {fixed} 0000 1");
        sps::parse(&sps_of(40, 22, 30, &vui)).unwrap().frame_rate_milli
    };
    assert_eq!(rate_of(1, 50, 1), Some(25_000));
    assert_eq!(rate_of(1001, 60_000, 1), Some(29_970));
    assert_eq!(rate_of(1, 50, 0), None, "not fixed");
    assert_eq!(rate_of(0, 50, 1), None);
    assert_eq!(rate_of(1, u32::MAX, 1), None, "absurd");
}

#[test]
fn records_are_normalised() {
    let plain = bytes(MAIN);
    let mut odd = plain.clone();
    odd[4] = 0x01; // two-byte lengths, reserved bits clear
    odd[5] &= 0x1f;
    odd.extend_from_slice(&[0, 0, 0, 7, 9]);
    let config = parse(&odd).unwrap();
    assert_eq!((&config.record[..], config.length_size), (&plain[..], 2));
    // A high profile's extension that is not whole counts as absent.
    let high = bytes(HIGH);
    let cut = parse(&high[..high.len() - 1]).unwrap();
    assert_eq!(cut.record, high[..high.len() - 4]);
}

#[test]
fn truncated_record_is_an_error() {
    let record = bytes(MAIN);
    for len in 0..record.len() {
        let error = parse(&record[..len]).unwrap_err();
        assert!(matches!(error.reason(), "truncated" | "invalid"), "{len}: {error}");
    }
}

#[test]
fn exceeded_limits_are_named() {
    let mut long = bytes(MAIN)[..6].to_vec();
    long.extend_from_slice(&[0x40, 0x01]);
    long.push(0x67);
    long.resize(6 + 2 + 0x4001, 1);
    let error = parse(&long).unwrap_err().to_string();
    assert_eq!(error, "AVC parameter set bytes: 16385 is over the limit of 16384");
    let error = parse(&vec![1; MAX_RECORD_BYTES + 1]).unwrap_err();
    assert_eq!(error.reason(), "too_large");
    for (at, value, text) in [
        (0, 2, "version 2"),
        (4, 0xfe, "lengths of 3 bytes"),
        (5, 0xe0, "no SPS"),
        (8, 0x68, "is NAL unit type 8"),
    ] {
        let mut record = bytes(MAIN);
        record[at] = value;
        if at == 5 {
            record.truncate(6);
            record.push(0);
        }
        let error = parse(&record).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}

/// Writes a baseline SPS for a picture of `width` x `height` macroblocks.
fn sps_of(width: u32, height: u32, level: u8, tail: &str) -> Vec<u8> {
    let ue = |v: u32| {
        let bits = u32::BITS - (v + 1).leading_zeros();
        format!("{}{:b}", "0".repeat(bits as usize - 1), v + 1)
    };
    let mut bits = String::new();
    for value in [0, 0, 2, 1] {
        bits.push_str(&ue(value)); // id, frame number, order count type 2, one reference frame
    }
    bits.push('0');
    bits.push_str(&ue(width - 1));
    bits.push_str(&ue(height - 1));
    bits.push_str("1 1 0");
    bits.push_str(tail);
    bits.retain(|c| c != ' ');
    while !bits.len().is_multiple_of(8) {
        bits.push('0');
    }
    let mut nal = vec![0x67, 0x42, 0xc0, level];
    for byte in bits.as_bytes().chunks(8).map(|c| c.iter().fold(0u8, |v, b| v << 1 | (b - b'0'))) {
        if nal.ends_with(&[0, 0]) && byte <= 3 {
            nal.push(3); // emulation prevention
        }
        nal.push(byte);
    }
    nal
}

#[test]
fn invalid_picture_size_is_rejected() {
    let wide = sps::parse(&sps_of(8192 / 16 + 1, 1, 62, "0 1")).unwrap_err();
    assert_eq!(wide.to_string(), "AVC frame dimension in samples: 8208 is over the limit of 8192");
    let big = sps::parse(&sps_of(60_000, 60_000, 62, "0 1")).unwrap_err();
    assert!(big.to_string().starts_with("AVC picture size in macroblocks: 36"), "{big}");
    assert_eq!(sps::parse(&sps_of(512, 272, 62, "0 1")).unwrap().height, 4352);
}

#[test]
fn level_too_low_for_the_picture_is_accepted() {
    let picture = sps::parse(&sps_of(120, 68, 10, "0 1")).unwrap();
    assert_eq!((picture.width, picture.height), (1920, 1088));
}

#[test]
fn broken_vui_is_accepted() {
    // VUI present, then nothing but the end.
    let picture = sps::parse(&sps_of(40, 22, 30, "1 1")).unwrap();
    assert_eq!((picture.width, picture.height, picture.frame_rate_milli), (640, 352, None));
}

#[test]
fn access_units_are_classified() {
    let idr = unit(&[&[0x09, 0x10], &[0x67, 1], &[0x68, 1], &[0x06, 5], &[0x65, 0x88]]);
    assert_eq!(is_key(&idr), Ok(true));
    let inter = unit(&[&[0x41, 0x9a]]);
    assert_eq!(is_key(&inter), Ok(false));
    assert!(AccessUnit::inspect(AVC, &inter).unwrap().has_picture());
    let headers = AccessUnit::inspect(AVC, &unit(&[&[0x67, 1], &[0x68, 1], &[]])).unwrap();
    assert!(headers.has(7) && headers.has(8) && !headers.has_picture());
    assert_eq!(is_key(&[]), Ok(false));
}

#[test]
fn nal_length_past_the_end_is_an_error() {
    let mut bad = unit(&[&[0x65, 1, 2]]).to_vec();
    bad[3] = 4;
    let error = is_key(&bad).unwrap_err().to_string();
    assert_eq!(error, "access unit: a NAL unit of 4 bytes where 3 are left");
    assert_eq!(is_key(&[0, 0, 1]), Err(Error::Truncated { what: "NAL unit length" }));
    let mut huge = nal_units(&[0xff; 9], 4);
    assert!(huge.next().unwrap().is_err());
    assert!(huge.next().is_none(), "the walk ends at an error");
}

/// Reads a payload as the first of a push with lengths of `size` bytes.
fn clean(payload: &[u8], size: u8) -> Result<(Bytes, AccessUnit), Error> {
    Framing::Lengths(size).clean(AVC, &Bytes::copy_from_slice(payload))
}

#[test]
fn payloads_are_normalised() {
    let plain = unit(&[&[0x65, 0x88, 2], &[0x41, 0x9a]]);
    for (what, size, payload) in [
        ("one-byte lengths", 1, &[3, 0x65, 0x88, 2, 0, 2, 0x41, 0x9a][..]),
        ("two-byte lengths", 2, &[0, 3, 0x65, 0x88, 2, 0, 2, 0x41, 0x9a]),
        ("lengths of 4 announced as 2", 2, &plain),
        ("start codes", 4, &[0, 0, 0, 1, 0x65, 0x88, 2, 0, 0, 1, 0x41, 0x9a]),
        ("start codes and padding", 4, &[0, 0, 1, 0x65, 0x88, 2, 0, 0, 0, 1, 0x41, 0x9a, 0, 0]),
        (
            "start codes behind lengths",
            4,
            &[0, 0, 0, 7, 0, 0, 0, 1, 0x65, 0x88, 2, 0, 0, 0, 5, 0, 0, 1, 0x41, 0x9a],
        ),
        ("empty units between", 4, &unit(&[&[], &[0x65, 0x88, 2], &[], &[0x41, 0x9a]])),
        ("empty units behind", 4, &unit(&[&[0x65, 0x88, 2], &[0x41, 0x9a], &[], &[]])),
        ("filler between", 4, &unit(&[&[0x65, 0x88, 2], &[0x0c, 0xff, 0x80], &[0x41, 0x9a]])),
        ("filler behind", 4, &unit(&[&[0x65, 0x88, 2], &[0x41, 0x9a], &[0x0c; 50]])),
        ("zeros behind", 4, &[&plain[..], &[0, 0, 0]].concat()),
    ] {
        let (found, seen) = clean(payload, size).unwrap();
        assert_eq!(found, plain, "{what}");
        assert!(seen.is_key() && !seen.has(12), "{what}");
    }
    let mut sets = unit(&[&[0x67, 1, 0, 0, 1, 0x68, 2, 0, 0, 1, 0x65, 0x88]]);
    sets = clean(&sets, 4).unwrap().0;
    assert_eq!(sets, unit(&[&[0x67, 1], &[0x68, 2], &[0x65, 0x88]]));
}

#[test]
fn clean_payloads_are_not_copied() {
    for payload in [unit(&[&[0x65, 1, 2], &[0x41]]), unit(&[&[0x41; 9], &[0x0c, 0xff]])] {
        let (found, _) = Framing::default().clean(AVC, &payload).unwrap();
        assert_eq!(found.as_ptr(), payload.as_ptr());
    }
}

#[test]
fn start_code_framing_is_remembered() {
    // Read as a length, the start code fits by chance.
    let mut chance = vec![0, 0, 1, 0x41];
    chance.resize(4 + 0x141, 0x9a);
    let chance = Bytes::from(chance);
    let mut framing = Framing::default();
    assert_eq!(framing.clean(AVC, &chance).unwrap().0, chance);
    framing.clean(AVC, &Bytes::from_static(&[0, 0, 0, 1, 0x65, 0x88])).unwrap();
    assert_eq!(framing, Framing::StartCodes);
    assert_eq!(framing.clean(AVC, &chance).unwrap().0, unit(&[&chance[3..]]));
    let plain = unit(&[&[0x65, 0x88]]);
    assert_eq!(framing.clean(AVC, &plain).unwrap().0, plain);
    assert_eq!(framing, Framing::Lengths(4));
}

#[test]
fn first_slices_are_detected() {
    for (nal, continues) in [
        (&[0x65, 0x88][..], false),
        (&[0x65, 0x40], true),
        (&[0x41, 0x00], true),
        (&[0x43, 0x80], true),
        (&[0x06, 0x00], false),
    ] {
        let found = AccessUnit::inspect(AVC, &unit(&[&[0x09, 0x10], nal])).unwrap();
        assert_eq!(found.continues_picture(), continues, "{nal:x?}");
    }
}

/// The parameter sets of a record, as they come in band.
fn sets(record: &[u8]) -> Vec<Bytes> {
    let mut rest = &record[6..];
    let mut sets = Vec::new();
    while let [high, low, set @ ..] = rest {
        let (set, after) = set.split_at(usize::from(*high) << 8 | usize::from(*low));
        sets.push(Bytes::copy_from_slice(set));
        rest = if sets.len() == 1 { &after[1..] } else { &[] };
    }
    sets
}

#[test]
fn record_is_built_from_parameter_sets() {
    for hex in [BASELINE, HIGH, MAIN, HIGH_422, INTERLACED] {
        let record = bytes(hex);
        let sets = sets(&record);
        let key = unit(&[&sets[0], &sets[1], &[0x65, 0x88]]);
        let made = band(&key, None).unwrap().unwrap();
        assert_eq!(made, parse(&record).unwrap());
        assert_eq!(band(&key, Some(&made)), Ok(None));
        assert!(band(&unit(&[&sets[0]]), None).is_err(), "no PPS");
        let (other, _) = (parse(&bytes(MAIN)).unwrap(), ());
        let changed = band(&key, Some(&other)).unwrap();
        assert_eq!(changed.map(|c| c.record), (hex != MAIN).then_some(made.record));
    }
}

#[test]
fn new_pps_replaces_the_one_of_its_id() {
    let record = bytes(MAIN);
    let known = parse(&record).unwrap();
    let sets = sets(&record);
    // `pic_parameter_set_id` 1, of SPS 0; then another one with id 0.
    let [second, other] = [[0x68, 0b0101_1111, 0x80], [0x68, 0b1111_0000, 0x80]];
    let both = band(&unit(&[&second]), Some(&known)).unwrap().unwrap();
    let replaced = band(&unit(&[&other]), Some(&both)).unwrap().unwrap();
    let found = band(&unit(&[&sets[0], &second, &other]), Some(&replaced));
    assert_eq!(found, Ok(None));
    let back = band(&unit(&[&sets[1]]), Some(&replaced)).unwrap();
    assert_eq!(back.map(|c| c.record.len()), Some(both.record.len()));
}

#[test]
fn invalid_parameter_sets_are_skipped() {
    let plain = bytes(MAIN);
    let sets = sets(&plain);
    let record = |sps: &[&[u8]]| {
        let mut record = vec![1, 0, 0, 0, 0xff, 0xe0 | sps.len() as u8];
        for set in sps {
            record.extend([&[0, set.len() as u8], *set].concat());
        }
        record.extend([&[1, 0, sets[1].len() as u8], &sets[1][..]].concat());
        record
    };
    let coded = [&[0, 0, 0, 1], &sets[0][..]].concat();
    // The profile is that of the SPS in each case.
    let cases: [&[&[u8]]; 5] = [
        &[&sets[0]],
        &[&sets[0], &[]],
        &[&sets[0], &[0x67, 1]],
        &[&[0x67, 1], &sets[0]],
        &[&coded],
    ];
    for sps in cases {
        assert_eq!(parse(&record(sps)).unwrap().record, plain, "{sps:x?}");
    }
    assert!(parse(&record(&[&[]])).is_err());
}

proptest! {
    #[test]
    fn any_record_parses_or_fails(mut record in proptest::collection::vec(any::<u8>(), 0..200), real: bool) {
        if real {
            // Damage a real one, so that the deep paths are reached.
            let mut good = bytes(HIGH);
            for pair in record.as_chunks::<2>().0.iter().take(4) {
                let at = usize::from(pair[0]) % good.len();
                good[at] = pair[1];
            }
            record = good;
        }
        if let Ok(config) = parse(&record) {
            let again = parse(&config.record).unwrap();
            prop_assert_eq!(&again.record, &config.record);
            prop_assert_eq!(again.length_size, 4);
        }
    }

    #[test]
    fn any_access_unit_parses_or_fails(payload in proptest::collection::vec(any::<u8>(), 0..200), size in 0usize..3) {
        let payload = Bytes::from(payload);
        let _ = is_key(&payload);
        if let Ok((clean, seen)) = Framing::Lengths([1, 2, 4][size]).clean(AVC, &payload) {
            prop_assert!(clean.len() <= payload.len() * 5 / 2 + 4);
            prop_assert_eq!(AccessUnit::inspect(AVC, &clean).unwrap(), seen);
            prop_assert!(nal_units(&clean, 4).all(|nal| nal.is_ok_and(|nal| !nal.is_empty())));
        }
    }
}
