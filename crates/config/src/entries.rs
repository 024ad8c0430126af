//! Entries of the lists that apply to single apps: webhook URLs, path aliases and restream targets. Pure.

use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::str::FromStr;

use base::{RoomId, Scope, stream_name};
use hooks::{Kind, Route};
use rtmp::url::StreamUrl;
use transport::http_url::HttpUrl;

use crate::sections::Hooks;

/// One entry of a key in `hooks.urls`: `[SCOPE=][GET ]URL`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HookUrl {
    scope: Scope,
    url: HttpUrl,
    is_get: bool,
}

impl FromStr for HookUrl {
    type Err = String;

    fn from_str(entry: &str) -> Result<Self, String> {
        let scoped = entry.split_once('=').filter(|(scope, _)| !scope.contains("://"));
        let (scope, rest) = scoped.unwrap_or(("*", entry));
        let get = rest.trim().strip_prefix("GET ");
        let url = HttpUrl::parse(get.unwrap_or(rest)).and_then(|url| url.uri().map(|_| url));
        let url = url.map_err(|error| format!("a URL that cannot be used: {error}"))?;
        Ok(Self { scope: scope.trim().parse()?, url, is_get: get.is_some() })
    }
}

impl Hooks {
    /// The entries of `hooks.urls`.
    #[must_use]
    pub fn routes(&self) -> Vec<Route> {
        let lists = [
            (Kind::Connect, &self.urls_on_connect),
            (Kind::Publish, &self.urls_on_publish),
            (Kind::Forward, &self.urls_on_forward),
            (Kind::Play, &self.urls_on_play),
            (Kind::Update, &self.urls_on_update),
            (Kind::Unpublish, &self.urls_on_unpublish),
            (Kind::Stop, &self.urls_on_stop),
            (Kind::Done, &self.urls_on_done),
            (Kind::Disconnect, &self.urls_on_disconnect),
            (Kind::Recording, &self.urls_on_recording),
        ];
        let routes = |(kind, urls): (Kind, &crate::types::List<HookUrl>)| {
            let route = |HookUrl { scope, url, is_get }| Route { kind, scope, url, is_get };
            Vec::from_iter(urls.iter().cloned().map(route))
        };
        lists.into_iter().flat_map(routes).collect()
    }

    /// Whether any webhook is configured.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.url.is_some() || !self.routes().is_empty()
    }
}

/// One entry of `http.aliases`: `PATH=APP` or `PATH=APP:ts`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias {
    /// The start of the paths, with a slash at both ends.
    pub prefix: String,
    /// The app; none if it follows the prefix.
    pub app: Option<String>,
    /// Whether its playlists have MPEG-TS segments.
    pub is_ts: bool,
}

impl FromStr for Alias {
    type Err = String;

    fn from_str(entry: &str) -> Result<Self, String> {
        let wrong = || format!("{entry:?}; expected PATH=APP or PATH=APP:ts, such as /hls=live:ts");
        let (path, target) = entry.split_once('=').ok_or_else(wrong)?;
        let (path, target) = (path.trim(), target.trim());
        let ts = target.strip_suffix(":ts");
        let app = ts.unwrap_or(target);
        if !path.starts_with('/') || app.is_empty() || app.contains([':', '/']) {
            return Err(wrong());
        }
        let (prefix, app) = (format!("{}/", path.trim_end_matches('/')), Some(app.to_owned()));
        Ok(Self { prefix, app: app.filter(|app| app != "*"), is_ts: ts.is_some() })
    }
}

/// One entry of `forward.targets`: `APP=URL` or `APP/NAME=URL`.
#[derive(Clone, PartialEq, Eq)]
pub struct ForwardTarget {
    scope: Scope,
    room: Option<RoomId>,
    /// The URL up to the app.
    server: String,
    key: String,
}

impl ForwardTarget {
    /// The URL of the app and the stream key for a publisher of `room`, if the entry covers it. The names and `query`
    /// are those of its URL.
    #[must_use]
    pub fn expand(
        &self,
        room: &RoomId,
        (app, name): (&str, &str),
        query: &str,
    ) -> Option<(String, String)> {
        let covers =
            self.scope.covers(room.app(), "") && self.room.as_ref().is_none_or(|it| it == room);
        let query = if query.is_empty() { String::new() } else { format!("?{query}") };
        // Each part alone, so that a name is not taken for a placeholder.
        let parts = self.key.split("{name}").map(|part| part.replace("{app}", app));
        let parts = Vec::from_iter(parts.map(|part| part.replace("{query}", &query)));
        covers.then(|| (self.server.replace("{app}", app), parts.join(name)))
    }
}

impl FromStr for ForwardTarget {
    type Err = String;

    /// The error does not quote the URL, which holds a stream key.
    fn from_str(entry: &str) -> Result<Self, String> {
        let (source, url) = entry
            .split_once('=')
            .filter(|(source, _)| !source.contains(':'))
            .ok_or("an entry that is not APP=URL, such as live=rtmp://example.org/live/{name}")?;
        let url = StreamUrl::parse(url, None)
            .map_err(|error| format!("a URL that cannot be used: {error}"))?;
        let (server, key) = (url.tc_url(), url.name);
        if server.replace("{app}", "").contains('{') || url.host.contains('{') {
            return Err(
                "a URL with a misplaced placeholder; only {app} may precede the stream key"
                    .to_owned(),
            );
        }
        let (app, name) =
            source.trim().split_once('/').map_or((source.trim(), None), |it| (it.0, Some(it.1)));
        let room = name.map(|name| stream_name::publisher_room(app, name)).transpose();
        Ok(Self {
            scope: app.parse()?,
            room: room.map_err(|error| error.to_string())?,
            server,
            key,
        })
    }
}

/// Nodes compare settings by this text, so it has a hash in place of the secrets.
impl fmt::Debug for ForwardTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hash =
            BuildHasherDefault::<DefaultHasher>::default().hash_one((&self.server, &self.key));
        write!(f, "ForwardTarget({:?}, {:?}, {:04x})", self.scope, self.room, hash as u16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_expand_for_their_rooms() {
        let room = RoomId::parse("live/a").unwrap();
        for (entry, expected) in [
            ("live=rtmp://h/x/KEY?k=v", Some("rtmp://h/x KEY?k=v")),
            ("*=rtmps://h:1/{app}/{name}_hd{query}", Some("rtmps://h:1/live {query}_hd?s={name}")),
            ("live/a=rtmp://h/x/y", Some("rtmp://h/x y")),
            ("live/b=rtmp://h/x/y", None),
            ("shop=rtmp://h/x/y", None),
        ] {
            let target: ForwardTarget = entry.parse().unwrap();
            let expanded = target
                .expand(&room, (room.app(), "{query}"), "s={name}")
                .map(|(url, key)| format!("{url} {key}"));
            assert_eq!(expanded.as_deref(), expected, "{entry}");
            assert!(!format!("{target:?}").contains("KEY"));
        }
        for wrong in ["rtmp://h/x/KEY?a=b", "live=rtmp://KEY", "live=rtmp://h/{name}/KEY"] {
            assert!(!wrong.parse::<ForwardTarget>().unwrap_err().contains("KEY?"), "{wrong}");
        }
    }

    #[test]
    fn hook_urls_have_an_optional_scope_and_method() {
        let parse = |entry: &str| {
            entry.parse::<HookUrl>().map(|it| (it.scope, it.url.to_string(), it.is_get))
        };
        assert_eq!(parse("http://h/?a=b"), Ok((Scope::default(), "http://h/?a=b".into(), false)));
        let scope = "live:rtmp".parse().unwrap();
        assert_eq!(parse("live:rtmp=GET http://h/?a=b"), Ok((scope, "http://h/?a=b".into(), true)));
        assert!(parse("live=h/auth").is_err());
    }
}
