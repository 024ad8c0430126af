//! Watches a run second by second: shows how it goes, and notices viewers that receive nothing.
//!
//! In: the tallies, while they are written. Out: a [`Sample`] a second, lines for people or machines.

use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::{Run, Show};
use crate::publisher::Pushes;
use crate::report::Sample;
use crate::scenario::{Protocol, Scenario};
use crate::stats::Tally;

/// A viewer of a stream that receives nothing for so long has stalled.
const STREAM_SILENCE: Duration = Duration::from_secs(5);
/// A viewer of HLS polls less often.
const POLL_SILENCE: Duration = Duration::from_secs(15);
/// A member of a silent room is pinged every 25 s (docs/chat/rooms.md).
const PING_SILENCE: Duration = Duration::from_secs(40);
/// Interval of progress in a log.
const LOG_EVERY: u32 = 10;
/// Seconds of a run that are kept for its plots: a day.
const MAX_SAMPLES: usize = 86_400;

/// Progress of a run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Now<'a> {
    /// The current phase.
    pub(crate) phase: &'a str,
    /// Until the next.
    pub(crate) left_s: u64,
    /// The current second of the phase; none at its end.
    pub(crate) second: Option<u32>,
    pub(crate) sample: Sample,
}

impl Now<'_> {
    /// Shows it.
    pub(crate) fn show(&self, show: Show) {
        let Self { phase, left_s, second, sample } = self;
        if show == Show::Json {
            println!("{}", serde_json::json!({ "progress": { "phase": phase, "now": sample } }));
        }
        let on_terminal = std::io::stderr().is_terminal();
        let is_due = on_terminal || second.is_none_or(|second| second.is_multiple_of(LOG_EVERY));
        if show == Show::Nothing || !is_due {
            return;
        }
        let line = format!(
            "{phase} {left_s:>4} s left: {} publishers, {} viewers, {:.0} Mbit/s, {} stalls, {} errors",
            sample.publishers, sample.viewers, sample.mbit, sample.stalls, sample.errors,
        );
        match (on_terminal, second) {
            (true, Some(_)) => eprint!("\r{line}\x1b[K"),
            (true, None) => eprintln!("\r{line}\x1b[K"),
            (false, _) => eprintln!("{line}"),
        }
    }
}

/// Watches one run.
pub(super) struct Progress<'a> {
    run: &'a Run<'a>,
    tallies: &'a [Arc<Tally>],
    pushes: &'a Pushes,
    begin: Instant,
    silence: Vec<Silence<'a>>,
    bytes: u64,
    cpu: Duration,
    at: Instant,
    pub(super) samples: Vec<Sample>,
}

impl<'a> Progress<'a> {
    pub(super) fn new(
        run: &'a Run<'a>,
        tallies: &'a [Arc<Tally>],
        pushes: &'a Pushes,
        begin: Instant,
    ) -> Self {
        let usages = run.usages().unwrap_or_default();
        Self {
            run,
            tallies,
            pushes,
            begin,
            silence: tallies.iter().map(|t| Silence::new(t, run.scenario.talk.chats())).collect(),
            bytes: 0,
            cpu: usages.iter().map(|u| u.cpu).sum(),
            at: Instant::now(),
            samples: Vec::new(),
        }
    }

    /// Waits until `until`, shows how it goes, and notices viewers that receive nothing.
    pub(super) async fn until(&mut self, until: Instant, phase: &str) {
        for second in 1_u32.. {
            let next = (Instant::now() + Duration::from_secs(1)).min(until);
            sleep_until(next).await;
            for silence in &mut self.silence {
                silence.look(self.run.scenario);
            }
            let over = next >= until;
            let left_s = until.saturating_duration_since(next).as_secs();
            let second = (!over).then_some(second);
            self.run.cue.tell(self.run.show, Now { phase, left_s, second, sample: self.sample() });
            if over {
                return;
            }
        }
    }

    /// Counts since the last sample.
    fn sample(&mut self) -> Sample {
        let sum = |f: &dyn Fn(&Tally) -> u64| self.tallies.iter().map(|t| f(t)).sum::<u64>();
        let bytes: u64 = self.tallies.iter().flat_map(|t| t.bytes()).sum();
        let usages = self.run.usages().unwrap_or_default();
        let cpu: Duration = usages.iter().map(|u| u.cpu).sum();
        let now = Instant::now();
        let passed = (now - self.at).as_secs_f64().max(1e-3);
        let sample = Sample {
            at_s: (now - self.begin).as_secs_f64(),
            mbit: (bytes - self.bytes) as f64 * 8e-6 / passed,
            viewers: sum(&|t| t.started.load(Relaxed)),
            publishers: self.pushes.live.load(Relaxed),
            stalls: sum(&|t| t.stalls.load(Relaxed)),
            errors: sum(&Tally::errors),
            server_cores: cpu.saturating_sub(self.cpu).as_secs_f64() / passed,
            server_rss: usages.iter().map(|u| u.rss).sum(),
        };
        (self.bytes, self.cpu, self.at) = (bytes, cpu, now);
        if self.samples.len() < MAX_SAMPLES {
            self.samples.push(sample);
        }
        sample
    }
}

/// Looks for viewers that are not parsed and receive nothing.
struct Silence<'a> {
    tally: &'a Tally,
    patience: Duration,
    since: Instant,
    bytes: Vec<u64>,
}

impl<'a> Silence<'a> {
    fn new(tally: &'a Tally, chats: bool) -> Self {
        let patience = match tally.protocol {
            Protocol::Hls => POLL_SILENCE,
            Protocol::Ws if !chats => PING_SILENCE,
            _ => STREAM_SILENCE,
        };
        Self { tally, patience, since: Instant::now(), bytes: tally.bytes() }
    }

    fn look(&mut self, scenario: &Scenario) {
        if self.since.elapsed() < self.patience {
            return;
        }
        let bytes = self.tally.bytes();
        let pairs = (0..).zip(bytes.iter().zip(&self.bytes));
        let silent = pairs.filter(|(index, (now, before))| {
            !scenario.is_timed(*index) && **before > 0 && now == before
        });
        self.tally.count(&self.tally.stalls, silent.count() as u64);
        self.bytes = bytes;
        self.since = Instant::now();
    }
}
