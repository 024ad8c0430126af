//! Watch time, locations and the reports of players, from the edge to the API.

use anyhow::{Result, ensure};
use auth::Role;
use serde_json::json;
use testkit::member::Member;
use testkit::player::Player;
use testkit::publisher::Publisher;
use testkit::{PATIENCE, eventually, flv, hls, http, tool};

use super::{cluster, get, items, mmdb, until};
use crate::chat::members::{ROOM, Token};

const STATS: &str = "/api/v1/rooms/live/c/stats";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn minutes_add_up_to_the_views() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = cluster(data.path(), "--edges=2").await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?;
    tokio::spawn(async move { publisher.send(4 * PATIENCE).await });
    let _flv = flv::Viewer::when_live(ready.http[0], "/live/c.flv").await?;
    let _rtmp = Player::connect(ready.rtmp, "live", "c").await?;
    let url = format!("ws://{}/live/c.flv", ready.http[1]);
    let _wsflv = tokio_websockets::ClientBuilder::new().uri(&url)?.connect().await?;
    let plain_poll = async || {
        http::request(ready.http[0], "GET", "/live/c/main.m3u8", &[("user-agent", "plain")]).await
    };
    let mut llhls = hls::Viewer::new(&ready.http[1..], ROOM);
    llhls.start().await?;
    plain_poll().await?;
    llhls.watch(|tally, _| tally.parts >= 10).await?;
    plain_poll().await?;
    let mut ann = Member::join(ready.http[1], ROOM, "ann's own secret", None).await?;
    ann.send(&json!({"t": "like", "n": 7})).await?;
    ann.say("1", "hello").await?;
    ann.ask(&json!({"t": "gift", "c": "2", "g": "rose", "n": 3})).await?;
    until(ready.admin, STATS, |stats| {
        json!(["joins", "likes", "messages", "gifts"].map(|name| &stats["totals"][name]))
            == json!([5, 7, 1, 3])
    })
    .await?;

    node.terminate().await?;
    let (node, ready) = cluster(data.path(), "").await?;
    let (stats, events) =
        (get(ready.admin, STATS).await?, get(ready.admin, "/api/v1/events").await?);
    let views = Vec::from_iter(items(&events["events"]).filter(|event| event["type"] == "view"));
    ensure!(views.len() == 5 && stats["totals"]["leaves"] == 5, "{stats} {views:?}");
    for view in views {
        let (protocol, ms) = (
            view["detail"]["protocol"].as_str().unwrap_or_default(),
            view["detail"]["watched_ms"].as_u64(),
        );
        let minutes = items(&stats["minutes"])
            .map(|minute| minute["watched_ms_by_protocol"][protocol].as_u64());
        ensure!(ms > Some(0) && ms == minutes.sum(), "{view} {stats}");
    }
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn location_is_stored_without_the_address() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (file, store) = (data.path().join("city.mmdb"), data.path().join("all.db"));
    let options = format!(
        "analytics.mmdb={} events.store=sqlite:{} http.trusted_proxies=127.0.0.0/8 auth.allow_guests=false",
        file.display(),
        store.display()
    );
    let nested =
        json!({"country": {"iso_code": "CN"}, "subdivisions": [{"names": {"en": "Hubei"}}]});
    std::fs::write(&file, mmdb::database(&json!({}), &nested))?;
    let (node, ready) = cluster(data.path(), &options).await?;
    let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?;
    tokio::spawn(async move { publisher.send(4 * PATIENCE).await });
    let watch = async |user: &str, country: &str, province: &str| {
        let path = format!("/live/c/main.m3u8?token={}", Token::new(Role::Member, user).signed());
        let place = json!({"country": country, "province": province, "joins": 1});
        eventually(province, async || {
            http::request(ready.http[0], "GET", &path, &[("x-forwarded-for", "203.0.113.77")])
                .await
                .ok()?;
            items(&get(ready.admin, STATS).await.ok()?["locations"])
                .any(|found| *found == place)
                .then_some(())
        })
        .await
    };
    std::fs::write(&file, "half a download")?;
    node.log().says(&["location database cannot be read"]).await?;
    watch("ann", "CN", "Hubei").await?;
    let flat = json!({"country": "Brazil", "country_code": "BR", "region": "São Paulo"});
    std::fs::write(&file, mmdb::database(&json!({}), &flat))?;
    node.log().says(&["location database reloaded"]).await?;
    watch("bob", "BR", "São Paulo").await?;
    node.terminate().await?;

    let (node, ready) = cluster(data.path(), &options).await?;
    let events = get(ready.admin, "/api/v1/events").await?;
    ensure!(
        items(&events["events"])
            .any(|view| view["user"] == "ann" && view["detail"]["province"] == "Hubei"),
        "{events}"
    );
    // Recent transactions are only in the write-ahead log.
    let log = std::fs::read(store.with_extension("db-wal")).unwrap_or_default();
    let stored = String::from_utf8_lossy(&[std::fs::read(store)?, log].concat()).into_owned();
    ensure!(stored.contains("Hubei"));
    ensure!(!stored.contains("203.0.113"));
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn player_reports_are_bounded_and_not_billed() -> Result<()> {
    let data = tempfile::tempdir()?;
    let options =
        "auth.allow_guests=false http.trusted_proxies=127.0.0.0/8 limits.qoe_per_address=1";
    let (node, ready) = cluster(data.path(), options).await?;
    let (edge, query) = (ready.http[0], format!("?token={}", Token::new(Role::Guest, "").signed()));
    let post = async |query: &str, from: &str, body: &str| {
        let headers = [("content-type", "application/cmcd"), ("x-forwarded-for", from)];
        anyhow::Ok(
            http::send(
                edge,
                "POST",
                &format!("/qoe/live/c{query}"),
                &headers,
                body.to_owned().into(),
            )
            .await?
            .status,
        )
    };
    let record = r#"bsd=(400 999999999),msd=800,org.tidewater-played="9000",org.tidewater-protocol="mine",sid="s",sn=0"#;
    ensure!(post(&query, "192.0.2.1", record).await? == 404);
    let mut publisher = Publisher::connect(ready.rtmp, "live", "c").await?;
    tokio::spawn(async move { publisher.send(4 * PATIENCE).await });
    let playlist = format!("/live/c.m3u8{query}");
    eventually("the stream", async || {
        http::get(edge, &playlist).await.ok().filter(|list| list.status == 200)
    })
    .await?;
    let long = format!("cid=\"{}\"", "x".repeat(8 << 10));
    for (query, host, body, status) in [
        ("", 2, record, 401),
        (&query, 3, "{}", 400),
        (&query, 4, &long, 400),
        (&query, 5, record, 204),
        (&query, 5, record, 429),
        (&query, 6, record, 204),
        (&query, 7, "e=ps,sf=h,sta=f", 204),
    ] {
        ensure!(post(query, &format!("192.0.2.{host}"), body).await? == status, "{host}: {status}");
    }
    let stats = until(ready.admin, STATS, |stats| stats["totals"]["qoe"]["errors"] == 1).await?;
    let sums = ["starts", "startup_ms", "played_ms", "stalled_ms"]
        .map(|name| &stats["totals"]["qoe"][name]);
    ensure!(sums == [1, 800, 9000, 120_400] && stats["totals"]["watched_ms"] == 0, "{stats}");
    let metrics = http::get(ready.admin, "/metrics").await?.text();
    let stalls = r#"tidewater_qoe_stall_seconds_count{protocol="other",region="default"} 2"#;
    ensure!(metrics.contains(stalls) && !metrics.contains("\"mine\""), "{metrics}");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn pages_report_and_show() -> Result<()> {
    browser("pages").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make analytics-audit"]
async fn audit_of_player_reports() -> Result<()> {
    browser("accuracy").await
}

async fn browser(scenario: &str) -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = cluster(data.path(), "--demo").await?;
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../web");
    let (edge, admin) = (format!("http://{}", ready.http[0]), format!("http://{}", ready.admin));
    let args = ["--prefix", web, "--silent", "run", "e2e:analytics", "--", scenario, &edge, &admin];
    println!("{}", tool::run("npm", &args, 20 * PATIENCE).await?.0);
    node.kill().await
}
