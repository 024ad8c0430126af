//! An SRT encoder, and a WebRTC viewer at each edge.

use anyhow::Result;
use rtc::Kind;
use rtc::client::Player;
use testkit::{http, tool};
use tokio::time::{sleep, timeout};

use super::{CLIENT_TIMEOUT, Client, RETRY_PAUSE, WATCHED, token};
use crate::chaos::history::{Event, Service};
use crate::chaos::schedule::{Node, ORIGINS};

const TEST_CARD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/node/assets/testcard.flv");

/// Pushes the test card with ffmpeg, to the next origin whenever the connection ends.
pub(super) async fn push_srt(client: Client, key: String) -> Result<()> {
    for origin in ORIGINS.into_iter().rev().cycle() {
        let address = client.cluster.place(origin).at(9000);
        let url = format!("srt://{address}?connect_timeout=1000&streamid={WATCHED}?token={key}");
        let input = ["-v", "quiet", "-re", "-stream_loop", "-1", "-i", TEST_CARD];
        client.record(Event::Ingest(origin));
        tool::start("ffmpeg", &[&input[..], &["-c", "copy", "-f", "mpegts", &url]].concat())?
            .wait()
            .await?;
        sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

pub(super) async fn watch_whep(client: Client, edge: Node) -> Result<()> {
    let path = format!("/whep/{WATCHED}?token={}", token(WATCHED, &format!("whep-{edge}"))?);
    let address = client.cluster.place(edge).at(8080);
    let join = async || {
        let (offered, offer) = Player::offer(&[Kind::Video, Kind::Audio]);
        let headers = [("content-type", "application/sdp")];
        let response = http::send(address, "POST", &path, &headers, offer.into()).await.ok()?;
        offered.accept(&Some(response).filter(|it| it.status == 201)?.text()).await.ok()
    };
    loop {
        sleep(RETRY_PAUSE).await;
        let Ok(Some(mut player)) = timeout(2 * CLIENT_TIMEOUT, join()).await else { continue };
        let (mut has_video, mut has_audio) = (false, false);
        while let Ok(Ok(packet)) = timeout(CLIENT_TIMEOUT, player.next()).await {
            has_video |= packet.kind == Kind::Video;
            has_audio |= packet.kind == Kind::Audio;
            if has_video && has_audio {
                client.cluster.recorder.progress(Service::WebRtc, edge);
                (has_video, has_audio) = (false, false);
            }
        }
    }
}
