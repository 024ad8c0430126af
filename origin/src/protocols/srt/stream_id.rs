//! The room and the credentials in an SRT stream ID, in the forms that encoders and other servers use. Pure.

use base::id::DEFAULT_APP;
use base::{Reason, Refusal, RoomId};
use percent_encoding::percent_decode_str;

/// The prefix of the form in the SRT Alliance's access control guidelines.
const KEYED: &str = "#!::";

/// What a caller wants to publish.
#[derive(PartialEq, Eq)]
pub struct StreamId {
    /// The room.
    pub room: RoomId,
    /// The publish key or token.
    pub token: Option<String>,
    /// The query after the room, without `?`.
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
        // Some encoders decode the ID in their URL, and some pass it on as it is.
        let id = percent_decode_str(id.trim_matches(|c: char| c.is_whitespace() || c == '\0'))
            .decode_utf8_lossy();
        let (resource, secret) = match (id.strip_prefix(KEYED), id.split_once(':')) {
            (Some(pairs), _) => keyed(pairs)?,
            (None, Some(("read", _))) => return Err(playback()),
            (None, Some(("publish", rest))) => mediamtx(rest),
            (None, Some(("srt", url))) => {
                let path = url.trim_start_matches('/').split_once('/');
                (path.map_or("", |(_, path)| path).to_owned(), None)
            }
            _ => (id.to_string(), None),
        };
        let (path, query) = resource.split_once('?').unwrap_or((&resource, ""));
        let in_query = query.split('&').find_map(|pair| pair.strip_prefix("token="));
        let mut token = in_query.or(secret).filter(|token| !token.is_empty());
        let path = path.trim_matches('/');
        let room = match (path.split_once('/'), default_room) {
            (Some((app, name)), _) => RoomId::new(app, name),
            (None, Some(room)) if path.is_empty() => Ok(room.clone()),
            (None, None) if path.is_empty() => return Err(bad_name("is empty")),
            (None, _) => RoomId::new(DEFAULT_APP, path),
        };
        let mut room = room.map_err(|_| bad_name("names no valid room"))?;
        if let Some(default) = default_room.filter(|_| room.is_like_key() && token.is_none()) {
            (room, token) = (default.clone(), path.rsplit('/').next());
        }
        Ok(Self { room, token: token.map(str::to_owned), query: query.to_owned() })
    }
}

/// `r=live/name,m=publish,s=KEY`. Blackmagic has the room in `u`, and older SRS in `h`.
fn keyed(pairs: &str) -> Result<(String, Option<&str>), Refusal> {
    let value = |key| pairs.split(',').find_map(|pair| pair.trim().strip_prefix(key));
    if value("m=").is_some_and(|mode| mode != "publish") {
        return Err(playback());
    }
    let resource = value("r=").or(value("h=").filter(|host| host.contains('/'))).or(value("u="));
    Ok((resource.unwrap_or_default().to_owned(), value("token=").or(value("s="))))
}

/// `live/name[:user:password][:query]`.
fn mediamtx(rest: &str) -> (String, Option<&str>) {
    match Vec::from_iter(rest.splitn(4, ':'))[..] {
        [path, query] => (format!("{path}?{query}"), None),
        [path, _, password] => (path.to_owned(), Some(password)),
        [path, _, password, query] => (format!("{path}?{query}"), Some(password)),
        _ => (rest.to_owned(), None),
    }
}

fn bad_name(problem: &str) -> Refusal {
    Refusal::new(Reason::BadName, format!("the stream ID {problem}; set it to APP/NAME?token=KEY"))
}

fn playback() -> Refusal {
    Refusal::new(Reason::Playback, "SRT is for publishing only; play over HLS, FLV or WebRTC")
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
