//! Reads the body of a POST, bounded in length and time.

use std::time::Duration;

use bytes::Bytes;
use h2::RecvStream;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The unread body of a request.
pub(crate) enum RequestBody {
    Empty,
    Http1(Incoming),
    Http2(RecvStream),
}

impl RequestBody {
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Http1(body) => http_body::Body::is_end_stream(body),
            Self::Http2(body) => body.is_end_stream(),
        }
    }

    /// The whole body; none if it is longer, late or broken.
    pub(crate) async fn read(self, max_bytes: usize) -> Option<Bytes> {
        tokio::time::timeout(TIMEOUT, self.collect(max_bytes)).await.ok()?
    }

    async fn collect(self, max_bytes: usize) -> Option<Bytes> {
        match self {
            Self::Empty => Some(Bytes::new()),
            Self::Http1(body) => {
                Some(Limited::new(body, max_bytes).collect().await.ok()?.to_bytes())
            }
            Self::Http2(mut body) => {
                let mut whole = Vec::new();
                while let Some(bytes) = body.data().await {
                    let bytes =
                        bytes.ok().filter(|bytes| whole.len() + bytes.len() <= max_bytes)?;
                    body.flow_control().release_capacity(bytes.len()).ok()?;
                    whole.extend_from_slice(&bytes);
                }
                Some(whole.into())
            }
        }
    }
}
