//! A member of a room: joins, reads, talks, loses its connection, resumes where it was.
//!
//! In: where, and what to do ([`crate::scenario::Talk`]). Out: counts and times in a [`Tally`]. One in
//! [`crate::scenario::TIMED_EVERY`] reads all it is sent, times it and follows the room's order; the rest cut
//! frames, count messages and see that they keep coming. They speak the protocol of docs/chat/rooms.md, or bare
//! messages to servers of other makes that repeat what they are sent.

mod connection;
mod follow;
mod frames;
mod glance;
mod turns;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rand::RngExt as _;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use wire::room::model::Position;

use self::connection::Connection;
use self::follow::Follower;
use self::frames::Kind;
use self::turns::{Flight, Schedule};
use crate::dial::Dialer;
use crate::scenario::{Form, Talk};
use crate::stats::{RoomTally, Tally};
use crate::viewer::Trouble;
use crate::visit::{self, Visits};

/// Time for which a disconnected member waits before it returns: half of it to all of it.
const RETURN_AFTER: Duration = Duration::from_secs(1);
/// Over how long the first messages of a window are let off.
const MAX_WINDOW_START: Duration = Duration::from_millis(1);

/// State shared by the members of a room.
#[derive(Debug)]
pub(crate) struct Stage {
    /// `app/name`.
    pub(crate) room: String,
    /// Their activity.
    pub(crate) talk: Talk,
    /// Their number.
    pub(crate) members: u32,
    /// Begin of the run.
    pub(crate) begin: Instant,
    /// Begin of talking.
    pub(crate) talk_from: Instant,
    /// Time at which all lose their connection.
    pub(crate) storm_at: Option<Instant>,
    /// Makes guests of this run other users than those of the last.
    pub(crate) run: u64,
    flight: Flight,
}

/// Moments of a run that all its rooms share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StageTimes {
    /// The first member joins.
    pub(crate) begin: Instant,
    /// The measured window opens.
    pub(crate) opens: Instant,
    /// The first message is sent.
    pub(crate) talk_from: Instant,
}

impl Stage {
    /// Of a room with so many members, of which so many are timed.
    pub(crate) fn new(
        room: String,
        run: u64,
        talk: Talk,
        members: u32,
        timed: u32,
        times: StageTimes,
    ) -> Self {
        let StageTimes { begin, opens, talk_from } = times;
        let storm_at = talk.storm.map(|(after, _)| opens + after);
        let flight = Flight::new(members, timed);
        Self { room, talk, members, begin, talk_from, storm_at, run, flight }
    }

    /// Lets the first messages of a window off when talking begins.
    pub(crate) async fn start(self: Arc<Self>) {
        sleep_until(self.talk_from + MAX_WINDOW_START).await;
        (0..self.talk.chat_window).for_each(|_| self.flight.release());
    }
}

/// One member.
#[derive(Debug)]
pub(crate) struct Member {
    /// Its number among all.
    pub(crate) index: u32,
    /// Its number in its room.
    pub(crate) rank: u32,
    /// Whether it reads all it is sent.
    pub(crate) timed: bool,
    /// Its way to the server.
    pub(crate) dialer: Arc<Dialer>,
    /// The users that it represents in turn.
    pub(crate) visits: Visits,
    /// Its room.
    pub(crate) stage: Arc<Stage>,
    /// Time of its arrival.
    pub(crate) arrives: Instant,
    /// Its tally.
    pub(crate) tally: Arc<Tally>,
}

/// Reasons for the end of a connection.
enum Left {
    /// It was to end.
    Lost,
    /// All are to end at once.
    Storm,
}

/// State of a member that outlives a connection.
#[derive(Debug, Default)]
struct Memory {
    follower: Follower,
    position: Option<Position>,
    began: bool,
    stormed: bool,
    chats: Option<Schedule>,
    likes: Option<Schedule>,
    gifts: Option<Schedule>,
    /// Time at which this connection is to be lost.
    lose_at: Option<Instant>,
}

impl Member {
    /// Takes part until `stop`.
    pub(crate) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.take_part()).await;
    }

    async fn take_part(mut self) {
        let stage = &self.stage;
        let schedule = |rate| Schedule::new(stage.talk_from, rate, self.rank, stage.members);
        let chat_rate = stage.talk.chat_every_s.map(|every| f64::from(stage.members) / every);
        let mut memory = Memory {
            chats: schedule(chat_rate.unwrap_or(stage.talk.chat_rate)),
            likes: schedule(stage.talk.like_rate),
            gifts: schedule(stage.talk.gift_rate),
            ..Memory::default()
        };
        sleep_until(self.arrives).await;
        loop {
            let duration = self.visits.begin();
            visit::stay(duration, Box::pin(self.visit(&mut memory))).await;
            self.dialer = self.dialer.successor();
            memory = Memory { follower: Follower::default(), position: None, ..memory };
        }
    }

    /// Stays in the room, and resumes after every disconnect.
    async fn visit(&self, memory: &mut Memory) {
        let stage = &self.stage;
        loop {
            let pause = match self.connected(memory).await {
                Ok(Left::Lost) => Duration::ZERO,
                Ok(Left::Storm) => {
                    memory.stormed = true;
                    let spread = stage.talk.storm.map_or(Duration::ZERO, |(_, spread)| spread);
                    spread.mul_f64(rand::rng().random())
                }
                Err(trouble) => {
                    self.tally.error(&trouble.to_string());
                    RETURN_AFTER.mul_f64(rand::rng().random_range(0.5..1.0))
                }
            };
            sleep(pause).await;
        }
    }

    /// One connection, from its first packet to its end.
    async fn connected(&self, memory: &mut Memory) -> Result<Left, Trouble> {
        let came = Instant::now();
        let mut connection = Connection::open(self).await?;
        memory.lose_at = self.stage.talk.resume_every.map(|every| {
            // Not all at once: from half of it to one and a half.
            came + every.mul_f64(rand::rng().random_range(0.5..1.5))
        });
        let resumes = memory.position.is_some();
        if self.stage.talk.form != Form::Plain {
            let (welcome, behind) = connection.hello(self, memory.position.as_ref()).await?;
            memory.position.clone_from(&welcome.pos);
            let found = memory.follower.welcome(&welcome);
            if self.timed && resumes {
                self.found(found);
            }
            if resumes {
                let outcome = match welcome.recovered {
                    true => &self.room().recovered,
                    false => &self.room().not_recovered,
                };
                outcome.fetch_add(1, Relaxed);
            }
            for payload in &behind {
                connection.frame(self, memory, Kind::Data, payload)?;
            }
        }
        let took = came.elapsed().as_micros() as u64;
        match resumes {
            true => self.room().resume.record(took),
            false => self.room().connect.record(took),
        }
        self.room().came(self.stage.begin.elapsed());
        if !std::mem::replace(&mut memory.began, true) {
            self.tally.started.fetch_add(1, Relaxed);
            self.tally.first_byte.record(self.arrives.elapsed().as_micros() as u64);
        }
        let left = connection.live(self, memory).await;
        let unanswered = connection.unanswered() as u64;
        self.tally.count(&self.room().unanswered, unanswered);
        left
    }

    fn room(&self) -> &RoomTally {
        self.tally.room.as_deref().expect("a tally of members has one of rooms")
    }

    fn found(&self, found: follow::Found) {
        let (tally, room) = (&self.tally, self.room());
        tally.count(&room.shed, found.shed);
        tally.count(&room.lost, found.lost);
        tally.count(&room.duplicated, found.duplicated);
        if found.lost + found.duplicated > 0 {
            tally.error("a message was lost or came twice");
        }
    }
}
