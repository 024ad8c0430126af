//! The kinds of requests, their time limits and their counts.

use std::sync::Arc;
use std::time::Duration;

use http::{Method, Uri};
use meter::Meter as _;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

use crate::Store;

/// Time limit of a request that sends no object.
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// Time limit of a write, and of a deletion of many objects.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Values of the metric's label, in the order of [`Operation`].
const LABELS: [&str; 6] = ["get", "head", "put", "list", "delete", "bulk_delete"];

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
    /// The kind of an S3 request. The steps of a multipart upload are writes.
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
#[derive(Debug)]
pub(crate) struct Requests {
    metric: IntCounterVec,
    counters: [IntCounter; 6],
}

impl Requests {
    pub(crate) fn count(&self, operation: Operation) {
        self.counters[operation as usize].inc();
    }
}

impl Default for Requests {
    fn default() -> Self {
        let options = Opts::new(
            "tidewater_record_store_requests_total",
            "Requests to the bucket or directory of record.store, by operation",
        );
        let metric = IntCounterVec::new(options, &["operation"]).expect("the names are valid");
        Self { counters: LABELS.map(|label| metric.with_label_values(&[label])), metric }
    }
}

impl Store {
    /// Requests sent through this store, its clones and its siblings. Each operation on a folder counts as one.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.requests.counters.iter().map(IntCounter::get).sum()
    }

    /// The same objects, for routine checks: operations on a folder are not counted. Requests to a bucket still are.
    #[must_use]
    pub fn uncounted(&self) -> Self {
        Self { requests: Arc::default(), ..self.clone() }
    }

    /// Exports [`Self::requests`] by operation.
    ///
    /// # Errors
    /// If the registry has the metric already.
    pub fn register(&self, registry: &Registry) -> prometheus::Result<()> {
        registry.add(self.requests.metric.clone()).map(drop)
    }
}
