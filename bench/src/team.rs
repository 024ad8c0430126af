//! Several processes that run one scenario: one leads, each has a core and a share of the crowd.
//!
//! In: a scenario, how many processes to start here, how many to wait for from elsewhere (`bench join`). Out: one
//! report, as if one process had run it all ([`crate::run::found`]). The leader only leads: it hands out shares,
//! lets all begin together once the team is complete and the publishers are live, adds up the results, and keeps
//! all running until the last has measured.
//!
//! They talk in JSON lines over TCP. Any client of the port is told the scenario, tokens included: it is for a
//! trusted network.

use std::io::BufReader;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::limits;
use crate::report::{Report, Sample};
use crate::run::found::{self, Found};
use crate::run::link::{Line, Member, Order, Word, hear};
use crate::run::progress::Now;
use crate::run::{self, Cue, Show};
use crate::scenario::{Options, Scenario};

/// Time limit for processes to arrive, and for their next message when it is due.
const PATIENCE: Duration = Duration::from_secs(60);
/// Processes in a team.
pub(crate) const MAX_PROCESSES: u32 = 256;
/// Lines of all members that wait to be read by the leader; over it members wait.
const MAX_UNREAD: usize = 1024;

/// Orders that wait at a member: there are three in a run.
const MAX_ORDERS: usize = 4;

/// Size of the team, and its meeting point.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Team {
    /// Started here.
    pub(crate) here: u32,
    /// Waited for from elsewhere.
    pub(crate) elsewhere: u32,
    /// Address of the leader.
    pub(crate) meet: SocketAddr,
    /// The core of the first one started here; the next has the next.
    pub(crate) core: Option<usize>,
}

/// Has `team` run what `options` say.
///
/// # Errors
/// When a process does not arrive, fails or falls silent.
pub(crate) fn lead(options: &Options, team: Team, show: Show) -> Result<Report> {
    let scenario = Scenario::new(options.clone())?;
    let count = team.here + team.elsewhere;
    ensure!((1..=MAX_PROCESSES).contains(&count), "{count} processes: 1 to {MAX_PROCESSES}");
    let listener = TcpListener::bind(team.meet).with_context(|| team.meet.to_string())?;
    let at = listener.local_addr()?;
    let own = std::env::current_exe()?;
    let start = |_| {
        let child = Command::new(&own).args(["join", &at.to_string()]).stdin(Stdio::null()).spawn();
        child.map(Started).context("cannot start a process")
    };
    // The first ones to come are ours, so that shares with publishers and pids are run here.
    let _started = (0..team.here).map(start).collect::<Result<Vec<_>>>()?;
    let (heard, words) = mpsc::sync_channel(MAX_UNREAD);
    let mut members = Vec::new();
    for index in 0..count {
        if index == team.here {
            eprintln!("waiting for {} more: bench join {at}", team.elsewhere);
        }
        let member = accept(&listener, index < team.here)?;
        let core = team.core.filter(|_| index < team.here).map(|core| core + index as usize);
        let share = Box::new(options.share(index, count));
        listen(&member, index, heard.clone())?;
        members.push(Line(member));
        members[index as usize].say(&Order::Share { options: share, core })?;
    }
    let mut leader = Leader { members, words, latest: Vec::new(), show };
    leader.wait_for_all(&Word::Ready)?;
    leader.tell_all(&Order::Begin)?;
    leader.wait_for_all(&Word::Measured)?;
    leader.tell_all(&Order::Leave)?;
    let parts = leader.gather()?;
    Ok(found::report(&scenario, &parts))
}

/// A process that is ended with the run, should it not end by itself.
struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        let until = Instant::now() + run::LEAVE_TIMEOUT;
        while Instant::now() < until {
            if !matches!(self.0.try_wait(), Ok(None)) {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(20));
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The next member; for those from elsewhere there is no hurry.
fn accept(listener: &TcpListener, soon: bool) -> Result<TcpStream> {
    let until = Instant::now() + PATIENCE;
    listener.set_nonblocking(soon)?;
    loop {
        match listener.accept() {
            Ok((member, _)) => {
                member.set_nonblocking(false)?;
                member.set_nodelay(true)?;
                return Ok(member);
            }
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                ensure!(Instant::now() < until, "a process did not come");
                std::thread::park_timeout(Duration::from_millis(10));
            }
            Err(error) => return Err(error).context("cannot accept members"),
        }
    }
}

/// Passes on what `member` says, until it falls silent.
fn listen(member: &TcpStream, index: u32, heard: SyncSender<(u32, Word)>) -> Result<()> {
    let mut reader = BufReader::new(member.try_clone()?);
    std::thread::Builder::new().name(format!("member-{index}")).spawn(move || {
        loop {
            let word = hear(&mut reader).unwrap_or_else(|error| Word::Failed(format!("{error:#}")));
            let last = matches!(word, Word::Found(_) | Word::Failed(_));
            if heard.send((index, word)).is_err() || last {
                return;
            }
        }
    })?;
    Ok(())
}

struct Leader {
    members: Vec<Line>,
    words: Receiver<(u32, Word)>,
    /// Last sample of each.
    latest: Vec<(u32, Sample)>,
    show: Show,
}

impl Leader {
    fn tell_all(&mut self, order: &Order) -> Result<()> {
        self.members.iter_mut().try_for_each(|member| member.say(order))
    }

    fn wait_for_all(&mut self, awaited: &Word) -> Result<()> {
        let mut missing = self.members.len();
        while missing > 0 {
            let (_, word) = self.next()?;
            missing -=
                usize::from(std::mem::discriminant(&word) == std::mem::discriminant(awaited));
        }
        Ok(())
    }

    fn gather(&mut self) -> Result<Vec<Found>> {
        let mut parts = Vec::new();
        while parts.len() < self.members.len() {
            if let (index, Word::Found(part)) = self.next()? {
                parts.push((index, *part));
            }
        }
        parts.sort_by_key(|(index, _)| *index);
        Ok(parts.into_iter().map(|(_, part)| part).collect())
    }

    /// The next thing said that is more than progress, which is shown.
    fn next(&mut self) -> Result<(u32, Word)> {
        loop {
            let (index, word) = self.words.recv_timeout(PATIENCE).context("all are silent")?;
            match word {
                Word::Failed(why) => bail!("process {index}: {why}"),
                Word::Now { phase, left_s, second, sample } => {
                    self.latest.retain(|(of, _)| *of != index);
                    self.latest.push((index, sample));
                    if index == 0 {
                        let others = self.latest.iter().filter(|(of, _)| *of != 0);
                        let mut sum = sample;
                        others.for_each(|(_, sample)| sum += *sample);
                        Now { phase: &phase, left_s, second, sample: sum }.show(self.show);
                    }
                }
                word => return Ok((index, word)),
            }
        }
    }
}

/// Runs a share of what the leader at `leader` leads.
///
/// # Errors
/// When there is no leader, or the share cannot be run; the leader hears of it.
pub(crate) fn join(leader: SocketAddr) -> Result<()> {
    let stream = TcpStream::connect(leader).with_context(|| format!("no leader at {leader}"))?;
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream.try_clone()?);
    let Order::Share { options, core } = hear(&mut reader)? else { bail!("no share was given") };
    let (heard, orders) = tokio::sync::mpsc::channel(MAX_ORDERS);
    std::thread::Builder::new().name("leader".into()).spawn(move || {
        while let Ok(order) = hear::<Order>(&mut reader) {
            if heard.blocking_send(order).is_err() {
                return;
            }
        }
    })?;
    let line = Mutex::new(Line(stream.try_clone()?));
    let cue = Cue::Team(Member { line, orders: orders.into() });
    let found = core.map_or(Ok(()), limits::pin).and_then(|()| {
        let scenario = Scenario::share(*options)?;
        run::part(&scenario, Show::Nothing, &cue)
    });
    let word = match found {
        Ok(found) => Word::Found(Box::new(found)),
        Err(error) => Word::Failed(format!("{error:#}")),
    };
    Line(stream).say(&word)
}
