//! The second encoder of a room: its admission, its last GOP, and the switch to it.
//!
//! Pushes of the role that is on air contend in [`life`](crate::room::life). [`failover`](crate::room::failover)
//! decides when to switch.

use base::Refusal;
use media::Warning;
use tracing::info;
use wire::contribute::PushRole;
use wire::node_api::StandbyReport;

use super::{Task, Waiting};
use crate::ingest::replay::Replay;
use crate::ingest::{self, IngestMessage, Pushed};
use crate::room::core::Decision;
use crate::room::failover::{Condition, LATEST_CUT_MS, Reason};
use crate::room::life::MAX_CHALLENGERS;
use crate::room::metrics::Gauged;
use crate::room::{Answer, Pairing, State};

/// Time for which a new home keeps the stream for the push that was on air at the previous one.
const RESERVED_MS: u64 = 700;
/// Most by which the standby's last GOP may put the stream ahead of the clock. Beyond it, its next key frame is awaited.
const MAX_LEAD_MS: i64 = 2_000;
/// Time without a ready standby after which it is reported as lost.
const LOST_MS: u64 = 5_000;

/// A push that is on air or stands by.
pub(super) struct Encoder {
    pub(super) pushed: Box<Pushed>,
    pub(super) received_bytes: u64,
    condition: Condition,
    replay: Replay,
}

/// What a room knows about its two encoders.
#[derive(Default)]
pub(super) struct Pair {
    pub(super) standby: Option<Encoder>,
    /// Pushes that wait for [`RESERVED_MS`].
    deferred: Vec<(Box<Pushed>, Answer)>,
    /// The role that is on air, or was last.
    on_air: Option<PushRole>,
    /// The highest priority that each role has had.
    priorities: [u64; 3],
    pairing: Pairing,
    ready_ms: u64,
    lost: Option<Gauged>,
}

impl Encoder {
    fn role(&self) -> PushRole {
        self.pushed.publisher.details.role
    }

    /// Only a standby keeps its media.
    pub(super) fn note(&mut self, now_ms: u64, message: &IngestMessage, is_standby: bool) {
        self.received_bytes += message.payload_bytes() as u64;
        let IngestMessage::Packet(packet) = message else { return self.replay.skip(message) };
        self.condition.note(now_ms, packet);
        if is_standby {
            self.replay.push(now_ms, message.clone());
        } else {
            self.replay.skip(message);
        }
    }
}

impl Pair {
    pub(super) fn admit(&mut self, now_ms: u64, pushed: Box<Pushed>) -> Encoder {
        self.priorities[pushed.publisher.details.role as usize] = pushed.publisher.priority;
        Encoder {
            pushed,
            received_bytes: 0,
            condition: Condition::new(now_ms),
            replay: Replay::default(),
        }
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        (!self.deferred.is_empty()).then_some(RESERVED_MS)
    }

    pub(super) fn set(&mut self, pairing: Pairing) {
        if let Some(standby) =
            self.standby.as_mut().filter(|_| pairing.chosen_ms != self.pairing.chosen_ms)
        {
            standby.condition.is_requested = standby.role() == pairing.preferred;
        }
        self.pairing = pairing;
    }

    pub(super) fn kick(&mut self, why: &Refusal) {
        self.standby.take().inspect(|standby| standby.pushed.intake.kick(why.clone()));
        self.deferred.drain(..).for_each(|(_, answer)| drop(answer.send(Err(why.clone()))));
    }
}

impl Task {
    /// A push wants the room.
    pub(super) fn offer(&mut self, pushed: Box<Pushed>, answer: Answer, out: &mut Vec<Decision>) {
        let (now_ms, publisher) = (self.now_ms(), &pushed.publisher);
        let (role, name) = (publisher.details.role, publisher.publish);
        let active = self.incumbent.as_ref().map(|(_, encoder)| encoder.role());
        let is_reserved = now_ms < RESERVED_MS && self.core.awaited().is_some_and(|it| it != name);
        let may_wait = (pushed.has_past || role != PushRole::Main)
            && self.pair.deferred.len() < MAX_CHALLENGERS;
        match (active, role) {
            (None, _) if is_reserved && may_wait => {
                return self.pair.deferred.push((pushed, answer));
            }
            (Some(PushRole::Main | PushRole::Backup), PushRole::Playout) => {
                if self.pair.standby.is_some() || !self.core.warnings().contains(&Warning::Starved)
                {
                    return drop(answer.send(Err(Refusal::busy(self.core.room()))));
                }
                // A silent publisher stays connected, in case it recovers.
                self.pair.standby = self.incumbent.take().map(|(_, silent)| silent);
            }
            (Some(PushRole::Main), PushRole::Backup) | (Some(PushRole::Backup), PushRole::Main) => {
                return drop(answer.send(self.stand_by(pushed).map(|()| None)));
            }
            _ => {}
        }
        if active == Some(PushRole::Playout) || self.pair.on_air.is_some_and(|last| last != role) {
            let priority = self.pair.priorities[role as usize];
            if publisher.priority < priority {
                return drop(answer.send(Err(Refusal::outranked(self.core.room()))));
            }
            let silent = self.pair.standby.take_if(|_| role != PushRole::Playout);
            for replaced in self.incumbent.take().map(|(_, playout)| playout).iter().chain(&silent)
            {
                replaced.pushed.intake.kick(Refusal::replaced(self.core.room()));
            }
            self.core.vacate(now_ms, priority);
        }
        let id = self.core.request_publish(now_ms, name, publisher.priority, out);
        self.waiting.push(Waiting { id, pushed, answer });
        self.decide_all(out);
    }

    fn stand_by(&mut self, pushed: Box<Pushed>) -> Result<(), Refusal> {
        let (now_ms, room, new) = (self.now_ms(), self.core.room(), &pushed.publisher);
        if new.priority < self.pair.priorities[new.details.role as usize] {
            return Err(Refusal::outranked(room));
        }
        if let Some(Encoder { pushed: old, condition, .. }) = &self.pair.standby {
            let gives_way = condition.has_failed(now_ms) || new.priority > old.publisher.priority;
            old.intake.kick(match old.publisher.publish == new.publish {
                true => ingest::closing(),
                false if gives_way => Refusal::replaced(room),
                false => return Err(Refusal::busy(room)),
            });
        }
        info!(role = ?new.details.role, "encoder stands by");
        self.pair.standby = Some(self.pair.admit(now_ms, pushed));
        Ok(())
    }

    /// Takes the standby's next message; none once it has ended.
    pub(super) fn standby_message(&mut self, message: Option<IngestMessage>) {
        let now_ms = self.now_ms();
        match (&mut self.pair.standby, message) {
            (Some(standby), Some(message)) => standby.note(now_ms, &message, true),
            (standby, _) => {
                info!("standby encoder disconnected");
                *standby = None;
            }
        }
    }

    /// Admits deferred pushes, and switches if that is due. A standby's messages make a timer unnecessary.
    pub(super) fn review_pair(&mut self, out: &mut Vec<Decision>) {
        for (pushed, answer) in std::mem::take(&mut self.pair.deferred) {
            self.offer(pushed, answer, out);
        }
        let Some(standby) = self.pair.standby.as_ref().filter(|_| self.core.state() != State::Idle)
        else {
            return;
        };
        let is_preferred = standby.role() == self.pair.pairing.preferred;
        let reason =
            self.incumbent.as_ref().map_or(Some(Reason::Disconnected), |(_, active)| match active
                .role()
            {
                PushRole::Playout => {
                    standby.condition.is_steady(self.now_ms()).then_some(Reason::Recovered)
                }
                _ => standby.condition.takes_over(self.now_ms(), &active.condition, is_preferred),
            });
        reason.inspect(|reason| self.switch(*reason, out));
    }

    fn switch(&mut self, reason: Reason, out: &mut Vec<Decision>) {
        let (now_ms, Some(mut next)) = (self.now_ms(), self.pair.standby.take()) else { return };
        let challengers = std::mem::take(&mut self.waiting);
        challengers.iter().for_each(|challenger| self.core.withdraw(challenger.id));
        // A planned switch has its key frame, whatever the lead.
        let allowed_ms = (MAX_LEAD_MS - self.core.lead_ms(now_ms)).max(0).cast_unsigned();
        let allowed_ms = allowed_ms.max(LATEST_CUT_MS + 100);
        let has_gop = next.replay.key_frame_ms().is_some_and(|at_ms| now_ms - at_ms <= allowed_ms);
        let messages = next.replay.from((!has_gop).then(|| next.replay.next()));
        let id =
            self.core.switch(now_ms, next.pushed.publisher.publish, next.pushed.publisher.priority);
        next.condition.enter(now_ms);
        self.note_on_air(next.role(), reason);
        self.pair.standby = self.incumbent.replace((id, next)).map(|(_, previous)| previous);
        if let Some(playout) = self.pair.standby.take_if(|it| it.role() == PushRole::Playout) {
            playout.pushed.intake.kick(Refusal::replaced(self.core.room()));
        }
        self.pair.standby.iter_mut().for_each(|previous| previous.condition.leave(now_ms, reason));
        messages.into_iter().for_each(|message| self.pass_on(message, out));
        challengers.into_iter().for_each(|it| self.offer(it.pushed, it.answer, out));
    }

    /// A push has been accepted. It `continues` the stream of an earlier home, or not.
    pub(super) fn note_accepted(&mut self, role: PushRole, continues: bool) {
        // The main encoder was lost together with that home.
        if role == PushRole::Backup && !continues && self.core.awaited().is_some() {
            self.pair.on_air.get_or_insert(PushRole::Main);
        }
        self.note_on_air(role, Reason::Disconnected);
    }

    fn note_on_air(&mut self, role: PushRole, reason: Reason) {
        let previous = self.pair.on_air.replace(role);
        if previous.is_some_and(|it| it != role && ![it, role].contains(&PushRole::Playout)) {
            info!(to = ?role, ?reason, "encoder switched");
            self.metrics.switched();
            self.lifecycle_events.report_switch(role, reason);
        }
    }

    /// Describes the standby, and warns if it is lost.
    pub(super) fn report_standby(&mut self, warnings: &mut Vec<Warning>) -> Option<StandbyReport> {
        let (now_ms, pair) = (self.now_ms(), &mut self.pair);
        let active = self.incumbent.as_ref().map(|(_, active)| active);
        let report = pair.standby.as_ref().zip(active).map(|(standby, active)| StandbyReport {
            ingest: standby.pushed.publisher.ingest.clone(),
            source: standby.pushed.publisher.source,
            is_ready: standby.condition.is_ready(now_ms, &active.condition),
        });
        let is_expected = match active.map(Encoder::role) {
            Some(PushRole::Main) => pair.pairing.has_had_backup || report.is_some(),
            role => role == Some(PushRole::Backup),
        };
        if !is_expected || report.as_ref().is_some_and(|it| it.is_ready) {
            pair.ready_ms = now_ms;
        }
        let has_long_gops = pair.standby.as_ref().is_some_and(|it| it.condition.has_long_gops);
        warnings.extend(has_long_gops.then_some(Warning::StandbyKeyFrameInterval));
        let warning = match active.map(Encoder::role).filter(|_| now_ms >= pair.ready_ms + LOST_MS)
        {
            Some(PushRole::Main) => Some(Warning::BackupLost),
            Some(PushRole::Backup) => Some(Warning::MainLost),
            _ => None,
        };
        let counted = pair.lost.take();
        pair.lost =
            warning.is_some().then(|| counted.unwrap_or_else(|| self.metrics.lost_standby()));
        warnings.extend(warning);
        report
    }
}
