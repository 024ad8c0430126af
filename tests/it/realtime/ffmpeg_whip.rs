//! ffmpeg 9 as a WHIP client. It must exit when its session is over, so that a supervisor can restart it.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use testkit::{addr, http, tool};
use tokio::net::UdpSocket;
use tokio::process::Child;
use tokio::time::timeout;

use super::{H264, dev, room};

const FFMPEG: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/ffmpeg/bin/ffmpeg");
/// Its ICE consent lasts 30 s.
const EXIT_TIMEOUT: Duration = Duration::from_secs(45);

fn push(edge: SocketAddr) -> Result<Child> {
    let arguments = format!(
        "-v error -re -f lavfi -i testsrc2=size=320x180:rate=25 -f lavfi -i sine=sample_rate=48000 {H264} -g 25 \
         -c:a libopus -ac 2 -f whip http://{edge}/whip/live/c"
    );
    tool::start(FFMPEG, &Vec::from_iter(arguments.split_whitespace()))
}

async fn fails(mut ffmpeg: Child) -> Result<()> {
    let exit = timeout(EXIT_TIMEOUT, ffmpeg.wait()).await;
    ensure!(matches!(exit, Ok(Ok(status)) if !status.success()), "ffmpeg's end: {exit:?}");
    Ok(())
}

/// Whether a datagram has a DTLS handshake record of epoch 1.
fn has_finished(mut datagram: &[u8]) -> bool {
    while let [kind @ 20..=23, _, _, _, epoch, _, _, _, _, _, _, high, low, rest @ ..] = datagram {
        if (*kind, *epoch) == (22, 1) {
            return true;
        }
        datagram = rest.get(usize::from(u16::from_be_bytes([*high, *low]))..).unwrap_or_default();
    }
    false
}

/// Relays between one client and `server`, except for the client's first `Finished`.
async fn lose_finished(socket: UdpSocket, server: SocketAddr) -> Result<()> {
    let (mut buffer, mut client, mut is_lost) = ([0; 2_000], server, false);
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        let datagram = &buffer[..length];
        if from == server {
            socket.send_to(datagram, client).await?;
        } else if !is_lost && has_finished(datagram) {
            is_lost = true;
        } else {
            client = from;
            socket.send_to(datagram, server).await?;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg 9"]
async fn audit_of_a_kick() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = dev(data.path(), &[]).await?;
    let ffmpeg = push(ready.http[0])?;
    room(ready.admin, |room| room["stream"]["video"].is_object()).await?;
    let kicked = http::post(ready.admin, "/api/v1/rooms/live/c/push/stop", &json!({})).await?;
    ensure!(kicked.status < 300, "{}", kicked.text());
    fails(ffmpeg).await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg 9"]
async fn audit_of_a_lost_finished() -> Result<()> {
    let (data, ip) = (tempfile::tempdir()?, addr::fresh());
    let (socket, server) = (UdpSocket::bind((ip, 0)).await?, SocketAddr::from((ip, 8189)));
    let settings =
        [format!("webrtc.listen={server}"), format!("webrtc.advertise={}", socket.local_addr()?)];
    let (node, ready) = dev(data.path(), &settings.each_ref().map(String::as_str)).await?;
    tokio::spawn(lose_finished(socket, server));
    fails(push(ready.http[0])?).await?;
    node.log().says(&["add -whip_flags dtls_active"]).await?;
    node.kill().await
}

/// The client allows 5 s for its handshake.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg 9"]
async fn audit_of_a_slow_audio_converter() -> Result<()> {
    let data = tempfile::tempdir()?;
    let slow = data.path().join("slow");
    fs::write(&slow, "#!/bin/sh\nsleep 6; exec ffmpeg \"$@\"\n")?;
    fs::set_permissions(&slow, Permissions::from_mode(0o755))?;
    let (node, ready) =
        dev(data.path(), &[&format!("transcode.ffmpeg={}", slow.display())]).await?;
    let _ffmpeg = push(ready.http[0])?;
    room(ready.admin, |room| room["state"] == "live" && room["stream"]["audio"].is_object())
        .await?;
    node.kill().await
}
