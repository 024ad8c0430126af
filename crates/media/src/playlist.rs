//! HLS playlists: the text of the multivariant and the media playlist, and which requests wait.
//!
//! In: a published [`Manifest`], and nothing else: no clock and no observation of this node, so equal
//! manifests give equal text on every edge. Out: playlists to the letter of RFC 8216bis
//! (draft-pantos-hls-rfc8216bis-22) with Low-Latency HLS, and the answer to a blocking request
//! ([`reload`]). [`check`] holds a sequence of playlists against the same rules for tests.
//!
//! URIs are relative: `/{app}/{name}.m3u8` names `/{app}/{name}/main.m3u8`, which names what lies under
//! `/{app}/{name}/main/`. Renditions lie beside it under names of their own ([`Playlist`]); their segments and parts
//! have the same numbers, so each playlist knows how far the others are ([`reports`]).

pub mod check;
pub mod format;
pub mod query;
pub mod reload;
pub mod remote;
mod reports;
mod ts;

use std::fmt::{self, Write};
use std::sync::Arc;

use format::{Milli, Seconds, Utc};
pub use ts::{TS_NAME, ts_multivariant};

use crate::codec;
use crate::error::Error;
use crate::fmp4;
use crate::manifest::{
    BitRate, Config, Constants, Epoch, Manifest, Msn, PartNumber, RENDITIONS_SINCE, SegmentMeta,
    Status,
};
use crate::track::{Params, Track, TrackId, Tracks};

/// The media type of both playlists (RFC 8216bis, 4).
pub const CONTENT_TYPE: &str = "application/vnd.apple.mpegurl";

/// `EXT-X-VERSION` of delta updates: what `EXT-X-SKIP` needs (RFC 8216bis, 8).
const SKIP_VERSION: u32 = 9;

/// `EXT-X-VERSION` of other playlists: what `EXT-X-MAP` needs.
const MAP_VERSION: u32 = 6;

/// Since this render version playlists say the lowest version that fits, and that there are no captions.
const PLAIN_SINCE: u16 = 2;

/// Declares the first CEA-608 channel. Its language is unknown.
const CAPTIONS: &str = "#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS,GROUP-ID=\"cc\",NAME=\"CC1\",INSTREAM-ID=\"CC1\",AUTOSELECT=YES\n";

/// Number of complete segments that list their parts besides the open one; older `EXT-X-PART`s are to be removed
/// once they are three target durations from the end (RFC 8216bis, 6.2.2).
pub const SEGMENTS_WITH_PARTS: usize = 2;

/// Form of the media playlist that a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Form {
    /// Everything.
    Full,
    /// A delta update (`_HLS_skip`); the full form where nothing can be skipped.
    Delta,
    /// Complete segments in MPEG-TS.
    MpegTs,
}

/// A media playlist of a room: the stream itself, or a rendition of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Playlist<'a> {
    /// Its name in URLs.
    pub name: &'a str,
    /// The tracks of the manifest that it shows.
    pub tracks: Tracks,
}

impl Playlist<'static> {
    /// The stream itself.
    pub const MAIN: Self = Self { name: "main", tracks: Tracks::All };
    /// Its sound alone.
    pub const AUDIO: Self = Self { name: "audio", tracks: Tracks::Audio };
}

/// Whether the manifest has a playlist of the sound alone.
#[must_use]
pub fn has_audio(manifest: &Manifest) -> bool {
    let has_sound = |config: &Arc<Config>| config.track(TrackId::Audio).is_some();
    manifest.header().render_version >= RENDITIONS_SINCE
        && manifest.segments().iter().map(|s| &s.config).chain(manifest.config()).all(has_sound)
}

/// The name of a segment under `main/`.
#[must_use]
pub fn segment_name(msn: Msn, epoch: Epoch) -> String {
    SegmentName(msn, epoch).to_string()
}

/// Renders the multivariant playlist of the stream that viewers call `name`.
///
/// `query` is the request's query string: a token in it is carried over to the media playlist, playlist
/// directives (`_HLS_…`) are not.
///
/// # Errors
/// When no configuration is known yet, or its codec string cannot be made.
pub fn multivariant(manifest: &Manifest, name: &str, query: Option<&str>) -> Result<String, Error> {
    let header = manifest.header();
    let config = manifest
        .config()
        .ok_or_else(|| Error::invalid("multivariant playlist", "no configuration is known yet"))?;
    let mut out = String::with_capacity(512);
    put(&mut out, format_args!("#EXTM3U\n#EXT-X-VERSION:{}\n", version(manifest, 0)));
    if all_independent(manifest) {
        out.push_str("#EXT-X-INDEPENDENT-SEGMENTS\n");
    }
    if manifest.has_captions() {
        out.push_str(CAPTIONS);
    }
    let has_audio_only =
        !query.is_some_and(|query| query.split('&').any(|it| it == query::NO_AUDIO_ONLY));
    let query = query::to_playlist(query.unwrap_or_default());
    let renditions = manifest.renditions().listed().map(|rendition| &rendition.track);
    let has_hdr =
        config.tracks.iter().chain(renditions).any(|track| codec::hdr_range(track).is_some());
    let mut variant = |list: &str, tracks: &[&Track], rate: BitRate, frame_rate: Option<u32>| {
        write_variant(&mut out, tracks, rate, frame_rate)?;
        // Apple requires the attribute on all variants, unless all are SDR.
        if let Some(video) = tracks.iter().find(|track| has_hdr && track.id == TrackId::Video) {
            put(
                &mut out,
                format_args!(",VIDEO-RANGE={}", codec::hdr_range(video).unwrap_or("SDR")),
            );
        }
        if manifest.has_captions() {
            if tracks.iter().any(|track| track.id == TrackId::Video) {
                out.push_str(",CLOSED-CAPTIONS=\"cc\"");
            }
        } else if header.render_version >= PLAIN_SINCE {
            out.push_str(",CLOSED-CAPTIONS=NONE");
        }
        put(&mut out, format_args!("\n{name}/{list}.m3u8{query}\n"));
        Ok::<_, Error>(())
    };
    let tracks: Vec<&Track> = config.tracks.iter().collect();
    let rate =
        BitRate { peak_bps: header.bandwidth_bps, average_bps: header.average_bandwidth_bps };
    variant(Playlist::MAIN.name, &tracks, rate, header.frame_rate_milli)?;
    let audio = config.track(TrackId::Audio);
    for rendition in manifest.renditions().listed() {
        let tracks: Vec<&Track> = [&rendition.track].into_iter().chain(audio).collect();
        variant(&rendition.name, &tracks, rendition.rate, rendition.frame_rate_milli)?;
    }
    if let (Some(rate), Some(audio)) =
        (manifest.renditions().audio, audio.filter(|_| has_audio_only))
    {
        variant(Playlist::AUDIO.name, &[audio], rate, None)?;
    }
    Ok(out)
}

/// Writes the tag of a variant with these tracks, captions aside.
fn write_variant(
    out: &mut String,
    tracks: &[&Track],
    rate: BitRate,
    frame_rate_milli: Option<u32>,
) -> Result<(), Error> {
    put(out, format_args!("#EXT-X-STREAM-INF:BANDWIDTH={}", rate.peak_bps.max(1)));
    if rate.average_bps > 0 {
        put(out, format_args!(",AVERAGE-BANDWIDTH={}", rate.average_bps));
    }
    out.push_str(",CODECS=\"");
    for (index, track) in tracks.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        out.push_str(&codec::rfc6381(track)?);
    }
    out.push('"');
    let video = tracks.iter().find(|track| track.id == TrackId::Video);
    if let Some(Params::Video { width, height }) = video.map(|track| track.params) {
        put(out, format_args!(",RESOLUTION={width}x{height}"));
        if let Some(milli) = frame_rate_milli {
            put(out, format_args!(",FRAME-RATE={}", Milli(u64::from(milli))));
        }
    }
    Ok(())
}

/// Renders the media playlist of the stream itself.
///
/// # Errors
/// When there is none yet ([`Manifest::is_playable`]), or an init segment cannot be rendered.
pub fn media(manifest: &Manifest, form: Form) -> Result<String, Error> {
    render(manifest, Playlist::MAIN, form)
}

/// Renders the media playlist `list` of this manifest.
///
/// # Errors
/// As [`media`]; also when a segment has none of its tracks.
pub fn render(manifest: &Manifest, list: Playlist<'_>, form: Form) -> Result<String, Error> {
    let constants = manifest.header().constants.filter(|_| manifest.is_playable());
    let constants =
        constants.ok_or_else(|| Error::invalid("media playlist", "no segment is complete yet"))?;
    let skipped = match form {
        Form::Full => 0,
        Form::Delta => skippable(manifest, constants),
        Form::MpegTs => return Ok(ts::render(manifest, constants)),
    };
    let listed = manifest.segments().len() - skipped;
    let parts: usize = manifest.segments().iter().rev().take(3).map(|s| s.parts.len()).sum();
    let mut out = String::with_capacity(512 + listed * 192 + parts * 80);
    let mut map = Map::new(list);
    write_head(&mut out, manifest, constants, skipped, map.starts_independent(manifest));
    let complete = manifest.segments().iter().filter(|s| s.duration.is_some()).count();
    for (index, segment) in manifest.segments().iter().enumerate().skip(skipped) {
        let with_parts = index + SEGMENTS_WITH_PARTS >= complete;
        write_segment(&mut out, segment, with_parts, &mut map)?;
    }
    match manifest.status() {
        Status::Ended => out.push_str("#EXT-X-ENDLIST\n"),
        Status::Live | Status::Grace => {
            write_hint(&mut out, manifest, &mut map)?;
            reports::write(&mut out, manifest, list);
        }
    }
    Ok(out)
}

/// `EXT-X-VERSION` of a playlist that skips so many segments.
fn version(manifest: &Manifest, skipped: usize) -> u32 {
    let is_plain = manifest.header().render_version >= PLAIN_SINCE;
    if is_plain && skipped == 0 { MAP_VERSION } else { SKIP_VERSION }
}

/// Number of the oldest segments that a delta update leaves out: those that end before the skip boundary, which
/// counts back from the end of the last complete segment (RFC 8216bis, 6.2.5.1). An ended playlist is always sent
/// whole.
fn skippable(manifest: &Manifest, constants: Constants) -> usize {
    if manifest.status() == Status::Ended {
        return 0;
    }
    let boundary = u64::from(constants.target_duration_s) * SKIP_TARGET_DURATIONS * 90_000;
    let (mut newer, mut kept) = (0, 0);
    for segment in manifest.segments().iter().rev() {
        if newer >= boundary {
            break;
        }
        newer += u64::from(segment.duration.unwrap_or(0));
        kept += 1;
    }
    manifest.segments().len() - kept
}

/// `CAN-SKIP-UNTIL` in target durations; it must be at least six (RFC 8216bis, 4.4.3.8).
const SKIP_TARGET_DURATIONS: u64 = 6;

/// `PART-HOLD-BACK` in part targets; it should be at least three (RFC 8216bis, 4.4.3.8).
const HOLD_BACK_PART_TARGETS: u64 = 3;

fn write_head(
    out: &mut String,
    manifest: &Manifest,
    constants: Constants,
    skipped: usize,
    is_independent: bool,
) {
    let target = u64::from(constants.target_duration_s);
    let part_target = u64::from(constants.part_target_ms);
    put(out, format_args!("#EXTM3U\n#EXT-X-VERSION:{}\n", version(manifest, skipped)));
    put(out, format_args!("#EXT-X-TARGETDURATION:{target}\n"));
    put(
        out,
        format_args!(
            "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,CAN-SKIP-UNTIL={},PART-HOLD-BACK={}\n",
            Milli(target * SKIP_TARGET_DURATIONS * 1000),
            Milli(part_target * HOLD_BACK_PART_TARGETS),
        ),
    );
    put(out, format_args!("#EXT-X-PART-INF:PART-TARGET={}\n", Milli(part_target)));
    let window = manifest.window();
    put(out, format_args!("#EXT-X-MEDIA-SEQUENCE:{}\n", window.first));
    put(out, format_args!("#EXT-X-DISCONTINUITY-SEQUENCE:{}\n", window.discontinuity_sequence));
    if is_independent {
        out.push_str("#EXT-X-INDEPENDENT-SEGMENTS\n");
    }
    if skipped > 0 {
        put(out, format_args!("#EXT-X-SKIP:SKIPPED-SEGMENTS={skipped}\n"));
    }
}

/// Writes one segment: its tags, then its parts, then its duration and URI once it is complete. An
/// open segment shows with its first part, never before: players that see a discontinuity without a
/// part behind it lose count.
fn write_segment(
    out: &mut String,
    segment: &Arc<SegmentMeta>,
    with_parts: bool,
    map: &mut Map<'_>,
) -> Result<(), Error> {
    if segment.parts.is_empty() {
        return Ok(());
    }
    let (open, Playlist { name: folder, tracks }) = (&segment.open, map.list);
    if open.discontinuity {
        out.push_str("#EXT-X-DISCONTINUITY\n");
    }
    if map.change_to(&segment.config)? || open.discontinuity {
        put(out, format_args!("#EXT-X-MAP:URI=\"{folder}/{}\"\n", map.name));
    }
    put(out, format_args!("#EXT-X-PROGRAM-DATE-TIME:{}\n", Utc(open.pdt_ms)));
    if with_parts {
        for part in &segment.parts {
            put(
                out,
                format_args!(
                    "#EXT-X-PART:DURATION={},URI=\"{folder}/{}\"{}\n",
                    Seconds(part.duration),
                    PartName(open.epoch, part.part),
                    match part.independent || tracks == Tracks::Audio {
                        true => ",INDEPENDENT=YES",
                        false => "",
                    },
                ),
            );
        }
    }
    if let Some(duration) = segment.duration {
        let name = SegmentName(open.msn, segment.name_epoch());
        put(out, format_args!("#EXTINF:{},\n{folder}/{name}\n", Seconds(duration)));
    }
    Ok(())
}

/// Names the next part. Where the next segment needs another init segment that is known, it is named
/// too, and first: players that keep one hint keep the last.
fn write_hint(out: &mut String, manifest: &Manifest, map: &mut Map<'_>) -> Result<(), Error> {
    let folder = map.list.name;
    let Some(number) = manifest.next_part() else { return Ok(()) };
    let open = manifest.last().filter(|s| s.duration.is_none());
    let config = open.map(|s| &s.config).or(manifest.config());
    if let Some(config) = config
        && map.change_to(config)?
    {
        put(out, format_args!("#EXT-X-PRELOAD-HINT:TYPE=MAP,URI=\"{folder}/{}\"\n", map.name));
    }
    let epoch = open.map_or(manifest.header().epoch, |s| s.open.epoch);
    let name = PartName(epoch, number);
    put(out, format_args!("#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"{folder}/{name}\"\n"));
    Ok(())
}

/// Whether every listed segment starts with a frame at which decoding can start.
fn all_independent(manifest: &Manifest) -> bool {
    manifest.segments().iter().all(|s| s.parts.is_empty() || s.starts_independent())
}

/// The `EXT-X-MAP` in force while segments of a playlist are written.
struct Map<'a> {
    list: Playlist<'a>,
    config: Option<Arc<Config>>,
    name: String,
}

impl<'a> Map<'a> {
    fn new(list: Playlist<'a>) -> Self {
        Self { list, config: None, name: String::new() }
    }

    /// Whether decoding can start at every listed segment: sound can be decoded from anywhere.
    fn starts_independent(&self, manifest: &Manifest) -> bool {
        self.list.tracks == Tracks::Audio || all_independent(manifest)
    }

    /// Makes `config` the one in force. Returns whether its init segment is another one; a home that
    /// counts configurations anew has the same init segment for the same tracks.
    fn change_to(&mut self, config: &Arc<Config>) -> Result<bool, Error> {
        let config = config.select(self.list.tracks);
        if self.config.as_ref().is_some_and(|c| c.tracks == config.tracks) {
            return Ok(false);
        }
        self.name = fmp4::init_name(&fmp4::init(&config)?);
        self.config = Some(config);
        Ok(true)
    }
}

struct SegmentName(Msn, Epoch);

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}-{}.m4s", self.0, self.1)
    }
}

struct PartName(Epoch, PartNumber);

impl fmt::Display for PartName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}-{}.m4s", self.0, self.1)
    }
}

fn put(out: &mut String, text: fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a String takes any text");
}

#[cfg(test)]
mod tests;
