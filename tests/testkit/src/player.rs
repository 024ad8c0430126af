//! Plays RTMP as players do.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use rtmp::client::{Client, Error, Event};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::PATIENCE;
use crate::publisher::Refused;

/// A connection that has been accepted for playing.
pub struct Player {
    client: Client,
}

impl Player {
    /// Connects and plays `app/name`; the name may carry a query.
    ///
    /// # Errors
    /// [`Refused`] when the server says no.
    pub async fn connect(to: SocketAddr, app: &str, name: &str) -> Result<Self> {
        let play = async {
            let socket = TcpStream::connect(to).await?;
            let mut client = Client::connect(socket, app, "tidewater-tests").await?;
            client.play(name).await?;
            Ok(client)
        };
        match timeout(PATIENCE, play).await.context("playing takes too long to begin")? {
            Err(Error::Refused(why)) => anyhow::bail!(Refused(why)),
            client => Ok(Self { client: client? }),
        }
    }

    /// Waits for this many video frames, or a sequence header.
    ///
    /// # Errors
    /// When the stream ends first.
    pub async fn watch(&mut self, mut frames: usize) -> Result<()> {
        let watching = async {
            while frames > 0 {
                let events = self.client.events().await?;
                let is_video = |event: &&Event| matches!(event, Event::VideoDataReceived { .. });
                frames = frames.saturating_sub(events.iter().filter(is_video).count());
            }
            Ok(())
        };
        timeout(PATIENCE, watching).await.context("no video")?
    }
}
