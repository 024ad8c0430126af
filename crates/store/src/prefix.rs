//! The spelling of a bucket's prefix.
//!
//! Release 6562e98 percent-encoded a prefix with non-ASCII characters. Such an archive stays where it is, and a new one
//! gets the prefix as typed. A node writes only to the spelling that it found, so all nodes come to the same result.

use http::Method;
use object_store::path::Path;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::sync::OnceCell;

use crate::bucket::{Outcome, S3, parse};
use crate::{Error, Result};

/// Start of the names of all top folders.
const TOP_FOLDERS: &str = "tidewater-";

pub(crate) struct Prefix {
    encoded: Path,
    /// None if there is only one spelling.
    typed: Option<Path>,
    found: OnceCell<Path>,
}

impl Prefix {
    pub(crate) fn new(prefix: &str) -> Self {
        let segments: Vec<_> = prefix.split('/').filter(|segment| !segment.is_empty()).collect();
        let typed = Path::parse(segments.join("/")).ok().filter(|_| !prefix.is_ascii());
        Self { encoded: Path::from(prefix), typed, found: OnceCell::new() }
    }
}

impl S3 {
    pub(crate) async fn prefix(&self) -> Result<Path> {
        let Prefix { encoded, typed, found } = &self.prefix;
        let Some(typed) = typed else { return Ok(encoded.clone()) };
        found.get_or_try_init(|| self.choose(typed, encoded)).await.cloned()
    }

    async fn choose(&self, typed: &Path, encoded: &Path) -> Result<Path> {
        let chosen = match (self.is_used(typed).await?, self.is_used(encoded).await?) {
            (None, None) => return Err(Error::unavailable("the store responded with 403")),
            (Some(true), Some(true)) => {
                tracing::warn!(%typed, %encoded, "objects under the percent-encoded prefix are ignored");
                typed
            }
            (Some(true), _) | (Some(false), Some(false) | None) => typed,
            (Some(false), Some(true)) | (None, Some(_)) => {
                tracing::info!(%encoded, "using the percent-encoded prefix of an earlier release");
                encoded
            }
        };
        Ok(chosen.clone())
    }

    /// None if it may not be listed: a policy may allow one spelling only.
    async fn is_used(&self, prefix: &Path) -> Result<Option<bool>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Page {
            #[serde(default)]
            contents: Vec<IgnoredAny>,
            #[serde(default)]
            is_truncated: bool,
        }
        let start = format!("{prefix}/{TOP_FOLDERS}");
        let query = [("list-type", "2"), ("max-keys", "1"), ("prefix", &start)];
        match self.request(Method::GET, "", &query, Vec::new()).await? {
            Outcome::Done(body) => match parse::<Page>("ListBucketResult", &body) {
                Some(page) => Ok(Some(page.is_truncated || !page.contents.is_empty())),
                None => Err(Error::unavailable("invalid listing from the store")),
            },
            Outcome::Denied(_) => Ok(None),
            Outcome::Rejected(failure) => Err(failure.into()),
        }
    }
}
