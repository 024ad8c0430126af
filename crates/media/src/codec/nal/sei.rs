//! Timed data in the SEI messages of clean access units: captions and cues.

use bytes::{BufMut as _, Bytes};

use super::{NalCodec, nal_units};

/// SEI messages that tell how to decode or show a picture: recovery point, frame packing, orientation, mastering
/// display, light level, transfer characteristics and ambient light.
const LASTING_SEI_TYPES: [u8; 7] = [6, 45, 47, 137, 144, 147, 148];

/// ISO/IEC 14496-10, D.1.7.
const UNREGISTERED_USER_DATA: u8 = 5;
/// ISO/IEC 14496-10, D.1.8.
const RECOVERY_POINT: usize = 6;
/// The type and size of a message without payload.
const MIN_MESSAGE_BYTES: usize = 2;
/// An SEI unit with its length, and a recovery point whose `recovery_frame_cnt` is 0. It overrides an earlier one.
const IMMEDIATE_RECOVERY: [u8; 9] = [0, 0, 0, 5, 6, 6, 1, 0xc4, 0x80];

/// Start of caption data in a registered user data message (ATSC A/72 part 1, 6.4.2).
const CAPTION_DATA: &[u8] = b"\xb5\x00\x31GA94\x03";

impl NalCodec {
    /// The messages of a NAL unit, if it is an SEI unit.
    pub(super) fn sei(self, nal: &[u8]) -> Option<&[u8]> {
        match (self, self.nal_type(nal)?) {
            (Self::Avc, 6) => nal.get(1..),
            (Self::Hevc, 39 | 40) => nal.get(2..),
            _ => None,
        }
    }

    /// Whether a NAL unit of H.264 has a recovery point among its messages.
    pub(super) fn is_recovery_point(self, nal: &[u8]) -> bool {
        let messages = self.sei(nal).filter(|_| self == Self::Avc);
        messages.is_some_and(|messages| message_types(messages).any(|it| it == RECOVERY_POINT))
    }

    /// A key frame that a decoder marks as one. With intra refresh, it would mark none, and withhold the first pictures.
    #[must_use]
    pub fn with_immediate_recovery(self, key: Bytes) -> Bytes {
        if !self.before_slices(&key).any(|nal| self.is_recovery_point(nal)) {
            return key;
        }
        let at = self.before_slices(&key).map(|nal| 4 + nal.len()).sum();
        [&key[..at], &IMMEDIATE_RECOVERY, &key[at..]].concat().into()
    }

    /// The access unit without the SEI units that belong to one moment.
    pub(crate) fn without_timed_data(self, payload: &Bytes) -> Bytes {
        self.without_sei(payload, |kind| !LASTING_SEI_TYPES.contains(&kind))
    }

    /// The access unit without the SEI units of unregistered user data, such as an encoder's options.
    #[must_use]
    pub fn without_user_data(self, payload: &Bytes) -> Bytes {
        self.without_sei(payload, |kind| kind == UNREGISTERED_USER_DATA)
    }

    /// The access unit without the SEI units whose first message is of an unwanted type.
    fn without_sei(self, payload: &Bytes, is_unwanted: impl Fn(u8) -> bool) -> Bytes {
        let is_removed = |nal: &[u8]| {
            self.sei(nal).and_then(<[u8]>::first).is_some_and(|kind| is_unwanted(*kind))
        };
        let units: Result<Vec<_>, _> = nal_units(payload, 4).collect();
        let Some(units) = units.ok().filter(|units| units.iter().any(|nal| is_removed(nal))) else {
            return payload.clone();
        };
        let mut out = Vec::with_capacity(payload.len());
        for nal in units.into_iter().filter(|nal| !is_removed(nal)) {
            out.put_u32(nal.len() as u32);
            out.put_slice(nal);
        }
        out.into()
    }

    /// Whether the access unit has [`Self::caption_pairs`].
    pub(crate) fn has_captions(self, payload: &[u8]) -> bool {
        self.caption_pairs(payload).next().is_some()
    }

    /// The CEA-608 byte pairs of the first field in an access unit, with their parity bits. Padding, which broadcast
    /// encoders always send, is left out.
    pub fn caption_pairs(self, payload: &[u8]) -> impl Iterator<Item = u16> {
        let units = nal_units(payload, 4).map_while(Result::ok);
        let packets = units.filter_map(move |nal| caption_packets(self.sei(nal)?)).flatten();
        let valid_in_first_field = packets.filter(|packet| packet[0] & 0b111 == 0b100);
        let pairs = valid_in_first_field.map(|packet| u16::from_be_bytes([packet[1], packet[2]]));
        pairs.filter(|pair| pair & 0x7f7f != 0)
    }
}

/// ISO/IEC 14496-10, 7.3.2.3.1.
fn message_types(sei: &[u8]) -> impl Iterator<Item = usize> {
    let mut zeros = 0;
    let mut bytes = sei.iter().copied().filter(move |byte| {
        let is_escape = zeros >= 2 && *byte == 3;
        zeros = if *byte == 0 { zeros + 1 } else { 0 };
        !is_escape
    });
    let mut unread = 0;
    std::iter::from_fn(move || {
        // A payload may have kilobytes. It is only walked if another message can follow it.
        if bytes.size_hint().1? < unread + MIN_MESSAGE_BYTES {
            return None;
        }
        bytes.by_ref().take(unread).for_each(drop);
        let mut number = || {
            let mut sum = 0;
            loop {
                let byte = bytes.next()?;
                sum += usize::from(byte);
                if byte != 0xff {
                    return Some(sum);
                }
            }
        };
        let (kind, size) = (number()?, number()?);
        unread = size;
        (bytes.size_hint().1? >= size).then_some(kind)
    })
}

/// The three-byte packets of `cc_data` (CEA-708, 4.4).
fn caption_packets(sei: &[u8]) -> Option<impl Iterator<Item = &[u8; 3]>> {
    let start = memchr::memmem::find(sei, CAPTION_DATA)?;
    let [flags, _, packets @ ..] = &sei[start + CAPTION_DATA.len()..] else { return None };
    Some(packets.as_chunks().0.iter().take(usize::from(flags & 0x1f)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_found_behind_any_payload() {
        let long = [&[5, 0xff, 45][..], &[b'.'; 300]].concat();
        for (sei, expected) in [
            ([&long[..], &[0x80]].concat(), &[5][..]),
            ([&long[..], &[6, 1, 0xc4, 0x80]].concat(), &[5, 6]),
            (vec![5, 3, 0, 0, 3, 1, 6, 1, 0xc4, 0x80], &[5, 6]),
            (vec![5, 3, 0, 0, 3, 1, 0x80], &[5]),
            (vec![1, 0, 6, 0], &[1, 6]),
            (vec![6, 9, 0xc4, 0x80], &[]),
        ] {
            assert_eq!(Vec::from_iter(message_types(&sei)), expected, "{sei:02x?}");
        }
    }

    #[test]
    fn captions_are_told_from_padding_and_other_data() {
        for (codec, header, packets, expected) in [
            (NalCodec::Avc, &[6][..], &b"\xfc\xc8\x45\xfa\0\0"[..], true),
            (NalCodec::Hevc, &[39 << 1, 1], b"\xfd\x80\x80\xfc\x94\x20", true),
            (NalCodec::Avc, &[6], b"\xfc\x80\x80\xfd\xc8\x45", false),
            (NalCodec::Avc, &[6], b"\xf8\xc8\x45\xff\x02\x21", false),
            (NalCodec::Avc, &[6], b"\xfc\xc8", false),
            (NalCodec::Avc, &[1], b"\xfc\xc8\x45", false),
        ] {
            let nal = [header, &[4, 17], CAPTION_DATA, &[0x42, 0xff], packets].concat();
            let unit = [&(nal.len() as u32).to_be_bytes()[..], &nal].concat();
            assert_eq!(codec.has_captions(&unit), expected, "{nal:02x?}");
        }
    }
}
