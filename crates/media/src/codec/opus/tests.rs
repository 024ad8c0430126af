//! Headers of ffmpeg, packets of all lengths, and silence.

use super::*;

/// By libopus through ffmpeg: mono, 312 samples to skip.
const MONO: [u8; HEADER_BYTES] = *b"OpusHead\x01\x01\x38\x01\x80\xbb\0\0\0\0\0";

fn params(channels: u8, frame_samples: u16) -> Params {
    Params::Audio { sample_rate: 48_000, channels, frame_samples }
}

#[test]
fn header_and_first_packet_make_the_track() {
    let made = track(Some(&MONO), &[0xf8, 0x72]).unwrap();
    assert_eq!((made.params, &made.config[..]), (params(1, 960), &MONO[..]));
    let bare = track(None, &[0xfc, 0x72]).unwrap();
    assert_eq!(bare.params, params(2, 960));
    assert_eq!(track(Some(&bare.config), &[0xfc]).unwrap(), bare);
}

#[test]
fn bad_headers_are_rejected() {
    let with = |at: usize, value: u8| {
        let mut header = MONO;
        header[at] = value;
        track(Some(&header), &[0xf8]).is_err()
    };
    assert!(with(0, b'o') && with(8, 0x10) && with(9, 0) && with(9, 3));
    assert!(track(Some(&MONO[..18]), &[0xf8]).is_err());
    let surround = |table: &[u8]| {
        let mut header = MONO;
        (header[9], header[18]) = (3, 1);
        track(Some(&[&header[..], table].concat()), &[0xf8])
    };
    assert_eq!(surround(&[2, 1, 0, 2, 1]).unwrap().params, params(3, 960));
    for table in [&[2, 1, 0, 2][..], &[0, 0, 0, 2, 1], &[1, 2, 0, 2, 1], &[2, 1, 0, 2, 3]] {
        assert!(surround(table).is_err(), "{table:?}");
    }
}

#[test]
fn packet_lengths_follow_the_first_bytes() {
    for (packet, expected) in [
        (&[0x18][..], 2_880), // SILK, 60 ms
        (&[0x68], 960),       // hybrid, 20 ms
        (&[0xe0], 120),       // CELT, 2.5 ms
        (&[0xf9], 1_920),     // two frames
        (&[0xfb, 6], 5_760),  // six
    ] {
        assert_eq!(samples(packet), Ok(expected), "{packet:02x?}");
    }
    assert!(samples(&[]).is_err() && samples(&[0xfb]).is_err());
    assert!(samples(&[0xfb, 0]).is_err() && samples(&[0xfb, 7]).is_err());
    assert!(samples(&[0x1b, 23]).is_err(), "23 frames of 60 ms are over 16 bits");
}

#[test]
fn silence_lasts_as_long_as_a_packet() {
    for length in [120, 240, 480, 960, 1_920, 2_880, 5_760] {
        for channels in [1, 2] {
            let packet = silence(channels, length).unwrap();
            let made = track(None, &packet).unwrap();
            assert_eq!(made.params, params(channels, length));
        }
    }
    assert_eq!(silence(6, 960), None);
    assert_eq!(silence(2, 1_000), None);
}
