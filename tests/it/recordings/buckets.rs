//! The store and a node against MinIO: plain, versioned and locked buckets, and wrong settings.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use store::Store;
use testkit::process::Tidewater;
use testkit::{eventually, http};

use super::minio::{Kind, Minio};
use super::{dev, metric};

async fn put(store: &Store, keys: &[impl AsRef<str>]) -> Result<()> {
    let puts = stream::iter(keys).map(|key| store.put(key.as_ref(), vec!["abc".into()]));
    Ok(puts.buffer_unordered(8).try_collect().await?)
}

/// The keys of all versions; delete markers have a `-` before theirs.
async fn contents(minio: &Minio, bucket: &str) -> Result<Vec<String>> {
    let versions = minio.versions(bucket).await?.into_iter().map(|version| {
        let key = version.key.replace("tv/tidewater-v1/", "");
        if version.is_delete_marker { format!("-{key}") } else { key }
    });
    Ok(versions.collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an S3 server"]
async fn minio_lists_deletes_and_purges_more_than_a_page() -> Result<()> {
    let minio = Minio::start().await?;
    minio.create("media", Kind::Versioned).await?;
    let store = minio.store("media/tv")?;
    let keys: Vec<_> = (0..1003).map(|number| format!("a/{number}")).collect();
    put(&store, &keys).await?;
    put(&store, &["a/b/kept"]).await?;

    let before = store.requests();
    let listed = store.list("a").await?;
    assert_eq!((listed.objects.len(), listed.folders), (keys.len(), vec!["b".to_owned()]));
    assert_eq!(store.requests() - before, 2);
    store.delete_all(keys).await?;
    assert_eq!(store.requests() - before, 4);
    assert!(store.objects("a").await?.is_empty());
    assert_eq!(store.purge("a/").await?, 0);
    assert_eq!(contents(&minio, "media").await?, ["a/b/kept"]);
    Ok(())
}

#[tokio::test]
#[ignore = "needs an S3 server"]
async fn minio_purge_keeps_current_objects_and_other_prefixes() -> Result<()> {
    let minio = Minio::start().await?;
    minio.create("media", Kind::Versioned).await?;
    let store = minio.store("media/tv")?;
    let sibling = store.sibling("tidewater-v10");
    for _ in 0..2 {
        put(&store, &["1/a.json", "1/b &<é>+", "1/c", "12/a"]).await?;
        put(&sibling, &["a"]).await?;
    }
    store.delete_all(vec!["1/b &<é>+".into(), "12/a".into(), "absent/a".into()]).await?;
    assert_eq!(store.purge("absent/").await? + store.purge("1/b &<é").await?, 0);
    assert_eq!(store.purge("1/a.json").await?, 0);
    let other = "tv/tidewater-v10/a";
    let rest = ["-12/a", "12/a", "12/a", other, other];
    assert_eq!(contents(&minio, "media").await?, [&["1/a.json", "1/c", "1/c"][..], &rest].concat());
    assert_eq!(store.purge("1/").await?, 0);
    assert_eq!(contents(&minio, "media").await?, [&["1/a.json", "1/c"][..], &rest].concat());
    assert_eq!(store.purge("").await?, 0);
    assert_eq!(contents(&minio, "media").await?, ["1/a.json", "1/c", other, other]);
    assert_eq!(store.get("1/c").await?, "abc");
    Ok(())
}

#[tokio::test]
#[ignore = "needs an S3 server"]
async fn minio_locked_versions_are_counted_and_stay_hidden() -> Result<()> {
    let minio = Minio::start().await?;
    minio.create("media", Kind::Locked).await?;
    let store = minio.store("media/tv")?;
    put(&store, &["a", "b", "c"]).await?;
    store.delete_all(vec!["a".into(), "b".into()]).await?;
    assert_eq!((store.purge("").await?, store.purge("a").await?), (2, 1));
    assert_eq!(contents(&minio, "media").await?, ["-a", "a", "-b", "b", "c"]);
    assert!(store.stat("a").await?.is_none());

    let file = tempfile::NamedTempFile::new()?;
    file.as_file().set_len(9 << 20)?;
    store.upload("two-parts", file.path()).await?;
    assert_eq!(store.stat("two-parts").await?.map(|stat| stat.size), Some(9 << 20));
    Ok(())
}

#[tokio::test]
#[ignore = "needs an S3 server"]
async fn minio_gets_a_prefix_as_typed_unless_it_has_the_encoded_one() -> Result<()> {
    let minio = Minio::start().await?;
    minio.create("new", Kind::Plain).await?;
    let store = minio.store("new/直播 1")?;
    put(&store, &["a", "b", "c"]).await?;
    store.delete_all(vec!["b".into(), "c".into()]).await?;
    assert_eq!(contents(&minio, "new").await?, ["直播 1/tidewater-v1/a"]);
    assert_eq!(minio.store("new/直播 1")?.objects("").await?.len(), 1);

    minio.create("old", Kind::Plain).await?;
    minio.send("PUT", "/old/%25E7%259B%25B4/tidewater-v1/a", &[], "released").await?;
    let store = minio.store("old/直")?;
    assert_eq!(store.get("a").await?, "released");
    put(&store, &["b"]).await?;
    let expected = ["%E7%9B%B4/tidewater-v1/a", "%E7%9B%B4/tidewater-v1/b"];
    assert_eq!(contents(&minio, "old").await?, expected);
    Ok(())
}

/// Waits until `/readyz` and `cluster status` both have `text`, or both lack it. The node is ready throughout.
async fn warns(admin: SocketAddr, text: &str, is_expected: bool) -> Result<()> {
    let ready = async || {
        let ready = http::get(admin, "/readyz").await.ok()?;
        (ready.status != 200 || ready.text().contains(text) == is_expected).then_some(ready)
    };
    let ready = eventually(&format!("{text} in /readyz: {is_expected}"), ready).await?;
    ensure!(ready.status == 200, "{}", ready.text());
    eventually(&format!("{text} in cluster status: {is_expected}"), async || {
        let arguments = ["cluster", "status", "--api-url", &format!("http://{admin}")];
        let (_, status, _) = Tidewater::command(&arguments).await.ok()?;
        (status.contains("voters") && status.contains(text) == is_expected).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an S3 server"]
async fn minio_without_the_bucket_is_reported_until_it_is_created() -> Result<()> {
    let (data, minio) = (tempfile::tempdir()?, Minio::start().await?);
    let settings = minio.settings("media/tv");
    let (node, ready) = dev(data.path(), &settings.each_ref().map(String::as_str)).await?;
    node.log().says(&["WARN", "record.store cannot be read", "NoSuchBucket"]).await?;
    warns(ready.admin, "NoSuchBucket", true).await?;
    metric(ready.admin, r#"tidewater_cluster_fault{subject="store"}"#, |nodes| nodes > 0.0).await?;

    minio.create("media", Kind::Locked).await?;
    warns(ready.admin, "record.store", false).await?;
    node.log().says(&["bucket opened", "versioning", "object_lock"]).await?;
    let lists = r#"tidewater_record_store_requests_total{operation="list"}"#;
    metric(ready.admin, lists, |count| count > 0.0).await?;
    eventually("a recorder probes a write", async || {
        let versions = minio.versions("media").await.ok()?;
        versions.iter().any(|it| it.is_latest && it.key.ends_with("/write-check")).then_some(())
    })
    .await?;
    node.kill().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an S3 server"]
async fn minio_with_a_wrong_secret_is_reported() -> Result<()> {
    let (data, minio) = (tempfile::tempdir()?, Minio::start().await?);
    minio.create("media", Kind::Plain).await?;
    let mut settings = minio.settings("media");
    settings[4] = "record.s3.secret_key=wrong".to_owned();
    let (node, ready) = dev(data.path(), &settings.each_ref().map(String::as_str)).await?;
    warns(ready.admin, "SignatureDoesNotMatch", true).await?;
    node.kill().await
}
