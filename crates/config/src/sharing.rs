//! The settings that a node which joins takes over, by its roles.
//!
//! In: the configuration of the node that admits it. Out: keys and values. A control node gets all that are shared,
//! because it admits further nodes.

use std::any::Any;

use wire::{control::Roles, identity::enrol::SettingValue};

use super::{Config, EventStore, Role, Secret, Sources, draft::Draft, schema::Entry, shared::Key};

const NONE: Roles = Roles(0);
const CONTROL: Roles = Roles::CONTROL;
const ORIGIN: Roles = CONTROL.with(Roles::ORIGIN);
const EDGE: Roles = CONTROL.with(Roles::EDGE);
const MEDIA: Roles = ORIGIN.with(EDGE);
const ALL: Roles = MEDIA.with(Roles::TRANSCODE);

/// The roles that get a key, by the first prefix that matches it.
const RECIPIENTS: &[(&str, Roles)] = &[
    ("node.shutdown_grace", ALL),
    ("node.", NONE),
    ("cluster.hub_edges", CONTROL),
    ("cluster.role_limits", ALL),
    ("cluster.public_addresses", ALL),
    ("cluster.", NONE),
    ("rtmp.tls.cert", NONE),
    ("rtmp.tls.key", NONE),
    ("rtmp.", MEDIA),
    ("srt.passphrase", ORIGIN),
    ("srt.", MEDIA),
    ("webrtc.advertise", NONE),
    ("webrtc.turn_", EDGE),
    ("webrtc.", MEDIA),
    ("http.tls.", NONE),
    ("http.advertise", NONE),
    ("http.", MEDIA),
    ("public.", ALL),
    ("acme.email", CONTROL),
    ("acme.ca", CONTROL),
    ("acme.", MEDIA),
    ("admin.listen", NONE),
    ("admin.require_token", ALL),
    ("admin.", CONTROL),
    ("api.", NONE),
    ("hls.", MEDIA),
    ("route.", MEDIA),
    ("room.shop_key", ORIGIN),
    ("room.backup_shop_key", ORIGIN),
    ("room.slate", ORIGIN),
    ("room.filter", ORIGIN),
    ("room.", MEDIA),
    ("auth.tx_push", ORIGIN),
    ("auth.tx_play", MEDIA),
    ("auth.", MEDIA),
    ("limits.", MEDIA),
    ("hooks.", MEDIA),
    ("forward.", ORIGIN),
    ("transcode.ffmpeg", NONE),
    ("transcode.jobs", NONE),
    ("transcode.", ORIGIN.with(Roles::TRANSCODE)),
    ("pages.", EDGE),
    ("record.recorder", NONE),
    ("record.", MEDIA),
    ("thumbnails.", ORIGIN),
    ("events.node", ALL),
    ("events.", CONTROL),
    ("backup.", CONTROL),
    ("analytics.mmdb", NONE),
    ("analytics.", MEDIA),
    ("export.", CONTROL),
    ("compat.listen", CONTROL),
    ("compat.allow", CONTROL),
    ("compat.", ALL),
    ("traces.", ALL),
    ("log.", ALL),
];

/// Starts of keys that need a restart, and that only edges read although other nodes get them.
const READ_BY_EDGES: [&str; 4] =
    ["http.congestion_control", "http.flv_max_flush", "room.max_guests_per_address", "pages."];

/// Files that change or are large, and that each machine therefore needs its own of.
const NOT_COPIED: [&str; 3] = ["http.tls.cert", "rtmp.tls.cert", "analytics.mmdb"];

/// Starts and ends of the keys that are copied, but that may then differ between machines.
const OWN: [&str; 6] =
    [".listen", "log.", "acme.domains", ".max_connections", "record.spool", "_token_file"];

/// The secrets whose difference rejects valid tokens or orders.
pub const SIGNING_KEYS: [&str; 4] =
    ["auth.token_secret", "auth.backup_token_secret", "room.shop_key", "room.backup_shop_key"];

/// What a new node takes over.
#[derive(Debug)]
pub struct Shared {
    /// Keys and values.
    pub settings: Vec<(String, SettingValue)>,
    /// Settings that the operator must make by hand.
    pub notes: Vec<String>,
}

/// The settings in `sources` for a node with `roles`. Reads files.
///
/// # Errors
/// An invalid configuration, or a file that cannot be copied.
pub fn for_roles(sources: &Sources, roles: Roles) -> anyhow::Result<Shared> {
    let config = Config::load(sources)?;
    let is_shared = |key: &str| recipients(key).0 & roles.0 != 0 && is_portable(&config, key);
    // The platform replaces this token, at the same path on every machine.
    let copies = |key: &str| is_shared(key) && key != "record.s3.web_identity_token_file";
    let mut draft = Draft::of(sources, copies)?;
    if let (EventStore::Sqlite(_), [node]) = (&config.events.store, &config.ledger_nodes()[..]) {
        draft.default_to("events.node", node);
    }
    let settings = draft.into_values().filter(|(key, _)| is_shared(key));
    let missing = NOT_COPIED.into_iter().filter(|key| config.is_set(key) && roles.0 & MEDIA.0 != 0);
    Ok(Shared {
        settings: settings.map(|(key, value)| (key.to_owned(), value)).collect(),
        notes: missing
            .map(|key| format!("{key} is not copied; provide a separate file on this node"))
            .collect(),
    })
}

/// The values of this node that must be the same on other nodes, by key: none for a secret that is unset, and for a
/// file its content. [Cluster-wide keys](crate::shared) are compared by the leader instead. Reads files.
#[must_use]
pub fn compared(config: &Config) -> Vec<(&'static str, Option<Vec<u8>>)> {
    let roles = Role::set(config.node.roles.iter().copied());
    let host = config.public.host.as_ref().map(|host| host.trim_matches(['[', ']']));
    let has_own_host = host.is_some_and(|host| host.parse::<std::net::IpAddr>().is_ok());
    let is_compared = |key: &str| match config.cluster.managed {
        true => {
            recipients(key).0 & roles.0 != 0
                && !OWN.iter().any(|own| key.starts_with(own) || key.ends_with(own))
                && !(key == "public.host" && has_own_host)
                && Key::named(key).is_none()
        }
        // A hand-written file need not have more than its roles use.
        false => SIGNING_KEYS.contains(&key) && recipients(key).0 & roles.0 & !CONTROL.0 != 0,
    };
    let value = |entry: &Entry<'_>| match (entry.value as &dyn Any).downcast_ref::<Option<Secret>>()
    {
        Some(secret) => secret.as_ref().map(|secret| secret.reveal().into()),
        None => Some(match entry.file {
            Some(file) => std::fs::read(file).unwrap_or_default(),
            None => format!("{:?}", entry.value).into_bytes(),
        }),
    };
    let entries = config.entries().into_iter().filter(|entry| is_compared(entry.key));
    let entries = entries.filter(|entry| !is_unread(config, entry.key));
    entries.map(|entry| (entry.key, value(&entry))).collect()
}

/// Whether the running node is known not to read `key`.
pub(super) fn is_unread(config: &Config, key: &str) -> bool {
    !config.has(Role::Edge) && READ_BY_EDGES.iter().any(|start| key.starts_with(start))
}

pub(super) fn recipients(key: &str) -> Roles {
    let found = RECIPIENTS.iter().find(|(prefix, _)| key.starts_with(prefix));
    found.map_or(NONE, |(_, roles)| *roles)
}

/// Whether the value of `key` means the same on another machine.
fn is_portable(config: &Config, key: &str) -> bool {
    let is_wildcard = |listen: std::net::SocketAddr| listen.ip().is_unspecified();
    match key {
        // Without the certificate, the node would serve plain HTTP on the port of HTTPS.
        "http.listen" => is_wildcard(*config.http.listen) && !config.is_set("http.tls.cert"),
        "rtmp.listen" => is_wildcard(*config.rtmp.listen),
        "rtmp.tls.listen" => {
            config.rtmp.tls_listen.is_none_or(is_wildcard) && !config.is_set("rtmp.tls.cert")
        }
        "srt.listen" => config.srt.listen.is_none_or(is_wildcard),
        "webrtc.listen" => config.webrtc.listen.is_none_or(is_wildcard),
        "compat.listen" => {
            config.compat.listen.is_none_or(|it| is_wildcard(it) || it.ip().is_loopback())
        }
        "acme.listen" => config.acme.listen.is_none_or(is_wildcard),
        "public.host" => {
            let listed =
                config.cluster.control.iter().find(|it| Some(&it.id) == config.node.id.as_ref());
            let own = config.cluster.advertise.as_deref().or(listed.map(|it| &it.address));
            let own = own.and_then(|own| own.rsplit_once(':'));
            own.map(|(host, _)| host) != config.public.host.as_ref().map(|host| host.as_str())
        }
        "events.store" => matches!(config.events.store, EventStore::Postgres(_)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{keys, types::Kind};

    #[test]
    fn every_key_has_a_rule() {
        for key in keys() {
            let has_rule = RECIPIENTS.iter().any(|(prefix, _)| key.name.starts_with(prefix));
            assert!(has_rule, "add {} to RECIPIENTS", key.name);
        }
    }

    #[test]
    fn roles_get_only_their_secrets() {
        let secrets = |role: Roles| {
            let secrets = keys().filter(|key| key.kind == Kind::Secret).map(|key| key.name);
            secrets.filter(|key| recipients(key).has(role)).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(secrets(Roles::TRANSCODE), "traces.authorization");
        assert_eq!(
            secrets(Roles::EDGE),
            "srt.play_passphrase webrtc.turn_secret webrtc.turn_login \
             auth.token_secret auth.backup_token_secret auth.tx_play_key auth.tx_play_backup_key hooks.secret \
             hooks.backup_secret record.s3.secret_key record.s3.session_token traces.authorization"
        );
        assert!(!secrets(Roles::ORIGIN).contains("admin."));
        assert!(!secrets(Roles::ORIGIN).contains("events.store"));
    }
}
