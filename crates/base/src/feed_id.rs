//! Names of feeds: a room's stream itself, or one of its renditions.
//!
//! In: URLs, manifests and requests of other nodes. Out: names that are valid by construction. As text, and on the
//! wire, the stream itself has the name of its room, as before there were renditions: `live/demo`, `live/demo/480p`.
//! Placement knows rooms alone: a rendition is where its room is.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{IdError, RoomId};

/// Longest name of a rendition, in bytes.
pub const MAX_RENDITION_BYTES: usize = 16;

/// Name of a rendition in URLs, for example `480p`: 1–16 of `[a-z0-9-]`, starting with a letter or digit, but not
/// `main`, the name of the stream itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rendition {
    /// Filled up with zeros.
    text: [u8; MAX_RENDITION_BYTES],
}

/// A feed: the stream of a room, or a rendition of it. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FeedId {
    /// The room.
    pub room: RoomId,
    /// The rendition; none is the stream itself.
    pub rendition: Option<Rendition>,
}

impl Rendition {
    /// Reads the name of a rendition; none if it is not one.
    #[must_use]
    pub fn new(name: &str) -> Option<Self> {
        let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        let is_name = name != "main" && !name.starts_with('-') && name.bytes().all(is_allowed);
        let mut text = [0; MAX_RENDITION_BYTES];
        text.get_mut(..name.len())?.copy_from_slice(name.as_bytes());
        (is_name && !name.is_empty()).then_some(Self { text })
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.text).unwrap_or_default().trim_end_matches('\0')
    }
}

impl FeedId {
    /// A rendition of `room`.
    #[must_use]
    pub fn of(room: RoomId, rendition: Rendition) -> Self {
        Self { room, rendition: Some(rendition) }
    }
}

impl From<RoomId> for FeedId {
    fn from(room: RoomId) -> Self {
        Self { room, rendition: None }
    }
}

impl FromStr for FeedId {
    type Err = IdError;

    fn from_str(text: &str) -> Result<Self, IdError> {
        let rendition = match text.match_indices('/').nth(1) {
            Some((at, _)) => text.get(at + 1..).and_then(Rendition::new).map(|name| (at, name)),
            None => None,
        };
        match rendition {
            Some((at, name)) => Ok(Self::of(RoomId::parse(&text[..at])?, name)),
            // What follows a second slash and is no rendition is refused as a room's name.
            None => RoomId::parse(text).map(Self::from),
        }
    }
}

impl fmt::Display for Rendition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Rendition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for FeedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.rendition {
            Some(rendition) => write!(f, "{}/{rendition}", self.room),
            None => self.room.fmt(f),
        }
    }
}

impl fmt::Debug for FeedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for FeedId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.rendition {
            Some(_) => serializer.serialize_str(&self.to_string()),
            None => self.room.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for FeedId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;

        impl de::Visitor<'_> for Text {
            type Value = FeedId;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a feed's name")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<FeedId, E> {
                text.parse().map_err(E::custom)
            }
        }

        deserializer.deserialize_str(Text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn feeds_have_one_spelling() {
        let room = RoomId::parse("live/demo").unwrap();
        let low = FeedId::of(room.clone(), Rendition::new("480p").unwrap());
        for (text, feed) in [("live/demo", FeedId::from(room)), ("live/demo/480p", low)] {
            assert_eq!(text.parse::<FeedId>().unwrap(), feed);
            assert_eq!(feed.to_string(), text);
            let bytes = postcard::to_vec(&feed).unwrap();
            assert_eq!(bytes, postcard::to_vec(text).unwrap(), "on the wire it is its text");
            assert_eq!(postcard::from_bytes::<FeedId>(&bytes).unwrap(), feed);
        }
    }

    #[test]
    fn other_names_are_refused() {
        let bad = ["", "main", "-a", "480P", "a/b", "a.b", "é", "0123456789abcdefg"];
        for name in bad {
            assert_eq!(Rendition::new(name), None, "{name}");
            assert!(format!("live/demo/{name}").parse::<FeedId>().is_err(), "{name}");
        }
        assert_eq!(Rendition::new("0123456789abcdef").unwrap().as_str(), "0123456789abcdef");
    }
}
