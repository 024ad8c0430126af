//! The real nginx-rtmp and Tidewater get the same configuration, back-end, encoder and players.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use testkit::player::Player;
use testkit::publisher::Publisher;
use testkit::tool::{self, SERVERS};
use testkit::{PATIENCE, addr, eventually, http};
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::time::timeout;

use super::backend::Backend;
use super::{decodes, dev_from};
use crate::fixtures::crowd::keep_pushing;

const KEY: &str = "_S3CRET+a==";

fn configuration(folder: &Path, ip: Ipv4Addr, backend: SocketAddr) -> String {
    let folder = folder.display();
    format!(
        "load_module {SERVERS}/usr/lib/nginx/modules/ngx_rtmp_module.so;
        daemon off; master_process off; pid {folder}/pid; events {{}}
        rtmp {{ access_log off; server {{ listen {ip}:1935;
            application live {{ live on;
                on_publish http://{backend}/publish; on_publish_done http://{backend}/done;
                on_play http://{backend}/play; on_play_done http://{backend}/done;
                push rtmp://{ip}/copy; push rtmp://{ip}/hls; }}
            application hls {{ live on; hls on; hls_path {folder}/hls; hls_fragment 1s;
                on_play http://{backend}/play; }}
            application copy {{ live on; allow publish 127.0.0.0/8; deny publish all; }}
            application front {{ live on; on_publish http://{backend}/front; }}
            application timed {{ live on; notify_method get; notify_update_timeout 1s;
                on_update http://{backend}/update; on_done http://{backend}/done; }}
            application closed {{ live on; deny all; }} }} }}
        http {{ access_log off; client_body_temp_path {folder}; proxy_temp_path {folder};
            fastcgi_temp_path {folder}; uwsgi_temp_path {folder}; scgi_temp_path {folder};
            server {{ listen {ip}:8080; location /hls {{ root {folder}; }} }}
            server {{ listen {ip}:8090; location /stat {{ rtmp_stat all; }} location /control {{ rtmp_control all; }} }} }}"
    )
}

async fn backend(ip: Ipv4Addr) -> Result<Backend> {
    Backend::start(move |request| {
        let has = |words| request.contains(words);
        let head = match request.split([' ', '?']).nth(1) {
            Some("/publish") if has("name=_S3CRET%2Ba==") => {
                "302 Found\r\nlocation: public".to_owned()
            }
            Some("/publish") if has("name=wrong") => "401 Unauthorized".to_owned(),
            Some("/front") => format!("302 Found\r\nlocation: rtmp://{ip}/copy/moved"),
            Some("/play") if has("name=alias") => "301 Moved\r\nlocation: public".to_owned(),
            Some("/play") if has("&banned=1") => "500 Error".to_owned(),
            Some("/update") if !has("&time=1&") && !has("&time=0&") => "403 Forbidden".to_owned(),
            _ => "201 Created".to_owned(),
        };
        (head, "text".to_owned())
    })
    .await
}

/// One server under test, and what its clients have seen.
struct Run {
    ip: Ipv4Addr,
    backend: Backend,
    seen: Vec<String>,
}

impl Run {
    fn at(&self, port: u16) -> SocketAddr {
        (self.ip, port).into()
    }

    fn note(&mut self, what: &str, result: impl std::fmt::Debug) {
        self.seen.push(format!("{what}: {result:?}"));
    }

    fn encoder(&self, path: &str) -> Result<Child> {
        let input = "-re -f lavfi -i testsrc=s=160x90:r=10 -f lavfi -i sine=r=48000 -pix_fmt yuv420p -c:v libx264 \
                     -tune zerolatency -g 10 -c:a aac -rtmp_swfurl http://example.org/?a=1 -f flv";
        let url = format!("rtmp://{}/{path}", self.at(1935));
        tool::start("ffmpeg", &Vec::from_iter(input.split(' ').chain([&*url])))
    }

    async fn plays(&self, app: &str, name: &str) -> bool {
        let watched = async { Player::connect(self.at(1935), app, name).await?.watch(10).await };
        timeout(PATIENCE, watched).await.is_ok_and(|watched| watched.is_ok())
    }

    /// nginx applies its address rules only after it has responded, by closing the connection.
    async fn refusals(&mut self) {
        let at = self.at(1935);
        for (app, name) in [("live", "wrong"), ("closed", "a"), ("unknown", "a")] {
            let push = async { Publisher::connect(at, app, name).await?.send(PATIENCE / 2).await };
            self.note(&format!("publish {app}/{name}"), push.await.is_ok());
        }
        for (app, name) in [("live", "public?banned=1"), ("closed", "a"), ("unknown", "a")] {
            let play = async { Player::connect(at, app, name).await?.watch(1).await };
            self.note(&format!("play {app}/{name}"), timeout(PATIENCE / 2, play).await.is_err());
        }
    }

    async fn broadcast(&mut self) -> Result<()> {
        let url = format!("rtmp://{}/live/public?k=1", self.at(1935));
        let started = async {
            self.backend.receives("&k=1", 1).await?;
            self.encoder(&format!("live/{KEY}?x=a%26b"))
        };
        let (has_waited, encoder) = tokio::join!(decodes(&url), started);
        let mut encoder = encoder?;
        self.note("a player before the publisher", has_waited);
        self.backend.receives("call=play_done&name=public&k=1", 1).await?;
        let plays = (self.plays("live", "alias").await, self.plays("copy", "public").await);
        self.note("renamed player, and copy", plays);
        self.backend.receives("call=play_done&name=alias", 1).await?;

        let status =
            async |path: &str| http::get(self.at(8080), path).await.ok().map(|it| it.status);
        eventually("a playlist", async || status("/hls/public.m3u8").await.filter(|it| *it == 200))
            .await?;
        let (url, secret) =
            (format!("http://{}/hls/public.m3u8", self.at(8080)), format!("/hls/{KEY}.m3u8"));
        let (_, opened) = tool::run("ffprobe", &[&url], PATIENCE).await?;
        let hls = (decodes(&url).await, opened.contains(".ts'"), status(&secret).await);
        self.note("HLS, its segments, and the secret's", hls);

        let is_accepted = Publisher::connect(self.at(1935), "live", KEY).await.is_ok();
        self.note("a second publisher", is_accepted);
        self.backend.receives("call=publish_done", 1).await?;
        self.monitoring().await?;
        timeout(PATIENCE, encoder.wait()).await.context("the dropped encoder continues")??;
        self.backend.receives("call=publish_done", 2).await.map(drop)
    }

    /// Reads `/stat`, and drops the publisher.
    async fn monitoring(&mut self) -> Result<()> {
        let at = self.at(8090);
        let stat = http::get(at, "/stat").await?.text();
        let stream =
            stat.split("<name>live</name>").nth(1).and_then(|app| app.split("</stream>").next());
        let stream = stream.with_context(|| stat.clone())?;
        self.note("an app without a stream", stat.contains("<name>closed</name>"));
        for tag in [
            "name",
            "width",
            "height",
            "frame_rate",
            "codec",
            "profile",
            "level",
            "channels",
            "sample_rate",
        ] {
            let value =
                stream.split(&format!("<{tag}>")).nth(1).and_then(|rest| rest.split('<').next());
            self.note(tag, value.with_context(|| format!("no {tag} in {stat}"))?);
        }
        self.note(
            "flags",
            ["<bw_video>", "<bytes_in>", "<publishing/>", "<active/>"]
                .map(|it| stream.contains(it)),
        );
        for name in ["other", "public"] {
            let dropped =
                http::get(at, &format!("/control/drop/publisher?app=live&name={name}")).await?;
            self.note("dropped", dropped.text());
        }
        Ok(())
    }

    async fn names_and_updates(&mut self) -> Result<()> {
        let long = "n".repeat(70);
        let names = ["_a1", "a@b.c", &long, "site/cam1", "site/cam2", "YW//j+ZA=="];
        let mut pushes = Vec::new();
        for name in names {
            pushes.push(keep_pushing(
                Publisher::connect(self.at(1935), "copy", name).await.context(name.to_owned())?,
            ));
        }
        let plays =
            futures_util::future::join_all(names.map(|name| self.plays("copy", name))).await;
        self.note("unusual names", plays);
        pushes.iter().for_each(tokio::task::JoinHandle::abort);
        let _moved = keep_pushing(Publisher::connect(self.at(1935), "front", "k3y").await?);
        let plays = self.plays("copy", "moved").await;
        self.note("redirect to another app", plays);
        let dropped =
            http::get(self.at(8090), "/control/drop/publisher?app=front&name=k3y").await?;
        self.note("dropped by its key", dropped.text());
        let mut encoder = self.encoder("timed/a?k=2")?;
        timeout(PATIENCE, encoder.wait()).await.context("a denied update ends nothing")??;
        self.backend.receives("call=done", 1).await.map(drop)
    }

    /// What clients saw, then the callbacks without the values that count or measure.
    async fn transcript(mut self) -> Result<Vec<String>> {
        self.refusals().await;
        self.broadcast().await?;
        self.names_and_updates().await?;
        let is_kept = |field: &&str| {
            !["clientid=", "time=", "timestamp=", "start=", "duration="]
                .iter()
                .any(|it| field.starts_with(it))
        };
        // nginx cuts `flashver` short, and reports its own `push` as a player.
        let cut = |field: &str| match field.split_once("%20Lavf") {
            Some((start, _)) => start.to_owned(),
            None => field.to_owned(),
        };
        let requests = self.backend.requests().into_iter();
        let callbacks = requests.filter(|it| !it.contains("ngx-local-relay")).map(|request| {
            Vec::from_iter(request.split('&').filter(is_kept).map(cut))
                .join("&")
                .replace(&self.ip.to_string(), "HOST")
        });
        self.seen.extend(callbacks);
        // The number of updates before the denial depends on timing.
        self.seen.dedup();
        Ok(self.seen)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx and ffmpeg"]
async fn imported_configuration_behaves_as_nginx_rtmp() -> Result<()> {
    let theirs = async {
        let (folder, ip) = (tempfile::tempdir()?, addr::fresh());
        let (backend, file) = (backend(ip).await?, folder.path().join("nginx.conf"));
        std::fs::write(&file, configuration(folder.path(), ip, backend.address))?;
        let _nginx = tool::start("nginx", &["-c", &file.to_string_lossy(), "-e", "stderr"])?;
        eventually("nginx listens", async || TcpStream::connect((ip, 8090)).await.ok()).await?;
        Run { ip, backend, seen: Vec::new() }.transcript().await.context("nginx")
    };
    let ours = async {
        let (folder, ip) = (tempfile::tempdir()?, addr::fresh());
        let backend = backend(ip).await?;
        let node =
            dev_from(folder.path(), &configuration(folder.path(), ip, backend.address), ip, &[])
                .await?;
        let transcript = Run { ip, backend, seen: Vec::new() }.transcript().await;
        let log = node.log().lines().join("\n");
        ensure!(!log.contains("S3CRET") && !log.contains("k3y"), "a key in the log: {log}");
        transcript.context(log)
    };
    let (theirs, ours) = tokio::try_join!(theirs, ours)?;
    let first = theirs.iter().zip(&ours).find(|(theirs, ours)| theirs != ours);
    ensure!(theirs == ours, "first difference: {first:#?}\nnginx: {theirs:#?}\nours: {ours:#?}");
    ensure!(
        ours.iter()
            .any(|line| line == "HLS, its segments, and the secret's: (true, true, Some(404))"),
        "{ours:#?}"
    );
    Ok(())
}
