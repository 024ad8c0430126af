//! Moderation actions of members and of the API: checks them, performs each once, and reports them.

use std::net::IpAddr;

use bytes::Bytes;
use prost::Message as _;
use wire::events::ClientInfo;
use wire::node_api::UNNAMED_CALLER;
use wire::room::model::{Clear, Del, Stream};
use wire::room::relay::{
    FrameId, FromHome, ModerationAction, ModerationTarget, PenaltyKind, Rank, Receipt, Verdict,
};
use wire::room::{Body, Code, User};

use super::authority::{Actor, user_of};
use super::{Core, Count, EdgeId, Now, Output, answer, refused};
use crate::home::StreamState;
use crate::home::ledger::EventKind;
use crate::home::records::Name;
use crate::sanctions;

/// Items deleted at once.
const MAX_IDS: usize = 100;
/// Actions in one room in a second; more are refused for a moment.
const MAX_ACTS_PER_SECOND: u32 = 50;

/// Reasons why an action is not performed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ModerationError {
    /// It is invalid, for the reason given.
    Invalid(&'static str),
    /// The room is recovering its state, or receives too many actions.
    Busy,
}

/// A member's action, as its edge forwards it. Older edges send neither address nor frame id.
pub(super) struct ModerationRequest {
    pub(super) request: u64,
    pub(super) user: Bytes,
    pub(super) address: Option<IpAddr>,
    pub(super) frame: Option<FrameId>,
    pub(super) action: ModerationAction,
}

/// The targets of a performed action.
enum Targets {
    /// Ids of items, a key, or the mode.
    Text(String),
    /// Users and addresses.
    Members(Vec<ModerationTarget>),
}

impl Core {
    /// Performs a member's request if the member may make it, and responds.
    pub(super) fn moderate_as(
        &mut self,
        now: Now,
        edge: EdgeId,
        request: ModerationRequest,
        out: &mut Vec<Output>,
    ) {
        let number = request.request;
        match self.perform_once(now, request, out) {
            Ok(receipt) => self.acknowledge(now, edge, number, receipt, out),
            Err(refusal) => {
                out.extend(refusal.code().map(|code| Output::Count(Count::Refused(code))));
                out.push(answer(edge, number, refusal));
            }
        }
    }

    fn perform_once(
        &mut self,
        now: Now,
        request: ModerationRequest,
        out: &mut Vec<Output>,
    ) -> Result<Option<Receipt>, Verdict> {
        let ModerationRequest { user, address, frame, action, .. } = request;
        let busy = || refused(Code::RateLimited, Some(1000));
        let user = User::decode(&*user).map_err(|_| refused(Code::BadRequest, None))?;
        if !self.is_ready() {
            return Err(busy());
        }
        self.observe(now, &user);
        if let Some(receipt) = frame.and_then(|frame| self.receipts.find(frame, now.unix_ms)) {
            self.persistence.await_again(record_of(&action));
            return Ok(Some(receipt));
        }
        let address = address.or_else(|| self.addresses.get(&user.id).copied());
        if let Some(refusal) = self.penalised(now, &user, address.unwrap_or([0; 4].into())) {
            return Err(refusal);
        }
        let actor = self.actor(&user);
        if !self.permits(now, actor, &action) {
            return Err(refused(Code::Forbidden, None));
        }
        self.moderate_by(now, actor, action, out).map_err(|error| match error {
            ModerationError::Invalid(why) => Verdict::invalid(Code::BadRequest, why),
            ModerationError::Busy => busy(),
        })?;
        let receipt = frame.map(|frame| Receipt { frame, at_unix_ms: now.unix_ms });
        self.receipts.extend(receipt);
        Ok(receipt)
    }

    /// Performs an action of the API's `caller`.
    ///
    /// # Errors
    /// [`ModerationError`].
    pub(crate) fn moderate(
        &mut self,
        now: Now,
        caller: &str,
        action: ModerationAction,
        out: &mut Vec<Output>,
    ) -> Result<(), ModerationError> {
        let (rank, caller) = (Rank::Backend, Some(caller).filter(|name| *name != UNNAMED_CALLER));
        let actor = Actor { id: rank.name(), rank, overrules_as: rank, caller };
        self.moderate_by(now, actor, action, out)
    }

    /// Whether the room has its records and what edges knew of its past.
    pub(crate) fn is_ready(&self) -> bool {
        self.recovery.is_none() && self.knows_state()
    }

    fn moderate_by(
        &mut self,
        now: Now,
        actor: Actor<'_>,
        action: ModerationAction,
        out: &mut Vec<Output>,
    ) -> Result<(), ModerationError> {
        if !self.is_ready()
            || self.persistence.is_full()
            || !self.acts.take(MAX_ACTS_PER_SECOND, now.ms)
        {
            return Err(ModerationError::Busy);
        }
        self.persistence.changed.clear();
        let (action, targets) =
            self.perform(now, actor, action, out).map_err(ModerationError::Invalid)?;
        // Events outlive the erasure of a user, so they hold no address. The webhook is not stored.
        let (target, with_addresses) = match targets {
            Targets::Text(text) => (text.clone(), text),
            Targets::Members(all) => (
                Vec::from_iter(all.iter().filter_map(user_of)).join(" "),
                Vec::from_iter(all.iter().map(target_name)).join(" "),
            ),
        };
        let by = actor.id.to_owned();
        out.push(Output::Moderated { by: by.clone(), action, target: with_addresses });
        let kind = EventKind::Moderation { by: by.clone(), action: action.to_owned(), target };
        out.push(Output::Note(by, ClientInfo::default(), kind));
        Ok(())
    }

    /// Returns the name of the action and its targets, or what is wrong with it.
    fn perform(
        &mut self,
        now: Now,
        actor: Actor<'_>,
        action: ModerationAction,
        out: &mut Vec<Output>,
    ) -> Result<(&'static str, Targets), &'static str> {
        use Targets::{Members, Text};
        let by = actor.overrules_as;
        let with_address = matches!(action, ModerationAction::SanctionWithAddress(_));
        Ok(match action {
            ModerationAction::Delete(ids) if ids.is_empty() || ids.len() > MAX_IDS => {
                return Err("specify 1 to 100 ids");
            }
            ModerationAction::Delete(ids) => {
                let target = ids.join(" ");
                self.place(now, None, Body::Del(Del { ids }), out);
                ("delete", Text(target))
            }
            ModerationAction::Clear(uid) => {
                self.drop_held(now, &uid, out);
                self.place(now, None, Body::Clear(Clear { uid: uid.clone(), erased: false }), out);
                ("clear", Text(uid))
            }
            ModerationAction::Sanction(sanction)
            | ModerationAction::SanctionWithAddress(sanction) => {
                let targets = self.impose(now, actor, &sanction, with_address, out)?;
                (sanctions::penalty(&sanction, None).kind.name(), Members(targets))
            }
            ModerationAction::Pardon(target) => {
                self.pardon(now, by, &target, None, out);
                ("pardon", Members(vec![target]))
            }
            ModerationAction::Lift(target, kind) => {
                self.pardon(now, by, &target, Some(kind), out);
                (if kind == PenaltyKind::Ban { "unban" } else { "unmute" }, Members(vec![target]))
            }
            ModerationAction::Kick(target) => {
                out.push(Output::All(FromHome::Remove(vec![target.clone()])));
                ("kick", Members(vec![target]))
            }
            ModerationAction::Mode(mode) => {
                let text = serde_json::to_string(&mode).unwrap_or_default();
                self.set(now, by, "mode", text.clone(), None, out)?;
                ("mode", Text(text))
            }
            ModerationAction::Set(key, value) => {
                self.set(now, by, &key, value, None, out)?;
                ("set", Text(key))
            }
            ModerationAction::SetFor { key, value, ttl_s } => {
                self.set(now, by, &key, value, Some(ttl_s), out)?;
                ("set", Text(key))
            }
            ModerationAction::Approve(ids) => ("approve", Text(self.decide(now, &ids, true, out)?)),
            ModerationAction::Reject(ids) => ("reject", Text(self.decide(now, &ids, false, out)?)),
        })
    }

    /// Takes the new state of the stream.
    pub(crate) fn stream(&mut self, now: Now, state: StreamState, out: &mut Vec<Output>) {
        let was_live = std::mem::replace(&mut self.state.live, state != StreamState::Ended);
        match &mut self.recovery {
            // Edges that wait receive the state when they are admitted.
            Some(recovery) => recovery.knows_stream = true,
            None if !was_live && !self.state.live => {}
            None => {
                self.place(now, None, Body::Stream(Stream { s: state.as_str().to_owned() }), out);
            }
        }
    }
}

/// The record that an action changes.
fn record_of(action: &ModerationAction) -> Option<Name> {
    Some(match action {
        ModerationAction::Sanction(sanction) | ModerationAction::SanctionWithAddress(sanction) => {
            Name::Sanction(sanction.target.clone())
        }
        ModerationAction::Pardon(target) | ModerationAction::Lift(target, _) => {
            Name::Sanction(target.clone())
        }
        ModerationAction::Mode(_) => Name::Key("mode".to_owned()),
        ModerationAction::Set(key, _) | ModerationAction::SetFor { key, .. } => {
            Name::Key(key.clone())
        }
        _ => return None,
    })
}

fn target_name(target: &ModerationTarget) -> String {
    match target {
        ModerationTarget::User(uid) => uid.clone(),
        ModerationTarget::Address(address) => address.to_string(),
    }
}
