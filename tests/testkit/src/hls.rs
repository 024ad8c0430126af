//! Watches LL-HLS as a player does, each request from another edge, and checks every rule.
//!
//! It reloads by the blocking request for the part after the newest it has, fetches that part and
//! every segment once complete, and compares a segment with its parts and with what the other edges
//! answer under the same URL.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use media::playlist::check::{Checker, MediaPlaylist};

use crate::http::{self, Answer};

/// Answers that an edge should not have given.
#[derive(Debug, thiserror::Error)]
pub enum Wrong {
    /// An answer is not 200.
    #[error("{path} is {status} at {edge}: {text}")]
    Status {
        /// The requested path.
        path: String,
        /// The status code.
        status: u16,
        /// The edge that answered.
        edge: SocketAddr,
        /// The answer.
        text: String,
    },
    /// A rule of the protocol is broken, or a name has two contents.
    #[error("{0}")]
    Rule(String),
}

/// A viewer of one room over one or more edges.
#[derive(Debug)]
pub struct Viewer {
    edges: Vec<SocketAddr>,
    room: String,
    /// Name of its media playlist.
    list: String,
    turn: usize,
    /// Whether an edge that cannot be reached is passed over.
    passes_over: bool,
    checker: Checker,
    /// Parts fetched of the segments not yet compared, by name.
    parts: BTreeMap<String, Bytes>,
    /// Counts for assertions.
    pub tally: Tally,
}

/// Actions and observations of a viewer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// Playlists read.
    pub playlists: u64,
    /// Parts fetched.
    pub parts: u64,
    /// Segments fetched and compared.
    pub segments: u64,
    /// Discontinuities met.
    pub discontinuities: u64,
}

impl Viewer {
    /// A viewer of `room` (`app/name`) that takes the edges in turn.
    #[must_use]
    pub fn new(edges: &[SocketAddr], room: &str) -> Self {
        Self {
            edges: edges.to_vec(),
            room: room.to_owned(),
            list: "main".to_owned(),
            turn: 0,
            passes_over: false,
            checker: Checker::new(),
            parts: BTreeMap::new(),
            tally: Tally::default(),
        }
    }

    /// As this, of the rendition `list`.
    #[must_use]
    pub fn of(self, list: &str) -> Self {
        Self { list: list.to_owned(), ..self }
    }

    /// As this, but it turns to the next edge when one cannot be reached, as a player does.
    #[must_use]
    pub fn passing_over(self) -> Self {
        Self { passes_over: true, ..self }
    }

    /// The playlist as last read.
    #[must_use]
    pub fn playlist(&self) -> Option<&MediaPlaylist> {
        self.checker.last()
    }

    /// Reads the multivariant playlist and the first media playlist.
    ///
    /// # Errors
    /// When either is not 200 or breaks a rule.
    pub async fn start(&mut self) -> Result<()> {
        let path = format!("/{}.m3u8", self.room);
        let answer = self.get(&path).await?;
        ensure!(answer.header("content-type") == "application/vnd.apple.mpegurl", "{answer:?}");
        if let Err(violations) = media::playlist::check::multivariant(&answer.text()) {
            bail!("{violations:?} in\n{}", answer.text());
        }
        let path = format!("/{}/{}.m3u8", self.room, self.list);
        self.load(&path).await
    }

    /// Asks for the next part by a blocking reload, and fetches what is new. Returns false when the
    /// stream has ended.
    ///
    /// # Errors
    /// When an answer is not 200 or breaks a rule.
    pub async fn step(&mut self) -> Result<bool> {
        let Some(list) = self.checker.last() else {
            self.start().await?;
            return Ok(true);
        };
        if list.ended {
            return Ok(false);
        }
        let (msn, part) = next_part(list);
        let list = format!("/{}/{}.m3u8", self.room, self.list);
        let path = format!("{list}?_HLS_msn={msn}&_HLS_part={part}");
        self.load(&path).await?;
        self.fetch_news().await?;
        Ok(true)
    }

    /// Steps until `done`.
    ///
    /// # Errors
    /// As [`Self::step`]; also when the stream ends first.
    pub async fn watch(
        &mut self,
        mut done: impl FnMut(&Tally, &MediaPlaylist) -> bool,
    ) -> Result<()> {
        loop {
            if let Some(list) = self.checker.last()
                && done(&self.tally, list)
            {
                return Ok(());
            }
            let goes_on = self.step().await?;
            if !goes_on {
                match self.checker.last() {
                    Some(list) if done(&self.tally, list) => return Ok(()),
                    _ => bail!("the stream has ended: {:?}", self.tally),
                }
            }
        }
    }

    async fn load(&mut self, path: &str) -> Result<()> {
        let answer = self.get(path).await?;
        let text = answer.text();
        if let Err(violations) = self.checker.observe(&text) {
            return Err(Wrong::Rule(format!("{violations:?} in {path}\n{text}")).into());
        }
        self.tally.playlists += 1;
        Ok(())
    }

    async fn fetch_news(&mut self) -> Result<()> {
        let Some(list) = self.checker.last().cloned() else { return Ok(()) };
        let from = list.segments.len().saturating_sub(2);
        for segment in list.segments.iter().skip(from) {
            for part in &segment.parts {
                if !self.parts.contains_key(&part.uri) {
                    let body = self.get_resource(&part.uri).await?;
                    self.parts.insert(part.uri.clone(), body);
                    self.tally.parts += 1;
                }
            }
            let Some(uri) = &segment.uri else { continue };
            if self.parts.contains_key(uri) {
                continue;
            }
            let body = self.get_resource(uri).await?;
            let mut joined = Vec::new();
            for part in &segment.parts {
                joined.extend_from_slice(self.parts.get(&part.uri).map_or(&[], |b| b));
            }
            let rule = |what: String| Wrong::Rule(format!("{uri} {what}"));
            ensure!(
                joined.is_empty() || joined == body,
                rule("is not the sum of its parts".into())
            );
            for edge in self.edges.clone() {
                let path = format!("/{}/{uri}", self.room);
                let answer = match http::get(edge, &path).await {
                    Err(_) if self.passes_over => continue,
                    answer => answer?,
                };
                let same = expect_200(edge, &path, answer)?;
                ensure!(same.body == body, rule(format!("differs at {edge}")));
            }
            self.parts.insert(uri.clone(), Bytes::new());
            self.tally.segments += 1;
            self.tally.discontinuities += u64::from(segment.discontinuity);
        }
        Ok(())
    }

    async fn get_resource(&mut self, uri: &str) -> Result<Bytes> {
        let path = format!("/{}/{uri}", self.room);
        Ok(self.get(&path).await?.body)
    }

    async fn get(&mut self, path: &str) -> Result<Answer> {
        let mut left = self.edges.len();
        while left > 0 {
            let edge = self.edges[self.turn % self.edges.len()];
            self.turn += 1;
            left -= 1;
            match http::get(edge, path).await {
                Err(_) if self.passes_over && left > 0 => {}
                answer => return expect_200(edge, path, answer?),
            }
        }
        bail!("no edge to ask")
    }
}

fn expect_200(edge: SocketAddr, path: &str, answer: Answer) -> Result<Answer> {
    let (path, status) = (path.to_owned(), answer.status);
    ensure!(status == 200, Wrong::Status { path, status, edge, text: answer.text() });
    Ok(answer)
}

/// The part after the newest one.
fn next_part(list: &MediaPlaylist) -> (u64, usize) {
    match list.segments.last() {
        Some(last) if last.uri.is_none() => (last.msn, last.parts.len()),
        Some(last) => (last.msn + 1, 0),
        None => (list.media_sequence, 0),
    }
}

/// Checks a playlist against the previous one, or alone if it belongs to a new broadcast or follows a long absence.
///
/// # Errors
/// The rules that it breaks.
pub fn observe(checker: &mut Checker, text: &str) -> Result<MediaPlaylist, String> {
    let describe = |violations| format!("{violations:?}");
    let list = Checker::new().observe(text).map_err(describe)?.clone();
    let is_behind = |last: &MediaPlaylist| {
        list.media_sequence >= last.media_sequence + last.segments.len() as u64
    };
    if checker.last().is_some_and(|last| {
        is_behind(last) || last.ended && list.media_sequence > last.media_sequence
    }) {
        *checker = Checker::new();
    }
    checker.observe(text).map(|_| list).map_err(describe)
}

/// Whether `list` would be long enough if it began where `other` does (RFC 8216bis, 6.2.2).
#[must_use]
pub fn could_begin_at(list: &MediaPlaylist, other: &MediaPlaylist) -> bool {
    let later = list.complete().filter(|segment| segment.msn >= other.media_sequence);
    later.filter_map(|segment| segment.duration).sum::<f64>()
        >= 3.0 * f64::from(list.target_duration)
}
