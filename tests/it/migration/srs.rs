//! An imported configuration of SRS. The expected requests and responses are those of its source, version 7.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{addr, eventually, flv, http};

use super::backend::Backend;
use super::{decodes, dev_from};
use crate::fixtures::crowd::keep_pushing;
use crate::fixtures::realtime::offer;

struct Server {
    ip: Ipv4Addr,
    backend: Backend,
    _node: Tidewater,
    _folder: tempfile::TempDir,
}

impl Server {
    /// As SRS's sample back-end, each path refuses the events of the other.
    async fn start() -> Result<Self> {
        let (folder, ip) = (tempfile::tempdir()?, addr::fresh());
        let backend = Backend::start(move |request| {
            let has = |words| request.contains(words);
            let forward = json!({ "code": 0, "data": { "urls": [format!("rtmp://{ip}/copy/x")] } })
                .to_string();
            let (status, body) = match request.split(' ').nth(1) {
                _ if has("?secret=wrong") => ("401 Unauthorized", "0"),
                Some("/streams") if has("publish\"") => ("200 OK", "0"),
                Some("/sessions") if has("on_play") || has("on_stop") => {
                    ("200 OK", r#"{"code":0}"#)
                }
                Some("/forward") if has("\"stream\":\"forwarded\"") => ("200 OK", &*forward),
                Some("/forward") => ("200 OK", r#"{"code":0,"data":{"urls":[]}}"#),
                _ => ("200 OK", r#"{"code":100}"#),
            };
            (status.to_owned(), body.to_owned())
        });
        let backend = backend.await?;
        let at = backend.address;
        let text = format!(
            "listen {ip}:1935; http_server {{ enabled on; listen {ip}:8080; }}
            http_api {{ enabled on; listen {ip}:1985; }} rtc_server {{ enabled on; listen {ip}:8000; }}
            vhost __defaultVhost__ {{ hls {{ enabled on; }} http_remux {{ enabled on; }} rtc {{ enabled on; }}
                forward {{ enabled on; backend http://{at}/forward; }}
                http_hooks {{ enabled on; on_publish http://{at}/streams; on_unpublish http://{at}/streams;
                    on_play http://{at}/sessions; on_stop http://{at}/sessions; }} }}"
        );
        Ok(Self {
            ip,
            backend,
            _node: dev_from(folder.path(), &text, ip, &[]).await?,
            _folder: folder,
        })
    }

    fn at(&self, port: u16) -> SocketAddr {
        (self.ip, port).into()
    }

    async fn event(&self, words: &str) -> Result<Value> {
        let request = self.backend.receives(words, 1).await?;
        Ok(serde_json::from_str(request.splitn(3, ' ').last().unwrap_or_default())?)
    }

    /// The actions of publishers so far.
    fn actions(&self) -> Vec<&'static str> {
        let requests =
            self.backend.requests().into_iter().filter(|it| it.starts_with("POST /streams"));
        requests.map(|it| if it.contains("on_unpublish") { "end" } else { "start" }).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_event_of_a_live_stream_is_its_start() -> Result<()> {
    let srs = Server::start().await?;
    let connect = async |name| Publisher::connect(srs.at(1935), "live", name).await;
    let refusal = connect("a?secret=wrong").await.err().map(|error| error.to_string());
    ensure!(refusal.as_ref().is_some_and(|it| it.contains("Denied")), "{refusal:?}");
    let mut silent = connect("a?secret=1").await?;
    silent.send(Duration::from_millis(500)).await?;
    let mut again = connect("a?secret=1").await?;
    ensure!(
        srs.actions() == ["start", "start", "end", "start"],
        "a reconnect: {:?}",
        srs.actions()
    );
    again.send(Duration::from_millis(500)).await?;

    let other = keep_pushing(connect("a?secret=2").await?);
    ensure!(connect("a?secret=2").await.is_err(), "a second publisher is admitted");
    other.abort();
    srs.backend.receives("on_unpublish", 2).await?;
    let last = srs.backend.requests().pop().unwrap_or_default();
    ensure!(
        srs.actions()[4..] == ["start", "start", "end"] && last.contains("secret=2"),
        "{:?}",
        srs.actions()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_lists_streams_and_kicks_the_client_of_a_callback() -> Result<()> {
    let srs = Server::start().await?;
    let pushing = keep_pushing(Publisher::connect(srs.at(1935), "live", "<cam>&1?k=v").await?);
    let published = srs.event("on_publish").await?;
    let tc_url = published["tcUrl"].as_str().unwrap_or_default();
    ensure!(
        published["stream"] == "<cam>&1" && published["param"] == "?k=v" && !tc_url.contains("__"),
        "{published}"
    );
    let headers = [("referer", "https://example.org/page")];
    let playlist = async || {
        http::request(srs.at(8080), "GET", "/live/%3Ccam%3E&1.m3u8?t=1", &headers).await.ok()
    };
    let playlist =
        eventually("a playlist", async || playlist().await.filter(|it| it.status == 200)).await?;
    ensure!(playlist.text().ends_with("\n%3Ccam%3E%261/ts.m3u8?t=1\n"), "{}", playlist.text());
    let played = srs.event("on_play").await?;
    ensure!(played["pageUrl"] == headers[0].1 && played["stream"] == "<cam>&1", "{played}");

    let has_rate = |body: &Value| body["streams"][0]["kbps"]["recv_30s"].as_u64() > Some(0);
    let stream =
        http::json_when(srs.at(1985), "/api/v1/streams/", has_rate).await?["streams"][0].clone();
    ensure!(stream["name"] == "<cam>&1" && stream["video"]["codec"] == "H264", "{stream}");
    ensure!(
        stream["publish"]["cid"] == published["client_id"]
            && stream["id"] == published["stream_id"]
    );
    ensure!(
        http::get(srs.at(1985), "/stat").await?.text().contains("<name>&lt;cam&gt;&amp;1</name>")
    );
    let client = format!("/api/v1/clients/{}", published["client_id"].as_str().unwrap_or_default());
    let foreign =
        http::request(srs.at(1985), "DELETE", &client, &[("origin", "https://example.org")])
            .await?;
    ensure!(foreign.status == 403);
    for code in ["\"code\":0", "\"code\":2049"] {
        let kicked = http::request(srs.at(1985), "DELETE", &client, &[]).await?.text();
        ensure!(kicked.contains(code), "{kicked}");
        srs.event("on_unpublish").await?;
    }
    ensure!(pushing.await?.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_are_listed_and_kicked_by_the_id_of_their_callback() -> Result<()> {
    let srs = Server::start().await?;
    let _pushing = keep_pushing(Publisher::connect(srs.at(1935), "live", "a").await?);
    let mut connected = flv::Viewer::when_live(srs.at(8080), "/live/a.flv?flv").await?;
    let status = async |path| anyhow::Ok(http::get(srs.at(8080), path).await?.status);
    ensure!(status("/live/a.m3u8?hls").await? == 200);
    let clients = http::json_when(srs.at(1985), "/api/v1/clients/", |_| true).await?;
    let field = |at: usize, name| clients["clients"][at][name].as_str().unwrap_or_default();
    ensure!([0, 1, 2].map(|at| field(at, "type")) == ["fmle-publish", "flv-play", "hls-play"]);
    for (at, query) in [(1, "?flv"), (2, "?hls")] {
        ensure!(srs.event(query).await?["client_id"] == field(at, "id"), "{clients}");
        let client = format!("/api/v1/clients/{}", field(at, "id"));
        for code in ["\"code\":0", "\"code\":2049"] {
            let kicked = http::request(srs.at(1985), "DELETE", &client, &[]).await?.text();
            ensure!(kicked.contains(code), "{kicked}");
        }
        ensure!(srs.backend.receives("on_stop", at).await?.contains(field(at, "id")));
    }
    ensure!(connected.watch(|seen| seen.ended).await?.ended);
    ensure!(status("/live/a/ts.m3u8?hls").await? == 403);
    ensure!(status("/live/a.m3u8?hls").await? == 200);
    srs.backend.receives("on_play", 3).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_at_one_address_are_judged_by_their_own_query() -> Result<()> {
    let srs = Server::start().await?;
    // A reserved app, and a name that ends like a playlist of ours.
    let _pushing = keep_pushing(Publisher::connect(srs.at(1935), "watch", "cam/main").await?);
    let _live = keep_pushing(Publisher::connect(srs.at(1935), "live", "cam/main").await?);
    flv::Viewer::when_live(srs.at(8080), "/live/cam/main.flv?secret=right").await?;
    for (secret, status) in [("right", 200), ("wrong", 403), ("other", 200)] {
        for file in [".m3u8", "/ts.m3u8"] {
            let found =
                http::get(srs.at(8080), &format!("/live/cam/main{file}?secret={secret}")).await?;
            ensure!(found.status == status, "{file} {secret}: {}", found.text());
        }
    }
    let is_listed = |body: &Value| body["streams"][1]["url"] == "/watch/cam/main";
    http::json_when(srs.at(1985), "/api/v1/streams", is_listed).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn every_url_plays_and_the_back_end_names_targets() -> Result<()> {
    let srs = Server::start().await?;
    let pushing = keep_pushing(Publisher::connect(srs.at(1935), "live", "forwarded").await?);
    flv::Viewer::when_live(srs.at(8080), "/copy/x.flv")
        .await?
        .watch(|seen| seen.video > 10)
        .await?;
    let targets = http::get(srs.at(8081), "/api/v1/rooms/live/forwarded/targets").await?.text();
    ensure!(
        targets.contains("\"push-1\"") && targets.contains("\"live\"") && !targets.contains("/x"),
        "{targets}"
    );
    for ending in ["m3u8", "flv", "ts"] {
        ensure!(
            decodes(&format!("http://{}/live/forwarded.{ending}", srs.at(8080))).await,
            "{ending}"
        );
    }
    std::net::TcpListener::bind(srs.at(8000)).context("SRS leaves the TCP port of WebRTC alone")?;
    let whep = "/rtc/v1/whep/?app=live&stream=forwarded";
    let redirect = offer(srs.at(1985), whep).await?;
    ensure!(
        (redirect.status, redirect.header("location"))
            == (307, &*format!("http://{}{whep}", srs.at(8080)))
    );
    let answer = offer(srs.at(8080), whep).await?;
    ensure!(answer.status == 201 && answer.text().contains(" 8000 typ host"), "{}", answer.text());
    ensure!(answer.header("location").starts_with("/whep/live/forwarded/"));
    pushing.abort();
    srs.backend.receives("on_unpublish", 2).await.context("the copy outlasts the push").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ffmpeg"]
async fn file_of_on_dvr_plays_without_a_public_host() -> Result<()> {
    let (folder, ip) = (tempfile::tempdir()?, addr::fresh());
    let backend = Backend::start(|_| ("200 OK".to_owned(), "0".to_owned())).await?;
    let text = format!(
        "listen {ip}:1935; http_server {{ enabled on; listen {ip}:8080; }}
        vhost __defaultVhost__ {{ dvr {{ enabled on; }} http_remux {{ enabled on; }}
            http_hooks {{ enabled on; on_dvr http://{}/; }} }}",
        backend.address
    );
    let _node = dev_from(folder.path(), &text, ip, &["--set", "room.publish_grace=1s"]).await?;
    let pushing = keep_pushing(Publisher::connect((ip, 1935).into(), "live", "a").await?);
    let mut viewer = flv::Viewer::when_live((ip, 8080).into(), "/live/a.flv").await?;
    viewer.watch(|seen| seen.video > 100).await?;
    pushing.abort();

    let request = backend.receives("on_dvr", 1).await?;
    let event: Value = serde_json::from_str(request.splitn(3, ' ').last().unwrap_or_default())?;
    ensure!(decodes(event["file"].as_str().context("a file")?).await, "{event}");
    Ok(())
}
