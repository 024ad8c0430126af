//! Transcoding at a room's home: decides when a room needs its ladder, and keeps a job running for each rung.
//!
//! In: the room's switch, viewers and video track; the transcoders that the leader names. Out: pictures for the room's
//! renditions. A job that fails starts again, at another transcoder if there is one: after a pause, or, if it had
//! worked, at once and at its next frame. So does the job of a rendition that an earlier home has left. After a change
//! of the source's track, the next job begins with its first frame.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use cluster::Client;
use futures_util::future::join_all;
use media::feed::Read;
use media::manifest::{RENDITIONS_SINCE, Status};
use media::rendition::Transcoded;
use media::track::{Track, TrackId};
use meter::Meter as _;
use prometheus::{IntCounter, Registry};
use tokio::time::{Instant, sleep, timeout};
use tracing::{Instrument as _, info, info_span, warn};
use transcode::{Job, Rung, Start};
use wire::audience::Protocol;
use wire::control::{Record, RecordKind, RecordValue};
use wire::{Links, NodeId, Rendition};

use super::restream::Target;
use crate::room::Room;
use crate::room::task_status::{self, Records};
use crate::transcoders::{self, Failure};

/// Interval at which viewers and the stream are looked at.
const POLL: Duration = Duration::from_millis(500);

/// Time for which a rendition is still made after its room has fallen below the number of viewers.
const LINGER: Duration = Duration::from_secs(60);

/// Time after which a job that fails is replaced without a pause.
const PROVEN: Duration = Duration::from_secs(5);

/// Frames after a key frame, audio included, among which B-frames are looked for.
const PROBED_FRAMES: usize = 64;

/// Assumed for the rate control of a source without a steady frame rate.
const USUAL_FRAME_RATE_MILLI: u32 = 30_000;

/// A room's own choice for or against transcoding; none leaves it to the number of viewers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Switch(pub Option<bool>);

impl Switch {
    /// The id of its record.
    pub const ID: &str = "enabled";

    /// The switch among the records of a room.
    #[must_use]
    pub fn from_records(records: &[Record]) -> Self {
        let record = records.iter().find(|record| record.kind == RecordKind::TRANSCODING);
        Self(record.map(|record| record.value.0 == "true"))
    }

    /// The value of its record.
    #[must_use]
    pub fn to_value(self) -> Option<RecordValue> {
        self.0.map(|enabled| RecordValue(enabled.to_string().into()))
    }
}

/// Has the rooms at home here transcoded.
#[derive(Debug)]
pub(crate) struct Transcoding {
    settings: crate::LiveSettings,
    client: Client,
    links: Links,
    failures: IntCounter,
}

impl Transcoding {
    pub(crate) fn new(
        settings: crate::LiveSettings,
        client: Client,
        links: Links,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let help = "Failed or interrupted rendition jobs of rooms whose home is this node.";
        let failures = registry.counter("tidewater_transcode_failures_total", help)?;
        Ok(Self { settings, client, links, failures })
    }

    /// Serves a room until it is dropped.
    pub(crate) async fn follow(&self, room: &Room, mut records: Records) {
        let _ = records.changed().await;
        // Rooms of a cluster without transcoders cost no timers.
        let mut nodes = self.client.nodes();
        tokio::select! {
            _ = nodes.wait_for(|table| transcoders::up(table).next().is_some()) => {}
            _ = records.wait_for(|records| Switch::from_records(records).0 == Some(true)) => {}
        }
        let ladder = self.settings.borrow().transcode.ladder.to_vec();
        let ladder = &ladder;
        let tasks = ladder.iter().map(|&rung| {
            let span = info_span!("transcode", room = %room.id(), rendition = rung.name());
            let (name, is_for_webrtc) = (rung.name(), AtomicBool::new(false));
            Task { transcoding: self, room, records: &records, ladder, rung, name, is_for_webrtc }
                .run()
                .instrument(span)
        });
        join_all(tasks).await;
        std::future::pending::<()>().await;
    }
}

/// The task of one rung.
struct Task<'a> {
    transcoding: &'a Transcoding,
    room: &'a Room,
    records: &'a Records,
    ladder: &'a [Rung],
    rung: Rung,
    name: String,
    /// Whether WebRTC viewers have needed a rendition without B-frames since this one was last idle.
    is_for_webrtc: AtomicBool,
}

impl Task<'_> {
    async fn run(self) {
        let status = self.room.statuses().add(RecordKind::TRANSCODING, &self.name);
        // Its viewers are still on their way to this home.
        let mut is_inherited =
            self.room.feed().announced().renditions().listed().any(|it| it.name == self.name);
        loop {
            let is_inherited = std::mem::take(&mut is_inherited);
            self.is_for_webrtc.store(false, Relaxed);
            if self.switch().unwrap_or(self.has_demand() || is_inherited) {
                tokio::select! {
                    () = self.transcode(&status, is_inherited.then_some(0)) => {}
                    () = self.unwanted() => {}
                }
                self.room.transcoded(&self.name, Transcoded::End).await;
                status.idle();
            }
            sleep(POLL).await;
        }
    }

    fn switch(&self) -> Option<bool> {
        match self.room.renditions().is_multitrack() {
            true => Some(false),
            false => Switch::from_records(&self.records.borrow()).0,
        }
    }

    fn has_demand(&self) -> bool {
        let viewers = self.room.audience_tracker().count();
        let settings = Arc::clone(&self.transcoding.settings.borrow());
        let needs_substitute = viewers > 0 && settings.webrtc.adapt && self.fails_over_webrtc();
        self.is_for_webrtc.fetch_or(needs_substitute, Relaxed);
        let is_fallback = || {
            let manifest = self.room.feed().manifest();
            let source = manifest.config().and_then(|config| config.track(TrackId::Video));
            source.is_some_and(|source| {
                self.fallback_size(source).is_some()
                    && (needs_substitute || Rung::fallback(self.ladder, source).is_some())
            })
        };
        viewers >= u64::from(*settings.transcode.viewers)
            || viewers > 0 && settings.transcode.fallback && is_fallback()
            || self.room.renditions().has_subscribers(&self.name)
            || Target::wants(&self.records.borrow(), &self.name)
    }

    /// Whether the room has WebRTC viewers, and B-frames, which they cannot decode.
    fn fails_over_webrtc(&self) -> bool {
        let (groups, feed) = (self.room.audience_tracker().viewers().groups, self.room.feed());
        let cursor = feed.cursor(media::feed::Start::LatestKey);
        let cursor =
            cursor.filter(|_| groups.iter().any(|(_, it)| it.protocol == Protocol::WEBRTC));
        let Some(Read::Frames(frames)) = cursor.map(|mut it| feed.read(&mut it, PROBED_FRAMES))
        else {
            return false;
        };
        let video = frames.iter().map(|it| &it.frame).filter(|it| it.track == TrackId::Video);
        !video.is_sorted_by_key(|frame| frame.dts.saturating_add_signed(frame.cts.into()))
    }

    /// The size of this rendition, if it serves the players that cannot decode `source`.
    fn fallback_size(&self, source: &Track) -> Option<(u16, u16)> {
        let choose =
            if self.is_for_webrtc.load(Relaxed) { Rung::substitute } else { Rung::fallback };
        let (rung, size) = choose(self.ladder, source)?;
        (rung == self.rung).then_some(size)
    }

    async fn unwanted(&self) {
        let mut last_demand = Instant::now();
        while self.switch().unwrap_or_else(|| last_demand.elapsed() < LINGER) {
            sleep(POLL).await;
            if self.has_demand() {
                last_demand = Instant::now();
            }
        }
    }

    /// Runs one job after the other, whenever the rung suits the source. With `position`, the first continues the
    /// rendition, at that decode time at the earliest.
    async fn transcode(&self, status: &task_status::Status, mut position: Option<u64>) {
        let (mut last, mut successor, mut published) = (None, None, self.room.feed().published());
        loop {
            let Some((job, source)) = self.job() else {
                status.idle();
                let _ = timeout(POLL, published.changed()).await;
                continue;
            };
            status.connecting();
            let start = match (successor.take(), position.take()) {
                (None, position) => self.start(&source, position).await,
                (start, _) => start,
            };
            let began = Instant::now();
            let result = match self.open(&job, &source, start, last.as_ref()).await {
                Ok((node, mut running)) => {
                    let result =
                        self.receive(last.insert(node), &mut running, job.kbps, status).await;
                    let is_sound = result.is_ok() || began.elapsed() >= PROVEN;
                    position = running.position().filter(|_| is_sound);
                    successor = self.job().and_then(|(_, next)| running.successor(&next));
                    result
                }
                Err(failure) => Err(failure),
            };
            let pause = result.err().map_or(POLL, |failure| {
                self.transcoding.failures.inc();
                let pause = status.failed(&failure);
                let retry_s = if position.is_some() { 0 } else { pause.as_secs() };
                warn!(reason = %failure, retry_s, "transcoding failed");
                pause
            });
            let continues =
                position.is_some() && self.job().is_some_and(|(_, next)| next == source);
            if !continues && successor.is_none() {
                position = None;
                self.room.transcoded(&self.name, Transcoded::End).await;
                transcoders::back_off(&self.transcoding.client, pause).await;
            }
        }
    }

    /// The start of a job that continues the rendition, where its last part ends or at `position`.
    async fn start(&self, source: &Track, position: Option<u64>) -> Option<Start> {
        let (position, rendition) =
            (position?, self.room.renditions().get(Rendition::new(&self.name)?)?);
        let end = rendition.announced().end()?.video?;
        Start::at(self.room.feed(), source, end.max(position)).await
    }

    fn job(&self) -> Option<(wire::transcode::Job, Track)> {
        let manifest = self.room.feed().manifest();
        let is_running = manifest.is_playable()
            && manifest.status() == Status::Live
            && !self.room.renditions().is_multitrack();
        let source = manifest.config().filter(|_| is_running)?.track(TrackId::Video)?;
        let audio_bps = manifest.renditions().audio.unwrap_or_default().peak_bps;
        let source_kbps = manifest.header().bandwidth_bps.saturating_sub(audio_bps) / 1000;
        let ((width, height), kbps) = match self.fallback_size(source) {
            Some(size) if Rung::fallback(self.ladder, source).is_some() => (size, self.rung.kbps),
            Some(size) => (size, self.rung.kbps_for(source, source_kbps)),
            None => (self.rung.size_for(source)?, self.rung.kbps_for(source, source_kbps)),
        };
        let frame_rate_milli = manifest.header().frame_rate_milli.unwrap_or(USUAL_FRAME_RATE_MILLI);
        let room = self.room.id().clone();
        Some((wire::transcode::Job { room, width, height, kbps, frame_rate_milli }, source.clone()))
    }

    /// Resolves when the source's bit rate allows a quarter more than `kbps`.
    async fn outgrown(&self, kbps: u32) {
        while self.job().is_none_or(|(job, _)| job.kbps < kbps + kbps / 4) {
            sleep(POLL).await;
        }
    }

    /// Opens the job, at `last` only if no other transcoder takes it.
    async fn open(
        &self,
        job: &wire::transcode::Job,
        source: &Track,
        start: Option<Start>,
        last: Option<&NodeId>,
    ) -> Result<(NodeId, Job), Failure> {
        let (Transcoding { client, links, .. }, feed) = (self.transcoding, self.room.feed());
        if feed.manifest().header().render_version < RENDITIONS_SINCE
            || client.node_without_records().await?.is_some()
        {
            return Err(Failure::OlderNodes);
        }
        let open = |peer: Arc<_>| async move {
            Job::open(&peer, job, feed.clone(), source.clone(), start).await
        };
        transcoders::offer(client, links, self.room.id(), last, open).await
    }

    /// Passes a job's output to the room, until the source changes or has outgrown its limit of `kbps`.
    async fn receive(
        &self,
        node: &NodeId,
        job: &mut Job,
        kbps: u32,
        status: &task_status::Status,
    ) -> Result<(), Failure> {
        let received = async {
            while let Some(output) = job.next().await? {
                if let Transcoded::Sample(sample) = &output {
                    status.transferred(sample.payload.len());
                    self.room.transcoded(&self.name, output).await;
                } else {
                    info!(transcoder = %node, "transcoding started");
                    status.live();
                    self.room.transcoded(&self.name, output).await;
                    let limit = Transcoded::Limit(u64::from(kbps) * 1000);
                    self.room.transcoded(&self.name, limit).await;
                }
            }
            Ok(())
        };
        tokio::select! {
            () = transcoders::left(&self.transcoding.client, node) => Err(Failure::Left(node.clone())),
            () = self.outgrown(kbps) => Ok(()),
            result = received => result.map_err(|error| Failure::Job(node.clone(), error)),
        }
    }
}
