//! The segments of a download: those of a span, from the store and from the live window.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use media::feed::{Feed, Lookup};
use media::manifest::Status;

use super::plan::{Init, Layout, Planner};
use crate::index::{Located, Place};
use crate::library::Library;
use crate::library::timeline::KEY_FRAME_MS;
use crate::pack::{self, Segment};
use crate::reader::Recording;
use crate::{Error, Result};

/// Init segments by their hashes.
pub(super) type Inits = HashMap<u64, Init>;

pub(super) struct Source {
    pub(super) recording: Arc<Recording>,
    /// The segments that are not stored yet.
    pub(super) live: Vec<Located>,
    span_ms: Range<u64>,
    /// The number of the first segment after the replay.
    end_msn: u64,
}

impl Source {
    /// Takes from `live` what the store lacks, and adds its init segments to `inits`.
    pub(super) fn new(
        recording: Arc<Recording>,
        span_ms: Range<u64>,
        live: Option<&Feed>,
        inits: &mut Inits,
    ) -> Result<Self> {
        let mut source =
            Self { end_msn: recording.summary.end_msn, recording, live: Vec::new(), span_ms };
        let Some(feed) = live else { return Ok(source) };
        let manifest = feed.manifest();
        if manifest.status() == Status::Live {
            source.end_msn = u64::MAX;
        }
        for meta in manifest.segments() {
            let Some((segment, init)) = Segment::of(meta) else { continue };
            if source.wants(segment.start_ms, segment.end_ms())
                && !source.recording.has(segment.msn)
            {
                let Lookup::Ready(parts) = feed.segment(meta.name_epoch(), meta.open.msn) else {
                    return Err(Error::unavailable("a segment is not stored yet"));
                };
                inits.insert(segment.init, parse(init)?);
                source.live.push(Located { segment, place: Place::Live(pack::render(&parts)?) });
            }
        }
        Ok(source)
    }

    /// Lays out the files, and adds their init segments to `inits`. It reads a day of the index at a time.
    pub(super) async fn plan(&self, library: &Library, inits: &mut Inits) -> Result<Vec<Layout>> {
        let mut stretches = self.recording.outline.stretches();
        stretches.retain(|it| it.runs.iter().any(|run| self.wants(run.start_ms, run.end_ms)));
        let live_msns = Vec::from_iter(self.live.iter().map(|it| it.segment.msn));
        let starts = stretches.iter().map(|it| *it.msns().start());
        let mut next_msn = starts.chain(live_msns.first().copied()).min().unwrap_or(0);
        let ends = Vec::from_iter(
            stretches.iter().map(|it| *it.msns().end()).chain(live_msns.last().copied()),
        );
        // `lead` has the segments before the span, from the last key frame on.
        let (mut planner, mut lead) = (Planner::default(), Vec::new());
        for last_msn in ends {
            let msns = next_msn..=last_msn;
            next_msn = next_msn.max(last_msn + 1);
            for located in self.segments(library, msns).await? {
                let segment = located.segment;
                if segment.msn >= self.end_msn || !self.wants(segment.start_ms, segment.end_ms()) {
                    continue;
                }
                if segment.independent {
                    lead.clear();
                }
                lead.push(located);
                if segment.end_ms() <= self.span_ms.start {
                    continue;
                }
                for located in lead.drain(..) {
                    let hash = located.segment.init;
                    if let Entry::Vacant(entry) = inits.entry(hash) {
                        entry.insert(parse(library.init(&self.recording.id.room, hash).await?)?);
                    }
                    planner.add(&located, &inits[&hash]);
                }
            }
        }
        if planner.files.is_empty() { Err(Error::NotFound) } else { Ok(planner.files) }
    }

    /// The segments of these numbers.
    pub(super) async fn segments(
        &self,
        library: &Library,
        msns: RangeInclusive<u64>,
    ) -> Result<Vec<Located>> {
        if msns.is_empty() {
            return Ok(Vec::new());
        }
        let stored = library.by_number(&self.recording, msns.clone()).await?;
        if self.live.is_empty() {
            return Ok(stored);
        }
        let live = self.live.iter().filter(|it| msns.contains(&it.segment.msn)).cloned();
        let all = stored.into_iter().chain(live).map(|it| (it.segment.msn, it));
        Ok(BTreeMap::from_iter(all).into_values().collect())
    }

    /// Whether media of this time is in the span, or may have its key frame.
    fn wants(&self, start_ms: u64, end_ms: u64) -> bool {
        end_ms > self.span_ms.start.saturating_sub(KEY_FRAME_MS) && start_ms < self.span_ms.end
    }
}

fn parse(init: Bytes) -> Result<Init> {
    Init::parse(init).ok_or(Error::Damaged("init segment"))
}
