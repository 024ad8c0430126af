//! Targets of an app, monitoring and recordings, with ingest, home and listener on different nodes.

use anyhow::{Context as _, Result, ensure};
use testkit::process::Tidewater;
use testkit::publisher::Publisher;
use testkit::{eventually, flv, http};

use super::backend::Backend;
use crate::fixtures::crowd::{keep_pushing, room, settle_at};
use crate::fixtures::places::lay_out;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn targets_and_statistics_of_a_push_outlast_its_home() -> Result<()> {
    let (dir, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (_elsewhere, there) = Tidewater::dev(other.path(), &[]).await?;
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    for place in &places[..3] {
        let added = format!(
            "[forward]\nallow_private = true\ntargets = [\"live=rtmp://{}/copy/{{name}}\"]\n\
             [compat]\nlisten = \"{}\"\n",
            there.rtmp,
            place.at(1985)
        );
        place.append(&added)?;
    }
    let [o1, o2, o3, e1] = &places;
    let (home, _ingest, _monitored, _edge) =
        tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let pushing = keep_pushing(Publisher::connect(o2.at(1935), "live", "a").await?);
    settle_at(o1, "live/a").await?;
    let mut viewer = flv::Viewer::when_live(there.http[0], "/copy/a.flv").await?;
    viewer.watch(|seen| seen.video > 50).await?;
    let client = async || {
        let clients =
            http::json_when(o3.at(1985), "/api/v1/clients", |it| it["clients"][0].is_object())
                .await?;
        anyhow::Ok(clients["clients"][0]["id"].clone())
    };
    let before = client().await?;

    home.kill().await?;
    eventually("another home", async || room(o2, "live/a").await.filter(|it| it["home"] != "o1"))
        .await?;
    let so_far = viewer.seen().video;
    let seen =
        viewer.watch(|seen| seen.video > so_far + 100).await.context("the copy continues")?;
    ensure!(!seen.ended && client().await? == before);
    ensure!(http::get(o3.at(1985), "/stat").await?.text().contains("<name>a</name>"));
    let mut local = flv::Viewer::when_live(e1.at(8080), "/live/a.flv").await?;
    for (name, count) in [("b", "0"), ("a", "1")] {
        let path = format!("/control/drop/subscriber?app=live&name={name}");
        ensure!(http::get(o3.at(1985), &path).await?.text() == count, "{name}");
    }
    local.watch(|seen| seen.ended).await?;
    let dropped = http::get(o3.at(1985), "/control/drop/publisher?app=live&name=a").await?.text();
    ensure!(dropped == "1" && pushing.await?.is_err(), "{dropped}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn recording_is_reported_with_its_publisher_and_a_url_that_works() -> Result<()> {
    let backend = Backend::start(|_| ("302 Found\r\nlocation: anna".to_owned(), String::new()));
    let (backend, dir) = (backend.await?, tempfile::tempdir()?);
    let places = lay_out(dir.path(), ["o1", "o2", "o3", "e1"]).await?;
    let [o1, o2, o3, e1] = &places;
    for place in &places {
        let (backend, folder) = (backend.address, dir.path().join("store").display().to_string());
        place.append(&format!(
            "[hooks]\nformat = \"nginx\"\nallow_private = true\n[hooks.urls]\n\
             on_publish = [\"http://{backend}/\"]\non_recording = [\"http://{backend}/\"]\n\
             [record]\nstore = \"file:{folder}\"\nvisibility = \"private\"\n\
             [room]\npublish_grace = \"1s\"\n"
        ))?;
        place.set("auth", "token_secret = \"0123456789abcdef0123456789abcdef\"")?;
    }
    let _nodes = tokio::try_join!(o1.start(), o2.start(), o3.start(), e1.start())?;
    let pushing = keep_pushing(Publisher::connect(o2.at(1935), "live", "KEY?u=7").await?);
    let mut viewer = flv::Viewer::when_live(e1.at(8080), "/live/anna.flv").await?;
    viewer.watch(|seen| seen.video > 100).await?;
    pushing.abort();

    let form = backend.receives("call=record_done", 1).await?;
    ensure!(form.contains("&name=KEY&") && form.ends_with("&u=7"), "{form}");
    let url = form.split('&').find_map(|it| it.strip_prefix("path=")).context("a path")?;
    let (url, query) = url.split_once("%3F").context("a token")?;
    let path = url.strip_prefix(&format!("http://{}", e1.at(8080))).context(form.clone())?;
    ensure!(http::get(e1.at(8080), path).await?.status == 404);
    ensure!(super::decodes(&format!("{url}?{query}")).await);
    Ok(())
}
