//! Concurrent sessions by user. Pure; times are monotonic.
//!
//! At the limit, a session from another network is refused. One from the same network replaces an older one there:
//! that is a player that reconnects, changes its protocol or renews its token. A player with an ID of its own does so
//! from any network. While it has a connection, its requests from the same network, such as probes, belong to that.
//!
//! Two players may look the same, and would replace each other for ever. They show by replaced sessions that go on
//! running; after a few of these, the session stays where it is until the other player has given up.
//!
//! A registry that takes over from another learns of running sessions only by their renewals. A session that has begun
//! meanwhile yields to them.

use std::collections::HashMap;

use wire::sessions::{Claim, SessionId, Step};

/// Lifetime of a polling session without a request: longer than the longest target duration.
const POLLING_LEASE_MS: u64 = 15_000;
/// Lifetime of a connected session without word from its edge.
const CONNECTED_LEASE_MS: u64 = 8_000;
/// Time for which a replaced player is refused, so that two players cannot take turns on one session.
const REPLACED_MS: u64 = 15_000;
/// Replaced sessions of one player that went on running, from which it is taken for two. One that fell silent on a bad
/// link runs on at its edge too.
const MAX_CONTESTS: usize = 3;
/// Time for which a new session yields to a running one: three renewals.
const PROVISIONAL_MS: u64 = 6_000;
/// Replaced players that are remembered for a user; the oldest is forgotten first.
const MAX_REPLACED: usize = 16;
/// Users with sessions. Further ones are admitted without a limit.
const MAX_USERS: usize = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct SessionLimits {
    users: HashMap<u64, User>,
}

#[derive(Debug, Default)]
struct User {
    /// Oldest first.
    sessions: Vec<Session>,
    replaced: Vec<Replaced>,
}

#[derive(Debug)]
struct Replaced {
    id: SessionId,
    /// Its share of [`MAX_CONTESTS`].
    contests: usize,
    until_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct Session {
    id: SessionId,
    /// False while it has only requested playlists.
    has_media: bool,
    /// Until then it yields to a running session that is not known yet.
    provisional_until_ms: u64,
    until_ms: u64,
}

impl SessionLimits {
    /// Whether the claim is granted.
    pub(super) fn claim(&mut self, now_ms: u64, claim: Claim) -> bool {
        if self.users.len() >= MAX_USERS && !self.users.contains_key(&claim.session.user) {
            return true;
        }
        let user = self.users.entry(claim.session.user).or_default();
        user.expire(now_ms);
        user.claim(now_ms, claim)
    }

    pub(super) fn sweep(&mut self, now_ms: u64) {
        self.users.retain(|_, user| {
            user.expire(now_ms);
            !user.sessions.is_empty()
        });
    }
}

impl Session {
    /// Whether it is the connection of the named player that polls as `id`.
    fn covers(&self, id: SessionId) -> bool {
        let is_named = id.agent < SessionId::PLAYER_IDS;
        is_named && self.id.connection != 0 && SessionId { connection: 0, ..self.id } == id
    }
}

impl User {
    fn expire(&mut self, now_ms: u64) {
        self.sessions.retain(|session| now_ms < session.until_ms);
        self.replaced.retain(|session| now_ms < session.until_ms);
    }

    fn claim(&mut self, now_ms: u64, Claim { session: id, limit, step }: Claim) -> bool {
        if step == Step::End {
            self.sessions.retain(|session| session.id != id);
            return true;
        }
        let lease_ms = if id.connection == 0 { POLLING_LEASE_MS } else { CONNECTED_LEASE_MS };
        let has_media = matches!(step, Step::Begin | Step::Continue);
        let is_running = matches!(step, Step::Continue | Step::LookAgain);
        let until_ms = now_ms + lease_ms;
        if let Some(known) = self.sessions.iter_mut().find(|session| session.id == id) {
            *known = Session { has_media: known.has_media || has_media, until_ms, ..*known };
            return true;
        }
        let is_same_player = |session: &Session| session.id.is_same_player(&id);
        let is_near =
            |session: &Session| session.id.network == id.network || is_same_player(session);
        let has_neighbor = self.sessions.iter().any(is_near);
        if !has_media && has_neighbor || self.sessions.iter().any(|it| it.covers(id)) {
            return true;
        }
        let find = |wanted: &dyn Fn(&Session) -> bool| self.sessions.iter().position(wanted);
        if let Some(announced) = find(&|session| is_near(session) && !session.has_media) {
            self.sessions.remove(announced);
        } else if self.sessions.len() >= usize::from(limit) && is_running && !has_neighbor {
            let newest = self.sessions.iter().rposition(|it| now_ms < it.provisional_until_ms);
            let Some(newest) = newest else { return false };
            self.sessions.remove(newest);
        } else if self.sessions.len() >= usize::from(limit) {
            let older = find(&is_same_player).or_else(|| find(&is_near));
            let Some(older) = older else { return false };
            if step != Step::Begin {
                let own = self.replaced.iter_mut().rfind(|replaced| replaced.id == id);
                own.into_iter().for_each(|replaced| replaced.contests = replaced.contests.max(1));
                return false;
            }
            if !self.replace(now_ms, older, id) {
                return false;
            }
        }
        let provisional_until_ms = if is_running { 0 } else { now_ms + PROVISIONAL_MS };
        self.sessions.push(Session { id, has_media, provisional_until_ms, until_ms });
        true
    }

    /// Removes the session at `older` for `id`, unless that player has been replaced itself.
    fn replace(&mut self, now_ms: u64, older: usize, id: SessionId) -> bool {
        let until_ms = now_ms + REPLACED_MS;
        let own = |replaced: &&mut Replaced| replaced.id.is_same_player(&id);
        let contests: usize = self.replaced.iter_mut().filter(own).map(|it| it.contests).sum();
        if contests >= MAX_CONTESTS {
            let contested = self.replaced.iter_mut().filter(own).filter(|it| it.contests == 1);
            contested.for_each(|replaced| replaced.until_ms = until_ms);
            return false;
        }
        let older = self.sessions.remove(older).id;
        if self.replaced.len() >= MAX_REPLACED {
            self.replaced.remove(0);
        }
        let contests = if older.is_same_player(&id) { 0 } else { MAX_CONTESTS };
        self.replaced.push(Replaced { id: older, contests, until_ms });
        true
    }
}

#[cfg(test)]
mod tests {
    use Step::{Begin, Continue, End, Look, LookAgain};
    use proptest::prelude::*;

    use super::*;

    /// Network, user agent and connection.
    type Id = (u64, u64, u64);

    /// In place of a user agent: the player's own ID.
    const NAMED: u64 = 2;

    fn claim(limit: u16, (network, agent, connection): Id, step: Step) -> Claim {
        let agent = if agent == NAMED { agent } else { SessionId::PLAYER_IDS + agent };
        Claim { session: SessionId { user: 7, network, agent, connection }, limit, step }
    }

    /// Replays steps of `(time, session, step, is granted)`.
    fn replay(limit: u16, steps: &[(u64, Id, Step, bool)]) {
        let mut limits = SessionLimits::default();
        for (at, &(now_ms, id, step, expected)) in steps.iter().enumerate() {
            assert_eq!(limits.claim(now_ms, claim(limit, id, step)), expected, "step {at}");
        }
    }

    #[test]
    fn other_network_waits_for_a_free_session() {
        replay(
            2,
            &[
                (0, (1, 0, 0), Look, true),
                (0, (2, 0, 9), Begin, true),
                (0, (3, 0, 0), Look, false),
                (0, (3, 0, 8), Begin, false),
                (1, (2, 0, 9), End, true),
                (1, (3, 0, 0), Begin, true),
                (POLLING_LEASE_MS - 1, (4, 0, 0), Look, false),
                (POLLING_LEASE_MS, (4, 0, 0), Look, true),
            ],
        );
    }

    #[test]
    fn reconnect_replaces_the_older_connection() {
        replay(
            1,
            &[
                (0, (1, 0, 8), Begin, true),
                (1, (1, 0, 0), Look, true),
                (2, (1, 0, 8), Continue, true),
                (3, (1, 0, 9), Begin, true),
                (4, (1, 0, 8), Continue, false),
                (4, (1, 0, 8), End, true),
                (5, (2, 0, 0), Look, false),
            ],
        );
    }

    #[test]
    fn page_and_native_player_share_a_session_but_two_players_do_not() {
        let (page, native, other) = ((1, 1, 0), (1, 4, 0), (1, 3, 0));
        replay(
            1,
            &[
                (0, page, Look, true),
                (1, native, Begin, true),
                (2, page, Look, true),
                (3, native, Continue, true),
                (4, other, Begin, true),
                (5, native, Continue, false),
                (6, native, Begin, false),
                (7, other, Continue, true),
            ],
        );
    }

    #[test]
    fn named_player_keeps_its_session_in_another_network() {
        replay(
            1,
            &[
                (0, (1, NAMED, 0), Begin, true),
                (1, (2, 0, 0), Look, false),
                (1, (2, NAMED, 0), Look, true),
                (2, (2, NAMED, 0), Begin, true),
                (3, (1, NAMED, 0), Continue, false),
                (4, (1, NAMED, 9), Begin, true),
            ],
        );
    }

    #[test]
    fn probe_of_a_named_player_does_not_replace_its_connection() {
        let (flv, probe) = ((1, NAMED, 9), (1, NAMED, 0));
        replay(
            1,
            &[
                (0, flv, Begin, true),
                (1, probe, Begin, true),
                (2, flv, Continue, true),
                (2, probe, Continue, true),
                (3, flv, End, true),
                (4, probe, Continue, true),
                (5, (2, 0, 0), Begin, false),
            ],
        );
    }

    #[test]
    fn equal_players_stop_replacing_each_other() {
        let at = |connection: u64| (2_000 * connection, (1, 0, connection));
        let mut steps = vec![(0, at(1).1, Begin, true)];
        for (now_ms, id) in (2..=4).map(at) {
            let older = (1, 0, id.2 - 1);
            steps.extend([(now_ms, id, Begin, true), (now_ms, older, Continue, false)]);
        }
        for (now_ms, id) in (5..30).map(at) {
            steps.extend([(now_ms, id, Begin, false), (now_ms, at(4).1, Continue, true)]);
        }
        steps.extend([(60_000, at(4).1, End, true), (60_000, at(30).1, Begin, true)]);
        replay(1, &steps);
    }

    #[test]
    fn running_session_keeps_its_place_at_a_new_registry() {
        let (viewer, newcomer, late) = ((1, 0, 0), (2, 0, 0), (3, 0, 0));
        for (first, again) in [(Begin, Continue), (Look, LookAgain)] {
            replay(
                1,
                &[
                    (0, newcomer, first, true),
                    (1, newcomer, again, true),
                    (2_000, viewer, again, true),
                    (2_001, newcomer, again, false),
                    (2_002, newcomer, first, false),
                    (4_000, viewer, again, true),
                ],
            );
            replay(1, &[(0, viewer, first, true), (PROVISIONAL_MS, late, again, false)]);
        }
    }

    proptest! {
        #[test]
        fn never_more_sessions_than_the_limit(
            limit in 1..4_u16,
            steps in prop::collection::vec((0..4_000_u64, (0..3_u64, 0..3_u64, 0..3_u64), 0..5_usize), 0..80),
        ) {
            let (mut limits, mut now_ms) = (SessionLimits::default(), 0);
            for (passed_ms, id, step) in steps {
                now_ms += passed_ms;
                let claim = claim(limit, id, [Look, Begin, Continue, End, LookAgain][step]);
                let is_granted = limits.claim(now_ms, claim);
                let sessions = &limits.users[&7].sessions;
                prop_assert!(sessions.len() <= usize::from(limit));
                if matches!(claim.step, Begin | Continue) {
                    prop_assert_eq!(is_granted, sessions.iter().any(|it| it.id == claim.session || it.covers(claim.session)));
                }
            }
            limits.sweep(now_ms + POLLING_LEASE_MS);
            prop_assert!(limits.users.is_empty());
        }
    }
}
