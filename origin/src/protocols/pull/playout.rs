//! Playout: a room's home publishes a recording in real time.
//!
//! The position follows from the clock. The name of the push and the numbers and timestamps of its packets follow from
//! the position, so a new home continues with the frame after the last one of the previous home.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_ms;
use media::fmp4::demux::Demuxer;
use media::packet::Packet;
use recording::library::Library;
use recording::pack::Segment;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::info;
use wire::contribute::PushRole;
use wire::control::{Playout, PullMode};

use super::{Failure, PACE, POLL, Task, deliver, start_us};
use crate::ingest::{IngestMessage, Publication};
use crate::room::Facts;
use crate::room::task_status::Status;

/// Message numbers of each segment; more than it can have packets.
const NUMBERS: u64 = 1 << 17;
/// Segments that are loaded ahead.
const AHEAD: usize = 3;
/// Most that is sent at once to catch up with the clock. After a longer outage, media is skipped.
const MAX_CATCH_UP_US: u64 = 15_000_000;
/// Time for which a publisher that has left may return before the playout does.
const RETURN_PAUSE: Duration = Duration::from_secs(3);
/// Longest pause after a failure. A schedule cannot wait for a long back-off.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The segments of a playout. A position counts them through all its loops.
struct Schedule {
    /// Each with its start in 90 kHz ticks.
    segments: Vec<(u64, Segment)>,
    ticks: u64,
}

impl Task<'_> {
    /// Ends when the playout is over.
    pub(super) async fn play_out(&mut self, playout: &Playout, status: &Status) {
        let Self { puller, room, .. } = *self;
        // An earlier home may have been playing it.
        self.has_stream |=
            room.facts().publish.is_none() && room.has_moved() && playout.is_due(unix_ms());
        let is_wanted = || puller.is_wanted(room, PullMode::Always);
        while !playout.is_over(unix_ms()) {
            if self.has_publisher() && !is_silent(&room.facts()) {
                status.idle();
                self.has_stream = false;
                self.wait_for_publisher_to_leave().await;
            } else if !is_wanted() || !playout.is_due(unix_ms()) {
                status.idle();
                self.end_stream().await;
                sleep(POLL).await;
            } else {
                let unwanted = async {
                    while is_wanted() {
                        sleep(POLL).await;
                    }
                };
                let played = tokio::select! {
                    () = unwanted => continue,
                    played = self.play(playout, status) => played,
                };
                match played {
                    Ok(()) => break,
                    // A publisher has taken over, or the room closes.
                    Err(Failure::Room(_)) => sleep(POLL).await,
                    Err(failure) => {
                        puller.failures.inc();
                        info!(reason = %failure, "playout failed");
                        sleep(status.failed(&failure).min(MAX_RETRY_PAUSE)).await;
                    }
                }
            }
        }
        // The room takes the last frames, and is not opened again for a playout that is all but over.
        sleep(POLL).await;
        self.end_stream().await;
        status.idle();
    }

    async fn wait_for_publisher_to_leave(&self) {
        let _ = self
            .room
            .watch_facts()
            .wait_for(|facts| facts.publish.is_none() || is_silent(facts))
            .await;
        if !is_silent(&self.room.facts()) {
            sleep(RETURN_PAUSE).await;
        }
    }

    async fn play(&mut self, playout: &Playout, status: &Status) -> Result<(), Failure> {
        let why = "recording is off on the room's home; set record.store";
        let library =
            Arc::clone(self.puller.library.get().ok_or_else(|| Failure::Unusable(why.to_owned()))?);
        status.connecting();
        let recording = library.recording(&playout.recording).await?;
        let segments = library.replay(&recording, Some(playout.span_ms.clone())).await?;
        let schedule = Schedule::new(library.playable(&recording, segments).await);
        sleep(Duration::from_millis(playout.start_unix_ms.saturating_sub(unix_ms()))).await;
        let source = (Ipv4Addr::UNSPECIFIED, 0).into();
        let (publication, from) = self.publish(PushRole::Playout, source, playout.id).await?;
        let now_us = unix_ms().saturating_sub(playout.start_unix_ms) * 1000;
        let is_near = |position: &u64| schedule.at(*position).0.abs_diff(now_us) < MAX_CATCH_UP_US;
        let first = from
            .map(|from| from / NUMBERS)
            .filter(is_near)
            .unwrap_or_else(|| schedule.key_before(now_us));
        info!(recording = %playout.recording, position_s = now_us / 1_000_000, "playout started");
        status.live();
        let (sender, loaded) = mpsc::channel(AHEAD);
        let loading = async move {
            let end = if playout.loops { u64::MAX } else { schedule.segments.len() as u64 };
            for position in first..end {
                let packets = load(&library, playout, schedule.at(position)).await;
                let _ = sender.send(packets.map(|packets| (position, packets))).await;
            }
            Ok(())
        };
        tokio::try_join!(loading, send(publication, loaded, now_us, status)).map(drop)
    }
}

/// Whether the room's only publisher is connected but sends nothing.
fn is_silent(facts: &Facts) -> bool {
    facts.standby.is_none() && facts.warnings.contains(&media::Warning::Starved)
}

/// The packets of a segment, on the timeline of the playout.
async fn load(
    library: &Library,
    playout: &Playout,
    (due_us, segment): (u64, &Segment),
) -> Result<Vec<Packet>, Failure> {
    let room = &playout.recording.room;
    let (init, (_, bytes)) = tokio::try_join!(
        library.init(room, segment.init),
        library.segment(room, segment.msn, segment.epoch)
    )?;
    let mut packets = Demuxer::new(&init)?.segment(&bytes)?;
    let shift_us = due_us.cast_signed() - start_us(&packets).unwrap_or(0);
    packets.iter_mut().for_each(|packet| packet.shift(shift_us));
    Ok(packets)
}

/// Sends segments in real time; `now_us` is due at once.
async fn send(
    mut publication: Publication,
    mut loaded: mpsc::Receiver<Result<(u64, Vec<Packet>), Failure>>,
    now_us: u64,
    status: &Status,
) -> Result<(), Failure> {
    let began = Instant::now();
    let silent = |_| Failure::Unusable("the recording store does not respond".to_owned());
    while let Some(next) = timeout(super::TIMEOUT, loaded.recv()).await.map_err(silent)? {
        let (position, packets) = next?;
        deliver(&mut publication, IngestMessage::Numbered { next: position * NUMBERS }).await?;
        for packet in packets {
            let time_us = packet.time_us().unwrap_or(0).max(0).cast_unsigned();
            let due = began + Duration::from_micros(time_us.saturating_sub(now_us));
            if due > Instant::now() + PACE {
                sleep_until(due).await;
            }
            status.transferred(packet.data().map_or(0, bytes::Bytes::len));
            deliver(&mut publication, packet.into()).await?;
        }
    }
    Ok(())
}

impl Schedule {
    /// Of at least one segment.
    fn new(segments: Vec<Segment>) -> Self {
        let mut ticks = 0;
        let place = |segment: Segment| {
            let end = ticks + u64::from(segment.duration.max(1));
            (std::mem::replace(&mut ticks, end), segment)
        };
        Self { segments: segments.into_iter().map(place).collect(), ticks }
    }

    /// The segment at a position, with its start in microseconds.
    fn at(&self, position: u64) -> (u64, &Segment) {
        let count = self.segments.len() as u64;
        let (start, segment) = &self.segments[(position % count) as usize];
        ((position / count * self.ticks + start) * 100 / 9, segment)
    }

    /// The position of the last segment with a key frame that starts up to this time.
    fn key_before(&self, time_us: u64) -> u64 {
        let ticks = time_us * 9 / 100;
        let begun = self.segments.partition_point(|(start, _)| *start <= ticks % self.ticks);
        let index = self.segments[..begun].iter().rposition(|(_, it)| it.independent).unwrap_or(0);
        ticks / self.ticks * self.segments.len() as u64 + index as u64
    }
}
