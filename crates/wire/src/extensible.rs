//! Parts of messages that can gain fields without a new variant or wire version.
//!
//! postcard encodes fields by position, so a struct in a released message is frozen. [`Extensible`] carries its value
//! as JSON instead: a reader ignores the fields that it does not know, and takes the default of those that the writer
//! did not know. A new field must therefore be an `Option` or have `#[serde(default)]`.

use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

/// A value whose fields are encoded by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Extensible<T>(pub T);

impl<T: Serialize> Serialize for Extensible<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serde_json::to_string(&self.0).map_err(ser::Error::custom)?.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Extensible<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = String::deserialize(deserializer)?;
        serde_json::from_str(&json).map(Self).map_err(de::Error::custom)
    }
}
