//! Pushes on their way to rooms: admission of publishers, and what the home is told of a push.
//!
//! In: requests of RTMP connections. Out: to the [`Relay`], which carries the push's [`Intake`] to the room's home
//! until one side ends it. Whether the room is free is the home's decision; whether the key is right is the control
//! plane's answer; only the order of the checks is decided here. A running push is ended when its room is denied or
//! its key or token revoked.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use auth::limits::{Account, LimitScope, Limits, Operation};
use auth::{Access, AuthError, Credentials, Denylist, SessionGrant};
use base::{Reason, Refusal};
use cluster::Client;
use hooks::{Decision, Hooks, Kind};
use tokio::time::Instant;
use tracing::{Span, field, warn};
use wire::contribute::Admission;
use wire::control::{Denial, KeyInfo, KeyVerdict, NEVER_EXPIRES};
use wire::links::Links;
use wire::node_api::clip;
use wire::{NodeId, RoomId, trace};

use crate::contribute::Relay;
use crate::ingest::{Kicker, Publication, PublishRequest, Publishes, Pushed};
use crate::registry::Registry;

/// Condition under which clients may publish.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Policy {
    /// With a key of the room, a token that allows it, or a signed URL.
    #[default]
    Key,
    /// Without credentials.
    Open,
}

/// Leads pushes to their rooms.
#[derive(Debug)]
pub(crate) struct Publisher {
    pub(crate) node: NodeId,
    pub(crate) policy: Policy,
    pub(crate) access: Arc<Access>,
    pub(crate) client: Client,
    pub(crate) links: Links,
    pub(crate) rooms: Arc<Registry>,
    pub(crate) hooks: Option<Hooks>,
    pub(crate) limits: Arc<Limits>,
    /// Whether a push with a newer key takes the room from one with an older key.
    pub(crate) take_over: bool,
}

/// The credential by which a push was admitted.
#[derive(Debug)]
enum Credential {
    /// Nothing is asked for.
    Open,
    /// A token, which may be taken back.
    Token(Box<SessionGrant>),
    /// A key of the room; not known if the control plane is of a build that does not say which.
    Key(Option<KeyInfo>),
}

impl Credential {
    /// Names the key or the user in `span`, and so in all log lines of the connection.
    fn record(&self, span: &Span) {
        match self {
            Self::Token(grant) => span.record("user", grant.claims().user.as_deref()),
            Self::Key(Some(key)) => span.record("key", field::display(&key.id)),
            Self::Open | Self::Key(None) => span,
        };
    }

    /// The key or user, as the room's home is told.
    fn admission(&self) -> Admission {
        match self {
            Self::Token(grant) => {
                let user = grant.claims().user.as_deref().map(clip);
                Admission { key: None, user }
            }
            Self::Key(key) => Admission { key: key.as_ref().map(|key| key.id), user: None },
            Self::Open => Admission::default(),
        }
    }
}

impl Publisher {
    /// The checks that cost no request to another node.
    fn screen(&self, request: &PublishRequest) -> Result<(), Refusal> {
        if let Some(forbidden) = self.forbidden(&request.room) {
            return Err(forbidden);
        }
        let credentials = request.token.as_deref().unwrap_or(&request.query);
        let limits = &self.limits;
        let of_key = (!credentials.is_empty()).then(|| limits.of(LimitScope::Key, credentials));
        let accounts = [Some(limits.address(request.peer.ip())), Some(limits.node()), of_key];
        self.charge(&accounts.into_iter().flatten().collect::<Vec<_>>())
    }

    async fn authenticate(
        &self,
        request: &PublishRequest,
        push: u64,
    ) -> Result<Credential, Refusal> {
        if self.policy == Policy::Open {
            return Ok(Credential::Open);
        }
        let room = &request.room;
        let (token, from) = (request.token.as_deref(), Some(request.peer.ip()));
        let credentials = Credentials { token, query: &request.query, from };
        let judge = || self.access.publish(room, credentials, now().as_secs());
        let judged = match judge() {
            Err(AuthError::UnknownKey) if self.access.keyring.renewed().await => judge(),
            judged => judged,
        };
        match judged {
            Ok(claims) => {
                let grant = SessionGrant::new(&self.access, claims, room.clone());
                return Ok(Credential::Token(Box::new(grant)));
            }
            // Not a token of ours: perhaps a key.
            Err(AuthError::Missing | AuthError::Malformed(_)) => {}
            Err(denied) => return Err(Refusal::denied(denied.to_string())),
        }
        let denied = || {
            Refusal::denied(match room.is_like_key() {
                // The name stays out of texts and logs.
                true => "the stream name is missing: push to .../APP/NAME?token=KEY".to_owned(),
                // One text for a missing, a wrong and a revoked key, which says nothing to a guesser.
                false => format!("no valid key for {room}: push to .../{room}?token=KEY"),
            })
        };
        let key = request.token.as_deref().ok_or_else(denied)?;
        let verdict = self.client.use_key(room, key, request.peer.ip(), push).await;
        // A holder of the secret may learn why it is rejected.
        let why = match verdict {
            Ok(KeyVerdict::Opens) => match self.client.find_key(room, key).await {
                Ok(Some(info)) if !self.access.denylist.revokes_key(&info, now().as_secs()) => {
                    return Ok(Credential::Key(Some(info)));
                }
                // Revoked since it was asked about.
                Ok(_) => return Err(denied()),
                Err(error) => {
                    warn!(%room, %error, "publish key not identified; revoking it will not end the push");
                    return Ok(Credential::Key(None));
                }
            },
            Ok(KeyVerdict::Unknown) => return Err(denied()),
            Ok(KeyVerdict::NotYet) => "does not open yet",
            Ok(KeyVerdict::Expired) => "has expired",
            Ok(KeyVerdict::Used) => "was for one push, and has been used",
            Ok(KeyVerdict::WrongAddress) => "may not be used from this address",
            Err(error) => {
                warn!(%room, %error, "publish key not checked");
                let why = "keys cannot be checked now; push again in a moment";
                return Err(Refusal::unavailable(why));
            }
        };
        Err(Refusal::denied(format!("the key for {room} {why}")))
    }

    /// Creation time of a push's key, where that decides anything. A signed URL has only an end.
    fn standing(&self, credential: &Credential) -> u64 {
        match credential {
            _ if !self.take_over => 0,
            Credential::Token(grant) => {
                let claims = grant.claims();
                let ends_s = claims.is_signed_url.then_some(claims.expires_s);
                ends_s.or(claims.issued_s).unwrap_or(0)
            }
            Credential::Key(Some(key)) => key.created_unix_s,
            Credential::Key(None) | Credential::Open => 0,
        }
    }

    fn charge(&self, accounts: &[Account]) -> Result<(), Refusal> {
        let charged = self.limits.charge(Operation::Publish, accounts, Instant::now());
        charged.map_err(|limited| {
            Refusal::new(Reason::RateLimited(limited.reason()), limited.to_string())
        })
    }

    /// Asks the application whether this push may be. What is returned tells it of the end when dropped.
    async fn ask(
        &self,
        request: &PublishRequest,
        credential: &Credential,
        push: u64,
    ) -> Result<Option<Told>, Refusal> {
        let Some(hooks) = &self.hooks else { return Ok(None) };
        let user = match credential {
            Credential::Token(grant) => grant.claims().user.clone().unwrap_or_default(),
            Credential::Open | Credential::Key(_) => String::new(),
        };
        let room = &request.room;
        let event = hooks::Event {
            address: Some(request.peer),
            user,
            protocol: "rtmp",
            session: format!("{push:016x}"),
            query: request.query.clone(),
            ..hooks::Event::new(Kind::Publish, room.app(), room.name())
        };
        match hooks.decide(event.clone()).await {
            Decision::Allow => Ok(Some(Told { hooks: hooks.clone(), event })),
            Decision::Deny(why) => Err(Refusal::denied(why)),
        }
    }

    /// The refusal of pushes to a room that is denied.
    fn forbidden(&self, room: &RoomId) -> Option<Refusal> {
        let denial = self.access.denylist.push(room, now().as_secs())?;
        Some(forbidden(room, &denial))
    }
}

/// A push that the application knows of; dropped, it is told of the end.
struct Told {
    hooks: Hooks,
    event: hooks::Event,
}

impl Drop for Told {
    fn drop(&mut self) {
        let event = hooks::Event { kind: Kind::Unpublish, ..self.event.clone() };
        self.hooks.notify(event);
    }
}

impl Publishes for Publisher {
    async fn open(&self, request: PublishRequest) -> Result<Publication, Refusal> {
        // A key that was pasted in place of the name stays out of traces as it does out of logs.
        let mut span = match request.room.is_like_key() {
            true => trace::Tracer::default().start(trace::Operation::Push, &request.room),
            false => self.rooms.trace(trace::Operation::Push, &request.room),
        };
        span.attribute("user_agent.original", &request.encoder);
        let opened = self.admit(request, &mut span).await;
        span.finish(opened.as_ref().err().map(|refusal| refusal.reason.label()));
        opened
    }
}

impl Publisher {
    /// Checks a push and hands it to the home of its room.
    async fn admit(
        &self,
        request: PublishRequest,
        span: &mut trace::Span,
    ) -> Result<Publication, Refusal> {
        if self.client.is_own_agent(&request.encoder) {
            let why = "this is the cluster that the stream comes from; it cannot be its own target";
            return Err(Refusal::denied(why));
        }
        self.screen(&request)?;
        // Before the key is checked, which would use up one that is for a single push.
        let ticket = self.rooms.admit_push(&request.room).await?;
        let publish = rand::random::<u64>().max(1);
        let credential = self.authenticate(&request, publish).await?;
        credential.record(&Span::current());
        span.event("authenticated");
        // Only now: a stranger must not use up what the room has.
        self.charge(&[self.limits.of(LimitScope::Room, request.room.as_str())])?;
        let told = self.ask(&request, &credential, publish).await?;
        span.event("allowed");
        let standing = self.standing(&credential);
        let (publication, intake) = Publication::new();
        let kicker = intake.kicker();
        let pushed = Pushed {
            intake,
            ingest: self.node.clone(),
            source: request.peer,
            encoder: request.encoder,
            since_unix_ms: u64::try_from(now().as_millis()).unwrap_or(u64::MAX),
            publish,
            standing,
            admission: credential.admission(),
        };
        let (links, rooms) = (self.links.clone(), Arc::clone(&self.rooms));
        let room = request.room.clone();
        span.set_epoch(Relay::open(links, rooms, request.room, pushed).await?);
        ticket.begin();
        let denylist = Arc::clone(&self.access.denylist);
        // Ends with the push.
        tokio::spawn(async move {
            watch_over(&kicker, room, credential, denylist).await;
            kicker.released().await;
            drop(told);
        });
        Ok(publication)
    }
}

/// Ends a push whose room is denied or whose key or token is revoked; ends with the push.
async fn watch_over(
    kicker: &Kicker,
    room: RoomId,
    credential: Credential,
    denylist: Arc<Denylist>,
) {
    let mut changes = denylist.changes();
    let denied = async {
        loop {
            changes.mark_unchanged();
            if let Some(denial) = denylist.push(&room, now().as_secs()) {
                return forbidden(&room, &denial);
            }
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    };
    let revoked = async {
        match &credential {
            Credential::Token(grant) => grant.revoked().await,
            Credential::Key(Some(key)) => denylist.key_revoked(key).await,
            Credential::Open | Credential::Key(None) => std::future::pending().await,
        }
    };
    tokio::select! {
        refusal = denied => kicker.kick(refusal),
        () = revoked => kicker.kick(Refusal::denied(AuthError::Revoked.to_string())),
        () = kicker.released() => {}
    }
}

/// The refusal of pushes to a room on which there is `denial`.
fn forbidden(room: &RoomId, denial: &Denial) -> Refusal {
    let until = match denial.until_unix_s {
        NEVER_EXPIRES => String::new(),
        until => {
            let left_s = until.saturating_sub(now().as_secs()) + 1;
            format!(" for another {left_s} s")
        }
    };
    let why = match denial.reason.as_str() {
        "" => String::new(),
        reason => format!(": {reason}"),
    };
    Refusal::new(Reason::Forbidden, format!("publishing to {room} is forbidden{until}{why}"))
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
