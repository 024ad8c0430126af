//! The sessions of users whose tokens limit them, on all edges together.
//!
//! The registry decides each new session. This edge caches the decision and renews all its sessions in one report, so
//! that no later request waits for another node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use audience::{Coordinator, shared_hash};
use auth::Claims;
use auth::limits::client_prefix;
use dashmap::DashMap;
use media::playlist::query;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};
use tokio::time::{MissedTickBehavior, interval};
use wire::sessions::{Claim, Report, SessionId, Step};

use super::viewer::octets;
use super::{ViewError, ViewRequest};
use crate::query::Query;

/// Interval of renewals, and the longest time for which a refusal is cached.
const RENEW_EVERY: Duration = Duration::from_secs(2);
/// Renewals after which a polling session without requests is forgotten; less than its lease at the registry.
const IDLE_ROUNDS: u8 = 5;
/// Sessions with a limit at once; further ones are refused for the moment.
const MAX_SESSIONS: usize = 500_000;

/// A session, and whether it only requests playlists.
type Key = (SessionId, bool);

#[derive(Debug)]
pub(super) struct SessionLimits {
    coordinator: Arc<dyn Coordinator>,
    leases: DashMap<Key, Arc<Lease>>,
    /// Connections that have closed since the last report.
    ended: Mutex<Vec<Claim>>,
    has_ended: Notify,
}

#[derive(Debug)]
struct Lease {
    limit: u16,
    is_granted: OnceCell<bool>,
    is_lost: AtomicBool,
    idle_rounds: AtomicU8,
}

/// The session of a connection; dropping it frees the session.
#[derive(Debug)]
pub(super) struct ConnectionLease {
    limits: Arc<SessionLimits>,
    claim: Claim,
    lease: Arc<Lease>,
}

/// The claim of a polling client with these claims, if they have a limit. Without a user, the token has the limit.
pub(super) fn claim(
    claims: &Claims,
    key: u64,
    request: &ViewRequest<'_>,
    step: Step,
) -> Option<Claim> {
    let limit = claims.max_sessions?.get();
    let user = claims.user.as_ref().map_or(key, |user| shared_hash(&[user.as_bytes()]));
    let network = shared_hash(&[&octets(client_prefix(request.peer.ip()))]);
    let agent = match Query::new(Some(request.credentials.query)).get(query::PLAYER) {
        Some(id) => shared_hash(&[id.as_bytes()]) % SessionId::PLAYER_IDS,
        None => shared_hash(&[request.agent]),
    };
    Some(Claim { session: SessionId { user, network, agent, connection: 0 }, limit, step })
}

fn key(claim: Claim) -> Key {
    (claim.session, claim.step == Step::Look)
}

impl SessionLimits {
    pub(super) fn new(coordinator: Arc<dyn Coordinator>) -> Arc<Self> {
        let (leases, ended, has_ended) = Default::default();
        Arc::new(Self { coordinator, leases, ended, has_ended })
    }

    /// Whether [`Self::poll`] would succeed without waiting.
    pub(super) fn has(&self, claim: Claim) -> bool {
        self.leases.get(&key(claim)).is_some_and(|lease| lease.touch())
    }

    /// Admits a request of a polling session.
    pub(super) async fn poll(&self, claim: Claim) -> Result<(), ViewError> {
        self.decide(&*self.lease(claim)?, claim).await
    }

    /// Admits a connection.
    pub(super) async fn connect(
        self: &Arc<Self>,
        mut claim: Claim,
    ) -> Result<ConnectionLease, ViewError> {
        claim.session.connection = rand::random_range(1..=u64::MAX);
        let held = ConnectionLease { limits: Arc::clone(self), claim, lease: self.lease(claim)? };
        self.decide(&held.lease, claim).await?;
        Ok(held)
    }

    fn lease(&self, claim: Claim) -> Result<Arc<Lease>, ViewError> {
        if let Some(known) = self.leases.get(&key(claim)) {
            return Ok(Arc::clone(&known));
        }
        if self.leases.len() >= MAX_SESSIONS {
            return Err(ViewError::unavailable(
                5,
                "this edge has too many sessions; use another edge",
            ));
        }
        let (is_granted, is_lost, idle_rounds) = Default::default();
        let new = || Arc::new(Lease { limit: claim.limit, is_granted, is_lost, idle_rounds });
        Ok(Arc::clone(&self.leases.entry(key(claim)).or_insert_with(new)))
    }

    async fn decide(&self, lease: &Lease, claim: Claim) -> Result<(), ViewError> {
        let request = async || self.report(vec![claim]).await.first().is_none_or(|it| *it);
        lease.is_granted.get_or_init(request).await;
        if lease.touch() { Ok(()) } else { Err(ViewError::SessionLimit(claim.limit)) }
    }

    async fn report(&self, claims: Vec<Claim>) -> Vec<bool> {
        self.coordinator.report(Report { claims, spans: Vec::new() }).await.granted
    }

    /// Renews and frees sessions. Never returns.
    pub(super) async fn tend(&self) {
        let mut renewal = interval(RENEW_EVERY);
        renewal.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = renewal.tick() => self.renew().await,
                () = self.has_ended.notified() => {
                    let ended = std::mem::take(&mut *self.ended.lock());
                    self.report(ended).await;
                }
            }
        }
    }

    async fn renew(&self) {
        let (mut claims, mut leases) = (Vec::new(), Vec::new());
        self.leases.retain(|&(session, is_look), lease| {
            let idle =
                if session.connection == 0 { lease.idle_rounds.fetch_add(1, Relaxed) } else { 0 };
            if lease.is_held() && idle == 0 {
                let step = if is_look { Step::LookAgain } else { Step::Continue };
                claims.push(Claim { session, limit: lease.limit, step });
                leases.push(Arc::clone(lease));
            }
            (lease.is_held() || !lease.is_granted.initialized()) && idle < IDLE_ROUNDS
        });
        for (lease, is_granted) in leases.iter().zip(self.report(claims).await) {
            lease.is_lost.fetch_or(!is_granted, Relaxed);
        }
    }
}

impl Lease {
    fn is_held(&self) -> bool {
        self.is_granted.get() == Some(&true) && !self.is_lost.load(Relaxed)
    }

    /// Notes a request, and returns whether it is admitted.
    fn touch(&self) -> bool {
        self.idle_rounds.store(0, Relaxed);
        self.is_held()
    }
}

impl ConnectionLease {
    /// Whether another session has taken its place.
    pub(super) fn is_lost(&self) -> bool {
        self.lease.is_lost.load(Relaxed)
    }
}

impl Drop for ConnectionLease {
    fn drop(&mut self) {
        self.limits.leases.remove(&key(self.claim));
        let mut ended = self.limits.ended.lock();
        // Beyond the limit a session ends with its lease.
        if ended.len() < MAX_SESSIONS && self.lease.is_granted.get() != Some(&false) {
            ended.push(Claim { step: Step::End, ..self.claim });
            self.limits.has_ended.notify_one();
        }
    }
}
