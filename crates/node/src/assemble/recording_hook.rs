//! The webhook `on_recording`.

use std::sync::Arc;

use api::node_api::report_recording_at_origins;
use auth::{Audience, Capability, Claims};
use cluster::NodeTable;
use hooks::{Event, Hooks, Kind};
use serde_json::Value;
use tokio::sync::watch;
use wire::control::{NodeState, Roles};
use wire::{Links, RoomId};

use crate::config::{Config, Role};

/// Time for which the URL of a file works.
const FILE_URL_LIFETIME_S: u64 = 86_400;

#[derive(Clone)]
pub(super) struct RecordingHook {
    hooks: Hooks,
    client: cluster::Client,
    links: Links,
    settings: watch::Receiver<Arc<Config>>,
}

impl RecordingHook {
    /// None without webhooks.
    pub(super) fn new(
        hooks: Option<&Hooks>,
        client: &cluster::Client,
        links: &Links,
        settings: &watch::Sender<Arc<Config>>,
    ) -> Option<Self> {
        let (hooks, client, links) = (hooks?.clone(), client.clone(), links.clone());
        Some(Self { hooks, client, links, settings: settings.subscribe() })
    }

    pub(super) fn notify(&self, room: &RoomId, detail: Value) {
        let event = Event::new(Kind::Recording, room.app(), room.name());
        let event = Event { detail: Some(detail.clone()), ..event };
        if !self.hooks.is_about_file(&event) {
            return self.hooks.notify(event);
        }
        let config = self.settings.borrow().clone();
        let base = base_url(&config, &self.client.nodes().borrow());
        let file = base + &file_path(&config, room, &detail["broadcast"]);
        if self.hooks.notify_with_publisher(room, &file, &detail) {
            return;
        }
        let (Self { hooks, client, links, .. }, room) = (self.clone(), room.clone());
        tokio::spawn(async move {
            if !report_recording_at_origins(&client, &links, &room, &file, &detail).await {
                hooks.notify(Event { text: file, ..event });
            }
        });
    }
}

/// The URL at which the back-end reaches an edge: the public one, else one that an edge advertises, else its address.
fn base_url(config: &Config, table: &NodeTable) -> String {
    let own =
        Some(config.http.listen.ip()).filter(|ip| config.has(Role::Edge) && !ip.is_unspecified());
    // A listener on loopback is behind a proxy, which does not use its port at the public host.
    let is_proxied = own.is_some_and(|ip| ip.is_loopback());
    let is_public = config.public.http.is_some() || config.public_host().is_some() && !is_proxied;
    let up = table.nodes.values().filter(|node| node.state == NodeState::Up);
    let mut edges = up.map(|node| &node.spec).filter(|spec| spec.roles.has(Roles::EDGE));
    let advertised = edges.clone().find_map(|edge| edge.viewer_urls.first());
    let advertised = advertised.map(|url| url.trim_end_matches('/').to_owned());
    config.viewer_url().filter(|_| is_public).or(advertised).unwrap_or_else(|| {
        config.viewer_url_at(&match own.or_else(|| Some(edges.next()?.addr.ip())) {
            Some(ip) if ip.is_ipv6() => format!("[{ip}]"),
            Some(ip) => ip.to_string(),
            None => "localhost".to_owned(),
        })
    })
}

/// The path of a recording's MP4, with a token if the node can sign one: the recording may be private.
fn file_path(config: &Config, room: &RoomId, broadcast: &Value) -> String {
    let now_s = base::clock::unix_s();
    let claims = Claims {
        issued_s: Some(now_s),
        issuer: config.auth.issuer.clone(),
        audience: config.auth.audience.clone().map(Audience::One),
        is_signed_url: false,
        ..Claims::of_signed_url(room, Capability::Archive, now_s + FILE_URL_LIFETIME_S)
    };
    let secret = config.auth.token_secret.as_ref();
    let token = secret.and_then(|it| auth::sign(&claims, None, it.reveal().as_bytes()).ok());
    let query = token.map(|token| format!("?token={token}")).unwrap_or_default();
    format!("/{room}/replay/{broadcast}.mp4{query}")
}
