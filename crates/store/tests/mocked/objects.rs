//! Writes, listings, deletions and the reports of their failures.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use http::Method;
use store::{Access, Disk, Store};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::mock::{Mock, Request, error, listing, ok};

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("a/{number}")).collect()
}

#[tokio::test]
async fn folder_lists_deletes_and_counts() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let store = Store::folder(Disk { folder: dir.path().into(), min_free: 0 })?;
    for key in ["a/0", "a/1", "a/kept", "a/b/c"] {
        store.put(key, vec!["abc".into()]).await?;
    }
    let before = store.requests();
    store.delete_all(names(3)).await?;
    let listed = store.sibling("tidewater-v1").list("a").await?;
    assert_eq!(Vec::from_iter(listed.objects.iter().map(|(name, _)| name)), ["kept"]);
    assert_eq!(listed.folders, ["b"]);
    assert_eq!(store.purge("").await?, 0);
    assert_eq!(store.requests() - before, 4);
    Ok(())
}

#[tokio::test]
async fn upload_has_a_signed_content_md5() -> Result<()> {
    let mock = Mock::start(|_| ok("abc")).await?;
    mock.store("tv")?.put("a", vec!["a".into(), "bc".into()]).await?;
    let put = mock.take().remove(0);
    assert_eq!((&put.method, &*put.path), (&Method::PUT, "/media/tv/tidewater-v1/a"));
    // MD5 of "abc" in RFC 1321, A.5.
    assert_eq!(put.header("content-md5"), "kAFQmDzST7DWlj99KOF/cg==");
    assert!(put.header("authorization").contains("SignedHeaders=content-md5;"));
    assert!(!put.headers.keys().any(|name| name.as_str().contains("checksum")));
    Ok(())
}

#[tokio::test]
async fn listing_may_take_longer_than_the_limit_of_a_page() -> Result<()> {
    let mock = Mock::start(|request| {
        let page = request.query.get("continuation-token").map_or(0, |token| token.len());
        let next = if page < 3 { "x".repeat(page + 1) } else { String::new() };
        let rest = format!(
            "<CommonPrefixes><Prefix>tidewater-v1/a/b/</Prefix></CommonPrefixes>\
             <NextContinuationToken>{next}</NextContinuationToken>"
        );
        listing(&[&format!("tidewater-v1/a/{page}")], &rest)
    })
    .await?;
    let store = mock.store("")?;
    // Each page takes 6 s by the clock of the time limits.
    let delays = async {
        for page in 1..=3 {
            while store.requests() < page {
                tokio::task::yield_now().await;
            }
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(6)).await;
            tokio::time::resume();
        }
        std::future::pending().await
    };
    let started = tokio::time::Instant::now();
    let listed = tokio::select! {
        listed = store.list("a") => listed?,
        never = delays => never,
    };
    assert!(started.elapsed() >= Duration::from_secs(18));
    assert_eq!((listed.objects.len(), listed.folders, store.requests()), (4, vec!["b".into()], 4));
    Ok(())
}

#[tokio::test]
async fn store_without_bulk_deletion_gets_one_bulk_request() -> Result<()> {
    for refusal in [error(501, "NotImplemented"), error(400, "InvalidArgument"), ok("<Other/>")] {
        let mock = Mock::start(move |request| match request.has("delete") {
            true => refusal.clone(),
            false => (204, String::new()),
        })
        .await?;
        let store = mock.store("")?;
        store.delete("a").await?;
        store.delete_all(names(3)).await?;
        store.delete_all(names(2)).await?;
        let methods = Vec::from_iter(mock.take().iter().map(|request| request.method.to_string()));
        assert_eq!(methods.join(" "), "DELETE POST DELETE DELETE DELETE DELETE DELETE");
    }
    Ok(())
}

#[tokio::test]
async fn refused_deletion_is_an_error_and_keeps_bulk_requests() -> Result<()> {
    let one_key = "<DeleteResult><Deleted><Key>a</Key></Deleted>\
                   <Error><Key>b</Key><Code>AccessDenied</Code></Error></DeleteResult>";
    for reply in [ok(one_key), error(403, "AccessDenied"), error(503, "SlowDown")] {
        let mock = Mock::start(move |_| reply.clone()).await?;
        let store = mock.store("")?;
        for _ in 0..2 {
            assert!(store.delete_all(names(2)).await.is_err());
            assert!(mock.take()[0].has("delete"));
        }
    }
    Ok(())
}

#[tokio::test]
async fn prefix_is_spelled_as_the_bucket_has_it() -> Result<()> {
    let (used, empty) = (|| listing(&["key"], ""), || listing(&[], ""));
    let denied = || error(403, "AccessDenied");
    let (typed, encoded) = (Some("/media/%C3%A9/"), Some("/media/%25C3%25A9/"));
    for (of_typed, of_encoded, expected) in [
        (empty(), empty(), typed),
        (empty(), used(), encoded),
        (used(), used(), typed),
        (empty(), denied(), typed),
        (denied(), empty(), encoded),
        (denied(), denied(), None),
        (empty(), error(500, "InternalError"), None),
    ] {
        let mock = Mock::start(move |request| match request.query.get("prefix") {
            Some(prefix) if prefix == "é/tidewater-" => of_typed.clone(),
            Some(_) => of_encoded.clone(),
            None => ok(""),
        })
        .await?;
        assert_eq!(mock.store("é/")?.delete("a").await.is_ok(), expected.is_some());
        let deletion = mock.take().into_iter().find(|request| request.method == Method::DELETE);
        let expected = expected.map(|start| format!("{start}tidewater-v1/a"));
        assert_eq!(deletion.map(|request| request.path), expected);
    }
    Ok(())
}

#[tokio::test]
async fn failing_writes_are_reported_until_they_work() -> Result<()> {
    let is_allowed = Arc::new(AtomicBool::new(false));
    let allowed = Arc::clone(&is_allowed);
    let mock = Mock::start(move |request| match request.method {
        Method::PUT if !allowed.load(Ordering::Relaxed) => error(403, "AccessDenied"),
        _ => ok("ok\n"),
    })
    .await?;
    let (store, (faults, mut fault)) = (mock.store("")?, watch::channel(None));
    let monitor = store.monitor(true, |fault| drop(faults.send_replace(fault.map(str::to_owned))));
    let steps = async {
        let reported = fault.wait_for(Option::is_some).await?.clone().unwrap_or_default();
        assert!(reported.starts_with("cannot be written"), "{reported}");
        assert!(reported.contains("AccessDenied") && !reported.contains("quoted"), "{reported}");
        is_allowed.store(true, Ordering::Relaxed);
        anyhow::Ok(fault.wait_for(Option::is_none).await.map(drop)?)
    };
    tokio::select! {
        () = monitor => unreachable!(),
        result = timeout(Duration::from_secs(30), steps) => result?,
    }
}

#[tokio::test]
async fn readers_and_closed_stores_are_not_probed_with_writes() -> Result<()> {
    for (will_write, access) in [(false, Access::Open), (true, Access::Refused("foreign".into()))] {
        let mock = Mock::start(|_| ok("ok\n")).await?;
        let (store, (ticks, mut tick)) = (mock.store("")?, watch::channel(0));
        store.set_access(access);
        tokio::select! {
            () = store.monitor(will_write, |_| ticks.send_modify(|count| *count += 1)) => {}
            _ = tick.wait_for(|count| *count > 2) => {}
        }
        assert!(!mock.take().iter().any(|request: &Request| request.method == Method::PUT));
    }
    Ok(())
}
