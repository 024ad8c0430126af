//! Plays MPEG-TS from an SRT listener.

use std::net::SocketAddr;

use media::packet::Packet;
use media::ts::demux::Demuxer;
use srt::{Socket, Stats};
use tokio::time::Instant;
use transport::outbound::Outbound;

use super::failure::Failure;
use crate::protocols::srt::{STATS_INTERVAL, unreadable, uplink};

pub(super) struct Player {
    socket: Socket,
    demuxer: Demuxer,
    /// Arrival of the first bytes.
    began: Option<Instant>,
    last_stats: (Instant, Stats),
}

impl Player {
    pub(super) async fn open(
        outbound: &Outbound,
        url: srt::Url,
    ) -> Result<(SocketAddr, Self), Failure> {
        let call = |address| {
            let options = url.options.clone();
            async move { Socket::connect(address, options).await.map_err(Failure::Srt) }
        };
        let socket = outbound.connect_with(&url.host, url.port, call).await?;
        let (demuxer, last_stats) =
            (Demuxer::of_program(url.program), (Instant::now(), socket.stats()));
        Ok((socket.peer(), Self { socket, demuxer, began: None, last_stats }))
    }

    pub(super) async fn read(&mut self, out: &mut Vec<Packet>) -> Result<(), Failure> {
        self.demuxer.push(&self.socket.recv().await?, out);
        let now = Instant::now();
        if now >= self.last_stats.0 + STATS_INTERVAL {
            let (_, last) = std::mem::replace(&mut self.last_stats, (now, self.socket.stats()));
            out.push(Packet::Uplink(uplink(&last, &self.last_stats.1)));
        }
        let is_overdue = now >= *self.began.get_or_insert(now) + super::TIMEOUT;
        let why = is_overdue.then(|| unreadable(&self.demuxer)).flatten();
        why.map_or(Ok(()), |why| Err(Failure::Unusable(why)))
    }
}
