//! Keys and denials that were created while a clock was ahead: they count as created when that was noticed.
//!
//! A clock that has been corrected looks like one that has gone wrong. So a [`Redating`] first changes only what
//! readers see, and can be withdrawn. The leader makes it permanent once it trusts its clock.

use std::fmt;

use wire::control::{Denial, DenialTarget, KeyId, Refusal, Response};

use super::keys::{Key, Terms};
use super::{Changes, State};
use crate::command::CLOCK_START_UNIX_S;

/// The setting that holds a [`Redating`], with the version of its value.
pub(crate) const SETTING: &str = "redating.1";
/// Follows the value in a command that makes it permanent.
pub(crate) const PERMANENT: &str = " permanent";
/// Longest overlap of a key rotation that the API accepts.
const MAX_OVERLAP_S: u64 = 30 * 86_400;

/// Creation times from `first_s` to `last_s` count as `to_s`; all in seconds since 1970. The default changes nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Redating {
    pub(crate) first_s: u64,
    pub(crate) last_s: u64,
    pub(crate) to_s: u64,
}

impl Redating {
    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split(' ').map(str::parse);
        let mut next = || fields.next()?.ok();
        Some(Self { first_s: next()?, last_s: next()?, to_s: next()? })
    }

    fn covers(self, created_s: u64) -> bool {
        self.first_s > 0 && (self.first_s..=self.last_s).contains(&created_s)
    }

    pub(super) fn denial(self, denial: &Denial) -> Denial {
        if self.covers(denial.set_unix_s) { denial.redated(self.to_s) } else { denial.clone() }
    }
}

impl fmt::Display for Redating {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.first_s, self.last_s, self.to_s)
    }
}

impl State {
    /// The redating in force.
    pub(crate) fn redating(&self) -> Redating {
        self.settings.get(SETTING).and_then(|text| Redating::parse(text)).unwrap_or_default()
    }

    /// The earliest and the latest stored creation time after `unix_s`.
    pub(crate) fn created_after(&self, unix_s: u64) -> Option<(u64, u64)> {
        // No key is younger than the clock that never goes back, and there may be half a million.
        let has_keys = self.clock_s.saturating_add(CLOCK_START_UNIX_S) > unix_s;
        let keys =
            has_keys.then(|| self.keys.values().map(Key::created_unix_s)).into_iter().flatten();
        let times = self.denylist.values().map(|denial| denial.set_unix_s).chain(keys);
        times
            .filter(|at_s| *at_s > unix_s)
            .map(|at_s| (at_s, at_s))
            .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    pub(super) fn set_redating(
        &mut self,
        value: Option<String>,
        changes: &mut Changes,
    ) -> Result<Response, Refusal> {
        changes.denylist.extend(self.denylist.keys().cloned());
        let permanent =
            value.as_deref().and_then(|text| Redating::parse(text.strip_suffix(PERMANENT)?));
        let Some(redating) = permanent else { return self.set(SETTING.to_owned(), value) };
        let terms = self
            .terms
            .keys()
            .filter_map(|id| Some((*id, self.key_terms(*id, redating)?)))
            .collect();
        let created =
            Vec::from_iter(self.keys.values().map(|key| self.creation_time(key, redating)));
        self.terms = terms;
        for (key, created_s) in self.keys.values_mut().zip(created) {
            key.created_s = created_s.saturating_sub(CLOCK_START_UNIX_S);
        }
        self.denylist.values_mut().for_each(|denial| *denial = redating.denial(denial));
        self.denial_ends =
            self.denylist.iter().map(|(on, denial)| (denial.until_unix_s, on.clone())).collect();
        self.set(SETTING.to_owned(), None)
    }

    /// The creation time of a key. It stays on its side of the revocations of its room.
    pub(super) fn creation_time(&self, key: &Key, redating: Redating) -> u64 {
        let created_s = key.created_unix_s();
        if !redating.covers(created_s) {
            return created_s;
        }
        let rooms =
            [key.room.to_string(), format!("{}/*", key.room.app())].map(DenialTarget::Rooms);
        let denials = rooms.iter().filter_map(|on| self.denylist.get(on));
        let escaped =
            denials.clone().map(|denial| redating.denial(denial).before_unix_s).max().unwrap_or(0);
        match denials.clone().any(|denial| created_s < denial.before_unix_s) {
            true => redating.to_s,
            false => redating.to_s.max(escaped),
        }
    }

    /// The terms of a key. If a redated key has replaced it, the overlap begins anew.
    ///
    /// The state does not record rotations. A key counts as replaced if its end follows the creation of another key
    /// of its room by an overlap that an operator would choose: at most an hour, or whole minutes.
    pub(super) fn key_terms(&self, id: KeyId, redating: Redating) -> Option<Terms> {
        let mut found = self.terms.get(&id)?.clone();
        let Some(until_s) = found.terms.until_unix_s.filter(|_| redating.first_s > 0) else {
            return Some(found);
        };
        let of_room =
            self.keys.get(&id).and_then(|key| self.room_keys.get(&key.room)).into_iter().flatten();
        let overlaps = of_room.filter_map(|other| {
            let created_s = self.keys.get(other)?.created_unix_s();
            // A replacement inherits an end that was given with the key.
            let is_given = self
                .terms
                .get(other)
                .is_some_and(|other| other.terms.until_unix_s == Some(until_s));
            let overlap_s = until_s
                .checked_sub(created_s)
                .filter(|_| redating.covers(created_s) && !is_given)?;
            (overlap_s <= 3600 || (overlap_s % 60 == 0 && overlap_s <= MAX_OVERLAP_S))
                .then_some(overlap_s)
        });
        if let Some(overlap_s) = overlaps.min() {
            found.terms.until_unix_s = Some(redating.to_s.saturating_add(overlap_s).min(until_s));
        }
        Some(found)
    }

    /// A revocation of everything issued so far covers every key that precedes it in the log, whatever its date.
    pub(super) fn date_keys_before(&mut self, on: &DenialTarget, denial: &Denial) {
        let DenialTarget::Rooms(rooms) = on else { return };
        if denial.before_unix_s <= denial.set_unix_s {
            return;
        }
        let latest_s = (denial.before_unix_s - 1).saturating_sub(CLOCK_START_UNIX_S);
        let is_covered = |key: &Key| {
            rooms == key.room.as_str() || rooms.strip_suffix("/*") == Some(key.room.app())
        };
        for key in self.keys.values_mut().filter(|key| key.created_s > latest_s && is_covered(key))
        {
            key.created_s = latest_s;
        }
    }
}
