//! Reads and writes of a room's task: records at the control plane, counters and history at the ledger.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, warn};
use wire::events::{ClientInfo, CounterChange, HistoryCursor, StoredMessages};
use wire::room::relay::Verdict;
use wire::room::{Code, Item};

use super::{Answered, EdgeId, LedgerError, NO_LEDGER_RETRY, Task, now};
use crate::home::ledger::EventKind;
use crate::home::likes::{StoredLikes, write_interval};
use crate::home::records::{self, Entry, Name};

/// Time for which inputs wait for the bans and keys of a room; later ones are refused until these are read.
const RECORDS_WAIT: Duration = Duration::from_secs(3);
/// Time for which a room waits for its counters and last messages; then it opens, and they follow.
const LEDGER_WAIT: Duration = Duration::from_millis(300);
/// Pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Interval between warnings about a state that cannot be read or stored.
const WARN_INTERVAL: Duration = Duration::from_secs(600);
/// Attempts to read the last messages.
const BACKLOG_ATTEMPTS: usize = 10;
/// Stored items among which the backlog is looked for.
const BACKLOG_ITEMS: u16 = 300;

const NO_LEDGER: LedgerError = LedgerError::Unavailable { retry_after: NO_LEDGER_RETRY };

impl Task {
    /// Reads what is stored of the room, before the first edge is let in.
    pub(super) async fn load(&mut self) {
        self.read_records();
        self.read_backlog();
        self.core.read_counters(&mut self.out);
        self.execute();
        let (since, mut wait) = (Instant::now(), RECORDS_WAIT);
        while let Ok(Some(answered)) = timeout_at(since + wait, self.commits.join_next()).await {
            let Ok(Some(answered)) = answered else { continue };
            if matches!(answered, Answered::Records(..)) {
                wait = LEDGER_WAIT;
            }
            self.answered(answered);
        }
        self.execute();
        self.core.restart_recovery(now(self.started));
    }

    pub(super) fn read_records(&mut self) {
        let (client, room, epoch) =
            (self.shared.cluster.clone(), self.id.clone(), self.room.epoch());
        self.commits.spawn(async move {
            let mut warned = None;
            loop {
                match records::read(&client, &room, epoch).await {
                    Ok((entries, likes)) => return Some(Answered::Records(entries, likes)),
                    Err(error) if is_warning_due(&mut warned) => {
                        warn!(%room, %error, "cannot read the room's state");
                    }
                    Err(error) => debug!(%room, %error, "room state not read yet"),
                }
                sleep(RETRY_PAUSE).await;
            }
        });
    }

    fn read_backlog(&mut self) {
        let (data, room) = (self.shared.data.clone(), self.id.clone());
        self.commits.spawn(async move {
            for _ in 0..BACKLOG_ATTEMPTS {
                match data.as_ref()?.history(room.clone(), None, BACKLOG_ITEMS).await {
                    Ok(page) => return Some(Answered::Backlog(page.items)),
                    Err(error) => debug!(%room, %error, "room history not read yet"),
                }
                sleep(RETRY_PAUSE).await;
            }
            None
        });
    }

    pub(super) fn check_history(&mut self, before: HistoryCursor) {
        let (data, room) = (self.shared.data.clone(), self.id.clone());
        self.commits.spawn(async move {
            let page = data?.history(room, Some(before), BACKLOG_ITEMS).await;
            Some(Answered::HistoryChecked(page.ok()))
        });
    }

    pub(super) fn warn_full(&mut self) {
        if is_warning_due(&mut self.warned_full) {
            warn!(room = %self.id, "room state is full, changes are not stored; see tidewater room records");
        }
    }

    pub(super) fn store(&mut self, name: Name, entry: Option<Entry>) {
        let (client, room, epoch) =
            (self.shared.cluster.clone(), self.id.clone(), self.room.epoch());
        self.commits.spawn(async move {
            Some(Answered::Written(records::write(&client, &room, epoch, &name, entry).await))
        });
    }

    /// Stores new likes from time to time, unless several edges carry them.
    pub(super) fn poll_likes(&mut self) {
        if self.edges.len() <= 1 && Instant::now() >= self.likes_due {
            self.store_likes();
        }
    }

    pub(super) fn store_likes(&mut self) {
        self.likes_due = Instant::now() + write_interval(self.shared.rooms.len());
        let likes = StoredLikes::new(self.room.generation(), self.core.likes());
        if likes.total() <= self.stored_likes.load(Ordering::Relaxed) || !self.core.knows_state() {
            return;
        }
        let (client, room) = (self.shared.cluster.clone(), self.id.clone());
        let stored = Arc::clone(&self.stored_likes);
        // It outlives this task, which a move ends.
        tokio::spawn(async move {
            if likes.write(&client, &room).await {
                stored.fetch_max(likes.total(), Ordering::Relaxed);
            }
        });
    }

    /// Stores an item of an earlier home. A store of an older release would keep it twice.
    pub(super) fn note_inherited(&self, item: Arc<Item>) {
        let facts = self.shared.cluster.facts();
        if facts.borrow().as_ref().is_some_and(|facts| facts.is_upgraded_to(base::Release::V0_3)) {
            let author = item.author().unwrap_or_default().to_owned();
            self.note(author, &ClientInfo::default(), EventKind::Message(item));
        }
    }

    pub(super) fn change_counters(&mut self, change: CounterChange) {
        let (data, room) = (self.shared.data.clone(), self.id.clone());
        self.commits.spawn(async move {
            Some(Answered::Counted(match data {
                Some(data) => data.counters(room, change).await,
                None => Err(NO_LEDGER),
            }))
        });
    }

    pub(super) fn read_page(
        &mut self,
        edge: EdgeId,
        request: u64,
        before: Option<HistoryCursor>,
        limit: u16,
    ) {
        let (data, room) = (self.shared.data.clone(), self.id.clone());
        self.commits.spawn(async move {
            let page = match data {
                Some(data) => data.history(room, before, limit).await,
                None => Err(NO_LEDGER),
            };
            let verdict = match page {
                Ok(StoredMessages { items, next }) => Verdict::History { items, next },
                Err(_) => Verdict::Refused { code: Code::Unavailable, retry_ms: Some(1000) },
            };
            Some(Answered::Request(edge, request, verdict))
        });
    }
}

fn is_warning_due(last: &mut Option<Instant>) -> bool {
    let is_due = last.is_none_or(|last| last.elapsed() >= WARN_INTERVAL);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}
