//! Pushes RTMP as an encoder does: the test card, in real time, with faults on demand.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use media::flv::reader::{Reader, Tag};
use media::flv::{Body, TagKind, audio, video};
use rtmp::client::{Client, Error};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};

use crate::PATIENCE;

/// The length of the test card's loop in milliseconds.
pub const LOOP_MS: u64 = 16_000;

/// A connection that has been accepted for publishing.
pub struct Publisher {
    client: Client,
    clip: Clip,
    started: Instant,
    sent: u64,
    /// Milliseconds added to every timestamp, modulo 2^32.
    offset_ms: u32,
    /// Whether the picture is sent a second time, as another track.
    has_rendition: bool,
    is_muted: bool,
    is_reading: bool,
}

/// Answers to a push other than acceptance.
#[derive(Debug, thiserror::Error)]
#[error("publish refused: {0}")]
pub struct Refused(pub String);

impl Publisher {
    /// Connects and publishes `app/key`; the key may carry a query.
    ///
    /// # Errors
    /// [`Refused`] when the server says no.
    pub async fn connect(to: SocketAddr, app: &str, key: &str) -> Result<Self> {
        let publish = async {
            let socket = TcpStream::connect(to).await?;
            socket.set_nodelay(true)?;
            let mut client = Client::connect(socket, app, "tidewater-tests").await?;
            client.publish(key).await?;
            Ok(client)
        };
        let client = match timeout(PATIENCE, publish).await.context("publish takes too long")? {
            Err(Error::Refused(why)) => anyhow::bail!(Refused(why)),
            client => client?,
        };
        let (clip, started) = (Clip::card()?, Instant::now());
        Ok(Self {
            client,
            clip,
            started,
            sent: 0,
            offset_ms: 0,
            has_rendition: false,
            is_muted: false,
            is_reading: false,
        })
    }

    /// Sends a second video track, as OBS does: the same picture, as a rendition.
    #[must_use]
    pub fn with_rendition(self) -> Self {
        Self { has_rendition: true, ..self }
    }

    /// Sends `clip` in place of the test card.
    #[must_use]
    pub fn with_clip(self, clip: Clip) -> Self {
        Self { clip, ..self }
    }

    /// Leaves out the audio from now on, or sends it again.
    pub fn set_muted(&mut self, is_muted: bool) {
        self.is_muted = is_muted;
    }

    /// Reads the server's messages between frames. Otherwise, only a failed write shows that the push has ended.
    pub fn set_reading(&mut self, is_reading: bool) {
        self.is_reading = is_reading;
    }

    /// Starts timestamps at `ms`.
    #[must_use]
    pub fn starting_at(mut self, ms: u32) -> Self {
        self.offset_ms = ms;
        self
    }

    /// Sends the sequence headers and then the card in real time for `length` of it.
    ///
    /// # Errors
    /// When the server ends the connection.
    pub async fn send(&mut self, length: Duration) -> Result<()> {
        if self.sent == 0 {
            for tag in self.clip.headers.clone() {
                self.send_tag(tag, 0).await?;
            }
            self.started = Instant::now();
        }
        let end = self.started.elapsed() + length;
        loop {
            let (tag, at_ms) = self.frame(self.sent);
            let at = Duration::from_millis(at_ms);
            if at >= end {
                return Ok(());
            }
            sleep_until(self.started + at).await;
            if self.is_reading {
                self.client.handle_received().await?;
            }
            if !self.is_muted || tag.kind != TagKind::Audio {
                self.send_tag(tag, at_ms).await?;
            }
            self.sent += 1;
        }
    }

    /// Frames of this kind that were sent.
    #[must_use]
    pub fn frames_sent(&self, kind: TagKind) -> usize {
        let frames = self.clip.frames.iter().cycle();
        frames.take(self.sent as usize).filter(|tag| tag.kind == kind).count()
    }

    /// Ends the push in order: `deleteStream` and close.
    ///
    /// # Errors
    /// When the connection is already gone.
    pub async fn finish(self) -> Result<()> {
        Ok(self.client.finish().await?)
    }

    /// The socket, to leave open and silent.
    #[must_use]
    pub fn into_socket(self) -> TcpStream {
        self.client.into_socket()
    }

    fn frame(&self, index: u64) -> (Tag, u64) {
        let frames = &self.clip.frames;
        let count = frames.len() as u64;
        let tag = &frames[usize::try_from(index % count).unwrap_or_default()];
        (tag.clone(), index / count * LOOP_MS + u64::from(tag.timestamp_ms))
    }

    async fn send_tag(&mut self, tag: Tag, at_ms: u64) -> Result<()> {
        let at_ms = at_ms + u64::from(self.offset_ms);
        let again = self.has_rendition.then(|| as_track(&tag, 1)).flatten();
        self.client.send_frame(tag.kind, tag.body, at_ms).await?;
        if let Some(body) = again {
            self.client.send_frame(TagKind::Video, body, at_ms).await?;
        }
        Ok(())
    }
}

/// The picture of a tag as one of another track (Enhanced RTMP v2, multitrack); none if it has none.
fn as_track(tag: &Tag, id: u8) -> Option<Bytes> {
    const MULTITRACK: u8 = 0x86;
    let [first, packet_type, rest @ ..] = &tag.body[..] else { return None };
    // A configuration has no composition time.
    let rest = if *packet_type == 0 { rest.get(3..)? } else { rest };
    let head = [MULTITRACK | first & 0x70, *packet_type, b'a', b'v', b'c', b'1', id];
    (tag.kind == TagKind::Video).then(|| Bytes::from([&head[..], rest].concat()))
}

/// Media that a [`Publisher`] repeats every [`LOOP_MS`].
#[derive(Debug, Default)]
pub struct Clip {
    headers: Vec<Tag>,
    frames: Vec<Tag>,
}

impl Clip {
    /// The test card that the demo pushes.
    ///
    /// # Errors
    /// When its file cannot be read.
    pub fn card() -> Result<Self> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/node/assets/testcard.flv");
        Self::read(Path::new(path), LOOP_MS)
    }

    /// Reads an FLV file that lasts `length_ms`, and repeats its frames to fill the loop.
    ///
    /// # Errors
    /// When the file cannot be read or is not FLV.
    pub fn read(path: &Path, length_ms: u64) -> Result<Self> {
        let mut reader = Reader::new();
        reader.push(&std::fs::read(path).with_context(|| path.display().to_string())?);
        let mut clip = Self::default();
        while let Some(tag) = reader.next_tag()? {
            let body = match tag.kind {
                TagKind::Script => continue,
                TagKind::Video => video::parse(&tag.body)?,
                TagKind::Audio => audio::parse(&tag.body)?,
            };
            match body {
                Body::SequenceHeader { .. } => clip.headers.push(tag),
                Body::Frame { .. } => {
                    for round in 0..LOOP_MS / length_ms {
                        let timestamp_ms = tag.timestamp_ms + u32::try_from(round * length_ms)?;
                        clip.frames.push(Tag { timestamp_ms, ..tag.clone() });
                    }
                }
                _ => {}
            }
        }
        Ok(Self::default().and(clip))
    }

    /// Changes each frame.
    #[must_use]
    pub fn map_frames(mut self, change: impl FnMut(&mut Tag)) -> Self {
        self.frames.iter_mut().for_each(change);
        self
    }

    /// Interleaves the tracks of both clips.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.headers.extend(other.headers);
        self.frames.extend(other.frames);
        self.frames.sort_by_key(|tag| tag.timestamp_ms);
        self
    }

    /// The H.264 video of this clip as a further track of a stream.
    #[must_use]
    pub fn into_track(self, id: u8) -> Self {
        let moved = |tags: Vec<Tag>| {
            let tags = tags.into_iter();
            tags.filter_map(|tag| Some(Tag { body: as_track(&tag, id)?, ..tag })).collect()
        };
        Self { headers: moved(self.headers), frames: moved(self.frames) }
    }
}
