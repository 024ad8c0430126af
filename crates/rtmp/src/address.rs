//! Room and token of a push or a playback: from `connect` and `publish` or `play`, in the many ways in which programs
//! split a URL and people paste it.
//!
//! `rtmp://host/{app}/{name}?token=…` in full; in OBS the server is `rtmp://host/live` and the stream key
//! `name?token=…`. Devices that cannot send a query bring the token as a third part of the path or in front of the
//! host. docs/publish/publishing.md lists the forms.

use std::borrow::Cow;

use base::{RoomId, id::DEFAULT_APP, id::IdError};

/// The instance that Flash encoders name when the user named none.
const DEFAULT_INSTANCE: &str = "_definst_";
/// The query parameter that carries the publish token.
const TOKEN: &str = "token";

/// Address of a push or a playback.
#[derive(Clone, PartialEq, Eq)]
pub struct Address {
    /// The room.
    pub room: RoomId,
    /// The token, if there is one. Never logged.
    pub token: Option<String>,
    /// The query as sent with the stream name, or else with the app, without `?`. A token that came in
    /// another way is added to it. Never logged.
    pub query: String,
}

/// Reasons why the names of a push are not those of a room. No text holds what may be a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressError {
    /// There is an app at most.
    #[error("the stream name is missing; use rtmp://host/{{app}}/{{name}}")]
    NoName,
    /// There are more parts than a room and a key have.
    #[error(
        "{parts} parts in the path; use rtmp://host/{{app}}/{{name}}?token=KEY or \
         rtmp://host/{{app}}/{{name}}/KEY"
    )]
    TooManyParts {
        /// Their number.
        parts: usize,
    },
    /// A parameter stands in the name.
    #[error("the stream name has a \"token=\" without \"?\" before it; use {{name}}?token=KEY")]
    NoQuestionMark,
    /// The room is not a valid one.
    #[error("{0}")]
    Room(#[from] IdError),
}

impl std::fmt::Debug for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Neither the token nor the query, which holds it.
        f.debug_struct("Address")
            .field("room", &shown(&self.room))
            .field("has_token", &self.token.is_some())
            .finish_non_exhaustive()
    }
}

impl Address {
    /// Reads the address out of the `app` and `tcUrl` of `connect` and the stream name of `publish`.
    ///
    /// # Errors
    /// [`AddressError`] says what is wrong and how it should be.
    pub fn parse(app: &str, tc_url: &str, name: &str) -> Result<Self, AddressError> {
        let (app, tc_url, name) = (app.trim(), tc_url.trim(), name.trim());
        let (url_key, _) = split_host(tc_url);
        let (name_key, name) = split_host(name);
        let (app_path, app_query) = split_query(app);
        let (name_path, name_query) = match split_query(name) {
            // A URL typed into two fields, cut behind its question mark.
            (query, "") if app.ends_with('?') && query.contains('=') => ("", query),
            split => split,
        };
        let (_, url_query) = split_query(tc_url);
        let queries = [name_query, app_query, url_query];
        let token = queries.iter().find_map(|query| parameter(query, TOKEN));

        let path = joined(&parts(app_path), &parts(name_path));
        let (room, key) = match path.as_slice() {
            [] => return Err(AddressError::NoName),
            [only]
                if parts(name_path).is_empty() && (*only == DEFAULT_APP || !app.ends_with('?')) =>
            {
                return Err(AddressError::NoName);
            }
            [name] => (room(DEFAULT_APP, name)?, None),
            [app, name] => (room(app, name)?, None),
            [app, name, key] if token.is_none() => (room(app, name)?, Some(*key)),
            _ => return Err(AddressError::TooManyParts { parts: path.len() }),
        };
        let query = queries.iter().find(|query| !query.is_empty()).unwrap_or(&"");
        let mut query = trimmed_values(query);
        let beside = key.or(name_key).or(url_key).filter(|_| token.is_none());
        if let Some(key) = beside {
            let separator = if query.is_empty() { "" } else { "&" };
            query = format!("{query}{separator}{TOKEN}={key}");
        }
        Ok(Self { room, token: token.or(beside.map(percent_decoded)), query })
    }

    /// As [`Self::parse`], where any stream name is valid. `room_of` gets the [`literal_path`].
    ///
    /// # Errors
    /// Those of `room_of`.
    pub fn of_any_name(
        (app, tc_url, name): (&str, &str, &str),
        room_of: fn(&str, &str) -> Result<RoomId, IdError>,
    ) -> Result<Self, AddressError> {
        let queries = [name, app, tc_url].map(stream_query);
        let token = queries.iter().find_map(|query| parameter(query, TOKEN));
        let query = trimmed_values(queries.iter().find(|query| !query.is_empty()).unwrap_or(&""));
        let (app, name) = literal_path(app, name);
        Ok(Self { room: room_of(&app, &name)?, token, query })
    }

    /// As [`Self::parse`], for the stream name of `play`. Players add `mp4:` and the like to a name, some leave its
    /// `.flv` behind it, and older ones take the only part of a path for the app.
    ///
    /// # Errors
    /// [`AddressError`].
    pub fn of_play(app: &str, tc_url: &str, name: &str) -> Result<Self, AddressError> {
        let name = name.trim();
        let (path, query) = name.split_at(name.find('?').unwrap_or(name.len()));
        // Room names have no colon; whole URLs do.
        let path = match path.split_once(':') {
            Some((_format, path)) if !path.starts_with("//") => path,
            _ => path,
        };
        let path = path.strip_suffix(".flv").unwrap_or(path);
        let name = format!("{path}{query}");
        match parts(split_query(app).0).as_slice() {
            [only] if parts(path).is_empty() && *only != DEFAULT_APP => {
                Self::parse("", tc_url, &format!("{app}{name}"))
            }
            _ => Self::parse(app, tc_url, &name),
        }
    }
}

/// How the stream names of clients become rooms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Naming {
    /// Whether a publisher may use any name; see [`base::stream_name`].
    pub any_for_publishers: bool,
    /// The same for players.
    pub any_for_players: bool,
}

/// The app and the stream name as they were sent. Whatever follows the first part of the path is the name, wherever the
/// client has split it.
#[must_use]
pub fn literal_path(app: &str, name: &str) -> (String, String) {
    let (app, name) = (split_query(app.trim()).0, split_query(name.trim()).0);
    let app = app.trim_matches('/');
    let app = app.strip_suffix(DEFAULT_INSTANCE).map_or(app, |app| app.trim_end_matches('/'));
    match app.split_once('/') {
        Some((app, rest)) if name.is_empty() => (app.to_owned(), rest.to_owned()),
        Some((app, rest)) => (app.to_owned(), format!("{rest}/{name}")),
        None => (if app.is_empty() { DEFAULT_APP } else { app }.to_owned(), name.to_owned()),
    }
}

/// The query after a stream name.
pub(crate) fn stream_query(name: &str) -> &str {
    split_query(name.trim()).1
}

/// The room as logs may show it: a name that looks like a publish key is one, pasted without the name.
#[must_use]
pub fn shown(room: &RoomId) -> Cow<'_, str> {
    match is_like_key(room) {
        true => format!("{}/(a key)", room.app()).into(),
        false => room.as_str().into(),
    }
}

/// Whether the name of the room has the form of a publish key.
#[must_use]
pub fn is_like_key(room: &RoomId) -> bool {
    room.is_like_key()
}

fn room(app: &str, name: &str) -> Result<RoomId, AddressError> {
    let name = percent_decoded(name);
    if name.contains("token=") {
        return Err(AddressError::NoQuestionMark);
    }
    Ok(RoomId::new(&percent_decoded(app), &name)?)
}

/// App and name are one path to the user; where an encoder splits it is its own affair. A room has two
/// parts; if there are more, what ends the app and begins the name was typed into both fields.
fn joined<'a>(app: &[&'a str], name: &[&'a str]) -> Vec<&'a str> {
    let longest = if app.len() + name.len() > 2 { app.len().min(name.len()) } else { 0 };
    let twice = (1..=longest).rev().find(|count| app.ends_with(&name[..*count])).unwrap_or(0);
    app.iter().chain(&name[twice..]).copied().collect()
}

/// Takes `rtmp://user:KEY@host` off a URL: the key, and what follows. A key alone may stand before the `@`.
fn split_host(text: &str) -> (Option<&str>, &str) {
    let Some((_, rest)) = text.split_once("://").filter(|(scheme, _)| scheme.starts_with("rtmp"))
    else {
        return (None, text);
    };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let user = authority.rsplit_once('@').map(|(user, _)| user);
    let key = user.map(|user| user.split_once(':').map_or(user, |(_, key)| key));
    (key.map(str::trim).filter(|key| !key.is_empty()), path)
}

fn split_query(text: &str) -> (&str, &str) {
    text.split_once('?').unwrap_or((text, ""))
}

/// The parts of a path, without empty ones and the default instance.
fn parts(path: &str) -> Vec<&str> {
    let parts = path.split('/').map(str::trim);
    parts.filter(|part| !part.is_empty() && *part != DEFAULT_INSTANCE).collect()
}

/// The first value of a query parameter that is not empty, percent-decoded and without white space around it.
fn parameter(query: &str, name: &str) -> Option<String> {
    // Some encoders append a second query with `?` to the one the user gave.
    query
        .split(['&', '?'])
        .filter_map(|pair| pair.split_once('='))
        .filter(|(key, _)| key.trim() == name)
        .map(|(_, value)| percent_decoded(value))
        .find(|value| !value.is_empty())
}

/// The query without white space around its names and values.
fn trimmed_values(query: &str) -> String {
    let trimmed = |pair: &str| match pair.split_once('=') {
        Some((key, value)) => format!("{}={}", key.trim(), value.trim()),
        None => pair.trim().to_owned(),
    };
    match query.contains(char::is_whitespace) {
        true => query.split('&').map(trimmed).collect::<Vec<_>>().join("&"),
        false => query.to_owned(),
    }
}

/// Decodes `%XX` and cuts off white space around the text; what is not a valid escape, or not UTF-8 when
/// decoded, stays as it is.
fn percent_decoded(text: &str) -> String {
    let text = text.trim();
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, tail)) = rest.split_first() {
        let escaped = match (first, tail) {
            (b'%', [high, low, ..]) => hex(*high).zip(hex(*low)),
            _ => None,
        };
        match escaped {
            Some((high, low)) => {
                bytes.push(high << 4 | low);
                rest = &tail[2..];
            }
            None => {
                bytes.push(*first);
                rest = tail;
            }
        }
    }
    String::from_utf8(bytes).map_or_else(|_| text.to_owned(), |text| text.trim().to_owned())
}

fn hex(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).and_then(|value| u8::try_from(value).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_name_is_the_same_wherever_the_path_is_split() {
        for (app, name, expected) in [
            ("live", "site/cam1?k=v", "live site/cam1"),
            ("live/site", "cam1", "live site/cam1"),
            ("live/site/cam1", "", "live site/cam1"),
            ("live/a", "/b+==", "live a//b+=="),
            ("live/_definst_?k=a/b", " a%41 ", "live a%41"),
            ("live/", "", "live "),
            ("", "a", "live a"),
        ] {
            let (app, name) = literal_path(app, name);
            assert_eq!(format!("{app} {name}"), expected);
        }
    }

    fn token(app: &str, tc_url: &str, name: &str) -> Option<String> {
        Address::parse(app, tc_url, name).unwrap().token
    }

    /// Names as users paste them, in the fields that encoders make of them, and the result: `room key` or the
    /// error.
    #[test]
    fn pasted_addresses_are_read() {
        for (app, name, expected) in [
            ("live", "me", "live/me"),
            ("live/", "me", "live/me"),
            ("/live", "/me/", "live/me"),
            ("", "me", "live/me"),
            ("", "live/me", "live/me"),
            ("live/me", "", "live/me"),
            ("live/_definst_", "me", "live/me"),
            ("shows", "me", "shows/me"),
            ("live", "live", "live/live"),
            // Queries on either side.
            ("live/me", "?token=K", "live/me K"),
            ("live?token=K", "me", "live/me K"),
            ("live?a=b", "me?token=K", "live/me K"),
            ("live/me?", "token=K", "live/me K"),
            ("me?", "token=K", "live/me K"),
            // White space, as phones paste it.
            (" live ", " me\n", "live/me"),
            ("live", "me ?token= K ", "live/me K"),
            ("live", "me%20?token=K%0A", "live/me K"),
            ("live / me", "", "live/me"),
            // Typed twice.
            ("live", "live/me", "live/me"),
            ("live/me", "me", "live/me"),
            ("live/me", "live/me?token=K", "live/me K"),
            ("live", "rtmp://host:1935/live/me?token=K", "live/me K"),
            ("live", "m%65", "live/me"),
            // Without a query: the key as a third part or in front of the host.
            ("live", "me/K", "live/me K"),
            ("live/me", "K", "live/me K"),
            ("live", "live/me/K", "live/me K"),
            ("live", "rtmp://user:K@host/live/me", "live/me K"),
            // Refused by the name of the mistake.
            ("live", "", "the stream name is missing; use rtmp://host/{app}/{name}"),
            ("live", "?token=K", "the stream name is missing; use rtmp://host/{app}/{name}"),
            ("live?", "token=K", "the stream name is missing; use rtmp://host/{app}/{name}"),
            ("", "", "the stream name is missing; use rtmp://host/{app}/{name}"),
            (
                "live",
                "me&token=K",
                "the stream name has a \"token=\" without \"?\" before it; use {name}?token=KEY",
            ),
            (
                "live/me",
                "x?token=K",
                "3 parts in the path; use rtmp://host/{app}/{name}?token=KEY or \
                 rtmp://host/{app}/{name}/KEY",
            ),
            ("live", "a b", "room name contains ' '; allowed characters are A-Z a-z 0-9 . _ -"),
            ("live", "a%2fb", "room name contains '/'; allowed characters are A-Z a-z 0-9 . _ -"),
            (
                "api",
                "x",
                "app \"api\" is reserved; the reserved names are api assets console healthz metrics readyz route \
                 sse watch ws",
            ),
        ] {
            let read = match Address::parse(app, "", name) {
                Ok(Address { room, token: Some(token), .. }) => format!("{room} {token}"),
                Ok(Address { room, .. }) => room.to_string(),
                Err(error) => error.to_string(),
            };
            assert_eq!(read, expected, "{app:?} {name:?}");
        }
    }

    /// What players make of a URL, by app and name.
    #[test]
    fn names_of_players_are_read() {
        for (app, name, expected) in [
            ("live", "me", "live/me"),
            ("live", "me?token=K", "live/me K"),
            ("live", "me/K", "live/me K"),
            ("live", "me.flv?token=K", "live/me K"),
            ("live", "flv:me", "live/me"),
            ("live", "mp4:me.mp4", "live/me.mp4"),
            ("live/me", "", "live/me"),
            ("", "me", "live/me"),
            ("me", "", "live/me"),
            ("me?token=K", "", "live/me K"),
            ("me", "?token=K", "live/me K"),
            ("live", "rtmp://host:1935/live/me.flv", "live/me"),
            ("live", "", "the stream name is missing; use rtmp://host/{app}/{name}"),
        ] {
            let read = match Address::of_play(app, "", name) {
                Ok(Address { room, token: Some(token), .. }) => format!("{room} {token}"),
                Ok(Address { room, .. }) => room.to_string(),
                Err(error) => error.to_string(),
            };
            assert_eq!(read, expected, "{app:?} {name:?}");
        }
    }

    #[test]
    fn key_in_front_of_the_host_is_read() {
        for (url, expected) in [
            ("rtmp://user:K%2B@host/live", Some("K+")),
            ("rtmp://K@host/live", Some("K")),
            ("rtmp://host/live", None),
            ("rtmp://user:@host/live", None),
            ("http://user:K@host/live", None),
        ] {
            assert_eq!(token("live", url, "x").as_deref(), expected, "{url}");
        }
        assert_eq!(token("live", "rtmp://u:A@host/live", "x?token=B").as_deref(), Some("B"));
        let address = Address::parse("live", "rtmp://u:K@host/live", "x?a=1").unwrap();
        assert_eq!(address.query, "a=1&token=K", "applications judge it where it always stands");
    }

    #[test]
    fn a_key_pasted_as_a_name_is_not_shown() {
        let key = "0123456789abcdef0123456789abcdef01234567";
        let address = Address::parse("live", "", key).unwrap();
        assert_eq!(shown(&address.room), "live/(a key)");
        assert!(!format!("{address:?}").contains(key));
        assert_eq!(shown(&RoomId::new("live", &key[1..]).unwrap()), format!("live/{}", &key[1..]));
    }

    #[test]
    fn token_is_found_in_every_form() {
        let expected = Some("s3cret".to_owned());
        assert_eq!(token("live", "", "x?token=s3cret"), expected);
        assert_eq!(token("live?token=s3cret", "", "x"), expected);
        assert_eq!(token("live", "rtmp://h/live?token=s3cret", "x"), expected);
        assert_eq!(token("live?token=other", "", "x?a=1&token=s3cret&b=2"), expected);
        assert_eq!(token("live?token=s3cret", "", "x?token="), expected);
        assert_eq!(token("live", "", "x?a=1?token=s3cret"), expected);
        assert_eq!(token("live", "", "x?token=s3%63ret"), expected);
        assert_eq!(token("live", "", "x?token=a%2Bb%3D%3d"), Some("a+b==".to_owned()));
        assert_eq!(token("live", "", "x?token=%zz%4"), Some("%zz%4".to_owned()));
        assert_eq!(token("live", "", "x?token=%ff"), Some("%ff".to_owned()));
        assert_eq!(token("live", "", "x?nottoken=1&token"), None);
    }

    #[test]
    fn address_debug_hides_secrets() {
        let address = Address::parse("live?z=1", "", "x?token=s3cret&a=1").unwrap();
        assert_eq!(address.query, "token=s3cret&a=1");
        assert_eq!(format!("{address:?}"), "Address { room: \"live/x\", has_token: true, .. }");
        assert_eq!(Address::parse("live?z=1", "", "x").unwrap().query, "z=1");
    }
}
