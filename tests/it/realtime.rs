//! Inputs and outputs with real peers: ffmpeg with libsrt, MediaMTX, aiortc and Chromium.

mod backup;
mod failover;
mod feeds;
mod ffmpeg_whip;
mod pictures;
mod playout;
mod sources;
mod srt;
mod srt_outputs;
mod whep;
mod whip;

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use rtc::client::Player;
use rtc::{End, Kind};
use serde_json::Value;
use testkit::process::{Ready, Tidewater};
use testkit::{PATIENCE, addr, eventually, http, tool};
use tokio::process::Child;
use tokio::time::timeout;

const SECRET: &str = "auth.token_secret=a secret of thirty-two bytes, here";
const H264: &str = "-c:v libx264 -preset ultrafast -tune zerolatency";
const AIORTC: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/it/realtime/aiortc_client.py");

/// A cluster in one process, with SRT and WebRTC ports of its own.
async fn dev(data: &Path, settings: &[&str]) -> Result<(Tidewater, Ready)> {
    let ip = addr::fresh();
    let ports = [format!("srt.listen={ip}:9000"), format!("webrtc.listen={ip}:8189")];
    let all = ports.iter().map(String::as_str).chain(settings.iter().copied());
    Tidewater::dev(data, &Vec::from_iter(all.flat_map(|setting| ["--set", setting]))).await
}

/// Arguments for ffmpeg: a test pattern of 25 fps and a tone in real time, with these options, to `url`.
fn encoder<'a>(options: &'a str, url: &'a str) -> Vec<&'a str> {
    let input = "-v error -re -f lavfi -i testsrc2=size=320x180:rate=25 -f lavfi \
                 -i sine=frequency=440:sample_rate=44100 -t 110 -pix_fmt yuv420p -g 25 -c:a aac -f mpegts";
    input.split_whitespace().chain(options.split_whitespace()).chain([url]).collect()
}

fn push_srt(to: SocketAddr, query: &str, options: &str) -> Result<Child> {
    tool::start("ffmpeg", &encoder(options, &format!("srt://{to}?{query}")))
}

/// Publishes with aiortc until it is killed or the session ends.
fn push_whip(edge: SocketAddr, room: &str, token: &str) -> Result<Child> {
    tool::start("python3", &[AIORTC, "publish", &format!("http://{edge}/whip/{room}"), token])
}

/// Waits until `live/c` is as `is_it` wants, and returns it.
async fn room(admin: SocketAddr, is_it: impl Fn(&Value) -> bool) -> Result<Value> {
    http::json_when(admin, "/api/v1/rooms/live/c", is_it).await
}

/// Decodes three seconds of `url` without an error, and checks that the audio is not silent.
async fn plays_with_audio(url: &str) -> Result<()> {
    let options = "-map 0:v:0 -map 0:a:0 -t 3 -xerror -af volumedetect -f null -";
    let arguments = Vec::from_iter(["-i", url].into_iter().chain(options.split(' ')));
    let (_, log) = tool::run("ffmpeg", &arguments, PATIENCE).await?;
    let volume = log.split("mean_volume: ").nth(1).and_then(|rest| rest.split(' ').next());
    ensure!(volume.context("no volume")?.parse::<f64>()? > -40.0, "{url} is silent: {log}");
    Ok(())
}

async fn post_sdp(edge: SocketAddr, path: &str, offer: String) -> Result<http::Answer> {
    http::send(edge, "POST", path, &[("content-type", "application/sdp")], offer.into()).await
}

/// The response to an offer to play video and audio.
async fn offer(edge: SocketAddr, path: &str) -> Result<http::Answer> {
    post_sdp(edge, path, Player::offer(&[Kind::Video, Kind::Audio]).1).await
}

/// A WHEP viewer of video and audio.
struct Viewer {
    player: Player,
    location: String,
}

impl Viewer {
    /// Connects once the room is live.
    async fn join(edge: SocketAddr, path: &str) -> Result<Self> {
        let (offered, response) = eventually("the room is live", async || {
            let (offered, offer) = Player::offer(&[Kind::Video, Kind::Audio]);
            let response = post_sdp(edge, path, offer).await.ok()?;
            (!matches!(response.status, 409 | 503)).then_some((offered, response))
        })
        .await?;
        ensure!(response.status == 201, "{}: {}", response.status, response.text());
        let player = offered.accept(&response.text()).await?;
        Ok(Self { player, location: response.header("location").to_owned() })
    }

    /// Receives so many video frames, and as many audio packets.
    async fn watch(&mut self, frames: u32) -> Result<()> {
        let (mut video, mut audio) = (0, 0);
        let receive = async {
            while video < frames || audio < frames {
                let packet = self.player.next().await?;
                video += u32::from(packet.is_last);
                audio += u32::from(packet.kind == Kind::Audio);
            }
            anyhow::Ok(())
        };
        let received = timeout(PATIENCE, receive).await;
        received.with_context(|| format!("only {video} frames and {audio} audio packets"))?
    }

    /// Receives until the server closes the session.
    async fn until_closed(mut self) -> Result<()> {
        let receive = async {
            loop {
                if let Err(end) = self.player.next().await {
                    return end;
                }
            }
        };
        let end = timeout(PATIENCE, receive).await.context("the session continues")?;
        ensure!(matches!(end, End::Closed), "{end}");
        Ok(())
    }
}
