//! Headers and frames of real encoders.

use proptest::prelude::*;

use super::*;

/// By libaom and SVT-AV1: 320x180, 30 fps.
const AOM: [u8; 13] = [0x0a, 0x0b, 0, 0, 0, 4, 0x3c, 0xfe, 0xcc, 0xda, 0xf9, 0, 0x40];
const SVT: [u8; 13] = [0x0a, 0x0b, 2, 0, 0, 5, 0x21, 0xe7, 0xf6, 0x62, 0x57, 0xc8, 0x02];

const DELIMITER: [u8; 2] = [0x12, 0];
/// OBUs of a key frame, of another one, and of one that was decoded before.
const KEY: [u8; 5] = [0x32, 3, 0x10, 1, 2];
const INTER: [u8; 5] = [0x32, 3, 0x30, 1, 2];
const SHOWN: [u8; 4] = [0x1a, 2, 0xe8, 0];

fn read(obus: &[&[u8]]) -> Frame {
    frame(&obus.concat().into()).unwrap()
}

#[test]
fn key_frames_bring_their_configuration() {
    for header in [AOM, SVT] {
        let Frame { payload, track } = read(&[&DELIMITER, &header, &KEY]);
        assert_eq!(payload, [&header[..], &KEY].concat());
        let track = track.unwrap();
        assert_eq!(track.params, Params::Video { width: 320, height: 180 });
        assert_eq!(track.config, [&[0x81, 0, 0x0c, 0], &header[..]].concat());
        assert_eq!(rfc6381(&track.config).unwrap(), "av01.0.00M.08");
        assert_eq!(parse(&track.config).unwrap(), Some(track));
    }
    assert_eq!(parse(&[0x81, 0, 0x0c, 0]), Ok(None), "the key frame will say");
    assert!(parse(&[1, 0, 0x0c, 0]).is_err());
}

#[test]
fn other_frames_have_none() {
    for obus in [&[&DELIMITER[..], &INTER][..], &[&DELIMITER, &SHOWN], &[&KEY]] {
        assert_eq!(read(obus).track, None, "{obus:02x?}");
    }
}

#[test]
fn what_mp4_leaves_out_is_cut() {
    let padding = [0x7a, 1, 0];
    assert_eq!(read(&[&DELIMITER, &INTER]).payload, INTER[..]);
    assert_eq!(read(&[&DELIMITER, &AOM, &padding, &KEY]).payload, [&AOM[..], &KEY].concat());
    assert_eq!(read(&[&INTER, &padding]).payload, INTER[..]);
}

#[test]
fn faults_are_named() {
    let fault = |bytes: &'static [u8]| frame(&Bytes::from_static(bytes)).unwrap_err().to_string();
    assert_eq!(fault(&[0x32, 9, 0]), "AV1 temporal unit: truncated");
    assert_eq!(fault(&[0xb2, 0]), "AV1 temporal unit: the forbidden bit is set");
    assert_eq!(fault(&DELIMITER), "AV1 temporal unit: has no frame");
}

proptest! {
    #[test]
    fn any_bytes_are_survived(bytes: Vec<u8>, at in 2usize..13, value: u8) {
        let _ = frame(&bytes.into());
        let mut header = AOM;
        header[at] = value;
        if let Ok(Some(track)) = frame(&[&header[..], &KEY].concat().into()).map(|f| f.track) {
            prop_assert!(rfc6381(&track.config).is_ok());
        }
    }
}
