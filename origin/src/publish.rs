//! Admission of publishers, whatever their protocol.
//!
//! The home decides whether a room is free and the control plane whether a key is valid; this module orders the checks.
//! The [`Relay`] then carries the push to the room's home. A running push is ended when its room is denied or its key
//! or token is revoked.

mod backend;
mod reconnects;

use std::net::IpAddr;
use std::sync::Arc;

use auth::address_rules::{self, Action, TEST_ROOM};
use auth::limits::{Account, LimitScope, Limits, Operation};
use auth::{Access, AuthError, Credentials, Denylist, SessionGrant};
use base::clock::{unix_ms, unix_s};
use base::{ClientRequest, Reason, Refusal};
use cluster::Client;
use config::{Config, PublishPolicy};
use hooks::{Hooks, Kind, Loss};
use tokio::time::Instant;
use tracing::{Span, field, warn};
use wire::contribute::{Admission, PushDetails};
use wire::control::{Denial, KeyDetails, KeyId, KeyInfo, KeyTerms, KeyVerdict, NEVER_EXPIRES};
use wire::links::Links;
use wire::node_api::clip;
use wire::{NodeId, RoomId, trace};

use self::backend::Approvals;
use self::reconnects::{Encoder, Reconnects};
use crate::contribute::Relay;
use crate::ingest::conversion::Converters;
use crate::ingest::restrictions::Restrictions;
use crate::ingest::{Kicker, Names, Publication, PublishRequest, PublisherInfo, Publishes, Pushed};
use crate::metrics::{Counted, Metrics};
use crate::protocols::entrance::Opened;
use crate::registry::Registry;

/// Admits publishers and leads their pushes to their rooms; see [`Publishes::open`].
#[derive(Debug)]
pub struct Publisher {
    pub(crate) node: NodeId,
    pub(crate) settings: crate::LiveSettings,
    pub(crate) access: Arc<Access>,
    pub(crate) client: Client,
    pub(crate) links: Links,
    pub(crate) rooms: Arc<Registry>,
    pub(crate) converters: Arc<Converters>,
    pub(crate) hooks: Option<Hooks>,
    pub(crate) reconnects: Arc<Reconnects>,
    pub(crate) limits: Arc<Limits>,
    pub(crate) metrics: Arc<Metrics>,
}

/// The credential by which a push was admitted.
#[derive(Debug)]
enum Credential {
    /// Nothing is asked for.
    Open,
    /// A token, which may be taken back.
    Token(Box<SessionGrant>),
    /// A key of the room.
    Key {
        info: KeyInfo,
        /// Whether it is a single-use key that has yet to be spent.
        is_unspent: bool,
    },
}

impl Credential {
    /// Names the key or the user in `span`, and so in all log lines of the connection.
    fn record(&self, span: &Span) {
        match self {
            Self::Token(grant) => span.record("user", grant.claims().user.as_deref()),
            Self::Key { info: key, .. } => span.record("key", field::display(&key.id)),
            Self::Open => span,
        };
    }

    /// The key or user, as the room's home is told.
    fn admission(&self) -> Admission {
        match self {
            Self::Token(grant) => {
                let user = grant.claims().user.as_deref().map(clip);
                Admission { key: None, user }
            }
            Self::Key { info: key, .. } => Admission { key: Some(key.id), user: None },
            Self::Open => Admission::default(),
        }
    }
}

impl Publisher {
    /// Counts a refusal that a protocol has sent to its client, at admission or later.
    pub fn count_refusal(&self, refusal: &Refusal) {
        self.metrics.refuse(refusal.reason.label());
    }

    /// The checks that cost no request to another node.
    async fn screen(&self, request: &PublishRequest, config: &Config) -> Result<(), Refusal> {
        if self.client.is_own_agent(&request.encoder) {
            let why = "the stream comes from this cluster, which cannot be its own target";
            return Err(Refusal::denied(why));
        }
        let known = self.access.denylist.known().await;
        known.map_err(|unknown| Refusal::unavailable(unknown.to_string()))?;
        self.check_room(&request.room)?;
        if request.room.as_str() != TEST_ROOM {
            check_address(config, &request.room, request.protocol, request.peer.ip())?;
        }
        let credentials = match request.token.as_deref().unwrap_or(&request.query) {
            "" if self.names().are_secret => request.room.as_str(),
            credentials => credentials,
        };
        let limits = &self.limits;
        let of_key = (!credentials.is_empty()).then(|| limits.of(LimitScope::Key, credentials));
        let accounts = [Some(limits.address(request.peer.ip())), Some(limits.node()), of_key];
        self.charge(&accounts.into_iter().flatten().collect::<Vec<_>>())
    }

    async fn authenticate(
        &self,
        request: &PublishRequest,
        config: &Config,
        push: u64,
    ) -> Result<Credential, Refusal> {
        let room = &request.room;
        let needs_key = room.as_str() == TEST_ROOM
            && check_address(config, room, request.protocol, request.peer.ip()).is_err();
        if config.auth.publish == PublishPolicy::Open && !needs_key {
            return Ok(Credential::Open);
        }
        let (token, from) = (request.token.as_deref(), Some(request.peer.ip()));
        let credentials = Credentials { token, query: &request.query, from };
        let judge = || self.access.publish(room, credentials, unix_s());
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
        let key = request.token.as_deref().ok_or_else(|| invalid_key(room))?;
        let found = self.find_key(room, key).await.map_err(|error| unchecked_key(room, &error))?;
        let found = found.filter(|key| !self.access.denylist.revokes_key(&key.info, unix_s()));
        let KeyDetails { info, terms, is_used } = found.ok_or_else(|| invalid_key(room))?;
        let verdict = terms.verdict(unix_s(), request.peer.ip());
        let is_unspent = terms.once && !is_used && verdict == KeyVerdict::Opens;
        // The leader's clock decides on terms: now, or when the key is spent.
        if !is_unspent && terms != KeyTerms::default() {
            self.use_key(request, push).await?;
        }
        Ok(Credential::Key { info, is_unspent })
    }

    /// Looks a key up without spending it.
    async fn find_key(
        &self,
        room: &RoomId,
        key: &str,
    ) -> Result<Option<KeyDetails>, cluster::Error> {
        let Some(info) = self.client.find_key(room, key).await? else { return Ok(None) };
        let after = info.id.0.checked_sub(1).map(KeyId);
        let page = self.client.key_details(Some(room), after, 1).await?;
        Ok(page.into_iter().find(|details| details.info.id == info.id))
    }

    /// Has the leader check the terms of the request's key, which spends a single-use key.
    async fn use_key(&self, request: &PublishRequest, push: u64) -> Result<(), Refusal> {
        let (room, key) = (&request.room, request.token.as_deref().unwrap_or_default());
        let verdict = self.client.use_key(room, key, request.peer.ip(), push).await;
        // A holder of the secret may learn why it is rejected.
        let why = match verdict.map_err(|error| unchecked_key(room, &error))? {
            KeyVerdict::Opens => return Ok(()),
            KeyVerdict::Unknown => return Err(invalid_key(room)),
            KeyVerdict::NotYet => "is not valid yet",
            KeyVerdict::Expired => "has expired",
            KeyVerdict::Used => "was for one push, and has been used",
            KeyVerdict::WrongAddress => "may not be used from this address",
        };
        Err(Refusal::denied(format!("the key for {room} {why}")))
    }

    /// Creation time of a push's key, where that decides anything. A signed URL has only an end.
    fn priority(&self, credential: &Credential) -> u64 {
        match credential {
            _ if !self.settings.borrow().auth.take_over => 0,
            Credential::Token(grant) => {
                let claims = grant.claims();
                let ends_s = claims.is_signed_url.then_some(claims.expires_s);
                ends_s.or(claims.issued_s).unwrap_or(0)
            }
            Credential::Key { info: key, .. } => key.created_unix_s,
            Credential::Open => 0,
        }
    }

    fn charge(&self, accounts: &[Account]) -> Result<(), Refusal> {
        let charged = self.limits.charge(Operation::Publish, accounts, Instant::now());
        charged.map_err(|limited| {
            Refusal::new(Reason::RateLimited(limited.reason()), limited.to_string())
        })
    }

    /// Refuses a room whose pushes are forbidden.
    fn check_room(&self, room: &RoomId) -> Result<(), Refusal> {
        let denial = self.access.denylist.push(room, unix_s());
        denial.map_or(Ok(()), |denial| Err(forbidden(room, &denial)))
    }
}

/// A push that has passed all checks, and has not changed its room or spent its key yet.
struct Allowed {
    request: PublishRequest,
    ticket: overload::Ticket,
    credential: Credential,
    approvals: Approvals,
    details: PushDetails,
    encoder: Encoder,
}

impl Publishes for Publisher {
    async fn open(&self, request: PublishRequest) -> Result<Publication, Refusal> {
        Ok(self.open_for(request, ClientRequest::default()).await?.1)
    }

    async fn open_for(
        &self,
        request: PublishRequest,
        client: ClientRequest,
    ) -> Result<(RoomId, Publication), Refusal> {
        let (allowed, span) = self.allow(request, client).await?;
        Ok((allowed.request.room.clone(), self.enter(allowed, span).await?))
    }

    fn names(&self) -> Names {
        let are_secret = self.hooks.as_ref().is_some_and(|hooks| hooks.may_rename(Kind::Publish));
        Names { are_any: are_secret || self.settings.borrow().compat.any_names, are_secret }
    }
}

impl Publisher {
    /// Like [`Publishes::open_for`], but stops before a step that an encoder which never sends must not cause: replacing
    /// another publisher, or spending a single-use key.
    pub(crate) async fn open_reversibly(
        self: Arc<Self>,
        request: PublishRequest,
        client: ClientRequest,
    ) -> Result<(RoomId, Opened), Refusal> {
        let (allowed, span) = self.allow(request, client).await?;
        let is_irreversible = self.priority(&allowed.credential) > 0
            || matches!(allowed.credential, Credential::Key { is_unspent: true, .. });
        let room = allowed.request.room.clone();
        let enter = async move { self.enter(allowed, span).await };
        Ok(match is_irreversible {
            true => (room, Opened::Deferred(Box::pin(enter))),
            false => (room, Opened::Open(Box::new(enter.await?))),
        })
    }

    /// A back-end that may name the room is asked first, so that nothing else sees the secret name.
    async fn allow(
        &self,
        mut request: PublishRequest,
        client: ClientRequest,
    ) -> Result<(Allowed, trace::Span), Refusal> {
        let config = Arc::clone(&self.settings.borrow());
        let mut approvals = Approvals::new(&request, client);
        let encoder = Encoder::new(&request, &approvals.client);
        let is_asked_first = self.names().are_secret;
        if is_asked_first {
            self.screen(&request, &config).await?;
            self.authorize(&mut approvals, &encoder, &mut request, None).await?;
            approvals.check_name(&config, &request.room)?;
        }
        // A key that was pasted in place of the name stays out of traces as it does out of logs.
        let mut span = match request.room.is_like_key() {
            true => trace::Tracer::default().start(trace::Operation::Push, &request.room),
            false => self.rooms.trace(trace::Operation::Push, &request.room),
        };
        span.attribute("user_agent.original", &request.encoder);
        let checked = async {
            match is_asked_first {
                true => self.check_room(&request.room)?,
                false => self.screen(&request, &config).await?,
            }
            let ticket = self.rooms.admit_push(&request.room).await?;
            let credential = self.authenticate(&request, &config, approvals.publish).await?;
            credential.record(&Span::current());
            span.event("authenticated");
            // Only now: a stranger must not use up what the room has.
            self.charge(&[self.limits.of(LimitScope::Room, request.room.as_str())])?;
            if !is_asked_first {
                self.authorize(&mut approvals, &encoder, &mut request, Some(&credential)).await?;
            }
            let details = approvals.details(&config, &request).await?;
            span.event("allowed");
            Ok::<_, Refusal>(Allowed { request, ticket, credential, approvals, details, encoder })
        };
        match checked.await {
            Ok(allowed) => Ok((allowed, span)),
            Err(refusal) => {
                span.finish(Some(refusal.reason.label()));
                Err(refusal)
            }
        }
    }

    async fn authorize(
        &self,
        approvals: &mut Approvals,
        encoder: &Encoder,
        request: &mut PublishRequest,
        credential: Option<&Credential>,
    ) -> Result<(), Refusal> {
        let Some(hooks) = &self.hooks else { return Ok(()) };
        let user = match credential {
            Some(Credential::Token(grant)) => grant.claims().user.clone().unwrap_or_default(),
            _ => String::new(),
        };
        if hooks.orders_sessions() {
            self.reconnects.end_silent(encoder).await;
        }
        let config = Arc::clone(&self.settings.borrow());
        approvals.authorize(hooks, &config, request, user).await
    }

    async fn enter(&self, allowed: Allowed, mut span: trace::Span) -> Result<Publication, Refusal> {
        let opened = self.hand_over(allowed, &mut span).await;
        span.finish(opened.as_ref().err().map(|refusal| refusal.reason.label()));
        opened
    }

    /// Hands a push to the home of its room.
    async fn hand_over(
        &self,
        allowed: Allowed,
        span: &mut trace::Span,
    ) -> Result<Publication, Refusal> {
        let Allowed { request, ticket, credential, approvals, details, encoder } = allowed;
        let (mut publication, intake) = Publication::new();
        publication.convert(self.converters.for_push(&request.room));
        let config = Arc::clone(&self.settings.borrow());
        let release = config.release(self.client.facts().borrow().as_deref());
        publication.restrict(Restrictions::new(&config, release, request.protocol));
        let (kicker, publish) = (intake.kicker(), approvals.publish);
        let publisher = PublisherInfo {
            ingest: self.node.clone(),
            source: request.peer,
            encoder: request.encoder.clone(),
            since_unix_ms: unix_ms(),
            publish,
            priority: self.priority(&credential),
            admission: credential.admission(),
            details: Arc::new(details),
        };
        let pushed = Pushed { intake, publisher, has_past: false };
        let (links, rooms) = (self.links.clone(), Arc::clone(&self.rooms));
        let room = request.room.clone();
        match Relay::open(links, rooms, room.clone(), pushed).await {
            Err(refusal) if refusal.reason == Reason::Busy => {
                approvals.lose(Loss::Refused);
                return Err(refusal);
            }
            opened => span.set_epoch(opened?),
        }
        // Last, so that no other refusal costs the key. No media flows before the publication is returned.
        if let Credential::Key { is_unspent: true, .. } = credential {
            self.use_key(&request, publish).await?;
        }
        ticket.begin();
        let listed = self.hooks.is_some().then(|| {
            let progress = publication.track();
            approvals.follow_progress(&progress);
            self.reconnects.list(encoder, kicker.clone(), progress)
        });
        let counted = Counted::new(&self.metrics.publishers);
        let denylist = Arc::clone(&self.access.denylist);
        // Ends with the push.
        tokio::spawn(async move {
            tokio::select! {
                () = watch_over(&kicker, room, credential, denylist) => {}
                refusal = approvals.denied() => kicker.kick(refusal),
            }
            kicker.released().await;
            match kicker.reason() {
                Some(Reason::Replaced) => approvals.lose(Loss::Replaced),
                _ => drop(approvals),
            }
            drop((counted, listed));
        });
        Ok(publication)
    }
}

/// Applies `auth.address_rules`.
fn check_address(
    config: &Config,
    room: &RoomId,
    protocol: &str,
    address: IpAddr,
) -> Result<(), Refusal> {
    match address_rules::allow(&config.auth.address_rules, Action::Publish, room, protocol, address)
    {
        true => Ok(()),
        false => Err(Refusal::denied(format!(
            "publishing to the app {} is not allowed from {}",
            room.app(),
            address.to_canonical()
        ))),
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
            if let Some(denial) = denylist.push(&room, unix_s()) {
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
            Credential::Key { info: key, .. } => denylist.key_revoked(key).await,
            Credential::Open => std::future::pending().await,
        }
    };
    tokio::select! {
        refusal = denied => kicker.kick(refusal),
        () = revoked => kicker.kick(Refusal::denied(AuthError::Revoked.to_string())),
        () = kicker.released() => {}
    }
}

fn invalid_key(room: &RoomId) -> Refusal {
    Refusal::denied(match room.is_like_key() {
        // The name stays out of texts and logs.
        true => "the stream name is missing: push to .../APP/NAME?token=KEY".to_owned(),
        // One text for a missing, a wrong and a revoked key, which reveals nothing to a guesser.
        false => format!("no valid key for {room}: push to .../{room}?token=KEY"),
    })
}

fn unchecked_key(room: &RoomId, error: &cluster::Error) -> Refusal {
    warn!(%room, %error, "publish key not checked");
    Refusal::unavailable("keys cannot be checked now; try again in a moment")
}

/// The refusal of pushes to a room on which there is `denial`.
fn forbidden(room: &RoomId, denial: &Denial) -> Refusal {
    let until = match denial.until_unix_s {
        NEVER_EXPIRES => String::new(),
        until => {
            let left_s = until.saturating_sub(unix_s()) + 1;
            format!(" for another {left_s} s")
        }
    };
    let why = match denial.reason.as_str() {
        "" => String::new(),
        reason => format!(": {reason}"),
    };
    Refusal::new(Reason::Forbidden, format!("publishing to {room} is forbidden{until}{why}"))
}
