//! One SRT caller: its admission, then its transport stream into the room, with statistics of the link.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::Refusal;
use futures_util::FutureExt as _;
use media::packet::{Packet, Uplink};
use media::ts::demux::{Demuxer, Skipped};
use rsrt::{SrtSocket, Stats};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use super::Shared;
use super::stream_id::StreamId;
use crate::ingest::{End, Publication, PublishRequest, Undelivered};
use crate::metrics::Counted;

/// Time limit for the room to take a packet.
const ROOM_TIME: Duration = Duration::from_secs(10);
/// Time for which a caller may send no media, beyond the latency.
const SILENT_TIME: Duration = Duration::from_secs(10);
const STATS_INTERVAL: Duration = Duration::from_secs(2);
/// Pause between reads, so that a wake-up handles many packets. It is small beside SRT's latency.
const READ_INTERVAL: Duration = Duration::from_millis(15);
/// Packets of a read from which the next one follows at once.
const FULL_READ: usize = 32;

pub(super) struct Connection {
    pub(super) socket: SrtSocket,
    pub(super) peer: SocketAddr,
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
    /// `_slot` counts it for its address.
    pub(super) async fn run(mut self, _slot: impl Send) {
        let shared = Arc::clone(&self.shared);
        let _counted = Counted::new(&shared.entrance.metrics.srt_connections);
        match shared.shutdown.run_until_cancelled(self.admit()).await {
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
                info!(%room, ?end, seconds = now.elapsed().as_secs(), bytes = self.socket.stats().bytes_recv, "push ended");
            }
        }
        let _ = self.socket.close().await;
    }

    /// Returns the room, the way into it, and the number of the program that the caller has chosen.
    async fn admit(&self) -> Result<(base::RoomId, Publication, Option<u16>), Refusal> {
        let id = self.socket.streamid().unwrap_or_default();
        let Shared { entrance, default_room, .. } = &*self.shared;
        let (StreamId { room, token, query }, path) =
            StreamId::parse_with_path(&id, default_room.as_ref(), entrance.names.are_any)?;
        let program = query.split('&').find_map(|pair| pair.strip_prefix("program=")?.parse().ok());
        let request = PublishRequest {
            protocol: "srt",
            room,
            token,
            query,
            peer: self.peer,
            encoder: "SRT".to_owned(),
        };
        let (room, opened) = entrance.open(request, path).await?;
        Ok((room, opened.publication().await?, program))
    }

    /// Waits for packets, and passes on all that have arrived.
    async fn turn(&mut self, push: &mut Push) -> Result<(), Ending> {
        push.deliver().await?;
        let mut received = tokio::select! {
            biased;
            () = self.shared.shutdown.cancelled() => return Err((End::ShuttingDown, None)),
            refusal = push.publication.kicked() => return Err((End::Kicked, Some(refusal))),
            received = timeout(STATS_INTERVAL, self.socket.recv()) => received.ok(),
        };
        let (mut count, mut end) = (0, None);
        while let Some(result) = received.take() {
            let Ok(Some(bytes)) = result else {
                push.demuxer.finish(&mut push.packets);
                end = Some(if result.is_ok() { End::Unpublished } else { End::Disconnected });
                break;
            };
            self.shared.entrance.metrics.received_bytes.inc_by(bytes.len() as u64);
            push.demuxer.push(&bytes, &mut push.packets);
            count += 1;
            received = (count < FULL_READ).then(|| self.socket.recv().now_or_never()).flatten();
        }
        let now = Instant::now();
        if !push.packets.is_empty() {
            push.last_media = now;
        }
        if now >= push.last_stats.0 + STATS_INTERVAL {
            self.review(push, now)?;
        }
        push.deliver().await?;
        if let Some(end) = end {
            return Err((end, None));
        }
        if count < FULL_READ {
            sleep(READ_INTERVAL).await;
        }
        Ok(())
    }

    /// Reports the link, and ends a push without media.
    fn review(&self, push: &mut Push, now: Instant) -> Result<(), Ending> {
        let stats = self.socket.stats();
        let (_, last) = std::mem::replace(&mut push.last_stats, (now, stats));
        self.shared
            .entrance
            .metrics
            .unrecovered
            .inc_by(stats.pkts_recv_dropped.saturating_sub(last.pkts_recv_dropped));
        push.packets.push(Packet::Uplink(uplink(&last, &stats)));
        if push.demuxer.has_program() && !std::mem::replace(&mut push.has_named_skipped, true) {
            for Skipped { program, pid, codec } in push.demuxer.skipped() {
                info!(program, pid, codec, "additional track ignored");
            }
        }
        if now < push.last_media + SILENT_TIME + Duration::from_micros(stats.rcv_latency_us) {
            return Ok(());
        }
        let programs = Vec::from_iter(push.demuxer.programs());
        Err(match (stats.bytes_recv, push.demuxer.has_program()) {
            (_, false) if !programs.is_empty() => {
                let why =
                    format!("no table of the program was received; the stream lists {programs:?}");
                (End::BadInput, Some(Refusal::bad_media(why)))
            }
            (1.., false) => (
                End::BadInput,
                Some(Refusal::bad_media("the stream is not MPEG-TS (ffmpeg: -f mpegts)")),
            ),
            _ => (End::Silent, Some(Refusal::bad_media("no video or audio received for 10 s"))),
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

fn uplink(last: &Stats, now: &Stats) -> Uplink {
    let first_arrivals =
        |stats: &Stats| stats.pkts_recv.saturating_sub(stats.pkts_recv_retransmitted);
    let lost = now.pkts_recv_lost.saturating_sub(last.pkts_recv_lost);
    let sent = lost + first_arrivals(now).saturating_sub(first_arrivals(last));
    Uplink {
        rtt_ms: now.rtt_sampled.then_some(now.rtt_us / 1000),
        loss_permille: (lost * 1000).checked_div(sent).unwrap_or(0) as u16,
        unrecovered: now.pkts_recv_dropped,
        latency_ms: u32::try_from(now.rcv_latency_us / 1000).ok(),
    }
}
