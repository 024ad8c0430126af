//! What the console, the studio and shared links need of the server, and a whole show in Chromium.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use auth::Role;
use serde_json::{Value, json};
use testkit::member::Member;
use testkit::process::Tidewater;
use testkit::{eventually, http, tool};

use crate::chat::members::{ROOM, SECRET, Token, closed};

const ADMIN_TOKEN: &str = "the operator's token, of some length";
const DEMO: &str = "/api/v1/rooms/live/demo";

async fn text_with(at: SocketAddr, path: &str, part: &str) -> Result<String> {
    eventually(&format!("{path} has {part}"), async || {
        http::get(at, path).await.ok().map(|it| it.text()).filter(|text| text.contains(part))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_api_shows_the_title_and_cover_of_a_private_room() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &["--demo"]).await?;
    let (edge, admin) = (ready.http[0], ready.admin);
    let title = json!({"action": "set", "key": "title", "value": "Tea \"<sale>\""});
    text_with(admin, DEMO, r#""state":"live""#).await?;
    eventually("the title is set", async || {
        let path = format!("{DEMO}/moderation");
        http::post(admin, &path, &title).await.ok().filter(|it| it.status == 204)
    })
    .await?;
    let tag = r#"property="og:title" content="Tea &quot;&lt;sale>&quot;""#;
    let page = text_with(edge, "/watch/live/demo", tag).await?;
    ensure!(page.contains(&format!("http://{edge}/live/demo/cover.jpg")), "{page}");
    let later = json!({"action": "set", "key": "title", "value": "Tomorrow"});
    http::post(admin, "/api/v1/rooms/live/later/moderation", &later).await?;
    text_with(edge, "/watch/live/later", r#""og:title" content="Tomorrow""#).await?;
    let browser = [("upgrade-insecure-requests", "1")];
    let page = http::request(edge, "GET", "/watch/live/demo", &browser).await?.text();
    ensure!(!page.contains("og:"), "{page}");

    http::put(admin, "/api/v1/visibility", &json!({"room": "live/*", "public": false})).await?;
    let page = text_with(edge, "/watch/live/demo", r#""og:title" content="Tidewater""#).await?;
    ensure!(page == http::get(edge, "/watch/live/none").await?.text(), "{page}");
    ensure!(page == http::get(edge, "/watch/live/later").await?.text(), "{page}");
    text_with(admin, "/api/v1/rooms", r#""title":"Tea \"<sale>\"""#).await?;
    let cover = eventually("the cover is served", async || {
        http::get(admin, &format!("{DEMO}/cover")).await.ok().filter(|it| it.status == 200)
    });
    ensure!(cover.await?.body.starts_with(&[0xff, 0xd8]), "a JPEG");
    ensure!(http::get(admin, "/api/v1/rooms/live/none/cover").await?.status == 404, "no room");
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_and_findings_follow_the_clusters_settings() -> Result<()> {
    let data = tempfile::tempdir()?;
    let (node, ready) = Tidewater::dev(data.path(), &[]).await?;
    let (edge, admin) = (ready.http[0], ready.admin);
    text_with(admin, "/api/v1/cluster/findings", "no backup of the control plane").await?;
    text_with(edge, "/assets/site.json", r#""open_gifts":true"#).await?;
    let settings = json!({"settings": {"room.open_gifts": "false", "auth.publish": "key"}});
    let changed = http::put(admin, "/api/v1/cluster/config", &settings).await?;
    ensure!(changed.status == 200, "{}", changed.text());
    text_with(edge, "/assets/site.json", r#""open_gifts":false"#).await?;
    let list = http::request(edge, "GET", "/", &[("accept", "application/json")]).await?.text();
    ensure!(list.contains(r#""open_publishing":false"#), "{list}");
    node.kill().await
}

async fn change_poll(member: &mut Member, change: &str, options: &[&str]) -> Result<Value> {
    let c = format!("{:x}", rand::random::<u64>());
    member.ask(&json!({"t": "mod", "c": c, "a": "poll", "v": change, "ids": options})).await
}

async fn vote(member: &mut Member, option: &str) -> Result<Value> {
    member.ask(&json!({"t": "count", "c": option, "k": "host.poll", "opt": option})).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_host_runs_its_poll() -> Result<()> {
    let (_data, node, ready) = closed(&[]).await?;
    let join = async |role, user| {
        Member::with_token(ready.http[0], ROOM, &Token::new(role, user).signed()).await
    };
    let (mut host, mut moderator) = (join(Role::Host, "h").await?, join(Role::Mod, "m").await?);
    let mut ann = join(Role::Member, "ann").await?;
    let outcome = |it: Value| it.get("code").unwrap_or(&it["t"]).clone();
    assert_eq!(outcome(change_poll(&mut ann, "open", &["a", "b"]).await?), "unauthorised");
    assert_eq!(outcome(change_poll(&mut moderator, "open", &["a", "b"]).await?), "forbidden");
    assert_eq!(outcome(change_poll(&mut host, "open", &["a"]).await?), "bad_request");
    assert_eq!(outcome(change_poll(&mut host, "open", &["a", "b"]).await?), "ok");
    assert_eq!(vote(&mut ann, "b").await?["v"], 1);
    assert_eq!(outcome(change_poll(&mut host, "close", &[]).await?), "ok");
    assert_eq!(outcome(vote(&mut moderator, "a").await?), "unauthorised");
    assert_eq!(outcome(change_poll(&mut host, "remove", &[]).await?), "ok");
    assert_eq!(outcome(change_poll(&mut host, "open", &["c", "d"]).await?), "ok");
    assert_eq!(vote(&mut ann, "c").await?["v"], 1, "a new poll has new voters");
    node.kill().await
}

/// Runs a scenario of `web/e2e/show.ts` against a closed cluster, as in production.
async fn in_browser(scenario: &str, more: &[&str]) -> Result<()> {
    let data = tempfile::tempdir()?;
    let checkout = format!("http://{}:3000/pay", testkit::addr::fresh());
    let settings = [
        &format!("--set=admin.token={ADMIN_TOKEN}"),
        &format!("--set=auth.token_secret={SECRET}"),
        &format!("--set=pages.checkout={checkout}"),
        "--set=auth.publish=key",
        "--set=auth.allow_guests=false",
        "--set=room.open_gifts=false",
        "--set=record.min_free=1MiB",
        "--set=thumbnails.interval=1s",
        "--set=analytics.interval=1s",
    ];
    let (node, ready) = Tidewater::dev(data.path(), &[&settings, more].concat()).await?;
    let web = concat!(env!("CARGO_MANIFEST_DIR"), "/../web");
    let admin = format!("http://{}", ready.admin);
    let arguments =
        ["--prefix", web, "run", "e2e:show", "--", scenario, &admin, ADMIN_TOKEN, &checkout];
    tool::run("npm", &arguments, Duration::from_secs(230)).await.context(scenario.to_owned())?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn whole_show_runs_in_the_browser() -> Result<()> {
    in_browser("show", &["--set=record.store=file", "--set=admin.require_token=true"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium"]
async fn console_manages_access_and_survives_failures() -> Result<()> {
    let settings = ["record.store=off", "admin.require_token=true", "forward.allow_private=true"];
    in_browser("console", &settings.map(|setting| ["--set", setting]).concat()).await
}
