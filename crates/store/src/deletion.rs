//! Deletion of objects and of their versions: in bulk where a bucket supports it, otherwise one by one.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use object_store::ObjectStoreExt as _;
use quick_xml::escape::escape;
use serde::Deserialize;

use crate::bucket::{Outcome, S3};
use crate::requests::Operation;
use crate::{Error, PARALLEL_REQUESTS, Result, Store, below, blocking, optional};

/// Most keys of a DeleteObjects request (S3 API reference).
const MAX_BULK_KEYS: usize = 1_000;

impl Store {
    /// Deletes an object, if it is there.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn delete(&self, key: &str) -> Result<()> {
        fail::fail_point!("recording::write");
        let path = self.path(key).await?;
        optional(self.limited(Operation::Delete, self.objects.delete(&path)).await)?;
        self.gate.has_changed.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Deletes those of the objects that are there, in any order.
    ///
    /// # Errors
    /// If the store fails. Some of the objects may be deleted then.
    pub async fn delete_all(&self, keys: Vec<String>) -> Result<()> {
        let Some(s3) = &self.s3 else {
            let deletions = stream::iter(keys).map(|key| async move { self.delete(&key).await });
            return deletions.buffer_unordered(PARALLEL_REQUESTS).try_collect().await;
        };
        for keys in keys.chunks(MAX_BULK_KEYS) {
            let top = self.path("").await?;
            let target = |key: &String| Target { key: below(&top, key).into(), version: None };
            let refused = s3.delete(&keys.iter().map(target).collect::<Vec<_>>()).await?;
            self.gate.has_changed.store(true, Ordering::Relaxed);
            if let Some(Refused { key, code }) = refused.first() {
                return Err(Error::unavailable(format!("the store did not delete {key}: {code}")));
            }
        }
        Ok(())
    }

    /// Removes files that interrupted writes of `is_ours` objects left in a folder. Listings do not show them.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn delete_staged(
        &self,
        folder: &str,
        is_ours: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<()> {
        let Some(disk) = &self.disk else { return Ok(()) };
        let folder = disk.folder.join(self.root).join(folder);
        blocking(move || {
            for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
                let name = entry.file_name();
                if name.to_string_lossy().split_once('#').is_some_and(|(name, _)| is_ours(name)) {
                    std::fs::remove_file(entry.path())?;
                }
            }
            Ok(())
        })
        .await
    }
}

/// An object, or one of its versions.
pub(crate) struct Target {
    /// The whole key in the bucket.
    pub(crate) key: String,
    pub(crate) version: Option<String>,
}

/// A target that is still there.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Refused {
    pub(crate) key: String,
    code: String,
}

#[derive(Deserialize)]
struct DeleteResult {
    #[serde(default, rename = "Error")]
    errors: Vec<Refused>,
}

impl S3 {
    /// Deletes the targets, and returns those that the store refused to delete.
    pub(crate) async fn delete(&self, targets: &[Target]) -> Result<Vec<Refused>> {
        let mut refused = Vec::new();
        for targets in targets.chunks(MAX_BULK_KEYS) {
            if targets.len() == 1 || self.lacks_bulk_delete.load(Ordering::Relaxed) {
                refused.extend(self.delete_each(targets).await?);
            } else if let Some(result) = self.delete_bulk(targets).await? {
                refused.extend(result.errors);
            } else {
                let left = self.delete_each(targets).await?;
                // If all single requests are refused too, the cause is not the kind of request.
                if left.len() < targets.len() {
                    tracing::info!("store has no bulk deletion; deleting objects one by one");
                    self.lacks_bulk_delete.store(true, Ordering::Relaxed);
                }
                refused.extend(left);
            }
        }
        refused.retain(|refused| !matches!(&*refused.code, "NoSuchKey" | "NoSuchVersion"));
        Ok(refused)
    }

    /// None if the store does not accept the request.
    async fn delete_bulk(&self, targets: &[Target]) -> Result<Option<DeleteResult>> {
        let mut body = String::from(r#"<Delete xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#);
        for Target { key, version } in targets {
            let _ = write!(body, "<Object><Key>{}</Key>", escape(key));
            if let Some(version) = version {
                let _ = write!(body, "<VersionId>{}</VersionId>", escape(version));
            }
            body.push_str("</Object>");
        }
        body.push_str("</Delete>");
        Ok(match self.request(Method::POST, "", &[("delete", "")], body.into()).await? {
            Outcome::Done(body) => crate::bucket::parse("DeleteResult", &body),
            Outcome::Denied(_) | Outcome::Rejected(_) => None,
        })
    }

    async fn delete_each(&self, targets: &[Target]) -> Result<Vec<Refused>> {
        let deletions = stream::iter(0..targets.len()).map(|at| self.delete_one(&targets[at]));
        let outcomes: Vec<_> = deletions.buffer_unordered(PARALLEL_REQUESTS).try_collect().await?;
        Ok(outcomes.into_iter().flatten().collect())
    }

    async fn delete_one(&self, Target { key, version }: &Target) -> Result<Option<Refused>> {
        let query = version.as_deref().map(|version| ("versionId", version));
        Ok(match self.request(Method::DELETE, key, query.as_slice(), Vec::new()).await? {
            Outcome::Done(_) => None,
            Outcome::Rejected(failure) if failure.status == 404 => None,
            Outcome::Denied(failure) | Outcome::Rejected(failure) => {
                Some(Refused { key: key.clone(), code: failure.to_string() })
            }
        })
    }
}
