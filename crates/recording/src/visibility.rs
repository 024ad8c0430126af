//! Who may watch recordings: set for a room and for single recordings, over the configured rules.
//!
//! Each setting is an empty object, `{room}/visibility/{broadcast or "room"}.{public or private}`. So one listing has
//! all of a room, no change overwrites another, and a cluster that loses its state publishes nothing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use wire::RoomId;

use crate::Result;
use crate::names::number;
use crate::settings::Policy;
use crate::store::Store;

/// The audience of a recording.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Visibility {
    /// The viewers of its room.
    #[default]
    Public,
    /// Staff only.
    Private,
}

impl Visibility {
    /// Its name in settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        if self == Self::Public { "public" } else { "private" }
    }

    /// The value of this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Public, Self::Private].into_iter().find(|value| value.name() == name)
    }
}

/// The settings of a room and of its recordings.
#[derive(Debug, Default)]
pub struct Settings(BTreeMap<Option<u64>, Visibility>);

impl Settings {
    /// Reads them.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn read(store: &Store, room: &RoomId) -> Result<Self> {
        let parse = |name: &str| {
            let (subject, value) = name.split_once('.')?;
            let broadcast = if subject == "room" { None } else { Some(number(subject)?) };
            Some((broadcast, Visibility::parse(value)?))
        };
        let objects = store.objects(&format!("{room}/visibility")).await?;
        let mut found = Vec::from_iter(objects.iter().filter_map(|(name, _)| parse(name)));
        // After an interrupted change there are both, and private counts.
        found.sort();
        Ok(Self(found.into_iter().collect()))
    }

    /// What is set for a recording, or for the room.
    #[must_use]
    pub fn own(&self, broadcast: Option<u64>) -> Option<Visibility> {
        self.0.get(&broadcast).copied()
    }

    /// What is in force for it.
    #[must_use]
    pub fn of(&self, policy: &Policy, room: &RoomId, broadcast: Option<u64>) -> Visibility {
        self.own(broadcast).or(self.own(None)).unwrap_or_else(|| policy.visibility_of(room.app()))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

/// Sets or removes the visibility of a recording, or of a room.
///
/// # Errors
/// If the store fails.
pub async fn set(
    store: &Store,
    room: &RoomId,
    broadcast: Option<u64>,
    wanted: Option<Visibility>,
) -> Result<()> {
    let subject = broadcast.map_or("room".to_owned(), |broadcast| broadcast.to_string());
    let key = |value: Visibility| format!("{room}/visibility/{subject}.{}", value.name());
    if let Some(wanted) = wanted {
        store.put(&key(wanted), Vec::new()).await?;
    }
    let known = store.objects(&format!("{room}/visibility")).await?;
    for value in [Visibility::Public, Visibility::Private] {
        if Some(value) != wanted
            && known.iter().any(|(name, _)| key(value).ends_with(&format!("/{name}")))
        {
            store.delete(&key(value)).await?;
        }
    }
    Ok(())
}
