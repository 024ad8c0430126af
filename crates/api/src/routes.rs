//! Every route of the API: what it is for, what it needs, what it takes and answers, by the names of [`schema`].
//!
//! In: nothing. Out: the scope that a request needs, and the OpenAPI document. A test holds the table against
//! the routers. What is not in it needs every scope there is.

use auth::AdminScope;
use http::Method;
use serde_json::{Value, json};

use super::schema;

/// One method of one path.
#[derive(Debug, Clone, Copy)]
pub struct Route {
    /// The method.
    pub method: &'static str,
    /// The path, with its parameters in braces.
    pub path: &'static str,
    /// Scope that a token needs.
    pub scope: AdminScope,
    /// Its purpose, one line.
    pub about: &'static str,
    /// The status of success.
    pub status: u16,
    /// The schema of the answer; empty where there is none.
    pub answer: &'static str,
    /// The fields of the query, each with its type.
    pub query: &'static [&'static str],
    /// The schema of the body, with `?` where it may be left out; empty without a body.
    pub body: &'static str,
    /// The answer has an `ETag`, or, where it changes something, `If-Match` is honoured.
    pub tagged: bool,
    /// A retry with the same `Idempotency-Key` is answered as the first time.
    pub idempotent: bool,
}

use AdminScope::{Cluster, Keys, Moderate, Read, Rooms};

const PLAIN: Route = Route {
    method: "get",
    path: "",
    scope: Read,
    about: "",
    status: 200,
    answer: "",
    query: &[],
    body: "",
    tagged: false,
    idempotent: false,
};

const fn get(path: &'static str, answer: &'static str, about: &'static str) -> Route {
    Route { path, answer, about, ..PLAIN }
}

const fn list(
    path: &'static str,
    answer: &'static str,
    query: &'static [&'static str],
    about: &'static str,
) -> Route {
    Route { query, ..get(path, answer, about) }
}

const fn post(
    path: &'static str,
    scope: AdminScope,
    (body, status, answer): (&'static str, u16, &'static str),
    about: &'static str,
) -> Route {
    Route { method: "post", path, scope, about, status, answer, body, ..PLAIN }
}

/// As [`post`], for what would do harm when it is done twice.
const fn once(
    path: &'static str,
    scope: AdminScope,
    made: (&'static str, u16, &'static str),
    about: &'static str,
) -> Route {
    Route { idempotent: true, ..post(path, scope, made, about) }
}

const fn delete(path: &'static str, scope: AdminScope, about: &'static str) -> Route {
    Route { method: "delete", path, scope, about, status: 204, ..PLAIN }
}

const fn tagged(route: Route) -> Route {
    Route { tagged: true, ..route }
}

const SPAN: &[&str] = &["since: when", "until: when", "room: room"];

/// All of them.
pub const ROUTES: &[Route] = &[
    get("/api/v1/version", "Version", "Which build this is, and which formats it speaks"),
    get("/api/v1/openapi.json", "any", "This document"),
    list("/api/v1/rooms", "Rooms", &["after: room", "limit: limit"], "Active rooms, by name"),
    tagged(get(
        "/api/v1/rooms/{app}/{name}",
        "Room",
        "One active room: its home, state, stream, viewers and publisher",
    )),
    Route {
        method: "put",
        scope: Rooms,
        body: "RoomWanted?",
        ..get(
            "/api/v1/rooms/{app}/{name}",
            "RoomOpened",
            "Everything an app hands out for a room: where to push, watch and talk, with tokens",
        )
    },
    get(
        "/api/v1/rooms/{app}/{name}/viewers",
        "Viewers",
        "Who watches a room: by protocol, region and kind of program, and for how long",
    ),
    get(
        "/api/v1/rooms/{app}/{name}/targets",
        "Targets",
        "Servers that a room's stream is pushed to, and how each fares",
    ),
    get("/api/v1/rooms/{app}/{name}/targets/{id}", "Target", "One of them"),
    Route {
        method: "put",
        scope: Rooms,
        body: "NewTarget",
        ..get(
            "/api/v1/rooms/{app}/{name}/targets/{id}",
            "Target",
            "Push a room's stream to another server, over RTMP or RTMPS",
        )
    },
    delete("/api/v1/rooms/{app}/{name}/targets/{id}", Rooms, "Push it there no more"),
    get("/api/v1/rooms/{app}/{name}/source", "Source", "The server that a room is pulled from"),
    Route {
        method: "put",
        scope: Rooms,
        body: "NewSource",
        ..get("/api/v1/rooms/{app}/{name}/source", "Source", "Pull a room over HTTP-FLV or RTMP")
    },
    delete("/api/v1/rooms/{app}/{name}/source", Rooms, "Pull it no more"),
    get("/api/v1/rooms/{app}/{name}/transcoding", "Transcoding", "A room's transcoded renditions"),
    Route {
        method: "put",
        scope: Rooms,
        body: "NewTranscoding",
        ..get("/api/v1/rooms/{app}/{name}/transcoding", "Transcoding", "Switch them on or off")
    },
    list(
        "/api/v1/recordings",
        "Recordings",
        &["room: room", "after: after_recording", "limit: limit"],
        "Recordings by room, the newest first; at most 25 a page",
    ),
    get(
        "/api/v1/rooms/{app}/{name}/recording",
        "RecordingSettings",
        "Whether a room is recorded, and its retention",
    ),
    Route {
        method: "put",
        scope: Rooms,
        body: "NewRecordingSettings",
        ..get(
            "/api/v1/rooms/{app}/{name}/recording",
            "RecordingSettings",
            "Start or stop recording a room, or set its retention",
        )
    },
    delete("/api/v1/rooms/{app}/{name}/recording", Rooms, "Return to the configured settings"),
    get("/api/v1/rooms/{app}/{name}/recordings/{broadcast}", "Recording", "One recording"),
    delete(
        "/api/v1/rooms/{app}/{name}/recordings/{broadcast}",
        Rooms,
        "Erase a recording and its clips",
    ),
    Route {
        method: "put",
        scope: Rooms,
        ..get(
            "/api/v1/rooms/{app}/{name}/recordings/{broadcast}/hold",
            "Recording",
            "Place a legal hold on a recording",
        )
    },
    delete(
        "/api/v1/rooms/{app}/{name}/recordings/{broadcast}/hold",
        Cluster,
        "Release a legal hold",
    ),
    post(
        "/api/v1/rooms/{app}/{name}/recordings/{broadcast}/clips",
        Rooms,
        ("NewClip", 200, "Clip"),
        "Make a clip: a playlist and an MP4 file of a span",
    ),
    list(
        "/api/v1/broadcasts",
        "Broadcasts",
        &["since: when", "until: when", "room: room", "after: after_broadcast", "limit: limit"],
        "Broadcasts that are over, by when they began: peak viewers and minutes watched",
    ),
    tagged(once(
        "/api/v1/rooms/{app}/{name}/place",
        Cluster,
        ("NewHome?", 200, "Placed"),
        "Move a room to another origin; viewers go on",
    )),
    tagged(get(
        "/api/v1/rooms/{app}/{name}/push",
        "Push",
        "Whether pushes to a room are forbidden",
    )),
    post(
        "/api/v1/rooms/{app}/{name}/push/stop",
        Rooms,
        ("", 204, ""),
        "End a room's stream at once; it may come back",
    ),
    post("/api/v1/rooms/{app}/{name}/kick", Rooms, ("", 204, ""), "The same as push/stop"),
    tagged(post(
        "/api/v1/rooms/{app}/{name}/push/forbid",
        Rooms,
        ("NewForbidden?", 200, "Forbidden"),
        "End a room's stream at once and let nobody push, for a time or for good",
    )),
    tagged(post(
        "/api/v1/rooms/{app}/{name}/push/resume",
        Rooms,
        ("", 204, ""),
        "Let publishers push again",
    )),
    list(
        "/api/v1/forbidden",
        "AllForbidden",
        &["after: room", "limit: limit"],
        "Rooms that nobody may push to",
    ),
    once(
        "/api/v1/rooms/{app}/{name}/messages",
        Rooms,
        ("Message", 200, "Said"),
        "Send a message, a gift or an application event to a room, or add to a counter",
    ),
    post(
        "/api/v1/rooms/{app}/{name}/moderation",
        Moderate,
        ("Moderation", 204, ""),
        "Delete, mute, ban, pardon, kick, pin, set the room's mode",
    ),
    get(
        "/api/v1/rooms/{app}/{name}/interaction",
        "Interaction",
        "What goes on among a room's members",
    ),
    get("/api/v1/rooms/{app}/{name}/members", "Members", "Who is in a room; of a large one some"),
    list(
        "/api/v1/rooms/{app}/{name}/history",
        "History",
        &["before: before_message", "limit: limit"],
        "Messages and events of a room, newest page first",
    ),
    get("/api/v1/rooms/{app}/{name}/counters", "Counters", "Named counters of a room"),
    get("/api/v1/rooms/{app}/{name}/counters/{id}", "Counter", "One named counter"),
    Route {
        method: "put",
        scope: Rooms,
        body: "NewCounter?",
        ..get(
            "/api/v1/rooms/{app}/{name}/counters/{id}",
            "Counter",
            "Create a counter, or change its rules",
        )
    },
    delete("/api/v1/rooms/{app}/{name}/counters/{id}", Rooms, "Remove a counter with its entries"),
    list(
        "/api/v1/rooms/{app}/{name}/counters/{id}/entries",
        "CounterEntries",
        &["after: level", "limit: limit"],
        "Additions to a counter, in their order",
    ),
    get("/api/v1/orders/{id}", "Event", "The gift that used an order"),
    list(
        "/api/v1/keys",
        "Keys",
        &["after: key", "limit: limit", "room: room"],
        "Publish keys, without their secrets",
    ),
    once(
        "/api/v1/keys",
        Keys,
        ("NewKey", 201, "CreatedKey"),
        "Make a publish key; its secret is in this answer only",
    ),
    delete("/api/v1/keys/{id}", Keys, "Revoke a publish key"),
    once(
        "/api/v1/keys/{id}/rotate",
        Keys,
        ("Rotation?", 201, "CreatedKey"),
        "Make a key in place of another, which still opens for overlap_s seconds",
    ),
    once(
        "/api/v1/tokens",
        Keys,
        ("NewToken", 201, "CreatedToken"),
        "Sign a token for a publisher, viewer or member",
    ),
    list(
        "/api/v1/revocations",
        "Revocations",
        &["after: after_revocation", "limit: limit"],
        "Tokens that were taken back",
    ),
    post(
        "/api/v1/revocations",
        Keys,
        ("Revocation", 201, "Revocation"),
        "Take back a token by its id, a user's tokens, or all of a room",
    ),
    Route {
        query: &["token: name", "user: name", "room: rooms"],
        ..delete("/api/v1/revocations", Keys, "Lift a revocation")
    },
    once(
        "/api/v1/admin-tokens",
        Cluster,
        ("NewAdminToken", 201, "CreatedToken"),
        "Sign a token for a caller of this API",
    ),
    list(
        "/api/v1/admin-tokens",
        "AdminTokens",
        &["after: token_id", "limit: limit"],
        "Tokens of callers of this API, without the tokens themselves",
    ),
    list(
        "/api/v1/events",
        "Events",
        &["since: when", "until: when", "room: room", "after: after_event", "limit: limit"],
        "Gifts and events in the order of their times",
    ),
    list("/api/v1/events/totals", "Totals", SPAN, "What gifts add up to"),
    list(
        "/api/v1/rooms/{app}/{name}/stats",
        "Stats",
        &["since: when", "until: when", "after: stamp", "limit: limit"],
        "Viewers, watch time, chat, gifts and quality of experience of a room, by the minute",
    ),
    list(
        "/api/v1/reports",
        "Events",
        &["since: when", "until: when", "room: room", "after: after_event", "limit: limit"],
        "Rooms and messages that viewers have reported, oldest first",
    ),
    delete(
        "/api/v1/users/{id}",
        Moderate,
        "Erase a user from the event store, exports and replays",
    ),
    list(
        "/api/v1/cluster",
        "Cluster",
        &["remembered: boolean"],
        "The nodes, who leads, who votes; remembered=true answers without any control node, too",
    ),
    list(
        "/api/v1/cluster/links",
        "Links",
        &["node: node", "limit: limit"],
        "Links between nodes, the worst first; with node, only those from and to it",
    ),
    list(
        "/api/v1/nodes",
        "Nodes",
        &["after: node", "limit: limit"],
        "The nodes, by id: what they do, where they stand, how busy they are",
    ),
    post("/api/v1/cluster/leader", Cluster, ("NewLeader?", 204, ""), "Hand leadership on"),
    post(
        "/api/v1/cluster/members",
        Cluster,
        ("NewMember", 201, "Admitted"),
        "Admit a control node to the voters",
    ),
    Route {
        scope: Cluster,
        ..get(
            "/api/v1/cluster/backup",
            "bytes",
            "The replicated state, as a file for cluster restore",
        )
    },
    once(
        "/api/v1/cluster/tokens",
        Cluster,
        ("NewJoinToken", 201, "CreatedJoinToken"),
        "A token with which one new node fetches its certificate",
    ),
    delete("/api/v1/cluster/nodes/{id}", Cluster, "Remove a node for good"),
    post(
        "/api/v1/cluster/nodes/{id}/drain",
        Cluster,
        ("", 204, ""),
        "Move a node's rooms and viewers away",
    ),
    delete("/api/v1/cluster/nodes/{id}/drain", Cluster, "Take a drained node back into service"),
];

/// The route that a request is for, if there is one.
#[must_use]
pub fn find(method: &Method, path: &str) -> Option<&'static Route> {
    let wanted =
        if method == Method::HEAD { "get".to_owned() } else { method.as_str().to_lowercase() };
    ROUTES.iter().find(|route| route.method == wanted && matches(route.path, path))
}

/// Scope that a request needs. Looking needs [`AdminScope::Read`] where the table says no more; anything else that
/// is not in it needs [`AdminScope::Cluster`].
#[must_use]
pub fn needed(method: &Method, path: &str) -> AdminScope {
    match find(method, path) {
        Some(route) => route.scope,
        None if path == "/metrics" => Read,
        None => Cluster,
    }
}

fn matches(pattern: &str, path: &str) -> bool {
    let (mut parts, mut given) = (pattern.split('/'), path.split('/'));
    loop {
        match (parts.next(), given.next()) {
            (None, None) => return true,
            (Some(part), Some(given)) if part.starts_with('{') && !given.is_empty() => {}
            (Some(part), Some(given)) if part == given => {}
            _ => return false,
        }
    }
}

/// The document (OpenAPI 3.1).
#[must_use]
pub fn document() -> Value {
    let mut paths = serde_json::Map::new();
    for route in ROUTES {
        let entry = paths.entry(route.path).or_insert_with(|| json!({}));
        entry[route.method] = operation(route);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Tidewater",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Rooms, pushes, keys, tokens and the cluster. Served at admin.listen, and at api.listen for back-ends. Lists come in pages: ask again with `after` and what `next` says until it is null. Errors are problem documents (RFC 9457).",
        },
        "security": [{"bearer": []}, {}],
        "paths": paths,
        "components": {
            "schemas": schema::components(),
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
        },
    })
}

fn operation(route: &Route) -> Value {
    let problem = json!({
        "description": "Why not",
        "content": {"application/problem+json": {"schema": schema::schema("Problem")}},
    });
    let mut responses = json!({route.status.to_string(): success(route), "default": problem});
    if route.path.ends_with("/messages") {
        responses["202"] = success(route);
    }
    let mut operation = json!({
        "operationId": operation_id(route),
        "summary": route.about,
        "description": format!("Needs the scope {}.", route.scope),
        "parameters": parameters(route),
        "responses": responses,
    });
    let body = route.body.trim_end_matches('?');
    if !body.is_empty() {
        operation["requestBody"] = json!({
            "required": !route.body.ends_with('?'),
            "content": {"application/json": {"schema": schema::schema(body)}},
        });
    }
    operation
}

fn success(route: &Route) -> Value {
    let mut success = json!({"description": "Done"});
    match route.answer {
        "" => {}
        "bytes" => success["content"] = json!({"application/octet-stream": {}}),
        answer => {
            success["content"] = json!({"application/json": {"schema": schema::schema(answer)}});
        }
    }
    if route.tagged && route.method == "get" {
        let about = "Changes with what If-Match guards";
        success["headers"] = json!({"ETag": {"description": about, "schema": {"type": "string"}}});
    }
    success
}

fn parameters(route: &Route) -> Vec<Value> {
    let names = route.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path = names.map(|name| {
        let kind = match name {
            "app" => "app",
            "name" => "part",
            "broadcast" => "stamp",
            _ if route.path.contains("/counters/") => "identifier",
            _ if route.path.contains("/orders/") => "id",
            _ if route.path.contains("/users/") => "user",
            _ if route.path.contains("/nodes/") => "node",
            _ if route.path.contains("/targets/") => "part",
            _ => "key",
        };
        json!({"name": name, "in": "path", "required": true, "schema": schema::schema(kind)})
    });
    let fields = route.query.iter().filter_map(|field| field.split_once(": "));
    let in_query = fields
        .map(|(name, kind)| json!({"name": name, "in": "query", "schema": schema::schema(kind)}));
    let header = |name: &str, about: &str| {
        let schema = json!({"type": "string", "pattern": "^[!-~]{1,128}$"});
        json!({"name": name, "in": "header", "description": about, "schema": schema})
    };
    let condition = (route.tagged && route.method != "get").then(|| {
        header("If-Match", "The ETag that was read: 412 if the denial was changed meanwhile")
    });
    let key = route
        .idempotent
        .then(|| header("Idempotency-Key", "A retry with the same key is answered as the first"));
    in_path.chain(in_query).chain(condition).chain(key).collect()
}

/// The method and the words of the path.
fn operation_id(route: &Route) -> String {
    let words = route.path.trim_start_matches("/api/v1/").split(['/', '-', '.']);
    let words = words.map(|word| word.trim_matches(['{', '}']));
    std::iter::once(route.method).chain(words).collect::<Vec<_>>().join("_")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The routes of the routers, by their source: `.route("PATH", get(…).post(…))`.
    fn routed(source: &str) -> BTreeSet<(String, String)> {
        let code = source.split("#[cfg(test)]").next().unwrap();
        let mut found = BTreeSet::new();
        for call in code.split(".route(").skip(1) {
            let path = call.split('"').nth(1).unwrap();
            let mut depth = 1;
            let end = call.find(|c| {
                depth += match c {
                    '(' => 1,
                    ')' => -1,
                    _ => 0,
                };
                depth == 0
            });
            let call = &call[..end.unwrap()];
            for method in ["get", "put", "post", "delete"] {
                if call.contains(&format!("{method}(")) {
                    found.insert((path.to_owned(), method.to_owned()));
                }
            }
        }
        found
    }

    #[test]
    fn route_table_matches_routers() {
        let mut there = BTreeSet::new();
        let api = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/v1");
        let files = std::fs::read_dir(&api).unwrap().map(|entry| entry.unwrap().path());
        for file in files.filter(|path| path.is_file()).chain([api.with_extension("rs")]) {
            there.extend(routed(&std::fs::read_to_string(file).unwrap()));
        }
        let listed: BTreeSet<_> =
            ROUTES.iter().map(|route| (route.path.to_owned(), route.method.to_owned())).collect();
        assert!(there.len() > 20, "the walk found only {}", there.len());
        assert_eq!(listed.len(), ROUTES.len(), "one stands twice");
        let missing: Vec<_> = there.difference(&listed).collect();
        let unknown: Vec<_> = listed.difference(&there).collect();
        assert!(missing.is_empty() && unknown.is_empty(), "lacks {missing:?}, invents {unknown:?}");
    }

    #[test]
    fn unknown_routes_need_highest_scope() {
        for (method, path, scope) in [
            (Method::GET, "/api/v1/rooms", Read),
            (Method::HEAD, "/api/v1/rooms", Read),
            (Method::PUT, "/api/v1/rooms/live/c", Rooms),
            (Method::POST, "/api/v1/rooms/live/c/push/forbid", Rooms),
            (Method::POST, "/api/v1/rooms/live/c/moderation", Moderate),
            (Method::DELETE, "/api/v1/keys/0123", Keys),
            (Method::GET, "/api/v1/cluster/backup", Cluster),
            (Method::GET, "/api/v1/cluster/links", Read),
            (Method::GET, "/metrics", Read),
            (Method::GET, "/api/v1/rooms//c", Cluster),
            (Method::PATCH, "/api/v1/rooms", Cluster),
            (Method::POST, "/api/v1/new", Cluster),
        ] {
            assert_eq!(needed(&method, path), scope, "{method} {path}");
        }
    }

    #[test]
    fn operation_ids_are_unique() {
        let document = document();
        let paths = document["paths"].as_object().unwrap();
        let operations: Vec<_> =
            paths.values().flat_map(|path| path.as_object().unwrap().values()).collect();
        let ids: BTreeSet<_> =
            operations.iter().map(|o| o["operationId"].as_str().unwrap()).collect();
        assert_eq!((operations.len(), ids.len()), (ROUTES.len(), ROUTES.len()));
        let schemas = &document["components"]["schemas"];
        assert_eq!(schemas["NewKey"]["required"], json!(["room"]));
        let text = document.to_string();
        let named = text.split("#/components/schemas/").skip(1);
        for name in named.filter_map(|rest| rest.split('"').next()) {
            assert!(schemas[name].is_object(), "there is no schema {name}");
        }
        assert_eq!(paths["/api/v1/rooms/{app}/{name}"]["get"]["parameters"][1]["name"], "name");
    }
}
