//! Rooms for stream names that are not valid room names, such as `a@b.c` or `site/cam1`. Pure.
//!
//! Such a name is replaced by a *derived* one: its first letters and digits, two hyphens, and 128 bits of its hash.
//! Every node derives the same name, and no two stream names share a room.

use std::fmt::Write as _;

use crate::id::{IdError, RESERVED_APPS, RoomId, check_room_part};

/// Longest stream name, as in nginx-rtmp.
pub const MAX_BYTES: usize = 255;

const MAX_READABLE_CHARS: usize = 24;
const HASH_BYTES: usize = 16;

/// The room of a publisher. A name that looks derived is derived again, so it cannot enter the room of another.
///
/// # Errors
/// A name that is too long or has control characters.
pub fn publisher_room(app: &str, name: &str) -> Result<RoomId, IdError> {
    room(app, name, is_derived)
}

/// The room of a viewer, who may also use its derived name.
///
/// # Errors
/// As [`publisher_room`].
pub fn viewer_room(app: &str, name: &str) -> Result<RoomId, IdError> {
    room(app, name, |_| false)
}

/// A room whose name reveals nothing of the secret `name`.
///
/// # Errors
/// An invalid `app`.
pub fn secret_room(app: &str, name: &str) -> Result<RoomId, IdError> {
    RoomId::new(app, &derive("stream", &format!("\0{name}")))
}

/// Whether an app or a room name has the derived form.
#[must_use]
pub fn is_derived(part: &str) -> bool {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_hash = |hash: &str| hash.len() == 2 * HASH_BYTES && hash.bytes().all(is_digit);
    part.rsplit_once("--").is_some_and(|(_, hash)| is_hash(hash))
}

fn room(app: &str, name: &str, is_taken: fn(&str) -> bool) -> Result<RoomId, IdError> {
    let part = |what, text: &str, is_reserved: bool| {
        if text.len() > MAX_BYTES {
            return Err(IdError::TooLong { what, bytes: text.len(), limit: MAX_BYTES });
        }
        if let Some(found) = text.chars().find(|c| c.is_control()) {
            return Err(IdError::BadCharacter { what, found, allowed: "all that are printable" });
        }
        if check_room_part(what, text).is_ok() && !is_reserved && !is_taken(text) {
            return Ok(text.to_owned());
        }
        let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
        let readable = Vec::from_iter(words).join("-");
        Ok(derive(if readable.is_empty() { "stream" } else { &readable }, text))
    };
    RoomId::new(
        &part("app", app, RESERVED_APPS.contains(&app))?,
        &part("stream name", name, false)?,
    )
}

fn derive(readable: &str, text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let start = format!("{readable:.MAX_READABLE_CHARS$}--");
    digest.as_ref()[..HASH_BYTES].iter().fold(start, |mut name, byte| {
        let _ = write!(name, "{byte:02x}");
        name
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn derived_names_are_stable() {
        for (app, name, room) in [
            ("live", "a", "live/a"),
            ("live", "site/cam1", "live/site-cam1--a138c6963bbe2f8c4037c7bfe2d81678"),
            ("live", "", "live/stream--e3b0c44298fc1c149afbf4c8996fb924"),
            ("api", "a", "api--14c2529eb4498c5d1ffd6915d05bf58a/a"),
        ] {
            assert_eq!(publisher_room(app, name).unwrap().as_str(), room);
        }
        assert!(publisher_room("live", "a\nb").is_err());
        assert!(publisher_room("live", &"a".repeat(MAX_BYTES + 1)).is_err());
    }

    proptest! {
        #[test]
        fn only_viewers_reach_a_room_by_its_derived_name(name in "\\PC{0,60}") {
            let room = publisher_room("live", &name).unwrap();
            prop_assert_eq!(&viewer_room("live", &name).unwrap(), &room);
            prop_assert_eq!(&viewer_room("live", room.name()).unwrap(), &room);
            let is_same = publisher_room("live", room.name()).unwrap() == room;
            prop_assert_eq!(is_same, room.name() == name);
            prop_assert_ne!(secret_room("live", &name).unwrap(), room);
        }
    }
}
