//! The keys whose values belong to the cluster, and the configuration that results for a node. Pure.
//!
//! In: a node's own configuration and the cluster's facts. Out: what the node reports, the values in force, and the
//! retention by which it may delete. How files seed and change the cluster's values is in [`cluster::facts`].

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use base::Release;
use cluster::facts::{Facts, MAX_VALUE_BYTES, Setting, bounded};
use recording::settings::{Policy, longer};
use wire::NodeId;
use wire::control::ReportedSetting;
use wire::endpoint::RoleLimits;

use super::nearest::nearest;
use super::types::show;
use super::{Config, EventStore, PublishPolicy, RecordStore, Role, rules};

/// The key of the node that the files name for a SQLite ledger.
pub const LEDGER_NODE: &str = "events.node";
/// The key of the ledger's engine.
pub const LEDGER_ENGINE: &str = "events.store";

/// The key that chooses the behaviour of a release.
pub const COMPAT_RELEASE: &str = "compat.release";
/// The key that limits nodes to what their roles need.
pub const ROLE_LIMITS: &str = "cluster.role_limits";

/// How the cluster's value of a key relates to a node's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The cluster's value is in force on every node.
    Binding,
    /// The node's value is in force until an operator sets the cluster's.
    Settable,
    /// The values are only compared: the key needs credentials or a restart.
    Compared,
}

/// A cluster-wide key.
#[derive(Debug)]
pub struct Key {
    /// `section.key`.
    pub name: &'static str,
    /// How its cluster-wide value applies.
    pub mode: Mode,
    is_used: fn(&Config) -> bool,
    text: fn(&Config) -> String,
}

const fn key(
    name: &'static str,
    mode: Mode,
    is_used: fn(&Config) -> bool,
    text: fn(&Config) -> String,
) -> Key {
    Key { name, mode, is_used, text }
}

/// All cluster-wide keys.
pub const KEYS: &[Key] = {
    use Mode::{Binding, Compared, Settable};
    &[
        key("auth.publish", Settable, origin, |c| {
            if c.auth.publish == PublishPolicy::Open { "open" } else { "key" }.to_owned()
        }),
        key("auth.take_over", Settable, origin, |c| c.auth.take_over.to_string()),
        key("auth.allow_guests", Settable, edge, |c| c.auth.allow_guests.to_string()),
        key("room.open_gifts", Settable, origin, |c| c.room.open_gifts.to_string()),
        key(
            COMPAT_RELEASE,
            Settable,
            |_| true,
            |c| c.compat.release.chosen().map_or("auto".to_owned(), |release| release.to_string()),
        ),
        key(ROLE_LIMITS, Settable, |_| true, |c| c.cluster.role_limits.to_string()),
        key("hls.part", Settable, origin, |c| show(*c.hls.part)),
        key("hls.segment", Settable, origin, |c| show(*c.hls.segment)),
        key("hls.target_duration", Settable, origin, |c| show(*c.hls.target_duration)),
        key("hls.max_target_duration", Settable, origin, |c| show(*c.hls.max_target_duration)),
        key("hls.window", Settable, origin, |c| c.hls.window.to_string()),
        key("hls.window_time", Settable, origin, |c| show(*c.hls.window_time)),
        key("transcode.ladder", Settable, origin, |c| join(c.transcode.ladder.iter())),
        key("transcode.viewers", Settable, origin, |c| c.transcode.viewers.to_string()),
        key("transcode.fallback", Settable, origin, |c| c.transcode.fallback.to_string()),
        key("transcode.audio", Settable, origin, |c| join(c.transcode.audio.iter())),
        key("transcode.open_gop", Settable, origin, |c| c.transcode.open_gop.to_string()),
        key("record.store", Compared, |c| origin(c) || edge(c), record_store),
        key("record.mode", Binding, records, |c| {
            if c.record.policy().all { "all" } else { "selected" }.to_owned()
        }),
        key("record.apps", Binding, records, |c| join(BTreeSet::from_iter(c.record.policy().apps))),
        key("record.retention", Binding, records, |c| show(*c.record.retention)),
        key("record.app_retention", Binding, records, |c| {
            let apps = c.record.policy().app_retention;
            join(apps.iter().map(|(app, retention)| format!("{app}={}", show(*retention))))
        }),
        key("record.visibility", Binding, records, |c| {
            c.record.policy().visibility.name().to_owned()
        }),
        key("record.app_visibility", Binding, records, |c| {
            let apps = c.record.policy().app_visibility;
            join(apps.iter().map(|(app, visibility)| format!("{app}={}", visibility.name())))
        }),
        key(LEDGER_ENGINE, Compared, may_keep_ledger, |c| {
            if is_sqlite(c) { "sqlite" } else { "postgres" }.to_owned()
        }),
        key(
            LEDGER_NODE,
            Compared,
            |c| may_keep_ledger(c) && is_sqlite(c),
            |c| join(c.ledger_nodes()),
        ),
        key("events.retention", Binding, Config::names_itself_for_ledger, |c| {
            show(*c.events.retention)
        }),
    ]
};

impl Key {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        KEYS.iter().find(|key| key.name == name)
    }

    /// The key of this name, as an operator has typed it. The error is costly: it compares the name with all keys.
    ///
    /// # Errors
    /// If it is not cluster-wide; names the nearest that is.
    pub fn find(name: &str) -> Result<&'static Self, String> {
        Self::named(name).ok_or_else(|| {
            let is_shared = |name: &&str| super::sharing::recipients(name).0 != 0;
            let hint = nearest(name, super::keys().map(|key| key.name).filter(is_shared));
            let hint = hint.map_or("cluster config get lists them".to_owned(), |key| {
                format!("did you mean {key}?")
            });
            format!("{name:?} is not a cluster-wide setting; {hint}")
        })
    }

    /// Its value in `config`, as it is reported.
    #[must_use]
    pub fn value(&self, config: &Config) -> String {
        bounded((self.text)(config))
    }

    /// Whether the cluster's value overrides the files.
    #[must_use]
    pub fn overrides(&self, setting: &Setting) -> bool {
        self.mode == Mode::Binding || self.mode == Mode::Settable && setting.is_set
    }
}

/// A node's configuration under the cluster's settings.
#[derive(Debug, Clone)]
pub struct Effective {
    /// The values in force.
    pub config: Config,
    /// The rules by which recordings expire; none while the cluster's are not known.
    pub record_expiry: Option<Policy>,
    /// The time after which events expire; zero while the cluster's is not known.
    pub event_expiry: Duration,
    /// The reason why a value of the cluster is not in force.
    pub fault: Option<String>,
}

impl Config {
    /// The nodes that this configuration names for the ledger.
    #[must_use]
    pub fn ledger_nodes(&self) -> Vec<NodeId> {
        let listed = self.cluster.control.iter().map(|node| node.id.clone());
        let control =
            listed.chain(self.node.id.clone().filter(|_| self.cluster.control.is_empty()));
        match &self.events.node {
            Some(node) => vec![node.clone()],
            None => control.take(if is_sqlite(self) { 1 } else { usize::MAX }).collect(),
        }
    }

    /// Whether this node is among [`Self::ledger_nodes`].
    #[must_use]
    pub fn names_itself_for_ledger(&self) -> bool {
        self.node.id.as_ref().is_some_and(|id| self.ledger_nodes().contains(id))
    }

    /// The release whose behaviour applies under this effective configuration.
    #[must_use]
    pub fn release(&self, facts: Option<&Facts>) -> Release {
        self.compat.release.chosen().or(facts.map(Facts::baseline)).unwrap_or_default()
    }

    /// The limits by role under this effective configuration.
    #[must_use]
    pub fn role_limits(&self, facts: Option<&Facts>) -> Option<RoleLimits> {
        // A node that only has the control role need not have the store in its file.
        let store = facts.and_then(|facts| facts.setting("record.store").ok()?);
        let records = self.record.store != RecordStore::Off
            || store.is_some_and(|store| store.value != "off");
        self.cluster.role_limits.then_some(RoleLimits { records })
    }

    /// Whether other nodes refuse this one's requests on behalf of an operator.
    #[must_use]
    pub fn is_limited_by_roles(&self) -> bool {
        self.cluster.role_limits && !self.has(Role::Control)
    }

    /// This node's values of the cluster-wide keys that it uses.
    #[must_use]
    pub fn reported_settings(&self) -> Vec<ReportedSetting> {
        let report = |key: &Key| ReportedSetting {
            key: key.name.to_owned(),
            value: key.value(self),
            is_binding: key.mode == Mode::Binding,
        };
        KEYS.iter().filter(|key| (key.is_used)(self)).map(report).collect()
    }

    /// This configuration under the cluster's settings.
    #[must_use]
    pub fn effective(&self, facts: Option<&Facts>) -> Effective {
        let effective = self.under(|key| {
            facts.map_or(Ok(None), |facts| facts.setting(key).map_err(|e| e.to_string()))
        });
        if !facts.is_some_and(Facts::is_unconfirmed) {
            return effective;
        }
        let fault = "retention is suspended because the settings come from a backup; check them \
                     with tidewater cluster config get, then run: tidewater cluster config confirm";
        let fault = effective.fault.or(self.has(Role::Control).then(|| fault.to_owned()));
        Effective { record_expiry: None, event_expiry: Duration::ZERO, fault, ..effective }
    }

    /// Checks values that an operator wants to set, together and with the cluster's other values. Returns them in their
    /// canonical spelling.
    ///
    /// # Errors
    /// The first problem.
    pub fn check_settings<'a>(
        &self,
        facts: &Facts,
        new: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> Result<Vec<(&'static Key, String)>, String> {
        let mut config = self.clone();
        for key in KEYS.iter().filter(|key| key.mode != Mode::Compared) {
            if let Some(text) =
                facts.setting(key.name).ok().flatten().as_ref().and_then(Setting::text)
            {
                config.assign(key.name, text)?;
            }
        }
        let (known, mut keys) = (problems(&config), Vec::new());
        for (name, text) in new {
            let key = Key::find(name)?;
            if key.mode == Mode::Compared {
                return Err(format!("{name} follows the ledger; use cluster ledger move"));
            }
            config.assign(name, text)?;
            if key.value(&config) != (key.text)(&config) {
                return Err(format!(
                    "{name} is longer than {MAX_VALUE_BYTES} bytes; set it in the files of all nodes"
                ));
            }
            keys.push((key, key.value(&config)));
        }
        problems(&config).into_iter().find(|problem| !known.contains(problem)).map_or(Ok(keys), Err)
    }

    fn under(&self, setting: impl Fn(&str) -> Result<Option<Setting>, String>) -> Effective {
        let (mut config, mut fault) = (self.clone(), None);
        // The keys whose cluster-wide value is in force, and those of them that this node's file cannot extend.
        let (mut known, mut exact) = (BTreeSet::new(), BTreeSet::new());
        for key in KEYS {
            let mut apply = || {
                let Some(setting) = setting(key.name)?.filter(|setting| key.overrides(setting))
                else {
                    return Ok(());
                };
                let own = key.value(self);
                if own != setting.value {
                    let long = || {
                        format!(
                            "{} differs from the cluster's value, which is too long to replicate",
                            key.name
                        )
                    };
                    config.assign(key.name, setting.text().ok_or_else(long)?)?;
                }
                known.insert(key.name);
                exact.extend((!(key.is_used)(self) || setting.accepts(&own)).then_some(key.name));
                Ok(())
            };
            fault = apply().err().or(fault);
        }
        if let Some(problem) =
            problems(&config).into_iter().find(|problem| problem.starts_with("hls."))
        {
            config.hls = self.hls.clone();
            fault = fault.or(origin(self).then(|| format!("with the cluster's values, {problem}")));
        }
        // A node that differs deletes nothing that its own file would keep.
        let has_both = |keys: &BTreeSet<_>| {
            keys.contains("record.retention") && keys.contains("record.app_retention")
        };
        let record_expiry = has_both(&known).then(|| match has_both(&exact) {
            true => config.record.policy(),
            false => config.record.policy().extended_by(&self.record.policy()),
        });
        let event_expiry =
            match (known.contains("events.retention"), exact.contains("events.retention")) {
                (false, _) => Duration::ZERO,
                (true, true) => *config.events.retention,
                (true, false) => longer(*config.events.retention, *self.events.retention),
            };
        Effective { config, record_expiry, event_expiry, fault }
    }
}

fn problems(config: &Config) -> Vec<String> {
    rules::check(config).into_iter().map(|problem| problem.what).collect()
}

fn origin(config: &Config) -> bool {
    config.has(Role::Origin)
}

fn edge(config: &Config) -> bool {
    config.has(Role::Edge)
}

fn records(config: &Config) -> bool {
    config.record.store != RecordStore::Off && (origin(config) || edge(config))
}

fn may_keep_ledger(config: &Config) -> bool {
    config.has(Role::Control) || config.names_itself_for_ledger()
}

fn is_sqlite(config: &Config) -> bool {
    matches!(config.events.store, EventStore::Sqlite(_))
}

/// Without the path of a folder, which nodes may mount in different places.
fn record_store(config: &Config) -> String {
    match &config.record.store {
        RecordStore::Off => "off".to_owned(),
        RecordStore::Folder(_) => "file".to_owned(),
        RecordStore::S3 { bucket, prefix } => format!("s3://{bucket}/{}", prefix.trim_matches('/')),
    }
}

fn join(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}
