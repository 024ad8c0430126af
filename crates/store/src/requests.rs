//! The kinds of requests, their time limits and their counts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::{Method, Uri};

/// Time limit of a request that sends no object.
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// Time limit of a write, and of a deletion of many objects.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// A kind of request, as providers bill them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Get,
    Head,
    Put,
    List,
    Delete,
    BulkDelete,
}

impl Operation {
    /// The kind of an S3 request. All steps of a multipart upload but its abortion are writes.
    pub(crate) fn of(method: &Method, uri: &Uri) -> Self {
        let has = |name| {
            let mut pairs = uri.query().unwrap_or_default().split('&');
            pairs.any(|pair| pair.split('=').next() == Some(name))
        };
        match *method {
            Method::GET if has("list-type") || has("versions") => Self::List,
            Method::GET => Self::Get,
            Method::HEAD => Self::Head,
            Method::DELETE => Self::Delete,
            Method::POST if has("delete") => Self::BulkDelete,
            _ => Self::Put,
        }
    }

    pub(crate) fn time_limit(self) -> Duration {
        match self {
            Self::Put | Self::BulkDelete => WRITE_TIMEOUT,
            Self::Get | Self::Head | Self::List | Self::Delete => READ_TIMEOUT,
        }
    }
}

/// Counts by [`Operation`].
#[derive(Debug, Default)]
pub(crate) struct Requests([AtomicU64; 6]);

impl Requests {
    pub(crate) fn count(&self, operation: Operation) {
        self.0[operation as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }
}
