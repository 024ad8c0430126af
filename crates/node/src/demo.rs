//! The test card of `tidewater dev --demo`: an ordinary publisher, inside the process.
//!
//! In: the committed FLV of a 16 s loop, and the address of the RTMP listener. Out: an endless push
//! to one room through that listener, exactly as an encoder would send it: paced by a monotonic
//! clock, stamped on from loop to loop, and again after a lost connection.
//!
//! Makes no media: `scripts/make-testcard.sh` does, and explains why the loop has no seam.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Context as _;
use base::Backoff;
use bytes::Bytes;
use media::flv::TagKind;
use rand::RngExt as _;
use rtmp::client::Client;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;
use wire::RoomId;

/// The room of the test card.
pub const DEMO_ROOM: &str = "live/demo";
/// Length of the loop in milliseconds: 480 pictures at 30 fps, 750 AAC frames at 48 kHz.
pub const LOOP_MS: u64 = 16_000;

/// Time limit until the push is accepted.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// The encoder's name for itself.
const ENCODER: &str = concat!("tidewater-testcard/", env!("CARGO_PKG_VERSION"));
/// Pauses before connecting again, before jitter.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));

const CARD: &[u8] = include_bytes!("../assets/testcard.flv");

/// One FLV tag of the card.
#[derive(Debug, Clone)]
struct Tag {
    kind: TagKind,
    at_ms: u64,
    body: Bytes,
}

/// The card, parsed once.
#[derive(Debug, Clone)]
pub struct TestCard {
    /// Sequence headers, sent once a connection.
    headers: Arc<[Tag]>,
    /// The frames of one loop by time.
    frames: Arc<[Tag]>,
}

/// The room and the key with which the card is pushed.
#[derive(Debug, Clone)]
pub struct Target {
    /// The RTMP listener.
    pub rtmp: SocketAddr,
    /// The room.
    pub room: RoomId,
    /// A publish key, where the listener asks for one.
    pub token: Option<String>,
}

impl TestCard {
    /// The card that is built into the binary.
    ///
    /// # Panics
    /// If the committed file is not the FLV the script makes; a test reads it.
    #[must_use]
    pub fn built_in() -> Self {
        Self::parse(CARD).expect("the committed card is well formed")
    }

    fn parse(flv: &'static [u8]) -> Option<Self> {
        let (mut headers, mut frames) = (Vec::new(), Vec::new());
        // FLV header and the first back pointer (Adobe FLV 10.1, annex E.2, E.3).
        let mut rest = flv.strip_prefix(b"FLV\x01")?.get(9..)?;
        while let Some((head, after)) = rest.split_at_checked(11) {
            let bytes =
                usize::from(head[1]) << 16 | usize::from(head[2]) << 8 | usize::from(head[3]);
            let at_ms = u64::from(u32::from_be_bytes([head[7], head[4], head[5], head[6]]));
            let body = after.get(..bytes)?;
            rest = after.get(bytes + 4..)?;
            let kind = match head[0] {
                8 => TagKind::Audio,
                9 => TagKind::Video,
                _ => continue,
            };
            let tag = Tag { kind, at_ms, body: Bytes::from_static(body) };
            // Second byte 0 is a sequence header, 2 the end of one (annex E.4.2.2, E.4.3.1).
            match (kind, body.get(1)?) {
                (_, 0) => headers.push(tag),
                (TagKind::Video, 2) => {}
                _ => frames.push(tag),
            }
        }
        frames.sort_by_key(|tag| tag.at_ms);
        Some(Self { headers: headers.into(), frames: frames.into() })
    }

    /// Frame number `index` of the endless stream: the tag, and its time since the start.
    fn frame(&self, index: u64) -> (&Tag, u64) {
        let count = self.frames.len() as u64;
        let tag = &self.frames[(index % count) as usize];
        (tag, index / count * LOOP_MS + tag.at_ms)
    }
}

/// Pushes the card to `target` until `stop`, whatever happens to the connection.
pub async fn run(card: TestCard, target: Target, stop: CancellationToken) {
    let mut backoff = BACKOFF;
    loop {
        let mut published = false;
        let Err(error) = push(&card, &target, &stop, &mut published).await else { return };
        if published {
            backoff.reset();
        }
        let wait = backoff.next_pause().mul_f64(rand::rng().random_range(0.5..1.0));
        tracing::warn!(room = %target.room, error = format!("{error:#}"), ?wait, "test card interrupted");
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(wait) => {}
        }
    }
}

/// One connection, from the handshake to `stop` (which is `Ok`) or an error.
pub(crate) async fn push(
    card: &TestCard,
    target: &Target,
    stop: &CancellationToken,
    published: &mut bool,
) -> anyhow::Result<()> {
    let mut publisher = tokio::select! {
        () = stop.cancelled() => return Ok(()),
        connected = connect(target) => connected?,
    };
    *published = true;
    tracing::info!(room = %target.room, "test card on air");
    for tag in card.headers.iter() {
        publisher.send_frame(tag.kind, tag.body.clone(), 0).await?;
    }
    let start = Instant::now();
    let mut index = 0;
    loop {
        let (tag, at_ms) = card.frame(index);
        tokio::select! {
            () = stop.cancelled() => return Ok(publisher.finish().await?),
            () = sleep_until(start + Duration::from_millis(at_ms)) => {}
            readable = publisher.readable() => {
                readable?;
                publisher.handle_received().await?;
                continue;
            }
        }
        publisher.send_frame(tag.kind, tag.body.clone(), at_ms).await?;
        index += 1;
    }
}

async fn connect(target: &Target) -> anyhow::Result<Client> {
    let room = &target.room;
    let publish = async {
        let socket = TcpStream::connect(target.rtmp).await?;
        socket.set_nodelay(true)?;
        let mut client = Client::connect(socket, room.app(), ENCODER).await?;
        let key = match &target.token {
            Some(token) => format!("{}?token={token}", room.name()),
            None => room.name().to_owned(),
        };
        client.publish(&key).await?;
        client.send_encoder("tidewater test card").await?;
        Ok(client)
    };
    timeout(PUBLISH_TIMEOUT, publish).await.context("publish timed out")?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_card_loops_without_gap() {
        let card = TestCard::built_in();
        let of = |kind| card.frames.iter().filter(move |tag| tag.kind == kind);
        assert_eq!(of(TagKind::Video).count(), 480);
        assert_eq!(of(TagKind::Audio).count(), 750);
        assert_eq!(card.headers.len(), 2);
        assert!(CARD.len() <= 1_500_000, "{} bytes", CARD.len());

        // Over the seam, pictures stay on the 30 fps grid and sound on the 1024-sample grid, as
        // FLV rounds them to milliseconds.
        for (kind, grid_ms) in [(TagKind::Video, 1000.0 / 30.0), (TagKind::Audio, 1024.0 / 48.0)] {
            let stamps: Vec<u64> = (0..3 * card.frames.len() as u64)
                .map(|index| card.frame(index))
                .filter(|(tag, _)| tag.kind == kind)
                .map(|(_, at_ms)| at_ms)
                .collect();
            for (number, at_ms) in stamps.iter().enumerate() {
                let exact = number as f64 * grid_ms;
                assert!((*at_ms as f64 - exact).abs() <= 0.51, "{kind:?} {number}: {at_ms} ms");
            }
        }
    }

    #[test]
    fn test_card_has_key_frame_every_second() {
        let card = TestCard::built_in();
        let keys: Vec<u64> = card
            .frames
            .iter()
            .filter(|tag| tag.kind == TagKind::Video && tag.body[0] >> 4 == 1)
            .map(|tag| tag.at_ms)
            .collect();
        assert_eq!(keys, (0..16).map(|second| second * 1000).collect::<Vec<_>>());
    }

    #[test]
    fn truncated_test_card_is_rejected() {
        assert!(TestCard::parse(&CARD[..CARD.len() - 1]).is_none());
        assert!(TestCard::parse(b"FLV").is_none());
    }
}
