//! Watches the pushed stream (docs/reference/stream.md).
//!
//! In: the messages of one WebSocket. Out: for a timed viewer, the age of every frame, gaps in their numbers, and stalls;
//! for the rest, bytes.

use serde::Deserialize;

use super::stamps::{Order, Sequence};
use super::ws::{self, Frames, Message};
use super::{Trouble, Viewer, now};
use crate::http::Stream;
use crate::player::Player;
use crate::stamp;

/// Buffer of the page's player on a short round trip.
const BUFFER_MICROS: u64 = 500_000;

#[derive(Deserialize)]
#[serde(tag = "t", rename_all = "lowercase")]
enum Announcement {
    Part {
        end: u64,
        bytes: usize,
    },
    #[serde(other)]
    Other,
}

pub(super) async fn watch(viewer: &Viewer, began: &mut bool) -> Result<(), Trouble> {
    let path = viewer.visits.authorize(&viewer.stage.stream);
    let mut stream = Stream::Http1(viewer.client().upgrade(&path, ws::UPGRADE).await?);
    let mut frames = Frames::default();
    let mut timed = Timed::new(viewer);
    loop {
        let count = if viewer.timed {
            let bytes = stream.next().await?;
            frames.push(&bytes);
            while let Some(message) = frames.message()? {
                timed.take(message)?;
            }
            bytes.len()
        } else {
            stream.count().await?
        };
        if count == 0 {
            return Err(Trouble::Ended);
        }
        viewer.received(count, began);
    }
}

/// Looks at every part of one viewer.
struct Timed<'a> {
    viewer: &'a Viewer,
    sequence: Sequence,
    player: Player,
    /// The end in milliseconds and the length of the part that is arriving.
    announced: Option<(u64, usize)>,
    part: Vec<u8>,
}

impl<'a> Timed<'a> {
    fn new(viewer: &'a Viewer) -> Self {
        let player = Player::new(BUFFER_MICROS);
        Self { viewer, sequence: Sequence::default(), player, announced: None, part: Vec::new() }
    }

    fn take(&mut self, message: Message) -> Result<(), Trouble> {
        match message {
            Message::Text(text) => {
                let invalid = |error| Trouble::Media(format!("an invalid message: {error}"));
                self.part.clear();
                self.announced = match serde_json::from_slice(&text).map_err(invalid)? {
                    Announcement::Part { end, bytes } => Some((end, bytes)),
                    Announcement::Other => None,
                };
            }
            Message::Binary(piece) => {
                let Some((end_ms, length)) = self.announced else { return Ok(()) };
                self.part.extend_from_slice(&piece);
                if self.part.len() >= length {
                    self.announced = None;
                    self.play(end_ms, now());
                }
            }
        }
        Ok(())
    }

    fn play(&mut self, end_ms: u64, at: u64) {
        let tally = &self.viewer.tally;
        for stamp in stamp::find(&self.part) {
            self.viewer.aged(at, stamp);
            match self.sequence.follow(stamp) {
                Order::Next => {}
                Order::Skipped(count) => tally.count(&tally.skipped, u64::from(count)),
                Order::Repeated => tally.count(&tally.repeated, 1),
            }
        }
        if self.player.arrived(at, end_ms * 1000) {
            tally.count(&tally.stalls, 1);
        }
    }
}
