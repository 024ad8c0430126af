//! The segments of a recording by time or by number. Only the indexes of the days that are asked for are read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use media::manifest::{Manifest, Status};

use super::{Library, MEDIA_TTL, is_intact};
use crate::cache::Keep;
use crate::index::{Located, resolve};
use crate::names::{ClipId, DAY_MS, RecordingId, init_name};
use crate::outline::Stretch;
use crate::pack::Segment;
use crate::reader::Recording;
use crate::store::optional;
use crate::{Error, Result, indexing, playlist};

/// Longest playlist of a replay.
pub const MAX_REPLAY_MS: u64 = 3 * DAY_MS;
/// Time before a span in which its key frame is looked for.
pub(super) const KEY_FRAME_MS: u64 = 60_000;
/// Lifetime of a day's index. A change of it changes its key.
const DAY_TTL: Duration = Duration::from_secs(600);

/// The handler box of a video track (ISO/IEC 14496-12, 8.4.3).
const VIDEO_HANDLER: &[u8] = b"hdlr\0\0\0\0\0\0\0\0vide";
/// Init segments of a playlist that are checked for video.
const MAX_CHECKED_INITS: usize = 64;

/// The index of a day.
pub(super) struct Day {
    located: Vec<Located>,
    inits: BTreeMap<u64, Bytes>,
}

impl Library {
    /// The segments of a replay: those of `span_ms`, or the last [`MAX_REPLAY_MS`].
    ///
    /// # Errors
    /// [`Error::NotFound`] if there are none; [`Error::Invalid`] if the span is too long.
    pub async fn replay(
        &self,
        recording: &Recording,
        span_ms: Option<Range<u64>>,
    ) -> Result<Vec<Segment>> {
        let mut segments = match span_ms {
            None => self.newest(recording, MAX_REPLAY_MS).await?,
            Some(span) if span.end.saturating_sub(span.start) > MAX_REPLAY_MS => {
                return Err(Error::Invalid(format!(
                    "a playlist can cover at most {MAX_REPLAY_MS} ms"
                )));
            }
            Some(span) => playlist::span(&self.around(recording, &span).await?, &span)?.to_vec(),
        };
        segments.retain(|segment| segment.msn < recording.summary.end_msn);
        if segments.is_empty() { Err(Error::NotFound) } else { Ok(segments) }
    }

    /// The segments of a clip. `live` has those that are not stored yet.
    ///
    /// # Errors
    /// As [`playlist::span_of`] and [`playlist::span`].
    pub async fn clip(
        &self,
        recording: &Recording,
        clip: ClipId,
        live: Option<&Manifest>,
    ) -> Result<Vec<Segment>> {
        let span = playlist::span_of(clip)?;
        let mut segments = self.around(recording, &span).await?;
        if let Some(live) = live {
            segments = playlist::join(&segments, live);
        }
        if live.is_none_or(|live| live.status() != Status::Live) {
            segments.retain(|segment| segment.msn < recording.summary.end_msn);
        }
        Ok(playlist::span(&segments, &span)?.to_vec())
    }

    /// The segments that a playlist lists. Players of HLS stop where a track is added, so stretches of audio alone are
    /// left out if most of it has video.
    pub async fn playable(
        &self,
        recording: &Recording,
        mut segments: Vec<Segment>,
    ) -> Vec<Segment> {
        let (mut seen, mut audio_only) = (BTreeSet::new(), BTreeSet::new());
        let inits = segments.iter().map(|it| it.init).filter(|hash| seen.insert(*hash));
        let inits = Vec::from_iter(inits.take(MAX_CHECKED_INITS));
        for hash in if inits.len() > 1 { inits } else { Vec::new() } {
            // That of a live segment may not be stored yet.
            if let Ok(init) = self.init(&recording.id.room, hash).await
                && !init.windows(VIDEO_HANDLER.len()).any(|bytes| bytes == VIDEO_HANDLER)
            {
                audio_only.insert(hash);
            }
        }
        let lacks_video = |segment: &Segment| audio_only.contains(&segment.init);
        let ticks: u64 =
            segments.iter().filter(|it| lacks_video(it)).map(|it| u64::from(it.duration)).sum();
        if 2 * ticks / 90 < playlist::duration_ms(&segments) {
            segments.retain(|segment| !lacks_video(segment));
        }
        segments
    }

    /// The last `window_ms` of a running broadcast, to the end of its live window.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn window(
        &self,
        id: &RecordingId,
        live: &Manifest,
        window_ms: u64,
    ) -> Result<Vec<Segment>> {
        let stored = match optional(self.recording(id).await)? {
            Some(recording) => self.newest(&recording, window_ms).await?,
            None if live.status() == Status::Ended => return Err(Error::NotFound),
            None => Vec::new(),
        };
        Ok(playlist::window(&playlist::join(&stored, live), window_ms).to_vec())
    }

    /// The segments of these numbers.
    pub(crate) async fn by_number(
        &self,
        recording: &Recording,
        msns: RangeInclusive<u64>,
    ) -> Result<Vec<Located>> {
        let overlaps =
            |day: &&Stretch| day.msns().start() <= msns.end() && day.msns().end() >= msns.start();
        let days =
            self.days(recording, recording.outline.days.iter().filter(overlaps).collect()).await?;
        let within = |all: &'_ [Located]| {
            let start = all.partition_point(|it| it.segment.msn < *msns.start());
            all[start..all.partition_point(|it| it.segment.msn <= *msns.end())].to_vec()
        };
        let all = days.iter().map(|day| &day.located).chain([&recording.tail]);
        Ok(resolve(all.flat_map(|located| within(located)).collect()))
    }

    /// The segments of a span, and those before it that may have its key frame.
    async fn around(&self, recording: &Recording, span_ms: &Range<u64>) -> Result<Vec<Segment>> {
        let start_ms = span_ms.start.saturating_sub(KEY_FRAME_MS);
        let overlaps = |day: &&Stretch| {
            day.runs.iter().any(|run| run.end_ms > start_ms && run.start_ms < span_ms.end)
        };
        let days =
            self.days(recording, recording.outline.days.iter().filter(overlaps).collect()).await?;
        let all = days.iter().flat_map(|day| &day.located).chain(&recording.tail);
        let within =
            all.filter(|it| it.segment.end_ms() > start_ms && it.segment.start_ms < span_ms.end);
        Ok(resolve(within.cloned().collect()).into_iter().map(|it| it.segment).collect())
    }

    /// The last segments, which play for `duration_ms`.
    async fn newest(&self, recording: &Recording, duration_ms: u64) -> Result<Vec<Segment>> {
        let wanted = duration_ms.saturating_mul(90);
        let mut lines = Vec::from_iter(&recording.outline.days);
        lines.sort_by_key(|day| std::cmp::Reverse(*day.msns().end()));
        let mut ticks: u64 = recording.tail.iter().map(|it| u64::from(it.segment.duration)).sum();
        lines.retain(|day| {
            let is_needed = ticks < wanted;
            ticks += day.ticks;
            is_needed
        });
        let days = self.days(recording, lines).await?;
        let last = |all: &'_ [Located]| {
            let mut ticks = 0;
            let count = all.iter().rev().take_while(|it| {
                let is_needed = ticks < wanted;
                ticks += u64::from(it.segment.duration);
                is_needed
            });
            all[all.len() - count.count()..].to_vec()
        };
        let all = days.iter().map(|day| &day.located).chain([&recording.tail]);
        let all = resolve(all.flat_map(|located| last(located)).collect());
        Ok(last(&all).into_iter().map(|it| it.segment).collect())
    }

    async fn days(&self, recording: &Recording, lines: Vec<&Stretch>) -> Result<Vec<Arc<Day>>> {
        let day = |line: &Stretch| {
            let (store, id, day) = (self.store.clone(), recording.id.clone(), line.day);
            let load = async move {
                let Some(packs) = indexing::read_day(&store, &id, day).await? else {
                    tracing::error!(recording = %id, day, "index is missing or damaged; run tidewater recording reindex --verify");
                    return Err(Error::Damaged("index"));
                };
                let located = packs.index();
                let keep = Keep { bytes: size_of_val(&*located), ttl: DAY_TTL };
                Ok((Arc::new(Day { located, inits: packs.inits }), keep))
            };
            self.days.get((recording.id.clone(), day, line.checksum), load)
        };
        let days = try_join_all(Vec::from_iter(lines.into_iter().map(day))).await?;
        // A player asks for these next.
        let inits = days.iter().flat_map(|day| &day.inits).chain(&recording.outline.tail.inits);
        for (hash, init) in inits {
            let key = (format!("{}/{}", recording.id.room, init_name(*hash)), 0);
            if self.media.peek(&key).is_some() || is_intact(init, *hash) {
                self.media.offer(key, init.clone(), Keep { bytes: init.len(), ttl: MEDIA_TTL });
            }
        }
        Ok(days)
    }
}
