//! Playlists of recorded segments: DVR, replay and clip. Pure.
//!
//! URIs are those of the live playlist, so all share caches.

use std::fmt::Write as _;
use std::ops::Range;

use media::manifest::{Epoch, Manifest, Msn, Status};
use media::playlist::format::{Seconds, Utc};
use media::playlist::{Form, segment_name};

use crate::names::{ClipId, MAX_CLIP_MS, init_name};
use crate::pack::Segment;
use crate::{Error, Result};

/// `CAN-SKIP-UNTIL` in target durations (RFC 8216bis, 4.4.3.8).
const SKIP_TARGET_DURATIONS: u64 = 6;

/// Playing time of segments.
#[must_use]
pub fn duration_ms(segments: &[Segment]) -> u64 {
    segments.iter().map(|segment| u64::from(segment.duration)).sum::<u64>() / 90
}

/// Stored segments up to the live window, then the complete ones of that window.
#[must_use]
pub fn join(stored: &[Segment], live: &Manifest) -> Vec<Segment> {
    let before = stored.iter().take_while(|segment| segment.msn < live.window().first.0).copied();
    before.chain(live.segments().iter().filter_map(|meta| Some(Segment::of(meta)?.0))).collect()
}

/// The newest segments that last for `window_ms`, back to the last gap: numbers in a live playlist are consecutive.
#[must_use]
pub fn window(segments: &[Segment], window_ms: u64) -> &[Segment] {
    let mut ticks = 0;
    let start = segments.windows(2).rposition(|pair| {
        ticks += u64::from(pair[1].duration);
        ticks / 90 >= window_ms || !pair[1].follows(&pair[0])
    });
    &segments[start.map_or(0, |before| before + 1)..]
}

/// The program time of a clip.
///
/// # Errors
/// If it is empty or too long.
pub fn span_of(clip: ClipId) -> Result<Range<u64>> {
    if !(1..=MAX_CLIP_MS).contains(&clip.duration_ms) {
        return Err(Error::Invalid(format!("a clip must be 1 to {MAX_CLIP_MS} ms long")));
    }
    Ok(clip.start_ms..clip.start_ms.saturating_add(clip.duration_ms))
}

/// The segments of a span, from the key frame at or before its start.
///
/// # Errors
/// If nothing is recorded in it.
pub fn span<'a>(segments: &'a [Segment], span_ms: &Range<u64>) -> Result<&'a [Segment]> {
    let overlaps =
        |segment: &Segment| segment.end_ms() > span_ms.start && segment.start_ms < span_ms.end;
    let first = segments.iter().position(overlaps).ok_or(Error::NotFound)?;
    let count = segments[first..].iter().take_while(|segment| overlaps(segment)).count();
    let key = segments[..=first].iter().rposition(|segment| segment.independent);
    Ok(&segments[key.unwrap_or(first)..first + count])
}

/// A playlist on demand, for a URL in a folder below the room.
#[must_use]
pub fn vod(segments: &[Segment]) -> String {
    let target =
        segments.iter().map(|segment| segment.duration.div_ceil(90_000)).max().unwrap_or(1);
    let mut out = format!(
        "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:{target}\n#EXT-X-PLAYLIST-TYPE:VOD\n"
    );
    write_segments(&mut out, segments, "../main", false);
    out + "#EXT-X-ENDLIST\n"
}

/// The DVR playlist of a [`window`] that ends with the segments of `live`, whose numbers it continues backwards.
#[must_use]
pub fn dvr(segments: &[Segment], live: &Manifest, form: Form) -> String {
    let target =
        live.header().constants.map_or(1, |constants| u64::from(constants.target_duration_s));
    let (skip_s, is_ended) = (target * SKIP_TARGET_DURATIONS, live.status() == Status::Ended);
    let listed =
        if form == Form::Delta && !is_ended { window(segments, skip_s * 1000) } else { segments };
    let skipped = segments.len() - listed.len();
    let closed = live.segments().iter().filter(|meta| meta.duration.is_some());
    let at_end = live.window().discontinuity_sequence
        + closed.filter(|meta| meta.open.discontinuity).count() as u64;
    let inside = segments.iter().filter(|segment| segment.discontinuity).count() as u64;
    let mut out = format!(
        "#EXTM3U\n#EXT-X-VERSION:{}\n#EXT-X-TARGETDURATION:{target}\n\
         #EXT-X-SERVER-CONTROL:CAN-SKIP-UNTIL={skip_s}.000\n\
         #EXT-X-MEDIA-SEQUENCE:{}\n#EXT-X-DISCONTINUITY-SEQUENCE:{}\n",
        if skipped > 0 { 9 } else { 6 },
        segments.first().map_or(0, |first| first.msn),
        at_end.saturating_sub(inside),
    );
    if skipped > 0 {
        let _ = writeln!(out, "#EXT-X-SKIP:SKIPPED-SEGMENTS={skipped}");
    }
    write_segments(&mut out, listed, "main", true);
    if is_ended { out + "#EXT-X-ENDLIST\n" } else { out }
}

/// A sliding playlist counts discontinuities, so it shows that of its first segment too.
fn write_segments(out: &mut String, segments: &[Segment], folder: &str, is_sliding: bool) {
    let mut previous: Option<&Segment> = None;
    for segment in segments {
        let is_break = match previous {
            Some(previous) => segment.discontinuity || !segment.follows(previous),
            None => segment.discontinuity && is_sliding,
        };
        if is_break {
            out.push_str("#EXT-X-DISCONTINUITY\n");
        }
        if is_break || previous.is_none_or(|previous| previous.init != segment.init) {
            let _ = writeln!(out, "#EXT-X-MAP:URI=\"{folder}/{}\"", init_name(segment.init));
            let _ = writeln!(out, "#EXT-X-PROGRAM-DATE-TIME:{}", Utc(segment.start_ms));
        }
        let name = segment_name(Msn(segment.msn), Epoch(segment.epoch));
        let _ = writeln!(out, "#EXTINF:{},\n{folder}/{name}", Seconds(segment.duration));
        previous = Some(segment);
    }
}
