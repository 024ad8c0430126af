//! Silent AAC frames, written bit by bit for any channel layout.
//!
//! In: the syntactic elements that a configuration implies or lists. Out: a `raw_data_block`
//! (ISO/IEC 14496-3, 4.4.2.1) whose channels carry no spectral data. The same bits serve frames of
//! 960 and 1024 samples and the core of HE-AAC.

use bytes::Bytes;

/// A syntactic element that carries channels, with its `element_instance_tag`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Element {
    /// `single_channel_element`.
    Single(u8),
    /// `channel_pair_element`.
    Pair(u8),
    /// `lfe_channel_element`.
    Lfe(u8),
}

impl Element {
    /// Channels that a decoder puts out for it.
    pub(super) fn channels(self) -> u8 {
        match self {
            Self::Single(_) | Self::Lfe(_) => 1,
            Self::Pair(_) => 2,
        }
    }
}

/// Elements of a `channelConfiguration` (ISO/IEC 14496-3, Table 1.19) in the order of the bit stream:
/// `S`ingle, `P`air, `L`FE. Reserved values have none.
const LAYOUTS: [&str; 16] = [
    "",
    "S",
    "P",
    "SP",
    "SPS",
    "SPP",
    "SPPL",
    "SPPPL",
    "",
    "",
    "",
    "SPPSL",
    "SPPPL",
    "SPPPPSLLSPPSPSSP",
    "SPPLP",
    "",
];

/// The elements of a `channelConfiguration` other than 0; none for a reserved one.
pub(super) fn elements(layout: usize) -> Vec<Element> {
    let (mut singles, mut pairs, mut lfes) = (0..16, 0..16, 0..16);
    let letters = LAYOUTS.get(layout).copied().unwrap_or_default().chars();
    letters
        .filter_map(|letter| match letter {
            'S' => singles.next().map(Element::Single),
            'P' => pairs.next().map(Element::Pair),
            _ => lfes.next().map(Element::Lfe),
        })
        .collect()
}

/// A frame in which all channels are silent.
pub(super) fn frame(elements: &[Element]) -> Bytes {
    /// `global_gain`; without scale factors it scales nothing.
    const GAIN: u32 = 0;
    /// Length of an `ics_info`; all 0 it is one long window of sine shape and no scale-factor band.
    const ICS_INFO_BITS: u32 = 11;
    /// Flags of pulse data, temporal noise shaping and gain control.
    const TOOL_BITS: u32 = 3;
    /// `ID_END`, the element that ends a frame.
    const END: u32 = 7;
    let mut bits = BitWriter::default();
    for element in elements {
        let (id, tag) = match *element {
            Element::Single(tag) => (0, tag),
            Element::Pair(tag) => (1, tag),
            Element::Lfe(tag) => (3, tag),
        };
        bits.put(id, 3);
        bits.put(u32::from(tag), 4);
        if let Element::Pair(_) = element {
            bits.put(1, 1); // common_window
            bits.put(0, ICS_INFO_BITS);
            bits.put(0, 2); // ms_mask_present
            for _ in 0..2 {
                bits.put(GAIN, 8);
                bits.put(0, TOOL_BITS);
            }
        } else {
            bits.put(GAIN, 8);
            bits.put(0, ICS_INFO_BITS);
            bits.put(0, TOOL_BITS);
        }
    }
    bits.put(END, 3);
    Bytes::from(bits.bytes)
}

/// Writes bit fields from the most significant bit on; the last byte is filled with zeros.
#[derive(Debug, Default)]
struct BitWriter {
    bytes: Vec<u8>,
    /// Bits written.
    len: usize,
}

impl BitWriter {
    fn put(&mut self, value: u32, count: u32) {
        for bit in (0..count).rev() {
            if self.len.is_multiple_of(8) {
                self.bytes.push(0);
            }
            if let Some(last) = self.bytes.last_mut() {
                *last |= ((value >> bit & 1) as u8) << (7 - self.len % 8);
            }
            self.len += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::AudioConfig;
    use super::*;

    /// Configurations, their layout, and their silent frame. ffmpeg decodes each to as many silent samples
    /// as the configuration says, and reports nothing.
    const GOLDEN: [(&str, &[u8], &str); 16] = [
        ("mono", &[0x11, 0x88], "00000007"),
        ("mono, 960 samples", &[0x11, 0x8c], "00000007"),
        ("mono, 8 kHz", &[0x15, 0x88], "00000007"),
        ("stereo", &[0x11, 0x90], "21000000001c"),
        ("stereo, 960 samples", &[0x11, 0x94], "21000000001c"),
        ("stereo, Main profile", &[0x09, 0x90], "21000000001c"),
        ("HE-AAC, stereo", &[0x2b, 0x11, 0x88, 0x00], "21000000001c"),
        ("HE-AAC, announced behind", &[0x13, 0x10, 0x56, 0xe5, 0x98], "21000000001c"),
        ("HE-AAC v2", &[0xeb, 0x8a, 0x08, 0x00], "00000007"),
        ("3.0", &[0x11, 0x98], "000000010800000000e0"),
        ("4.0", &[0x11, 0xa0], "00000001080000000002000007"),
        ("5.0", &[0x11, 0xa8], "00000001080000000023000000001c"),
        ("5.1", &[0x11, 0xb0], "00000001080000000023000000000c000000e0"),
        ("6.1", &[0x11, 0xd8], "00000001080000000023000000000040000060000007"),
        ("7.1", &[0x11, 0xe0], "000000010800000000230000000004a0000000018000001c"),
        (
            "22.2",
            &[0x11, 0xe8],
            concat!(
                "000000010800000000230000000004a0000000009c00000000010000018000000c40000004000001",
                "48000000002b0000000000c000002d00000000010000000a0000017800000000e0",
            ),
        ),
    ];

    fn parse(config: &[u8]) -> AudioConfig {
        AudioConfig::parse(&Bytes::copy_from_slice(config)).unwrap()
    }

    #[test]
    fn each_channel_layout_has_a_silent_frame() {
        for (layout, config, frame) in GOLDEN {
            let silence = parse(config).silence();
            let hex: String = silence.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(hex, frame, "{layout}");
        }
    }

    #[test]
    fn silence_follows_a_program_element() {
        // LC 48 kHz: one front single with tag 2, one back pair with tag 1, one LFE with tag 3.
        let config = [0x11, 0x80, 0x04, 0xc4, 0x05, 0x00, 0x05, 0x13, 0x00];
        let elements = [Element::Single(2), Element::Pair(1), Element::Lfe(3)];
        assert_eq!(parse(&config).silence(), frame(&elements));
    }

    #[test]
    fn equivalent_configurations_are_equal() {
        assert!(parse(&[0x11, 0x88]).is_equivalent(&parse(&[0x11, 0x88, 0x56, 0xe5, 0x00])));
        for other in [[0x11, 0x90], [0x12, 0x08], [0x11, 0x8c], [0x09, 0x88]] {
            assert!(!parse(&[0x11, 0x88]).is_equivalent(&parse(&other)), "{other:x?}");
        }
    }
}
