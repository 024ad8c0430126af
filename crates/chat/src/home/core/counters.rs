//! Named counters at the home: batches changes for the ledger, which decides them, and reports values to the edges.
//!
//! One batch of a room is on its way at a time, so values come back in their order.

use std::collections::VecDeque;

use wire::events::{Adder, Addition, Counter, CounterChange, CounterResults, Id, MAX_BATCH};
use wire::room::relay::{FromHome, MessageContent, Verdict};
use wire::room::text::is_identifier;
use wire::room::{Code, Role};

use super::review::AuthoredMessage;
use super::{API, Core, EdgeId, LedgerError, Now, Output, refused};
use crate::edge::GUEST_MARK;

/// Batches that wait for the ledger; beyond, changes are answered `unavailable`.
const MAX_BATCHES: usize = 32;
/// Pause before counters are read again: after a failure, and once for the last changes of an earlier home.
const READ_AGAIN_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct NamedCounters {
    /// None until the ledger has answered.
    values: Option<Vec<Counter>>,
    is_news: bool,
    /// The first one is on its way.
    batches: VecDeque<Batch>,
    next_read_ms: Option<u64>,
}

#[derive(Debug)]
struct Batch {
    change: CounterChange,
    waiters: Vec<(EdgeId, u64)>,
}

impl NamedCounters {
    /// The values, once they are known.
    pub(super) fn report(&self) -> Option<FromHome> {
        self.values.clone().map(FromHome::NamedCounters)
    }

    pub(super) fn poll(&mut self, now: Now, out: &mut Vec<Output>) {
        if self.next_read_ms.take_if(|at| *at <= now.ms).is_some() {
            self.read(out);
        }
        if let Some(values) = &mut self.values {
            self.is_news |= values.extract_if(.., |c| c.until_unix_ms <= now.unix_ms).count() > 0;
        }
        if std::mem::take(&mut self.is_news) {
            out.extend(self.report().map(Output::All));
        }
    }

    /// Has the values read again: some may have seemed to end.
    pub(super) fn read_again(&mut self, now: Now) {
        if self.values.is_some() {
            self.next_read_ms = Some(now.ms);
        }
    }

    fn read(&mut self, out: &mut Vec<Output>) {
        self.enqueue(Batch { change: CounterChange::Add(Vec::new()), waiters: Vec::new() }, out);
    }

    /// False if too much waits.
    fn enqueue(&mut self, mut new: Batch, out: &mut Vec<Output>) -> bool {
        if self.batches.len() > 1
            && let Some(Batch { change: CounterChange::Add(all), waiters }) =
                self.batches.back_mut()
            && let CounterChange::Add(additions) = &mut new.change
            && all.len() < MAX_BATCH
        {
            all.append(additions);
            waiters.append(&mut new.waiters);
            return true;
        }
        match self.batches.len() {
            0 => out.push(Output::Counters(new.change.clone())),
            MAX_BATCHES.. => return false,
            _ => {}
        }
        self.batches.push_back(new);
        true
    }
}

impl Core {
    /// Asks the ledger for the room's counters.
    pub(crate) fn read_counters(&mut self, out: &mut Vec<Output>) {
        self.counters.read(out);
    }

    /// Takes a change of a counter. None: it is answered after the ledger.
    pub(super) fn change_counter(
        &mut self,
        now: Now,
        edge: EdgeId,
        message: AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Option<Verdict> {
        let AuthoredMessage { user, message, .. } = message;
        // Muted members may vote.
        let banned =
            self.sanctioned(now, &user, &message).filter(|v| v.code() == Some(Code::Forbidden));
        if banned.is_some() {
            return banned;
        }
        let by = match edge {
            API => Adder::Api,
            _ if user.r() == Role::Guest || user.id.starts_with(GUEST_MARK) => Adder::Guests,
            _ => Adder::Members,
        };
        let change = match (message.content, Id::new(user.id), Id::new(message.cid)) {
            (MessageContent::SetCounter { name, rules }, ..) => CounterChange::Set { name, rules },
            (MessageContent::UpdateCounter(update), ..) => CounterChange::Update(update),
            (MessageContent::Count { name, option, amount }, Ok(user), Ok(client_id))
                if is_identifier(&name) && (option.is_empty() || is_identifier(&option)) =>
            {
                CounterChange::Add(vec![Addition { name, user, client_id, by, option, amount }])
            }
            _ => {
                return Some(Verdict::invalid(Code::BadRequest, "c, k or opt is not a valid name"));
            }
        };
        let is_taken =
            self.counters.enqueue(Batch { change, waiters: vec![(edge, message.request)] }, out);
        (!is_taken).then(|| refused(Code::Unavailable, Some(1000)))
    }

    /// Takes the ledger's answer to the first batch.
    pub(crate) fn counted(
        &mut self,
        now: Now,
        result: Result<CounterResults, LedgerError>,
        out: &mut Vec<Output>,
    ) {
        let Some(Batch { mut waiters, .. }) = self.counters.batches.pop_front() else { return };
        if result.is_err() || self.counters.values.is_none() {
            self.counters.next_read_ms = Some(now.ms + READ_AGAIN_MS);
        }
        match result {
            Ok(CounterResults { results, counters }) => {
                self.counters.is_news |= self.counters.values.as_ref() != Some(&counters);
                self.counters.values = Some(counters);
                for (waiter, result) in waiters.into_iter().zip(results) {
                    let verdict = match result {
                        Ok(value) => Verdict::Counted { value },
                        Err(refusal) => Verdict::invalid(refusal.code, refusal.why),
                    };
                    self.answer_all(vec![waiter], verdict, out);
                }
            }
            Err(LedgerError::Refused(why)) => {
                self.answer_all(waiters, Verdict::invalid(Code::BadRequest, why), out);
            }
            Err(_) => {
                waiters.extend(self.counters.batches.drain(..).flat_map(|batch| batch.waiters));
                self.answer_all(waiters, refused(Code::Unavailable, Some(1000)), out);
            }
        }
        out.extend(self.counters.batches.front().map(|next| Output::Counters(next.change.clone())));
    }
}
