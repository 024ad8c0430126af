//! The denylist as this node knows it: revocations, forbidden rooms and rules of access, behind every check.
//!
//! In: denials from the watch on the control plane. Out: whether a push or a token is denied now. Clones of what is
//! handed out share the table; its lock is held for a lookup only.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::RoomId;
use parking_lot::RwLock;
use tokio::sync::watch;
use wire::control::{Denial, DenialTarget, KeyId, KeyInfo};

use crate::room_rules::RoomRules;
use crate::{AuthError, Claims};

/// Time for which a client waits for the denylist of a node that has just started.
const SYNC_WAIT: Duration = Duration::from_secs(2);

/// The denials in force, by subject.
#[derive(Debug, Default)]
pub struct Denylist {
    table: RwLock<Table>,
    /// Counts changes; read without waiting.
    changed: watch::Sender<u64>,
    /// No control node has sent the table yet, so its being empty means nothing.
    is_unknown: AtomicBool,
    /// Whether the table has ever had a rule. Until then requests of guests take no lock.
    has_rules: AtomicBool,
}

#[derive(Debug, Default)]
struct Table {
    denylist: HashMap<DenialTarget, Denial>,
    /// Number of those on tokens: most clusters have none, and a check then costs nothing.
    on_tokens: usize,
    rules: RoomRules,
    /// The log index up to which they are known.
    revision: u64,
}

impl Table {
    fn set(&mut self, on: DenialTarget, denial: Option<Denial>) {
        if let DenialTarget::Rule { rooms, rule } = &on {
            return self.rules.set(rooms, *rule, denial.map(|denial| denial.until_unix_s));
        }
        let is_on_tokens = usize::from(!matches!(on, DenialTarget::Push(_)));
        let had = match denial {
            Some(denial) => {
                self.on_tokens += is_on_tokens;
                self.denylist.insert(on, denial)
            }
            None => self.denylist.remove(&on),
        };
        if had.is_some() {
            self.on_tokens -= is_on_tokens;
        }
    }

    fn holds(&self, on: &DenialTarget, now_s: u64) -> Option<&Denial> {
        self.denylist.get(on).filter(|denial| now_s <= denial.until_unix_s)
    }
}

impl Denylist {
    /// The denylist of a node that has yet to receive it: nothing may be admitted before [`Self::mark_known`].
    #[must_use]
    pub fn unknown() -> Self {
        Self { is_unknown: AtomicBool::new(true), ..Self::default() }
    }

    /// Notes that the table is complete. It stays so without a control node, with the last known denials.
    pub fn mark_known(&self) {
        if self.is_unknown.swap(false, Ordering::AcqRel) {
            self.recheck();
        }
    }

    /// Makes running sessions check their grants again.
    pub fn recheck(&self) {
        self.changed.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Whether the rule of `room`, or else that of its app, admits guests; none without a rule.
    #[must_use]
    pub fn is_public(&self, room: &RoomId) -> Option<bool> {
        self.has_rules.load(Ordering::Acquire).then(|| self.table.read().rules.is_public(room))?
    }

    /// Whether the rule of exactly `rooms`, which is `app/name` or `app/*`, admits guests; none without one.
    #[must_use]
    pub fn own_visibility(&self, rooms: &str) -> Option<bool> {
        self.table.read().rules.own_visibility(rooms)
    }

    /// Up to `limit` rooms and apps after `after`, and whether their rules admit guests.
    #[must_use]
    pub fn visibilities(&self, after: &str, limit: usize) -> Vec<(String, bool)> {
        let mut rules = self.table.read().rules.visibilities();
        rules.retain(|(rooms, _)| rooms.as_str() > after);
        rules.sort_unstable();
        rules.truncate(limit);
        rules
    }

    /// Whether the chat of `room` is closed.
    #[must_use]
    pub fn is_closed(&self, room: &RoomId, now_s: u64) -> bool {
        self.has_rules.load(Ordering::Acquire) && self.table.read().rules.is_closed(room, now_s)
    }

    /// The number of rooms and apps with a rule.
    #[must_use]
    pub fn rules(&self) -> usize {
        self.table.read().rules.len()
    }

    /// Whether the table has been received.
    #[must_use]
    pub fn is_known(&self) -> bool {
        !self.is_unknown.load(Ordering::Acquire)
    }

    /// Waits briefly for the table, if it has not been received.
    ///
    /// # Errors
    /// [`AuthError::Unchecked`] if it does not come.
    pub async fn known(&self) -> Result<(), AuthError> {
        if !self.is_known() {
            // Boxed, so that the futures of all admissions do not grow by a timer.
            let received = Box::pin(async {
                let mut changes = self.changes();
                let known = changes.wait_for(|_| self.is_known());
                tokio::time::timeout(SYNC_WAIT, known).await.is_ok()
            });
            return received.await.then_some(()).ok_or(AuthError::Unchecked);
        }
        Ok(())
    }

    /// Whether `room` must be treated as forbidden: it is, or the table is unknown.
    #[must_use]
    pub fn may_forbid(&self, room: &RoomId, now_s: u64) -> bool {
        !self.is_known() || self.push(room, now_s).is_some()
    }

    /// Takes over one change, as known at `revision`.
    pub fn set(&self, revision: u64, on: DenialTarget, denial: Option<Denial>) {
        let mut table = self.table.write();
        table.revision = table.revision.max(revision);
        table.set(on, denial);
        self.has_rules.fetch_or(table.rules.len() > 0, Ordering::AcqRel);
        drop(table);
        self.recheck();
    }

    /// Takes over all denials that stood at `revision`; the rest is gone. Left out if more is known already: what was
    /// denied since would be open again.
    pub fn replace(&self, revision: u64, denylist: Vec<(DenialTarget, Denial)>) {
        let mut known = self.table.write();
        if revision < known.revision {
            return;
        }
        let mut table = Table { revision, ..Table::default() };
        denylist.into_iter().for_each(|(on, denial)| table.set(on, Some(denial)));
        self.has_rules.fetch_or(table.rules.len() > 0, Ordering::AcqRel);
        *known = table;
        drop(known);
        self.recheck();
    }

    /// Their number.
    #[must_use]
    pub fn len(&self) -> usize {
        self.table.read().denylist.len()
    }

    /// Whether nothing is denied.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Wakes when something is denied, or no longer; the value only counts.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// The denial on pushes to `room` at `now_s`, in seconds since 1970.
    #[must_use]
    pub fn push(&self, room: &RoomId, now_s: u64) -> Option<Denial> {
        let table = self.table.read();
        if table.denylist.len() == table.on_tokens {
            return None;
        }
        table.holds(&DenialTarget::Push(room.clone()), now_s).cloned()
    }

    /// Whether a token that says `claims` has been taken back for `room`. One that does not say when it was
    /// issued counts as issued before all denials. URLs signed by txSecret have no name and are not among
    /// what can be taken back.
    #[must_use]
    pub fn revokes(&self, claims: &Claims, room: &RoomId, now_s: u64) -> bool {
        let table = self.table.read();
        if table.on_tokens == 0 || claims.is_signed_url {
            return false;
        }
        if let Some(id) = &claims.id
            && table.holds(&DenialTarget::Token(id.clone()), now_s).is_some()
        {
            return true;
        }
        let issued_s = claims.issued_s.unwrap_or(0);
        let is_older = |on: DenialTarget| {
            table.holds(&on, now_s).is_some_and(|denial| denial.covers(issued_s, now_s))
        };
        let app = format!("{}/*", room.app());
        if let Some(user) = &claims.user {
            let of_user =
                |rooms: &str| DenialTarget::User { user: user.clone(), rooms: rooms.to_owned() };
            if [room.as_str(), &app, "*"].into_iter().any(|rooms| is_older(of_user(rooms))) {
                return true;
            }
        }
        is_older(DenialTarget::Rooms(room.to_string())) || is_older(DenialTarget::Rooms(app))
    }

    /// Time at which everything issued for `room` was last revoked, in seconds since 1970.
    #[must_use]
    pub fn room_revoked_s(&self, room: &RoomId, now_s: u64) -> Option<u64> {
        let table = self.table.read();
        if table.on_tokens == 0 {
            return None;
        }
        let rooms = [room.to_string(), format!("{}/*", room.app())];
        let denylist = rooms.map(|rooms| table.holds(&DenialTarget::Rooms(rooms), now_s));
        denylist.into_iter().flatten().map(|denial| denial.set_unix_s).max()
    }

    /// Whether the token of this id has been taken back.
    #[must_use]
    pub fn revokes_id(&self, id: &str, now_s: u64) -> bool {
        let table = self.table.read();
        table.on_tokens > 0 && table.holds(&DenialTarget::Token(id.to_owned()), now_s).is_some()
    }

    /// Whether a publish key no longer lets anything in: it was revoked, or all that was issued for its
    /// room until after it was made.
    #[must_use]
    pub fn revokes_key(&self, key: &KeyInfo, now_s: u64) -> bool {
        let table = self.table.read();
        let is_older = |rooms: String| {
            let denial = table.holds(&DenialTarget::Rooms(rooms), now_s);
            denial.is_some_and(|denial| key.created_unix_s < denial.before_unix_s)
        };
        table.on_tokens > 0
            && (table.holds(&revoked_key(key.id).0, now_s).is_some()
                || is_older(key.room.to_string())
                || is_older(format!("{}/*", key.room.app())))
    }

    /// Waits until the key lets nothing in any more; for ever if it never comes to that.
    pub async fn key_revoked(&self, key: &KeyInfo) {
        let mut changes = self.changes();
        while !self.revokes_key(key, base::clock::unix_s()) {
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    pub(crate) fn version(&self) -> u64 {
        *self.changed.borrow()
    }
}

/// A revoked publish key in a form that every build passes on: as a revoked token. The key itself is gone for good,
/// so this need only last until its pushes have ended.
#[must_use]
pub fn revoked_key(id: KeyId) -> (DenialTarget, Denial) {
    let set_unix_s = base::clock::unix_s();
    let until_unix_s = set_unix_s + KEY_DENIAL_S;
    let reason = "publish key revoked".to_owned();
    let denial = Denial { before_unix_s: 0, until_unix_s, set_unix_s, reason };
    (DenialTarget::Token(format!("key:{id}")), denial)
}

/// Time for nodes that are cut off to hear of a revoked key: a day.
const KEY_DENIAL_S: u64 = 86_400;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Access, SessionGrant};
    use crate::{Capability, Role, Scope};

    const NOW_S: u64 = 1_795_000_000;

    fn room(text: &str) -> RoomId {
        RoomId::parse(text).unwrap()
    }

    fn denial(before_unix_s: u64) -> Option<Denial> {
        let until_unix_s = NOW_S + 100;
        Some(Denial { before_unix_s, until_unix_s, set_unix_s: NOW_S, reason: String::new() })
    }

    fn claims(issued_s: Option<u64>) -> Claims {
        Claims {
            scope: Scope::App("live".to_owned()),
            role: Role::Member,
            is_signed_url: false,
            user: Some("u7".to_owned()),
            id: Some("j1".to_owned()),
            issued_s,
            ..Claims::of_signed_url(&room("live/c"), Capability::Watch, NOW_S + 50)
        }
    }

    #[test]
    fn denials_revoke_by_token_user_or_room() {
        let of_user = |rooms: &str| DenialTarget::User { user: "u7".into(), rooms: rooms.into() };
        for (on, before, hits_c, hits_d) in [
            (DenialTarget::Token("j1".into()), 0, true, true),
            (DenialTarget::Token("j2".into()), 0, false, false),
            (of_user("live/c"), NOW_S, true, false),
            (of_user("live/*"), NOW_S, true, true),
            (of_user("*"), NOW_S, true, true),
            (of_user("*"), NOW_S - 10, false, false),
            (DenialTarget::Rooms("live/c".into()), NOW_S, true, false),
            (DenialTarget::Rooms("live/*".into()), NOW_S, true, true),
            (DenialTarget::Rooms("other/*".into()), NOW_S, false, false),
            (DenialTarget::Push(room("live/c")), NOW_S, false, false),
        ] {
            let denylist = Denylist::default();
            denylist.set(1, on.clone(), denial(before));
            let issued = claims(Some(NOW_S - 10));
            assert_eq!(denylist.revokes(&issued, &room("live/c"), NOW_S), hits_c, "{on:?}");
            assert_eq!(denylist.revokes(&issued, &room("live/d"), NOW_S), hits_d, "{on:?}");
            let is_room = matches!(on, DenialTarget::Rooms(_)) && hits_c;
            let revoked_s = denylist.room_revoked_s(&room("live/c"), NOW_S);
            assert_eq!(revoked_s, is_room.then_some(NOW_S), "{on:?}");
            assert!(!denylist.revokes(&issued, &room("live/c"), NOW_S + 101), "{on:?} is over");
            if before > 0 && hits_c {
                assert!(denylist.revokes(&claims(None), &room("live/c"), NOW_S), "of unknown age");
                assert!(!denylist.revokes(&claims(Some(NOW_S)), &room("live/c"), NOW_S), "newer");
            }
            denylist.set(2, on, None);
            assert!(!denylist.revokes(&issued, &room("live/c"), NOW_S) && denylist.is_empty());
        }
    }

    #[test]
    fn keys_are_revoked_by_id_or_room() {
        let key = KeyInfo { id: KeyId(7), room: room("live/c"), created_unix_s: NOW_S - 10 };
        let (on, end) = revoked_key(KeyId(7));
        assert!(on.check().is_ok() && end.until_unix_s > end.set_unix_s);
        for (on, before, hits) in [
            (on, 0, true),
            (revoked_key(KeyId(8)).0, 0, false),
            (DenialTarget::Rooms("live/c".into()), NOW_S, true),
            (DenialTarget::Rooms("live/*".into()), NOW_S, true),
            (DenialTarget::Rooms("live/c".into()), NOW_S - 10, false),
            (DenialTarget::Rooms("live/d".into()), NOW_S, false),
        ] {
            let denylist = Denylist::default();
            denylist.set(1, on.clone(), denial(before));
            assert_eq!(denylist.revokes_key(&key, NOW_S), hits, "{on:?}");
            assert!(!denylist.revokes_key(&key, NOW_S + 101), "{on:?} is over");
        }
    }

    #[test]
    fn pushes_are_denied_by_room() {
        let denylist = Denylist::default();
        denylist.replace(5, vec![(DenialTarget::Push(room("live/c")), denial(0).unwrap())]);
        assert!(denylist.push(&room("live/c"), NOW_S).is_some());
        assert!(denylist.push(&room("live/d"), NOW_S).is_none());
        assert!(denylist.push(&room("live/c"), NOW_S + 101).is_none());
        denylist.replace(4, Vec::new());
        assert!(denylist.push(&room("live/c"), NOW_S).is_some(), "news of before");
        denylist.replace(6, Vec::new());
        assert!(denylist.push(&room("live/c"), NOW_S).is_none());
    }

    #[tokio::test]
    async fn a_pass_is_void_as_soon_as_its_token_is_taken_back() {
        let access = Arc::new(Access::default());
        let grant = SessionGrant::new(&access, claims(Some(0)), room("live/c"));
        assert!(!grant.is_revoked() && !grant.is_revoked());
        let far = Denial { until_unix_s: u64::MAX, ..denial(u64::MAX).unwrap() };
        access.denylist.set(1, DenialTarget::Token("j2".into()), Some(far.clone()));
        assert!(!grant.is_revoked(), "another one");
        let told = tokio::join!(grant.revoked(), async {
            access.denylist.set(2, DenialTarget::Token("j1".into()), Some(far.clone()));
        });
        assert_eq!(told, ((), ()));
        assert!(grant.is_revoked() && grant.is_revoked(), "and stays so");
    }
}
