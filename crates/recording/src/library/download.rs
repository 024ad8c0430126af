//! Recordings as MP4 files of any length, made while they are sent.
//!
//! The index gives the position of every segment in the file, so a range is answered by reading only its segments. A
//! small file with one init segment is [`plain`], as editors and upload forms prefer; any other is fragmented.

mod fragments;
mod plain;
mod plan;
pub mod response;
mod source;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use media::feed::Feed;
use sha1::{Digest as _, Sha1};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use self::fragments::Fragment;
use self::plan::{Layout, TIMESCALE};
use self::source::{Inits, Source};
use super::{Library, verify};
use crate::cache::{Cache, Keep};
use crate::index::{Located, Place};
use crate::names::RecordingId;
use crate::pack::{self, Segment};
use crate::reader::Recording;
use crate::{Error, Result};

/// Downloads of a node at once; a further one is refused.
const MAX_DOWNLOADS: usize = 128;
/// Largest plain file: its head needs all its segments read once.
const MAX_PLAIN_BYTES: u64 = 128 << 20;
/// Bytes from which further segments go into another read.
const READ_BYTES: u64 = 2 << 20;
/// Reads of one download that are under way or wait to be sent.
const READ_AHEAD: usize = 3;
/// Shortest lifetime of a plan.
const PLAN_TTL: Duration = Duration::from_secs(10);

/// The files of a download, in order.
pub type Files = Arc<[Arc<File>]>;

/// The downloads of a node.
pub(super) struct Downloads {
    /// By span.
    plans: Cache<(RecordingId, [u64; 2]), Files>,
    permits: Arc<Semaphore>,
}

impl Downloads {
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self { plans: Cache::new(cache_bytes), permits: Arc::new(Semaphore::new(MAX_DOWNLOADS)) }
    }
}

/// One MP4 file.
pub struct File {
    source: Arc<Source>,
    layout: Layout,
    /// The init segment of a plain file.
    plain: Option<Bytes>,
    head: OnceCell<Bytes>,
    /// For each run, the ticks from the time of its segments to that of the file.
    shifts: Vec<OnceCell<i128>>,
}

/// Adjacent segments of one pack, as they go into a file.
struct Read {
    /// Position of the first in the file, after its head.
    position: u64,
    /// Each with the index of its run.
    segments: Vec<(Located, usize)>,
}

/// The files of a recording, or of a span of it from the key frame before; one unless its codecs change. `live` has the
/// segments that are not stored yet.
///
/// # Errors
/// [`Error::NotFound`] if nothing is recorded in the span.
pub async fn files(
    library: &Arc<Library>,
    recording: Arc<Recording>,
    span_ms: Range<u64>,
    live: Option<Feed>,
) -> Result<Files> {
    let live_ms = live.as_ref().and_then(|feed| feed.manifest().live_edge_unix_ms());
    let end_ms = span_ms.end.min(live_ms.unwrap_or(0).max(recording.summary.stored_ms));
    let (key, owned) = ((recording.id.clone(), [span_ms.start, end_ms]), Arc::clone(library));
    let load = async move {
        let started = Instant::now();
        let mut inits = Inits::new();
        let source = Arc::new(Source::new(recording, span_ms, live.as_ref(), &mut inits)?);
        let layouts = source.plan(&owned, &mut inits).await?;
        let files =
            Vec::from_iter(layouts.into_iter().map(|layout| File::new(&source, layout, &inits)));
        let live: u64 = source.live.iter().map(Located::size).sum();
        // The head of a plain file has a few kilobytes for each segment.
        let size = |file: &Arc<File>| {
            file.layout.chunks.len() * if file.plain.is_some() { 2048 } else { 80 }
        };
        let bytes: usize = files.iter().map(size).sum();
        Ok((
            files.into(),
            Keep { bytes: bytes + live as usize, ttl: PLAN_TTL + started.elapsed() * 20 },
        ))
    };
    library.downloads.plans.get(key, load).await
}

impl File {
    fn new(source: &Arc<Source>, layout: Layout, inits: &Inits) -> Arc<Self> {
        let bytes: u64 = layout.chunks.iter().map(|chunk| layout.size(chunk)).sum();
        let is_plain = layout.inits.len() == 1 && bytes <= MAX_PLAIN_BYTES;
        let plain =
            layout.inits.keys().next().filter(|_| is_plain).map(|hash| inits[hash].bytes.clone());
        let shifts = layout.runs.iter().map(|_| OnceCell::new()).collect();
        Arc::new(Self { source: Arc::clone(source), layout, plain, head: OnceCell::new(), shifts })
    }

    /// Its program time.
    #[must_use]
    pub fn span_ms(&self) -> Range<u64> {
        self.layout.ends.map_or(0..0, |(first, last)| first.start_ms..last.end_ms())
    }

    /// Its length, and a tag that changes with its content.
    ///
    /// # Errors
    /// If the store fails, as for all that follow.
    pub async fn describe(self: &Arc<Self>, library: &Arc<Library>) -> Result<(u64, String)> {
        let head = self.head(library).await?;
        let len = head.len() as u64 + self.body_len();
        let mut hash = Sha1::new_with_prefix(&head);
        hash.update(pack::frame(&self.layout.ends));
        let digest = hash.finalize().first_chunk().copied().map_or(0, u64::from_be_bytes);
        Ok((len, format!("\"{len:x}-{digest:016x}\"")))
    }

    /// The bytes of a range of it.
    ///
    /// # Errors
    /// Also [`Error::Limit`] if the node has too many downloads.
    pub async fn read(
        self: &Arc<Self>,
        library: &Arc<Library>,
        range: Range<u64>,
    ) -> Result<BoxStream<'static, Result<Bytes>>> {
        let head = self.head(library).await?;
        let permit = permit(library)?;
        let len = head.len() as u64;
        let body = range.start.saturating_sub(len)..range.end.saturating_sub(len);
        let segments = self.segments(library, body.clone()).map_ok(move |(position, _, bytes)| {
            let _held = &permit;
            slice(&bytes, position, &body)
        });
        let all = stream::iter([Ok(slice(&head, 0, &range))]).chain(segments);
        Ok(all.try_filter(|bytes| std::future::ready(!bytes.is_empty())).boxed())
    }

    fn body_len(&self) -> u64 {
        self.layout.chunks.iter().map(|chunk| self.layout.size(chunk)).sum()
    }

    async fn head(self: &Arc<Self>, library: &Arc<Library>) -> Result<Bytes> {
        let make = || async {
            let damaged = || Error::Damaged("segment");
            let Some(init) = &self.plain else {
                return self.layout.head().map(Bytes::from).ok_or_else(damaged);
            };
            let (_permit, mut movie) =
                (permit(library)?, plain::Movie::new(init).ok_or_else(damaged)?);
            let mut segments = self.segments(library, 0..self.body_len()).boxed();
            while let Some((_, segment, bytes)) = segments.try_next().await? {
                movie.add(&segment, &bytes).ok_or_else(damaged)?;
            }
            movie.finish().map(Bytes::from).ok_or_else(damaged)
        };
        self.head.get_or_try_init(make).await.cloned()
    }

    /// The segments that overlap a range after the head, as they are in the file, each with its position.
    fn segments(
        self: &Arc<Self>,
        library: &Arc<Library>,
        range: Range<u64>,
    ) -> impl Stream<Item = Result<(u64, Segment, Bytes)>> + use<> {
        let mut position = 0;
        let chunks = self.layout.chunks.iter().enumerate().filter_map(|(at, chunk)| {
            let start = position;
            position += self.layout.size(chunk);
            (start < range.end && position > range.start).then_some((at, start))
        });
        let chunks = Vec::from_iter(chunks);
        // Adjacent segments share a read.
        let groups = Vec::from_iter(
            chunks.chunks(16).map(|group| (group[0].0..group[0].0 + group.len(), group[0].1)),
        );
        let (file, owned) = (Arc::clone(self), Arc::clone(library));
        let reads = stream::iter(groups).then(move |(chunks, position)| {
            let (file, library, range) = (Arc::clone(&file), Arc::clone(&owned), range.clone());
            async move {
                file.reads(&library, chunks, position, &range)
                    .await
                    .map(|reads| stream::iter(reads).map(Ok))
            }
        });
        let (file, library) = (Arc::clone(self), Arc::clone(library));
        // In tasks: a read that waits for a slow viewer to poll it would time out.
        let fetch = move |read| {
            let task = AbortOnDropHandle::new(tokio::spawn(
                Arc::clone(&file).fetch(Arc::clone(&library), read),
            ));
            async { task.await.map_err(Error::unavailable)? }
        };
        reads
            .try_flatten()
            .map_ok(fetch)
            .try_buffered(READ_AHEAD)
            .map_ok(|segments| stream::iter(segments).map(Ok))
            .try_flatten()
    }

    /// The reads for the segments of `chunks`, which start at `position`, that overlap `range`.
    async fn reads(
        &self,
        library: &Library,
        chunks: Range<usize>,
        mut position: u64,
        range: &Range<u64>,
    ) -> Result<Vec<Read>> {
        let mut reads = Vec::<Read>::new();
        for chunk in &self.layout.chunks[chunks] {
            let end = position + self.layout.size(chunk);
            for located in self.source.segments(library, chunk.msns.clone()).await? {
                let start = position;
                position += located.size() + self.layout.sets(&located.segment).len() as u64;
                if start >= range.end || position <= range.start {
                    continue;
                }
                match reads.last_mut().filter(|read| {
                    position - read.position <= READ_BYTES && read.is_continued_by(&located)
                }) {
                    Some(read) => read.segments.push((located, chunk.run)),
                    None => {
                        reads.push(Read { position: start, segments: vec![(located, chunk.run)] });
                    }
                }
            }
            if position != end {
                return Err(Error::unavailable("the recording has changed during the download"));
            }
        }
        Ok(reads)
    }

    async fn fetch(
        self: Arc<Self>,
        library: Arc<Library>,
        read: Read,
    ) -> Result<Vec<(u64, Segment, Bytes)>> {
        let (located, runs): (Vec<_>, Vec<_>) = read.segments.into_iter().unzip();
        let stored = self.stored(&library, &located).await?;
        let (mut position, mut all) = (read.position, Vec::new());
        for ((Located { segment, .. }, run), mut bytes) in located.into_iter().zip(runs).zip(stored)
        {
            if self.plain.is_none() {
                let shift = self.shift(&library, run).await?;
                let of_track =
                    |id| shift * i128::from(self.layout.timescale(id)) / i128::from(TIMESCALE);
                let rewritten = Fragment::parse(&bytes).and_then(|mut fragment| {
                    if self.layout.is_in_band {
                        fragment.insert_parameter_sets(self.layout.sets(&segment));
                    }
                    fragment.write(of_track)
                });
                bytes = rewritten.ok_or(Error::Damaged("segment"))?.into();
            }
            let len = bytes.len() as u64;
            all.push((position, segment, bytes));
            position += len;
        }
        Ok(all)
    }

    /// Reads adjacent segments with one request, which is repeated once: a download cannot be retried as a segment is.
    async fn stored(&self, library: &Library, segments: &[Located]) -> Result<Vec<Bytes>> {
        let (key, start) = match segments.first().map(|first| &first.place) {
            Some(Place::Stored { pack, is_flat, offset, .. }) => {
                (pack.key(&self.source.recording.id, *is_flat), *offset)
            }
            Some(Place::Live(bytes)) => return Ok(vec![bytes.clone()]),
            None => return Ok(Vec::new()),
        };
        let range = start..start + segments.iter().map(Located::size).sum::<u64>();
        let mut rest = match library.store().get_range(&key, range.clone()).await {
            Err(Error::Unavailable(_)) => library.store().get_range(&key, range).await?,
            other => other?,
        };
        let one = |located: &Located| {
            let bytes = rest.split_to(located.size() as usize);
            match located.place {
                Place::Stored { digest, .. } => verify(&key, &bytes, digest).map(|()| bytes),
                Place::Live(_) => Ok(bytes),
            }
        };
        segments.iter().map(one).collect()
    }

    async fn shift(&self, library: &Library, run: usize) -> Result<i128> {
        let read = || async {
            let plan::Run { first_msn, start } = self.layout.runs[run];
            let first = self.source.segments(library, first_msn..=first_msn).await?;
            let bytes = self.stored(library, &first).await?.pop().ok_or(Error::NotFound)?;
            let ticks = |(id, time): (u32, u64)| {
                i128::from(time) * i128::from(TIMESCALE) / i128::from(self.layout.timescale(id))
            };
            let earliest = Fragment::parse(&bytes).and_then(|it| it.starts().map(ticks).min());
            Ok(i128::from(start) - earliest.ok_or(Error::Damaged("segment"))?)
        };
        self.shifts[run].get_or_try_init(read).await.copied()
    }
}

impl Read {
    fn is_continued_by(&self, next: &Located) -> bool {
        match (self.segments.last().map(|(last, _)| &last.place), &next.place) {
            (
                Some(Place::Stored { pack, offset, digest, .. }),
                Place::Stored { pack: next, offset: start, .. },
            ) => pack == next && offset + u64::from(digest.len) == *start,
            _ => false,
        }
    }
}

fn permit(library: &Library) -> Result<tokio::sync::OwnedSemaphorePermit> {
    let permit = Arc::clone(&library.downloads.permits).try_acquire_owned();
    permit.map_err(|_| Error::Limit("too many concurrent recording downloads"))
}

/// The part of `bytes`, which lie at `position`, that is in `range`.
fn slice(bytes: &Bytes, position: u64, range: &Range<u64>) -> Bytes {
    let within = |at: u64| at.saturating_sub(position).min(bytes.len() as u64) as usize;
    bytes.slice(within(range.start)..within(range.end))
}
