//! Selection of the rooms that are recorded, and their retention: by configuration, and for each room by API.
//!
//! A room's switch is a room record, so recording starts while the store is away. Its retention lies in the store,
//! beside what it protects: a cluster that loses its state must not shorten it.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::Client;
use wire::RoomId;
use wire::control::{RecordKind, RecordValue};

use crate::Result;
use crate::pauses::{self, Switch};
use crate::store::Store;
use crate::visibility::Visibility;

/// The configured rules. A retention of zero is for ever.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// Records all rooms.
    pub all: bool,
    /// Records the rooms of these apps.
    pub apps: Vec<String>,
    /// Retention where no other is set.
    pub retention: Duration,
    /// Retention by app.
    pub app_retention: BTreeMap<String, Duration>,
    /// Visibility where no other is set.
    pub visibility: Visibility,
    /// Visibility by app.
    pub app_visibility: BTreeMap<String, Visibility>,
}

impl Policy {
    /// Whether a room is recorded, by its own switch or by these rules; as of `revision` or later.
    ///
    /// # Errors
    /// If no control node answers.
    pub async fn records(
        &self,
        client: &Client,
        room: &RoomId,
        revision: u64,
    ) -> std::result::Result<bool, cluster::Error> {
        Ok(Switch::read(client, room, revision).await?.enabled.unwrap_or(self.selects(room)))
    }

    /// Whether a room without a switch is recorded.
    pub(crate) fn selects(&self, room: &RoomId) -> bool {
        self.all || self.apps.iter().any(|app| app == room.app())
    }

    /// The retention of a room: its own, that of its app, or the default.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn retention(&self, store: &Store, room: &RoomId) -> Result<Duration> {
        Ok(self.of_room(room_retention(store, room).await?, room))
    }

    /// The same for a room whose own retention is known.
    #[must_use]
    pub fn of_room(&self, own: Option<Duration>, room: &RoomId) -> Duration {
        own.unwrap_or_else(|| self.of_app(room.app()))
    }

    /// These rules, keeping each recording at least as long as `other` does.
    #[must_use]
    pub fn extended_by(&self, other: &Self) -> Self {
        let apps = self.app_retention.keys().chain(other.app_retention.keys());
        let of_app = |app: &String| (app.clone(), longer(self.of_app(app), other.of_app(app)));
        Self {
            retention: longer(self.retention, other.retention),
            app_retention: apps.map(of_app).collect(),
            ..self.clone()
        }
    }

    /// These rules, keeping private what `other` does.
    #[must_use]
    pub fn restricted_by(&self, other: &Self) -> Self {
        let apps = self.app_visibility.keys().chain(other.app_visibility.keys());
        let of_app =
            |app: &String| (app.clone(), self.visibility_of(app).max(other.visibility_of(app)));
        Self {
            visibility: self.visibility.max(other.visibility),
            app_visibility: apps.map(of_app).collect(),
            ..self.clone()
        }
    }

    /// The visibility of an app's recordings.
    #[must_use]
    pub fn visibility_of(&self, app: &str) -> Visibility {
        self.app_visibility.get(app).copied().unwrap_or(self.visibility)
    }

    pub(crate) fn of_app(&self, app: &str) -> Duration {
        self.app_retention.get(app).copied().unwrap_or(self.retention)
    }
}

/// The longer of two retentions, of which zero is for ever.
#[must_use]
pub fn longer(one: Duration, other: Duration) -> Duration {
    if one.is_zero() || other.is_zero() { Duration::ZERO } else { one.max(other) }
}

/// Whether a value is that of a switch. Any other turns recording off.
#[must_use]
pub fn is_switch(value: &RecordValue) -> bool {
    matches!(value.0[..], [0 | 1])
}

/// Sets or removes the switch of a room, and notes the pause that begins or ends with it.
///
/// # Errors
/// As [`Client::set_record`].
pub async fn set_enabled(
    client: &Client,
    policy: &Policy,
    room: &RoomId,
    enabled: Option<bool>,
) -> std::result::Result<(), cluster::Error> {
    let switch = Switch::read(client, room, 0).await?;
    // The pause comes first: a recorder that sees the switch must not look back into it.
    if let Some(pauses) = switch.pauses_after(enabled, policy.selects(room), base::clock::unix_ms())
    {
        let (value, until_s) = pauses::record(&pauses);
        client
            .set_record_until(room, RecordKind::RECORDING_PAUSES, "pauses", Some(value), until_s, 1)
            .await?;
    }
    let value = enabled.map(|enabled| RecordValue(vec![u8::from(enabled)].into()));
    client.set_record(room, RecordKind::RECORDING, "enabled", value, 1).await
}

/// Sets or removes the retention of a room.
///
/// # Errors
/// If the store fails.
pub(crate) async fn set_retention(
    store: &Store,
    room: &RoomId,
    seconds: Option<u64>,
) -> Result<()> {
    match seconds {
        Some(seconds) => store.put_json(&retention_key(room), &seconds).await,
        None => store.delete(&retention_key(room)).await,
    }
}

/// The retention that is set for a room itself.
///
/// # Errors
/// If the store fails.
pub async fn room_retention(store: &Store, room: &RoomId) -> Result<Option<Duration>> {
    Ok(store.get_json(&retention_key(room)).await?.map(Duration::from_secs))
}

fn retention_key(room: &RoomId) -> String {
    format!("{room}/retention.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restricted_policy_hides_what_either_hides() {
        let private = |app: &str| Policy {
            app_visibility: [(app.to_owned(), Visibility::Private)].into(),
            ..Policy::default()
        };
        let both = private("shop").restricted_by(&private("law"));
        assert_eq!(
            ["shop", "law", "live"].map(|app| both.visibility_of(app).name()),
            ["private", "private", "public"]
        );
    }

    #[test]
    fn extended_policy_keeps_what_either_keeps() {
        let policy = |default, apps: &[(&str, u64)]| Policy {
            retention: Duration::from_secs(default),
            app_retention: apps
                .iter()
                .map(|(app, s)| ((*app).to_owned(), Duration::from_secs(*s)))
                .collect(),
            ..Policy::default()
        };
        let extended =
            policy(30, &[("shop", 1096), ("tmp", 1)]).extended_by(&policy(7, &[("law", 0)]));
        assert_eq!(extended, policy(30, &[("shop", 1096), ("tmp", 7), ("law", 0)]));
    }
}
