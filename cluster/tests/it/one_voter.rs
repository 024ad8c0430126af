//! One control node and its clients.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::{Error, NodeState, Refusal, Roles};

use crate::harness::{Node, Site, id, room, until, within};

async fn both(site: &Site) -> (Node, Node) {
    let o1 = site.alone("o1").await;
    let o2 = site.guest("o2", Roles::ORIGIN, &[&o1]).await;
    o1.registered().await;
    o2.registered().await;
    (o1, o2)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_clients_get_the_same_home() {
    let site = Site::new();
    let (o1, o2) = both(&site).await;
    let mut races = tokio::task::JoinSet::new();
    for i in 0..50 {
        for node in [&o1, &o2] {
            let (client, ingest) = (node.client.clone(), node.id.clone());
            races.spawn(async move { (i, client.claim(&room(&format!("r{i}")), &ingest).await) });
        }
    }
    let mut epochs = BTreeSet::new();
    let mut first: Vec<Option<cluster::Grant>> = vec![None; 50];
    while let Some(race) = races.join_next().await {
        let (i, grant) = race.unwrap();
        let grant = grant.unwrap();
        epochs.insert(grant.epoch);
        assert!([&o1, &o2].iter().any(|n| n.id == grant.home && n.addr == grant.home_addr));
        match &first[i] {
            None => first[i] = Some(grant),
            Some(other) => assert_eq!(*other, grant, "room {i}"),
        }
    }
    assert_eq!(epochs.len(), 50, "an epoch is never used twice");
    for grant in first.into_iter().flatten() {
        assert!(within(o2.client.confirm(&grant.room, grant.epoch)).await.unwrap());
    }
    let page = o2.client.rooms(None, 30).await.unwrap();
    let rest = o2.client.rooms(Some(&page[29].room), 30).await.unwrap();
    assert_eq!((page.len(), rest.len()), (30, 20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_reports_every_move_of_a_room() {
    let site = Site::new();
    let (o1, o2) = both(&site).await;
    let e1 = site.guest("e1", Roles::EDGE, &[&o1]).await;
    let room = room("demo");
    let mut watches = [o1.client.watch_room(&room), e1.client.watch_room(&room)];
    for watch in &mut watches {
        assert_eq!(within(watch.changed()).await.placement, None, "not placed yet");
    }
    let grant = o2.client.claim(&room, &o2.id).await.unwrap();
    assert_eq!(grant.home, o2.id);
    for watch in &mut watches {
        assert_eq!(within(watch.changed()).await.placement.as_ref(), Some(&grant));
    }
    let moved = o2.client.place(&room, Some(&o1.id)).await.unwrap();
    assert!(moved.epoch > grant.epoch);
    for watch in &mut watches {
        assert_eq!(within(watch.changed()).await.placement.as_ref(), Some(&moved));
    }
    let late = within(e1.client.watch_room(&room).changed()).await;
    assert_eq!(late.placement.as_ref(), Some(&moved), "a second watch knows at once");
    let stale = o2.client.release(&room, grant.epoch).await;
    let current = Some(moved.epoch);
    assert!(
        matches!(stale, Err(Error::Refused(Refusal::StaleEpoch { current: c })) if c == current)
    );
    o1.client.release_at(&room, moved.epoch, moved.msn_base + 500).await.unwrap();
    for watch in &mut watches {
        assert_eq!(within(watch.changed()).await.placement, None);
    }
    let again = o2.client.claim(&room, &o2.id).await.unwrap();
    assert!(again.epoch > moved.epoch && again.generation > moved.generation);
    assert!(again.msn_base >= moved.msn_base + 500);
    assert!(!o2.client.confirm(&room, moved.epoch).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_survive_a_control_node_restart() {
    let site = Site::new();
    let (o1, o2) = both(&site).await;
    let demo = room("demo");
    let grant = o2.client.claim(&demo, &o2.id).await.unwrap();
    let own = o1.client.claim(&room("own"), &o1.id).await.unwrap();
    let key = o2.client.create_key(&demo).await.unwrap();
    let mut watch = o2.client.watch_room(&demo);
    assert_eq!(within(watch.changed()).await.placement.as_ref(), Some(&grant));
    let addr = o1.addr.to_string();
    o1.stop().await;
    let bound = site.bind("o1", Roles::CONTROL.with(Roles::ORIGIN), &addr).await;
    let list = [(bound.id.clone(), bound.addr)];
    let o1 = site.start(bound, &list);
    o1.registered().await;
    assert_eq!(within(o2.client.claim(&demo, &o2.id)).await.unwrap(), grant);
    assert!(o2.client.check_key(&demo, &key.key).await.unwrap());
    // The restarted node has lost its memory: what it held, it holds under a new epoch.
    let renewed = within(o1.client.claim(&own.room, &o1.id)).await.unwrap();
    assert!(renewed.epoch > own.epoch && renewed.msn_base > own.msn_base);
    let moved = o2.client.place(&demo, Some(&o1.id)).await.unwrap();
    assert_eq!(within(watch.changed()).await.placement, Some(moved));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publish_key_is_valid_for_its_room_alone() {
    let site = Site::new();
    let (o1, o2) = both(&site).await;
    let (demo, other) = (room("demo"), room("other"));
    let key = o2.client.create_key(&demo).await.unwrap();
    assert!(o1.client.check_key(&demo, &key.key).await.unwrap());
    assert!(!o1.client.check_key(&other, &key.key).await.unwrap());
    assert!(!o1.client.check_key(&demo, "wrong").await.unwrap());
    let listed = o1.client.list_keys(Some(&demo), None, 10).await.unwrap();
    assert_eq!(listed.iter().map(|key| key.id).collect::<Vec<_>>(), [key.id]);
    assert!(o2.client.revoke_key(key.id).await.unwrap());
    assert!(!o2.client.revoke_key(key.id).await.unwrap());
    assert!(!o1.client.check_key(&demo, &key.key).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rooms_of_a_silent_node_are_moved() {
    let site = Site::new();
    let (o1, o2) = both(&site).await;
    let demo = room("demo");
    let grant = o2.client.claim(&demo, &o2.id).await.unwrap();
    let mut watch = o1.client.watch_room(&demo);
    assert_eq!(within(watch.changed()).await.placement.as_ref(), Some(&grant));
    let gone = o2.id.clone();
    o2.stop().await;
    let moved = within(watch.changed()).await.placement.unwrap();
    assert!(moved.home == o1.id && moved.epoch > grant.epoch);
    let mut nodes = o1.client.nodes();
    let is_down = |table: &Arc<cluster::NodeTable>| {
        table.get(&gone).is_some_and(|node| node.state == NodeState::Down)
    };
    within(nodes.wait_for(is_down)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_stays_removed() {
    let site = Site::new();
    let (o1, o2) = both(&site).await;
    o2.client.load().viewers.store(7, std::sync::atomic::Ordering::Relaxed);
    until("the load arrives", || async {
        let status = o1.client.status().await.unwrap();
        let row = status.nodes.into_iter().find(|row| row.info.spec.id == id("o2"))?;
        row.load.filter(|load| load.viewers == 7)
    })
    .await;
    let status = o2.client.status().await.unwrap();
    assert_eq!((status.leader, status.members.len()), (Some(id("o1")), 1));
    o1.client.remove_node(&o2.id).await.unwrap();
    let mut registration = o2.client.registration();
    within(registration.wait_for(|registration| registration.is_removed)).await.unwrap();
    let last = o1.client.remove_node(&o1.id).await;
    assert!(matches!(last, Err(Error::Refused(Refusal::Conflict(_)))), "{last:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_clock_shows_in_the_offsets() {
    let site = Site::new();
    let (o1, o2) = both(&site).await;
    let mut bound = site.bind("e1", Roles::EDGE, "127.0.0.1:0").await;
    bound.unix_ms = || cluster::unix_ms() + 60_000;
    let e1 = site.start(bound, &[(o1.id.clone(), o1.addr)]);
    let offsets_ms = until("all clocks are compared", || async {
        let offsets_ms = o2.client.clocks().await.unwrap();
        (offsets_ms.len() == 3).then_some(offsets_ms)
    })
    .await;
    let near = |node: &Node, ahead_ms: i64| (offsets_ms[&node.id] - ahead_ms).abs() < 5_000;
    assert!(near(&o1, 0) && near(&o2, 0) && near(&e1, 60_000), "{offsets_ms:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_times_out_without_a_control_node() {
    let site = Site::new();
    let o1 = site.alone("o1").await;
    let e1 = site.guest("e1", Roles::EDGE, &[&o1]).await;
    o1.stop().await;
    let error = within(e1.client.locate(&room("demo"))).await.unwrap_err();
    assert!(matches!(error, Error::TimedOut { .. }) && error.is_retryable(), "{error}");
}

/// The nodes of the harness register with the log format of the first release.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_without_records_have_none() {
    let site = Site::new();
    let (_o1, o2) = both(&site).await;
    within(o2.client.nodes().wait_for(|table| table.get(&id("o1")).is_some())).await.unwrap();
    assert_eq!(o2.client.all_records(&room("a"), 0).await.unwrap(), []);
    let kind = wire::control::RecordKind::CHAT;
    let refused = o2.client.set_record(&room("a"), kind, "k", None, 1).await;
    assert!(matches!(refused, Err(Error::Refused(Refusal::Conflict(_)))), "{refused:?}");
}
