//! Tokens that limit a user's concurrent sessions, or end playback when they expire.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use testkit::player::Player;
use testkit::process::Tidewater;
use testkit::{eventually, http};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::{ends, last_segment, publish, responds, token};
use crate::chat::members::{SECRET, closed};
use crate::cluster::quorum::{status, votes};
use crate::fixtures::places::{Place, lay_out};
use crate::fixtures::wan;

const POLL_EVERY: Duration = Duration::from_millis(500);

/// A request from the address 203.0.113.`host`.
async fn open(edge: SocketAddr, host: u8, path: &str) -> Result<(u16, TcpStream)> {
    http::open(
        edge,
        &format!("GET {path}"),
        &[("x-forwarded-for", &format!("203.0.113.{host}"))],
        "",
    )
    .await
}

async fn until(edge: SocketAddr, host: u8, path: &str, status: u16) -> Result<TcpStream> {
    let look = async || open(edge, host, path).await.ok().filter(|(found, _)| *found == status);
    Ok(eventually(&format!("{status} for host {host}"), look).await?.1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn player_is_known_by_its_id_and_not_by_its_address() -> Result<()> {
    let (data, secret) = (tempfile::tempdir()?, format!("auth.token_secret={SECRET}"));
    let settings = ["--set", &secret, "--set", "http.trusted_proxies=127.0.0.0/8"];
    let (_node, ready) = Tidewater::dev(data.path(), &settings).await?;
    let (admin, edge) = (ready.admin, ready.http[0]);
    super::set_visibility(admin, "paid/*", false).await?;
    publish(ready.rtmp, "paid", "c").await?;
    publish(ready.rtmp, "live", "c").await?;
    responds(edge, "/paid/c.m3u8", 401).await?;

    let ann = token(admin, "ann", json!({"max_sessions": 1})).await?;
    let flv = |player: &str| format!("/paid/c.flv?token={ann}&tw_player={player}");
    let at_home = until(edge, 1, &flv("phone"), 200).await?;
    ensure!(open(edge, 2, &flv("other")).await?.0 == 403);
    let (status, _outdoors) = open(edge, 2, &flv("phone")).await?;
    ensure!(status == 200, "a new address needs no spare session");
    ends(at_home).await?;

    until(edge, 3, "/live/c/main.m3u8?tw_player=0", 200).await?;
    eventually("every guest behind the address is counted", async || {
        for player in 0..30 {
            open(edge, 3, &format!("/live/c/main.m3u8?tw_player={player}")).await.ok()?;
        }
        let room = http::get(admin, "/api/v1/rooms/live/c").await.ok()?;
        (serde_json::from_slice::<Value>(&room.body).ok()?["viewers"] == 30).then_some(())
    })
    .await?;
    for _ in 0..500 {
        ensure!(open(edge, 3, "/route/live/c").await?.0 != 429);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn limit_holds_across_edges_and_failovers() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    for place in &places {
        place.set("auth", &format!("token_secret = \"{SECRET}\""))?;
        place.set("http", "trusted_proxies = [\"127.0.0.0/8\"]")?;
    }
    let [o1, o2, o3, e1, e2] = &places;
    let (first, second, third) = tokio::try_join!(o1.start(), o2.start(), o3.start())?;
    let edges = tokio::try_join!(e1.start(), e2.start())?;
    let (admin, a, b) = (o1.at(8081), e1.at(8080), e2.at(8080));
    super::set_visibility(admin, "paid/*", false).await?;
    publish(o1.at(1935), "paid", "c").await?;
    crate::fixtures::crowd::settle_at(o1, "paid/c").await?;
    responds(b, "/paid/c.m3u8", 401).await?;
    responds(a, "/paid/c.m3u8", 401).await?;

    let ann = token(admin, "ann", json!({"max_sessions": 2})).await?;
    let (flv, playlist) =
        (format!("/paid/c.flv?token={ann}"), format!("/paid/c/main.m3u8?token={ann}"));
    let older = until(a, 1, &flv, 200).await?;
    let list =
        http::request(b, "GET", &playlist, &[("x-forwarded-for", "203.0.113.2")]).await?.text();
    let segment = format!("/paid/c/{}", last_segment(&list)?);
    for edge in [a, b] {
        ensure!(open(edge, 2, &segment).await?.0 == 200, "one player at two edges is one session");
        for path in [&flv, &playlist, &segment] {
            ensure!(open(edge, 3, path).await?.0 == 403, "{path}");
        }
    }
    let (status, newer) = open(b, 1, &flv).await?;
    ensure!(status == 200, "a reconnect needs no spare session");
    ends(older).await?;
    drop(newer);
    until(a, 3, &flv, 200).await?;

    // Enough users for each control node to have some.
    let mut users = Vec::new();
    for user in 0..12 {
        let token = token(admin, &format!("u{user}"), json!({"max_sessions": 1})).await?;
        let flv = format!("/paid/c.flv?token={token}");
        let stream = until(a, 1, &flv, 200).await?;
        users.push((flv, tokio::spawn(ends_never(stream))));
    }
    let mut newcomers = Vec::new();
    for user in 0..12 {
        let token = token(admin, &format!("v{user}"), json!({"max_sessions": 1})).await?;
        newcomers.push(format!("/paid/c.flv?token={token}"));
    }
    second.signal("STOP").await?;
    // They ask the node before it is declared down, which periodic reports may not.
    try_join_all(newcomers.iter().map(|flv| until(a, 1, flv, 200))).await?;
    edges.0.log().says(&["session registry unavailable"]).await?;
    third.kill().await?;
    // Without a leader, too. A probe that wins the race for the new registry leaves again at once.
    for (flv, stream) in &users {
        let refused = async || open(b, 2, flv).await.ok().filter(|(status, _)| *status == 403);
        let is_limited = async || refused().await.map(drop).or(stream.is_finished().then_some(()));
        eventually("one of the two sessions is refused", is_limited).await?;
    }
    ensure!(users.iter().any(|(_, stream)| !stream.is_finished()));
    tokio::try_join!(first.kill(), second.kill(), edges.0.kill(), edges.1.kill()).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn running_players_keep_their_sessions_over_long_links() -> Result<()> {
    /// Enough for each control node to have several.
    const USERS: usize = 24;
    /// Polls after the failover: longer than a new session yields to a running one.
    const ROUNDS: usize = 16;
    let dir = tempfile::tempdir()?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1", "e2"]).await?;
    for place in &places {
        place.set("auth", &format!("token_secret = \"{SECRET}\""))?;
        place.set("http", "trusted_proxies = [\"127.0.0.0/8\"]")?;
    }
    let is_edge = |id: &str| id.starts_with('e');
    let _wan = wan::between(&places, |a, b| if is_edge(a) || is_edge(b) { 150 } else { 0 })?;
    let mut nodes = try_join_all(places.iter().map(Place::start)).await?;
    let [o1, _, _, e1, e2] = &places;
    let (admin, a, b) = (o1.at(8081), e1.at(8080), e2.at(8080));
    status(o1, "three voters", |status| votes(status, 3)).await?;
    publish(o1.at(1935), "paid", "c").await?;
    crate::fixtures::crowd::settle_at(o1, "paid/c").await?;
    let playlist = "/paid/c/main.m3u8";
    tokio::try_join!(responds(a, playlist, 200), responds(b, playlist, 200))?;
    let began = Instant::now();
    super::set_visibility(admin, "paid/*", false).await?;
    tokio::try_join!(responds(a, playlist, 401), responds(b, playlist, 401))?;
    println!("the room is private at both edges after {:.0?}", began.elapsed());

    let mut paths = Vec::new();
    for user in 0..USERS {
        let token = token(admin, &format!("u{user}"), json!({"max_sessions": 1})).await?;
        paths.push(format!("{playlist}?token={token}"));
    }
    let poll = async |edge, host| {
        let responses = try_join_all(paths.iter().map(|path| open(edge, host, path))).await?;
        anyhow::Ok(Vec::from_iter(responses.into_iter().map(|(status, _)| status)))
    };
    let began = Instant::now();
    ensure!(poll(a, 1).await? == [200; USERS]);
    println!("{USERS} sessions began in {:.0?}", began.elapsed());

    let pay = async {
        loop {
            let statuses = poll(a, 1).await?;
            ensure!(statuses == [200; USERS], "a running player was refused: {statuses:?}");
            sleep(POLL_EVERY).await;
        }
    };
    let share = async {
        let are_refused = async |host| poll(b, host).await.ok().filter(|it| *it == [403; USERS]);
        eventually("second players are refused", async || are_refused(2).await).await?;
        nodes.remove(2).kill().await?;
        // No refusal of these is cached, so they reach the next registry before the renewals do.
        for _ in 0..ROUNDS {
            poll(b, 3).await?;
            sleep(POLL_EVERY).await;
        }
        eventually("later players are refused", async || are_refused(3).await).await.map(drop)
    };
    tokio::select! {
        refused = pay => refused,
        done = share => done,
    }
}

async fn ends_never(mut stream: TcpStream) {
    let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn preview_ends_with_its_token() -> Result<()> {
    let (_data, node, ready) = closed(&[]).await?;
    let (admin, edge) = (ready.admin, ready.http[0]);
    publish(ready.rtmp, "paid", "c").await?;
    responds(edge, &format!("/paid/c.m3u8?token={}", token(admin, "ann", json!({})).await?), 200)
        .await?;
    let expires_unix_s = base::clock::unix_s() + 5;
    let preview =
        token(admin, "bob", json!({"expires_unix_s": expires_unix_s, "end_at_expiry": true}))
            .await?;
    let ordinary = token(admin, "cy", json!({"expires_unix_s": expires_unix_s})).await?;
    let (status, stream) = open(edge, 1, &format!("/paid/c.flv?token={preview}")).await?;
    let mut player = Player::connect(ready.rtmp, "paid", &format!("c?token={preview}")).await?;
    let mut other =
        testkit::flv::Viewer::connect(edge, &format!("/paid/c.flv?token={ordinary}")).await?;

    ends(stream).await?;
    ensure!(status == 200 && base::clock::unix_s() >= expires_unix_s, "it ended early");
    ensure!(player.watch(600).await.is_err(), "RTMP continues");
    ensure!(open(edge, 1, &format!("/paid/c/main.m3u8?token={preview}")).await?.0 == 401);
    ensure!(!other.watch(|seen| seen.video > 270).await?.ended, "without the claim it continues");
    node.kill().await
}
