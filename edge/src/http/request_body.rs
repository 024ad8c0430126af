//! Reads the body of a POST, bounded in length and time.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The whole body; none if it is longer, late or broken.
pub(crate) async fn read(body: Option<Incoming>, max_bytes: usize) -> Option<Bytes> {
    let whole = tokio::time::timeout(TIMEOUT, Limited::new(body?, max_bytes).collect()).await;
    Some(whole.ok()?.ok()?.to_bytes())
}
