//! The end of a media playlist: all that a player needs to know for its next request.
//!
//! Pure, and light enough for ten thousand viewers on one core: it looks at the start of each line and copies
//! nothing. It takes playlists of any server; [`media::playlist::check`] is the strict reader.

/// The end of a media playlist.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Tail<'a> {
    /// The number of the segment that comes next or is open, and of its part that comes next: what a
    /// blocking reload asks for.
    pub(crate) next: (u64, u64),
    /// `EXT-X-TARGETDURATION` in seconds.
    pub(crate) target_duration: u64,
    /// The last complete segment.
    pub(crate) segment: Option<&'a str>,
    /// The last part.
    pub(crate) part: Option<&'a str>,
    /// The part that comes next.
    pub(crate) hint: Option<&'a str>,
    /// `PART-HOLD-BACK` in seconds.
    pub(crate) part_hold_back: Option<f64>,
    /// The init segment.
    pub(crate) init: Option<&'a str>,
    /// `EXT-X-ENDLIST`.
    pub(crate) ended: bool,
}

impl<'a> Tail<'a> {
    /// Reads a playlist or a delta update; none if it is no media playlist.
    #[must_use]
    pub(crate) fn read(text: &'a str) -> Option<Self> {
        if !text.starts_with("#EXTM3U") {
            return None;
        }
        let mut tail = Self::default();
        let mut is_media = false;
        let mut last_part = "";
        for line in text.lines() {
            let Some(tag) = line.strip_prefix("#EXT") else {
                if !line.is_empty() && !line.starts_with('#') {
                    tail.segment = Some(line);
                    tail.next = (tail.next.0 + 1, 0);
                }
                continue;
            };
            if let Some(rest) = tag.strip_prefix("-X-PART:") {
                last_part = rest;
                tail.next.1 += 1;
            } else if let Some(rest) = tag.strip_prefix("-X-PRELOAD-HINT:TYPE=PART") {
                tail.hint = attribute(rest, "URI");
            } else if let Some(rest) = tag.strip_prefix("-X-MEDIA-SEQUENCE:") {
                tail.next.0 = rest.parse().ok()?;
            } else if let Some(rest) = tag.strip_prefix("-X-TARGETDURATION:") {
                is_media = true;
                tail.target_duration = rest.parse().ok()?;
            } else if let Some(rest) = tag.strip_prefix("-X-SERVER-CONTROL:") {
                tail.part_hold_back =
                    attribute(rest, "PART-HOLD-BACK").and_then(|v| v.parse().ok());
            } else if let Some(rest) = tag.strip_prefix("-X-SKIP:") {
                tail.next.0 += attribute(rest, "SKIPPED-SEGMENTS")?.parse::<u64>().ok()?;
            } else if let Some(rest) = tag.strip_prefix("-X-MAP:") {
                tail.init = attribute(rest, "URI");
            } else if tag == "-X-ENDLIST" {
                tail.ended = true;
            }
        }
        tail.part = attribute(last_part, "URI");
        is_media.then_some(tail)
    }
}

/// The complete segments of a playlist with their numbers.
pub(crate) fn segments(text: &str) -> impl Iterator<Item = (u64, &str)> {
    let mut next = 0;
    text.lines().filter_map(move |line| {
        if let Some(first) = line.strip_prefix("#EXT-X-MEDIA-SEQUENCE:") {
            next = first.parse().ok()?;
        }
        if line.is_empty() || line.starts_with('#') {
            return None;
        }
        next += 1;
        Some((next - 1, line))
    })
}

/// The parts that a playlist lists.
pub(crate) fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| attribute(line.strip_prefix("#EXT-X-PART:")?, "URI"))
}

/// A listed part.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Part<'a> {
    pub(crate) uri: &'a str,
    /// Its duration.
    pub(crate) micros: u64,
}

/// The parts that a playlist lists, newest first.
pub(crate) fn newest_parts(text: &str) -> impl Iterator<Item = Part<'_>> {
    text.lines().rev().filter_map(|line| {
        let list = line.strip_prefix("#EXT-X-PART:")?;
        let seconds: f32 = attribute(list, "DURATION")?.parse().ok()?;
        Some(Part {
            uri: attribute(list, "URI")?,
            micros: u64::from((seconds * 1e6).round() as u32),
        })
    })
}

/// The first URI of a playlist: the variant of a multivariant one.
#[must_use]
pub(crate) fn first_uri(text: &str) -> Option<&str> {
    text.lines().find(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The path of `uri` in the playlist at `base`.
#[must_use]
pub(crate) fn resolve(base: &str, uri: &str) -> String {
    if let Some((_, rest)) = uri.split_once("://") {
        return rest.find('/').map_or("/", |at| &rest[at..]).to_owned();
    }
    if uri.starts_with('/') {
        return uri.to_owned();
    }
    let path = base.split('?').next().unwrap_or_default();
    let folder = path.rfind('/').map_or("/", |at| &path[..=at]);
    format!("{folder}{uri}")
}

/// The value of an attribute, quotes taken off.
fn attribute<'a>(list: &'a str, name: &str) -> Option<&'a str> {
    let mut rest = list;
    loop {
        let at = rest.find(name)?;
        let starts = at == 0 || matches!(rest.as_bytes()[at - 1], b',' | b' ' | b':');
        let value = &rest[at + name.len()..];
        match value.strip_prefix('=') {
            Some(value) if starts => {
                return match value.strip_prefix('"') {
                    Some(quoted) => quoted.split('"').next(),
                    None => value.split(',').next(),
                };
            }
            _ => rest = value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "#EXTM3U\n#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:2\n\
        #EXT-X-PART-INF:PART-TARGET=0.21\n#EXT-X-MEDIA-SEQUENCE:7\n#EXT-X-MAP:URI=\"init-1.mp4\"\n\
        #EXTINF:1.0,\ns7-1.m4s\n#EXT-X-PART:DURATION=0.2,URI=\"p1-1.m4s\",INDEPENDENT=YES\n\
        #EXTINF:1.0,\ns8-1.m4s\n#EXT-X-PART:DURATION=0.2,URI=\"p1-2.m4s\"\n\
        #EXT-X-PART:DURATION=0.2,URI=\"p1-3.m4s\"\n\
        #EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"p1-4.m4s\"\n";

    #[test]
    fn playlist_tail_names_next_part() {
        let tail = Tail::read(LIST).unwrap();
        assert_eq!(tail.next, (9, 2));
        assert_eq!((tail.hint, tail.part), (Some("p1-4.m4s"), Some("p1-3.m4s")));
        assert_eq!((tail.segment, tail.init), (Some("s8-1.m4s"), Some("init-1.mp4")));
        assert_eq!((tail.target_duration, tail.ended), (2, false));
        assert_eq!(segments(LIST).collect::<Vec<_>>(), [(7, "s7-1.m4s"), (8, "s8-1.m4s")]);
        let control = "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,HOLD-BACK=6,PART-HOLD-BACK=0.63";
        let list = LIST.replace("#EXT-X-VERSION:9", control);
        assert_eq!(Tail::read(&list).unwrap().part_hold_back, Some(0.63));
    }

    #[test]
    fn deltas_count_skipped_segments() {
        let delta = LIST.replace("#EXTINF:1.0,\ns7-1.m4s\n", "#EXT-X-SKIP:SKIPPED-SEGMENTS=1\n");
        assert_eq!(Tail::read(&delta).unwrap().next, (9, 2));
    }

    #[test]
    fn other_texts_are_none() {
        assert_eq!(Tail::read("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nmain.m3u8\n"), None);
        assert_eq!(Tail::read("<html>"), None);
        assert_eq!(
            first_uri("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\n\na/b.m3u8"),
            Some("a/b.m3u8")
        );
    }

    #[test]
    fn uris_resolve_against_the_playlist() {
        assert_eq!(resolve("/live/a.m3u8?t=1", "a/main.m3u8"), "/live/a/main.m3u8");
        assert_eq!(resolve("/live/a.m3u8", "/x"), "/x");
        assert_eq!(resolve("/live/a.m3u8", "http://b/y?z"), "/y?z");
    }
}
