//! Audio codecs that can be converted, as the configuration names them.

use std::str::FromStr;

use media::codec::Codec;

const FORMATS: [AudioFormat; 6] = [
    AudioFormat("mp3", &[Codec::Mp3]),
    AudioFormat("g711", &[Codec::Alaw, Codec::Mulaw]),
    AudioFormat("opus", &[Codec::Opus]),
    AudioFormat("ac3", &[Codec::Ac3]),
    AudioFormat("eac3", &[Codec::Eac3]),
    AudioFormat("flac", &[Codec::Flac]),
];

/// A name and the codecs that it stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AudioFormat(&'static str, &'static [Codec]);

impl AudioFormat {
    /// Whether it stands for `codec`.
    #[must_use]
    pub fn includes(self, codec: Codec) -> bool {
        self.1.contains(&codec)
    }
}

impl std::fmt::Display for AudioFormat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}

/// Also takes the usual spellings, such as `G.711` and `AC-3`.
impl FromStr for AudioFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.to_ascii_lowercase().replace(['.', '-'], "");
        let found = FORMATS.into_iter().find(|format| format.0 == name);
        found.ok_or_else(|| {
            format!("{text:?}; expected one of {}", FORMATS.map(|it| it.0).join(", "))
        })
    }
}
