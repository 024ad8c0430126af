//! The OpenTelemetry collector that `[traces]` names.

use std::time::Duration;

use bytes::Bytes;
use transport::documents::Documents;
use transport::http_url::HttpUrl;

use crate::{Secret, Traces};

/// Time limit for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Path of the traces service below an endpoint.
const PATH: &str = "/v1/traces";

/// The receiver of spans.
pub struct Collector {
    url: HttpUrl,
    authorization: Option<Secret>,
    client: Documents,
}

impl Collector {
    /// The collector that the configuration names.
    #[must_use]
    pub fn of(config: &Traces) -> Option<Self> {
        Some(Self {
            url: service_url(config.endpoint.as_ref()?),
            authorization: config.authorization.clone(),
            // The operator names it, and it usually runs beside the nodes.
            client: Documents {
                allow_private: true,
                ca: config.ca.clone(),
                timeout: REQUEST_TIMEOUT,
            },
        })
    }

    /// Checks URL and certificates.
    pub(crate) fn check(&self) -> Result<(), transport::outbound::Error> {
        self.client.check(&self.url)
    }

    /// Sends one export request.
    ///
    /// # Errors
    /// The collector is unreachable or refuses it.
    pub async fn send(&self, body: Bytes) -> Result<(), transport::outbound::Error> {
        let authorization = self.authorization.as_ref().map(|secret| secret.reveal().trim());
        self.client.post(&self.url, authorization, body).await.map(drop)
    }
}

/// Takes an endpoint with or without the path of the service: vendors print both.
fn service_url(endpoint: &HttpUrl) -> HttpUrl {
    let has_path = endpoint.path().trim_end_matches('/').ends_with(PATH);
    endpoint.with_path_suffix(if has_path { "" } else { PATH })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_taken_as_vendors_print_them() {
        for endpoint in ["http://c/otlp", " http://c/otlp/ ", "http://c/otlp/v1/traces/"] {
            assert_eq!(
                &*service_url(&HttpUrl::parse(endpoint).unwrap()),
                "http://c/otlp/v1/traces"
            );
        }
        let with_query = HttpUrl::parse("http://c:4318?key=1").unwrap();
        assert_eq!(&*service_url(&with_query), "http://c:4318/v1/traces?key=1");
    }
}
