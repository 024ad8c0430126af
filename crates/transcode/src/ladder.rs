//! Rungs of a ladder: name, picture size and bit rate of a rendition. Pure.

use std::ops::RangeInclusive;
use std::str::FromStr;

use media::codec::{Codec, avc};
use media::track::{Params, Track};

const LINES: RangeInclusive<u16> = 90..=2160;
const KBPS: RangeInclusive<u32> = 50..=50_000;

/// One rendition of a ladder, written `480p` or `480p@900k`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rung {
    /// Pixels of the picture's shorter side.
    pub lines: u16,
    /// Highest bit rate of the video.
    pub kbps: u32,
}

impl Rung {
    /// A rung with the usual bit rate for its size: 2,500 kbit/s at 720p, growing slower than the area.
    #[must_use]
    pub fn new(lines: u16) -> Self {
        let kbps = 2_500.0 * (f64::from(lines) / 720.0).powf(1.8);
        Self { lines, kbps: (kbps / 50.0).round() as u32 * 50 }
    }

    /// Its name in URLs.
    #[must_use]
    pub fn name(self) -> String {
        format!("{}p", self.lines)
    }

    /// Width and height for a source; none if that would enlarge the picture, or only copy it.
    #[must_use]
    pub fn size_for(self, source: &Track) -> Option<(u16, u16)> {
        let Params::Video { width, height } = source.params else { return None };
        (self.lines < width.min(height)).then(|| self.scale(width, height))
    }

    /// The rung for players that cannot decode `source`, with width and height; none for plain H.264.
    #[must_use]
    pub fn fallback(ladder: &[Self], source: &Track) -> Option<(Self, (u16, u16))> {
        let is_plain = source.codec == Codec::Avc
            && avc::parse(&source.config).is_ok_and(|config| config.rare_format.is_none());
        Self::substitute(ladder, source).filter(|_| !is_plain)
    }

    /// The largest rung that fits `source`, with width and height. If none fits, it is the smallest, at the size of the
    /// source.
    #[must_use]
    pub fn substitute(ladder: &[Self], source: &Track) -> Option<(Self, (u16, u16))> {
        let Params::Video { width, height } = source.params else { return None };
        let lines = Some(width.min(height) & !1).filter(|lines| *lines > 0)?;
        let fitting =
            ladder.iter().filter(|rung| rung.lines <= lines).max_by_key(|rung| rung.lines);
        let rung = *fitting.or_else(|| ladder.iter().min_by_key(|rung| rung.lines))?;
        Some((rung, Self { lines: rung.lines.min(lines), ..rung }.scale(width, height)))
    }

    /// The limit for a rendition of `source`, whose video peaks at `source_kbps`: a smaller picture gets a smaller
    /// share of that. Other codecs than H.264 need fewer bits, so they set no limit.
    #[must_use]
    pub fn kbps_for(self, source: &Track, source_kbps: u64) -> u32 {
        let (Params::Video { width, height }, Codec::Avc) = (source.params, source.codec) else {
            return self.kbps;
        };
        let share = source_kbps * u64::from(self.lines) / u64::from(width.min(height).max(1));
        let below = share.min(source_kbps * 3 / 4).max((*KBPS.start()).into());
        below.min(self.kbps.into()) as u32
    }

    /// Even width and height in the proportions of a picture.
    #[must_use]
    pub fn scale(self, width: u16, height: u16) -> (u16, u16) {
        let factor = f64::from(self.lines) / f64::from(width.min(height));
        let even = |side: u16| ((f64::from(side) * factor / 2.0).round() * 2.0) as u16;
        (even(width), even(height))
    }
}

/// As the configuration writes it.
impl std::fmt::Display for Rung {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self == Self::new(self.lines) {
            true => write!(f, "{}p", self.lines),
            false => write!(f, "{}p@{}k", self.lines, self.kbps),
        }
    }
}

impl FromStr for Rung {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let lower = text.to_ascii_lowercase();
        let (size, rate) =
            lower.split_once('@').map_or((&*lower, None), |(size, rate)| (size, Some(rate)));
        let read = || {
            let mut rung = Self::new(size.trim().strip_suffix('p')?.parse().ok()?);
            if let Some(rate) = rate {
                rung.kbps = rate.trim().strip_suffix('k')?.parse().ok()?;
            }
            let fits = LINES.contains(&rung.lines) && KBPS.contains(&rung.kbps);
            (fits && rung.lines.is_multiple_of(2)).then_some(rung)
        };
        read().ok_or_else(|| {
            format!(
                "{text:?}; expected 480p or 480p@900k, with even sizes from 90p to 2160p and 50k \
                 to 50000k"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use media::track::TrackId;

    use super::*;

    #[test]
    fn rungs_are_read_or_refused() {
        for (text, lines, kbps) in
            [("720p", 720, 2_500), ("480P", 480, 1_200), ("360p @ 500K", 360, 500)]
        {
            assert_eq!(text.parse(), Ok(Rung { lines, kbps }));
        }
        for text in ["", "480", "481p", "0p", "4320p", "480p@", "480p@900", "480p@1k"] {
            assert!(text.parse::<Rung>().is_err(), "{text}");
        }
    }

    #[test]
    fn pictures_are_never_enlarged() {
        for (codec, width, height, size) in [
            (Codec::Avc, 1280, 720, Some((854, 480))),
            (Codec::Avc, 1080, 1920, Some((480, 854))),
            (Codec::Avc, 640, 480, None),
            (Codec::Hevc, 640, 360, None),
            (Codec::Avc, 0, 0, None),
        ] {
            let (params, config) = (Params::Video { width, height }, bytes::Bytes::new());
            let source = Track { id: TrackId::Video, codec, timescale: 90_000, config, params };
            assert_eq!(Rung::new(480).size_for(&source), size, "{source:?}");
        }
    }

    #[test]
    fn rungs_stay_below_the_source() {
        for (codec, source_kbps, expected) in [
            (Codec::Avc, 12_000, [2_500, 1_200]),
            (Codec::Avc, 900, [600, 400]),
            (Codec::Avc, 0, [50, 50]),
            (Codec::Hevc, 900, [2_500, 1_200]),
        ] {
            let params = Params::Video { width: 1080, height: 1920 };
            let config = bytes::Bytes::new();
            let source = Track { id: TrackId::Video, codec, timescale: 90_000, config, params };
            assert_eq!(
                [720, 480].map(|lines| Rung::new(lines).kbps_for(&source, source_kbps)),
                expected
            );
        }
    }

    #[test]
    fn other_codecs_get_one_fallback_of_any_ladder() {
        let ladder = [Rung::new(480), Rung::new(720)];
        for (width, height, lines, size) in [
            (1920, 1080, 720, (1280, 720)),
            (720, 1280, 720, (720, 1280)),
            (960, 540, 480, (854, 480)),
            (640, 360, 480, (640, 360)),
            (321, 181, 480, (320, 180)),
        ] {
            let (params, config) = (Params::Video { width, height }, bytes::Bytes::new());
            let source =
                Track { id: TrackId::Video, codec: Codec::Hevc, timescale: 90_000, config, params };
            assert_eq!(Rung::fallback(&ladder, &source), Some((Rung::new(lines), size)));
            assert_eq!(Rung::fallback(&[], &source), None);
        }
    }
}
