//! Selection of the source's video frames that a transcoder decodes. Pure.

use bytes::Bytes;
use media::codec::avc::SkipFrames;
use media::frame::Frame;

/// The frames so far, in decode order.
#[derive(Debug, Default)]
pub(crate) struct Input {
    /// Payload and presentation time of the last key frame.
    key: Option<(Bytes, u64)>,
    /// The frames that the home would put behind it, as long as they match.
    skips: Option<SkipFrames>,
}

impl Input {
    /// Whether the next frame is decoded.
    pub(crate) fn takes(&mut self, frame: &Frame) -> bool {
        let pts = frame.dts.saturating_add_signed(frame.cts.into());
        if frame.key {
            self.skips = SkipFrames::after(&frame.payload);
            // A frame that the home holds: decoders of HEVC drop such repeats, which would look like a hang.
            if self.key.as_ref().is_some_and(|(key, _)| key.as_ptr() == frame.payload.as_ptr()) {
                return false;
            }
            self.key = Some((frame.payload.clone(), pts));
        } else if self.skips.as_mut().and_then(Iterator::next).as_ref() == Some(&frame.payload) {
            // Without their held key frame, they would disturb the decoder's order of pictures.
            return false;
        } else {
            self.skips = None;
        }
        // Leading pictures of an open GOP would return before their key frame, and take its place.
        self.key.as_ref().is_some_and(|(_, key_pts)| pts >= *key_pts)
    }
}

#[cfg(test)]
mod tests {
    use media::track::TrackId;

    use super::*;

    /// SPS, PPS and IDR slice of a black 16×16 frame by x264.
    const KEY: &[u8] = b"\0\0\0\x17\x67\x64\x00\x0a\xac\xd9\x5e\xc0\x44\x00\x00\x03\x00\x04\x00\x00\x03\x00\xc8\x3c\x48\x96\x58\
        \0\0\0\x06\x68\xeb\xe3\xcb\x22\xc0\0\0\0\x0f\x65\x88\x84\x00\x2b\xff\xfe\xf6\x73\x7c\x0a\x6b\x6d\xb1\x81";

    #[test]
    fn only_the_publishers_frames_are_decoded() {
        let (key, other) = (Bytes::from_static(KEY), Bytes::from_static(b"\0\0\0\x02\x41\x9a"));
        let skips: Vec<_> = SkipFrames::after(&key).unwrap().take(2).collect();
        let mut input = Input::default();
        for (what, dts, cts, payload, expected) in [
            ("before a key frame", 1, 0, &other, false),
            ("a key frame", 2, 2, &key, true),
            ("its leading picture", 3, 0, &other, false),
            ("a later frame", 4, 1, &other, true),
            ("the held key frame", 5, 2, &key, false),
            ("a skip frame", 6, 2, &skips[0], false),
            ("the next one", 7, 2, &skips[1], false),
            ("the same key frame from the publisher", 8, 2, &Bytes::copy_from_slice(KEY), true),
        ] {
            let frame = Frame {
                track: TrackId::Video,
                dts,
                cts,
                key: payload == KEY,
                payload: payload.clone(),
            };
            assert_eq!(input.takes(&frame), expected, "{what}");
        }
    }
}
