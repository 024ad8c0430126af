//! The one schema of both stores: its migrations and the statements on gifts and events.
//!
//! In: nothing. Out: SQL that SQLite and PostgreSQL both read. Parameters are `$1`, `$2`, … and
//! appear first in that order, because SQLite numbers them as it meets them. Numbers are BIGINT, text
//! is TEXT; what differs is written as `{serial}` and `{clustered}` and filled in by [`after`].
//!
//! `gifts.reuse` counts how often a (room, user, client id) has been used again after the 24 hours in
//! which it names one gift. It makes the key unique without ever deleting or changing a row.
//!
//! Gifts are added up in blocks of 65536 ids, which follow time closely, however many gifts a minute has. `gift_sums`
//! has the sums of a block for each room and, with an empty `room`, for all; `gift_blocks` has its first and last time.
//! Totals take the sums of blocks within a span and read the rows of those at its ends. A sum of values may pass 64
//! bits, so it has two columns: multiples of 2³², and the rest.

/// The newest version of the schema: the number of migrations.
pub(crate) const VERSION: i64 = MIGRATIONS.len() as i64;

/// Migrations from one version to the next. Append only.
const MIGRATIONS: [&str; 5] = [
    "
CREATE TABLE gifts (
    id {serial},
    at_ms BIGINT NOT NULL,
    room TEXT NOT NULL,
    user_id TEXT NOT NULL,
    client_id TEXT NOT NULL,
    reuse BIGINT NOT NULL,
    gift TEXT NOT NULL,
    count BIGINT NOT NULL,
    order_id TEXT NOT NULL,
    value BIGINT NOT NULL,
    region TEXT NOT NULL,
    client BIGINT NOT NULL,
    address BIGINT NOT NULL,
    detail TEXT NOT NULL,
    node TEXT NOT NULL,
    asked_epoch BIGINT NOT NULL,
    epoch BIGINT,
    pos BIGINT,
    UNIQUE (room, user_id, client_id, reuse)
);
CREATE UNIQUE INDEX gifts_order ON gifts (order_id) WHERE order_id <> '';
CREATE INDEX gifts_unsequenced ON gifts (room, id) WHERE epoch IS NULL;
CREATE INDEX gifts_time ON gifts (at_ms, id);
CREATE TABLE fences (
    room TEXT PRIMARY KEY,
    epoch BIGINT NOT NULL,
    at_ms BIGINT NOT NULL
);
CREATE TABLE events (
    id {serial},
    at_ms BIGINT NOT NULL,
    kind BIGINT NOT NULL,
    room TEXT NOT NULL,
    user_id TEXT NOT NULL,
    region TEXT NOT NULL,
    client BIGINT NOT NULL,
    address BIGINT NOT NULL,
    detail TEXT NOT NULL,
    node TEXT NOT NULL
);
CREATE INDEX events_time ON events (at_ms, id);
",
    "
CREATE TABLE broadcasts (
    room TEXT NOT NULL,
    generation BIGINT NOT NULL,
    epoch BIGINT NOT NULL,
    since_ms BIGINT NOT NULL,
    until_ms BIGINT NOT NULL,
    peak BIGINT NOT NULL,
    watched_s BIGINT NOT NULL,
    PRIMARY KEY (room, generation, epoch)
);
CREATE INDEX broadcasts_time ON broadcasts (since_ms);
",
    // The new name stops nodes of an older build that are still connected to the database: their gifts would be
    // missing in the sums. They connect again, and are told the version.
    "
ALTER TABLE gifts RENAME COLUMN asked_epoch TO home_epoch;
CREATE TABLE gift_sums (
    room TEXT NOT NULL,
    block BIGINT NOT NULL,
    gift TEXT NOT NULL,
    row_count BIGINT NOT NULL,
    gift_count BIGINT NOT NULL,
    value_high BIGINT NOT NULL,
    value_low BIGINT NOT NULL,
    PRIMARY KEY (room, block, gift)
) {clustered};
CREATE TABLE gift_blocks (
    block BIGINT PRIMARY KEY,
    first_ms BIGINT NOT NULL,
    last_ms BIGINT NOT NULL
);
INSERT INTO gift_blocks
WITH RECURSIVE blocks (block) AS (
    SELECT MIN(id) / 65536 FROM gifts UNION ALL
    SELECT (SELECT MIN(id) / 65536 FROM gifts WHERE id >= (block + 1) * 65536)
    FROM blocks WHERE block IS NOT NULL
) SELECT block, -1, 9223372036854775807 FROM blocks WHERE block IS NOT NULL;
CREATE TABLE gift_backlog (
    summed_id BIGINT NOT NULL,
    last_id BIGINT NOT NULL
);
INSERT INTO gift_backlog SELECT 0, COALESCE(MAX(id), 0) FROM gifts;
CREATE INDEX gifts_reused ON gifts (id) WHERE reuse > 0;
",
    "
CREATE TABLE messages (
    room TEXT NOT NULL,
    at_ms BIGINT NOT NULL,
    pos BIGINT NOT NULL,
    item_id TEXT NOT NULL,
    user_id TEXT NOT NULL,
    item TEXT NOT NULL,
    PRIMARY KEY (room, at_ms, pos)
);
CREATE INDEX messages_item ON messages (room, item_id);
CREATE INDEX messages_user ON messages (room, user_id);
CREATE INDEX messages_time ON messages (at_ms);
CREATE TABLE counters (
    id {serial},
    room TEXT NOT NULL,
    name TEXT NOT NULL,
    until_ms BIGINT NOT NULL,
    state TEXT NOT NULL
);
CREATE INDEX counters_room ON counters (room, until_ms);
CREATE INDEX counters_end ON counters (until_ms);
CREATE TABLE counter_entries (
    counter BIGINT NOT NULL,
    number BIGINT NOT NULL,
    user_id TEXT NOT NULL,
    client_id TEXT NOT NULL,
    choice TEXT NOT NULL,
    amount BIGINT NOT NULL,
    value BIGINT NOT NULL,
    PRIMARY KEY (counter, number),
    UNIQUE (counter, user_id, client_id)
) {clustered};
",
    // Kind 14 is a report, 15 an erasure.
    "
CREATE TABLE room_minutes (
    room TEXT NOT NULL,
    at_ms BIGINT NOT NULL,
    joins BIGINT NOT NULL,
    leaves BIGINT NOT NULL,
    messages BIGINT NOT NULL,
    likes BIGINT NOT NULL,
    gifts BIGINT NOT NULL,
    gift_value BIGINT NOT NULL,
    hls_ms BIGINT NOT NULL,
    llhls_ms BIGINT NOT NULL,
    flv_ms BIGINT NOT NULL,
    wsflv_ms BIGINT NOT NULL,
    rtmp_ms BIGINT NOT NULL,
    starts BIGINT NOT NULL,
    startup_ms BIGINT NOT NULL,
    played_ms BIGINT NOT NULL,
    stalls BIGINT NOT NULL,
    stalled_ms BIGINT NOT NULL,
    latency_samples BIGINT NOT NULL,
    latency_ms BIGINT NOT NULL,
    errors BIGINT NOT NULL,
    PRIMARY KEY (room, at_ms)
) {clustered};
CREATE INDEX room_minutes_time ON room_minutes (at_ms);
CREATE TABLE room_locations (
    room TEXT NOT NULL,
    at_ms BIGINT NOT NULL,
    country TEXT NOT NULL,
    province TEXT NOT NULL,
    joins BIGINT NOT NULL,
    PRIMARY KEY (room, at_ms, country, province)
) {clustered};
CREATE INDEX room_locations_time ON room_locations (at_ms);
CREATE TABLE event_batches (
    at_ms BIGINT NOT NULL,
    digest BIGINT NOT NULL,
    PRIMARY KEY (at_ms, digest)
) {clustered};
CREATE TABLE log_readers (
    name TEXT PRIMARY KEY,
    state TEXT NOT NULL
);
CREATE INDEX events_reports ON events (at_ms, id) WHERE kind = 14;
CREATE INDEX events_erasures ON events (id) WHERE kind = 15;
CREATE INDEX events_user ON events (user_id) WHERE user_id <> '';
CREATE INDEX gifts_user ON gifts (user_id);
CREATE INDEX counter_entries_user ON counter_entries (user_id);
DROP INDEX messages_user;
CREATE INDEX messages_user ON messages (user_id, room);
",
];

/// Tables that released builds can ignore. They are created whenever the store is opened and leave the version as it
/// is, so that a rollback stays possible. The unique key is the index for retention: unlike `CREATE INDEX IF NOT
/// EXISTS`, it takes no lock in PostgreSQL once the table exists.
pub(crate) const ADDITIONS: &str = "
CREATE TABLE IF NOT EXISTS room_watch_time (
    room TEXT NOT NULL,
    at_ms BIGINT NOT NULL,
    protocol BIGINT NOT NULL,
    ms BIGINT NOT NULL,
    PRIMARY KEY (room, at_ms, protocol),
    UNIQUE (at_ms, room, protocol)
);
CREATE TABLE IF NOT EXISTS broadcast_watch_time (
    room TEXT NOT NULL,
    generation BIGINT NOT NULL,
    at_ms BIGINT NOT NULL,
    ms BIGINT NOT NULL,
    PRIMARY KEY (room, generation)
);
CREATE TABLE IF NOT EXISTS ledger_identity (
    one BIGINT PRIMARY KEY,
    id TEXT NOT NULL,
    cluster TEXT NOT NULL,
    writes BIGINT NOT NULL,
    sealed BIGINT NOT NULL
);
CREATE TABLE IF NOT EXISTS retention_clock (
    one BIGINT PRIMARY KEY,
    state TEXT NOT NULL
);
CREATE TABLE IF NOT EXISTS message_deletions (
    room TEXT NOT NULL,
    is_user BIGINT NOT NULL,
    target TEXT NOT NULL,
    at_ms BIGINT NOT NULL,
    PRIMARY KEY (room, is_user, target, at_ms),
    UNIQUE (at_ms, room, is_user, target)
)";

/// Whether the schema has a table of this name.
pub(crate) fn has_table(name: &str) -> bool {
    let mut created = MIGRATIONS.iter().chain([&crate::catalog::TABLES]);
    created.any(|sql| sql.contains(&format!("CREATE TABLE {name} (")))
        || ADDITIONS.contains(&format!("CREATE TABLE IF NOT EXISTS {name} ("))
}

/// SQL that differs between the engines.
pub(crate) struct Dialect {
    /// Type of a column that numbers its rows.
    pub(crate) serial: &'static str,
    /// Option of a table that is kept in the order of its primary key.
    pub(crate) clustered: &'static str,
}

/// The migrations after `version`, with their versions.
pub(crate) fn after(version: i64, dialect: &Dialect) -> Vec<(i64, String)> {
    let done = usize::try_from(version).unwrap_or(0);
    let left = MIGRATIONS.iter().zip(1..).skip(done);
    let written = |sql: &str| {
        sql.replace("{serial}", dialect.serial).replace("{clustered}", dialect.clustered)
    };
    left.map(|(sql, version)| (version, written(sql))).collect()
}

/// Table of the version.
pub(crate) const VERSION_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS tidewater_schema (version BIGINT NOT NULL)";
pub(crate) const READ_VERSION: &str = "SELECT version FROM tidewater_schema";
pub(crate) const DELETE_VERSION: &str = "DELETE FROM tidewater_schema";
pub(crate) const WRITE_VERSION: &str = "INSERT INTO tidewater_schema VALUES ($1)";

/// The epoch under which the room was last taken over.
pub(crate) const READ_FENCE: &str = "SELECT epoch FROM fences WHERE room = $1";

/// A later home has the room; an earlier one changes nothing.
pub(crate) const RAISE_FENCE: &str = "
INSERT INTO fences (room, epoch, at_ms) VALUES ($1, $2, $3)
ON CONFLICT (room) DO UPDATE SET epoch = excluded.epoch, at_ms = excluded.at_ms
WHERE fences.epoch <= excluded.epoch";

/// A new gift; no row comes back if its key or its order is taken.
pub(crate) const INSERT_GIFT: &str = "
INSERT INTO gifts (at_ms, room, user_id, client_id, reuse, gift, count, order_id, value,
    region, client, address, detail, node, home_epoch)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15)
ON CONFLICT DO NOTHING RETURNING id";

/// Columns of a gift, as [`crate::rows`] reads them.
macro_rules! gift_columns {
    () => {
        "id, at_ms, room, user_id, client_id, reuse, gift, count, order_id, value,
         region, client, address, detail, node, home_epoch, epoch, pos"
    };
}

/// The newest gift of a key.
pub(crate) const FIND_GIFT: &str = concat!(
    "SELECT ",
    gift_columns!(),
    " FROM gifts WHERE room = $1 AND user_id = $2 AND client_id = $3 ORDER BY reuse DESC LIMIT 1"
);

/// The id of the earliest gift after $1 up to $2.
pub(crate) const FIRST_GIFT: &str =
    "SELECT id FROM gifts WHERE at_ms > $1 AND at_ms <= $2 ORDER BY at_ms, id LIMIT 1";

/// The id of one of the 1,000 gifts before gift $1 that is dated after $2 up to $3.
pub(crate) const PRECEDING_GIFT: &str = "SELECT id
    FROM (SELECT id, at_ms FROM gifts WHERE id < $1 ORDER BY id DESC LIMIT 1000) AS preceding_gifts
    WHERE at_ms > $2 AND at_ms <= $3 LIMIT 1";

/// The gift of an order. The second condition is that of the index.
pub(crate) const FIND_ORDER: &str =
    concat!("SELECT ", gift_columns!(), " FROM gifts WHERE order_id = $1 AND order_id <> ''");

/// Gifts of a room without a place.
pub(crate) const UNSEQUENCED: &str = concat!(
    "SELECT ",
    gift_columns!(),
    " FROM gifts WHERE epoch IS NULL AND room = $1 AND id > $2 ORDER BY id LIMIT $3"
);

/// A gift has its place. The place under the latest epoch is the one that viewers can resume from.
pub(crate) const SET_POSITION: &str = "
UPDATE gifts SET epoch = $1, pos = $2 WHERE id = $3 AND (epoch IS NULL OR epoch < $1)";

pub(crate) const INSERT_EVENT: &str = "
INSERT INTO events (at_ms, kind, room, user_id, region, client, address, detail, node)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)";

/// The same for a message, unless it is there: a new home stores what it has inherited, as the earlier one may have.
pub(crate) const INSERT_MESSAGE_EVENT: &str = "
INSERT INTO events (at_ms, kind, room, user_id, region, client, address, detail, node)
SELECT CAST($1 AS BIGINT), CAST($2 AS BIGINT), CAST($3 AS TEXT), CAST($4 AS TEXT), CAST($5 AS TEXT),
    CAST($6 AS BIGINT), CAST($7 AS BIGINT), CAST($8 AS TEXT), CAST($9 AS TEXT)
WHERE NOT EXISTS (SELECT 1 FROM events WHERE at_ms = $1 AND kind = $2 AND room = $3 AND detail = $8)";

/// Gifts of a span after a place.
pub(crate) const EXPORT_GIFTS: &str = concat!(
    "SELECT ",
    gift_columns!(),
    " FROM gifts WHERE at_ms >= $1 AND at_ms < $2 AND (at_ms, id) > ($3, $4)
      AND ($5 = '' OR room = $5) ORDER BY at_ms, id LIMIT $6"
);

/// Selects events as [`crate::rows`] reads them.
macro_rules! events_where {
    ($condition:literal) => {
        concat!(
            "SELECT id, at_ms, kind, room, user_id, region, client, address, detail, node
             FROM events WHERE ",
            $condition
        )
    };
}

/// Events of a span after a place.
pub(crate) const EXPORT_EVENTS: &str = events_where!(
    "at_ms >= $1 AND at_ms < $2 AND (at_ms, id) > ($3, $4)
     AND ($5 = '' OR room = $5) ORDER BY at_ms, id LIMIT $6"
);

/// The reports among them.
pub(crate) const REPORTS: &str = events_where!(
    "kind = 14 AND at_ms >= $1 AND at_ms < $2 AND (at_ms, id) > ($3, $4)
     AND ($5 = '' OR room = $5) ORDER BY at_ms, id LIMIT $6"
);

/// At most $3 records after id $1 up to $2.
pub(crate) const LOG_GIFTS: &str = concat!(
    "SELECT ",
    gift_columns!(),
    " FROM gifts WHERE id > $1 AND id <= $2 ORDER BY id LIMIT $3"
);
pub(crate) const LOG_EVENTS: &str = events_where!("id > $1 AND id <= $2 ORDER BY id LIMIT $3");
pub(crate) const LOG_ERASURES: &str =
    events_where!("kind = 15 AND id > $1 AND id <= $2 ORDER BY id LIMIT $3");

/// Stores one home's share of a broadcast. Repeated, it is the same.
pub(crate) const INSERT_BROADCAST: &str = "
INSERT INTO broadcasts (room, generation, epoch, since_ms, until_ms, peak, watched_s)
VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING";

/// Broadcasts of a span after a place, each with what all its homes saw.
pub(crate) const BROADCASTS: &str = "
SELECT room, generation, MIN(since_ms), MAX(until_ms), MAX(peak),
  CAST(COALESCE(MAX(ms) / 1000, SUM(watched_s)) AS BIGINT)
FROM broadcasts LEFT JOIN broadcast_watch_time USING (room, generation)
WHERE since_ms >= $1 AND since_ms < $2 AND ($3 = '' OR room = $3)
GROUP BY room, generation HAVING (MIN(since_ms), room, generation) > ($4, $5, $6)
ORDER BY MIN(since_ms), room, generation LIMIT $7";

/// Sums of the broadcasts of a span.
pub(crate) const BROADCAST_TOTALS: &str = "
SELECT COUNT(*), COALESCE(MAX(most), 0), CAST(COALESCE(SUM(watched), 0) AS BIGINT)
FROM (SELECT MAX(peak) AS most, COALESCE(MAX(ms) / 1000, SUM(watched_s)) AS watched
  FROM broadcasts LEFT JOIN broadcast_watch_time USING (room, generation)
  WHERE since_ms >= $1 AND since_ms < $2 AND ($3 = '' OR room = $3) GROUP BY room, generation) AS b";

/// Adds gifts to the sums of their block: in their room and in all.
macro_rules! add_to_sums {
    ($gifts:literal) => {
        concat!(
            "INSERT INTO gift_sums
             SELECT CASE scope WHEN 0 THEN '' ELSE room END, id / 65536, gift,
                 COUNT(*), CAST(SUM(count) AS BIGINT), CAST(SUM(value / 4294967296) AS BIGINT),
                 CAST(SUM(value % 4294967296) AS BIGINT)
             FROM gifts CROSS JOIN (SELECT 0 AS scope UNION ALL SELECT 1) AS scopes WHERE ",
            $gifts,
            " GROUP BY 1, 2, 3
             ON CONFLICT (room, block, gift) DO UPDATE SET
                 row_count = gift_sums.row_count + excluded.row_count,
                 gift_count = gift_sums.gift_count + excluded.gift_count,
                 value_high = gift_sums.value_high + excluded.value_high,
                 value_low = gift_sums.value_low + excluded.value_low"
        )
    };
}

/// Widens the times of blocks by those of gifts.
macro_rules! widen_blocks {
    ($gifts:literal) => {
        concat!(
            "INSERT INTO gift_blocks SELECT id / 65536, MIN(at_ms), MAX(at_ms) FROM gifts WHERE ",
            $gifts,
            " GROUP BY 1 ON CONFLICT (block) DO UPDATE SET
                 first_ms = CASE WHEN excluded.first_ms < gift_blocks.first_ms
                     THEN excluded.first_ms ELSE gift_blocks.first_ms END,
                 last_ms = CASE WHEN excluded.last_ms > gift_blocks.last_ms
                     THEN excluded.last_ms ELSE gift_blocks.last_ms END"
        )
    };
}

/// Adds up the gifts after id $1 up to $2.
pub(crate) const SUM_RANGE: &str = add_to_sums!("id > $1 AND id <= $2");
pub(crate) const WIDEN_RANGE: &str = widen_blocks!("id > $1 AND id <= $2");

/// Adds up the gifts with these ids. PostgreSQL: those of one transaction are no range.
pub(crate) const SUM_IDS: &str = add_to_sums!("id = ANY($1)");
pub(crate) const WIDEN_IDS: &str = widen_blocks!("id = ANY($1)");

/// Gifts from before schema 3: the last one that is in the sums, the last one of all, and the first block whose sums
/// are not complete. Such a block has all times, so that totals read its rows.
pub(crate) const READ_BACKLOG: &str = "
SELECT summed_id, last_id, (SELECT MIN(block) FROM gift_blocks WHERE first_ms = -1) FROM gift_backlog";
pub(crate) const WRITE_BACKLOG: &str = "UPDATE gift_backlog SET summed_id = $1";

/// The last of the next $3 gifts after id $1 up to $2.
pub(crate) const BACKLOG_PORTION: &str = "
SELECT MAX(id) FROM (SELECT id FROM gifts WHERE id > $1 AND id <= $2 ORDER BY id LIMIT $3) AS portion";

/// The sums of block $1 are complete. A plus keeps a column out of the choice of an index, here and below.
pub(crate) const COMPLETE_BLOCK: &str = "
UPDATE gift_blocks SET
    first_ms = (SELECT MIN(+at_ms) FROM gifts WHERE id >= $1 * 65536 AND id < ($1 + 1) * 65536),
    last_ms = (SELECT MAX(+at_ms) FROM gifts WHERE id >= $1 * 65536 AND id < ($1 + 1) * 65536)
WHERE block = $1";

/// Sums of the gifts of a span.
pub(crate) struct Totals {
    /// In one row.
    pub(crate) all: &'static str,
    /// A row for each gift, the most valuable first, at most $4.
    pub(crate) by_gift: &'static str,
}

/// The sums and rows that a span consists of.
macro_rules! pieces {
    ($rows_of_blocks:literal) => {
        concat!(
            "(SELECT gift, row_count, gift_count, value_high, value_low
              FROM gift_blocks AS b CROSS JOIN gift_sums AS s
              WHERE b.first_ms >= $1 AND b.last_ms < $2 AND s.room = $3 AND s.block = b.block
              UNION ALL SELECT gift, 1, count, value / 4294967296, value % 4294967296
              FROM gift_blocks AS b CROSS JOIN ",
            $rows_of_blocks,
            " WHERE b.first_ms < $2 AND b.last_ms >= $1 AND (b.first_ms < $1 OR b.last_ms >= $2)
                  AND +g.at_ms >= $1 AND +g.at_ms < $2 AND ($3 = '' OR g.room = $3)) AS pieces"
        )
    };
}

macro_rules! totals {
    ($rows_of_blocks:literal) => {
        Totals {
            all: concat!(
                "SELECT '', CAST(COALESCE(SUM(row_count), 0) AS BIGINT),
                     CAST(COALESCE(SUM(gift_count), 0) AS BIGINT),
                     CAST(COALESCE(SUM(value_high), 0) AS BIGINT),
                     CAST(COALESCE(SUM(value_low), 0) AS BIGINT)
                 FROM ",
                pieces!($rows_of_blocks)
            ),
            by_gift: concat!(
                "SELECT gift, row_count, gift_count, value_high, value_low
                 FROM (SELECT gift, CAST(SUM(row_count) AS BIGINT) AS row_count,
                         CAST(SUM(gift_count) AS BIGINT) AS gift_count,
                         CAST(SUM(value_high) AS BIGINT) AS value_high,
                         CAST(SUM(value_low) AS BIGINT) AS value_low
                     FROM ",
                pieces!($rows_of_blocks),
                " GROUP BY gift) AS sums
                 ORDER BY value_high + value_low / 4294967296 DESC, value_low % 4294967296 DESC, gift
                 LIMIT $4"
            ),
        }
    };
}

/// SQLite looks the rows up block by block because it keeps the order of a cross join.
pub(crate) const SQLITE_TOTALS: Totals =
    totals!("gifts AS g ON g.id >= b.block * 65536 AND g.id < (b.block + 1) * 65536");

/// PostgreSQL does because `OFFSET 0` keeps the inner query apart; else it compares each gift with each block.
pub(crate) const POSTGRES_TOTALS: Totals = totals!(
    "LATERAL (SELECT * FROM gifts
        WHERE id >= b.block * 65536 AND id < (b.block + 1) * 65536 OFFSET 0) AS g"
);

/// Gifts of a span without a place.
pub(crate) const COUNT_UNSEQUENCED: &str = "
SELECT COUNT(*) FROM gifts
WHERE epoch IS NULL AND +at_ms >= $1 AND +at_ms < $2 AND ($3 = '' OR room = $3)";

/// Rows that repeat an earlier one of less than $4 milliseconds before: the unique key and the
/// writer's rule make it 0; this looks at the rows themselves. The first row of a key has `reuse` 0 and repeats
/// none, which spares a look-up for nearly every row.
pub(crate) const DUPLICATES: &str = "
SELECT COUNT(*) FROM gifts g WHERE +g.at_ms >= $1 AND +g.at_ms < $2 AND ($3 = '' OR g.room = $3)
  AND g.reuse > 0 AND EXISTS (SELECT 1 FROM gifts f WHERE f.room = g.room AND f.user_id = g.user_id
    AND f.client_id = g.client_id AND f.id < g.id AND g.at_ms - f.at_ms < $4)";

/// Forgets at most $2 events from before $1.
pub(crate) const PRUNE_EVENTS: &str = "
DELETE FROM events WHERE id IN (SELECT id FROM events WHERE at_ms < $1 ORDER BY at_ms LIMIT $2)";

/// Forgets what homes saw of broadcasts before $1.
pub(crate) const PRUNE_BROADCASTS: &str = "DELETE FROM broadcasts WHERE until_ms < $1";

/// Forgets fences last raised before $1.
pub(crate) const PRUNE_FENCES: &str = "DELETE FROM fences WHERE at_ms < $1";
