//! The media playlist of MPEG-TS segments: version 3 and no low-latency tags, which older players misread.

use super::format::{Seconds, Utc};
use super::put;
use crate::manifest::{Constants, Manifest, Status};

/// The name of the playlist, and of the folder of its segments.
pub const TS_NAME: &str = "ts";

/// A multivariant playlist whose only variant is this playlist. `name` and `query` are as for [`super::multivariant`].
#[must_use]
pub fn ts_multivariant(manifest: &Manifest, name: &str, query: Option<&str>) -> String {
    let (bps, query) =
        (manifest.header().bandwidth_bps, super::query::to_playlist(query.unwrap_or_default()));
    format!("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH={bps}\n{name}/{TS_NAME}.m3u8{query}\n")
}

pub(super) fn render(manifest: &Manifest, constants: Constants) -> String {
    let mut out = String::with_capacity(160 + manifest.segments().len() * 112);
    let (target, window) = (constants.target_duration_s, manifest.window());
    put(&mut out, format_args!("#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:{target}\n"));
    put(&mut out, format_args!("#EXT-X-MEDIA-SEQUENCE:{}\n", window.first));
    put(
        &mut out,
        format_args!("#EXT-X-DISCONTINUITY-SEQUENCE:{}\n", window.discontinuity_sequence),
    );
    for segment in manifest.segments().iter().filter(|segment| !segment.parts.is_empty()) {
        let Some(duration) = segment.duration else { continue };
        if segment.open.discontinuity {
            out.push_str("#EXT-X-DISCONTINUITY\n");
        }
        put(&mut out, format_args!("#EXT-X-PROGRAM-DATE-TIME:{}\n", Utc(segment.open.pdt_ms)));
        put(&mut out, format_args!("#EXTINF:{},\n", Seconds(duration)));
        put(
            &mut out,
            format_args!("{TS_NAME}/s{}-{}.ts\n", segment.open.msn, segment.name_epoch()),
        );
    }
    if manifest.status() == Status::Ended {
        out.push_str("#EXT-X-ENDLIST\n");
    }
    out
}
