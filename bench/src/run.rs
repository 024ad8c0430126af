//! Runs a scenario: publishers, viewers, a window, a report.
//!
//! In: a [`Scenario`], all of it or one process's share ([`crate::team`]). Out: a [`Report`]. Publishers
//! and timed viewers have a thread of their own, so that the crowd's work does not add to what they
//! measure; both threads are meant to share one core.

mod audience;
pub(crate) mod found;
pub(crate) mod link;
pub(crate) mod progress;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::card::{Card, Shape};
use crate::process::{self, OwnUsage, Usage};
use crate::publisher::{Habits, Publisher, Pushes};
use crate::report::{self, Own, Report};
use crate::rtmp_client::PUBLISH_TIMEOUT;
use crate::scenario::{Protocol, Scenario};
use crate::stats::{Tally, Window};
use crate::{limits, net};
use found::{Found, FoundRow};
use progress::{Now, Progress};

/// The test card.
pub(crate) const CARD: &[u8] = include_bytes!("../../crates/node/assets/testcard.flv");
/// A home fixes its tracks one second after the first media; a little more, and rooms are there.
pub(crate) const SETTLE: Duration = Duration::from_secs(2);
/// Time for viewers and publishers to leave.
pub(crate) const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which the crowd's thread pauses before it waits for its sockets. What came meanwhile is taken together
/// and caused no wake-up: on loopback the sender's CPU pays for waking a reader, over a network it does not.
const GATHER: Duration = Duration::from_micros(500);
pub(crate) const FLV_PATH: &str = "/{app}/{name}.flv";
pub(crate) const HLS_PATH: &str = "/{app}/{name}.m3u8";

/// Runs `scenario` to its end.
///
/// # Errors
/// When it cannot be begun: a name that does not resolve, a process that is not there, a push that is
/// refused, too few open files. What goes wrong later is in the report.
pub fn run(scenario: &Scenario, show: Show) -> Result<Report> {
    Ok(found::report(scenario, &[part(scenario, show, &Cue::Alone)?]))
}

/// Runs `scenario`, all of it or a share, and waits for the rest of the team where `cue` says so.
///
/// # Errors
/// As [`run`].
pub(crate) fn part(scenario: &Scenario, show: Show, cue: &Cue) -> Result<Found> {
    let reports = u64::from(scenario.options.qoe && !scenario.options.http2);
    let viewers: u64 =
        scenario.viewers.iter().map(|(p, n)| (sockets(*p) + reports) * u64::from(*n)).sum();
    limits::allow_sockets(viewers + u64::from(scenario.publishers))?;
    let crowd = Builder::new_current_thread().enable_all().on_thread_park(look_away).build()?;
    let timed = Builder::new_current_thread().enable_all().build()?;
    let crowd_handle = crowd.handle().clone();
    let stop = CancellationToken::new();
    let crowd_stop = stop.clone();
    let crowd_thread = thread::Builder::new().name("crowd".into()).spawn(move || {
        crowd.block_on(crowd_stop.cancelled());
        crowd.shutdown_timeout(LEAVE_TIMEOUT);
    })?;
    let run = Run { scenario, stop: stop.clone(), crowd: crowd_handle, show, cue };
    let found = timed.block_on(run.go());
    stop.cancel();
    let _ = crowd_thread.join();
    found
}

#[expect(clippy::disallowed_methods, reason = "the thread is to do nothing at all")]
pub(crate) fn look_away() {
    thread::sleep(GATHER);
}

/// Publishes what `scenario` says for as long as `work` takes; it is called once a viewer's window is full.
///
/// # Errors
/// When a push is refused, and as `work` says.
pub(crate) fn while_publishing<T>(
    scenario: &Scenario,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let timed = Builder::new_current_thread().enable_all().build()?;
    let stop = CancellationToken::new();
    let publishing = stop.clone();
    let (begin, began) = std::sync::mpsc::sync_channel(1);
    thread::scope(|scope| {
        scope.spawn(move || {
            timed.block_on(async {
                let run = Run {
                    scenario,
                    stop: publishing,
                    crowd: timed.handle().clone(),
                    show: Show::Nothing,
                    cue: &Cue::Alone,
                };
                let publishers = run.publish(&Arc::default(), &Arc::default()).await;
                let publishers = match publishers {
                    Ok(publishers) => publishers,
                    Err(error) => return drop(begin.send(Err(error))),
                };
                sleep(scenario.warmup).await;
                let _ = begin.send(Ok(()));
                run.stop.cancelled().await;
                leave(publishers).await;
            });
        });
        let _stop = stop.drop_guard();
        began.recv().context("the publisher's thread ended")??;
        work()
    })
}

/// Sockets a viewer may have open at once.
fn sockets(protocol: Protocol) -> u64 {
    if protocol == Protocol::LlHls { 2 } else { 1 }
}

/// Forms of progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Show {
    /// Not at all.
    Nothing,
    /// Lines for people, on stderr.
    Lines,
    /// The same, and a JSON line a second on stdout.
    Json,
}

/// Begin of a run.
#[derive(Debug)]
pub(crate) enum Cue {
    /// At once: there is no team.
    Alone,
    /// With the rest of the team.
    Team(link::Member),
}

impl Cue {
    /// The publishers are live: waits until viewers may come.
    async fn ready(&self) -> Result<()> {
        match self {
            Self::Alone => Ok(()),
            Self::Team(member) => member.ready().await,
        }
    }

    /// Measuring is over: waits until publishers may leave.
    async fn measured(&self) -> Result<()> {
        match self {
            Self::Alone => Ok(()),
            Self::Team(member) => member.measured().await,
        }
    }

    fn tell(&self, show: Show, now: Now<'_>) {
        match self {
            Self::Alone => now.show(show),
            Self::Team(member) => member.tell(now),
        }
    }
}

struct Run<'a> {
    scenario: &'a Scenario,
    stop: CancellationToken,
    crowd: tokio::runtime::Handle,
    show: Show,
    cue: &'a Cue,
}

/// Readings at one end of the window.
struct Reading {
    at: Instant,
    bytes: Vec<u64>,
    server: Vec<Usage>,
    own: OwnUsage,
    idle_s: BTreeMap<usize, f64>,
}

impl Run<'_> {
    async fn go(self) -> Result<Found> {
        let scenario = self.scenario;
        let window = Arc::new(Window::default());
        let pushes = Arc::new(Pushes::default());
        self.usages()?;
        let publishers = self.publish(&pushes, &window).await?;
        // Memory of the server with its rooms and without their viewers.
        let first = self.usages()?;
        self.cue.ready().await?;
        let tallies: Vec<_> = scenario
            .viewers
            .iter()
            .map(|(protocol, count)| Arc::new(Tally::new(*protocol, *count, Arc::clone(&window))))
            .collect();
        let begin = Instant::now();
        let viewers = self.watch(&tallies, begin).await?;
        let opens = begin + scenario.ramp + scenario.warmup;
        let mut progress = Progress::new(&self, &tallies, &pushes, begin);
        progress.until(opens, "arriving").await;
        window.open();
        let before = self.read(&tallies)?;
        progress.until(before.at + scenario.measure, "measuring").await;
        let samples = progress.samples;
        let after = self.read(&tallies)?;
        window.close();
        let live = pushes.live.load(Relaxed);
        self.cue.measured().await?;
        self.stop.cancel();
        leave(publishers).await;
        leave(viewers).await;
        let ends = before.bytes.iter().zip(&after.bytes);
        let row = |(tally, (before, after)): (&Arc<Tally>, (&u64, &u64))| FoundRow {
            protocol: tally.protocol,
            viewers: tally.wanted,
            bytes: after - before,
            counted: tally.counted(),
        };
        let wall = after.at - before.at;
        let busy = |(core, idle_s): (&usize, &f64)| {
            Some((*core, 1.0 - (idle_s - before.idle_s.get(core)?) / wall.as_secs_f64()))
        };
        Ok(Found {
            rows: tallies.iter().zip(ends).map(row).collect(),
            window_s: wall.as_secs_f64(),
            servers: report::servers(&scenario.options.pid, &first, &before.server, &after.server),
            own: Own::between(before.own, after.own, wall),
            cores_busy: after.idle_s.iter().filter_map(busy).collect(),
            pushes: (live, pushes.lost.load(Relaxed)),
            late: pushes.late.recorded(),
            samples,
            measured_s: ((before.at - begin).as_secs_f64(), (after.at - begin).as_secs_f64()),
        })
    }

    /// Starts the publishers and waits until all are live.
    async fn publish(&self, pushes: &Arc<Pushes>, window: &Arc<Window>) -> Result<JoinSet<()>> {
        let mut set = JoinSet::new();
        let Some(rtmp) = &self.scenario.rtmp else { return Ok(set) };
        let to = net::resolve(rtmp).await?;
        let options = &self.scenario.options;
        let read;
        let flv = match &options.card {
            Some(path) => {
                read = std::fs::read(path).with_context(|| path.display().to_string())?;
                &read[..]
            }
            None => CARD,
        };
        let shape =
            Shape { bits_per_second: options.bitrate.map(|kbit| kbit * 1000), gop: options.gop };
        let card = Arc::new(Card::read(flv, shape).context("the card")?);
        let seconds = |value: Option<f64>| Duration::from_secs_f64(value.unwrap_or(0.0).max(0.0));
        let habits = Habits {
            phase: Duration::ZERO,
            jitter: Duration::from_millis(options.jitter.unwrap_or(0)),
            flap_every: seconds(options.flap_every),
            flap_gap: seconds(options.flap_gap),
        };
        for (index, room) in (0..self.scenario.publishers).zip(&self.scenario.rooms) {
            let phase = if options.stagger { card.phase(index) } else { Duration::ZERO };
            let publisher = Publisher {
                to,
                source: net::source(to, index),
                app: room.app.clone(),
                key: room.path("{name}", options.publish_query.as_deref().unwrap_or("")),
                card: Arc::clone(&card),
                habits: Habits { phase, ..habits },
                pushes: Arc::clone(pushes),
                window: Arc::clone(window),
            };
            set.spawn(publisher.run(self.stop.clone()));
        }
        let wanted = u64::from(self.scenario.publishers);
        let all_live = async {
            while pushes.live.load(Relaxed) < wanted {
                sleep(Duration::from_millis(20)).await;
            }
        };
        // A full node refuses the rest, and the result is reported as partial.
        let _ = timeout(PUBLISH_TIMEOUT, all_live).await;
        let live = pushes.live.load(Relaxed);
        ensure!(
            live >= wanted.min(1),
            "only {live} of {wanted} publishers were accepted at {rtmp}"
        );
        sleep(SETTLE).await;
        Ok(set)
    }

    fn read(&self, tallies: &[Arc<Tally>]) -> Result<Reading> {
        Ok(Reading {
            at: Instant::now(),
            bytes: tallies.iter().map(|t| t.bytes().iter().sum()).collect(),
            server: self.usages()?,
            own: process::own_usage(),
            idle_s: process::idle_times(),
        })
    }

    fn usages(&self) -> Result<Vec<Usage>> {
        self.scenario.options.pid.iter().map(|pid| process::usage(*pid)).collect()
    }
}

/// Waits for tasks that have been told to end.
async fn leave(mut tasks: JoinSet<()>) {
    let all = async { while tasks.join_next().await.is_some() {} };
    if timeout(LEAVE_TIMEOUT, all).await.is_err() {
        tasks.abort_all();
    }
}
