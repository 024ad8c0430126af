//! The room and the credentials in an SRT stream ID, in the forms that encoders and other servers use. Pure.

use std::borrow::Cow;

use base::id::DEFAULT_APP;
use base::{Reason, Refusal, RoomId, stream_name};
use percent_encoding::percent_decode_str;

/// The prefix of the form in the SRT Alliance's access control guidelines.
const KEYED: &str = "#!::";

/// What a caller wants to publish or play.
#[derive(PartialEq, Eq)]
pub struct StreamId {
    /// The room.
    pub room: RoomId,
    /// The publish key or token.
    pub token: Option<String>,
    /// The query after the room, and the further keys of the ID, without `?`.
    pub query: String,
}

impl std::fmt::Debug for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StreamId").field("room", &self.room).finish_non_exhaustive()
    }
}

impl StreamId {
    /// Reads an ID. One without a room is for `default_room`.
    ///
    /// # Errors
    /// If it names no valid room, or asks to play. The text never quotes it.
    pub fn parse(id: &str, default_room: Option<&RoomId>) -> Result<Self, Refusal> {
        Ok(Self::parse_with_path(id, default_room, false)?.0)
    }

    /// Also returns its [`base::ClientRequest::path`]. `is_any_name` accepts names that are no room names.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn parse_with_path(
        id: &str,
        default_room: Option<&RoomId>,
        is_any_name: bool,
    ) -> Result<(Self, Option<(String, String)>), Refusal> {
        if is_of_player(id) {
            return Err(Refusal::new(Reason::Playback, "the stream ID requests playback"));
        }
        Self::parse_any(id, default_room, is_any_name)
    }

    /// As [`Self::parse_with_path`], for players too.
    pub(super) fn parse_any(
        id: &str,
        default_room: Option<&RoomId>,
        is_any_name: bool,
    ) -> Result<(Self, Option<(String, String)>), Refusal> {
        let room_of = match (is_any_name, is_of_player(id)) {
            (false, _) => RoomId::new,
            (true, false) => stream_name::publisher_room,
            (true, true) => stream_name::viewer_room,
        };
        let (id, is_plain) = normalized(id);
        let (resource, further) = match (id.strip_prefix(KEYED), id.split_once(':')) {
            (Some(pairs), _) => keyed(pairs),
            (None, Some(("publish" | "read", rest))) => mediamtx(rest),
            (None, Some(("srt", url))) => {
                let path = url.trim_start_matches('/').split_once('/');
                (path.map_or("", |(_, path)| path), Vec::new())
            }
            _ => (&*id, Vec::new()),
        };
        let decode = |text| if is_plain { decoded(text) } else { Cow::Borrowed(text) };
        let resource =
            if resource.contains('?') { Cow::Borrowed(resource) } else { decode(resource) };
        let (path, query) = resource.split_once('?').unwrap_or((&resource, ""));
        let query = if is_plain { separated(query) } else { query.to_owned() };
        let pairs = query.split('&').chain(further.iter().map(|pair| &**pair));
        let pairs = Vec::from_iter(pairs.filter(|pair| !pair.is_empty()));
        let value = |key| pairs.iter().find_map(|pair| pair.strip_prefix(key));
        let key = further.iter().find_map(|pair| pair.strip_prefix("s="));
        let token = value("token=").or(key).filter(|token| !token.is_empty());
        let mut token = token
            .map(|token| if is_plain { decoded(token).into_owned() } else { token.to_owned() });
        let path = if is_plain && !query.is_empty() { decoded(path) } else { Cow::Borrowed(path) };
        let path = path.trim_matches('/');
        let (app, name) = match (path.split_once('/'), default_room) {
            (Some(parts), _) => parts,
            (None, Some(room)) if path.is_empty() => (room.app(), room.name()),
            (None, None) if path.is_empty() => return Err(bad_name("is empty")),
            (None, _) => (DEFAULT_APP, path),
        };
        let mut room = room_of(app, name).map_err(|_| bad_name("names no valid room"))?;
        let mut path = is_any_name.then(|| (app.to_owned(), name.to_owned()));
        if let Some(default) = default_room.filter(|_| room.is_like_key() && token.is_none()) {
            (room, token, path) = (default.clone(), Some(name.to_owned()), None);
        }
        Ok((Self { room, token, query: pairs.join("&") }, path))
    }
}

/// Whether an ID requests playback. Without a mode it does not, because few encoders send one.
pub(super) fn is_of_player(id: &str) -> bool {
    let (id, _) = normalized(id);
    let mut pairs = id.strip_prefix(KEYED).unwrap_or_default().split(',');
    let mode = pairs.find_map(|pair| pair.trim().strip_prefix("m="));
    id.starts_with("read:") || mode.is_some_and(|mode| !mode.eq_ignore_ascii_case("publish"))
}

/// The ID with its delimiters decoded, and whether its values are still encoded.
fn normalized(id: &str) -> (Cow<'_, str>, bool) {
    let id = id.trim_matches(|c: char| c.is_whitespace() || c == '\0');
    // Some encoders decode the ID in their URL, and some pass it on as it is.
    let is_plain = id.contains('?') || (id.starts_with(KEYED) && id.contains(','));
    let id = match id.strip_prefix("%23!::") {
        Some(pairs) if is_plain => Cow::Owned(format!("{KEYED}{pairs}")),
        _ if is_plain => Cow::Borrowed(id),
        _ => decoded(id),
    };
    (id, is_plain)
}

/// A query with its separators decoded. An encoder's URL has `%26` for `&`, and ffmpeg passes that on. It is part of a
/// value unless a name and `=` follow.
fn separated(query: &str) -> String {
    if !query.contains('=') {
        return decoded(query).into_owned();
    }
    let mut pieces = query.split("%26");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |query, piece| {
        let is_name = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        let rest = piece.trim_start_matches(is_name);
        let is_pair = rest.len() < piece.len() && rest.starts_with('=');
        query + if is_pair { "&" } else { "%26" } + piece
    })
}

fn decoded(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}

/// The resource, and the pairs that are added to its query.
type Parts<'a> = (&'a str, Vec<Cow<'a, str>>);

/// `r=live/name,m=publish,s=KEY`. Blackmagic has the room in `u`, and older SRS in `h`, with or without a host before it.
fn keyed(pairs: &str) -> Parts<'_> {
    let pairs = Vec::from_iter(pairs.split(',').map(str::trim));
    let value = |key| pairs.iter().find_map(|pair| pair.strip_prefix(key));
    let slashes = |text: &str| text.split('?').next().unwrap_or_default().matches('/').count();
    let (host, in_host) = match value("h=") {
        Some(host) if slashes(host) == 0 => (Some(host), None),
        Some(path) if slashes(path) > 1 => path.split_once('/').unzip(),
        path => (None, path),
    };
    let named = value("r=").or(in_host);
    let is_used = |pair: &str| {
        ["r=", "m=", "h="].iter().any(|key| pair.starts_with(key))
            || (named.is_none() && pair.starts_with("u="))
    };
    let further = pairs.iter().filter(|pair| !is_used(pair)).map(|pair| Cow::Borrowed(*pair));
    let further = further.chain(host.map(|host| format!("vhost={host}").into())).collect();
    (named.or(value("u=")).unwrap_or_default(), further)
}

/// `live/name[:user:password][:query]`.
fn mediamtx(rest: &str) -> Parts<'_> {
    let token = |password| Cow::Owned(format!("token={password}"));
    match Vec::from_iter(rest.splitn(4, ':'))[..] {
        [path, query] => (path, query.split('&').map(Cow::Borrowed).collect()),
        [path, _, password] => (path, vec![token(password)]),
        [path, _, password, query] => {
            (path, query.split('&').map(Cow::Borrowed).chain([token(password)]).collect())
        }
        _ => (rest, Vec::new()),
    }
}

fn bad_name(problem: &str) -> Refusal {
    Refusal::new(Reason::BadName, format!("the stream ID {problem}; set it to APP/NAME?token=KEY"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "0123456789abcdef0123456789abcdef01234567";

    fn parse(id: &str, default_room: Option<&str>) -> String {
        match StreamId::parse(id, default_room.map(|room| RoomId::parse(room).unwrap()).as_ref()) {
            Ok(StreamId { room, token, .. }) => format!("{room} {}", token.unwrap_or_default()),
            Err(refusal) => refusal.reason.label().to_owned(),
        }
    }

    #[test]
    fn usual_forms_name_room_and_key() {
        for id in [
            "live/a?token=K",
            "/live/a?x=1&token=K\n",
            "a?token=K",
            "live/a?token=K%26backup=1",
            "live/a?program=2%26token=K",
            "live/a?x%3D1%26token%3DK",
            "#!::r=live/a,m=publish,s=K",
            "#!::r=live/a?token=K,m=publish",
            "#!::h=live/a?token=K,m=publish",
            "#!::h=example.org,r=live/a,token=K",
            "#!::bmd_uuid=1,bmd_name=ATEM Mini,u=live/a?token=K",
            "%23!::r=live%2Fa,s=K",
            "publish:live/a:user:K",
            "publish:live/a:token=K",
            "publish:live/a?token=K",
            "srt://example.org:9000/live/a?token=K",
        ] {
            assert_eq!(parse(id, Some("other/room")), "live/a K", "{id}");
        }
    }

    #[test]
    fn further_keys_join_the_query_as_in_srs() {
        for (id, query) in [
            ("#!::r=live/a,secret=xyz,m=publish", "secret=xyz"),
            (
                "#!::h=example.org/live/a?sig=a%2Bb%26c,m=publish,u=x",
                "sig=a%2Bb%26c&u=x&vhost=example.org",
            ),
            ("#!::h=example.org,r=live/a,m=publish", "vhost=example.org"),
            ("%23!::r=live/a?sig=a%2Bb,m=publish", "sig=a%2Bb"),
            ("%23!%3A%3Ar%3Dlive%2Fa%3Fsig%3Da%252Bb", "sig=a%2Bb"),
            ("publish:live/a:user:K:x=1", "x=1&token=K"),
            ("live/a?txSecret=s%26txTime=5C%26to=a%26b%3D1", "txSecret=s&txTime=5C&to=a%26b%3D1"),
        ] {
            let parsed = StreamId::parse(id, None).unwrap();
            assert_eq!((parsed.room.as_str(), &*parsed.query), ("live/a", query), "{id}");
        }
        let path =
            StreamId::parse_with_path("#!::r=live/site/cam1,m=publish", None, true).unwrap().1;
        assert_eq!(path, Some(("live".to_owned(), "site/cam1".to_owned())));
    }

    #[test]
    fn ids_without_a_room_use_the_default_or_are_refused() {
        assert_eq!(parse("", Some("tv/main")), "tv/main ");
        assert_eq!(parse(KEY, Some("tv/main")), format!("tv/main {KEY}"));
        for (id, reason) in [
            ("", "bad_name"),
            ("a/b/c", "bad_name"),
            ("api/x", "bad_name"),
            ("read:a/b", "playback"),
            ("#!::r=a/b,m=request", "playback"),
        ] {
            assert_eq!(parse(id, None), reason, "{id}");
        }
    }
}
