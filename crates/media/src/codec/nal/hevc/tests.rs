//! Records and frames of real encoders, and what a hostile one may send.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::codec::nal::samples::{bytes, unit};
use crate::codec::nal::{AccessUnit, Framing};

const HEVC: NalCodec = NalCodec::Hevc;

/// By libx265 through ffmpeg's FLV muxer: 320x180, 8 bits, 4:2:0.
const MAIN: &str = "0101600000009000000000003cf000fcfdf8f800000f03200001001840010c01ffff016000000300900000\
                    03000003003c959409210001002b42010101600000030090000003000003003ca00a080c1f3e595952930bc0\
                    5a020000030002000003003c1022000100064401c073c189";
/// The same with 10 bits, 4:2:2 and HDR10 metadata.
const HDR_422: &str = "0104080000009d08000000003cf000fcfefafa00000f04200001001740010c01ffff0408000003009d08\
                       00000300003c959409210001002b4201010408000003009d0800000300003cb00a080c1f1ad965654a4c2f01\
                       6808000003000800000300f04022000100064401c073c18927000200094e01900403e8019080001e4e018918\
                       33c286c41d4c0bb884d03e803d13404200989680000003000180";

#[test]
fn real_records_are_read() {
    for (hex, name, rare_format, arrays) in [
        (MAIN, "hvc1.1.6.L60.90", None, vec![0xa0, 0xa1, 0xa2]),
        (HDR_422, "hvc1.4.10.L60.9d.8", Some(RareFormat::Yuv422), vec![0xa0, 0xa1, 0xa2, 39]),
    ] {
        let config = parse(&bytes(hex)).unwrap();
        assert_eq!((config.width, config.height, config.length_size), (320, 180, 4), "{name}");
        assert_eq!(rfc6381(&config.record).unwrap(), name);
        assert_eq!(config.rare_format, rare_format);
        assert_eq!(&config.record[..13], &bytes(hex)[..13], "{name}: the SPS says the same");
        assert_eq!(parse(&config.record).unwrap(), config, "{name}: a normalised record is one");
        let mut found = Vec::new();
        let mut rest = &config.record[HEADER_BYTES + 1..];
        while let [head, _, count, after @ ..] = rest {
            found.push(*head);
            rest = after;
            for _ in 0..*count {
                rest = &rest[2 + usize::from(rest[1])..];
            }
        }
        assert_eq!(found, arrays, "{name}: parameter sets are complete, as hvc1 asks for");
    }
}

#[test]
fn text_of_the_encoder_is_left_out() {
    let mut record = bytes(MAIN);
    record[HEADER_BYTES] += 1;
    record.extend([39, 0, 1, 0, 4, 0x4e, 0x01, 5, 0x80]);
    assert_eq!(parse(&record).unwrap(), parse(&bytes(MAIN)).unwrap());
}

#[test]
fn parameter_sets_in_band_make_the_record() {
    let record = bytes(MAIN);
    let known = parse(&record).unwrap();
    let sets = Sets::listed(&record).unwrap();
    let key = unit(&[sets.vps[0], sets.sps[0], sets.pps[0], &[0x26, 1, 0x80]]);
    assert_eq!(HEVC.in_band(&key, None), Ok(Some(known.clone())));
    assert_eq!(HEVC.in_band(&key, Some(&known)), Ok(None), "nothing new");
    assert!(HEVC.in_band(&unit(&[sets.sps[0]]), None).is_err(), "no PPS");
    let other = [sets.pps[0], &[1]].concat();
    let changed = HEVC.in_band(&unit(&[&other]), Some(&known)).unwrap().unwrap();
    assert_eq!(Sets::listed(&changed.record).unwrap().pps, [&other[..]]);
}

#[test]
fn access_units_are_classified() {
    let inspect = |nals: &[&[u8]]| AccessUnit::inspect(HEVC, &unit(nals)).unwrap();
    for (nal, is_key, continues) in [
        ([0x26, 1, 0x80], true, false),  // IDR_W_RADL
        ([0x2a, 1, 0x80], true, false),  // CRA
        ([0x02, 1, 0xd0], false, false), // TRAIL_R
        ([0x02, 1, 0x50], false, true),  // its second slice
    ] {
        let found = inspect(&[&[0x46, 1, 0x10], &nal]);
        assert_eq!((found.is_key(), found.continues_picture()), (is_key, continues), "{nal:02x?}");
        assert!(found.has_picture() && !found.has_parameter_sets());
    }
    assert!(inspect(&[&[0x40, 1, 0x0c]]).has_parameter_sets());
    // Start codes and filler, as with H.264.
    let filler = [0, 0, 0, 1, 0x4c, 1, 0xff, 0, 0, 1, 0x26, 1, 0x80];
    let (clean, _) = Framing::default().clean(HEVC, &Bytes::copy_from_slice(&filler)).unwrap();
    assert_eq!(clean, unit(&[&[0x26, 1, 0x80]]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]
    #[test]
    fn damaged_records_never_panic(at in 0usize..150, value: u8, cut in 0usize..180) {
        for hex in [MAIN, HDR_422] {
            let mut record = bytes(hex);
            let at = at % record.len();
            record[at] = value;
            record.truncate(cut.max(1));
            if let Ok(config) = parse(&record) {
                prop_assert!(config.width > 0 && config.height > 0);
                prop_assert!(rfc6381(&config.record).is_ok());
                prop_assert!(parse(&config.record).is_ok());
            }
        }
    }
}
