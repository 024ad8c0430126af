//! Versioned buckets, where a deletion only hides an object: their state, and the removal of what is hidden.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::Instant;

use crate::bucket::{Failure, Outcome, S3, parse};
use crate::deletion::Target;
use crate::{Error, Result, Store};

/// Time for which the versioning state of a bucket is cached.
const CACHE_FOR: Duration = Duration::from_secs(300);
/// Id of a version that was written while versioning was not enabled.
const NULL_VERSION: &str = "null";

/// Whether a bucket keeps the versions of objects that are replaced or deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Versioning {
    /// It never has, or the store has no versions.
    Off,
    /// It does.
    Enabled,
    /// It did, and may still hold some.
    Suspended,
    /// The credentials may not read the state or the versions.
    Unknown,
}

/// What a node knows about the versions of its bucket.
#[derive(Default)]
pub(crate) struct Known {
    state: Mutex<Option<(Versioning, Instant)>>,
    has_warned: AtomicBool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default, rename = "Version")]
    versions: Vec<Version>,
    #[serde(default, rename = "DeleteMarker")]
    markers: Vec<Version>,
    #[serde(default)]
    is_truncated: bool,
    #[serde(default)]
    next_key_marker: String,
    #[serde(default)]
    next_version_id_marker: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    key: String,
    version_id: String,
    is_latest: bool,
}

impl Version {
    fn into_target(self) -> Target {
        // With an empty id, a request would delete the current object.
        let id = Some(self.version_id).filter(|id| !id.is_empty());
        Target { key: self.key, version: Some(id.unwrap_or_else(|| NULL_VERSION.into())) }
    }
}

impl Store {
    /// Permanently removes the noncurrent versions and the delete markers of all keys that start with `prefix`.
    /// Returns the number of versions that remain because of Object Lock or a missing permission. Their delete
    /// markers remain too, and are not counted.
    ///
    /// Does nothing in a folder, in a bucket without versions, or if the credentials may not list versions.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn purge(&self, prefix: &str) -> Result<u64> {
        let Some(s3) = &self.s3 else { return Ok(0) };
        let mut start = String::from(self.path(prefix).await?);
        if prefix.is_empty() || prefix.ends_with('/') {
            start.push('/');
        }
        match s3.versioning().await? {
            Versioning::Off | Versioning::Unknown => Ok(0),
            state => s3.purge(&start, state).await,
        }
    }
}

impl S3 {
    /// Logs whether the bucket keeps what is deleted.
    pub(crate) async fn log_protection(&self) -> Result<()> {
        #[derive(Deserialize)]
        struct Configuration {
            #[serde(default, rename = "ObjectLockEnabled")]
            state: String,
        }
        let versioning = match self.versioning().await? {
            Versioning::Off => "off",
            Versioning::Enabled => "enabled",
            Versioning::Suspended => "suspended",
            Versioning::Unknown => "unknown",
        };
        let lock = self.request(Method::GET, "", &[("object-lock", "")], Vec::new()).await?;
        let object_lock = match lock {
            Outcome::Done(body) => match parse("ObjectLockConfiguration", &body) {
                Some(Configuration { state }) if state == "Enabled" => "enabled",
                _ => "off",
            },
            Outcome::Denied(_) => "unknown",
            Outcome::Rejected(_) => "off",
        };
        tracing::info!(versioning, object_lock, "bucket opened");
        Ok(())
    }

    async fn versioning(&self) -> Result<Versioning> {
        #[derive(Deserialize)]
        struct Configuration {
            #[serde(default, rename = "Status")]
            status: String,
        }
        let cached = *self.versions.state.lock();
        if let Some((state, _)) = cached.filter(|(_, at)| at.elapsed() < CACHE_FOR) {
            return Ok(state);
        }
        let state = match self.request(Method::GET, "", &[("versioning", "")], Vec::new()).await? {
            Outcome::Done(body) => match parse("VersioningConfiguration", &body) {
                Some(Configuration { status }) if status == "Enabled" => Versioning::Enabled,
                Some(Configuration { status }) if status == "Suspended" => Versioning::Suspended,
                _ => Versioning::Off,
            },
            Outcome::Denied(failure) => self.denied("s3:GetBucketVersioning", &failure),
            Outcome::Rejected(_) => Versioning::Off,
        };
        self.remember(state);
        Ok(state)
    }

    fn remember(&self, state: Versioning) {
        *self.versions.state.lock() = Some((state, Instant::now()));
    }

    fn denied(&self, permission: &str, failure: &Failure) -> Versioning {
        if !self.versions.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                permission,
                %failure,
                "missing permission; if the bucket is versioned, deleted objects remain as noncurrent versions"
            );
        }
        Versioning::Unknown
    }

    async fn purge(&self, prefix: &str, state: Versioning) -> Result<u64> {
        let (mut remaining, mut markers, mut kept) = (0, Vec::new(), HashSet::new());
        let mut next = self.page(prefix, None).await?;
        while let Some(page) = next {
            // A page starts at a version of the page before it, so it is read while that version exists.
            next = if page.is_truncated { self.page(prefix, Some(&page)).await? } else { None };
            let noncurrent = page.versions.into_iter().filter(|version| !version.is_latest);
            let targets: Vec<_> = noncurrent.map(Version::into_target).collect();
            let refused = self.delete(&targets).await?;
            remaining += refused.len() as u64;
            kept.extend(refused.into_iter().map(|refused| refused.key));

            // Removing a marker restores the version below it, so it waits until all versions of its key are gone.
            // While versioning is suspended, a concurrent write would take over the id of a null marker.
            markers.extend(page.markers.into_iter().map(Version::into_target).filter(|marker| {
                state == Versioning::Enabled || marker.version.as_deref() != Some(NULL_VERSION)
            }));
            markers.retain(|marker| !kept.contains(&marker.key));
            let continues = |key: &String| page.is_truncated && *key == page.next_key_marker;
            let complete: Vec<_> =
                markers.extract_if(.., |marker| !continues(&marker.key)).collect();
            self.delete(&complete).await?;
            kept.retain(continues);
        }
        Ok(remaining)
    }

    /// None if versions cannot be listed.
    async fn page(&self, prefix: &str, after: Option<&Page>) -> Result<Option<Page>> {
        let mut query = vec![("versions", ""), ("prefix", prefix)];
        if let Some(page) = after {
            query.push(("key-marker", &page.next_key_marker));
            if !page.next_version_id_marker.is_empty() {
                query.push(("version-id-marker", &page.next_version_id_marker));
            }
        }
        let state = match self.request(Method::GET, "", &query, Vec::new()).await? {
            Outcome::Done(body) => match (parse::<Page>("ListVersionsResult", &body), after) {
                (Some(page), Some(last)) if page.is_truncated && page.end() == last.end() => {
                    return Err(Error::unavailable("the store repeats a page of versions"));
                }
                (Some(page), _) => return Ok(Some(page)),
                (None, Some(_)) => return Err(Error::unavailable("invalid page of versions")),
                (None, None) => Versioning::Off,
            },
            Outcome::Denied(failure) | Outcome::Rejected(failure) if after.is_some() => {
                return Err(failure.into());
            }
            Outcome::Denied(failure) => self.denied("s3:ListBucketVersions", &failure),
            Outcome::Rejected(_) => Versioning::Off,
        };
        if state == Versioning::Off && !self.versions.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "store cannot list versions; deleted objects remain as noncurrent versions"
            );
        }
        self.remember(state);
        Ok(None)
    }
}

impl Page {
    fn end(&self) -> (&str, &str) {
        (&self.next_key_marker, &self.next_version_id_marker)
    }
}
