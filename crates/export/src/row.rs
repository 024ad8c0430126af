//! The table of an export, the same in every sink. Pure. Columns are only ever added; none is nullable.

use serde::{Deserialize, Serialize};
use wire::events::{EventKind, Record};

/// A gift or an event.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Row {
    pub(crate) id: String,
    pub(crate) at_ms: i64,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    room: String,
    pub(crate) user: String,
    region: String,
    node: String,
    client: String,
    address: String,
    #[serde(flatten)]
    facts: Facts,
    pub(crate) detail: String,
}

/// Fields of details that have columns of their own.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Facts {
    protocol: String,
    country: String,
    province: String,
    watched_ms: i64,
    gift: String,
    count: i64,
    value: i64,
}

/// The type of a column, and its field in a row.
#[derive(Clone, Copy)]
pub(crate) enum Column {
    Text(fn(&mut Row) -> &mut String),
    Number(fn(&mut Row) -> &mut i64),
}

pub(crate) const COLUMNS: [(&str, Column); 17] = [
    ("id", Column::Text(|row| &mut row.id)),
    ("at_ms", Column::Number(|row| &mut row.at_ms)),
    ("type", Column::Text(|row| &mut row.kind)),
    ("room", Column::Text(|row| &mut row.room)),
    ("user", Column::Text(|row| &mut row.user)),
    ("region", Column::Text(|row| &mut row.region)),
    ("node", Column::Text(|row| &mut row.node)),
    ("client", Column::Text(|row| &mut row.client)),
    ("address", Column::Text(|row| &mut row.address)),
    ("protocol", Column::Text(|row| &mut row.facts.protocol)),
    ("country", Column::Text(|row| &mut row.facts.country)),
    ("province", Column::Text(|row| &mut row.facts.province)),
    ("watched_ms", Column::Number(|row| &mut row.facts.watched_ms)),
    ("gift", Column::Text(|row| &mut row.facts.gift)),
    ("count", Column::Number(|row| &mut row.facts.count)),
    ("value", Column::Number(|row| &mut row.facts.value)),
    ("detail", Column::Text(|row| &mut row.detail)),
];

impl From<Record> for Row {
    fn from(Record { cursor, node, event }: Record) -> Self {
        let facts = match event.kind {
            EventKind::GIFT | EventKind::VIEW | EventKind::STATS => {
                serde_json::from_str(event.detail.as_str()).unwrap_or_default()
            }
            _ => Facts::default(),
        };
        Self {
            id: events::export::id(cursor),
            at_ms: event.at_unix_ms.cast_signed(),
            kind: event.kind.name().to_owned(),
            room: event.room.map(|room| room.as_str().to_owned()).unwrap_or_default(),
            user: event.user.into(),
            region: event.client_info.region.as_str().to_owned(),
            node: node.map(|node| node.as_str().to_owned()).unwrap_or_default(),
            client: event.client_info.client.name().to_owned(),
            address: event.client_info.address.name().to_owned(),
            facts,
            detail: event.detail.into(),
        }
    }
}
