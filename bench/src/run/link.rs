//! The connection between a process of a team and its leader: JSON lines over TCP.

use std::io::{BufRead, Read, Write};
use std::net::TcpStream;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::found::Found;
use super::progress::Now;
use crate::report::Sample;
use crate::scenario::Options;

/// The longest line: histograms of a process are a few hundred kilobytes.
const MAX_LINE_BYTES: u64 = 64 << 20;

/// Messages of the leader to a member.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Its share, and the core to run on.
    Share { options: Box<Options>, core: Option<usize> },
    /// All are there: viewers come now.
    Begin,
    /// All have measured.
    Leave,
}

/// Messages of a member to the leader.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Word {
    /// Its publishers are live.
    Ready,
    Now {
        phase: String,
        left_s: u64,
        second: Option<u32>,
        sample: Sample,
    },
    /// It has measured.
    Measured,
    Found(Box<Found>),
    Failed(String),
}

pub(crate) fn hear<T: DeserializeOwned>(reader: &mut impl BufRead) -> Result<T> {
    let mut line = String::new();
    reader.take(MAX_LINE_BYTES).read_line(&mut line)?;
    ensure!(line.ends_with('\n'), "the other side has ended");
    serde_json::from_str(&line).context("not what was expected")
}

/// A connection that things are said on.
#[derive(Debug)]
pub(crate) struct Line(pub(crate) TcpStream);

impl Line {
    pub(crate) fn say(&mut self, what: &impl Serialize) -> Result<()> {
        let mut line = serde_json::to_vec(what)?;
        line.push(b'\n');
        self.0.write_all(&line).context("the other side has ended")
    }
}

/// A member's connection with its leader.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) line: Mutex<Line>,
    pub(crate) orders: tokio::sync::Mutex<tokio::sync::mpsc::Receiver<Order>>,
}

impl Member {
    /// Says that the publishers are live; waits until viewers may come.
    pub(crate) async fn ready(&self) -> Result<()> {
        self.say(&Word::Ready)?;
        self.wait().await
    }

    /// Says that measuring is over; waits until publishers may leave.
    pub(crate) async fn measured(&self) -> Result<()> {
        self.say(&Word::Measured)?;
        self.wait().await
    }

    /// Says how it goes.
    pub(crate) fn tell(&self, now: Now<'_>) {
        let Now { phase, left_s, second, sample } = now;
        // A leader that has gone is noticed at the next order.
        let _ = self.say(&Word::Now { phase: phase.to_owned(), left_s, second, sample });
    }

    fn say(&self, word: &Word) -> Result<()> {
        self.line.lock().unwrap_or_else(PoisonError::into_inner).say(word)
    }

    async fn wait(&self) -> Result<()> {
        self.orders.lock().await.recv().await.map(drop).context("the leader has gone")
    }
}
