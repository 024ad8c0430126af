//! The tracker as an edge uses it, checked by the events that it emits.

#![expect(clippy::unwrap_used, reason = "a test may stop where it stands")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use audience::{Config, Tracker, Viewer, cmcd};
use base::{Protocol, Region, RoomId};
use parking_lot::Mutex;
use serde_json::Value;
use wire::events::{ClientKind, Event, EventKind, RoomCounts, StatsShare};

struct Edge {
    tracker: Arc<Tracker>,
    events: Arc<Mutex<Vec<Event>>>,
}

impl Edge {
    fn new(views: bool) -> Self {
        let events = Arc::new(Mutex::new(Vec::new()));
        let emitted = Arc::clone(&events);
        let config = Config {
            region: Region::new("eu").unwrap(),
            interval: Duration::from_secs(1),
            views,
            qoe: true,
            locator: None,
            emit: Box::new(move |event| emitted.lock().push(event)),
        };
        Self { tracker: Tracker::new(config, &prometheus::Registry::new()).unwrap(), events }
    }

    fn events(&self, kind: EventKind, room: &RoomId) -> Vec<Event> {
        let is_wanted = |event: &&Event| event.kind == kind && event.room.as_ref() == Some(room);
        self.events.lock().iter().filter(is_wanted).cloned().collect()
    }

    /// Protocol and watch time of the ended sessions, by user.
    fn views(&self, room: &RoomId) -> BTreeMap<String, (String, u64)> {
        let mut views = BTreeMap::new();
        for event in self.events(EventKind::VIEW, room) {
            let detail: Value = serde_json::from_str(event.detail.as_str()).unwrap();
            let protocol = detail["protocol"].as_str().unwrap().to_owned();
            let view = (protocol, detail["watched_ms"].as_u64().unwrap_or(0));
            assert_eq!(views.insert(event.user.into(), view), None, "one event per session");
        }
        views
    }

    fn sums(&self, room: &RoomId) -> RoomCounts {
        let mut sums = RoomCounts::default();
        for event in self.events(EventKind::STATS, room) {
            sums.add(serde_json::from_str::<StatsShare>(event.detail.as_str()).unwrap().counts);
        }
        sums
    }
}

fn room(name: &str) -> RoomId {
    RoomId::new("live", name).unwrap()
}

fn viewer(protocol: Protocol, user: &str) -> Viewer<'_> {
    let address = "203.0.113.7".parse().unwrap();
    Viewer { protocol, client: ClientKind::WEB, address, user: Some(user) }
}

/// Waits until the tracker's clock, which counts milliseconds and cannot be paused, has advanced.
fn pass_ms(ms: u64) {
    let until = Instant::now() + Duration::from_millis(ms);
    while Instant::now() < until {
        std::thread::yield_now();
    }
}

#[test]
fn watch_time_is_that_of_the_sessions() {
    let (edge, room, began) = (Edge::new(true), room("a"), Instant::now());
    let flv = edge.tracker.connect(&room, 1, viewer(Protocol::FLV, "ann"));
    let _rtmp = edge.tracker.connect(&room, 2, viewer(Protocol::RTMP, "bob"));
    edge.tracker.poll(&room, 3, viewer(Protocol::HLS, "cy"));
    pass_ms(5);
    drop(flv);
    let flv_at_most = began.elapsed().as_millis() as u64 + 1;
    pass_ms(5);
    edge.tracker.poll(&room, 3, viewer(Protocol::LLHLS, "cy"));
    let hls_at_most = began.elapsed().as_millis() as u64 + 1;
    pass_ms(5);
    edge.tracker.close();
    let rtmp_at_most = began.elapsed().as_millis() as u64 + 1;

    // The bounds are readings of the same clock around each call, so they hold on a machine of any speed.
    let views = edge.views(&room);
    for (user, protocol, bounds) in [
        ("ann", Protocol::FLV, 5..=flv_at_most),
        ("cy", Protocol::LLHLS, 10..=hls_at_most),
        ("bob", Protocol::RTMP, 15..=rtmp_at_most),
    ] {
        let (name, watched_ms) = &views[user];
        assert!(name == protocol.name() && bounds.contains(watched_ms), "{views:?}, {bounds:?}");
    }
    let sums = edge.sums(&room);
    assert_eq!((sums.joins, sums.leaves), (3, 3));
    assert_eq!(sums.watched_ms(), views.values().map(|(_, watched_ms)| watched_ms).sum::<u64>());
}

#[test]
fn probes_are_not_sessions() {
    let (edge, room) = (Edge::new(true), room("a"));
    let _flv = edge.tracker.connect(&room, 1, viewer(Protocol::FLV, "ann"));
    edge.tracker.poll(&room, 2, viewer(Protocol::HLS, "single poll"));
    for _ in 0..2 {
        edge.tracker.poll(&room, 1, viewer(Protocol::HLS, "poll of a stalled FLV player"));
        pass_ms(2);
    }
    edge.tracker.close();
    assert_eq!(Vec::from_iter(edge.views(&room).into_keys()), ["ann"]);
    assert_eq!(edge.sums(&room).joins, 1);
}

#[test]
fn concurrent_viewers_are_counted_once_in_their_room() {
    let (edge, rooms) = (Edge::new(true), [room("a"), room("b")]);
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let (edge, room) = (&edge, &rooms[usize::from(thread == 0)]);
            scope.spawn(move || {
                // The same key, as for the tabs of one browser.
                let connect = |n| {
                    edge.tracker.connect(room, 7, viewer(Protocol::FLV, &format!("{thread}-{n}")))
                };
                let _connections: Vec<_> = (0..50).map(connect).collect();
                edge.tracker.count_likes(room, 2);
                pass_ms(2);
            });
        }
    });
    edge.tracker.close();
    for (room, viewers, likes) in [(&rooms[0], 150, 6), (&rooms[1], 50, 2)] {
        let (views, sums) = (edge.views(room), edge.sums(room));
        assert_eq!(views.len() as u64, viewers);
        assert_eq!((sums.joins, sums.leaves, sums.likes), (viewers, viewers, likes));
        assert_eq!(
            sums.watched_ms(),
            views.values().map(|(_, watched_ms)| watched_ms).sum::<u64>()
        );
    }
}

#[test]
fn session_ended_by_shutdown_is_not_counted_again() {
    let (edge, room) = (Edge::new(true), room("a"));
    let connection = edge.tracker.connect(&room, 1, viewer(Protocol::FLV, "ann"));
    edge.tracker.close();
    drop(connection);
    edge.tracker.close();
    assert_eq!((edge.views(&room).len(), edge.sums(&room).leaves), (1, 1));
    assert!(
        !format!("{:?}", edge.events.lock()).contains("203.0.113.7"),
        "addresses are not stored"
    );
}

#[test]
fn sums_do_not_depend_on_view_events() {
    let (edge, room) = (Edge::new(false), room("a"));
    let _connection = edge.tracker.connect(&room, 1, viewer(Protocol::FLV, "ann"));
    pass_ms(2);
    edge.tracker.close();
    assert!(edge.views(&room).is_empty());
    assert!(edge.sums(&room).watched_ms() >= 2);
}

#[test]
fn repeated_player_report_counts_once() {
    let (edge, room) = (Edge::new(true), room("a"));
    for number in [1, 1, 2] {
        let body = format!("bs,bsd=(400 700),e=t,sid=\"s\",sn={number},v=2");
        edge.tracker.report(&room, &cmcd::parse(body.as_bytes()).unwrap());
    }
    edge.tracker.close();
    let sums = edge.sums(&room);
    assert_eq!((sums.stalls, sums.stalled_ms, sums.watched_ms()), (4, 2_200, 0));
}
