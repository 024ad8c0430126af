//! An encoder that goes on whatever happens to the node it pushes to.
//!
//! In: origins. Out: ffmpeg's stream to one after the other, and when it was connected to none.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Result;
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::viewers::{Seen, Shared, note};

/// Time for which an encoder waits before it connects again.
const RECONNECT: Duration = Duration::from_secs(1);
/// The file that ffmpeg pushes.
const CARD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/node/assets/testcard.flv");
/// Size of one copied piece.
const PIECE_BYTES: usize = 64 << 10;

/// Pushes by ffmpeg, and when that ends pushes again to the next origin, as an encoder does. The way there
/// leads through this process, which so sees when the encoder is connected.
pub(crate) fn push(origins: Vec<SocketAddr>, name: String, seen: Shared) -> JoinHandle<Result<()>> {
    tokio::spawn(async move {
        let door = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("rtmp://{}/live/{name}", door.local_addr()?);
        for origin in origins.iter().cycle() {
            let args = ["-nostdin", "-v", "error", "-re", "-stream_loop", "-1", "-i", CARD];
            let mut ffmpeg = Command::new("ffmpeg");
            ffmpeg.args(args).args(["-c", "copy", "-f", "flv", &url]).kill_on_drop(true);
            let mut ffmpeg = ffmpeg.stdin(Stdio::null()).stderr(Stdio::null()).spawn()?;
            tokio::select! {
                // The result does not matter: the next push follows.
                _ = carry(&door, *origin, &seen) => {}
                _ = ffmpeg.wait() => {}
            }
            note(&seen, Seen::encoder_left);
            ffmpeg.wait().await?;
            sleep(RECONNECT).await;
        }
        Ok(())
    })
}

/// Carries one connection to an origin until either side ends it.
async fn carry(door: &TcpListener, origin: SocketAddr, seen: &Shared) -> Result<()> {
    let (mut encoder, _) = door.accept().await?;
    let mut origin = TcpStream::connect(origin).await?;
    encoder.set_nodelay(true)?;
    origin.set_nodelay(true)?;
    note(seen, Seen::encoder_came);
    let (mut from_encoder, mut from_origin) = (vec![0; PIECE_BYTES], vec![0; PIECE_BYTES]);
    loop {
        // Each small write of the encoder waits until the one before is acknowledged, as at an origin.
        SockRef::from(&encoder).set_tcp_quickack(true)?;
        tokio::select! {
            read = encoder.read(&mut from_encoder) => match read? {
                0 => return Ok(()),
                bytes => origin.write_all(&from_encoder[..bytes]).await?,
            },
            read = origin.read(&mut from_origin) => match read? {
                0 => return Ok(()),
                bytes => encoder.write_all(&from_origin[..bytes]).await?,
            },
        }
    }
}
