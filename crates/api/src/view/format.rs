//! Patterns, ranges and enumerations for the OpenAPI document, used as the `value_type` of a field or parameter.
//!
//! They only describe: handlers do the validation, and `scripts/schemathesis.sh` checks that both agree.

use serde_json::{Value, json};
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{Ref, RefOr, Schema},
};

/// The largest integer that every JSON parser represents exactly (RFC 7493, 2.2).
pub(crate) const MAX_EXACT: u64 = (1 << 53) - 1;

/// One segment of a room name.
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
const OCTET: &str = "(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])";

/// Declares a marker type for each schema. The document holds the schema wherever the type is named.
macro_rules! formats {
    ($($(#[doc = $doc:literal])? $name:ident = $schema:expr;)*) => {
        $(
            pub(crate) enum $name {}
            impl ToSchema for $name {}
            impl PartialSchema for $name {
                fn schema() -> RefOr<Schema> {
                    Ref::from_schema_name(stringify!($name)).into()
                }
            }
        )*

        /// The name and schema of every format.
        pub(crate) fn all() -> impl Iterator<Item = (String, Value)> {
            [$(($name::name(), $schema, concat!($($doc)?))),*].into_iter().map(|(name, mut schema, doc)| {
                if !doc.is_empty() {
                    schema["description"] = doc.trim().into();
                }
                (name.into_owned(), schema)
            })
        }
    };
}

formats! {
    /// The application: the first segment of the room name.
    AppName = pattern(&format!("{NOT_RESERVED}{PART}"));
    /// The stream: the second segment of the room name.
    StreamName = pattern(PART);
    /// Only items of this room, as `app/name`.
    RoomName = pattern(&format!("{NOT_RESERVED}{PART}/{PART}"));
    RoomOrApp = pattern(&format!(r"{NOT_RESERVED}{PART}/(?:{PART}|\*)"));
    RoomSelector = pattern(&format!(r"(?:{NOT_RESERVED}{PART}/(?:{PART}|\*)|\*)"));
    /// The node ID.
    NodeId = pattern("(?=.*[a-z])[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?");
    /// The ID of the publish key.
    KeyId = pattern("[0-9a-f]{16}");
    /// The ID of the restream target, unique in the room.
    TargetId = pattern(PART);
    /// The name, unique in the room.
    Identifier = pattern("[A-Za-z0-9][A-Za-z0-9._-]{0,63}");
    /// The ID that the application assigned.
    Id = json!({"type": "string", "minLength": 1, "maxLength": 128});
    /// The broadcast ID.
    BroadcastId = range(0, MAX_EXACT);
    /// The `ETag` of an earlier response. The request fails with 412 if the resource has changed since.
    IfMatch = pattern("[!-~]{1,128}");
    /// A unique key for the request. A retry with the same key returns the first response.
    IdempotencyKey = pattern("[!-~]{1,128}");
    BroadcastCursor = pattern(&format!("[0-9]{{1,15}}-[0-9]{{1,15}}-{NOT_RESERVED}{PART}/{PART}"));
    RecordingCursor = pattern(&format!("{NOT_RESERVED}{PART}/{PART}/[1-9][0-9]{{0,14}}"));
    EventCursor = pattern("[0-9]{1,15}[eg][0-9]{1,15}");
    Time = pattern(&format!("(?:[01]|[3-9][0-9]{{11}}|[1-9][0-9]{{12}}|(?:[13-9][0-9]|2[1-9])[0-9]{{12}}|[1-9][0-9]{{14}}|[0-9]{{1,6}}[smhd]|{DAY}(?:{TIME})?)"));
    Network = pattern(&format!(r"(?:{OCTET}\.){{3}}{OCTET}(?:/(?:3[0-2]|[12]?[0-9]))?"));
    Reason = json!({"type": "string", "maxLength": 256, "pattern": r"^[^\x00-\x1f\x7f-\x9f]*$"});
    Unsigned = range(0, MAX_EXACT);
    Positive = range(1, MAX_EXACT);
    Signed = json!({"type": "integer", "minimum": -MAX_EXACT.cast_signed(), "maximum": MAX_EXACT});
    U32 = range(0, u32::MAX.into());
    Lifetime = range(1, 366 * 86_400);
    Limit = range(1, wire::control::MAX_PAGE.into());
    ClipDuration = range(1, recording::names::MAX_CLIP_MS);
    Title = json!({"type": "string", "maxLength": recording::labels::MAX_TITLE_CHARS, "pattern": r"^[^\x00-\x1f\x7f-\x9f]*$"});
    AppRetention = pattern(&format!("(?:{NOT_RESERVED}{PART}=[0-9]{{1,4}}[smhd](?:,|$))*"));
    /// Who may watch: the viewers of the room, or only staff.
    RecordingVisibility = one_of(&["public", "private"]);
    VisibilityChoice = one_of(&["public", "private", "inherit"]);
    RecordingState = one_of(&["recording", "ready", "incomplete", "unreadable"]);
    Adder = one_of(&["api", "members", "guests"]);
    Health = one_of(&["offline", "good", "degraded", "bad"]);
    Severity = one_of(&["info", "warning", "error"]);
    PullMode = one_of(&["on_demand", "always"]);
    Role = one_of(&["guest", "member", "mod", "host", "publisher"]);
    Right = one_of(&["watch", "live", "replay", "download", "archive", "chat", "gift", "moderate", "publish"]);
    ChatRole = one_of(&["guest", "member", "mod", "host"]);
    AdminScope = one_of(&auth::AdminScope::ALL.map(auth::AdminScope::name));
}

fn pattern(whole: &str) -> Value {
    json!({"type": "string", "pattern": format!("^{whole}$")})
}

fn range(minimum: u64, maximum: u64) -> Value {
    json!({"type": "integer", "minimum": minimum, "maximum": maximum})
}

fn one_of(values: &[&str]) -> Value {
    json!({"type": "string", "enum": values})
}
