//! HLS content steering (RFC 8216bis, 7): moves players from an edge that fails or drains to another one.
//!
//! In: a multivariant playlist; requests for `/{app}/{name}/steering.json`; the node table. Out: the playlist with its
//! steering tags, and steering manifests.
//!
//! The playlist names no edge, so it is the same on all: it has one pathway, [`ENTRY`], with relative URIs. Manifests
//! add other edges as clones of it. A player reloads its manifest from another edge than the one it plays from, because
//! an edge that hangs or is cut off cannot report that. The URL has all that an answer needs: no edge keeps state for
//! it, or opens the room.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::HeaderValue;
use media::manifest::{MAX_RENDITIONS, Manifest, RENDITIONS_SINCE};
use media::playlist::{Playlist, query};
use serde::Serialize;
use wire::{NodeId, Rendition, RoomId};

use crate::http::body::Body;
use crate::http::reply::{self, NO_STORE, Reply};
use crate::http::{App, Caller};
use crate::metrics::Refusal;
use crate::query::Query;
use crate::room::Offer;

/// Name of the steering manifest below a room.
pub(crate) const FILE: &str = "steering.json";
/// The pathway of the URL that a player was given.
const ENTRY: &str = "entry";
/// Prefix of the pathway of an edge, before its node id.
const EDGE: &str = "edge-";
/// Suffix of a second pathway to the same edge. When an edge dies with two requests under way, hls.js blames the
/// second error on the pathway that it has just moved to, and avoids that one for five minutes.
const SPARE: &str = ".spare";
/// Edges in a manifest, the entry aside: one to play from and one to fail over to.
const MAX_EDGES: usize = 2;
/// Seconds between a player's requests for the manifest.
const TTL_S: u32 = 3;
/// Parameter with the names of the variants in the player's playlist, joined by dots.
const VARIANTS: &str = "_variants";
/// Parameter with the edge behind [`ENTRY`]: the one that answered the first request.
const ENTRY_NODE: &str = "_entry";
/// Variants of a request: the renditions, the stream itself and its sound. More are answered 400.
const MAX_VARIANTS: usize = MAX_RENDITIONS + 2;

/// Whether all edges that serve this stream know steering: it is as old as renditions.
pub(crate) fn is_supported(manifest: &Manifest) -> bool {
    manifest.header().render_version >= RENDITIONS_SINCE
}

/// Adds the steering tags to the multivariant playlist of `room` that was requested with `query`.
pub(crate) fn announce(playlist: &[u8], room: &RoomId, query: Option<&str>) -> Bytes {
    const TAG: &str = "#EXT-X-STREAM-INF:";
    let playlist = String::from_utf8_lossy(playlist);
    let mut blocks = playlist.split(TAG);
    let head = blocks.next().unwrap_or_default();
    let (names, variants): (Vec<_>, String) = blocks
        .filter_map(|block| {
            let (attributes, uri) = block.split_once('\n')?;
            let (name, _) = uri.split_once('/')?.1.split_once('.')?;
            let ids = format!("PATHWAY-ID=\"{ENTRY}\",STABLE-VARIANT-ID=\"{name}\"");
            Some((name, format!("{TAG}{attributes},{ids}\n{uri}")))
        })
        .unzip();
    let query = handed_on(query, &[(VARIANTS, &names.join("."))]);
    let server = format!("SERVER-URI=\"{}/{FILE}{query}\"", room.name());
    format!("{head}#EXT-X-CONTENT-STEERING:{server},PATHWAY-ID=\"{ENTRY}\"\n{variants}").into()
}

/// Answers a viewer that may watch `room` with its steering manifest.
pub(crate) fn answer(app: &App, caller: &Caller<'_>, room: &RoomId) -> Reply {
    let Some(own) = app.config.node.as_deref().filter(|_| app.config.settings.route.steering)
    else {
        return reply::not_found("content steering is off on this edge (route.steering)");
    };
    let Some(player) = Player::parse(room, caller.query, own) else {
        app.refuse(Refusal::BadRequest);
        return reply::bad_request(
            "invalid steering URL; use the one in the multivariant playlist",
        );
    };
    let current = app.rooms.offer(room, player.edge());
    let region = current.as_ref().map(|offer| &offer.region);
    let best = app.rooms.route(room, region);
    let conditions = |offer: &Offer| {
        app.config.router.as_ref().map(|router| router.conditions(&offer.node)).unwrap_or_default()
    };
    // An overloaded edge serves the players that it has; a starved one may not.
    let has_healthy = best.iter().any(|offer| offer.url.is_some() && conditions(offer).is_empty());
    let current = current.filter(|offer| !(has_healthy && conditions(offer).is_starved()));
    let manifest = player.steer(current.as_ref(), &best);
    let text = serde_json::to_string(&manifest).expect("all keys are strings");
    reply::ok(HeaderValue::from_static("application/json"), NO_STORE, Body::full(text))
}

/// A player, as its request describes it.
struct Player<'a> {
    room: &'a RoomId,
    query: Option<&'a str>,
    variants: &'a str,
    entry: NodeId,
    /// The edge that it plays from after it has left [`ENTRY`].
    moved_to: Option<NodeId>,
}

impl<'a> Player<'a> {
    fn parse(room: &'a RoomId, query: Option<&'a str>, own: &str) -> Option<Self> {
        let parameters = Query::new(query);
        let is_name = |name| name == Playlist::MAIN.name || Rendition::new(name).is_some();
        let variants = parameters.get(VARIANTS).filter(|names| {
            names.split('.').count() <= MAX_VARIANTS && names.split('.').all(is_name)
        })?;
        let entry = NodeId::new(parameters.get(ENTRY_NODE).unwrap_or(own)).ok()?;
        // The pathway may come in quotes.
        let pathway = parameters.get("_HLS_pathway").unwrap_or(ENTRY).replace("%22", "");
        let moved_to =
            pathway.strip_prefix(EDGE).and_then(|id| NodeId::new(id.trim_end_matches(SPARE)).ok());
        Some(Self { room, query, variants, entry, moved_to })
    }

    fn edge(&self) -> &NodeId {
        self.moved_to.as_ref().unwrap_or(&self.entry)
    }

    /// Keeps the player at its edge while that takes viewers (`current`), with the `best` of the rest behind it.
    fn steer(&self, current: Option<&Offer>, best: &[Offer]) -> SteeringManifest<'a> {
        let stays_at_entry = current.is_some() && self.moved_to.is_none();
        let rest = best.iter().filter(|offer| offer.node != *self.edge());
        let edges: Vec<_> = (current.filter(|_| !stays_at_entry).into_iter().chain(rest))
            .filter_map(|offer| Some((&offer.node, offer.url.as_deref()?.trim_end_matches('/'))))
            .take(MAX_EDGES)
            .collect();
        let pathway_clones: Vec<_> = edges
            .iter()
            .flat_map(|(node, url)| {
                ["", SPARE].map(|suffix| self.pathway(format!("{EDGE}{node}{suffix}"), url))
            })
            .collect();
        let mut pathway_priority: Vec<_> =
            pathway_clones.iter().map(|clone| clone.id.clone()).collect();
        pathway_priority
            .insert(if stays_at_entry { 0 } else { pathway_clones.len() }, ENTRY.to_owned());

        let state = [(VARIANTS, self.variants), (ENTRY_NODE, self.entry.as_str())];
        let query = handed_on(self.query, &state);
        let reload_uri = match edges.get(usize::from(!stays_at_entry)).or(edges.first()) {
            Some((_, url)) => format!("{url}/{}/{FILE}{query}", self.room),
            None => format!("{FILE}{query}"),
        };
        SteeringManifest { version: 1, ttl: TTL_S, reload_uri, pathway_priority, pathway_clones }
    }

    /// The pathway of an edge. It has whole URIs: replacing the host would keep the port and path of the entry.
    fn pathway(&self, id: String, url: &str) -> PathwayClone<'a> {
        let query = handed_on(self.query, &[]);
        let uri = |name| (name, format!("{url}/{}/{name}.m3u8{query}", self.room));
        let per_variant_uris = self.variants.split('.').map(uri).collect();
        PathwayClone { base_id: ENTRY, id, uri_replacement: UriReplacement { per_variant_uris } }
    }
}

/// The viewer's own parameters, such as its token, followed by `state`. Empty, or beginning with `?`.
fn handed_on(query: Option<&str>, state: &[(&str, &str)]) -> String {
    // Players add `CMCD` to each request anew.
    let kept = Query::new(query)
        .pairs()
        .filter(|(name, _)| ![VARIANTS, ENTRY_NODE, "CMCD"].contains(name));
    let pairs = kept.chain(state.iter().map(|&(name, value)| (name, Some(value))));
    let pairs =
        pairs.map(|(name, value)| value.map_or(name.to_owned(), |value| format!("{name}={value}")));
    query::to_playlist(&pairs.collect::<Vec<_>>().join("&"))
}

#[derive(Serialize)]
#[serde(rename_all = "SCREAMING-KEBAB-CASE")]
struct SteeringManifest<'a> {
    version: u32,
    ttl: u32,
    reload_uri: String,
    pathway_priority: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pathway_clones: Vec<PathwayClone<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "SCREAMING-KEBAB-CASE")]
struct PathwayClone<'a> {
    base_id: &'static str,
    id: String,
    uri_replacement: UriReplacement<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "SCREAMING-KEBAB-CASE")]
struct UriReplacement<'a> {
    per_variant_uris: BTreeMap<&'a str, String>,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn room() -> RoomId {
        RoomId::parse("live/c").unwrap()
    }

    /// The answer of e1 while the edges in `up` take viewers.
    fn steered(query: &str, up: &[&str]) -> Option<Value> {
        let offer = |id: &&str| Offer {
            node: NodeId::new(id).unwrap(),
            region: wire::Region::default(),
            url: Some(format!("https://{id}/tv/")),
        };
        let (room, offers) = (room(), up.iter().map(offer).collect::<Vec<_>>());
        let player = Player::parse(&room, Some(query), "e1")?;
        let current = offers.iter().find(|offer| offer.node == *player.edge());
        Some(json!(player.steer(current, &offers)))
    }

    #[test]
    fn playlist_names_no_edge() {
        let plain = b"#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=2\nc/main.m3u8?token=t\n\
            #EXT-X-STREAM-INF:BANDWIDTH=1\nc/audio.m3u8?token=t\n";
        let expected = r#"#EXTM3U
#EXT-X-CONTENT-STEERING:SERVER-URI="c/steering.json?token=t&_variants=main.audio",PATHWAY-ID="entry"
#EXT-X-STREAM-INF:BANDWIDTH=2,PATHWAY-ID="entry",STABLE-VARIANT-ID="main"
c/main.m3u8?token=t
#EXT-X-STREAM-INF:BANDWIDTH=1,PATHWAY-ID="entry",STABLE-VARIANT-ID="audio"
c/audio.m3u8?token=t
"#;
        assert_eq!(announce(plain, &room(), Some("token=t&_entry=e9&a=\"")), expected);
    }

    #[test]
    fn manifest_hands_the_token_on() {
        let uris = json!({"PER-VARIANT-URIS": {
            "main": "https://e2/tv/live/c/main.m3u8?token=t",
            "480p": "https://e2/tv/live/c/480p.m3u8?token=t",
        }});
        let clone = |id| json!({"BASE-ID": "entry", "ID": id, "URI-REPLACEMENT": uris});
        let expected = json!({
            "VERSION": 1,
            "TTL": 3,
            "RELOAD-URI": "https://e2/tv/live/c/steering.json?token=t&_variants=main.480p&_entry=e1",
            "PATHWAY-PRIORITY": ["entry", "edge-e2", "edge-e2.spare"],
            "PATHWAY-CLONES": [clone("edge-e2"), clone("edge-e2.spare")],
        });
        let query = "token=t&_variants=main.480p&_HLS_throughput=1&CMCD=su";
        assert_eq!(steered(query, &["e2", "e1"]), Some(expected));
    }

    #[test]
    fn players_leave_failed_edges_only() {
        for (state, up, priority, reload) in [
            ("", &["e1"][..], &["entry"][..], "steering.json?"),
            ("", &[], &["entry"], "steering.json?"),
            ("_entry=e3", &["e1", "e2"], &["edge-e1", "edge-e2", "entry"], "https://e2/"),
            (
                "_HLS_pathway=edge-e2.spare",
                &["e1", "e2"],
                &["edge-e2", "edge-e1", "entry"],
                "https://e1/",
            ),
            ("_HLS_pathway=%22edge-e2%22", &["e1"], &["edge-e1", "entry"], "https://e1/"),
        ] {
            let manifest = steered(&format!("_variants=main&{state}"), up).unwrap();
            let ids =
                manifest["PATHWAY-PRIORITY"].as_array().unwrap().iter().filter_map(Value::as_str);
            assert_eq!(
                ids.filter(|id| !id.ends_with(SPARE)).collect::<Vec<_>>(),
                priority,
                "{state} {up:?}"
            );
            assert!(manifest["RELOAD-URI"].as_str().unwrap().starts_with(reload), "{manifest}");
        }
    }

    #[test]
    fn invalid_urls_are_refused() {
        let many = format!("_variants={}", ["a"; MAX_VARIANTS + 1].join("."));
        for query in ["", "_variants=", "_variants=a/b", "_variants=main&_entry=//x", &many] {
            assert_eq!(steered(query, &["e1"]), None, "{query}");
        }
    }
}
