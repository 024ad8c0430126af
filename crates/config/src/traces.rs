//! The OpenTelemetry collector that `[traces]` names.

use std::time::Duration;

use bytes::Bytes;
use transport::documents::Documents;

use crate::{Secret, Traces};

/// Time limit for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Path of the traces service below an endpoint.
const PATH: &str = "/v1/traces";

/// The receiver of spans.
pub struct Collector {
    url: String,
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
fn service_url(endpoint: &str) -> String {
    let base = endpoint.trim().trim_end_matches('/');
    format!("{}{PATH}", base.strip_suffix(PATH).unwrap_or(base))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_taken_as_vendors_print_them() {
        for endpoint in ["http://c/otlp", " http://c/otlp/ ", "http://c/otlp/v1/traces/"] {
            assert_eq!(service_url(endpoint), "http://c/otlp/v1/traces");
        }
    }
}
