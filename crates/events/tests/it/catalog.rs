//! The catalog of recordings, which both stores keep alike.

use std::time::Duration;

use events::Store;
use wire::events::{
    CatalogChange, CatalogFilter, CatalogQuery, CatalogResponse, CatalogRow, CatalogSum, Detail,
    Expired, LabelColumns, MediaColumns, Name, RecordingId, Request, Response, RoomColumns,
};

use crate::contract::{metrics, node};
use crate::postgres;

#[tokio::test]
async fn sqlite_keeps_the_catalog() {
    let dir = tempfile::tempdir().unwrap();
    check(&Store::sqlite(&dir.path().join("events.db"), Duration::ZERO, metrics()).unwrap()).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_keeps_the_catalog() {
    let server = postgres::server();
    check(&server.store().await).await;
}

fn id(room: &str, broadcast: u64) -> RecordingId {
    RecordingId::new(&room.parse().unwrap(), broadcast)
}

/// It lasts from `broadcast` to 10 later, which is also its age.
fn row(id: RecordingId, title: &str, is_held: bool) -> CatalogRow {
    let (start_ms, end_ms) = (id.broadcast, id.broadcast + 10);
    CatalogRow {
        media: MediaColumns {
            start_ms,
            end_ms,
            bytes: 100,
            age_ms: end_ms,
            due_ms: end_ms,
            ..MediaColumns::default()
        },
        labels: LabelColumns { is_held, search: Detail::clip(title), ..LabelColumns::default() },
        room: RoomColumns { class: Name::clip(id.room.app()), ..RoomColumns::default() },
        id,
    }
}

async fn change(store: &Store, change: CatalogChange) -> Response {
    store.handle(&node(), Request::ChangeCatalog(change)).await.unwrap()
}

async fn read(store: &Store, query: CatalogQuery) -> CatalogResponse {
    match store.handle(&node(), Request::ReadCatalog(query)).await.unwrap() {
        Response::Catalog(response) => response,
        other => panic!("{other:?}"),
    }
}

/// The broadcasts of the recordings in a response.
async fn ids(store: &Store, query: CatalogQuery) -> Vec<u64> {
    match read(store, query).await {
        CatalogResponse::Rows(rows) => rows.into_iter().map(|row| row.id.broadcast).collect(),
        CatalogResponse::Ids(ids) => ids.into_iter().map(|id| id.broadcast).collect(),
        other => panic!("{other:?}"),
    }
}

async fn check(store: &Store) {
    let rows = [
        row(id("live/a", 100), "50% off", false),
        row(id("live/a", 200), "", true),
        row(id("shop/b", 300), "春", false),
    ];
    for row in &rows {
        change(store, CatalogChange::Put(Box::new(row.clone()))).await;
    }
    let all = CatalogFilter::default;
    for (filter, after, expected) in [
        (all(), None, &[200, 100, 300][..]),
        (all(), Some(id("live/a", 200)), &[100, 300]),
        (
            CatalogFilter { room: Some(id("live/a", 0).room), ..all() },
            Some(id("live/a", 150)),
            &[100],
        ),
        (CatalogFilter { since_ms: 205, until_ms: Some(300), ..all() }, None, &[200]),
        (CatalogFilter { is_held: true, ..all() }, None, &[200]),
        (CatalogFilter { is_incomplete: true, ..all() }, None, &[]),
        (CatalogFilter { title: Name::clip("%"), ..all() }, None, &[100]),
        (CatalogFilter { title: Name::clip("春"), ..all() }, None, &[300]),
    ] {
        assert_eq!(
            ids(store, CatalogQuery::List { filter: filter.clone(), after, limit: 9 }).await,
            expected,
            "{filter:?}"
        );
    }
    let media = MediaColumns { bytes: 150, ..rows[1].media.clone() };
    change(store, CatalogChange::Progress(rows[1].id.clone(), media.clone())).await;
    let found = read(store, CatalogQuery::Get(vec![rows[1].id.clone(), id("live/a", 1)])).await;
    assert_eq!(
        found,
        CatalogResponse::Rows(vec![CatalogRow { media, ..rows[1].clone() }]),
        "progress keeps the hold"
    );

    check_work(store, &rows).await;
}

async fn check_work(store: &Store, rows: &[CatalogRow]) {
    change(store, CatalogChange::Schedule(rows[0].id.clone(), 0)).await;
    assert_eq!(ids(store, CatalogQuery::Due(310)).await, [200, 300]);
    assert_eq!(ids(store, CatalogQuery::HeldAndPending(None)).await, [200]);
    assert_eq!(
        ids(store, CatalogQuery::WrittenBefore(u64::MAX, Some(rows[0].id.clone()))).await,
        [300]
    );
    let own = RoomColumns { class: Name::clip("=5"), ..RoomColumns::default() };
    assert_eq!(
        change(store, CatalogChange::Room(rows[2].id.room.clone(), own)).await,
        Response::Changed(1)
    );
    assert_eq!(
        read(store, CatalogQuery::Classes(Name::default())).await,
        CatalogResponse::Classes(vec!["=5".into(), "live".into()])
    );
    for room in [None, Some(rows[0].id.room.clone())] {
        let expired = Expired { room, class: Name::clip("live"), before_ms: 999 };
        assert_eq!(ids(store, CatalogQuery::Expired(expired.clone())).await, [100]);
        assert_eq!(
            read(store, CatalogQuery::Sum(Some(expired))).await,
            CatalogResponse::Sum(CatalogSum { count: 1, bytes: 100 })
        );
    }

    for until_ms in [5, 6, 7] {
        change(store, CatalogChange::Users(rows[0].id.clone(), until_ms, vec![1, u64::MAX])).await;
    }
    change(store, CatalogChange::RemoveUsers(rows[0].id.clone(), 5)).await;
    change(store, CatalogChange::ForgetUser(u64::MAX, rows[0].id.clone(), 7)).await;
    assert_eq!(
        read(store, CatalogQuery::ChatsOf(u64::MAX, None)).await,
        CatalogResponse::Chats(vec![(rows[0].id.clone(), 6)])
    );
    change(store, CatalogChange::Remove(rows[0].id.clone())).await;
    assert_eq!(
        read(store, CatalogQuery::Sum(None)).await,
        CatalogResponse::Sum(CatalogSum { count: 2, bytes: 250 })
    );
    for query in
        [CatalogQuery::Broadcast(rows[0].id.clone()), CatalogQuery::Unrecorded(0..u64::MAX)]
    {
        assert_eq!(read(store, query).await, CatalogResponse::Broadcasts(Vec::new()));
    }
}
