//! A viewer of the pushed stream.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use futures_util::{SinkExt, StreamExt};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_websockets::{ClientBuilder, MaybeTlsStream, Message, WebSocketStream};

use crate::member::Closed;
use crate::{PATIENCE, eventually};

/// A connection, and what it has received.
#[derive(Debug)]
pub struct Viewer {
    socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    /// The rendition of the last init segment.
    pub rendition: String,
    /// All init segments and parts, in order.
    pub media: Vec<u8>,
}

impl Viewer {
    /// Connects to a path with its query.
    ///
    /// # Errors
    /// If the handshake fails.
    pub async fn open(edge: SocketAddr, path: &str) -> Result<Self> {
        let client = ClientBuilder::new().uri(&format!("ws://{edge}{path}"))?;
        let (socket, _) = timeout(PATIENCE, client.connect()).await??;
        Ok(Self { socket, rendition: String::new(), media: Vec::new() })
    }

    /// Sends a text message.
    ///
    /// # Errors
    /// If the connection has failed.
    pub async fn send(&mut self, message: &Value) -> Result<()> {
        Ok(self.socket.send(Message::text(message.to_string())).await?)
    }

    /// The next text message, after the bytes that it announces have arrived.
    ///
    /// # Errors
    /// [`Closed`], or a violation of the protocol.
    pub async fn next(&mut self) -> Result<Value> {
        let head: Value =
            serde_json::from_str(self.receive().await?.as_text().context("unannounced bytes")?)?;
        let end = self.media.len() + usize::try_from(head["bytes"].as_u64().unwrap_or(0))?;
        while self.media.len() < end {
            let piece = self.receive().await?;
            ensure!(piece.is_binary(), "text within {head}");
            self.media.extend_from_slice(piece.as_payload());
        }
        ensure!(self.media.len() == end, "more bytes than {head}");
        if let Some(name) = head["q"].as_str().filter(|_| head["t"] == "init") {
            name.clone_into(&mut self.rendition);
        }
        Ok(head)
    }

    /// The next message of a kind.
    ///
    /// # Errors
    /// As [`Self::next`], and if none comes in time.
    pub async fn kind(&mut self, kind: &str) -> Result<Value> {
        let found = async {
            loop {
                let message = self.next().await?;
                if message["t"] == kind {
                    return Ok(message);
                }
            }
        };
        timeout(PATIENCE, found).await.with_context(|| format!("no {kind}"))?
    }

    /// The header of the next part.
    ///
    /// # Errors
    /// As [`Self::kind`].
    pub async fn part(&mut self) -> Result<Value> {
        self.kind("part").await
    }

    /// Waits until the edge closes.
    ///
    /// # Errors
    /// If it does so without a close frame, or not in time.
    pub async fn closed(mut self) -> Result<Closed> {
        self.kind("no such kind").await.err().context("a message of no kind")?.downcast()
    }

    /// Sends a close frame, reads nothing more, and waits for a TCP reset.
    ///
    /// # Errors
    /// If none comes in time.
    pub async fn leave_until_reset(mut self) -> Result<()> {
        self.socket.send(Message::close(None, "")).await?;
        let MaybeTlsStream::Plain(tcp) = self.socket.get_ref();
        eventually("a reset", async || tcp.take_error().ok()?.map(drop)).await
    }

    async fn receive(&mut self) -> Result<Message> {
        let message = self.socket.next().await.context("no close frame")??;
        if let Some((code, reason)) = message.as_close() {
            bail!(Closed(code.into(), reason.to_owned()));
        }
        Ok(message)
    }
}
