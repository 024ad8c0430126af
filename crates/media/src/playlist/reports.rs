//! Rendition reports: how far the other playlists of a room are, so that a player that changes to one begins with the
//! newest part (RFC 8216bis, 4.4.5.4).
//!
//! In: the manifest of the playlist that is written. Out: a tag for each of the others. All renditions are cut at the
//! same places, and are at most some milliseconds apart: what this playlist lists is in the others, too, or about to be.

use super::{Playlist, put};
use crate::manifest::{Manifest, RENDITIONS_SINCE};

/// Writes the reports of all playlists but `list`.
pub(super) fn write(out: &mut String, manifest: &Manifest, list: Playlist<'_>) {
    let renditions = manifest.renditions();
    if manifest.header().render_version < RENDITIONS_SINCE || renditions.is_empty() {
        return;
    }
    let Some(newest) = manifest.segments().iter().rev().find(|s| !s.parts.is_empty()) else {
        return;
    };
    let (msn, part) = (newest.open.msn, newest.parts.len() - 1);
    let video = renditions.listed().map(|rendition| rendition.name.as_str());
    let audio = renditions.audio.map(|_| Playlist::AUDIO.name);
    let all = [Playlist::MAIN.name].into_iter().chain(video).chain(audio);
    for name in all.filter(|name| *name != list.name) {
        put(
            out,
            format_args!(
                "#EXT-X-RENDITION-REPORT:URI=\"{name}.m3u8\",LAST-MSN={msn},LAST-PART={part}\n"
            ),
        );
    }
}
