//! Purging where versions span pages, or where a call or a permission is missing.

use anyhow::Result;

use crate::mock::{Mock, Reply, error, listing, ok};

fn versioning(status: &str) -> Reply {
    ok(&format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"))
}

/// Entries are kind, key, id and whether it is the latest. `next` is the last key of a truncated page.
fn page(entries: &[(&str, &str, &str, bool)], next: Option<&str>) -> Reply {
    let entry = |(kind, key, id, is_latest): &(&str, &str, &str, bool)| {
        format!(
            "<{kind}><Key>{key}</Key><VersionId>{id}</VersionId>\
             <IsLatest>{is_latest}</IsLatest></{kind}>"
        )
    };
    let entries: String = entries.iter().map(entry).collect();
    let (is_truncated, next) = (next.is_some(), next.unwrap_or_default());
    ok(&format!(
        "<ListVersionsResult><IsTruncated>{is_truncated}</IsTruncated>\
         <NextKeyMarker>{next}</NextKeyMarker>{entries}</ListVersionsResult>"
    ))
}

/// The ids of the versions that single requests have tried to delete.
fn deleted(mock: &Mock) -> Vec<String> {
    let ids = mock.take().into_iter().filter_map(|mut request| request.query.remove("versionId"));
    let mut ids = Vec::from_iter(ids);
    ids.sort();
    ids
}

#[tokio::test]
async fn unversioned_or_unreadable_bucket_is_queried_once() -> Result<()> {
    let denied = || error(403, "AccessDenied");
    for (state, versions, requests) in [
        (ok("<VersioningConfiguration/>"), denied(), 1),
        (error(501, "NotImplemented"), denied(), 1),
        (listing(&["key"], ""), denied(), 1),
        (denied(), denied(), 1),
        (versioning("Enabled"), denied(), 2),
        (versioning("Enabled"), error(501, "NotImplemented"), 2),
    ] {
        let mock = Mock::start(move |request| match request.has("versioning") {
            true => state.clone(),
            false => versions.clone(),
        })
        .await?;
        let store = mock.store("")?;
        assert_eq!((store.purge("a/").await?, store.purge("").await?), (0, 0));
        assert_eq!(store.requests(), requests);
    }
    Ok(())
}

#[tokio::test]
async fn outage_or_wrong_secret_fails_a_purge() -> Result<()> {
    for reply in [error(503, "SlowDown"), error(403, "SignatureDoesNotMatch")] {
        let mock = Mock::start(move |_| reply.clone()).await?;
        assert!(mock.store("")?.purge("").await.is_err());
    }
    Ok(())
}

#[tokio::test]
async fn marker_stays_above_a_locked_version_on_a_later_page() -> Result<()> {
    let mock = Mock::start(|request| match request.query.get("versionId") {
        Some(id) if id == "b1" => error(403, "AccessDenied"),
        Some(_) => (204, String::new()),
        None if request.has("versioning") => versioning("Enabled"),
        None if request.has("delete") => error(501, "NotImplemented"),
        None if request.has("key-marker") => page(
            &[
                ("Version", "b", "b1", false),
                ("Version", "c", "c2", true),
                ("Version", "c", "c1", false),
            ],
            None,
        ),
        None => page(
            &[
                ("DeleteMarker", "a", "a2", true),
                ("Version", "a", "a1", false),
                ("DeleteMarker", "b", "b2", true),
            ],
            Some("b"),
        ),
    })
    .await?;
    assert_eq!(mock.store("")?.purge("").await?, 1);
    assert_eq!(deleted(&mock), ["a1", "a2", "b1", "c1"]);
    Ok(())
}

#[tokio::test]
async fn null_marker_stays_while_versioning_is_suspended() -> Result<()> {
    let mock = Mock::start(|request| match request.has("versioning") {
        true => versioning("Suspended"),
        false => page(&[("DeleteMarker", "a", "null", true), ("Version", "a", "a1", false)], None),
    })
    .await?;
    assert_eq!(mock.store("")?.purge("").await?, 0);
    assert_eq!(deleted(&mock), ["a1"]);
    Ok(())
}
