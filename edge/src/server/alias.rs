//! The paths of nginx-rtmp and SRS, translated to our own.
//!
//! In: a path, `http.aliases` and `compat.any_names`. Out: the path that [`Route`] reads. Playlists have relative URIs,
//! so a player stays below the alias with which it has begun.

use base::id::RESERVED_APPS;
use base::{RoomId, stream_name};
use config::Config;
use media::playlist::{TS_NAME, query::PLAYER};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::Route;
use crate::http::{Aliased, App};
use crate::query::Query;

/// First parts of our own paths, beside the reserved apps.
const OWN: [&str; 4] = ["whip", "whep", "qoe", "studio"];
/// Endings of the paths with which players begin.
const ENTRIES: [&str; 3] = [".m3u8", ".flv", ".ts"];
/// The media playlist of nginx-rtmp's `hls_nested`.
const INDEX: &str = "/index.m3u8";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// [`resolve`], but `/live/cam/main.m3u8` means the stream `cam/main` if that is live and `cam` is not being watched.
pub(super) async fn translate(app: &App, path: &str, query: &str) -> Option<Aliased> {
    let (config, rooms) = (&app.config.settings, &app.sessions.rooms);
    let usual = resolve(config, path, query);
    let is_ambiguous = |at: &usize| {
        config.compat.any_names && path.ends_with(".m3u8") && is_resource(&path[*at..])
    };
    let Some(at) = path.rfind('/').filter(is_ambiguous) else { return usual };
    let feed = |path: &str| match Route::parse(path) {
        Route::Hls(feed, _) => Some(feed),
        _ => None,
    };
    let shorter = feed(usual.as_ref().map_or(path, |it| &it.path));
    if shorter.is_some_and(|feed| rooms.view_open(&feed).is_some()) {
        return usual;
    }
    let longer = async {
        let longer = resolve(config, &format!("{}%2F{}", &path[..at], &path[at + 1..]), query)?;
        let room = rooms.view(&feed(&longer.path)?).await.ok()?;
        room.has_stream().await.then_some(longer)
    };
    // Boxed: requests of admitted viewers must stay small.
    Box::pin(longer).await.or(usual)
}

/// The translation of `path`, unless it is one of our own.
pub(super) fn resolve(config: &Config, path: &str, query: &str) -> Option<Aliased> {
    if let Some(endpoint) = path.strip_prefix("/rtc/v1/") {
        return webrtc(config, endpoint.trim_end_matches('/'), query);
    }
    let (aliases, any_names) = (&config.http.aliases, config.compat.any_names);
    if aliases.is_empty() && !any_names {
        return None;
    }
    let first = path.get(1..)?.split('/').next()?;
    if RESERVED_APPS.contains(&first) || OWN.contains(&first) {
        return None;
    }
    let aliased = aliases.iter().filter_map(|alias| {
        let rest = path.strip_prefix(&alias.prefix)?;
        let (app, rest) = match alias.app.as_deref() {
            // An alias of `/` leaves its app's own paths alone.
            Some(app) if alias.prefix == "/" && app == first => return None,
            Some(app) => (app, rest),
            None => rest.split_once('/')?,
        };
        Some((alias, app, rest))
    });
    // Our own player, which names itself, keeps its low latency.
    let wants_ts = || Query::new(Some(query)).get(PLAYER).is_none();
    match aliased.rev().max_by_key(|(alias, ..)| alias.prefix.len()) {
        Some((alias, app, rest)) => stream(config, app, rest, alias.is_ts && wants_ts()),
        None if any_names && matches!(Route::parse(path), Route::None(_))
            || has_nested_name(path, any_names) =>
        {
            let (app, rest) = path[1..].split_once('/')?;
            stream(config, app, rest, false)
        }
        None => None,
    }
}

/// Whether a path that reads as the playlist of a rendition is that of a stream such as `site/cam1`.
fn has_nested_name(path: &str, any_names: bool) -> bool {
    let mut parts = path.splitn(4, '/').skip(3);
    any_names
        && parts
            .next()
            .is_some_and(|file| file.ends_with(".m3u8") && !is_resource(&format!("/{file}")))
}

/// `rest` is a stream name, followed by an entry's ending or the path of a resource.
fn stream(config: &Config, app: &str, rest: &str, is_ts: bool) -> Option<Aliased> {
    let mut splits = rest.match_indices('/').map(|(at, _)| rest.split_at(at));
    let entry = || ENTRIES.iter().find_map(|ending| Some((rest.strip_suffix(ending)?, *ending)));
    let (name, resource) = splits.find(|(_, resource)| is_resource(resource)).or_else(entry)?;
    let [app, name] =
        [app, name].map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned());
    let room = room(config, &app, &name)?;
    let path = match resource {
        INDEX => format!("/{room}/{}.m3u8", if is_ts { TS_NAME } else { "main" }),
        _ => format!("/{room}{resource}"),
    };
    let folder =
        utf8_percent_encode(name.rsplit('/').next().unwrap_or_default(), ENCODED).to_string();
    Some(Aliased { path, sent: (app, name), folder, is_ts })
}

/// Whether `/{app}/{name}` may be followed by this.
fn is_resource(resource: &str) -> bool {
    let is_size =
        |list: &str| list.split_once('p').is_some_and(|(lines, _)| lines.parse::<u16>().is_ok());
    match resource[1..].strip_suffix(".m3u8").filter(|list| !list.contains('/')) {
        Some(list) => ["index", "main", "audio", "dvr", TS_NAME].contains(&list) || is_size(list),
        None => !matches!(Route::parse(&format!("/a/b{resource}")), Route::None(_)),
    }
}

/// SRS's `/rtc/v1/whip/?app=live&stream=a`.
fn webrtc(config: &Config, endpoint: &str, query: &str) -> Option<Aliased> {
    let own = match endpoint {
        "whip" if Query::new(Some(query)).get("action") != Some("play") => "whip",
        "whip" | "whep" | "whip-play" => "whep",
        _ => return None,
    };
    let sent = rtc::signal::stream_in_query(query);
    let path = format!("/{own}/{}", room(config, &sent.0, &sent.1)?);
    Some(Aliased { path, sent, folder: String::new(), is_ts: false })
}

fn room(config: &Config, app: &str, name: &str) -> Option<RoomId> {
    let room = if config.compat.any_names { stream_name::viewer_room } else { RoomId::new };
    room(app, name).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn config(aliases: &[&str], any_names: bool) -> Config {
        let mut config = Config::default();
        config.http.aliases = aliases.iter().map(|alias| alias.parse().unwrap()).collect();
        config.compat.any_names = any_names;
        config
    }

    #[test]
    fn paths_are_translated() {
        let cam = stream_name::viewer_room("live", "site/cam 1").unwrap();
        let nested = stream_name::viewer_room("live", "site/cam1").unwrap();
        let config = config(&["/hls/=live:ts", "/hls/tv=tv", "/all=*", "/=root"], true);
        for (url, expected) in [
            ("/hls/a.m3u8", "/live/a.m3u8 ts"),
            ("/hls/a.m3u8?tw_player=1", "/live/a.m3u8"),
            ("/hls/a/index.m3u8", "/live/a/ts.m3u8 ts"),
            ("/hls/a/ts/s1-2.ts", "/live/a/ts/s1-2.ts ts"),
            ("/hls/tv/a/index.m3u8", "/tv/a/main.m3u8"),
            ("/hls/tv/a/480p-2/p1-2.m4s", "/tv/a/480p-2/p1-2.m4s"),
            ("/all/shop/a.flv", "/shop/a.flv"),
            ("/a.m3u8", "/root/a.m3u8"),
            ("/hls/site/cam%201.m3u8", &format!("/{cam}.m3u8 ts")),
            ("/hls/site/cam%201/ts.m3u8", &format!("/{cam}/ts.m3u8 ts")),
            ("/rtc/v1/whep/?app=live&stream=site%2Fcam1", &format!("/whep/{nested}")),
            ("/rtc/v1/whip/", "/whip/live/livestream"),
            ("/root/a.m3u8", ""),
            ("/watch/live/a", ""),
            ("/hls/a.txt", ""),
        ] {
            let (path, query) = url.split_once('?').unwrap_or((url, ""));
            let found =
                resolve(&config, path, query).map(|it| it.path + if it.is_ts { " ts" } else { "" });
            assert_eq!(found.unwrap_or_default(), expected, "{url}");
        }
        let path =
            |any_names, path| resolve(&self::config(&[], any_names), path, "").map(|it| it.path);
        assert_eq!(path(true, "/live/site/cam1.m3u8"), Some(format!("/{nested}.m3u8")));
        assert_eq!(path(true, "/live/site/cam1.ts"), Some(format!("/{nested}.ts")));
        assert_eq!(path(true, "/live/site/720p.m3u8"), None);
        assert_eq!(path(false, "/live/site/cam1.m3u8"), None);
    }

    proptest! {
        #[test]
        fn translations_are_routes(path in "(/(hls|live|ts|index|[a-zé%0-9.]{0,4})(\\.m3u8|\\.ts)?){0,6}") {
            if let Some(aliased) = resolve(&config(&["/hls=live:ts"], true), &path, "") {
                prop_assert!(!matches!(Route::parse(&aliased.path), Route::None(_)), "{}", aliased.path);
            }
        }
    }
}
