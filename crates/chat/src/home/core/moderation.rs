//! Acts of moderators, and of the application behind the API, upon a room.

use bytes::Bytes;
use prost::Message as _;
use wire::events::ClientInfo;
use wire::room::model::{Chat, Clear, Del, Stream};
use wire::room::relay::{FromHome, ModerationAction, ModerationTarget, Sanction, Verdict};
use wire::room::{Body, Code, Role, User};

use super::{Core, Count, MAX_USER_BYTES, Now, Output, refused};
use crate::home::StreamState;
use crate::home::ledger::EventKind;
use crate::home::records::Name;

/// Sanctions of one room; beyond, a further one is refused.
const MAX_SANCTIONS: usize = 10_000;
/// Items taken back at once.
const MAX_IDS: usize = 100;

/// Acts of moderators in one room in a second; more are refused for a moment.
const MAX_ACTS_PER_SECOND: u32 = 50;

/// Reasons why a moderator's act is not done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ModerationError {
    /// It makes no sense, for the reason given.
    Invalid(&'static str),
    /// Not now: the room finds its past, or moderators do too much.
    Busy,
}

impl Core {
    /// Performs a member's request if the member may make it.
    pub(super) fn moderate_as(
        &mut self,
        now: Now,
        user: &Bytes,
        moderate: ModerationAction,
        out: &mut Vec<Output>,
    ) -> Verdict {
        let Ok(user) = User::decode(&**user) else { return refused(Code::BadRequest, None) };
        if self.targets_superior(&user, &moderate) {
            out.push(Output::Count(Count::Refused(Code::Forbidden)));
            return refused(Code::Forbidden, None);
        }
        let refusal = match self.moderate(now, &user.id, moderate, out) {
            Ok(()) => return Verdict::Done,
            Err(ModerationError::Invalid(why)) => Verdict::invalid(Code::BadRequest, why),
            Err(ModerationError::Busy) => refused(Code::RateLimited, Some(1000)),
        };
        out.extend(refusal.code().map(|code| Output::Count(Count::Refused(code))));
        refusal
    }

    /// Whether an act is upon a member that this moderator has no power over: the host, other moderators.
    fn targets_superior(&self, by: &User, moderate: &ModerationAction) -> bool {
        let rank = by.r().max(Role::Mod);
        let over = |uid: &str| uid != by.id && self.counts.role_of(uid) >= rank;
        let of =
            |target: &ModerationTarget| matches!(target, ModerationTarget::User(uid) if over(uid));
        match moderate {
            ModerationAction::Clear(uid) => over(uid),
            ModerationAction::Kick(target) => of(target),
            ModerationAction::Sanction(sanction)
            | ModerationAction::SanctionWithAddress(sanction) => of(&sanction.target),
            ModerationAction::Delete(ids) => self.ring.all().iter().any(|item| match &item.body {
                Some(Body::Chat(Chat { u: Some(author), .. })) => {
                    author.id != by.id && author.r() >= rank && ids.contains(&item.id)
                }
                _ => false,
            }),
            _ => false,
        }
    }

    /// Does it.
    ///
    /// # Errors
    /// [`ModerationError`].
    pub(crate) fn moderate(
        &mut self,
        now: Now,
        by: &str,
        moderate: ModerationAction,
        out: &mut Vec<Output>,
    ) -> Result<(), ModerationError> {
        // Before its past is found the room's order does not go on.
        if self.recovery.is_some()
            || !self.knows_state()
            || self.persistence.is_full()
            || !self.acts.take(MAX_ACTS_PER_SECOND, now.ms)
        {
            return Err(ModerationError::Busy);
        }
        self.persistence.changed.clear();
        let (action, target) =
            self.perform(now, moderate, out).map_err(ModerationError::Invalid)?;
        let kind = EventKind::Moderation { by: by.to_owned(), action: action.to_owned(), target };
        out.push(Output::Note(by.to_owned(), ClientInfo::default(), kind));
        Ok(())
    }

    /// Performs the act. Returns what was done and its target, or what is wrong with it.
    fn perform(
        &mut self,
        now: Now,
        moderate: ModerationAction,
        out: &mut Vec<Output>,
    ) -> Result<(&'static str, String), &'static str> {
        Ok(match moderate {
            ModerationAction::Delete(ids) if ids.is_empty() || ids.len() > MAX_IDS => {
                return Err("name 1 to 100 ids");
            }
            ModerationAction::Delete(ids) => {
                let target = ids.join(" ");
                self.place(now, None, Body::Del(Del { ids }), out);
                ("delete", target)
            }
            ModerationAction::Clear(uid) => {
                self.drop_held(now, &uid, out);
                self.place(now, None, Body::Clear(Clear { uid: uid.clone(), erased: false }), out);
                ("clear", uid)
            }
            ModerationAction::Sanction(Sanction {
                target: ModerationTarget::User(uid), ..
            })
            | ModerationAction::SanctionWithAddress(Sanction {
                target: ModerationTarget::User(uid),
                ..
            }) if self.counts.role_of(&uid) == Role::Host => {
                return Err("the host of a room is not muted or banned in it; revoke its token");
            }
            ModerationAction::Sanction(sanction) => {
                self.apply_sanctions(now, vec![sanction], out)?
            }
            ModerationAction::SanctionWithAddress(sanction) => {
                let address = self
                    .address_of(&sanction.target)
                    .map(|target| Sanction { target, ..sanction.clone() });
                self.apply_sanctions(now, std::iter::once(sanction).chain(address).collect(), out)?
            }
            ModerationAction::Pardon(target) => {
                let address = self.address_of(&target);
                for lifted in address.into_iter().chain([target.clone()]).filter(is_valid) {
                    self.state.sanctions.retain(|sanction| sanction.target != lifted);
                    self.expiry.replace(now, &lifted, None);
                    self.mark_removed(now, Name::Sanction(lifted));
                }
                out.push(Output::All(FromHome::State(self.state.clone())));
                ("pardon", target_name(&target))
            }
            ModerationAction::Kick(target) => {
                let name = target_name(&target);
                out.push(Output::All(FromHome::Remove(vec![target])));
                ("kick", name)
            }
            ModerationAction::Mode(mode) => {
                let text = serde_json::to_string(&mode).unwrap_or_default();
                self.set(now, "mode", text.clone(), None, out)?;
                ("mode", text)
            }
            ModerationAction::Set(key, value) => {
                self.set(now, &key, value, None, out)?;
                ("set", key)
            }
            ModerationAction::SetFor { key, value, ttl_s } => {
                self.set(now, &key, value, Some(ttl_s), out)?;
                ("set", key)
            }
            ModerationAction::Approve(ids) => ("approve", self.decide(now, &ids, true, out)?),
            ModerationAction::Reject(ids) => ("reject", self.decide(now, &ids, false, out)?),
        })
    }

    /// Puts these on one user.
    fn apply_sanctions(
        &mut self,
        now: Now,
        sanctions: Vec<Sanction>,
        out: &mut Vec<Output>,
    ) -> Result<(&'static str, String), &'static str> {
        if !sanctions.iter().all(|sanction| is_valid(&sanction.target)) {
            return Err("a user's id has up to 128 bytes");
        }
        let stays = |known: &Sanction| sanctions.iter().all(|new| new.target != known.target);
        if self.state.sanctions.iter().filter(|known| stays(known)).count() + sanctions.len()
            > MAX_SANCTIONS
        {
            return Err("the room has 10000 bans and mutes already; pardon some");
        }
        self.state.sanctions.retain(stays);
        let banned: Vec<ModerationTarget> =
            sanctions.iter().filter(|s| s.ban).map(|s| s.target.clone()).collect();
        let action = if banned.is_empty() { "mute" } else { "ban" };
        let targets: Vec<String> = sanctions.iter().map(|s| target_name(&s.target)).collect();
        if !banned.is_empty() {
            out.push(Output::All(FromHome::Remove(banned)));
        }
        for sanction in sanctions {
            self.persistence.mark(Name::Sanction(sanction.target.clone()));
            self.expiry.replace(now, &sanction.target, sanction.until_unix_ms);
            self.state.sanctions.push(sanction);
        }
        out.push(Output::All(FromHome::State(self.state.clone())));
        Ok((action, targets.join(" ")))
    }

    /// The address a user spoke from last.
    fn address_of(&self, target: &ModerationTarget) -> Option<ModerationTarget> {
        match target {
            ModerationTarget::User(uid) => {
                self.addresses.get(uid).copied().map(ModerationTarget::Address)
            }
            ModerationTarget::Address(_) => None,
        }
    }

    /// Takes the new state of the stream.
    pub(crate) fn stream(&mut self, now: Now, state: StreamState, out: &mut Vec<Output>) {
        self.state.live = state != StreamState::Ended;
        // A state that lacks the room's past would lift the bans at the edges.
        if self.recovery.is_none() {
            out.push(Output::All(FromHome::State(self.state.clone())));
            self.place(now, None, Body::Stream(Stream { s: state.as_str().to_owned() }), out);
        }
    }
}

fn is_valid(target: &ModerationTarget) -> bool {
    !matches!(target, ModerationTarget::User(uid) if uid.len() > MAX_USER_BYTES)
}

fn target_name(target: &ModerationTarget) -> String {
    match target {
        ModerationTarget::User(uid) => uid.clone(),
        ModerationTarget::Address(address) => address.to_string(),
    }
}
