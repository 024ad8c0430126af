//! Frames of libvpx, and damaged ones.

use proptest::prelude::*;

use super::*;

/// The head of a key frame of 320x180, and of the frame after it.
const KEY: [u8; 10] = [0x82, 0x49, 0x83, 0x42, 0, 0x13, 0xf0, 0x0b, 0x36, 0x06];
const INTER: [u8; 4] = [0x86, 0, 0x40, 0x92];
const RECORD_OF_KEY: [u8; RECORD_BYTES] = [1, 0, 0, 0, 0, 11, 0x82, 2, 2, 2, 0, 0];

#[test]
fn key_frames_tell_the_size() {
    let track = frame(&Bytes::from_static(&KEY), Some(&RECORD_OF_KEY)).unwrap().track.unwrap();
    assert_eq!(track.params, Params::Video { width: 320, height: 180 });
    assert_eq!(track.config, RECORD_OF_KEY[..]);
    assert_eq!(rfc6381(&track.config).unwrap(), "vp09.00.11.08");
    assert_eq!(frame(&Bytes::from_static(&INTER), None).unwrap().track, None);
    let bare = frame(&Bytes::from_static(&KEY), None).unwrap().track.unwrap();
    assert_eq!(rfc6381(&bare.config).unwrap(), "vp09.00.10.08");
}

#[test]
fn faults_are_named() {
    let fault = |bytes: &'static [u8]| frame(&Bytes::from_static(bytes), None).unwrap_err();
    assert_eq!(fault(&KEY[..7]), Error::Truncated { what: HEADER });
    let marker = "VP9 frame header: does not begin with the frame marker";
    assert_eq!(fault(&[0x12, 0]).to_string(), marker);
}

proptest! {
    #[test]
    fn any_bytes_are_survived(bytes: Vec<u8>, record: Vec<u8>) {
        let _ = frame(&bytes.into(), Some(&record));
        let track = frame(&Bytes::from_static(&KEY), Some(&record)).unwrap().track.unwrap();
        prop_assert_eq!(track.config.len(), RECORD_BYTES);
    }
}
