//! Rooms over long, lossy and narrow links, in virtual time. `SEED` selects other random losses.

#![expect(clippy::unwrap_used, reason = "a test ends where an expectation fails")]

mod pair;
mod room;

use std::sync::atomic::Ordering;
use std::time::Duration;

use netlab::Conditions;
use tokio::time::{Instant, sleep, timeout};
use wire::StreamKind;

use pair::{Arrivals, Pair, Watched, kbit, p99};
use room::Room;

const ROOM_KBIT: u64 = 2000;
const FULL_HD_KBIT: u64 = 4500;

fn seed() -> u64 {
    std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap())
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A link whose queue holds one round trip.
fn link(rtt_ms: u64, mbit: f64) -> Conditions {
    Conditions { queue: ms(rtt_ms.max(20)), ..Conditions::round_trip_ms(rtt_ms).mbit(mbit) }
}

/// Starts rooms whose key frames coincide. Each has more viewers than the one before, so age does not explain rank.
fn watch_rooms(pair: &Pair, rooms: u64) -> Vec<Watched> {
    (1..=rooms).map(|viewers| pair.watch(&Room::start(ROOM_KBIT), viewers * viewers)).collect()
}

fn frames(rooms: &[Watched]) -> impl Iterator<Item = &Arrivals> {
    rooms.iter().map(|room| &room.frames)
}

/// Lets `seconds` pass, and returns when they began.
async fn measure(seconds: u64) -> Instant {
    let since = Instant::now();
    sleep(Duration::from_secs(seconds)).await;
    since
}

async fn delivers(link: Conditions, rooms: u64, p99_limit: Duration) {
    let pair = Pair::connect(link, seed()).await;
    let watched = watch_rooms(&pair, rooms);
    measure(5).await;
    let since = measure(20).await;
    let share = kbit(frames(&watched), since) / (rooms * ROOM_KBIT) as f64;
    let late = p99(frames(&watched), since);
    println!("{link:?}, {rooms} rooms: {share:.3} delivered, p99 {late:?}");
    assert!(share >= 0.98 && late <= p99_limit);
    for room in &watched {
        let (listed, announced) = (room.feed.manifest().head(), room.feed.announced().head());
        assert!(listed.msn.0 + 1 >= announced.msn.0, "the playlist is at {listed:?}");
        assert_eq!(room.feed.counters().published_incomplete, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn random_loss_costs_retransmissions_only() {
    delivers(Conditions { loss: 0.001, ..link(30, 1000.0) }, 10, ms(80)).await;
}

#[tokio::test(start_paused = true)]
async fn one_room_crosses_the_longest_lossy_link() {
    delivers(Conditions { loss: 0.02, ..link(250, 1000.0) }, 1, ms(850)).await;
}

#[tokio::test(start_paused = true)]
async fn many_rooms_cross_a_lossy_link_with_jitter() {
    delivers(Conditions { loss: 0.02, jitter: ms(20), ..link(250, 1000.0) }, 20, ms(900)).await;
}

#[tokio::test(start_paused = true)]
async fn loss_in_bursts_is_not_congestion() {
    delivers(Conditions { loss: 0.02, burst: ms(100), ..link(80, 1000.0) }, 10, ms(350)).await;
}

#[tokio::test(start_paused = true)]
async fn reordering_is_not_congestion() {
    delivers(Conditions { reordered: 0.1, ..link(10, 1000.0) }, 10, ms(50)).await;
    delivers(Conditions { reordered: 0.1, ..link(40, 1000.0) }, 20, ms(90)).await;
}

/// 20 rooms on a link that falls to `share` of what they need, `onset_ms` after their key frames, and recovers.
async fn degrades(rtt_ms: u64, share: f64, queue_ms: u64, onset_ms: u64) {
    let pair =
        Pair::connect(Conditions { queue: ms(queue_ms), ..link(rtt_ms, 200.0) }, seed()).await;
    let (watched, chat) = (watch_rooms(&pair, 20), pair.chat().await);
    sleep(ms(4000 + onset_ms)).await;
    let capacity_kbit = share * (20 * ROOM_KBIT) as f64;
    pair.change(|link| link.mbit(capacity_kbit / 1000.0));
    measure(8).await;
    let since = measure(30).await;
    let used = kbit(frames(&watched), since) / capacity_kbit;
    let (late, chat_late) = (p99(frames(&watched), since), p99([&chat], since));
    let top = frames(&watched[20 - (share * 10.0) as usize..]);
    let pause = top.map(|frames| frames.longest_pause(since)).max().unwrap();
    let shares: Vec<_> = frames(&watched).map(|one| (kbit([one], since) / 20.0) as u32).collect();
    println!(
        "{used:.3} of the capacity, p99 {late:?}, chat {chat_late:?}, pause {pause:?}, {shares:?}"
    );

    pair.change(|link| link.mbit(200.0));
    let returned = measure(8).await;
    let resumed = frames(&watched).map(|frames| frames.first_after(returned)).max().unwrap();
    println!("all rooms play after {resumed:?}");
    // Headers take 4 % of the link, for TCP too.
    assert!(used >= 0.9 * 0.96 && late <= ms(2000) && chat_late <= ms(rtt_ms + 500));
    assert!(pause <= ms(500), "the most-watched rooms have stalled");
    assert!(
        shares.iter().filter(|share| (5..95).contains(*share)).count() <= 2,
        "rooms are served in part"
    );
    assert!(resumed <= ms(5000));
    let since = measure(4).await;
    assert!(kbit(frames(&watched), since) >= 0.98 * (20 * ROOM_KBIT) as f64);
    assert!(
        watched.iter().all(|room| room.feed.manifest().head().msn.0 >= 26),
        "playlists are live"
    );
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn half_the_capacity_with_a_deep_queue() {
    degrades(150, 0.5, 1000, 0).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn half_the_capacity_with_a_shallow_queue() {
    for onset_ms in (0..2000).step_by(400) {
        degrades(150, 0.5, 20, onset_ms).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn most_of_the_capacity_with_a_deep_queue() {
    degrades(40, 0.8, 1000, 0).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn most_of_the_capacity_with_a_shallow_queue() {
    degrades(40, 0.8, 20, 0).await;
}

/// Each path holds less than 32 KiB with its queue. At this rate, what quinn has in advance alone takes 0.2 s.
#[tokio::test(start_paused = true)]
async fn slow_link_keeps_the_most_watched_room_playing() {
    for (rtt_ms, queue_ms) in [(2, 150), (20, 20), (80, 80)] {
        let link = Conditions { queue: ms(queue_ms), ..link(rtt_ms, 100.0) };
        let pair = Pair::connect(link, seed()).await;
        let watched: Vec<_> = (1..=8).map(|n| pair.watch(&Room::start(280), n * n)).collect();
        measure(4).await;
        pair.change(|link| link.mbit(1.2));
        measure(6).await;
        let pause = watched[7].frames.longest_pause(measure(15).await);
        println!("{rtt_ms} ms, queue of {queue_ms} ms: paused for {pause:?}");
        assert!(pause <= ms(800));
    }
}

#[tokio::test(start_paused = true)]
async fn released_edge_recovers_without_being_notified() {
    let pair = Pair::connect_version(link(40, 5.0), seed(), 3).await;
    let watched = watch_rooms(&pair, 4);
    measure(6).await;
    let since = measure(10).await;
    assert!(watched[3].frames.longest_pause(since) <= ms(500));
    pair.change(|link| link.mbit(100.0));
    measure(12).await;
    let since = measure(4).await;
    assert!(kbit(frames(&watched), since) >= 0.98 * (4 * ROOM_KBIT) as f64);
    assert!(watched.iter().all(|room| room.feed.manifest().head().msn.0 >= 15));
}

async fn shares_with_cubic(rtt_ms: u64, queue_ms: u64, least: f64) {
    let pair =
        Pair::connect(Conditions { queue: ms(queue_ms), ..link(rtt_ms, 20.0) }, seed()).await;
    let (watched, received) = (watch_rooms(&pair, 12), pair.compete());
    measure(20).await;
    received.store(0, Ordering::Relaxed);
    let since = measure(40).await;
    let cubic = received.load(Ordering::Relaxed) as f64 / 125.0 / 40.0 / 20_000.0;
    let rooms = kbit(frames(&watched), since) / 20_000.0;
    println!("{rtt_ms} ms, queue of {queue_ms} ms: rooms {rooms:.2}, CUBIC {cubic:.2}");
    assert!(rooms >= least && cubic >= least);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn cubic_keeps_its_share_of_a_queue_of_one_round_trip() {
    shares_with_cubic(40, 40, 0.25).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn cubic_is_not_starved_in_a_shallow_queue() {
    shares_with_cubic(80, 20, 0.125).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn cubic_leaves_a_share_of_a_deep_queue() {
    shares_with_cubic(80, 400, 0.25).await;
    shares_with_cubic(40, 1000, 0.25).await;
}

#[tokio::test(start_paused = true)]
async fn first_viewer_does_not_pause_another_room() {
    let pair = Pair::connect(link(150, 8.0), seed()).await;
    let (running, cold) = (pair.watch(&Room::start(4000), 1), Room::start(ROOM_KBIT));
    sleep(ms(41_500)).await;
    let newcomer = pair.watch(&cold, 100);
    let since = measure(15).await;
    let (first, pause) = (newcomer.frames.first_after(since), running.frames.longest_pause(since));
    println!("first frame after {first:?}; the other room paused for {pause:?}");
    assert!(first <= ms(1000) && pause <= ms(500));
    assert!(kbit([&newcomer.frames], since) >= ROOM_KBIT as f64);
}

/// Running rooms get their first viewers at once, as at a new edge, over a connection that has carried nothing.
async fn start_together(link: Conditions, count: u64, first_limit: Duration) {
    let pair = Pair::connect(link, seed()).await;
    let mut rooms = Vec::new();
    for _ in 0..count {
        rooms.push(Room::start(ROOM_KBIT));
        sleep(ms(2000 / count)).await;
    }
    let since = measure(4).await + ms(4000);
    let watched: Vec<_> = rooms.iter().map(|room| pair.watch(room, 1)).collect();
    while since.elapsed() < ms(10_000) {
        sleep(ms(50)).await;
        assert!(!watched.iter().any(|room| room.feed.is_starved()), "at {:?}", since.elapsed());
    }
    let first = frames(&watched).map(|frames| frames.first_after(since)).max().unwrap();
    let pauses = frames(&watched).map(|it| it.longest_pause(since + it.first_after(since)));
    let pause = pauses.max().unwrap();
    println!("all rooms play after {first:?}, and then pause for up to {pause:?}");
    assert!(first <= first_limit && pause <= ms(1000));
}

#[tokio::test(start_paused = true)]
async fn rooms_that_start_together_need_little_spare_capacity() {
    start_together(Conditions { loss: 0.01, ..link(150, 50.0) }, 20, ms(1500)).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn many_rooms_start_together_on_the_longest_lossy_link() {
    start_together(Conditions { loss: 0.02, ..link(250, 150.0) }, 50, ms(3000)).await;
}

#[tokio::test(start_paused = true)]
async fn nat_rebinding_costs_under_a_second() {
    let pair = Pair::connect(link(150, 100.0), seed()).await;
    let watched = watch_rooms(&pair, 3);
    // While the path loses everything, the edge has nothing left to acknowledge and falls silent.
    measure(5).await;
    pair.change(|link| link.loss(1.0));
    sleep(ms(100)).await;
    pair.rebind();
    pair.change(|link| link.loss(0.0));
    let since = measure(6).await;
    let pause = frames(&watched).map(|frames| frames.longest_pause(since)).max().unwrap();
    println!("paused for {pause:?}");
    assert!(pause < ms(1000) && kbit(frames(&watched), since) >= 0.99 * (3 * ROOM_KBIT) as f64);
}

#[tokio::test(start_paused = true)]
async fn media_returns_after_an_outage() {
    let pair = Pair::connect(link(80, 100.0), seed()).await;
    let watched = watch_rooms(&pair, 5);
    for seconds in [1, 3, 5] {
        measure(8).await;
        pair.change(|link| link.loss(1.0));
        measure(seconds).await;
        pair.change(|link| link.loss(0.0));
        let since = measure(4).await;
        let first = frames(&watched).map(|frames| frames.first_after(since)).max().unwrap();
        println!("media {first:?} after an outage of {seconds} s");
        assert!(first <= ms(3000));
    }
}

/// Two 1080p rooms on a lossy link with 40 % to spare, whose subscriptions are lost for `seconds`. Returns them and the
/// time of the loss, as soon as they are requested again.
async fn lose_subscriptions(seconds: u64) -> (Pair, [Watched; 2], Instant) {
    let pair = Pair::connect(link(150, 13.0).loss(0.01), seed()).await;
    let mut watched = [4, 1].map(|viewers| pair.watch(&Room::start(FULL_HD_KBIT), viewers));
    sleep(ms(10_500)).await;
    watched.iter().for_each(Watched::unsubscribe);
    let lost_at = measure(seconds).await;
    watched.iter_mut().for_each(|room| pair.resubscribe(room));
    (pair, watched, lost_at)
}

#[tokio::test(start_paused = true)]
async fn viewers_and_playlists_skip_a_long_outage() {
    let (_pair, watched, _) = lose_subscriptions(11).await;
    measure(2).await;
    for room in &watched {
        let (listed, announced) = (room.feed.manifest().head(), room.feed.announced().head());
        assert!(listed.msn.0 + 1 >= announced.msn.0, "the playlist is at {listed:?}");
    }
    let share = kbit(frames(&watched), measure(6).await) / (2 * FULL_HD_KBIT) as f64;
    assert!(share >= 0.95, "{share:.2} of the media plays");
}

#[tokio::test(start_paused = true)]
async fn viewers_miss_no_frame_of_a_short_outage() {
    let (_pair, watched, lost_at) = lose_subscriptions(8).await;
    measure(42).await;
    let share = kbit(frames(&watched), lost_at) / (2 * FULL_HD_KBIT) as f64;
    assert!(share >= 0.98, "{share:.2} of the media plays");
}

#[tokio::test(start_paused = true)]
async fn playlist_advances_while_a_short_outage_is_made_up() {
    let (_pair, [top, _other], _) = lose_subscriptions(7).await;
    let (mut published, mut pause) = (top.feed.published(), Duration::ZERO);
    let (since, mut grown_at) = (Instant::now(), Instant::now());
    let mut head = top.feed.manifest().head();
    while since.elapsed() < ms(15_000) {
        timeout(ms(15_000), published.changed()).await.unwrap().unwrap();
        let before = std::mem::replace(&mut head, top.feed.manifest().head());
        if before != head {
            pause = pause.max(std::mem::replace(&mut grown_at, Instant::now()).elapsed());
        }
    }
    pause = pause.max(grown_at.elapsed());
    println!("the playlist stood for up to {pause:?}");
    assert!(pause <= ms(1000));
    assert_eq!(top.feed.counters().published_incomplete, 0);
}

#[tokio::test(start_paused = true)]
async fn link_carries_twenty_thousand_rooms() {
    let pair = Pair::connect(link(80, 1000.0), seed()).await;
    let mut open = Vec::new();
    for _ in 0..20_000 {
        open.push(pair.peer.open_bi(StreamKind::RoomEvents).await.unwrap());
    }
    let (sender, receiver) = open.last_mut().unwrap();
    sender.write_message(&7_u8).await.unwrap();
    assert_eq!(receiver.read_response::<u8>(64, ms(1000)).await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn idle_link_keeps_its_window_for_the_first_viewer() {
    let pair = Pair::connect(link(150, 100.0), seed()).await;
    let room = Room::start(6000);
    // Requests as sparse as heartbeats: the edge delays its acknowledgement of each response.
    let (mut sender, mut receiver) = pair.peer.open_bi(StreamKind::RoomEvents).await.unwrap();
    for _ in 0..160 {
        sender.write_message(&7_u8).await.unwrap();
        assert_eq!(receiver.read_response::<u8>(64, ms(1000)).await, Ok(7));
        sleep(ms(100)).await;
    }
    let viewer = pair.watch(&room, 1);
    let first = viewer.frames.first_after(measure(3).await);
    println!("first frame after {first:?}");
    assert!(first <= ms(400));
}

/// As when a process is paused and then cut off: late acknowledgements are the last that the connection sees.
#[tokio::test(start_paused = true)]
async fn pause_does_not_lengthen_time_limits() {
    let pair = Pair::connect(link(150, 100.0), seed()).await;
    let _chat = pair.chat().await;
    let _watched = watch_rooms(&pair, 1);
    measure(3).await;
    pair.change(|link| Conditions { delay: ms(1000), ..link });
    sleep(ms(2300)).await;
    pair.change(|_| Conditions::CUT);
    sleep(ms(1500)).await;
    let rtt = Duration::from_micros(pair.peer.stats().rtt_us.into());
    assert!(rtt < ms(350) && pair.peer.patience(Duration::ZERO) < ms(1400), "{rtt:?}");
}
