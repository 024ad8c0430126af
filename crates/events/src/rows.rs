//! Between the values of messages and the columns of [`crate::schema`].
//!
//! In: messages on their way to the store, rows on their way out. Out: the other. Both engines read
//! rows through [`Columns`]. A row that no build of ours can have written is an error that names
//! the column; it does not end anything but the query.

use wire::events::{
    AddressClass, Broadcast, BroadcastKey, BroadcastShare, ClientInfo, ClientKind, Cursor, Detail,
    Event, EventKind, Gift, GiftRow, Id, Name, Position, Record,
};
use wire::{Epoch, NodeId, Region, RoomId};

/// A row of either engine.
pub(crate) trait Columns {
    /// The reason why a column cannot be read.
    type Error: std::fmt::Display;
    /// The text in column `at`.
    fn text(&self, at: usize) -> Result<String, Self::Error>;
    /// The number in column `at`.
    fn number(&self, at: usize) -> Result<i64, Self::Error>;
    /// The number in column `at`, if there is one.
    fn optional(&self, at: usize) -> Result<Option<i64>, Self::Error>;
}

/// A column that cannot be read, or holds what no column of ours can.
pub(crate) type BadRow = String;

/// A gift as it is stored beyond what was asked for.
pub(crate) struct StoredGift {
    pub(crate) row: GiftRow,
    pub(crate) reuse: i64,
    pub(crate) node: String,
}

/// Reads `gift_columns!()`.
pub(crate) fn gift(row: &impl Columns) -> Result<StoredGift, BadRow> {
    let read = Reader(row);
    let epoch = read.optional(16, "epoch")?;
    let position = match (epoch, read.optional(17, "pos")?) {
        (Some(epoch), Some(offset)) => Some(Position { epoch: Epoch(epoch), offset }),
        _ => None,
    };
    let gift = Gift {
        room: read.room(2)?,
        user: read.short::<128>(3, "user_id")?,
        client_id: read.short::<128>(4, "client_id")?,
        gift: read.short::<128>(6, "gift")?,
        count: u32::try_from(read.number(7, "count")?).map_err(|_| bad("count"))?,
        order: read.short::<128>(8, "order_id")?,
        value: read.number(9, "value")?,
        client_info: read.client_info(10)?,
        detail: read.short::<3072>(13, "detail")?,
        epoch: Epoch(read.number(15, "home_epoch")?),
    };
    let (id, at_unix_ms) = (read.number(0, "id")?, read.number(1, "at_ms")?);
    Ok(StoredGift {
        row: GiftRow { id, at_unix_ms, gift, position },
        reuse: row.number(5).map_err(|_| bad("reuse"))?,
        node: row.text(14).map_err(|_| bad("node"))?,
    })
}

/// A stored gift as an exported record.
pub(crate) fn gift_record(stored: StoredGift) -> Record {
    let StoredGift { row, node, .. } = stored;
    let GiftRow { id, at_unix_ms, gift, position } = row;
    // Past the bound of a detail nothing is lost: it is bounded itself, and this is never stored.
    let detail = crate::export::gift_detail(&gift, position);
    Record {
        cursor: Cursor { at_unix_ms, is_event: false, id },
        node: NodeId::new(&node).ok(),
        event: Event {
            kind: EventKind::GIFT,
            at_unix_ms,
            room: Some(gift.room),
            user: gift.user,
            client_info: gift.client_info,
            detail,
        },
    }
}

/// Reads the columns of `EXPORT_EVENTS`.
pub(crate) fn event_record(row: &impl Columns) -> Result<Record, BadRow> {
    let read = Reader(row);
    let (id, at_unix_ms) = (read.number(0, "id")?, read.number(1, "at_ms")?);
    let room = row.text(3).map_err(|_| bad("room"))?;
    let node = row.text(9).map_err(|_| bad("node"))?;
    Ok(Record {
        cursor: Cursor { at_unix_ms, is_event: true, id },
        node: NodeId::new(&node).ok(),
        event: Event {
            kind: EventKind(u8::try_from(read.number(2, "kind")?).unwrap_or(u8::MAX)),
            at_unix_ms,
            room: RoomId::parse(&room).ok(),
            user: read.short::<128>(4, "user_id")?,
            client_info: read.client_info(5)?,
            detail: read.short::<3072>(8, "detail")?,
        },
    })
}

/// The columns of what a home saw of a broadcast, in the order of `INSERT_BROADCAST` after the room; none for
/// another event, or for one that no build of ours has sent.
pub(crate) fn broadcast_share(event: &Event) -> Option<(&RoomId, [i64; 6])> {
    let room = event.room.as_ref().filter(|_| event.kind == EventKind::BROADCAST)?;
    let share: BroadcastShare = serde_json::from_str(event.detail.as_str()).ok()?;
    let BroadcastShare { generation, epoch, since_ms, peak, watched_s } = share;
    let columns = [generation, epoch, since_ms, event.at_unix_ms, peak, watched_s];
    Some((room, columns.map(signed)))
}

/// Reads the columns of `BROADCASTS`.
pub(crate) fn broadcast(row: &impl Columns) -> Result<Broadcast, BadRow> {
    let read = Reader(row);
    let (room, generation) = (read.room(0)?, read.number(1, "generation")?);
    let since_unix_ms = read.number(2, "since_ms")?;
    Ok(Broadcast {
        place: BroadcastKey { since_unix_ms, room, generation },
        until_unix_ms: read.number(3, "until_ms")?,
        peak: read.number(4, "peak")?,
        watched_s: read.number(5, "watched_s")?,
    })
}

/// After which (time, room, generation) the broadcasts of a page begin.
pub(crate) fn broadcast_start(after: Option<&BroadcastKey>) -> (i64, &str, i64) {
    after.map_or((-1, "", 0), |place| {
        (signed(place.since_unix_ms), place.room.as_str(), signed(place.generation))
    })
}

/// Reads a column of text.
pub(crate) fn text(row: &impl Columns, at: usize) -> Result<String, BadRow> {
    row.text(at).map_err(|error| format!("column {at}: {error}"))
}

/// Reads a column of numbers.
pub(crate) fn number(row: &impl Columns, at: usize) -> Result<u64, BadRow> {
    row.number(at).map(unsigned).map_err(|error| format!("column {at}: {error}"))
}

/// Reads a column of numbers that may be NULL.
pub(crate) fn optional(row: &impl Columns, at: usize) -> Result<Option<i64>, BadRow> {
    row.optional(at).map_err(|error| format!("column {at}: {error}"))
}

/// Reads a column of JSON.
pub(crate) fn json<T: serde::de::DeserializeOwned>(
    row: &impl Columns,
    at: usize,
) -> Result<T, BadRow> {
    serde_json::from_str(&text(row, at)?).map_err(|error| format!("column {at}: {error}"))
}

/// A number as the stores hold it. What is stored fits: `Request::check` has seen to it, and times and
/// epochs do not come near.
pub(crate) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// The current time as the stores hold it.
pub(crate) fn unix_ms() -> i64 {
    signed(base::clock::unix_ms())
}

/// A number of the stores: never negative as we write them.
pub(crate) fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

struct Reader<'a, R>(&'a R);

impl<R: Columns> Reader<'_, R> {
    fn number(&self, at: usize, name: &str) -> Result<u64, BadRow> {
        let number = self.0.number(at).map_err(|error| format!("column {name}: {error}"))?;
        u64::try_from(number).map_err(|_| bad(name))
    }

    fn optional(&self, at: usize, name: &str) -> Result<Option<u64>, BadRow> {
        let number = self.0.optional(at).map_err(|error| format!("column {name}: {error}"))?;
        number.map(|number| u64::try_from(number).map_err(|_| bad(name))).transpose()
    }

    fn short<const MAX: usize>(
        &self,
        at: usize,
        name: &str,
    ) -> Result<wire::events::BoundedText<MAX>, BadRow> {
        let text = self.0.text(at).map_err(|error| format!("column {name}: {error}"))?;
        wire::events::BoundedText::new(text).map_err(|_| bad(name))
    }

    fn room(&self, at: usize) -> Result<RoomId, BadRow> {
        let text = self.0.text(at).map_err(|error| format!("column room: {error}"))?;
        RoomId::parse(&text).map_err(|_| bad("room"))
    }

    fn client_info(&self, at: usize) -> Result<ClientInfo, BadRow> {
        let region = self.0.text(at).map_err(|error| format!("column region: {error}"))?;
        let byte = |number: u64| u8::try_from(number).unwrap_or(u8::MAX);
        Ok(ClientInfo {
            region: Region::new(&region).map_err(|_| bad("region"))?,
            client: ClientKind(byte(self.number(at + 1, "client")?)),
            address: AddressClass(byte(self.number(at + 2, "address")?)),
        })
    }
}

fn bad(name: &str) -> BadRow {
    format!("column {name} has an invalid value")
}

// The bounds that `gift` and `event_record` name are those of the message types.
const _: fn(Id, Name, Detail) =
    |_: wire::events::BoundedText<128>,
     _: wire::events::BoundedText<128>,
     _: wire::events::BoundedText<3072>| {};

/// After which (time, id) the gifts, or the events, of a page begin.
pub(crate) fn start(after: Option<Cursor>, is_event: bool) -> (i64, i64) {
    let Some(after) = after else { return (-1, 0) };
    let id = match (after.is_event, is_event) {
        (false, false) | (true, true) => signed(after.id),
        // Gifts of the same millisecond have all been read before the first event of it.
        (true, false) => i64::MAX,
        (false, true) => 0,
    };
    (signed(after.at_unix_ms), id)
}

/// A page of gifts and events together, from at most a page of each.
pub(crate) fn page(mut found: Vec<Record>, limit: u16) -> Vec<Record> {
    found.sort_by_key(|record| record.cursor);
    found.truncate(usize::from(limit));
    found
}
