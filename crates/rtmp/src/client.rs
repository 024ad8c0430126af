//! A client that publishes or plays.
//!
//! In: a socket, names, frames. Out: the server's events. The protocol is another project's (rml_rtmp), so that both
//! ends of a test do not share one misunderstanding. Time limits are the caller's.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use media::flv::TagKind;
use rml_rtmp::handshake::{Handshake, HandshakeProcessResult, PeerType};
use rml_rtmp::sessions::{
    ClientSession, ClientSessionConfig, ClientSessionResult, PublishRequestType, StreamMetadata,
};
use rml_rtmp::time::RtmpTimestamp;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub use rml_rtmp::sessions::ClientSessionEvent as Event;

/// Size of one read.
const READ_BYTES: usize = 8192;
/// Time limit for the server to take a message.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reasons why a connection ends.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The server refuses, with this code or description.
    #[error("refused: {0}")]
    Refused(String),
    /// The server closed the connection.
    #[error("the server closed the connection")]
    Closed,
    /// The server does not speak RTMP as expected.
    #[error("RTMP: {0}")]
    Protocol(String),
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A connection whose `connect` the server has accepted.
pub struct Client {
    socket: TcpStream,
    session: ClientSession,
}

fn protocol(error: impl std::fmt::Display) -> Error {
    Error::Protocol(error.to_string())
}

impl Client {
    /// Shakes hands on `socket` and connects to `app`. `encoder` is the client's name for itself.
    ///
    /// # Errors
    /// [`Error::Refused`] when the server does not accept.
    pub async fn connect(mut socket: TcpStream, app: &str, encoder: &str) -> Result<Self, Error> {
        let mut config = ClientSessionConfig::new();
        config.tc_url = Some(format!("rtmp://{}/{app}", socket.peer_addr()?));
        config.flash_version = encoder.to_owned();
        let rest = shake_hands(&mut socket).await?;
        let (session, first) = ClientSession::new(config).map_err(protocol)?;
        let mut client = Self { socket, session };
        client.send(first).await?;
        let mut events = if rest.is_empty() { Vec::new() } else { client.receive(&rest).await? };
        let connect = client.session.request_connection(app.to_owned()).map_err(protocol)?;
        client.send(vec![connect]).await?;
        loop {
            for event in events {
                match event {
                    Event::ConnectionRequestAccepted => return Ok(client),
                    event => refused(event)?,
                }
            }
            events = client.events().await?;
        }
    }

    /// Asks to publish `key`, which may carry a query, without waiting for the answer.
    ///
    /// # Errors
    /// When the connection has ended.
    pub async fn request_publish(&mut self, key: &str) -> Result<(), Error> {
        let kind = PublishRequestType::Live;
        let publish = self.session.request_publishing(key.to_owned(), kind).map_err(protocol)?;
        self.send(vec![publish]).await
    }

    /// Publishes `key`, which may carry a query.
    ///
    /// # Errors
    /// [`Error::Refused`] when the server does not accept.
    pub async fn publish(&mut self, key: &str) -> Result<(), Error> {
        self.request_publish(key).await?;
        loop {
            for event in self.events().await? {
                match event {
                    Event::PublishRequestAccepted => return Ok(()),
                    event => refused(event)?,
                }
            }
        }
    }

    /// Plays the stream of this name, from servers that allow it.
    ///
    /// # Errors
    /// [`Error::Refused`] when the server does not accept.
    pub async fn play(&mut self, name: &str) -> Result<(), Error> {
        let play = self.session.request_playback(name.to_owned()).map_err(protocol)?;
        self.send(vec![play]).await?;
        loop {
            for event in self.events().await? {
                match event {
                    Event::PlaybackRequestAccepted => return Ok(()),
                    Event::UnhandleableOnStatusCode { code }
                        if code.contains("Failed") || code.contains("NotFound") =>
                    {
                        return Err(Error::Refused(code));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Sends one frame or sequence header. Timestamps wrap after 32 bits.
    ///
    /// # Errors
    /// When the connection has ended.
    pub async fn send_frame(
        &mut self,
        kind: TagKind,
        body: Bytes,
        at_ms: u64,
    ) -> Result<(), Error> {
        let at = RtmpTimestamp::new((at_ms & u64::from(u32::MAX)) as u32);
        let packet = match kind {
            TagKind::Video => self.session.publish_video_data(body, at, false),
            TagKind::Audio => self.session.publish_audio_data(body, at, false),
            TagKind::Script => return Ok(()),
        };
        self.send(vec![packet.map_err(protocol)?]).await
    }

    /// Sends metadata that names the encoder.
    ///
    /// # Errors
    /// When the connection has ended.
    pub async fn send_encoder(&mut self, encoder: &str) -> Result<(), Error> {
        let mut metadata = StreamMetadata::new();
        metadata.encoder = Some(encoder.to_owned());
        let packet = self.session.publish_metadata(&metadata).map_err(protocol)?;
        self.send(vec![packet]).await
    }

    /// Waits until the server has sent something. Cancel-safe.
    ///
    /// # Errors
    /// When the socket has failed.
    pub async fn readable(&self) -> io::Result<()> {
        self.socket.readable().await
    }

    /// Handles what the server has sent, without waiting.
    ///
    /// # Errors
    /// When the server has ended the connection or the push.
    pub async fn handle_received(&mut self) -> Result<(), Error> {
        let mut buffer = [0; READ_BYTES];
        let count = match self.socket.try_read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            other => other?,
        };
        self.receive(&buffer[..count]).await?.into_iter().try_for_each(refused)
    }

    /// Waits for bytes of the server and returns the events in them.
    ///
    /// # Errors
    /// When the server has ended the connection.
    pub async fn events(&mut self) -> Result<Vec<Event>, Error> {
        let mut buffer = [0; READ_BYTES];
        let count = self.socket.read(&mut buffer).await?;
        self.receive(&buffer[..count]).await
    }

    /// Handles bytes of the server, which were read from [`Self::socket`], and returns the events in them. No bytes are
    /// the end of the connection.
    ///
    /// # Errors
    /// When the connection has ended.
    pub async fn receive(&mut self, bytes: &[u8]) -> Result<Vec<Event>, Error> {
        if bytes.is_empty() {
            return Err(Error::Closed);
        }
        let (mut events, mut replies) = (Vec::new(), Vec::new());
        for result in self.session.handle_input(bytes).map_err(protocol)? {
            match result {
                ClientSessionResult::RaisedEvent(event) => events.push(event),
                other => replies.push(other),
            }
        }
        self.send(replies).await?;
        Ok(events)
    }

    /// Ends the push: `deleteStream`. The connection stays.
    ///
    /// # Errors
    /// When the connection has ended.
    pub async fn unpublish(&mut self) -> Result<(), Error> {
        let results = self.session.stop_publishing().map_err(protocol)?;
        self.send(results).await
    }

    /// Ends the push in order: `deleteStream` and close.
    ///
    /// # Errors
    /// When the connection has ended.
    pub async fn finish(mut self) -> Result<(), Error> {
        self.unpublish().await?;
        Ok(self.socket.shutdown().await?)
    }

    /// The socket, to read from it by other means.
    #[must_use]
    pub fn socket(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    /// The socket, to leave open and silent.
    #[must_use]
    pub fn into_socket(self) -> TcpStream {
        self.socket
    }

    async fn send(&mut self, results: Vec<ClientSessionResult>) -> Result<(), Error> {
        for result in results {
            if let ClientSessionResult::OutboundResponse(packet) = result {
                let written = timeout(WRITE_TIMEOUT, self.socket.write_all(&packet.bytes)).await;
                written.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
            }
        }
        Ok(())
    }
}

/// An error if the event is a refusal.
fn refused(event: Event) -> Result<(), Error> {
    match event {
        Event::ConnectionRequestRejected { description } => Err(Error::Refused(description)),
        Event::UnhandleableOnStatusCode { code } => Err(Error::Refused(code)),
        _ => Ok(()),
    }
}

/// Returns the bytes that the server sent behind the handshake.
async fn shake_hands(socket: &mut TcpStream) -> Result<Vec<u8>, Error> {
    let mut handshake = Handshake::new(PeerType::Client);
    socket.write_all(&handshake.generate_outbound_p0_and_p1().map_err(protocol)?).await?;
    let mut buffer = [0; READ_BYTES];
    loop {
        let count = socket.read(&mut buffer).await?;
        if count == 0 {
            return Err(Error::Closed);
        }
        match handshake.process_bytes(&buffer[..count]).map_err(protocol)? {
            HandshakeProcessResult::InProgress { response_bytes } => {
                socket.write_all(&response_bytes).await?;
            }
            HandshakeProcessResult::Completed { response_bytes, remaining_bytes } => {
                socket.write_all(&response_bytes).await?;
                return Ok(remaining_bytes);
            }
        }
    }
}
