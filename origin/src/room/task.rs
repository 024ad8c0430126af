//! The loop of a room: waits for an input, applies it synchronously, publishes the result.
//!
//! In: commands of the room's handle, messages of its push, time. Out: answers to pushes, facts and events.

mod standby;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Refusal;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::info;
use wire::Epoch;

use self::standby::{Encoder, Pair};
use super::core::{Core, Decision};
use super::lifecycle_events::LifecycleEvents;
use super::{Answer, Authority, Command, Facts, Metrics, Room, elapsed_ms, life, metrics};
use crate::ingest::IngestMessage;
use crate::ingest::{self, Pushed};

/// Messages taken from a publisher before other inputs are looked at again.
const MESSAGES_PER_TURN: usize = 64;

/// The room's one loop.
pub(super) struct Task {
    core: Core,
    epoch: Epoch,
    authority: Arc<Authority>,
    pauses: watch::Receiver<u64>,
    confirmed: Arc<AtomicU64>,
    metrics: Arc<Metrics>,
    inbox: mpsc::Receiver<Command>,
    /// The push that has the room.
    incumbent: Option<(life::PublishId, Encoder)>,
    pair: Pair,
    /// Pushes that contend for it.
    waiting: Vec<Waiting>,
    facts: watch::Sender<Facts>,
    closed: CancellationToken,
    started: Instant,
    lifecycle_events: LifecycleEvents,
    _counted: metrics::Gauged,
}

/// Reasons why the task wakes.
enum Input {
    Command(Command),
    /// The incumbent's messages; none once it has ended.
    Messages,
    /// The same for one message of the standby.
    Standby(Option<IngestMessage>),
    /// Time has passed.
    Review,
}

struct Waiting {
    id: life::PublishId,
    pushed: Box<Pushed>,
    answer: Answer,
}

impl Task {
    pub(super) fn new(
        room: &Room,
        core: Core,
        inbox: mpsc::Receiver<Command>,
        facts: watch::Sender<Facts>,
        lifecycle_events: LifecycleEvents,
    ) -> Self {
        Self {
            core,
            epoch: room.epoch(),
            pauses: room.authority.watch(),
            authority: Arc::clone(&room.authority),
            confirmed: Arc::clone(&room.confirmed),
            metrics: Arc::clone(&room.metrics),
            inbox,
            incumbent: None,
            pair: Pair::default(),
            waiting: Vec::new(),
            facts,
            closed: room.closed().clone(),
            started: Instant::now(),
            lifecycle_events,
            _counted: room.metrics.room(),
        }
    }

    pub(super) async fn run(mut self) {
        // Also after a panic, so that the next push gets a new room.
        let _closes = self.closed.clone().drop_guard();
        let mut batch = Vec::with_capacity(MESSAGES_PER_TURN);
        let mut decisions = Vec::new();
        // Postponing a timer is much cheaper than registering one.
        let mut timer = pin!(sleep_until(self.started));
        while !self.core.is_closed() {
            if !self.authority.is_confirmed(&self.confirmed) {
                self.confirm(&mut decisions).await;
                continue;
            }
            let input = self.wait(&mut batch, timer.as_mut()).await;
            // Stopped and resumed in this wait, the room may have another home by now.
            if !self.authority.is_confirmed(&self.confirmed) && !matches!(input, Input::Command(_))
            {
                self.confirm(&mut decisions).await;
            }
            match input {
                _ if self.core.is_closed() => break,
                Input::Command(command) => self.command(command, &mut decisions),
                Input::Messages if batch.is_empty() => {
                    match self.incumbent.take().is_some_and(|it| it.1.pushed.intake.has_ended()) {
                        true => self.core.ended(self.now_ms(), &mut decisions),
                        false => self.core.left(self.now_ms(), &mut decisions),
                    }
                }
                Input::Messages => {
                    batch.drain(..).for_each(|message| self.message(message, &mut decisions));
                }
                Input::Standby(message) => self.standby_message(message),
                Input::Review => self.poll(&mut decisions),
            }
            self.decide_all(&mut decisions);
            self.review_pair(&mut decisions);
            self.forget_who_left();
            self.tell();
            let publisher =
                self.incumbent.as_ref().map(|(id, it)| (*id, it.pushed.publisher.source));
            self.lifecycle_events.see(publisher);
            self.lifecycle_events.follow(self.core.state());
            // The stream of a room that closes may go on at another home.
            if !self.core.is_closed() {
                self.lifecycle_events.report_health(&self.facts.borrow().warnings);
            }
        }
    }

    async fn wait(&mut self, batch: &mut Vec<IngestMessage>, mut timer: Pin<&mut Sleep>) -> Input {
        let deadline = self.core.deadline_ms().into_iter().chain(self.pair.deadline_ms()).min();
        let standby = async { Some(self.pair.standby.as_mut()?.pushed.intake.recv().await) };
        let deadline = deadline.map(|ms| self.started + Duration::from_millis(ms));
        if let Some(deadline) = deadline.filter(|at| *at != timer.deadline()) {
            timer.as_mut().reset(deadline);
        }
        tokio::select! {
            biased;
            _ = self.pauses.changed() => Input::Review,
            // Without a handle the room closes; the registry keeps one while it is wanted.
            command = self.inbox.recv() => Input::Command(command.unwrap_or(Command::Close)),
            () = messages(&mut self.incumbent, batch) => Input::Messages,
            Some(message) = standby => Input::Standby(message),
            () = timer, if deadline.is_some() => Input::Review,
        }
    }

    fn now_ms(&self) -> u64 {
        elapsed_ms(self.started)
    }

    fn poll(&mut self, decisions: &mut Vec<Decision>) {
        let now_ms = self.now_ms();
        if self.core.deadline_ms().is_none_or(|due_ms| now_ms < due_ms) {
            return;
        }
        let absence = self.core.absence(now_ms);
        // A revoked stream must not be continued without its publisher.
        if absence.is_some_and(|time| self.authority.has_revoked(self.core.room(), time)) {
            info!("room revoked; its stream ends");
            return self.core.stop(now_ms, decisions);
        }
        self.core.poll(now_ms, decisions);
    }

    /// This process was stopped for a while: the room may have another home.
    async fn confirm(&mut self, decisions: &mut Vec<Decision>) {
        let pauses = self.authority.settled().await;
        if self.authority.confirm(self.core.room(), self.epoch).await {
            self.confirmed.store(pauses, Ordering::Release);
        } else {
            self.fence(false, decisions);
        }
    }

    /// Another home has the room, or will have it.
    fn fence(&mut self, is_taking_over: bool, decisions: &mut Vec<Decision>) {
        info!("room has another home; given up here");
        self.metrics.fenced();
        self.pair.kick(&ingest::closing());
        self.core.fence(is_taking_over, decisions);
        if let Some((_, incumbent)) = self.incumbent.take() {
            incumbent.pushed.intake.kick(ingest::closing());
        }
    }

    fn command(&mut self, command: Command, decisions: &mut Vec<Decision>) {
        let now_ms = self.now_ms();
        match command {
            Command::Publish(pushed, answer) => self.offer(pushed, answer, decisions),
            Command::Pair(pairing) => self.pair.set(pairing),
            Command::Stop(reason) => {
                self.pair.kick(&reason);
                if let Some((_, incumbent)) = self.incumbent.take() {
                    incumbent.pushed.intake.kick(reason);
                }
                self.core.stop(now_ms, decisions);
            }
            Command::Hold(held) => self.core.hold(now_ms, held),
            Command::RetireThrough(last) => self.core.retire_through(last),
            Command::Transcoded(rendition, output) => self.core.transcoded(&rendition, output),
            Command::Fence { is_taking_over } => self.fence(is_taking_over, decisions),
            Command::Close => self.core.close(decisions),
        }
    }

    fn message(&mut self, message: IngestMessage, decisions: &mut Vec<Decision>) {
        let now_ms = self.now_ms();
        self.incumbent.iter_mut().for_each(|(_, active)| active.note(now_ms, &message, false));
        self.pass_on(message, decisions);
    }

    fn pass_on(&mut self, message: IngestMessage, decisions: &mut Vec<Decision>) {
        // The incumbent may have been refused by an earlier message of the same turn.
        if self.incumbent.is_none() {
            return;
        }
        if let Err(error) = self.core.message(self.now_ms(), message, decisions) {
            self.reject(&error, decisions);
        }
    }

    /// Ends a push whose media cannot be served.
    fn reject(&mut self, error: &media::Error, decisions: &mut Vec<Decision>) {
        if let Some((_, incumbent)) = self.incumbent.take() {
            let remedy = match error {
                media::Error::Unsupported { .. } => "; send H.264 video and AAC audio",
                _ => "",
            };
            let why = format!("this stream cannot be served: {error}{remedy}");
            incumbent.pushed.intake.kick(Refusal::bad_media(why));
        }
        self.core.left(self.now_ms(), decisions);
    }

    fn decide_all(&mut self, decisions: &mut Vec<Decision>) {
        decisions.drain(..).for_each(|decision| self.decide(decision));
    }

    fn decide(&mut self, decision: Decision) {
        match decision {
            Decision::Accept { id, replaces, from } => {
                let Some(at) = self.waiting.iter().position(|w| w.id == id) else { return };
                let Waiting { pushed, answer, .. } = self.waiting.swap_remove(at);
                if let Some((old, incumbent)) = self.incumbent.take() {
                    let again = incumbent.pushed.publisher.publish == pushed.publisher.publish;
                    debug_assert!(again || Some(old) == replaces, "only the incumbent is replaced");
                    // The end of an earlier link must not reach the encoder, which the new one carries.
                    let why =
                        if again { ingest::closing() } else { Refusal::replaced(self.core.room()) };
                    incumbent.pushed.intake.kick(why);
                }
                // A push that gave up in this very moment shows as an ended one.
                let _ = answer.send(Ok(from));
                self.note_accepted(pushed.publisher.details.role, from.is_some());
                self.incumbent = Some((id, self.pair.admit(self.now_ms(), pushed)));
            }
            Decision::Refuse { id } => self.refuse(id, Refusal::busy(self.core.room())),
            Decision::Outrank { id } => self.refuse(id, Refusal::outranked(self.core.room())),
        }
    }

    fn refuse(&mut self, id: life::PublishId, refusal: Refusal) {
        let Some(at) = self.waiting.iter().position(|w| w.id == id) else { return };
        let _ = self.waiting.swap_remove(at).answer.send(Err(refusal));
    }

    fn forget_who_left(&mut self) {
        let core = &mut self.core;
        self.waiting.retain(|waiting| {
            let stays = !waiting.answer.is_closed();
            if !stays {
                core.withdraw(waiting.id);
            }
            stays
        });
    }

    fn tell(&mut self) {
        let (state, mut warnings, uplink) =
            (self.core.state(), self.core.warnings(), self.core.uplink());
        let standby = self.report_standby(&mut warnings);
        let pushed = self.incumbent.as_ref().map(|(_, it)| &it.pushed.publisher);
        let received_bytes = self.incumbent.as_ref().map_or(0, |(_, it)| it.received_bytes);
        self.facts.send_if_modified(|facts| {
            let since = pushed.map(|p| p.since_unix_ms);
            let changed = facts.state != state
                || facts.since_unix_ms != since
                || facts.warnings != warnings
                || facts.standby != standby;
            // Statistics wake no watcher.
            (facts.uplink, facts.received_bytes) = (uplink, received_bytes);
            if changed {
                for warning in warnings.iter().filter(|found| !facts.warnings.contains(found)) {
                    info!(code = warning.code(), advice = %warning, "push served with a warning");
                }
                *facts = Facts {
                    state,
                    ingest: pushed.map(|p| p.ingest.clone()),
                    source: pushed.map(|p| p.source),
                    encoder: pushed.map(|p| p.encoder.clone()),
                    since_unix_ms: since,
                    admission: pushed.map(|p| p.admission.clone()).unwrap_or_default(),
                    publish: pushed.map(|p| p.publish),
                    received_bytes,
                    standby,
                    details: Arc::clone(pushed.map_or(&facts.details, |p| &p.details)),
                    warnings,
                    uplink,
                };
            }
            changed
        });
    }
}

/// The incumbent's next messages; none once it has ended.
async fn messages(
    incumbent: &mut Option<(life::PublishId, Encoder)>,
    batch: &mut Vec<IngestMessage>,
) {
    match incumbent {
        Some((_, Encoder { pushed, .. })) => {
            batch.extend(pushed.intake.recv().await);
            while batch.len() < MESSAGES_PER_TURN
                && !batch.is_empty()
                && let Some(message) = pushed.intake.try_recv()
            {
                batch.push(message);
            }
        }
        None => std::future::pending().await,
    }
}
