//! Bodies, answers and parameters of the API, in JSON Schema 2020-12.
//!
//! In: the tables below, one line a field. Out: schemas for the OpenAPI document. A field is `name: type`, with
//! `name?` where it may be absent. A type is a [`scalar`], another schema by its name, `[type]`, `{type}` for a map
//! by name, or `type|null`. Each alternative of a body is a schema with a name, after which generated clients call
//! it. `scripts/schemathesis.sh` holds them against a running node.

mod analytics;
mod links;

use serde_json::{Map, Value, json};

/// The largest number that every JSON reader keeps exactly (RFC 7493, 2.2).
pub(super) const MAX_EXACT: u64 = (1 << 53) - 1;

/// These fields, and those of a task's status.
macro_rules! task_fields {
    ($($field:literal),*) => {
        &[$($field,)* "state?: task_state", "reason?: string", "bytes?: integer", "since_unix_ms?: integer",
          "failures?: integer"]
    };
}

/// A part of a room's name.
const PART: &str = r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}(?<!\.m3u8)(?<!\.flv)";
const NOT_RESERVED: &str =
    "(?!(?:api|assets|console|healthz|metrics|readyz|route|sse|watch|ws)(?:/|$))";

/// A day of this century: the months of 31 days, those of 30, February, and its 29th in leap years.
const DAY: &str = concat!(
    "(?:20[0-9]{2}-(?:(?:0[13578]|1[02])-(?:0[1-9]|[12][0-9]|3[01])",
    "|(?:0[469]|11)-(?:0[1-9]|[12][0-9]|30)|02-(?:0[1-9]|1[0-9]|2[0-8]))",
    "|20(?:[02468][048]|[13579][26])-02-29)"
);
/// A time of day with its zone (RFC 3339, 5.6).
const TIME: &str = concat!(
    r"T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{1,9})?",
    "(?:Z|[+-](?:[01][0-9]|2[0-3]):[0-5][0-9])"
);

/// Objects: their names and fields.
const OBJECTS: &[(&str, &[&str])] = &[
    (
        "Problem",
        &["type: string", "title: string", "status: integer", "code: string", "detail: string"],
    ),
    ("Version", &["version: string", "wire: integer", "log: integer", "render: integer"]),
    ("Rooms", &["rooms: [Room]", "next: string|null"]),
    (
        "Room",
        &[
            "room: room",
            "home: node",
            "ingest: node|null",
            "epoch: integer",
            "state?: state",
            "viewers?: integer",
            "subscribers?: integer",
            "lag_ms?: integer",
            "source?: string",
            "encoder?: string",
            "key_id?: key",
            "user?: string",
            "since_unix_ms?: integer",
            "uptime_s?: integer",
            "stream?: Stream",
            "health?: health",
            "advice?: string",
            "warnings: [Warning]",
        ],
    ),
    ("Warning", &["code: string", "text: string", "severity: severity"]),
    ("Stream", &["video?: Video", "audio?: Audio", "warnings: [string]"]),
    (
        "Video",
        &[
            "codec: string",
            "profile: string",
            "width: integer",
            "height: integer",
            "fps_milli?: integer",
            "bitrate_bps?: integer",
            "key_interval_ms?: integer",
        ],
    ),
    (
        "Audio",
        &[
            "codec: string",
            "profile: string",
            "sample_rate: integer",
            "channels: integer",
            "bitrate_bps?: integer",
        ],
    ),
    (
        "Viewers",
        &[
            "room: room",
            "viewers: integer",
            "by_protocol: {integer}",
            "by_region: {integer}",
            "by_client: {integer}",
            "groups: [ViewerGroup]",
            "since_unix_ms?: integer",
            "peak_viewers: integer",
            "watched_minutes: integer",
        ],
    ),
    ("ViewerGroup", &["region: string", "protocol: string", "client: string", "viewers: integer"]),
    ("Broadcasts", &["broadcasts: [Broadcast]", "totals: BroadcastTotals", "next: string|null"]),
    (
        "Broadcast",
        &[
            "room: room",
            "id: integer",
            "since_unix_ms: integer",
            "until_unix_ms: integer",
            "peak_viewers: integer",
            "watched_minutes: integer",
        ],
    ),
    (
        "BroadcastTotals",
        &["broadcasts: integer", "peak_viewers: integer", "watched_minutes: integer"],
    ),
    (
        "RoomWanted",
        &[
            "user?: user",
            "name?: text",
            "profile?: any",
            "role?: member_role",
            "ttl_s?: lifetime",
            "push_ttl_s?: lifetime",
            "open?: boolean",
        ],
    ),
    (
        "RoomOpened",
        &[
            "room: room",
            "home?: node",
            "push_url?: string",
            "push_url_tx?: string",
            "obs?: Obs",
            "health_url?: string",
            "push_expires_unix_s?: integer",
            "play?: Play",
            "play_tx?: Play",
            "ws: string",
            "token?: string",
            "token_id?: string",
            "expires_unix_s?: integer",
            "forbidden?: Forbidden",
            "advice?: [string]",
        ],
    ),
    ("Obs", &["server: string", "key: string", "multitrack: any"]),
    ("Play", &["hls: string", "flv: string", "wsflv: string"]),
    ("NewHome", &["to?: node|null"]),
    ("Placed", &["room: room", "home: node", "epoch: integer"]),
    ("Push", &["room: room", "forbidden: Forbidden|null"]),
    ("Targets", &["targets: [Target]"]),
    ("Target", task_fields!["id: string", "url: string"]),
    ("Source", task_fields!["url: string", "mode: pull_mode"]),
    ("NewSource", &["url: source_url", "mode?: pull_mode"]),
    ("Transcoding", &["enabled: boolean|null", "renditions: [Rendition]"]),
    ("Rendition", task_fields!["name: string"]),
    ("NewTranscoding", &["enabled?: boolean"]),
    ("NewTarget", &["url: target_url", "key?: stream_key"]),
    ("Recordings", &["recordings: [Recording]", "next: string|null"]),
    (
        "Recording",
        &[
            "room: room",
            "broadcast: integer",
            "start_unix_ms: integer",
            "end_unix_ms: integer",
            "duration_ms: integer",
            "bytes: integer",
            "gaps: integer",
            "hold: boolean",
            "playlist: string",
        ],
    ),
    ("RecordingSettings", &["enabled: boolean", "retention_s: integer"]),
    ("NewRecordingSettings", &["enabled?: boolean", "retention_s?: stamp"]),
    ("NewClip", &["start_unix_ms: time", "duration_ms: clip_duration"]),
    ("Clip", &["id: string", "playlist: string", "mp4: string"]),
    ("NewForbidden", &["seconds?: seconds", "until_unix_s?: time", "reason?: reason"]),
    (
        "Forbidden",
        &["room: room", "until_unix_s?: integer", "since_unix_s: integer", "reason?: string"],
    ),
    ("AllForbidden", &["forbidden: [Forbidden]", "next: string|null"]),
    (
        "User",
        &["id: user", "n?: string", "r?: user_role", "lv?: level", "follows?: boolean", "p?: any"],
    ),
    ("Said", &["t: string", "c: string", "id?: string", "o?: integer", "v?: integer"]),
    ("History", &["messages: [{any}]", "next: string|null"]),
    ("Counters", &["counters: [Counter]"]),
    (
        "Counter",
        &[
            "name: identifier",
            "value: integer",
            "options: {integer}",
            "entries: integer",
            "open_to: adder",
            "once: boolean",
            "max: integer|null",
            "until_unix_ms: integer",
        ],
    ),
    (
        "NewCounter",
        &[
            "open_to?: adder",
            "once?: boolean",
            "max?: stamp",
            "options?: [identifier]",
            "ttl?: lifetime",
        ],
    ),
    ("CounterEntries", &["entries: [CounterEntry]", "next: integer|null"]),
    (
        "CounterEntry",
        &["number: integer", "user: string", "option: string", "amount: offset", "value: integer"],
    ),
    (
        "Interaction",
        &[
            "members: integer",
            "likes: integer",
            "likes_per_second: integer",
            "edges: integer",
            "offset: integer",
            "mode: Mode",
            "sanctions: integer",
        ],
    ),
    (
        "Mode",
        &[
            "slow_s: integer",
            "followers: boolean",
            "members: boolean",
            "emotes: boolean",
            "links: boolean",
        ],
    ),
    ("Members", &["members: integer", "users: [User]"]),
    ("Keys", &["keys: [Key]", "next: string|null"]),
    (
        "Key",
        &[
            "id: key",
            "room: room",
            "created_unix_s: integer",
            "from_unix_s?: integer",
            "until_unix_s?: integer",
            "once?: boolean",
            "allow?: [string]",
            "used?: boolean",
        ],
    ),
    (
        "NewKey",
        &[
            "room: room",
            "from_unix_s?: time",
            "until_unix_s?: time",
            "once?: boolean",
            "allow?: networks",
        ],
    ),
    ("CreatedKey", &["id: key", "room: room", "key: string", "push_url: string"]),
    ("Rotation", &["overlap_s?: overlap"]),
    (
        "NewToken",
        &[
            "room: scope",
            "role: role",
            "user?: user|null",
            "name?: text|null",
            "profile?: any",
            "expires_unix_s: time",
        ],
    ),
    ("NewAdminToken", &["name: user", "scopes: admin_scopes", "expires_unix_s: time"]),
    (
        "AdminToken",
        &[
            "id: token_id",
            "name: string",
            "scopes: [string]",
            "created_unix_s: integer",
            "expires_unix_s: integer",
            "revoked: boolean",
        ],
    ),
    ("AdminTokens", &["tokens: [AdminToken]", "next: string|null"]),
    ("CreatedToken", &["token: string", "id: string", "expires_unix_s: integer"]),
    (
        "Revocation",
        &[
            "token?: name",
            "user?: name",
            "room?: rooms",
            "before_unix_s?: time",
            "until_unix_s?: time",
            "reason?: reason",
        ],
    ),
    ("Revocations", &["revocations: [Revocation]", "next: string|null"]),
    ("Events", &["events: [Event]", "next: string|null"]),
    (
        "Event",
        &[
            "v: integer",
            "id: string",
            "at_ms: integer",
            "type: string",
            "room: string|null",
            "user: string|null",
            "region: string",
            "client: string",
            "address: string",
            "node: node|null",
            "detail?: any",
        ],
    ),
    (
        "Totals",
        &[
            "rows: integer",
            "count: integer",
            "value: integer",
            "unsequenced: integer",
            "duplicates: integer",
            "by_gift: [GiftTotal]",
        ],
    ),
    ("GiftTotal", &["gift: string", "rows: integer", "count: integer", "value: integer"]),
    (
        "Cluster",
        &[
            "cluster: string",
            "leader: node|null",
            "term: integer",
            "revision: integer",
            "members: [ClusterMember]",
            "nodes: [Node]",
            "rooms: integer",
            "source?: string",
        ],
    ),
    (
        "ClusterMember",
        &["id: node", "raft_id: integer", "address: string", "part: string", "store?: string"],
    ),
    ("Nodes", &["nodes: [Node]", "next: string|null"]),
    (
        "Node",
        &[
            "id: node",
            "roles: [string]",
            "region: string",
            "state: string",
            "address: string",
            "rooms: integer",
            "viewers: integer|null",
            "cpu_permille: integer|null",
            "egress_bps: integer|null",
            "log: integer",
            "render: integer",
            "conditions?: [string]",
            "answers?: boolean",
            "clock_offset_ms?: offset",
        ],
    ),
    ("NewLeader", &["to?: node|null"]),
    ("NewMember", &["id: node", "address: address"]),
    ("Admitted", &["id: node", "raft_id: integer"]),
    ("NewJoinToken", &["node?: node|null", "ttl_s: join_ttl"]),
    ("CreatedJoinToken", &["token: string", "ttl_s: integer", "join: string|null"]),
];

/// Objects that are taken, besides those whose names begin with `New`.
const TAKEN: &[&str] = &["RoomWanted", "Rotation", "Revocation", "User"];

/// Every named schema.
pub(super) fn components() -> Value {
    let objects =
        OBJECTS.iter().chain(analytics::OBJECTS).chain(links::OBJECTS).map(|(name, fields)| {
            let taken = name.starts_with("New") || TAKEN.contains(name);
            ((*name).to_owned(), object(fields, taken))
        });
    let mut all: Map<String, Value> = objects.collect();
    for (name, variants) in [("Message", messages()), ("Moderation", moderation())] {
        let refs: Vec<Value> = variants.iter().map(|(variant, _)| schema(variant)).collect();
        all.insert(name.to_owned(), json!({"oneOf": refs}));
        all.extend(variants);
    }
    Value::Object(all)
}

/// The schema of an object. In what is taken, a field that is null is one that is not there.
fn object(fields: &[&str], is_taken: bool) -> Value {
    let fields = fields.iter().filter_map(|field| field.split_once(": "));
    let (mut required, mut properties) = (Vec::new(), Map::new());
    for (name, kind) in fields {
        let optional = name.strip_suffix('?');
        if optional.is_none() {
            required.push(name);
        }
        let field = match optional {
            Some(_) if is_taken && !kind.ends_with("|null") => schema(&format!("{kind}|null")),
            _ => schema(kind),
        };
        properties.insert(optional.unwrap_or(name).to_owned(), field);
    }
    json!({
        "type": "object",
        "required": required,
        "properties": properties,
        "additionalProperties": false,
    })
}

/// The schema of a type.
pub(super) fn schema(kind: &str) -> Value {
    if let Some(kind) = kind.strip_suffix("|null") {
        return json!({"anyOf": [schema(kind), {"type": "null"}]});
    }
    if let Some(items) = kind.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return json!({"type": "array", "items": schema(items)});
    }
    if let Some(values) = kind.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        return json!({"type": "object", "additionalProperties": schema(values)});
    }
    if kind.starts_with(|first: char| first.is_ascii_uppercase()) {
        return json!({"$ref": format!("#/components/schemas/{kind}")});
    }
    scalar(kind)
}

fn scalar(kind: &str) -> Value {
    let number =
        |least: u64, most: u64| json!({"type": "integer", "minimum": least, "maximum": most});
    let one_of = |values: &[&str]| json!({"type": "string", "enum": values});
    let like = |pattern: String| json!({"type": "string", "pattern": pattern});
    let long =
        |least: u64, most: u64| json!({"type": "string", "minLength": least, "maxLength": most});
    match kind {
        "any" => json!({}),
        "string" => json!({"type": "string"}),
        "boolean" => json!({"type": "boolean"}),
        "integer" => json!({"type": "integer", "minimum": 0}),
        "offset" => json!({"type": "integer"}),
        "seconds" => number(1, MAX_EXACT),
        "time" | "stamp" => number(0, MAX_EXACT),
        "lifetime" => number(1, 366 * 86_400),
        "overlap" => number(0, 30 * 86_400),
        "join_ttl" => number(1, 7 * 86_400),
        "level" => number(0, u64::from(u32::MAX)),
        "limit" => number(1, u64::from(wire::control::MAX_PAGE)),
        "room" => like(format!("^{NOT_RESERVED}{PART}/{PART}$")),
        "app" => like(format!("^{NOT_RESERVED}{PART}$")),
        "part" => like(format!("^{PART}$")),
        "scope" => like(format!(r"^{NOT_RESERVED}{PART}/(?:{PART}|\*)$")),
        "rooms" => like(format!(r"^(?:{NOT_RESERVED}{PART}/(?:{PART}|\*)|\*)$")),
        "node" => like("^(?=.*[a-z])[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$".to_owned()),
        "key" => like("^[0-9a-f]{16}$".to_owned()),
        "token_id" => like("^[0-9a-f]{32}$".to_owned()),
        "address" => like(r"^[a-z0-9.-]{1,60}:[0-9]{1,4}$".to_owned()),
        "identifier" => like("^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$".to_owned()),
        "adder" => one_of(&["api", "members", "guests"]),
        "lane" => number(0, 3),
        "amount" => json!({"type": "integer", "minimum": -MAX_EXACT.cast_signed(), "maximum": MAX_EXACT}),
        "before_message" => like("^[0-9]{1,15}-[0-9]{1,15}$".to_owned()),
        "after_event" => like("^[0-9]{1,15}[eg][0-9]{1,15}$".to_owned()),
        "after_broadcast" => like(format!("^[0-9]{{1,15}}-[0-9]{{1,15}}-{NOT_RESERVED}{PART}/{PART}$")),
        "after_recording" => like(format!("^{NOT_RESERVED}{PART}/{PART}/[1-9][0-9]{{0,14}}$")),
        "clip_duration" => number(1, recording::names::MAX_CLIP_MS),
        "after_revocation" => like("^[tr](?:[2-7][0-9a-e]){1,40}$".to_owned()),
        "when" => like(format!("^(?:[0-9]{{1,15}}|[0-9]{{1,6}}[smhd]|{DAY}(?:{TIME})?)$")),
        "network" => like(r"^(?:(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])\.){3}(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])(?:/(?:3[0-2]|[12]?[0-9]))?$".to_owned()),
        "networks" => json!({"type": "array", "maxItems": 16, "items": scalar("network")}),
        "some" => json!({"type": "string", "minLength": 1}),
        "ip" => json!({"type": "string", "format": "ipv4"}),
        "text" => long(0, 128),
        "user" | "id" => long(1, 128),
        "name" => long(1, 256),
        "reason" => json!({"type": "string", "maxLength": 256, "pattern": "^[^\\x00-\\x1f\\x7f-\\x9f]*$"}),
        "health" => one_of(&["offline", "good", "degraded", "bad"]),
        "severity" => one_of(&["info", "warning", "error"]),
        "state" => one_of(&["live", "grace", "idle"]),
        "task_state" => one_of(&["idle", "connecting", "live", "failed"]),
        "target_url" => like("^rtmps?://[a-z0-9.-]{1,60}(?::[1-9][0-9]{0,3})?/[!-~]{1,900}$".to_owned()),
        "source_url" => like("^(?:rtmp|http)s?://[!-~]{1,2000}$".to_owned()),
        "missing_reason" => one_of(&["down", "unreachable", "older_release", "timed_out"]),
        "pull_mode" => one_of(&["on_demand", "always"]),
        "stream_key" => like("^[!-~]{1,900}$".to_owned()),
        "role" => one_of(&["guest", "member", "mod", "host", "publisher"]),
        "member_role" | "user_role" => one_of(&["guest", "member", "mod", "host"]),
        "admin_scopes" => {
            let scope = one_of(&["read", "rooms", "keys", "moderate", "cluster"]);
            json!({"type": "array", "minItems": 1, "items": scope})
        }
        other => unreachable!("{other} is no type of the table"),
    }
}

/// An alternative of a body, which the field `tag` names.
fn variant(name: &str, tag: &str, value: &str, fields: &[&str]) -> (String, Value) {
    let mut variant = object(fields, true);
    variant["properties"][tag] = json!({"const": value});
    if let Some(required) = variant["required"].as_array_mut() {
        required.push(json!(tag));
    }
    (name.to_owned(), variant)
}

/// Messages of an application, by `t`.
fn messages() -> Vec<(String, Value)> {
    let one = |name, t, fields: &[&str]| variant(name, "t", t, &[&["c?: id"], fields].concat());
    vec![
        one("ChatMessage", "chat", &["u: User", "x: string", "pts?: stamp", "re?: identifier"]),
        one("GiftMessage", "gift", &["u: User", "g: id", "n?: level", "order?: id"]),
        one(
            "AppMessage",
            "app",
            &["k: identifier", "d?: any", "lane?: lane", "ttl?: lifetime", "to?: user"],
        ),
        one("CountMessage", "count", &["u?: User", "k: identifier", "n?: amount", "opt?: string"]),
    ]
}

/// Acts of a moderator, by `action`.
fn moderation() -> Vec<(String, Value)> {
    let one = |name: &str, action: &str, fields: &[&str]| variant(name, "action", action, fields);
    let mode: &[&str] = &[
        "slow_s?: level",
        "followers?: boolean",
        "members?: boolean",
        "emotes?: boolean",
        "links?: boolean",
    ];
    let mut all = vec![
        one("DeleteMessages", "delete", &["ids: [string]"]),
        one("ApproveMessages", "approve", &["ids: [string]"]),
        one("RejectMessages", "reject", &["ids: [string]"]),
        one("ClearUser", "clear", &["user: string"]),
        one("PinText", "pin", &["text: string", "ttl?: level"]),
        one("SetState", "set", &["key: string", "value: string", "ttl?: level"]),
        one("SetMode", "mode", mode),
    ];
    for (on, whom) in [("User", "user: some"), ("Address", "address: ip")] {
        for (name, action) in [("Mute", "mute"), ("Ban", "ban")] {
            all.push(one(&format!("{name}{on}"), action, &[whom, "seconds?: stamp"]));
        }
        for (name, action) in [("Pardon", "pardon"), ("Kick", "kick")] {
            all.push(one(&format!("{name}{on}"), action, &[whom]));
        }
    }
    all
}
