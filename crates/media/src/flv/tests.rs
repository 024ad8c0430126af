//! Tag bodies as publishers send them, and streams as viewers read them.

use bytes::{BufMut, Bytes, BytesMut};
use proptest::prelude::*;

use super::reader::{Reader, Tag};
use super::writer::{self, TagForm};
use super::{Body, TagKind, audio, video};
use crate::amf0::{self, Amf0};
use crate::clip;
use crate::codec::nal::{Framing, NalCodec};
use crate::codec::{Codec, avc};
use crate::error::Error;
use crate::frame::Frame;
use crate::manifest::Config;
use crate::track::{Params, Track, TrackId};

fn body(parts: &[&[u8]]) -> Bytes {
    Bytes::from(parts.concat())
}

fn video_of(parts: &[&[u8]]) -> Body {
    video::parse(&body(parts)).unwrap()
}

fn audio_of(parts: &[&[u8]]) -> Body {
    audio::parse(&body(parts)).unwrap()
}

fn avc_frame(key_flag: bool, cts_ms: i32, payload: &'static [u8]) -> Body {
    Body::Frame { codec: Codec::Avc, key_flag, cts_ms, payload: Bytes::from_static(payload) }
}

fn config(codec: Codec, config: &'static [u8]) -> Body {
    Body::SequenceHeader { codec, config: Bytes::from_static(config) }
}

#[test]
fn legacy_video() {
    assert_eq!(video_of(&[&[0x17, 0, 0, 0, 0], b"avcC"]), config(Codec::Avc, b"avcC"));
    assert_eq!(video_of(&[&[0x17, 1, 0, 0, 80], b"nalu"]), avc_frame(true, 80, b"nalu"));
    assert_eq!(video_of(&[&[0x27, 1, 0xff, 0xff, 0xd8], b"n"]), avc_frame(false, -40, b"n"));
    assert_eq!(video_of(&[&[0x17, 2, 0, 0, 0]]), Body::EndOfSequence);
    assert_eq!(video_of(&[&[0x27, 1, 0, 0, 0]]), Body::Ignored("an empty frame"));
    assert_eq!(video_of(&[&[0x57, 0]]), Body::Ignored("a video command"));
    assert_eq!(video_of(&[&[0x12, 0]]), Body::Unsupported { codec: "Sorenson H.263" });
    assert_eq!(video_of(&[&[0x1c, 0, 0, 0, 0], b"hvcC"]), config(Codec::Hevc, b"hvcC"));
}

#[test]
fn filled_frame_is_the_same_picture_among_the_same_tags() {
    let tag = |kind: TagKind, body: &[u8]| {
        let len = body.len() as u32;
        [&[kind as u8][..], &len.to_be_bytes()[1..], &[0; 7], body, &(len + 11).to_be_bytes()]
            .concat()
    };
    let sound = tag(TagKind::Audio, &[0xaf, 1, 0x21]);
    let avc = (NalCodec::Avc, &[0x17, 1, 0, 0, 0], [0, 0, 0, 3, 0x65, 0x88, 0x80]);
    let hevc = (NalCodec::Hevc, b"\x93hvc1", [0, 0, 0, 3, 0x26, 1, 0x80]);
    for (codec, header, unit) in [avc, hevc] {
        let (picture, mut out) = (tag(TagKind::Video, &body(&[header, &unit])), BytesMut::new());
        assert!(!writer::write_filled(&mut out, &sound, codec, 1_000) && out.is_empty());
        assert!(writer::write_filled(&mut out, &body(&[&sound, &picture, &picture]), codec, 1_000));
        let filled = &out[sound.len() + 11..out.len() - picture.len() - 4];
        assert_eq!(out, body(&[&sound, &tag(TagKind::Video, filled), &picture]));
        let Body::Frame { payload, .. } = video_of(&[filled]) else { panic!("no frame") };
        assert!(payload.len() > 1_000);
        assert_eq!(Framing::default().clean(codec, &payload).unwrap().0, unit[..]);
    }
}

#[test]
fn enhanced_video_equals_legacy_video() {
    assert_eq!(video_of(&[&[0x90], b"avc1avcC"]), config(Codec::Avc, b"avcC"));
    assert_eq!(video_of(&[&[0x91], b"avc1", &[0, 0, 80], b"nalu"]), avc_frame(true, 80, b"nalu"));
    assert_eq!(video_of(&[&[0xa3], b"avc1nalu"]), avc_frame(false, 0, b"nalu"));
    assert_eq!(video_of(&[&[0x92], b"avc1"]), Body::EndOfSequence);
    assert_eq!(video_of(&[&[0x90], b"hvc1hvcC"]), config(Codec::Hevc, b"hvcC"));
    assert_eq!(video_of(&[&[0x90], b"av01av1C"]), config(Codec::Av1, b"av1C"));
    assert_eq!(video_of(&[&[0x90], b"vvc1"]), Body::Unsupported { codec: "h266" });
    assert_eq!(
        video_of(&[&[0xd4], b"hvc1", &[2, 0, 9], b"colorInfo"]),
        Body::Ignored("video metadata")
    );
    assert_eq!(video_of(&[&[0xd0, 0]]), Body::Ignored("a video command"));
    assert_eq!(video_of(&[&[0x98], b"avc1"]), Body::Ignored("a reserved video packet type"));
}

#[test]
fn mod_ex_prefixes_are_skipped() {
    // Nanosecond offset of three bytes, then coded frames without composition time.
    let with_prefix: &[&[u8]] = &[&[0x97, 2, 0, 1, 2, 0x03], b"avc1nalu"];
    assert_eq!(video_of(with_prefix), avc_frame(true, 0, b"nalu"));
    // 255 announces a 16-bit size.
    let long = [&[0x97, 255, 1, 0][..], &[9; 257], &[0x00], b"avc1avcC"].concat();
    assert_eq!(video::parse(&Bytes::from(long)).unwrap(), config(Codec::Avc, b"avcC"));
    let audio: &[&[u8]] = &[&[0x97, 0, 7, 0x07, 0, 7, 0x01], b"mp4aframe"];
    assert!(matches!(audio_of(audio), Body::Frame { codec: Codec::Aac, .. }));
    assert!(matches!(
        video::parse(&body(&[&[0x97, 255, 0xff, 0xff, 1]])),
        Err(Error::Truncated { .. })
    ));
}

#[test]
fn first_of_multiple_tracks_is_used() {
    // One track, number 1, as ffmpeg sends a second H.264 track.
    assert_eq!(
        video_of(&[&[0x96, 0x00], b"avc1", &[1], b"avcC"]),
        Body::Ignored("tracks other than 0")
    );
    assert_eq!(video_of(&[&[0x96, 0x00], b"avc1", &[0], b"avcC"]), config(Codec::Avc, b"avcC"));
    // Many tracks of one codec.
    let many: &[&[u8]] =
        &[&[0x96, 0x13], b"avc1", &[1, 0, 0, 3], b"abc", &[0, 0, 0, 4], b"nalu", &[2, 0, 0, 0]];
    assert_eq!(video_of(many), avc_frame(true, 0, b"nalu"));
    // Many tracks, many codecs.
    let mixed: &[&[u8]] =
        &[&[0x96, 0x20], b"av01", &[1, 0, 0, 1], b"x", b"avc1", &[0, 0, 0, 4], b"avcC"];
    assert_eq!(video_of(mixed), config(Codec::Avc, b"avcC"));
    assert_eq!(
        audio_of(&[&[0x95, 0x00], b"mp4a", &[1], b"asc"]),
        Body::Ignored("tracks other than 0")
    );
    for bad in [&[0x96, 0x36][..], &[0x96, 0x17], &[0x96, 0x33]] {
        assert!(matches!(video::parse(&body(&[bad])), Err(Error::Invalid { .. })), "{bad:x?}");
    }
    // A track's size past the end of the message.
    let cut: &[&[u8]] = &[&[0x96, 0x13], b"avc1", &[0, 0xff, 0xff, 0xff], b"abc"];
    assert_eq!(video::parse(&body(cut)), Err(Error::Truncated { what: "enhanced video tag" }));
}

#[test]
fn empty_configurations_are_ignored() {
    let empty = Body::Ignored("an empty configuration");
    for found in [
        video_of(&[&[0x17, 0, 0, 0, 0]]),
        video_of(&[&[0x90], b"avc1"]),
        audio_of(&[&[0xaf, 0]]),
        audio_of(&[&[0x90], b"mp4a"]),
    ] {
        assert_eq!(found, empty);
    }
}

#[test]
fn sequence_end_needs_no_composition_time() {
    assert_eq!(video_of(&[&[0x17, 2]]), Body::EndOfSequence);
}

#[test]
fn audio_bodies() {
    assert_eq!(audio_of(&[]), Body::Ignored("silence"));
    assert_eq!(audio_of(&[&[0xaf, 0, 0x12, 0x10]]), config(Codec::Aac, &[0x12, 0x10]));
    let frame = Body::Frame {
        codec: Codec::Aac,
        key_flag: true,
        cts_ms: 0,
        payload: Bytes::from_static(b"raw"),
    };
    assert_eq!(audio_of(&[&[0xaf, 1], b"raw"]), frame);
    assert_eq!(audio_of(&[&[0x91], b"mp4araw"]), frame);
    assert_eq!(audio_of(&[&[0x90], b"mp4a", &[0x12, 0x10]]), config(Codec::Aac, &[0x12, 0x10]));
    assert_eq!(
        audio_of(&[&[0x94], b"Opus", &[1, 1, 0, 0, 0, 4]]),
        Body::Ignored("a multichannel layout")
    );
    assert_eq!(audio_of(&[&[0x90], b"Opushead"]), config(Codec::Opus, b"head"));
    assert_eq!(audio_of(&[&[0x90], b"ec-3"]), Body::Ignored("an empty configuration"));
    assert_eq!(audio_of(&[&[0x2f, 0xff]]), Body::frame(Codec::Mp3, true, 0, vec![0xff].into()));
    assert_eq!(audio_of(&[&[0x73, 0xd5]]), Body::Unsupported { codec: "G.711 A-law" }, "stereo");
    assert_eq!(audio_of(&[&[0xb2, 0]]), Body::Unsupported { codec: "Speex" });
    assert_eq!(audio_of(&[&[0x92], b"mp4a"]), Body::EndOfSequence);
    assert!(matches!(audio::parse(&body(&[&[0xaf]])), Err(Error::Truncated { .. })));
    assert!(matches!(audio::parse(&body(&[&[0xaf, 7]])), Err(Error::Invalid { .. })));
}

#[test]
fn payloads_are_not_copied() {
    let message = body(&[&[0x17, 1, 0, 0, 0], &[7; 100]]);
    let Body::Frame { payload, .. } = video::parse(&message).unwrap() else { panic!() };
    assert_eq!(payload.as_ptr(), message[5..].as_ptr());
}

/// Reads all tags of a stream.
fn tags(stream: &[u8]) -> Vec<Tag> {
    let mut reader = Reader::new();
    let mut tags = Vec::new();
    for piece in stream.chunks(7) {
        reader.push(piece);
        while let Some(tag) = reader.next_tag().unwrap() {
            tags.push(tag);
        }
    }
    tags
}

fn written(config: &Config, frames: &[Frame]) -> Bytes {
    let len = TagForm::default().preamble_len(config, Some(29_970))
        + frames
            .iter()
            .map(|f| TagForm::default().tag_len(config.track(f.track).unwrap(), f))
            .sum::<usize>();
    let mut out = BytesMut::with_capacity(len);
    let buffer = out.as_ptr();
    TagForm::default().write_preamble(&mut out, config, Some(29_970), 5).unwrap();
    for frame in frames {
        TagForm::default().write_tag(&mut out, config.track(frame.track).unwrap(), frame).unwrap();
    }
    assert_eq!((out.len(), out.as_ptr()), (len, buffer), "sized up front, never moved");
    out.freeze()
}

/// Codecs of video and audio that are not in the clip, in each of their forms, with the head of a key frame's body.
const OTHER_CODECS: [(TagForm, Codec, &[u8]); 8] = [
    (TagForm::FourCc, Codec::Hevc, b"\x91hvc1\0\0\x28"),
    (TagForm::HevcAsCodec12, Codec::Hevc, b"\x1c\x01\0\0\x28"),
    (TagForm::FourCc, Codec::Av1, b"\x91av01"),
    (TagForm::FourCc, Codec::Vp9, b"\x91vp09"),
    (TagForm::FourCc, Codec::Opus, b"\x91Opus"),
    (TagForm::FourCc, Codec::Flac, b"\x91fLaC"),
    (TagForm::FourCc, Codec::Ac3, b"\x91ac-3"),
    (TagForm::FourCc, Codec::Eac3, b"\x91ec-3"),
];

#[test]
fn other_codecs_round_trip() {
    for (form, codec, head) in OTHER_CODECS {
        let is_video = codec.is_video();
        let id = if is_video { TrackId::Video } else { TrackId::Audio };
        let params = Params::Video { width: 2, height: 2 };
        let record = Bytes::from_static(b"record");
        let track = Track { id, codec, timescale: 90_000, config: record, params };
        let config = Config { id: 1, tracks: vec![track] };
        // Only H.265 has a composition time: 40 ms.
        let cts = if codec == Codec::Hevc { 3_600 } else { 0 };
        let payload = Bytes::from_static(b"coded");
        let frame = Frame { track: id, dts: 9_000, cts, key: true, payload: payload.clone() };
        let track = &config.tracks[0];
        let mut out = BytesMut::from(&b"FLV\x01\x05\0\0\0\x09\0\0\0\0"[..]);
        let len = form.sequence_headers_len(&config) + form.tag_len(track, &frame) + out.len();
        form.write_sequence_headers(&mut out, &config, 100).unwrap();
        form.write_tag(&mut out, track, &frame).unwrap();
        assert_eq!(out.len(), len, "{codec:?}");
        let tags = tags(&out);
        let parse = if is_video { video::parse } else { audio::parse };
        let header = match codec {
            Codec::Ac3 | Codec::Eac3 => Body::Ignored("an empty configuration"),
            Codec::Flac => self::config(codec, b"fLaC\x80\0\0\x22record"),
            _ => self::config(codec, b"record"),
        };
        assert_eq!(parse(&tags[0].body).unwrap(), header, "{codec:?}");
        assert_eq!(tags[1].body, [head, b"coded"].concat(), "{codec:?}");
        let cts_ms = cts / 90;
        let read = Body::Frame { codec, key_flag: true, cts_ms, payload };
        assert_eq!(parse(&tags[1].body).unwrap(), read, "{codec:?}");
    }
}

#[test]
fn tags_round_trip() {
    let (config, frames) = clip::clip();
    let stream = written(&config, &frames);
    assert_eq!(&stream[..13], b"FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00");
    let tags = tags(&stream);
    let times: Vec<_> = tags[..3].iter().map(|t| t.timestamp_ms).collect();
    assert_eq!(times, [0, 5, 5], "metadata at 0, configurations at the first media time");
    let headers: Vec<_> = tags[1..3].iter().map(|t| (t.kind, t.body[0], t.body[1])).collect();
    assert_eq!(headers, [(TagKind::Video, 0x17, 0), (TagKind::Audio, 0xaf, 0)]);
    for (tag, frame) in tags[3..].iter().zip(&frames) {
        let track = config.track(frame.track).unwrap();
        assert_eq!(tag.timestamp_ms, writer::timestamp_ms(track, frame.dts));
        let parsed = match frame.track {
            TrackId::Video => video::parse(&tag.body),
            TrackId::Audio => audio::parse(&tag.body),
        };
        let Body::Frame { key_flag, cts_ms, payload, .. } = parsed.unwrap() else { panic!() };
        assert_eq!((key_flag, payload), (frame.key, frame.payload.clone()));
        assert!((i64::from(cts_ms) * 90 - i64::from(frame.cts)).abs() < 90);
    }
    assert_eq!(tags.len(), frames.len() + 3);
}

#[test]
fn metadata_matches_the_tracks() {
    for (track, flags) in [(TrackId::Video, 1), (TrackId::Audio, 4)] {
        let (config, _) = clip::only(track);
        let stream = written(&config, &[]);
        assert_eq!(stream[4], flags);
        let tags = tags(&stream);
        assert_eq!(tags.len(), 2, "metadata and one sequence header");
        let values = amf0::read_all(&tags[0].body).unwrap();
        assert_eq!(values[0].as_str(), Some("onMetaData"));
        let has = |name: &str| values[1].get(name).cloned();
        assert_eq!(has("hasVideo"), Some(Amf0::Boolean(track == TrackId::Video)));
        assert_eq!(has("hasAudio"), Some(Amf0::Boolean(track == TrackId::Audio)));
        assert_eq!(has("width").is_some(), track == TrackId::Video);
        assert_eq!(has("duration"), None);
        if track == TrackId::Video {
            assert_eq!(has("framerate"), Some(Amf0::Number(29.97)));
            assert_eq!(has("videocodecid"), Some(Amf0::Number(7.0)));
        } else {
            assert_eq!(has("audiosamplerate"), Some(Amf0::Number(48_000.0)));
        }
    }
}

#[test]
fn long_running_streams_keep_their_times() {
    let (config, _) = clip::clip();
    let track = config.track(TrackId::Video).unwrap();
    let tag_at = |ms: u64, cts: i32| {
        let frame =
            Frame { track: TrackId::Video, dts: ms * 90, cts, key: true, payload: clip::blank(3) };
        let mut out = BytesMut::new();
        out.put_slice(b"FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00");
        TagForm::default().write_tag(&mut out, track, &frame).unwrap();
        tags(&out).remove(0)
    };
    for ms in [0, 1 << 24, (1 << 31) + 7, (1 << 32) - 1] {
        assert_eq!(u64::from(tag_at(ms, 0).timestamp_ms), ms);
    }
    assert_eq!(tag_at((1 << 32) + 40, 0).timestamp_ms, 40, "the format's own wrap");
    let cts = |ticks| match video::parse(&tag_at(1000, ticks).body).unwrap() {
        Body::Frame { cts_ms, .. } => cts_ms,
        other => panic!("{other:?}"),
    };
    assert_eq!((cts(7200), cts(-3600)), (80, -40));
    assert_eq!(cts(i32::MAX), 0x7f_ffff, "what 24 bits cannot say is said as nearly as they can");
}

#[test]
fn times_are_rounded() {
    let track = |timescale| Track { timescale, ..clip::clip().0.tracks[0].clone() };
    // 30 fps: 33.3, 66.7, 100.
    let times: Vec<_> =
        [3000, 6000, 9000].map(|t| writer::timestamp_ms(&track(90_000), t)).to_vec();
    assert_eq!(times, [33, 67, 100]);
    assert_eq!(writer::timestamp_ms(&track(44_100), 1024), 23);
    let _ = writer::timestamp_ms(&track(1), u64::MAX); // does not overflow
}

#[test]
fn oversized_tag_body_is_rejected() {
    let (config, _) = clip::clip();
    let frame = Frame {
        track: TrackId::Video,
        dts: 0,
        cts: 0,
        key: true,
        payload: clip::blank(super::MAX_BODY_BYTES - 4),
    };
    let mut out = BytesMut::new();
    let error = TagForm::default().write_tag(&mut out, &config.tracks[0], &frame).unwrap_err();
    assert_eq!((error.reason(), out.len()), ("too_large", 0));
}

#[test]
fn invalid_flv_streams_are_rejected() {
    let refuse = |bytes: &[u8]| {
        let mut reader = Reader::new();
        reader.push(bytes);
        loop {
            match reader.next_tag() {
                Ok(Some(_)) => {}
                Ok(None) => return None,
                Err(error) => return Some(error.to_string()),
            }
        }
    };
    assert_eq!(refuse(clip::FLV), None);
    assert!(refuse(b"GET / HTTP/1.1\r\n").unwrap().contains("no FLV"));
    let mut wrong = clip::FLV.to_vec();
    wrong[13] = 7;
    assert!(refuse(&wrong).unwrap().contains("tag type 7"));
    wrong[13] = 9;
    wrong[14] = 0xff;
    assert!(refuse(&wrong).unwrap().contains("over the limit"));
    let mut wrong = clip::FLV.to_vec();
    let size = u32::from_be_bytes([0, wrong[14], wrong[15], wrong[16]]) as usize;
    wrong[13 + 11 + size] = 1;
    assert!(refuse(&wrong).unwrap().contains("previous tag size"));
}

proptest! {
    #[test]
    fn any_body_parses_or_fails(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
        let message = Bytes::from(bytes);
        for parsed in [video::parse(&message), audio::parse(&message)] {
            if let Ok(Body::Frame { payload, .. }) = parsed {
                prop_assert!(!payload.is_empty());
                let _ = avc::is_key(&payload);
            }
        }
    }
}
