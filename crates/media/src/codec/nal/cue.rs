//! Cues: an application's own SEI messages, and AMF data that travels through the cluster as such a message.
//!
//! As part of a video frame, AMF data shares its replication, failover and recording.

use bytes::{BufMut as _, Bytes};

use super::{NalCodec, nal_units};

/// `user_data_unregistered`, whose payload begins with a UUID (H.264, D.1.7).
const USER_DATA: usize = 5;

/// The UUID of AMF data, `8c1f5d3e-74a9-4b62-9e07-d2a6c41b53f8`. The body of an FLV script tag follows it.
const AMF_UUID: &[u8; 16] = b"\x8c\x1f\x5d\x3e\x74\xa9\x4b\x62\x9e\x07\xd2\xa6\xc4\x1b\x53\xf8";

/// The version notes of x264 and x265 after their UUIDs. Decoders work around the faults of the encoder named there.
const ENCODER_NOTES: [&[u8]; 2] = [b"x264 ", b"x265 "];

/// An SEI message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cue {
    kind: usize,
    payload: Vec<u8>,
}

impl Cue {
    /// The cue that carries the body of an FLV script tag.
    #[must_use]
    pub fn of_amf(body: &[u8]) -> Self {
        Self { kind: USER_DATA, payload: [AMF_UUID, body].concat() }
    }

    /// Whether it is user data, or of a reserved type that live-streaming SDKs use.
    fn is_private(&self) -> bool {
        let text = self.payload.get(AMF_UUID.len()..).unwrap_or_default();
        match self.kind {
            USER_DATA => !ENCODER_NOTES.iter().any(|note| text.starts_with(note)),
            kind => matches!(kind, 100 | 240..),
        }
    }

    /// Appends it as a NAL unit with a four-byte length.
    fn write(&self, codec: NalCodec, out: &mut Vec<u8>) {
        let number =
            |value: usize| std::iter::repeat_n(0xff, value / 255).chain([(value % 255) as u8]);
        let mut nal = match codec {
            NalCodec::Avc => vec![6],
            NalCodec::Hevc => vec![39 << 1, 1],
        };
        let header = number(self.kind).chain(number(self.payload.len()));
        for byte in header.chain(self.payload.iter().copied()).chain([0x80]) {
            if byte <= 3 && nal.ends_with(&[0, 0]) {
                nal.push(3);
            }
            nal.push(byte);
        }
        out.put_u32(nal.len() as u32);
        out.put_slice(&nal);
    }
}

impl NalCodec {
    /// The cues of an access unit.
    #[must_use]
    pub fn cues(self, payload: &[u8]) -> Vec<Cue> {
        let units = nal_units(payload, 4).map_while(Result::ok).filter_map(|nal| self.sei(nal));
        units.flat_map(messages).filter(Cue::is_private).collect()
    }

    /// The access unit with `cues` before its first slice.
    #[must_use]
    pub fn with_cues(self, payload: Bytes, cues: &[Cue]) -> Bytes {
        if cues.is_empty() {
            return payload;
        }
        let at = self.before_slices(&payload).map(|nal| 4 + nal.len()).sum();
        let mut out = payload[..at].to_vec();
        cues.iter().for_each(|cue| cue.write(self, &mut out));
        out.put_slice(&payload[at..]);
        out.into()
    }

    /// The bodies of the script tags in an access unit, and the unit without them; none if it has none.
    pub(crate) fn split_amf(self, payload: &[u8]) -> Option<(Vec<Vec<u8>>, Bytes)> {
        let body = |nal: &[u8]| {
            let sei = self.sei(nal).filter(|sei| is_amf(sei))?;
            Some(messages(sei).first()?.payload.strip_prefix(AMF_UUID)?.to_vec())
        };
        let bodies: Vec<_> = self.before_slices(payload).filter_map(body).collect();
        if bodies.is_empty() {
            return None;
        }
        let mut rest = Vec::with_capacity(payload.len());
        for nal in nal_units(payload, 4).map_while(Result::ok).filter(|nal| body(nal).is_none()) {
            rest.put_u32(nal.len() as u32);
            rest.put_slice(nal);
        }
        Some((bodies, rest.into()))
    }

    pub(super) fn before_slices(self, payload: &[u8]) -> impl Iterator<Item = &[u8]> {
        let is_slice = move |kind: u8| self.picture_types() >> kind & 1 == 1;
        let units = nal_units(payload, 4).map_while(Result::ok);
        units.take_while(move |nal| !self.nal_type(nal).is_some_and(is_slice))
    }
}

/// Whether the first message of an SEI unit is AMF data. Its header and UUID need no escapes, so this reads nothing else.
fn is_amf(mut sei: &[u8]) -> bool {
    number(&mut sei) == Some(USER_DATA) && number(&mut sei).is_some() && sei.starts_with(AMF_UUID)
}

/// The complete messages of an SEI unit after its header (H.264, 7.3.2.3).
fn messages(sei: &[u8]) -> Vec<Cue> {
    let is_escape = |at: usize| at >= 2 && sei[at - 2..=at] == [0, 0, 3];
    let raw: Vec<u8> = (0..sei.len()).filter(|at| !is_escape(*at)).map(|at| sei[at]).collect();
    let mut rest = &raw[..];
    let next = || {
        let (kind, length) = (number(&mut rest)?, number(&mut rest)?);
        Some(Cue { kind, payload: rest.split_off(..length)?.to_vec() })
    };
    std::iter::from_fn(next).take(MAX_MESSAGES).collect()
}

/// Messages that are read of one unit.
const MAX_MESSAGES: usize = 64;

/// A payload type or size: the sum of all bytes up to the first below 255.
fn number(rest: &mut &[u8]) -> Option<usize> {
    let count = rest.iter().position(|byte| *byte != 0xff)?;
    Some(rest.split_off(..=count)?.iter().map(|byte| usize::from(*byte)).sum())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn unit(nals: &[&[u8]]) -> Bytes {
        let framed = nals.iter().map(|nal| [&(nal.len() as u32).to_be_bytes()[..], nal].concat());
        framed.collect::<Vec<_>>().concat().into()
    }

    #[test]
    fn cues_move_from_h265_to_h264_without_other_messages() {
        // Picture timing and a cue in one unit, then the encoder's note.
        let mixed = b"\x4e\x01\x01\x01\x07\xf2\x04\0\0\x03\x01a\x80";
        let note = [&b"\x4e\x01\x05\x15"[..], &[7; 16], b"x265 \x80"].concat();
        let cues = NalCodec::Hevc.cues(&unit(&[mixed, &note, b"\x02\x01\xd0"]));
        let (delimiter, slice) = (b"\x09\xf0", b"\x41\x9a");
        assert_eq!(
            NalCodec::Avc.with_cues(unit(&[delimiter, slice]), &cues),
            unit(&[delimiter, b"\x06\xf2\x04\0\0\x03\x01a\x80", slice])
        );
    }

    proptest! {
        #[test]
        fn amf_data_returns_unchanged(
            body in prop::collection::vec(prop::sample::select(&[0u8, 1, 3, 0xff]), 0..600),
        ) {
            for (codec, slice) in [(NalCodec::Avc, b"\x41\x9a\x01"), (NalCodec::Hevc, b"\x02\x01\xd0")] {
                let frame = unit(&[slice]);
                prop_assert_eq!(codec.split_amf(&frame), None);
                let carried = codec.with_cues(frame.clone(), &[Cue::of_amf(&body)]);
                prop_assert_eq!(codec.split_amf(&carried), Some((vec![body.clone()], frame)));
            }
        }

        #[test]
        fn cues_of_any_unit_can_be_written(sei in prop::collection::vec(any::<u8>(), 0..300)) {
            let cues = NalCodec::Avc.cues(&unit(&[&[&[6], &sei[..]].concat()]));
            let written = NalCodec::Avc.with_cues(unit(&[b"\x41\x9a"]), &cues);
            prop_assert_eq!(NalCodec::Avc.cues(&written), cues);
        }
    }
}
