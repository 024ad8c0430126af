//! One SRT publisher: its admission, then its transport stream into the room, with statistics of the link.

use std::sync::Arc;
use std::time::Duration;

use base::Refusal;
use media::packet::{Packet, Uplink};
use media::ts::demux::{Demuxer, Skipped};
use srt::{Socket, Stats};
use tokio::time::{Instant, timeout};
use tracing::info;

use super::Shared;
use super::stream_id::StreamId;
use crate::ingest::{End, Publication, PublishRequest, Undelivered};

/// Time limit for the room to take a packet.
const ROOM_TIME: Duration = Duration::from_secs(10);
/// Time for which a caller may send no media, beyond the latency.
const SILENT_TIME: Duration = Duration::from_secs(10);
pub(crate) const STATS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Connection {
    pub(super) socket: Socket,
    pub(super) shared: Arc<Shared>,
}

/// The end of a push, with the reason if it is the server's decision.
type Ending = (End, Option<Refusal>);

/// The state of an accepted push.
struct Push {
    publication: Publication,
    demuxer: Demuxer,
    packets: Vec<Packet>,
    last_media: Instant,
    last_stats: (Instant, Stats),
    has_named_skipped: bool,
}

impl Connection {
    pub(super) async fn run(self, id: &str) {
        let shared = Arc::clone(&self.shared);
        match shared.shutdown.run_until_cancelled(self.admit(id)).await {
            None => {}
            Some(Err(refusal)) => shared.note(&refusal, "push refused"),
            Some(Ok((room, publication, program))) => {
                info!(%room, "push accepted");
                let (now, stats) = (Instant::now(), self.socket.stats());
                let mut push = Push {
                    publication,
                    demuxer: Demuxer::of_program(program),
                    // The room learns for how long the first media will be buffered.
                    packets: vec![Packet::Uplink(uplink(&stats, &stats))],
                    last_media: now,
                    last_stats: (now, Stats::default()),
                    has_named_skipped: false,
                };
                let (end, refusal) = loop {
                    if let Err(ending) = self.turn(&mut push).await {
                        break ending;
                    }
                };
                push.publication.end(end);
                refusal.iter().for_each(|refusal| shared.note(refusal, "push ended by the server"));
                info!(%room, ?end, seconds = now.elapsed().as_secs(), bytes = self.socket.stats().bytes, "push ended");
            }
        }
    }

    /// Returns the room, the way into it, and the number of the program that the caller has chosen.
    async fn admit(&self, id: &str) -> Result<(base::RoomId, Publication, Option<u16>), Refusal> {
        let Shared { entrance, default_room, .. } = &*self.shared;
        let (StreamId { room, token, query }, path) =
            StreamId::parse_with_path(id, default_room.as_ref(), entrance.names.are_any)?;
        let request = PublishRequest {
            protocol: "srt",
            room,
            token,
            query: query.clone(),
            peer: self.socket.peer(),
            encoder: "SRT".to_owned(),
        };
        let (room, opened) = entrance.open(request, path).await?;
        let publication = opened.publication().await?;
        let program = publication.restrictions().program(&query);
        Ok((room, publication, program))
    }

    /// Waits for packets, and passes on all that have arrived.
    async fn turn(&self, push: &mut Push) -> Result<(), Ending> {
        push.deliver().await?;
        let received = tokio::select! {
            biased;
            () = self.shared.shutdown.cancelled() => return Err((End::ShuttingDown, None)),
            refusal = push.publication.kicked() => return Err((End::Kicked, Some(refusal))),
            received = timeout(STATS_INTERVAL, self.socket.recv()) => received.ok(),
        };
        let mut end = None;
        match received {
            Some(Ok(bytes)) => {
                self.shared.entrance.metrics.received_bytes.inc_by(bytes.len() as u64);
                push.demuxer.push(&bytes, &mut push.packets);
            }
            Some(Err(srt::Error::Closed)) => {
                push.demuxer.finish(&mut push.packets);
                end = Some(End::Unpublished);
            }
            // Its last frame may be incomplete.
            Some(Err(_)) => end = Some(End::Disconnected),
            None => {}
        }
        let now = Instant::now();
        if !push.packets.is_empty() {
            push.last_media = now;
        }
        if now >= push.last_stats.0 + STATS_INTERVAL {
            self.review(push, now)?;
        }
        push.deliver().await?;
        end.map_or(Ok(()), |end| Err((end, None)))
    }

    /// Reports the link, and ends a push without media.
    fn review(&self, push: &mut Push, now: Instant) -> Result<(), Ending> {
        let stats = self.socket.stats();
        let (_, last) = std::mem::replace(&mut push.last_stats, (now, stats));
        self.shared.entrance.metrics.unrecovered.inc_by(stats.unrecovered - last.unrecovered);
        push.packets.push(Packet::Uplink(uplink(&last, &stats)));
        if push.demuxer.has_program() && !std::mem::replace(&mut push.has_named_skipped, true) {
            for Skipped { program, pid, codec } in push.demuxer.skipped() {
                info!(program, pid, codec, "additional track ignored");
            }
        }
        if now < push.last_media + SILENT_TIME + stats.latency {
            return Ok(());
        }
        Err(match unreadable(&push.demuxer).filter(|_| stats.bytes > 0) {
            Some(why) => (End::BadInput, Some(Refusal::bad_media(why))),
            None => (End::Silent, Some(Refusal::bad_media("no video or audio received for 10 s"))),
        })
    }
}

impl Push {
    async fn deliver(&mut self) -> Result<(), Ending> {
        for packet in self.packets.drain(..) {
            let sent = self.publication.send(packet.into(), ROOM_TIME).await;
            sent.map_err(Undelivered::into_end).map_err(|(end, refusal)| (end, Some(refusal)))?;
        }
        Ok(())
    }
}

/// Why a demultiplexer that has had enough input reads no program, if it does not.
pub(crate) fn unreadable(demuxer: &Demuxer) -> Option<String> {
    (!demuxer.has_program()).then(|| match &Vec::from_iter(demuxer.programs())[..] {
        [] => "the stream is not MPEG-TS (ffmpeg: -f mpegts)".to_owned(),
        programs => format!("the program was not found; choose one of {programs:?} with program=N"),
    })
}

/// The quality of a link since the `last` statistics.
pub(crate) fn uplink(last: &Stats, now: &Stats) -> Uplink {
    let (lost, sent) = (now.lost - last.lost, now.packets - last.packets);
    Uplink {
        rtt_ms: now.rtt.map(|rtt| rtt.as_millis() as u32),
        loss_permille: (lost * 1000).checked_div(sent).unwrap_or(0) as u16,
        unrecovered: now.unrecovered,
        latency_ms: Some(now.latency.as_millis() as u32),
    }
}
