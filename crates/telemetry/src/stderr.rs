//! Writes log lines to stderr from a thread of its own, so that a reader that stalls cannot stall media.
//!
//! The queue drops its oldest lines, because the last ones before an exit or a panic matter most.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use prometheus::IntCounter;

/// Bytes of lines that wait for the reader; beyond, the oldest are dropped and counted.
const MAX_BYTES: usize = 4 << 20;
/// Time for which a process that exits waits for the reader.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for which a panicking thread waits for its line: the process may abort next.
const PANIC_TIMEOUT: Duration = Duration::from_millis(100);

/// Lines that were dropped, or that stderr did not accept.
pub(crate) static DROPPED: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "Log lines dropped because stderr was not read in time or could not be written";
    IntCounter::new("tidewater_log_lines_dropped_total", help).expect("the name is valid")
});
static QUEUE: OnceLock<Queue> = OnceLock::new();

#[derive(Default)]
struct Queue {
    lines: Mutex<Lines>,
    filled: Condvar,
    emptied: Condvar,
}

#[derive(Default)]
struct Lines {
    waiting: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Lines dropped since the last warning.
    dropped: u64,
    /// The start of the write in progress.
    writing_since: Option<Instant>,
    /// Whether the last words of the process have been queued.
    is_closed: bool,
}

/// Takes one whole line with each write, as `tracing_subscriber` makes them.
pub(crate) struct Writer;

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match QUEUE.get() {
            Some(queue) => queue.push(line.to_vec(), false),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the thread, once.
pub(crate) fn start() -> io::Result<()> {
    if QUEUE.get().is_none() {
        std::thread::Builder::new().name("log".to_owned()).spawn(|| QUEUE.wait().run())?;
        QUEUE.get_or_init(Queue::default);
    }
    Ok(())
}

/// Prints `text` behind the waiting log lines, and discards later ones: supervisors and scripts take the last line for
/// the reason of an exit, and threads may still log. Blocks only in a process that does not log.
pub fn print_last(text: &str) {
    match QUEUE.get() {
        Some(queue) => queue.push(text.into(), true),
        // There is no other place to report the failure.
        None => drop(io::stderr().write_all(text.as_bytes())),
    }
}

/// Waits briefly until the lines are written. Call it before the process exits.
pub fn flush() {
    QUEUE.get().into_iter().for_each(|queue| queue.drain(EXIT_TIMEOUT));
}

/// The same after a panic, unless the reader is known to be stalled.
pub(crate) fn flush_panic() {
    let is_stalled = |queue: &&Queue| {
        queue.lines.lock().writing_since.is_some_and(|at| at.elapsed() > PANIC_TIMEOUT)
    };
    QUEUE
        .get()
        .filter(|queue| !is_stalled(queue))
        .into_iter()
        .for_each(|queue| queue.drain(PANIC_TIMEOUT));
}

impl Queue {
    fn push(&self, line: Vec<u8>, is_last: bool) {
        let mut lines = self.lines.lock();
        if lines.is_closed {
            return;
        }
        lines.is_closed = is_last;
        while lines.bytes + line.len() > MAX_BYTES
            && let Some(oldest) = lines.waiting.pop_front()
        {
            lines.bytes -= oldest.len();
            lines.dropped += 1;
            DROPPED.inc();
        }
        lines.bytes += line.len();
        lines.waiting.push_back(line);
        self.filled.notify_one();
    }

    fn run(&self) -> ! {
        loop {
            let (line, dropped) = self.next();
            if io::stderr().write_all(&line).is_err() {
                DROPPED.inc();
            } else if dropped > 0 {
                tracing::warn!(lines = dropped, "log lines dropped because stderr was not read");
            }
        }
    }

    /// Waits for a line. The last one of a backlog comes with the number of those that were dropped.
    fn next(&self) -> (Vec<u8>, u64) {
        let mut lines = self.lines.lock();
        loop {
            if let Some(line) = lines.waiting.pop_front() {
                lines.bytes -= line.len();
                lines.writing_since = Some(Instant::now());
                let dropped =
                    if lines.waiting.is_empty() { std::mem::take(&mut lines.dropped) } else { 0 };
                return (line, dropped);
            }
            lines.writing_since = None;
            self.emptied.notify_all();
            self.filled.wait(&mut lines);
        }
    }

    fn drain(&self, limit: Duration) {
        let is_busy =
            |lines: &mut Lines| !lines.waiting.is_empty() || lines.writing_since.is_some();
        self.emptied.wait_while_for(&mut self.lines.lock(), is_busy, limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_keeps_the_newest_lines() {
        let queue = Queue::default();
        (0..10).for_each(|number| queue.push(vec![number; MAX_BYTES / 4], false));
        let taken = [(); 4].map(|()| queue.next()).map(|(line, dropped)| (line[0], dropped));
        assert_eq!((taken, DROPPED.get()), ([(6, 0), (7, 0), (8, 0), (9, 6)], 6));
    }

    #[test]
    fn nothing_follows_the_last_line() {
        let queue = Queue::default();
        (0..3).for_each(|number| queue.push(vec![number], number == 1));
        assert_eq!(queue.lines.lock().waiting, [[0], [1]]);
    }
}
