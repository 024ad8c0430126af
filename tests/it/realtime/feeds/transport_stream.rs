//! Transport streams as gateways relay them: encoded beforehand, cut at any packet, and sent unchanged.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use rsrt::{SrtOptions, SrtSocket};
use testkit::{PATIENCE, tool};
use tokio::time::{Instant, sleep, sleep_until};

pub(super) type Packet = [u8; 188];

/// The first PID of ffmpeg's muxer.
const VIDEO_PID: [u8; 2] = [1, 0];

/// A feed of 25 fps whose pictures all differ, with a key frame every 2 s and a tone.
pub(crate) async fn encode(file: &Path, seconds: u32, options: &str) -> Result<Vec<Packet>> {
    let line = format!(
        "-v error -f lavfi -i testsrc2=size=160x96:rate=25 -f lavfi -i sine=sample_rate=48000 -t {seconds} -threads 1 \
         -pix_fmt yuv420p -g 50 -sc_threshold 0 -c:v libx264 -preset superfast -c:a aac -aac_coder fast {options} \
         -f mpegts {}",
        file.display()
    );
    tool::run("ffmpeg", &Vec::from_iter(line.split_whitespace()), PATIENCE).await?;
    Ok(std::fs::read(file)?.as_chunks().0.to_vec())
}

/// The time of each packet since the first program clock reference.
fn times(packets: &[Packet]) -> Vec<Duration> {
    let (mut first, mut now) = (None, Duration::ZERO);
    let time = |packet: &Packet| {
        if packet[3] & 0x20 != 0 && packet[4] > 6 && packet[5] & 0x10 != 0 {
            let ticks = packet[6..11].iter().fold(0, |all, byte| all << 8 | u64::from(*byte)) >> 7;
            now = Duration::from_millis(ticks.saturating_sub(*first.get_or_insert(ticks)) / 90);
        }
        now
    };
    packets.iter().map(time).collect()
}

/// The index of the first packet at `ms`.
pub(super) fn position(packets: &[Packet], ms: u64) -> usize {
    times(packets).partition_point(|time| *time < Duration::from_millis(ms))
}

/// Calls, and sends in real time.
pub(super) async fn send(to: SocketAddr, options: SrtOptions, packets: &[Packet]) -> Result<()> {
    let (socket, start) = (SrtSocket::connect(to, options).await?, Instant::now());
    for (payload, times) in packets.chunks(7).zip(times(packets).chunks(7)) {
        sleep_until(start + times[0]).await;
        socket.send(payload.as_flattened()).await?;
    }
    // Closing discards what has not been sent yet.
    sleep(Duration::from_millis(400)).await;
    Ok(socket.close().await?)
}

fn is_video(packet: &Packet) -> bool {
    [packet[1] & 0x1f, packet[2]] == VIDEO_PID
}

/// As in joined segments, each of which starts at a random access point.
pub(super) fn restart_counters(packets: &mut [Packet]) {
    let mut counter = 0;
    for packet in packets.iter_mut().filter(|packet| is_video(packet)) {
        let is_key = packet[3] & 0x20 != 0 && packet[4] > 0 && packet[5] & 0x40 != 0;
        counter = if is_key { 0 } else { (counter + 1) % 16 };
        packet[3] = packet[3] & 0xf0 | counter;
    }
}
