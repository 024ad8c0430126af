//! The session of an RTMP player that is served from a ring. Pure: time is an argument.
//!
//! In: bytes of the player. Out: answers, which go between two chunks, and whether it wants media now. An RTMP player
//! has more to say than others: it acknowledges what it receives, pings, pauses and leaves in order.

use std::time::Duration;

use bytes::Bytes;
use rtmp::session::{Event, Session};
use tokio::time::Instant;

use crate::metrics::Close;

/// Bytes that a player may send in a [`PERIOD`]; one with more is closed. librtmp acknowledges every 250 kB with 16 bytes.
const MAX_RECEIVED_BYTES: usize = 64 * 1024;
/// See [`MAX_RECEIVED_BYTES`].
const PERIOD: Duration = Duration::from_secs(60);
/// Bytes of answers that may wait for the player to take what it is sent; one that asks for more is closed.
const MAX_WAITING_BYTES: usize = 8 * 1024;

/// A player and its session.
#[derive(Debug)]
pub(crate) struct Player {
    session: Session,
    is_paused: bool,
    /// It was paused since media was last sent.
    was_paused: bool,
    since: Instant,
    received_bytes: usize,
    waiting_bytes: usize,
}

impl Player {
    /// Accepts the playback that `session` has undecided. Returns the answers to begin with, too.
    pub(crate) fn accept(mut session: Session, now: Instant) -> (Self, Bytes) {
        session.accept_play();
        let answers = session.take_output().into();
        let player = Self {
            session,
            is_paused: false,
            was_paused: false,
            since: now,
            received_bytes: 0,
            waiting_bytes: 0,
        };
        (player, answers)
    }

    /// Takes what the player sent.
    ///
    /// # Errors
    /// The reason why the playback ends.
    pub(super) fn received(&mut self, mut bytes: &[u8], now: Instant) -> Result<Bytes, Close> {
        if now.saturating_duration_since(self.since) >= PERIOD {
            (self.since, self.received_bytes) = (now, 0);
        }
        self.received_bytes += bytes.len();
        if self.received_bytes > MAX_RECEIVED_BYTES {
            return Err(Close::Protocol);
        }
        while let Some(event) =
            self.session.receive(now.into_std(), &mut bytes).map_err(|_| Close::Protocol)?
        {
            match event {
                Event::Paused(pauses) => {
                    self.is_paused = pauses;
                    self.was_paused = true;
                }
                Event::Unplayed => return Err(Close::Left),
                _ => {}
            }
        }
        let answers = self.session.take_output();
        self.waiting_bytes += answers.len();
        if self.waiting_bytes > MAX_WAITING_BYTES {
            return Err(Close::Protocol);
        }
        Ok(answers.into())
    }

    /// Notes that all answers were taken.
    pub(super) fn took_all(&mut self) {
        self.waiting_bytes = 0;
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Whether it goes on after a pause; said once.
    pub(super) fn take_return(&mut self) -> bool {
        !self.is_paused && std::mem::take(&mut self.was_paused)
    }

    /// The last answers to a player that is closed between two chunks.
    pub(super) fn farewell(&mut self, why: Close) -> Vec<u8> {
        match why {
            Close::Ended => self.session.finish_play("The stream has ended."),
            Close::Revoked => {
                self.session.close("NetStream.Play.Failed", "Playback permission was revoked.");
            }
            Close::Lagging | Close::Stuck => {
                self.session.finish_play("The connection is too slow for the stream.");
            }
            Close::Protocol => self.session.close("NetStream.Play.Failed", "Too many requests."),
            Close::Changed | Close::Shutdown | Close::Failed => {
                self.session.finish_play("Reconnect to continue.");
            }
            Close::Overloaded => self.session.finish_play("This edge is overloaded; use another."),
            Close::Left => {}
        }
        self.session.take_output()
    }
}
