//! The catalog of recordings: its tables and statements. The crate `recording` decides what is in them.
//!
//! `newest` is the negated broadcast number, so that the key has the order of lists.

use futures_util::future::try_join_all;
use wire::RoomId;
use wire::events::{
    BroadcastSpan, CatalogChange, CatalogFilter, CatalogQuery, CatalogResponse, CatalogRow,
    CatalogSum, Detail, Expired, LabelColumns, MAX_PAGE, MediaColumns, Name, RecordingId,
    RoomColumns,
};

use crate::query::{Engine, PRUNE_BATCH, Query};
use crate::rows::{self, BadRow, Columns, signed};

/// Released builds ignore these tables. Created once: `CREATE INDEX` locks a table even if the index exists.
pub(crate) const TABLES: &str = "
CREATE TABLE recordings (
    room TEXT NOT NULL,
    newest BIGINT NOT NULL,
    start_ms BIGINT NOT NULL,
    end_ms BIGINT NOT NULL,
    bytes BIGINT NOT NULL,
    is_incomplete BIGINT NOT NULL,
    age_ms BIGINT NOT NULL,
    due_ms BIGINT NOT NULL,
    summary TEXT NOT NULL,
    is_held BIGINT NOT NULL,
    search TEXT NOT NULL,
    labels TEXT NOT NULL,
    class TEXT NOT NULL,
    visibility TEXT NOT NULL,
    written_ms BIGINT NOT NULL,
    PRIMARY KEY (room, newest)
);
CREATE INDEX recordings_due ON recordings (due_ms) WHERE due_ms > 0;
CREATE INDEX recordings_age ON recordings (class, age_ms, bytes) WHERE is_held = 0 AND age_ms > 0;
CREATE INDEX recordings_held ON recordings (room, newest) WHERE is_held = 1;
CREATE INDEX recordings_incomplete ON recordings (room, newest) WHERE is_incomplete = 1;
CREATE INDEX recordings_dates ON recordings (room, newest, start_ms, end_ms, bytes);
CREATE TABLE recording_users (
    user_hash BIGINT NOT NULL,
    room TEXT NOT NULL,
    newest BIGINT NOT NULL,
    until_ms BIGINT NOT NULL,
    PRIMARY KEY (user_hash, room, newest, until_ms),
    UNIQUE (room, newest, until_ms, user_hash)
)";

macro_rules! select {
    ($($condition:expr),+) => {
        concat!(
            "SELECT room, newest, start_ms, end_ms, bytes, is_incomplete, age_ms, due_ms, summary, is_held, search,
                 labels, class, visibility FROM recordings WHERE ",
            $($condition),+
        )
    };
}

/// A statement for each kind of list, so that each is planned with its own index.
macro_rules! lists {
    ($($kind:literal),+) => {
        [$([lists!(@ $kind, "room = $1 AND newest > $2"), lists!(@ $kind, "(room, newest) > ($1, $2)")]),+]
    };
    (@ $kind:literal, $place:literal) => {
        select!(
            $place, " AND end_ms >= $3 AND start_ms < $4 AND ", $kind,
            " AND ($5 = '' OR REPLACE(search, $5, '') <> search) ORDER BY room, newest LIMIT $6"
        )
    };
}

/// By `is_held` and `is_incomplete`; then for one room, and for all.
const LISTS: [[&str; 2]; 4] =
    lists!("bytes > 0", "is_incomplete = 1", "is_held = 1", "is_held = 1 AND is_incomplete = 1");
const GET: &str = select!("room = $1 AND newest = $2");
const DUE: &str = "SELECT room, newest FROM recordings WHERE due_ms > 0 AND due_ms <= $1 ORDER BY due_ms LIMIT $2";
const HELD_AND_PENDING: &str = "
SELECT room, newest FROM recordings WHERE is_held = 1 AND (room, newest) > ($1, $2) AND +due_ms > 0
ORDER BY room, newest LIMIT $3";
const WRITTEN_BEFORE: &str = "
SELECT room, newest FROM recordings WHERE (room, newest) > ($1, $2) AND written_ms < $3 ORDER BY room, newest LIMIT $4";
/// One index lookup for each class.
const CLASSES: &str = "
WITH RECURSIVE classes (name) AS (
    SELECT MIN(class) FROM recordings WHERE is_held = 0 AND age_ms > 0 AND class > $1 UNION ALL
    SELECT (SELECT MIN(class) FROM recordings WHERE is_held = 0 AND age_ms > 0 AND class > name)
    FROM classes WHERE name IS NOT NULL
) SELECT name FROM classes WHERE name IS NOT NULL LIMIT $2";

macro_rules! expired {
    ($columns:expr, $end:literal) => {
        [
            expired!($columns, "class = $1 AND age_ms < $2", $end),
            expired!($columns, "room = $1 AND +age_ms < $2", $end),
        ]
    };
    ($columns:expr, $which:literal, $end:literal) => {
        concat!(
            "SELECT ",
            $columns,
            " FROM recordings WHERE is_held = 0 AND age_ms > 0 AND ",
            $which,
            $end
        )
    };
}

const EXPIRED: [&str; 2] = expired!("room, newest", " ORDER BY age_ms LIMIT $3");
const EXPIRED_SUM: [&str; 2] = expired!("COUNT(*), CAST(COALESCE(SUM(bytes), 0) AS BIGINT)", "");
const SUM: &str =
    "SELECT COUNT(*), CAST(COALESCE(SUM(bytes), 0) AS BIGINT) FROM recordings WHERE bytes > 0";
const CHATS_OF: &str = "
SELECT room, newest, until_ms FROM recording_users WHERE user_hash = $1 AND (room, newest, until_ms) > ($2, $3, $4)
ORDER BY room, newest, until_ms LIMIT $5";
const BROADCAST: &str = "
SELECT room, -generation, MIN(since_ms), MAX(until_ms), MAX(epoch) FROM broadcasts
WHERE room = $1 AND generation = -$2 GROUP BY room, generation";
const UNRECORDED: &str = "
SELECT room, -generation, since_ms, until_ms, epoch FROM broadcasts b WHERE until_ms >= $1 AND until_ms < $2
AND NOT EXISTS (SELECT 1 FROM recordings r WHERE r.room = b.room AND r.newest = -b.generation)
ORDER BY until_ms LIMIT $3";

macro_rules! upsert {
    ($more:literal) => {
        concat!(
            "INSERT INTO recordings VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15)
             ON CONFLICT (room, newest) DO UPDATE SET start_ms = excluded.start_ms, end_ms = excluded.end_ms,
                 bytes = excluded.bytes, is_incomplete = excluded.is_incomplete, age_ms = excluded.age_ms,
                 due_ms = excluded.due_ms, summary = excluded.summary",
            $more
        )
    };
}

const PROGRESS: &str = upsert!("");
const PUT: &str = upsert!(
    ", is_held = excluded.is_held, search = excluded.search, labels = excluded.labels, class = excluded.class,
     visibility = excluded.visibility, written_ms = excluded.written_ms"
);
const SCHEDULE: &str = "UPDATE recordings SET due_ms = $1 WHERE room = $2 AND newest = $3";
const SET_ROOM: &str = "
UPDATE recordings SET class = $1, visibility = $2 WHERE room = $3 AND newest IN
    (SELECT newest FROM recordings WHERE room = $3 AND (class <> $1 OR visibility <> $2) LIMIT $4)";
const ADD_USER: &str = "INSERT INTO recording_users VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING";
const FORGET_USER: &str = "DELETE FROM recording_users WHERE user_hash = $1 AND room = $2 AND newest = $3 AND until_ms = $4";
const REMOVE_USERS: &str = "
DELETE FROM recording_users WHERE (user_hash, room, newest, until_ms) IN (SELECT user_hash, room, newest, until_ms
    FROM recording_users WHERE room = $1 AND newest = $2 AND until_ms <= $3 LIMIT $4)";
const REMOVE: &str = "DELETE FROM recordings WHERE room = $1 AND newest = $2";

/// Serves a query.
pub(crate) async fn read<E: Engine>(
    engine: &E,
    query: &CatalogQuery,
) -> Result<CatalogResponse, E::Failure> {
    let page = |query: Query| query.number(MAX_PAGE.into());
    let ids =
        async |query| engine.select(&page(query), |row| id(row)).await.map(CatalogResponse::Ids);
    let spans = async |query: Query| {
        engine.select(&query, |row| span(row)).await.map(CatalogResponse::Broadcasts)
    };
    match query {
        CatalogQuery::List { filter, after, limit } => {
            let Some(query) = list(filter, after.as_ref()) else {
                return Ok(CatalogResponse::Rows(Vec::new()));
            };
            let query = query.number((*limit).into());
            engine.select(&query, |row| recording(row)).await.map(CatalogResponse::Rows)
        }
        CatalogQuery::Get(wanted) => {
            let queries = Vec::from_iter(wanted.iter().map(|id| Query::new(GET).id(id)));
            let found = queries.iter().map(|query| engine.select(query, |row| recording(row)));
            Ok(CatalogResponse::Rows(try_join_all(found).await?.concat()))
        }
        CatalogQuery::Due(now_ms) => ids(Query::new(DUE).unsigned(*now_ms)).await,
        CatalogQuery::HeldAndPending(after) => {
            ids(Query::new(HELD_AND_PENDING).after(after.as_ref())).await
        }
        CatalogQuery::WrittenBefore(at_ms, after) => {
            ids(Query::new(WRITTEN_BEFORE).after(after.as_ref()).unsigned(*at_ms)).await
        }
        CatalogQuery::Classes(after) => {
            let query = page(Query::new(CLASSES).text(after.as_str()));
            engine.select(&query, |row| rows::text(row, 0)).await.map(CatalogResponse::Classes)
        }
        CatalogQuery::Expired(which) => ids(expired(EXPIRED, which)).await,
        CatalogQuery::Sum(which) => {
            let query = which.as_ref().map_or(Query::new(SUM), |which| expired(EXPIRED_SUM, which));
            let sum = engine.select(&query, |row| {
                Ok(CatalogSum { count: rows::number(row, 0)?, bytes: rows::number(row, 1)? })
            });
            Ok(CatalogResponse::Sum(sum.await?.pop().unwrap_or_default()))
        }
        CatalogQuery::ChatsOf(user, after) => {
            let (after, until_ms) = after.as_ref().map(|(id, until_ms)| (id, *until_ms)).unzip();
            let query = Query::new(CHATS_OF).number(user.cast_signed()).after(after);
            let query = page(query.unsigned(until_ms.unwrap_or(0)));
            let found = engine.select(&query, |row| Ok((id(row)?, rows::number(row, 2)?)));
            found.await.map(CatalogResponse::Chats)
        }
        CatalogQuery::Broadcast(id) => spans(Query::new(BROADCAST).id(id)).await,
        CatalogQuery::Unrecorded(ends) => {
            spans(page(Query::new(UNRECORDED).unsigned(ends.start).unsigned(ends.end))).await
        }
    }
}

/// The statements of a change.
pub(crate) fn change(change: &CatalogChange) -> Vec<Query> {
    let of_user = |sql, user: &u64, id, until_ms: &u64| {
        Query::new(sql).number(user.cast_signed()).id(id).unsigned(*until_ms)
    };
    vec![match change {
        CatalogChange::Put(row) => write(PUT, &row.id, &row.media, &row.labels, &row.room),
        CatalogChange::Progress(id, media) => {
            let room = RoomColumns { class: Name::clip(id.room.app()), ..RoomColumns::default() };
            write(PROGRESS, id, media, &LabelColumns::default(), &room)
        }
        CatalogChange::Schedule(id, due_ms) => Query::new(SCHEDULE).unsigned(*due_ms).id(id),
        CatalogChange::Room(room, RoomColumns { class, visibility }) => Query::new(SET_ROOM)
            .text(class.as_str())
            .text(visibility.as_str())
            .text(room.as_str())
            .number(PRUNE_BATCH),
        CatalogChange::Users(id, until_ms, users) => {
            return users.iter().map(|user| of_user(ADD_USER, user, id, until_ms)).collect();
        }
        CatalogChange::ForgetUser(user, id, until_ms) => of_user(FORGET_USER, user, id, until_ms),
        CatalogChange::RemoveUsers(id, until_ms) => {
            Query::new(REMOVE_USERS).id(id).unsigned(*until_ms).number(PRUNE_BATCH)
        }
        CatalogChange::Remove(id) => Query::new(REMOVE).id(id),
    }]
}

/// The statement of a list without its limit; none if the cursor is past the filter's room.
fn list(filter: &CatalogFilter, after: Option<&RecordingId>) -> Option<Query> {
    let [of_room, of_all] =
        LISTS[usize::from(filter.is_held) * 2 + usize::from(filter.is_incomplete)];
    let query = match (&filter.room, after) {
        (None, _) => Query::new(of_all).after(after),
        (Some(room), Some(after)) if after.room == *room => Query::new(of_room).id(after),
        (Some(room), Some(after)) if after.room > *room => return None,
        (Some(room), _) => Query::new(of_room).text(room.as_str()).number(i64::MIN),
    };
    let span = query.unsigned(filter.since_ms).unsigned(filter.until_ms.unwrap_or(u64::MAX));
    Some(span.text(filter.title.as_str()))
}

fn expired([of_class, of_room]: [&'static str; 2], which: &Expired) -> Query {
    match &which.room {
        Some(room) => Query::new(of_room).text(room.as_str()),
        None => Query::new(of_class).text(which.class.as_str()),
    }
    .unsigned(which.before_ms)
}

fn write(
    sql: &'static str,
    id: &RecordingId,
    media: &MediaColumns,
    labels: &LabelColumns,
    room: &RoomColumns,
) -> Query {
    let MediaColumns { start_ms, end_ms, bytes, is_incomplete, age_ms, due_ms, summary } = media;
    let numbers = [*start_ms, *end_ms, *bytes, (*is_incomplete).into(), *age_ms, *due_ms];
    let query = numbers.into_iter().fold(Query::new(sql).id(id), Query::unsigned);
    let texts = [
        labels.search.as_str(),
        labels.labels.as_str(),
        room.class.as_str(),
        room.visibility.as_str(),
    ];
    let query = query.text(summary.as_str()).number(labels.is_held.into());
    texts.into_iter().fold(query, Query::text).number(rows::unix_ms())
}

impl Query {
    fn id(self, id: &RecordingId) -> Self {
        self.text(id.room.as_str()).number(-signed(id.broadcast))
    }

    fn after(self, id: Option<&RecordingId>) -> Self {
        match id {
            Some(id) => self.id(id),
            None => self.text("").number(0),
        }
    }
}

fn id(row: &impl Columns) -> Result<RecordingId, BadRow> {
    let room = RoomId::parse(&rows::text(row, 0)?).map_err(|error| error.to_string())?;
    let newest = row.number(1).map_err(|error| error.to_string())?;
    Ok(RecordingId { room, broadcast: newest.unsigned_abs() })
}

fn span(row: &impl Columns) -> Result<BroadcastSpan, BadRow> {
    let number = |at| rows::number(row, at);
    Ok(BroadcastSpan {
        id: id(row)?,
        since_ms: number(2)?,
        until_ms: number(3)?,
        epoch: number(4)?,
    })
}

fn recording(row: &impl Columns) -> Result<CatalogRow, BadRow> {
    let number = |at| rows::number(row, at);
    let detail = |at| rows::text(row, at).map(|text| Detail::clip(&text));
    let name = |at| rows::text(row, at).map(|text| Name::clip(&text));
    Ok(CatalogRow {
        id: id(row)?,
        media: MediaColumns {
            start_ms: number(2)?,
            end_ms: number(3)?,
            bytes: number(4)?,
            is_incomplete: number(5)? > 0,
            age_ms: number(6)?,
            due_ms: number(7)?,
            summary: detail(8)?,
        },
        labels: LabelColumns { is_held: number(9)? > 0, search: detail(10)?, labels: detail(11)? },
        room: RoomColumns { class: name(12)?, visibility: name(13)? },
    })
}
