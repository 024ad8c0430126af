//! Reads the HLS playlists of other servers (RFC 8216), as liberally as players do. Parts are ignored.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::error::Error;

const WHAT: &str = "HLS playlist";
/// Longer durations are read as this.
const MAX_DURATION: Duration = Duration::from_secs(60);

/// A playlist of either kind.
#[derive(Debug, PartialEq, Eq)]
pub enum Playlist {
    /// Of a multivariant playlist, the best variant.
    Variant {
        /// The URI of its playlist.
        uri: String,
        /// That of its audio, if it is separate.
        audio: Option<String>,
    },
    /// A media playlist.
    Media(MediaPlaylist),
}

/// A list of segments.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MediaPlaylist {
    /// The media sequence number of the first.
    pub first_number: u64,
    /// The segments.
    pub segments: Vec<Segment>,
    /// Whether no more will follow.
    pub has_ended: bool,
}

/// A listed segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Segment {
    /// Its bytes.
    pub resource: Resource,
    /// Its init segment.
    pub init: Option<Arc<Resource>>,
    /// As declared.
    pub duration: Duration,
    /// Whether a discontinuity precedes it.
    pub is_discontinuous: bool,
    /// Whether it has no media.
    pub is_gap: bool,
}

/// Bytes at a server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resource {
    /// As written.
    pub uri: String,
    /// A part of the file; never empty.
    pub range: Option<Range<u64>>,
    /// The URI of its AES-128 key, and the initialisation vector unless that is its number.
    pub key: Option<(Arc<str>, Option<u128>)>,
}

impl Playlist {
    /// Whether a response that begins with these bytes is a playlist.
    #[must_use]
    pub fn is_start(bytes: &[u8]) -> bool {
        bytes
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(bytes)
            .trim_ascii_start()
            .starts_with(b"#EXTM3U")
    }

    /// Reads a playlist.
    ///
    /// # Errors
    /// If it is none, or needs DRM. The text never quotes it.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        if !Self::is_start(bytes) {
            return Err(Error::invalid(WHAT, "it does not begin with #EXTM3U"));
        }
        let text = String::from_utf8_lossy(bytes);
        let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']).map(str::trim);
        let lines = lines.filter(|line| !line.is_empty());
        best_variant(lines.clone()).map_or_else(|| media(lines).map(Self::Media), Ok)
    }
}

/// The highest bitrate, among those that play everywhere if there are any.
fn best_variant<'a>(lines: impl Iterator<Item = &'a str> + Clone) -> Option<Playlist> {
    let mut declared = None;
    let variants = lines.clone().filter_map(|line| {
        declared = line.strip_prefix("#EXT-X-STREAM-INF:").or(declared);
        declared.take_if(|_| !line.starts_with('#')).map(|list| (list, line))
    });
    let (list, uri) = variants.min_by_key(|(list, _)| {
        let codecs = attribute(list, "CODECS").unwrap_or("avc1,mp4a");
        let has_video = ["avc", "hvc", "hev", "av01", "vp09"].iter().any(|it| codecs.contains(it));
        let bps = attribute(list, "BANDWIDTH").and_then(|it| it.parse::<u64>().ok());
        std::cmp::Reverse((has_video, codecs.contains("avc"), codecs.contains("mp4a"), bps))
    })?;
    let group = attribute(list, "AUDIO");
    let renditions = lines.filter_map(|line| line.strip_prefix("#EXT-X-MEDIA:"));
    let audio = renditions
        .filter(|it| attribute(it, "TYPE") == Some("AUDIO") && attribute(it, "GROUP-ID") == group)
        .min_by_key(|it| attribute(it, "DEFAULT") != Some("YES"))
        .and_then(|it| attribute(it, "URI").filter(|audio| *audio != uri));
    Some(Playlist::Variant { uri: uri.to_owned(), audio: audio.map(str::to_owned) })
}

fn media<'a>(lines: impl Iterator<Item = &'a str>) -> Result<MediaPlaylist, Error> {
    let (mut list, mut next) = (MediaPlaylist::default(), Segment::default());
    let (mut init, mut key, mut range_end, mut has_duration) = (None, None, 0, false);
    for line in lines {
        let (tag, value) =
            line.split_once(':').map_or((line, ""), |(tag, value)| (tag, value.trim()));
        let malformed = || Error::invalid(WHAT, format!("{tag} is malformed"));
        match tag {
            "#EXT-X-MEDIA-SEQUENCE" => {
                list.first_number =
                    value.parse().ok().filter(|it| *it < 1 << 63).ok_or_else(malformed)?;
            }
            "#EXT-X-ENDLIST" => list.has_ended = true,
            "#EXT-X-DISCONTINUITY" => next.is_discontinuous = true,
            "#EXT-X-GAP" => next.is_gap = true,
            "#EXTINF" => {
                (next.duration, has_duration) = (duration(value).ok_or_else(malformed)?, true);
            }
            "#EXT-X-BYTERANGE" => {
                range_end =
                    next.resource.range.insert(range(value, range_end).ok_or_else(malformed)?).end;
            }
            "#EXT-X-KEY" => key = encryption(value)?,
            "#EXT-X-MAP" => {
                let uri = attribute(value, "URI").ok_or_else(malformed)?.to_owned();
                let range =
                    attribute(value, "BYTERANGE").map(|it| range(it, 0).ok_or_else(malformed));
                init =
                    Some(Arc::new(Resource { uri, range: range.transpose()?, key: key.clone() }));
            }
            _ if !line.starts_with('#') && std::mem::take(&mut has_duration) => {
                (next.resource.uri, next.resource.key) = (line.to_owned(), key.clone());
                list.segments.push(Segment { init: init.clone(), ..std::mem::take(&mut next) });
            }
            _ => {}
        }
    }
    Ok(list)
}

fn duration(value: &str) -> Option<Duration> {
    let seconds = value.split([',', ' ']).next()?.parse().ok()?;
    Some(Duration::try_from_secs_f64(seconds).ok()?.min(MAX_DURATION))
}

fn range(value: &str, previous_end: u64) -> Option<Range<u64>> {
    let (length, start) = match value.split_once('@') {
        Some((length, start)) => (length, start.parse().ok()?),
        None => (value, previous_end),
    };
    Some(start..start.checked_add(length.parse().ok().filter(|it| *it > 0)?)?)
}

type Key = (Arc<str>, Option<u128>);

fn encryption(list: &str) -> Result<Option<Key>, Error> {
    let read = || {
        let iv =
            attribute(list, "IV").map(|it| u128::from_str_radix(it.get(2..).unwrap_or(""), 16));
        Some((attribute(list, "URI")?.into(), iv.transpose().ok()?))
    };
    match (attribute(list, "METHOD"), attribute(list, "KEYFORMAT")) {
        (Some("NONE"), _) => Ok(None),
        (Some("AES-128"), None | Some("identity")) => {
            read().map(Some).ok_or_else(|| Error::invalid(WHAT, "#EXT-X-KEY is malformed"))
        }
        _ => Err(Error::Unsupported { what: WHAT, name: "DRM or SAMPLE-AES".into() }),
    }
}

fn attribute<'a>(list: &'a str, name: &str) -> Option<&'a str> {
    let mut is_quoted = false;
    let mut pairs = list.split(|c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    pairs
        .find_map(|pair| Some(pair.trim().strip_prefix(name)?.strip_prefix('=')?.trim_matches('"')))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &[&str]) -> Result<Playlist, Error> {
        Playlist::parse(format!("\u{feff}#EXTM3U\r\n\r\n{}", lines.join(" \r\n")).as_bytes())
    }

    #[test]
    fn best_h264_variant_is_chosen_with_its_default_audio() {
        let parsed = parse(&[
            r#"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",NAME="x,DEFAULT=YES",URI="de""#,
            r#"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",DEFAULT=YES,URI="en?a=1,2""#,
            "#EXT-X-STREAM-INF:AVERAGE-BANDWIDTH=90,BANDWIDTH=1\nlow",
            "#EXT-X-STREAM-INF:CODECS=\"mp4a,avc1\", BANDWIDTH=20,AUDIO=\"a\"\n# x\nhigh",
            "#EXT-X-STREAM-INF:BANDWIDTH=30,CODECS=\"hvc1,mp4a\"\nhevc",
        ]);
        assert_eq!(
            parsed,
            Ok(Playlist::Variant { uri: "high".into(), audio: Some("en?a=1,2".into()) })
        );
    }

    #[test]
    fn keys_and_ranges_carry_over_and_drm_is_named() {
        let (key, range) = (
            "#EXT-X-KEY:METHOD=AES-128,URI=\"k\",IV=0X1f",
            "#EXTINF:2\n#EXT-X-BYTERANGE:5\nhttp://a",
        );
        let Ok(Playlist::Media(list)) =
            parse(&[key, range, range, "#EXT-X-KEY:METHOD=NONE", range])
        else {
            panic!()
        };
        let key = Some(("k".into(), Some(31)));
        assert_eq!(
            list.segments[1].resource,
            Resource { uri: "http://a".into(), range: Some(5..10), key }
        );
        assert_eq!(list.segments[2].resource.key, None);
        assert!(parse(&["#EXT-X-KEY:METHOD=SAMPLE-AES"]).unwrap_err().to_string().contains("DRM"));
    }
}
