//! Asks for one document over and over: what a server's requests cost it.
//!
//! In: a path, a number of connections and a process to watch. Out: requests, bytes, the server's
//! CPU-seconds and the times of a closed loop, each connection asking as soon as it has been answered.
//! Of an answer the head is read; the body is counted without being copied.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures_util::TryFutureExt as _;
use hdrhistogram::Histogram;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, timeout};
use transport::socket::Transport;

use crate::dial::{Dialer, Target};
use crate::http::Client;
use crate::process;
use crate::report::{MAX_BUSY, Quantiles};
use crate::{limits, net};

/// The request, its target and its form.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    /// The server.
    pub(crate) to: Target,
    /// Use of connections.
    pub(crate) pattern: Pattern,
    /// The document.
    pub(crate) path: String,
    /// Connections, one request at a time on each.
    pub(crate) connections: u32,
    /// Before measuring.
    pub(crate) warmup: Duration,
    /// While measuring.
    pub(crate) measure: Duration,
    /// The server's process.
    pub(crate) pid: u32,
}

/// Uses of connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// Each is kept for all its requests.
    Kept,
    /// Each request has a new one.
    Handshakes {
        /// Whether it resumes the TLS session of the one before.
        resumed: bool,
    },
    /// Each makes one request and stays open. A quarter do so during the warm-up, which keeps the server's fixed
    /// costs out of the measurement.
    Once,
}

/// Result of the requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct Answered {
    /// Requests answered in full.
    pub(crate) requests: u64,
    /// Bytes of bodies.
    pub(crate) bytes: u64,
    /// The server's CPU-seconds.
    pub(crate) cpu_s: f64,
    /// Growth of its resident memory in bytes.
    pub(crate) grown: f64,
    /// From a request to its last byte.
    pub(crate) times: Option<Quantiles>,
    /// Reasons why the figures cannot be believed.
    pub(crate) problems: Vec<String>,
}

/// The answer to any request takes no longer, or the run has failed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Turns into which the time of a server is divided.
const TURNS: u32 = 20;
/// Bytes of an answer that are looked at: heads are shorter.
const LOOK_BYTES: usize = 2 * 1024;

/// Asks the servers in short turns, each for its time, so that a machine whose speed varies treats them alike.
///
/// # Errors
/// When an answer is not a 200 with a length, or a server is not there.
pub(crate) fn ask<const N: usize>(loads: [Load; N]) -> Result<[Answered; N]> {
    limits::allow_sockets(loads.iter().map(|load| u64::from(load.connections)).sum())?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let mut servers = loads.map(Server::start);
        for server in &servers {
            server.warm_up().await?;
        }
        while servers.iter().any(|server| server.measured < server.load.measure) {
            for server in &mut servers {
                server.take_turn().await?;
            }
        }
        Ok(servers.map(Server::finish))
    })
}

/// Fetches one document.
pub(crate) fn get(from: &Target, path: &str) -> Result<bytes::Bytes> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(Client::new(&Dialer::new(from, 0)).get(path)).with_context(|| path.to_owned())
}

/// State that all connections to a server share.
#[derive(Default)]
struct Counts {
    requests: Cell<u64>,
    bytes: Cell<u64>,
    times: RefCell<Option<Histogram<u64>>>,
    failed: RefCell<Option<anyhow::Error>>,
    /// Whether requests may begin.
    has_turn: Cell<bool>,
    turn_begins: Notify,
    /// Requests that have begun and not ended.
    open: Cell<u32>,
}

/// A server under load, and the sums of its turns.
struct Server {
    load: Load,
    counts: Rc<Counts>,
    answered: Answered,
    measured: Duration,
    /// Time for which the load generator waited for its core.
    waited: Duration,
}

impl Server {
    fn start(load: Load) -> Self {
        let counts = Rc::new(Counts::default());
        for number in 0..load.connections {
            let (load, counts) = (load.clone(), Rc::clone(&counts));
            tokio::task::spawn_local(async move {
                if let Err(error) = client(number, &load, &counts).await {
                    counts.failed.borrow_mut().get_or_insert(error);
                }
            });
        }
        let answered = Answered::default();
        Self { load, counts, answered, measured: Duration::ZERO, waited: Duration::ZERO }
    }

    async fn warm_up(&self) -> Result<()> {
        self.ask_for(self.load.warmup).await?;
        self.counts.requests.set(0);
        self.counts.bytes.set(0);
        self.counts.times.replace(Some(Histogram::new_with_bounds(1, 60_000_000, 3)?));
        Ok(())
    }

    async fn take_turn(&mut self) -> Result<()> {
        let (began, own) = (Instant::now(), process::own_usage());
        let before = process::usage(self.load.pid)?;
        self.ask_for(self.load.measure / TURNS).await?;
        let after = process::usage(self.load.pid)?;
        self.answered.cpu_s += after.cpu.saturating_sub(before.cpu).as_secs_f64();
        self.answered.grown += after.rss as f64 - before.rss as f64;
        self.waited += process::own_usage().waited.saturating_sub(own.waited);
        self.measured += began.elapsed();
        Ok(())
    }

    /// Lets requests begin for `time`, and waits for their answers.
    async fn ask_for(&self, time: Duration) -> Result<()> {
        self.counts.has_turn.set(true);
        self.counts.turn_begins.notify_waiters();
        sleep(time).await;
        self.counts.has_turn.set(false);
        while self.counts.open.get() > 0 {
            sleep(Duration::from_millis(1)).await;
        }
        self.counts.failed.take().map_or(Ok(()), |error| Err(error.context(self.load.path.clone())))
    }

    fn finish(self) -> Answered {
        let (requests, bytes) = (self.counts.requests.get(), self.counts.bytes.get());
        let times = self.counts.times.borrow().as_ref().and_then(Quantiles::of);
        let mut problems = Vec::new();
        if requests == 0 {
            problems.push("partial: no request was answered".to_owned());
        }
        // A closed loop asks no faster than it can: a busy core costs requests, not truth, as long as the
        // server's own CPU is what is counted. A core taken away by something else is another matter.
        let waited = self.waited.div_duration_f64(self.measured);
        if waited > 1.0 - MAX_BUSY {
            let percent = waited * 100.0;
            problems
                .push(format!("invalid: the load generator waited {percent:.0} % for its core"));
        }
        Answered { requests, bytes, times, problems, ..self.answered }
    }
}

async fn client(number: u32, load: &Load, counts: &Counts) -> Result<()> {
    let mut dialer = Dialer::new(&load.to, number);
    match load.pattern {
        Pattern::Kept if !load.to.http2 => {
            // Spares the load generator the work of a full client.
            let mut socket = dialer.http1().await?;
            let request =
                format!("GET {} HTTP/1.1\r\nHost: {}\r\n\r\n", load.path, load.to.authority);
            let mut look = vec![0; LOOK_BYTES];
            loop {
                counts
                    .time(async {
                        socket.write_all(request.as_bytes()).await?;
                        answer(&mut socket, &mut look).await
                    })
                    .await?;
            }
        }
        Pattern::Kept => loop {
            counts.time(Client::new(&dialer).count(&load.path).err_into()).await?;
        },
        Pattern::Handshakes { resumed } => {
            Client::new(&dialer).count(&load.path).await?;
            loop {
                if !resumed {
                    dialer = Dialer::new(&load.to, number);
                }
                counts.time(Client::new(&dialer).count(&load.path).err_into()).await?;
                ensure!(dialer.has_resumed() == resumed, "the server did not resume a TLS session");
            }
        }
        Pattern::Once => {
            let (start, span) = match number % 4 {
                0 => (Duration::ZERO, load.warmup),
                _ => (load.warmup, load.measure),
            };
            // The last third of each phase lets the server settle.
            sleep(start + span * 2 * (number + 1) / (3 * load.connections)).await;
            let mut client = Client::new(&dialer);
            counts.time(client.count(&load.path).err_into()).await?;
            std::future::pending().await
        }
    }
}

impl Counts {
    /// Makes a request in the server's turn and counts it. It yields the length of its answer's body.
    async fn time(&self, request: impl Future<Output = Result<usize>>) -> Result<()> {
        while !self.has_turn.get() {
            self.turn_begins.notified().await;
        }
        let asked = Instant::now();
        self.open.update(|open| open + 1);
        let body = timeout(ANSWER_TIMEOUT, request).await;
        self.open.update(|open| open - 1);
        let body = body.context("no answer in time")??;
        self.requests.set(self.requests.get() + 1);
        self.bytes.set(self.bytes.get() + body as u64);
        if let Some(times) = self.times.borrow_mut().as_mut() {
            times.saturating_record(asked.elapsed().as_micros() as u64);
        }
        Ok(())
    }
}

/// Takes one answer; returns the length of its body.
async fn answer(socket: &mut Transport, look: &mut [u8]) -> Result<usize> {
    let mut count = 0;
    let (head, body) = loop {
        let got = socket.read(&mut look[count..]).await?;
        ensure!(got > 0, "closed early");
        count += got;
        match length(&look[..count])? {
            Some(length) => break length,
            None => ensure!(count < look.len(), "a head too long"),
        }
    };
    while count < head + body {
        let got = net::skip(socket, head + body - count).await?;
        ensure!(got > 0, "closed early");
        count += got;
    }
    ensure!(count == head + body, "bytes behind an answer");
    Ok(body)
}

/// Lengths of the head and the body, once the head is whole.
fn length(bytes: &[u8]) -> Result<Option<(usize, usize)>> {
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(head) = response.parse(bytes)? else { return Ok(None) };
    ensure!(response.code == Some(200), "HTTP {}", response.code.unwrap_or_default());
    let body = response.headers.iter().find(|h| h.name.eq_ignore_ascii_case("content-length"));
    let Some(body) = body else { bail!("no Content-Length") };
    Ok(Some((head, std::str::from_utf8(body.value)?.trim().parse()?)))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpListener};

    use super::*;

    /// Answers every request of one connection with what `answer` says.
    fn server(answer: impl Fn(u32) -> String + Send + 'static) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut peer, _) = listener.accept().unwrap();
            let mut buffer = [0; 1024];
            for number in 0.. {
                let Ok(1..) = peer.read(&mut buffer) else { return };
                if peer.write_all(answer(number).as_bytes()).is_err() {
                    return;
                }
            }
        });
        to
    }

    fn load(to: SocketAddr) -> Load {
        let pid = std::process::id();
        let (warmup, measure) = (Duration::from_millis(20), Duration::from_millis(50));
        Load {
            to: to.into(),
            pattern: Pattern::Kept,
            path: "/x".into(),
            connections: 1,
            warmup,
            measure,
            pid,
        }
    }

    #[test]
    fn answers_are_counted_by_their_bodies() {
        let to = server(|_| "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello".into());
        let [answered] = ask([load(to)]).unwrap();
        assert!(answered.requests > 0);
        assert_eq!(answered.bytes, answered.requests * 5);
        assert!(answered.times.unwrap().samples >= answered.requests);
    }

    #[test]
    fn servers_are_asked_in_turns() {
        let order = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
        let loads = ["a", "bb"].map(|body| {
            let order = order.clone();
            let to = server(move |_| {
                order.lock().unwrap().push(body);
                format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            });
            Load { measure: Duration::from_millis(500), ..load(to) }
        });
        let [first, second] = ask(loads).unwrap();
        assert_eq!((first.bytes, second.bytes), (first.requests, 2 * second.requests));
        let turns = order.lock().unwrap().chunk_by(PartialEq::eq).count() as u32;
        assert!((5..=2 * (TURNS + 1)).contains(&turns), "{turns} turns");
    }

    #[test]
    fn bad_response_fails_the_run() {
        let good = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        let to = server(move |number| match number {
            3 => "HTTP/1.1 503 No\r\nContent-Length: 5\r\n\r\nhello".into(),
            _ => good.into(),
        });
        assert!(format!("{:#}", ask([load(to)]).unwrap_err()).contains("503"));
    }
}
