//! The entries for publishers and viewers, used by a protocol that the product does not know.

#![cfg(test)]

mod plain;

use std::time::Duration;

use media::codec::Codec;
use media::flv::{self, reader::Reader};
use media::packet::{Packet, Timing};

const PATIENCE: Duration = Duration::from_secs(30);
/// Duration of a frame at 29.97 fps, in 90 kHz ticks: no whole number of milliseconds.
const FRAME_TICKS: i64 = 3_003;

/// The video of the test card at 29.97 fps on a 90 kHz clock: its configuration, then 480 frames.
fn video() -> Vec<Packet> {
    let mut reader = Reader::new();
    reader.push(include_bytes!("../../assets/testcard.flv"));
    let tags = std::iter::from_fn(|| reader.next_tag().unwrap());
    let mut packets: Vec<_> = tags.flat_map(|tag| flv::demux(&tag)).collect();
    packets.retain(|packet| {
        matches!(
            packet,
            Packet::Config { codec: Codec::Avc, .. } | Packet::Frame { codec: Codec::Avc, .. }
        )
    });
    for (index, packet) in (0..).zip(&mut packets) {
        if let Packet::Frame { timing, .. } = packet {
            let dts = (1 << 33) + index * FRAME_TICKS;
            *timing = Timing { dts, pts: dts, timescale: 90_000.try_into().unwrap() };
        }
    }
    packets
}

async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.expect(what);
}
