//! The back-end's part in a push: its authorisation, its public name and its restream targets.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use base::{ClientRequest, Reason, Refusal, RoomId, stream_name};
use config::Config;
use hooks::{Hooks, Kind, Loss, Redirect, Session};
use tracing::warn;
use wire::contribute::{PushDetails, PushNames, PushRole};

use super::check_address;
use crate::ingest::{Progress, PublishRequest};
use crate::tasks::restream::{Destination, MAX_TARGETS, Target};

/// Apps that a publisher passes through by redirects.
const MAX_APPS: usize = 4;

/// What the back-end has said about a push. Dropping it reports the end of the push.
pub(super) struct Approvals {
    /// The session of the push in webhooks.
    pub(super) publish: u64,
    pub(super) client: Arc<ClientRequest>,
    /// The public app and stream name.
    app: String,
    name: String,
    /// See [`PushNames::sent`].
    sent: Option<String>,
    /// One for each app that has authorised it.
    sessions: Vec<Session>,
    targets: Vec<String>,
}

impl Approvals {
    pub(super) fn new(request: &PublishRequest, client: ClientRequest) -> Self {
        let own = || (request.room.app().to_owned(), request.room.name().to_owned());
        let (app, name) = client.path.clone().unwrap_or_else(own);
        let (publish, client) = (rand::random::<u64>().max(1), Arc::new(client));
        Self { publish, client, app, name, sent: None, sessions: Vec::new(), targets: Vec::new() }
    }

    /// Calls `on_publish`, and follows its redirects by changing the room of `request`.
    pub(super) async fn authorize(
        &mut self,
        hooks: &Hooks,
        config: &Config,
        request: &mut PublishRequest,
        user: String,
    ) -> Result<(), Refusal> {
        let mut event = hooks::Event {
            address: Some(request.peer),
            user,
            protocol: request.protocol,
            session: format!("{:016x}", self.publish),
            query: request.query.clone(),
            client: Some(Arc::clone(&self.client)),
            ..hooks::Event::new(Kind::Publish, request.room.app(), request.room.name())
        };
        while self.sessions.len() < MAX_APPS {
            let (mut session, approval) =
                hooks.open(event.clone()).await.map_err(Refusal::denied)?;
            self.targets.extend(approval.targets);
            let followed = match approval.redirect {
                Some(redirect) => self.follow(redirect, config, request),
                None => Ok(None),
            };
            session.enter(&request.room);
            self.sessions.push(session);
            let Some(client) = followed? else { return Ok(()) };
            // As nginx-rtmp, which publishes to itself.
            let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            check_address(config, &request.room, "rtmp", peer.ip())?;
            (event.app, event.name) = (request.room.app().into(), request.room.name().into());
            (event.address, event.protocol) = (Some(peer), "rtmp");
            (event.query, event.client) =
                (client.stream_query.clone().unwrap_or_default(), Some(Arc::new(client)));
        }
        Err(Refusal::denied("the application redirects the stream in a loop"))
    }

    /// Applies a redirect. Returns the request to another app of this server, which must authorise it too.
    fn follow(
        &mut self,
        redirect: Redirect,
        config: &Config,
        request: &mut PublishRequest,
    ) -> Result<Option<ClientRequest>, Refusal> {
        let mut next = None;
        let sent = stream_name::secret_room(request.room.app(), &self.name).map_err(unusable)?;
        self.sent.get_or_insert_with(|| sent.to_string());
        let (app, name) = match redirect {
            Redirect::Name(name) => (self.app.clone(), name),
            Redirect::Room(room) => match room.split_once('/') {
                Some((app, name)) => (app.to_owned(), name.to_owned()),
                None => (self.app.clone(), room),
            },
            Redirect::Url(url) => {
                match Destination::parse(&url, &self.name, config).map_err(unusable)? {
                    Destination::Remote(target) => {
                        self.targets.push(target);
                        request.room = sent;
                        request.room.name().clone_into(&mut self.name);
                        return Ok(None);
                    }
                    Destination::Local(path, client) => {
                        next = Some(client);
                        path
                    }
                }
            }
        };
        let room = match config.compat.any_names {
            true => stream_name::publisher_room(&app, &name),
            false => RoomId::new(&app, &name),
        };
        (request.room, self.app, self.name) = (room.map_err(unusable)?, app, name);
        Ok(next)
    }

    /// The details of the push for its home. Calls `on_forward`.
    pub(super) async fn details(
        &self,
        config: &Config,
        PublishRequest { room, query, .. }: &PublishRequest,
    ) -> Result<PushDetails, Refusal> {
        let mut named = self.targets.clone();
        if let Some(session) = self.sessions.last() {
            named.extend(session.targets().await.map_err(Refusal::denied)?);
        }
        let configured = config
            .forward
            .targets
            .iter()
            .filter_map(|it| it.expand(room, (&self.app, &self.name), query));
        let mut targets = Vec::from_iter(configured.map(|(url, key)| (url, Some(key))));
        targets.extend(named.into_iter().map(|url| (url, None)));
        targets.retain(|(url, key)| {
            let parsed = Target::new(url, key.as_deref());
            parsed.inspect_err(|error| warn!(%room, %error, "restream target ignored")).is_ok()
        });
        if targets.len() > MAX_TARGETS.into() {
            warn!(%room, count = targets.len(), limit = MAX_TARGETS, "too many restream targets");
            targets.truncate(MAX_TARGETS.into());
        }
        let is_derived = (room.app(), room.name()) != (&*self.app, &*self.name);
        let public = is_derived.then(|| (self.app.clone(), self.name.clone()));
        let is_backup =
            query.split(['&', '?']).any(|pair| matches!(pair, "backup=1" | "backup=true"));
        let role = if is_backup { PushRole::Backup } else { PushRole::Main };
        Ok(PushDetails { names: PushNames { public, sent: self.sent.clone() }, targets, role })
    }

    /// Refuses a name that was only accepted because the back-end might have replaced it.
    pub(super) fn check_name(&self, config: &Config, room: &RoomId) -> Result<(), Refusal> {
        let is_derived = self.name != room.name() || stream_name::is_derived(room.app());
        if config.compat.any_names || self.client.path.is_none() || !is_derived {
            return Ok(());
        }
        let why = "the app or the stream name is not valid; use 1 to 64 of A-Z a-z 0-9 . _ -";
        Err(Refusal::new(Reason::BadName, why))
    }

    /// Reports the media time of the push in updates.
    pub(super) fn follow_progress(&self, progress: &Progress) {
        self.sessions.iter().for_each(|session| session.follow(&progress.timestamp_ms));
    }

    /// Waits until an update is denied.
    pub(super) async fn denied(&self) -> Refusal {
        if self.sessions.is_empty() {
            return std::future::pending().await;
        }
        let denials = self.sessions.iter().map(|session| Box::pin(session.denied()));
        Refusal::denied(futures_util::future::select_all(denials).await.0)
    }

    /// Ends a push whose room continues with another.
    pub(super) fn lose(self, loss: Loss) {
        self.sessions.into_iter().for_each(|session| session.lose(loss));
    }
}

fn unusable(error: impl std::fmt::Display) -> Refusal {
    warn!(%error, "on_publish named a stream that cannot be used");
    Refusal::denied(format!("the application named a stream that cannot be used: {error}"))
}
